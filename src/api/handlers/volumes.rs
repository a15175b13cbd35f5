//! `/volumes`: the named volumes of this host. The submodules deal with volumes across the cluster.

pub mod archive;
pub mod cluster;
pub mod moves;
pub mod peer;
pub mod standby;
pub mod trash;

use crate::backend::{Failure, SwarmState, VolumeRecord};
use crate::json::{Fields, rfc3339_ns, strings};
use crate::server::compat::Answer;
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, created, no_content, ok};
use swarm_core::control::trash::notice;
use swarm_core::model::{LABEL_PROJECT_PATH, NodeState, is_plugin_driver};
use swarm_core::store::{ObjectRef, View};
use swarm_core::trash::Disposal;
use swarm_core::warning::WarningCode;

const FILTERS: [&str; 4] = ["dangling", "driver", "label", "name"];
const PRUNE_FILTERS: [&str; 3] = ["all", "label", "label!"];
/// Label of a volume that was made without a name (as Docker's): nobody will ask for it again.
pub const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";
/// Characters of a volume made without a name (as Docker's: 64 hexadecimal digits).
const ANONYMOUS_DRAWS: usize = 2;

/// API `Volume`.
pub fn write_volume(volume: &VolumeRecord) -> Fields {
    Fields::new()
        .set("Name", volume.name.as_str())
        .set("Driver", volume.driver.as_str())
        .set("Mountpoint", volume.mountpoint.as_str())
        .set("CreatedAt", rfc3339_ns(volume.created_s.saturating_mul(1_000_000_000)))
        .set("Labels", (!volume.labels.is_empty()).then(|| strings(&volume.labels)))
        .set("Scope", "local")
        .set("Options", (!volume.options.is_empty()).then(|| strings(&volume.options)))
}

/// `Status.Reserved`: a service of the cluster needs this copy, so pruning keeps it. `Status.ProjectData`: it
/// stands for a path of a project, which has the same effect.
fn with_status(call: &Call, volume: &VolumeRecord) -> Fields {
    let is_reserved = call.ports.local.is_volume_reserved(&volume.name);
    let is_project_data = call.ports.local.is_project_data(volume);
    let path = || Fields::new().opt("Path", volume.labels.get(LABEL_PROJECT_PATH).map(String::as_str));
    let status = || Fields::new().filled("Reserved", is_reserved).opt("ProjectData", is_project_data.then(path));
    write_volume(volume).opt("Status", (is_reserved || is_project_data).then(status))
}

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    let dangling = filters.flag("dangling")?;
    let volumes = call.volumes().await?;
    let found = volumes.iter().filter(|volume| {
        filters.any("name", |name| volume.name.contains(name))
            && filters.any("driver", |driver| volume.driver == driver)
            && filters.labels("label", &volume.labels)
            && dangling.is_none_or(|wanted| (volume.users == 0) == wanted)
    });
    let written: Vec<_> = found.map(|volume| call.write(Answer::Volume, with_status(&call, volume))).collect();
    ok(Fields::new().set("Volumes", written).set("Warnings", Vec::<String>::new()))
}

pub async fn create(mut call: Call) -> Outcome {
    let mut object = call.object().await?;
    let mut volume = VolumeRecord {
        name: object.string("Name")?,
        driver: object.string("Driver")?,
        labels: object.map("Labels")?,
        options: object.map("DriverOpts")?,
        ..VolumeRecord::default()
    };
    object.finish()?;
    if volume.driver.is_empty() {
        volume.driver = "local".to_owned();
    }
    if volume.name.is_empty() {
        volume.name = (0..ANONYMOUS_DRAWS).map(|_| format!("{:032x}", call.ports.cluster.random())).collect();
        volume.labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
    }
    created(write_volume(&call.ports.local.create_volume(volume).await?))
}

