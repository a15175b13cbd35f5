//! Durations and sizes as docker writes them: `1m30s`, `64m`.

pub(crate) use swarm_core::units::{format_duration as duration_text, parse_duration as duration};
use swarm_core::units::{parse_size, split_size};

/// `64m`, `1.5g`, `1024`, `10kb`, `1GiB`: powers of 1024, not negative. A number of bytes must be whole.
pub(crate) fn bytes(text: &str) -> Option<i64> {
    match split_size(text)? {
        (number, 1) => number.parse().ok(),
        _ => parse_size(text),
    }
}

/// `0.5`, `2`: thousand-millionths of a processor.
pub(crate) fn nano_cpus(text: &str) -> Option<i64> {
    let plain = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    let value = text.parse::<f64>().ok().filter(|_| plain)? * 1e9;
    (value < i64::MAX as f64).then(|| value.round() as i64)
}
