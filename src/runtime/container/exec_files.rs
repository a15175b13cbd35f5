//! Removes the files that starting an exec leaves in a container's run directory.
//!
//! libcontainer creates a socket for each exec, and a link for each terminal, under random names and never removes them.
//! The daemon does this rather than the shim, because shims of earlier releases keep running after an upgrade.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// libcontainer's state, below the run directory.
const LIBCONTAINER_DIR: &str = "rt/c";
/// A shim abandons an exec that has not started after 20 s, so an older file is not in use.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// Sweeps this run directory in the background when dropped, so also after a failed or cancelled exec.
pub(super) struct SweepOnDrop(pub PathBuf);

impl Drop for SweepOnDrop {
    fn drop(&mut self) {
        let run_dir = std::mem::take(&mut self.0);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            // It fails if the container is gone.
            runtime.spawn_blocking(move || sweep(&run_dir));
        }
    }
}

/// Every release's shim keeps `exec-N.json` for as long as exec N is starting. These markers are listed last: if there
/// is none, every file that was listed before belongs to an exec that no longer needs it.
fn sweep(run_dir: &Path) -> io::Result<()> {
    let mut files = list(&run_dir.join(LIBCONTAINER_DIR), "tenant-")?;
    // Number 0 is the container's own terminal.
    files.extend(list(run_dir, "console-")?.into_iter().filter(|path| !path.ends_with("console-0.sock")));
    let markers = list(run_dir, "exec-")?;
    let is_idle = markers.iter().all(|marker| is_stale(marker));
    for file in files.iter().chain(&markers).filter(|file| is_idle || is_stale(file)) {
        // Another sweep may have been faster. After any other error, the next one tries again.
        let _ = fs::remove_file(file);
    }
    Ok(())
}

fn list(directory: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let matches = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(prefix);
    Ok(fs::read_dir(directory)?.flatten().filter(matches).map(|entry| entry.path()).collect())
}

fn is_stale(file: &Path) -> bool {
    let modified = file.symlink_metadata().and_then(|metadata| metadata.modified());
    modified.is_ok_and(|modified| modified.elapsed().is_ok_and(|age| age > STALE_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[test]
    fn recent_files_are_kept_only_while_an_exec_is_starting() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("rt/c")).unwrap();
        let own = ["rt/c/notify.sock", "rt/c/state.json", "console-0.sock"];
        let stale = ["rt/c/tenant-notify-1.sock", "console-1.sock", "exec-1.json"];
        let recent = ["rt/c/tenant-notify-2.sock", "console-2.sock", "exec-2.json"];
        for (names, age) in [(own, 2 * STALE_AFTER), (stale, 2 * STALE_AFTER), (recent, Duration::ZERO)] {
            for name in names {
                fs::File::create(dir.path().join(name)).unwrap().set_modified(SystemTime::now() - age).unwrap();
            }
        }
        let remaining = || [own, stale, recent].map(|names| names.map(|name| dir.path().join(name).exists()));
        sweep(dir.path()).unwrap();
        assert_eq!(remaining(), [[true; 3], [false; 3], [true; 3]]);
        fs::remove_file(dir.path().join("exec-2.json")).unwrap();
        sweep(dir.path()).unwrap();
        assert_eq!(remaining(), [[true; 3], [false; 3], [false; 3]]);
    }
}
