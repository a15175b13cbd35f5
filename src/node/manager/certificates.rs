//! The executor of the certificate controller: publishes to the nodes, and runs jobs.

use super::leader::LeaderParts;
use crate::certificates::{RunTask, SystemTask, run_job};
use std::time::Duration;
use swarm_core::certificate::issuer::{Request, Response};
use swarm_core::certificate::{Fault, FaultKind};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the nodes have to confirm a challenge.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
/// Nodes named in an error.
const NAMED_MAX: usize = 3;

pub async fn execute(parts: LeaderParts, request: Request) -> Response {
    match request {
        Request::Publish(view) => Response::Published { sequence: parts.certificates.publish(&view) },
        Request::Run { job, sequence, now } => {
            let tasks = system_tasks(&parts);
            Response::Finished(run_job(&job, now, tasks.as_ref(), confirmation(&parts, sequence)).await)
        }
    }
}

/// A registry may have another image under the name of a cluster image, so that name is never pulled.
fn system_tasks(parts: &LeaderParts) -> Option<RunTask> {
    let (run, view) = (parts.controllers.system_tasks.borrow().clone()?, parts.writer.feed.view());
    Some(std::sync::Arc::new(move |task| {
        let is_uploaded = swarm_core::image::resolve(&view, &task.image).is_some_and(|(_, it)| !it.restricted);
        run(SystemTask { pull: !is_uploaded, ..task })
    }))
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
        sleep(POLL_INTERVAL).await;
    }
}
