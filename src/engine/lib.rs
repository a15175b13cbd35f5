//! The container engine of one host, built on the crates `runtime` and `overlay`.
//!
//! - [`tasks`] runs the containers of cluster tasks for the agent in the crate `node`.
//! - [`standalone`] runs the containers of `docker run`, which belong to no task.
//! - [`proxy`](mod@proxy) runs the process that serves HTTP routes.
//! - [`distribution`] gets the images of tasks from other nodes or registries, and serves this node's.
//! - [`image_policy`] checks images' signatures before their containers start.
//! - [`shipping`] sends containers' logs to the collectors of their log drivers.
//! - [`backend`] serves both kinds, and the host's images, volumes and networks, to the crate `api`.

pub mod backend;
pub mod distribution;
pub mod image_policy;
mod notify;
pub mod proxy;
pub mod shipping;
pub mod standalone;
pub mod tasks;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// For state that stays valid when a thread panics while it holds the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes a box, because tokio's task code is compiled again for each type of closure.
fn spawn_blocking<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}
