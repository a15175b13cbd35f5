//! Rounds of a standby, and its promotion.

use super::*;
use swarm_model::model::{Handover, Promotion};
use swarm_model::{NodeId, WallTime};

const NAMES: [&str; 2] = ["data", "wal"];
const LINEAGE: u64 = 7;

fn write(source: &Host, text: &str) {
    NAMES.iter().for_each(|name| fs::write(source.create(name).join("rows"), text).unwrap());
}

fn open(source: &Host, target: &Host) -> u64 {
    let round = target.transfers.open_round(&NAMES.map(str::to_owned), &[]).unwrap();
    for name in NAMES {
        source.update_shadow(name);
        source.transfers.assign_shadow(&ShadowId::shared(name), round, None).unwrap();
    }
    round
}

/// Returns the bytes sent. The stream lacks its last `cut` bytes.
fn send(source: &Host, target: &Host, name: &str, round: u64, cut: usize) -> Result<usize> {
    let index = target.collect(target.transfers.standby_index(name, round, &[])?);
    let stream = source.collect(source.transfers.send_shadow(name, round, &index[..])?);
    target.transfers.receive_standby(name, round, &stream[..stream.len() - cut]).map(|()| index.len() + stream.len())
}

fn publish(target: &Host, round: u64) -> Result<()> {
    target.transfers.publish_round(round, &NAMES.map(|name| (name.to_owned(), LINEAGE)).into(), WallTime(5))
}

fn whole_round(source: &Host, target: &Host) -> usize {
    let round = open(source, target);
    let sent = NAMES.iter().map(|name| send(source, target, name, round, 0).unwrap()).sum();
    publish(target, round).map(|()| sent).unwrap()
}

fn promote(target: &Host, name: &str, move_id: &str) -> Result<String> {
    let promotion = Promotion {
        started: WallTime(9),
        from: String::new(),
        lineage: LINEAGE,
        copied: WallTime(5),
        is_automatic: true,
        loss: None,
        stream: None,
    };
    let ticket = target.transfers.stage_standby(name, move_id, &promotion)?.unwrap();
    let stamp = Some(CopyStamp { is_restored: true, ..CopyStamp::new(8, CopyOrigin::Move) });
    let arrival = Arrival { move_id: move_id.to_owned(), replace: false, stamp, keep_as: Some(format!("{name}-kept")) };
    target.transfers.install_arrival(name, &arrival, ticket)?;
    Ok(fs::read_to_string(target.data(name).join("rows")).unwrap())
}

/// The rows of the entries that the trash keeps for ever.
fn given_up(host: &Host) -> Vec<String> {
    host.volumes.sweep_trash(WallTime(i64::MAX)).unwrap();
    let trash = host.volumes.trash().unwrap();
    trash.iter().map(|trashed| fs::read_to_string(trashed.data().join("rows")).unwrap()).collect()
}

fn with_standby() -> (Host, Host) {
    let (source, target) = (Host::new(), Host::new());
    write(&source, "first");
    whole_round(&source, &target);
    write(&source, "second");
    (source, target)
}

#[test]
fn a_promoted_standby_is_exact_and_keeps_the_copy_that_it_replaces() {
    let ((source, target), outside) = (with_standby(), tempfile::tempdir().unwrap());
    fill(&source.data("data"), outside.path());
    whole_round(&source, &target);
    write(&target, "the old host's");
    assert_eq!(promote(&target, "data", "m1").unwrap(), "second");
    assert_filled(&target.data("data"), outside.path());
    assert_eq!(describe(&target.data("data")), describe(&source.data("data")));
    assert_eq!(target.volumes.read("data").unwrap().labels["team"], "shop");
    assert_eq!(given_up(&target), ["the old host's"]);
}

#[test]
fn a_promotion_lets_an_old_copy_of_its_own_data_expire() {
    let (_source, target) = with_standby();
    for (name, lineage) in [("data", LINEAGE), ("wal", LINEAGE + 100)] {
        let data = target.create(name);
        fs::write(data.join("rows"), format!("old {name}")).unwrap();
        let handover = Some(Handover { move_id: "m0".to_owned(), to: NodeId(2) });
        let stamp = CopyStamp { handover, ..CopyStamp::new(lineage, CopyOrigin::Local) };
        crate::volumes::stamps::write(data.parent().unwrap(), &stamp).unwrap();
        assert_eq!(promote(&target, name, "m1").unwrap(), "first");
    }
    assert_eq!(target.volumes.trash().unwrap().len(), 2);
    assert_eq!(given_up(&target), ["old wal"]);
}

