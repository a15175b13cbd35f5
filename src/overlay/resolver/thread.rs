//! The one thread that all resolvers run on. Containers that ask without pause take no more than it from the daemon; and on
//! a runtime of several each question wakes a second thread for nothing, which cost a third of the answers.

use crate::error::Result;
use crate::fabric::spawn;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Dropping it ends the thread.
pub(crate) struct ResolverThread {
    pub(super) runtime: Handle,
    _alive: oneshot::Sender<()>,
}

impl ResolverThread {
    pub fn start() -> Result<Self> {
        let (alive, dropped) = oneshot::channel();
        let runtime = spawn("resolver", move |own| _ = own.block_on(dropped))?;
        Ok(Self { runtime, _alive: alive })
    }
}
