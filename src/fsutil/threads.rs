//! Tools for file access that may take long or hang.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, PoisonError};
use tokio::sync::{Mutex, oneshot};

/// Runs `work` on a thread of its own. Tokio's blocking pool would not do for work that may never end: the pool is bounded,
/// and the daemon's exit waits for it.
pub async fn on_own_thread<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || drop(done.send(work())))?;
    result.await.map_err(io::Error::other)
}

/// A lock for each name, so that slow work on one object delays no other. Clones share the locks.
#[derive(Clone, Debug, Default)]
pub struct NameLocks(Arc<std::sync::Mutex<BTreeMap<String, Arc<Mutex<()>>>>>);

impl NameLocks {
    /// The lock of `name`. It is forgotten once nobody holds it or waits for it.
    pub fn of(&self, name: &str) -> Arc<Mutex<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(locks.entry(name.to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_excludes_only_its_own_name_and_is_forgotten_when_it_is_free() {
        let locks = NameLocks::default();
        let held = locks.of("held").try_lock_owned().unwrap();
        for number in 0..100 {
            assert!(locks.of(&number.to_string()).try_lock_owned().is_ok());
        }
        assert!(locks.of("held").try_lock_owned().is_err());
        assert_eq!(locks.0.lock().unwrap().len(), 1);
        drop(held);
    }
}
