//! Starts helper processes.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use tokio::process::{Child, Command};

/// Runs `program` as `swarm COMMAND PATHS...` in `/`, with an empty environment and `channel` as its standard input.
///
/// No copy of `channel` stays open here, so its other end sees an early exit. Dropping the child leaves the process
/// running, and the Tokio runtime reaps it.
pub fn spawn(program: &Path, command: &str, paths: &[&Path], channel: UnixStream, stderr: Stdio) -> io::Result<Child> {
    Command::new(program)
        .arg0("swarm")
        .arg(command)
        .args(paths)
        .env_clear()
        .current_dir("/")
        // A terminal's signals to the daemon must not reach it.
        .process_group(0)
        .stdin(OwnedFd::from(channel))
        .stdout(Stdio::null())
        .stderr(stderr)
        .spawn()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::unistd::{Pid, getpgid};
    use std::io::Read;
    use std::time::Duration;

    #[tokio::test]
    async fn a_helper_is_detached_and_its_exit_closes_the_channel() {
        let (mut ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let script = Path::new("echo $0 $PWD ${CARGO_MANIFEST_DIR-unset} >&0");
        let mut child = spawn(Path::new("/bin/sh"), "-c", &[script], theirs, Stdio::null()).unwrap();
        let pid = Pid::from_raw(child.id().unwrap().cast_signed());
        assert_eq!(getpgid(Some(pid)), Ok(pid));
        let mut output = String::new();
        ours.read_to_string(&mut output).unwrap();
        assert_eq!(output, "swarm / unset\n");
        assert!(child.wait().await.unwrap().success());
    }
}
