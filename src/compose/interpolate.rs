//! Variables in compose files: `$VAR`, `${VAR}`, `${VAR:-default}`, `${VAR-default}`, `${VAR:?error}`, `${VAR?error}`,
//! `${VAR:+other}`, `${VAR+other}`, nested, `$$` for a dollar sign (Compose specification, "Interpolation").
//!
//! Called by `compose::load` on every value (never on keys) of a file after parsing. Reads only the map it is given.

use super::Dialect;
use super::parse::brief;
use super::report::Report;
use super::value::{Node, Value};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::warning::WarningCode;

/// Deepest nesting of `${A:-${B:-…}}`.
const NESTING_MAX: usize = 32;
/// Most bytes of one value after expansion; the kernel takes no longer argument or variable (MAX_ARG_STRLEN).
const VALUE_BYTES_MAX: usize = 128 * 1024;

/// Most unset variables of one value that are warned about.
const UNSET_MAX: usize = 100;

const STRAY_DOLLAR: &str = "has a $ that does not start a variable; write $$ for a dollar sign";

pub(crate) type Environment = BTreeMap<String, String>;

/// Expands all values below `node`. `path` is the node's own.
pub(crate) fn expand_tree(node: &mut Node, path: &str, env: &Environment, report: &mut Report) {
    match &mut node.value {
        Value::Text { text, expanded } => {
            if !text.contains('$') || report.budget.is_exceeded() {
                return;
            }
            let mut unset = Vec::new();
            let mut expander = Expander {
                env: &[env],
                unset: &mut unset,
                dialect: report.dialect,
                keeps_others: report.is_compose(),
                inserted: 0,
                used: BTreeSet::new(),
            };
            let mut result = expander.text(text, 0);
            if !report.is_compose()
                && result.as_ref().is_err_and(|error| error.ends_with(STRAY_DOLLAR))
                && let Some((lenient, dropped)) = expander.like_docker(text)
            {
                if dropped {
                    let message =
                        "a $ that does not start a variable is dropped, as by docker stack; write $$ to keep it";
                    report.warn(WarningCode::OtherMeaning, node.pos, path, message);
                }
                result = Ok(lenient);
            }
            if report.spend(expander.inserted, node.pos, path).is_none() {
                return;
            }
            expander.used.iter().for_each(|name| report.inputs.variable(name, env));
            match result {
                Ok(new) => {
                    *expanded = *expanded || new != *text;
                    *text = new;
                }
                Err(message) => report.error(node.pos, path, message),
            }
            for name in unset {
                if !report.is_compose() || report.unset.insert(name.clone()) {
                    report.warn(
                        WarningCode::VariableUnset,
                        node.pos,
                        path,
                        format!("the variable {name} is not set; an empty string is used"),
                    );
                }
            }
        }
        Value::List(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                expand_tree(item, &format!("{path}[{index}]"), env, report);
            }
        }
        Value::Map(map) => {
            for entry in &mut map.0 {
                expand_tree(&mut entry.node, &join(path, &entry.key), env, report);
            }
        }
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => {}
    }
}

/// The path of member `key`.
pub(crate) fn join(path: &str, key: &str) -> String {
    let key = brief(key);
    if path.is_empty() { key } else { format!("{path}.{key}") }
}

/// Expands one text. Names without a value and without a default go to `unset`.
pub(crate) fn expand(text: &str, env: &Environment, unset: &mut Vec<String>) -> Result<String, String> {
    Expander { env: &[env], unset, dialect: Dialect::Stack, keeps_others: false, inserted: 0, used: BTreeSet::new() }
        .text(text, 0)
}

/// The same for a file of variables, where a `$` that begins none is a character like others, as in a password.
/// The first of `env` that has a variable gives its value, and the names that are looked up go to `used`. Errors
/// do not quote the text, which may be a secret.
pub(crate) fn expand_value(
    text: &str,
    env: &[&Environment],
    dialect: Dialect,
    unset: &mut Vec<String>,
    used: &mut BTreeSet<String>,
) -> Result<String, String> {
    let mut expander = Expander { env, unset, dialect, keeps_others: true, inserted: 0, used: BTreeSet::new() };
    let result = expander.text(text, 0);
    used.append(&mut expander.used);
    result.map_err(|why| if why.ends_with(STRAY_DOLLAR) { format!("the value {STRAY_DOLLAR}") } else { why })
}

struct Expander<'a> {
    env: &'a [&'a Environment],
    dialect: Dialect,
    unset: &'a mut Vec<String>,
    /// A `$` before anything but a name stays.
    keeps_others: bool,
    /// Bytes of the values of variables that were copied.
    inserted: usize,
    /// The names that were looked up.
    used: BTreeSet<String>,
}

/// Length in bytes of the variable name that `text` begins with.
fn name_len(text: &str) -> usize {
    let first = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    if !first {
        return 0;
    }
    text.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count()
}

