//! `swarm dev up --egress`: the hosts reach what the machine reaches, by NAT, and use its name servers.
//!
//! The hosts share the machine's `/etc/resolv.conf`. A name server on a loopback address, such as systemd-resolved, is
//! out of reach of NAT, so a process of ours listens on that address in each host and relays to the machine's.

use std::io::{self, BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;

use super::process::MARK;
use super::state::{Cluster, ClusterName};
use super::{DevError, fabric, netns};

/// Queries and connections that are relayed at once; more are dropped.
const RELAYED_MAX: usize = 256;
const RELAY_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest UDP response that resolvers ask for.
const DATAGRAM_BYTES_MAX: usize = 4096;
/// The relay's first line of output, unless it fails.
const READY: &str = "ready";

/// Exists from before the first change to the machine until `down`.
fn marker(name: &ClusterName) -> PathBuf {
    name.run_dir().join("egress")
}

pub(super) fn open(cluster: &Cluster) -> Result<(), DevError> {
    let (name, subnet) = (&cluster.state.name, cluster.state.subnet);
    std::fs::write(marker(name), "").map_err(DevError::io(format!("cannot write {}", marker(name).display())))?;
    for host in &cluster.state.hosts {
        fabric::add_default_route(cluster, host)?;
    }
    fabric::netlink(None, async |_| Ok(overlay::egress::open(&name.uplink(), subnet, &name.run_dir()).await?))?;
    if loopback_name_servers().is_empty() { Ok(()) } else { start_relay(name) }
}

/// The relay is ended like any other process of the cluster.
pub(super) fn close(name: &ClusterName) -> Result<(), DevError> {
    if !marker(name).exists() {
        return Ok(());
    }
    fabric::netlink(None, async |_| Ok(overlay::egress::close(&name.uplink(), &name.run_dir()).await?))
}

fn loopback_name_servers() -> Vec<SocketAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let listed =
        text.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok());
    let mut servers: std::collections::BTreeSet<IpAddr> = listed.collect();
    if servers.is_empty() {
        // The default of resolv.conf(5).
        servers.insert(Ipv4Addr::LOCALHOST.into());
    }
    servers.into_iter().filter(IpAddr::is_loopback).map(|addr| SocketAddr::new(addr, 53)).collect()
}

fn start_relay(name: &ClusterName) -> Result<(), DevError> {
    let start = || {
        let (output, writer) = io::pipe()?;
        Command::new(std::env::current_exe()?)
            .args(["dev", "relay-dns", "--name", name.as_str()])
            .env(MARK, name.mark())
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()?;
        let line = BufReader::new(output).lines().next().transpose()?.unwrap_or_default();
        if line == READY { Ok(()) } else { Err(io::Error::other(line)) }
    };
    start().map_err(DevError::io("cannot start the DNS relay"))
}

/// `swarm dev relay-dns`: runs until it is killed.
pub(super) fn relay(cluster: &Cluster) -> Result<(), DevError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(DevError::io("cannot start the async runtime"))?;
    let permits = Arc::new(Semaphore::new(RELAYED_MAX));
    for server in loopback_name_servers() {
        for host in &cluster.state.hosts {
            let bind = || {
                let _context = runtime.enter();
                let (udp, tcp) = (std::net::UdpSocket::bind(server)?, std::net::TcpListener::bind(server)?);
                udp.set_nonblocking(true).and(tcp.set_nonblocking(true))?;
                io::Result::Ok((UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?))
            };
            let failed = DevError::io(format!("host {}: cannot listen on {server}", host.index));
            let (udp, tcp) = netns::within(&netns::path(&host.namespace), || bind().map_err(failed))?;
            runtime.spawn(relay_udp(Arc::new(udp), server, permits.clone()));
            runtime.spawn(relay_tcp(tcp, server, permits.clone()));
        }
    }
    println!("{READY}");
    runtime.block_on(std::future::pending())
}

/// A failure is left to the client, which asks again.
fn spawn(permits: &Arc<Semaphore>, exchange: impl Future<Output = io::Result<()>> + Send + 'static) {
    if let Ok(permit) = permits.clone().try_acquire_owned() {
        tokio::spawn(async move { drop((tokio::time::timeout(RELAY_TIMEOUT, exchange).await, permit)) });
    }
}

async fn relay_udp(socket: Arc<UdpSocket>, server: SocketAddr, permits: Arc<Semaphore>) -> io::Result<()> {
    loop {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        let (bytes, client) = socket.recv_from(&mut buffer).await?;
        let socket = socket.clone();
        spawn(&permits, async move {
            let upstream = UdpSocket::bind((if server.is_ipv4() { "0.0.0.0" } else { "::" }, 0)).await?;
            upstream.connect(server).await?;
            upstream.send(&buffer[..bytes]).await?;
            let bytes = upstream.recv(&mut buffer).await?;
            socket.send_to(&buffer[..bytes], client).await.map(drop)
        });
    }
}

async fn relay_tcp(listener: TcpListener, server: SocketAddr, permits: Arc<Semaphore>) -> io::Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        spawn(&permits, async move {
            tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await.map(drop)
        });
    }
}
