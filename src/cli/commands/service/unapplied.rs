//! Finds the project files that a deploy has changed and that its tasks did not get, because a container had changed them
//! too. A conflict in a mount that the deploy leaves alone is a problem in the status, and fails nothing.

use crate::error::CliError;
use crate::json::{list, text, texts};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use swarm_model::model::clean_path;

/// The paths in the containers of these tasks.
pub fn paths(service: &Value, tasks: &[Value]) -> BTreeSet<String> {
    let previous = list(service, "/PreviousSpec/Swarm/Files");
    let changed = list(service, "/Spec/Swarm/Files").iter().filter(|files| !previous.contains(files));
    let targets: Vec<String> = changed.map(|files| clean_path(text(files, "/Target"))).collect();
    let conflicts = tasks.iter().flat_map(|task| texts(task, "/Status/Conflicts"));
    conflicts.filter(|path| targets.iter().any(|target| Path::new(path).starts_with(target))).collect()
}

pub fn error(service: &str, paths: &BTreeSet<String>) -> CliError {
    let paths = Vec::from_iter(paths.iter().map(|path| path.escape_debug().to_string())).join(", ");
    CliError::hinted(
        format!("{service}: the project's version of {paths} was not applied, because a container has changed it"),
        "the rest of the deploy is applied; \"swarm status\" shows how to keep either version",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_conflict_in_a_changed_mount_counts() {
        let spec = |image: &str| json!({ "Swarm": { "Files": [{ "Target": "/app/", "Image": image }, { "Target": "/app.conf", "Image": "1" }] } });
        let tasks = [json!({ "Status": { "Conflicts": ["/app/settings.php", "/app.conf"] } })];
        let unapplied =
            |previous: Value| Vec::from_iter(paths(&json!({ "Spec": spec("2"), "PreviousSpec": previous }), &tasks));
        assert_eq!(unapplied(spec("1")), ["/app/settings.php"]);
        assert_eq!(unapplied(spec("2")), [""; 0]);
        assert_eq!(unapplied(Value::Null), ["/app.conf", "/app/settings.php"]);
    }
}
