//! Lets a running container keep its own version of the files that another container's version has replaced.
//!
//! Containers of two revisions share one volume during an update, a migration or a one-off command. The earlier one gets a
//! read-only copy of its own file over each replaced one. So a write to such a file fails, and is never lost in the copy.
//! A file that the other version adds or removes is added or removed for both.

use super::manifest::{self, Content, stat};
use super::{DATA, Found, Result, Source, Volumes, check, databases, failed};
use crate::shim::{cover, open};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

/// A running container that has the volume mounted.
#[derive(Clone, Debug)]
pub struct Reader {
    pub pid: i32,
    /// Where it has the volume.
    pub target: String,
    /// Its version of the files.
    pub source: Source,
    /// A directory for the copies, which is removed with the container.
    pub copies: PathBuf,
}

impl Volumes {
    /// Covers each file of the volume that is shipped, unchanged and not the reader's version.
    pub async fn pin_files(&self, name: &str, reader: Reader) -> Result<()> {
        check(name)?;
        let dir = self.dir.join(name);
        self.locked(name, move |this, name| {
            let data = dir.join(DATA);
            let manifest = this.manifest(name)?.unwrap_or_default().against(&reader.source);
            let changes = reader.source.changes().map_err(failed("read", reader.source.version()))?;
            let may_differ = |(key, entry): &(&String, &manifest::Entry)| {
                matches!(entry.content, Content::File(_)) && (!entry.is_of_base || changes.covers(key))
            };
            let pinned = cover::in_process(reader.pid, |mount| {
                for (key, entry) in manifest.entries.iter().filter(may_differ) {
                    if let Some((copy, covered)) = reader.prepare(&data, key, entry)? {
                        mount(&copy, &covered)?;
                    }
                }
                Ok(())
            });
            pinned.map_err(failed("keep a running container's version of the files in", &data))
        })
        .await
    }
}

impl Reader {
    /// The copy of its own version of an entry, and the file that this is to cover. `None` if it needs none.
    fn prepare(&self, data: &Path, key: &str, entry: &manifest::Entry) -> io::Result<Option<(File, File)>> {
        let relative = Path::new(key.trim_start_matches('/'));
        let Some(own) = regular_file(open::beneath(&self.source.directory, relative, libc::O_PATH | libc::O_NOFOLLOW))?
        else {
            return Ok(None);
        };
        // The program may have a database open, and must be able to write to it.
        if own.content(relative)? == entry.content || databases::is_database(&self.source.directory.join(relative))? {
            return Ok(None);
        }
        let root = PathBuf::from(format!("/proc/{}/root", self.pid));
        let shared = regular_file(open::beneath(data, relative, libc::O_PATH | libc::O_NOFOLLOW))?;
        let seen =
            regular_file(open::in_root(&root, &format!("{}{key}", self.target), libc::O_PATH | libc::O_NOFOLLOW))?;
        // Otherwise it is covered already, lies below another mount, or was written by a container.
        let is_replaced = |(shared, seen): &(Found, Found)| {
            (shared.meta.dev(), shared.meta.ino()) == (seen.meta.dev(), seen.meta.ino())
                && stat(&shared.meta) == entry.stat
        };
        let Some((_, seen)) = shared.zip(seen).filter(is_replaced) else { return Ok(None) };

        let path = self.copies.join(relative);
        path.parent().map(fs::create_dir_all).transpose()?;
        fsutil::if_present(fs::remove_file(&path))?;
        fs::copy(own.path(), &path)?;
        let copy = File::open(&path)?;
        fchown(&copy, Some(seen.meta.uid()), Some(seen.meta.gid()))?;
        Ok(Some((copy, seen.handle)))
    }
}

fn regular_file(opened: io::Result<File>) -> io::Result<Option<Found>> {
    match opened {
        Ok(handle) => Ok(Some(Found { meta: handle.metadata()?, handle }).filter(|found| found.meta.is_file())),
        Err(error)
            if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR | libc::EXDEV | libc::ELOOP)) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
