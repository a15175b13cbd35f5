//! The one reader of passphrases, passwords and tokens. It returns what an editor shows, whatever byte order mark and
//! line ends the editor has saved.

use crate::error::{CliError, Result};
use std::fmt::Display;

/// The text without its final line ends. Spaces stay, because another system's password may end with one. `source` names
/// the file or the variable in an error, which repeats nothing of the content.
pub fn password(bytes: &[u8], source: impl Display) -> Result<String> {
    let text = compose::decode(bytes).map_err(|error| CliError::usage(format!("{source}: {error}")))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// As [`password`], without any white space at its ends.
pub fn token(bytes: &[u8], source: impl Display) -> Result<String> {
    Ok(password(bytes, source)?.trim().to_owned())
}

/// The [`token`] in an environment variable, unless that is unset or empty.
pub fn variable(name: &str) -> Result<Option<String>> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    match value.map(|value| token(value.as_encoded_bytes(), name)).transpose()? {
        // A request without its token may have full access.
        Some(text) if text.is_empty() => {
            Err(CliError::hinted(format!("{name} has only white space"), "set its value, or unset it"))
        }
        text => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_of_saving_gives_the_text_that_the_editor_shows() {
        for text in ["pass wörd", "pass wörd\r", "pass wörd \r\n\r\n"] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for saved in [text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(token(&saved, "file").unwrap(), "pass wörd", "{saved:?}");
            }
        }
        assert_eq!(password(b" a \r\n", "file").unwrap(), " a ");
        assert!(token(b"w\xf6rd", "key.txt").unwrap_err().to_string().starts_with("key.txt: line 1: not valid UTF-8"));
    }
}
