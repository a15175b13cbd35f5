//! A node's copy of the certificates and challenges.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_core::certificate::HostTls;
use tokio::sync::watch;
use wire::{Wire, pb};

/// All that this node is to serve.
#[derive(Debug)]
pub struct Served {
    /// For [`Received::applied`].
    pub sequence: u64,
    pub hosts: Vec<Arc<HostTls>>,
    /// It may be kept on the disk.
    pub may_store: bool,
}

/// Shared by the session and whatever runs the proxy; clones see the same.
#[derive(Clone, Debug, Default)]
pub struct Received {
    by_digest: Arc<Mutex<BTreeMap<u64, Arc<HostTls>>>>,
    served: watch::Sender<Option<Arc<Served>>>,
    applied: watch::Sender<u64>,
}

impl Received {
    /// `None` until the leader has sent a whole set. Until then a proxy that outlived the daemon should keep its own.
    pub fn watch(&self) -> watch::Receiver<Option<Arc<Served>>> {
        self.served.subscribe()
    }

    /// Confirms to the leader that the proxy serves the set with this sequence number.
    pub fn applied(&self, sequence: u64) {
        self.applied.send_replace(sequence);
    }

    /// The confirmations for a new session. The last one is repeated, as it may have been lost.
    pub(crate) fn confirmations(&self) -> watch::Receiver<u64> {
        let mut applied = self.applied.subscribe();
        if *applied.borrow() != 0 {
            applied.mark_changed();
        }
        applied
    }

    /// What a new session need not send.
    pub(crate) fn known(&self) -> pb::dispatch::KnownCertificates {
        pb::dispatch::KnownCertificates { digests: self.lock().keys().copied().collect() }
    }

    pub(crate) fn receive(&self, message: pb::dispatch::Certificates) {
        let mut by_digest = self.lock();
        // The conversion cannot fail: all fields are text or optional.
        let added = message.added.into_iter().filter_map(|(digest, tls)| Some((digest, Wire::from_wire(tls).ok()?)));
        by_digest.extend(added);
        for digest in &message.removed {
            by_digest.remove(digest);
        }
        if message.sequence != 0 {
            let hosts = by_digest.values().cloned().collect();
            let served = Served { sequence: message.sequence, hosts, may_store: message.may_store };
            self.served.send_replace(Some(Arc::new(served)));
        }
    }

    pub(super) fn serve_until_received(&self, stored: Served) {
        self.served.send_modify(|served| _ = served.get_or_insert_with(|| Arc::new(stored)));
    }

    /// Forgets everything, for a node that is in no cluster.
    pub(crate) fn clear(&self) {
        self.lock().clear();
        self.served.send_if_modified(|served| served.take().is_some());
        self.applied.send_replace(0);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<HostTls>>> {
        self.by_digest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
