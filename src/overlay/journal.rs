//! The last state on disk, so that a daemon that starts without any manager in reach goes on with what it had.
//!
//! Lines of JSON: a whole state, then the changes since. Synced within a second, for the autonomous tasks that
//! start after a power cut.

use crate::error::{FabricError, Result};
use crate::files::replace;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use swarm_model::fabric::{FabricDelta, FabricState};

pub(crate) struct Journal {
    pub path: PathBuf,
    /// Bytes of changes that may still follow: as many as the state has, so that writing that anew costs no more than they.
    room: usize,
    is_unsynced: bool,
}

impl Journal {
    pub fn new(state_dir: &Path) -> Self {
        Self { path: state_dir.join("fabric.json"), room: 0, is_unsynced: false }
    }

    /// As far as it can be read: the last line may be cut short, and after a power cut the file may end with zeros.
    pub fn load(&self) -> FabricState {
        let mut state = FabricState::default();
        let mut read = || -> Result<(), Box<dyn std::error::Error>> {
            let text = fsutil::if_present(fs::read(&self.path))?.unwrap_or_default();
            let mut lines = text.split(|byte| matches!(byte, b'\n' | 0)).filter(|line| !line.is_empty());
            state = lines.next().map(serde_json::from_slice).transpose()?.unwrap_or_default();
            lines.try_for_each(|line| Ok(state.apply_delta(serde_json::from_slice(line)?)?))
        };
        if let Err(error) = read() {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "cannot read all of the saved network state; the next update replaces it"
            );
        }
        state
    }

    /// Notes that `delta` has led to `state`.
    pub fn save(&mut self, state: &FabricState, delta: &FabricDelta) -> Result<()> {
        // After an error nobody knows what the file ends with.
        let room = std::mem::take(&mut self.room);
        let written = self.write(state, delta, room);
        self.is_unsynced = true;
        self.room = written.map_err(FabricError::file(&self.path, "write it"))?;
        Ok(())
    }

    /// Starts to write to the disk what has been saved since the last call.
    pub fn sync(&mut self) {
        if !std::mem::take(&mut self.is_unsynced) {
            return;
        }
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || {
            match path.ancestors().take(2).try_for_each(|it| fs::File::open(it)?.sync_all()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(%error, "failed to sync the network state")
                }
                Ok(()) | Err(_) => {}
            }
        });
    }

    fn write(&self, state: &FabricState, delta: &FabricDelta, room: usize) -> io::Result<usize> {
        let line = [b"\n".to_vec(), serde_json::to_vec(delta)?].concat();
        if let Some(room) = room.checked_sub(line.len()) {
            return fs::OpenOptions::new().append(true).open(&self.path)?.write_all(&line).map(|()| room);
        }
        let whole = serde_json::to_vec(state)?;
        replace(&self.path, &whole, false).map(|()| whole.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NodeId;
    use swarm_model::fabric::{FabricPeer, diff};

    #[test]
    fn what_was_saved_is_loaded_but_for_a_line_that_is_cut_short() {
        let dir = tempfile::tempdir().expect("directory");
        let (mut journal, mut old, mut appended) = (Journal::new(dir.path()), FabricState::default(), 0);
        for index in 1..100u16 {
            let peer = FabricPeer {
                name: String::new(),
                endpoint: ([0; 4], index).into(),
                wireguard_key: [0; 32],
                aes_gcm: false,
                location: None,
            };
            let new = FabricState {
                index: index.into(),
                peers: old.peers.update(NodeId((index % 20).into()), peer),
                ..old.clone()
            };
            journal.save(&new, &diff(&old, &new).expect("a change")).expect("saved");
            assert_eq!(journal.load(), new);
            let text = fs::read(&journal.path).expect("read");
            assert!(text.len() < 10_000, "it grows without end");
            if text.contains(&b'\n') {
                appended += 1;
                fs::write(&journal.path, &text[..text.len() - 1]).expect("cut");
                assert_eq!(journal.load(), old);
                fs::write(&journal.path, text).expect("mended");
            }
            old = new;
        }
        assert!(appended > 70, "{appended}");
    }
}
