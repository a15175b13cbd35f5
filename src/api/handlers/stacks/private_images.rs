//! `POST /stacks/{name}/fetch-images`: returns once nodes have the stack's private images.
//!
//! The leader fetches them anyway. But a pipeline's login ends with its job, so the job must be able to wait for that.

use crate::executors::images::keep;
use crate::peer::client::to_json;
use crate::server::request::{Call, Outcome, ok};
use api_types::images::Fetched;
use api_types::warnings::Warnings;
use futures_util::{StreamExt as _, stream};
use std::collections::BTreeMap;
use swarm_core::image::fetcher::Fetch;
use swarm_core::image::kept::{self, Missing};
use swarm_core::model::stack_of;
use swarm_core::warning::WarningCode;

const CONCURRENT_FETCHES: usize = 4;

fn no_copy(image: &str, reason: &str) -> String {
    format!("the cluster has no copy of {image}, so it may not start once the login has expired: {reason}")
}

pub async fn fetch(call: Call, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let ports = &call.unscoped;
    let view = ports.cluster.read().await?;
    let missing = kept::missing(&view, ports.cluster.now());
    let own: BTreeMap<_, _> =
        missing.into_iter().filter(|it| it.image.stack == name).map(|it| (it.key(), it)).collect();
    let failures = stream::iter(own.into_values()).map(|Missing { image, nodes, .. }| async move {
        let tag = image.name.split('@').next()?.to_owned();
        let error = keep(ports.clone(), Fetch { node: *nodes.first()?, image }).await.err()?;
        Some(no_copy(&tag, &error.message))
    });
    let failures: Vec<Option<String>> = failures.buffered(CONCURRENT_FETCHES).collect().await;
    let services = view.services().filter(|it| !it.removing && stack_of(&it.spec.labels) == Some(name));
    let others = services
        .flat_map(|service| kept::unkeepable(&view, service))
        .map(|image| no_copy(image, "it has no digest, or is for an init container"));
    let warnings = Warnings::all(WarningCode::ImageAvailability, failures.into_iter().flatten().chain(others));
    ok(to_json(&Fetched { warnings })?)
}
