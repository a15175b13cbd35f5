//! Decides which services a restore stops, and which completed ones have to run again on other data.

use super::revision;
use crate::backup::snapshot::Snapshot;
use crate::backup::writer::Whose;
use crate::backup::{coverage, recovery};
use crate::dependency::release;
use crate::model::{RestoreScope, Service, TaskState, Volume};
use crate::store::View;
use crate::unit::owner_of;
use crate::warning::{Warning, WarningCode};
use crate::{ServiceId, WallTime, copies, health, plan, template};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A snapshot of format version 3 has only a time, from another host's clock.
const CLOCK_MARGIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Affected {
    pub held: Vec<ServiceId>,
    pub reruns: Vec<String>,
    /// The services that have completed and do not run again.
    completed: Vec<String>,
    /// Those of them whose changes the new data may lack, with the reason why they do not run.
    missed: Vec<(String, &'static str)>,
}

impl Affected {
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(name, reason): &(String, &str)| {
            format!(
                "service {name} {reason} and does not run again; if the restored data lacks its changes, \
                 \"swarm service update --force {name}\" runs it"
            )
        };
        self.missed.iter().map(warning).collect()
    }
}

/// The services of each stack, or of each service that has none.
pub fn members(view: &View) -> BTreeMap<&str, Vec<&Service>> {
    let mut all: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in view.services().filter(|it| !it.removing && it.spec.task.one_off.is_none()) {
        all.entry(owner_of(service)).or_default().push(service);
    }
    all
}

/// Whether tasks of an earlier version still run. They would not come back after being held.
pub(super) fn is_updating(view: &View, service: &Service) -> bool {
    !service.spec.mode.is_job()
        && view.tasks_of_service(service.id).any(|task| task.is_wanted() && !plan::is_current(view, service, task))
}

/// `volumes` has the snapshot that each volume gets, or `None` if it starts empty.
pub fn affected(
    view: &View,
    services: &[&Service],
    scope: RestoreScope,
    whose: &Whose,
    volumes: &BTreeMap<&str, Option<&Snapshot>>,
) -> Affected {
    let is_later =
        |service: &Service, snapshot: &Option<&Snapshot>| snapshot.is_none_or(|it| is_later(view, service, it, whose));
    let precedes_first_run = |service: &Service, snapshot: &Option<&Snapshot>| {
        snapshot.is_none_or(|snapshot| revision::precedes_first_run(view, service, whose, snapshot))
    };
    affected_by(view, services, scope, volumes, is_later, precedes_first_run)
}

/// `is_later`: whether a service may have completed after the time of a volume's new content. `precedes_first_run`: whether
/// that content is known to be from before the service's present version first ran.
pub(super) fn affected_by<Content>(
    view: &View,
    services: &[&Service],
    scope: RestoreScope,
    volumes: &BTreeMap<&str, Content>,
    is_later: impl Fn(&Service, &Content) -> bool,
    precedes_first_run: impl Fn(&Service, &Content) -> bool,
) -> Affected {
    let mounted: Mounted = services.iter().map(|it| (it.id, coverage::volumes_of(view, it))).collect();
    let (mut found, mut held) = (Affected::default(), BTreeSet::new());
    for service in services.iter().filter(|it| has_completed(view, it)) {
        let name = &service.spec.name;
        let written = volumes.iter().filter(|(volume, _)| may_write_volume(services, &mounted, service, volume));
        let written: Vec<&Content> = written.map(|(_, content)| content).collect();
        if !written.iter().any(|content| is_later(service, content)) {
            found.completed.push(name.clone());
        } else if service.one_shot.skipped == Some(service.spec_version)
            && !written.iter().all(|content| precedes_first_run(service, content))
        {
            // The data may have the schema of the release that was rolled back, which this version could damage.
            found.completed.push(name.clone());
            let renames = view.renames_of(owner_of(service));
            let is_from_rename = renames.first().is_some_and(|rename| rename.index > service.spec_written.index);
            let reason = if is_from_rename { "last ran before its stack was renamed" } else { "was rolled back" };
            found.missed.push((name.clone(), reason));
        } else if is_migration(view, service) {
            found.reruns.push(name.clone());
            held.insert(service.id);
        } else {
            found.completed.push(name.clone());
            found.missed.push((name.clone(), "completed after the data was copied"));
        }
    }
    let may_stop = |it: &Service| !found.completed.contains(&it.spec.name) && !is_updating(view, it);
    let must_stop = |it: &Service| {
        // The other replicas of a service with a volume for each slot go on serving.
        let is_restored = |(name, source): (&String, &String)| {
            volumes.contains_key(name.as_str())
                && (crate::volume::is_singleton(&it.spec) || !template::task::is_template(source))
        };
        scope == RestoreScope::Stack || mounted[&it.id].iter().any(is_restored)
    };
    held.extend(services.iter().filter(|it| may_stop(it) && must_stop(it)).map(|it| it.id));
    let mut all = with_dependents(services, held);
    // Its failures so far would delay it, or have used up its attempts. It may stay down all the same, so its dependents
    // are left running: once stopped, they would wait for it.
    let is_out = |service: &Service| {
        scope.is_recovery() && service.spec.schedule.is_none() && matches!(health::replicas(view, service), (0, 1..))
    };
    let stays_lost = |name: &String| {
        let is_lost = |record: &Volume| recovery::is_lost(view, record) && !copies::is_unwritten(view, record);
        !volumes.contains_key(name.as_str()) && view.volume_by_name(name).is_some_and(|record| is_lost(record))
    };
    let may_recover = |service: &Service| is_out(service) && !mounted[&service.id].keys().any(stays_lost);
    all.extend(services.iter().filter(|service| may_recover(service)).map(|service| service.id));
    found.held = services.iter().filter(|it| all.contains(&it.id) && may_stop(it)).map(|it| it.id).collect();
    found
}