/// Where the `}` is that closes the brace `text` is the inside of.
fn closing(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let (mut depth, mut at) = (0usize, 0);
    while at < bytes.len() {
        match bytes[at] {
            b'$' if bytes.get(at + 1) == Some(&b'{') => {
                depth += 1;
                at += 1;
            }
            b'$' if bytes.get(at + 1) == Some(&b'$') => at += 1,
            b'}' if depth == 0 => return Some(at),
            b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    None
}

/// [`closing`] as Compose finds it: on the same line, counting every brace except one that follows a `{`. If the braces do
/// not balance, the last one closes.
fn closing_like_compose(text: &str) -> Option<usize> {
    let (mut depth, mut last, mut is_skipped) = (0usize, None, true);
    for (at, byte) in text.bytes().enumerate().take_while(|(_, byte)| *byte != b'\n') {
        if byte == b'}' {
            last = Some(at);
        }
        match byte {
            _ if std::mem::take(&mut is_skipped) => {}
            b'}' if depth == 0 => break,
            b'}' => depth -= 1,
            b'{' => (depth, is_skipped) = (depth + 1, true),
            _ => {}
        }
    }
    last
}

impl<'a> Expander<'a> {
    fn get(&mut self, name: &str) -> Option<&'a String> {
        self.used.insert(name.to_owned());
        self.env.iter().find_map(|env| env.get(name))
    }

    fn text(&mut self, text: &str, depth: usize) -> Result<String, String> {
        if depth > NESTING_MAX {
            return Err(format!("variables are nested deeper than {NESTING_MAX} levels"));
        }
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(at) = rest.find('$') {
            out.push_str(&rest[..at]);
            rest = &rest[at + 1..];
            if let Some(after) = rest.strip_prefix('$') {
                out.push('$');
                rest = after;
            } else if let Some(inside) = rest.strip_prefix('{') {
                let end = if self.dialect == Dialect::Compose { closing_like_compose(inside) } else { closing(inside) };
                let end = end.ok_or_else(|| bad(text))?;
                out.push_str(&self.braced(&inside[..end], text, depth)?);
                rest = &inside[end + 1..];
            } else {
                let len = name_len(rest);
                match len {
                    0 if self.keeps_others => out.push('$'),
                    0 => return Err(bad(text)),
                    _ => out.push_str(&self.plain(&rest[..len])),
                }
                rest = &rest[len..];
            }
            if out.len() > VALUE_BYTES_MAX {
                return Err(format!("the value is longer than {VALUE_BYTES_MAX} bytes after interpolation"));
            }
        }
        out.push_str(rest);
        Ok(out)
    }

    /// Reads a text that the specification rejects as `docker stack` does, if that accepts it: a default is literal and
    /// ends at the first `}`, and a stray `$` is dropped provided that a variable follows. Also whether one was dropped.
    fn like_docker(&mut self, text: &str) -> Option<(String, bool)> {
        self.unset.clear();
        let (mut out, mut rest, mut dropped, mut is_pardoned) = (String::new(), text, false, true);
        while let Some((before, after)) = rest.split_once('$') {
            out.push_str(before);
            rest = after;
            let len = name_len(after);
            if let Some(after) = after.strip_prefix('$') {
                out.push('$');
                rest = after;
            } else if let Some(inside) = after.strip_prefix('{') {
                let (inside, after) = inside.split_once('}')?;
                out.push_str(&self.braced(&inside.replace('$', "$$"), text, 0).ok()?);
                (rest, is_pardoned) = (after, true);
            } else if len > 0 {
                out.push_str(&self.plain(&after[..len]));
                (rest, is_pardoned) = (&after[len..], true);
            } else {
                (dropped, is_pardoned) = (true, false);
            }
            if out.len() > VALUE_BYTES_MAX {
                return None;
            }
        }
        is_pardoned.then(|| (out + rest, dropped))
    }

    fn plain(&mut self, name: &str) -> String {
        let value = self.get(name).cloned().unwrap_or_else(|| {
            if self.unset.len() < UNSET_MAX {
                self.unset.push(name.to_owned());
            }
            String::new()
        });
        self.inserted += value.len();
        value
    }

    fn braced(&mut self, inside: &str, whole: &str, depth: usize) -> Result<String, String> {
        let len = name_len(inside);
        let (name, rest) = inside.split_at(len);
        if len == 0 {
            return Err(bad(whole));
        }
        if rest.is_empty() {
            return Ok(self.plain(name));
        }
        let (filled_only, rest) = rest.strip_prefix(':').map_or((false, rest), |rest| (true, rest));
        let value = self.get(name).filter(|value| !filled_only || !value.is_empty());
        let mut chars = rest.chars();
        let operator = chars.next();
        let argument = chars.as_str();
        match (operator, value) {
            (Some('-' | '?'), Some(_)) => Ok(self.plain(name)),
            (Some('-'), None) | (Some('+'), Some(_)) => self.text(argument, depth + 1),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) => {
                let words = self.text(argument, depth + 1)?;
                let words = if words.is_empty() { "set it, or give a default with ${NAME:-default}" } else { &words };
                Err(format!("the required variable {name} is missing a value: {}", brief(words)))
            }
            (Some(_) | None, _) => Err(bad(whole)),
        }
    }
}

fn bad(text: &str) -> String {
    format!("\"{}\" {STRAY_DOLLAR}", brief(text))
}
