//! `GET /stacks/{name}/logs`: the logs of all services of a stack in one stream. Beyond the Engine API.
//!
//! A browser opens six connections to a host, so the dashboard cannot follow each service by itself.

use crate::backend::LogSelector;
use crate::server::error::ApiError;
use crate::server::logs;
use crate::server::request::{Call, Outcome};
use swarm_core::model::{LABEL_NAMESPACE, LogDriver};

/// Covers the services that the caller can see now, or those of them in `services`. A followed log ends when they are all
/// removed. Records are framed even if a service has a terminal.
pub async fn logs(call: Call, name: &str) -> Outcome {
    let options = logs::options(&call.query)?;
    let view = call.view().await?;
    let services: Vec<_> = view
        .services()
        .filter(|service| !service.removing && service.spec.labels.get(LABEL_NAMESPACE).is_some_and(|own| own == name))
        .collect();
    if services.is_empty() {
        return Err(ApiError::not_found(format!("stack {name} not found")));
    }
    let only = call.query.text("services");
    let chosen = services.iter().filter(|it| only.is_empty() || only.split(',').any(|name| name == it.spec.name));
    let readable =
        chosen.filter(|service| !service.spec.task.log_driver.as_ref().is_some_and(LogDriver::keeps_nothing));
    let services = readable.map(|service| service.spec.name.clone()).collect();
    let selector = LogSelector::Stack { name: name.to_owned(), services };
    let records = call.ports.cluster.logs(selector, options).await?;
    Ok(logs::respond(&call, records, false))
}