#[test]
fn an_interrupted_round_publishes_none_of_its_volumes() {
    let (source, target) = with_standby();
    let round = open(&source, &target);
    send(&source, &target, "data", round, 0).unwrap();
    send(&source, &target, "wal", round, 3).unwrap_err();
    publish(&target, round).unwrap_err();
    let target = target.restart();
    assert_eq!(NAMES.map(|name| promote(&target, name, "m1").unwrap()), ["first"; 2]);
}

#[test]
fn a_later_round_a_backup_and_a_promotion_each_end_a_round() {
    let (source, target) = with_standby();
    let (late, round) = (open(&source, &target), open(&source, &target));
    assert!(matches!(send(&source, &target, "data", late, 0), Err(TransferError::Superseded)));
    source.update_shadow("data");
    assert!(matches!(send(&source, &target, "data", round, 0), Err(TransferError::Superseded)));

    let round = open(&source, &target);
    assert!(NAMES.iter().all(|name| send(&source, &target, name, round, 0).is_ok()));
    assert_eq!(promote(&target, "wal", "m1").unwrap(), "first");
    publish(&target, round).unwrap_err();
    assert_eq!(promote(&target, "data", "m1").unwrap(), "first");
}

#[test]
fn a_cancelled_promotion_can_be_repeated_until_a_task_uses_the_copy() {
    let (_source, target) = with_standby();
    assert_eq!(["m1", "m2"].map(|id| promote(&target, "data", id).unwrap()), ["first"; 2]);
    target.runtime.block_on(target.volumes.begin_use("data", None)).unwrap();
    assert!(matches!(promote(&target, "data", "m3"), Err(TransferError::NoStandby { .. })));
}

#[test]
fn the_old_copy_of_a_switch_over_is_the_standby_and_needs_no_full_copy() {
    let (source, target) = (Host::new(), Host::new());
    write(&source, &"x".repeat(4 << 20));
    whole_round(&source, &target);
    for name in NAMES {
        let handover = Some(Handover { move_id: "m1".to_owned(), to: NodeId(2) });
        let sealed = CopyStamp { handover, ..CopyStamp::new(LINEAGE, CopyOrigin::Local) };
        assert!(matches!(source.transfers.reverse(name, "m1", LINEAGE, WallTime(5)), Err(TransferError::Superseded)));
        crate::volumes::stamps::write(source.data(name).parent().unwrap(), &sealed).unwrap();
        promote(&target, name, "m1").unwrap();
        source.transfers.reverse(name, "m1", LINEAGE, WallTime(5)).unwrap();
    }
    let source = source.restart();
    assert!(source.transfers.list_standbys().unwrap().values().all(Option::is_some));

    File::options().write(true).open(target.data("data").join("rows")).unwrap().write_all_at(b"y", 0).unwrap();
    assert!(whole_round(&target, &source) < 100 << 10);
    assert!(source.volumes.read("data").is_err());
    assert_eq!(promote(&source, "data", "m2").unwrap().matches('y').count(), 1);
}

#[test]
fn only_the_first_round_sends_everything() {
    let (source, target) = (Host::new(), Host::new());
    write(&source, &"x".repeat(4 << 20));
    assert!(whole_round(&source, &target) > 8 << 20);
    for page in 0..3 {
        File::options()
            .write(true)
            .open(source.data("data").join("rows"))
            .unwrap()
            .write_all_at(b"y", page << 20)
            .unwrap();
        assert!(whole_round(&source, &target) < 100 << 10);
    }
    assert_eq!(promote(&target, "data", "m1").unwrap().matches('y').count(), 3);
}

#[test]
fn neither_a_late_discard_nor_a_release_deletes_a_standby() {
    let (source, target) = with_standby();
    let listed = |name: &str| target.transfers.list_standbys().unwrap()[name].clone();
    let earlier = listed("data");
    whole_round(&source, &target);
    target.transfers.discard_standby("data", earlier.as_ref(), &[]).unwrap_err();
    target.transfers.discard_standby("data", listed("data").as_ref(), &[LINEAGE]).unwrap();
    target.transfers.discard_standby("wal", listed("wal").as_ref(), &[]).unwrap();
    assert!(target.transfers.list_standbys().unwrap().is_empty());
    assert_eq!(given_up(&target), ["second"]);
}
