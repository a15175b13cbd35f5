//! Lines inside brackets or quotes that begin with a tab, at the depth of their key, or left of it:
//!
//! ```yaml
//! command: [
//! "a"
//! ]
//! ```
//!
//! YAML asks for them further right, and so does our parser; that of Docker takes them, and known stacks have them.
//! Blanks at the start of such a line mean nothing, so it is moved before the text is read. Only where the parser says
//! so: inside a block of text, brackets and quotes are text.

use super::lookahead::{TooDense, first_error};
use saphyr_parser::ScanError;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Bytes parsed in search of them at most; the file is parsed once for each.
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// Columns that a line is moved by: right of every key that people write.
const COLUMNS: usize = 64;

/// The text with such lines moved, and by how many columns each was, by its number. A text that is wrong all the same
/// stays as it is: a bracket that is never closed is best told of where the parser first stumbled.
pub(super) fn moved(text: &str) -> Result<(Cow<'_, str>, BTreeMap<usize, usize>), TooDense> {
    let (mut out, mut shifts) = (Cow::Borrowed(text), BTreeMap::new());
    let (mut parsed, mut base) = (0, Cow::Borrowed(text));
    while parsed + out.len() <= BYTES_MAX {
        parsed += out.len();
        let Some(error) = first_error(&out)? else { return Ok((out, shifts)) };
        if let Some(lines) = too_far_left(&out, &error).filter(|lines| !shifts.contains_key(lines.start())) {
            shifts.extend(lines.map(|line| (line, COLUMNS)));
        } else {
            let shift = shifts.get(&error.marker().line()).copied().unwrap_or_default();
            let Some(strict) = respelled(&base, &error, shift) else { break };
            base = Cow::Owned(strict);
        }
        if shifts.len() * COLUMNS > BYTES_MAX {
            break;
        }
        let blanks = |number| " ".repeat(shifts.get(&number).copied().unwrap_or_default());
        out = base.split_inclusive('\n').zip(1..).map(|(line, number)| blanks(number) + line).collect();
    }
    Ok((Cow::Borrowed(text), BTreeMap::new()))
}

/// Docker's parser also takes a bare dash in brackets, `[cat, -]`, and a comment that touches a quote or bracket. The
/// text with the one that `error` is about in standard YAML; its line was moved by `shift` columns.
fn respelled(text: &str, error: &ScanError, shift: usize) -> Option<String> {
    let (old, new) = match error.info() {
        info if info.starts_with("plain scalar cannot start with '-'") => ('-', "'-'"),
        info if info.starts_with("comments must be separated") => ('#', " #"),
        _ => return None,
    };
    let start: usize = text.split_inclusive('\n').take(error.marker().line().checked_sub(1)?).map(str::len).sum();
    let (before, after) =
        text.split_at(start + text[start..].char_indices().nth(error.marker().col().checked_sub(shift)?)?.0);
    Some(format!("{before}{new}{}", after.strip_prefix(old)?))
}

/// The numbers of the lines that `error` wants further right; `None` for any other error.
fn too_far_left(text: &str, error: &ScanError) -> Option<RangeInclusive<usize>> {
    let line = error.marker().line();
    match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => Some(line..=line),
        "tab cannot be used as indentation" => Some(line..=line),
        // Only inside brackets, that is if the text before the line is incomplete: elsewhere indentation has a meaning.
        "tabs disallowed within this context (block indentation)" => {
            let start: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
            first_error(&text[..start]).ok()?.map(|_| line..=line)
        }
        // Told of at the opening quote.
        "invalid indentation in quoted scalar" => {
            let rest = text.split_inclusive('\n').skip(line.checked_sub(1)?).flat_map(str::chars);
            let breaks = breaks_in_quotes(rest.skip(error.marker().col())).filter(|breaks| *breaks > 0)?;
            Some(line + 1..=line + breaks)
        }
        _ => None,
    }
}

/// Line breaks between the quote that `chars` begin with and the one that closes it.
fn breaks_in_quotes(chars: impl Iterator<Item = char>) -> Option<usize> {
    let mut chars = chars.peekable();
    let quote = chars.next()?;
    let mut breaks = 0;
    loop {
        match chars.next()? {
            '\n' => breaks += 1,
            '\\' if quote == '"' => breaks += usize::from(chars.next()? == '\n'),
            '\'' if quote == '\'' && chars.next_if_eq(&'\'').is_some() => {}
            c if c == quote => return Some(breaks),
            _ => {}
        }
    }
}
