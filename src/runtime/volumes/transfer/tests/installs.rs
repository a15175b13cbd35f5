//! Moves between two hosts: resuming, and what protects the volumes on the target.

use super::*;

fn stream(source: &Host, target: &Host, last: bool) -> Result<Vec<u8>> {
    let index = target.collect(target.transfers.begin_pass("v", "move", true)?.unwrap());
    Ok(source.collect(source.transfers.send("v", &index[..], last)?))
}

fn ticket(source: &Host, target: &Host) -> u128 {
    target.transfers.receive("v", &stream(source, target, true).unwrap()[..]).unwrap().ticket.unwrap()
}

fn host_with(content: &str) -> Host {
    let host = Host::new();
    fs::write(host.create("v").join("file"), content).unwrap();
    host
}

fn content(host: &Host) -> String {
    fs::read_to_string(host.data("v").join("file")).unwrap()
}

#[test]
fn a_volume_appears_on_the_target_only_when_it_is_installed() {
    let (source, target) = (host_with("rows"), Host::new());
    let live = target.transfers.receive("v", &stream(&source, &target, false).unwrap()[..]).unwrap();
    assert_eq!((live.data_bytes, live.ticket), (4, None));
    let ticket = ticket(&source, &target);
    assert_eq!(target.runtime.block_on(target.volumes.list()).unwrap(), []);
    target.transfers.install("v", "move", ticket, false).unwrap();
    assert_eq!(describe(&target.data("v")), describe(&source.data("v")));
    assert_eq!(target.volumes.read("v").unwrap().labels["team"], "shop");
    assert!(target.transfers.staged().is_empty());
    let target = target.restart();
    assert!(target.transfers.begin_pass("v", "move", false).unwrap().is_none(), "a new leader finds it installed");
}

#[test]
fn a_restarted_target_keeps_what_it_has_received() {
    let (source, target) = (host_with(&"x".repeat(1 << 20)), Host::new());
    let first = stream(&source, &target, false).unwrap();
    assert!(target.transfers.receive("v", &first[..first.len() * 3 / 5]).is_err());
    let (source, target) = (source.restart(), target.restart());
    let rest = target.transfers.receive("v", &stream(&source, &target, true).unwrap()[..]).unwrap();
    assert_eq!(rest.data_bytes, 1 << 19);
    target.transfers.install("v", "move", rest.ticket.unwrap(), false).unwrap();
    assert_eq!(describe(&target.data("v")), describe(&source.data("v")));
}

#[test]
fn an_existing_volume_is_replaced_only_if_that_is_allowed_and_it_is_unused() {
    let (source, target) = (host_with("new"), host_with("old"));
    assert!(matches!(target.transfers.begin_pass("v", "move", false), Err(TransferError::Exists { .. })));
    let refused = target.transfers.install("v", "move", ticket(&source, &target), false);
    assert!(matches!(refused, Err(TransferError::Exists { .. })));
    let second = ticket(&source, &target);
    target.in_use.store(true, Ordering::SeqCst);
    assert!(matches!(target.transfers.install("v", "move", second, true), Err(TransferError::InUse { .. })));
    assert_eq!(content(&target), "old");
    target.in_use.store(false, Ordering::SeqCst);
    target.transfers.install("v", "move", ticket(&source, &target), true).unwrap();
    assert_eq!(content(&target), "new");
}

#[test]
fn a_stale_leader_cannot_replace_a_copy_that_went_live() {
    let (source, target) = (host_with("stale"), host_with("old"));
    let stale_ticket = ticket(&source, &target);
    let stale_stream = stream(&source, &target, true).unwrap();
    target.transfers.install("v", "later move", ticket(&source, &target), true).unwrap();
    fs::write(target.data("v").join("file"), "live").unwrap();
    assert!(matches!(target.transfers.receive("v", &stale_stream[..]), Err(TransferError::Superseded)));
    assert!(matches!(target.transfers.install("v", "move", stale_ticket, true), Err(TransferError::Superseded)));
    assert_eq!(content(&target), "live");
}

