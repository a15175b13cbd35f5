//! `swarm compose stop`, `start` and `restart`.

use super::super::location::Location;
use super::services::{Services, dependencies, key, name, stop_order, with_dependencies};
use crate::commands::service;
use crate::commands::stack::list::unconfirmed;
use crate::error::{CliError, Result};
use crate::json::{int, set};
use api_types::services::Service;
use clap::Args;
use swarm_model::model::ServiceRole;

#[derive(Debug, Args)]
pub struct Names {
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

async fn post(services: &Services, service: &Service, action: &str, dry_run: Option<&str>) -> Result<()> {
    let path = format!("{}/{action}", service::path(&service.id));
    services.client.post(&path, &[("dryRun", dry_run)], None).await.map(drop)
}

pub async fn stop(services: &Services, location: &Location, args: &Names) -> Result<()> {
    super::super::source::check_checkout(&services.client, location).await?;
    let chosen = services.select_declared(&args.services, location)?;
    // A refusal must not leave the project half stopped.
    for service in &chosen {
        post(services, service, "stop", Some("objects")).await?;
    }
    let mut is_confirmed = true;
    for group in stop_order(chosen, |one, other| dependencies(one).contains(&name(other))) {
        for service in &group {
            eprintln!("Stopping {}", key(service));
            post(services, service, "stop", None).await?;
        }
        is_confirmed &= services.wait_until_ended(&group).await?;
    }
    is_confirmed.then_some(()).ok_or_else(unconfirmed)
}

pub async fn start(services: &Services, args: &Names) -> Result<()> {
    services.client.require_progress()?;
    let named = services.select(&args.services)?;
    if named.is_empty() {
        return Err(CliError::hinted(
            format!("project {} has no service to start", services.project),
            "run \"swarm compose up -d\"",
        ));
    }
    let of = |wanted: &str| services.all.iter().filter(|it| name(it) == wanted).flat_map(dependencies).collect();
    let names = with_dependencies(named.iter().map(|it| name(it)).collect(), of);
    for service in named.into_iter().filter(|it| !it.is_stopped() && !it.is_scheduled()) {
        let tasks = services.tasks(&[service]).await?;
        let has_exited = !tasks.is_empty() && tasks.iter().all(service::one_off::has_ended);
        if has_exited && is_meant(services, service, args).await? {
            replace_tasks(services, service).await?;
        }
    }
    resume(services, &Vec::from_iter(services.all.iter().filter(|it| names.contains(name(it))))).await
}

/// Starts those that are stopped, and waits for those that do not serve yet.
pub async fn resume(services: &Services, chosen: &[&Service]) -> Result<()> {
    for service in chosen.iter().filter(|service| service.is_stopped()) {
        eprintln!("Starting {}", key(service));
        post(services, service, "start", None).await?;
    }
    let is_serving = |it: &Service| {
        !it.is_stopped() && it.service_status.running_tasks > 0 && it.role() != Some(ServiceRole::OneShot)
    };
    services.wait_until_up(&Vec::from_iter(chosen.iter().copied().filter(|it| !is_serving(it)))).await
}

pub async fn restart(services: &Services, args: &Names) -> Result<()> {
    services.client.require_progress()?;
    let mut waited = Vec::new();
    let groups = stop_order(services.select(&args.services)?, |one, other| dependencies(one).contains(&name(other)));
    for service in groups.into_iter().rev().flatten() {
        if service.is_stopped() {
            post(services, service, "start", None).await?;
        } else if is_meant(services, service, args).await? {
            replace_tasks(services, service).await?;
        } else {
            continue;
        }
        waited.push(service);
    }
    services.wait_until_up(&waited).await
}

/// What has completed runs again only by name. After a rollback, it may be a migration that is older than the schema.
async fn is_meant(services: &Services, service: &Service, args: &Names) -> Result<bool> {
    Ok(!args.services.is_empty()
        || service.role() == Some(ServiceRole::Server)
        || !services.has_completed(service).await?)
}

/// As `swarm service update --force`.
async fn replace_tasks(services: &Services, service: &Service) -> Result<()> {
    const COUNTER: &str = "/Spec/TaskTemplate/ForceUpdate";
    eprintln!("Restarting {}", key(service));
    let path = service::path(&service.id);
    let mut service = services.client.get(&path).await?;
    let (version, count) = (int(&service, "/Version/Index").to_string(), int(&service, COUNTER));
    set(&mut service, COUNTER, count + 1);
    services
        .client
        .post(&format!("{path}/update"), &[("version", Some(&version))], Some(&service["Spec"]))
        .await
        .map(drop)
}
