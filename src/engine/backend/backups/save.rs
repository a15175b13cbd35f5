//! Gets a consistent copy of volumes, or a file of the cluster, and uploads it.

use super::freeze::ShadowTurn;
use super::restic::Restic;
use super::{BoundBackups, Turn, within, within_limit};
use crate::backend::{internal, on_own_thread};
use crate::tasks::container_id;
use api::backend::{Failure, FileContent};
use backup::envelope::FileKey;
use futures_util::TryStreamExt as _;
use runtime::container::ExecStreams;
use runtime::spec::ProcessSpec;
use runtime::volumes::transfer::Scratch;
use runtime::volumes::transfer::{CopyStage, ShadowId};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_core::TaskId;
use swarm_core::backup::snapshot::{DUMP, DUMP_FILE, IMAGE_FILE, SCHEDULED, STATE_FILE, Snapshot, cluster_tag};
use swarm_core::backup::{Location, Save, Saved, manifest};
use swarm_core::model::{BackupMode, BackupPolicy};
use time::OffsetDateTime;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::io::StreamReader;

const SPOOL_BYTES: usize = 256 << 10;
/// Of a failed command's stderr.
const ERROR_BYTES: usize = 512;
const AFTER_TIMEOUT: Duration = Duration::from_secs(300);

/// Of a command whose output is read as text.
const TEXT_BYTES: u64 = 16 << 10;

/// What becomes of a command's output.
pub(super) enum Stdout<'a> {
    Discarded,
    /// It must not be empty.
    Dump(&'a Path, &'a Turn),
    Text(&'a mut String),
}

/// Directories to upload, in the order of the request's volumes.
struct Captured {
    directories: Vec<PathBuf>,
    time: OffsetDateTime,
    frozen: Duration,
    _dump: Option<Scratch>,
}

impl BoundBackups {
    pub(super) async fn save(&self, save: &Save) -> Result<Saved, Failure> {
        let (policy, mut turns, mut repositories, mut ids) = (&save.policy, Vec::new(), Vec::new(), Vec::new());
        for name in save.volumes.iter().map(|(name, _)| name).collect::<BTreeSet<_>>() {
            turns.push(self.turn(name).await);
        }
        turns.iter().for_each(|turn| turn.report("connecting", 0, 0));
        for (name, _) in &save.volumes {
            let restic =
                Restic::new(self, Location { owner: save.owner, ..Location::of_volume(&save.access, name) }).await?;
            ids.push(restic.prepare().await?);
            repositories.push(restic);
        }
        let shadow_turns = self.shadow_turns(if policy.mode == BackupMode::Freeze { &save.volumes } else { &[] }).await;
        let began = Instant::now();
        let left = || policy.timeout.saturating_sub(Duration::from_secs(began.elapsed().as_secs()));
        // `after` undoes what `before` did, so it also runs after a failure, and when the request is dropped.
        let after = After(Some((self.clone(), save.clone())));
        let captured = within(left(), async {
            for (task, command) in commands(save, |policy| &policy.before) {
                self.execute(Some(task), "the before command", command, Stdout::Discarded).await?;
            }
            self.capture(save, &turns, &shadow_turns).await
        });
        let captured = captured.await?;
        let after = if policy.mode == BackupMode::Live { after } else { after.run().await? };
        let tags = [cluster_tag(save.cluster)]
            .into_iter()
            .chain((policy.mode == BackupMode::Command).then(|| DUMP.to_owned()))
            .chain(save.is_scheduled.then(|| SCHEDULED.to_owned()));
        let (tags, mut details): (Vec<String>, Vec<Snapshot>) = (tags.collect(), Vec::new());
        for (at, ((restic, directory), (name, _))) in
            repositories.iter().zip(&captured.directories).zip(&save.volumes).enumerate()
        {
            let Some(turn) = turns.iter().find(|turn| turn.volume == *name) else { continue };
            let tags: Vec<String> = tags.iter().chain(save.tags.get(at).into_iter().flatten()).cloned().collect();
            details.push(within(left(), restic.backup(directory, &tags, captured.time, turn)).await?);
        }
        after.run().await?;
        Ok(Saved {
            unverifiable: None,
            snapshots: details.iter().map(|one| one.id.clone()).collect(),
            frozen: captured.frozen,
            details,
            repositories: ids,
        })
    }

