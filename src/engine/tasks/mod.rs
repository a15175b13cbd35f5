//! The agent's engine and network on this host: binds the agent's ports to the crates `runtime` and `overlay`.
//!
//! A task has one container, whose id is derived from the task's: nothing has to be remembered to find it.
//! Everything here can be called again after a crash in the middle.

mod announce;
mod api_socket;
mod bind;
mod cni;
mod contents;
mod drain;
mod events;
mod exit;
mod hooks;
pub(crate) mod host;
mod image_policy;
mod kept_logs;
mod metadata;
mod net;
mod net_probe;
pub(crate) mod netns;
mod pause;
mod pod;
mod prepare;
mod probe;
mod project;
mod restart;
mod secrets;
mod shutdown;
pub(crate) mod spec;
pub(crate) mod userns;

pub use api_socket::OwnApi;
pub use cni::Cni;
pub use events::{Check, Checks, Event, Events, now_ns};
pub use kept_logs::KeptLogs;
pub use metadata::{NetworkNote, Notes, Role};
pub use net::{Net, NetSettings};
pub(crate) use probe::connect;
pub use secrets::SecretFiles;
pub use shutdown::stop_all;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use node::agent::engine::{
    Contents, Engine, EngineError, Exited, Found, LogLine, LogLines, LogQuery, NotStarted, Prepared, Probed, Progress,
    Started, Usage,
};
use node::agent::probing;
use node::logs::merge::Followed;
use runtime::Containers;
use runtime::container::{Error, LogOptions, MarkedLogStream, Status};
use runtime::image::ImageStore;
use runtime::shim::{Exit, Output};
use runtime::spec::ContainerSpec;
use runtime::volumes::Volumes;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::{Copies, Health, ProbeAction, PublishMode, Task, VolumeScan};
use swarm_core::{ServiceId, TaskId};
use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;

/// Label that names a task as people see it (as Docker's).
pub const NAME_LABEL: &str = "com.docker.swarm.task.name";
/// Label that names the task of a container (as Docker's).
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";

/// The engine of this host.
#[derive(Clone)]
pub struct LocalEngine {
    pub images: ImageStore,
    pub distribution: crate::distribution::Distribution,
    pub image_policy: crate::image_policy::Enforcer,
    pub containers: Containers,
    pub volumes: Volumes,
    pub shared_files: runtime::volumes::files::SharedCopies,
    pub net: Net,
    pub events: Events,
    pub secrets: SecretFiles,
    pub shipping: crate::shipping::Shipping,
    pub kept_logs: KeptLogs,
    pub cni: Cni,
    /// Other OCI runtimes, by name.
    pub runtimes: Arc<BTreeMap<String, runtime::spec::OciRuntime>>,
    /// For what must be gone after a reboot: contents of configs, files of the network.
    pub run_dir: PathBuf,
    pub own_api: OwnApi,
    /// The host IDs for containers with a user namespace.
    pub userns_pool: runtime::userns::Pool,
    pub announcements: tokio::sync::watch::Sender<node::agent::engine::Announcements>,
}

impl LocalEngine {
    /// Adds a label to this node's description, or removes it.
    pub fn announce(&self, label: &'static str, applies: bool) {
        self.announcements.send_if_modified(|all| all.insert(label, applies).unwrap_or(false) != applies);
    }
}

/// The container of a task: 64 hexadecimal digits.
pub fn container_id(task: TaskId) -> String {
    task.container_id()
}

/// The task of a container. A label alone is the user's to set: a container of no task may have been given those of
/// another.
pub fn task_of(id: &str, spec: &ContainerSpec) -> Option<TaskId> {
    let task = spec.labels.get(TASK_LABEL)?.parse().ok()?;
    (container_id(task) == id).then_some(task)
}

/// What people call a container.
pub fn name_of(spec: &ContainerSpec) -> String {
    match Notes::of(spec).name {
        name if name.is_empty() => spec.labels.get(NAME_LABEL).cloned().unwrap_or_default(),
        name => name,
    }
}

impl LocalEngine {
    /// Files that are made for a container, such as its hosts file; gone after a reboot.
    pub(crate) fn files(&self, id: &str) -> PathBuf {
        self.run_dir.join("tasks").join(id)
    }

