//! Waiting until a service is as wanted, with progress on standard error (see `report.rs`).

use super::list::{mode, replicas};
use super::options::WaitOptions;
use super::poll::{self, Polled};
use super::report::{Report, Snapshot};
use super::stall::{Stall, TimeoutOption};
use super::{canary, last_lines, schedule, unapplied};
use crate::client::{Client, filter, segment};
use crate::commands::common::tell;
use crate::commands::{node, tasks};
use crate::error::{CliError, Result};
use crate::json::{int, list, object, text};
use crate::output::progress::Board;
use crate::output::warnings::show;
use crate::units::{go_duration, parse_time};
use api_types::warnings::Warnings;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::warning::{Warning, WarningCode};
use time::OffsetDateTime;

/// Time between two looks at the service (docker's).
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// How long new tasks are watched when the service does not say (docker's default of `Monitor`).
const MONITOR_DEFAULT: Duration = Duration::from_secs(5);
/// An unchanged service is watched again if one of its tasks has failed this recently.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);
/// Failed services of one command whose last log lines are printed.
const EXPLAINED_MAX: usize = 5;
/// How a service's `Waiting` begins while a node pulls the image of an update.
const PULLING: &str = "pulling ";
const ROLE: &str = "/Spec/Swarm/Compose/Role";
/// States of a task on its way to running, in order (API `TaskState`).
const STATES: [&str; 9] =
    ["new", "pending", "assigned", "accepted", "preparing", "ready", "starting", "running", "complete"];

/// Waits for a service unless told otherwise.
///
/// # Errors
/// When its update or rollback pauses, or was rolled back: the message says why.
pub async fn wait(client: &Client, id: &str, options: WaitOptions) -> Result<()> {
    watch(client, id, options, false).await
}

/// As `wait`, after a rollback that was asked for.
pub async fn wait_rolled_back(client: &Client, id: &str, options: WaitOptions) -> Result<()> {
    watch(client, id, options, true).await
}

async fn watch(client: &Client, id: &str, options: WaitOptions, asked: bool) -> Result<()> {
    if options.detach {
        return Ok(());
    }
    let board = (!options.quiet).then(|| RefCell::new(Board::new()));
    let report = Report::new(board.as_ref(), None);
    let stall = Stall::new(options.timeout, Instant::now());
    let mut watch = Watch::new(client, id, report, asked, &stall);
    let result = watch.run().await;
    let (warnings, (since, failed)) = (watch.warnings, watch.suspect);
    if let Some(board) = board {
        board.into_inner().finish();
    }
    show(&warnings);
    if result.is_err() {
        last_lines::print(client, id, since.unwrap_or(0), &failed).await;
    }
    result
}

/// A service that is waited for beside others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waited {
    pub id: String,
    pub name: String,
    /// Where it was rolled back, that was asked for, or was so before.
    pub asked: bool,
    /// It was left as it is: that it was rolled back once is no failure now.
    pub kept: bool,
    /// A container's version of a project file is meant to win, as when a move has brought it from Docker.
    pub keeps_conflicts: bool,
    /// The manager's time of the request; empty if it did not say.
    pub time: String,
}

