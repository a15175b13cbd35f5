//! Options of a volume: those of docker's `local` driver, which mounts a file system for them.

use std::collections::BTreeMap;

/// What a file system is mounted from, of which type, and how (mount(8)'s `-o`).
const KNOWN: [&str; 3] = ["device", "o", "type"];

/// Whether a volume can be made with these; the words are docker's where they say enough.
pub fn volume_options(driver: &str, options: &BTreeMap<String, String>) -> Result<(), String> {
    if crate::model::is_plugin_driver(driver) {
        let why = || format!("{driver:?} is not a volume driver's name: give that of its socket, without .sock");
        return if super::is_plug_name(driver) { Ok(()) } else { Err(why()) };
    }
    if options.contains_key("size") {
        return Err("quota size requested but no quota support".to_owned());
    }
    if let Some(option) = options.keys().find(|option| !KNOWN.contains(&option.as_str())) {
        return Err(format!("invalid option: \"{option}\"; the supported options are type, device and o"));
    }
    let is_given = |option: &str| options.get(option).is_some_and(|value| !value.is_empty());
    match ["device", "type"].into_iter().find(|option| !options.is_empty() && !is_given(option)) {
        Some(missing) => Err(format!("missing required option: \"{missing}\"")),
        None => Ok(()),
    }
}

/// Checks the name of a local volume, which is also that of a directory.
pub fn volume_name(name: &str) -> Result<(), super::Refusal> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-'));
    if is_plain && name.len() <= 255 && name.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return Ok(());
    }
    super::invalid(format!("{name:?} is not a valid volume name: use letters, digits, _, . and -"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrong(options: &[(&str, &str)]) -> String {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        volume_options("local", &options).err().unwrap_or_default()
    }

    #[test]
    fn a_volume_has_all_that_a_mount_needs_or_nothing() {
        assert_eq!(wrong(&[]), "");
        assert_eq!(wrong(&[("type", "none"), ("device", "/srv"), ("o", "bind")]), "");
        assert_eq!(wrong(&[("type", "tmpfs"), ("device", "tmpfs")]), "");
        assert_eq!(wrong(&[("o", "addr=192.0.2.1")]), "missing required option: \"device\"");
        assert_eq!(wrong(&[("device", ":/data")]), "missing required option: \"type\"");
        assert!(wrong(&[("foo", "bar")]).starts_with("invalid option: \"foo\""));
        assert!(wrong(&[("size", "1g")]).contains("no quota support"));
        assert!(volume_options("rexray/ebs:latest", &BTreeMap::new()).is_err());
    }
}
