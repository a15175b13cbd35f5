//! Making a container: root file system, volumes and specification. Nothing of it runs yet, and nothing is in the kernel
//! but a mount.

use super::bridge::Bridge;
use super::cluster::Places;
use super::{Record, Refused};
use crate::tasks::{LocalEngine, Notes, host, spec, userns};
use node::agent::engine::EngineError;
use overlay::AttachSpec;
use pki::random_bytes;
use runtime::image::{Image, ImageError, Rootfs};
use runtime::spec::{ContainerSpec, Mount, MountKind, Propagation};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_core::ServiceId;
use swarm_core::model::{self, MountSource, Task, TaskSpec, clean_path};
use swarm_core::standalone::networks::Networks;
use tokio::sync::watch;

/// Label of a volume that nobody named (as Docker's).
const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// Files below `/etc` that come with each start.
pub(super) const FILES: [&str; 3] = ["hosts", "resolv.conf", "hostname"];

/// What jobs work with; clones are the same.
#[derive(Clone)]
pub(super) struct Maker {
    pub engine: LocalEngine,
    pub bridge: Bridge,
    /// Of this host.
    pub networks: watch::Receiver<Arc<Networks>>,
    pub places: Places,
    pub dir: PathBuf,
    /// Held while ports of the host are looked for and taken.
    pub ports: Arc<tokio::sync::Mutex<()>>,
}

fn invalid(error: EngineError) -> Refused {
    Refused::Invalid(error.0)
}

fn image_refused(name: &str, error: &ImageError) -> Refused {
    match error {
        // Clients pull at these words and try again.
        ImageError::NotFound { .. } => Refused::NotFound(format!("No such image: {}", tagged(name))),
        ImageError::BadReference { .. } | ImageError::Ambiguous { .. } => Refused::Invalid(error.one_line()),
        _other => Refused::Failed(error.one_line()),
    }
}

/// With the tag that holds where none is given.
fn tagged(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or(name);
    if last.contains([':', '@']) { name.to_owned() } else { format!("{name}:latest") }
}

/// Blocking work on a thread for it.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    let done = crate::spawn_blocking(Box::new(work)).await;
    done.unwrap_or_else(|error| Err(Refused::Failed(format!("internal error: {error}"))))
}

impl Maker {
    /// What a failure leaves behind is removed with the record.
    pub async fn make(&self, record: &mut Record) -> Result<(), Refused> {
        let name = record.spec.container.image.clone();
        let image = self.engine.images.inspect(&name).map_err(|error| image_refused(&name, &error))?;
        let borrowed = self.volumes_from(record)?;
        let task = task(record, &image, borrowed)?;
        // Known before they are made: a crash leaves none that nobody removes.
        let saved = record.save(&self.dir).await;
        saved.map_err(|error| Refused::Failed(format!("cannot save the container's state: {error}")))?;
        let (images, id, kept) = (self.engine.images.clone(), record.id.clone(), image.clone());
        let pool = self.engine.pool_for(&task);
        let prepared = blocking(move || {
            images.prepare_as(&id, &kept, true, pool).map_err(|error| Refused::Failed(error.one_line()))
        });
        let spec = self.specify(record, &task, &image, prepared.await?).await?;
        let described = self.engine.containers.describe(&record.id, &spec).await;
        described.map_err(|error| Refused::Failed(node::error::chain(&error)))?;
        record.made = true;
        Ok(())
    }

