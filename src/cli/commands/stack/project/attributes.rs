//! The modes and owners that uploaded files get. What depends on who cloned the project is normalised, so that one
//! commit gives one image. What somebody has set with `chmod` or `chown` is kept, because a container needs it.

use super::ignored::Repository;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::path::Path;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub mode: u32,
    /// In an image, 0 stands for the owner that the node chooses.
    pub uid: u32,
    pub gid: u32,
}

/// How a bundle's attributes are chosen. Release 0.3.0 took the modes from the disk, and no owners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Current,
    /// As 0.3.0 in this checkout.
    OnDisk,
    /// As 0.3.0 in a clone with umask 002.
    GroupWritable,
}

impl Attributes {
    pub fn on_disk(meta: &Metadata) -> io::Result<Self> {
        // The standard library has these only for Unix.
        let mut header = tar::Header::new_gnu();
        header.set_metadata(meta);
        let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
        // Windows has no modes. As under Docker Desktop, a script can then be run.
        let mode = if cfg!(windows) { 0o755 } else { header.mode()? & 0o777 };
        Ok(Self { mode, uid: id(header.uid()?)?, gid: id(header.gid()?)? })
    }
}

/// What a checkout's files have unless somebody has changed it.
pub struct Baseline<'a> {
    repository: &'a Repository,
    /// Its mode has the bits that the umask allows.
    usual: Attributes,
    has_modes: bool,
}

impl<'a> Baseline<'a> {
    pub fn of(repository: &'a Repository) -> io::Result<Self> {
        let (top, git) = (&repository.top, repository.top.join(".git"));
        // git has created it with the umask of the clone. In a linked work tree it is a file.
        let created = Attributes::on_disk(&fs::metadata(if git.exists() { &git } else { top })?)?;
        let usual = Attributes { mode: created.mode | ((created.mode & 0o444) >> 2), ..created };
        Ok(Self { repository, usual, has_modes: repository.has_modes() })
    }

    /// The user and group of the checkout, where a container under Compose would see them.
    pub fn owner(&self) -> (u32, u32) {
        if cfg!(target_os = "linux") { (self.usual.uid, self.usual.gid) } else { (0, 0) }
    }

    /// For the directory of a volume that stands for `path`.
    pub fn of_volume(&self, path: &Path) -> io::Result<Attributes> {
        let meta = fs::metadata(path)?;
        let (found, set) = (Attributes::on_disk(&meta)?, self.attributes(path, &meta, Style::Current)?);
        let mode = if found.mode == self.usual.mode && (set.uid, set.gid) == (0, 0) { 0 } else { set.mode };
        Ok(if cfg!(target_os = "linux") { Attributes { mode, ..found } } else { Attributes { mode, ..set } })
    }

    pub fn attributes(&self, path: &Path, meta: &Metadata, style: Style) -> io::Result<Attributes> {
        let found = Attributes::on_disk(meta)?;
        // Under Docker Desktop the owners of the disk never reach a container.
        let other = |id: u32, usual: u32| if id == usual || !cfg!(target_os = "linux") { 0 } else { id };
        let (uid, gid) = (other(found.uid, self.usual.uid), other(found.gid, self.usual.gid));
        let mode = if (uid, gid) == (0, 0) { self.mode(path, meta, found.mode)? } else { found.mode };
        let mode_only = |mode: u32| Attributes { mode, ..Attributes::default() };
        Ok(match style {
            Style::Current => Attributes { mode, uid, gid },
            Style::OnDisk => mode_only(found.mode),
            Style::GroupWritable => mode_only(if matches!(mode, 0o644 | 0o755) { mode | 0o020 } else { mode }),
        })
    }

    fn mode(&self, path: &Path, meta: &Metadata, found: u32) -> io::Result<u32> {
        let widest = if found & 0o100 == 0 { 0o666 } else { 0o777 };
        let is_usual = [self.usual.mode, 0o775, 0o755].iter().any(|allowed| found == widest & allowed);
        if !is_usual {
            return Ok(found);
        }
        if self.repository.tracked(path).next().is_none() {
            // It may be a key, which must not become readable.
            return Ok(found & 0o755);
        }
        // Without modes nobody notices that a script was committed as not executable.
        let runs_here = widest == 0o777 && (self.has_modes || !meta.is_file() || is_script(path)?);
        Ok(if runs_here || self.repository.is_executable(path) { 0o755 } else { 0o644 })
    }
}

fn is_script(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?.take(2).read_to_end(&mut start)?;
    Ok(start == b"#!")
}
