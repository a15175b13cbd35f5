//! Escapes control characters in output, so that text from one user cannot drive another's terminal or forge lines.
//!
//! Applied in the shared output paths: tables, progress lines, standard output on a terminal, standard error (the
//! `eprintln!` below) and the daemon's log. Container output (`logs`, `attach`, `exec`) passes unchanged. The escapes
//! are JSON's, so escaping a JSON document leaves its value as it is.

use serde_json::Value;
use std::borrow::Cow;
use std::io::{self, Write};

/// Shadows the standard macro in this crate. It escapes, and it does not panic when standard error is closed or full.
macro_rules! eprintln {
    () => { eprintln!("") };
    ($($arg:tt)*) => { $crate::output::escape::write_error_line(&format!($($arg)*)) };
}

pub fn write_error_line(message: &str) {
    let _ = writeln!(io::stderr().lock(), "{}", text(message));
}

/// C0, DEL and C1, Unicode's line separators, and the characters that reorder the text around them.
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes every unsafe character but those in `kept`.
pub fn except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let escaped = |c: char| is_unsafe(c) && !kept.contains(&c);
    if !text.contains(escaped) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c {
            c if !escaped(c) => out.push(c),
            '\n' | '\r' | '\t' => out.extend(c.escape_default()),
            c => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    Cow::Owned(out)
}

/// For text that must stay on one line.
pub fn line(text: &str) -> Cow<'_, str> {
    except(text, &[])
}

/// For text whose line breaks and tabs are layout.
pub fn text(text: &str) -> Cow<'_, str> {
    except(text, &['\n', '\t'])
}

/// Applies [`line()`] to every string in `value`.
pub fn strings(value: &Value) -> Value {
    match value {
        Value::String(text) => line(text).into(),
        Value::Array(items) => items.iter().map(strings).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (line(key), strings(value))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::table::{Output, Table};
    use serde_json::json;

    const HOSTILE: &str = "é\x1b[2J\r\nFAKE\t\u{9b}\u{202e}\x7f";
    const ESCAPED: &str = r"é\u001b[2J\r\nFAKE\t\u009b\u202e\u007f";

    #[test]
    fn a_table_cell_stays_in_its_row_and_column_and_json_stays_exact() {
        let table =
            Table { headers: &[("ID", "ID"), ("Error", "ERROR")], template: "{{.ID}}\t{{.Error}}", ..Table::OURS };
        let rows = [json!({ "ID": "a", "Error": HOSTILE })];
        let render = |format| table.render(&rows, &Output { quiet: false, format }).unwrap();
        assert_eq!(render(None), format!("ID        ERROR\na         {ESCAPED}\n"));
        assert_eq!(render(Some("table {{.Error}}")), format!("ERROR\n{ESCAPED}\n"));
        assert_eq!(serde_json::from_str::<Value>(&text(&render(Some("json")))).unwrap(), rows[0]);
    }
}
