//! `swarm compose stop`, `start`, `restart`, `kill`, `pause` and `scale`.

use super::super::location::Location;
use super::services::{Running, Services, dependencies, key, name, nothing_runs, stop_order, with_dependencies};
use crate::commands::common::tell;
use crate::commands::service;
use crate::commands::stack::list::unconfirmed;
use crate::error::{CliError, Result};
use crate::json::{int, set};
use api_types::services::Service;
use clap::Args;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use swarm_model::model::ServiceRole;

/// At a time.
const REQUESTS_MAX: usize = 16;

#[derive(Debug, Args)]
pub struct Names {
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct KillArgs {
    /// Signal to send; after KILL, the services stay stopped
    #[arg(short, long, value_name = "SIGNAL", default_value = "KILL")]
    signal: String,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    #[arg(required = true, value_name = "SERVICE=REPLICAS")]
    scales: Vec<String>,
}

async fn post(services: &Services, service: &Service, action: &str, dry_run: Option<&str>) -> Result<()> {
    let path = format!("{}/{action}", service::path(&service.id));
    services.client.post(&path, &[("dryRun", dry_run)], None).await.map(drop)
}

/// Sends the requests together.
async fn post_all(services: &Services, chosen: &[&Service], action: &str, dry_run: Option<&str>) -> Result<()> {
    let posts = stream::iter(chosen).map(|service| post(services, service, action, dry_run));
    posts.buffered(REQUESTS_MAX).try_collect().await
}

/// The services that are meant, if each of them may be stopped. A refusal must not leave the project half stopped.
async fn stoppable<'a>(services: &'a Services, location: &Location, args: &Names) -> Result<Vec<&'a Service>> {
    super::super::source::check_checkout(&services.client, location).await?;
    let chosen = services.select_declared(&args.services, location)?;
    post_all(services, &chosen, "stop", Some("objects")).await?;
    Ok(chosen)
}

pub async fn stop(services: &Services, location: &Location, args: &Names) -> Result<()> {
    let chosen = stoppable(services, location, args).await?;
    let mut is_confirmed = true;
    for group in stop_order(chosen, |one, other| dependencies(one).contains(&name(other))) {
        group.iter().for_each(|service| eprintln!("Stopping {}", key(service)));
        post_all(services, &group, "stop", None).await?;
        is_confirmed &= services.wait_until_ended(&group).await?;
    }
    is_confirmed.then_some(()).ok_or_else(unconfirmed)
}

/// As under Compose, what is killed stays stopped whatever its restart policy.
pub async fn kill(services: &Services, location: &Location, args: &KillArgs) -> Result<()> {
    services.select_some(&[])?;
    let is_final = ["KILL", "SIGKILL", "9"].iter().any(|name| args.signal.eq_ignore_ascii_case(name));
    let chosen = if is_final {
        stoppable(services, location, &args.names).await?
    } else {
        super::super::source::check_checkout(&services.client, location).await?;
        services.select_declared(&args.names.services, location)?
    };
    let running = services.running(&chosen).await?;
    if is_final {
        post_all(services, &chosen, "stop", None).await?;
    } else if running.is_empty() {
        return Err(nothing_runs());
    }
    let signal = async |container: &Running| {
        eprintln!("Sending {} to {}", args.signal, container.name);
        let path = format!("/containers/{}/kill", container.id);
        match services.client.post(&path, &[("signal", Some(&args.signal))], None).await {
            // It has ended meanwhile.
            Ok(_) | Err(CliError::Daemon { status: 404 | 409, .. }) => None,
            Err(error) => Some(error),
        }
    };
    let results: Vec<_> = stream::iter(running.iter().map(signal)).buffered(REQUESTS_MAX).collect().await;
    tell(results.into_iter().flatten().collect())?;
    if is_final && !services.wait_until_ended(&chosen).await? {
        return Err(unconfirmed());
    }
    Ok(())
}

