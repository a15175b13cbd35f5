//! `/services`.

use crate::backend::{LogSelector, SubmitError};
use crate::handlers::gate;
use crate::handlers::{dry_run, image_policy, images, registry, service_history};
use crate::json::row::mode_name;
use crate::json::{Fields, Object, ServiceReading, keep_extension, read_service_spec, write_service};
use crate::server::compat::{Answer, Request};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, created, empty, no_content, ok};
use crate::server::{list, logs, lookup, version};
use api_types::warnings::texts;
use axum::http::StatusCode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use swarm_core::backup::restore;
use swarm_core::dispatch::conditions::has_dead_ports;
use swarm_core::hazard::Evidence;
use swarm_core::model::{Service, ServiceMode, TaskState};
use swarm_core::store::{Conflict, ObjectRef, Precondition, Txn, View};
use swarm_core::unit::owner_of;
use swarm_core::volume::lost_host;
use swarm_core::warning::WarningCode;
use swarm_core::{Sensitive, ServiceId, WallTime, control};

const FILTERS: [&str; 5] = ["id", "label", "mode", "name", "runtime"];

/// Tries of a write that does not depend on what the user saw, when others write the same object at
/// the same time; beyond it something writes without pause.
pub const WRITE_TRIES: usize = 8;

/// Swap came to services with this version; an older client does not take away what it does not know.
const SWAP: u16 = 52;

