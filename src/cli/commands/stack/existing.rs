//! What a stack finds in the cluster already and cannot change: networks and volumes stay as they were made. What differs
//! from the files is told.

use super::of_stack;
use crate::client::{Client, filter};
use crate::error::Result;
use crate::json::{list, object, object_mut, set, text};
use crate::output::diff::differences;
use crate::output::warnings::warn;
use compose::Stack;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_model::model::{LABEL_NAMESPACE, LABEL_PROJECT_PATH, MountSource, NetworkSpec};
use swarm_model::warning::WarningCode;

/// Options the cluster gives a network itself begin so.
const GIVEN_OPTIONS: &str = "com.docker.network.";

/// Tells what of the stack's networks is another than the files say.
pub async fn tell_networks(client: &Client, stack: &Stack) -> Result<()> {
    let filters = filter::with(&[], &[("label", of_stack(&stack.name).as_str())])?;
    let found = client.list("/networks", &[("filters", filters.as_deref())]).await?;
    for wanted in &stack.networks {
        if let Some(found) = found.iter().find(|found| text(found, "/Name") == wanted.name) {
            tell("network", &wanted.name, &of_network(found, wanted), "remove it first to recreate it");
        }
    }
    Ok(())
}

/// As above, of volumes. They are of a host each: of those on the one that answers.
pub async fn tell_volumes(client: &Client, stack: &Stack) -> Result<()> {
    let mounts = stack.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    let wanted: BTreeMap<&str, &MountSource> = mounts.filter_map(|mount| named(&mount.source)).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    for found in list(&client.get("/volumes").await?, "/Volumes") {
        let name = text(found, "/Name");
        if let Some(wanted) = wanted.get(name) {
            tell(
                "volume",
                name,
                &of_volume(found, wanted),
                "it keeps its data, and only a new, empty volume would get these settings",
            );
        }
    }
    Ok(())
}

/// A volume that the files declare, by its name. One that is external has no label of theirs.
fn named(source: &MountSource) -> Option<(&str, &MountSource)> {
    match source {
        MountSource::Volume { name, labels, .. } if labels.contains_key(LABEL_NAMESPACE) => Some((name, source)),
        MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
    }
}

/// What of the network `found`, as the API has it, is another than the file's; empty: nothing.
fn of_network(found: &Value, wanted: &NetworkSpec) -> Vec<String> {
    // The policy is the one thing that a deploy changes.
    let mut after = api_types::json::network_request(&NetworkSpec { policy: None, ..wanted.clone() });
    let mut before = json!({ "Name": wanted.name });
    let keys = ["Driver", "Scope", "Labels", "Internal", "Attachable", "EnableIPv4", "EnableIPv6"];
    for key in keys.into_iter().filter(|key| after.get(key).is_some() || found[key] == false) {
        set(&mut before, &format!("/{key}"), found.get(key).cloned().unwrap_or_default());
    }
    // No file has this label, and neither has a network that an earlier release has created.
    for labels in [&mut before, &mut after].into_iter().filter_map(|it| it.get_mut("Labels")?.as_object_mut()) {
        labels.remove("com.docker.compose.project");
    }
    let options = object(found, "/Options").into_iter().flatten();
    let options =
        options.filter(|(key, _)| !key.starts_with(GIVEN_OPTIONS) || wanted.driver_options.contains_key(*key));
    set(&mut before, "/Options", options.map(|(key, value)| (key.clone(), value.clone())).collect::<Value>());
    // A network of which the file says no address has one of the cluster's.
    let there = list(found, "/IPAM/Config");
    let mut pairs = list(&after, "/IPAM/Config").iter().enumerate().map(|(at, config)| {
        let same = there.iter().find(|one| one.get("Subnet") == config.get("Subnet")).or(there.get(at));
        let keys = config.as_object().into_iter().flatten().map(|(key, _)| key);
        (keys.map(|key| (key.clone(), same.and_then(|same| same.get(key)).cloned())).collect::<Value>(), config.clone())
    });
    // The first that differs is told.
    let (was, is) = pairs.find(|(was, is)| was != is).unwrap_or_default();
    set(&mut before, "/IPAM", json!({ "Config": was }));
    set(&mut after, "/IPAM", json!({ "Config": is }));
    differences(&before, &after)
}

