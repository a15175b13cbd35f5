//! Containers that belong to no task: made, started, renamed, updated and pruned by clients of their node.

use super::find;
use crate::backend::{ContainerRecord, ContainerState, Failure};
use crate::json::{Fields, Object, check_log, parse_moment_ns, read_limits, read_restart, read_standalone};
use crate::server::alias;
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, created, empty, no_content, ok};
use api_types::warnings::texts;
use axum::http::StatusCode;
use serde_json::json;
use std::sync::Arc;
use swarm_core::model::{KernelLimits, StandaloneSpec};
use swarm_core::warning::{Warning, WarningCode};

pub async fn create(mut call: Call) -> Outcome {
    check_platform(&call).await?;
    let name = call.query.text("name").trim_start_matches('/').to_owned();
    let (mut spec, mut warnings) = read_standalone(call.object().await?)?;
    if spec.container.image.is_empty() {
        return Err(ApiError::bad("no image specified"));
    }
    let runtime = &spec.container.runtime;
    if !matches!(runtime.as_str(), "" | "swarm")
        && call.ports.local.info().await?.runtimes.iter().all(|it| it.0 != *runtime)
    {
        if !swarm_core::model::is_built_in_runtime(runtime) {
            return Err(ApiError::bad(format!(
                "HostConfig.Runtime: unknown runtime \"{runtime}\": add it to runtimes in daemon.json"
            )));
        }
        warnings.push(
            WarningCode::SettingIgnored.with("Runtime is ignored: containers run with the built-in runtime, not runc"),
        );
    }
    if let Some(driver) = &spec.log_driver {
        check_log(driver, &call.ports.local.info().await?.log_driver, &mut warnings)?;
    }
    name_others(&call, &mut spec).await?;
    discard_unknown(&call, &mut spec.kernel_limits, &mut warnings).await?;
    warn_of_memory(&call, spec.resources.limit_memory_bytes, &mut warnings).await?;
    warnings.extend(call.ports.local.admit_container(&spec.container.image).await?);
    if !name.is_empty() {
        warnings.extend(alias::takeover_warning(&call, &name).await?);
    }
    let id = call.ports.local.create_container(name, spec).await?;
    created(Fields::new().set("Id", id).set("Warnings", texts(&warnings)))
}

/// Puts ids in place of the names of other containers, which may change.
async fn name_others(call: &Call, spec: &mut StandaloneSpec) -> Result<(), ApiError> {
    let id = async |name: &str| match find(call, name).await {
        Ok(other) => Ok(other.id),
        // Clients take "not found" for the image, and pull it.
        Err(error) => Err(ApiError::bad(error.message)),
    };
    if let Some(other) = spec.network_of() {
        spec.network_mode = format!("container:{}", id(other).await?);
    }
    for other in [&mut spec.pid_of, &mut spec.ipc_of].into_iter().filter(|other| !other.is_empty()) {
        *other = id(other).await?;
    }
    for other in &mut spec.volumes_from {
        *other = match other.split_once(':') {
            Some((name, mode)) => format!("{}:{mode}", id(name).await?),
            None => id(other).await?,
        };
    }
    for link in &mut spec.links {
        let (name, alias) = link.split_once(':').unwrap_or_default();
        *link = format!("{}:{alias}", link_target(call, name).await?);
    }
    Ok(())
}

/// The id of the container that owns the network namespace of `name`.
async fn link_target(call: &Call, name: &str) -> Result<String, ApiError> {
    let mut name = name.to_owned();
    // A container joins only one that is older, so this ends.
    loop {
        let unknown = |error: ApiError| ApiError::bad(format!("could not get container for {name}: {}", error.message));
        let other = find(call, &name).await.map_err(unknown)?;
        match other.own.as_ref().and_then(|own| own.network_of()) {
            Some(owner) => name = owner.to_owned(),
            None if other.host.network_mode == "host" => {
                return Err(ApiError::bad(format!("cannot link to {name}: it is on the host network")));
            }
            None => return Ok(other.id),
        }
    }
}

/// As docker does with shares of disks whose scheduler knows none.
async fn discard_unknown(call: &Call, limits: &mut KernelLimits, warnings: &mut Vec<Warning>) -> Result<(), ApiError> {
    if limits.block_weight != 0 && !call.ports.local.info().await?.block_weights {
        limits.block_weight = 0;
        let words = "Your kernel does not support Block I/O weight or the cgroup is not mounted. Weight discarded.";
        warnings.push(WarningCode::SettingIgnored.with(words));
    }
    Ok(())
}

