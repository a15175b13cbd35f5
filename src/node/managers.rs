//! Where the managers are, as this node knows: from joining, from the leader, and from gossip.

use crate::transport::PublicAddresses;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::dispatch::overload_grace;
use swarm_core::model::Node;
use tokio::sync::watch;
use wire::{Wire, WireError, pb};

/// Managers kept in mind at most: far more than a cluster has.
const MANAGERS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Known {
    addresses: BTreeMap<NodeId, SocketAddr>,
    leader: Option<NodeId>,
    /// The leader a session was lost with: asked last, because it may be gone.
    lost: Option<NodeId>,
    /// This node and how it reaches itself, whatever others reach it by.
    own: Option<(NodeId, SocketAddr)>,
}

impl Known {
    fn dial(&self, node: NodeId, address: SocketAddr) -> SocketAddr {
        self.own.filter(|(own, _)| *own == node).map_or(address, |(_, local)| local)
    }
}

/// How a manager is named to other nodes.
pub(crate) fn manager_address(node: &Node, address: SocketAddr) -> pb::trust::ManagerAddress {
    let public = swarm_core::location::public_addresses(node).to_wire();
    let names = swarm_core::location::public_names(node);
    pb::trust::ManagerAddress { node: node.id.to_wire(), addr: address.to_wire(), public, names }
}

pub(crate) fn public_addresses(managers: &[pb::trust::ManagerAddress]) -> Result<PublicAddresses, WireError> {
    let with_some = managers.iter().filter(|manager| !manager.public.is_empty());
    with_some.map(|it| Ok((NodeId::from_wire(it.node.clone())?, Wire::from_wire(it.public.clone())?))).collect()
}

/// Tells of changes of the book.
#[derive(Debug)]
pub struct ManagersWatch(watch::Receiver<Known>);

impl ManagersWatch {
    /// Resolves at the next change, or at once if there was one since the last call. Cancel-safe.
    pub async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            // The book is gone, and with it whoever could change it.
            std::future::pending::<()>().await;
        }
    }
}

/// A shared address book; clones see the same.
#[derive(Clone, Debug)]
pub struct Managers {
    known: Arc<watch::Sender<Known>>,
    cluster_size: Arc<AtomicUsize>,
    is_removed: Arc<AtomicBool>,
    is_outbound_only: Arc<AtomicBool>,
    last_failure: Arc<watch::Sender<String>>,
}

impl Managers {
    /// A book with these entries.
    pub fn new(addresses: impl IntoIterator<Item = (NodeId, SocketAddr)>) -> Self {
        let addresses = addresses.into_iter().take(MANAGERS_MAX).collect();
        Self {
            known: Arc::new(watch::Sender::new(Known { addresses, ..Known::default() })),
            cluster_size: Arc::default(),
            is_removed: Arc::default(),
            is_outbound_only: Arc::default(),
            last_failure: Arc::default(),
        }
    }

