//! The logs of removed tasks, in `SERVICE/ENDED.QUIET.TASK/` below one directory. [`kept`] decides which stay.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use swarm_core::logging::kept::{self, Kept, LOG_BYTES_MAX, NODE_BYTES_MAX};
use swarm_core::model::{Task, TaskState};
use swarm_core::{ServiceId, TaskId, WallTime};

/// Each service's logs, sorted by their end.
type Index = BTreeMap<ServiceId, Vec<(Kept, TaskId)>>;

/// Clones share their state. Every method may block on the disk.
#[derive(Clone)]
pub struct KeptLogs {
    root: PathBuf,
    index: Arc<Mutex<Index>>,
}

fn entries(dir: &Path) -> impl Iterator<Item = (String, PathBuf)> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}

fn parse(name: &str, dir: &Path) -> Option<(Kept, TaskId)> {
    let [ended, quiet, task] = name.split('.').collect::<Vec<_>>()[..] else { return None };
    let bytes = entries(dir).filter_map(|(_, file)| Some(file.metadata().ok()?.len())).sum();
    Some((
        Kept { ended: WallTime(ended.parse().ok()?), quiet: quiet.parse().ok().map(Duration::from_secs), bytes },
        task.parse().ok()?,
    ))
}

fn now() -> WallTime {
    WallTime(super::now_ns() / 1_000_000)
}

impl KeptLogs {
    pub fn open(root: PathBuf) -> Self {
        let of_service = |(name, dir): (String, PathBuf)| {
            let mut logs: Vec<_> = entries(&dir).filter_map(|(name, dir)| parse(&name, &dir)).collect();
            logs.sort_by_key(|(log, _)| log.ended);
            Some((name.parse().ok()?, logs))
        };
        let index = entries(&root).filter_map(of_service).collect();
        Self { root, index: Arc::new(Mutex::new(index)) }
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn dir(&self, service: ServiceId, (log, task): &(Kept, TaskId)) -> PathBuf {
        let quiet = log.quiet.map_or_else(|| "stopped".to_owned(), |quiet| quiet.as_secs().to_string());
        self.root.join(service.to_string()).join(format!("{}.{quiet}.{task}", log.ended.0))
    }

    /// Takes over `files`, the log of a task that is about to be removed, oldest first.
    pub(super) fn keep(&self, task: &Task, files: &[PathBuf]) -> io::Result<()> {
        let mut index = self.lock();
        let sizes: Vec<u64> = files.iter().map(|file| file.metadata().map_or(0, |file| file.len())).collect();
        let earlier = index.get(&task.service).map_or(&[][..], Vec::as_slice);
        if sizes.iter().all(|size| *size == 0) || earlier.iter().any(|(_, other)| *other == task.id) {
            return Ok(());
        }
        let has_failed = matches!(task.status.state, TaskState::Failed | TaskState::Complete);
        let ended = if task.status.state.is_terminal() { task.status.timestamp } else { now() };
        let earlier: Vec<Kept> = earlier.iter().map(|(log, _)| *log).collect();
        let entry = (Kept::after(&earlier, ended, has_failed, sizes.iter().sum::<u64>().min(LOG_BYTES_MAX)), task.id);
        let (dir, logs) = (self.dir(task.service, &entry), index.entry(task.service).or_default());
        logs.insert(logs.partition_point(|(log, _)| log.ended <= ended), entry);
        self.prune(&mut index);
        if index.get(&task.service).is_none_or(|logs| !logs.contains(&entry)) {
            return Ok(());
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let mut room = LOG_BYTES_MAX;
        for (file, size) in files.iter().zip(sizes).rev() {
            let target = dir.join(file.file_name().unwrap_or_default());
            if room > 0 && (size > room || fs::hard_link(file, &target).is_err()) {
                // The reader skips the entry that is cut.
                let mut source = File::open(file)?;
                source.seek(SeekFrom::Start(size.saturating_sub(room)))?;
                io::copy(&mut source, &mut File::create(target)?)?;
            }
            room = room.saturating_sub(size);
        }
        Ok(())
    }

    /// When the node's limit is reached, the service with the most gives way.
    fn prune(&self, index: &mut Index) {
        let delete = |service: ServiceId, logs: &mut Vec<(Kept, TaskId)>, is_node_full: bool| {
            let kept: Vec<Kept> = logs.iter().map(|(log, _)| *log).collect();
            let next = kept::next_to_delete(&kept, is_node_full, now());
            next.map(|at| drop(fs::remove_dir_all(self.dir(service, &logs.remove(at))))).is_some()
        };
        index.iter_mut().for_each(|(service, logs)| while delete(*service, logs, false) {});
        let bytes = |logs: &[(Kept, TaskId)]| logs.iter().map(|(log, _)| log.bytes).sum::<u64>();
        while index.values().map(|logs| bytes(logs)).sum::<u64>() > NODE_BYTES_MAX
            && let Some((service, logs)) = index.iter_mut().max_by_key(|(_, logs)| bytes(logs))
            && delete(*service, logs, true)
        {}
        let empty = index.extract_if(.., |_, logs| logs.is_empty());
        empty.for_each(|(service, _)| drop(fs::remove_dir_all(self.root.join(service.to_string()))));
    }

    /// Deletes the logs of the services that are `gone` and those that have expired. Returns the services that have any.
    pub(crate) fn forget(&self, gone: impl Fn(ServiceId) -> bool) -> Vec<ServiceId> {
        let mut index = self.lock();
        index.iter_mut().filter(|(service, _)| gone(**service)).for_each(|(_, logs)| logs.clear());
        self.prune(&mut index);
        index.keys().copied().collect()
    }

    /// The directory of each of the service's logs.
    pub(super) fn of(&self, service: ServiceId) -> Vec<(TaskId, PathBuf)> {
        self.lock().get(&service).into_iter().flatten().map(|entry| (entry.1, self.dir(service, entry))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_found_again_after_a_restart_and_go_with_their_service() {
        let (dir, service) = (tempfile::tempdir().expect("a directory"), ServiceId(1));
        let (root, file) = (dir.path().join("kept"), dir.path().join("log"));
        let logs = KeptLogs::open(root.clone());
        for number in 1..=60 {
            let mut task = Task::new(TaskId(number), service, 1, Arc::default());
            (task.status.state, task.status.timestamp) =
                (TaskState::Failed, WallTime(now().0 - 100_000 + number as i64 * 1000));
            fs::write(&file, format!("start {number}")).expect("a log");
            logs.keep(&task, std::slice::from_ref(&file)).expect("it is kept");
            fs::remove_file(&file).expect("the container is removed");
        }
        let logs = KeptLogs::open(root.clone());
        let texts: Vec<String> =
            logs.of(service).iter().map(|(_, dir)| fs::read_to_string(dir.join("log")).expect("a log")).collect();
        assert_eq!((texts.len(), &*texts[0], &*texts[1], &*texts[49]), (50, "start 1", "start 12", "start 60"));
        assert_eq!((logs.forget(|_| false), logs.forget(|_| true)), (vec![service], vec![]));
        assert_eq!(entries(&root).count(), 0);
    }
}
