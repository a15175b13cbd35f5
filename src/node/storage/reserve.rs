//! Disk space reserved for the Raft database, so that a manager can start, be elected and commit removals on a disk
//! that something else has filled.
//!
//! redb is copy-on-write and grows its file sparsely, so on a full disk even a small commit would fail. The whole file
//! and a margin after its end are therefore allocated in advance.

use nix::fcntl::{FallocateFlags, fallocate};
use std::fs::File;

/// Allocated after the end of the file: thousands of ordinary log entries.
const MARGIN_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Reserve {
    file: File,
    /// The length of the file when the reservation last succeeded.
    covered: Option<u64>,
}

impl Reserve {
    pub fn new(file: File) -> Self {
        Self { file, covered: None }
    }

    /// Renews the reservation if the file has grown or shrunk. Best effort: without free space, or on a file system
    /// without `fallocate`, the database works as long as its own writes succeed.
    pub fn renew(&mut self) {
        let Ok(length) = self.file.metadata().map(|metadata| metadata.len()) else { return };
        let Ok(end) = (length + MARGIN_BYTES).try_into() else { return };
        if self.covered != Some(length) {
            let reserved = fallocate(&self.file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, end);
            self.covered = reserved.ok().map(|()| length);
        }
    }
}

/// redb shortens its file when it is closed, which frees the margin. So this must be dropped after the database.
impl Drop for Reserve {
    fn drop(&mut self) {
        self.renew();
    }
}
