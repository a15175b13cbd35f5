//! The one thread that all resolvers run on. Containers that ask without pause take no more than it from the daemon; and on
//! a runtime of several each question wakes a second thread for nothing, which cost a third of the answers.

use crate::error::{FabricError, Result};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Dropping it ends the thread.
pub(crate) struct ResolverThread {
    pub(super) runtime: Handle,
    _alive: oneshot::Sender<()>,
}

impl ResolverThread {
    pub fn start() -> Result<Self> {
        let failed = |source| FabricError::Socket { what: "start the resolvers' thread".into(), source };
        let own = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let (runtime, (alive, dropped)) = (own.handle().clone(), oneshot::channel());
        std::thread::Builder::new().name("resolver".into()).spawn(move || own.block_on(dropped)).map_err(failed)?;
        Ok(Self { runtime, _alive: alive })
    }
}
