//! One problem that a manager announces from memory, because the store cannot take it.

use super::sender::Sender;
use super::{Message, notice_of, queue};
use crate::controller::{Effects, Now};
use crate::model::{Cluster, Incident, MonitorRecord, NoticeEvent, Problem};

const NOTICES_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Alarm {
    record: MonitorRecord,
    pub sender: Sender,
}

impl Alarm {
    /// Does nothing if it is raised already, or muted.
    pub fn raise(&mut self, now: Now, cluster: &Cluster, first: Problem) {
        if self.record.incidents.is_empty() && cluster.alerting.muted_until(&first, now.leader).is_none() {
            // Leaders count their incidents from 1, so a time is not among them.
            let (number, problems) = (now.host.0.unsigned_abs(), vec![first.clone()]);
            let incident = Incident { number, opened: now.host, first, problems, is_announced: true };
            queue(&mut self.record, notice_of(&incident, NoticeEvent::Opened, now.host));
            self.record.incidents.push(incident);
        }
    }

    pub fn resolve(&mut self, now: Now) {
        if let Some(incident) = self.record.incidents.pop() {
            queue(&mut self.record, notice_of(&incident, NoticeEvent::Resolved, now.host));
        }
    }

    pub fn send<Q: From<Message>>(&mut self, now: Now, cluster: &Cluster, effects: &mut Effects<Q>) {
        self.record.notices.drain(..self.record.notices.len().saturating_sub(NOTICES_MAX));
        self.sender.send(now, cluster, &self.record, effects);
    }
}
