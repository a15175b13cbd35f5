//! Lists and reads single files of a snapshot.

use super::super::helper::bind;
use super::{Restic, WORK_DIR, read_time};
use crate::backend::internal;
use api::backend::{Archive, Failure};
use serde_json::Value;
use swarm_core::volume_files::{FILES_MAX, FileInfo, FileKind, Listing};
use tokio_util::io::ReaderStream;

/// In the scratch directory.
const DUMP: &str = "dump";

/// Adds a line of `restic ls`. The directory itself comes first, and one file beyond the limit shows that there are more.
pub(super) fn collect(files: &mut Vec<(String, FileInfo)>, node: &Value) {
    let kind = match node["type"].as_str() {
        Some("file") => FileKind::File,
        Some("dir") => FileKind::Directory,
        Some("symlink") => FileKind::Symlink,
        _ => FileKind::Other,
    };
    let file = FileInfo {
        name: node["name"].as_str().unwrap_or_default().to_owned(),
        kind,
        size_bytes: node["size"].as_u64().unwrap_or(0),
        modified: read_time(&node["mtime"]).unwrap_or_default(),
    };
    if files.len() < FILES_MAX + 2 {
        files.push((node["path"].as_str().unwrap_or_default().to_owned(), file));
    }
}

/// `path` is [clean](swarm_core::model::clean_path), and begins at the volume's root.
fn in_snapshot(path: &str) -> String {
    format!("/_data{}", path.trim_end_matches('/'))
}

impl Restic<'_> {
    pub async fn list_files(&self, snapshot: &str, path: &str) -> Result<Listing, Failure> {
        let wanted = in_snapshot(path);
        let mut files = self.checked(self.query(&["ls", "--no-lock", "--", snapshot, &wanted]).await?)?.files;
        let itself = files.iter().position(|(path, _)| *path == wanted);
        let (_, itself) = files.remove(itself.ok_or_else(|| Failure::NotFound(format!("it has no {path}")))?);
        Ok(match itself.kind {
            FileKind::Directory => Listing::new(itself.kind, files.into_iter().map(|(_, file)| file).collect()),
            kind => Listing::new(kind, vec![itself]),
        })
    }

    /// A regular file, or a directory as a tar archive. It is downloaded first, so that a failure sends no part of it.
    pub async fn read_path(&self, snapshot: &str, path: &str, kind: FileKind) -> Result<Archive, Failure> {
        let (root, below) = match kind {
            FileKind::Directory => (in_snapshot(path), "/"),
            _ => (in_snapshot(""), path),
        };
        let scratch = self.backups.on_disk(|transfers| transfers.scratch()).await?;
        let target = format!("{WORK_DIR}/{DUMP}");
        let args = ["dump", "--no-lock", "--target", &target, "--", &format!("{snapshot}:{root}"), below];
        tokio::select! {
            report = self.transfer(&args, Some(bind(scratch.path(), WORK_DIR, false)), None) => self.checked(report?)?,
            failure = self.backups.until_disk_is_low("the file") => return Err(failure),
        };
        let file =
            tokio::fs::File::options().read(true).custom_flags(libc::O_NOFOLLOW).open(scratch.path().join(DUMP)).await;
        Ok(Box::pin(ReaderStream::with_capacity(file.map_err(|error| internal(&error))?, 256 << 10)))
    }
}
