//! Files of this host as a tar archive.

use crate::client::Upload;
use crate::platform;
use bytes::Bytes;
use futures_util::StreamExt as _;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Bytes of a piece of the archive, and pieces ahead of a slow connection.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_AHEAD: usize = 4;

/// Packs what is at `path`, called `name` in the archive. An error breaks the upload off, so that half of it is not
/// taken for all; what it was is then what the task returns.
pub fn pack(path: PathBuf, name: String) -> (Upload, JoinHandle<std::io::Result<()>>) {
    let (pieces, received) = mpsc::channel(PIECES_AHEAD);
    let packing = tokio::task::spawn_blocking(move || {
        let mut tar = tar::Builder::new(BufWriter::with_capacity(PIECE_BYTES, Pieces(pieces.clone())));
        tar.follow_symlinks(false);
        let done = fill(&mut tar, path, name).and_then(|()| tar.finish()).and_then(|()| tar.get_mut().flush());
        if done.is_err() {
            // Before the builder goes, which ends the archive as if it were whole.
            let _ = pieces.blocking_send(Err(std::io::Error::other("cannot create the tar archive")));
        }
        done
    });
    let next = |mut received: mpsc::Receiver<_>| async move { received.recv().await.map(|piece| (piece, received)) };
    (futures_util::stream::unfold(received, next).boxed(), packing)
}

fn fill(tar: &mut tar::Builder<impl Write>, path: PathBuf, name: String) -> std::io::Result<()> {
    let mut rest = vec![(path, PathBuf::from(name))];
    while let Some((path, name)) = rest.pop() {
        let named = |error: std::io::Error| std::io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let kind = path.symlink_metadata().map_err(named)?.file_type();
        if platform::is_socket(kind) {
            eprintln!("skipping {}: it is a socket", path.display());
        } else if kind.is_dir() {
            tar.append_dir(&name, &path).map_err(named)?;
            let entries = std::fs::read_dir(&path).map_err(named)?;
            let below = entries.map(|entry| entry.map(|entry| (entry.path(), name.join(entry.file_name()))));
            let mut below: Vec<_> = below.collect::<std::io::Result<_>>().map_err(named)?;
            // The last is taken first.
            below.sort_by(|a, b| b.cmp(a));
            rest.append(&mut below);
        } else {
            tar.append_path_with_name(&path, &name).map_err(named)?;
        }
    }
    Ok(())
}

/// Hands pieces on to the connection.
struct Pieces(mpsc::Sender<std::io::Result<Bytes>>);

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| std::io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
