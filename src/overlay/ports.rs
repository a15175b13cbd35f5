//! Ports of the host that are ours: held by a socket each, so that a published port never takes
//! traffic away from another process, and no other process is given the port later.
//!
//! Packets never reach these sockets once the rules are there, which send them on before. Until then
//! (and should the rules be lost) a TCP client is refused: the sockets are bound but do not listen.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::plan::HostPort;
use crate::relay::{Relay, Relays, Target};
use socket2::{Domain, Socket, Type};
use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, SocketAddr};
use swarm_model::model::Protocol;

/// Keeps a port by being there.
#[derive(Debug)]
enum Held {
    /// `None` where the kernel has no such sockets, and so nobody else can have the port.
    Bound {
        _socket: Option<Socket>,
    },
    Relayed {
        _relay: Relay,
    },
}

/// Binds `at` so that nobody else can.
///
/// Of TCP, listening once finds every other user of the port: two sockets that allow reuse may both be bound
/// (and after a restart of the daemon ours must allow it, because of connections that linger in
/// TIME-WAIT), but one that listens conflicts with all. A socket shut down for reading stops listening
/// and stays bound; without reuse it then conflicts with whoever wants to listen.
fn bind(at: SocketAddr, protocol: Protocol, listens: bool) -> io::Result<Option<Socket>> {
    let kind = if protocol == Protocol::Udp { Type::DGRAM } else { Type::STREAM };
    let socket = match Socket::new(Domain::for_address(at), kind, Some(crate::rules::number(protocol).into())) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EPROTONOSUPPORT | libc::EAFNOSUPPORT)) => {
            return Ok(None);
        }
        made => made?,
    };
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(protocol == Protocol::Tcp)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    if protocol == Protocol::Tcp {
        socket.listen(libc::SOMAXCONN)?;
        if !listens {
            socket.shutdown(Shutdown::Read)?;
            socket.set_reuse_address(false)?;
        }
    }
    Ok(Some(socket))
}

/// All ports held.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    held: BTreeMap<HostPort, (Option<Target>, Held)>,
}

impl Ports {
    /// Holds `port`, and relays its connections if told where to; held so already is fine.
    ///
    /// # Errors
    /// `PortInUse`; `Socket` for an address this host does not have.
    pub fn hold(&mut self, host: &Netns, port: HostPort, relayed: Option<(Target, &Relays)>) -> Result<()> {
        let target = relayed.map(|(target, _)| target);
        if self.held.get(&port).is_some_and(|(held, _)| *held == target) {
            return Ok(());
        }
        self.held.remove(&port);
        let (addr, protocol, number) = port;
        let at = SocketAddr::new(addr, number);
        let held = host.enter(|| bind(at, protocol, target.is_some()))?.and_then(|socket| match (socket, relayed) {
            (Some(socket), Some((target, relays))) => {
                Ok(Held::Relayed { _relay: Relay::start(socket.into(), target, host.clone(), relays)? })
            }
            (socket, _) => Ok(Held::Bound { _socket: socket }),
        });
        let held = held.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => {
                FabricError::PortInUse { port: number, protocol: protocol.name(), addr, source }
            }
            _ => FabricError::Socket { what: format!("reserve port {at}/{protocol}"), source },
        })?;
        self.held.insert(port, (target, held));
        Ok(())
    }

    /// Lets go of every port that `keep` does not name.
    pub fn retain(&mut self, keep: impl Fn(&HostPort) -> bool) {
        self.held.retain(|port, _| keep(port));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    #[test]
    fn a_held_port_is_nobody_elses_and_refuses_clients() {
        let mut ours = Ports::default();
        let free = TcpListener::bind("127.0.0.1:0").expect("bind").local_addr().expect("address").port();
        for transport in [Protocol::Tcp, Protocol::Udp] {
            let port = (Ipv4Addr::LOCALHOST.into(), transport, free);
            ours.hold(&Netns::Own, port, None).expect("held");
            ours.hold(&Netns::Own, port, None).expect("held already");
            let theirs = Ports::default().hold(&Netns::Own, port, None);
            assert!(matches!(theirs, Err(FabricError::PortInUse { .. })), "{theirs:?}");
        }
        assert_eq!(TcpListener::bind(("127.0.0.1", free)).expect_err("taken").kind(), io::ErrorKind::AddrInUse);
        assert_eq!(
            TcpStream::connect(("127.0.0.1", free)).expect_err("refused").kind(),
            io::ErrorKind::ConnectionRefused
        );
        ours.retain(|_| false);
        TcpListener::bind(("127.0.0.1", free)).expect("free again");
    }

    #[test]
    fn a_port_somebody_listens_on_is_in_use() {
        let theirs = TcpListener::bind("127.0.0.1:0").expect("bind");
        let port = theirs.local_addr().expect("address").port();
        for addr in [Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::LOCALHOST.into()] {
            let held = Ports::default().hold(&Netns::Own, (addr, Protocol::Tcp, port), None);
            assert!(matches!(held, Err(FabricError::PortInUse { .. })), "{held:?}");
        }
    }
}