    async fn capture(
        &self,
        save: &Save,
        turns: &[Arc<Turn>],
        shadow_turns: &[Arc<ShadowTurn>],
    ) -> Result<Captured, Failure> {
        let (mut time, mut frozen, mut dump) = (OffsetDateTime::now_utc(), Duration::ZERO, None);
        let mut directories = self.current_copies(&save.volumes).await?;
        match save.policy.mode {
            BackupMode::Live => {}
            BackupMode::Command => {
                let scratch = self.on_disk(|transfers| transfers.scratch()).await?;
                let file = scratch.data().join(DUMP_FILE);
                self.execute(
                    save.task,
                    "the backup command",
                    &save.policy.command,
                    turns.first().map_or(Stdout::Discarded, |turn| Stdout::Dump(&file, turn)),
                )
                .await?;
                directories = vec![dump.insert(scratch).data()];
            }
            BackupMode::Freeze => {
                turns.iter().for_each(|turn| turn.report("copying", 0, 0));
                let shadows: Vec<PathBuf> =
                    save.volumes.iter().map(|(name, _)| self.transfers.shadow_path(&ShadowId::shared(name))).collect();
                self.check_shadow_space(directories.clone(), shadows.clone()).await?;
                // The second update takes in what was written during the first, which may have been long.
                for _ in 0..2 {
                    self.update_shadows(shadow_turns, CopyStage::Live).await?;
                }
                (time, frozen) = self.copy_frozen(save.policy.max_freeze, &directories, shadow_turns).await?;
                directories = shadows;
            }
        }
        // A restore or a move may have taken the volume's place meanwhile.
        self.current_copies(&save.volumes).await?;
        Ok(Captured { directories, time, frozen, _dump: dump })
    }

    /// Runs a command in the task's container. Dropped, it is killed.
    async fn execute(
        &self,
        task: Option<TaskId>,
        what: &str,
        command: &[String],
        sink: Stdout<'_>,
    ) -> Result<(), Failure> {
        self.run_command(task, what, command, sink, true).await
    }

    pub(super) async fn run_command(
        &self,
        task: Option<TaskId>,
        what: &str,
        command: &[String],
        sink: Stdout<'_>,
        ends_with_caller: bool,
    ) -> Result<(), Failure> {
        let is_dump = matches!(sink, Stdout::Dump(..));
        let failed = |why: String| Failure::Internal(format!("{what} {why}"));
        let not_run = |error: runtime::container::Error| failed(format!("did not run to its end: {error}"));
        let (containers, id) = (&self.engine.containers, task.map(container_id).unwrap_or_default());
        let process = containers.spec(&id).map_err(not_run)?.process;
        let process = ProcessSpec { args: command.to_vec(), tty: false, ends_with_caller, ..process };
        let mut handle = containers.exec(&id, &process).await.map_err(not_run)?;
        let ExecStreams::Pipes { stdin, stdout, stderr } = &mut handle.streams else {
            return Err(failed("has no pipes".to_owned()));
        };
        drop(stdin.take());
        let (mut stdout, stderr) = stdout.take().zip(stderr.take()).ok_or_else(|| failed("has no pipes".to_owned()))?;
        let output = async {
            match sink {
                Stdout::Dump(file, turn) => self.spool(stdout, file, turn, "dumping").await,
                Stdout::Discarded => {
                    tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await.map_err(|error| internal(&error))
                }
                Stdout::Text(text) => {
                    let read = stdout.take(TEXT_BYTES).read_to_string(text).await;
                    read.map(|count| count as u64).map_err(|error| internal(&error))
                }
            }
        };
        let (bytes, said) = tokio::try_join!(output, async { Ok(tail(stderr).await) })?;
        match handle.wait().await.map_err(not_run)?.code {
            0 if is_dump && bytes == 0 => Err(failed("wrote nothing to stdout".to_owned())),
            0 => Ok(()),
            code => Err(failed(format!("exited with {code}: {said}").trim_end_matches([':', ' ']).to_owned())),
        }
    }

