//! The end: everything that carries the instance's names is removed.

use super::Manager;
use crate::data_path::{self, Resource};
use crate::error::{FabricError, Result};
use crate::firewall::Firewalls;
use crate::forwarding::Uplinks;
use crate::journal::Journal;
use crate::names::Names;
use crate::netlink::Netlink;
use crate::netns::Netns;
use crate::network::Network;
use crate::ports::Ports;
use crate::{forwarding, nft, rules};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use swarm_model::fabric::Catalog;
use swarm_model::model::Family;

impl Manager {
    /// Removes everything of this instance; the last error is returned after all was tried.
    pub async fn teardown(&mut self) -> Result<()> {
        self.attachments.clear();
        (self.catalog, self.plan) = (Catalog::default(), Arc::default());
        self.journal = Journal::new(&self.options.state_dir);
        self.networks.clear();
        self.peers.clear();
        self.data_path.stop();
        self.data_path.retain(&[Resource::Sockets].into());
        (self.ports, self.bypass) = (Ports::default(), None);
        self.host_contents.clear();
        self.health = Default::default();
        purge(&self.names, Some((&self.host, &self.host_netlink)), &self.journal.path, Uplinks::Respected).await
    }
}

/// Removes everything that carries the instance's names, whoever made it. `host` is `None` when the
/// host's own namespace is gone already, and with it what was inside.
pub(crate) async fn purge(
    names: &Names,
    host: Option<(&Netns, &Netlink)>,
    state: &Path,
    uplinks: Uplinks,
) -> Result<()> {
    data_path::terminate(names.run_dir());
    let mut result = Ok(());
    let mut keep = |step: Result<()>| {
        if let Err(error) = step {
            tracing::warn!(error = %crate::error::chain(&error), "failed to remove a network resource");
            result = Err(error);
        }
    };
    let mut networks = Vec::new();
    for entry in fs::read_dir(names.netns_dir()).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        match name.strip_prefix("net-").and_then(|n| n.parse().ok()) {
            Some(overlay_id) => {
                networks.push(overlay_id);
                keep(Network::remove_inside(names, overlay_id).await);
            }
            None => keep(Netns::remove(&entry.path())),
        }
    }
    if let Some((place, netlink)) = host {
        match netlink.links().await {
            Ok(links) => {
                for link in links.iter().filter(|l| l.name.starts_with(&names.link_prefix())) {
                    keep(netlink.remove(&link.name).await);
                }
            }
            Err(error) => keep(Err(error)),
        }
        keep(crate::routed::purge(netlink, &networks).await);
        for family in Family::BOTH {
            keep(forwarding::turn_off(place, netlink, names, family, uplinks).await);
            // A kernel without IPv6 has no such table to remove.
            let removed = nft::apply(place, "this host", &rules::no_table(family, &names.host_table()));
            keep(family.pick(removed, Ok(())));
        }
        Firewalls::new(place, names.link_prefix()).close().into_iter().for_each(|error| keep(Err(error)));
    }
    for dir in [names.netns_dir(), names.record_dir()] {
        keep(removed(&dir, fs::remove_dir_all(&dir)));
    }
    for file in [state, &names.renumbered_ports(), &names.slots()] {
        keep(removed(file, fs::remove_file(file)));
    }
    result
}

/// What was not there is gone too.
fn removed(path: &Path, result: std::io::Result<()>) -> Result<()> {
    match result {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result.map_err(FabricError::file(path, "remove it")),
    }
}
