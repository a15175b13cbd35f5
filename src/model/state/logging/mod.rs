//! Log drivers that ship a container's log to a collector: their names, options and templates.
//!
//! No error here repeats an option's value, because addresses may contain credentials.

mod address;
mod container;
pub mod kept;
mod options;
mod pattern;
#[cfg(test)]
mod tests;

pub use address::Address;
pub use container::{Container, check_patterns};
pub use options::{Collector, Compression, Loki, Protocol, SyslogFormat, Tls};
pub use pattern::Pattern;

use crate::model::LogDriver;

/// Options that select what is attached to each line.
pub const ATTRIBUTE_OPTIONS: [&str; 5] = ["env", "env-regex", "labels", "labels-regex", "tag"];
/// Options of the local file and of Docker's buffer, which every shipping driver takes.
const LOCAL_OPTIONS: [&str; 8] = [
    "max-size",
    "max-file",
    "mode",
    "max-buffer-size",
    "cache-max-size",
    "cache-max-file",
    "cache-compress",
    "cache-disabled",
];
/// Longest name that an error repeats.
const NAME_BYTES_MAX: usize = 64;

/// A driver that ships logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Journald,
    Syslog,
    Fluentd,
    Gelf,
    Loki,
}

impl Kind {
    pub const ALL: [Self; 5] = [Self::Journald, Self::Syslog, Self::Fluentd, Self::Gelf, Self::Loki];

    /// Docker's Loki driver is a plugin, so stack files name it by its image or alias, with or without a tag.
    pub fn of(driver: &LogDriver) -> Option<Self> {
        match driver.name.split(':').next() {
            Some("loki" | "grafana/loki-docker-driver") => Some(Self::Loki),
            _ => Self::ALL.into_iter().find(|kind| kind.name() == driver.name),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Journald => "journald",
            Self::Syslog => "syslog",
            Self::Fluentd => "fluentd",
            Self::Gelf => "gelf",
            Self::Loki => "loki",
        }
    }
}

/// An option that is unknown, missing or invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct BadOption {
    pub key: String,
    pub problem: String,
}

impl BadOption {
    fn new(key: &str, problem: impl Into<String>) -> Self {
        Self { key: printable(key).to_owned(), problem: problem.into() }
    }
}

/// The name of a driver or option for an error message. A URL typed in its place is not repeated.
pub fn printable(name: &str) -> &str {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    if name.len() <= NAME_BYTES_MAX && name.bytes().all(is_plain) { name } else { "(invalid name)" }
}

/// Whether an option's value may be a URL with a password or a token.
pub fn may_have_credentials(key: &str, value: &str) -> bool {
    key.ends_with("-url") && value.contains(['@', '?'])
}

/// The driver that a container gets on a node whose default is `default`. As in Docker, one that names no driver, or the
/// same one, inherits the options that it does not set.
pub fn effective(own: Option<&LogDriver>, default: &LogDriver) -> LogDriver {
    let Some(own) = own else { return default.clone() };
    let name = if own.name.is_empty() { &default.name } else { &own.name };
    let named = LogDriver { name: name.clone(), options: own.options.clone() };
    let is_json = |name: &str| matches!(name, "" | "json-file");
    let is_same = *name == default.name
        || is_json(name) && is_json(&default.name)
        || Kind::of(&named).is_some_and(|kind| Kind::of(default) == Some(kind));
    if named.keeps_nothing() && own.name.is_empty() {
        return default.clone();
    }
    let mut merged = named.clone();
    if is_same {
        merged.options = default.options.clone().into_iter().chain(own.options.clone()).collect();
    }
    // The default's options may be for another transport than the container's address has.
    if Collector::of(&merged).is_err() && Collector::of(&named).is_ok() { named } else { merged }
}

/// Whether both send to the same collector, with the same identity.
pub fn same_destination(one: &LogDriver, other: &LogDriver) -> bool {
    let decides = |(key, _): &(&String, &String)| {
        !ATTRIBUTE_OPTIONS.contains(&key.as_str()) && !LOCAL_OPTIONS.contains(&key.as_str())
    };
    Kind::of(one) == Kind::of(other) && one.options.iter().filter(decides).eq(other.options.iter().filter(decides))
}
