//! Wakes readers of logs when something in a directory changes (inotify(7)).
//!
//! One kernel instance for all readers: a user may have 128 of them (`fs.inotify.max_user_instances`), while a node
//! may have hundreds of containers whose logs are followed.

use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd, RawFd};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent, WatchDescriptor};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

/// All watched directories; clonable.
#[derive(Debug, Clone, Default)]
pub(super) struct Watches {
    shared: Arc<Mutex<Option<Arc<Shared>>>>,
}

#[derive(Debug)]
struct Shared {
    fd: AsyncFd<Instance>,
    /// By the kernel's number. The same directory has the same number, so readers of one share it.
    directories: Mutex<HashMap<WatchDescriptor, watch::Sender<()>>>,
}

/// `AsyncFd` needs `AsRawFd`, which `Inotify` lacks.
#[derive(Debug)]
struct Instance(Inotify);

impl AsRawFd for Instance {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

/// One reader's watch; ends when it is dropped.
#[derive(Debug)]
pub struct Watch {
    shared: Arc<Shared>,
    number: WatchDescriptor,
    /// Taken out only when this is dropped.
    receiver: Option<watch::Receiver<()>>,
}

impl Watches {
    /// Watches a directory from now on.
    pub(super) fn add(&self, dir: &Path) -> io::Result<Watch> {
        let shared = self.shared()?;
        let events = AddWatchFlags::IN_MODIFY
            | AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_MOVED_TO
            | AddWatchFlags::IN_DELETE
            | AddWatchFlags::IN_DELETE_SELF;
        let mut directories = lock(&shared.directories);
        let number = shared.fd.get_ref().0.add_watch(dir, events)?;
        let sender = directories.entry(number).or_insert_with(|| watch::Sender::new(()));
        let receiver = Some(sender.subscribe());
        drop(directories);
        Ok(Watch { shared, number, receiver })
    }

    /// The kernel's instance, and the task that reads it; made at the first use.
    fn shared(&self) -> io::Result<Arc<Shared>> {
        let mut current = lock(&self.shared);
        if let Some(shared) = current.as_ref() {
            return Ok(shared.clone());
        }
        let fd = Instance(Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?);
        // SAFETY: the descriptor is owned by what is registered, so it stays open for as long.
        let fd = unsafe { AsyncFd::register(fd) }?;
        let shared = Arc::new(Shared { fd, directories: Mutex::default() });
        tokio::spawn(read(shared.clone(), self.shared.clone()));
        *current = Some(shared.clone());
        Ok(shared)
    }
}

impl Watch {
    /// Returns when something has changed since the last call, or since the watch began.
    pub async fn changed(&mut self) -> io::Result<()> {
        match &mut self.receiver {
            Some(receiver) => {
                receiver.changed().await.map_err(|_| io::Error::other("the directory is no longer watched"))
            }
            None => Ok(()),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.receiver = None;
        let mut directories = lock(&self.shared.directories);
        if directories.get(&self.number).is_some_and(|sender| sender.receiver_count() == 0) {
            directories.remove(&self.number);
            // A directory that is gone has lost its watch already.
            let _ = self.shared.fd.get_ref().0.rm_watch(self.number);
        }
    }
}

/// Hands out the events for as long as the runtime lives: an idle instance costs one descriptor.
async fn read(shared: Arc<Shared>, owner: Arc<Mutex<Option<Arc<Shared>>>>) {
    loop {
        let read = |instance: &Instance| instance.0.read_events().map_err(io::Error::from);
        match shared.fd.async_io(tokio::io::Interest::READABLE, read).await {
            Ok(events) => wake(&shared, &events),
            Err(error) => {
                tracing::error!(%error, "the log directory watcher failed; the next log reader restarts it");
                *lock(&owner) = None;
                lock(&shared.directories).clear(); // Their readers are told.
                return;
            }
        }
    }
}

fn wake(shared: &Shared, events: &[InotifyEvent]) {
    let directories = lock(&shared.directories);
    for event in events {
        if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
            directories.values().for_each(|sender| sender.send_replace(()));
        } else if let Some(sender) = directories.get(&event.wd) {
            sender.send_replace(());
        }
    }
}

/// Nothing panics while holding these locks, and what they guard is valid at every step.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn each_reader_is_woken_by_its_own_directory() {
        let (one, two) = (tempfile::tempdir().expect("temp dir"), tempfile::tempdir().expect("temp dir"));
        let watches = Watches::default();
        let mut first = watches.add(one.path()).expect("watch");
        let mut same = watches.add(one.path()).expect("watch");
        let mut other = watches.add(two.path()).expect("watch");
        std::fs::write(one.path().join("file"), "x").expect("write");
        first.changed().await.expect("changed");
        same.changed().await.expect("changed");
        drop(first);
        std::fs::write(one.path().join("more"), "x").expect("write");
        same.changed().await.expect("another reader's end is nothing to it");
        assert!(tokio::time::timeout(Duration::from_millis(50), other.changed()).await.is_err());
        drop(one);
        same.changed().await.expect("a removed directory is a change");
    }

    #[tokio::test]
    async fn hundreds_of_readers_need_one_instance() {
        let watches = Watches::default();
        let dirs: Vec<_> = (0..300).map(|_| tempfile::tempdir().expect("temp dir")).collect();
        let readers: Vec<_> = dirs.iter().map(|dir| watches.add(dir.path()).expect("watch")).collect();
        assert!(readers.iter().all(|reader| Arc::ptr_eq(&reader.shared, &readers[0].shared)));
        drop(readers);
        let shared = watches.shared().expect("shared");
        assert!(lock(&shared.directories).is_empty());
    }
}
