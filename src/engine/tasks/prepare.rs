//! Making a task ready, and removing what it had.

use super::netns::Wired;
use super::{LocalEngine, Notes, blocking, container_id, container_line, contents, host, host_ports, line, spec};
use node::agent::engine::{Contents, EngineError, Prepared};
use node::agent::probing;
use overlay::AttachSpec;
use runtime::image::{Image, Rootfs};
use runtime::spec::{Mount, MountKind, Propagation};
use std::collections::BTreeSet;
use std::path::Path;
use swarm_core::TaskId;
use swarm_core::model::{Task, Wiring, clean_path};

impl LocalEngine {
    pub(super) async fn prepare_task(&self, task: &Task, given: &Contents) -> Result<Prepared, EngineError> {
        let id = container_id(task.id);
        let image = self.distribution.image_of(task)?;
        // A crash may have left a part of it.
        self.clean_task(task.id).await;
        let (task, image_volumes) = super::project::with_image_volumes(task, &image);
        let task = &contents::fill(&task, given)?;
        let image_health = image.config.healthcheck.clone();
        let mut attach = attachment(task, given);
        // First, because the network namespace needs the root's range of IDs.
        let (images, name, of, pool) = (self.images.clone(), id.clone(), image.clone(), self.pool_for(task));
        let prepare = move || images.prepare_as(&name, &of, false, pool).map_err(|error| EngineError(error.one_line()));
        let rootfs = blocking(prepare).await?;
        let wired = self.wire(task, &mut attach, rootfs.ids).await?;
        let mut notes = Notes::new(task, &image, &attach);
        let new_volumes = self.missing_volumes(&notes).await;
        let mut spec = self.specify(&id, &image, &rootfs, task, given, wired).await?;
        spec.userns = super::userns::of(rootfs.ids, &notes);
        let files = self.provide_files(task, &image, &rootfs).await?;
        if let Some(userns) = &mut spec.userns {
            userns.volumes.extend(files.mounts.iter().map(|mount| mount.target.clone()));
        }
        spec.mounts.extend(files.mounts);
        notes.synced = files.synced;
        self.join_pod(task, &mut spec).await?;
        if let Some(target) = task.spec.one_off.as_ref().and_then(|one_off| one_off.beside) {
            self.join_processes(target, &mut spec).await?;
        }
        new_volumes.iter().for_each(|name| self.events.tell_volume("create", name, &[]));
        notes.put(&mut spec)?;
        self.shipping.configure(&id, task.spec.log_driver.as_ref(), &mut spec)?;
        self.containers.create(&id, &spec).await.map_err(container_line)?;
        self.tell("create", &id, &[]);
        let health = probing::merge(task.spec.container.health_check.as_ref(), image_health);
        if let Some(kind) = health.as_ref().and_then(probing::unknown_kind) {
            tracing::warn!(task = %task.id, kind, "ignoring the image's health check: unknown type");
        }
        let is_cni = |id| attach.networks.get(id).is_some_and(|network| network.wiring == Wiring::Cni);
        let addresses = attach.attachments.iter().filter(|place| is_cni(&place.network)).cloned().collect();
        Ok(Prepared { container_id: id, health, image_volumes, conflicts: files.conflicts, addresses })
    }

    /// Puts a debug container into the PID namespace of its task, and lets it inspect the processes of other users.
    async fn join_processes(&self, task: TaskId, spec: &mut runtime::spec::ContainerSpec) -> Result<(), EngineError> {
        let pid = self.pid_to_join(task, "the task to debug").await?;
        (spec.joined.pid, spec.namespaces_of_host.pid) = (Some(pid), false);
        spec.cap_add.push("CAP_SYS_PTRACE".to_owned());
        Ok(())
    }