/// Waits for several services at the same time.
///
/// # Errors
/// That of the last one that failed; those of the others are printed.
pub async fn wait_all(client: &Client, services: &[Waited], quiet: bool, timeout: TimeoutOption) -> Result<()> {
    let stall = &Stall::new(timeout, Instant::now());
    let board = (!quiet).then(|| RefCell::new(Board::new()));
    let watch = |position: usize| {
        let Waited { id, name, asked, kept, time, .. } = &services[position];
        let report = Report::new(board.as_ref(), Some(name));
        let unchanged_at = parse_time(time).filter(|_| *kept);
        (position, Watch { rollback: *asked, unchanged_at, ..Watch::new(client, id, report, *asked || *kept, stall) })
    };
    let mut watches: Vec<(usize, Watch<'_>)> = (0..services.len()).map(watch).collect();
    let (mut failures, mut warnings, mut suspects) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
    while !watches.is_empty() {
        let (mut ended, mut is_hopeless) = (BTreeSet::new(), false);
        // A service that is missing here makes its own requests, and so reports its own error.
        let poll_all = async {
            let mut polled = BTreeMap::new();
            for batch in watches.chunks(poll::BATCH_MAX) {
                let ids: Vec<&str> = batch.iter().map(|(_, watch)| watch.id).collect();
                polled.append(&mut poll::services(client, &ids).await.unwrap_or_default());
            }
            polled
        };
        let (nodes, mut polled) = tokio::join!(node::alive(client), poll_all);
        let dependencies = polled.values().flat_map(|polled| list(&polled.service, "/Spec/Swarm/DependsOn"));
        let awaited = dependencies.filter(|it| text(it, "/Condition") == "service_completed_successfully");
        let awaited: BTreeSet<String> = awaited.map(|it| text(it, "/Service").to_owned()).collect();
        watches.iter_mut().for_each(|(at, watch)| watch.is_awaited |= awaited.contains(&services[*at].name));
        let has_job = watches.iter().any(|(_, watch)| watch.is_awaited);
        for (position, watch) in &mut watches {
            watch.awaits_watched = has_job && !watch.is_awaited;
            let result = watch.step(polled.remove(watch.id).zip(nodes.as_ref().ok())).await;
            warnings.append(&mut watch.warnings);
            ended.extend((!matches!(result, Ok(false))).then_some(*position));
            let must_apply = !watch.asked && !services[*position].keeps_conflicts;
            if let Err(error) = result {
                suspects.push((services[*position].id.as_str(), watch.suspect.clone()));
                is_hopeless |= watch.is_permanent || watch.is_awaited;
                failures.insert(*position, CliError::usage(format!("{}: {error}", services[*position].name)));
            } else if ended.contains(position) && must_apply && !watch.unapplied.is_empty() {
                failures.insert(*position, unapplied::error(&services[*position].name, &watch.unapplied));
            }
        }
        watches.retain(|(position, _)| !ended.contains(position));
        // The others may depend on the one that will not run.
        if is_hopeless && !watches.is_empty() {
            warnings.insert(
                WarningCode::Incomplete.with("stopped waiting for the other services; the cluster goes on with them"),
            );
            break;
        }
        if !watches.is_empty() {
            tokio::time::sleep(LOOK_PERIOD).await;
        }
    }
    drop(watches);
    if let Some(board) = board {
        board.into_inner().finish();
    }
    show(&warnings);
    for (id, (since, failed)) in suspects.into_iter().take(EXPLAINED_MAX) {
        last_lines::print(client, id, since.unwrap_or(0), &failed).await;
    }
    tell(failures.into_values().collect())
}

struct Watch<'a> {
    client: &'a Client,
    id: &'a str,
    report: Report<'a>,
    /// Whether a rollback was asked for.
    asked: bool,
    /// Since when everything runs.
    since: Option<Instant>,
    /// Whether the service goes back to what it was.
    rollback: bool,
    /// Why it did, when nobody asked for it.
    failed: Option<String>,
    stall: &'a Stall,
    /// What was last reported of a canary analysis.
    analysis: String,
    /// The error of the task that failed last.
    last_error: String,
    last_error_at: Option<OffsetDateTime>,
    /// For [`last_lines::print`]: the service's version at the first poll, and the task that failed last.
    suspect: (Option<i64>, String),
    /// It has failed, and nothing that the cluster does will change that.
    is_permanent: bool,
    /// Of its tasks; printed when the wait is over.
    warnings: BTreeSet<Warning>,
    /// See [`unapplied::paths`].
    unapplied: BTreeSet<String>,
    /// It is a one-shot, or another service waits for it to complete, so it is not done while it runs.
    is_awaited: bool,
    /// A job that it may wait for is being watched beside it.
    awaits_watched: bool,
    /// Until the first poll: the manager's time at which a deploy left it unchanged.
    unchanged_at: Option<OffsetDateTime>,
}

/// How far a service is.
#[derive(Debug, Default, PartialEq, Eq)]
struct Progress {
    /// Tasks that run, of those wanted.
    running: usize,
    wanted: usize,
    /// A job that goes no further: why its last failure came about.
    failed: Option<String>,
    /// A line for each place: its name, its state, its error.
    places: BTreeMap<String, (String, String)>,
    /// Each slot's state and status message, to tell progress by.
    facts: Vec<String>,
    /// Those of `running` that have completed.
    completed: usize,
    /// When the status of a counted task last changed.
    changed: Option<OffsetDateTime>,
}

