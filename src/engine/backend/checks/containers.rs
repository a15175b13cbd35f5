//! Pings each shim, and lists each task's listeners. Applications notice neither, because nothing connects to them.

use super::lock;
use crate::backend::{BoundLocal, blocking, internal};
use futures_util::{StreamExt as _, stream};
use runtime::container::Error;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::monitor::Listeners;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(10);
const SHIM_DEADLINE: Duration = Duration::from_secs(15);
const SHIMS_AT_ONCE: usize = 128;

#[derive(Default)]
pub(in crate::backend) struct Containers {
    silent_shims: Mutex<BTreeSet<String>>,
    listeners: Mutex<BTreeMap<TaskId, Listeners>>,
}

impl Containers {
    pub fn silent_shims(&self) -> BTreeSet<String> {
        lock(&self.silent_shims).clone()
    }

    pub fn listeners(&self) -> BTreeMap<TaskId, Listeners> {
        lock(&self.listeners).clone()
    }

    pub(super) async fn ping_shims(&self, containers: &runtime::Containers) {
        let ping = |id: String| async move {
            // The agent deals with a shim that is gone.
            let has_answered =
                matches!(timeout(SHIM_DEADLINE, containers.ping(&id)).await, Ok(Ok(()) | Err(Error::NotFound(_))));
            (!has_answered && !containers.is_being_created(&id)).then_some(id)
        };
        loop {
            let runtime = containers.clone();
            if let Ok(runs) = blocking(move || runtime.runs().map_err(|error| internal(&error))).await {
                let silent: Vec<_> =
                    stream::iter(runs.into_keys()).map(ping).buffer_unordered(SHIMS_AT_ONCE).collect().await;
                *lock(&self.silent_shims) = silent.into_iter().flatten().collect();
            }
            sleep(INTERVAL).await;
        }
    }

    pub(super) async fn list_listeners(&self, local: &BoundLocal) {
        loop {
            sleep(INTERVAL).await;
            let (tasks, mut before) = (local.sampler.task_pids(), self.listeners());
            let read = move |(task, pid): (TaskId, i32)| {
                let open = overlay::listening_ports(format!("/proc/{pid}/ns/net").as_ref()).ok()?;
                let listeners = before.remove(&task).unwrap_or_default().followed_by(open.keys().copied().collect());
                let full = open.into_iter().filter_map(|(port, is_full)| is_full.then_some(port)).collect();
                Some((task, Listeners { full, ..listeners }))
            };
            if let Ok(listeners) = blocking(move || Ok(tasks.into_iter().filter_map(read).collect())).await {
                *lock(&self.listeners) = listeners;
            }
        }
    }
}
