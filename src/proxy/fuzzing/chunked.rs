//! Compares the chunked decoder with a reference that reads whole lines.

use crate::chunked::{Decoder, InvalidAt};

#[derive(Debug, PartialEq)]
struct Decoded {
    data: Vec<u8>,
    unread: usize,
}

/// Returns whether the input starts with a complete chunked body.
pub fn check(input: &[u8]) -> bool {
    let (read_size, bytes) = super::split(input);
    let result = decode(bytes, read_size);
    assert_eq!(result, decode(bytes, usize::MAX), "the result depends on the read size");
    let decoded = result.ok().flatten();
    assert_eq!(decoded, reference(bytes));
    decoded.is_some()
}

/// `None` if the body is incomplete. The error is the offset of an invalid byte.
fn decode(bytes: &[u8], read_size: usize) -> Result<Option<Decoded>, usize> {
    let (mut decoder, mut data, mut at) = (Decoder::default(), Vec::new(), 0);
    while !decoder.is_done() {
        let Some(read) = bytes[at..].chunks(read_size).next() else { return Ok(None) };
        let range = decoder.advance(read).map_err(|InvalidAt(offset)| at + offset)?;
        assert_ne!(range.end, 0, "the decoder makes no progress");
        at += range.end;
        data.extend_from_slice(&read[range]);
    }
    Ok(Some(Decoded { data, unread: bytes.len() - at }))
}

fn reference(mut rest: &[u8]) -> Option<Decoded> {
    let mut data = Vec::new();
    loop {
        let digits = take_line(&mut rest)?.split(|byte| *byte == b';').next()?.trim_ascii_end();
        let digits = str::from_utf8(digits).ok().filter(|digits| !digits.starts_with('+'))?;
        let (chunk, after) = rest.split_at_checked(usize::from_str_radix(digits, 16).ok()?)?;
        if chunk.is_empty() {
            break;
        }
        data.extend_from_slice(chunk);
        rest = after.strip_prefix(b"\r\n")?;
    }
    while !take_line(&mut rest)?.is_empty() {}
    Some(Decoded { data, unread: rest.len() })
}

/// A line ends in CRLF and has no other control characters than tabs.
fn take_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (line, after) = rest.split_at(rest.iter().position(|byte| byte.is_ascii_control() && *byte != b'\t')?);
    *rest = after.strip_prefix(b"\r\n")?;
    Some(line)
}
