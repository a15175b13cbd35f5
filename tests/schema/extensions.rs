//! Checks responses against `docs/openapi.yaml`, which describes what swarm adds to the Engine API.

use crate::Answer;
use crate::document::{extensions, of_version, published};
use crate::validate::Validation;
use serde_json::{Value, json};

/// The description of an operation, if there is one. `path` has no version.
pub fn operation(method: &str, path: &str) -> Option<Value> {
    extensions().path(path)?.1.get(method.to_lowercase()).cloned()
}

/// Every described operation, as `METHOD /path/{id}`.
pub fn operations() -> Vec<String> {
    let mut all = Vec::new();
    for (path, operations) in extensions().paths() {
        all.extend(operations.as_object().unwrap().keys().map(|method| format!("{} {path}", method.to_uppercase())));
    }
    all
}

/// Whether Docker's newest definition has the operation; `None` if the definitions are absent.
pub fn is_dockers(method: &str, path: &str) -> Option<bool> {
    let document = of_version(*published().last()?)?;
    // `{name}` would also match several segments.
    let found = document.path(path).filter(|(pattern, _)| pattern.split('/').count() == path.split('/').count());
    Some(found.is_some_and(|(_, operations)| operations.get(method.to_lowercase()).is_some()))
}

/// What is wrong with a successful response, and whether Docker's definition has nothing to say about it.
pub(crate) fn faults(method: &str, path: &str, target: &str, answer: Answer<'_>) -> (Vec<String>, bool) {
    let Some(operation) = operation(method, path) else { return (Vec::new(), false) };
    let is_dry_run = target.contains("dryRun=1") || target.contains("dryRun=objects") || target.contains("dryRun=true");
    let is_ours = is_dry_run || operation["x-docker"] != true;
    let schema = match operation["responses"].get(answer.status.to_string()) {
        _ if is_dry_run => json!({ "$ref": "#/definitions/DryRun" }),
        Some(response) => response["schema"].clone(),
        None if is_ours => return (vec![format!("docs/openapi.yaml has no status {}", answer.status)], true),
        None => Value::Null,
    };
    if schema.is_null() || schema["format"] == "binary" {
        return (Vec::new(), is_ours);
    }
    let mut validation = Validation::new(extensions(), Some(&[]));
    match serde_json::from_slice(answer.body) {
        Ok(body) => validation.check("docs/openapi.yaml: ", &schema, &body),
        Err(error) => validation.faults.push(format!("no JSON: {error}")),
    }
    (validation.faults, is_ours)
}

#[test]
fn a_field_or_status_that_is_not_described_is_a_fault() {
    let faults = |method, path, status, body: Value| {
        let body = body.to_string();
        faults(method, path, path, Answer { status, content_type: "application/json", body: body.as_bytes() }).0
    };
    assert!(faults("POST", "/tokens/create", 201, json!({ "ID": "a", "Token": "b" })).is_empty());
    assert_eq!(faults("POST", "/tokens/create", 201, json!({ "ID": "a", "Token": "b", "New": 1 })).len(), 1);
    assert_eq!(faults("POST", "/tokens/create", 200, json!({ "ID": "a", "Token": "b" })).len(), 1);
    assert!(
        faults("GET", "/services/web", 200, json!({ "ID": "a", "Spec": { "Swarm": { "Priority": 1 } } })).is_empty()
    );
    assert_eq!(faults("GET", "/services/web", 200, json!({ "Spec": { "Swarm": { "New": 1 } } })).len(), 1);
}