impl<'a> Watch<'a> {
    fn new(client: &'a Client, id: &'a str, report: Report<'a>, asked: bool, stall: &'a Stall) -> Self {
        Self {
            client,
            id,
            report,
            asked,
            since: None,
            rollback: asked,
            failed: None,
            stall,
            analysis: String::new(),
            last_error: String::new(),
            last_error_at: None,
            suspect: Default::default(),
            is_permanent: false,
            warnings: BTreeSet::new(),
            unapplied: BTreeSet::new(),
            is_awaited: false,
            awaits_watched: false,
            unchanged_at: None,
        }
    }

    async fn run(&mut self) -> Result<()> {
        while !self.step(None).await? {
            tokio::time::sleep(LOOK_PERIOD).await;
        }
        Ok(())
    }

    /// One poll; true when the wait is over. `known` is the service's state and the live nodes, if they were just read.
    async fn step(&mut self, known: Option<(Polled, &BTreeSet<String>)>) -> Result<bool> {
        if !self.has_converged(known).await? {
            return Ok(false);
        }
        match &self.failed {
            Some(message) if !self.asked => Err(CliError::hinted(
                format!("service rolled back: {message}"),
                match message.contains("canary analysis") {
                    true => "\"swarm route logs --errors\" and \"swarm service logs\" show the canaries' requests",
                    false => "\"swarm service ps --no-trunc\" shows why the new tasks failed",
                },
            )),
            Some(_) | None => Ok(true),
        }
    }

    async fn has_converged(&mut self, known: Option<(Polled, &BTreeSet<String>)>) -> Result<bool> {
        let (service, known) = match known {
            Some((Polled { service, tasks }, nodes)) => (service, Some((tasks, nodes))),
            None => (self.client.get(&format!("/services/{}", segment(self.id))).await?, None),
        };
        self.suspect.0.get_or_insert(int(&service, "/Version/Index"));
        self.is_awaited |= text(&service, ROLE) == "one-shot";
        if super::is_stopped(&service) {
            let hint = "it is stored, and takes effect after \"swarm compose start\"";
            return Err(CliError::hinted("the service is stopped, so the change is not running", hint));
        }
        if super::pause::is_paused(&service) {
            let progress = self.look(&service).await?;
            if progress.running < progress.wanted && !mode(&service).ends_with("job") {
                let hint = format!(
                    "it is stored, and takes effect after \"swarm service unpause {}\"",
                    text(&service, "/Spec/Name")
                );
                return Err(CliError::hinted("the service is paused, so the change is not running", hint));
            }
            self.report.without_tasks(text(&service, "/Spec/Name"), "paused; changes take effect when it is unpaused");
            return Ok(true);
        }
        if schedule::is_scheduled(&service) {
            let next = format!("next run: {}", schedule::next_run(&service, time::OffsetDateTime::now_utc()));
            self.report.without_tasks(text(&service, "/Spec/Name"), &format!("scheduled, {next}"));
            return Ok(true);
        }
        let monitor = self.monitor(&service);
        if let Err(paused) = self.note_update(&service) {
            // It names the task that failed, but not the cause.
            self.look(&service).await.ok();
            let is_said = paused.to_string().contains(&self.last_error);
            return Err(if is_said { paused } else { CliError::usage(format!("{paused}: {}", self.last_error)) });
        }
        let progress = match known {
            Some((tasks, nodes)) => self.count(&service, &tasks, nodes),
            None => self.look(&service).await?,
        };
        // Tasks that were up before the deploy need not be watched again.
        if let Some((now, changed)) = self.unchanged_at.take().zip(progress.changed)
            && progress.running >= progress.wanted
            && self.last_error_at.is_none_or(|failed| now - failed > FAILURE_MEMORY)
            && !mode(&service).ends_with("job")
        {
            self.since = Instant::now().checked_sub(Duration::try_from(now - changed).unwrap_or_default().min(monitor));
        }
        let verifying = self.since.map(|since| monitor.saturating_sub(since.elapsed()));
        let now = snapshot(&service, &progress, self.rollback, verifying);
        self.report.progress(&now);
        let failure = service["Failure"].as_str();
        self.is_permanent = failure.is_some() || progress.failed.is_some();
        if let Some(failure) = failure {
            let hint = format!("see \"swarm service ps --no-trunc {}\"", text(&service, "/Spec/Name"));
            let runs_on = progress.places.values().any(|(state, error)| state == "running" && !error.is_empty());
            let verdict = if runs_on { "is not ready" } else { "cannot run" };
            return Err(CliError::hinted(format!("the service {verdict}: {failure}"), hint));
        }
        if let Some(error) = &progress.failed {
            return Err(CliError::hinted(
                format!("the job failed, {} of {} completed: {error}", progress.running, progress.wanted),
                "\"swarm service logs\" shows its tasks' output; \"swarm service update --force\" runs it again",
            ));
        }
        match (progress.running >= progress.wanted, self.since) {
            (true, _)
                if !canary::waits_since(&service).is_empty()
                    && service.pointer("/Spec/Swarm/Canary/Analysis").is_some() =>
            {
                return self.await_verdict(&service).map(|()| false);
            }
            // The rest follows when someone says so: nothing is left to wait for.
            (true, _) if !canary::waits_since(&service).is_empty() => {
                let message = text(&service, "/UpdateStatus/Message");
                self.report.finish(&now, message, message);
                return Ok(true);
            }
            // A job that is done stays so.
            (true, None) if mode(&service).ends_with("job") => {
                self.report.finish(&now, "job complete", "job complete");
                return Ok(true);
            }
            (true, _) if progress.completed > 0 && progress.completed >= progress.wanted => {
                self.report.finish(&now, "complete", &format!("Service {} completed", self.id));
                return Ok(true);
            }
            (true, None) => self.since = Some(Instant::now()),
            (true, Some(since)) if since.elapsed() >= monitor => {
                self.report.finish(&now, "converged", &format!("Service {} converged", self.id));
                return Ok(true);
            }
            (true, Some(_)) | (false, None) => {}
            (false, Some(_)) => {
                self.report.event("verify: Detected task failure");
                self.since = None;
            }
        }
        self.check_progress(&service, progress)?;
        Ok(false)
    }

