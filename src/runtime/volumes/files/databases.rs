//! Tells which entries of a volume belong to a live database, so that project files never get among them.

use super::{Entry, Found, has_only};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use swarm_model::database_files::{self, HEADER_BYTES, LOG_SUFFIXES};

const NAME_BYTES_MAX: usize = 255;

/// Empty unless a regular file is at `path`.
fn header(path: &Path) -> io::Result<Vec<u8>> {
    let mut header = Vec::new();
    if let Some(found) = Found::at(path)?.filter(|found| found.meta.is_file()) {
        File::open(found.path())?.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    }
    Ok(header)
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

pub(super) fn is_database(file: &Path) -> io::Result<bool> {
    Ok(database_files::is_database(name_of(file), &header(file)?))
}

/// Whether the file is a database that may have been written to although its own content is unchanged. If it is
/// `mounted_alone`, its log is in a container's layer or in another volume.
pub(super) fn may_have_logged_writes(file: &Path, mounted_alone: bool) -> io::Result<bool> {
    let name = name_of(file);
    if mounted_alone {
        let header = header(file)?;
        return Ok(database_files::is_database(name, &header) && !database_files::commits_in_place(&header));
    }
    let header_of = |sibling: &str| header(&file.with_file_name(sibling));
    // A name that has no room for a suffix has no log.
    for log in LOG_SUFFIXES.iter().map(|suffix| format!("{name}{suffix}")).filter(|log| log.len() <= NAME_BYTES_MAX) {
        if database_files::has_transactions(&header_of(&log)?) && database_files::is_journal(&log, header_of)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Those of `names` that are neither written nor removed in the directory `to`: the journals that are there, and the
/// journals of databases that are there. Earlier releases have uploaded journals, and their revisions still run.
pub(super) fn journals(names: &BTreeSet<OsString>, from: Option<&Path>, to: &Path) -> io::Result<BTreeSet<OsString>> {
    let mut journals = BTreeSet::new();
    for name in names.iter().filter_map(|name| name.to_str()) {
        let Some(database) = database_files::database_of(name) else { continue };
        let is_journal_in = |directory: &Path| database_files::is_journal(name, |file| header(&directory.join(file)));
        let is_journal = is_journal_in(to)? || from.map_or(Ok(false), is_journal_in)?;
        if is_journal && (Found::at(&to.join(name))?.is_some() || Found::at(&to.join(database))?.is_some()) {
            journals.insert(name.into());
        }
    }
    Ok(journals)
}

/// Whether the project has or had a database of many files here, and a container has changed the directory `to`. The
/// files that it has not touched are part of its data too. `names` are the project's entries.
pub(super) fn is_written_directory(
    names: &BTreeSet<OsString>,
    to: &Path,
    key: &str,
    shipped: &BTreeMap<String, Entry>,
) -> io::Result<bool> {
    let is_database = names.iter().filter_map(|name| name.to_str()).any(database_files::marks_directory);
    Ok(is_database && !has_only(to, key, shipped, 0)?)
}
