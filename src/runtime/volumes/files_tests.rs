use super::manifest::{CACHE, MANIFEST};
use super::pass::TEMPORARY;
use super::*;
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use swarm_model::model::CopyContent;

struct Fixture {
    dir: tempfile::TempDir,
    volumes: Volumes,
    data: PathBuf,
}

impl Fixture {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path().join("volumes")).await.unwrap();
        let data = volumes.create("v", BTreeMap::new(), BTreeMap::new()).await.unwrap().mountpoint;
        Self { dir, volumes, data }
    }

    fn version(&self, files: &[(&str, &str)]) -> Source {
        let directory = tempfile::tempdir_in(self.dir.path()).unwrap().keep();
        for (name, text) in files {
            fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
            fs::write(directory.join(name), text).unwrap();
        }
        Source {
            layers: vec![directory.clone()],
            directory,
            owner: (1000, 1001),
            unprivileged_owner: (500, 500),
            in_place: false,
        }
    }

    async fn start(&self, source: &Source) -> Vec<String> {
        self.volumes.sync_files("v", source.clone(), "task", Occasion::Start).await.unwrap()
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.data.join(name)).ok()
    }

    async fn content(&self) -> CopyContent {
        self.volumes.copy("v").await.unwrap().unwrap().content
    }
}

#[tokio::test]
async fn changes_to_a_base_and_the_way_back_give_what_whole_versions_give() {
    let it = Fixture::new().await;
    let base = it.version(&["code", "both", "edited", "emptied", "gone", "same"].map(|name| (name, "1")));
    let whole =
        it.version(&[("code", "2"), ("both", "2"), ("edited", "1"), ("emptied", "1"), ("same", "1"), ("new", "2")]);
    let upper = it.version(&[("code", "2"), ("both", "2"), ("gone", "stands for a whiteout"), ("new", "2")]);
    let changed = Source { layers: vec![base.directory.clone(), upper.directory], ..whole };
    it.start(&base).await;
    for (name, text) in [("both", "container"), ("edited", "container"), ("emptied", "")] {
        fs::write(it.data.join(name), text).unwrap();
    }
    // It is not read again.
    fs::write(changed.directory.join("same"), "unread").unwrap();
    let all =
        || ["code", "both", "edited", "emptied", "gone", "same", "new"].map(|name| it.read(name).unwrap_or_default());
    assert_eq!(it.start(&changed).await, ["/both"]);
    assert_eq!(all(), ["2", "container", "container", "", "", "1", "2"]);
    assert_eq!(it.start(&base).await, [""; 0]);
    assert_eq!(all(), ["1", "container", "container", "", "1", "1", ""]);
}

#[tokio::test]
async fn a_file_of_the_base_that_a_container_has_kept_out_is_still_the_project_s() {
    let it = Fixture::new().await;
    fs::write(it.data.join("taken"), "container").unwrap();
    let base = it.version(&[("taken", "1"), ("dir/code", "1")]);
    let whole = it.version(&[("taken", "1"), ("dir/code", "1"), ("dir/new/file", "2")]);
    let upper = it.version(&[("dir/new/file", "2")]);
    let changed = Source { layers: vec![base.directory.clone(), upper.directory], ..whole };
    for (source, added) in [(&base, None), (&changed, Some("2")), (&changed, Some("2")), (&base, None)] {
        assert_eq!(it.volumes.sync_files("v", source.clone(), "task", Occasion::Prepare).await.unwrap(), ["/taken"]);
        assert_eq!(it.start(source).await, ["/taken"]);
        assert_eq!(it.read("dir/new/file").as_deref(), added);
    }
    fs::remove_file(it.data.join("taken")).unwrap();
    it.start(&base).await;
    assert_eq!(it.read("taken").unwrap(), "1");
}

#[tokio::test]
async fn a_directory_that_was_a_container_s_file_for_a_while_gets_its_files_again() {
    let it = Fixture::new().await;
    let source = it.version(&[("dir/code", "1")]);
    it.start(&source).await;
    fs::remove_dir_all(it.data.join("dir")).unwrap();
    fs::write(it.data.join("dir"), "container").unwrap();
    it.start(&source).await;
    fs::remove_file(it.data.join("dir")).unwrap();
    fs::create_dir(it.data.join("dir")).unwrap();
    it.start(&source).await;
    assert_eq!(it.read("dir/code").unwrap(), "1");
}