    /// Fails once `--timeout` has passed beyond the time of a step.
    fn await_verdict(&mut self, service: &Value) -> Result<()> {
        let (now, name) = (Instant::now(), text(service, "/Spec/Name"));
        let message = text(service, "/UpdateStatus/Message").split(" (up for").next().unwrap_or_default();
        if std::mem::replace(&mut self.analysis, message.to_owned()) != message {
            self.report.event(message);
        }
        let step = format!("{} {}", self.id, message.split(';').nth(1).unwrap_or_default());
        let interval = int(service, "/Spec/Swarm/Canary/Analysis/Interval").unsigned_abs();
        self.stall.observe([step], Duration::from_nanos(interval), now);
        let hint = format!(
            "the analysis goes on; end it with \"swarm service promote {name}\" or \"swarm service rollback {name}\""
        );
        self.stall.expired(now).map_or(Ok(()), |_| Err(CliError::hinted(format!("timed out: {message}"), hint)))
    }

    /// Fails with the reason once `--timeout` has passed without progress.
    fn check_progress(&self, service: &Value, progress: Progress) -> Result<()> {
        let (now, waiting) = (Instant::now(), text(service, "/Waiting"));
        let duration = |path: &str| Duration::from_nanos(int(service, path).unsigned_abs());
        let section = if self.rollback { "RollbackConfig" } else { "UpdateConfig" };
        let extra = match text(service, "/UpdateStatus/State") {
            "updating" | "rollback_started" => {
                duration(&format!("/Spec/{section}/Delay"))
                    + duration("/Spec/TaskTemplate/ContainerSpec/StopGracePeriod")
            }
            _ => Duration::ZERO,
        };
        self.stall.observe(progress.facts.iter().map(|fact| format!("{} {fact}", self.id)), extra, now);
        // A pull and a health check have time limits of their own. After a failure, a task may be in a crash loop.
        let is_any = |wanted: &str| progress.places.values().any(|(state, _)| state == wanted);
        let is_job = mode(service).ends_with("job") || self.is_awaited;
        let is_working = is_any("starting") || is_job && is_any("running");
        // The job that it waits for is watched too, and ends the wait if it stalls.
        let reasons = progress.places.values().map(|(_, error)| error.as_str()).chain([waiting]);
        let is_held = reasons.into_iter().any(|reason| reason.contains(" to complete: ") && !reason.contains("failed"));
        if is_held && self.awaits_watched {
            return Ok(());
        }
        if waiting.starts_with(PULLING) || is_working && self.last_error.is_empty() {
            self.stall.restart(now);
        }
        let is_busy = self.since.is_some() || is_working;
        let Some(limit) = self.stall.expired(now).filter(|_| !is_busy) else { return Ok(()) };
        // An unplaced task says what is in the way now; one that is about to be restarted only says when.
        let errors = |states: &'static [&str]| {
            let places = progress.places.values().filter(move |(state, _)| states.contains(&state.as_str()));
            places.map(|(_, error)| error.as_str())
        };
        let reasons = [waiting].into_iter().chain(errors(&["new", "pending", "running"]));
        let reason = reasons.chain([self.last_error.as_str()]).chain(errors(&STATES)).find(|reason| !reason.is_empty());
        let limit = go_duration(i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX));
        let (running, wanted, name) = (progress.running, progress.wanted, text(service, "/Spec/Name"));
        Err(CliError::hinted(
            format!(
                "no progress for {limit}, {running} of {wanted} tasks are running: {}",
                reason.unwrap_or("the others are still starting")
            ),
            format!(
                "the cluster keeps trying; see \"swarm service ps --no-trunc {name}\", or wait longer with --timeout"
            ),
        ))
    }

    fn monitor(&self, service: &Value) -> Duration {
        let section = if self.rollback { "RollbackConfig" } else { "UpdateConfig" };
        match int(service, &format!("/Spec/{section}/Monitor")) {
            ns if ns > 0 => Duration::from_nanos(ns.unsigned_abs()),
            _ => MONITOR_DEFAULT,
        }
    }

    /// What the service's own update says.
    ///
    /// # Errors
    /// When it paused: nothing more will happen.
    fn note_update(&mut self, service: &Value) -> Result<()> {
        let (message, was_rolling_back) = (text(service, "/UpdateStatus/Message"), self.rollback);
        match text(service, "/UpdateStatus/State") {
            "paused" => return Err(CliError::usage(format!("service update paused: {message}"))),
            "rollback_paused" => return Err(CliError::usage(format!("service rollback paused: {message}"))),
            "rollback_started" if !self.rollback => {
                self.report.event(&format!("service rollback: {message}"));
                (self.rollback, self.since) = (true, None);
                self.failed = Some(message.to_owned());
            }
            // Tasks are read after their service, so the old ones may have passed for the new before a rollback was seen.
            "rollback_completed" if self.since.is_none() || !self.rollback => {
                self.report.event(&format!("service rolled back: {message}"));
                self.rollback = true;
                self.failed = Some(message.to_owned());
            }
            _ => {}
        }
        if self.rollback && !was_rolling_back && !self.asked {
            password_notes(service).iter().for_each(|note| self.report.event(note));
        }
        Ok(())
    }

    async fn look(&mut self, service: &Value) -> Result<Progress> {
        let of_service = [("service", self.id), ("_up-to-date", "true")];
        // While canaries wait the others are as they are to be.
        let filters = if canary::waits_since(service).is_empty() { &of_service[..] } else { &of_service[..1] };
        let filters = filter::with(&[], filters)?;
        let all = self.client.list("/tasks", &[("filters", filters.as_deref())]).await?;
        let nodes = node::alive(self.client).await?;
        Ok(self.count(service, &all, &nodes))
    }

    fn count(&mut self, service: &Value, all: &[Value], nodes: &BTreeSet<String>) -> Progress {
        let has_failed = |task: &&Value| matches!(text(task, "/Status/State"), "failed" | "rejected");
        let newest = all.iter().filter(has_failed).max_by_key(|task| text(task, "/Status/Timestamp"));
        newest.into_iter().for_each(|task| text(task, "/ID").clone_into(&mut self.suspect.1));
        self.last_error = newest.map(|task| text(task, "/Status/Err").to_owned()).unwrap_or_default();
        let warnings = all.iter().flat_map(|task| Warnings::of(&task["Status"]).0);
        // Its data is not meant to last.
        let warnings = warnings.filter(|warning| !(self.is_awaited && warning.code == WarningCode::DataNotKept));
        self.last_error_at = newest.and_then(|task| parse_time(text(task, "/Status/Timestamp")));
        self.warnings
            .extend(warnings.map(|warning| warning.about(format_args!("service {}", text(service, "/Spec/Name")))));
        self.unapplied = unapplied::paths(service, all);
        let progress = progress(service, all, nodes);
        match self.is_awaited && stays_stopped(service) && !mode(service).ends_with("job") {
            true => Progress { running: progress.completed, ..progress },
            false => progress,
        }
    }
}

