//! The proxy's listening sockets. The daemon keeps a copy of each, so clients wait in the backlog while one proxy process
//! replaces another.

use socket2::{Domain, SockRef, Socket, Type};
use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::os::fd::{AsRawFd, RawFd};
use std::time::{Duration, Instant};
use swarm_core::model::Family;

/// A port that was in use must stay free this long, so that its owner can restart without losing it.
const FREE_FOR: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Listeners {
    held: BTreeMap<u16, Vec<TcpListener>>,
    last_in_use: BTreeMap<u16, Instant>,
}

impl Listeners {
    pub fn adopt(&mut self, listeners: Vec<TcpListener>) {
        self.held.clear();
        for listener in listeners {
            if let Ok(address) = listener.local_addr() {
                self.held.entry(address.port()).or_default().push(listener);
            }
        }
    }

    /// Listens on `port` with IPv4 and IPv6, or with neither. The error is for the user.
    pub fn acquire(&mut self, port: u16, now: Instant) -> Result<(), String> {
        if self.held.contains_key(&port) {
            return Ok(());
        }
        match Family::BOTH.into_iter().filter_map(|family| listen(family, port).transpose()).collect() {
            Ok(listeners) if self.last_in_use.get(&port).is_none_or(|at| now >= *at + FREE_FOR) => {
                self.held.insert(port, listeners);
                return Ok(());
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => drop(self.last_in_use.insert(port, now)),
            Err(error) => return Err(format!("cannot listen on port {port}: {error}")),
        }
        Err(format!(
            "port {port} is already in use, so routes are not served on it (stop the process or container that has it; \
             see \"ss -ltnp\" and \"swarm ps\" on that node)"
        ))
    }

    pub fn ports(&self) -> Vec<u16> {
        self.held.keys().copied().collect()
    }

    pub fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        self.held.values().flatten().map(AsRawFd::as_raw_fd)
    }

    /// Stops listening at once, also for a proxy that still has these sockets while it finishes its requests.
    pub fn release(&mut self) {
        self.keep_only(&[]);
        self.last_in_use.clear();
    }

    /// As [`Self::release`], for all other ports. Returns whether there were any.
    pub fn keep_only(&mut self, ports: &[u16]) -> bool {
        let others: Vec<_> =
            self.held.extract_if(.., |port, _| !ports.contains(port)).flat_map(|held| held.1).collect();
        for listener in &others {
            let _ = SockRef::from(listener).shutdown(Shutdown::Read);
        }
        !others.is_empty()
    }
}

/// `None` if the kernel lacks the address family.
fn listen(family: Family, port: u16) -> io::Result<Option<TcpListener>> {
    let address = SocketAddr::new(family.unspecified(), port);
    let socket = match Socket::new(Domain::for_address(address), Type::STREAM, None) {
        Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => return Ok(None),
        socket => socket?,
    };
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(libc::SOMAXCONN)?;
    Ok(Some(socket.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, unshare};

    const HTTP_PORT: u16 = 80;
    const HTTPS_PORT: u16 = 443;

    #[test]
    fn a_port_in_use_is_taken_only_after_it_has_stayed_free() {
        let test = || {
            unshare(CloneFlags::CLONE_NEWNET).expect("this test needs root");
            let (mut listeners, now) = (Listeners::default(), Instant::now());
            // The IPv6 listener, where there is one: the IPv4 socket bound before it must be given up too.
            let other = listen(Family::V6, HTTP_PORT).unwrap().or_else(|| listen(Family::V4, HTTP_PORT).unwrap());
            assert!(listeners.acquire(HTTP_PORT, now).unwrap_err().starts_with("port 80 is already in use"));
            listeners.acquire(HTTPS_PORT, now).unwrap();
            assert_eq!(listeners.ports(), [HTTPS_PORT]);
            drop(other);
            assert!(listeners.acquire(HTTP_PORT, now + FREE_FOR / 2).is_err());
            listeners.acquire(HTTP_PORT, now + FREE_FOR).unwrap();

            let _draining: Vec<_> = listeners.held[&HTTP_PORT].iter().map(|it| it.try_clone().unwrap()).collect();
            assert!(listen(Family::V4, HTTP_PORT).is_err());
            listeners.release();
            listen(Family::V4, HTTP_PORT).unwrap();
        };
        std::thread::spawn(test).join().unwrap();
    }
}
