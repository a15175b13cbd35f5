//! A port of the host whose connections pass through the daemon, for what the kernel cannot do: to put a header of the
//! PROXY protocol before them. They go on to a port of an uplink, where they are balanced as all others.
//!
//! Unlike those, they end with the daemon.

use crate::netns::Netns;
use crate::reach;
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::socket::{Shutdown, setsockopt, shutdown, sockopt};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Of all ports at once, with two descriptors and 16 KiB each; more wait in the kernel's queue.
const CONNECTIONS_MAX: u64 = 32_768;
/// Whoever can reach a port must not take more than half of the daemon's descriptors.
static PLACES: LazyLock<Semaphore> = LazyLock::new(|| {
    let descriptors = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft);
    Semaphore::new(CONNECTIONS_MAX.min(descriptors / 4) as usize)
});
/// To reach a task: TCP has tried four times by then.
const CONNECT: Duration = Duration::from_secs(10);
/// After a connection could not be taken, mostly for want of descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Where connections go, and whether they are told who called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub to: SocketAddr,
    pub header: bool,
}

/// Dropping it frees the port; connections that are open go on.
#[derive(Debug)]
pub(crate) struct Relay {
    socket: OwnedFd,
    accepting: JoinHandle<()>,
}

impl Relay {
    /// `socket` listens and does not block.
    pub fn start(socket: OwnedFd, target: Target, host: Netns, runtime: &Handle) -> io::Result<Self> {
        let _inside = runtime.enter();
        let listener = TcpListener::from_std(socket.try_clone()?.into())?;
        Ok(Self { socket, accepting: runtime.spawn(accept(listener, target, host)) })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
        // At once, not when the task has ended.
        let _ = shutdown(self.socket.as_raw_fd(), Shutdown::Read);
    }
}

async fn accept(listener: TcpListener, target: Target, host: Netns) {
    loop {
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (host, place) = (host.clone(), PLACES.acquire().await);
        tokio::spawn(async move {
            if let Err(error) = pass(client, target, host).await {
                tracing::debug!(%error, "a relayed connection broke");
            }
            drop(place);
        });
    }
}

async fn pass(mut client: TcpStream, target: Target, host: Netns) -> io::Result<()> {
    let mut task = tokio::time::timeout(CONNECT, reach::connect_from(host, target.to)).await??;
    for stream in [&client, &task] {
        stream.set_nodelay(true)?;
        // So that a host that vanishes does not keep its place for ever.
        setsockopt(stream, sockopt::KeepAlive, &true)?;
    }
    if target.header {
        task.write_all(&header(client.peer_addr()?, client.local_addr()?)).await?;
    }
    tokio::io::copy_bidirectional(&mut client, &mut task).await.map(drop)
}

/// "The PROXY protocol, versions 1 & 2" (HAProxy), section 2.2.
fn header(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
    const VERSION_2_PROXY: u8 = 0x21;
    let octets = |end: SocketAddr| match end.ip() {
        IpAddr::V4(addr) => addr.octets().to_vec(),
        IpAddr::V6(addr) => addr.octets().to_vec(),
    };
    let ends = [octets(from), octets(to), from.port().to_be_bytes().into(), to.port().to_be_bytes().into()].concat();
    let tcp = if from.is_ipv4() { 0x11 } else { 0x21 };
    [SIGNATURE, &[VERSION_2_PROXY, tcp, 0, ends.len() as u8], &ends].concat()
}