/// A warning for each migration whose work may be lost with the data of the services that `loses_data` selects.
///
/// They do not run again by themselves, because the user may be about to import data with another schema.
pub fn lost_migrations(view: &View, loses_data: impl Fn(&Service) -> bool) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for services in members(view).values() {
        let users: BTreeSet<ServiceId> = services.iter().filter(|it| loses_data(it)).map(|it| it.id).collect();
        if users.is_empty() {
            continue;
        }
        let migrations = services.iter().filter(|it| has_completed(view, it) && is_migration(view, it));
        let has_volumes = |it: &Service| !coverage::volumes_of(view, it).is_empty();
        let writers = migrations.filter(|it| may_write_to(services, it, has_volumes(it), users.clone()));
        for name in writers.map(|it| &it.spec.name) {
            warnings.push(WarningCode::NotRunAgain.with(format!(
                "service {name} has completed and does not run again; if it has to set up the new data, run \
                 \"swarm service update --force {name}\" once the services that it needs are up"
            )));
        }
    }
    warnings
}

pub fn has_completed(view: &View, service: &Service) -> bool {
    service.spec.can_complete() && service.spec.schedule.is_none() && release::has_completed(view, service)
}

pub(super) fn is_migration(view: &View, service: &Service) -> bool {
    service.spec.runs_with_release() || release::is_awaited(view, service)
}

/// By service, the result of [`coverage::volumes_of`].
pub(super) type Mounted = BTreeMap<ServiceId, BTreeMap<String, String>>;

/// Whether `service` may write to the volume, by itself or through one of the stack's other `services`.
pub(super) fn may_write_volume(services: &[&Service], mounted: &Mounted, service: &Service, volume: &str) -> bool {
    let users = services.iter().map(|user| user.id).filter(|id| mounted[id].contains_key(volume)).collect();
    may_write_to(services, service, !mounted[&service.id].is_empty(), users)
}

/// Whether `service` may write to the data of `users`. All are among the `services` of one stack.
fn may_write_to(services: &[&Service], service: &Service, has_volumes: bool, users: BTreeSet<ServiceId>) -> bool {
    // One that names nothing may write to any of the stack's databases.
    let is_unknown = service.spec.depends_on.is_empty() && !has_volumes;
    is_unknown || with_dependents(services, users).contains(&service.id)
}

/// Adds the services that depend on these or share their network, and so on.
fn with_dependents(services: &[&Service], mut found: BTreeSet<ServiceId>) -> BTreeSet<ServiceId> {
    let mut left: Vec<&Service> = services.iter().copied().filter(|it| found.contains(&it.id)).collect();
    while let Some(next) = left.pop() {
        let name = &next.spec.name;
        let needs =
            |it: &&Service| it.spec.task.network_of == *name || it.spec.depends_on.iter().any(|on| on.service == *name);
        left.extend(services.iter().copied().filter(needs).filter(|it| found.insert(it.id)));
    }
    found
}

/// Whether the service may have completed after the snapshot was started.
fn is_later(view: &View, service: &Service, snapshot: &Snapshot, whose: &Whose) -> bool {
    let mut completed = view.tasks_of_service(service.id).filter(|task| task.status.state == TaskState::Complete);
    let is_own = matches!(whose, Whose::Own(own) if own.owns(snapshot));
    completed.any(|task| match snapshot.index() {
        _ if !is_own => true,
        Some(index) if task.ended_index > 0 => task.ended_index > index,
        _ => task.ended.unwrap_or(WallTime(0)) + CLOCK_MARGIN > snapshot.time,
    })
}
