//! What the tasks of a pod share on a node, and init containers.

use super::{EngineError, LocalEngine, Notes, Role, container_id, container_line, line, spec};
use crate::backend::helper::{self, Helper};
use runtime::container::Status;
use runtime::image::Image;
use runtime::spec::{ContainerSpec, LogLimits, ProcessSpec};
use std::collections::VecDeque;
use swarm_core::TaskId;
use swarm_core::model::{InitContainer, PullPolicy, Task, stack_of};
use swarm_core::volume_move::NeededImage;
use tokio_util::sync::CancellationToken;

/// On a sidecar's container: the task that it has joined.
const LENDER_ANNOTATION: &str = "swarm.pod";
/// Of a failed init container's output, for the task's status.
const LAST_LINES: usize = 5;

pub(super) fn lender_of(spec: &ContainerSpec) -> Option<TaskId> {
    spec.annotations.get(LENDER_ANNOTATION)?.parse().ok()
}

impl LocalEngine {
    /// Puts a sidecar into the PID and IPC namespaces that it asks for.
    pub(super) async fn join_pod(&self, task: &Task, spec: &mut ContainerSpec) -> Result<(), EngineError> {
        let (Some(owner), host) = (task.network_of, &task.spec.container.host) else { return Ok(()) };
        spec.annotations.insert(LENDER_ANNOTATION.to_owned(), owner.to_string());
        if !host.shares_pid && !host.shares_ipc {
            return Ok(());
        }
        let pid = self.pid_to_join(owner, &format!("the task of {}", task.spec.network_of)).await?;
        (spec.joined.pid, spec.joined.ipc) = (host.shares_pid.then_some(pid), host.shares_ipc.then_some(pid));
        Ok(())
    }

    /// The process whose namespaces are those of `task`. `name` is for the error.
    pub(super) async fn pid_to_join(&self, task: TaskId, name: &str) -> Result<i32, EngineError> {
        let (Status::Running { pid, .. } | Status::Paused { pid, .. }) =
            self.containers.status(&container_id(task)).await.map_err(container_line)?
        else {
            return Err(EngineError(format!("{name} is no longer running")));
        };
        Ok(pid)
    }

    /// Gets and checks the image of an init container.
    pub(super) async fn init_image(&self, task: &Task, name: &str) -> Result<Image, EngineError> {
        let container = &task.spec.container;
        let repository = |name: &str| name.split_once('/').map(|(first, _)| first.to_owned());
        // The credentials are for the registry of the task's image, and must not go to another.
        let has_same_registry = repository(name).is_some() && repository(name) == repository(&container.image);
        let needed = NeededImage {
            name: name.to_owned(),
            pull: container.pull_policy != PullPolicy::Never,
            auth: container.pull_auth.clone().filter(|_| has_same_registry),
            stack: stack_of(&task.service_labels).unwrap_or_default().to_owned(),
            restricted: false,
        };
        helper::image(self, &needed).await.map_err(|error| line(&error))
    }

    /// Runs the task's init containers in order, until one fails.
    pub(super) async fn run_init_containers(
        &self,
        task: &Task,
        given_up: &CancellationToken,
    ) -> Result<(), EngineError> {
        let id = container_id(task.id);
        self.check_container_image(&id).await?;
        self.begin_volume_use(&id).await?;
        let main = self.containers.spec(&id).map_err(container_line)?;
        // One that an earlier daemon started must not run beside its repetition.
        self.stop_init(task).await;
        for (index, init) in task.spec.container.pre_start.iter().enumerate() {
            let result = self.run_init(task, &main, init, given_up).await;
            result.map_err(|EngineError(why)| EngineError(format!("pre_start[{index}]: {why}")))?;
        }
        Ok(())
    }

    async fn stop_init(&self, task: &Task) {
        for id in self.containers.list().unwrap_or_default() {
            if self.containers.spec(&id).is_ok_and(|spec| Notes::of(&spec).role == Role::Init(task.id)) {
                // It fails if the container has ended or gone meanwhile.
                let _ = self.containers.stop(&id, libc::SIGTERM, task.spec.container.stop_grace()).await;
            }
        }
    }

    async fn run_init(
        &self,
        task: &Task,
        main: &ContainerSpec,
        init: &InitContainer,
        given_up: &CancellationToken,
    ) -> Result<(), EngineError> {
        let notes = Notes::of(main);
        let (image, name) = match init.image.as_str() {
            "" => (self.images.inspect(&notes.image_id).map_err(|error| line(&error))?, notes.image.as_str()),
            name => (self.init_image(task, name).await?, name),
        };
        let spec = ContainerSpec {
            process: process(main, init, &image),
            privileged: main.privileged || init.process.privileged,
            open_stdin: false,
            labels: Default::default(),
            annotations: Default::default(),
            log: LogLimits::default(),
            ..main.clone()
        };
        let (mut helper, mut last) = (Helper::with_role(self, "init", Role::Init(task.id)), VecDeque::new());
        let run = async {
            helper.start_as_specified(spec, &image, name).await?;
            while let Some((_, text)) = helper.line().await? {
                last.push_back(text);
                last.drain(..last.len().saturating_sub(LAST_LINES));
            }
            Ok::<_, api::backend::Failure>(())
        };
        let Some(ran) = given_up.run_until_cancelled(run).await else {
            self.stop_init(task).await;
            helper.abort().await;
            return Err(EngineError("the task was stopped".to_owned()));
        };
        ran.map_err(|error| line(&error))?;
        match helper.finish().await.map_err(|error| line(&error))? {
            0 => Ok(()),
            code if last.is_empty() => Err(EngineError(format!("exited with {code}"))),
            code => Err(EngineError(format!("exited with {code}: {}", Vec::from(last).join(" / ")))),
        }
    }
}

/// As in Compose, it has the service's variables and working directory, and its user if it has its image.
fn process(main: &ContainerSpec, init: &InitContainer, image: &Image) -> ProcessSpec {
    let (own, config) = (&init.process, &image.config);
    let command = if own.command.is_empty() { &config.cmd } else { &own.command };
    let or = |own: &str, other: &str| if own.is_empty() { other } else { own }.to_owned();
    let has_own_image = !init.image.is_empty();
    // The search path of the service's image may not fit another.
    let inherited = main.process.env.iter().filter(|entry| !(has_own_image && entry.starts_with("PATH=")));
    let is_secret = |entry: &&String| entry.split('=').next().is_some_and(|name| main.secret_env.contains_key(name));
    let of_image: Vec<String> = config.env.iter().filter(|entry| !is_secret(entry)).cloned().collect();
    let env: Vec<String> = inherited.chain(&own.env).cloned().collect();
    ProcessSpec {
        args: config.entrypoint.iter().chain(command).cloned().collect(),
        env: spec::environment(&of_image, &env, &main.hostname),
        cwd: or(&own.dir, &main.process.cwd),
        user: or(&own.user, if has_own_image { &config.user } else { &main.process.user }),
        ..ProcessSpec::default()
    }
}
