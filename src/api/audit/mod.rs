//! Writes the audit log (`swarm_core::audit_log`).
//!
//! `server::dispatch` opens an [`Entry`] for every request of a client, so a route is recorded without its handler's
//! help, and a proxied request only by the node that took it. [`actions`] names the routes and exempts those that change
//! nothing.
//!
//! Records hold names, never values. Nothing is copied from a body, a query string or a header unless `entry` names
//! it, and error messages are not recorded, because they quote the input.

pub(crate) mod actions;
mod changes;
mod entry;
mod recorder;
mod spool;
mod spool_writer;

pub(crate) use entry::Entry;
pub use recorder::Recorder;

use crate::Caller;
use swarm_core::audit_log::User;

/// What a listener knows of the other end of a connection, besides its tokens.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    pub user: User,
    /// `None` on a Unix socket.
    pub address: Option<std::net::IpAddr>,
}

/// An accepted connection's rights, and its identity for the audit log.
#[derive(Clone, Debug)]
pub struct Client {
    pub caller: Caller,
    pub peer: Peer,
}

impl From<Caller> for Client {
    fn from(caller: Caller) -> Self {
        Self { caller, peer: Peer::default() }
    }
}
