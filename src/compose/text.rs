//! Text as editors save it and as it is pasted from web pages: line ends and look-alike characters.
//!
//! Compose files and files of variables or labels all go through [`decode`]. Secrets and configs stay bytes.

use swarm_model::text::{self, NotText};

/// The file's text, with lines that end in `\n`.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let text = text::decode(bytes)?.replace("\r\n", "\n");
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
