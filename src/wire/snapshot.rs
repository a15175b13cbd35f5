//! Streaming codec for store snapshots. It reads and writes the bytes of `swarm.raft.Snapshot` one object at a time,
//! so the encoded store, in which every task repeats its service's spec, is never in memory as a whole.

use crate::convert::{Wire, WireError};
use crate::pb::raft as pb;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, message};
use std::io::{self, BufRead, Read, Write};
use swarm_model::audit_log::{Log, Record};
use swarm_model::store::{Object, Store};

/// Field numbers of `swarm.raft.Snapshot`.
const INDEX: u32 = 1;
const OBJECTS: u32 = 2;
const AUDIT: u32 = 3;

/// The bytes that `object` takes in an uncompressed snapshot.
pub fn object_bytes(object: &Object) -> u64 {
    message::encoded_len(OBJECTS, &object.to_wire()) as u64
}

/// Writes the same bytes as [`crate::encode_snapshot`], and returns the sum of [`object_bytes`] over the store.
pub fn write_snapshot(store: &Store, mut out: impl Write) -> io::Result<u64> {
    let mut buffer = Vec::new();
    let index = store.view().index();
    if index != 0 {
        encode_key(INDEX, WireType::Varint, &mut buffer);
        encode_varint(index, &mut buffer);
        out.write_all(&buffer)?;
    }
    let mut total = 0;
    for object in store.objects() {
        buffer.clear();
        message::encode(OBJECTS, &object.to_wire(), &mut buffer);
        out.write_all(&buffer)?;
        total += buffer.len() as u64;
    }
    for record in store.view().audit().records() {
        buffer.clear();
        message::encode(AUDIT, &record.to_wire(), &mut buffer);
        out.write_all(&buffer)?;
    }
    Ok(total)
}

/// Reads a snapshot of any size. Unknown fields are skipped; the index must precede the objects, as every version
/// writes it.
pub fn read_snapshot(mut input: impl BufRead) -> Result<Store, WireError> {
    let mut fields = std::iter::from_fn(|| read_field(&mut input).transpose()).peekable();
    let index = match fields.next_if(|field| matches!(field, Ok(Field::Index(_)))) {
        Some(Ok(Field::Index(index))) => index,
        Some(_) | None => 0,
    };
    let mut failure = None;
    let mut audit = Log::default();
    let objects = fields.map_while(|field| match field {
        Ok(Field::Object(object)) => Some(Some(object)),
        Ok(Field::Audit(record)) => {
            audit.insert(record);
            Some(None)
        }
        Ok(Field::Unknown) => Some(None),
        Ok(Field::Index(_)) => {
            failure = Some(malformed("the index is not the first field"));
            None
        }
        Err(error) => {
            failure = Some(error);
            None
        }
    });
    let store = Store::restore(index, objects.flatten());
    failure.map_or(Ok(store.with_audit(audit)), Err)
}

enum Field {
    Index(u64),
    Object(Object),
    Audit(Record),
    Unknown,
}

fn malformed(reason: impl ToString) -> WireError {
    WireError::Decode(reason.to_string())
}

/// `None` at the end of the input.
fn read_field(input: &mut impl BufRead) -> Result<Option<Field>, WireError> {
    if input.fill_buf().map_err(malformed)?.is_empty() {
        return Ok(None);
    }
    let key = read_varint(input)?;
    let number = u32::try_from(key >> 3).map_err(malformed)?;
    let length = match WireType::try_from(key & 7)? {
        WireType::Varint => {
            let value = read_varint(input)?;
            return Ok(Some(if number == INDEX { Field::Index(value) } else { Field::Unknown }));
        }
        WireType::LengthDelimited => read_varint(input)?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::StartGroup | WireType::EndGroup => return Err(malformed("groups are not supported")),
    };
    // Grows with the bytes that arrive, so a damaged length allocates nothing.
    let mut bytes = Vec::new();
    input.take(length).read_to_end(&mut bytes).map_err(malformed)?;
    if bytes.len() as u64 != length {
        return Err(malformed("truncated field"));
    }
    Ok(Some(match number {
        OBJECTS => Field::Object(Object::from_wire(pb::Object::decode(bytes.as_slice())?)?),
        AUDIT => Field::Audit(Record::from_wire(pb::AuditRecord::decode(bytes.as_slice())?)?),
        _ => Field::Unknown,
    }))
}

fn read_varint(input: &mut impl Read) -> Result<u64, WireError> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let mut byte = [0];
        input.read_exact(&mut byte).map_err(malformed)?;
        value |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] < 0x80 {
            return Ok(value);
        }
    }
    Err(malformed("a varint is longer than 10 bytes"))
}
