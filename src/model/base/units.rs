//! Durations in Go's syntax (`1m30s`) and sizes in Docker's (`64m`), for flags, compose files and API parameters.

use std::time::Duration;

const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("\u{3bc}s", 1_000), // The Greek letter; the line above has the micro sign.
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Splits off the leading digits and dots.
fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(|b| b.is_ascii_digit() || *b == b'.').count())
}

/// Parses `1h30m`, `1.5s`, `+500ms` or `0` like Go's `time.ParseDuration`. Not negative, and less than 2^63 ns.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let nanos = match text.strip_prefix('+').unwrap_or(text) {
        "0" => 0,
        terms => sum_duration_terms(terms)?,
    };
    i64::try_from(nanos).is_ok().then(|| Duration::from_nanos(nanos))
}

/// The nanoseconds in one or more numbers that each have a unit, without a sign. Saturates on overflow.
pub fn sum_duration_terms(text: &str) -> Option<u64> {
    // Whole numbers are added apart from fractions, because an f64 loses nanoseconds above 104 days.
    let (mut rest, mut exact, mut inexact) = (text, 0u64, 0f64);
    while !rest.is_empty() {
        let (number, tail) = split_number(rest);
        let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len()));
        let (_, nanos) = UNITS.iter().find(|(name, _)| *name == unit)?;
        match number.parse::<u64>() {
            Ok(whole) => exact = exact.saturating_add(whole.saturating_mul(*nanos)),
            Err(_) => inexact += number.parse::<f64>().ok()? * *nanos as f64,
        }
        rest = tail;
    }
    (!text.is_empty()).then(|| exact.saturating_add(inexact.round() as u64))
}

/// Formats a duration as Go does: `1m30s`, `1.5s`, `500ms`, `0s`.
pub fn format_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    if nanos == 0 {
        return "0s".to_owned();
    }
    if nanos < 1_000_000_000 {
        let (unit, size) = match nanos {
            0..1_000 => ("ns", 1),
            1_000..1_000_000 => ("µs", 1_000),
            _ => ("ms", 1_000_000),
        };
        return format!("{}{unit}", fraction(nanos, size));
    }
    let (minutes, rest) = (nanos / 60_000_000_000, nanos % 60_000_000_000);
    let seconds = fraction(rest, 1_000_000_000);
    match (minutes / 60, minutes % 60) {
        (0, 0) => format!("{seconds}s"),
        (0, minutes) => format!("{minutes}m{seconds}s"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
    }
}

fn fraction(value: u128, size: u128) -> String {
    let width = size.ilog10() as usize;
    let text = format!("{}.{:0width$}", value / size, value % size);
    if width == 0 {
        return (value / size).to_string();
    }
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// In one unit, for people: `45 s`, `10 min`, `3 h`, `2 days`.
pub fn rough_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Parses `64m`, `1.5g`, `1024`, `10kb` or `1GiB` into bytes, rounding down. Units are powers of 1024.
pub fn parse_size(text: &str) -> Option<i64> {
    let (number, unit) = split_size(text)?;
    if let Ok(whole) = number.parse::<i64>() {
        return whole.checked_mul(unit);
    }
    let bytes = number.parse::<f64>().ok()? * unit as f64;
    (bytes < i64::MAX as f64).then_some(bytes as i64)
}

/// Splits a size into its unparsed number and the bytes in its unit.
pub fn split_size(text: &str) -> Option<(&str, i64)> {
    let (number, unit) = split_number(text.trim());
    let power = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        "t" | "tb" | "tib" => 4,
        "p" | "pb" | "pib" => 5,
        _ => return None,
    };
    Some((number, 1024i64.pow(power)))
}
