//! The leader's certificate loop: runs the jobs that are due, commits their outcomes, and publishes to the nodes.

use super::leader::LeaderParts;
use crate::certificates::run_job;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::certificate::{Fault, FaultKind, Job, Outcome, plan, record};
use swarm_core::store::Txn;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// After each pass, which is O(host names), so that changes are handled in batches.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest sleep. Due times are by the wall clock, which may jump.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// After a write that failed.
const WRITE_RETRY: Duration = Duration::from_secs(1);
/// How long the nodes have to confirm a challenge.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
/// Nodes named in an error.
const NAMED_MAX: usize = 3;

/// Runs until the term ends.
pub async fn run(term: u64, parts: LeaderParts) {
    let mut views = parts.writer.feed.views.clone();
    let mut running = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        // Certificates are dated by the CA's clock, so the host's is used and not the leaders' time.
        let (view, now) = (parts.writer.feed.view(), parts.clock.host().wall());
        let sequence = parts.certificates.publish(&view);
        let plan = plan(&view, &running, now);
        if !plan.txn.changes.is_empty() {
            commit(term, &parts, plan.txn).await;
            continue;
        }
        for job in plan.jobs {
            running.insert(job.subject(), job.clone());
            let parts = parts.clone();
            tasks.spawn(async move { (run_job(&job, now, confirmation(&parts, sequence)).await, job) });
        }
        let wake = Instant::now() + plan.wake_at.map_or(SLEEP_MAX, |at| at.since(now).min(SLEEP_MAX));
        sleep(PAUSE).await;
        let mut finished = tokio::select! {
            changed = async { views.wait_for(|new| !new.has_same_certificate_inputs(&view)).await.is_ok() } => {
                if !changed { return }
                None
            }
            Some(finished) = tasks.join_next() => Some(finished),
            () = sleep_until(wake) => None,
        };
        while let Some(result) = finished.take().or_else(|| tasks.try_join_next()) {
            let (outcome, job) = result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            log(&job, &outcome);
            // An outcome may have cost a part of the rate limit, so it is never dropped while this manager leads.
            loop {
                let txn = record(&parts.writer.feed.view(), &job, outcome.clone(), parts.clock.host().wall());
                if txn.changes.is_empty() || commit(term, &parts, txn).await {
                    break;
                }
            }
            running.remove(&job.subject());
        }
    }
}

async fn commit(term: u64, parts: &LeaderParts, txn: Txn) -> bool {
    let written = parts.writer.propose(&Txn { term: Some(term), wall: parts.clock.wall(), ..txn }).await;
    if let Err(error) = &written {
        tracing::debug!(%error, term, "failed to commit the state of a route's certificate");
        sleep(WRITE_RETRY).await;
    }
    written.is_ok()
}

fn log(job: &Job, outcome: &Outcome) {
    let (host, source) = (job.host.as_str(), job.source.name());
    match outcome {
        Outcome::Ordered(_) => tracing::info!(host, "ordered a certificate"),
        Outcome::Issued(_) => tracing::info!(host, source, "obtained a certificate"),
        Outcome::Failed(fault) => tracing::warn!(host, source, error = fault.message, "cannot obtain a certificate"),
        Outcome::Ca(_) | Outcome::Account(_) | Outcome::Advice { .. } => {}
    }
}

/// Waits until the nodes that are not down serve the set `sequence`. A few that do not are only remarked on, as the
/// name may not point at them. If none does, validation would fail and count against the CA's rate limit.
async fn confirmation(parts: &LeaderParts, sequence: u64) -> Result<String, Fault> {
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    loop {
        let view = parts.writer.feed.view();
        let (confirmed, missing) = parts.certificates.confirmed(&view, sequence);
        if !confirmed.is_empty() && missing.is_empty() {
            return Ok(String::new());
        }
        if Instant::now() >= deadline {
            if confirmed.is_empty() {
                let message = "no node can answer the CA's challenge on port 80; see \"swarm status\" for the reason";
                return Err(Fault::new(FaultKind::Outage, message));
            }
            let names: Vec<_> = missing.iter().take(NAMED_MAX).map(|node| view.node_name(*node)).collect();
            let more = if missing.len() > NAMED_MAX { " and others" } else { "" };
            return Ok(format!(" (the challenge was not served by {}{more})", names.join(", ")));
        }
        sleep(PAUSE).await;
    }
}
