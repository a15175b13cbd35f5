//! Lasting failures of parts of this daemon that have no other way into `swarm status`. The leader reads them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use swarm_core::monitor::Fault;

static FAULTS: Mutex<BTreeMap<&str, Fault>> = Mutex::new(BTreeMap::new());

/// Reports the fault `code` until it is set again without a message.
pub fn set(code: &'static str, message: Option<String>, remedy: &str) {
    let mut faults = FAULTS.lock().unwrap_or_else(PoisonError::into_inner);
    match message {
        Some(message) => faults.insert(code, Fault { code: code.to_owned(), message, remedy: remedy.to_owned() }),
        None => faults.remove(code),
    };
}

pub(crate) fn all() -> Vec<Fault> {
    FAULTS.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
}
