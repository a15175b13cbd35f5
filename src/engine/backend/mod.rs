//! Implements the API's [`Local`](api::backend::Local) backend: the containers, images, volumes and networks of this host.

mod backups;
mod checks;
pub(crate) mod containers;
pub(crate) mod helper;
mod host_access;
mod image_data;
mod image_policy;
mod images;
mod local;
mod metrics;
mod networks;
mod observe;
mod system_task;
mod usage;
mod volume_data;
mod volumes;

pub use local::BoundLocal;
pub use system_task::system_tasks;

use api::backend::Failure;

/// A failed operation of our side, with its causes.
fn internal(error: &dyn std::error::Error) -> Failure {
    Failure::Internal(node::error::chain(error))
}

/// Runs `work` on the blocking thread pool.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    match crate::spawn_blocking(Box::new(work)).await {
        Ok(result) => result,
        Err(error) => Err(internal(&error)),
    }
}

/// Runs `work` on a thread of its own, for work that waits for a client or takes long. Tokio's blocking pool is
/// bounded, so stalled clients could use it up, and the daemon's exit waits for it.
async fn on_own_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let (done, result) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || done.send(work()).is_ok()).map_err(|error| internal(&error))?;
    result.await.map_err(|error| internal(&error))?
}
