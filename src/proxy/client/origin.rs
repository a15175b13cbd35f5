//! Who sent a request and how: the peer of the connection, or the client that a trusted proxy names.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderValue};
use ppp::{v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::headers::{X_FORWARDED_FOR, X_FORWARDED_PROTO, elements};
use crate::protocol::Settings;

/// The starts of the two versions of a PROXY protocol header.
const V1: &[u8] = b"PROXY";
const V2: &[u8] = b"\r\n\r\n\0";
const V1_BYTES_MAX: usize = 107;
/// What precedes the variable part. It ends with the length of that.
const V2_FIXED_BYTES: usize = 16;
/// A peek returns at once while any input is waiting.
const PEEK_PAUSE: Duration = Duration::from_millis(5);

pub(crate) struct Origin {
    pub address: IpAddr,
    pub text: HeaderValue,
    pub https: bool,
}

impl Origin {
    pub fn new(address: IpAddr, https: bool) -> Self {
        Self { address, text: address.to_string().parse().unwrap_or(HeaderValue::from_static("unknown")), https }
    }

    pub fn scheme(&self) -> &'static str {
        if self.https { "https" } else { "http" }
    }

    /// For a request that the trusted proxy `self` has passed on. The client is the last address that is no trusted
    /// proxy: it can have written those before it.
    pub fn forwarded(&self, headers: &HeaderMap, settings: &Settings) -> Self {
        let mut address = self.address;
        for hop in elements(headers, X_FORWARDED_FOR).collect::<Vec<_>>().into_iter().rev() {
            // An unreadable hop must not pass for the proxy, whose address may be on an allow list.
            address = parse_hop(hop).unwrap_or(IpAddr::from([0; 4]));
            if !settings.trusts(address) {
                break;
            }
        }
        let is_secure = |scheme: &[u8]| scheme.eq_ignore_ascii_case(b"https") || scheme.eq_ignore_ascii_case(b"wss");
        Self::new(address, elements(headers, X_FORWARDED_PROTO).next().map_or(self.https, is_secure))
    }
}

/// Some load balancers add the port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(hop).ok()?;
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    text.parse().ok().or_else(with_port).map(|address: IpAddr| address.to_canonical())
}

/// Reads the PROXY protocol header if the connection starts with one, and returns the client that it names.
pub(crate) async fn read_proxy_header(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut header = vec![0; V1.len()];
    loop {
        let length = stream.peek(&mut header).await?;
        if length == 0 || !(V1.starts_with(&header[..length]) || V2.starts_with(&header[..length])) {
            return Ok(None);
        }
        if length == header.len() {
            break;
        }
        tokio::time::sleep(PEEK_PAUSE).await;
    }
    let source = if header == V1 { read_v1(stream).await? } else { read_v2(stream).await? };
    Ok(source.map(|address| address.to_canonical()))
}

async fn read_v1(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") && line.len() < V1_BYTES_MAX {
        line.push(stream.read_u8().await?);
    }
    Ok(match v1::Header::try_from(&line[..]).map_err(io::Error::other)?.addresses {
        v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Unknown => None,
    })
}

async fn read_v2(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut bytes = vec![0; V2_FIXED_BYTES];
    stream.read_exact(&mut bytes).await?;
    let length = u16::from_be_bytes([bytes[V2_FIXED_BYTES - 2], bytes[V2_FIXED_BYTES - 1]]);
    stream.take(length.into()).read_to_end(&mut bytes).await?;
    let header = v2::Header::try_from(&bytes[..]).map_err(io::Error::other)?;
    Ok(match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(addresses)) => Some(addresses.source_address.into()),
        (v2::Command::Proxy, v2::Addresses::IPv6(addresses)) => Some(addresses.source_address.into()),
        (v2::Command::Local, _) | (_, v2::Addresses::Unspecified | v2::Addresses::Unix(_)) => None,
    })
}
