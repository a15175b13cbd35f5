//! Asks other name servers and passes their answers on unchanged: the host's from its namespace, and a container's own from
//! that of the container, where they may be other containers.

use super::{ADDRESS, ResolverOptions};
use crate::netns::Netns;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use nix::net::if_::if_nametoindex;
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::path::PathBuf;
use std::time::Duration;
use swarm_model::model::Family;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long one server may take, as in Docker.
const SERVER_WAIT: Duration = Duration::from_secs(4);
/// Then the next server is asked too. A client of the C library asks again after 5 s: three servers fit.
const NEXT_SERVER_AFTER: Duration = Duration::from_secs(2);
/// Servers that are asked for one question (the C library's MAXNS).
const SERVERS_MAX: usize = 3;
/// Questions of one container that have sockets open at once. Others wait for their turn.
const ACTIVE_MAX: usize = 256;
const PORT: u16 = 53;
/// Response codes (RFC 1035, section 4.1.1) after which the next server is asked.
const SERVFAIL: u8 = 2;
const REFUSED: u8 = 5;

/// The servers of one container.
#[derive(Debug)]
pub(super) struct Upstreams {
    /// In place of the host's, unless there is none.
    own: Vec<IpAddr>,
    /// From where they are asked.
    place: Netns,
    host_resolv_conf: PathBuf,
    active: Semaphore,
}

/// An address, and of one that is link-local the name or number of its link (RFC 4007, section 11).
#[derive(Debug, PartialEq, Eq)]
struct Server(IpAddr, Option<String>);

impl Server {
    /// Must run in the namespace that it is asked from.
    fn at(&self) -> io::Result<SocketAddr> {
        let (IpAddr::V6(addr), Some(link)) = (self.0, self.1.as_deref()) else { return Ok((self.0, PORT).into()) };
        Ok(SocketAddrV6::new(addr, PORT, 0, link.parse().or_else(|_| if_nametoindex(link))?).into())
    }
}

/// The servers a resolv.conf(5) names.
fn servers(text: &str) -> Vec<Server> {
    let server = |line: &str| {
        let mut parts = line.trim().strip_prefix("nameserver")?.split_whitespace().next()?.split('%');
        Some(Server(parts.next()?.parse().ok()?, parts.next().map(str::to_owned)))
    };
    text.lines().filter_map(server).collect()
}

/// Whether `answer` is one to the question, and what it says.
fn code(query: &[u8], answer: &[u8]) -> Option<u8> {
    let same = query.get(..2)? == answer.get(..2)? && answer.get(2)? & 0x80 != 0;
    same.then(|| answer.get(3).map(|b| b & 0x0f)).flatten()
}

impl Upstreams {
    /// Of the container in `container`.
    pub fn new(options: &ResolverOptions, container: &Netns) -> Self {
        // We would ask ourselves.
        let own: Vec<IpAddr> = options.servers.iter().copied().filter(|server| *server != ADDRESS).collect();
        let place = if own.is_empty() { &options.host } else { container };
        Self {
            own,
            place: place.clone(),
            host_resolv_conf: options.host_resolv_conf.clone(),
            active: Semaphore::new(ACTIVE_MAX),
        }
    }

    pub fn are_own(&self) -> bool {
        !self.own.is_empty()
    }

    /// Read anew for each question: the host may move to another network.
    fn list(&self) -> impl Iterator<Item = Server> {
        let found = if self.are_own() {
            self.own.iter().map(|addr| Server(*addr, None)).collect()
        } else {
            servers(&std::fs::read_to_string(&self.host_resolv_conf).unwrap_or_default())
        };
        found.into_iter().take(SERVERS_MAX)
    }

