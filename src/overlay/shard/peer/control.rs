//! What two data paths say to each other inside their WireGuard session: a byte for the kind, then fields of fixed size,
//! little-endian as WireGuard's own. A kind that is not known is not answered, which every sender must expect anyway.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use swarm_model::Sensitive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Control {
    /// As long as a packet of `bytes`, at least 1.
    Probe { bytes: u16 },
    /// Such a probe has come.
    Arrived { bytes: u16 },
    /// The sender would like to seal with this key of AES-256-GCM.
    Offer { id: u64, key: Sensitive<[u8; 32]> },
    /// It may, in datagrams that name `index`.
    Accept { id: u64, index: u32 },
    /// The UDP ports of the sender's shards after the first.
    Lanes { ports: Vec<u16> },
    /// A probe of the path. `public` is where the relay that it goes through sees the sender. Feature level 3.
    Ping { id: u32, public: Option<SocketAddr> },
    /// Its reply. `seen` is where it came from, unless by a relay.
    Pong { id: u32, seen: Option<SocketAddr> },
}

/// An IPv6 or IPv4-mapped address and a port; all zero for none.
fn address_bytes(address: Option<SocketAddr>) -> Vec<u8> {
    let ip = match address.map(|address| address.ip()) {
        Some(IpAddr::V4(ip)) => ip.to_ipv6_mapped(),
        Some(IpAddr::V6(ip)) => ip,
        None => Ipv6Addr::UNSPECIFIED,
    };
    [&ip.octets()[..], &address.map_or(0, |address| address.port()).to_le_bytes()].concat()
}

fn id_and_address(fields: &[u8]) -> Option<(u32, Option<SocketAddr>)> {
    let (id, rest) = fields.split_first_chunk()?;
    let (ip, rest) = rest.split_first_chunk::<16>()?;
    let address = SocketAddr::new(Ipv6Addr::from(*ip).to_canonical(), u16::from_le_bytes(*rest.first_chunk()?));
    let is_remote = !address.ip().is_unspecified() && !address.ip().is_multicast() && !address.ip().is_loopback();
    Some((u32::from_le_bytes(*id), is_remote.then_some(address)))
}

impl Control {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Control::Probe { bytes } => vec![1; usize::from(*bytes)],
            Control::Arrived { bytes } => [&[2][..], &bytes.to_le_bytes()].concat(),
            Control::Offer { id, key } => [&[3][..], &id.to_le_bytes(), key.expose()].concat(),
            Control::Accept { id, index } => [&[4][..], &id.to_le_bytes(), &index.to_le_bytes()].concat(),
            Control::Ping { id, public } => [&[6][..], &id.to_le_bytes(), &address_bytes(*public)].concat(),
            Control::Pong { id, seen } => [&[7][..], &id.to_le_bytes(), &address_bytes(*seen)].concat(),
            Control::Lanes { ports } => {
                [5].into_iter().chain(ports.iter().flat_map(|port| port.to_le_bytes())).collect()
            }
        }
    }

    pub fn decode(message: &[u8]) -> Option<Self> {
        let (kind, fields) = message.split_first()?;
        let id = || Some(u64::from_le_bytes(*fields.first_chunk()?));
        Some(match kind {
            1 => Control::Probe { bytes: message.len().try_into().ok()? },
            2 => Control::Arrived { bytes: u16::from_le_bytes(*fields.first_chunk()?) },
            3 => Control::Offer { id: id()?, key: Sensitive::new(*fields.get(8..)?.first_chunk()?) },
            4 => Control::Accept { id: id()?, index: u32::from_le_bytes(*fields.get(8..)?.first_chunk()?) },
            5 => Control::Lanes { ports: fields.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect() },
            6 => id_and_address(fields).map(|(id, public)| Control::Ping { id, public })?,
            7 => id_and_address(fields).map(|(id, seen)| Control::Pong { id, seen })?,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written_and_not_when_it_is_cut_short() {
        for message in [
            Control::Probe { bytes: 1420 },
            Control::Arrived { bytes: 1420 },
            Control::Offer { id: u64::MAX - 1, key: Sensitive::new([7; 32]) },
            Control::Accept { id: 5, index: 0x0102_0304 },
            Control::Lanes { ports: vec![40_000, 50_000] },
            Control::Ping { id: 9, public: None },
            Control::Pong { id: 9, seen: Some(([192, 0, 2, 1], 4789).into()) },
        ] {
            let bytes = message.encode();
            assert!((0..bytes.len()).all(|end| Control::decode(&bytes[..end]).as_ref() != Some(&message)));
            assert_eq!(Control::decode(&bytes), Some(message));
        }
    }
}
