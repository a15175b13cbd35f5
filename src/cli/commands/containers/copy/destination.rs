//! Where a copy goes and what it is called there: the rules of `cp -a`, which docker's client follows.

use super::fault;
use crate::error::{CliError, Result};
use crate::platform::{from_slashed, to_slashed};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

/// Links that are followed one after the other; a circle has more.
const LINKS_MAX: usize = 40;

/// What is copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// What it is called; `.` for what is in a directory, without the directory.
    pub name: String,
    pub is_dir: bool,
}

/// What is at the destination, links followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub path: String,
    /// None: nothing is there.
    pub is_dir: Option<bool>,
}

/// The directory that the archive is unpacked into, and the name of its first entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    pub folder: String,
    pub name: String,
}

/// Whether a path says that it is a directory.
fn is_entered(path: &str) -> bool {
    path.ends_with('/') || path.ends_with("/.") || path == "."
}

/// A path without `.`, `..` and doubled slashes, by its words alone; `.` when nothing is left of it.
pub fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    let is_absolute = path.starts_with('/');
    for part in path.split('/') {
        match (part, parts.last()) {
            ("" | ".", _) => {}
            ("..", None) if is_absolute => {}
            ("..", Some(last)) if *last != ".." => _ = parts.pop(),
            (part, _) => parts.push(part),
        }
    }
    let cleaned = parts.join("/");
    match (is_absolute, cleaned.as_str()) {
        (true, _) => format!("/{cleaned}"),
        (false, "") => ".".to_owned(),
        (false, _) => cleaned,
    }
}

/// The directory of a path, and its name in it; `.` for a path that means what is in a directory.
pub fn split(path: &str) -> (String, String) {
    let whole = clean(path);
    if path.is_empty() || path == "." || path.trim_end_matches('/').ends_with("/.") {
        return (whole, ".".to_owned());
    }
    match whole.rsplit_once('/') {
        _ if whole == "/" => (whole.clone(), whole),
        Some(("", name)) => ("/".to_owned(), name.to_owned()),
        Some((folder, name)) => (folder.to_owned(), name.to_owned()),
        None => (".".to_owned(), whole),
    }
}

/// Where a link in `folder` leads.
pub fn join(folder: &str, target: &str) -> String {
    if target.starts_with('/') { target.to_owned() } else { clean(&format!("{folder}/{target}")) }
}

/// Decides it.
///
/// # Errors
/// For a directory onto a file, and a file into a directory that is not there.
pub fn put(source: &Source, destination: &Found) -> Result<Put> {
    let (folder, name) = split(&destination.path);
    match destination.is_dir {
        Some(true) => Ok(Put { folder: destination.path.clone(), name: source.name.clone() }),
        Some(false) if source.is_dir => Err(CliError::usage("cannot copy directory")),
        None if !source.is_dir && is_entered(&destination.path) => Err(CliError::hinted(
            "no such directory",
            format!("create {} first, or omit the trailing slash", destination.path),
        )),
        Some(false) | None => Ok(Put { folder, name }),
    }
}

/// The absolute path of a word, as [`to_slashed`] writes it, which still says whether it is a directory.
fn absolute(word: &str) -> Result<String> {
    let here = std::env::current_dir().map_err(|error| fault("find", Path::new("."), &error))?;
    let (whole, word) = (to_slashed(&here.join(word)), &word.replace(MAIN_SEPARATOR, "/"));
    let ending = if split(word).1 == "." {
        "/."
    } else if word.ends_with('/') {
        "/"
    } else {
        ""
    };
    Ok(match clean(&whole).as_str() {
        "/" => "/".to_owned(),
        cleaned => format!("{cleaned}{ending}"),
    })
}

