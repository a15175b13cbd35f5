//! What differs between two specifications, in a few words, by the names of the API.
//!
//! Values of environment variables are never told: they may be passwords.

use crate::commands::common::image_name;
use crate::commands::policy;
use crate::commands::service::routes;
use crate::json::text;
use crate::units::{binary_size, ellipsis, go_duration};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Characters of one value.
const VALUE_WIDTH: usize = 40;
/// Parts of a path that say nothing to a person.
const IMPLIED: [&str; 6] = ["TaskTemplate", "ContainerSpec", "Mode", "Replicated", "ReplicatedJob", "Swarm"];
/// What there is beyond the API: absent when nothing of it is given.
const EXTENSION: &str = "Swarm";
/// Fields in nanoseconds.
const DURATIONS: [&str; 19] = [
    "CatchUp",
    "Idle",
    "Delay",
    "Monitor",
    "Window",
    "Interval",
    "Timeout",
    "StartPeriod",
    "StartInterval",
    "StopGracePeriod",
    "PromoteAfter",
    "AtMostOne",
    "ReplaceAfter",
    "RestartGrace",
    "RestartBackoffMax",
    "ScaleDownDelay",
    "Period",
    "HeartbeatPeriod",
    "NodeCertExpiry",
];

/// One line for each field that differs, `before` first.
pub fn differences(before: &Value, after: &Value) -> Vec<String> {
    let mut out = Vec::new();
    walk(&mut Vec::new(), before, after, false, &mut out);
    out
}

/// As above, and of what is added or removed as a whole each field.
pub fn all_differences(before: &Value, after: &Value) -> Vec<String> {
    let mut out = Vec::new();
    walk(&mut Vec::new(), before, after, true, &mut out);
    out
}

fn walk(path: &mut Vec<String>, before: &Value, after: &Value, whole: bool, out: &mut Vec<String>) {
    if before == after {
        return;
    }
    // Canaries are of an update, not of what is updated.
    if path.len() == 2 && path[0] == EXTENSION && path[1] == "Canary" {
        return;
    }
    // In full: a part of a rule says nothing, and no rules are not the same as no policy.
    if path.ends_with(&[EXTENSION.to_owned(), "Policy".to_owned()]) {
        return out.push(format!("allow {} -> {}", policy::in_words(before), policy::in_words(after)));
    }
    if path.ends_with(&[EXTENSION.to_owned(), "Routes".to_owned()]) {
        return out.push(routes::difference(before, after));
    }
    if path.ends_with(&[EXTENSION.to_owned(), "Files".to_owned()]) {
        let [old, new] = [before, after].map(|files| crate::json::list(files, ""));
        let differing = old.iter().filter(|it| !new.contains(it)).chain(new.iter().filter(|it| !old.contains(it)));
        let sources: BTreeSet<&str> = differing.map(|files| text(files, "/Source")).collect();
        return out.extend(sources.into_iter().map(|source| format!("files of {source}")));
    }
    let is_extension = path.last().is_some_and(|key| key == EXTENSION);
    let fields = |value: &Value| match value {
        Value::Null if is_extension || whole => Some(Map::new()),
        other => other.as_object().cloned(),
    };
    let (Some(old), Some(new)) = (fields(before), fields(after)) else {
        out.push(describe(path, before, after));
        return;
    };
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let at = |object: &Map<String, Value>, key: &str| object.get(key).cloned().unwrap_or(Value::Null);
    for key in keys {
        path.push(key.clone());
        walk(path, &at(&old, key), &at(&new, key), whole, out);
        path.pop();
    }
}

fn describe(path: &[String], before: &Value, after: &Value) -> String {
    let shown: Vec<&str> = path.iter().map(String::as_str).filter(|part| !IMPLIED.contains(part)).collect();
    let name = match shown.as_slice() {
        ["Image"] => "image".to_owned(),
        ["Replicas"] => "replicas".to_owned(),
        ["ForceUpdate"] => return "forced".to_owned(),
        parts => parts.join("."),
    };
    let field = shown.last().copied().unwrap_or_default();
    if field == "Image" {
        return images(&name, text(before, ""), text(after, ""));
    }
    match (before, after) {
        (Value::Null | Value::Array(_), Value::Null | Value::Array(_)) => lists(&name, field, before, after),
        (Value::Null, Value::Object(_)) => format!("{name} added"),
        (_, Value::Null) => format!("{name} removed"),
        (Value::Null, after) => format!("{name} {}", value(field, after)),
        (before, after) => format!("{name} {} -> {}", value(field, before), value(field, after)),
    }
}

/// Without digests, unless they alone differ.
fn images(name: &str, before: &str, after: &str) -> String {
    match (image_name(before), image_name(after)) {
        (old, new) if old != new => format!("{name} {old} -> {new}"),
        (same, _) => format!("{name} {same}, digest changed"),
    }
}

fn value(field: &str, value: &Value) -> String {
    let number = value.as_i64();
    match (value, number) {
        (Value::String(text), _) => ellipsis(text, VALUE_WIDTH),
        (_, Some(ns)) if DURATIONS.contains(&field) => go_duration(ns),
        (_, Some(bytes)) if field.ends_with("Bytes") => binary_size(bytes),
        (_, Some(nano)) if field == "NanoCPUs" => format!("{}", nano as f64 / 1e9),
        _ => ellipsis(&value.to_string(), VALUE_WIDTH),
    }
}

