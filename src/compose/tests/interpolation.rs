//! Interpolation against a model that evaluates a syntax tree and never parses.

use super::*;
use proptest::prelude::*;

/// A template, and its value; `None` if a required variable is missing.
type Term = (String, Option<String>);

fn terms() -> impl Strategy<Value = Term> {
    let variable = || prop::sample::select(vec![("HOME", Some("/home/me")), ("EMPTY_VAR", Some("")), ("_no1", None)]);
    let leaf = prop_oneof![
        "[a-z é:?+{-]{0,4}".prop_map(|text| (text.clone(), Some(text))),
        Just(("$$".to_owned(), Some("$".to_owned()))),
        variable().prop_map(|(name, value)| (format!("${{{name}}}"), Some(value.unwrap_or("").to_owned()))),
        variable().prop_map(|(name, value)| (format!("${name}-"), Some(format!("{}-", value.unwrap_or(""))))),
    ];
    leaf.prop_recursive(4, 24, 2, move |inner| {
        let operator = prop::sample::select(vec!["-", ":-", "+", ":+", "?", ":?"]);
        let operation =
            (variable(), operator, inner.clone()).prop_map(|((name, value), operator, (text, argument))| {
                let value = value.filter(|value| !(operator.starts_with(':') && value.is_empty())).map(str::to_owned);
                let result = match operator.trim_start_matches(':') {
                    "-" => value.or(argument),
                    "+" if value.is_some() => argument,
                    "+" => Some(String::new()),
                    _ => value,
                };
                (format!("${{{name}{operator}{text}}}"), result)
            });
        let sequence = (inner.clone(), inner).prop_map(|(a, b)| (a.0 + &b.0, a.1.zip(b.1).map(|(a, b)| a + &b)));
        prop_oneof![operation, sequence]
    })
}

proptest! {
    #[test]
    fn a_template_has_the_value_of_the_model((text, value) in terms()) {
        prop_assert_eq!(interpolate::expand(&text, &environment(), &mut Vec::new()).ok(), value, "{}", text);
    }

    #[test]
    fn no_template_panics(text in "([$:{}?+-]|\\$\\{|HOME|\\PC){0,30}") {
        interpolate::expand_tree(&mut Node::text(Pos::default(), text), "", &environment(), &mut Report::default());
    }

    #[test]
    fn no_bytes_panic(bytes in prop::collection::vec(prop_oneof![Just(0u8), Just(0xff), Just(0xfe), any::<u8>()], 0..24)) {
        let _ = decode(&bytes);
    }
}

#[test]
fn the_source_report_names_the_variables_and_env_files_that_a_project_uses() {
    let project = Project { files: &[("/project/web.env", "MODE=fast\nURL=${MODE}:${PASSWORD:-dev}\n")], ..COMPOSE };
    let text = "
services:
  web:
    image: web:${TAG:-1}
    environment: {A: '${HOME}', B: '${EMPTY_VAR}', FROM_CALLER: null, NOT_PASSED: null}
    env_file: [web.env, {path: local.env, required: false}]
    volumes: [/srv/media:/media]
networks: {default: {internal: true}}
x-mounts: {/srv/media: host}
";
    let Loaded { stack, warnings, .. } = project.load(&[text]);
    let report = stack.source_report();
    assert_eq!(warnings, []);
    assert_eq!(report.source.variables, ["FROM_CALLER", "HOME"]);
    assert_eq!(report.unset_variables, ["NOT_PASSED", "PASSWORD", "TAG"]);
    let env_files =
        Vec::from_iter(report.source.env_files.iter().map(|file| (file.path.as_str(), file.variables.concat())));
    assert_eq!(env_files, [("/project/local.env", String::new()), ("/project/web.env", "MODEURL".to_owned())]);
    assert_eq!([report.source.shared_paths, report.source.internal_networks], [["/srv/media"], ["shop_default"]]);
}
