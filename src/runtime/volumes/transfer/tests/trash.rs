//! The trash: removals, checkpoints, restores from it, and how it gives way.

use super::*;
use crate::volumes::trash::Trashed;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_model::model::CopyContent;
use swarm_model::trash::{Disposal, Entry, Reason, expiry};
use swarm_model::volume_files::FileKind;

const MIB: usize = 1 << 20;

impl Host {
    /// A volume that a task has written to.
    fn used(&self, name: &str, row: &str) -> PathBuf {
        let data = self.create(name);
        self.runtime.block_on(self.volumes.begin_use(name, None)).unwrap();
        fs::write(data.join("row"), row).unwrap();
        data
    }

    fn remove(&self, name: &str, disposal: Disposal) -> Option<Entry> {
        self.runtime.block_on(self.volumes.dispose(name, disposal)).unwrap()
    }

    fn checkpoint(&self, name: &str, time: i64) -> Entry {
        self.capture(name, Reason::Checkpoint, time)
    }

    fn capture(&self, name: &str, reason: Reason, time: i64) -> Entry {
        let mut draft = self.transfers.draft(name).unwrap();
        self.transfers.update_draft(&mut draft, CopyStage::Frozen).unwrap();
        let size_bytes = fs::metadata(draft.data().join("row")).unwrap().len();
        self.transfers.keep_draft(&draft, reason, WallTime(time), size_bytes).unwrap()
    }

    fn stage(&self, id: &str, name: &str, move_id: &str) -> Result<u128> {
        self.transfers.stage_trashed(id, name, move_id, |trashed| trashed.entry.size_bytes.unwrap_or(0))?;
        let Restored::Staged(ticket) = self.transfers.restored(name, move_id)? else { panic!("it is staged") };
        Ok(ticket)
    }

    /// The replaced copy gets the ID `move_id`.
    fn install(&self, name: &str, move_id: &str, ticket: u128) -> Result<()> {
        let arrival = Arrival { move_id: move_id.into(), replace: false, stamp: None, keep_as: Some(move_id.into()) };
        self.transfers.install_arrival(name, &arrival, ticket)
    }

    fn restore(&self, id: &str, name: &str, move_id: &str) {
        self.install(name, move_id, self.stage(id, name, move_id).unwrap()).unwrap();
    }

    fn row(&self, name: &str) -> String {
        fs::read_to_string(self.data(name).join("row")).unwrap()
    }

    pub(super) fn trashed_row(&self, id: &str) -> String {
        let found = self.volumes.trash().unwrap().into_iter().find(|trashed| trashed.entry.id == id).unwrap();
        fs::read_to_string(found.data().join("row")).unwrap()
    }

    fn ids(&self) -> Vec<String> {
        self.volumes.trash().unwrap().into_iter().map(|Trashed { entry, .. }| entry.id).collect()
    }
}

/// A host whose disk has this much room above its headroom of 256 MiB.
struct SmallHost(Host);

impl SmallHost {
    fn with_spare(mebibytes: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let size = format!("size={}m", 256 + mebibytes);
        mount(Some("tmpfs"), dir.path(), Some("tmpfs"), MsFlags::empty(), Some(size.as_str())).unwrap();
        Self(Host::open(dir))
    }
}

impl Drop for SmallHost {
    fn drop(&mut self) {
        umount2(self.0.dir.path(), MntFlags::MNT_DETACH).unwrap();
    }
}

#[test]
fn a_removed_volume_comes_back_whole_after_a_restart() {
    let host = Host::new();
    let outside = tempfile::tempdir().unwrap();
    fill(&host.used("db", "rows"), outside.path());
    let entry = host.remove("db", Disposal::Trash).unwrap();
    assert_eq!(host.volumes.held("db").unwrap().unwrap().content, CopyContent::Removed);

    let host = host.restart();
    host.restore(&entry.id, "db", "back");
    assert_filled(&host.data("db"), outside.path());
    assert_eq!(host.volumes.read("db").unwrap().labels["team"], "shop");
    assert_eq!(host.ids(), [""; 0]);
}

#[test]
fn only_the_data_of_a_service_is_kept() {
    let host = Host::new();
    fs::write(host.create("standalone").join("row"), "rows").unwrap();
    fs::remove_file(host.used("empty", "").join("row")).unwrap();
    host.used("unwanted", "rows");
    assert_eq!(host.remove("standalone", Disposal::Trash), None);
    assert_eq!(host.remove("empty", Disposal::Trash), None);
    assert_eq!(host.remove("unwanted", Disposal::Delete), None);
    assert_eq!(host.ids(), [""; 0]);
}

