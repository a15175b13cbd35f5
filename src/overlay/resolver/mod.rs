//! The name server of one container: sockets inside its namespace, served by the data path.
//!
//! It answers what it knows from the latest [`Zones`] and forwards the rest. Started by its server;
//! dropping it ends it. Every question is bounded in size and time, and their number at once.

mod asker;
mod forward;
mod health;
mod message;
mod thread;

pub(crate) use thread::ResolverThread;

use crate::api::Sharing;
use crate::error::{FabricError, Result};
use crate::names::{CONTAINER_TABLE, GUEST_TABLE};
use crate::netfilter::Netfilter;
use crate::netns::Netns;
use crate::rules;
use forward::Upstreams;
use message::{Reply, Request};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::dns::{Asker, Zones};
use swarm_model::model::{Family, Protocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

/// Where containers ask (the address Docker uses).
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// Where the resolver of a second fabric in the container is asked by the first.
pub(crate) const GUEST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);
/// Bytes of a question over UDP (the size EDNS clients announce is 4096 at most in practice).
const UDP_BYTES_MAX: usize = 4096;
/// Questions of one container that may wait for other servers at once, as in Docker; more are refused.
const WAITING_MAX: usize = 1024;
/// Questions that are read before any is answered: their client is then woken once, which costs more than an answer does.
const BATCH: usize = 8;
/// Connections of one container at once.
const CONNECTIONS_MAX: usize = 64;
/// A connection without a question for so long is closed (RFC 7766, section 6.2.3 asks for seconds).
const CONNECTION_IDLE: Duration = Duration::from_secs(10);
/// After a connection that cannot be taken, as without free descriptors: it is still there.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Whom a container's questions go to.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct ResolverOptions {
    pub asker: Asker,
    /// Servers of the task's own; empty: the host's.
    pub servers: Vec<std::net::IpAddr>,
    /// False on internal networks: the host's servers are not asked, and without others unknown names do not exist.
    pub forwards: bool,
    /// `ndots` is above 0. As in Docker, the addresses of a name without a dot are then not asked of other servers.
    pub searches_first: bool,
    pub container: Netns,
    pub host: Netns,
    pub host_resolv_conf: PathBuf,
}

struct Shared {
    options: ResolverOptions,
    upstreams: Arc<Upstreams>,
    health: Arc<health::Health>,
    zones: watch::Receiver<Arc<Zones>>,
    waiting: Arc<Semaphore>,
}

/// A running resolver.
#[derive(Debug)]
pub(crate) struct Resolver {
    tasks: [JoinHandle<()>; 2],
}

