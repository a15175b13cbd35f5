//! Networks of this host, beside those of the cluster, and the places of its containers on both.

use super::{Answer, not_implemented};
use std::sync::Arc;
use swarm_core::NetworkId;
use swarm_core::fabric::FabricStatus;
use swarm_core::model::{Network, NetworkSpec, NetworkWish};
use swarm_core::standalone::networks::Taken;

/// The networks of this host.
pub trait Networks: Send + Sync + 'static {
    /// All of them, `bridge` first.
    fn networks(&self) -> Answer<'_, Vec<Arc<Network>>>;

    /// What the overlay between the hosts counts here; `None` outside a cluster, and while it is too busy to say.
    fn data_path(&self) -> Answer<'_, Option<FabricStatus>> {
        Box::pin(async { Ok(None) })
    }

    /// Makes one with addresses that are free here and not `taken`.
    fn create_network(&self, spec: NetworkSpec, taken: Taken) -> Answer<'_, NetworkId> {
        let _ = (spec, taken);
        not_implemented("making a network of this host")
    }

    /// `Forbidden` while a container that runs is on it.
    fn remove_network(&self, id: NetworkId) -> Answer<'_, ()> {
        let _ = id;
        not_implemented("removing a network of this host")
    }

    /// Puts a container that belongs to no task on a network, of this host or of the cluster.
    fn connect<'a>(&'a self, container: &'a str, wish: NetworkWish) -> Answer<'a, ()> {
        let _ = (container, wish);
        not_implemented("connecting a container")
    }

    /// Takes it off one, by name or id.
    fn disconnect<'a>(&'a self, container: &'a str, network: &'a str) -> Answer<'a, ()> {
        let _ = (container, network);
        not_implemented("disconnecting a container")
    }
}
