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
}

impl Context {
    pub async fn client(&self) -> Result<Client> {
        Client::connect(self.endpoint.clone()).await
    }
}
