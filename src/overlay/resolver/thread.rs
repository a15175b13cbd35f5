//! The one thread that all resolvers run on. Containers that ask without pause take no more than it from the data path; and on
//! a runtime of several each question wakes a second thread for nothing, which cost a third of the answers.

use super::health::Health;
use crate::error::{FabricError, Result};
use crate::fabric::spawn;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::fabric::NameServers;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Dropping it ends the thread.
pub(crate) struct ResolverThread {
    pub(super) runtime: Handle,
    pub(super) health: Arc<Health>,
    _alive: oneshot::Sender<()>,
}

impl ResolverThread {
    pub fn start() -> Result<Self> {
        let (alive, dropped) = oneshot::channel();
        let runtime = spawn("resolver", move |own| _ = own.block_on(dropped))?;
        Ok(Self { runtime, health: Arc::default(), _alive: alive })
    }

    pub fn name_servers(&self) -> NameServers {
        self.health.poll(&self.runtime)
    }

    /// Waits until the thread runs a task, for `timeout` at most.
    pub fn ping(&self, timeout: Duration) -> Result<()> {
        let (answer, answered) = std::sync::mpsc::sync_channel(1);
        self.runtime.spawn(async move { answer.try_send(()) });
        answered.recv_timeout(timeout).map_err(|_| FabricError::Stopped)
    }

    /// Whether it has a resolver, a forwarded query or a connection.
    pub fn is_busy(&self) -> bool {
        self.runtime.metrics().num_alive_tasks() > 0
    }
}
