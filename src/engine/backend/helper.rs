//! Helper containers: each runs one command for a backup or a system task, and is removed when it ends or is dropped.

use crate::backend::{blocking, internal};
use crate::tasks::{LocalEngine, Notes, Role};
use api::backend::Failure;
use runtime::container::{AttachOptions, Attached, Status};
use runtime::image::Image;
use runtime::shim::Output;
use runtime::spec::{ContainerSpec, Mount, MountKind, Network, Propagation};
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_core::distribution::Need;
use swarm_core::model::PullPolicy;
use swarm_core::volume_move::NeededImage;

/// Format version 3 has no [`Role`], and ends the ID of a helper or an init container with this.
const VERSION_3_SUFFIX: &str = "bac0bac0bac0bac0bac0bac0bac0bac0";
/// For restic to remove its lock.
const STOP_GRACE: Duration = Duration::from_secs(10);
/// restic lists all snapshots on one line.
const LINE_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Helper {
    engine: LocalEngine,
    id: String,
    /// A part of its name.
    purpose: &'static str,
    role: Role,
    /// The start of its host name, which is otherwise its name.
    pub host_prefix: Option<String>,
    output: Option<Attached>,
    /// What has been read of stdout and of stderr, and not returned.
    partial: [Vec<u8>; 2],
}

/// Removes the helpers and init containers of an earlier daemon, which nothing waits for any more.
pub(super) fn remove_leftovers(engine: &LocalEngine) {
    let is_leftover = |id: &String| {
        id.ends_with(VERSION_3_SUFFIX)
            || engine.containers.spec(id).is_ok_and(|spec| Notes::of(&spec).role != Role::Workload)
    };
    for id in engine.containers.list().unwrap_or_default().into_iter().filter(is_leftover) {
        tokio::spawn(remove(engine.clone(), id));
    }
}

/// Gets and checks the image of a program that the cluster runs for itself, such as restic.
pub(super) async fn system_image(engine: &LocalEngine, name: &str, pull: bool) -> Result<Image, Failure> {
    if pull {
        engine.distribution.ensure_from_registry(name).await.map_err(|why| unavailable(name, &why))?;
    }
    image(engine, &NeededImage { name: name.to_owned(), pull, auth: None, stack: String::new(), restricted: false })
        .await
}

fn unavailable(image: &str, why: &str) -> Failure {
    Failure::Internal(format!("image {image} is unavailable: {why}"))
}

/// Gets an image of a task, and checks it against the image policy.
pub(crate) async fn image(engine: &LocalEngine, needed: &NeededImage) -> Result<Image, Failure> {
    let NeededImage { name, pull, auth, stack, restricted } = needed.clone();
    let (need, policy) =
        (Need { image: name.clone(), stack, restricted }, if pull { PullPolicy::Missing } else { PullPolicy::Never });
    engine.distribution.ensure(need.clone(), policy, auth).await.map_err(|why| unavailable(&name, &why))?;
    let image = engine.images.local_for(&need, policy).ok_or_else(|| unavailable(&name, "it was removed"))?.image;
    engine.image_policy.check(&name, &image, None).await.map_err(|violation| internal(&violation))?;
    Ok(image)
}

pub(super) fn bind(source: impl Into<PathBuf>, target: impl Into<PathBuf>, read_only: bool) -> Mount {
    Mount {
        target: target.into(),
        kind: MountKind::Bind { source: source.into(), propagation: Propagation::Rprivate },
        read_only,
    }
}

impl Helper {
    pub fn new(engine: &LocalEngine, purpose: &'static str) -> Self {
        Self::with_role(engine, purpose, Role::Helper)
    }

    pub fn with_role(engine: &LocalEngine, purpose: &'static str, role: Role) -> Self {
        let id = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
        Self { engine: engine.clone(), id, purpose, role, host_prefix: None, output: None, partial: Default::default() }
    }

