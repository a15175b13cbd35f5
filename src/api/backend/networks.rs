//! Networks of this host, beside those of the cluster, and the places of its containers on both.

use super::Answer;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Denials, FabricStatus};
use swarm_core::model::{Network, NetworkSpec, NetworkWish};
use swarm_core::standalone::networks::Taken;
use swarm_core::{NetworkId, TaskId};

/// The networks of this host.
pub trait Networks: Send + Sync + 'static {
    /// All of them, `bridge` first.
    fn networks(&self) -> Answer<'_, Vec<Arc<Network>>>;

    /// What the overlay between the hosts counts here; `None` outside a cluster, and while it is too busy to say.
    fn data_path(&self) -> Answer<'_, Option<FabricStatus>>;

    /// What the policies of a network of the cluster have refused here.
    fn denials(&self, network: NetworkId) -> Answer<'_, Denials>;

    /// The addresses that a container on networks of the cluster finds for a name.
    fn resolve(&self, from: TaskId, name: String) -> Answer<'_, Vec<IpAddr>>;

    /// How long such a container, or without one the host, takes to connect to a TCP port, or without one to ping.
    fn probe(&self, from: Option<TaskId>, addr: IpAddr, port: Option<u16>) -> Answer<'_, io::Result<Duration>>;

    /// Makes one with addresses that are free here and not `taken`.
    fn create_network(&self, spec: NetworkSpec, taken: Taken) -> Answer<'_, NetworkId>;

    /// `Forbidden` while a container that runs is on it.
    fn remove_network(&self, id: NetworkId) -> Answer<'_, ()>;

    /// Puts a container that belongs to no task on a network, of this host or of the cluster.
    fn connect<'a>(&'a self, container: &'a str, wish: NetworkWish) -> Answer<'a, ()>;

    /// Takes it off one, by name or id.
    fn disconnect<'a>(&'a self, container: &'a str, network: &'a str) -> Answer<'a, ()>;
}