#[test]
fn an_undelete_exchanges_the_entry_and_the_new_volume_and_a_second_one_finds_nothing() {
    let host = Host::new();
    host.used("db", "old");
    let entry = host.remove("db", Disposal::Trash).unwrap();
    host.used("db", "new");
    let late = host.stage(&entry.id, "other", "late").unwrap();

    host.restore(&entry.id, "db", "back");
    assert!(matches!(host.install("other", "late", late), Err(TransferError::Volume(VolumeError::NotInTrash(_)))));
    assert_eq!([host.row("db"), host.trashed_row("back")], ["old", "new"]);
    assert_eq!(host.ids(), ["back"]);
}

#[test]
fn an_undelete_that_a_container_overtakes_leaves_both_copies() {
    let host = Host::new();
    host.used("db", "old");
    let entry = host.remove("db", Disposal::Trash).unwrap();
    host.used("db", "new");
    let ticket = host.stage(&entry.id, "db", "back").unwrap();
    host.mount("db");
    assert!(matches!(host.install("db", "back", ticket), Err(TransferError::InUse { .. })));
    host.volumes.sweep_trash(entry.time).unwrap();
    assert_eq!([host.row("db"), host.trashed_row(&entry.id)], ["new", "old"]);
}

#[test]
fn a_checkpoint_can_be_restored_twice_and_each_restore_keeps_what_it_replaces() {
    let host = Host::new();
    host.used("db", "saved");
    let entry = host.checkpoint("db", 1);
    for later in ["first", "second"] {
        fs::write(host.data("db").join("row"), later).unwrap();
        host.restore(&entry.id, "db", later);
        assert_eq!([host.row("db"), host.trashed_row(later)], ["saved", later]);
    }
}

#[test]
fn a_sweep_deletes_what_has_expired_or_has_no_note_and_spares_what_is_unreadable_or_being_restored() {
    let host = Host::new();
    host.used("db", "rows");
    let [old, young] = [1, 2].map(|time| host.checkpoint("db", time));
    let removed = host.remove("db", Disposal::Trash).unwrap();
    let trash = host.dir.path().join(".trash");
    fs::create_dir_all(trash.join("interrupted/_data")).unwrap();
    fs::create_dir(trash.join("damaged")).unwrap();
    fs::write(trash.join("damaged/trash.json"), "{").unwrap();

    assert_eq!(host.volumes.sweep_trash(expiry(old.time)).unwrap().evicted, []);
    assert_eq!(host.ids(), [young.id, removed.id.clone()]);
    assert!(!trash.join("interrupted").exists() && trash.join("damaged").exists());

    host.stage(&removed.id, "db", "back").unwrap();
    host.volumes.sweep_trash(expiry(removed.time)).unwrap();
    assert_eq!(host.ids(), std::slice::from_ref(&removed.id));
    // The restore is cancelled.
    host.transfers.discard_staged_except(&BTreeSet::new());
    host.volumes.sweep_trash(expiry(removed.time)).unwrap();
    assert_eq!(host.ids(), [""; 0]);
}

#[test]
fn on_a_low_disk_the_oldest_entries_go_and_no_more_than_needed() {
    let SmallHost(host) = &SmallHost::with_spare(18);
    let data = host.used("db", &"x".repeat(4 * MIB));
    let entries = [1, 2, 3].map(|time| host.checkpoint("db", time));
    assert_eq!(host.volumes.sweep_trash(WallTime(4)).unwrap().evicted, []);

    fs::write(data.join("more"), vec![1; 8 * MIB]).unwrap();
    assert_eq!(host.volumes.sweep_trash(WallTime(4)).unwrap().evicted, entries[..2]);
}

#[test]
fn a_new_checkpoint_evicts_earlier_ones_only_if_that_makes_room_and_never_a_removed_volume() {
    let SmallHost(host) = &SmallHost::with_spare(14);
    host.used("gone", &"x".repeat(4 * MIB));
    let removed = host.remove("gone", Disposal::Trash).unwrap();
    host.used("db", &"x".repeat(4 * MIB));
    let earlier = host.checkpoint("db", 1);

    let refused = host.transfers.make_room(Reason::Checkpoint, 8 * MIB as u64, &[]);
    assert!(matches!(refused, Err(TransferError::NoRoom { .. })) && host.ids().len() == 2, "{refused:?}");
    host.transfers.make_room(Reason::Fill, 4 * MIB as u64, &[]).unwrap_err();
    host.transfers.make_room(Reason::Checkpoint, 4 * MIB as u64, std::slice::from_ref(&earlier.id)).unwrap_err();
    assert_eq!(host.transfers.make_room(Reason::Checkpoint, 4 * MIB as u64, &[]).unwrap(), [earlier]);
    assert_eq!(host.ids(), [removed.id]);
}