#[tokio::test]
async fn a_new_version_replaces_what_is_unchanged_and_keeps_what_a_container_wrote() {
    let it = Fixture::new().await;
    let names = ["code", "both", "edited", "gone", "gone-edited", "dir/gone", "uploads/sample"];
    let first = it.version(&names.map(|name| (name, "1")));
    assert_eq!(it.start(&first).await, [""; 0]);
    for name in ["both", "edited", "gone-edited", "uploads/photo", "clash"] {
        fs::write(it.data.join(name), "container").unwrap();
    }
    let second = it.version(&[("code", "2"), ("both", "2"), ("edited", "1"), ("clash", "2"), ("dir", "2")]);
    assert_eq!(
        it.volumes.sync_files("v", second.clone(), "task", Occasion::Prepare).await.unwrap(),
        ["/both", "/clash"]
    );
    assert_eq!(it.read("code").unwrap(), "1", "not before the start");
    for _ in 0..2 {
        assert_eq!(it.start(&second).await, ["/both", "/clash"]);
    }
    for name in ["both", "edited", "gone-edited", "uploads/photo", "clash"] {
        assert_eq!(it.read(name).unwrap(), "container", "{name}");
    }
    assert_eq!(["code", "dir"].map(|name| it.read(name).unwrap()), ["2", "2"]);
    assert_eq!(["gone", "uploads/sample"].map(|name| it.read(name)), [None, None]);

    fs::write(it.data.join("both"), "").unwrap();
    assert_eq!(it.start(&second).await, ["/clash"]);
    assert_eq!(it.read("both").unwrap(), "2");
    it.start(&first).await;
    assert_eq!(["code", "dir/gone"].map(|name| it.read(name).unwrap()), ["1", "1"]);
}

#[tokio::test]
async fn a_manifest_that_has_come_with_other_data_is_read_again() {
    let (it, other) = (Fixture::new().await, Fixture::new().await);
    it.start(&it.version(&[("code", "1")])).await;
    other.start(&other.version(&[("code", "1"), ("more", "1")])).await;
    assert_eq!(it.content().await, CopyContent::Empty);
    fs::rename(other.data.with_file_name(MANIFEST), it.data.with_file_name(MANIFEST)).unwrap();
    assert_eq!(it.content().await, CopyContent::Data, "a shipped file is missing");
}

#[tokio::test]
async fn modes_and_links_are_kept_and_the_container_s_user_owns_the_files() {
    let it = Fixture::new().await;
    let source = it.version(&[("bin/run", "x")]);
    fs::set_permissions(source.directory.join("bin/run"), Permissions::from_mode(0o4750)).unwrap();
    symlink("bin/run", source.directory.join("link")).unwrap();
    it.start(&source).await;
    let copied = it.dir.path().join("copy");
    copy(&source, &copied).unwrap();
    for root in [&it.data, &copied] {
        let meta = root.join("bin/run").metadata().unwrap();
        assert_eq!((meta.mode() & 0o7777, meta.uid(), meta.gid()), (0o750, 1000, 1001));
        assert_eq!(root.metadata().unwrap().uid(), 1000);
        assert_eq!(fs::read_link(root.join("link")).unwrap(), Path::new("bin/run"));
    }
}

#[tokio::test]
async fn a_link_that_a_container_made_is_never_followed() {
    let it = Fixture::new().await;
    it.start(&it.version(&[("dir/file", "1"), ("file", "1")])).await;
    let outside = it.version(&[("file", "1")]).directory;
    fs::remove_dir_all(it.data.join("dir")).unwrap();
    fs::remove_file(it.data.join("file")).unwrap();
    symlink(&outside, it.data.join("dir")).unwrap();
    symlink(outside.join("file"), it.data.join("file")).unwrap();
    symlink(outside.join("file"), it.data.join(TEMPORARY)).unwrap();
    it.start(&Source { in_place: true, ..it.version(&[("dir/file", "2"), ("file", "2"), ("new", "2")]) }).await;
    it.start(&it.version(&[])).await;
    assert_eq!(fs::read_to_string(outside.join("file")).unwrap(), "1");
}