/// Whether a task of the service that exits with 0 has done its work.
fn stays_stopped(service: &Value) -> bool {
    matches!(text(service, "/Spec/TaskTemplate/RestartPolicy/Condition"), "none" | "on-failure")
        && text(service, ROLE) != "server"
}

/// Counts the newest task of each place: a slot, or a node for global services.
fn progress(service: &Value, all: &[Value], nodes: &BTreeSet<String>) -> Progress {
    let mode = mode(service);
    let global = mode.starts_with("global");
    let job = mode.ends_with("job");
    let mut newest: BTreeMap<(i64, String), &Value> = BTreeMap::new();
    // Places of a job that ended otherwise than by completing; those that go on are taken out again.
    let mut given_up: BTreeMap<(i64, String), &str> = BTreeMap::new();
    // A rollback runs the service again, and its task from before is up to date too.
    let is_rollback = text(service, "/UpdateStatus/State").starts_with("rollback");
    let created = |task: &Value| parse_time(text(task, "/CreatedAt"));
    let is_superseded = |task: &Value| {
        let is_later = |other: &Value| {
            tasks::slot(other) == tasks::slot(task)
                && (!global || other["NodeID"] == task["NodeID"])
                && created(other) > created(task)
        };
        let is_due = text(service, "/UpdateStatus/State") == "rollback_started"
            && created(task) < parse_time(text(service, "/UpdateStatus/StartedAt"));
        is_rollback && (is_due || all.iter().any(is_later))
    };
    let has_completed = |task: &Value| {
        !job && stays_stopped(service) && text(task, "/Status/State") == "complete" && !is_superseded(task)
    };
    for task in all {
        let desired = text(task, "/DesiredState");
        let wanted =
            !matches!(desired, "shutdown" | "remove" | "orphaned") || desired == "shutdown" && has_completed(task);
        let (slot, node) = (tasks::slot(task), text(task, "/NodeID"));
        let key = if global { (0, node.to_owned()) } else { (slot, String::new()) };
        if job && matches!(text(task, "/Status/State"), "failed" | "rejected") && !wanted {
            given_up.insert(key, text(task, "/Status/Err"));
            continue;
        }
        if !wanted || (global && node.is_empty()) {
            continue;
        }
        let better = newest.get(&key).is_none_or(|known| text(known, "/CreatedAt") <= text(task, "/CreatedAt"));
        if better {
            newest.insert(key, task);
        }
    }
    given_up.retain(|key, _| !newest.contains_key(key));
    let is_done = |task: &Value| {
        let (state, node) = (text(task, "/Status/State"), text(task, "/NodeID"));
        // One without a readiness probe says nothing of it.
        let unready = task.pointer("/Status/ContainerStatus/Ready").and_then(Value::as_bool) == Some(false);
        // It is being stopped, and its state stays "running" until it has ended.
        let unready = unready || text(task, "/Status/ContainerStatus/Health") == "unhealthy";
        if job { state == "complete" } else { state == "running" && !unready && nodes.contains(node) }
    };
    let wanted = match mode {
        "replicated" => replicas(service),
        "replicated-job" => int(service, "/Spec/Mode/ReplicatedJob/TotalCompletions"),
        _ => i64::try_from(newest.len() + given_up.len()).unwrap_or(i64::MAX),
    };
    let wanted = usize::try_from(wanted).unwrap_or(0);
    let mut progress = Progress { wanted, ..Progress::default() };
    for ((slot, node), task) in &newest {
        progress.running += usize::from(is_done(task) || has_completed(task));
        progress.completed += usize::from(has_completed(task));
        progress.changed = progress.changed.max(parse_time(text(task, "/Status/Timestamp")));
        let name = if global { node.clone() } else { format!("{slot}/{wanted}") };
        let error = match (text(task, "/Status/State"), text(task, "/Status/Message")) {
            // Otherwise the last line of a slow start would be a passing wait for the node.
            ("starting", message) if message != "starting" && !text(service, ROLE).is_empty() => message,
            _ => text(task, "/Status/Err"),
        }
        .to_owned();
        progress.facts.push(format!("{name} {} {}", text(task, "/Status/State"), text(task, "/Status/Message")));
        progress.places.insert(name, (text(task, "/Status/State").to_owned(), error));
    }
    if job && !given_up.is_empty() && progress.running + given_up.len() == progress.wanted {
        progress.failed = given_up.into_values().next_back().map(str::to_owned);
    }
    // A global service without tasks yet has not begun, unless no node takes one.
    if global && all.is_empty() && object(service, "/UpdateStatus").is_none() {
        progress.wanted = progress.wanted.max(usize::from(!nodes.is_empty()));
    }
    progress
}

