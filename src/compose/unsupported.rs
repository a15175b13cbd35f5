//! What docker drops from a stack although the service is another one without it. `stack config` prints it with a
//! warning, as docker prints it; a stack is not deployed with it.
//!
//! Called by `compose` with merged trees.

use super::interpolate::join;
use super::value::{Node, Pos};

/// A key, with its place and what to do instead.
pub(crate) struct Unserved {
    pub pos: Pos,
    pub path: String,
    pub instead: &'static str,
}

/// All of them, in the order of the file.
pub(crate) fn find(root: &Node) -> Vec<Unserved> {
    let mut found = Vec::new();
    for entry in root.get("services").map_or(&[][..], Node::entries) {
        let path = join("services", &entry.key);
        if let Some(node) = entry.node.get("network_mode")
            && let Some(instead) = network_mode(node.as_text().unwrap_or_default())
        {
            found.push(Unserved { pos: node.pos, path: join(&path, "network_mode"), instead });
        }
        for (index, mount) in entry.node.get("volumes").map_or(&[][..], Node::items).iter().enumerate() {
            if mount.get("type").and_then(Node::as_text) == Some("image") {
                let instead = "a service cannot mount an image; use volume, bind or tmpfs";
                found.push(Unserved { pos: mount.pos, path: format!("{path}.volumes[{index}]"), instead });
            }
        }
        if let Some(node) = entry.node.get("external_links").filter(|node| !node.is_zero()) {
            let instead = "put both services on one network, declared as external, and use networks.*.aliases";
            found.push(Unserved { pos: node.pos, path: join(&path, "external_links"), instead });
        }
    }
    found
}

/// `bridge` is what every service has without a word: a network namespace of its own.
fn network_mode(mode: &str) -> Option<&'static str> {
    match mode {
        "" | "bridge" | "default" | "host" | "none" => None,
        mode if mode.starts_with("service:") => None,
        mode if mode.starts_with("container:") => {
            Some("a stack cannot refer to containers; to share a service's network namespace, use service:NAME")
        }
        _ => Some("list the service's networks under networks:"),
    }
}
