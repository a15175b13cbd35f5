//! Mounts in the forms of docker's `-v` and `--tmpfs`.

use super::Read;
use crate::error::ApiError;
use std::collections::BTreeMap;
use swarm_model::model::*;
use swarm_model::spec::is_tmpfs_option;

pub(super) fn volume(name: String, target: String, no_copy: bool) -> Mount {
    let (driver, driver_options, labels, subpath) = (String::new(), BTreeMap::new(), Labels::new(), String::new());
    let source = MountSource::Volume { name, driver, driver_options, labels, no_copy, subpath };
    Mount { target, source, read_only: false }
}

/// `SOURCE:TARGET[:OPTION,...]`; a source with a slash in front is a path of the host, which is made when missing.
/// A target alone gets an anonymous volume.
pub(super) fn read_bind(place: &str, text: &str) -> Read<Mount> {
    let wrong = || ApiError::bad(format!("{place}: invalid volume specification: '{text}'"));
    if text.starts_with('/') && !text.contains(':') {
        return Ok(volume(String::new(), text.to_owned(), false));
    }
    let mut parts = text.split(':');
    let (Some(source), Some(target), options, None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
        return Err(wrong());
    };
    if source.is_empty() || !target.starts_with('/') {
        return Err(wrong());
    }
    let (mut read_only, mut no_copy, mut propagation) = (false, false, String::new());
    for option in options.unwrap_or_default().split(',') {
        match option {
            // Labels of SELinux, which says nothing where there is none, and how Docker Desktop shares files.
            "" | "rw" | "z" | "Z" | "consistent" | "cached" | "delegated" => {}
            "ro" => read_only = true,
            "nocopy" => no_copy = true,
            "private" | "rprivate" | "slave" | "rslave" | "shared" | "rshared" => propagation = option.to_owned(),
            _ => return Err(ApiError::bad(format!("{place}: invalid mode of '{text}': {option}"))),
        }
    }
    let mount = match source.starts_with('/') {
        true => {
            let source = MountSource::Bind { path: source.to_owned(), propagation, create: true };
            Mount { target: target.to_owned(), source, read_only }
        }
        false => volume(source.to_owned(), target.to_owned(), no_copy),
    };
    Ok(Mount { read_only, ..mount })
}

/// Options of mount(8) after a path.
pub(super) fn read_tmpfs(place: &str, target: String, options: &str) -> Read<Mount> {
    let (mut size_bytes, mut mode, mut read_only, mut more) = (0, 0, false, Vec::new());
    for option in options.split(',') {
        let wrong = || ApiError::bad(format!("{place}: option {option} of {target} is not supported"));
        match option.split_once('=') {
            Some(("size", size)) if size.strip_suffix('%').is_some_and(|share| share.parse::<u32>().is_ok()) => {
                more.push(option.to_owned());
            }
            None if matches!(option, "suid" | "dev" | "noatime" | "nodiratime" | "relatime" | "strictatime") => {
                more.push(option.to_owned());
            }
            Some(("size", size)) => size_bytes = bytes(size).ok_or_else(wrong)?,
            Some(("mode", text)) => mode = u32::from_str_radix(text, 8).map_err(|_| wrong())?,
            // What holds in any case.
            None if matches!(
                option,
                "" | "rw" | "noexec" | "nosuid" | "nodev" | "defaults" | "private" | "rprivate"
            ) => {}
            None if option == "ro" => read_only = true,
            _ if is_tmpfs_option(option) => more.push(option.to_owned()),
            Some(_) | None => return Err(wrong()),
        }
    }
    Ok(Mount { target, source: MountSource::Tmpfs { size_bytes, mode, options: more }, read_only })
}

/// `64m`, as mount(8) takes it.
fn bytes(text: &str) -> Option<u64> {
    let shift = match text.as_bytes().last()?.to_ascii_lowercase() {
        b'k' => 10,
        b'm' => 20,
        b'g' => 30,
        _ => return text.parse().ok(),
    };
    text.get(..text.len() - 1)?.parse::<u64>().ok()?.checked_mul(1 << shift)
}