/// `verifying`: what is left of the time for which the tasks must stay up.
fn snapshot<'a>(
    service: &'a Value,
    progress: &'a Progress,
    rollback: bool,
    verifying: Option<Duration>,
) -> Snapshot<'a> {
    let has_completed = progress.completed > 0 && progress.completed >= progress.wanted;
    let is_updating = text(service, "/UpdateStatus/State") == "updating" && !has_completed;
    let is_reached = |state: &&str| progress.places.values().any(|(reached, _)| reached == state);
    let is_passing = |state: &str| matches!(state, "assigned" | "ready") && !text(service, ROLE).is_empty();
    let errors = progress
        .places
        .iter()
        .filter(|(_, (state, _))| !is_passing(state))
        .map(|(slot, (_, error))| (slot.as_str(), error.as_str()));
    Snapshot {
        name: text(service, "/Spec/Name"),
        is_job: mode(service).ends_with("job"),
        is_rollback: rollback,
        done: progress.running,
        wanted: progress.wanted,
        slowest: STATES.into_iter().take_while(|state| *state != "running").find(is_reached),
        errors: errors.filter(|(_, error)| !error.is_empty()).collect(),
        waiting: Some(text(service, "/Waiting")).filter(|waiting| is_updating && !waiting.is_empty()),
        verifying: verifying.map(|left| left.as_secs() + u64::from(left.subsec_nanos() > 0)),
    }
}