/// What is to be copied from here, and where it is. A link is copied as such unless it is followed or entered.
pub fn source(word: &str, follow: bool) -> Result<(Source, PathBuf)> {
    let path = absolute(word)?;
    let missing = |error: std::io::Error| fault("read", Path::new(word), &error);
    let found = match follow || is_entered(&path) {
        true => std::fs::canonicalize(from_slashed(&path)).map_err(missing)?,
        false => from_slashed(&path),
    };
    let is_dir = found.symlink_metadata().map_err(missing)?.is_dir();
    if !is_dir && is_entered(&path) {
        return Err(missing(std::io::ErrorKind::NotADirectory.into()));
    }
    Ok((Source { name: split(&path).1, is_dir }, found))
}

/// What is at a destination here.
///
/// # Errors
/// When not even its directory is there, and for links in a circle.
pub fn local(word: &str) -> Result<Found> {
    let mut path = absolute(word)?;
    for _ in 0..LINKS_MAX {
        match std::fs::symlink_metadata(from_slashed(&path)) {
            Ok(found) if found.is_symlink() => {
                let target = std::fs::read_link(from_slashed(&path))
                    .map_err(|error| fault("read", &from_slashed(&path), &error))?;
                let joined = to_slashed(&from_slashed(&split(&path).0).join(&target));
                path = if target.is_absolute() { joined } else { clean(&joined) };
            }
            Ok(found) if found.is_dir() || found.is_file() => {
                return Ok(Found { path, is_dir: Some(found.is_dir()) });
            }
            Ok(_) => {
                return Err(CliError::usage(format!(
                    "invalid output path: \"{word}\" must be a directory or a regular file"
                )));
            }
            Err(_) => {
                let folder = from_slashed(&split(&path).0);
                if !folder.is_dir() {
                    let folder = folder.display();
                    return Err(CliError::usage(format!("invalid output path: directory \"{folder}\" does not exist")));
                }
                return Ok(Found { path, is_dir: None });
            }
        }
    }
    Err(CliError::usage(format!("too many symlinks in {word}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_parted_into_its_directory_and_name() {
        for (path, folder, name) in [
            ("/a/b", "/a", "b"),
            ("/a/b/", "/a", "b"),
            ("/a/b/.", "/a/b", "."),
            ("/a", "/", "a"),
            ("/", "/", "/"),
            ("a", ".", "a"),
            ("a/../b", ".", "b"),
            (".", ".", "."),
            ("", ".", "."),
            ("/a/../../b", "/", "b"),
        ] {
            assert_eq!(split(path), (folder.to_owned(), name.to_owned()), "{path}");
        }
        assert_eq!(clean("../a"), "../a");
        assert_eq!((join("/a", "../b"), join("/a", "/c")), ("/b".to_owned(), "/c".to_owned()));
    }

    #[test]
    fn a_copy_is_called_as_its_source_in_a_directory_and_as_its_destination_elsewhere() {
        let put = |source: &str, is_dir, destination: &str, there| {
            let source = Source { name: split(source).1, is_dir };
            let found = put(&source, &Found { path: destination.to_owned(), is_dir: there });
            found.map(|put| format!("{} {}", put.folder, put.name)).map_err(|error| error.to_string())
        };
        assert_eq!(put("a/file", false, "/dir", Some(true)), Ok("/dir file".to_owned()));
        assert_eq!(put("a/file", false, "/dir/new", None), Ok("/dir new".to_owned()));
        assert_eq!(put("a/file", false, "/dir/old", Some(false)), Ok("/dir old".to_owned()));
        assert_eq!(put("a/file", false, "/dir/new/", None), Err("no such directory".to_owned()));
        assert_eq!(put("a/tree", true, "/dir", Some(true)), Ok("/dir tree".to_owned()));
        assert_eq!(put("a/tree/.", true, "/dir", Some(true)), Ok("/dir .".to_owned()));
        assert_eq!(put("a/tree", true, "/dir/new", None), Ok("/dir new".to_owned()));
        assert_eq!(put("a/tree/.", true, "/dir/new", None), Ok("/dir new".to_owned()));
        assert_eq!(put("a/tree", true, "/file", Some(false)), Err("cannot copy directory".to_owned()));
    }
}
