//! Who is at the other end of a connection.

use std::net::IpAddr;
use swarm_core::trust::Credential;

/// What the listener has made sure of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// May do everything: could open the socket of this host, or has a certificate by the operator's own authority.
    Administrator,
    /// An administrator on the node socket, where a manager lists only its own containers and their events.
    NodeTool,
    /// Has shown this. What it is good for is asked with each request.
    Bearer(Credential),
    /// A client of the dashboard on the TLS listener. It is not authenticated: each API request must carry a session.
    Browser {
        /// The `Host` header of its first request, which names this server.
        host: String,
        address: IpAddr,
        /// Its first request needs no session. The connection has a deadline and ends with the response.
        anonymous: bool,
    },
}

impl Caller {
    pub(super) fn credential(&self) -> Option<&Credential> {
        match self {
            Self::Administrator | Self::NodeTool | Self::Browser { .. } => None,
            Self::Bearer(credential) => Some(credential),
        }
    }
}
