//! The summary that `swarm deploy` prints, for the plan of a pasted file.

use crate::json::{Fields, write_service};
use crate::server::error::ApiError;
use api_types::dry_run::Report;
use api_types::services;
use api_types::summary::{self, Existing};
use swarm_core::WallTime;
use swarm_core::backup::default_target;
use swarm_core::control::data_origin;
use swarm_core::health::status::member_of;
use swarm_core::model::Service;
use swarm_core::store::View;
use swarm_core::warning::{Warning, WarningCode};

/// Adds the summary to the dry run of `stack`, and returns the warnings about the services that are not in it.
pub fn add(
    report: &mut Report,
    view: &View,
    stack: &compose::Stack,
    prunes: bool,
    now: WallTime,
) -> Result<Vec<Warning>, ApiError> {
    let own: Vec<&Service> =
        view.services().map(AsRef::as_ref).filter(|it| member_of(it) == Some(&stack.name)).collect();
    // The summary is also the client's, so it reads services as the API shows them.
    let shown =
        own.iter().map(|service| serde_json::from_value(write_service(service, view, now, Fields::new()).into()));
    let services: Vec<services::Service> = shown
        .collect::<Result<_, _>>()
        .map_err(|error| ApiError::unavailable(format!("cannot summarize the plan: {error}")))?;
    let data_from = data_origin(view, &stack.name).map(|origin| origin.stack);
    let existing = Existing {
        services: &services,
        volumes: &super::volumes_of(view, &stack.name),
        has_default_target: default_target(view).is_some(),
        data_from: data_from.as_deref(),
    };
    let orphans = if prunes { Vec::new() } else { existing.orphans(stack, &[]) };

    let tasks = || own.iter().flat_map(|service| view.tasks_of_service(service.id)).filter(|task| task.is_wanted());
    let running: Vec<(&str, String)> =
        tasks().filter_map(|task| Some((task.service_name.as_str(), view.node_name(task.node?)))).collect();
    let planned = report.tasks.iter().map(|step| (step.service.as_str(), step.to_hostname.as_str()));
    let placed: Vec<(&str, &str)> =
        running.iter().map(|(service, host)| (*service, host.as_str())).chain(planned).collect();
    let with_volumes = tasks().filter(|task| task.spec.container.mounts.iter().any(|mount| mount.is_image_volume()));
    let hosts = summary::hosts(stack, &placed, &with_volumes.map(|task| task.service_name.as_str()).collect());

    report.summary.extend(summary::sections(stack, existing, &orphans, false));
    report.summary.extend(hosts);
    Ok(orphans.into_iter().map(|orphan| WarningCode::LeftUnchanged.with(summary::orphan_notice(orphan))).collect())
}
