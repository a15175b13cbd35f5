//! The volume stream, its index and volume archives: no input panics or writes outside the staging directory, and the
//! index of an accepted stream matches the files. Run it as root, since streams set owners.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::path::PathBuf;
use std::sync::LazyLock;

/// In memory, because every accepted stream is synced.
static DIR: LazyLock<PathBuf> = LazyLock::new(|| format!("/dev/shm/swarm-fuzz-volume-{}", std::process::id()).into());

fuzz_target!(|input: &[u8]| {
    std::fs::create_dir(&*DIR).expect("/dev/shm is writable");
    runtime::volumes::transfer::fuzzing::feed(input, &DIR).expect("the directory is usable");
    std::fs::remove_dir_all(&*DIR).expect("the directory can be removed");
});
