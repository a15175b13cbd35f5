//! What the API shows of a host's stored state, and whether a later version still shows all of it.

use std::path::Path;

use serde_json::{Map, Value};

use super::Release;
use crate::harness::{Cluster, Probe as _};

/// Paths, and the fields of their objects that do not change by themselves. An empty list means all fields.
const STORED: &[(&str, &[&str])] = &[
    ("/swarm", &["ID", "CreatedAt", "Spec", "JoinTokens", "TLSInfo", "DefaultAddrPool", "SubnetSize"]),
    ("/nodes", &["ID", "CreatedAt", "Spec"]),
    ("/services", &["ID", "CreatedAt", "Spec", "PreviousSpec", "Endpoint"]),
    ("/services/shop_web/history", &[]),
    ("/stacks/shop", &[]),
    ("/secrets", &[]),
    ("/configs", &[]),
    ("/tokens", &[]),
    ("/networks", &["Id", "Name", "Driver", "Scope", "IPAM", "Internal", "Attachable", "EnableIPv6", "Labels"]),
    ("/images/json", &["Id", "RepoTags", "Created", "Size"]),
    ("/images/tiny:committed/json", &["Id", "Config", "RootFS"]),
    ("/volumes/notes", &["Name", "Driver", "CreatedAt", "Labels"]),
    ("/containers/exited/json", &["Id", "Created", "Image", "Config", "HostConfig", "State"]),
    ("/containers/bridged/json", &["Id", "Created", "Image", "Config", "HostConfig"]),
    ("/containers/attached/json", &["Id", "Created", "Image", "Config", "HostConfig"]),
];

/// The same for the objects of feature level 2.
const LEVEL_2_STORED: &[(&str, &[&str])] = &[
    ("/cluster-images", &["Name", "Digest", "Current", "UploadedAt"]),
    ("/cluster-volumes/shop_data", &["Name", "NodeID"]),
    ("/image-policy", &[]),
    ("/maintenance", &[]),
    ("/routes/ca", &[]),
    ("/stacks/site", &[]),
];

/// And of feature level 3.
const LEVEL_3_STORED: &[(&str, &[&str])] =
    &[("/cluster-volumes/wiki_dir-pages", &["Name", "NodeID"]), ("/stacks/wiki", &[])];

/// And of feature level 4.
const LEVEL_4_STORED: &[(&str, &[&str])] = &[("/stacks/desk", &[]), ("/notification-settings", &[])];

/// The beginnings of the paths that show what a host stores for itself. The list of networks includes the host's own.
const OF_THE_HOST: [&str; 4] = ["/networks", "/images/", "/volumes/", "/containers/"];

/// The stored state as host 1 shows it, by path.
pub fn read(cluster: &Cluster, release: Release) -> Value {
    read_paths(cluster, release, |_| true)
}

/// The part of [`read`] that a backup file has.
pub fn read_restorable(cluster: &Cluster, release: Release) -> Value {
    read_paths(cluster, release, |path| !OF_THE_HOST.iter().any(|start| path.starts_with(start)))
}

fn read_paths(cluster: &Cluster, release: Release, is_wanted: fn(&str) -> bool) -> Value {
    let levels = [STORED, LEVEL_2_STORED, LEVEL_3_STORED, LEVEL_4_STORED];
    let paths = levels.into_iter().take(release.feature_level as usize).flatten().filter(|(path, _)| is_wanted(path));
    paths.map(|(path, fields)| (*path, select(cluster.api(1, path), fields))).collect()
}

/// Keeps `fields` of an object. A list of objects with ids becomes a map by id, as its order is not defined.
fn select(value: Value, fields: &[&str]) -> Value {
    let id = |item: &Value| Some(item.get("ID").or(item.get("Id")).or(item.get("Digest"))?.as_str()?.to_owned());
    match value {
        Value::Array(items) if items.iter().all(|item| id(item).is_some()) => {
            items.into_iter().filter_map(|item| Some((id(&item)?, select(item, fields)))).collect()
        }
        Value::Object(object) if !fields.is_empty() => {
            object.into_iter().filter(|(key, _)| fields.contains(&key.as_str())).collect::<Map<_, _>>().into()
        }
        other => other,
    }
}

/// Fails unless host 1 shows every value of `before`. It may show more fields and objects.
#[track_caller]
pub fn assert_intact(cluster: &Cluster, release: Release, before: &Value) {
    assert_shown(before, &read(cluster, release));
}

/// Fails unless `after` has every value of `before`.
#[track_caller]
pub fn assert_shown(before: &Value, after: &Value) {
    let lost = differences("", before, after);
    assert!(lost.is_empty(), "stored state has changed:\n{}", lost.join("\n"));
}

fn differences(path: &str, before: &Value, after: &Value) -> Vec<String> {
    match (before, after) {
        (Value::Object(fields), Value::Object(_)) => {
            fields.iter().flat_map(|(key, value)| differences(&format!("{path}.{key}"), value, &after[key])).collect()
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let pairs = old.iter().zip(new).enumerate();
            pairs.flat_map(|(index, (old, new))| differences(&format!("{path}[{index}]"), old, new)).collect()
        }
        _ if before == after || is_corrected(path, before, after) => Vec::new(),
        _ => vec![format!("{path}: was {before}, is {after}")],
    }
}

/// Whether a container's default is now shown as Docker shows it. The release filled in values that nobody had sent.
fn is_corrected(path: &str, before: &Value, after: &Value) -> bool {
    let Some((_, field)) = path.split_once("/json.HostConfig.") else { return false };
    match (field, before.as_str()) {
        // This default depends on the host, which need not be like the one that wrote a fixture.
        ("CgroupnsMode", Some("private" | "host")) => {
            after == if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() { "private" } else { "host" }
        }
        ("NetworkMode", Some("default")) => after == "bridge",
        ("LogConfig.Config.max-file", Some("3")) | ("LogConfig.Config.max-size", Some("10485760")) => after.is_null(),
        (_, Some("0.0.0.0")) => field.ends_with(".HostIp") && after == "",
        _ => before.as_array().is_some_and(Vec::is_empty) && after.is_null(),
    }
}

#[test]
fn a_lost_or_changed_value_is_a_difference_and_a_new_field_is_not() {
    let before = serde_json::json!({ "a": [{ "b": 1 }], "c": "x", "d": [1, 2] });
    let after = serde_json::json!({ "a": [{ "b": 2, "new": 3 }], "d": [1] });
    assert_eq!(
        differences("", &before, &after),
        [".a[0].b: was 1, is 2", ".c: was \"x\", is null", ".d: was [1,2], is [1]"]
    );
}
