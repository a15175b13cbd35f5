//! The stream: what a pass sends, and what the receiver makes of it.

use super::*;
use crate::volumes::transfer::format::{CHUNK_BYTES, Entry, Header, Record, STREAM_MAGIC, write_frame};
use crate::volumes::transfer::inode::Special;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use std::time::Duration;

/// Longer than a tick of the clock that file systems take timestamps from.
const SETTLE: Duration = Duration::from_millis(30);

/// A source directory, its copy, and the copy's index.
struct Pair {
    dir: tempfile::TempDir,
    index: Index,
}

impl Pair {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for name in ["source", "copy", "outside"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        Self { dir, index: Index::default() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn stream(&self) -> Vec<u8> {
        let volume = Volume {
            name: "v".to_owned(),
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
            created_at: String::new(),
            owner: None,
            mountpoint: self.path("source"),
        };
        let root = open_host_dir(&volume.mountpoint).unwrap();
        let mut stream = Vec::new();
        let pass = send::Pass { volume: &volume, root: &root, index: &self.index, last: false, settle: SETTLE };
        pass.send(&mut stream, || Ok(())).unwrap();
        stream
    }

    /// The data bytes and the number of changes. After a failure the index is rebuilt, as `begin_pass` does.
    fn apply(&mut self, mut stream: &[u8]) -> Result<(u64, u64)> {
        let root = open_host_dir(&self.path("copy")).unwrap();
        let base = std::mem::take(&mut self.index);
        let header = receive::read_header(&mut stream);
        match header.and_then(|header| receive::apply(stream, &header, &root, base, &AtomicU64::default())) {
            Ok(applied) => {
                self.index = applied.index;
                Ok((applied.data_bytes, applied.changes))
            }
            Err(error) => {
                self.index = Index::scan(&root).unwrap();
                Err(error)
            }
        }
    }

    fn pass(&mut self) -> (u64, u64) {
        let sent = self.apply(&self.stream()).unwrap();
        assert_eq!(describe(&self.path("copy")), describe(&self.path("source")));
        sent
    }
}

#[test]
fn a_copy_keeps_everything_and_a_second_pass_changes_nothing() {
    let mut pair = Pair::new();
    fill(&pair.path("source"), &pair.path("outside"));
    pair.pass();
    assert_filled(&pair.path("copy"), &pair.path("outside"));
    assert_eq!(pair.pass(), (0, 0));
}

#[test]
fn only_the_changed_chunks_of_a_file_are_sent() {
    let mut pair = Pair::new();
    let file = File::create(pair.path("source/table")).unwrap();
    file.write_all_at(&vec![7; 8 * CHUNK_BYTES], 0).unwrap();
    assert_eq!(pair.pass().0, 8 * CHUNK_BYTES as u64);
    file.write_all_at(b"row", 3 * CHUNK_BYTES as u64 + 5).unwrap();
    assert_eq!(pair.pass().0, CHUNK_BYTES as u64);
}

#[test]
fn a_file_that_was_just_written_gets_no_stamp() {
    let mut pair = Pair::new();
    fs::write(pair.path("source/new"), "x").unwrap();
    let (host, root) = (Host::new(), open_host_dir(&pair.path("source")).unwrap());
    let (volume, settle, mut stream) = (host.transfers.new_volume("v"), Duration::from_secs(3600), Vec::new());
    let pass = send::Pass { volume: &volume, root: &root, index: &pair.index, last: false, settle };
    pass.send(&mut stream, || Ok(())).unwrap();
    pair.apply(&stream).unwrap();
    assert_eq!(pair.index.files[&b"new"[..]].stamp, None);
}

#[test]
fn a_store_through_an_already_dirty_mapping_is_not_missed() {
    let mut pair = Pair::new();
    let file = File::options().read(true).write(true).create_new(true).open(pair.path("source/mapped")).unwrap();
    file.write_all_at(&[0; 4096], 0).unwrap();
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: a new mapping of an open file, at an address that the kernel chooses.
    let page = unsafe {
        libc::mmap(std::ptr::null_mut(), 4096, access, libc::MAP_SHARED, std::os::fd::AsRawFd::as_raw_fd(&file), 0)
    };
    assert_ne!(page, libc::MAP_FAILED);
    for value in 1..=3 {
        // SAFETY: the page is mapped and writable, and only this thread uses the mapping.
        unsafe { page.cast::<u8>().write_volatile(value) };
        std::thread::sleep(2 * SETTLE);
        pair.pass();
        assert_eq!(fs::read(pair.path("copy/mapped")).unwrap()[0], value);
    }
    // SAFETY: the mapping is not used again.
    unsafe { libc::munmap(page, 4096) };
}

#[test]
fn a_rewrite_that_restores_size_and_mtime_is_not_missed() {
    let mut pair = Pair::new();
    for content in ["old", "new"] {
        fs::write(pair.path("source/file"), content).unwrap();
        File::open(pair.path("source/file")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        std::thread::sleep(2 * SETTLE);
        assert_eq!(pair.pass().0, 3);
    }
}

/// One random change among a few names, so that names change type and links form and break. Many attempts fail.
fn mutate(dir: &Path, rng: &mut StdRng) -> io::Result<()> {
    let mut pick = || dir.join(["a", "b", "c", "a/a", "a/b", "b/a", "a/a/a"][rng.random_range(0..7)]);
    let (path, other) = (pick(), pick());
    let open = || File::options().write(true).create(true).truncate(false).open(&path);
    let offset = rng.random_range(0..3 * CHUNK_BYTES as u64);
    match rng.random_range(0..12) {
        0 | 1 => fs::create_dir(&path),
        2 => crate::image::tree::remove_path(&path),
        3 => fs::rename(&path, other),
        4 => fs::hard_link(&path, other),
        5 => symlink("missing/target", &path),
        6 => open()?.set_len(offset),
        7 => {
            use nix::fcntl::{FallocateFlags as Flags, fallocate};
            let mode = Flags::FALLOC_FL_PUNCH_HOLE | Flags::FALLOC_FL_KEEP_SIZE;
            Ok(fallocate(&open()?, mode, offset.cast_signed(), 70_000)?)
        }
        8 if rng.random() => xattr::set(&path, "user.x", &offset.to_le_bytes()),
        8 => xattr::remove(&path, "user.x"),
        _ => {
            let mut bytes = vec![0; rng.random_range(1..20_000)];
            rng.fill_bytes(&mut bytes);
            open()?.write_all_at(&bytes, offset)
        }
    }
}

#[test]
fn a_pass_converges_after_any_changes_and_any_interrupted_pass() {
    for seed in 0..6 {
        let (mut pair, mut rng) = (Pair::new(), StdRng::seed_from_u64(seed));
        for _ in 0..20 {
            for _ in 0..6 {
                let _ = mutate(&pair.path("source"), &mut rng);
            }
            let stream = pair.stream();
            if rng.random_bool(0.3) {
                let result = pair.apply(&stream[..rng.random_range(0..stream.len())]);
                assert!(matches!(result, Err(TransferError::Interrupted(_))), "seed {seed}: {result:?}");
            } else {
                pair.apply(&stream).unwrap();
                assert_eq!(describe(&pair.path("copy")), describe(&pair.path("source")), "seed {seed}");
            }
        }
    }
}

#[test]
fn a_stream_that_is_cut_anywhere_is_rejected() {
    let mut pair = Pair::new();
    fs::create_dir(pair.path("source/dir")).unwrap();
    fs::write(pair.path("source/dir/file"), "content").unwrap();
    let stream = pair.stream();
    for cut in 0..stream.len() {
        assert!(matches!(pair.apply(&stream[..cut]), Err(TransferError::Interrupted(_))), "cut at {cut}");
    }
}

#[test]
fn damaged_content_is_rejected() {
    let mut pair = Pair::new();
    fs::write(pair.path("source/file"), "content").unwrap();
    let mut stream = pair.stream();
    let at = stream.windows(7).position(|bytes| bytes == b"content").unwrap();
    stream[at] ^= 1;
    assert!(matches!(pair.apply(&stream), Err(TransferError::Malformed { .. })));
}

#[test]
fn a_stream_cannot_reach_outside_the_staging_directory() {
    let mut pair = Pair::new();
    fs::write(pair.path("outside/secret"), "secret").unwrap();
    let before = describe(&pair.path("outside"));
    let plain = Attributes { mode: 0o777, uid: 5, gid: 5, atime: (1, 0), mtime: (1, 0), xattrs: BTreeMap::new() };
    let entry = |name: &str, entry| Record::Entry(name.into(), entry);
    let escape = || entry("a", Entry::Special(Special::Symlink(b"../outside".to_vec()), plain.clone()));
    let file = || Entry::File { attributes: plain.clone(), size: 0, stamp: None };
    let streams = [
        vec![entry("..", Entry::Directory(plain.clone())), Record::End],
        vec![entry("../outside/new", file()), Record::End],
        vec![escape(), entry("a/new", file()), Record::End],
        vec![escape(), entry("a", Entry::Directory(plain.clone())), Record::End],
        vec![escape(), entry("b", Entry::HardLink(b"a/secret".to_vec()))],
        vec![entry("b", Entry::HardLink(b"../outside/secret".to_vec()))],
    ];
    for records in streams {
        let header =
            Header { base: 0, last: false, labels: BTreeMap::new(), created_at: String::new(), root: plain.clone() };
        let mut stream = STREAM_MAGIC.to_vec();
        for record in [Record::Header(header)].iter().chain(&records).chain(&[Record::End, Record::Done]) {
            write_frame(&mut stream, record).unwrap();
        }
        assert!(pair.apply(&stream).is_err(), "{records:?}");
        assert_eq!(describe(&pair.path("outside")), before, "{records:?}");
    }
}

/// The seed was written by version 1 of the format, so this also fails if the format changes by accident.
#[test]
fn the_fuzz_seed_is_a_valid_stream() {
    let seed = fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/seeds/volume/two-passes")).unwrap();
    assert!(fuzzing::feed(&seed, tempfile::tempdir().unwrap().path()).unwrap());
}
