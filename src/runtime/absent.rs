//! Keeps containers off the empty mount point of a file system that the host should have mounted, such as CephFS.

use crate::volumes::is_mounted;
use std::path::{Path, PathBuf};

const FSTAB: &str = "/etc/fstab";
const UNITS: &str = "/etc/systemd/system";

/// Fails if `source` is at or below a mount point of `/etc/fstab` or of a mount unit, and nothing is mounted there.
pub fn check(source: &Path) -> Result<(), String> {
    let fstab = fsutil::if_present(std::fs::read(FSTAB)).map_err(|error| format!("cannot read {FSTAB}: {error}"))?;
    // A comment may be in any encoding.
    let fstab = String::from_utf8_lossy(fstab.as_deref().unwrap_or_default());
    let has_unit = |point: &Path| Path::new(UNITS).join(unit_name(point)).exists();
    let source = resolved(source);
    let mut expected = source.ancestors().filter(|point| point.parent().is_some());
    let is_expected = |point: &Path| has_unit(point) || points(&fstab).any(|listed| listed == point);
    match expected.find(|point| is_expected(point) && is_mounted(point).is_ok_and(|is| !is)) {
        None => Ok(()),
        Some(point) => Err(format!(
            "the file system at {} is not mounted on this host: mount it, or remove it from {FSTAB} and the mount units",
            point.display()
        )),
    }
}

/// With the links of its existing part followed.
fn resolved(path: &Path) -> PathBuf {
    let real = |known: &Path| Some(known.canonicalize().ok()?.join(path.strip_prefix(known).ok()?));
    path.ancestors().find_map(real).unwrap_or_else(|| path.to_owned())
}

fn points(fstab: &str) -> impl Iterator<Item = PathBuf> {
    let lines = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.filter_map(|line| Some(line.split_whitespace().nth(1)?.replace("\\040", " ").into()))
}

/// As `systemd-escape --path --suffix=mount`.
fn unit_name(point: &Path) -> String {
    let escape = |byte: u8| match byte {
        b'/' => "-".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"_.:".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    point.to_string_lossy().trim_matches('/').bytes().map(escape).collect::<String>() + ".mount"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_read_from_fstab_and_from_the_names_of_units() {
        let fstab = " # a /b c\r\n\r\nmon:/\t/mnt/my\\040ceph/  ceph _netdev 0 0\r\n";
        assert_eq!(points(fstab).collect::<Vec<_>>(), [Path::new("/mnt/my ceph")]);
        assert_eq!(unit_name(Path::new("/mnt/gluster-1")), r"mnt-gluster\x2d1.mount");
    }
}
