//! For tests: whether an answer is as the published definition of its version of the Engine API has it.
//!
//! Used for every answer of the API's own tests, and for those that a real cluster gives to docker's command line, to
//! docker-py and to the scenarios. Where the definitions are absent that is said aloud, and answers are read into the
//! published types of the newest.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)] // nothing but tests

mod document;
pub mod extensions;
mod stubs;
mod validate;

use document::{Document, of_version};
use serde_json::Value;
use validate::Validation;

/// An answer of the API.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    pub status: u16,
    /// As in the header; empty when there is none.
    pub content_type: &'a str,
    pub body: &'a [u8],
}

/// Fields of ours, beyond the API.
const OURS: &[&str] = &[
    ".Canary",
    ".Status.Cause",
    ".ContainerSpec.Privileged",
    ".ContainerSpec.ShmSize",
    ".ContainerStatus.Endpoints",
    ".ContainerStatus.Health",
    ".ContainerStatus.OOMKilled",
    ".ContainerStatus.Ready",
    ".ContentVersion",
    ".Contents",
    ".Failure",
    ".HostIP",
    ".Networks[].IPAMConfig",
    ".PausedAt",
    ".StoppedAt",
    ".PendingReason",
    ".ProxyProtocol",
    ".Scaled",
    ".ScheduleStatus",
    ".Status.Pause",
    ".Swarm",
    ".Swarm.DataPath",
    ".Swarm.Version",
    ".Waiting",
];

/// Fields that the engine sends and no definition has.
const UNPUBLISHED: &[&str] = &[
    ".ContainerSpec.Healthcheck",
    ".PreviousSpec",
    ".NetworksAttachments[].Aliases",
    ".NetworksAttachments[].Network.CreatedAt",
    ".NetworksAttachments[].Network.DriverState",
    ".NetworksAttachments[].Network.ID",
    ".NetworksAttachments[].Network.IPAMOptions",
    ".NetworksAttachments[].Network.Spec",
    ".NetworksAttachments[].Network.UpdatedAt",
    ".NetworksAttachments[].Network.Version",
];

/// Fields of specifications that are sent before a definition has them: a client that writes back what it read would
/// lose them. And what came unversioned, or was documented later than it came.
const KEPT: &[&str] = &[
    ".BindOptions.CreateMountpoint",
    ".ConfigFrom",
    ".ConfigOnly",
    ".Mode.GlobalJob",
    ".Mode.ReplicatedJob",
    ".ContainerSpec.Init",
    ".Networks[].DriverOpts",
    ".Peers",
    ".PortStatus",
    ".Services",
    ".VolumeOptions.Subpath",
    ".Warnings",
];

/// Before this version definitions lack much of what the engine sent then, by the list of changes.
const WHOLE_SINCE: u16 = 35;

/// Where a definition says what the engine does not do, and why we do as the engine does.
const EXCUSED: &[(&str, &str)] = &[
    // The engine calls it ID here, and so do clients.
    ("/secrets/create", ": Id must be there"),
    ("/secrets/create", ".ID: no such field in this version"),
    ("/configs/create", ": Id must be there"),
    ("/configs/create", ".ID: no such field in this version"),
    // Its words for these were never taken in.
    ("/services", ".UpdateStatus.State: \"rollback_"),
    ("/services/{id}", ".UpdateStatus.State: \"rollback_"),
    // Said of options up to 1.35 alone, and never so.
    ("/networks", ".IPAM.Options: {} is no array"),
    ("/networks/{id}", ".IPAM.Options: {} is no array"),
    // Up to 1.30: a list of strings, each in base64.
    ("/configs", ".Spec.Data: "),
    ("/configs/{id}", ".Spec.Data: "),
    // What it has none of is null here, and clients know that.
    ("/containers/json", ".Links: null, where there must be array"),
    ("/volumes", ".Labels: null, where there must be object"),
    ("/volumes", ".Options: null, where there must be object"),
    ("/volumes/create", ".Labels: null, where there must be object"),
    ("/volumes/create", ".Options: null, where there must be object"),
    ("/volumes/{name}", ".Labels: null, where there must be object"),
    ("/volumes/{name}", ".Options: null, where there must be object"),
    ("/system/df", ".Labels: null, where there must be object"),
    ("/system/df", ".Options: null, where there must be object"),
    ("/containers/json", ".Aliases: null, where there must be array"),
    ("/containers/json", ".DNSNames: null, where there must be array"),
    ("/system/df", ".Aliases: null, where there must be array"),
    ("/system/df", ".DNSNames: null, where there must be array"),
    ("/images/{name}/history", ".Tags: null, where there must be array"),
    ("/containers/{id}/json", ": null, where there must be"),
    ("/containers/{id}/stats", ".io_service_bytes_recursive: null, where there must be array"),
    // Not ended yet.
    ("/exec/{id}/json", ".ExitCode: null"),
];

/// What an error may always say, whatever a definition lists.
const ERRORS: [u16; 10] = [400, 401, 403, 404, 406, 409, 413, 500, 501, 503];

