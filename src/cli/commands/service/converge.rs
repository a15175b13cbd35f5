//! Waits for services. The manager judges their progress; this renders its answers, and gives up after `--timeout`.

use super::options::WaitOptions;
use super::report::Report;
use super::stall::TimeoutOption;
use super::{last_lines, path};
use crate::client::{Client, decode};
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::warnings::{show, warn};
use crate::units::go_duration;
use api_types::progress::{ProgressQuery, ProgressResponse};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use swarm_model::progress::{Finding, Progress, ServiceProgress, Stall, State, TIMEOUT_DEFAULT, Verdict};
use swarm_model::warning::WarningCode;
use swarm_model::{Cause, Mono};

/// Between attempts while no manager answers.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Failed services of one command whose last log lines are printed.
const EXPLAINED_MAX: usize = 5;

/// How a command waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Waiting {
    pub quiet: bool,
    pub timeout: TimeoutOption,
    /// Return once everything runs, as Compose does, and leave the watch to the cluster.
    pub skips_watch: bool,
    /// Say so when everything runs and the watch begins.
    pub announces_live: bool,
    /// The deploy has sent no registry credentials.
    pub lacks_registry_auth: bool,
}

impl From<WaitOptions> for Waiting {
    fn from(options: WaitOptions) -> Self {
        Self { quiet: options.quiet, timeout: options.timeout, ..Self::default() }
    }
}

/// The last answer of a long poll.
pub struct Ending {
    pub response: ProgressResponse,
    /// The timeout, if that has ended the wait.
    pub expired: Option<Duration>,
}

/// Polls the progress of the object at `path` until its verdict is final or nothing has advanced for the timeout.
/// `render` gets each answer.
pub async fn follow(
    client: &Client,
    path: &str,
    mut query: ProgressQuery,
    waiting: Waiting,
    mut render: impl AsyncFnMut(&Progress),
) -> Result<Ending> {
    let path = format!("{path}/progress");
    let timeout = waiting.timeout.limit();
    let began = Instant::now();
    let mut stall = Stall::default();
    loop {
        let response = poll(client, &path, &query, timeout).await?;
        let progress = &response.progress;
        render(progress).await;
        let is_final = match progress.verdict {
            Verdict::Pending => false,
            Verdict::Live => waiting.skips_watch,
            Verdict::Done | Verdict::Failed => true,
        };
        let now = Mono::default() + began.elapsed();
        let has_expired = !is_final && stall.has_expired(progress.advance, timeout, now);
        if is_final || has_expired {
            return Ok(Ending { response, expired: has_expired.then_some(timeout) });
        }
        query.seen = response.tag;
        query.wait = (!timeout.is_zero()).then(|| stall.deadline(timeout).since(now).as_secs() + 1);
    }
}