#[tokio::test]
async fn a_copy_counts_as_empty_until_a_container_writes_data() {
    for written in ["code", "new/upload"] {
        let it = Fixture::new().await;
        it.start(&it.version(&[("code", "1")])).await;
        for directory in [CACHE, "new"] {
            fs::create_dir(it.data.join(directory)).unwrap();
        }
        fs::write(it.data.join(CACHE).join("code.pyc"), "x").unwrap();
        fs::write(it.data.join("mount-point"), "").unwrap();
        assert_eq!(it.content().await, CopyContent::Empty);
        fs::write(it.data.join(written), "data").unwrap();
        it.start(&it.version(&[("code", "1")])).await;
        assert_eq!(it.content().await, CopyContent::Data, "{written}");
        fs::write(it.data.join(written), "").unwrap();
        assert_eq!(it.content().await, CopyContent::Empty, "{written}");
    }
}

/// One that is large enough to be tracked.
fn large(it: &Fixture, code: &str) -> Source {
    let names = Vec::from_iter((0..unwritten::TRACKED_ENTRIES_MIN).map(|number| format!("many/{number}")));
    let files = names.iter().map(|name| (name.as_str(), "1")).chain([("dir/code", code), ("dir/other", "1")]);
    it.version(&Vec::from_iter(files))
}

#[tokio::test]
async fn a_large_copy_is_tracked_through_versions_and_harmless_changes_until_any_kind_of_write() {
    let mut it = Fixture::new().await;
    let (first, second) = (large(&it, "1"), large(&it, "2"));
    it.start(&first).await;
    assert_eq!(it.content().await, CopyContent::Empty);
    it.start(&second).await;
    let sh = |data: &Path, script: &str| {
        assert!(std::process::Command::new("sh").args(["-ec", script]).current_dir(data).status().unwrap().success());
    };
    for harmless in ["cat many/1 > /dev/null; : > mount-point; mkdir new __pycache__", "echo x > __pycache__/a"] {
        sh(&it.data, harmless);
        assert_eq!(it.content().await, CopyContent::Empty, "{harmless}");
        assert!(it.volumes.trackers.is_on("v"), "{harmless}");
    }
    for write in [
        "echo 3 > dir/code",
        "rm dir/code",
        "echo 3 > dir/upload",
        "mkdir -p dir/a/b; echo 3 > dir/a/b/upload",
        "mv dir/code ../../moved",
        "mv dir ../../moved; mkdir dir; cp -p ../../moved/other dir",
        "ln dir/code link; echo 3 > link; rm link",
        "ln dir/code __pycache__/link; echo 3 > __pycache__/link",
    ] {
        sh(&it.data, "cp -a dir ../../saved");
        // As after a restart of the daemon.
        it.volumes = Volumes::open(it.dir.path().join("volumes")).await.unwrap();
        assert_eq!(it.content().await, CopyContent::Empty, "before {write}");
        assert!(it.volumes.trackers.is_on("v"), "before {write}");
        sh(&it.data, write);
        for _ in 0..2 {
            assert_eq!(it.content().await, CopyContent::Data, "{write}");
        }
        sh(&it.data, "rm -rf dir ../../moved __pycache__/link; mv ../../saved dir");
    }
}

#[tokio::test]
async fn a_removed_volume_gives_its_watcher_back() {
    let it = Fixture::new().await;
    it.start(&large(&it, "1")).await;
    it.volumes.scan().await.unwrap();
    assert!(it.volumes.trackers.is_on("v"));
    it.volumes.remove("v").await.unwrap();
    it.volumes.scan().await.unwrap();
    assert!(!it.volumes.trackers.is_on("v"));
}

