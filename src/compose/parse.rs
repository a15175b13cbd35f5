//! YAML text to a tree with places: anchors, aliases and merge keys (`<<`) resolved, scalars typed, `!reset` and
//! `!override` noted on the value they stand before.
//!
//! Called by `compose::load`. Never follows a text beyond the bounds below, so that aliases cannot
//! blow it up and depth cannot exhaust the stack.

use super::budget::{VALUE_BYTES, cost};
use super::indent;
use super::report::{Lookalike, NOTES_MAX, Report, closest};
use super::text::lookalike;
use super::value::{Entry, Map, Mark, Node, Pos, Value};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use saphyr_parser::{Event, Parser, ScalarStyle, Tag};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::warning::WarningCode;

/// Most bytes of one compose file; larger ones are a mistake.
pub(crate) const FILE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Most nodes of one file after aliases are resolved (a real stack has a few thousand).
pub(super) const NODES_MAX: usize = 50_000;
/// Deepest nesting; the specification needs about ten.
const DEPTH_MAX: usize = 64;

/// Most YAML documents of one file.
const DOCUMENTS_MAX: usize = 16;

/// A collection that is still open.
struct Frame {
    pos: Pos,
    anchor: usize,
    mark: Mark,
    kind: FrameKind,
}

enum FrameKind {
    List(Vec<Node>),
    Map { entries: Vec<Entry>, seen: BTreeSet<String>, merges: Vec<Node>, key: Option<Key> },
}

enum Key {
    Name(String, Pos),
    Merge,
    /// Was refused; its value is dropped.
    Refused,
}

struct Builder<'r> {
    report: &'r mut Report,
    file: usize,
    /// Columns that a line is further right than in the file.
    moved: BTreeMap<usize, usize>,
    stack: Vec<Frame>,
    anchors: BTreeMap<usize, (Node, usize)>,
    nodes: usize,
    root: Option<Node>,
}

/// Parses file number `file`. `None`: the errors are in `report`.
pub(crate) fn parse(text: &str, file: usize, report: &mut Report) -> Option<Node> {
    let top = Pos { file, line: 0, column: 0 };
    let errors_before = report.errors();
    if text.len() > FILE_BYTES_MAX {
        report.error(top, "", format!("the file has {} bytes; the limit is {FILE_BYTES_MAX}", text.len()));
        return None;
    }
    // Editors put a byte order mark there; it is no part of the first key.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    report.lookalikes.extend(lookalikes(text, file).take(NOTES_MAX));
    let Ok((text, moved)) = indent::moved(text) else {
        let message = "one value or [...] or {...} has more than 250000 tokens; use block style, or move it to a file";
        report.error(top, "", message);
        return None;
    };
    let (stack, anchors) = (Vec::new(), BTreeMap::new());
    let mut builder = Builder { report, file, moved, stack, anchors, nodes: 0, root: None };
    let mut parser = Parser::new_from_str(&text);
    let mut documents = 0;
    // Every event is at least one node, a document mark or an end: bounded by the text and NODES_MAX.
    while let Some(event) = parser.next_event() {
        let (event, span) = match event {
            Ok(event) => event,
            Err(error) => {
                let pos = builder.pos(error.marker());
                let is_alias = error.info().contains("unknown anchor");
                let hint = if is_alias { "; if this is text such as *.shop.example, put it in quotes" } else { "" };
                builder.report.error(pos, "", format!("not valid YAML: {}{hint}", error.info()));
                return None;
            }
        };
        let pos = builder.pos(&span.start);
        if matches!(&event, Event::Scalar(_, style, ..) if *style != ScalarStyle::Plain) {
            let end = builder.pos(&span.end).max(pos);
            builder.report.lookalikes.range_mut(pos..end).for_each(|(_, found)| found.is_quoted = true);
        }
        match event {
            Event::DocumentStart(_) => {
                documents += 1;
                if documents > 1 && builder.report.is_compose() {
                    builder.report.error(
                        pos,
                        "",
                        format!("a file may have at most {DOCUMENTS_MAX} YAML documents, none of them empty"),
                    );
                    break;
                } else if documents > 1 {
                    builder.report.warn(
                        WarningCode::SettingIgnored,
                        pos,
                        "",
                        "only the first YAML document of a file is read; put the rest into a file of its own",
                    );
                    break;
                }
            }
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => {}
            event => builder.event(event, pos).ok()?,
        }
    }
    if builder.report.errors() > errors_before {
        return None;
    }
    if builder.root.is_none() {
        report.error(top, "", "the file is empty; it must have services");
        return None;
    }
    builder.root
}

