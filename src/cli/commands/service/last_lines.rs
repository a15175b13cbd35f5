//! After a wait has failed: the last lines of the task that is most likely to say why.

use crate::client::{Client, filter, segment};
use crate::commands::tasks::slot;
use crate::error::Result;
use crate::json::{flag, int, text};
use crate::output::escape;
use crate::output::logs::Reader;
use crate::units::short_id;
use serde_json::Value;
use std::time::Duration;

const LINES: &str = "10";
const LINE_CHARS_MAX: usize = 400;
/// The task's node may be the reason for the failure.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Prints them on standard error, if there are any. `since` is the service's version when the wait began, and
/// `failed` a task that was seen to have failed.
pub async fn print(client: &Client, service: &str, since: i64, failed: &str) {
    if let Ok(Ok(Some(text))) = tokio::time::timeout(TIMEOUT, fetch(client, service, since, failed)).await {
        eprintln!("{text}");
    }
}

async fn fetch(client: &Client, service: &str, since: i64, failed: &str) -> Result<Option<String>> {
    let filters = filter::with(&[], &[("service", service)])?;
    let tasks = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    let rank = |task: &Value| match text(task, "/Status/State") {
        "failed" if text(task, "/ID") == failed || int(task, "/Version/Index") >= since => Some(2),
        "starting" => Some(1),
        "running" if task.pointer("/Status/ContainerStatus/Ready") == Some(&Value::Bool(false)) => Some(1),
        _ => None,
    };
    let suspects = tasks.iter().filter_map(|task| Some(((rank(task)?, text(task, "/Status/Timestamp")), task)));
    let Some((_, task)) = suspects.max_by_key(|(order, _)| *order) else { return Ok(None) };
    let id = text(task, "/ID");
    let query = [("stdout", Some("1")), ("stderr", Some("1")), ("tail", Some(LINES))];
    let log = client.bytes(&format!("/tasks/{}/logs", segment(id)), &query).await?;
    let (mut reader, mut bytes) = (Reader::new(log, flag(task, "/Spec/ContainerSpec/TTY")), Vec::new());
    while let Some(record) = reader.next().await? {
        bytes.extend_from_slice(&record.bytes);
    }
    let quote = |line: &str| format!("\n  | {}", escape::line(&line.chars().take(LINE_CHARS_MAX).collect::<String>()));
    let lines: String = String::from_utf8_lossy(&bytes).lines().map(quote).collect();
    let name = text(task, "/Name").split('.').next().unwrap_or_default();
    Ok((!lines.is_empty()).then(|| format!("Last log lines of task {name}.{}.{}:{lines}", slot(task), short_id(id))))
}