#[tokio::test]
async fn a_write_through_a_mapping_is_found_whenever_the_file_was_opened() {
    use nix::sys::mman::{MapFlags, ProtFlags, mmap};
    for is_opened_first in [true, false] {
        let it = Fixture::new().await;
        it.start(&large(&it, "1")).await;
        if !is_opened_first {
            assert_eq!(it.content().await, CopyContent::Empty);
        }
        let file = File::options().read(true).write(true).open(it.data.join("dir/code")).unwrap();
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: the mapping is new, and is never removed.
        let mapped = unsafe { mmap(None, 1.try_into().unwrap(), access, MapFlags::MAP_SHARED, &file, 0) }.unwrap();
        for _ in 0..2 {
            assert_eq!(it.content().await, CopyContent::Empty);
        }
        // SAFETY: the file has one byte.
        unsafe { mapped.cast::<u8>().write_volatile(b'2') };
        assert_eq!(it.content().await, CopyContent::Data, "{is_opened_first}");
    }
}

#[tokio::test]
async fn an_ended_container_gives_the_volume_back_only_if_it_still_has_its_version() {
    let it = Fixture::new().await;
    let [old, new] = ["1", "2"].map(|text| Source { in_place: true, ..it.version(&[("conf", text)]) });
    it.start(&old).await;
    let inode = it.data.join("conf").metadata().unwrap().ino();
    it.start(&new).await;
    for (ended, expected) in [("another", "2"), ("task", "1")] {
        it.volumes.sync_files("v", old.clone(), "old", Occasion::After(ended.to_owned())).await.unwrap();
        assert_eq!(it.read("conf").unwrap(), expected);
    }
    assert_eq!(it.data.join("conf").metadata().unwrap().ino(), inode);
}

