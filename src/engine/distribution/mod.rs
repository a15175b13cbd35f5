//! Gets the images of tasks from other nodes or from the registry, and serves this node's images to others.
//!
//! The leader's tracker ([`swarm_core::distribution`]) names the sources. Without it, every node
//! pulls from the registry by itself.

mod job;
mod peer;
mod policy;
mod progress;
mod report;

use crate::lock;
use crate::tasks::Events;
use futures_util::future::{BoxFuture, WeakShared};
use node::node::NodeStatus;
use node::tracker::TrackerClient;
use runtime::image::{Digest, Image, ImageError, ImageStore};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use swarm_core::TaskId;
use tokio::sync::watch;

type Outcome = BoxFuture<'static, Result<Image, swarm_core::Reason>>;

/// A download that tasks share, and its status text. It stops when no task waits for it.
struct Running {
    wanted: job::Wanted,
    outcome: WeakShared<Outcome>,
    status: watch::Receiver<String>,
}

/// This node's part in image distribution; clones share it.
#[derive(Clone)]
pub struct Distribution(Arc<Inner>);

struct Inner {
    images: ImageStore,
    events: Events,
    /// Set while the node is in a cluster.
    tracker: watch::Sender<Option<TrackerClient>>,
    /// The value of [`ImageStore::changes`] that the leader has confirmed.
    reported: watch::Sender<u64>,
    running: Mutex<Vec<Running>>,
    /// The name and ID that each task has resolved. The name may mean another image by the time it is prepared.
    resolved: Mutex<HashMap<TaskId, Vec<(String, Digest)>>>,
}

/// Starts `work` on a blocking thread at once.
fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ImageError> + Send + 'static,
) -> impl Future<Output = Result<T, String>> {
    let thread = crate::spawn_blocking(Box::new(work));
    async { thread.await.map_err(|error| format!("internal error: {error}"))?.map_err(|error| error.one_line()) }
}

impl Distribution {
    pub fn new(images: ImageStore, events: Events) -> Self {
        let (tracker, reported) = (watch::Sender::new(None), watch::Sender::new(0));
        Self(Arc::new(Inner {
            images,
            events,
            tracker,
            reported,
            running: Mutex::default(),
            resolved: Mutex::default(),
        }))
    }

    /// Reports and serves this node's images whenever it is in a cluster. Runs until the node stops.
    pub async fn run(self, mut node: watch::Receiver<NodeStatus>) {
        let membership = |status: &NodeStatus| {
            status.member.as_ref().filter(|member| !member.locked).map(|member| member.endpoint.clone())
        };
        loop {
            let status = node.borrow_and_update().clone();
            let endpoint = membership(&status);
            let client = endpoint.clone().zip(status.member);
            let client = client.map(|(endpoint, member)| TrackerClient { endpoint, managers: member.managers });
            self.0.tracker.send_replace(client.clone());
            let is_other = |status: &NodeStatus| match (&endpoint, membership(status)) {
                (Some(old), Some(new)) => !old.is_same(&new),
                (old, new) => old.is_some() != new.is_some(),
            };
            let work = async {
                let Some(client) = &client else { return std::future::pending().await };
                let _serving = peer::serve(client, &self.0.images);
                report::run(client, &self.0.images, &self.0.reported).await;
            };
            tokio::select! {
                () = work => return,
                stopped = async { node.wait_for(is_other).await.is_err() } => if stopped { return },
            }
        }
    }
}
