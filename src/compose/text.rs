//! Text as editors save it and as it is pasted from web pages: encodings, line ends and look-alike characters.
//!
//! Compose files and files of variables or labels all go through [`decode`]. Secrets and configs stay bytes.

/// Why the bytes of a file are not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}; save the file as UTF-8")]
pub struct NotText {
    /// From 1.
    pub line: usize,
    cause: &'static str,
}

/// Decodes UTF-8, UTF-16 or UTF-32, with or without a byte order mark. Lines of the result end in `\n`.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    // Without a mark, the zeros of the first character tell, as in YAML: these formats begin with ASCII.
    let (text, fault) = match bytes {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => utf32(bytes, u32::from_be_bytes),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(bytes, u16::from_be_bytes),
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(bytes, u16::from_le_bytes),
        _ => {
            let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            let cause = "not valid UTF-8, probably Latin-1 or Windows-1252";
            (valid.to_owned(), (valid.len() < bytes.len()).then_some(cause))
        }
    };
    let text = if text.trim_end().contains('\n') {
        text.replace("\r\n", "\n")
    } else {
        text.replace("\r\n", "\n").replace('\r', "\n")
    };
    let nul = text.find('\0').map(|at| (at, "has a NUL character, so it is binary or mixes encodings"));
    if let Some((at, cause)) = nul.or(fault.map(|cause| (text.len(), cause))) {
        return Err(NotText { line: text[..at].matches('\n').count() + 1, cause });
    }
    // Concatenated files have a mark at the start of each part, and DOS tools end a file with Ctrl-Z.
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}').replace("\n\u{feff}", "\n"))
}

/// The text up to the first fault, and the fault.
type Decoded = (String, Option<&'static str>);

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Decoded {
    let units = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let is_whole = text.encode_utf16().count() * 2 == bytes.len();
    (text, (!is_whole).then_some("not valid UTF-16"))
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Decoded {
    let text: String = bytes.chunks_exact(4).map_while(|b| char::from_u32(unit([b[0], b[1], b[2], b[3]]))).collect();
    let is_whole = text.chars().count() * 4 == bytes.len();
    (text, (!is_whole).then_some("not valid UTF-32"))
}

/// The first character of `line` that passes for a space, for nothing or for an opening quote but is ordinary text to a
/// parser: its byte offset, and a message.
pub fn lookalike(line: &str) -> Option<(usize, String)> {
    line.char_indices().find_map(|(at, c)| {
        let opens = || line[..at].trim_end_matches(' ').chars().next_back().is_none_or(|c| ":-=[{,".contains(c));
        let (name, remedy) = match c {
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "replace it with an ordinary space"),
            '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => {
                ("a Unicode space", "replace it with an ordinary space")
            }
            '\u{200b}' | '\u{2060}' | '\u{feff}' => ("a zero-width space", "delete it"),
            '\u{ad}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' => ("an invisible character", "delete it"),
            '\u{2018}'..='\u{201f}' if opens() => ("a curly quote", "use straight quotes"),
            _ => return None,
        };
        Some((at, format!("{name} (U+{:04X}) is read as ordinary text; {remedy}", u32::from(c))))
    })
}
