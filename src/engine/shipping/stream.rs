//! TCP, TLS and Unix stream connections to a collector.

use super::resolve::resolve;
use super::sink::{queued, tls};
use futures_util::FutureExt as _;
use rustls::pki_types::ServerName;
use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::sync::Arc;
use swarm_core::logging::{Address, Collector};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A Fluentd acknowledgement has about 40 bytes.
const ACK_BYTES_MAX: usize = 256;

trait Io: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

pub(super) enum Stream {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Unix(UnixStream),
}

/// How the collector responded to the end of the stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Closed,
    Reset,
}

impl Stream {
    pub async fn connect(collector: &Collector) -> io::Result<Self> {
        match &collector.address {
            Address::Unix(path) => UnixStream::connect(path).await.map(Self::Unix),
            Address::Tcp(host, port) => TcpStream::connect(resolve(host, *port).await?.as_slice()).await.map(Self::Tcp),
            Address::Tls(host, port) => {
                let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
                let connector = TlsConnector::from(Arc::new(tls(&collector.tls).await?));
                let tcp = TcpStream::connect(resolve(host, *port).await?.as_slice()).await?;
                Ok(Self::Tls(Box::new(connector.connect(name, tcp).await?)))
            }
            Address::Udp(..) => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn io(&mut self) -> &mut dyn Io {
        match self {
            Self::Tcp(stream) => stream,
            Self::Tls(stream) => &mut **stream,
            Self::Unix(stream) => stream,
        }
    }

    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.io().write_all(bytes).await?;
        self.io().flush().await
    }

    /// Returns if the collector ends the connection.
    pub async fn closed(&mut self) -> io::Error {
        discard(self.io()).await.err().unwrap_or_else(closed_early)
    }

    /// Ends the stream and waits for the collector to do the same.
    pub async fn finish(mut self) -> io::Result<End> {
        if let Some(error) = self.closed().now_or_never() {
            return Err(error);
        }
        let closing = async {
            self.io().shutdown().await?;
            discard(self.io()).await?;
            let tcp = match &mut self {
                Self::Tcp(tcp) => tcp,
                Self::Tls(tls) => tls.get_mut().0,
                Self::Unix(_) => return Ok(()),
            };
            // A reset may follow TLS's own end of stream.
            discard(tcp).await?;
            // The collector may have closed while data was on its way. Our FIN counts as one byte.
            if queued(tcp.as_fd())? > 1 { Err(closed_early()) } else { Ok(()) }
        };
        match closing.await {
            Ok(()) => Ok(End::Closed),
            Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::NotConnected) => {
                Ok(End::Reset)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads Fluentd's `{"ack": CHUNK}` for each of `chunks`.
    pub async fn read_acks(&mut self, mut chunks: HashSet<String>) -> io::Result<()> {
        let mut buffer = Vec::with_capacity(16 * ACK_BYTES_MAX);
        while !chunks.is_empty() {
            if buffer.len() > ACK_BYTES_MAX {
                return Err(io::Error::other("the response is not a Fluentd acknowledgement: check fluentd-address"));
            }
            if self.io().read_buf(&mut buffer).await? == 0 {
                return Err(closed_early());
            }
            let mut rest = buffer.as_slice();
            while let Some((chunk, after)) = parse_ack(rest) {
                chunks.remove(chunk);
                rest = after;
            }
            buffer.drain(..buffer.len() - rest.len());
        }
        Ok(())
    }
}

fn parse_ack(mut bytes: &[u8]) -> Option<(&str, &[u8])> {
    rmp::decode::read_map_len(&mut bytes).ok().filter(|pairs| *pairs == 1)?;
    let (_, bytes) = parse_str(bytes).filter(|(key, _)| *key == "ack")?;
    parse_str(bytes)
}

fn parse_str(mut bytes: &[u8]) -> Option<(&str, &[u8])> {
    let length = rmp::decode::read_str_len(&mut bytes).ok()?;
    let (text, rest) = bytes.split_at_checked(length as usize)?;
    Some((std::str::from_utf8(text).ok()?, rest))
}

/// Reads to the end of the stream. Many collectors do not send TLS's `close_notify`.
async fn discard(io: &mut dyn Io) -> io::Result<()> {
    let mut buffer = [0; 256];
    loop {
        match io.read(&mut buffer).await {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

fn closed_early() -> io::Error {
    io::Error::new(ErrorKind::ConnectionAborted, "the collector closed the connection")
}