#[test]
fn without_room_for_a_copy_a_checkpoint_is_used_up_but_only_by_its_own_volume() {
    let SmallHost(host) = &SmallHost::with_spare(10);
    let saved = "x".repeat(4 * MIB);
    let data = host.used("db", &saved);
    let entry = host.checkpoint("db", 1);
    fs::write(data.join("row"), "y".repeat(4 * MIB)).unwrap();

    assert!(matches!(host.stage(&entry.id, "copy", "as"), Err(TransferError::NoRoom { .. })));
    host.restore(&entry.id, "db", "undo");
    assert!(host.row("db") == saved && host.trashed_row("undo").starts_with('y'));
    assert_eq!(host.ids(), ["undo"]);
}

#[test]
fn a_removal_needs_no_free_space() {
    let SmallHost(host) = &SmallHost::with_spare(0);
    let data = host.used("db", "rows");
    assert!(fs::write(data.join("all"), vec![1; 257 * MIB]).is_err());
    assert_eq!(host.remove("db", Disposal::Trash), None);
    assert!(host.volumes.space().unwrap().free_bytes > 250 * MIB as u64);
}

#[test]
fn a_recorded_checkpoint_retires_the_earliest_of_its_volume() {
    let host = Host::new();
    host.used("db", "rows");
    let ids: Vec<String> = (1..=11).map(|time| host.checkpoint("db", time).id).collect();
    let before = host.transfers.volumes.trash().unwrap().len();
    host.transfers.retire_checkpoints(&ids[10..], &ids[..2]).unwrap();
    assert_eq!(host.transfers.volumes.trash().unwrap().len(), before);
    host.transfers.retire_checkpoints(&ids[10..], &[]).unwrap();
    assert_eq!(host.ids(), ids[1..]);
    assert!(host.volumes.trash().unwrap().iter().all(|trashed| trashed.entry.reason == Reason::Checkpoint));
}

#[test]
fn a_copy_that_reaches_the_headroom_fails_there() {
    let SmallHost(host) = &SmallHost::with_spare(12);
    host.used("db", &"x".repeat(8 * MIB));
    let mut draft = host.transfers.draft("db").unwrap();
    host.transfers.update_draft(&mut draft, CopyStage::Frozen).unwrap_err();
    assert!(host.volumes.space().unwrap().shortage(0) < MIB as u64);
}

#[test]
fn given_up_data_outlives_a_low_disk() {
    let SmallHost(host) = &SmallHost::with_spare(10);
    let data = host.used("db", "rows");
    let given_up = host.capture("db", Reason::GivenUp, 1);
    let checkpoint = host.checkpoint("db", 2);
    fs::write(data.join("more"), vec![1; 20 * MIB]).unwrap();
    let sweep = host.volumes.sweep_trash(WallTime(3)).unwrap();
    assert_eq!((sweep.evicted, sweep.given_up), (vec![checkpoint], vec![given_up]));
}

#[test]
fn a_fill_takes_its_copy_out_of_the_trash_and_an_unused_one_expires_within_an_hour() {
    let host = Host::new();
    host.used("db", "rows");
    let checkpoint = host.checkpoint("db", 1);
    let [taken, _unused] = [2, 3].map(|time| host.capture("db", Reason::Fill, time));
    host.restore(&taken.id, "staging", "fill");
    assert_eq!((host.row("staging").as_str(), host.ids().len()), ("rows", 2));
    host.volumes.sweep_trash(WallTime(3 + 3_600_000)).unwrap();
    assert_eq!(host.ids(), [checkpoint.id]);
}

#[test]
fn the_files_of_an_entry_are_read_without_leaving_it() {
    let host = Host::new();
    let outside = tempfile::tempdir().unwrap();
    fs::write(outside.path().join("key"), "secret").unwrap();
    let data = host.used("db", "rows");
    fs::create_dir(data.join("photos")).unwrap();
    fs::write(data.join("photos/a b"), "photo").unwrap();
    std::os::unix::fs::symlink(outside.path(), data.join("link")).unwrap();
    let id = host.checkpoint("db", 1).id;
    let list = |path: &str| {
        let mut files = host.transfers.list_trashed(&id, path)?.files;
        files.sort_by(|one, other| one.name.cmp(&other.name));
        Result::Ok(Vec::from_iter(files.into_iter().map(|file| (file.name, file.kind, file.size_bytes))))
    };

    let kinds = Vec::from_iter(list("/").unwrap().into_iter().map(|(_, kind, _)| kind));
    assert_eq!(kinds, [FileKind::Symlink, FileKind::Directory, FileKind::File]);
    assert_eq!(list("/photos").unwrap(), [("a b".to_owned(), FileKind::File, 5)]);
    assert_eq!(list("/photos/a b").unwrap(), list("/photos").unwrap());
    assert_eq!(host.collect(host.transfers.read_trashed(&id, "/photos/a b").unwrap()), b"photo");
    for path in ["/link/key", "/row/below", "/missing"] {
        assert!(matches!(list(path), Err(TransferError::NoSuchFile { .. })), "{path}");
    }
}
