//! The files of a saved copy of a volume: a snapshot, or an entry of the trash.

use crate::WallTime;
use serde::{Deserialize, Serialize};

/// Of one directory.
pub const FILES_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    File,
    Directory,
    Symlink,
    /// A device, a socket or a named pipe.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    pub name: String,
    pub kind: FileKind,
    /// 0 unless it is a regular file.
    pub size_bytes: u64,
    pub modified: WallTime,
}

/// What is at one path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    pub kind: FileKind,
    /// The content of a directory, or else the file itself. In no order.
    pub files: Vec<FileInfo>,
    /// The directory has more than [`FILES_MAX`].
    pub is_truncated: bool,
}

impl Listing {
    /// `files` may have one more than the limit, which shows that there are more.
    pub fn new(kind: FileKind, mut files: Vec<FileInfo>) -> Self {
        let is_truncated = files.len() > FILES_MAX;
        files.truncate(FILES_MAX);
        Self { kind, files, is_truncated }
    }
}
