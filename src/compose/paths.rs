//! Paths on the client, as text with forward slashes. The client may run on Windows, where a path starts with a drive
//! (`C:/app`) or a share (`//server/share/app`).

use swarm_model::model::clean_path;

/// The drive or share that `path` starts with; empty for a Unix path.
fn root(path: &str) -> &str {
    match path.as_bytes() {
        [letter, b':', ..] if letter.is_ascii_alphabetic() => &path[..2],
        [b'/', b'/', ..] => path.match_indices('/').nth(3).map_or(path, |(end, _)| &path[..end]),
        _ => "",
    }
}

pub(crate) fn is_windows(path: &str) -> bool {
    !root(path).is_empty()
}

pub(crate) fn is_absolute(path: &str) -> bool {
    path.starts_with('/') || path.as_bytes().get(1) == Some(&b':')
}

/// Resolves `.` and `..` in an absolute path. `..` stops at the drive or share.
fn clean(path: &str) -> String {
    let root = root(path);
    format!("{root}{}", clean_path(&path[root.len()..]))
}

/// `path`, which is relative to the absolute `directory`, as a clean absolute path.
pub(crate) fn join(directory: &str, path: &str) -> String {
    clean(&format!("{}/{}", directory.trim_end_matches('/'), path.trim_start_matches('/')))
}

/// An absolute directory of the client, with forward slashes if it is a Windows path.
pub(crate) fn of_client(directory: &str) -> String {
    let directory = directory.strip_prefix(r"\\?\").filter(|rest| is_windows(rest)).unwrap_or(directory);
    let slashed = directory.replace('\\', "/");
    if is_windows(&slashed) { slashed } else { directory.to_owned() }
}

/// The directory of the file at the absolute `path`.
pub(crate) fn parent(path: &str) -> String {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/".to_owned(),
        Some((directory, _)) => directory.to_owned(),
    }
}

/// `path` as seen from `directory`: `.`, `./data` or `../x`. Both are absolute. `None` if they are on different drives.
pub(crate) fn relative(directory: &str, path: &str) -> Option<String> {
    let same = |a: &str, b: &str| if is_windows(directory) { a.eq_ignore_ascii_case(b) } else { a == b };
    if !same(root(directory), root(path)) {
        return None;
    }
    let [from, to] = [directory, path].map(|path| clean_path(&path[root(path).len()..]));
    let [from, to] = [&from, &to].map(|path| path.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>());
    let shared = from.iter().zip(&to).take_while(|(a, b)| same(a, b)).count();
    let start = if shared == from.len() { vec!["."] } else { vec![".."; from.len() - shared] };
    Some([&start, &to[shared..]].concat().join("/"))
}
