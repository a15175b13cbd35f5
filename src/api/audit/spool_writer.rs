//! Writes the spool's file on a thread of its own, so that a stalled disk holds up no request and no worker of the runtime.
//!
//! Changes that wait are merged, and a replacement discards those before it. So the memory that waits for a stalled disk is
//! bounded by the size at which the spool replaces its file.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use tokio::sync::watch;

/// The changes that are not written yet.
#[derive(Default)]
struct Pending {
    replacement: Option<String>,
    /// Follows the replacement.
    appended: String,
    needs_sync: bool,
    /// The number of the last change.
    number: u64,
}

/// The thread ends when this is dropped.
pub(super) struct Writer {
    pending: Arc<Mutex<Pending>>,
    wake: mpsc::SyncSender<()>,
    queued: u64,
    written: watch::Receiver<u64>,
}

impl Writer {
    pub fn start(path: PathBuf) -> io::Result<Self> {
        let pending = Arc::new(Mutex::new(Pending::default()));
        let (wake, woken) = mpsc::sync_channel(1);
        let (progress, written) = watch::channel(0);
        let shared = Arc::clone(&pending);
        std::thread::Builder::new().name("audit-spool".to_owned()).spawn(move || {
            let mut file = SpoolFile { path, open: None, is_failing: false };
            for () in woken {
                let changes = std::mem::take(&mut *shared.lock().unwrap_or_else(PoisonError::into_inner));
                // The previous round may have taken the changes that this wakeup was for.
                if changes.number > 0 {
                    let result = file.write(&changes);
                    file.report(result);
                    progress.send_replace(changes.number);
                }
            }
        })?;
        Ok(Self { pending, wake, queued: 0, written })
    }

    pub fn append(&mut self, text: &str) {
        self.queue(|pending| pending.appended.push_str(text));
    }

    pub fn replace(&mut self, text: String) {
        self.queue(|pending| {
            pending.replacement = Some(text);
            pending.appended.clear();
        });
    }

    pub fn sync(&mut self) {
        self.queue(|pending| pending.needs_sync = true);
    }

    /// Resolves when the changes so far have been written, or have failed.
    pub fn written(&self) -> impl Future<Output = ()> + use<> {
        let queued = self.queued;
        let mut written = self.written.clone();
        async move { drop(written.wait_for(|number| *number >= queued).await) }
    }

    fn queue(&mut self, change: impl FnOnce(&mut Pending)) {
        self.queued += 1;
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut pending);
        pending.number = self.queued;
        drop(pending);
        // If the channel is full, a wakeup is on its way.
        let _ = self.wake.try_send(());
    }
}

struct SpoolFile {
    path: PathBuf,
    open: Option<File>,
    is_failing: bool,
}

impl SpoolFile {
    fn write(&mut self, changes: &Pending) -> io::Result<()> {
        let replaced = match changes.replacement.as_deref() {
            None => Ok(()),
            // This follows each delivery, so it must not cost a sync.
            Some("") => self.open().and_then(|file| file.set_len(0)),
            Some(text) => {
                self.open = None;
                let temporary = fsutil::temporary_for(&self.path);
                fsutil::replace(
                    &self.path,
                    &temporary,
                    text.as_bytes(),
                    fsutil::PRIVATE,
                    fsutil::Fsync::FileAndDirectory,
                )
            }
        };
        // The new records are worth saving even if the old ones could not be replaced.
        let file = self.open()?;
        file.write_all(changes.appended.as_bytes())?;
        if changes.needs_sync {
            file.sync_data()?;
        }
        replaced
    }

    fn open(&mut self) -> io::Result<&mut File> {
        let file = match self.open.take() {
            Some(file) => file,
            None => OpenOptions::new().append(true).create(true).mode(fsutil::PRIVATE).open(&self.path)?,
        };
        Ok(self.open.insert(file))
    }

    fn report(&mut self, result: io::Result<()>) {
        if let (Err(error), false) = (&result, self.is_failing) {
            tracing::warn!(%error, path = ?self.path, "cannot save undelivered audit records; keeping them in memory");
        }
        self.is_failing = result.is_err();
        let fault = result.err().map(|error| format!("cannot save undelivered audit records: {error}"));
        crate::faults::set("audit-log", fault, "check the disk of its data directory");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn a_file_that_hangs_blocks_no_caller_and_gets_the_changes_afterwards() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("spool");
        // Opening a pipe blocks until it has a reader.
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let mut writer = Writer::start(path.clone()).unwrap();
        writer.append("one ");
        writer.append("two");
        assert!(writer.written().now_or_never().is_none());

        let pipe = File::open(&path).unwrap();
        writer.written().await;
        drop(writer);
        assert_eq!(io::read_to_string(pipe).unwrap(), "one two");
    }
}
