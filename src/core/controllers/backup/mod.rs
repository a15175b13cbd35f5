//! Scheduled backups of volumes and of the cluster. restic stores them; this decides what runs when and where.
//!
//! A restore is a [volume move](crate::volume_move) whose data comes from a snapshot.

pub mod checkpoint;
pub mod choice;
pub mod coverage;
pub mod former;
pub mod lock;
pub mod log;
pub mod manifest;
pub mod passphrase;
mod pipeline;
pub mod plan;
mod protocol;
pub mod recovery;
pub mod restore;
pub mod retention;
pub mod runner;
pub mod snapshot;
pub mod status;
#[cfg(test)]
mod tests;
pub mod writer;

pub use protocol::{
    Archive, Archived, Convert, Database, Inspect, Location, Operation, Progress, Receive, Replay, Reply, Save, Saved,
    Server, Stage, Stream, Verify,
};

use crate::database::{self, Recipe};
use crate::group::replicas;
use crate::model::{BackupMode, BackupPolicy, BackupTarget, Repository, Service, Task, Volume};
use crate::spec::{self, Refusal};
use crate::store::View;
use crate::unit::owner_of;
use crate::{RepositoryId, TargetId, copies, template};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What one repository is for: the cluster, or a volume.
#[derive(Clone, Debug)]
pub struct Subject<'a> {
    pub target: &'a BackupTarget,
    /// Empty for the cluster.
    pub volume: String,
    /// The service that asks for the volume's backup, or whose volume the target's default policy covers.
    pub owner: Option<(&'a Service, &'a BackupPolicy)>,
    /// Of the database whose files its snapshots are. It verifies them unless the policy has a command for that.
    pub recipe: Option<Recipe>,
}

/// The target of this name.
pub fn find_target<'a>(view: &'a View, name: &str) -> Result<&'a Arc<BackupTarget>, Refusal> {
    view.backup_target(TargetId::of(name)).ok_or_else(|| {
        Refusal::NotFound(format!("no such backup target: {name}; create it with \"swarm backup target create\""))
    })
}

/// The number of the stack's present revision; 0 if it has no history.
pub fn revision_of(view: &View, stack: &str) -> u64 {
    view.stack_by_name(stack).and_then(|stack| stack.revisions.first()).map_or(0, |revision| revision.number)
}

/// All that is to be backed up. Of several services that ask for one volume, the one that owns it counts.
pub fn subjects(view: &View) -> BTreeMap<RepositoryId, Subject<'_>> {
    let of_cluster = |target| Subject { target, volume: String::new(), owner: None, recipe: None };
    let mut all: BTreeMap<_, _> =
        view.backup_targets().map(|target| (RepositoryId::of(&target.name, ""), of_cluster(&**target))).collect();
    if all.is_empty() {
        return all;
    }
    for service in view.services().filter(|service| !service.removing) {
        for policy in &service.spec.backups {
            let Ok(target) = find_target(view, &policy.target) else { continue };
            for volume in names(view, service, policy) {
                add(view, &mut all, Subject { target, volume, owner: Some((service, policy)), recipe: None });
            }
        }
    }
    let Some(target) = default_target(view) else { return all };
    let asked: BTreeSet<String> = all.values().map(|subject| subject.volume.clone()).collect();
    for service in view.services().filter(|service| coverage::expects_backups(view, service)) {
        let owner = target.default_policy.as_ref().map(|policy| (&**service, policy));
        for (volume, source) in coverage::volumes_of(view, service) {
            // Without a record it has no data yet, or no single copy. A removed one is kept for no task.
            let has_copy = view.volume_by_name(&volume).is_some_and(|record| !copies::is_removed(view, record));
            if has_copy && !asked.contains(&volume) && coverage::wants_backup(service, &source) {
                add(view, &mut all, Subject { target, volume, owner, recipe: None });
            }
        }
    }
    all
}

fn add<'a>(view: &View, all: &mut BTreeMap<RepositoryId, Subject<'a>>, mut subject: Subject<'a>) {
    let of_files = subject.owner.filter(|(_, policy)| policy.mode != BackupMode::Command);
    subject.recipe = of_files.and_then(|(service, _)| recipe_on(view, service, &subject.volume));
    let record = view.volume_by_name(&subject.volume);
    let is_owner = record.zip(subject.owner).is_some_and(|(record, (service, _))| record.owner == service.spec.name);
    if is_owner || !all.contains_key(&subject.id()) {
        all.insert(subject.id(), subject);
    }
}

/// The recipe of a project's service, if `volume` has its database.
pub(crate) fn recipe_on(view: &View, service: &Service, volume: &str) -> Option<Recipe> {
    let recipe = service.spec.recipe().filter(|_| crate::feature::level(view) >= 5)?;
    (data_volume_of(&Server::of(service).task).as_deref() == Some(volume)).then_some(recipe)
}

