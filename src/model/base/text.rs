//! Turns the bytes of a user's file into text. Files are UTF-8, or UTF-16 with a byte order mark.
//!
//! The store's rules about a secret's content do not use this. They accept only UTF-8, and managers of all releases must
//! agree on them.

use std::borrow::Cow;

/// Why the bytes of a file are not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {fault}; save the file as UTF-8")]
pub struct NotText {
    /// From 1.
    pub line: usize,
    pub fault: Fault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error("not valid UTF-8 or UTF-16, probably Latin-1 or Windows-1252")]
    Malformed,
    #[error("has a NUL character, so it is binary, UTF-32, or UTF-16 without a byte order mark")]
    Nul,
}

/// The text without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, is_malformed) = decode_replacing(bytes);
    let (character, fault) = match text.contains('\0') {
        true => ('\0', Fault::Nul),
        false if is_malformed => (char::REPLACEMENT_CHARACTER, Fault::Malformed),
        false => return Ok(text),
    };
    let line_ends = text.chars().take_while(|found| *found != character).filter(|found| *found == '\n');
    Err(NotText { line: line_ends.count() + 1, fault })
}

/// As [`decode`], for formats such as PEM, where a comment in another encoding does no harm.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    decode_replacing(bytes).0
}

/// Also returns whether a malformed sequence was replaced.
fn decode_replacing(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (text, is_malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "zo\u{eb} \u{1f600}\r\n\u{fffd}";

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding_and_is_no_part_of_the_text() {
        let marked = format!("\u{feff}{TEXT}");
        let files = [TEXT.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into()];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Ok(TEXT), "{file:?}");
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        let utf32 = "\u{feff}a".chars().flat_map(|character| u32::from(character).to_le_bytes()).collect();
        let files = [
            (b"a\r\ncaf\xe9\n".to_vec(), 2, Fault::Malformed),
            (b"\xff\xfea\0\n\0b".to_vec(), 2, Fault::Malformed),
            (b"a\nb\nc\0".to_vec(), 3, Fault::Nul),
            (utf16("caf\u{e9}", u16::to_le_bytes), 1, Fault::Nul),
            (utf32, 1, Fault::Nul),
        ];
        for (file, line, fault) in files {
            assert_eq!(decode(&file), Err(NotText { line, fault }), "{file:?}");
        }
    }
}
