//! Opens an incident for problems that last, and resolves it once they have all stayed away.

use crate::controller::Now;
use crate::health::{self, Findings};
use crate::model::{Alerting, Incident, MonitorRecord, NoticeEvent, Problem};
use crate::notify::{notice_of, queue};
use crate::store::View;
use crate::{Mono, WallTime};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a problem must last to be recorded, and how long it must be gone to clear.
const OPEN_AFTER: Duration = Duration::from_secs(8);
const CLEAR_AFTER: Duration = Duration::from_secs(15);
/// For this long, a problem joins the incident of its group without a notice of its own.
const JOIN_TIME: Duration = Duration::from_secs(120);
/// Between two writes that only update the figures in messages.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// More groups than this that are due at once become one incident.
const GROUPS_MAX: usize = 10;
/// With these limits the record fits into a log entry. Further problems wait for room, the most urgent first.
const PROBLEMS_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 500;

/// The timers, which start again with each leader.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// By problem ID: since when one has been found, and since when a recorded one has not.
    found: BTreeMap<String, (Mono, WallTime)>,
    missing: BTreeMap<String, Mono>,
    refresh_at: Mono,
}

impl Tracker {
    /// `has_ended` says whether the absence of an observed problem means that it is gone.
    pub fn advance(
        &mut self,
        record: &mut MonitorRecord,
        view: &View,
        found: &Findings,
        has_ended: impl Fn(&Problem) -> bool,
        now: Now,
    ) {
        // Of two with one ID, the first counts.
        let live: BTreeMap<String, &Problem> = found.problems.iter().rev().map(|it| (it.id(), it)).collect();
        let first_found = |id: &String| (id.clone(), self.found.get(id).copied().unwrap_or((now.mono, now.leader)));
        self.found = live.keys().map(first_found).collect();
        let starting: BTreeSet<String> = found.progress.iter().map(Problem::id).collect();
        let may_refresh = now.mono >= self.refresh_at;
        let mut missing = BTreeMap::new();
        for incident in &mut record.incidents {
            incident.problems.retain_mut(|old| {
                let id = old.id();
                // A second promotion is news, although the first is still reported.
                if live
                    .get(&id)
                    .is_some_and(|new| new.code == crate::standby::status::PROMOTED && new.since > old.since)
                {
                    self.found.insert(id, (now.mono, now.leader));
                    return false;
                }
                if let Some(new) = live.get(&id).map(|new| stored(new, old.since)) {
                    let has_new_figures = may_refresh && new.is_observed && new.message != old.message;
                    if has_new_figures
                        || old.is_recovering
                        || (new.severity, new.is_observed, &new.part) != (old.severity, old.is_observed, &old.part)
                    {
                        (*old, self.refresh_at) = (new, now.mono + REFRESH_INTERVAL);
                    }
                    return true;
                }
                if starting.contains(&id) || old.is_observed && !self.missing.contains_key(&id) && !has_ended(old) {
                    return health::exists(view, old);
                }
                old.is_recovering = old.is_observed;
                let since = *missing.entry(id.clone()).or_insert(self.missing.get(&id).copied().unwrap_or(now.mono));
                now.mono.since(since) < CLEAR_AFTER && health::exists(view, old)
            });
        }
        self.missing = missing;
        let ended: Vec<Incident> = record.incidents.extract_if(.., |incident| incident.problems.is_empty()).collect();
        for incident in ended.iter().filter(|incident| incident.is_announced) {
            queue(record, notice_of(incident, NoticeEvent::Resolved, now.leader));
        }
        let alerting = view.cluster().map(|cluster| cluster.alerting.clone()).unwrap_or_default();
        self.step_down(record, &alerting, now.leader);
        self.open(record, live, now);
        announce(record, &alerting, now.leader);
    }

