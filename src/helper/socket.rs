//! Unix sockets in directories of any depth. A socket address holds only 108 bytes, so the directory is named by a
//! descriptor.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// Listens on `directory/name`, which must not exist.
pub fn bind(directory: &Path, name: &str) -> io::Result<UnixListener> {
    with_short_path(directory, name, UnixListener::bind)
}

/// Connects to `directory/name`.
pub fn connect(directory: &Path, name: &str) -> io::Result<UnixStream> {
    with_short_path(directory, name, UnixStream::connect)
}

fn with_short_path<T>(directory: &Path, name: &str, open: fn(String) -> io::Result<T>) -> io::Result<T> {
    let directory = File::open(directory)?;
    open(format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_be_longer_than_a_socket_address() {
        let directory = tempfile::tempdir().unwrap();
        let long = directory.path().join("d".repeat(200));
        std::fs::create_dir(&long).unwrap();
        let _listener = bind(&long, "a.sock").unwrap();
        assert!(long.join("a.sock").exists());
        assert!(UnixStream::connect(long.join("a.sock")).is_err());
        connect(&long, "a.sock").unwrap();
    }
}
