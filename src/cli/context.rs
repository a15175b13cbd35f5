//! The connection settings that every command receives.

use crate::client::Client;
use crate::client::endpoint::Endpoint;
use crate::error::Result;
use crate::program::Program;

/// What commands get to work with.
#[derive(Clone, Debug)]
pub struct Context {
    pub endpoint: Endpoint,
    /// The context that names the daemon.
    pub name: String,
    /// The command as it was typed, without its flags: `swarm container exec`.
    pub command: String,
    pub program: &'static Program,
    /// Empty unless this command may go to another manager.
    pub(crate) fallback: crate::client::fallback::Fallback,
    pub(crate) accepted: crate::client::hazards::Accepted,
    pub(crate) chosen: tokio::sync::OnceCell<Endpoint>,
}

impl Context {
    pub async fn client(&self) -> Result<Client> {
        Ok(Client::connect(self.manager().await?.clone()).await?.accepting(self.accepted.clone()))
    }

    /// [`Self::endpoint`], or another manager of the context if that one does not respond.
    pub(crate) async fn manager(&self) -> Result<&Endpoint> {
        if self.fallback.hosts.is_empty() {
            return Ok(&self.endpoint);
        }
        self.chosen.get_or_try_init(|| Box::pin(self.fallback.choose(self.endpoint.clone()))).await
    }
}
