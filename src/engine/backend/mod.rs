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

/// [`fsutil::on_own_thread`], for work that waits for a client or takes long.
async fn on_own_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    fsutil::on_own_thread(name, work).await.map_err(|error| internal(&error))?
}
