//! Reads the paths that a project mounts: what git ignores, what holds data, and the image that carries the rest.

use super::attributes::{Attributes, Baseline, Style};
use super::bundle::Bundle;
use super::ignored::Repository;
use crate::client::Client;
use crate::client::endpoint::Host;
use crate::commands::build::process::scratch_file;
use crate::error::{CliError, Result};
use crate::units::binary_size;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _};
use std::path::{Path, PathBuf};
use swarm_model::database_files::{self, HEADER_BYTES, LOG_SUFFIXES};
use swarm_model::model::{FILES_BYTES_MAX, FILES_DEPTH_MAX, FILES_DIRECTORY, FILES_ENTRIES_MAX};

/// They only make git keep a directory, or are left by a file manager.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".keep", ".gitignore", ".empty", ".DS_Store"];
/// Nobody misses them in a container.
const LITTER: [&str; 5] = ["__pycache__", ".DS_Store", "Thumbs.db", ".idea", ".vscode"];
/// Of PostgreSQL, MySQL and MariaDB, MongoDB, and Redis. Replacing single files in their directories corrupts them.
const DATABASE_FILES: [&str; 5] = ["PG_VERSION", "ibdata1", "WiredTiger", "dump.rdb", "appendonlydir"];
/// PostgreSQL 18 keeps its data two directories below its volume.
const DATABASE_DEPTH: usize = 2;

/// What is at a mounted path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Absent,
    File,
    /// A directory with nothing but placeholders.
    Empty,
    /// A directory that git ignores, or all of whose content it ignores.
    Ignored,
    /// A database's directory, or one that a container has made unreadable.
    Database,
    Directory,
}

/// Which entries of a directory are packed. A file that git tracks always is, unless it is a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter {
    All,
    /// Neither databases nor what git ignores.
    NotIgnored,
    Tracked,
}

/// Paths for which the filter does not count.
#[derive(Clone, Default)]
pub struct Exceptions<'a> {
    /// Left out, because each is a mount of its own.
    pub apart: &'a [&'a Path],
    pub included: Vec<PathBuf>,
    /// Packs journals like other files, as releases up to 0.4.0 did. It only serves to recognise what they uploaded.
    pub with_journals: bool,
}

/// The project's directory.
pub struct Checkout {
    pub repository: Repository,
    /// Of a pushed commit: has the directories that git ignores.
    pub work_tree: Option<PathBuf>,
    /// Ignored paths that the user has just chosen to upload, such as `./conf/local.py`.
    pub accepted: Vec<String>,
    /// The project's data is being copied from Docker.
    pub is_moving_in: bool,
    /// The daemon runs on this machine, so a database in the checkout may be the live one.
    pub is_on_server: bool,
}

fn entries(directory: &Path) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let read = |entry: io::Result<fs::DirEntry>| entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)));
    let mut all = fs::read_dir(directory)?.map(read).collect::<io::Result<Vec<_>>>()?;
    all.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(all)
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn is_env_file(path: &Path, meta: &fs::Metadata) -> bool {
    meta.is_file() && (name_of(path).starts_with(".env") || name_of(path).ends_with(".env"))
}

fn is_empty(path: &Path, meta: &fs::Metadata) -> io::Result<bool> {
    Ok(if meta.is_dir() { fs::read_dir(path)?.next().is_none() } else { meta.len() == 0 })
}

fn is_database(directory: &Path) -> bool {
    DATABASE_FILES.iter().any(|name| directory.join(name).exists())
}

/// Empty unless a regular file is at `path`. A file that a container has made unreadable is known only by its name.
fn first_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut header = Vec::new();
    match path.is_file().then(|| File::open(path)) {
        Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {}
        Some(file) => _ = file?.take(HEADER_BYTES as u64).read_to_end(&mut header)?,
        None => {}
    }
    Ok(header)
}