    /// Writes files to a directory in memory, and returns its path.
    pub fn secrets(&self, files: &[(&str, &str)]) -> io::Result<PathBuf> {
        let dir = self.engine.secrets.folder(&self.id)?;
        for (name, content) in files {
            let path = Path::new(&dir).join(name);
            path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(&path, content))?;
        }
        Ok(dir)
    }

    /// `spec` gets its root file system from `image`, whose name is `image_name`.
    pub async fn start(&mut self, mut spec: ContainerSpec, image: &Image, image_name: &str) -> Result<(), Failure> {
        // Under pressure, the services come first.
        (spec.resources.cpu_shares, spec.oom_score_adj) = (256, 800);
        self.start_as_specified(spec, image, image_name).await
    }

    /// [`Self::start`] with the CPU weight and OOM score of `spec`.
    pub async fn start_as_specified(
        &mut self,
        mut spec: ContainerSpec,
        image: &Image,
        image_name: &str,
    ) -> Result<(), Failure> {
        let (images, id, of) = (self.engine.images.clone(), self.id.clone(), image.clone());
        spec.rootfs = blocking(move || images.prepare(&id, &of).map_err(|error| internal(&error))).await?.path;
        // restic takes a lock for stale if its own host name is on it and the PID is free.
        let name = format!("swarm-{}-{}", self.purpose, &self.id[..12]);
        spec.hostname = self.host_prefix.take().map_or_else(|| name.clone(), |prefix| prefix + &self.id[..12]);
        let (image, image_id) = (image_name.to_owned(), image.id.to_string());
        Notes { role: self.role, name, image, image_id, ..Notes::default() }
            .put(&mut spec)
            .map_err(|error| Failure::Internal(error.0))?;
        let containers = &self.engine.containers;
        containers.create(&self.id, &spec).await.map_err(|error| internal(&error))?;
        let status = containers.status(&self.id).await.map_err(|error| internal(&error))?;
        if let (Network::New, Status::Created { pid, .. }) = (&spec.network, status) {
            let netns = PathBuf::from(format!("/proc/{pid}/ns/net"));
            overlay::enable_loopback(&netns).await.map_err(|error| internal(&error))?;
        }
        let streams = AttachOptions { stdin: false, stdout: true, stderr: true, keep_input_open: false };
        self.output = Some(containers.attach(&self.id, streams).await.map_err(|error| internal(&error))?);
        containers.start(&self.id).await.map_err(|error| internal(&error))
    }

    /// Has the shim stop the container once the future has not been polled for `time`, as when the daemon has died.
    pub fn keep_leased(&self, time: Duration) -> impl Future<Output = Infallible> + use<> {
        let (containers, id) = (self.engine.containers.clone(), self.id.clone());
        async move {
            loop {
                let until = runtime::clock::boot_ms().saturating_add(time.as_secs() * 1000);
                // It fails once the command has ended, which its output shows.
                let _ = containers.lease(&id, until, libc::SIGINT, STOP_GRACE).await;
                tokio::time::sleep(time / 6).await;
            }
        }
    }

    /// The next line of output; `None` at its end.
    pub async fn line(&mut self) -> Result<Option<(Output, String)>, Failure> {
        loop {
            for (stream, buffer) in [Output::Stdout, Output::Stderr].into_iter().zip(&mut self.partial) {
                let rest = (self.output.is_none() || buffer.len() > LINE_BYTES_MAX).then_some(buffer.len());
                let end = buffer.iter().position(|byte| *byte == b'\n').map(|at| at + 1).or(rest);
                if let Some(end) = end.filter(|end| *end > 0) {
                    let line = String::from_utf8_lossy(&buffer[..end]).trim().to_owned();
                    buffer.drain(..end);
                    return Ok(Some((stream, line)));
                }
            }
            let Some(output) = &mut self.output else { return Ok(None) };
            match output.next().await.map_err(|error| internal(&error))? {
                Some((stream, bytes)) => self.partial[usize::from(stream == Output::Stderr)].extend_from_slice(&bytes),
                None => self.output = None,
            }
        }
    }

    /// Stops and removes the container.
    pub async fn abort(mut self) {
        remove(self.engine.clone(), std::mem::take(&mut self.id)).await;
    }

    /// Waits for the command's exit code, and removes the container.
    pub async fn finish(mut self) -> Result<i32, Failure> {
        let exit = self.engine.containers.wait(&self.id).await.map_err(|error| internal(&error))?;
        let removal = tokio::spawn(remove(self.engine.clone(), std::mem::take(&mut self.id)));
        removal.await.map_err(|error| internal(&error))?;
        match exit.oom_killed && exit.code != 0 {
            true => Err(Failure::Internal("the command ran out of memory".to_owned())),
            false => Ok(exit.code),
        }
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !self.id.is_empty()) {
            runtime.spawn(remove(self.engine.clone(), std::mem::take(&mut self.id)));
        }
    }
}

async fn remove(engine: LocalEngine, id: String) {
    // It fails if there is no such container, and the deletion reports whatever else is wrong.
    let _ = engine.containers.stop(&id, libc::SIGINT, STOP_GRACE).await;
    let deleted = engine.containers.delete(&id).await.map_err(|error| internal(&error));
    let name = id.clone();
    let released = blocking(move || {
        engine.secrets.remove(&name).map_err(|error| internal(&error))?;
        engine.images.release(&name).map_err(|error| internal(&error))
    });
    if let Err(error) = deleted.and(released.await) {
        tracing::warn!(container = id, %error, "failed to remove a helper container");
    }
}
