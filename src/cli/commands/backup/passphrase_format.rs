//! Which bytes of a passphrase file encrypt a backup.
//!
//! This is part of the stored format: another result for the same file would make its backups unreadable. So it does not
//! follow [`swarm_model::text`]. It still takes zero bytes for UTF-16 or UTF-32, which also affects some random keys.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Text as an editor shows it, without white space at its ends. Anything else is a binary key.
pub(super) fn as_shown(given: &[u8]) -> Vec<u8> {
    let Some(text) = decode(given).filter(|text| !text.contains('\0')) else { return without_line_ends(given) };
    let has_line_feeds = text.trim_end().contains('\n');
    let text = text.replace("\r\n", "\n");
    let text = if has_line_feeds { text } else { text.replace('\r', "\n") };
    let text = text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}').replace("\n\u{feff}", "\n");
    text.trim().into()
}

/// A file and `$(cat FILE)` must give the same passphrase.
pub(super) fn without_line_ends(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    while bytes.pop_if(|end| matches!(end, b'\n' | b'\r')).is_some() {}
    bytes
}

fn decode(bytes: &[u8]) -> Option<String> {
    let utf32 = |unit: fn([u8; 4]) -> u32| {
        let (units, []) = bytes.as_chunks() else { return None };
        units.iter().map(|bytes| char::from_u32(unit(*bytes))).collect()
    };
    let encoding: &Encoding = match bytes {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => return utf32(u32::from_be_bytes),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => return utf32(u32::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => UTF_16BE,
        [0xff, 0xfe, ..] | [_, 0, ..] => UTF_16LE,
        _ => UTF_8,
    };
    encoding.decode_without_bom_handling_and_without_replacement(bytes).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_gives_the_passphrase_that_has_encrypted_its_backups() {
        let files: [(&[u8], &[u8]); 11] = [
            (b"\xef\xbb\xbf a b \r\n\x1a", b"a b"),
            (b"a\rb\r", b"a\nb"),
            (b"a\rb\r\nc", b"a\rb\nc"),
            (b"\xff\xfea\0b\0\n\0", b"ab"),
            (b"a\0b\0", b"ab"),
            (b"\0a\0b", b"ab"),
            (b"a\0\0\0b\0\0\0", b"ab"),
            (b"\0\0\xfe\xff\0\0\0a", b"a"),
            // Random keys.
            (b"\0\xe9\x4e\x2d", "\u{e9}\u{4e2d}".as_bytes()),
            (b"\0\xe9\xd8\x01\n", b"\0\xe9\xd8\x01"),
            (b" \xe9 \r\n", b" \xe9 "),
        ];
        for (file, passphrase) in files {
            assert_eq!(as_shown(file), passphrase, "{file:?}");
        }
    }
}