    /// The runtime of this name; `None` is the built-in one.
    pub(crate) fn runtime(&self, name: &str) -> Result<Option<runtime::spec::OciRuntime>, EngineError> {
        match self.runtimes.get(name) {
            None if !swarm_core::model::is_built_in_runtime(name) => {
                Err(EngineError(format!("this node has no runtime {name}: add it to runtimes in daemon.json")))
            }
            found => Ok(found.cloned()),
        }
    }

    /// An event of a container, with what Docker's carry: image, name, labels.
    pub fn tell(&self, action: &str, id: &str, more: &[(&str, String)]) {
        let Some(mut attributes) = self.attributes(id) else { return };
        attributes.extend(more.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        self.events.tell("container", action, id, attributes);
    }

    /// What events of a container carry; `None` when there is no such container.
    pub(crate) fn attributes(&self, id: &str) -> Option<BTreeMap<String, String>> {
        let spec = self.containers.spec(id).ok()?;
        let mut attributes = spec.labels.clone();
        attributes.insert("image".to_owned(), Notes::of(&spec).image);
        attributes.insert("name".to_owned(), name_of(&spec));
        Some(attributes)
    }

    /// Kills a task's container if it runs, and removes it with all the task has on this host. The agent takes it for
    /// the task's end.
    pub async fn remove_container(&self, id: &str) -> Result<(), String> {
        let spec = match self.containers.spec(id) {
            // The agent removes ended tasks at the same time.
            Err(Error::NotFound(_)) => return Ok(()),
            spec => spec.map_err(|error| node::error::chain(&error))?,
        };
        let task = task_of(id, &spec).ok_or_else(|| format!("container {id} does not belong to a task"))?;
        if self.containers.may_run(id).await {
            self.tell("kill", id, &[("signal", libc::SIGKILL.to_string())]);
        }
        self.clean_task(task).await;
        match self.containers.spec(id) {
            Ok(_) => Err(format!("cannot remove container {id}: see the daemon log for the cause")),
            Err(_) => Ok(()),
        }
    }
}

fn line(error: &dyn std::error::Error) -> EngineError {
    EngineError(node::error::chain(error))
}

/// As [`line`], without the container's id: it is the task's status that shows it.
fn container_line(error: Error) -> EngineError {
    match error {
        Error::Create { message, .. } | Error::Start { message, .. } => EngineError(message),
        other => line(&other),
    }
}

/// As [`container_line`], with the code that the container ended with.
fn not_started(error: Error) -> NotStarted {
    let exit_code = match &error {
        Error::Start { code, .. } => Some(*code),
        _ => None,
    };
    NotStarted { reason: container_line(error).0, exit_code }
}

/// Runs blocking work on a thread for it.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, EngineError> + Send + 'static,
) -> Result<T, EngineError> {
    match crate::spawn_blocking(Box::new(work)).await {
        Ok(result) => result,
        Err(error) => Err(EngineError(format!("internal error: {error}"))),
    }
}

fn exited(exit: Exit) -> Exited {
    Exited { code: exit.code, oom_killed: exit.oom_killed, error: exit.error.unwrap_or_default() }
}

impl Engine for LocalEngine {
    fn announcements(&self) -> tokio::sync::watch::Receiver<node::agent::engine::Announcements> {
        self.announcements.subscribe()
    }

    fn log_fault(&self) -> Option<String> {
        crate::shipping::JournalLimit::detected().map(|limit| format!("{limit}: {}", limit.remedy()))
    }