/// The first look-alike character of each line, outside comments.
fn lookalikes(text: &str, file: usize) -> impl Iterator<Item = (Pos, Lookalike)> {
    let lines = text.lines().zip(1..).filter(|(text, _)| !text.is_ascii() && !text.trim_ascii_start().starts_with('#'));
    lines.filter_map(move |(text, line)| {
        let (at, message) = lookalike(text.split(" #").next()?)?;
        let (before, after) = text.split_at(at);
        let ends_key = before.ends_with(':') && !before.contains(": ") && !before.contains('=');
        let is_in_key = !before.contains([':', '=']) && after.contains(": ") && !before.trim_start().contains(' ');
        // An argument or a line of prose may well begin with a curly quote; a name may not.
        let is_prose = after.starts_with(|c| ('\u{2018}'..='\u{201f}').contains(&c)) && !after.contains(['=', ':']);
        let is_syntax = (before.trim_matches([' ', '-']).is_empty() && !is_prose) || ends_key || is_in_key;
        Some((
            Pos { file, line, column: before.chars().count() + 1 },
            Lookalike { message, is_quoted: false, is_syntax },
        ))
    })
}

/// Reading stopped; the report says why.
struct Stopped;

impl Builder<'_> {
    fn pos(&self, mark: &saphyr_parser::Marker) -> Pos {
        let moved = self.moved.get(&mark.line()).copied().unwrap_or_default();
        Pos { file: self.file, line: mark.line(), column: mark.col().saturating_sub(moved) + 1 }
    }

    fn stop(&mut self, pos: Pos, message: impl Into<String>) -> Stopped {
        self.report.error(pos, "", message);
        Stopped
    }

    fn event(&mut self, event: Event<'_>, pos: Pos) -> Result<(), Stopped> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let plain = style == ScalarStyle::Plain;
                if plain && text == "<<" && self.at_key() {
                    self.set_key(Key::Merge);
                    return Ok(());
                }
                let mark = mark(tag.as_deref());
                let value = match mark {
                    Mark::Reset => Value::Null,
                    Mark::Override if plain => resolve(&text),
                    Mark::Override => Value::Text { text: text.into_owned(), expanded: false },
                    Mark::Plain => self.scalar(&text, plain, tag.as_deref(), pos)?,
                };
                self.finish(Node::new(pos, value).marked(mark), anchor)
            }
            Event::Alias(id) => {
                let Some((size, bytes)) = self.anchors.get(&id).map(|(node, size)| (*size, cost(node))) else {
                    return Err(self.stop(pos, "the alias refers to an anchor that contains it"));
                };
                self.count(size, bytes, pos)?;
                self.place(self.anchors[&id].0.clone())
            }
            Event::SequenceStart(anchor, tag) => {
                let mark = self.check_tag(tag.as_deref(), pos)?;
                self.open(Frame { pos, anchor, mark, kind: FrameKind::List(Vec::new()) })
            }
            Event::MappingStart(anchor, tag) => {
                let mark = self.check_tag(tag.as_deref(), pos)?;
                let kind = FrameKind::Map { entries: Vec::new(), seen: BTreeSet::new(), merges: Vec::new(), key: None };
                self.open(Frame { pos, anchor, mark, kind })
            }
            Event::SequenceEnd | Event::MappingEnd => self.close(pos),
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentStart(_) | Event::DocumentEnd => {
                Ok(())
            }
        }
    }

    fn count(&mut self, nodes: usize, bytes: usize, pos: Pos) -> Result<(), Stopped> {
        self.nodes = self.nodes.saturating_add(nodes);
        if self.nodes > NODES_MAX {
            return Err(
                self.stop(pos, format!("the file has more than {NODES_MAX} values once its aliases are resolved"))
            );
        }
        self.report.spend(bytes, pos, "").ok_or(Stopped)
    }

    fn open(&mut self, frame: Frame) -> Result<(), Stopped> {
        if self.stack.len() >= DEPTH_MAX {
            return Err(self.stop(frame.pos, format!("nested deeper than {DEPTH_MAX} levels")));
        }
        if self.at_key() {
            self.report.error(frame.pos, "", "a key must be a string");
            self.set_key(Key::Refused);
            // Its content is read as a value nobody takes: a second, detached value would confuse the pairing.
            return Err(Stopped);
        }
        self.stack.push(frame);
        Ok(())
    }

    fn close(&mut self, pos: Pos) -> Result<(), Stopped> {
        let Some(frame) = self.stack.pop() else {
            return Err(self.stop(pos, "not valid YAML: unexpected end of a list or mapping"));
        };
        let value = match frame.kind {
            FrameKind::List(_) | FrameKind::Map { .. } if frame.mark == Mark::Reset => Value::Null,
            FrameKind::List(items) => Value::List(items),
            FrameKind::Map { entries, merges, .. } => Value::Map(self.merged(entries, merges)?),
        };
        self.finish(Node::new(frame.pos, value).marked(frame.mark), frame.anchor)
    }

    /// Adds what the merge keys bring: written keys win, earlier sources win over later ones (YAML merge key type).
    fn merged(&mut self, entries: Vec<Entry>, merges: Vec<Node>) -> Result<Map, Stopped> {
        let mut map = Map(entries);
        let mut known: BTreeSet<String> = map.0.iter().map(|entry| entry.key.clone()).collect();
        for source in merges {
            let pos = source.pos;
            let sources = match source.value {
                Value::List(items) => items,
                Value::Map(_) | Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Text { .. } => {
                    vec![source]
                }
            };
            for source in sources {
                let Value::Map(source) = source.value else {
                    return Err(self.stop(pos, "<<: takes a mapping or a list of mappings"));
                };
                map.0.extend(source.0.into_iter().filter(|entry| known.insert(entry.key.clone())));
            }
        }
        Ok(map)
    }

    fn at_key(&self) -> bool {
        matches!(self.stack.last(), Some(Frame { kind: FrameKind::Map { key: None, .. }, .. }))
    }

    fn set_key(&mut self, new: Key) {
        if let Some(Frame { kind: FrameKind::Map { key, .. }, .. }) = self.stack.last_mut() {
            *key = Some(new);
        }
    }

    /// A node is complete: remembers it under its anchor and puts it where it belongs.
    fn finish(&mut self, node: Node, anchor: usize) -> Result<(), Stopped> {
        self.count(1, VALUE_BYTES, node.pos)?;
        if anchor != 0 {
            self.report.anchored.insert(node.pos);
            let size = node.size();
            self.count(size, cost(&node), node.pos)?;
            self.anchors.insert(anchor, (node.clone(), size));
        }
        self.place(node)
    }

    fn place(&mut self, node: Node) -> Result<(), Stopped> {
        let keyed = matches!(
            self.stack.last(),
            Some(Frame { kind: FrameKind::Map { key: Some(Key::Name(..) | Key::Refused), .. }, .. })
        );
        if node.mark != Mark::Plain && !keyed {
            return Err(self.stop(
                node.pos,
                "the tags !reset and !override must precede the value of a key, as in ports: !reset []",
            ));
        }
        let Some(frame) = self.stack.last_mut() else {
            self.root.get_or_insert(node);
            return Ok(());
        };
        match &mut frame.kind {
            FrameKind::List(items) => items.push(node),
            FrameKind::Map { entries, seen, merges, key } => match key.take() {
                Some(Key::Name(name, pos)) => entries.push(Entry { key: name, pos, node }),
                Some(Key::Merge) => merges.push(node),
                Some(Key::Refused) => {}
                None => {
                    let Value::Text { text, .. } = node.value else {
                        *key = Some(Key::Refused);
                        let kind = node.kind();
                        self.report.error(node.pos, "", format!("a key must be a string, got {kind}; quote it"));
                        return Ok(());
                    };
                    if seen.insert(text.clone()) {
                        *key = Some(Key::Name(text, node.pos));
                    } else {
                        *key = Some(Key::Refused);
                        self.report.error(node.pos, "", format!("duplicate key \"{}\"", brief(&text)));
                    }
                }
            },
        }
        Ok(())
    }

    fn check_tag(&mut self, tag: Option<&Tag>, pos: Pos) -> Result<Mark, Stopped> {
        let mark = mark(tag);
        if let Some(tag) = tag.filter(|tag| mark == Mark::Plain && !tag.is_yaml_core_schema()) {
            self.ignore_tag(tag, pos)?;
        }
        Ok(mark)
    }

    /// Docker ignores tags that it does not know. The warning leaves the tag out: it may be part of an unquoted password.
    fn ignore_tag(&mut self, tag: &Tag, pos: Pos) -> Result<(), Stopped> {
        if let Some(meant) = closest(&tag.suffix.to_lowercase(), ["reset", "override"].into_iter()) {
            let tag = brief(&tag.to_string());
            return Err(self.stop(pos, format!("the tag {tag} is not supported (did you mean !{meant}?)")));
        }
        self.report.warn(
            WarningCode::LikelyMistake,
            pos,
            "",
            "an unknown YAML tag is ignored; quote the value if the ! is part of it",
        );
        Ok(())
    }

    fn scalar(&mut self, text: &str, plain: bool, tag: Option<&Tag>, pos: Pos) -> Result<Value, Stopped> {
        let text = match tag {
            None if plain && self.report.is_compose() && !self.at_key() => {
                return resolve_like_compose(text)
                    .ok_or_else(|| self.stop(pos, "Compose rewrites an unquoted timestamp; put it in quotes"));
            }
            None if plain => return Ok(resolve(text)),
            Some(tag) if tag.is_yaml_core_schema() => match tag.suffix.as_str() {
                "int" | "float" | "bool" | "null" => return Ok(resolve(text)),
                "binary" => {
                    let bytes = BASE64_STANDARD.decode(text.split_ascii_whitespace().collect::<String>()).ok();
                    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
                    text.ok_or_else(|| self.stop(pos, "a !!binary value must be UTF-8 text in base64"))?
                }
                "str" | "timestamp" => text.to_owned(),
                _ => self.ignore_tag(tag, pos).map(|()| text.to_owned())?,
            },
            Some(tag) if tag.to_string() != "!" => {
                self.ignore_tag(tag, pos)?;
                // Docker would deploy `PASSWORD: !abc` with an empty password.
                if plain && text.is_empty() {
                    return Err(self.stop(pos, "a value that starts with ! is read as a YAML tag; quote it"));
                }
                text.to_owned()
            }
            Some(_) | None => text.to_owned(),
        };
        Ok(Value::Text { text, expanded: false })
    }
}