/// Decides on a fresh snapshot and commits; when someone else wrote the object in between, decides again.
pub async fn decide_and_submit(
    call: &Call,
    decide: impl Fn(&View, WallTime) -> Result<Txn, ApiError>,
) -> Result<(), ApiError> {
    let mut last = None;
    for _ in 0..WRITE_TRIES {
        let view = call.view().await?;
        let txn = decide(&view, call.ports.cluster.now())?;
        if txn.changes.is_empty() {
            return Ok(());
        }
        match call.try_submit(txn).await {
            Ok(()) => return Ok(()),
            Err(error @ SubmitError::Conflict(Conflict::OutOfSequence { .. })) => last = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    Err(last.map_or_else(|| ApiError::unavailable("no attempt was made"), ApiError::from))
}

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    filters.words("mode", &["replicated", "global", "replicated-job", "global-job"])?;
    let view = call.view().await?;
    // Older clients do not know the parameter.
    let status = call.version.has(41) && call.query.strict_flag("status")?;
    let now = call.ports.cluster.now();
    // Clients that wait for services ask for many of them by their full IDs.
    let ids: Option<BTreeSet<ServiceId>> = filters.values("id").iter().map(|id| id.parse().ok()).collect();
    let ids = ids.filter(|ids| !ids.is_empty());
    let services = view.services().filter(|service| {
        let has_prefix = || filters.any("id", |id| service.id.to_string().starts_with(id));
        ids.as_ref().map_or_else(has_prefix, |ids| ids.contains(&service.id))
            && !service.removing
            && filters.any("name", |name| service.spec.name.starts_with(name))
            && filters.any("mode", |mode| mode_name(&service.spec.mode) == mode)
            && filters.any("runtime", |runtime| runtime == "container")
            && filters.labels("label", &service.spec.labels)
    });
    let (services, version) = (services.cloned().collect::<Vec<_>>(), call.version);
    list::answer(services, move |services, piece| {
        for service in services {
            let counts = status.then(|| service_status(service, &view));
            let write = |fields| write_service(service, &view, now, fields).opt("ServiceStatus", counts);
            piece.push(version, Answer::Service, write);
        }
    })
}

pub async fn cancel(call: Call, name: &str) -> Outcome {
    let decide = |view: &View, now| Ok::<_, ApiError>(control::cancel_run(view, lookup::service(view, name)?, now)?);
    if dry_run::is_wanted(&call) {
        let view = call.view().await?;
        return dry_run::answer(&call, &view, &decide(&view, call.ports.cluster.now())?).await;
    }
    decide_and_submit(&call, decide).await?;
    empty(StatusCode::OK)
}

/// API `ServiceStatus`: how many tasks run, should run, and have completed.
fn service_status(service: &Service, view: &View) -> Fields {
    let (mut running, mut wanted) = (0u64, 0u64);
    let mut completed = BTreeSet::new();
    let iteration = service.job.map(|job| job.iteration);
    for task in view.tasks_of_service(service.id) {
        let state = task.status.state;
        if iteration.is_some() && task.job_iteration != iteration {
            continue;
        }
        let is_lost = task.node.is_some_and(|id| view.is_node_down(id)) || has_dead_ports(view, task);
        running += u64::from(task.desired == TaskState::Running && state == TaskState::Running && !is_lost);
        wanted += u64::from(task.is_wanted() && !(iteration.is_some() && state == TaskState::Complete));
        if state == TaskState::Complete {
            // One that was thought lost with its node may have completed beside the one that took over: one run.
            completed.insert((task.slot, task.node.filter(|_| task.slot == 0)));
        }
    }
    let wanted = match &service.spec.mode {
        ServiceMode::Replicated { .. } => view.wanted_replicas(service).unwrap_or(wanted),
        ServiceMode::ReplicatedJob { max_concurrent, .. } => *max_concurrent,
        ServiceMode::Global | ServiceMode::GlobalJob => wanted,
    };
    let completed = if service.job.is_some() { completed.len() } else { 0 };
    let counts = Fields::new().set("RunningTasks", running).set("DesiredTasks", wanted);
    counts.set("CompletedTasks", completed)
}

/// Makes a service that names nothing else of the swarm, which most do not. What is read on an empty state is the same
/// on any, so it needs no look at the newest one before: the store checks it when it is applied, as everything.
/// `None`: it is to be read and decided on the newest state, which also finds the words for a refusal.
async fn create_at_once(call: &Call, body: Object, auth: Option<Sensitive<String>>) -> Option<Outcome> {
    let known = call.ports.cluster.known()?;
    let mut reading = read_service_spec(body, &View::default()).ok()?;
    // The name of a cluster image may have just moved.
    let may_be_pinned = known.images().next().is_some() && !reading.spec.task.container.image.contains('@');
    if reading.spec.name.is_empty() || may_be_pinned || dry_run::is_wanted(call) || image_policy::is_active(&known) {
        return None;
    }
    reading.spec.task.container.pull_auth = auth;
    let id = ServiceId(call.ports.cluster.random());
    // What this manager knows may be old. That it fits there only saves a refusal its way through the log.
    let mut txn = control::create_service(&known, reading.spec, id, call.ports.cluster.now()).ok()?;
    gate::pass(call, &known, std::slice::from_ref(&txn), Evidence::default()).await.ok()?;
    reading.warnings.extend(dry_run::data_warnings(call, &known, std::slice::from_ref(&txn)));
    // The cluster may have an image policy by now.
    txn.preconditions.push(Precondition::Version(ObjectRef::Cluster, known.cluster()?.meta.version));
    match call.try_submit(txn).await {
        Ok(()) => Some(created(Fields::new().set("ID", id.to_string()).filled("Warnings", texts(&reading.warnings)))),
        Err(SubmitError::Conflict(_)) => None,
        Err(error @ SubmitError::Unavailable(_)) => Some(Err(error.into())),
    }
}

pub async fn create(mut call: Call) -> Outcome {
    let body = call.fitting(Request::ServiceSpec).await?;
    let auth = call.registry_auth();
    if !leaves_digests(&call)
        && let Some(outcome) = create_at_once(&call, body.clone(), auth.clone()).await
    {
        return outcome;
    }
    let view = call.view().await?;
    let mut reading = read_service_spec(body, &view)?;
    reading.spec.task.container.pull_auth = auth;
    pin(&call, &mut reading).await;
    if reading.spec.name.is_empty() {
        reading.spec.name = control::fresh_service_name(&view, call.ports.cluster.random());
    }
    let id = ServiceId(call.ports.cluster.random());
    let decide = |spec| control::create_service(&view, spec, id, call.ports.cluster.now());
    let mut warnings = image_policy::admit_spec(&call, &view, &mut reading.spec, decide).await?;
    let txn = decide(reading.spec)?;
    gate::pass(&call, &view, std::slice::from_ref(&txn), Evidence::default()).await?;
    warnings.extend(dry_run::data_warnings(&call, &view, std::slice::from_ref(&txn)));
    if dry_run::is_wanted(&call) {
        return dry_run::answer_with(&call, &view, &[txn], warnings).await;
    }
    call.submit(txn).await?;
    reading.warnings.extend(warnings);
    created(Fields::new().set("ID", id.to_string()).filled("Warnings", texts(&reading.warnings)))
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let with_defaults = call.query.strict_flag("insertDefaults")?;
    let view = call.view().await?;
    let mut service = lookup::service(&view, name)?.clone();
    if with_defaults {
        // Of a stored spec all other defaults are filled in.
        let spec = Arc::make_mut(&mut Arc::make_mut(&mut service).spec);
        spec.task.container.stop_grace_period = Some(spec.task.container.stop_grace());
        if !spec.mode.is_job() {
            spec.update.get_or_insert_default();
            spec.rollback = Some(spec.rollback_config());
        }
    }
    ok(call.write(Answer::Service, write_service(&service, &view, call.ports.cluster.now(), Fields::new())))
}

pub async fn update(mut call: Call, name: &str) -> Outcome {
    let version = call.query.version()?;
    let body = call.fitting(Request::ServiceSpec).await?;
    let auth = call.registry_auth();
    let view = call.view().await?;
    let service = lookup::service(&view, name)?;
    let now = call.ports.cluster.now();
    match call.query.text("rollback") {
        "" | "none" if call.query.text("to").is_empty() => {}
        "" | "none" => return Err(ApiError::bad("to: requires rollback=previous")),
        "previous" => {
            let guards = gate::rollback_guards(&call)?;
            let txn = if call.query.text("to") == api_types::LAST_GOOD {
                control::rollback_service_to_good(&view, service.id, version, guards, now)?
            } else if let Some(revision) = service_history::revision(&call)? {
                control::rollback_service_to(&view, service.id, version, revision, guards, now)?
            } else {
                control::rollback_service(&view, service.id, version, guards, now)?
            };
            gate::pass(&call, &view, std::slice::from_ref(&txn), Evidence::default()).await?;
            let mut warnings = image_policy::admit(&call, &view, std::slice::from_ref(&txn)).await?.warnings;
            warnings.extend(dry_run::data_warnings(&call, &view, std::slice::from_ref(&txn)));
            if dry_run::is_wanted(&call) {
                return dry_run::answer_with(&call, &view, &[txn], warnings).await;
            }
            call.submit(txn).await?;
            return ok(Fields::new().set("Warnings", texts(&warnings)));
        }
        other => return Err(ApiError::bad(format!("unrecognized rollback option {other}"))),
    }
    let mut reading = read_service_spec(body, &view)?;
    reading.spec.task.container.pull_auth = match auth {
        Some(auth) => Some(auth),
        None => kept_auth(service, call.query.text("registryAuthFrom"))?,
    };
    pin(&call, &mut reading).await;
    if !reading.extended {
        keep_extension(&service.spec, &mut reading.spec);
    }
    if !call.version.has(SWAP) {
        let (new, old) = (&mut reading.spec.task.resources, &service.spec.task.resources);
        (new.swap_bytes, new.swappiness) = (old.swap_bytes, old.swappiness);
    }
    let update = |view: &View, spec, now| {
        let rebased = view.service(service.id).filter(|service| service.only_took_contents_since(version));
        let version = rebased.map_or(version, |service| service.meta.version);
        control::update_service(view, service.id, version, spec, now)
    };
    let mut warnings =
        image_policy::admit_spec(&call, &view, &mut reading.spec, |spec| update(&view, spec, now)).await?;
    let planned = [update(&view, reading.spec.clone(), now)?];
    gate::pass(&call, &view, &planned, Evidence::default()).await?;
    warnings.extend(dry_run::data_warnings(&call, &view, &planned));
    let decide = |view: &View, now| Ok::<_, ApiError>(update(view, reading.spec.clone(), now)?);
    if dry_run::is_wanted(&call) {
        return dry_run::answer_with(&call, &view, &planned, warnings).await;
    }
    decide_and_submit(&call, decide).await?;
    reading.warnings.extend(warnings);
    ok(Fields::new().set("Warnings", texts(&reading.warnings)))
}

/// Extension: runs a job now.
pub async fn run(call: Call, name: &str) -> Outcome {
    let iteration = AtomicU64::new(0);
    let decide = |view: &View, now| {
        let (txn, started) = control::run_job(view, lookup::service(view, name)?.id, now)?;
        iteration.store(started, Ordering::Relaxed);
        Ok(txn)
    };
    let view = call.view().await?;
    let txn = decide(&view, call.ports.cluster.now())?;
    let warnings = image_policy::admit_run(&call, &view, lookup::service(&view, name)?).await?;
    if dry_run::is_wanted(&call) {
        return dry_run::answer_with(&call, &view, &[txn], warnings).await;
    }
    decide_and_submit(&call, decide).await?;
    ok(Fields::new().set("Iteration", iteration.load(Ordering::Relaxed)).filled_warnings(&warnings))
}

/// Extension: has all tasks frozen or thawed. Their nodes confirm it in `Status.Pause`.
pub async fn pause(call: Call, name: &str, paused: bool) -> Outcome {
    apply(call, |view, now| Ok(control::pause_service(view, lookup::service(view, name)?.id, paused, now)?)).await
}

/// Extension: has all tasks stopped, or started again.
pub async fn stop(call: Call, name: &str, stopped: bool) -> Outcome {
    apply(call, |view, now| Ok(control::stop_service(view, lookup::service(view, name)?, stopped, now)?)).await
}

async fn apply(call: Call, decide: impl Fn(&View, swarm_core::WallTime) -> Result<Txn, ApiError> + Sync) -> Outcome {
    submit_or_dry_run(&call, StatusCode::OK, decide).await
}

/// Responds with the dry run if the request asks for one. Otherwise it makes the change, and responds with `status`.
pub async fn submit_or_dry_run(
    call: &Call,
    status: StatusCode,
    decide: impl Fn(&View, swarm_core::WallTime) -> Result<Txn, ApiError> + Sync,
) -> Outcome {
    if dry_run::is_wanted(call) {
        let view = call.view().await?;
        return dry_run::answer(call, &view, &decide(&view, call.ports.cluster.now())?).await;
    }
    decide_and_submit(call, decide).await?;
    empty(status)
}

/// `POST /services/{id}/release`.
pub async fn release(call: Call, name: &str) -> Outcome {
    let before = call.view().await?;
    let service = lookup::service(&before, name)?;
    decide_and_submit(&call, |view, now| Ok(control::volume::release_host(view, service.id, now)?)).await?;
    let loses_data = |it: &Service| owner_of(it) == owner_of(service) && lost_host(&before, it).is_some();
    no_content(restore::lost_migrations(&before, loses_data))
}

fn leaves_digests(call: &Call) -> bool {
    let client = call.headers.get("version").and_then(|version| version::parse(version.to_str().ok()?));
    client.is_some_and(|client| !client.has(30))
}

/// Clients before 1.30 leave it to the daemon to record the digest of an image, and say their version in a header of its
/// own. Where the registry can't be asked, the image stays as it is and the client is told.
async fn pin(call: &Call, reading: &mut ServiceReading) {
    let container = &mut reading.spec.task.container;
    if !leaves_digests(call) || container.image.contains('@') {
        return;
    }
    if super::cluster_images::distribution(call, &container.image).await.is_some() {
        return;
    }
    let auth = container.pull_auth.as_ref().and_then(registry::parse);
    let image = images::reference(&container.image, "");
    match call.ports.local.distribution(&image, auth).await {
        Ok(found) => container.image = format!("{image}@{}", found.digest),
        Err(failure) => reading.warnings.push(WarningCode::ImageAvailability.with(format!(
            "the digest of image {} is not recorded, so nodes may run different versions of it: {failure}",
            container.image
        ))),
    }
}

/// Credentials are kept over an update that sends none.
fn kept_auth(service: &Service, from: &str) -> Result<Option<Sensitive<String>>, ApiError> {
    match from {
        "" | "spec" => Ok(service.spec.task.container.pull_auth.clone()),
        "previous-spec" => match &service.previous_spec {
            Some(spec) => Ok(spec.task.container.pull_auth.clone()),
            None => Err(ApiError::bad("service does not have a previous spec")),
        },
        other => Err(ApiError::bad(format!("unsupported registryAuthFrom value {other}"))),
    }
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    if dry_run::is_wanted(&call) {
        let view = call.view().await?;
        let service = lookup::service(&view, name)?;
        let txn = control::remove_service(&view, service.id, call.ports.cluster.now())?;
        return dry_run::answer(&call, &view, &txn).await;
    }
    decide_and_submit(&call, |view, now| {
        let service = lookup::service(view, name)?;
        Ok(control::remove_service(view, service.id, now)?)
    })
    .await?;
    empty(StatusCode::OK)
}

pub async fn service_logs(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let service = lookup::service(&view, name)?;
    logs::answer(&call, LogSelector::Service(service.id), &service.spec.task).await
}