/// Whether the volume has the data directory of one of the service's replicas.
pub(crate) fn has_data_on(view: &View, service: &Service, volume: &str) -> bool {
    let is_its = |task: &Task| data_volume_of(task).as_deref() == Some(volume);
    let mut tasks = view.tasks_of_volume(crate::VolumeId::of(volume));
    is_its(&Server::of(service).task) || tasks.any(|task| task.service == service.id && is_its(task))
}

fn data_volume_of(task: &Task) -> Option<String> {
    // An image's own volume lies inside one that is mounted at its parent, and then has the data.
    let (mount, _) = database::directories(&task.spec.container).max_by_key(|(mount, _)| mount.target.len())?;
    let mut volumes = crate::spec::local_volumes(task).into_iter();
    volumes.find(|it| mount.source.volume_name() == Some(it.source)).map(|it| it.name)
}

/// The database that runs on the volume.
pub(crate) fn database_on(view: &View, volume: &str) -> Option<(Recipe, Server)> {
    let mut services = view.services().filter(|service| !service.removing);
    services.find_map(|service| Some((recipe_on(view, service, volume)?, Server::of(service))))
}

/// By volume, the PostgreSQL servers whose container runs on its current copy.
pub(crate) fn running_postgresql(view: &View) -> BTreeMap<String, (&Service, &Volume, &Task)> {
    let mut all = BTreeMap::new();
    let is_server = |service: &&Arc<Service>| {
        service.spec.task.one_off.is_none() && Recipe::of(&service.spec.task.container) == Some(Recipe::PostgreSql)
    };
    for service in view.services().filter(|_| crate::feature::level(view) >= 5).filter(is_server) {
        for task in view.tasks_of_service(service.id).filter(|task| is_running(task)) {
            let record = data_volume_of(task).and_then(|name| view.volume_by_name(&name));
            let record = record.filter(|record| task.node == Some(record.node));
            all.extend(record.map(|record| (record.name.clone(), (&**service, &**record, &**task))));
        }
    }
    all
}

/// It need not be healthy: a check that writes may be waiting for a setting to be taken back.
fn is_running(task: &Task) -> bool {
    task.is_wanted() && task.status.state == crate::model::TaskState::Running
}

/// The target of the volumes that name none.
pub fn default_target(view: &View) -> Option<&BackupTarget> {
    view.backup_targets().map(|target| &**target).find(|target| target.default_policy.is_some())
}

/// Whether each node of the service's replicas has a copy of its own, and none is recorded as the one to back up.
fn is_scattered(view: &View, service: &Service, name: &str) -> bool {
    service.spec.compose.is_some()
        && !spec::is_singleton(&service.spec)
        && !template::task::is_template(name)
        && view.volume_by_name(name).is_none()
        && !replicas::binds_any(view, name)
}

/// The volumes that a policy stands for: one for each slot if its name is a template, and none before the first task,
/// which a scheduled job may not have for days.
fn names(view: &View, service: &Service, policy: &BackupPolicy) -> Vec<String> {
    if !template::task::is_template(&policy.volume) {
        let is_used =
            view.volume_by_name(&policy.volume).is_some() || view.tasks_of_service(service.id).next().is_some();
        let has_copy = is_used && !is_scattered(view, service, &policy.volume);
        return has_copy.then(|| policy.volume.clone()).into_iter().collect();
    }
    if view.is_kept_down(service) {
        let planned = coverage::volumes_of(view, service).into_iter();
        let planned = planned
            .filter(|(name, source)| policy.covers(&service.spec, source) && view.volume_by_name(name).is_some());
        return planned.map(|(name, _)| name).collect();
    }
    let mounted = view.tasks_of_service(service.id).flat_map(|task| spec::local_volumes(task));
    mounted.filter(|one| policy.covers(&service.spec, one.source)).map(|one| one.name).collect()
}

impl<'a> Subject<'a> {
    pub fn id(&self) -> RepositoryId {
        RepositoryId::of(&self.target.name, &self.volume)
    }

    pub fn record(&self, view: &'a View) -> Option<&'a Repository> {
        view.repository(self.id()).map(|record| &**record)
    }

    pub fn location(&self) -> Location {
        Location::of_volume(&self.target.access, &self.volume)
    }

    /// See [`owner_of`]. `None` for the cluster.
    pub fn unit(&self) -> Option<&'a str> {
        self.owner.map(|(service, _)| owner_of(service))
    }

    /// The newest task of the owner that mounts the volume, preferably one that runs.
    pub fn task(&self, view: &'a View) -> Option<&'a Task> {
        let (service, _) = self.owner?;
        let home = view.volume_by_name(&self.volume).map(|record| record.node);
        let tasks = view.tasks_of_volume(crate::VolumeId::of(&self.volume)).filter(|task| task.service == service.id);
        let tasks = tasks.filter(|task| task.node == home);
        tasks
            .max_by_key(|task| (task.is_wanted() && task.is_container_up(), task.meta.created.index))
            .map(|task| &**task)
    }
}