    fn await_host_paths(&self, task: Arc<Task>, progress: Progress) -> BoxFuture<'static, Result<(), EngineError>> {
        let volumes = self.volumes.clone();
        Box::pin(async move { bind::await_sources(&volumes, &task, &progress).await })
    }

    fn fetch(&self, task: Arc<Task>, progress: Progress) -> BoxFuture<'static, Result<(), swarm_core::Reason>> {
        let engine = self.clone();
        Box::pin(async move {
            engine.distribution.fetch(&task, &progress).await?;
            let check = async {
                for image in task.spec.container.init_images() {
                    engine.init_image(&task, image).await?;
                }
                engine.check_task_image(&task).await
            };
            let checked = progress.given_up.run_until_cancelled(check).await;
            Ok(checked.unwrap_or_else(|| Err(EngineError("the check of the image was cancelled".to_owned())))?)
        })
    }

    fn volumes(&self) -> BoxFuture<'static, Result<Copies, EngineError>> {
        let volumes = self.volumes.clone();
        Box::pin(async move { volumes.copies().await.map_err(|error| line(&error)) })
    }

    fn scan_volumes(&self) -> BoxFuture<'static, Result<VolumeScan, EngineError>> {
        let volumes = self.volumes.clone();
        Box::pin(async move { volumes.scan().await.map_err(|error| line(&error)) })
    }

    fn volumes_changed(&self) -> BoxFuture<'static, ()> {
        let mut changes = self.volumes.changes();
        Box::pin(async move { drop(changes.changed().await) })
    }

    fn volume_drivers(&self) -> BoxFuture<'static, Vec<String>> {
        let volumes = self.volumes.clone();
        Box::pin(async move { volumes.drivers().await })
    }

    fn pre_start(&self, task: Arc<Task>, given_up: CancellationToken) -> BoxFuture<'static, Result<(), EngineError>> {
        let engine = self.clone();
        Box::pin(async move {
            let ran = engine.run_init_containers(&task, &given_up).await;
            if ran.is_err() {
                let _ = engine.containers.stop(&container_id(task.id), libc::SIGKILL, Duration::ZERO).await;
            }
            ran
        })
    }

    fn set_image_policy(&self, policy: Arc<swarm_core::model::ImagePolicy>) {
        self.image_policy.set(policy);
    }

    fn prepare(&self, task: Arc<Task>, contents: Contents) -> BoxFuture<'static, Result<Prepared, EngineError>> {
        let engine = self.clone();
        Box::pin(async move { engine.prepare_task(&task, &contents).await })
    }

    fn start(&self, task: TaskId) -> BoxFuture<'static, Result<Started, NotStarted>> {
        let engine = self.clone();
        Box::pin(async move {
            let id = container_id(task);
            // The policy may have changed since the task was prepared.
            let start = async {
                let refused = |error: EngineError| NotStarted { reason: error.0, exit_code: None };
                engine.check_container_image(&id).await.map_err(refused)?;
                engine.begin_volume_use(&id).await.map_err(refused)?;
                engine.shipping.follow(&id).await;
                exit::start(&engine.containers, &id).await.map_err(not_started)
            };
            if let Err(failure) = start.await {
                // A container that still waits to start keeps its volumes from being moved or restored.
                let _ = engine.containers.stop(&id, libc::SIGKILL, Duration::ZERO).await;
                return Err(failure);
            }
            if let Ok(spec) = engine.containers.spec(&id) {
                engine.events.tell_attached(&id, &spec);
                // Clients inspect a container as soon as it has started, and take no health status for no health check.
                if probing::is_on(Notes::of(&spec).checked.as_ref()) {
                    engine.judged(task, Health::Starting, 0);
                }
            }
            engine.tell("start", &id, &[]);
            let pid = match engine.containers.status(&id).await {
                Ok(Status::Running { pid, .. } | Status::Created { pid } | Status::Paused { pid, .. }) => pid,
                Ok(Status::Exited(_)) | Err(_) => 0,
            };
            let host_ports = engine.containers.spec(&id).map(|spec| Notes::of(&spec).ports).unwrap_or_default();
            Ok(Started { pid: u32::try_from(pid).unwrap_or(0), host_ports })
        })
    }

    fn post_start(&self, task: TaskId) -> BoxFuture<'static, Result<(), EngineError>> {
        let containers = self.containers.clone();
        Box::pin(async move { hooks::post_start(&containers, task).await })
    }

    fn wait(&self, task: TaskId) -> BoxFuture<'static, Exited> {
        let engine = self.clone();
        Box::pin(async move {
            let id = container_id(task);
            let mut exit = exit::end_of_task(&engine, task).await;
            exit.error = exit.error.or(engine.take_restart(&id));
            if exit.oom_killed {
                engine.tell("oom", &id, &[]);
            }
            if let Ok(spec) = engine.containers.spec(&id) {
                engine.events.tell_detached(&id, &spec);
            }
            let ran_s =
                if exit.started_at_ms == 0 { 0 } else { exit.finished_at_ms.saturating_sub(exit.started_at_ms) / 1000 };
            engine.sync_files_after_exit(&id).await;
            // Before the end is reported, since the next task may mount them on another node.
            engine.release_plugin_volumes(task).await;
            engine.tell("die", &id, &[("exitCode", exit.code.to_string()), ("execDuration", ran_s.to_string())]);
            exited(exit)
        })
    }

    fn lease(&self, task: TaskId, until_boot_ms: u64, grace: Duration) -> BoxFuture<'static, Result<(), EngineError>> {
        let containers = self.containers.clone();
        Box::pin(async move {
            let id = container_id(task);
            let signal = stop_signal(&containers, &id);
            containers.lease(&id, until_boot_ms, signal, grace).await.map_err(container_line)
        })
    }

    fn stop(&self, task: TaskId, grace: Duration) -> BoxFuture<'static, ()> {
        let (engine, containers) = (self.clone(), self.containers.clone());
        Box::pin(async move {
            let id = container_id(task);
            let signal = stop_signal(&containers, &id);
            // Only the image tells whether a database gets its recipe's grace period.
            let has_default = containers.spec(&id).is_ok_and(|spec| Notes::of(&spec).stop_grace_s.is_none());
            let grace = if has_default { grace.min(swarm_core::model::STOP_GRACE_DEFAULT) } else { grace };
            engine.thaw_for_stop(&id).await;
            drain::connections(&containers, task).await;
            let grace = drain::requests(&engine.net, task, grace).await;
            let grace = hooks::pre_stop(&containers, &id, grace).await;
            engine.tell("kill", &id, &[("signal", signal.to_string())]);
            if let Err(error) = containers.stop(&id, signal, grace).await {
                tracing::warn!(%task, error = %node::error::chain(&error), "failed to stop the container; killing it");
                exit::put_down(&containers, &id).await;
            }
            engine.tell("stop", &id, &[]);
        })
    }

    fn freeze(&self, task: TaskId, frozen: bool) -> BoxFuture<'static, Result<(), EngineError>> {
        let engine = self.clone();
        Box::pin(async move { engine.set_frozen(&container_id(task), frozen).await })
    }

    fn release(&self, task: TaskId) -> BoxFuture<'static, ()> {
        let engine = self.clone();
        Box::pin(async move {
            engine.release_network(task).await;
            engine.release_plugin_volumes(task).await;
        })
    }

    fn clean(&self, task: TaskId) -> BoxFuture<'static, ()> {
        let engine = self.clone();
        Box::pin(async move { engine.clean_task(task).await })
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        let engine = self.clone();
        Box::pin(async move { engine.give_back().await })
    }

    fn check_health(&self, task: TaskId, test: Vec<String>, limit: Duration) -> BoxFuture<'static, Probed> {
        let (engine, events) = (self.clone(), self.events.clone());
        Box::pin(async move {
            let check = engine.announced_check(&container_id(task), &test, limit).await;
            let words = match check.output.trim() {
                "" => format!("exited with {}", check.exit_code),
                output => output.to_owned(),
            };
            let probed = Probed::new(check.exit_code == 0, words);
            events.checked(task, check);
            probed
        })
    }

    fn probe(&self, task: TaskId, action: ProbeAction, limit: Duration) -> BoxFuture<'static, Probed> {
        let containers = self.containers.clone();
        Box::pin(async move { probe::probe(&containers, &container_id(task), &action, limit).await })
    }

    fn judged(&self, task: TaskId, health: Health, failures: u32) {
        if self.events.set_health(task, health, failures) && matches!(health, Health::Healthy | Health::Unhealthy) {
            let action = format!("health_status: {}", health.as_str());
            self.tell(&action, &container_id(task), &[]);
        }
    }

    fn unpaused(&self, task: TaskId) -> BoxFuture<'static, bool> {
        let (containers, mut events) = (self.containers.clone(), self.events.listen());
        Box::pin(async move {
            let (id, mut waited) = (container_id(task), false);
            while containers.is_paused(&id) {
                waited = true;
                // It goes on, or ends, with an event; whatever it was, and if some were missed, the next look tells.
                if matches!(events.recv().await, Err(RecvError::Closed)) {
                    break;
                }
            }
            waited
        })
    }

    fn find(&self, task: Arc<Task>) -> BoxFuture<'static, Found> {
        let containers = self.containers.clone();
        Box::pin(async move { exit::find(&containers, &task).await })
    }

    fn tasks(&self) -> BoxFuture<'static, Vec<TaskId>> {
        let engine = self.clone();
        Box::pin(async move {
            let ids = engine.containers.list().unwrap_or_default();
            let of_task = |id: &String| engine.containers.spec(id).ok().and_then(|spec| task_of(id, &spec));
            let tasks: BTreeMap<String, TaskId> =
                ids.into_iter().filter_map(|id| of_task(&id).map(|task| (id, task))).collect();
            // Adopts what runs, and buries what lost its shim.
            if let Err(error) = engine.containers.recover(tasks.keys().cloned().collect()).await {
                tracing::error!(error = %node::error::chain(&error), "failed to recover existing containers");
            }
            // A crash between the two may have left the volumes of a container that is gone.
            let owners = engine.volumes.owners().await.unwrap_or_default();
            let all: BTreeSet<TaskId> = tasks
                .into_values()
                .chain(owners.iter().filter_map(|id| id.parse().ok()))
                .chain(engine.cni.tasks())
                .collect();
            all.into_iter().collect()
        })
    }

    fn usage(&self, tasks: Vec<TaskId>) -> BoxFuture<'static, BTreeMap<TaskId, Usage>> {
        let containers = self.containers.clone();
        Box::pin(async move {
            let ids: BTreeMap<String, TaskId> = tasks.into_iter().map(|task| (container_id(task), task)).collect();
            let read = containers.usage(ids.keys().cloned().collect()).await.unwrap_or_default();
            let used = read.into_iter().filter_map(|(id, usage)| {
                let usage = Usage { cpu_ns: usage.cpu_total_ns, memory_bytes: usage.memory_bytes };
                Some((*ids.get(&id)?, usage))
            });
            used.collect()
        })
    }

    fn logs(&self, task: TaskId, query: LogQuery) -> BoxFuture<'static, Result<LogLines, EngineError>> {
        let containers = self.containers.clone();
        Box::pin(async move {
            let lines = containers.marked_logs(&container_id(task), log_options(&query)).await;
            Ok(log_lines(lines.map_err(|error| line(&error))?, None))
        })
    }

    fn keep_log(&self, task: Arc<Task>) -> BoxFuture<'static, ()> {
        let (containers, kept_logs, id) = (self.containers.clone(), self.kept_logs.clone(), task.id);
        Box::pin(async move {
            let keep = move || kept_logs.keep(&task, &containers.log_files(&container_id(id))).map_err(|it| line(&it));
            if let Err(error) = blocking(keep).await {
                tracing::warn!(task = %id, %error, "cannot keep the log of a removed task");
            }
        })
    }

    fn kept_logs(&self, service: ServiceId, query: LogQuery) -> BoxFuture<'static, Vec<(TaskId, LogLines)>> {
        let kept_logs = self.kept_logs.clone();
        Box::pin(async move {
            let read =
                |(task, dir)| (task, log_lines(Containers::copied_logs(dir, log_options(&query)), Some(service)));
            blocking(move || Ok(kept_logs.of(service))).await.unwrap_or_default().into_iter().map(read).collect()
        })
    }
}

