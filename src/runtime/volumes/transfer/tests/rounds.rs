//! Rounds that send only what has changed, on each kind of file system.

use super::*;
use nix::mount::{MntFlags, umount2};
use nix::sys::mman::{MapFlags, ProtFlags, mmap};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::process::Command;
use swarm_model::WallTime;

const NAME: &str = "db";
const MIB: u64 = 1 << 20;

/// A source on a file system of its own, and a target.
struct Pair {
    source: Host,
    target: Host,
    data: PathBuf,
}

impl Pair {
    fn on(file_system: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let image = tempfile::NamedTempFile::new().unwrap();
        let run = |command: &mut Command| assert!(command.output().unwrap().status.success(), "{command:?}");
        if file_system == "tmpfs" {
            run(Command::new("mount").args(["-t", "tmpfs", "tmpfs"]).arg(dir.path()));
        } else {
            image.as_file().set_len(1024 * MIB).unwrap();
            run(Command::new(format!("mkfs.{file_system}")).arg(image.path()));
            run(Command::new("mount").args(["-o", "loop"]).arg(image.path()).arg(dir.path()));
        }
        let source = Host::open(dir);
        Self { data: source.create(NAME), source, target: Host::new() }
    }

    /// Returns the bytes that both sides have sent. A round that is `cut` loses the end of its stream.
    fn round(&self, is_cut: bool) -> usize {
        let (source, target) = (&self.source.transfers, &self.target.transfers);
        let round = target.open_round(&[NAME.to_owned()], &[]).unwrap();
        self.source.update_shadow(NAME);
        assert_eq!(describe(&source.shadow_path(&ShadowId::shared(NAME))), describe(&self.data));
        let bases = source.assign_shadow(&ShadowId::shared(NAME), round, None).unwrap();
        let index = self.target.collect(target.standby_index(NAME, round, &bases).unwrap());
        let stream = self.source.collect(source.send_shadow(NAME, round, &index[..]).unwrap());
        if is_cut {
            target.receive_standby(NAME, round, &stream[..stream.len() / 2]).unwrap_err();
            return 0;
        }
        target.receive_standby(NAME, round, &stream[..]).unwrap();
        target.publish_round(round, &[(NAME.to_owned(), 7)].into(), WallTime(5)).unwrap();
        assert_eq!(describe(&self.standby()), describe(&self.data));
        index.len() + stream.len()
    }

    fn standby(&self) -> PathBuf {
        let published = self.target.transfers.list_standbys().unwrap().remove(NAME).flatten().unwrap();
        self.target.transfers.standby_path(NAME).join(published.generation.to_string()).join(crate::volumes::DATA)
    }

    fn open(&self, name: &str) -> std::io::Result<File> {
        File::options().read(true).write(true).create(true).truncate(false).open(self.data.join(name))
    }

    /// Many changes do not apply to what is there.
    fn change(&self, random: &mut StdRng, has_links: bool) -> std::io::Result<()> {
        let names = ["a", "b", "c", "a/x", "b/x", "a/x/y", "b/z"];
        let [name, other] = [(); 2].map(|()| names[random.random_range(0..names.len())]);
        let (path, other) = (self.data.join(name), self.data.join(other));
        let offset = random.random_range(0..300_000);
        match random.random_range(0..14) {
            0 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
            1 | 2 => fs::create_dir(&path),
            3 if has_links => fs::hard_link(&other, &path),
            4 => fs::rename(&other, &path),
            5 => symlink("/nowhere/at/all", &path),
            6 => self.open(name)?.set_len(offset),
            7 => Ok(content::punch_hole(&self.open(name)?, offset..offset + 70_000)?),
            8 => fs::set_permissions(&path, fs::Permissions::from_mode(random.random_range(0o700..0o777))),
            9 => xattr::set(&path, "trusted.note", &offset.to_le_bytes()),
            _ => self.open(name)?.write_all_at(&vec![random.random(); random.random_range(1..70_000)], offset),
        }
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        umount2(self.source.dir.path(), MntFlags::MNT_DETACH).unwrap();
    }
}

