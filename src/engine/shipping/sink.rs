//! The connection to a collector, whatever its transport. [`Sink::send`] hands entries over; they count as delivered only
//! once [`Sink::confirm`] has succeeded.

use super::datagram::Datagrams;
use super::format::Format;
use super::loki;
use super::stream::{End, Stream};
use runtime::container::LogEntry;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;
use swarm_core::logging::{Address, Collector, Protocol, Tls};
use tokio::time::timeout;

/// Memory of unconfirmed entries at which they are confirmed. One read of the log may add to it.
const WINDOW_BYTES_MAX: usize = 1 << 20;
/// Confirming a plain stream takes two new connections, so it is done seldom.
const STREAM_WINDOW_AGE_MAX: Duration = Duration::from_secs(30);
const WINDOW_AGE_MAX: Duration = Duration::from_secs(1);
/// Bytes written to a stream at a time.
const WRITE_BYTES: usize = 64 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For each write and confirmation. A collector that pauses for less gets no duplicates.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a collector must keep an idle connection open to count as running.
const PROBE: Duration = Duration::from_millis(100);

/// Entries that will never be accepted.
#[derive(Default)]
pub(super) struct Rejected {
    pub count: u64,
    pub reason: String,
}

enum Connection {
    Stream(Stream),
    Datagrams(Datagrams),
}

#[derive(Default)]
pub(super) struct Sink {
    connection: Option<Connection>,
    http: Option<reqwest::Client>,
    /// Entries of this window that are too large for the transport.
    oversized: u64,
    /// The collector answered the last probe with a reset.
    resets: bool,
}

impl Sink {
    /// The size and the age at which a window is confirmed.
    pub fn window_limits(format: &Format) -> (usize, Duration) {
        match (&format.collector.protocol, &format.collector.address) {
            (Protocol::Loki(loki), _) => (loki.batch_bytes.clamp(1, WINDOW_BYTES_MAX), loki.batch_wait),
            (Protocol::Fluentd { ack: true, .. }, _) | (_, Address::Udp(..) | Address::Unix(_)) => {
                (WINDOW_BYTES_MAX, WINDOW_AGE_MAX)
            }
            (_, Address::Tcp(..) | Address::Tls(..)) => (WINDOW_BYTES_MAX, STREAM_WINDOW_AGE_MAX),
        }
    }

    pub fn disconnect(&mut self) {
        *self = Self { resets: self.resets, ..Self::default() };
    }

    pub async fn send(&mut self, format: &Format, entries: &[LogEntry]) -> io::Result<()> {
        if entries.is_empty() || matches!(format.collector.protocol, Protocol::Loki(_)) {
            return Ok(());
        }
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => none.insert(connect(&format.collector).await?),
        };
        let (mut bytes, mut unsent) = (Vec::new(), 0);
        for (index, entry) in entries.iter().enumerate() {
            format.encode(entry, &mut bytes)?;
            match connection {
                Connection::Datagrams(socket) => match format.datagrams(std::mem::take(&mut bytes))? {
                    Some(datagrams) => unstalled(socket.send(&datagrams)).await?,
                    None => self.oversized += 1,
                },
                Connection::Stream(stream) if bytes.len() >= WRITE_BYTES || index + 1 == entries.len() => {
                    unstalled(stream.write(&bytes)).await?;
                    if format.is_acknowledged() {
                        let chunks = entries[unsent..=index].iter().map(|entry| format.chunk(entry)).collect();
                        unstalled(stream.read_acks(chunks)).await?;
                    }
                    bytes.clear();
                    unsent = index + 1;
                }
                Connection::Stream(_) => {}
            }
        }
        Ok(())
    }

    /// Succeeds if the collector has taken `window`, which is all that was sent since the last call.
    pub async fn confirm(&mut self, format: &Format, window: &[LogEntry]) -> io::Result<Rejected> {
        if let Protocol::Loki(options) = &format.collector.protocol {
            let client = match &mut self.http {
                Some(client) => client,
                none => none.insert(loki::client(options, tls(&format.collector.tls).await?)?),
            };
            return loki::push(client, options, &format.fields, window).await;
        }
        match self.connection.take() {
            Some(Connection::Datagrams(socket)) => unstalled(socket.confirm()).await?,
            Some(Connection::Stream(stream)) if !format.is_acknowledged() => {
                unstalled(self.confirm_stream(&format.collector, stream)).await?;
            }
            acknowledged => self.connection = acknowledged,
        }
        Ok(Rejected { count: std::mem::take(&mut self.oversized), reason: "too large for UDP; use TCP".to_owned() })
    }

    /// A stream has no acknowledgements, and TCP's own only say that the collector's kernel has the data. But a collector
    /// that closes in response to our end of stream has read up to it: closing with unread data sends a reset.
    ///
    /// A collector that is shutting down, or a proxy without a backend, may also read everything and close. So a second,
    /// empty connection must show that it is still serving.
    async fn confirm_stream(&mut self, collector: &Collector, stream: Stream) -> io::Result<()> {
        let data = stream.finish().await?;
        let mut probe = Stream::connect(collector).await?;
        if let Ok(error) = timeout(PROBE, probe.closed()).await {
            return Err(error);
        }
        let probe = probe.finish().await?;
        // Some load balancers end every connection with a reset. Then it says nothing, and the probe has to do.
        let always_resets = std::mem::replace(&mut self.resets, probe == End::Reset) && self.resets;
        match (data, probe) {
            (End::Closed, End::Closed) => Ok(()),
            _ if always_resets => Ok(()),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }

    /// Returns if the collector ends the connection.
    pub async fn closed(&mut self) -> io::Error {
        match &mut self.connection {
            Some(Connection::Stream(stream)) => stream.closed().await,
            Some(Connection::Datagrams(_)) | None => std::future::pending().await,
        }
    }
}

async fn connect(collector: &Collector) -> io::Result<Connection> {
    let connecting = async {
        match (&collector.address, &collector.protocol) {
            (Address::Udp(host, port), _) => return Datagrams::udp(host, *port).await.map(Connection::Datagrams),
            (Address::Unix(path), Protocol::Journald | Protocol::Syslog { .. }) => match Datagrams::unix(path) {
                Err(error) if error.raw_os_error() == Some(libc::EPROTOTYPE) => {}
                socket => return socket.map(Connection::Datagrams),
            },
            _ => {}
        }
        Stream::connect(collector).await.map(Connection::Stream)
    };
    timeout(CONNECT_TIMEOUT, connecting).await?
}

async fn unstalled(work: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let stalled = |_| io::Error::new(io::ErrorKind::TimedOut, "the collector has not responded for 60 s");
    timeout(STALL_TIMEOUT, work).await.map_err(stalled)?
}

/// Reads the files each time, so that renewed certificates are used.
pub(super) async fn tls(options: &Tls) -> io::Result<rustls::ClientConfig> {
    let Tls { ca, identity, skip_verify } = options.clone();
    tokio::task::spawn_blocking(move || runtime::image::client_tls(ca.as_deref(), identity.as_ref(), skip_verify))
        .await?
}

/// `SIOCOUTQ`: bytes that a TCP peer has not acknowledged, or that the peer of a Unix socket has not read.
pub(super) fn queued(socket: BorrowedFd<'_>) -> io::Result<libc::c_int> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one int.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(bytes) }
}
