//! Networks and volumes that are declared and that no service uses: they are not made, so what is wrong with them stops
//! nothing. It is told all the same: it will, once they are used.
//!
//! Called by `stack` for a merged tree.

use super::accessors::{pairs, text};
use super::context::Context;
use super::interpolate::join;
use super::stack::driver_trouble;
use super::value::{Entry, Node};
use swarm_model::model::{CNI_OPTION, IPVLAN_MODE_OPTION, Labels, MTU_OPTION, PARENT_OPTION, ROUTED_OPTION};
use swarm_model::spec::volume_options;
use swarm_model::warning::WarningCode;

const NOT_USED: &str = "no service uses it, so it is not created";

/// Warns of unused networks and volumes that could not be made.
pub(crate) fn warn(context: &mut Context<'_>) {
    let root = context.root;
    let is_external = |entry: &Entry| entry.node.get("external").and_then(Node::as_bool) == Some(true);
    let members = |section| root.get(section).map_or(&[][..], Node::entries).iter();
    for entry in members("networks").filter(|entry| !is_external(entry) && !context.used_networks.contains(&entry.key))
    {
        let driver = entry.node.get("driver");
        if let Some(driver) = driver
            && let Some(trouble) = driver_trouble(driver.as_text().unwrap_or_default())
        {
            let path = format!("networks.{}.driver", entry.key);
            context.report.warn(WarningCode::NoEffect, driver.pos, &path, format!("{trouble}; {NOT_USED}"));
        }
        let known: &[&str] = match driver.and_then(Node::as_text) {
            Some("macvlan") => &[PARENT_OPTION, "macvlan_mode"],
            Some("ipvlan") => &[PARENT_OPTION, IPVLAN_MODE_OPTION],
            Some("cni") => &[CNI_OPTION],
            Some(_) | None => &[MTU_OPTION, ROUTED_OPTION, "encrypted"],
        };
        for option in entry.node.get("driver_opts").map_or(&[][..], Node::entries) {
            if !known.contains(&option.key.as_str()) {
                let path = join(&format!("networks.{}.driver_opts", entry.key), &option.key);
                context.report.warn(WarningCode::NoEffect, option.pos, &path, format!("is not supported; {NOT_USED}"));
            }
        }
    }
    let services = root.get("services").map_or(&[][..], Node::entries).iter();
    let mounts: Vec<&Node> =
        services.flat_map(|service| service.node.get("volumes").map_or(&[][..], Node::items)).collect();
    let mounted = |name: &str| mounts.iter().any(|mount| mount.get("source").and_then(Node::as_text) == Some(name));
    for entry in members("volumes").filter(|entry| !is_external(entry) && !mounted(&entry.key)) {
        let (driver, options) = (text(&entry.node, "driver"), pairs(entry.node.get("driver_opts")));
        if let Err(why) = volume_options(&driver, &options) {
            let key = if volume_options(&driver, &Labels::new()).is_err() { "driver" } else { "driver_opts" };
            let pos = entry.node.get(key).map_or(entry.pos, |node| node.pos);
            context.report.warn(
                WarningCode::NoEffect,
                pos,
                &format!("volumes.{}.{key}", entry.key),
                format!("{why}; {NOT_USED}"),
            );
        }
    }
}
