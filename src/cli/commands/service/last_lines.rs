//! After a wait has failed: the last lines of the task that is most likely to say why.

use crate::client::{Client, segment};
use crate::error::Result;
use crate::output::escape;
use crate::output::logs::Reader;
use crate::units::short_id;
use std::time::Duration;
use swarm_model::progress::{Finding, Suspect};

const LINES: &str = "10";
const LINE_CHARS_MAX: usize = 400;
/// The task's node may be the reason for the failure.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The lines under a heading, if there are any.
pub async fn fetch(client: &Client, found: &Finding) -> Option<String> {
    let task = found.suspect.as_ref()?;
    let lines =
        tokio::time::timeout(TIMEOUT, quoted(client, task)).await.ok()?.ok().filter(|lines| !lines.is_empty())?;
    Some(format!("Last log lines of task {}.{}.{}:{lines}", found.service, task.slot, short_id(&task.id)))
}

async fn quoted(client: &Client, task: &Suspect) -> Result<String> {
    let query = [("stdout", Some("1")), ("stderr", Some("1")), ("tail", Some(LINES))];
    let log = client.bytes(&format!("/tasks/{}/logs", segment(&task.id)), &query).await?;
    let (mut reader, mut bytes) = (Reader::new(log, task.tty), Vec::new());
    while let Some(record) = reader.next().await? {
        bytes.extend_from_slice(&record.bytes);
    }
    let quote = |line: &str| format!("\n  | {}", escape::line(&line.chars().take(LINE_CHARS_MAX).collect::<String>()));
    Ok(String::from_utf8_lossy(&bytes).lines().map(quote).collect())
}