/// What a list has more and less; of objects by their name or target, of variables the names alone.
fn lists(name: &str, field: &str, before: &Value, after: &Value) -> String {
    let items = |list: &Value| -> BTreeMap<String, Value> {
        let items = list.as_array().map_or(&[][..], Vec::as_slice);
        items.iter().map(|item| (key(field, item), item.clone())).collect()
    };
    let (old, new) = (items(before), items(after));
    let mut words = Vec::new();
    words.extend(new.keys().filter(|key| !old.contains_key(*key)).map(|key| format!("+{key}")));
    words.extend(old.keys().filter(|key| !new.contains_key(*key)).map(|key| format!("-{key}")));
    words.extend(
        new.iter().filter(|(key, item)| old.get(*key).is_some_and(|old| old != *item)).map(|(key, _)| key.clone()),
    );
    if !words.is_empty() {
        return format!("{name} {}", words.join(" "));
    }
    // Items can share a key, as the backups of one volume to two targets do.
    let sorted = |list: &Value| {
        let mut texts: Vec<String> = list.as_array().into_iter().flatten().map(Value::to_string).collect();
        texts.sort();
        texts
    };
    format!("{name} {}", if sorted(before) == sorted(after) { "reordered" } else { "changed" })
}

fn key(field: &str, item: &Value) -> String {
    if let Some(text) = item.as_str() {
        let shown = if field == "Env" { text.split('=').next().unwrap_or(text) } else { text };
        return ellipsis(shown, VALUE_WIDTH);
    }
    let names = ["/SecretName", "/ConfigName", "/Name", "/Volume", "/Target", "/Service", "/TargetPort"];
    let found = names.iter().filter_map(|path| item.pointer(path));
    let mut found = found.filter(|value| value.as_str().is_none_or(|text| !text.is_empty()));
    let named = found.next().map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    ellipsis(&named.unwrap_or_else(|| item.to_string()), VALUE_WIDTH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_differs_is_told_by_name() {
        let before = json!({"Mode": {"Replicated": {"Replicas": 2}}, "Labels": {"a": "1"}, "TaskTemplate": {
            "ForceUpdate": 0, "Resources": {"Limits": {}}, "Networks": [{"Target": "n1"}],
            "ContainerSpec": {"Image": "web:1@sha256:00", "Env": ["A=secret", "B=2"], "Hostname": "x"}}});
        let after = json!({"Mode": {"Replicated": {"Replicas": 5}}, "Labels": {"a": "2"}, "TaskTemplate": {
            "ForceUpdate": 1, "Resources": {"Limits": {"MemoryBytes": 67_108_864}},
            "ContainerSpec": {"Image": "web:2@sha256:11", "Env": ["A=other", "C=3"], "Healthcheck": {"Test": ["NONE"]}}},
            "UpdateConfig": {"Parallelism": 1}});
        let expected = [
            "Labels.a 1 -> 2",
            "replicas 2 -> 5",
            "Env +C -B A",
            "Healthcheck added",
            "Hostname removed",
            "image web:1 -> web:2",
            "forced",
            "Networks -n1",
            "Resources.Limits.MemoryBytes 64MiB",
            "UpdateConfig added",
        ];
        assert_eq!(differences(&before, &after), expected);
        assert!(differences(&before, &before).is_empty());
        let all = all_differences(&before, &after);
        assert!(all.contains(&"UpdateConfig.Parallelism 1".to_owned()), "{all:?}");
        assert!(all.contains(&"Hostname removed".to_owned()), "{all:?}");
    }

    #[test]
    fn a_list_is_reordered_only_if_it_keeps_its_items() {
        let [db, uploads, second] = [("db", "s3"), ("uploads", "s3"), ("db", "nas")]
            .map(|(volume, target)| json!({"Volume": volume, "Target": target}));
        let backups = |items: &[&Value]| json!({"Swarm": {"Backups": items}});
        assert_eq!(differences(&backups(&[&db, &uploads]), &backups(&[&uploads, &db])), ["Backups reordered"]);
        assert_eq!(differences(&backups(&[&db, &uploads]), &backups(&[&uploads])), ["Backups -db"]);
        assert_eq!(differences(&backups(&[&second, &db]), &backups(&[&db])), ["Backups changed"]);
    }

    #[test]
    fn canaries_are_of_an_update_and_no_difference() {
        let before = json!({"Swarm": {"Canary": {"Tasks": 1}, "Priority": 2}});
        assert_eq!(differences(&before, &json!({})), ["Priority removed"]);
        assert!(differences(&json!({}), &json!({"Swarm": {"Canary": {"Tasks": 1}}})).is_empty());
    }

    #[test]
    fn no_value_of_a_variable_is_told() {
        let told = differences(&json!({"Env": ["TOKEN=abc"]}), &json!({"Env": ["TOKEN=def", "KEY=ghi"]}));
        assert_eq!(told, ["Env +KEY TOKEN"]);
    }
}