impl Drop for Resolver {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

fn socket_error(source: io::Error) -> FabricError {
    FabricError::Socket { what: "open the DNS resolver's sockets in a container".into(), source }
}

/// Where the resolver of a container listens.
fn address(sharing: Sharing) -> Ipv4Addr {
    if sharing.is_guest() { GUEST_ADDRESS } else { ADDRESS }
}

/// Opens a resolver's UDP and TCP socket in `place`, whose loopback is up.
pub(crate) fn open(place: &Netns, sharing: Sharing) -> Result<Vec<OwnedFd>> {
    let open = || -> io::Result<_> {
        let at = SocketAddr::from((address(sharing), 0));
        let (udp, tcp) = (std::net::UdpSocket::bind(at)?, std::net::TcpListener::bind(at)?);
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        Ok(vec![udp.into(), tcp.into()])
    };
    place.enter(open)?.map_err(socket_error)
}

/// Copies of the sockets that [`open`] returned.
fn copy(sockets: &[OwnedFd]) -> io::Result<(std::net::UdpSocket, std::net::TcpListener)> {
    let [udp, tcp] = sockets else { return Err(io::ErrorKind::InvalidInput.into()) };
    Ok((udp.try_clone()?.into(), tcp.try_clone()?.into()))
}

/// Sends the queries of the container in `place` to those sockets.
pub(crate) fn redirect(place: &Netns, sharing: Sharing, sockets: &[OwnedFd]) -> Result<()> {
    let name = if sharing.is_guest() { GUEST_TABLE } else { CONTAINER_TABLE };
    let ports = copy(sockets).and_then(|(udp, tcp)| Ok((udp.local_addr()?.port(), tcp.local_addr()?.port())));
    let (udp, tcp) = ports.map_err(socket_error)?;
    let (netfilter, ports) = (Netfilter::open(place)?, [(Protocol::Udp, udp), (Protocol::Tcp, tcp)]);
    let replaces = netfilter.has_table(Family::V4, name)?;
    let table = rules::resolver(name, address(sharing).into(), ports, place.has_own_user_namespace()?, replaces);
    netfilter.commit("a container's DNS resolver", &table)
}

impl Resolver {
    /// Serves the `sockets` that [`open`] returned on `thread`.
    pub fn start(
        sockets: &[OwnedFd],
        ResolverThread { runtime, health, .. }: &ResolverThread,
        options: ResolverOptions,
        zones: watch::Receiver<Arc<Zones>>,
    ) -> Result<Self> {
        let (udp, tcp) = copy(sockets).map_err(socket_error)?;
        let shared = Arc::new(Shared {
            upstreams: Arc::new(Upstreams::new(&options, &options.container)),
            health: Arc::clone(health),
            options,
            zones,
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
        });
        let guard = runtime.enter();
        let udp = UdpSocket::from_std(udp).map_err(socket_error)?;
        let tcp = TcpListener::from_std(tcp).map_err(socket_error)?;
        drop(guard);
        let tasks = [runtime.spawn(serve_udp(Arc::new(udp), shared.clone())), runtime.spawn(serve_tcp(tcp, shared))];
        Ok(Self { tasks })
    }
}

impl Shared {
    /// What is known at once; `None` when others must be asked.
    fn answer(&self, request: &Request) -> Option<Reply> {
        let zones = self.zones.borrow().clone();
        // Not a counter: clients ask for A and AAAA in pairs, so of two addresses the same one would always come first.
        let rotation = rand::random::<u32>() as usize;
        match request.answer(&zones, &self.options.asker, rotation) {
            // The container's own servers may know addresses of its subnets that we do not.
            Reply::NoName if self.upstreams.are_own() => None,
            Reply::Forward if !self.options.forwards && !self.upstreams.are_own() => Some(Reply::NoName),
            Reply::Forward if self.options.searches_first && request.is_for_single_label_host() => Some(Reply::NoData),
            Reply::Forward => None,
            known => Some(known),
        }
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, shared: Arc<Shared>) {
    let (mut buffer, mut answers) = ([0u8; UDP_BYTES_MAX], Vec::new());
    loop {
        let mut got = socket.recv_from(&mut buffer).await;
        for left in (0..BATCH).rev() {
            match got {
                // Answers to our own address come back to us.
                Ok((_, from)) if from.ip() == ADDRESS => {}
                Ok((bytes, from)) => answers.extend(take(&buffer[..bytes], from, &socket, &shared).zip(Some(from))),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // An ICMP error for an answer sent before (the client has gone) shows here.
                Err(error) => tracing::debug!(%error, "DNS resolver failed to receive a UDP query"),
            }
            got = if left > 0 { socket.try_recv_from(&mut buffer) } else { break };
        }
        for (answer, to) in answers.drain(..) {
            // A client that has gone misses nothing.
            let _ = socket.send_to(&answer, to).await;
        }
    }
}

/// The answer to `query`, if there is one at once. One that others must be asked for is sent to `from` when it has come.
fn take(query: &[u8], from: SocketAddr, socket: &Arc<UdpSocket>, shared: &Arc<Shared>) -> Option<Vec<u8>> {
    let request = match Request::parse(query) {
        Ok(request) => request,
        Err(answer) => return Some(answer).filter(|answer| !answer.is_empty()),
    };
    if let Some(reply) = shared.answer(&request) {
        return Some(request.encode(&reply, request.udp_bytes()));
    }
    let Ok(permit) = shared.waiting.clone().try_acquire_owned() else {
        return Some(request.encode(&Reply::Refused, request.udp_bytes()));
    };
    let (query, socket, shared) = (query.to_vec(), socket.clone(), shared.clone());
    tokio::spawn(async move {
        let answer = shared.upstreams.ask_udp(&query).await;
        // A name without a dot is a service that is not up, which some servers fail instead of denying.
        if !shared.upstreams.are_own() && !request.is_for_single_label_host() {
            shared.health.count(&shared.upstreams, &query, answer.is_some());
        }
        let answer = match answer {
            Some(answer) => message::passed_on(answer),
            None => request.encode(&Reply::Failed, request.udp_bytes()),
        };
        let _ = socket.send_to(&answer, from).await;
        drop(permit);
    });
    None
}

async fn serve_tcp(listener: TcpListener, shared: Arc<Shared>) {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = connections.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, _)) => {
                let shared = shared.clone();
                tokio::spawn(async move {
                    // How a client's connection ends is the client's business.
                    let _ = serve_connection(stream, &shared).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "DNS resolver failed to accept a TCP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Questions of a connection, one after the other (RFC 1035, section 4.2.2: two bytes of length first).
async fn serve_connection(mut stream: TcpStream, shared: &Shared) -> io::Result<()> {
    loop {
        let length = tokio::time::timeout(CONNECTION_IDLE, stream.read_u16()).await??;
        let mut query = vec![0; usize::from(length)];
        tokio::time::timeout(CONNECTION_IDLE, stream.read_exact(&mut query)).await??;
        let answer = match Request::parse(&query) {
            Err(answer) if answer.is_empty() => return Ok(()),
            Err(answer) => answer,
            Ok(request) => match shared.answer(&request) {
                Some(reply) => request.encode(&reply, usize::from(u16::MAX)),
                None => match shared.upstreams.ask_tcp(&query).await {
                    Some(answer) => message::passed_on(answer),
                    None => request.encode(&Reply::Failed, usize::from(u16::MAX)),
                },
            },
        };
        let mut framed = (answer.len() as u16).to_be_bytes().to_vec();
        framed.extend(answer);
        tokio::time::timeout(CONNECTION_IDLE, stream.write_all(&framed)).await??;
    }
}