fn mark(tag: Option<&Tag>) -> Mark {
    match tag {
        Some(tag) if tag.handle == "!" && tag.suffix == "reset" => Mark::Reset,
        Some(tag) if tag.handle == "!" && tag.suffix == "override" => Mark::Override,
        Some(_) | None => Mark::Plain,
    }
}

/// The first characters of a text from a file, for a message.
pub(crate) fn brief(text: &str) -> String {
    const SHOWN_CHARS_MAX: usize = 80;
    let mut shown: String = text.chars().take(SHOWN_CHARS_MAX).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

/// What an unquoted scalar means: YAML 1.2's core schema, with the octal (0440), binary and underscore
/// forms of YAML 1.1 that compose files use for file modes. `yes` and `on` are strings.
fn resolve(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        ".nan" | ".NaN" | ".NAN" => return Value::Float(f64::NAN),
        _ => {}
    }
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if matches!(unsigned, ".inf" | ".Inf" | ".INF") {
        return Value::Float(if text.starts_with('-') { f64::NEG_INFINITY } else { f64::INFINITY });
    }
    if unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        if let Some(value) = integer(&text.replace('_', "")) {
            return Value::Int(value);
        }
        let number = text.replace('_', "");
        let digits = number.strip_prefix(['-', '+']).unwrap_or(&number);
        if digits.bytes().all(|b| b.is_ascii_digit()) {
            // Longer than a number that is counted with, such as an id: to the last digit.
            return Value::Text { text: text.to_owned(), expanded: false };
        }
        let floating = digits.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'+' | b'-'));
        if floating
            && digits.bytes().any(|b| b.is_ascii_digit())
            && let Ok(value) = number.parse::<f64>()
            && value.is_finite()
        {
            return Value::Float(value);
        }
    }
    Value::Text { text: text.to_owned(), expanded: false }
}

