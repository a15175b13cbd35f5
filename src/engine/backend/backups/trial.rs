//! A command in a service's image, with its user, environment and limits, on data that the caller chooses.
//!
//! It has only a loopback interface, no secrets and no other mounts, so it cannot harm the service.

use crate::backend::helper::{self, Helper};
use crate::backend::internal;
use crate::tasks::LocalEngine;
use crate::tasks::host::limits;
use crate::tasks::spec::environment;
use api::backend::Failure;
use runtime::image::Image;
use runtime::spec::{ContainerSpec, Mount, MountKind, ProcessSpec};
use std::collections::VecDeque;
use std::path::Path;
use swarm_core::model::{MountSource, Task, clean_path};
use swarm_core::spec::local_volumes;
use swarm_core::volume_move::NeededImage;

/// Of a failed command's output.
const LINES_SHOWN: usize = 7;
const LINE_CHARS_MAX: usize = 300;

pub(super) struct Trial {
    helper: Helper,
    last_lines: VecDeque<String>,
}

/// Mounts `directory` wherever the task has its volume `name`.
pub(super) fn mounts_of(task: &Task, name: &str, directory: &Path, read_only: bool) -> Vec<Mount> {
    let sources: Vec<&str> = local_volumes(task).iter().filter(|it| it.name == name).map(|it| it.source).collect();
    let mounts = task.spec.container.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { name, subpath, .. } if sources.contains(&name.as_str()) => Some(match subpath.as_str() {
            "" => helper::bind(directory, clean_path(&mount.target), read_only),
            below => {
                let kind = MountKind::Within { directory: directory.to_owned(), path: below.into() };
                Mount { target: clean_path(&mount.target).into(), kind, read_only }
            }
        }),
        _ => None,
    });
    mounts.collect()
}

impl Trial {
    pub async fn start(
        engine: &LocalEngine,
        task: &Task,
        (image, needed): (&Image, &NeededImage),
        command: Vec<String>,
        mut mounts: Vec<Mount>,
    ) -> Result<Self, Failure> {
        let container = &task.spec.container;
        let mut helper = Helper::new(engine, "backup");
        let files = helper.secrets(&[("hosts", "127.0.0.1 localhost\n::1 localhost\n")]);
        mounts.push(helper::bind(files.map_err(|error| internal(&error))?.join("hosts"), "/etc/hosts", true));
        let or = |own: &String, image: &String| if own.is_empty() { image.clone() } else { own.clone() };
        let spec = ContainerSpec {
            process: ProcessSpec {
                args: command,
                env: environment(&image.config.env, &container.env, "verify"),
                cwd: or(&container.dir, &image.config.working_dir),
                user: or(&container.user, &image.config.user),
                additional_groups: container.groups.clone(),
                ..ProcessSpec::default()
            },
            mounts,
            resources: limits(&task.spec.resources),
            shm_size: container.shm_size_bytes,
            init: true,
            ..ContainerSpec::default()
        };
        helper.start(spec, image, &needed.name).await?;
        Ok(Self { helper, last_lines: VecDeque::new() })
    }

    /// The next line of output; `None` at its end.
    pub async fn line(&mut self) -> Result<Option<String>, Failure> {
        let Some((_, line)) = self.helper.line().await? else { return Ok(None) };
        self.last_lines.push_back(line.chars().take(LINE_CHARS_MAX).collect());
        self.last_lines.drain(..self.last_lines.len().saturating_sub(LINES_SHOWN));
        Ok(Some(line))
    }

    /// Waits for the exit code, and returns it with the end of the output.
    pub async fn finish(mut self) -> Result<(i32, String), Failure> {
        while self.line().await?.is_some() {}
        Ok((self.helper.finish().await?, Vec::from(self.last_lines).join(" ")))
    }

    /// Fails unless the exit code is 0. `what` is the subject of the error.
    pub async fn succeed(self, what: &str) -> Result<(), Failure> {
        match self.finish().await? {
            (0, _) => Ok(()),
            (code, output) => Err(Failure::Internal(format!("{what} failed with exit code {code}: {output}"))),
        }
    }
}
