//! Where the output of a container goes.

use super::{Refusal, invalid};
use crate::model::LogDriver;

/// Log drivers whose meaning our own log has; `none` keeps nothing.
const DRIVERS: [&str; 4] = ["", "json-file", "local", LogDriver::NONE];
/// Their options that it has.
const OPTIONS: [&str; 2] = ["max-file", "max-size"];
/// How Docker gets lines to its drivers and keeps old files: of no meaning where lines are written at once.
const OF_DOCKER: [&str; 3] = ["compress", "max-buffer-size", "mode"];
/// What Docker adds to each line, for `logs --details`: taken, so that files go on working, and told of.
const DETAILS: [&str; 5] = ["env", "env-regex", "labels", "labels-regex", "tag"];

/// Options that a container does without, each with why.
pub fn unheeded_log_options(driver: &LogDriver) -> impl Iterator<Item = (&str, &'static str)> {
    let keys = driver.options.keys().map(String::as_str).filter(|key| DETAILS.contains(key));
    keys.map(|key| (key, "ignored; per-line log attributes are not supported"))
}

/// `name` and `options` are the places of the two in the API.
pub fn log_driver(name: &str, options: &str, driver: &LogDriver) -> Result<(), Refusal> {
    if !DRIVERS.contains(&driver.name.as_str()) {
        return invalid(format!(
            "{name}: log driver \"{}\" is not supported, use json-file or local, or none to disable logging",
            driver.name
        ));
    }
    let is_known = |key: &str| [&OPTIONS[..], &OF_DOCKER, &DETAILS].iter().any(|known| known.contains(&key));
    match driver.options.keys().find(|key| driver.keeps_nothing() || !is_known(key)) {
        Some(key) if driver.keeps_nothing() => invalid(format!("{options}.{key}: the log driver none has no options")),
        Some(key) => invalid(format!("{options}.{key}: is not supported, use max-size and max-file")),
        None => Ok(()),
    }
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
        assert!(said("syslog", &[]).is_some_and(|no| no.starts_with("Type: log driver \"syslog\"")));
        assert!(said("local", &["gelf"]).is_some_and(|no| no.starts_with("Config.gelf: is not supported")));
        assert!(said("none", &["max-size"]).is_some_and(|no| no.starts_with("Config.max-size: the log driver none")));
    }
}
