//! Bounds how far the YAML scanner reads ahead.
//!
//! A `[...]` or `{...}` may turn out to be a key, so the scanner buffers all its tokens, at about 100 bytes each, before
//! it reports the first. Limits on events come too late for that, so this one is applied to the scanner's input.

use super::parse::NODES_MAX;
use saphyr_parser::{Parser, ScanError};
use std::cell::Cell;

/// Weight of the input between two events, in half tokens: enough for a JSON file with the most values allowed.
const WEIGHT_MAX: usize = 500_000;

/// A value is at most two events; the rest is room for the marks of the document and for open collections.
const EVENTS_MAX: usize = 2 * NODES_MAX + 1_000;

/// The scanner would buffer too much.
pub(super) struct TooDense;

/// Half tokens that a character can give rise to.
fn weight(c: char) -> usize {
    match c {
        '"' | '\'' => 1,
        '[' | ']' | '{' | '}' | '&' | '*' | '!' | '?' | '#' => 2,
        ',' => 4,
        ':' => 6,
        _ => 0,
    }
}

/// The first syntax error of `text`, as far as the reader would go before it has too many values.
pub(super) fn first_error(text: &str) -> Result<Option<ScanError>, TooDense> {
    let ahead = Cell::new(0);
    let input = text.chars().take_while(|c| {
        ahead.set(ahead.get() + weight(*c));
        ahead.get() <= WEIGHT_MAX
    });
    for event in Parser::new_from_iter(input).take(EVENTS_MAX) {
        if ahead.replace(0) > WEIGHT_MAX {
            return Err(TooDense);
        }
        if let Err(error) = event {
            return Ok(Some(error));
        }
    }
    Ok(None)
}