/// Panics with all that is wrong with an answer to `METHOD target`, the target with its version and query.
pub fn check(method: &str, target: &str, answer: Answer<'_>) {
    let faults = faults(method, target, answer);
    assert!(faults.is_empty(), "{method} {target} {}\n  {}", answer.status, faults.join("\n  "));
}

/// All that is wrong with an answer.
pub fn faults(method: &str, target: &str, answer: Answer<'_>) -> Vec<String> {
    let path = target.split('?').next().unwrap_or(target);
    let (version, path) = split(path);
    if answer.status >= 400 {
        return error_faults(method, answer);
    }
    let (mut faults, is_ours) = extensions::faults(method, path, target, answer);
    // Only managers send requests to /volume-data, so it has no published definition.
    if !is_ours && path != "/volume-data" {
        faults.extend(match of_version(version) {
            Some(document) => success_faults(&document, version, method, path, answer),
            None => stubs::faults(method, path, answer),
        });
    }
    faults
}

/// `/v1.44/services` as its minor version and path; without a version the newest that is published is meant.
fn split(path: &str) -> (u16, &str) {
    let newest = document::published().last().copied().unwrap_or_default();
    let versioned = || {
        let (version, _) = path.strip_prefix("/v1.")?.split_once('/')?;
        Some((version.parse().ok()?, &path["/v1.".len() + version.len()..]))
    };
    versioned().unwrap_or((newest, path))
}

/// API `ErrorResponse`, of every version.
fn error_faults(method: &str, answer: Answer<'_>) -> Vec<String> {
    let mut faults = Vec::new();
    if !ERRORS.contains(&answer.status) {
        faults.push("no status of an error of the API".to_owned());
    }
    let value: Value = serde_json::from_slice(answer.body).unwrap_or_default();
    let says = value["message"].as_str().is_some_and(|words| !words.is_empty());
    // A refusal of ours adds its hazards, which Docker's clients ignore.
    let is_known = |field: &String| field == "message" || field == "Hazards" && answer.status == 409;
    let alone = value.as_object().is_some_and(|fields| fields.keys().all(is_known));
    if method != "HEAD" && !(says && alone) {
        faults.push(format!("no error response: {}", String::from_utf8_lossy(answer.body)));
    }
    faults
}

fn success_faults(document: &Document, asked: u16, method: &str, path: &str, answer: Answer<'_>) -> Vec<String> {
    let Some((pattern, operations)) = document.path(path) else {
        return vec![format!("v1.{} has no such path", document.minor)];
    };
    let operation = &operations[method.to_lowercase()];
    if operation.is_null() {
        return vec![format!("v1.{} has {pattern} without {method}", document.minor)];
    }
    let Some(response) = operation["responses"].get(answer.status.to_string()) else {
        return vec![format!("v1.{} has no such status for {method} {pattern}", document.minor)];
    };
    let is_json = answer.content_type == "application/json";
    let (Some(schema), true) = (response.get("schema"), is_json && method != "HEAD") else {
        return Vec::new();
    };
    let beyond = [OURS, UNPUBLISHED, KEPT].concat();
    let tells_all = document.minor == asked && asked >= WHOLE_SINCE;
    let mut validation = Validation::new(document, tells_all.then_some(beyond.as_slice()));
    // Events come one after the other.
    for value in serde_json::Deserializer::from_slice(answer.body).into_iter::<Value>() {
        match value {
            Ok(value) => validation.check("", schema, &value),
            Err(error) => validation.faults.push(format!("no JSON: {error}")),
        }
    }
    let excused = |fault: &String| EXCUSED.iter().any(|(path, words)| *path == pattern && fault.contains(words));
    validation.faults.into_iter().filter(|fault| !excused(fault)).collect()
}

/// The newest published definition. Without any, the calling test is recorded as skipped.
#[cfg(test)]
fn newest_published() -> Option<std::sync::Arc<Document>> {
    if document::folder().is_none() {
        prereq::missing_outside_data("the Engine API definitions", "SWARM_ENGINE_API");
        return None;
    }
    let newest = document::published().last().copied().expect("the directory of API definitions is not empty");
    Some(of_version(newest).expect("the definition is readable"))
}

/// Stands for every test that calls [`check`]: without the definitions they all check less.
#[test]
fn responses_are_checked_against_the_published_definitions() {
    let Some(document) = newest_published() else { return };
    assert!(document.path("/nodes").is_some(), "v1.{} does not define /nodes", document.minor);
}

#[test]
fn the_validator_finds_what_is_wrong() {
    let Some(document) = newest_published() else { return };
    let schema = serde_json::json!({ "$ref": "#/definitions/Node" });
    let value = serde_json::json!({
        "ID": 7, "CreatedAt": "yesterday", "Odd": 1, "Spec": { "Role": "king", "Labels": { "a": "b", "c": 1 } },
    });
    let mut validation = Validation::new(&document, Some(&[]));
    validation.check("", &schema, &value);
    validation.faults.sort();
    let expected = [
        ".CreatedAt: \"yesterday\" is no time",
        ".ID: 7 is no string",
        ".Odd: no such field in this version",
        ".Spec.Labels.c: 1 is no string",
        ".Spec.Role: \"king\" is none of [\"worker\",\"manager\"]",
    ];
    assert_eq!(validation.faults, expected);
}
