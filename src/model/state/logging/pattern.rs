//! The regular expression of `logs --grep`.

use regex::bytes::{Regex, RegexBuilder};

const TEXT_BYTES_MAX: usize = 1024;
/// Matching takes time in proportion to the line's length and this size.
const COMPILED_BYTES_MAX: usize = 64 << 10;

/// Selects log lines. Classes such as `\w`, and `(?i)`, know only ASCII.
#[derive(Clone, Debug, Default)]
pub struct Pattern(Option<Regex>);

impl Pattern {
    /// The empty text selects every line.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("grep: the pattern is longer than {TEXT_BYTES_MAX} bytes"));
        }
        let build = || RegexBuilder::new(text).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
        (!text.is_empty()).then(build).transpose().map(Self).map_err(|error| {
            let reason = error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
            format!(
                "grep: invalid regular expression: {reason}; put a backslash before a character to match it literally"
            )
        })
    }

    pub fn matches(&self, line: &[u8]) -> bool {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        self.0.as_ref().is_none_or(|regex| regex.is_match(line.strip_suffix(b"\r").unwrap_or(line)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_within_the_line_and_a_bad_one_says_why() {
        for (pattern, expected) in [("", true), ("(?i)ERROR \\d+", true), ("größe$", true), ("^500", false)] {
            let line = [b"\xff error 500: ", "größe\r\n".as_bytes()].concat();
            assert_eq!(Pattern::parse(pattern).map(|it| it.matches(&line)), Ok(expected), "{pattern}");
        }
        for (pattern, reason) in [("a(", "unclosed group"), ("(a{999}){999}", "size limit")] {
            assert!(Pattern::parse(pattern).is_err_and(|error| error.contains(reason)), "{pattern}");
        }
    }
}