/// [`resolve`] with Compose's conversions: digits that are not an integer are a float, and a date is a time in Go's
/// notation. `None` for a date with a time, whose notation depends on the client's time zone.
fn resolve_like_compose(text: &str) -> Option<Value> {
    let value = resolve(text);
    if !matches!(value, Value::Text { .. }) {
        return Some(value);
    }
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let is_exact = !text.starts_with('0') && text.parse::<u64>().is_ok();
    if is_digits(text.strip_prefix(['-', '+']).unwrap_or(text)) && !is_exact {
        return Some(text.parse().ok().filter(|number: &f64| number.is_finite()).map_or(value, Value::Float));
    }
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, ""));
    let fields: Vec<&str> = date.splitn(3, '-').collect();
    let is_up_to =
        |field: &str, max: u8| field.len() <= 2 && field.parse().is_ok_and(|number| (1..=max).contains(&number));
    let [year, month, day] = fields[..] else { return Some(value) };
    if year.len() != 4 || !fields.iter().all(|field| is_digits(field)) || !is_up_to(month, 12) || !is_up_to(day, 31) {
        return Some(value);
    }
    if date == text {
        return Some(Value::Text { text: format!("{year}-{month:0>2}-{day:0>2} 00:00:00 +0000 UTC"), expanded: false });
    }
    // A time after a T needs a zone, and one after a space must have none.
    let has_zone = time.contains(['Z', '+', '-']);
    let is_time = time.matches(':').count() >= 2 && time.bytes().all(|b| b.is_ascii_digit() || b":.Z+-".contains(&b));
    (!is_time || has_zone == text.contains(' ')).then_some(value)
}