/// Only what runs is paused. A pause of a migration that has completed would hold up the next release.
pub async fn pause(services: &Services, location: &Location, args: &Names, is_paused: bool) -> Result<()> {
    super::super::source::check_checkout(&services.client, location).await?;
    let mut chosen = services.select_some(&args.services)?;
    if is_paused {
        let running = services.running(&chosen).await?;
        chosen.retain(|service| running.iter().any(|container| container.task["ServiceID"] == service.id));
        if chosen.is_empty() {
            return Err(nothing_runs());
        }
    } else {
        chosen.retain(|service| service.is_paused());
    }
    let names = chosen.into_iter().map(|service| name(service).to_owned()).collect();
    service::pause::run(&services.client, service::pause::PauseArgs::of(names), is_paused).await
}

/// Changes only the numbers of replicas, whatever else the files have changed.
pub async fn scale(services: &Services, location: &Location, args: &ScaleArgs) -> Result<()> {
    super::super::source::check_checkout(&services.client, location).await?;
    let full = |setting: &String| {
        let invalid = || CliError::flag(format!("invalid scale {setting:?}: write SERVICE=REPLICAS"));
        let (key, count) = setting.split_once('=').ok_or_else(invalid)?;
        Ok(format!("{}={count}", name(services.get(key)?)))
    };
    let scales = args.scales.iter().map(full).collect::<Result<_>>()?;
    service::update::scale(&services.client, service::update::ScaleArgs::of(scales)).await
}

pub async fn start(services: &Services, args: &Names) -> Result<()> {
    services.client.require_progress()?;
    let named = services.select_some(&args.services)?;
    let of = |wanted: &str| services.all.iter().filter(|it| name(it) == wanted).flat_map(dependencies).collect();
    let names = with_dependencies(named.iter().map(|it| name(it)).collect(), of);
    let needed = Vec::from_iter(services.all.iter().filter(|it| names.contains(name(it))));
    check_dependencies_exist(services, &needed).await?;
    for service in named {
        if services.has_exited(service).await? && is_meant(services, service, args).await? {
            replace_tasks(services, service).await?;
        }
    }
    resume(services, &needed).await
}

/// A stopped service would wait for ever for a dependency that `rm` or `down` has removed.
async fn check_dependencies_exist(services: &Services, chosen: &[&Service]) -> Result<()> {
    for service in chosen.iter().filter(|service| service.is_stopped()) {
        let required = service.spec.swarm.depends_on.iter().filter(|dependency| !dependency.optional);
        let names = required.map(|dependency| dependency.service.as_str());
        for wanted in names.filter(|wanted| services.all.iter().all(|other| name(other) != *wanted)) {
            // It may belong to another stack.
            match services.client.get(&service::path(wanted)).await {
                Err(error) if error.is_not_found() => {
                    let message = format!("{} depends on {wanted}, which is not deployed", key(service));
                    return Err(CliError::hinted(message, "run \"swarm compose up -d\""));
                }
                found => found.map(drop)?,
            }
        }
    }
    Ok(())
}

/// Starts those that are stopped, and waits for those that do not serve yet.
pub async fn resume(services: &Services, chosen: &[&Service]) -> Result<()> {
    let stopped = Vec::from_iter(chosen.iter().copied().filter(|service| service.is_stopped()));
    stopped.iter().for_each(|service| eprintln!("Starting {}", key(service)));
    post_all(services, &stopped, "start", None).await?;
    let is_serving = |it: &Service| {
        !it.is_stopped() && it.service_status.running_tasks > 0 && it.role() != Some(ServiceRole::OneShot)
    };
    services.wait_until_up(&Vec::from_iter(chosen.iter().copied().filter(|it| !is_serving(it)))).await
}

pub async fn restart(services: &Services, args: &Names) -> Result<()> {
    services.client.require_progress()?;
    let mut waited = Vec::new();
    let chosen = services.select(&args.services)?;
    check_dependencies_exist(services, &chosen).await?;
    let groups = stop_order(chosen, |one, other| dependencies(one).contains(&name(other)));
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
