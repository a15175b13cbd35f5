//! Resolves the managers' DNS names again, so that this node follows a manager whose public address changes.
//!
//! A name may stand for any manager, so each new address is tried for all of them. DNS is not trusted: TLS and WireGuard
//! check who responds.

use crate::disk::ManagerNames;
use crate::managers::Managers;
use crate::transport::{Endpoint, PublicAddresses};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Between lookups without a session, and with one. A manager that is not the leader can move without ending it.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 8;

#[derive(Clone)]
pub(super) struct Resolver {
    pub endpoint: Endpoint,
    pub managers: Managers,
    pub names: watch::Receiver<ManagerNames>,
    pub connected: watch::Receiver<bool>,
}

impl Resolver {
    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut found: BTreeMap<String, Vec<IpAddr>> = BTreeMap::new();
        loop {
            let ManagerNames { joined_by, public } = self.names.borrow_and_update().clone();
            let names: BTreeSet<String> = joined_by.into_iter().chain(public).collect();
            // A failed lookup keeps the last result.
            found.retain(|name, _| names.contains(name));
            found.extend(join_all(names.into_iter().map(resolve)).await.into_iter().flatten());
            self.publish(found.values().flatten().copied().collect());
            sleep(RETRY_INTERVAL).await;
            let is_lost = async { self.connected.wait_for(|connected| !connected).await.is_ok() };
            tokio::select! {
                _ = timeout(REFRESH_INTERVAL, is_lost) => {}
                Ok(()) = self.names.changed() => {}
            }
        }
    }

    fn publish(&self, resolved: BTreeSet<IpAddr>) {
        let (managers, public) = (self.managers.all(), self.endpoint.public_addresses());
        let others =
            resolved.into_iter().filter(|ip| !ip.is_loopback() && managers.iter().all(|(_, own)| own.ip() != *ip));
        let others: Vec<IpAddr> = others.take(ADDRESSES_MAX).collect();
        let mut new: PublicAddresses = managers.iter().map(|(node, _)| (*node, others.clone())).collect();
        new.retain(|node, addresses| {
            addresses.retain(|ip| public.get(node).is_none_or(|known| !known.contains(ip)));
            !addresses.is_empty()
        });
        if *self.endpoint.resolved_addresses().borrow() != new {
            tracing::info!(addresses = ?others, "the managers' DNS names lead to other addresses");
            self.endpoint.resolved_addresses().send_replace(new);
        }
    }
}

async fn resolve(name: String) -> Option<(String, Vec<IpAddr>)> {
    let found = tokio::net::lookup_host((name.clone(), 0)).await;
    let found = found.inspect_err(|error| tracing::debug!(name, %error, "cannot resolve a manager's name")).ok()?;
    Some((name, found.map(|address| address.ip()).collect()))
}