    /// Resolves the incidents of which only muted or less severe problems go on. Those are announced by themselves.
    fn step_down(&self, record: &mut MonitorRecord, alerting: &Alerting, now: WallTime) {
        let mut notices = Vec::new();
        for incident in record.incidents.iter_mut().filter(|incident| incident.is_announced) {
            let first = &incident.first;
            let is_lesser = |it: &Problem| {
                it.id() != first.id() && (it.severity < first.severity || alerting.muted_until(it, now).is_some())
            };
            let goes_on = |it: &Problem| !self.missing.contains_key(&it.id());
            if incident.problems.iter().all(|it| is_lesser(it) && goes_on(it)) {
                let ended = Incident { problems: Vec::new(), ..incident.clone() };
                notices.push(notice_of(&ended, NoticeEvent::Resolved, now));
                incident.is_announced = false;
            }
        }
        notices.into_iter().for_each(|notice| queue(record, notice));
    }

    /// Once one problem of a group has lasted, records all of that group.
    fn open(&self, record: &mut MonitorRecord, mut live: BTreeMap<String, &Problem>, now: Now) {
        for problem in record.problems() {
            live.remove(&problem.id());
        }
        let found = |id: &String| self.found.get(id).copied().unwrap_or((now.mono, now.leader));
        let has_lasted =
            |(id, problem): &(&String, &&Problem)| problem.is_observed || now.mono.since(found(id).0) >= OPEN_AFTER;
        let due: BTreeSet<&String> = live.iter().filter(has_lasted).map(|(_, problem)| &problem.group).collect();
        let new = live.iter().filter(|(_, problem)| due.contains(&problem.group));
        let mut new: Vec<Problem> = new.map(|(id, problem)| stored(problem, problem.since.min(found(id).1))).collect();
        new.sort_by_key(|problem| Reverse(urgency(problem)));
        new.truncate(PROBLEMS_MAX.saturating_sub(record.problems().count()));
        for problem in new {
            let is_related = |incident: &&mut Incident| match due.len() > GROUPS_MAX {
                true => incident.opened == now.leader,
                false => incident.first.group == problem.group && now.leader.since(incident.opened) < JOIN_TIME,
            };
            match record.incidents.iter_mut().find(is_related) {
                Some(incident) => incident.problems.push(problem),
                None => {
                    let (first, problems) = (problem.clone(), vec![problem]);
                    record.incidents.push(Incident {
                        number: 0,
                        opened: now.leader,
                        first,
                        problems,
                        is_announced: false,
                    });
                }
            }
        }
    }
}

/// Queues a notice for each incident that is new, has become more severe, or is no longer muted.
fn announce(record: &mut MonitorRecord, alerting: &Alerting, now: WallTime) {
    let mut notices = Vec::new();
    for incident in &mut record.incidents {
        let audible = incident.problems.iter().filter(|problem| alerting.muted_until(problem, now).is_none());
        let problems: Vec<Problem> = audible.cloned().collect();
        let worst = problems.iter().max_by_key(|problem| urgency(problem)).cloned();
        if let Some(worst) = worst.filter(|worst| !incident.is_announced || worst.severity > incident.first.severity) {
            record.last_incident += u64::from(!incident.is_announced);
            let number = if incident.is_announced { incident.number } else { record.last_incident };
            (incident.number, incident.first, incident.is_announced) = (number, worst, true);
            notices.push(notice_of(&Incident { problems, ..incident.clone() }, NoticeEvent::Opened, now));
        }
    }
    notices.into_iter().for_each(|notice| queue(record, notice));
}

/// The more severe one, then the cause before its effects.
fn urgency(problem: &Problem) -> impl Ord + use<> {
    (problem.severity, problem.matches(&problem.group), Reverse(problem.kind))
}

pub(super) fn stored(problem: &Problem, since: WallTime) -> Problem {
    let mut problem = Problem { since, ..problem.clone() };
    for text in [&mut problem.message, &mut problem.remedy] {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    }
    problem
}
