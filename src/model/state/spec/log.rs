//! Where the output of a container goes.

use super::{Refusal, invalid};
use crate::logging::{ATTRIBUTE_OPTIONS, Collector, Kind, check_patterns, printable};
use crate::model::LogDriver;

/// Log drivers whose meaning our own log has; `none` keeps nothing.
const DRIVERS: [&str; 4] = ["", "json-file", "local", LogDriver::NONE];
/// Their options that it has.
const OPTIONS: [&str; 2] = ["max-file", "max-size"];
/// How Docker gets lines to its drivers and keeps old files: of no meaning where lines are written at once.
const OF_DOCKER: [&str; 3] = ["compress", "max-buffer-size", "mode"];

/// Options that a container does without, each with why.
pub fn unheeded_log_options(driver: &LogDriver) -> impl Iterator<Item = (&str, &'static str)> {
    driver.options.iter().filter_map(|(key, value)| {
        let is_attribute = ATTRIBUTE_OPTIONS.contains(&key.as_str());
        let why = match (Kind::of(driver), key.as_str()) {
            (None, _) if is_attribute && driver.name.is_empty() => {
                "ignored unless the node's default driver ships logs"
            }
            (None, _) if is_attribute => "ignored; per-line log attributes are not supported",
            (Some(Kind::Loki), "tag") => "ignored; use loki-external-labels",
            (Some(Kind::Syslog), _) if is_attribute && key != "tag" => "ignored; syslog messages have only a tag",
            (Some(_), "no-file" | "cache-disabled") if value.starts_with(['1', 't', 'T']) => {
                "ignored; logs are shipped from the local file"
            }
            _ => return None,
        };
        Some((key.as_str(), why))
    })
}

/// `name` and `options` are the places of the two in the API.
pub fn log_driver(name: &str, options: &str, driver: &LogDriver) -> Result<(), Refusal> {
    if Collector::of(driver).or_else(|bad| invalid(format!("{options}.{bad}")))?.is_some() {
        return Ok(());
    }
    if !DRIVERS.contains(&driver.name.as_str()) {
        return invalid(format!(
            "{name}: log driver \"{}\" is not supported, use json-file, local, journald, syslog, fluentd, gelf or loki, \
             or none to disable logging",
            printable(&driver.name)
        ));
    }
    let is_known = |key: &str| [&OPTIONS[..], &OF_DOCKER, &ATTRIBUTE_OPTIONS].iter().any(|known| known.contains(&key));
    match driver.options.keys().find(|key| driver.keeps_nothing() || !is_known(key)).map(|key| printable(key)) {
        Some(key) if driver.keeps_nothing() => invalid(format!("{options}.{key}: the log driver none has no options")),
        Some(key) => invalid(format!(
            "{options}.{key}: is not supported, use max-size and max-file, or name the log driver that has this option"
        )),
        None => Ok(()),
    }
}

/// The checks of options' values that are not rules of the store.
pub fn log_values(options: &str, driver: &LogDriver) -> Result<(), Refusal> {
    let checked = driver.limits().and_then(|_| check_patterns(driver).map_err(|bad| bad.to_string()));
    checked.or_else(|words| invalid(format!("{options}.{words}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drivers_with_our_meaning_pass_and_others_are_named_with_their_place() {
        let said = |name: &str, options: &[&str]| {
            let options = options.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect();
            log_driver("Type", "Config", &LogDriver { name: name.to_owned(), options }).err().map(|no| no.to_string())
        };
        for known in ["", "json-file", "local"] {
            assert_eq!(said(known, &["max-file", "max-size", "mode", "tag"]), None, "{known}");
        }
        assert_eq!(said("none", &[]), None);
        assert!(said("splunk", &[]).is_some_and(|no| no.starts_with("Type: log driver \"splunk\"")));
        assert_eq!(said("syslog", &["max-size", "tag"]), None);
        assert!(said("gelf", &[]).is_some_and(|no| no.starts_with("Config.gelf-address: is required")));
        assert!(said("local", &["gelf"]).is_some_and(|no| no.starts_with("Config.gelf: is not supported")));
        assert!(said("none", &["max-size"]).is_some_and(|no| no.starts_with("Config.max-size: the log driver none")));
    }
}
