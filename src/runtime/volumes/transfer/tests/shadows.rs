//! Shadow copies, and restores that keep the copy they replace.

use super::*;
use std::os::unix::fs::MetadataExt;

#[test]
fn a_shadow_copy_has_everything_and_keeps_holes() {
    let (host, outside) = (Host::new(), tempfile::tempdir().unwrap());
    let data = host.create("db");
    fill(&data, outside.path());
    host.update_shadow("db");
    let shadow = host.transfers.shadow_path(&ShadowId::shared("db"));
    assert_eq!(describe(&shadow), describe(&data));
    assert!(fs::metadata(shadow.join("sparse")).unwrap().blocks() < 1024);

    host.transfers.pin_shadow(&ShadowId::shared("db"), true);
    host.transfers.apply_list(Expected::default()).unwrap();
    assert!(shadow.exists());
    host.transfers.pin_shadow(&ShadowId::shared("db"), false);
    host.transfers.apply_list(Expected::default()).unwrap();
    assert!(!shadow.exists());
}

#[test]
fn a_restore_keeps_the_copy_that_it_replaces_and_a_late_one_replaces_nothing() {
    let host = Host::new();
    fs::write(host.create("db").join("row"), "old").unwrap();
    let stage = |id: &str| {
        let copy = host.transfers.scratch().unwrap();
        fs::write(copy.data().join("row"), id).unwrap();
        assert_eq!(host.transfers.restored("db", id).unwrap(), Restored::Nothing);
        host.transfers.stage_restored("db", id, &copy).unwrap();
        let Restored::Staged(ticket) = host.transfers.restored("db", id).unwrap() else { panic!("it is staged") };
        (Arrival { move_id: id.into(), replace: false, stamp: None, keep_as: Some(format!("before-{id}")) }, ticket)
    };
    let row = |name: &str| fs::read_to_string(host.data(name).join("row")).unwrap();

    let (arrival, ticket) = stage("first");
    host.transfers.install_arrival("db", &arrival, ticket).unwrap();
    assert_eq!([row("db"), host.trashed_row("before-first")], ["first", "old"]);
    assert_eq!(host.transfers.restored("db", "first").unwrap(), Restored::Installed);
    assert_eq!(host.volumes.read("db").unwrap().labels["team"], "shop");

    let (arrival, ticket) = stage("late");
    host.mount("db");
    assert!(matches!(host.transfers.install_arrival("db", &arrival, ticket), Err(TransferError::InUse { .. })));
    assert_eq!(row("db"), "first");
}