fn follows_random_changes(file_system: &str) {
    let pair = Pair::on(file_system);
    let mut random = StdRng::seed_from_u64(1);
    for step in 0..120 {
        for stage in [CopyStage::Live, CopyStage::Brief] {
            for _ in 0..3 {
                let _ = pair.change(&mut random, step >= 90);
            }
            if random.random_bool(0.5) {
                pair.source.transfers.update_shadow(&ShadowId::shared(NAME), stage, 0).unwrap();
            }
        }
        let _ = pair.change(&mut random, false);
        pair.round(random.random_bool(0.15));
    }
}

#[test]
fn a_standby_follows_random_changes_on_ext4() {
    follows_random_changes("ext4");
}

#[test]
fn a_standby_follows_random_changes_on_xfs() {
    follows_random_changes("xfs");
}

#[test]
fn a_standby_follows_random_changes_on_tmpfs() {
    follows_random_changes("tmpfs");
}

#[test]
fn a_write_through_a_mapping_is_copied() {
    let pairs = ["ext4", "xfs", "tmpfs"].map(Pair::on);
    let pages = pairs.each_ref().map(|pair| {
        let file = pair.open("mapped").unwrap();
        file.write_all_at(&vec![1; MIB as usize], 0).unwrap();
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: the mapping is new, and the file is longer.
        unsafe { mmap(None, 4096.try_into().unwrap(), access, MapFlags::MAP_SHARED, &file, 0) }.unwrap().cast::<u8>()
    });
    for value in 2..6 {
        // SAFETY: the pages stay mapped.
        pages.iter().for_each(|page| unsafe { page.write_volatile(value) });
        // The timestamps of the files then count as settled.
        if value == 3 {
            std::thread::sleep(send::SETTLE + std::time::Duration::from_millis(100));
        }
        for pair in &pairs {
            pair.round(false);
            assert_eq!(fs::read(pair.standby().join("mapped")).unwrap()[0], value);
        }
    }
}

#[test]
fn a_write_through_a_name_that_is_gone_is_copied() {
    for pair in ["ext4", "xfs", "tmpfs"].map(Pair::on) {
        let [kept, passing] = ["kept", "passing"].map(|name| pair.data.join(name));
        fs::write(&kept, "old").unwrap();
        pair.round(false);
        fs::hard_link(&kept, &passing).unwrap();
        fs::write(&passing, "new").unwrap();
        fs::remove_file(&passing).unwrap();
        pair.round(false);
    }
}

#[test]
fn a_round_sends_neither_unchanged_entries_nor_unchanged_blocks() {
    for file_system in ["ext4", "xfs"] {
        let pair = Pair::on(file_system);
        (0..500).for_each(|number| fs::write(pair.data.join(format!("upload-{number}")), "picture").unwrap());
        let database = pair.open("database").unwrap();
        database.write_all_at(&vec![1; 8 * MIB as usize], 0).unwrap();
        assert!(pair.round(false) > 8 * MIB as usize);
        for page in 0..4 {
            database.write_all_at(b"row", page * MIB).unwrap();
            let sent = pair.round(false);
            // The spare generation is two rounds old.
            assert!(sent < 2 * content::BLOCK_BYTES + 1000, "{file_system}: {sent} bytes in round {page}");
        }
    }
}

#[test]
fn a_standby_is_filled_again_after_its_directory_was_emptied() {
    let pair = Pair::on("tmpfs");
    fs::write(pair.data.join("rows"), "all").unwrap();
    for _ in 0..3 {
        pair.round(false);
    }
    fs::remove_file(pair.standby().join("rows")).unwrap();
    pair.round(false);
    pair.round(false);
}

#[test]
fn changes_beyond_the_kernels_queue_of_events_are_copied() {
    let pair = Pair::on("tmpfs");
    let names = ["busy", "other", "last"];
    names.iter().for_each(|name| fs::write(pair.data.join(name), "old").unwrap());
    pair.round(false);
    let limit: usize = fs::read_to_string("/proc/sys/fs/fanotify/max_queued_events").unwrap().trim().parse().unwrap();
    for number in 0..limit {
        let path = pair.data.join(number.to_string());
        fs::create_dir(&path).and_then(|()| fs::remove_dir(&path)).unwrap();
    }
    fs::write(pair.data.join("last"), "new").unwrap();
    pair.round(false);
}