    /// Volumes, contents and files of the network, and the specification over them.
    async fn specify(
        &self,
        id: &str,
        image: &Image,
        rootfs: &Rootfs,
        task: &Task,
        given: &Contents,
        wired: Wired,
    ) -> Result<runtime::spec::ContainerSpec, EngineError> {
        let (engine, id, ids) = (self.clone(), id.to_owned(), rootfs.ids);
        let container = task.spec.container.clone();
        let hostname = wired.lender.as_ref().map_or_else(|| spec::hostname(task), |lender| lender.hostname.clone());
        let given = contents::files(task, given)?;
        let (hosts, resolv_conf) = (wired.hosts.clone(), wired.resolv_conf.clone());
        let (mut mounts, secret_env) = blocking(move || {
            let files = engine.files(&id);
            contents::folder(&files).map_err(|error| line(&error))?;
            let failed = |error| EngineError(format!("cannot set up the tmpfs for secrets: {error}"));
            let memory = given.iter().any(|file| file.is_secret).then(|| engine.secrets.folder(&id));
            let memory = memory.transpose().map_err(failed)?;
            let mut mounts = contents::put(&given, &files, memory.as_deref())?;
            let own =
                container.mounts.iter().map(|mount| clean_path(&mount.target)).chain(contents::places(&container));
            let own: BTreeSet<String> = own.chain(container.files.iter().map(|it| clean_path(&it.target))).collect();
            for (name, text) in [("hosts", hosts), ("resolv.conf", resolv_conf), ("hostname", hostname + "\n")] {
                if !own.contains(&format!("/etc/{name}")) {
                    mounts.push(Mount { read_only: container.read_only, ..file(&files, name, &text)? });
                }
            }
            // These files are the task's alone, and a tmpfs cannot be ID-mapped before Linux 6.3.
            for mount in &mounts {
                let shifted = ids.shift_owner(&mount.kind.source().unwrap_or_default());
                shifted.map_err(|error| EngineError(format!("{}: {error}", mount.target.display())))?;
            }
            let variables = memory.map(|memory| contents::put_variables(&container, &given, &memory));
            Ok((mounts, variables.transpose()?.unwrap_or_default()))
        })
        .await?;
        let (volumes, containers, own_api) = (&self.volumes, &self.containers, &self.own_api);
        let holder = &task.id.to_string();
        let place =
            spec::Place { task, volumes, containers, own_api, rootfs: &rootfs.path, ids, holder, is_standalone: false };
        mounts.extend(spec::mounts(&place, image).await?);
        let mut spec = spec::container(task, image, &rootfs.path)?;
        wired.put(&mut spec);
        spec.runtime = self.runtime(&task.spec.container.runtime)?;
        spec.mounts = mounts;
        // An image's default must not take the place of a secret.
        spec.process.env.retain(|entry| entry.split('=').next().is_none_or(|name| !secret_env.contains_key(name)));
        spec.secret_env = secret_env;
        spec.stop_signal = spec::stop_signal(task, image)?;
        host::give_described(task, &mut spec)?;
        Ok(spec)
    }

    /// A prepared task may have waited for long, so its volumes are checked again.
    pub(super) async fn begin_volume_use(&self, id: &str) -> Result<(), EngineError> {
        let notes = Notes::of(&self.containers.spec(id).map_err(container_line)?);
        for (name, current) in &notes.stamped {
            self.volumes.begin_use(name, current.clone()).await.map_err(|error| line(&error))?;
        }
        self.sync_files_for_start(id, &notes).await
    }

    pub(super) async fn release_network(&self, task: TaskId) {
        self.cni.delete(task).await;
        let detached = match self.net.fabric() {
            Ok(fabric) => fabric.detach(task).await.map_err(|error| line(&error)),
            Err(_) => Ok(()),
        };
        if let Err(error) = detached {
            tracing::warn!(%task, %error, "failed to remove the task's network");
        }
    }

    pub(super) async fn release_plugin_volumes(&self, task: TaskId) {
        if let Err(error) = self.volumes.let_go_of_plugins(&task.to_string()).await {
            tracing::warn!(%task, error = %node::error::chain(&error), "failed to unmount a volume of the task");
        }
    }

