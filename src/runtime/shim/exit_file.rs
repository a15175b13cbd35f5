//! `exit.json`, the record of how a container ended.
//!
//! It belongs in the container's state directory. When that disk is full it goes into the run directory instead, which
//! is normally a tmpfs, so the exit code is known until the next reboot.

use super::protocol::{EXIT_FILE, Exit};
use std::fs;
use std::io;
use std::path::Path;

/// An empty file in the state directory; see [`mark_interrupted`].
const INTERRUPTED_FILE: &str = "interrupted";

/// Makes [`read`] report the exit as an error. For containers that run once: the mark is never removed.
pub(crate) fn mark_interrupted(state_dir: &Path) -> io::Result<()> {
    fs::write(state_dir.join(INTERRUPTED_FILE), "")
}

/// Writes the record atomically. `writer` names the temporary file, because shim and daemon may both write.
pub(crate) fn write(state_dir: &Path, run_dir: &Path, exit: &Exit, writer: &str) -> io::Result<()> {
    let text = serde_json::to_vec(exit)?;
    let temporary = format!("exit.{writer}");
    let write_in = |dir: &Path| {
        fs::write(dir.join(&temporary), &text)?;
        fs::rename(dir.join(&temporary), dir.join(EXIT_FILE))
    };
    match write_in(state_dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            fs::create_dir_all(run_dir)?;
            write_in(run_dir)?;
            // This also wakes log followers, which watch the state directory.
            let _ = fs::remove_file(state_dir.join(&temporary));
            Ok(())
        }
        result => result,
    }
}

/// Reads the record; `None` if there is none or it is damaged.
pub(crate) fn read(state_dir: &Path, run_dir: &Path) -> io::Result<Option<Exit>> {
    for dir in [state_dir, run_dir] {
        match fs::read(dir.join(EXIT_FILE)).map(|text| serde_json::from_slice::<Exit>(&text)) {
            Ok(Ok(mut exit)) => {
                if exit.error.is_none() && state_dir.join(INTERRUPTED_FILE).exists() {
                    exit.error = Some(format!("stopped by a shutdown of the host (exit {})", exit.code));
                }
                return Ok(Some(exit));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(Err(_)) | Err(_) => {}
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_survives_a_full_state_directory() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (state, run) = (dir.path().join("state"), dir.path().join("run"));
        fs::create_dir(&state).expect("mkdir");
        std::os::unix::fs::symlink("/dev/full", state.join("exit.shim")).expect("symlink");
        assert_eq!(read(&state, &run).expect("read"), None);
        let exit = Exit { code: 3, ..Exit::default() };
        write(&state, &run, &exit, "shim").expect("write");
        assert_eq!(read(&state, &run).expect("read"), Some(exit));
        assert_eq!(fs::read_dir(&state).expect("list").count(), 0);
    }
}