pub fn is_journal(path: &Path) -> io::Result<bool> {
    Ok(database_files::is_journal(name_of(path), |name| first_bytes(&path.with_file_name(name)))? && !path.is_dir())
}

/// Whether the file is a database whose latest transactions may be only in its log.
fn has_open_log(file: &Path) -> io::Result<bool> {
    for log in LOG_SUFFIXES.map(|suffix| file.with_file_name(format!("{}{suffix}", name_of(file)))) {
        if database_files::has_transactions(&first_bytes(&log)?) && is_journal(&log)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a database of any kind is in the directory or shortly below it.
fn holds_database(directory: &Path, depth: usize) -> io::Result<bool> {
    for (path, meta) in entries(directory)? {
        let name = name_of(&path);
        let is_found = match meta.is_dir() {
            true => depth < DATABASE_DEPTH && holds_database(&path, depth + 1)?,
            false => database_files::marks_directory(name) || database_files::is_database(name, &first_bytes(&path)?),
        };
        if is_found {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What cannot be read may be one.
pub fn is_or_holds_database(path: &Path) -> bool {
    let found = match path.is_dir() {
        true => holds_database(path, 0),
        false => first_bytes(path).map(|header| database_files::is_database(name_of(path), &header)),
    };
    found.unwrap_or(true)
}

impl Checkout {
    pub fn new(project: &Path) -> Self {
        Self {
            repository: Repository::of(project),
            work_tree: None,
            accepted: Vec::new(),
            is_moving_in: false,
            is_on_server: false,
        }
    }

    /// A preview is meant to start without data, wherever it is deployed from.
    pub fn note_destination(&mut self, client: &Client, is_preview: bool) {
        self.is_on_server = matches!(client.selected_host(), Host::Unix(_)) && !is_preview;
    }

    /// Whether a fresh clone has files to upload in this directory, although here it is ignored or holds a database.
    pub fn has_tracked_files(&self, directory: &Path) -> bool {
        let names = || self.repository.tracked(directory).map(|file| name_of(file));
        names().any(|name| !PLACEHOLDERS.contains(&name)) && !names().any(|name| DATABASE_FILES.contains(&name))
    }

    /// Where to read a mounted path from, and what is there.
    pub fn locate(&self, path: &Path) -> io::Result<(PathBuf, Found)> {
        let found = self.survey(path)?;
        if let (Found::Absent | Found::Empty, Some(tree), Ok(below)) =
            (found, &self.work_tree, path.strip_prefix(&self.repository.top))
            && Self::new(tree).survey(&tree.join(below))? == Found::Ignored
        {
            return Ok((tree.join(below), Found::Ignored));
        }
        Ok((path.to_owned(), found))
    }

    fn survey(&self, path: &Path) -> io::Result<Found> {
        match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Found::Absent),
            Ok(meta) if meta.is_file() => return Ok(Found::File),
            Ok(meta) if !meta.is_dir() => return Err(io::Error::other("it is neither a file nor a directory")),
            other => other?,
        };
        Ok(match self.survey_directory(path, 0) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Found::Database,
            Ok(Found::Directory) if self.repository.covers(path)? => Found::Ignored,
            other => other?,
        })
    }

    /// A database counts only if there is nothing else that git would keep.
    fn survey_directory(&self, directory: &Path, depth: usize) -> io::Result<Found> {
        if is_database(directory) {
            return Ok(Found::Database);
        }
        let mut found = Found::Empty;
        for (path, meta) in entries(directory)?.iter().filter(|(path, _)| !PLACEHOLDERS.contains(&name_of(path))) {
            let inner = match meta.is_dir() && depth < DATABASE_DEPTH {
                true => match self.survey_directory(path, depth + 1) {
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Found::Database,
                    inner => inner?,
                },
                false if is_journal(path)? => Found::Ignored,
                false => Found::Directory,
            };
            found = match inner {
                Found::Database => Found::Database,
                Found::Directory if !self.repository.matches(path, meta.is_dir())? => return Ok(Found::Directory),
                _ if inner == Found::Empty || found == Found::Database => found,
                _ => Found::Ignored,
            };
        }
        Ok(found)
    }

    /// Packs the file or directory.
    pub fn pack(
        &self,
        path: &Path,
        image_name: String,
        filter: Filter,
        exceptions: &Exceptions<'_>,
        style: Style,
    ) -> Result<Bundle> {
        let tar = tar::Builder::new(BufWriter::new(scratch_file()?));
        let failed = |error: io::Error| CliError::usage(error.to_string());
        let baseline = Baseline::of(&self.repository).map_err(failed)?;
        let mut packer = Packer { checkout: self, baseline, style, exceptions, tar, contents: Contents::default() };
        let file = packer.root(path, filter).map_err(failed)?;
        let layer = packer.tar.into_inner().and_then(|writer| Ok(writer.into_inner()?)).map_err(failed)?;
        Bundle::new(image_name, layer, file, packer.contents).map_err(failed)
    }
}

#[derive(Debug, Default)]
pub struct Contents {
    pub files: usize,
    pub bytes: u64,
    /// Relative to the mounted directory.
    pub left_out: Vec<String>,
    /// Those of them that a container may miss.
    pub missed: Vec<String>,
    /// Those of `missed` that are left out only because git ignores them.
    pub optional: Vec<String>,
    /// Accepted paths that are packed although git ignores them, unless they are empty. Also relative.
    pub ignored: Vec<String>,
    /// Some entry belongs to another user or group than the checkout.
    pub has_owners: bool,
    /// Some journal is left out, or is packed as an empty file.
    pub lacks_journals: bool,
    /// Packed databases that may lack the transactions in their logs.
    pub open_databases: Vec<PathBuf>,
    entries: usize,
}

struct Packer<'a> {
    checkout: &'a Checkout,
    baseline: Baseline<'a>,
    style: Style,
    exceptions: &'a Exceptions<'a>,
    tar: tar::Builder<BufWriter<File>>,
    contents: Contents,
}

impl Packer<'_> {
    /// Returns the name of the file, or nothing for a directory.
    fn root(&mut self, path: &Path, filter: Filter) -> io::Result<String> {
        let (meta, top) = (fs::metadata(path)?, Path::new(FILES_DIRECTORY));
        if meta.is_dir() {
            return self.entry(path, &meta, top, filter).map(|()| String::new());
        }
        let attributes = Attributes { mode: 0o755, ..Attributes::default() };
        self.tar.append_data(&mut header(tar::EntryType::Directory, attributes, 0), top, io::empty())?;
        self.entry(path, &meta, &top.join(name_of(path)), filter).map(|()| name_of(path).to_owned())
    }

    fn entry(&mut self, path: &Path, meta: &fs::Metadata, name: &Path, filter: Filter) -> io::Result<()> {
        let at = |error: io::Error| io::Error::other(format!("cannot read {}: {error}", path.display()));
        self.contents.entries += 1;
        self.contents.bytes += if meta.is_file() { meta.len() } else { 0 };
        if self.contents.bytes > FILES_BYTES_MAX
            || self.contents.entries > FILES_ENTRIES_MAX
            || name.iter().count() > FILES_DEPTH_MAX
        {
            let size = binary_size(FILES_BYTES_MAX.cast_signed());
            return Err(io::Error::other(format!(
                "it exceeds the limit of {size}, {FILES_ENTRIES_MAX} entries or {FILES_DEPTH_MAX} levels at {}",
                path.display()
            )));
        }
        let attributes = self.baseline.attributes(path, meta, self.style).map_err(at)?;
        self.contents.has_owners |= (attributes.uid, attributes.gid) != (0, 0);
        if meta.is_symlink() {
            let target = fs::read_link(path).map_err(at)?;
            return self.tar.append_link(
                &mut header(tar::EntryType::Symlink, Attributes { mode: 0o777, ..attributes }, 0),
                name,
                target,
            );
        }
        if meta.is_file() {
            // A journal gets here only if it is mounted by itself, and then the container needs a file.
            let content =
                if self.omits_journal(path).map_err(at)? { Vec::new() } else { fs::read(path).map_err(at)? };
            self.contents.open_databases.extend(has_open_log(path).map_err(at)?.then(|| path.to_owned()));
            self.contents.files += 1;
            let mut header = header(tar::EntryType::Regular, attributes, content.len() as u64);
            return self.tar.append_data(&mut header, name, content.as_slice());
        }
        self.tar.append_data(&mut header(tar::EntryType::Directory, attributes, 0), name, io::empty())?;
        for (path, meta) in entries(path).map_err(at)? {
            let name = name.join(path.file_name().unwrap_or_default());
            let shown = name.strip_prefix(FILES_DIRECTORY).unwrap_or(&name).display().to_string().replace('\\', "/");
            if self.omits_journal(&path).map_err(at)? {
                self.contents.left_out.push(shown);
            } else if let Some(filter) = self.admit(&path, &meta, filter)? {
                let repository = &self.checkout.repository;
                let is_accepted = self.exceptions.included.contains(&path) && !is_env_file(&path, &meta);
                let is_ignored = (is_accepted || is_env_file(&path, &meta) && repository.matches(&path, false)?)
                    && !is_empty(&path, &meta)?;
                self.contents.ignored.extend(is_ignored.then_some(shown));
                self.entry(&path, &meta, &name, filter)?;
            } else if name_of(&path) != ".git" {
                let is_missed = !self.exceptions.apart.contains(&path.as_path()) && !LITTER.contains(&name_of(&path));
                self.contents.missed.extend(is_missed.then(|| shown.clone()));
                let is_optional = is_missed && filter == Filter::NotIgnored && !is_database(&path);
                self.contents
                    .optional
                    .extend((is_optional && self.admit(&path, &meta, Filter::All)?.is_some()).then(|| shown.clone()));
                self.contents.left_out.push(shown);
            }
        }
        Ok(())
    }

    /// No filter or choice lets a journal through: beside another copy of its database, it would overwrite that.
    fn omits_journal(&mut self, path: &Path) -> io::Result<bool> {
        let is_omitted = !self.exceptions.with_journals && is_journal(path)?;
        self.contents.lacks_journals |= is_omitted;
        Ok(is_omitted)
    }

    /// The filter for what is inside the entry, or `None` if the entry is left out.
    fn admit(&self, path: &Path, meta: &fs::Metadata, filter: Filter) -> io::Result<Option<Filter>> {
        let (name, repository) = (name_of(path), &self.checkout.repository);
        // An image layer would take `.wh.NAME` for a deletion.
        let fits_a_layer = !name.starts_with(".wh.") && (meta.is_file() || meta.is_dir() || meta.is_symlink());
        if name == ".git" || !fits_a_layer || self.exceptions.apart.contains(&path) {
            return Ok(None);
        }
        if self.exceptions.included.iter().any(|included| included == path) && !is_empty(path, meta)? {
            return Ok(Some(Filter::All));
        }
        let passes = match filter {
            Filter::All => true,
            Filter::NotIgnored if meta.is_dir() => !repository.matches(path, true)? && !is_database(path),
            // Leaving out an empty env file would change what an earlier release has uploaded, and restart its service.
            Filter::NotIgnored => is_env_file(path, meta) && meta.len() == 0 || !repository.matches(path, false)?,
            Filter::Tracked => false,
        };
        // A container may have closed its data directory, in which git tracks only a placeholder.
        let is_needed = |file: &PathBuf| !PLACEHOLDERS.contains(&name_of(file)) || file.exists();
        Ok(if passes { Some(filter) } else { repository.tracked(path).any(is_needed).then_some(Filter::Tracked) })
    }
}

fn header(kind: tar::EntryType, Attributes { mode, uid, gid }: Attributes, size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header.set_mtime(0);
    header
}
