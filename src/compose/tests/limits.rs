//! Small files that expand to a lot are rejected, and large honest ones are not.

use super::*;

fn services(count: usize, body: &str) -> String {
    (0..count).fold("services:\n".to_owned(), |text, n| text + &format!("  s{n}: {{image: x, {body}}}\n"))
}

fn read(text: &str) -> Result<Loaded, Vec<ComposeError>> {
    let big = "x".repeat(100_000);
    let files = [
        ("big.env", format!("A={big}\n")),
        ("bare.env", "BIG\n".to_owned()),
        ("big.yml", format!("services: {{big: {{image: x, labels: {{a: {big}}}}}}}\n")),
    ];
    let memory = Memory(files.map(|(name, text)| (format!("/project/{name}"), text.into_bytes())).into());
    load(Some("shop"), &sources(&[text]), &[("BIG".to_owned(), big)].into(), &memory)
}

#[test]
fn every_way_to_expand_draws_on_one_budget() {
    let configs: String = (0..100).map(|n| format!("  c{n}: {{file: big.env}}\n")).collect();
    let uses: String = (0..100).map(|n| format!("c{n},")).collect();
    let big = "x".repeat(100_000);
    let networks: String = (0..100).map(|n| format!("n{n}: {{}},")).collect();
    let on_all = format!("image: x, networks: {{{networks}}}");
    let declaring = |declaration: &str, body: &str| format!("{declaration}\n{}", services(100, body));
    let cases = [
        ("volumes", declaring(&format!("volumes: {{v: {{labels: {{a: {big}}}}}}}"), "volumes: ['v:/v']")),
        ("secrets", declaring(&format!("secrets: {{s: {{external: true, name: {big}}}}}"), "secrets: [s]")),
        ("networks", declaring(&format!("networks: {{default: {{name: {big}}}}}"), "")),
        ("service names", format!("networks: {{{networks}}}\nservices:\n  ? {big}\n  : {{{on_all}}}\n")),
        ("links", format!("networks: {{{networks}}}\nservices: {{a: {{{on_all}, links: ['a:{big}']}}}}\n")),
        ("aliases", format!("x-a: &a {}\n{}", "x".repeat(100_000), services(100, "labels: {a: *a}"))),
        ("variables", services(100, "labels: {a: $BIG}")),
        ("inherited variables", services(100, "environment: [BIG]")),
        ("environment files", services(100, "env_file: big.env")),
        ("inherited by files", services(100, "env_file: bare.env")),
        ("label files", services(100, "label_file: big.env")),
        ("extends", services(100, "extends: {file: big.yml, service: big}")),
        ("include", format!("include: [{}]\n", "big.yml,".repeat(100))),
        ("port ranges", services(100, "ports: [1-9000]")),
        ("long port ranges", services(100, "ports: [{target: 1, published: 1-9000}]")),
        ("contents", format!("configs:\n{configs}{}", services(1, &format!("configs: [{uses}]")))),
    ];
    for (name, text) in cases {
        let errors = read(&text).map(drop).expect_err(name);
        let said = errors.iter().filter(|error| error.0.message.starts_with("the stack expands to more than 8388608"));
        assert_eq!(said.count(), 1, "{name}: {:?}", errors[0]);
    }
}

#[test]
fn a_dense_flow_collection_is_rejected_before_the_scanner_buffers_it() {
    let said = errors(&format!("x-a: [[{}]]\n", "0,".repeat(1_000_000)));
    assert!(said[0].contains("more than 250000 tokens"), "{said:?}");
}

#[test]
fn files_of_variables_are_bounded_in_size_and_in_errors() {
    let text = (0..100).fold(format!("A={}\n", "x".repeat(100_000)), |text, n| text + &format!("B{n}=$A\n"));
    let errors = variables(&sources(&[&text]), &BTreeMap::new()).map(drop).unwrap_err();
    assert_eq!(errors[0].0.message, "the variables expand to more than 8388608 bytes");
    assert_eq!(variables(&sources(&[&"!\n".repeat(5_000)]), &BTreeMap::new()).unwrap_err().len(), 1_000);
}

#[test]
fn three_thousand_services_are_within_the_limits() {
    let text = services(3_000, "command: sleep 999, environment: [A=1, B=2], deploy: {replicas: 0}");
    assert_eq!(config(&sources(&[&text]), &environment(), &memory()).unwrap().yaml.matches("image:").count(), 3_000);
}
