//! The leader's side of sending certificates and challenges to the nodes.
//!
//! An entry is named by a digest of its content. A node lists the digests it has when it opens a session, so neither
//! a change nor a new leader sends an entry twice. Each session pulls its next message when its stream has room: a
//! slow node queues nothing, and skips the states it has missed.

use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use swarm_core::certificate::HostTls;
use swarm_core::model::NodeState;
use swarm_core::store::View;
use swarm_core::{CertificateId, NodeId};
use tokio::sync::watch;
use wire::{Message, Wire, pb};

/// A message ends after this many bytes, so that acknowledgements of heartbeats are not held up behind it.
const PART_BYTES: usize = 64 * 1024;

#[derive(Default)]
struct Published {
    /// The log index at which the set last changed in this term; 0 before the first.
    sequence: u64,
    may_store: bool,
    digests: Arc<BTreeSet<u64>>,
    entries: BTreeMap<u64, Arc<pb::dispatch::HostTls>>,
    /// The digest of each record, by its ID and version.
    records: BTreeMap<(CertificateId, u64), u64>,
}

/// What one term's leader has published, and what the nodes have confirmed. Clones see the same.
#[derive(Clone, Default)]
pub struct Distribution {
    published: watch::Sender<Arc<Published>>,
    applied: Arc<Mutex<BTreeMap<NodeId, u64>>>,
}

impl Distribution {
    /// Publishes what `view` holds, and returns the sequence number that confirms it.
    pub fn publish(&self, view: &View) -> u64 {
        let old = self.published.borrow().clone();
        let mut new = Published::default();
        for record in view.certificates() {
            let version = (record.id, record.meta.version);
            let known = old.records.get(&version).and_then(|digest| Some((*digest, old.entries.get(digest)?.clone())));
            if let Some((digest, entry)) = known.or_else(|| HostTls::of(record).map(|tls| entry(&tls))) {
                new.records.insert(version, digest);
                new.entries.insert(digest, entry);
            }
        }
        new.entries.extend(HostTls::of_passwords(view).map(|passwords| entry(&passwords)));
        new.may_store = view.cluster().is_some_and(|cluster| !cluster.spec.autolock);
        new.digests = Arc::new(new.entries.keys().copied().collect());
        let is_new = old.sequence == 0 || new.digests != old.digests || new.may_store != old.may_store;
        let sequence = if is_new { view.index() } else { old.sequence };
        self.published.send_if_modified(|published| {
            *published = Arc::new(Published { sequence, ..new });
            is_new
        });
        sequence
    }

    /// The messages for a node that has `known`.
    pub fn feed(&self, known: pb::dispatch::KnownCertificates) -> Feed {
        Feed { published: self.published.subscribe(), known: Arc::new(known.digests.into_iter().collect()), sent: 0 }
    }

    /// The node's proxy serves the set with this sequence number.
    pub fn applied(&self, node: NodeId, sequence: u64) {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner).insert(node, sequence);
    }

    /// The nodes that serve routes and are not down: those that have confirmed `sequence`, and those that have not.
    pub fn confirmed(&self, view: &View, sequence: u64) -> (Vec<NodeId>, Vec<NodeId>) {
        let applied = self.applied.lock().unwrap_or_else(PoisonError::into_inner);
        let settings = view.proxy_settings();
        let serving = view.nodes().filter(|node| node.status.state != NodeState::Down && settings.runs_on(node));
        let live = serving.map(|node| node.id);
        live.partition(|node| applied.get(node).is_some_and(|applied| *applied >= sequence))
    }
}

fn entry(tls: &HostTls) -> (u64, Arc<pb::dispatch::HostTls>) {
    let entry = tls.to_wire();
    let hash = digest(&SHA256, &entry.encode_to_vec());
    (hash.as_ref().iter().take(8).fold(0, |short, byte| short << 8 | u64::from(*byte)), Arc::new(entry))
}

/// The messages for one session.
pub struct Feed {
    published: watch::Receiver<Arc<Published>>,
    /// What the node has once it has read all messages so far.
    known: Arc<BTreeSet<u64>>,
    sent: u64,
}

impl Feed {
    /// The next message, once there is one; `None` after the term. Cancel-safe.
    pub async fn next(&mut self) -> Option<pb::dispatch::Certificates> {
        let sent = self.sent;
        let published = self.published.wait_for(|published| published.sequence != sent).await.ok()?.clone();
        let mut message = pb::dispatch::Certificates::default();
        let mut bytes = 0;
        for digest in published.digests.difference(&self.known) {
            let entry = published.entries.get(digest)?;
            bytes += entry.encoded_len();
            message.added.insert(*digest, (**entry).clone());
            if bytes >= PART_BYTES {
                break;
            }
        }
        if bytes >= PART_BYTES {
            Arc::make_mut(&mut self.known).extend(message.added.keys());
            // Until a last part follows, the node has no whole set.
            self.sent = 0;
        } else {
            message.removed = self.known.difference(&published.digests).copied().collect();
            (message.sequence, message.may_store) = (published.sequence, published.may_store);
            (self.known, self.sent) = (Arc::clone(&published.digests), published.sequence);
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::Received;
    use futures_util::FutureExt;
    use swarm_core::model::{AcmeOrder, Challenge, Meta, RouteCertificate};
    use swarm_core::store::Store;

    /// One challenge of about 1 KiB for each number.
    fn view(index: u64, hosts: std::ops::Range<u32>) -> View {
        let record = |host: u32| {
            let challenge = Some(Challenge { token: host.to_string(), key_authorization: "k".repeat(1000) });
            let key = swarm_core::Sensitive::new("order key".to_owned());
            let order = Some(AcmeOrder { account: String::new(), url: String::new(), key, challenge });
            let meta = Meta { version: index, ..Meta::default() };
            RouteCertificate { meta, order, ..RouteCertificate::new(&format!("{host}.example")) }.into()
        };
        Store::restore(index, hosts.map(record)).view()
    }

    /// Delivers up to `messages`, and returns the number of entries in them.
    fn deliver(feed: &mut Feed, node: &Received, messages: usize) -> usize {
        let ready = std::iter::from_fn(|| feed.next().now_or_never().flatten()).take(messages);
        let receive = |message: pb::dispatch::Certificates| {
            assert!(message.encoded_len() < 2 * PART_BYTES);
            assert!(message.added.values().all(|entry| entry.key.is_empty()), "an order's key is not sent");
            let added = message.added.len();
            node.receive(message);
            added
        };
        ready.map(receive).sum()
    }

    #[test]
    fn a_node_gets_each_entry_once_and_serves_only_whole_sets() {
        let (leader, node) = (Distribution::default(), Received::default());
        let served = || node.watch().borrow().as_ref().map(|served| (served.sequence, served.hosts.len()));
        let mut feed = leader.feed(node.known());
        assert_eq!((deliver(&mut feed, &node, 99), served()), (0, None));
        leader.publish(&view(5, 0..200));
        let first = deliver(&mut feed, &node, 1);
        assert_eq!(served(), None);
        assert_eq!((first + deliver(&mut feed, &node, 99), served()), (200, Some((5, 200))));
        assert_eq!(leader.publish(&view(6, 0..200)), 5);
        leader.publish(&view(7, 2..201));
        assert_eq!((deliver(&mut feed, &node, 99), served()), (1, Some((7, 199))));

        let next_leader = Distribution::default();
        next_leader.publish(&view(9, 3..202));
        assert_eq!((deliver(&mut next_leader.feed(node.known()), &node, 99), served()), (1, Some((9, 199))));
    }
}
