//! Durations and sizes as docker writes them: `1m30s`, `64m`.

use std::time::Duration;
use swarm_model::units::parse_size;
pub(crate) use swarm_model::units::{format_duration as duration_text, parse_duration as duration};

/// A duration that starts with weeks or days, which only Compose accepts: `1w2d12h`.
pub(crate) fn long_duration(text: &str) -> Option<Duration> {
    let (mut rest, mut total) = (text, Duration::ZERO);
    for (unit, hours) in [('w', 7 * 24), ('d', 24)] {
        if let Some((count, after)) = rest.split_once(unit) {
            (rest, total) = (after, total.checked_add(duration(&format!("{count}h"))?.checked_mul(hours)?)?);
        }
    }
    let total =
        total.checked_add(if rest.is_empty() && !text.is_empty() { Duration::ZERO } else { duration(rest)? })?;
    i64::try_from(total.as_nanos()).is_ok().then_some(total)
}

/// `64m`, `1.5g`, `1024`, `1e3`, `10kb`, `1GiB`: powers of 1024, not negative, rounded down.
pub(crate) fn bytes(text: &str) -> Option<i64> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let value = number.trim_end().parse::<f64>().ok();
    let size = parse_size(text).or_else(|| parse_size(&format!("{}{}", value?, &text[number.len()..])))?;
    // `0.5` lacks its unit; rounded down, it would mean no limit.
    (size > 0 || value.is_none_or(|value| value == 0.0)).then_some(size)
}

/// `0.5`, `1/2`, `2`: thousand-millionths of a processor.
pub(crate) fn nano_cpus(text: &str) -> Option<i64> {
    let (number, divisor) = text.split_once('/').unwrap_or((text, "1"));
    let value = number.parse::<f64>().ok()? / divisor.parse::<f64>().ok()? * 1e9;
    (0.0..i64::MAX as f64).contains(&value).then(|| value.round() as i64)
}
