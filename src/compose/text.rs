//! Text as editors save it and as it is pasted from web pages: line ends and look-alike characters.
//!
//! Compose files and files of variables or labels all go through [`decode`]. Secrets and configs stay bytes.

use swarm_model::text::{self, Fault, NotText};

/// The file's text, with lines that end in `\n`.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let text = text::decode(bytes)?.replace("\r\n", "\n");
    // What `echo A=1 >> .env` appends to a UTF-16 file decodes as one last line without any ASCII, which would pass for a name.
    let is_utf16 = bytes.contains(&0);
    let last_line = text.rsplit('\n').next().unwrap_or_default().trim_start_matches('\u{feff}');
    if is_utf16 && !last_line.is_empty() && !last_line.contains(|character: char| character.is_ascii()) {
        return Err(NotText { line: text.lines().count(), fault: Fault::Malformed });
    }
    // Beside line feeds, a lone carriage return is part of a value.
    let text = if text.trim_end().contains('\n') { text } else { text.replace('\r', "\n") };
    // Concatenated files have a mark at the start of each part, and `copy` on Windows ends them with Ctrl-Z.
    Ok(text.trim_end_matches('\u{1a}').replace("\n\u{feff}", "\n"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_utf8_line_that_was_appended_to_a_utf16_file_is_refused() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        for appended in ["TAG=2\n", "TAG=1.2\n", "TAG=22\n", "A=1\nB=2\n", "TAG=22"] {
            let file = [utf16("\u{feff}TAG=1\r\n"), appended.into()].concat();
            assert_eq!(decode(&file), Err(NotText { line: 2, fault: Fault::Malformed }), "{appended:?}");
        }
        assert_eq!(decode(&utf16("\u{feff}A=\u{65e5}")).as_deref(), Ok("A=\u{65e5}"));
    }
}
