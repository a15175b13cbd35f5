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
    mut render: impl FnMut(&Progress),
) -> Result<Ending> {
    let path = format!("{path}/progress");
    let timeout = waiting.timeout.limit();
    let began = Instant::now();
    let mut stall = Stall::default();
    loop {
        let response = poll(client, &path, &query, timeout).await?;
        let progress = &response.progress;
        render(progress);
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
    let ending = follow(client, path, query, waiting, |progress| report.show(progress)).await;
    report.finish();
    let Ending { response: ProgressResponse { progress, warnings, .. }, expired } = ending?;
    show(&warnings.0);

    let service = |found: &Finding| progress.services.iter().find(|service| service.name == found.service);
    let stalled = progress.waiting.as_ref().zip(expired);
    let mut errors = Vec::new();
    for (found, expired) in progress.failures.iter().map(|it| (it, None)).chain(stalled.map(|(it, at)| (it, Some(at))))
    {
        if errors.len() < EXPLAINED_MAX {
            last_lines::print(client, found).await;
        }
        let (message, hint) = match expired.zip(service(found)) {
            Some((limit, service)) => timed_out(found, service, limit),
            None => (found.reason.text.clone(), hint(found, service(found), waiting)),
        };
        let prefix = if names && !found.service.is_empty() { format!("{}: ", found.service) } else { String::new() };
        errors.push(CliError::hinted(prefix + &escape::line(&message), hint));
    }
    if errors.is_empty() && expired.is_some() {
        errors.push(CliError::hinted("timed out", "the cluster keeps trying; see \"swarm status\""));
    }
    let is_open = |service: &ServiceProgress| service.state.verdict() == Verdict::Pending;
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

fn hint(found: &Finding, service: Option<&ServiceProgress>, waiting: Waiting) -> String {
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
        Cause::JobFailed => {
            "\"swarm service logs\" shows its tasks' output; \"swarm service update --force\" runs it again".to_owned()
        }
        Cause::FileConflict => {
            "the rest of the deploy is applied; \"swarm status\" shows how to keep either version".to_owned()
        }
        Cause::NoProxy => {
            "the services are running, and their routes are served as soon as this is fixed; see \"swarm route ls\""
                .to_owned()
        }
        _ if service.is_some_and(|service| service.state == State::RolledBack) => {
            format!("\"swarm service ps --no-trunc {name}\" shows why the new tasks failed")
        }
        _ => format!("see \"swarm service ps --no-trunc {name}\""),
    }
}