/// Removes what no container uses: volumes without a name of their own, and with the filter `all` the others, too.
/// Before 1.42 that was so without it. The current copy of a volume that a service needs is kept, and so is a
/// volume that stands for a path of a project.
pub async fn prune(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &PRUNE_FILTERS)?;
    let all = filters.flag("all")?.unwrap_or(false) || !call.version.has(42);
    let local = &call.ports.local;
    let volumes = local.volumes().await?;
    let unused = volumes.iter().filter(|volume| {
        // A plugin may delete data that other hosts use.
        volume.users == 0
            && !is_plugin_driver(&volume.driver)
            && !local.is_volume_reserved(&volume.name)
            && !local.is_project_data(volume)
            && (all || volume.labels.contains_key(ANONYMOUS_LABEL))
            && filters.labels("label", &volume.labels)
            && filters.no_labels("label!", &volume.labels)
    });
    let bytes = local.volume_bytes(unused.clone().map(|volume| volume.name.clone()).collect()).await?;
    let (mut deleted, mut reclaimed) = (Vec::new(), 0i64);
    let mut notices = Vec::new();
    for volume in unused {
        match local.remove_volume(&volume.name, Disposal::Trash).await {
            Ok(Some(entry)) => {
                deleted.push(volume.name.as_str());
                notices.push(notice(&entry));
            }
            Ok(None) => {
                deleted.push(volume.name.as_str());
                reclaimed += bytes.get(&volume.name).copied().unwrap_or(0);
            }
            // A container was faster, or somebody else removed it.
            Err(Failure::Conflict(_) | Failure::NotFound(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    local.tell_pruned("volume", reclaimed);
    let mut response = ok(Fields::new().set("VolumesDeleted", deleted).set("SpaceReclaimed", reclaimed))?;
    crate::server::request::add_warnings(response.headers_mut(), notices);
    Ok(response)
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    match &call.volume(name).await? {
        Some(volume) => ok(call.write(Answer::Volume, with_status(&call, volume))),
        None => Err(ApiError::not_found(format!("get {name}: no such volume"))),
    }
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    let force = call.query.flag("force");
    if !force {
        check_plugin_volume(&call, name).await?;
        check_unprotected(&call, name).await?;
    }
    match call.ports.local.remove_volume(name, disposal(&call, false)).await {
        Ok(trashed) => no_content(trashed.as_ref().map(notice)),
        Err(Failure::NotFound(message)) => match (whereabouts(&call, name).await, force) {
            (elsewhere, true) => no_content(elsewhere.map(|text| WarningCode::LeftUnchanged.with(text))),
            (elsewhere, false) => Err(ApiError::not_found(elsewhere.unwrap_or(message))),
        },
        Err(failure) => Err(failure.into()),
    }
}

/// Says where a volume is that this node lacks. A restored or imported one has no record until a task uses it, so the nodes
/// are asked. `None` on a worker, which cannot ask.
async fn whereabouts(call: &Call, name: &str) -> Option<String> {
    let view = call.view().await.ok().filter(|_| call.scope.stacks().is_none())?;
    let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| node.id);
    let has_it = |node| async move {
        let inventory = cluster::inventory(call, node, Some(name), false).await.ok()?;
        inventory.copies.contains_key(name).then_some(node)
    };
    let holders = crate::peer::fan_out::each(ready.collect::<Vec<_>>(), has_it).await;
    let node = view.node_name(holders.into_iter().flatten().next()?);
    Some(format!(
        "no such volume on this node: {name}; it is on {node}, where \"swarm volume rm --node {node} {name}\" deletes its data"
    ))
}

/// With `now=1`, a removal skips the trash.
fn disposal(call: &Call, is_other_copy: bool) -> Disposal {
    match (call.query.flag("now"), is_other_copy) {
        (true, _) => Disposal::Delete,
        (false, true) => Disposal::TrashOtherCopy,
        (false, false) => Disposal::Trash,
    }
}

/// Under Compose, a stopped container keeps its volumes from being removed, and a mounted directory is no volume at all.
async fn check_unprotected(call: &Call, name: &str) -> Result<(), ApiError> {
    let local = &call.ports.local;
    let Some(volume) = local.volume(name).await? else { return Ok(()) };
    if !local.is_volume_reserved(name) {
        return refuse_if_protected(name, None, local.is_project_data(&volume));
    }
    // The node's list lags behind the removal of a stack, so a manager asks the store.
    let user = match call.unscoped.cluster.read().await {
        Ok(view) => needed_by(&view, name).map(|service| format!("service {service}")),
        Err(_) => Some("a service of the cluster".to_owned()),
    };
    refuse_if_protected(name, user, local.is_project_data(&volume))
}

/// A service that needs the volume, even if it is stopped or has no replicas.
fn needed_by<'a>(view: &'a View, name: &str) -> Option<&'a str> {
    let owner = view.volume_by_name(name).and_then(|record| view.service_by_name(&record.owner));
    let mut users = view.users(ObjectRef::Volume(swarm_core::VolumeId::of(name))).chain(owner);
    users.find(|service| !service.removing).map(|service| service.spec.name.as_str())
}

fn refuse_if_protected(name: &str, user: Option<String>, is_project_data: bool) -> Result<(), ApiError> {
    let why = match user {
        Some(user) => format!("is in use by {user}"),
        None if is_project_data => "holds a mounted path of a project, such as ./data".to_owned(),
        None => return Ok(()),
    };
    Err(Failure::Conflict(format!("volume {name} {why}, and was not removed: pass --force to delete its data")).into())
}

/// A plugin may delete data that tasks on other nodes use.
async fn check_plugin_volume(call: &Call, name: &str) -> Result<(), ApiError> {
    let is_it = |volume: &VolumeRecord| volume.name == name && is_plugin_driver(&volume.driver);
    if call.ports.cluster.status().state == SwarmState::Inactive || !call.ports.local.volumes().await?.iter().any(is_it)
    {
        return Ok(());
    }
    let why = match call.unscoped.cluster.read().await {
        Ok(view) => match swarm_core::volume::plugin_user(&view, name) {
            Some(service) => format!("service {service} uses it"),
            None => return Ok(()),
        },
        Err(_) => "only a manager knows whether other nodes use it".to_owned(),
    };
    let remedy = "pass --force to remove it anyway";
    Err(Failure::Conflict(format!("the plugin may delete the data of volume {name}, and {why}: {remedy}")).into())
}
