//! The file that takes a helper's standard error, from which the daemon reports why the helper failed.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

const TAIL_BYTES: u16 = 400;

/// Creates an empty file for a new process. A predecessor that still runs keeps writing to the old, unlinked one.
pub fn create(path: &Path) -> io::Result<File> {
    let _ = fs::remove_file(path);
    File::create(path)
}

/// The end of the file, on one line. Empty if the file cannot be read.
pub fn tail(path: &Path) -> String {
    let mut text = Vec::new();
    if let Ok(mut file) = File::open(path) {
        // Fails if the file is shorter.
        let _ = file.seek(SeekFrom::End(-i64::from(TAIL_BYTES)));
        let _ = file.take(TAIL_BYTES.into()).read_to_end(&mut text);
    }
    String::from_utf8_lossy(&text).replace(char::is_control, " ").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn the_tail_is_the_last_output_of_the_newest_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = &directory.path().join("stderr");
        assert_eq!(tail(path), "");
        let (mut old, mut new) = (create(path).unwrap(), create(path).unwrap());
        writeln!(new, "first\nsecond").unwrap();
        writeln!(old, "draining").unwrap();
        assert_eq!(tail(path), "first second");
        write!(new, "{}\nfatal", "x".repeat(1000)).unwrap();
        assert_eq!(tail(path), format!("{} fatal", "x".repeat(394)));
    }
}