/// The documents of a file, which Compose merges like separate files. Each keeps its line numbers. Those after
/// [`DOCUMENTS_MAX`] stay in the last, where [`parse`] reports them.
pub(crate) fn documents(text: &str) -> Vec<String> {
    let (mut all, mut current, mut has_content) = (Vec::new(), String::new(), false);
    for (line, number) in text.split_inclusive('\n').zip(0..) {
        let marked = line.strip_prefix("---").filter(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace));
        if marked.is_some() && has_content && all.len() + 1 < DOCUMENTS_MAX {
            all.push(std::mem::replace(&mut current, "\n".repeat(number)));
            has_content = false;
        }
        let content = marked.unwrap_or(line).trim_start_matches('\u{feff}').trim();
        has_content |= !content.is_empty() && !content.starts_with(['#', '%']);
        current.push_str(line);
    }
    all.extend((has_content || all.is_empty()).then_some(current));
    all
}

fn integer(text: &str) -> Option<i64> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if digits.contains(['-', '+']) {
        return None;
    }
    let lower = digits.to_ascii_lowercase();
    let value = if let Some(hex) = lower.strip_prefix("0x") {
        i128::from_str_radix(hex, 16)
    } else if let Some(octal) = lower.strip_prefix("0o") {
        i128::from_str_radix(octal, 8)
    } else if let Some(binary) = lower.strip_prefix("0b") {
        i128::from_str_radix(binary, 2)
    } else if lower.len() > 1 && lower.starts_with('0') {
        i128::from_str_radix(&lower, 8)
    } else {
        lower.parse()
    };
    let value = value.ok()?;
    i64::try_from(if negative { value.checked_neg()? } else { value }).ok()
}
