//! The controller that looks for [outdated images](super::outdated) once a day, and queues a notice for each new digest.
//!
//! A late request only reads a registry. The notices and the record of them are one write, so a new leader repeats none.

use super::outdated::{Lookup, Verdict, lookups};
use crate::controller::{Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::model::{Alerting, Channel, ImageCheck, MonitorRecord, Notice, NoticeEvent, TaskStatus};
use crate::store::View;
use crate::{Mono, WallTime, monitor, notify};
use std::collections::BTreeMap;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Of one check, so that they do not push problems out of the queue.
const NOTICES_MAX: usize = 10;

#[derive(Debug, Default)]
pub struct DailyCheck {
    asked: BTreeMap<OpId, Lookup>,
    /// Kept until they are stored, so that a conflict asks no registry again.
    results: Vec<(Lookup, Verdict)>,
    is_writing: bool,
    write_at: Mono,
}

impl Controller for DailyCheck {
    const NAME: &'static str = "outdated-images";
    const INTERVAL: Duration = Duration::from_secs(5);
    const CALLS_MAX: usize = 4;
    type Request = Lookup;
    type Response = Verdict;

    fn input(&mut self, now: Now, view: &View, input: Input<Verdict>, effects: &mut Effects<Lookup>) {
        match input {
            Input::Response(op, verdict) => self.results.extend(self.asked.remove(&op).map(|lookup| (lookup, verdict))),
            Input::Written(_, outcome) => {
                (self.is_writing, self.write_at) = (false, now.mono + Self::INTERVAL);
                if outcome == WriteOutcome::Applied {
                    effects.succeeded();
                }
            }
            Input::Wake | Input::Read(..) => {}
        }
        if self.is_writing || !self.asked.is_empty() {
            return;
        }
        let is_on =
            |alerting: &Alerting| alerting.outdated_images && alerting.channels.iter().any(Channel::wants_images);
        let last = view.monitor().and_then(|record| record.image_check.as_ref());
        let wait = last.map(|last| PERIOD.saturating_sub(now.leader.since(last.time))).unwrap_or_default();
        if !view.cluster().is_some_and(|it| is_on(&it.alerting)) || !effects.is_due(now.mono + wait, now) {
            self.results.clear();
        } else if self.results.is_empty() {
            self.asked.extend(lookups(view).into_iter().map(|lookup| (effects.call(lookup.clone()), lookup)));
        } else if effects.is_due(self.write_at, now) {
            let mut record = view.monitor().map_or_else(MonitorRecord::default, |record| (**record).clone());
            announce(&mut record, &self.results, now.leader);
            self.is_writing = true;
            effects.write(monitor::store(view, record));
        }
    }
}

fn announce(record: &mut MonitorRecord, results: &[(Lookup, Verdict)], time: WallTime) {
    let old = record.image_check.take().unwrap_or_default();
    let (mut new, mut titles) = (ImageCheck { time, ..ImageCheck::default() }, Vec::new());
    for (Lookup { tag, services, .. }, verdict) in results {
        match verdict {
            Verdict::Current => {}
            Verdict::Outdated(digest) => {
                if old.moved.get(tag) != Some(digest) {
                    titles.push(format!(
                        "{tag} has moved in its registry; an earlier version runs in {}",
                        services.join(", ")
                    ));
                }
                new.moved.insert(tag.clone(), digest.clone());
            }
            // Silence would pass for "current".
            Verdict::Unknown(reason) => {
                if !old.failed.contains(tag) {
                    titles.push(format!("cannot check whether {tag} is outdated: {reason}"));
                }
                new.failed.push(tag.clone());
                if let Some(digest) = old.moved.get(tag) {
                    new.moved.entry(tag.clone()).or_insert_with(|| digest.clone());
                }
            }
        }
    }
    if titles.len() > NOTICES_MAX {
        let more = titles.drain(NOTICES_MAX - 1..).count();
        titles.push(format!("{more} more images are outdated or cannot be checked; see \"swarm image outdated\""));
    }
    for mut title in titles {
        TaskStatus::cut(&mut title);
        let event = NoticeEvent::Image;
        notify::queue(record, Notice { number: 0, time, event, incident: 0, title, problems: Vec::new(), omitted: 0 });
    }
    record.image_check = Some(new);
}

#[cfg(test)]
mod tests {
    use super::super::outdated::tests::service;
    use super::*;
    use crate::control::alerting::{add_channel, set_settings};
    use crate::controller::Driver;
    use crate::controller::testing::Harness;
    use crate::model::ChannelKind;

    /// Under a new leader. Returns the numbers of lookups and of new notices.
    fn after(harness: &mut Harness<DailyCheck>, hours: u64, verdict: &Verdict) -> (usize, u64) {
        let notices = |harness: &Harness<DailyCheck>| harness.store.view().monitor().map_or(0, |it| it.last_notice);
        let (before, mut asked) = (notices(harness), 0);
        harness.now.leader = harness.now.leader + Duration::from_secs(hours * 3600);
        harness.driver = Driver::new(DailyCheck::default(), Some(1));
        harness.run(60, |_| {
            asked += 1;
            verdict.clone()
        });
        (asked, notices(harness) - before)
    }

    fn enabled(images: u128) -> Harness<DailyCheck> {
        let services = (1..=images).map(|id| service(id, &format!("db:{id}@sha256:a"), ""));
        let mut harness = Harness::new(DailyCheck::default(), services);
        let turn_on = |view: View| set_settings(&view, None, None, Some(true), WallTime(0));
        assert!(turn_on(harness.store.view()).is_err(), "nobody would be told");
        let channel = Channel::new("ops", ChannelKind::Webhook, "http://127.0.0.1");
        harness.commit(&add_channel(&harness.store.view(), channel, WallTime(0)).unwrap());
        assert_eq!(after(&mut harness, 0, &Verdict::Current), (0, 0), "it is off by default");
        harness.commit(&turn_on(harness.store.view()).unwrap());
        harness
    }

    #[test]
    fn each_new_digest_and_each_outage_is_announced_once() {
        let mut harness = enabled(1);
        let (b, c, down) =
            (Verdict::Outdated("b".into()), Verdict::Outdated("c".into()), Verdict::Unknown("401".into()));
        let days = [(0, &Verdict::Current), (23, &b), (1, &b), (24, &b), (24, &down), (24, &down), (24, &b), (24, &c)];
        let seen = days.map(|(hours, verdict)| after(&mut harness, hours, verdict));
        assert_eq!(seen, [(1, 0), (0, 0), (1, 1), (1, 0), (1, 1), (1, 0), (1, 0), (1, 1)]);
    }

    #[test]
    fn many_outdated_images_leave_room_in_the_queue() {
        assert_eq!(after(&mut enabled(100), 0, &Verdict::Outdated("b".into())), (100, 10));
    }
}
