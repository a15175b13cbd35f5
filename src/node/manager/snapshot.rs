//! The store as the bytes of a snapshot: protobuf, compressed (zstd, RFC 8878), for most of it is the same
//! specification over and over.

use crate::raft::ApplyError;
use bytes::Bytes;
use std::io::BufReader;
use swarm_core::store::Store;
use wire::{read_snapshot, write_snapshot};

/// The fastest: it takes the repetition out, and that is what there is.
const LEVEL: i32 = 1;

/// Compresses a store. Takes some milliseconds per megabyte.
pub fn pack(store: &Store) -> Bytes {
    let packed = zstd::stream::write::Encoder::new(Vec::new(), LEVEL).and_then(|mut encoder| {
        write_snapshot(store, &mut encoder)?;
        Ok(encoder.finish()?.into())
    });
    // Memory to memory at a fixed level: the only error is a lack of memory, which ends the process anyway.
    packed.expect("compression in memory does not fail")
}

/// The store that was packed, whatever its size: snapshots come only from this node's sealed database and from
/// authenticated managers.
pub fn unpack(bytes: &[u8]) -> Result<Store, ApplyError> {
    let decoder = zstd::stream::read::Decoder::with_buffer(bytes);
    let decoder = decoder.map_err(|error| ApplyError(format!("cannot decompress it: {error}")))?;
    read_snapshot(BufReader::new(decoder)).map_err(|error| ApplyError(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_core::ConfigId;
    use swarm_core::model::{Config, ConfigSpec, Labels, Meta};
    use swarm_core::store::Object;
    use wire::encode_snapshot;

    fn config(id: u128) -> Object {
        let spec = ConfigSpec {
            name: format!("config-{id}"),
            labels: Labels::new(),
            data: b"the same ".repeat(30),
            templated: false,
        };
        Object::Config(Arc::new(Config {
            id: ConfigId(id),
            meta: Meta::default(),
            spec,
            content_version: 1,
            older: Vec::new(),
        }))
    }

    #[test]
    fn a_store_survives_and_its_repetition_takes_no_room() {
        let store = Store::restore(7, (1..2000).map(config));
        let packed = pack(&store);
        let copy = unpack(&packed).expect("unpacks");
        assert_eq!(copy.view().index(), 7);
        assert_eq!(copy.objects(), store.objects());
        assert!(packed.len() * 3 < encode_snapshot(&store).len(), "{}", packed.len());
        for cut in [0, 1, packed.len() / 2, packed.len() - 1] {
            assert!(unpack(&packed[..cut]).is_err(), "cut at {cut}");
        }
        assert!(unpack(&encode_snapshot(&store)).is_err(), "what is not packed is no snapshot");
    }

    #[test]
    fn the_streamed_format_is_one_compressed_protobuf_message() {
        for store in [Store::new(), Store::restore(0, [config(1)]), Store::restore(1 << 40, (1..50).map(config))] {
            let whole = encode_snapshot(&store);
            assert_eq!(zstd::decode_all(&pack(&store)[..]).expect("decompresses"), whole);
            let copy = unpack(&zstd::bulk::compress(&whole, LEVEL).expect("compresses")).expect("unpacks");
            assert_eq!((copy.view().index(), copy.objects()), (store.view().index(), store.objects()));
        }
    }
}