/// A route always has the newest content of its password file, which is not part of the spec that was rolled back.
fn password_notes(service: &Value) -> BTreeSet<String> {
    let secrets = list(service, "/Spec/Swarm/Routes").iter().map(|route| text(route, "/BasicAuthSecret"));
    let note = |secret| {
        format!("the passwords in secret {secret} are not rolled back; if this release changed them, that change stays")
    };
    secrets.filter(|secret| !secret.is_empty()).map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task(slot: i64, node: &str, created: &str, state: &str) -> Value {
        json!({"Slot": slot, "NodeID": node, "CreatedAt": created, "DesiredState": "running", "Status": {"State": state}})
    }

    #[test]
    fn the_newest_task_of_a_slot_counts_and_only_on_a_node_that_is_up() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 3}}}});
        let tasks = [
            task(1, "a", "1", "running"),
            task(1, "a", "2", "preparing"),
            task(2, "a", "1", "running"),
            task(3, "gone", "1", "running"),
        ];
        let found = progress(&service, &tasks, &["a".to_owned()].into());
        assert_eq!((found.running, found.wanted), (1, 3));
        assert_eq!(found.places["1/3"].0, "preparing");
    }

    #[test]
    fn an_unhealthy_task_does_not_count_while_it_stops() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 1}}}});
        let mut task = task(1, "a", "1", "running");
        task["Status"]["ContainerStatus"] = json!({"Health": "unhealthy"});
        assert_eq!(progress(&service, &[task], &["a".to_owned()].into()).running, 0);
    }

    #[test]
    fn a_run_from_before_a_rollback_is_not_its_result() {
        let at = |second: u8| format!("2026-01-01T00:00:0{second}Z");
        let ended = |second, state| json!({"Slot": 1, "CreatedAt": at(second), "DesiredState": "shutdown", "Status": {"State": state}});
        let completed = |state: &str, tasks: &[Value]| {
            let spec = json!({"Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": {"RestartPolicy": {"Condition": "none"}}});
            let service = json!({"Spec": spec, "UpdateStatus": {"State": state, "StartedAt": at(2)}});
            progress(&service, tasks, &BTreeSet::new()).completed
        };
        assert_eq!(completed("rollback_started", &[ended(1, "complete")]), 0);
        assert_eq!(completed("rollback_completed", &[ended(1, "complete"), ended(3, "failed")]), 0);
        assert_eq!(completed("rollback_started", &[ended(1, "complete"), ended(3, "complete")]), 1);
    }

    #[test]
    fn a_job_is_done_when_its_slots_have_completed_and_has_failed_when_one_will_not() {
        let service = json!({"Spec": {"Mode": {"ReplicatedJob": {"TotalCompletions": 2, "MaxConcurrent": 2}}}});
        let task = |slot: i64, desired: &str, state: &str, error: &str| {
            json!({
                "ID": "x", "Name": format!("job.{slot}.x"), "JobIteration": {"Index": 0}, "CreatedAt": "1",
                "DesiredState": desired, "Status": {"State": state, "Err": error},
            })
        };
        let nodes = BTreeSet::new();
        let done = task(1, "complete", "complete", "");
        let found = progress(&service, &[done.clone(), task(2, "complete", "running", "")], &nodes);
        assert_eq!((found.running, found.wanted, found.failed), (1, 2, None));
        let failed = task(2, "shutdown", "failed", "task: non-zero exit (1)");
        let found = progress(&service, &[done.clone(), failed.clone(), task(2, "ready", "ready", "")], &nodes);
        assert_eq!(found.failed, None, "it is run again");
        let found = progress(&service, &[done, failed], &nodes);
        assert_eq!(found.failed.as_deref(), Some("task: non-zero exit (1)"));
    }

    #[test]
    fn a_task_that_runs_and_is_not_ready_is_waited_for() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 2}}}});
        let with = |slot, ready| {
            let mut task = task(slot, "a", "1", "running");
            task["Status"]["ContainerStatus"] = json!({ "Ready": ready });
            task
        };
        let nodes = ["a".to_owned()].into();
        assert_eq!(progress(&service, &[with(1, true), with(2, false)], &nodes).running, 1);
        assert_eq!(progress(&service, &[with(1, true), with(2, true)], &nodes).running, 2);
    }

    #[test]
    fn a_global_service_wants_a_task_on_each_node_that_got_one() {
        let service = json!({"Spec": {"Mode": {"Global": {}}}});
        let nodes: BTreeSet<String> = ["a".to_owned(), "b".to_owned()].into();
        let tasks = [task(0, "a", "1", "running"), task(0, "b", "1", "starting")];
        let found = progress(&service, &tasks, &nodes);
        assert_eq!((found.running, found.wanted), (1, 2));
        assert_eq!(progress(&service, &[], &nodes).wanted, 1);
    }

    #[test]
    fn a_rollback_that_starts_and_ends_between_two_polls_fails_the_wait() {
        let (client, stall) = (Client::unconnected(), Stall::new(TimeoutOption::default(), Instant::now()));
        let mut watch = Watch::new(&client, "web", Report::new(None, None), false, &stall);
        // The previous poll took the restored tasks for the new ones.
        watch.since = Some(Instant::now());
        watch.note_update(&json!({"UpdateStatus": {"State": "rollback_completed", "Message": "exit 1"}})).unwrap();
        assert_eq!(watch.failed.as_deref(), Some("exit 1"));
    }
}