    async fn specify(
        &self,
        record: &Record,
        task: &Task,
        image: &Image,
        rootfs: Rootfs,
    ) -> Result<ContainerSpec, Refused> {
        let asked = &record.spec;
        let mut made = spec::container(task, image, &rootfs.path).map_err(invalid)?;
        made.resources = host::all_limits(&asked.limits()).map_err(invalid)?;
        made.cgroup_parent.clone_from(&asked.cgroup_parent);
        made.writable_cgroups = asked.writable_cgroups;
        made.runtime = self.engine.runtime(&asked.container.runtime).map_err(invalid)?;
        // Files may be copied there before the start, which reports a failure.
        let _ = rootfs.ids.as_root(|| runtime::rootfs::create_dir(&rootfs.path, Path::new(&made.process.cwd)));
        made.labels = image.config.labels.clone();
        made.labels.extend(asked.container.labels.clone());
        [made.process.tty_rows, made.process.tty_columns] = asked.terminal;
        made.stop_signal = spec::stop_signal(task, image).map_err(invalid)?;
        let own: Vec<String> = task.spec.container.mounts.iter().map(|mount| clean_path(&mount.target)).collect();
        let files = self.engine.files(&record.id);
        let plumbing = FILES.iter().filter(|name| !own.contains(&format!("/etc/{name}")));
        made.mounts =
            plumbing.map(|name| Mount { read_only: asked.container.read_only, ..file(&files, name) }).collect();
        let place = spec::Place {
            is_standalone: true,
            task,
            volumes: &self.engine.volumes,
            containers: &self.engine.containers,
            own_api: &self.engine.own_api,
            rootfs: &rootfs.path,
            ids: rootfs.ids,
            // Not the task, which the agent would take for one of its own.
            holder: &record.id,
        };
        let mut notes = Notes::new(task, image, &AttachSpec::default());
        let new_volumes = self.engine.missing_volumes(&notes).await;
        made.mounts.extend(spec::mounts(&place, image).await.map_err(invalid)?);
        new_volumes.iter().for_each(|name| self.engine.events.tell_volume("create", name, &[]));
        made.userns = userns::of(rootfs.ids, &notes);
        notes.name = record.name.clone();
        notes.exposed.extend(asked.exposed.iter().filter(|port| !image.config.exposed_ports.contains(port)).cloned());
        notes.put(&mut made).map_err(invalid)?;
        host::give_asked(asked, &mut made).map_err(invalid)?;
        self.engine.shipping.configure(&record.id, asked.log_driver.as_ref(), &mut made).map_err(invalid)?;
        Ok(made)
    }
}

fn file(dir: &Path, name: &str) -> Mount {
    let kind = MountKind::Bind { source: dir.join(name), propagation: Propagation::Rprivate };
    Mount { target: Path::new("/etc").join(name), kind, read_only: false }
}

/// The container as a task of no service, which is what the engine makes containers of, with the mounts it has of others.
/// Volumes without a name get one.
fn task(record: &mut Record, image: &Image, borrowed: Vec<model::Mount>) -> Result<Task, Refused> {
    let mut container = record.spec.container.clone();
    container.mounts.extend(borrowed);
    for path in spec::image_volumes(&container, &image.config.volumes) {
        container.mounts.push(model::Mount { target: path, source: anonymous(), read_only: false });
    }
    for mount in &mut container.mounts {
        if let MountSource::Volume { name, labels, .. } = &mut mount.source
            && name.is_empty()
        {
            let random = random_bytes::<32>().map_err(|error| Refused::Failed(node::error::chain(&error)))?;
            *name = hex::encode(random);
            labels.insert(ANONYMOUS.to_owned(), String::new());
            record.volumes.push(name.clone());
        }
    }
    let (resources, log_driver) = (record.spec.resources.clone(), record.spec.log_driver.clone());
    let spec = TaskSpec { container, resources, log_driver, ..TaskSpec::default() };
    let task = Task::new(record.task, ServiceId(0), 0, Arc::new(spec));
    Ok(Task { on_host_network: record.spec.network_mode == "host", ..task })
}

fn anonymous() -> MountSource {
    MountSource::Volume {
        name: String::new(),
        driver: String::new(),
        driver_options: BTreeMap::new(),
        labels: BTreeMap::new(),
        no_copy: false,
        subpath: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_without_a_tag_is_missed_as_the_latest() {
        assert_eq!(tagged("busybox"), "busybox:latest");
        assert_eq!(tagged("localhost:5000/a"), "localhost:5000/a:latest");
        assert_eq!((tagged("a:1"), tagged("a@sha256:0")), ("a:1".to_owned(), "a@sha256:0".to_owned()));
    }
}
