//! Searches the proxy's access log from its end.

use api::backend::AccessLogQuery;
use serde_json::Value;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

const PIECE_BYTES: u64 = 256 << 10;
/// Of the lines that are returned.
const RESULT_BYTES_MAX: usize = 4 << 20;

/// The newest entries that match, newest first. `path` is the current file.
pub(super) fn search(path: &Path, query: &AccessLogQuery) -> io::Result<Vec<Value>> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    for path in [path.to_owned(), path.with_added_extension("1")] {
        // The directory belongs to the proxy's user, who must not make the daemon read another file.
        let file = match File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file?,
        };
        let mut end = file.metadata()?.len();
        while end > 0 {
            let start = end.saturating_sub(PIECE_BYTES);
            let mut piece = vec![0; (end - start) as usize];
            file.read_exact_at(&mut piece, start)?;
            // The first line belongs to the piece before.
            let cut = piece.iter().position(|byte| *byte == b'\n').filter(|at| start > 0 && at + 1 < piece.len());
            let cut = cut.map_or(0, |at| at + 1);
            end = start + cut as u64;
            let mut is_in_range = false;
            for line in piece[cut..].rsplit(|byte| *byte == b'\n') {
                let Ok(entry) = serde_json::from_slice::<Value>(line) else { continue };
                is_in_range |= entry["time"].as_str().is_some_and(|time| *time >= *query.since);
                if query.matches(&entry) {
                    bytes += line.len();
                    found.push(entry);
                }
                if found.len() >= query.tail || bytes >= RESULT_BYTES_MAX {
                    return Ok(found);
                }
            }
            // Workers write in batches, so the order within a piece is not exact.
            if !is_in_range {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_once_across_pieces_and_the_rotated_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("access.log");
        let line = |n: u32| {
            format!("{{\"time\":\"{n:06}\",\"status\":{},\"path\":\"{}\"}}\n", 200 + n % 2 * 302, "x".repeat(100))
        };
        std::fs::write(path.with_added_extension("1"), (0..3000).map(line).collect::<String>()).expect("a log");
        std::fs::write(&path, (3000..6000).map(line).collect::<String>() + "{\"time\":").expect("a log");
        let times = |query: AccessLogQuery| -> Vec<u32> {
            let found = search(&path, &query).expect("entries");
            found.iter().filter_map(|entry| entry["time"].as_str()?.parse().ok()).collect()
        };
        let all = AccessLogQuery { tail: 10_000, ..AccessLogQuery::default() };
        assert_eq!(times(all.clone()), (0..6000).rev().collect::<Vec<_>>());
        assert_eq!(times(AccessLogQuery { tail: 2, errors: true, ..all.clone() }), [5999, 5997]);
        assert_eq!(
            times(AccessLogQuery { since: "002999".to_owned(), until: "003000".to_owned(), ..all }),
            [3000, 2999]
        );
    }
}
