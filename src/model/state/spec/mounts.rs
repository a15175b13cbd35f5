//! Mounts of a container: of a specification, and of a task whose templates are filled in.

use super::{Refusal, invalid, name_pattern_holds, volume_options};
use crate::model::*;
use std::collections::BTreeSet;

const FILES_MOUNTS_MAX: usize = 100;

/// What must hold of mounts. Texts that are `open` are left out: they are filled in on the node, and looked at there.
pub fn mounts(mounts: &[Mount], open: impl Fn(&str) -> bool) -> Result<(), Refusal> {
    let mut targets = BTreeSet::new();
    for (index, mount) in mounts.iter().enumerate() {
        let place = format!("TaskTemplate.ContainerSpec.Mounts[{index}]");
        let is_open = open(&mount.target);
        if !is_open && !mount.target.starts_with('/') {
            return invalid(format!("{place}: invalid mount target, must be an absolute path: {}", mount.target));
        }
        let target = clean_path(&mount.target);
        if !is_open && target == "/" {
            return invalid(format!("{place}: invalid specification: destination can't be '/'"));
        }
        if !is_open && !targets.insert(target) {
            return invalid(format!("{place}.Target: duplicate mount point: {}", mount.target));
        }
        match &mount.source {
            MountSource::Bind { path, propagation, .. } => {
                if !open(path) && !path.starts_with('/') {
                    return invalid(format!("{place}: invalid mount source, must be an absolute path: {path}"));
                }
                let known = ["", "private", "rprivate", "shared", "rshared", "slave", "rslave"];
                if !known.contains(&propagation.as_str()) {
                    return invalid(format!(
                        "{place}.BindOptions.Propagation: invalid propagation mode: {propagation}"
                    ));
                }
            }
            MountSource::Volume { name, driver, driver_options, .. } => {
                if let Err(why) = volume_options(driver, driver_options) {
                    return invalid(format!("{place}.VolumeOptions.DriverConfig: {why}"));
                }
                if name.is_empty() && mount.plugin().is_some() {
                    return invalid(format!("{place}.Source: a volume of a plugin needs a name"));
                }
                if !name.is_empty() && !open(name) && !name_pattern_holds(name, b"-_.", 255) {
                    return invalid(format!(
                        "{place}: \"{name}\" includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed"
                    ));
                }
            }
            MountSource::Tmpfs { mode, options, .. } => {
                if let Some(option) = options.iter().find(|option| !is_tmpfs_option(option)) {
                    return invalid(format!("{place}.TmpfsOptions.Options: {option} is not supported"));
                }
                if *mode > 0o7777 {
                    return invalid(format!("{place}.TmpfsOptions.Mode: {mode:o} is not a file mode"));
                }
            }
        }
    }
    Ok(())
}

/// Options of tmpfs(5) beyond its size and mode.
pub fn is_tmpfs_option(option: &str) -> bool {
    match option.split_once('=') {
        Some(("uid" | "gid" | "nr_inodes" | "nr_blocks", number)) => number.parse::<u64>().is_ok(),
        Some(_) => false,
        None => matches!(option, "exec" | "noexec"),
    }
}

/// What must hold of a container's project files.
pub(super) fn files(container: &ContainerSpec) -> Result<(), Refusal> {
    if container.files.len() > FILES_MOUNTS_MAX {
        return invalid(format!("Swarm.Files: a service can mount at most {FILES_MOUNTS_MAX} paths of its project"));
    }
    let mut targets = BTreeSet::new();
    for (index, FilesMount { target, image, file, source: _ }) in container.files.iter().enumerate() {
        let (place, path) = (format!("Swarm.Files[{index}]"), clean_path(target));
        let is_other_kind = |mount: &Mount| match &mount.source {
            MountSource::Volume { name, driver_options, subpath, no_copy, .. } => {
                name.is_empty() || !driver_options.is_empty() || mount.plugin().is_some() || subpath != file || !no_copy
            }
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } => true,
        };
        if !target.starts_with('/') || path == "/" {
            return invalid(format!("{place}.Target: must be an absolute path other than /: {target}"));
        }
        let mut others = container.mounts.iter().filter(|mount| clean_path(&mount.target) == path);
        if others.any(is_other_kind) || !targets.insert(path.clone()) {
            return invalid(format!("{place}.Target: duplicate mount point: {target}"));
        }
        if !super::is_reference(image) || !image.contains('@') {
            return invalid(format!("{place}.Image: must be a cluster image with its digest"));
        }
        if file.contains(['/', '\0']) || matches!(file.as_str(), "." | "..") {
            return invalid(format!("{place}.File: must be a file's name without a directory"));
        }
    }
    Ok(())
}
