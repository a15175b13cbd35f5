use super::{errors, loaded};

fn file(keys: &str) -> String {
    format!(
        "services: {{web: {{image: a, {keys}}}}}\nsecrets: {{a: {{external: true}}, b: {{external: true}}}}\nconfigs: {{c: {{content: x}}}}"
    )
}

#[test]
fn a_variable_names_the_file_of_its_secret() {
    let stack = loaded(&[&file("secrets: [{source: a, x-env: A}, {source: b, target: /key, x-env: B}]")]).stack;
    assert_eq!(format!("{:?}", stack.services[0].spec.task.container.secret_env), r#"{"A": "a", "B": "/key"}"#);
}

#[test]
fn a_variable_that_could_not_get_its_secret_is_rejected() {
    for (keys, phrase) in [
        ("secrets: [{source: a, x-env: A}, {source: b, x-env: A}]", "sets the same variable"),
        ("secrets: [{source: a, x-env: A}], environment: {A: plain}", "also in the service's environment"),
        ("secrets: [{source: a, x-env: 'A=1'}]", "must be a variable's name"),
        ("configs: [{source: c, x-env: C}]", "applies only to secrets"),
    ] {
        let found = errors(&file(keys)).concat();
        assert!(found.contains(phrase), "{keys}: {found}");
    }
}

#[test]
fn a_reader_runs_no_command_by_default() {
    let found = errors("services: {web: {image: a, secrets: [a]}}\nsecrets: {a: {x-command: [id]}}").concat();
    assert!(found.contains("only the command line can run commands"), "{found}");
}