    /// A socket where `server` is asked from, and its address there. Getting there takes a thread, which nobody waits for.
    async fn open<S: Send + 'static>(
        &self,
        server: Server,
        make: fn(Family) -> io::Result<S>,
    ) -> io::Result<(S, SocketAddr)> {
        let (place, open) = (self.place.clone(), move || Ok((make(Family::of(server.0))?, server.at()?)));
        spawn_blocking(move || place.enter(open)).await?.map_err(io::Error::other)?
    }

    /// The first useful answer; `None` when there is none. A server that fails is followed by the next at once, and a
    /// slow one may still answer while the next is asked.
    async fn ask<F: Future<Output = io::Result<(Vec<u8>, u8)>>>(
        &self,
        exchange: impl Fn(Server) -> F,
    ) -> Option<Vec<u8>> {
        let _turn = timeout(SERVER_WAIT, self.active.acquire()).await.ok()?;
        let (mut servers, mut asked) = (self.list(), FuturesUnordered::new());
        loop {
            asked.extend(servers.next().map(|server| timeout(SERVER_WAIT, exchange(server))));
            match timeout(NEXT_SERVER_AFTER, asked.next()).await {
                Ok(None) => return None,
                Ok(Some(Ok(Ok((answer, code))))) if code != SERVFAIL && code != REFUSED => return Some(answer),
                Ok(Some(_)) | Err(_) => {}
            }
        }
    }

    pub async fn ask_udp(&self, query: &[u8]) -> Option<Vec<u8>> {
        self.ask(|server| self.exchange_udp(server, query)).await
    }

    async fn exchange_udp(&self, server: Server, query: &[u8]) -> io::Result<(Vec<u8>, u8)> {
        // A socket for each question: its random port is what a forger must guess (RFC 5452).
        let (socket, server) = self.open(server, |family| std::net::UdpSocket::bind((family.unspecified(), 0))).await?;
        socket.set_nonblocking(true)?;
        let socket = UdpSocket::from_std(socket)?;
        socket.connect(server).await?;
        socket.send(query).await?;
        // Any size: some servers ignore the client's limit, and a datagram that is cut short does not parse.
        let mut answer = Vec::with_capacity(usize::from(u16::MAX));
        loop {
            answer.clear();
            socket.recv_buf(&mut answer).await?;
            if let Some(code) = code(query, &answer) {
                return Ok((answer, code));
            }
        }
    }

    pub async fn ask_tcp(&self, query: &[u8]) -> Option<Vec<u8>> {
        self.ask(|server| self.exchange_tcp(server, query)).await
    }

    async fn exchange_tcp(&self, server: Server, query: &[u8]) -> io::Result<(Vec<u8>, u8)> {
        let make = |family| if family == Family::V4 { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let (socket, server) = self.open(server, make).await?;
        let mut stream: TcpStream = socket.connect(server).await?;
        let length = u16::try_from(query.len()).map_err(io::Error::other)?;
        let mut framed = length.to_be_bytes().to_vec();
        framed.extend(query);
        stream.write_all(&framed).await?;
        let length = stream.read_u16().await?;
        let mut answer = vec![0; usize::from(length)];
        stream.read_exact(&mut answer).await?;
        let code = code(query, &answer).ok_or(io::ErrorKind::InvalidData)?;
        Ok((answer, code))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_from_resolv_conf() {
        let text = "# x\nnameserver 192.0.2.1\n nameserver\tfe80::1%eth0\nnameserver nonsense\nsearch a\n";
        let server = |addr: &str, link: Option<&str>| Server(addr.parse().expect("an address"), link.map(Into::into));
        assert_eq!(servers(text), [server("192.0.2.1", None), server("fe80::1", Some("eth0"))]);
    }

    #[tokio::test]
    async fn the_next_server_is_asked_after_a_failure_and_beside_a_slow_one() {
        let own = [1, 2, 3].map(|n| IpAddr::from([192, 0, 2, n]));
        let (host_resolv_conf, active) = (PathBuf::new(), Semaphore::new(1));
        let upstreams = Upstreams { own: own.into(), place: Netns::Own, host_resolv_conf, active };
        let last_is_asked = tokio::sync::Notify::new();
        let last_is_asked = &last_is_asked;
        let slow_second = |server: Server| async move {
            let index = own.iter().position(|addr| *addr == server.0).expect("one of them");
            match index {
                1 => last_is_asked.notified().await,
                2 => last_is_asked.notify_one(),
                _ => {}
            }
            Ok((vec![index as u8], [REFUSED, 0, SERVFAIL][index]))
        };
        assert_eq!(upstreams.ask(slow_second).await, Some(vec![1]));
        assert_eq!(upstreams.ask(|_| async { Ok((Vec::new(), REFUSED)) }).await, None);
    }

    #[test]
    fn only_an_answer_with_the_questions_id_counts() {
        let query = [1, 2, 1, 0];
        assert_eq!(code(&query, &[1, 2, 0x81, 0x83]), Some(3));
        assert_eq!(code(&query, &[1, 3, 0x81, 0x80]), None);
        assert_eq!(code(&query, &[1, 2, 0x01, 0x00]), None);
        assert_eq!(code(&query, &[1]), None);
    }
}
