//! Export and import.

use super::*;
use std::process::Command;

fn archive_of(entries: &[(&str, tar::EntryType, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, kind, link) in entries {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_entry_type(*kind);
        header.set_size(0);
        header.set_cksum();
        builder.append(&header, io::empty()).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn an_export_keeps_everything_for_import_and_for_tar() {
    let (host, outside, unpacked) = (Host::new(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fill(&host.create("v"), outside.path());
    let archive = host.collect(host.transfers.export("v").unwrap());
    assert!(host.transfers.import("w", &archive[..], None).unwrap());
    assert_eq!(describe(&host.data("w")), describe(&host.data("v")));
    assert_filled(&host.data("w"), outside.path());

    let file = host.dir.path().join("v.tar");
    fs::write(&file, archive).unwrap();
    let mut tar = Command::new("tar");
    let output =
        tar.args(["--xattrs", "--xattrs-include=*", "-xpf"]).arg(file).current_dir(&unpacked).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(describe(unpacked.path()), describe(&host.data("v")));
}

#[test]
fn an_import_needs_an_empty_unused_volume_and_keeps_its_labels() {
    let (host, archive) = (Host::new(), archive_of(&[("file", tar::EntryType::Regular, "")]));
    host.create("v");
    host.in_use.store(true, Ordering::SeqCst);
    assert!(matches!(host.transfers.import("v", &archive[..], None), Err(TransferError::InUse { .. })));
    host.in_use.store(false, Ordering::SeqCst);
    assert!(!host.transfers.import("v", &archive[..], None).unwrap());
    assert_eq!(host.volumes.read("v").unwrap().labels["team"], "shop");
    assert!(matches!(host.transfers.import("v", &archive[..], None), Err(TransferError::NotEmpty { .. })));
}

#[test]
fn a_truncated_archive_leaves_nothing_behind() {
    let host = Host::new();
    let archive = archive_of(&[("a", tar::EntryType::Regular, ""), ("b", tar::EntryType::Regular, "")]);
    for cut in [0, 100, 512, 1024] {
        assert!(
            matches!(host.transfers.import("v", &archive[..cut], None), Err(TransferError::Archive { .. })),
            "{cut}"
        );
        assert!(matches!(host.volumes.read("v"), Err(VolumeError::NotFound(_))));
        assert_eq!(entries(&host.volumes.scratch_dir()), [] as [PathBuf; 0]);
    }
}

#[test]
fn an_archive_cannot_reach_outside_its_volume() {
    use tar::EntryType::{Link, Regular, Symlink};
    let (host, outside) = (Host::new(), tempfile::tempdir().unwrap());
    fs::write(outside.path().join("secret"), "secret").unwrap();
    let (before, path) = (describe(outside.path()), outside.path().to_str().unwrap());
    let archives = [
        archive_of(&[("../new", Regular, "")]),
        archive_of(&[("out", Symlink, path), ("out/secret", Regular, "")]),
        archive_of(&[("out", Symlink, path), ("mine", Link, "out/secret")]),
    ];
    for archive in archives {
        assert!(host.transfers.import("v", &archive[..], None).is_err());
        assert_eq!(describe(outside.path()), before);
    }
}

#[test]
fn an_import_is_taken_back_only_by_its_id_and_before_any_container_has_had_it() {
    let host = Host::new();
    let archive = archive_of(&[("file", tar::EntryType::Regular, "")]);
    for (name, id) in [("own", Some("1")), ("used", Some("1")), ("other", Some("2")), ("unmarked", None)] {
        host.transfers.import(name, &archive[..], id).unwrap();
    }
    host.mount("used");
    let host = host.restart();
    for name in ["used", "other", "unmarked"] {
        let refused = host.runtime.block_on(host.volumes.remove_import(name, "1"));
        assert!(matches!(refused, Err(VolumeError::UsedMeanwhile(_))), "{name}: {refused:?}");
        assert!(host.data(name).join("file").exists());
    }
    assert_eq!(host.volumes.unused_import("own").as_deref(), Some("1"));
    host.runtime.block_on(host.volumes.remove_import("own", "1")).unwrap();
    assert!(matches!(host.volumes.read("own"), Err(VolumeError::NotFound(_))));
    // The mark goes with the data, so a later volume of that name is not the import's.
    host.create("own");
    assert_eq!(host.volumes.unused_import("own"), None);
}