    /// Whether a manager has said, since the last session, that this node was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    pub(crate) fn set_removed(&self, is_removed: bool) {
        self.is_removed.store(is_removed, Ordering::Relaxed);
    }

    /// Whether a manager has failed to open a connection to this node.
    pub fn is_outbound_only(&self) -> bool {
        self.is_outbound_only.load(Ordering::Relaxed)
    }

    pub(crate) fn set_outbound_only(&self, is_outbound_only: bool) {
        self.is_outbound_only.store(is_outbound_only, Ordering::Relaxed);
    }

    /// Why the last attempt to open a session failed.
    pub(crate) fn last_failure(&self) -> String {
        self.last_failure.borrow().clone()
    }

    pub(crate) fn set_last_failure(&self, reason: String) {
        self.last_failure.send_replace(reason);
    }

    /// The number of nodes that share these managers.
    pub(crate) fn set_cluster_size(&self, nodes: usize) {
        self.cluster_size.store(nodes, Ordering::Relaxed);
    }

    /// A random delay, up to half the overload grace, so that the nodes of a large cluster do not all reconnect at once.
    pub(crate) fn reconnect_jitter(&self) -> Duration {
        (self.overload_grace() / 2).mul_f64(rand::random())
    }

    /// Waits for the overload grace, so that a handshake that can wait does not compete with other nodes' sessions.
    pub(crate) async fn yield_to_sessions(&self) {
        tokio::time::sleep(self.overload_grace()).await;
    }

    /// Waits until the session has found the leader, for at most the overload grace. Other protocols then dial it directly,
    /// and their handshakes do not compete with the session's.
    pub(crate) async fn await_leader(&self) {
        let mut known = self.known.subscribe();
        let _ = tokio::time::timeout(self.overload_grace(), known.wait_for(|known| known.leader.is_some())).await;
    }

    fn overload_grace(&self) -> Duration {
        overload_grace(self.cluster_size.load(Ordering::Relaxed))
    }

    /// How this node reaches itself, when it is a manager: without a way through the outside.
    pub fn set_own(&self, node: NodeId, local: SocketAddr) {
        self.edit(|known| known.own = Some((node, local)));
    }

    /// Managers to try, the leader first, by the addresses to dial.
    pub fn in_order(&self) -> Vec<(NodeId, SocketAddr)> {
        let known = self.known.borrow();
        let one = |(node, address): (&NodeId, &SocketAddr)| (*node, known.dial(*node, *address));
        let mut all: Vec<_> = known.addresses.iter().map(one).collect();
        all.sort_by_key(|(node, _)| (Some(*node) != known.leader, Some(*node) == known.lost));
        all
    }

    /// All managers, by the addresses others know.
    pub fn all(&self) -> Vec<(NodeId, SocketAddr)> {
        self.known.borrow().addresses.iter().map(|(node, address)| (*node, *address)).collect()
    }

    /// Where a manager is.
    pub fn address(&self, node: NodeId) -> Option<SocketAddr> {
        let known = self.known.borrow();
        known.addresses.get(&node).map(|address| known.dial(node, *address))
    }

    /// The leader, as last heard, with its address.
    pub fn leader(&self) -> Option<(NodeId, SocketAddr)> {
        let known = self.known.borrow();
        let leader = known.leader?;
        Some((leader, *known.addresses.get(&leader)?))
    }

    /// Someone said who leads.
    pub fn set_leader(&self, leader: NodeId, address: SocketAddr) {
        self.edit(|known| {
            known.leader = Some(leader);
            if known.addresses.contains_key(&leader) || known.addresses.len() < MANAGERS_MAX {
                known.addresses.insert(leader, address);
            }
        });
    }

    /// A session with this manager is open: it leads.
    pub fn leads(&self, leader: NodeId) {
        self.edit(|known| (known.leader, known.lost) = (Some(leader), None));
    }

    /// The leader did not answer.
    pub fn forget_leader(&self) {
        self.edit(|known| {
            if let Some(leader) = known.leader.take() {
                known.lost = Some(leader);
            }
        });
    }

    /// A manager is at a new address.
    pub fn moved(&self, node: NodeId, address: SocketAddr) {
        self.edit(|known| {
            if known.addresses.contains_key(&node) || known.addresses.len() < MANAGERS_MAX {
                known.addresses.insert(node, address);
            }
        });
    }

    /// The whole list, as the leader has it. An empty one is not believed.
    pub fn replace(&self, addresses: impl IntoIterator<Item = (NodeId, SocketAddr)>) {
        let addresses: BTreeMap<_, _> = addresses.into_iter().take(MANAGERS_MAX).collect();
        if !addresses.is_empty() {
            self.edit(|known| known.addresses = addresses);
        }
    }

    /// Changes from now on.
    pub fn watch(&self) -> ManagersWatch {
        ManagersWatch(self.known.subscribe())
    }

    fn edit(&self, edit: impl FnOnce(&mut Known)) {
        self.known.send_if_modified(|known| {
            let before = known.clone();
            edit(known);
            *known != before
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn only_a_large_cluster_spreads_its_reconnects() {
        let managers = Managers::new([]);
        managers.set_cluster_size(31);
        assert_eq!(managers.reconnect_jitter(), Duration::ZERO);
        managers.set_cluster_size(1000);
        let delays: Vec<Duration> = (0..1000).map(|_| managers.reconnect_jitter()).collect();
        let (window, longest) = (overload_grace(1000) / 2, *delays.iter().max().unwrap());
        assert!(*delays.iter().min().unwrap() < window / 4 && window / 2 < longest && longest <= window);
    }

    #[tokio::test]
    async fn a_node_of_a_large_cluster_waits_for_its_session_to_find_the_leader() {
        let managers = Managers::new([]);
        tokio::time::timeout(Duration::from_secs(5), managers.await_leader()).await.unwrap();
        managers.set_cluster_size(1000);
        let mut waiting = std::pin::pin!(managers.await_leader());
        assert!(tokio::time::timeout(Duration::from_millis(50), &mut waiting).await.is_err());
        managers.leads(NodeId(1));
        assert_eq!(waiting.now_or_never(), Some(()));
    }
}
