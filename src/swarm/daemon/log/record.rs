//! One log event, and its three formats. In each of them a value cannot end its field or its line.

use cli::output::escape;
use serde_json::{Map, Value, json};
use std::fmt::{self, Write as _};
use std::time::{Duration, SystemTime};
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

/// Of the message and of each value.
const TEXT_BYTES_MAX: usize = 2048;

pub(super) struct Record {
    /// Since 1970.
    pub time: Duration,
    pub level: Level,
    pub target: &'static str,
    /// Identifies the statement that logged it.
    pub site: &'static str,
    pub message: String,
    pub fields: Vec<(&'static str, Value)>,
}

fn bounded(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    if end < text.len() { format!("{}...", &text[..end]) } else { text.to_owned() }
}

impl Record {
    fn new(level: Level, target: &'static str, site: &'static str) -> Self {
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self { time, level, target, site, message: String::new(), fields: Vec::new() }
    }

    pub fn of(event: &Event<'_>) -> Self {
        let metadata = event.metadata();
        let mut record = Self::new(*metadata.level(), metadata.target(), metadata.name());
        event.record(&mut record);
        record
    }

    pub fn of_dropped(count: u64) -> Self {
        let message = "dropped log lines because the log's reader is too slow".to_owned();
        Self { message, fields: vec![("dropped", count.into())], ..Self::new(Level::WARN, module_path!(), "") }
    }

    /// This record as the last of `count` that were suppressed.
    pub fn summary(mut self, count: u64) -> Self {
        let lines = if count == 1 { "line" } else { "lines" };
        self.message = format!("suppressed {count} similar {lines}; the last was: {}", self.message);
        self.fields.extend([("suppressed", count.into()), ("last_at", self.timestamp().into())]);
        Self { message: self.message, fields: self.fields, ..Self::new(self.level, self.target, self.site) }
    }

    /// RFC 3339 with microseconds, which has a fixed width.
    fn timestamp(&self) -> String {
        let seconds = api::json::rfc3339_ms(swarm_core::WallTime(self.time.as_secs().cast_signed() * 1000));
        format!("{}.{:06}Z", seconds.trim_end_matches('Z'), self.time.subsec_micros())
    }

    /// The message, then `key=value` pairs. A value that is not a single word is quoted as in JSON.
    fn body(&self) -> String {
        let is_word = |text: &str| text.chars().all(|c| c.is_ascii_graphic() && !matches!(c, '"' | '=' | '\\'));
        let mut body = self.message.clone();
        for (name, value) in &self.fields {
            let _ = match value.as_str().filter(|text| !text.is_empty() && is_word(text)) {
                Some(word) => write!(body, " {name}={word}"),
                None => write!(body, " {name}={value}"),
            };
        }
        escape::line(&body).into_owned()
    }

    pub fn text(&self) -> String {
        format!("{} {:>5} {}: {}\n", self.timestamp(), self.level, self.target, self.body())
    }

    pub fn json(&self) -> String {
        let mut fields: Map<_, _> =
            self.fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        fields.insert("message".to_owned(), self.message.as_str().into());
        let (timestamp, level) = (self.timestamp(), self.level.as_str());
        let line = json!({ "timestamp": timestamp, "level": level, "fields": fields, "target": self.target });
        format!("{}\n", escape::line(&line.to_string()))
    }

    /// A datagram of journald's native protocol. `MESSAGE` repeats the fields, because `journalctl` shows only that.
    pub fn journal(&self) -> String {
        let priority = match self.level {
            Level::ERROR => libc::LOG_ERR,
            Level::WARN => libc::LOG_WARNING,
            Level::INFO => libc::LOG_INFO,
            _ => libc::LOG_DEBUG,
        };
        let mut entry = format!(
            "PRIORITY={priority}\nSYSLOG_IDENTIFIER=swarm\nSWARM_TARGET={}\nMESSAGE={}\n",
            self.target,
            self.body()
        );
        for (name, value) in &self.fields {
            let name = name.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let _ = writeln!(entry, "SWARM_{name}={}", escape::line(&text));
        }
        entry
    }
}

impl Visit for Record {
    fn record_str(&mut self, field: &Field, value: &str) {
        let name = field.name();
        if name == "message" {
            self.message = bounded(value);
            return;
        }
        match node::oplog::name_of(name, value) {
            Some(known) => {
                let id = if name == "node" { "node_id" } else { "task_id" };
                self.fields.extend([(name, bounded(&known).into()), (id, value.into())]);
            }
            None => self.fields.push((name, bounded(value).into())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.fields.push((field.name(), value.into()));
    }
}