#[tokio::test]
async fn files_that_a_restore_has_brought_back_are_replaced_unless_a_container_wrote_them() {
    for keeps_manifest in [true, false] {
        let it = Fixture::new().await;
        it.start(&it.version(&[("code", "1"), ("edited", "1")])).await;
        fs::write(it.data.join("edited"), "container").unwrap();
        let copy = |from: &Path, to: &Path| {
            assert!(std::process::Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
        };
        copy(&it.data, &it.dir.path().join("backup"));
        let second = it.version(&[("code", "2"), ("edited", "2")]);
        it.start(&second).await;
        copy(&it.dir.path().join("backup"), &it.data);
        if !keeps_manifest {
            fs::remove_file(it.data.with_file_name(MANIFEST)).unwrap();
        }
        assert_eq!(it.start(&second).await, ["/edited"]);
        assert_eq!([it.read("code").unwrap(), it.read("edited").unwrap()], ["2", "container"]);
    }
}

#[tokio::test]
async fn the_files_belong_to_the_first_user_other_than_root() {
    let it = Fixture::new().await;
    for (uid, names) in [(0, &["dir/a"][..]), (1000, &["dir/a"]), (0, &["dir/a", "b"]), (2000, &["dir/a", "b"])] {
        let files: Vec<_> = names.iter().map(|name| (*name, "1")).collect();
        it.start(&Source { owner: (uid, uid), ..it.version(&files) }).await;
    }
    assert_eq!(["", "dir", "dir/a", "b"].map(|name| it.data.join(name).metadata().unwrap().uid()), [1000; 4]);
}

#[tokio::test]
async fn what_a_container_deleted_stays_deleted_also_after_a_move() {
    for is_moved in [false, true] {
        let it = Fixture::new().await;
        let first = it.version(&[("code", "1"), ("install.php", "1"), ("setup/step", "1")]);
        it.start(&first).await;
        fs::remove_file(it.data.join("install.php")).unwrap();
        fs::remove_dir_all(it.data.join("setup")).unwrap();
        if is_moved {
            fs::remove_file(it.data.with_file_name(MANIFEST)).unwrap();
        }
        assert_eq!(it.start(&first).await, [""; 0]);
        assert_eq!(it.content().await, CopyContent::Data);

        let second = it.version(&[("new", "2"), ("install.php", "2"), ("setup/step", "1"), ("setup/more", "2")]);
        for _ in 0..2 {
            assert_eq!(it.start(&second).await, ["/install.php", "/setup/more"]);
        }
        assert_eq!(["new", "install.php", "setup"].map(|name| it.data.join(name).exists()), [true, false, false]);
        fs::write(it.data.join("install.php"), "").unwrap();
        it.start(&second).await;
        assert_eq!(it.read("install.php").unwrap(), "2");
    }
}

#[tokio::test]
async fn a_file_that_a_restored_version_never_had_is_not_taken_for_deleted() {
    let it = Fixture::new().await;
    it.start(&it.version(&[("code", "1")])).await;
    let backup = it.dir.path().join("backup");
    fs::rename(&it.data, &backup).unwrap();
    fs::create_dir(&it.data).unwrap();
    let second = it.version(&[("code", "2"), ("new", "2")]);
    it.start(&second).await;
    assert_eq!(it.read("code").unwrap(), "2");
    fs::remove_dir_all(&it.data).unwrap();
    fs::rename(&backup, &it.data).unwrap();
    it.start(&second).await;
    assert_eq!(it.read("new").unwrap(), "2");
}

#[tokio::test]
async fn an_owner_from_the_project_goes_before_the_container_s_user() {
    for is_update in [false, true] {
        let it = Fixture::new().await;
        let [first, second] = ["1", "2"].map(|text| it.version(&[("uploads/one", text), ("code", text)]));
        if is_update {
            it.start(&first).await;
        }
        lchown(second.directory.join("uploads"), None, Some(33)).unwrap();
        lchown(second.directory.join("uploads/one"), Some(33), Some(33)).unwrap();
        it.start(&second).await;
        let owner = |name| it.data.join(name).metadata().map(|meta| (meta.uid(), meta.gid())).unwrap();
        assert_eq!(["uploads", "uploads/one", "code"].map(owner), [(1000, 33), (33, 33), (1000, 1001)]);
    }
}

#[tokio::test]
async fn for_root_the_checkout_s_user_owns_what_is_writable_or_private() {
    let it = Fixture::new().await;
    let source = Source { owner: (0, 0), ..it.version(&[("conf", "1"), ("key", "1")]) };
    fs::set_permissions(source.directory.join("key"), Permissions::from_mode(0o600)).unwrap();
    it.start(&source).await;
    let copied = it.dir.path().join("copy");
    copy(&source, &copied).unwrap();
    let owners = |root: &Path| ["conf", "key"].map(|name| root.join(name).metadata().unwrap().uid());
    assert_eq!([owners(&it.data), owners(&copied)], [[500, 500], [0, 500]]);
}

#[tokio::test]
async fn modes_that_a_container_has_set_stay_when_the_volume_arrives_on_another_node() {
    let it = Fixture::new().await;
    let source = it.version(&[("dir/db", "1"), ("key", "1"), ("run", "1")]);
    it.start(&source).await;
    let modes = [("", 0o2775), ("dir", 0o777), ("dir/db", 0o666), ("key", 0o600)];
    for (name, mode) in modes {
        fs::set_permissions(it.data.join(name), Permissions::from_mode(mode)).unwrap();
    }
    fs::set_permissions(source.directory.join("run"), Permissions::from_mode(0o755)).unwrap();
    fs::remove_file(it.data.with_file_name(MANIFEST)).unwrap();
    for _ in 0..2 {
        it.start(&source).await;
        for (name, mode) in modes.into_iter().chain([("run", 0o755)]) {
            assert_eq!(it.data.join(name).metadata().unwrap().mode() & 0o7777, mode, "{name}");
        }
    }
}

#[tokio::test]
async fn a_volume_that_arrives_without_its_manifest_has_only_true_conflicts() {
    let fixture = Fixture::new().await;
    let names = ["both", "conf/edited", "replaced"];
    let first = fixture.version(&names.map(|name| (name, "1")));
    fixture.start(&first).await;
    fs::remove_file(fixture.data.join("replaced")).unwrap();
    for name in names {
        fs::write(fixture.data.join(name), "container").unwrap();
    }
    let second = fixture.version(&[("both", "2"), ("conf/edited", "1"), ("replaced", "1"), ("new", "2")]);
    for _ in 0..2 {
        fs::remove_file(fixture.data.with_file_name(MANIFEST)).unwrap();
        assert_eq!(fixture.start(&second).await, ["/both"]);
    }
    assert_eq!(fixture.start(&first).await, [""; 0]);
    assert_eq!(names.map(|name| fixture.read(name).unwrap()), ["container"; 3]);
}

/// A SQLite database in the mode with a write-ahead log, or else with a rollback journal.
fn sqlite(has_wal: bool, rows: &str) -> String {
    format!("SQLite format 3\0\x10\0{}{rows}", if has_wal { "\x02\x02" } else { "\x01\x01" })
}

#[tokio::test]
async fn a_journal_is_never_put_beside_a_database_and_never_removed() {
    let fixture = Fixture::new().await;
    let seed = sqlite(true, "seed");
    fixture.start(&fixture.version(&[("seeded.db", &seed), ("seeded.db-wal", "more rows")])).await;
    fs::write(fixture.data.join("orders"), sqlite(true, "500 orders")).unwrap();
    let conflicts = fixture.start(&fixture.version(&[("orders-wal", "a test row"), ("orders-shm", "index")])).await;
    assert_eq!(conflicts, [""; 0]);
    assert_eq!(["orders-wal", "orders-shm"].map(|name| fixture.read(name)), [None, None]);
    assert_eq!(["seeded.db", "seeded.db-wal"].map(|name| fixture.read(name).unwrap()), [&seed, "more rows"]);
}

#[tokio::test]
async fn a_database_is_replaced_only_until_a_container_writes_to_it_or_to_its_log() {
    for (written, content, is_replaced) in [
        ("app.db", sqlite(true, "orders"), false),
        ("app.db-wal", "orders".to_owned(), false),
        ("app.db-journal", "orders".to_owned(), false),
        ("app.db-wal", String::new(), true),
    ] {
        let fixture = Fixture::new().await;
        fixture.start(&fixture.version(&[("app.db", &sqlite(true, "1"))])).await;
        fs::write(fixture.data.join(written), &content).unwrap();
        let before = fixture.read("app.db").unwrap();
        let second = sqlite(true, "2");
        assert_eq!(fixture.start(&fixture.version(&[("app.db", &second)])).await, [""; 0]);
        assert_eq!(fixture.read("app.db").unwrap(), if is_replaced { second } else { before }, "{written}");
        fixture.start(&fixture.version(&[])).await;
        assert_eq!(fixture.read("app.db").is_none(), is_replaced, "{written}");
    }
}

#[tokio::test]
async fn a_database_that_is_mounted_alone_stays_if_its_log_is_out_of_sight() {
    for (has_wal, expected) in [(true, "1"), (false, "2")] {
        let fixture = Fixture::new().await;
        for rows in ["1", "2"] {
            fixture.start(&Source { in_place: true, ..fixture.version(&[("app.db", &sqlite(has_wal, rows))]) }).await;
        }
        assert_eq!(fixture.read("app.db").unwrap(), sqlite(has_wal, expected));
    }
}

#[tokio::test]
async fn a_database_of_many_files_is_replaced_as_a_whole_or_not_at_all() {
    for is_written in [true, false] {
        let fixture = Fixture::new().await;
        fixture.start(&fixture.version(&[("db/MANIFEST-000002", "1"), ("db/000003.ldb", "1"), ("code", "1")])).await;
        if is_written {
            fs::write(fixture.data.join("db/000004.log"), "orders").unwrap();
        }
        let second = fixture.version(&[("db/MANIFEST-000007", "2"), ("db/000008.log", "2"), ("code", "2")]);
        assert_eq!(fixture.start(&second).await, [""; 0]);
        let has = |name: &str| fixture.read(name).is_some();
        assert_eq!([has("db/000003.ldb"), has("db/000008.log")], [is_written, !is_written]);
        assert_eq!(fixture.read("code").unwrap(), "2");
        fixture.start(&fixture.version(&[])).await;
        assert_eq!(has("db/000003.ldb"), is_written);
    }
}
