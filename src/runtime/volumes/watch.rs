//! Detects that a container was given a volume during some interval, even if that container is gone again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The open watches, by volume name.
#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<BTreeMap<String, Weak<AtomicBool>>>);

/// Remembers whether the volume was used after the watch began.
#[derive(Debug)]
pub(super) struct Watch(Arc<AtomicBool>);

impl Watch {
    pub fn was_used(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

impl Watches {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Weak<AtomicBool>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn watch(&self, name: &str) -> Watch {
        let mut watches = self.lock();
        watches.retain(|_, flag| flag.strong_count() > 0);
        let flag = watches.get(name).and_then(Weak::upgrade).unwrap_or_default();
        watches.insert(name.to_owned(), Arc::downgrade(&flag));
        Watch(flag)
    }

    /// Called before a container mounts the volume.
    pub fn mark_used(&self, name: &str) {
        if let Some(flag) = self.lock().remove(name).and_then(|flag| flag.upgrade()) {
            flag.store(true, Ordering::SeqCst);
        }
    }

    /// Runs `action` unless the volume was used. No use can begin until it returns.
    pub fn unless_used<T>(&self, watch: &Watch, action: impl FnOnce() -> T) -> Option<T> {
        let _watches = self.lock();
        (!watch.was_used()).then(action)
    }
}