    pub(super) async fn clean_task(&self, task: TaskId) {
        let id = container_id(task);
        let known = self.attributes(&id);
        let lender = self.containers.spec(&id).ok().as_ref().and_then(super::pod::lender_of);
        if self.containers.exists(&id) {
            if let Err(error) = self.containers.kill(&id).await {
                tracing::debug!(%task, error = %node::error::chain(&error), "nothing to kill");
            }
            self.shipping.keep(&id).await;
            if let Err(error) = self.containers.delete(&id).await {
                tracing::warn!(%task, error = %node::error::chain(&error), "failed to remove the task's container");
            }
        }
        self.events.forget(task);
        self.distribution.forget(task);
        self.release_network(task).await;
        if let Err(error) = self.volumes.let_go(&task.to_string()).await {
            tracing::warn!(%task, error = %node::error::chain(&error), "failed to unmount a volume of the task");
        }
        // After the container, which would count as their user.
        let in_use = |path: &Path| self.containers.binding(path).map_or(true, |users| !users.is_empty());
        // The last of a pod removes its scratch volumes.
        for owner in [task].into_iter().chain(lender.filter(|lender| !self.containers.exists(&container_id(*lender)))) {
            if let Err(error) = self.volumes.remove_owned(&owner.to_string(), in_use).await {
                tracing::warn!(%task, error = %node::error::chain(&error), "failed to remove a volume of the task");
            }
        }
        let (images, files, secrets, name) = (self.images.clone(), self.files(&id), self.secrets.clone(), id.clone());
        let shared_files = self.shared_files.clone();
        let removed = blocking(move || {
            let of_files = match std::fs::remove_dir_all(&files) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(line(&error)),
                Ok(()) | Err(_) => Ok(()),
            };
            let of_image = images.release(&name).map_err(|error| EngineError(error.one_line()));
            let of_secrets =
                secrets.remove(&name).map_err(|error| EngineError(format!("cannot remove its secrets: {error}")));
            let of_shared = shared_files.collect().map_err(|error| line(&error));
            of_files.and(of_image).and(of_secrets).and(of_shared)
        });
        if let Err(error) = removed.await {
            tracing::warn!(%task, %error, "failed to remove the task's files");
        }
        if let Some(attributes) = known {
            self.events.tell("container", "destroy", &id, attributes);
        }
    }
}

impl LocalEngine {
    /// What all tasks had together.
    pub(super) async fn give_back(&self) {
        match self.containers.remove_parent_cgroup().await {
            Ok(true) => {}
            Ok(false) => tracing::warn!("not removing the node's cgroup: it still has running processes"),
            Err(error) => {
                tracing::warn!(error = %node::error::chain(&error), "failed to remove the node's cgroup");
            }
        }
        let kept_logs = self.kept_logs.clone();
        let _ = blocking(move || Ok(kept_logs.forget(|_| true))).await;
        let secrets = self.secrets.clone();
        if let Err(error) = blocking(move || secrets.close().map_err(|error| line(&error))).await {
            tracing::warn!(%error, "failed to unmount the tmpfs for secrets");
        }
    }
}

/// What the task needs of the network.
fn attachment(task: &Task, given: &Contents) -> AttachSpec {
    AttachSpec {
        attachments: task.attachments.clone(),
        networks: given.networks.clone(),
        hostname: spec::hostname(task),
        domainname: task.spec.container.domainname.clone(),
        host_ports: host_ports(task),
        dns: task.spec.container.dns.clone(),
        extra_hosts: task.spec.container.hosts.clone(),
        own_names: task.own_names(),
        publishes_hostname: task.compose.is_some() && !may_change_routes(task),
        // Its names are in the node's state.
        ..AttachSpec::default()
    }
}

fn file(dir: &Path, name: &str, text: &str) -> Result<Mount, EngineError> {
    let source = dir.join(name);
    std::fs::write(&source, text).map_err(|error| EngineError(format!("cannot write {name}: {error}")))?;
    let kind = MountKind::Bind { source, propagation: Propagation::Rprivate };
    Ok(Mount { target: Path::new("/etc").join(name), kind, read_only: false })
}

/// A VPN keeps replies out of its tunnel by their source address, so that address must stay the published one.
fn may_change_routes(task: &Task) -> bool {
    let container = &task.spec.container;
    let mut added = container.cap_add.iter().map(|name| name.to_ascii_uppercase());
    container.privileged || added.any(|name| name == "ALL" || name.ends_with("NET_ADMIN"))
}
