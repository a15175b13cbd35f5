//! The containers of this host, bound to the API's port.

mod catalog;
mod commit;
mod exec;
mod files;
mod record;
mod standalone;
pub(super) mod stats;
mod wait;

pub(super) use catalog::Catalog;
pub(super) use standalone::failure as refused;

use super::images::reader;
use super::{BoundLocal, blocking, internal, usage};
use crate::standalone::Change;
use crate::tasks::{Notes, task_of};
use api::backend::{
    Answer, Archive, ArchiveTarget, AttachRequest, AttachSession, CommitRequest, ContainerEnd, ContainerRecord,
    ContainerSizes, ContainerStats, Containers, ExecRequest, ExecSession, Failure, FileChange, LogOptions, LogRecord,
    LogRecords, LogStream, PathStat, ProcessRecord, Selection, Upload, WaitFor,
};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use runtime::container::{Error, LogOptions as RuntimeLogOptions, Status, WriteOptions};
use runtime::image::RootParts;
use runtime::shim::Output;
use runtime::spec::ContainerSpec;
use std::time::Duration;
use swarm_core::model::{ContainerLimits, ContainerRestart, StandaloneSpec};
use swarm_core::standalone::Phase;

/// Time a container has to stop when nobody says (as Docker).
const GRACE: Duration = Duration::from_secs(10);

/// A shim that hangs must not hold up a list of other containers.
const LISTED_SHIM_TIMEOUT: Duration = Duration::from_secs(2);
const SHIMS_AT_ONCE: usize = 32;