/// As above, of a named volume; other mounts are not made before their task.
fn of_volume(found: &Value, wanted: &MountSource) -> Vec<String> {
    let MountSource::Volume { driver, driver_options, labels, .. } = wanted else { return Vec::new() };
    let mut before =
        json!({ "Driver": found.get("Driver"), "Labels": found.get("Labels"), "Options": found.get("Options") });
    for key in ["Labels", "Options"] {
        // Docker has null for none.
        object_mut(&mut before, &format!("/{key}"));
    }
    // A volume that was made for a path of the project may be mounted by its name later.
    let mut labels = labels.clone();
    labels.remove(LABEL_PROJECT_PATH);
    object_mut(&mut before, "/Labels").remove(LABEL_PROJECT_PATH);
    // A volume that was restored or imported was not made from any file, so it has none of a file's labels.
    if object_mut(&mut before, "/Labels").is_empty() {
        labels.clear();
    }
    let driver = if driver.is_empty() { "local" } else { driver };
    differences(&before, &json!({ "Driver": driver, "Labels": labels, "Options": driver_options }))
}

/// The warning, when there is something to tell.
fn tell(kind: &str, name: &str, differing: &[String], remedy: &str) {
    if !differing.is_empty() {
        let differing = differing.join(", ");
        warn(
            WarningCode::LeftUnchanged,
            format!(
                "{kind} {name} already exists and is left unchanged, although the compose files differ: {differing}; {remedy}"
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(label: &str) -> BTreeMap<String, String> {
        BTreeMap::from([("kind".to_owned(), label.to_owned())])
    }

    fn found() -> Value {
        json!({
            "Name": "shop_back", "Id": "x", "Driver": "overlay", "Internal": true, "Attachable": false, "EnableIPv6": false,
            "Labels": {"kind": "a"}, "Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097"},
            "IPAM": {"Driver": "default", "Options": null, "Config": [{"Subnet": "10.77.0.0/24", "Gateway": "10.77.0.1"}]},
        })
    }

    fn wanted() -> NetworkSpec {
        NetworkSpec { name: "shop_back".to_owned(), labels: labels("a"), internal: true, ..NetworkSpec::default() }
    }

    #[test]
    fn a_network_that_is_as_the_file_says_is_not_told_of() {
        assert_eq!(of_network(&found(), &wanted()), [""; 0]);
        let mut of_project = wanted();
        of_project.labels.insert("com.docker.compose.project".to_owned(), "shop".to_owned());
        assert_eq!(of_network(&found(), &of_project), [""; 0]);
        let ipam = vec![swarm_model::model::IpamSubnet::of("10.77.0.0/24".parse().expect("a subnet"))];
        assert_eq!(of_network(&found(), &NetworkSpec { ipam, ..wanted() }), [""; 0]);
    }

    #[test]
    fn what_differs_of_a_network_is_named() {
        let ipam = vec![swarm_model::model::IpamSubnet::of("10.78.0.0/24".parse().expect("a subnet"))];
        let driver_options = BTreeMap::from([("encrypted".to_owned(), String::new())]);
        let other =
            NetworkSpec { labels: labels("b"), internal: false, attachable: true, ipam, driver_options, ..wanted() };
        assert_eq!(
            of_network(&found(), &other),
            [
                "Attachable false -> true",
                "IPAM.Config.Subnet 10.77.0.0/24 -> 10.78.0.0/24",
                "Internal true -> false",
                "Labels.kind a -> b",
                "Options.encrypted ",
            ]
        );
    }

    #[test]
    fn what_differs_of_a_volume_is_named() {
        let wanted = |label: &str| MountSource::Volume {
            name: "shop_data".to_owned(),
            driver: String::new(),
            driver_options: BTreeMap::new(),
            labels: labels(label),
            no_copy: false,
            subpath: String::new(),
        };
        let found = json!({"Name": "shop_data", "Driver": "local", "Labels": {"kind": "a"}, "Options": null});
        assert_eq!(of_volume(&found, &wanted("a")), [""; 0]);
        assert_eq!(of_volume(&found, &wanted("b")), ["Labels.kind a -> b"]);
        let bare = json!({"Name": "shop_data", "Driver": "nfs", "Labels": null, "Options": {"o": "x"}});
        assert_eq!(of_volume(&bare, &wanted("a")), ["Driver nfs -> local", "Options.o removed"]);
        let restored = json!({"Name": "shop_data", "Driver": "local", "Labels": {}, "Options": null});
        assert_eq!(of_volume(&restored, &wanted("a")), [""; 0]);
    }
}