/// One request. The cluster goes on through an election or a restart of the daemon, and so does the wait.
async fn poll(client: &Client, path: &str, query: &ProgressQuery, timeout: Duration) -> Result<ProgressResponse> {
    let parameters = query.parameters();
    let parameters: Vec<_> = parameters.iter().map(|(name, value)| (*name, value.as_deref())).collect();
    let deadline = Instant::now() + if timeout.is_zero() { TIMEOUT_DEFAULT } else { timeout };
    let mut has_warned = false;
    loop {
        match client.get_with(path, &parameters).await {
            Err(error) if error.is_transient() && Instant::now() < deadline => {
                if !std::mem::replace(&mut has_warned, true) {
                    eprintln!("Waiting for a manager: {}", escape::line(&error.to_string()));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return decode(result?),
        }
    }
}

/// Waits for a service unless told otherwise. `since` is its version before the command's change.
pub async fn wait(client: &Client, id: &str, since: u64, options: WaitOptions) -> Result<()> {
    if options.detach {
        return Ok(());
    }
    until_running(client, &path(id), ProgressQuery::since(since), options.into(), false).await
}

/// Waits for the services of a stack.
pub async fn wait_stack(client: &Client, stack: &str, query: ProgressQuery, waiting: Waiting) -> Result<()> {
    until_running(client, &crate::commands::stack::path(stack, ""), query, waiting, true).await
}

/// With `names`, each line and each error begins with the name of its service.
async fn until_running(client: &Client, path: &str, query: ProgressQuery, waiting: Waiting, names: bool) -> Result<()> {
    let mut report = Report::new(waiting.quiet, names);
    let mut logs: BTreeMap<String, Option<String>> = BTreeMap::new();
    let render = async |progress: &Progress| {
        report.show(progress);
        if let Some(release) =
            progress.release.as_ref().filter(|_| waiting.announces_live && progress.verdict == Verdict::Live)
        {
            report.announce(&format!("Revision {} is live, and is being watched for failures.", release.revision));
        }
        // At once, because a rollback may remove the task with its log.
        for found in progress.failures.iter().filter(|found| found.suspect.is_some()) {
            if logs.len() < EXPLAINED_MAX && !logs.contains_key(&found.service) {
                logs.insert(found.service.clone(), last_lines::fetch(client, found).await);
            }
        }
    };
    let ending = follow(client, path, query, waiting, render).await;
    report.finish();
    let Ending { response: ProgressResponse { progress, warnings, .. }, expired } = ending?;
    show(&warnings.0);

    let service = |found: &Finding| progress.services.iter().find(|service| service.name == found.service);
    let is_undone = progress.release.as_ref().is_some_and(|release| !release.summary.is_empty());
    let stalled = progress.waiting.as_ref().zip(expired);
    let mut errors = Vec::new();
    for (found, expired) in progress.failures.iter().map(|it| (it, None)).chain(stalled.map(|(it, at)| (it, Some(at))))
    {
        let lines = if expired.is_some() {
            last_lines::fetch(client, found).await
        } else {
            logs.remove(&found.service).flatten()
        };
        lines.into_iter().for_each(|lines| eprintln!("{lines}"));
        let (message, hint) = match expired.zip(service(found)) {
            Some((limit, service)) => timed_out(found, service, limit),
            None => (found.reason.text.clone(), hint(found, service(found), waiting, is_undone)),
        };
        let prefix = if names && !found.service.is_empty() { format!("{}: ", found.service) } else { String::new() };
        errors.push(CliError::hinted(prefix + &escape::line(&message), hint));
    }
    if errors.is_empty() && expired.is_some() {
        errors.push(CliError::hinted("timed out", "the cluster keeps trying; see \"swarm status\""));
    }
    if let Some(summary) =
        progress.release.as_ref().map(|release| &release.summary).filter(|summary| !summary.is_empty())
    {
        let lines: Vec<_> = summary.iter().map(|sentence| escape::line(sentence)).collect();
        let hint = errors.first().and_then(CliError::hint).unwrap_or_default();
        errors.push(CliError::hinted(lines.join("\n"), hint));
    }
    let has_failed = |name: &String| progress.failures.iter().any(|found| found.service == *name);
    let is_open = |service: &ServiceProgress| service.state.verdict() == Verdict::Pending && !has_failed(&service.name);
    if progress.verdict == Verdict::Failed && progress.services.iter().any(is_open) {
        warn(WarningCode::Incomplete, "stopped waiting for the other services; the cluster goes on with them");
    }
    tell(errors)
}

fn timed_out(found: &Finding, service: &ServiceProgress, limit: Duration) -> (String, String) {
    let ServiceProgress { name, done, wanted, .. } = service;
    if found.reason.cause == Cause::CanaryUndecided {
        let hint = format!(
            "the analysis goes on; end it with \"swarm service promote {name}\" or \"swarm service rollback {name}\""
        );
        return (format!("timed out: {}", found.reason), hint);
    }
    let limit = go_duration(i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX));
    (
        format!("no progress for {limit}, {done} of {wanted} tasks are running: {}", found.reason),
        format!("the cluster keeps trying; see \"swarm service ps --no-trunc {name}\", or wait longer with --timeout"),
    )
}

fn hint(found: &Finding, service: Option<&ServiceProgress>, waiting: Waiting, is_undone: bool) -> String {
    let name = &found.service;
    match found.reason.cause {
        Cause::Stopped => "it is stored, and takes effect after \"swarm compose start\"".to_owned(),
        Cause::Paused => format!("it is stored, and takes effect after \"swarm service unpause {name}\""),
        Cause::ImageRefused if waiting.lacks_registry_auth => {
            "nodes get your registry login only with --with-registry-auth".to_owned()
        }
        Cause::CanaryRejected => {
            "\"swarm route logs --errors\" and \"swarm service logs\" show the canaries' requests".to_owned()
        }
        Cause::Timeout => {
            format!(
                "see \"swarm service logs {name}\"; check that it listens on the port in your file, or deploy with a higher --timeout"
            )
        }
        Cause::JobFailed if !is_undone => {
            "\"swarm service logs\" shows its tasks' output; \"swarm service update --force\" runs it again".to_owned()
        }
        Cause::FileConflict => {
            "the rest of the deploy is applied; \"swarm status\" shows how to keep either version".to_owned()
        }
        Cause::NoProxy => {
            "the services are running, and their routes are served as soon as this is fixed; see \"swarm route ls\""
                .to_owned()
        }
        _ if is_undone => "fix the cause and deploy again".to_owned(),
        _ if service.is_some_and(|service| service.state == State::RolledBack) => {
            format!("\"swarm service ps --no-trunc {name}\" shows why the new tasks failed")
        }
        _ => format!("see \"swarm service ps --no-trunc {name}\""),
    }
}