fn log_options(query: &LogQuery) -> LogOptions {
    LogOptions {
        follow: query.follow,
        tail: query.tail.map(|lines| usize::try_from(lines).unwrap_or(usize::MAX)),
        since_ns: query.since_ns.and_then(|at| u64::try_from(at).ok()),
        until_ns: query.until_ns.and_then(|at| u64::try_from(at).ok()),
        stdout: query.stdout,
        stderr: query.stderr,
    }
}

fn log_lines(lines: MarkedLogStream, kept_of: Option<ServiceId>) -> LogLines {
    Box::pin(lines.map(move |entry| match entry {
        Ok(Some(entry)) => Followed::Item(Ok(LogLine {
            stderr: entry.stream == Output::Stderr,
            time_ns: i64::try_from(entry.time_ns).unwrap_or(i64::MAX),
            data: entry.bytes,
            kept_of,
        })),
        Ok(None) => Followed::Present,
        Err(error) => Followed::Item(Err(line(&error))),
    }))
}

/// What stops the container's program.
fn stop_signal(containers: &Containers, id: &str) -> i32 {
    let spec = containers.spec(id).ok();
    spec.and_then(|spec| runtime::signals::signal_number(&spec.stop_signal)).unwrap_or(libc::SIGTERM)
}

/// Ports a task opens on its own node.
fn host_ports(task: &Task) -> Vec<swarm_core::model::PortConfig> {
    task.host_ports.iter().filter(|port| port.mode == PublishMode::Host).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_container_has_a_number_for_its_hostname() {
        // One digest in 281 begins with twelve decimal digits.
        for id in (0..5000).map(|task| container_id(TaskId(task))) {
            assert!(id.len() == 64 && id[..12].parse::<u64>().is_err(), "{id}");
        }
    }
}
