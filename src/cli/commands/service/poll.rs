//! Reads the state of many services that a command waits for, with two requests per hundred.

use super::canary;
use crate::client::{Client, filter};
use crate::error::Result;
use crate::json::text;
use serde_json::Value;
use std::collections::BTreeMap;

/// Services in one request. Their IDs are in the URL, which stays under 8 KiB.
pub const BATCH_MAX: usize = 100;

/// A service, and the tasks of its present spec.
pub struct Polled {
    pub service: Value,
    pub tasks: Vec<Value>,
}

/// By ID. A service is missing if it is gone, or if its canaries wait: then its older tasks count too.
pub async fn services(client: &Client, ids: &[&str]) -> Result<BTreeMap<String, Polled>> {
    let filters = filter::with(&[], &ids.iter().map(|id| ("id", *id)).collect::<Vec<_>>())?;
    let services = client.list("/services", &[("filters", filters.as_deref())]).await?;
    let services = services.into_iter().filter(|service| canary::waits_since(service).is_empty());
    let mut polled: BTreeMap<String, Polled> =
        services.map(|service| (text(&service, "/ID").to_owned(), Polled { service, tasks: Vec::new() })).collect();
    if polled.is_empty() {
        return Ok(polled);
    }
    let of_services = polled.keys().map(|id| ("service", id.as_str()));
    let filters = filter::with(&[], &of_services.chain([("_up-to-date", "true")]).collect::<Vec<_>>())?;
    for task in client.list("/tasks", &[("filters", filters.as_deref())]).await? {
        if let Some(owner) = polled.get_mut(text(&task, "/ServiceID")) {
            owner.tasks.push(task);
        }
    }
    Ok(polled)
}
