//! What a container has of another: its volumes, and namespaces while both run.

use super::builder::Maker;
use super::{Record, Refused};
use crate::tasks::Notes;
use crate::tasks::netns::Wired;
use node::error::chain;
use runtime::container::Status;
use runtime::spec::{ContainerSpec, MountKind, Propagation};
use std::path::Path;
use swarm_core::model::{self, IpcMode, MountSource, clean_path};

/// What `-v` makes of every container for itself.
const PLUMBING: [&str; 3] = ["/etc/hosts", "/etc/resolv.conf", "/etc/hostname"];

fn missing(id: &str) -> Refused {
    Refused::NotFound(format!("No such container: {id}"))
}

impl Maker {
    /// The mounts of the containers it takes the volumes of, but for places where it has something of its own. Memory is
    /// not shared.
    pub fn volumes_from(&self, record: &Record) -> Result<Vec<model::Mount>, Refused> {
        let mut own: Vec<String> = record.spec.container.mounts.iter().map(|mount| clean_path(&mount.target)).collect();
        let mut out = Vec::new();
        for asked in &record.spec.volumes_from {
            let (id, mode) = asked.split_once(':').unwrap_or((asked, ""));
            let spec = self.engine.containers.spec(id).map_err(|_| missing(id))?;
            let notes = Notes::of(&spec);
            for mount in &spec.mounts {
                let target = mount.target.display().to_string();
                let Some(source) = source(&notes, mount) else { continue };
                if own.contains(&target) || PLUMBING.contains(&target.as_str()) {
                    continue;
                }
                own.push(target.clone());
                out.push(model::Mount { target, source, read_only: mount.read_only || mode == "ro" });
            }
        }
        Ok(out)
    }

    /// Puts it into the namespaces it is to share, but for the network. Their containers have to run.
    pub async fn join_others(&self, record: &Record, spec: &mut ContainerSpec) -> Result<(), Refused> {
        spec.joined = Default::default();
        let (pid, ipc) = (&record.spec.pid_of, &record.spec.ipc_of);
        if !pid.is_empty() {
            let first = self.first_process(pid).await?;
            let words = || Refused::Failed(format!("failed to join PID namespace: container {pid} is not running"));
            spec.joined.pid = Some(first.ok_or_else(words)?);
            // In the host's it cannot be seen to be another's.
            spec.namespaces_of_host.pid = false;
        }
        if !ipc.is_empty() {
            let first = self.first_process(ipc).await?;
            let failed = |words: String| Refused::Failed(format!("failed to join IPC namespace: container {words}"));
            let first = first.ok_or_else(|| failed(format!("{ipc} is not running")))?;
            let shares = |mode: IpcMode| matches!(mode, IpcMode::Shareable | IpcMode::Host);
            let other = Record::load(&self.dir, ipc);
            if !other.is_some_and(|other| shares(other.spec.container.host.ipc)) {
                let hint = "non-shareable IPC (hint: use IpcMode:shareable for the donor container)";
                return Err(failed(format!("{ipc}: {hint}")));
            }
            spec.joined.ipc = Some(first);
        }
        Ok(())
    }

    /// Gives it the network of another, with its names; the other's hosts and resolv.conf.
    pub async fn join_network(&self, id: &str, spec: &mut ContainerSpec) -> Result<(String, String), Refused> {
        let first = self.first_process(id).await?;
        let words = || Refused::Conflict(format!("cannot join network of a non running container: {id}"));
        let first = first.ok_or_else(words)?;
        let other = self.engine.containers.spec(id).map_err(|_| missing(id))?;
        let wired = Wired::within(other, first);
        let wired =
            wired.map_err(|error| Refused::Failed(format!("cannot join the network of container {id}: {error}")))?;
        let files = (wired.hosts.clone(), wired.resolv_conf.clone());
        wired.put(spec);
        Ok(files)
    }

    /// `None` when it does not run.
    pub async fn first_process(&self, id: &str) -> Result<Option<i32>, Refused> {
        use runtime::container::Error;
        match self.engine.containers.status(id).await {
            Ok(Status::Running { pid, .. } | Status::Paused { pid, .. }) => Ok(Some(pid)),
            Ok(Status::Created { .. } | Status::Exited(_)) => Ok(None),
            // One that was made and not started has no shim.
            Err(Error::NotFound(_)) if self.engine.containers.spec(id).is_ok() => Ok(None),
            Err(Error::NotFound(_)) => Err(missing(id)),
            Err(error) => Err(Refused::Failed(chain(&error))),
        }
    }
}

/// As it was asked for; `None` for memory.
fn source(notes: &Notes, mount: &runtime::spec::Mount) -> Option<MountSource> {
    let volume = notes.volumes.get(&mount.target).cloned();
    let of_volume = |name: String, subpath: &Path| MountSource::Volume {
        name,
        driver: String::new(),
        driver_options: Default::default(),
        labels: Default::default(),
        no_copy: true,
        subpath: subpath.display().to_string(),
    };
    match (&mount.kind, volume) {
        (MountKind::Tmpfs { .. }, _) => None,
        (MountKind::Within { path, .. }, Some(name)) => Some(of_volume(name, path)),
        (MountKind::Bind { .. }, Some(name)) => Some(of_volume(name, Path::new(""))),
        (MountKind::Within { directory, path }, None) => Some(bind(&directory.join(path), Propagation::Rprivate)),
        (MountKind::Bind { source, propagation }, None) => Some(bind(source, *propagation)),
    }
}

fn bind(path: &Path, propagation: Propagation) -> MountSource {
    let propagation = match propagation {
        Propagation::Rprivate => "",
        Propagation::Rslave => "rslave",
        Propagation::Rshared => "rshared",
    };
    MountSource::Bind { path: path.display().to_string(), propagation: propagation.to_owned(), create: false }
}
