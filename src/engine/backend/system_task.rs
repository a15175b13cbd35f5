//! Runs the leader's system tasks in helper containers on this host. Their files stay in memory.

use super::helper::{self, Helper, bind};
use super::host_access::HostAccess;
use super::internal;
use crate::tasks::LocalEngine;
use crate::tasks::spec::environment;
use api::backend::Failure;
use node::certificates::{RunTask, SystemTask, TaskFailure};
use runtime::spec::{ContainerSpec, Network, ProcessSpec};
use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const RESULT_BYTES_MAX: u64 = 1 << 20;
const OUTPUT_LINES: usize = 6;

/// How the controllers run a [`SystemTask`] with this engine.
pub fn system_tasks(engine: LocalEngine) -> RunTask {
    Arc::new(move |task| Box::pin(run(engine.clone(), task)))
}

async fn run(engine: LocalEngine, task: SystemTask) -> Result<Vec<u8>, TaskFailure> {
    let mut helper = Helper::new(&engine, task.name);
    let directory = start(&engine, &mut helper, &task).await.map_err(|it| TaskFailure::NotStarted(it.to_string()))?;
    let mut output = VecDeque::new();
    let reading = async {
        while let Ok(Some((_, line))) = helper.line().await {
            output.push_back(line);
            output.drain(..output.len().saturating_sub(OUTPUT_LINES));
        }
    };
    if tokio::time::timeout(task.timeout, reading).await.is_err() {
        output.push_back("it did not end in time".to_owned());
        return Err(TaskFailure::Failed(output.into()));
    }
    // The files go with the container.
    match (read(&directory.join(&task.result)), helper.finish().await) {
        (Ok(result), Ok(0)) => return Ok(result),
        (_, Ok(code)) => output.push_back(format!("(exit code {code})")),
        (_, Err(failure)) => output.push_back(failure.to_string()),
    }
    Err(TaskFailure::Failed(output.into()))
}

/// Returns the directory of the task's files.
async fn start(engine: &LocalEngine, helper: &mut Helper, task: &SystemTask) -> Result<PathBuf, Failure> {
    let image = helper::system_image(engine, &task.image, task.pull).await?;
    let files: Vec<_> = task.files.expose().iter().map(|(name, content)| (name.as_str(), content.as_str())).collect();
    let directory = helper.secrets(&files).map_err(|error| internal(&error))?;
    let HostAccess { mut mounts, mut env } = HostAccess::of_daemon();
    mounts.push(bind(&directory, SystemTask::DIRECTORY, false));
    env.extend_from_slice(task.env.expose());
    let process = ProcessSpec {
        args: image.config.entrypoint.iter().chain(&task.args).cloned().collect(),
        env: environment(&image.config.env, &env, task.name),
        ..ProcessSpec::default()
    };
    let network = Network::Host;
    let spec = ContainerSpec { process, mounts, network, no_new_privileges: true, ..ContainerSpec::default() };
    helper.start(spec, &image, &task.image).await.map(|()| directory)
}

/// The container may have left a FIFO or an endless file there.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = std::fs::File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
    file.take(RESULT_BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes)
}