impl Containers for BoundLocal {
    fn containers(&self) -> Answer<'_, Vec<ContainerRecord>> {
        self.select_containers(Selection::All)
    }

    fn select_containers<'a>(&'a self, selection: Selection<'a>) -> Answer<'a, Vec<ContainerRecord>> {
        Box::pin(async move {
            let ids = self
                .catalog
                .select(&self.engine.containers, |it| selection.includes(it))
                .map_err(|error| internal(&error))?;
            let limit = if ids.len() == 1 && matches!(selection, Selection::Named(_) | Selection::Similar(_)) {
                Duration::MAX
            } else {
                LISTED_SHIM_TIMEOUT
            };
            let records =
                futures_util::stream::iter(ids).map(|id| record::record(self, id, limit)).buffered(SHIMS_AT_ONCE);
            // One that goes meanwhile is left out.
            Ok(records
                .filter_map(|record| std::future::ready(record.filter(|it| selection.includes(it))))
                .collect()
                .await)
        })
    }

    fn container_states(&self) -> Answer<'_, Vec<api::backend::ContainerState>> {
        Box::pin(async {
            let ids = self.catalog.select(&self.engine.containers, |_| true).map_err(|error| internal(&error))?;
            let states = futures_util::stream::iter(ids).map(|id| record::state(self, id, LISTED_SHIM_TIMEOUT));
            Ok(states.buffered(SHIMS_AT_ONCE).filter_map(std::future::ready).collect().await)
        })
    }

    fn knows_container(&self, text: &str) -> bool {
        self.catalog.knows(&self.engine.containers, |it| Selection::Named(text).includes(it))
    }

    fn container_logs<'a>(&'a self, id: &'a str, options: LogOptions) -> Answer<'a, LogRecords> {
        Box::pin(async move {
            let options = RuntimeLogOptions {
                follow: options.follow,
                tail: options.tail.map(|lines| usize::try_from(lines).unwrap_or(usize::MAX)),
                since_ns: options.since_ns.and_then(|at| u64::try_from(at).ok()),
                until_ns: options.until_ns.and_then(|at| u64::try_from(at).ok()),
                stdout: options.stdout,
                stderr: options.stderr,
            };
            let lines = self.engine.containers.logs(id, options).await.map_err(|error| internal(&error))?;
            let one = |line: std::io::Result<runtime::container::LogLine>| match line {
                Ok(line) => Ok(LogRecord {
                    time_ns: i64::try_from(line.time_ns).unwrap_or(i64::MAX),
                    stream: if line.stream == Output::Stderr { LogStream::Stderr } else { LogStream::Stdout },
                    source: None,
                    line: line.bytes,
                }),
                Err(error) => Err(internal(&error)),
            };
            Ok(lines.map(one).boxed())
        })
    }

    fn create_container(&self, name: String, spec: StandaloneSpec) -> Answer<'_, String> {
        Box::pin(async move { self.standalone.create(name, spec).await.map_err(standalone::failure) })
    }

    fn start<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        Box::pin(async move { self.standalone.start_one(id).await.map_err(standalone::failure) })
    }

    fn expect_restart(&self, id: &str) -> Result<(), Failure> {
        self.engine.expect_restart(id)
    }

    fn restart<'a>(&'a self, id: &'a str, signal: &'a str, timeout_s: Option<i64>) -> Answer<'a, ()> {
        Box::pin(standalone::restart(self, id, signal, timeout_s))
    }

    fn rename<'a>(&'a self, id: &'a str, name: String) -> Answer<'a, ()> {
        Box::pin(async move { self.standalone.rename(id, name).await.map_err(standalone::failure) })
    }

    fn update<'a>(
        &'a self,
        id: &'a str,
        limits: Option<ContainerLimits>,
        restart: Option<ContainerRestart>,
    ) -> Answer<'a, ()> {
        let change = Change { limits, restart };
        Box::pin(async move { self.standalone.update(id, change).await.map_err(standalone::failure) })
    }

    fn kill<'a>(&'a self, id: &'a str, signal: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            let number = match signal {
                "" => libc::SIGKILL,
                name => signal_number(name)?,
            };
            let containers = &self.engine.containers;
            if number == libc::SIGKILL || number == stop_signal(&containers.spec(id).map_err(failure)?) {
                standalone::halt(self, id).await?;
            }
            let ended = standalone::ended(self, id);
            match containers.signal(id, number).await {
                Err(Error::Timeout(_)) if number == libc::SIGKILL => containers.put_down(id).await.map(drop),
                sent => sent,
            }
            .map_err(failure)?;
            // What stands still could not even end.
            if number == libc::SIGKILL && matches!(containers.status(id).await, Ok(Status::Paused { .. })) {
                containers.resume(id).await.map_err(failure)?;
            }
            self.engine.tell("kill", id, &[("signal", number.to_string())]);
            if number == libc::SIGKILL {
                // Whoever removes it next finds it ended. One that the kernel holds is left to itself.
                let _ = tokio::time::timeout(GRACE, ended).await;
            }
            Ok(())
        })
    }

    fn stop<'a>(&'a self, id: &'a str, signal: &'a str, timeout_s: Option<i64>) -> Answer<'a, ()> {
        Box::pin(async move {
            let spec = self.engine.containers.spec(id).map_err(failure)?;
            let signal = match signal {
                "" => stop_signal(&spec),
                name => signal_number(name)?,
            };
            let grace = grace(timeout_s.or(Notes::of(&spec).stop_grace_s));
            standalone::halt(self, id).await?;
            // One that was just being started runs by now, or never will.
            if self.standalone.settled(id).await.is_some_and(|phase| phase != Phase::Running) {
                return Ok(());
            }
            let ended = standalone::ended(self, id);
            self.engine.tell("kill", id, &[("signal", signal.to_string())]);
            self.engine.containers.stop(id, signal, grace).await.map_err(failure)?;
            ended.await
        })
    }

    fn exec<'a>(&'a self, id: &'a str, request: ExecRequest) -> Answer<'a, ExecSession> {
        Box::pin(exec::start(&self.engine.containers, id, request))
    }

    fn resize<'a>(&'a self, id: &'a str, rows: u16, columns: u16) -> Answer<'a, ()> {
        Box::pin(async move { self.engine.containers.resize(id, rows, columns).await.map_err(failure) })
    }

    fn pause<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        Box::pin(async move { self.engine.containers.pause(id).await.map_err(failure) })
    }

    fn unpause<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        if self.engine.is_paused_with_service(id) {
            let message = format!("container {id} is paused with its service: run \"swarm service unpause\"");
            return Box::pin(std::future::ready(Err(Failure::Conflict(message))));
        }
        Box::pin(async move { self.engine.containers.resume(id).await.map_err(failure) })
    }

    fn wait(&self, id: String, until: WaitFor) -> BoxFuture<'static, Result<ContainerEnd, Failure>> {
        if self.standalone.get(&id).is_some() {
            return Box::pin(standalone::wait(&self.standalone, &id, until));
        }
        let events = self.engine.events.listen();
        Box::pin(wait::wait(self.engine.containers.clone(), events, id, until))
    }

    fn processes<'a>(&'a self, id: &'a str) -> Answer<'a, Vec<ProcessRecord>> {
        Box::pin(async move {
            let processes = self.engine.containers.top(id).await.map_err(failure)?;
            Ok(processes.into_iter().map(stats::process).collect())
        })
    }

    fn stats<'a>(&'a self, id: &'a str) -> Answer<'a, ContainerStats> {
        Box::pin(async move {
            let read = self.engine.containers.figures(id).await.map_err(failure)?;
            Ok(stats::stats(read, crate::tasks::now_ns()))
        })
    }

    fn attach<'a>(&'a self, id: &'a str, request: AttachRequest) -> Answer<'a, AttachSession> {
        Box::pin(async move {
            match self.standalone.get(id) {
                Some(seen) => standalone::attach(self, &seen, request).await,
                None => {
                    let containers = &self.engine.containers;
                    let stdin_once = containers.spec(id).is_ok_and(|spec| crate::tasks::Notes::of(&spec).stdin_once);
                    exec::attach(containers, id, exec::options(request, !stdin_once)).await
                }
            }
        })
    }

    fn dial_port<'a>(&'a self, id: &'a str, port: u16) -> Answer<'a, AttachSession> {
        Box::pin(exec::connect(&self.engine.containers, id, port))
    }

    fn path_stat<'a>(&'a self, id: &'a str, path: &'a str) -> Answer<'a, PathStat> {
        Box::pin(async move {
            let stat = self.engine.containers.stat_path(id, path).await;
            stat.map(files::path_stat).map_err(files::failure)
        })
    }

    fn read_archive<'a>(&'a self, id: &'a str, path: &'a str) -> Answer<'a, (PathStat, Archive)> {
        Box::pin(async move {
            let (stat, archive) = self.engine.containers.read_files(id, path).await.map_err(files::failure)?;
            Ok((files::path_stat(stat), archive))
        })
    }

    fn write_archive<'a>(&'a self, id: &'a str, target: ArchiveTarget, archive: Upload) -> Answer<'a, ()> {
        Box::pin(async move {
            let ArchiveTarget { path, no_overwrite_dir_non_dir, as_container_user } = target;
            let options = WriteOptions { no_overwrite_dir_non_dir, as_container_user };
            let written = self.engine.containers.write_files(id, &path, reader(archive), options).await;
            written.map_err(files::failure)
        })
    }

    fn export<'a>(&'a self, id: &'a str) -> Answer<'a, Archive> {
        Box::pin(async move { self.engine.containers.export(id).await.map_err(files::failure) })
    }

    fn changes<'a>(&'a self, id: &'a str) -> Answer<'a, Vec<FileChange>> {
        Box::pin(async move {
            let parts = self.parts(id)?;
            let changes = self.engine.containers.changes(id, parts.lower, parts.upper).await;
            Ok(changes.map_err(files::failure)?.into_iter().map(files::change).collect())
        })
    }

    fn commit<'a>(&'a self, id: &'a str, request: CommitRequest) -> Answer<'a, String> {
        Box::pin(async move {
            let (engine, id, parts) = (self.engine.clone(), id.to_owned(), self.parts(id)?);
            // To its end, whoever goes away: a container that stands still must go on.
            let done = tokio::spawn(async move { commit::commit(&engine, &id, parts, request).await }).await;
            done.map_err(|error| internal(&error))?
        })
    }

    fn sizes<'a>(&'a self, id: &'a str) -> Answer<'a, ContainerSizes> {
        Box::pin(async move {
            let (parts, images) = (self.parts(id)?, self.engine.images.clone());
            let image = Notes::of(&self.engine.containers.spec(id).map_err(failure)?).image_id;
            blocking(move || {
                let written_bytes = usage::bytes(&parts.upper);
                // An image that is gone counts nothing.
                let image_bytes =
                    images.inspect(&image).map_or(0, |image| i64::try_from(image.size).unwrap_or(i64::MAX));
                Ok(ContainerSizes { written_bytes, root_bytes: image_bytes.saturating_add(written_bytes) })
            })
            .await
        })
    }

    fn remove<'a>(&'a self, id: &'a str, volumes: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            match self.engine.containers.spec(id).ok().and_then(|spec| task_of(id, &spec)) {
                Some(_) => self.engine.remove_container(id).await.map_err(Failure::Internal),
                // Also a container whose owner is unknown because its files are damaged.
                None => self.standalone.remove(id, volumes).await.map_err(standalone::failure),
            }
        })
    }

    fn tell(&self, id: &str, action: &str, attributes: &[(&str, String)]) {
        self.engine.tell(action, id, attributes);
    }

    fn tell_pruned(&self, kind: &'static str, reclaimed_bytes: i64) {
        self.engine.events.tell(kind, "prune", "", [("reclaimed".to_owned(), reclaimed_bytes.to_string())].into());
    }
}

