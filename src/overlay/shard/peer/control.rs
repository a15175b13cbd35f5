//! What two data paths say to each other inside their WireGuard session: a byte for the kind, then fields of fixed size,
//! little-endian as WireGuard's own. A kind that is not known is not answered, which every sender must expect anyway.

use swarm_core::Sensitive;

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
}

impl Control {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Control::Probe { bytes } => vec![1; usize::from(*bytes)],
            Control::Arrived { bytes } => [&[2][..], &bytes.to_le_bytes()].concat(),
            Control::Offer { id, key } => [&[3][..], &id.to_le_bytes(), key.expose()].concat(),
            Control::Accept { id, index } => [&[4][..], &id.to_le_bytes(), &index.to_le_bytes()].concat(),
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
        ] {
            let bytes = message.encode();
            assert!((0..bytes.len()).all(|end| Control::decode(&bytes[..end]).as_ref() != Some(&message)));
            assert_eq!(Control::decode(&bytes), Some(message));
        }
    }
}
