//! Chooses the platforms to build for: those of the nodes that a service can run on.

use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{object, text};
use serde_json::Value;
use swarm_model::NodeId;
use swarm_model::constraint::{architecture, fits};
use swarm_model::model::{Labels, Meta, Node, NodeDescription, NodeRole, NodeSpec, NodeStatus, Placement, Platform};
use swarm_model::platform::ImagePlatform;

/// The nodes that have reported a platform. Those that are down or drained count too: otherwise an outage would
/// change the image and restart its services.
pub async fn nodes(client: &Client) -> Result<Vec<Node>> {
    Ok(client.list("/nodes", &[]).await?.iter().filter_map(node).collect())
}

/// As much of an API `Node` as constraints can refer to.
fn node(json: &Value) -> Option<Node> {
    let labels = |path| -> Labels {
        let pairs = object(json, path).into_iter().flatten();
        pairs.map(|(name, value)| (name.clone(), text(value, "").to_owned())).collect()
    };
    let platform = Platform {
        os: text(json, "/Description/Platform/OS").to_owned(),
        architecture: architecture(text(json, "/Description/Platform/Architecture")),
    };
    let role = if text(json, "/Spec/Role") == "manager" { NodeRole::Manager } else { NodeRole::Worker };
    (!platform.architecture.is_empty()).then(|| Node {
        id: text(json, "/ID").parse().unwrap_or(NodeId(0)),
        meta: Meta::default(),
        spec: NodeSpec { labels: labels("/Spec/Labels"), role, ..NodeSpec::default() },
        description: Some(NodeDescription {
            hostname: text(json, "/Description/Hostname").to_owned(),
            platform,
            engine_labels: labels("/Description/Engine/Labels"),
            ..NodeDescription::default()
        }),
        status: NodeStatus { addr: text(json, "/Status/Addr").parse().ok(), ..NodeStatus::default() },
        raft: None,
        certificate_role: role,
    })
}

/// The platforms of the nodes that `placement` allows, or of all nodes if it allows none yet.
pub fn of_nodes(nodes: &[Node], placement: &Placement) -> Result<Vec<ImagePlatform>> {
    let any_fits = nodes.iter().any(|node| fits(placement, node));
    let allowed = nodes.iter().filter(|node| !any_fits || fits(placement, node));
    let mut platforms = Vec::new();
    for Platform { os, architecture } in allowed.filter_map(|node| Some(&node.description.as_ref()?.platform)) {
        add(
            &mut platforms,
            ImagePlatform { os: os.clone(), architecture: architecture.clone(), variant: String::new() },
        );
    }
    if platforms.is_empty() {
        return Err(CliError::hinted(
            "no node has reported its platform yet",
            "wait for a node to become ready, or set --platform or build.platforms",
        ));
    }
    Ok(platforms)
}

/// Adds `platform` unless the list has it.
pub fn add(platforms: &mut Vec<ImagePlatform>, platform: ImagePlatform) {
    if !platforms.contains(&platform) {
        platforms.push(platform);
    }
}

/// `linux/arm/v7`.
pub fn name(platform: &ImagePlatform) -> String {
    format!("{}/{}/{}", platform.os, platform.architecture, platform.variant).trim_end_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn constraints_narrow_the_platforms() {
        let nodes = [("x86_64", "manager", "a"), ("aarch64", "worker", "b"), ("x86_64", "worker", "c"), ("", "", "")];
        let nodes = nodes.map(|(architecture, role, zone)| {
            node(&json!({
                "Spec": {"Role": role, "Labels": {"zone": zone}},
                "Description": {"Platform": {"OS": "linux", "Architecture": architecture}},
            }))
        });
        let nodes: Vec<Node> = nodes.into_iter().flatten().collect();
        let with = |constraint: &str| {
            let placement = Placement { constraints: vec![constraint.to_owned()], ..Placement::default() };
            of_nodes(&nodes, &placement).unwrap().iter().map(name).collect::<Vec<_>>()
        };
        assert_eq!(with("node.role==manager"), ["linux/amd64"]);
        assert_eq!(with("node.labels.zone==b"), ["linux/arm64"]);
        assert_eq!(with("node.role==worker"), ["linux/arm64", "linux/amd64"]);
        assert_eq!(with("node.labels.zone==none"), ["linux/amd64", "linux/arm64"]);
        assert!(of_nodes(&[], &Placement::default()).is_err());
    }
}