impl BoundLocal {
    fn parts(&self, id: &str) -> Result<RootParts, Failure> {
        self.engine.images.parts(id).ok_or_else(|| Failure::NotFound(format!("container {id} has no root file system")))
    }
}

/// The API's answer to a failed operation on a container.
fn failure(error: Error) -> Failure {
    match &error {
        Error::NotFound(id) => Failure::NotFound(format!("No such container: {id}")),
        // It does not run, is paused, has no terminal, is full.
        Error::Refused { .. } | Error::Running(_) | Error::Exists(_) => Failure::Conflict(error.to_string()),
        Error::InvalidId(_) => Failure::Invalid(error.to_string()),
        Error::Create { .. }
        | Error::Start { .. }
        | Error::Exec { .. }
        | Error::Timeout(_)
        | Error::Io { .. }
        | Error::Cgroup(_) => internal(&error),
    }
}

/// What asks its program to end.
fn stop_signal(spec: &ContainerSpec) -> i32 {
    runtime::signals::signal_number(&spec.stop_signal).unwrap_or(libc::SIGTERM)
}

fn signal_number(name: &str) -> Result<i32, Failure> {
    runtime::signals::signal_number(name).ok_or_else(|| Failure::Invalid(format!("invalid signal: {name}")))
}

/// How long a container that is stopped may take (API `ContainerStop`, "t").
pub(crate) fn grace(timeout_s: Option<i64>) -> Duration {
    match timeout_s {
        None => GRACE,
        // -1 in Docker's words: it is never killed.
        Some(seconds) => u64::try_from(seconds).map_or(Duration::MAX, Duration::from_secs),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_given_the_time_that_was_asked_for() {
        assert_eq!(grace(None), Duration::from_secs(10));
        assert_eq!(grace(Some(0)), Duration::ZERO);
        assert_eq!(grace(Some(-1)), Duration::MAX);
        assert!(matches!(signal_number("SIGNOPE"), Err(Failure::Invalid(_))));
        assert_eq!(signal_number("INT"), Ok(libc::SIGINT));
    }
}
