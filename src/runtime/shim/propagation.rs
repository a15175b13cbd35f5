//! How mounts made on one side of a bind mount come to the other (mount_namespaces(7)).
//!
//! libcontainer sets one propagation for the whole tree and knows none of single mounts. So the tree gets the widest
//! that any asks for, and the executor narrows the others before the program runs.

use std::path::{Path, PathBuf};

use super::oci::SpecError;
use crate::spec::{ContainerSpec, MountKind, Propagation};

/// What is asked for by any mount; `Rprivate` when nothing is to come or go.
fn widest(spec: &ContainerSpec) -> Propagation {
    let asked = |wanted| {
        let is = |kind: &MountKind| matches!(kind, MountKind::Bind { propagation, .. } if *propagation == wanted);
        spec.mounts.iter().any(|mount| is(&mount.kind))
    };
    match () {
        () if asked(Propagation::Rshared) => Propagation::Rshared,
        () if asked(Propagation::Rslave) => Propagation::Rslave,
        () => Propagation::Rprivate,
    }
}

/// `rootfsPropagation` of the configuration.
pub(super) fn of_tree(spec: &ContainerSpec) -> &'static str {
    match widest(spec) {
        Propagation::Rshared => "shared",
        Propagation::Rslave => "slave",
        Propagation::Rprivate => "private",
    }
}

/// What the executor narrows, outermost first; empty when the tree is private as it is. The places are those inside.
pub(super) fn narrowed(spec: &ContainerSpec) -> Vec<(PathBuf, Propagation)> {
    let widest = widest(spec);
    if widest == Propagation::Rprivate {
        return Vec::new();
    }
    let own = spec.mounts.iter().filter_map(|mount| {
        let propagation = match &mount.kind {
            MountKind::Bind { propagation, .. } => *propagation,
            MountKind::Within { .. } => Propagation::Rprivate,
            MountKind::Tmpfs { .. } => return None,
        };
        (propagation != widest).then(|| (mount.target.clone(), propagation))
    });
    std::iter::once(("/".into(), Propagation::Rprivate)).chain(own).collect()
}

/// Refuses to share what would not be: the mount that the source is on must be shared itself, and mounts within a volume
/// are made in a tree that hands nothing back.
pub(super) fn check(spec: &ContainerSpec) -> Result<(), SpecError> {
    for mount in &spec.mounts {
        let MountKind::Bind { source, propagation: Propagation::Rshared } = &mount.kind else { continue };
        if spec.mounts.iter().any(|other| matches!(other.kind, MountKind::Within { .. })) {
            return Err(SpecError::SharedWithin(source.clone()));
        }
        let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let real = source.canonicalize().unwrap_or_else(|_| source.clone());
        match mount_of(&table, &real) {
            Some((_, true)) => {}
            found => {
                let on = found.map_or_else(|| "/".into(), |(point, _)| point);
                return Err(SpecError::Shared { path: source.clone(), on });
            }
        }
    }
    Ok(())
}

/// The mount that a path is on, and whether it is shared. proc_pid_mountinfo(5): field 5 is the place, optional fields
/// begin with the seventh and end with a dash. The last of several mounts in one place is the one seen.
pub(crate) fn mount_of(table: &str, path: &Path) -> Option<(PathBuf, bool)> {
    let mounts = table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(4);
        let point = PathBuf::from(unescaped(fields.next()?));
        let shared = fields.skip(1).take_while(|field| *field != "-").any(|field| field.starts_with("shared:"));
        path.starts_with(&point).then_some((point, shared))
    });
    mounts.max_by_key(|(point, _)| point.components().count())
}

/// Blanks and the like are written as three octal digits.
pub(crate) fn unescaped(text: &str) -> String {
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")]
        .iter()
        .fold(text.to_owned(), |text, (code, character)| text.replace(code, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_on_the_innermost_mount_and_on_the_last_of_several() {
        let table = "1 0 8:1 / / rw,relatime shared:1 - ext4 /dev/sda rw\n\
                     2 1 0:5 / /mnt rw shared:2 master:1 - tmpfs tmpfs rw\n\
                     3 1 0:6 / /mnt rw - tmpfs tmpfs rw\n\
                     4 1 0:7 / /with\\040blank rw shared:3 - tmpfs tmpfs rw\n";
        let found = |path: &str| mount_of(table, Path::new(path)).expect("a mount");
        assert_eq!(found("/srv/data"), ("/".into(), true));
        assert_eq!(found("/mnt/x"), ("/mnt".into(), false));
        assert_eq!(found("/mntx"), ("/".into(), true));
        assert_eq!(found("/with blank/x"), ("/with blank".into(), true));
    }
}
