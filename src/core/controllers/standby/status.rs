//! What needs attention about standbys.

use super::promotion::{self, Obstacle};
use super::{Group, groups};
use crate::model::{Advice, Problem, ProblemKind, Remedy, Volume, advise};
use crate::store::View;
use crate::units::{format_duration, rough_duration};

use crate::{WallTime, spec, volume};
use std::collections::BTreeMap;
use std::time::Duration;

/// Of the problem that says that writes were given up.
pub(crate) const PROMOTED: &str = "promoted";
/// Failed rounds in a row that are reported. One fails whenever a container starts during the freeze.
pub(super) const FAILURES: u32 = 3;
/// A round may be late by twice its interval, within these limits. The first one gets the longest time.
const LATENESS_MIN: Duration = Duration::from_secs(30);
const LATENESS_MAX: Duration = Duration::from_secs(600);
const PROMOTED_TIME: Duration = Duration::from_secs(24 * 3600);

pub fn problems(view: &View, now: WallTime) -> Vec<Problem> {
    let all = groups(view);
    let of_groups = all.iter().filter_map(|group| problem(view, group, now));
    of_groups.chain(view.volumes().filter_map(|record| promoted(record, now))).chain(unrecorded(view, now)).collect()
}

/// Why the group's rounds keep failing.
pub(super) fn failure<'a>(view: &'a View, group: &'a Group) -> Option<&'a str> {
    let mut all = group.records(view).filter_map(|record| record.standby.as_ref());
    all.find(|standby| standby.failures >= FAILURES).map(|standby| standby.error.as_str())
}

/// The group's most urgent problem.
pub fn problem(view: &View, group: &Group, now: WallTime) -> Option<Problem> {
    let name = group.names.first()?;
    let new = |message, remedy| Problem::advised(ProblemKind::Volume, name, "standby", now, message, remedy);
    if view.is_drill() || group.records(view).any(|record| record.promotion().is_some()) {
        return None;
    }
    if view.is_node_lost(group.node) || group.records(view).any(|it| crate::backup::recovery::is_lost(view, it)) {
        let (message, remedy) = lost(view, group, now);
        let node = view.is_node_down(group.node).then(|| view.node_name(group.node));
        return Some(new(message, remedy).critical_if(true).caused_by(node.as_deref()));
    }
    let message = behind(view, group, now).or_else(|| unfit(view, group, now))?;
    Some(new(message, advise!("see {}", Advice::volume_standbys())))
}

fn lost(view: &View, group: &Group, now: WallTime) -> (String, Remedy) {
    let (name, source) = (&group.names[0], view.node_name(group.node));
    let Some(copy) = group.copy(view) else {
        let way_on = group.partial_remedy(view).unwrap_or_else(|| crate::copies::loss_advice(name));
        let remedy = advise!("bring that data back, or {}", way_on);
        return (format!("its data on {source} is out of reach, and it has no complete standby"), remedy);
    };
    let (target, age) = (view.node_name(copy.node), rough_duration(now.since(copy.time)));
    if view.is_node_lost(copy.node) {
        let remedy = advise!("bring one of those hosts back, or {}", crate::copies::loss_advice(name));
        return (format!("its data on {source} is out of reach, and so is its standby on {target}"), remedy);
    }
    let failed = group.records(view).find(|record| !record.error.is_empty());
    let next = match promotion::automatic(view, group, now) {
        Ok(_) => "it will be promoted unless the host returns in time".to_owned(),
        Err(Obstacle::NotLost) if !view.is_node_lost(group.node) => {
            "it is not promoted unattended while the host is up".to_owned()
        }
        Err(obstacle) => format!("it is not promoted unattended, because {obstacle}"),
    };
    let failed =
        failed.map(|record| format!("; the last move or promotion failed: {}", record.error)).unwrap_or_default();
    let backup = match group.records(view).all(|record| crate::copies::has_newer_standby(view, record)) {
        true => Remedy::default(),
        false => advise!("; its backup is newer, and {} uses that", Advice::backup_restore()),
    };
    (
        format!("its data on {source} is out of reach, and the standby on {target} is {age} old; {next}{failed}"),
        advise!(
            "bring that data back, or run {} to go on without the data that was written since the copy{}",
            Advice::volume_promote(name),
            backup
        ),
    )
}

