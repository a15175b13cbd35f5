//! Reads this host's part of an [`Observation`].

use super::{BoundLocal, blocking};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::ServiceId;
use swarm_core::fabric::PeerStatus;
use swarm_core::monitor::{Fault, Observation, Traffic};
use tokio::time::timeout;

const SILENT_PEERS_MAX: usize = 64;
const ADDRESSES_MAX: usize = 64;
/// The overlay's thread may be busy with the networks of containers that start, and the disk may hang.
const PART_TIMEOUT: Duration = Duration::from_secs(2);

impl BoundLocal {
    pub(super) async fn observation(&self, forget: Vec<ServiceId>) -> Observation {
        let (net, kept_logs) = (&self.engine.net, self.engine.kept_logs.clone());
        let overlay = async {
            let Ok(fabric) = net.fabric() else { return Some(Default::default()) };
            Some((fabric.status().await.ok()?, fabric.fault().await.ok()?))
        };
        // On a disk that hangs, each poll would otherwise leave another thread blocked.
        let turn = Arc::clone(&self.log_cleanup).try_lock_owned();
        let kept_logs =
            blocking(move || Ok(turn.map(|_turn| kept_logs.forget(|service| forget.contains(&service))).ok()));
        let (overlay, routes, kept_logs, addresses) = tokio::join!(
            timeout(PART_TIMEOUT, overlay),
            net.proxy().traffic(),
            timeout(PART_TIMEOUT, kept_logs),
            timeout(PART_TIMEOUT, tokio::task::spawn_blocking(host_addresses))
        );
        let addresses = addresses.ok().and_then(|joined| joined.ok()?.ok());
        let overlay = overlay.ok().flatten();
        let gateway = self.checks.gateway.is_lost();
        let is_network_unknown = overlay.is_none() || gateway.is_err() || addresses.is_none();
        let (overlay, condition) = overlay.unwrap_or_default();
        let silent = overlay.peers.iter().filter(|(_, peer)| peer.silence > PeerStatus::SILENCE_MAX);
        // A fault of the rules is reported as a node condition.
        let trouble = overlay.troubles.first().filter(|_| condition.is_none()).map(|trouble| Fault {
            code: "network".to_owned(),
            message: format!("a part of its network could not be set up: {trouble}"),
            remedy: "see the daemon's log there".to_owned(),
        });
        let unreadable = self.engine.volumes.scan_fault().map(|message| Fault {
            code: "volumes".to_owned(),
            message,
            remedy: "check that node's disk and repair the file; if a stamp.json cannot be repaired, rename it, which \
                     keeps the volume's data"
                .to_owned(),
        });
        let traffic = |route: api::backend::RouteCounters| {
            let requests = route.responses.iter().sum();
            (route.service, Traffic { requests, errors: route.responses[4], unanswered: route.unanswered, rejected: 0 })
        };
        let by_route =
            routes.iter().flatten().filter(|it| it.routes.values().any(|it| it.requests > 0) || it.responses != [0; 5]);
        let logs = self.engine.shipping.counts();
        Observation {
            by_route: by_route.map(|it| (it.service, it.routes.clone())).collect(),
            ejected: routes.iter().flatten().flat_map(|it| it.ejected.clone()).collect(),
            canaries: routes.iter().flatten().filter_map(|route| Some((route.service, route.canaries?))).collect(),
            routes: routes.map(|routes| routes.into_iter().map(traffic).filter(|(_, it)| it.requests > 0).collect()),
            oom_kills: self.sampler.oom_kills(),
            log_lines_lost: logs.iter().map(|it| it.lost_rotated + it.lost_rejected + it.lost_expired).sum(),
            failing_log_drivers: logs.iter().filter(|it| it.failing > 0).map(|it| it.driver.to_owned()).collect(),
            silent_peers: silent.map(|(node, _)| *node).take(SILENT_PEERS_MAX).collect(),
            lacks_memory_controller: self.info.lacks_memory_controller,
            faults: trouble.into_iter().chain(unreadable).collect(),
            kept_logs: kept_logs.ok().and_then(Result::ok).flatten().unwrap_or_default(),
            is_network_unknown,
            disks: self.checks.disks.results(),
            received_bytes: self.backups.received_bytes(),
            silent_shims: self.checks.containers.silent_shims(),
            listeners: self.checks.containers.listeners(),
            name_servers: overlay.name_servers,
            has_lost_default_route: gateway.unwrap_or(false),
            entries: net.proxy().entries(),
            addresses: addresses.unwrap_or_default(),
            ..Observation::default()
        }
    }
}

/// Without loopback and link-local ones.
fn host_addresses() -> nix::Result<BTreeSet<IpAddr>> {
    let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|link| {
        let address = link.address?;
        let v4 = address.as_sockaddr_in().map(|v4| v4.ip()).filter(|ip| !ip.is_link_local());
        let v6 = address.as_sockaddr_in6().map(|v6| v6.ip()).filter(|ip| !ip.is_unicast_link_local());
        v4.map(IpAddr::from).or(v6.map(IpAddr::from))
    });
    Ok(addresses.filter(|address| !address.is_loopback()).take(ADDRESSES_MAX).collect())
}
