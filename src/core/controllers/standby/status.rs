//! What needs attention about standbys.

use super::promotion::{self, Obstacle};
use super::{Group, Loss, groups, stream, target};
use crate::model::{Advice, Problem, ProblemKind, Promotion, Remedy, Volume, advise};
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
    let mut all = group.unit.records(view).filter_map(|record| record.standby.as_ref());
    all.find(|standby| standby.failures >= FAILURES).map(|standby| standby.error.as_str())
}

/// The group's most urgent problem.
pub fn problem(view: &View, group: &Group, now: WallTime) -> Option<Problem> {
    let name = group.unit.names.first()?;
    let new = |message, remedy| Problem::advised(ProblemKind::Volume, name, "standby", now, message, remedy);
    if view.is_drill() || group.unit.records(view).any(|record| record.promotion().is_some()) {
        return None;
    }
    if group.loss(view).is_some() && !crate::maintenance::may_be_rebooting(view, group.unit.node) {
        let (message, remedy) = lost(view, group, now);
        let node = view.is_node_down(group.unit.node).then(|| view.node_name(group.unit.node));
        return Some(new(message, remedy).critical_if(true).caused_by(node.as_deref()));
    }
    // The run pauses if its node does not return, and that is reported.
    if target::is_in_maintenance(view, group) {
        return None;
    }
    let is_passing = group.is_switching(view) || target::is_absent_briefly(view, group, now);
    let message = behind(view, group, now)
        .or_else(|| stream::problem(view, group, now))
        .or_else(|| unfit(view, group, now).filter(|_| !is_passing))?;
    Some(new(message, advise!("see {}", Advice::volume_standbys())))
}

fn lost(view: &View, group: &Group, now: WallTime) -> (String, Remedy) {
    let (name, source) = (&group.unit.names[0], view.node_name(group.unit.node));
    let Some(copy) = group.promotable(view) else {
        let way_on = group.partial_remedy(view).unwrap_or_else(|| crate::copies::loss_advice(name));
        let remedy = advise!("bring that data back, or {}", way_on);
        return (format!("its data on {source} is out of reach, and it has no complete standby"), remedy);
    };
    let (target, age) = (view.node_name(copy.node), rough_duration(now.since(copy.time)));
    if view.is_node_lost(copy.node) {
        let remedy = advise!("bring one of those hosts back, or {}", crate::copies::loss_advice(name));
        return (format!("its data on {source} is out of reach, and so is its standby on {target}"), remedy);
    }
    let failed = group.unit.records(view).find(|record| !record.error.is_empty());
    let next = match promotion::automatic(view, group, now) {
        Ok(_) if group.loss(view) == Some(Loss::Node) => {
            "it will be promoted unless the host returns in time".to_owned()
        }
        Ok(_) => "it will be promoted unless the disk returns in time".to_owned(),
        Err(obstacle) => format!("it is not promoted unattended, because {obstacle}"),
    };
    let failed =
        failed.map(|record| format!("; the last move or promotion failed: {}", record.error)).unwrap_or_default();
    let backup = match group.unit.records(view).all(|record| crate::copies::has_newer_standby(view, record)) {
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
            let since = group.unit.records(view).filter_map(|record| Some(record.standby.as_ref()?.since)).max()?;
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
    match promotion::forecast(view, group, now) {
        Ok(_) | Err(Obstacle::Manual | Obstacle::NoCopy | Obstacle::Unused) => {
            let mut errors = group.unit.records(view).filter_map(|it| Some(it.standby.as_ref()?.image_error.clone()));
            let why = errors.find(|it| !it.is_empty()).or_else(|| group.misfit(view))?;
            Some(format!("its tasks may not start on the standby's node: {why}"))
        }
        Err(obstacle) => Some(format!("its standby would not be promoted unattended, because {obstacle}")),
    }
}

/// Nobody was asked, so the loss is reported for a day.
fn promoted(record: &Volume, now: WallTime) -> Option<Problem> {
    let promotion = record.promoted.as_ref().filter(|it| it.is_automatic && now.since(it.started) < PROMOTED_TIME)?;
    let from = &promotion.from;
    let message = format!("{from} was lost, so its standby was promoted; {}", given_up(promotion));
    let remedy = format!(
        "if {from} returns, its data is kept as a separate copy; mute this problem once you have checked the application"
    );
    let problem = Problem::new(ProblemKind::Volume, &record.name, PROMOTED, promotion.started, message, remedy);
    // In the group of the outage it would join that incident, and get no notice of its own.
    Some(Problem { group: format!("{PROMOTED}/{}", promotion.started.0), ..problem })
}

/// The writes that a promotion gives up, as an interval that users can pass on to their customers.
pub fn given_up(promotion: &Promotion) -> String {
    if promotion.stream.is_some() {
        return "no acknowledged write was given up".to_owned();
    }
    // The times are shown in whole seconds, and the interval must contain every lost write.
    let end = |time: WallTime| (time + Duration::from_millis(999)).rfc3339();
    let copied = promotion.copied.rfc3339();
    match promotion.loss {
        Some(loss) if loss.fenced > loss.noticed => format!(
            "the writes from {copied} to {} were given up, or to {} if the application ran on",
            end(loss.noticed),
            end(loss.fenced)
        ),
        loss => format!(
            "the writes from {copied} to {} were given up",
            end(loss.map_or(promotion.started, |loss| loss.fenced))
        ),
    }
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