/// The limit is stored, and applies once the host has the controller.
async fn warn_of_memory(call: &Call, limit_bytes: i64, warnings: &mut Vec<Warning>) -> Result<(), ApiError> {
    if limit_bytes > 0 && call.ports.local.info().await?.lacks_memory_controller {
        let warning = "The memory limit has no effect: add cgroup_enable=memory to the host's kernel command line.";
        warnings.push(WarningCode::HostSetup.with(warning));
    }
    Ok(())
}

/// There is one variant of each image here: the host's.
async fn check_platform(call: &Call) -> Result<(), ApiError> {
    let platform = call.query.text("platform");
    if platform.is_empty() {
        return Ok(());
    }
    let info = call.ports.local.info().await?;
    let own = format!("linux/{}", info.architecture);
    // As clients write it: `os[/architecture[/variant]]`, or the architecture alone.
    let fits = platform == info.architecture
        || own.starts_with(platform)
        || platform.strip_prefix(&own).is_some_and(|rest| rest.starts_with('/'));
    match fits {
        true => Ok(()),
        false => {
            let words = format!("platform {platform} is not supported: this host is {own}");
            Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, words))
        }
    }
}

/// What was asked for; 409 for the container of a task, which runs once and as its service says.
fn own(container: &ContainerRecord, act: &str) -> Result<Arc<StandaloneSpec>, ApiError> {
    container.own.clone().ok_or_else(|| {
        let id = &container.id;
        let words = format!("cannot {act} container {id}: it belongs to a task and is managed by its service");
        ApiError::new(StatusCode::CONFLICT, words)
    })
}

pub async fn start(call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    match container.state {
        ContainerState::Running => return empty(StatusCode::NOT_MODIFIED),
        ContainerState::Paused => {
            let words = "cannot start a paused container, try unpause instead";
            return Err(ApiError::new(StatusCode::CONFLICT, words));
        }
        ContainerState::Created | ContainerState::Restarting | ContainerState::Exited => {}
    }
    own(&container, "start")?;
    call.ports.local.start(&container.id).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn rename(call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    own(&container, "rename")?;
    let name = call.query.text("name");
    if name.is_empty() {
        return Err(ApiError::bad("Neither old nor new names may be empty"));
    }
    let warning = alias::takeover_warning(&call, name).await?;
    call.ports.local.rename(&container.id, name.to_owned()).await?;
    no_content(warning)
}

/// API `Resources` and `RestartPolicy`; what is absent or zero stays.
pub async fn update(mut call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    let old = own(&container, "update")?;
    let mut body: Object = call.object().await?;
    let mut limits = read_limits(&mut body, &old.limits())?;
    let named = match body.clone().object("RestartPolicy")? {
        Some(mut policy) => !policy.string("Name")?.is_empty(),
        None => false,
    };
    let restart = read_restart(&mut body)?;
    body.finish()?;
    if named && old.auto_remove {
        return Err(ApiError::bad("Restart policy cannot be updated because AutoRemove is enabled for the container"));
    }
    let mut warnings = Vec::new();
    discard_unknown(&call, &mut limits.kernel, &mut warnings).await?;
    warn_of_memory(&call, limits.resources.limit_memory_bytes, &mut warnings).await?;
    let limits = (limits != old.limits()).then_some(limits);
    call.ports.local.update(&container.id, limits, named.then_some(restart)).await?;
    ok(Fields::new().set("Warnings", texts(&warnings)))
}

/// Removes those that do not run. A task's that was made and not started is about to be.
pub async fn prune(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &["label", "label!", "until"])?;
    let now = call.ports.cluster.now();
    let until_ns = match filters.values("until") {
        [] => None,
        [text] => parse_moment_ns("until", text, now)?,
        _ => return Err(ApiError::bad("more than one until filter specified")),
    };
    let (mut deleted, mut reclaimed) = (Vec::new(), 0);
    for container in call.ports.local.containers().await? {
        let ended = match container.state {
            ContainerState::Exited => true,
            ContainerState::Created => container.own.is_some(),
            ContainerState::Running | ContainerState::Paused | ContainerState::Restarting => false,
        };
        let wanted = filters.labels("label", &container.labels)
            && filters.no_labels("label!", &container.labels)
            && until_ns.is_none_or(|until| container.created_ns <= until);
        if !ended || !wanted {
            continue;
        }
        let sizes = call.ports.local.sizes(&container.id).await.unwrap_or_default();
        match call.ports.local.remove(&container.id, false).await {
            Ok(()) => {
                reclaimed += sizes.written_bytes;
                deleted.push(container.id);
            }
            // Somebody else was quicker.
            Err(Failure::NotFound(_) | Failure::Conflict(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    call.ports.local.tell_pruned("container", reclaimed);
    ok(json!({ "ContainersDeleted": deleted, "SpaceReclaimed": reclaimed }))
}
