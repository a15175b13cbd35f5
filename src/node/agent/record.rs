//! The agent's memory over restarts: one file per task with its last status, and the last network state.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_core::TaskId;
use swarm_core::dispatch::Assignments;
use swarm_core::model::Task;
use wire::{Message, Wire, WireError, pb};

use super::engine::Contents;
use pki::{write_private_file, write_private_file_soon};

/// A record that can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// Nothing was changed.
    #[error("cannot {verb} the agent's record {}", path.display())]
    Io {
        verb: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// The folder of records. Blocking file work; files are small.
#[derive(Clone, Debug)]
pub struct Records {
    dir: PathBuf,
}

impl Records {
    /// Opens or makes the folder.
    pub fn open(dir: &Path) -> Result<Self, RecordError> {
        let tasks = dir.join("tasks");
        std::fs::create_dir_all(&tasks).map_err(|source| RecordError::Io { verb: "create", path: tasks, source })?;
        Ok(Self { dir: dir.to_owned() })
    }

    fn task_path(&self, task: TaskId) -> PathBuf {
        self.dir.join("tasks").join(task.to_string())
    }

    /// Records a task as it is now, without the credentials of its registry: its image is not pulled again.
    pub fn put(&self, task: &Task) -> Result<(), RecordError> {
        let mut record = task.to_wire();
        if let Some(container) = record.spec.as_mut().and_then(|spec| spec.container.as_mut()) {
            container.pull_auth = None;
        }
        self.write(self.task_path(task.id), &record.encode_to_vec(), task.spec.autonomous)
    }

    fn contents_path(&self, task: TaskId) -> PathBuf {
        self.dir.join(format!("contents-{task}"))
    }

    /// Saves the secrets and configs of an autonomous task for as long as it is wanted.
    pub(super) fn put_contents(&self, task: &Task, contents: &Contents) -> Result<(), RecordError> {
        let spec = &task.spec.container;
        let secrets = spec.secrets.iter().filter_map(|it| contents.secrets.get(&(it.id, it.version)));
        let configs = spec.configs.iter().filter_map(|it| contents.configs.get(&(it.id, it.version)));
        let saved = Assignments {
            secrets: secrets.cloned().collect(),
            configs: configs.cloned().collect(),
            ..Default::default()
        };
        let bytes = saved.to_wire().encode_to_vec();
        let path = self.contents_path(task.id);
        if task.is_wanted() && !bytes.is_empty() { self.write(path, &bytes, true) } else { remove(path) }
    }

    /// Adds those to `contents`. Without them the task fails to start, and names what is missing.
    pub(super) fn read_contents(&self, task: TaskId, contents: &mut Contents) {
        let bytes = std::fs::read(self.contents_path(task)).unwrap_or_default();
        let saved = pb::dispatch::Assignments::decode(&*bytes).unwrap_or_default();
        let Assignments { secrets, configs, .. } = Wire::from_wire(saved).unwrap_or_default();
        contents.secrets.extend(secrets.into_iter().map(|it| ((it.id, it.content_version), it)));
        contents.configs.extend(configs.into_iter().map(|it| ((it.id, it.content_version), it)));
    }

    /// Forgets a task.
    pub fn remove(&self, task: TaskId) -> Result<(), RecordError> {
        remove(self.contents_path(task)).and_then(|()| remove(self.task_path(task)))
    }

    /// All recorded tasks. A record that does not parse is left out and named in the log: its container
    /// is then removed as unknown.
    pub fn tasks(&self) -> Result<Vec<Arc<Task>>, RecordError> {
        let dir = self.dir.join("tasks");
        let list = |source| RecordError::Io { verb: "list", path: dir.clone(), source };
        let mut tasks = Vec::new();
        for entry in std::fs::read_dir(&dir).map_err(list)? {
            let path = entry.map_err(list)?.path();
            match std::fs::read(&path).and_then(|bytes| decode_task(&bytes).map_err(io::Error::other)) {
                Ok(task) => tasks.push(Arc::new(task)),
                Err(error) => {
                    tracing::warn!(
                        path = %path.display(),
                        %error,
                        "damaged task record; the task will be started again"
                    )
                }
            }
        }
        Ok(tasks)
    }

    /// Only an autonomous task's files need `sync`: after a crash of the machine, managers know the others.
    fn write(&self, path: PathBuf, bytes: &[u8], sync: bool) -> Result<(), RecordError> {
        let write = if sync { write_private_file } else { write_private_file_soon };
        write(&path, bytes).map_err(|source| RecordError::Io { verb: "write", path, source })
    }
}

fn remove(path: PathBuf) -> Result<(), RecordError> {
    match std::fs::remove_file(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(RecordError::Io { verb: "remove", path, source })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn decode_task(bytes: &[u8]) -> Result<Task, WireError> {
    Task::from_wire(pb::objects::Task::decode(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::model::TaskSpec;
    use swarm_core::{Sensitive, ServiceId};

    fn task(spec: TaskSpec) -> Task {
        Task { service_name: "web".to_owned(), ..Task::new(TaskId(7), ServiceId(1), 1, Arc::new(spec)) }
    }

    #[test]
    fn a_task_is_read_back_as_it_was_but_without_the_credentials_of_its_registry() {
        let dir = tempfile::tempdir().unwrap();
        let records = Records::open(dir.path()).unwrap();
        let mut spec = TaskSpec::default();
        let plain = task(spec.clone());
        spec.container.pull_auth = Some(Sensitive::new("a password".to_owned()));
        records.put(&task(spec)).unwrap();
        let bytes = std::fs::read(records.task_path(TaskId(7))).unwrap();
        assert!(!bytes.windows(10).any(|part| part == b"a password"));
        assert_eq!(records.tasks().unwrap(), [Arc::new(plain)]);
    }
}