fn behind(view: &View, group: &Group, now: WallTime) -> Option<String> {
    let every = group.policy.every;
    let (state, is_late) = match group.copy(view) {
        Some(copy) => {
            let (age, node) = (now.since(copy.time), view.node_name(copy.node));
            (
                format!("its standby on {node} is {} old", rough_duration(age)),
                age > every + (every * 2).clamp(LATENESS_MIN, LATENESS_MAX),
            )
        }
        None => {
            let since = group.records(view).filter_map(|record| Some(record.standby.as_ref()?.since)).max()?;
            ("it has no standby yet".to_owned(), now.since(since) > LATENESS_MAX)
        }
    };
    match failure(view, group) {
        Some(error) => Some(format!("{state}: {error}")),
        None => is_late.then(|| format!("{state}, although a round is due every {}", format_duration(every))),
    }
}

/// What would keep a punctual standby from taking over.
fn unfit(view: &View, group: &Group, now: WallTime) -> Option<String> {
    match promotion::check(view, group, now + promotion::wait(view, group)) {
        Ok(_) | Err(Obstacle::Manual | Obstacle::NoCopy | Obstacle::Unused) => {
            let mut errors = group.records(view).filter_map(|it| Some(it.standby.as_ref()?.image_error.clone()));
            let why = errors.find(|it| !it.is_empty()).or_else(|| group.misfit(view))?;
            Some(format!("its tasks may not start on the standby's node: {why}"))
        }
        Err(obstacle) => Some(format!("its standby would not be promoted unattended, because {obstacle}")),
    }
}

/// Nobody was asked, so the loss is reported for a day.
fn promoted(record: &Volume, now: WallTime) -> Option<Problem> {
    let promotion = record.promoted.as_ref().filter(|it| it.is_automatic && now.since(it.started) < PROMOTED_TIME)?;
    let (from, age) = (&promotion.from, rough_duration(promotion.started.since(promotion.copied)));

    let message = format!(
        "{from} was lost, so its standby was promoted; the copy was {age} old, and the writes since it were given up"
    );
    let remedy = format!(
        "if {from} returns, its data is kept as a separate copy; mute this problem once you have checked the application"
    );
    let problem = Problem::new(ProblemKind::Volume, &record.name, PROMOTED, promotion.started, message, remedy);
    // In the group of the outage it would join that incident, and get no notice of its own.
    Some(Problem { group: format!("{PROMOTED}/{}", promotion.started.0), ..problem })
}

/// The volumes of several replicas that no service owns. They have no record, and so no copy that is the current one.
fn unrecorded(view: &View, now: WallTime) -> impl Iterator<Item = Problem> {
    let services = view.services().filter(|it| it.spec.task.standby.is_some() && it.spec.task.one_off.is_none());
    let mut found = BTreeMap::new();
    for task in services.filter_map(|it| view.tasks_of_service(it.id).find(|task| task.is_wanted() && task.is_up())) {
        let (container, claims) = (&task.spec.container, volume::claims(view, task));
        let written = spec::local_volumes(task)
            .into_iter()
            .filter(|it| spec::written_sources(container).any(|own| own == it.source));
        let unowned =
            written.filter(|it| !container.has_files_in(&it.name) && claims.iter().all(|claim| claim.id != it.id));
        found.extend(unowned.map(|it| (it.name, &task.service_name)));
    }
    found.into_iter().map(move |(name, service)| {
        let message = format!("no standby protects it, because the replicas of {service} are not bound to one copy");
        let remedy = "run one replica, name the volume for each slot, or set x-placement: any if it is a cache";
        Problem::new(ProblemKind::Volume, &name, "standby", now, message, remedy.to_owned())
    })
}
