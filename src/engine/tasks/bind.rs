//! The sources of bind mounts. A source's file system may hang, so each access to it goes through
//! [`Volumes::at_host_path`].

use super::spec::Place;
use super::{EngineError, line};
use node::agent::engine::Progress;
use runtime::spec::{MountKind, Propagation};
use runtime::volumes::Volumes;
use std::path::Path;
use std::time::Duration;
use swarm_core::model::{MountSource, Task};

/// A task that waits longer for a source says so.
const NOTICE_AFTER: Duration = Duration::from_secs(2);

/// Returns when the file system of each source responds, or with an error when the task is given up.
pub(super) async fn await_sources(volumes: &Volumes, task: &Task, progress: &Progress) -> Result<(), EngineError> {
    for mount in &task.spec.container.mounts {
        let MountSource::Bind { path, .. } = &mount.source else { continue };
        let reason = format!("waiting for {path}, whose file system does not respond");
        let mut response =
            std::pin::pin!(progress.given_up.run_until_cancelled(volumes.await_host_path(Path::new(path))));
        let response = match tokio::time::timeout(NOTICE_AFTER, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                let _ = progress.words.send(reason.clone()).await;
                response.await
            }
        };
        response.ok_or_else(|| EngineError(format!("cancelled while {reason}")))?.map_err(|error| line(&error))?;
    }
    Ok(())
}

/// Checks the source, and creates it if `create` is set.
pub(super) async fn mount(
    place: &Place<'_>,
    source: &Path,
    propagation: &str,
    create: bool,
) -> Result<MountKind, EngineError> {
    let volumes = place.volumes;
    let source = volumes.instead_of_docker(source);
    let own_api = place.own_api.clone();
    let api_socket = access(volumes, &source, move |source| {
        let socket = own_api.instead_of(source);
        let socket = socket.map_err(|error| EngineError(format!("cannot mount the API socket: {error}")))?;
        if socket.is_none() {
            runtime::absent::check(source).map_err(EngineError)?;
        }
        Ok(socket)
    });
    if let Some(kind) = api_socket.await? {
        return Ok(kind);
    }
    // Docker's services and containers keep Docker's behaviour.
    let task = place.task;
    let service = (task.compose.is_some() && task.spec.one_off.is_none()).then(|| task.service.to_string());
    if let Some(service) = &service {
        volumes.check_host_path(&source, service).await.map_err(|error| line(&error))?;
    }
    let rootfs = place.rootfs.to_owned();
    let found = access(volumes, &source, move |source| {
        if create && !source.exists() {
            std::fs::create_dir_all(source).map_err(|error| line(&error))?;
        }
        if !source.exists() {
            return Err(EngineError(format!("invalid mount: bind source path does not exist: {}", source.display())));
        }
        Ok((source.is_dir(), default_propagation(source, &rootfs)))
    });
    let (is_directory, by_default) = found.await?;
    // A full disk must not keep a service from starting.
    if let Some(service) = service.filter(|_| is_directory)
        && let Err(error) = volumes.note_host_path(&source, &service).await
    {
        tracing::warn!(path = %source.display(), error = %line(&error), "failed to note the use of a host path");
    }
    let propagation = match propagation {
        "" => by_default,
        "rprivate" | "private" => Propagation::Rprivate,
        "rslave" | "slave" => Propagation::Rslave,
        "rshared" | "shared" => Propagation::Rshared,
        other => return Err(EngineError(format!("invalid mount: unknown propagation {other}"))),
    };
    Ok(MountKind::Bind { source, propagation })
}

async fn access<T: Send + 'static>(
    volumes: &Volumes,
    source: &Path,
    work: impl FnOnce(&Path) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, EngineError> {
    volumes.at_host_path(source, work).await.map_err(|error| line(&error))?
}

/// A bind mount that contains the containers' root file systems follows the host, as in Docker. A private one would miss
/// later mounts, and keep those of removed containers in use.
fn default_propagation(source: &Path, rootfs: &Path) -> Propagation {
    match (source.canonicalize(), rootfs.canonicalize()) {
        (Ok(source), Ok(rootfs)) if rootfs.starts_with(&source) => Propagation::Rslave,
        _ => Propagation::Rprivate,
    }
}
