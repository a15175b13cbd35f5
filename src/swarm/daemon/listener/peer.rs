//! Identifies the other end of a connection for the audit log.

use super::{Connection, Doors};
use api::Listener;
use api::audit::{Client, Peer};
use nix::unistd::Uid;
use std::collections::BTreeMap;
use std::io;
use swarm_core::audit_log::{User, UserKind};

/// Account names that are cached.
const NAMES_MAX: usize = 1024;

/// The daemon's listeners, with the peer of each connection.
pub struct Identified {
    doors: Doors,
    names: BTreeMap<u32, String>,
}

impl Identified {
    pub fn new(doors: Doors) -> Self {
        Self { doors, names: BTreeMap::new() }
    }

    fn peer(&mut self, connection: &Connection) -> Peer {
        match connection {
            Connection::Socket(socket) => {
                let user = socket.peer_cred().map(|peer| {
                    let login = peer.pid().and_then(login_uid).filter(|login| *login != peer.uid());
                    let login = login.map(|login| self.name(login)).unwrap_or_default();
                    User { kind: UserKind::Unix, name: self.name(peer.uid()), login }
                });
                Peer { user: user.unwrap_or_default(), address: None }
            }
            Connection::Tls(secured) => {
                let (tcp, tls) = secured.stream.get_ref();
                let subject = tls.peer_certificates().and_then(|chain| pki::client::subject(chain.first()?));
                let user = subject.map(|name| User { kind: UserKind::Certificate, name, login: String::new() });
                Peer { user: user.unwrap_or_default(), address: tcp.peer_addr().ok().map(|address| address.ip()) }
            }
        }
    }

    /// The account's name, or its number if it has none.
    fn name(&mut self, uid: u32) -> String {
        if self.names.len() >= NAMES_MAX {
            self.names.clear();
        }
        let look_up = || nix::unistd::User::from_uid(Uid::from_raw(uid)).ok().flatten().map(|user| user.name);
        self.names.entry(uid).or_insert_with(|| look_up().unwrap_or_else(|| uid.to_string())).clone()
    }
}

/// The account that logged in to the session of a process, which `sudo` does not change.
fn login_uid(pid: i32) -> Option<u32> {
    let uid = std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?.parse().ok()?;
    (uid != u32::MAX).then_some(uid)
}

impl Listener for Identified {
    type Io = Connection;
    type Addr = Client;

    async fn accept(&mut self) -> (Connection, Client) {
        let (connection, caller) = self.doors.accept().await;
        let peer = self.peer(&connection);
        (connection, Client { caller, peer })
    }

    fn local_addr(&self) -> io::Result<Client> {
        self.doors.local_addr().map(Client::from)
    }
}