    /// Writes a stream to a file, and returns its size. restic gets only a complete one, so that no snapshot has a
    /// truncated stream.
    async fn spool(
        &self,
        mut input: impl AsyncRead + Unpin,
        path: &Path,
        turn: &Turn,
        phase: &str,
    ) -> Result<u64, Failure> {
        let failed = |error: std::io::Error| Failure::Internal(format!("cannot stage the backup on its node: {error}"));
        let (mut file, mut buffer, mut bytes) =
            (tokio::fs::File::create(path).await.map_err(failed)?, vec![0; SPOOL_BYTES], 0);
        while let count @ 1.. = input.read(&mut buffer).await.map_err(failed)? {
            self.check_space(count as u64, "staging the backup")?;
            file.write_all(&buffer[..count]).await.map_err(failed)?;
            bytes += count as u64;
            turn.report(phase, bytes, 0);
        }
        file.flush().await.map_err(failed).map(|()| bytes)
    }

    pub(super) async fn save_content(
        &self,
        location: Location,
        content: FileContent,
        tags: Vec<String>,
    ) -> Result<String, Failure> {
        let (turn, time) = (self.turn_at(&location).await, OffsetDateTime::now_utc());
        let restic = Restic::new(self, location.clone()).await?;
        let scratch = self.on_disk(|transfers| transfers.scratch()).await?;
        match content {
            FileContent::State(state) => {
                let (passphrase, path) = (location.access.passphrase.clone(), scratch.data().join(STATE_FILE));
                let write = move || {
                    let key = FileKey::derive(passphrase.expose().as_bytes(), rand::random());
                    let sealed = key.and_then(|key| key.seal(state.into_inner())).map_err(|error| internal(&error))?;
                    std::fs::write(path, sealed).map_err(|error| internal(&error))
                };
                on_own_thread("backup", write).await?;
            }
            FileContent::Image(archive) => {
                let archive = StreamReader::new(archive.into_stream());
                self.spool(archive, &scratch.data().join(IMAGE_FILE), &turn, "exporting an image").await?;
            }
            FileContent::Manifest(json) => {
                restic.prepare().await?;
                tokio::fs::write(scratch.data().join(manifest::FILE), json).await.map_err(|error| internal(&error))?;
            }
        }
        Ok(restic.backup(&scratch.data(), &tags, time, &turn).await?.id)
    }
}

/// One kind of command of all the volumes' policies. One that several of them have runs once. Without a task that is up
/// there is nothing to prepare.
fn commands(save: &Save, kind: fn(&BackupPolicy) -> &Vec<String>) -> Vec<(TaskId, &[String])> {
    let mut all = Vec::new();
    for (policy, task) in
        [(&save.policy, save.task)].into_iter().chain(save.companions.iter().map(|(it, task)| (it, *task)))
    {
        all.extend(task.map(|task| (task, &kind(policy)[..])).filter(|one| !one.1.is_empty() && !all.contains(one)));
    }
    all
}

/// The last lines of a stream, on one line.
async fn tail(mut stream: impl AsyncRead + Unpin) -> String {
    let (mut kept, mut buffer) = (Vec::new(), [0; ERROR_BYTES]);
    while let Ok(count @ 1..) = stream.read(&mut buffer).await {
        kept.extend_from_slice(&buffer[..count]);
        kept.drain(..kept.len().saturating_sub(ERROR_BYTES));
    }
    String::from_utf8_lossy(&kept).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The `after` command, which has yet to run.
struct After(Option<(BoundBackups, Save)>);

impl After {
    async fn run(mut self) -> Result<Self, Failure> {
        if let Some(running) = self.spawn() {
            running.await.map_err(|error| internal(&error))??;
        }
        Ok(self)
    }

    fn spawn(&mut self) -> Option<tokio::task::JoinHandle<Result<(), Failure>>> {
        let (backups, save) = self.0.take()?;
        let hook = async move {
            let mut result = Ok(());
            for (task, command) in commands(&save, |policy| &policy.after).into_iter().rev() {
                let step = "the after command";
                let run = backups.execute(Some(task), step, command, Stdout::Discarded);
                result = result.and(within_limit(step, AFTER_TIMEOUT, run).await);
            }
            result
        };
        Some(tokio::runtime::Handle::try_current().ok()?.spawn(hook))
    }
}

impl Drop for After {
    fn drop(&mut self) {
        self.spawn();
    }
}