#[test]
fn a_ticket_expires_when_a_container_is_given_the_existing_volume() {
    let (source, target) = (host_with("stale"), host_with("live"));
    let ticket = ticket(&source, &target);
    target.mount("v");
    assert!(matches!(target.transfers.install("v", "move", ticket, true), Err(TransferError::InUse { .. })));
    assert_eq!(content(&target), "live");
}

#[test]
fn a_last_pass_fails_if_the_source_is_used_or_removed_meanwhile() {
    // Larger than what the sender buffers, so the pass cannot end before the stream is read.
    let (source, target) = (host_with(&"x".repeat(2 << 20)), Host::new());
    source.in_use.store(true, Ordering::SeqCst);
    assert!(matches!(stream(&source, &target, true), Err(TransferError::InUse { .. })));
    source.in_use.store(false, Ordering::SeqCst);
    let disturbances: [(&dyn Fn(), &str); 2] = [
        (&|| source.mount("v"), "in use"),
        (&|| source.runtime.block_on(source.volumes.remove("v")).unwrap(), "no such volume"),
    ];
    for (disturb, reason) in disturbances {
        target.transfers.discard_staged_except(&BTreeSet::new());
        let index = target.collect(target.transfers.begin_pass("v", "move", false).unwrap().unwrap());
        let stream = source.transfers.send("v", &index[..], true).unwrap();
        disturb();
        let error = target.transfers.receive("v", &source.collect(stream)[..]).unwrap_err();
        assert!(matches!(&error, TransferError::Source { message } if message.contains(reason)), "{error}");
    }
}

#[test]
fn reserved_volumes_are_remembered_across_a_restart() {
    let (host, names) = (Host::new(), BTreeSet::from(["v".to_owned()]));
    host.transfers.reserve(names).unwrap();
    let host = host.restart();
    assert!(host.transfers.is_reserved("v") && !host.transfers.is_reserved("w"));
    host.transfers.reserve(BTreeSet::new()).unwrap();
    assert!(!host.restart().transfers.is_reserved("v"));
}

#[test]
fn a_late_list_releases_and_discards_nothing_even_after_a_restart() {
    use swarm_model::volume_move::{Expected, ListVersion};
    let empty = |index| {
        let version = Some(ListVersion { cluster: swarm_model::ClusterId(u128::MAX), rewound: None, index });
        Expected { version, ..Expected::default() }
    };
    let host = Host::new();
    host.transfers.apply_list(Expected { reserved: ["v".to_owned()].into(), ..empty(5) }).unwrap();
    assert!(host.transfers.begin_pass("v", "move", false).unwrap().is_some());
    let host = host.restart();
    std::fs::create_dir(host.transfers.volumes.dir.join("v")).unwrap();
    for (index, is_kept) in [(4, true), (6, false)] {
        host.transfers.apply_list(empty(index)).unwrap();
        assert_eq!((host.transfers.is_reserved("v"), host.transfers.staged().contains_key("v")), (is_kept, is_kept));
    }
}

#[tokio::test]
async fn nothing_may_be_pruned_while_the_list_of_reserved_volumes_is_unreadable() {
    let dir = tempfile::tempdir().unwrap();
    let volumes = crate::volumes::Volumes::open(dir.path()).await.unwrap();
    volumes.create("v", Default::default(), Default::default()).await.unwrap();
    std::fs::create_dir_all(volumes.transfer_dir()).unwrap();
    std::fs::write(volumes.transfer_dir().join("reserved.json"), "[\"v").unwrap();
    let transfers = crate::volumes::transfer::Transfers::new(volumes, Box::new(|_| false));
    assert!(transfers.is_reserved("v"));
    transfers.reserve(Default::default()).unwrap();
    assert!(!transfers.is_reserved("v"));
}
