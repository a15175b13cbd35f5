//! Notifications: the queue of notices in the [`MonitorRecord`], the controllers that deliver them, and their formats.
//!
//! Delivery is at least once. A late request repeats a message, which its notices' numbers reveal.

mod alarm;
pub mod format;
mod notifier;
mod sender;
pub mod store_watchdog;
#[cfg(test)]
mod tests;
mod watchdog;

pub use notifier::Notifier;
pub use watchdog::Watchdog;

use crate::model::{Channel, ChannelKind, Cluster, Incident, MonitorRecord, Notice, NoticeEvent};
use crate::store::View;
use crate::{ClusterId, NodeId, WallTime};
use std::time::Duration;

/// The queue's limits. The oldest notices are dropped, and the next message says how many.
const NOTICES_MAX: usize = 64;
const NOTICE_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
const PROBLEMS_PER_NOTICE_MAX: usize = 5;

/// What is sent to one channel at once. A heartbeat has no notices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub channel: Channel,
    pub cluster: ClusterId,
    /// Those of [`Alerting`](crate::model::Alerting).
    pub cluster_name: String,
    pub link: String,
    /// By the sender's own clock.
    pub time: WallTime,
    pub notices: Vec<Notice>,
    /// Earlier notices that could not be delivered in time.
    pub dropped: u64,
    /// The manager that is to send it. `None`: this one.
    pub via: Option<NodeId>,
}

impl Message {
    /// For `swarm notify test`.
    pub fn test(channel: Channel, cluster: ClusterId, time: WallTime) -> Self {
        let (event, title) = (NoticeEvent::Test, format!("channel {} works", channel.name));
        let notice = Notice { number: 0, time, event, incident: 0, title, problems: Vec::new(), omitted: 0 };
        let (cluster_name, link) = Default::default();
        Self { channel, cluster, cluster_name, link, time, notices: vec![notice], dropped: 0, via: None }
    }

    pub fn new(channel: &Channel, cluster: &Cluster, time: WallTime, notices: Vec<Notice>) -> Self {
        let (cluster_name, link) = (cluster.alerting.cluster_name.clone(), cluster.alerting.link.clone());
        Self { channel: channel.clone(), cluster: cluster.id, cluster_name, link, time, notices, dropped: 0, via: None }
    }
}

/// A notice that has no number yet.
pub(crate) fn notice_of(incident: &Incident, event: NoticeEvent, time: WallTime) -> Notice {
    let first = &incident.first;
    let others = incident.problems.iter().filter(|problem| problem.id() != first.id());
    let mut problems: Vec<_> = [first].into_iter().chain(others).cloned().collect();
    let omitted = problems.len().saturating_sub(PROBLEMS_PER_NOTICE_MAX) as u64;
    problems.truncate(PROBLEMS_PER_NOTICE_MAX);
    let title = format!("{} {}", first.kind.as_str(), first.name);
    Notice { number: 0, time, event, incident: incident.number, title, problems, omitted }
}

pub(crate) fn queue(record: &mut MonitorRecord, notice: Notice) {
    record.last_notice += 1;
    record.notices.push(Notice { number: record.last_notice, ..notice });
}

/// Drops the notices that every channel has had, and those beyond the queue's limits.
pub(crate) fn trim(record: &mut MonitorRecord, view: &View, now: WallTime) {
    let channels = view.cluster().into_iter().flat_map(|cluster| &cluster.alerting.channels);
    let channels = channels.filter(|channel| channel.kind != ChannelKind::Heartbeat);
    let cursors: Vec<_> = channels.map(|it| record.delivery(it).and_then(|delivery| delivery.sent)).collect();
    // A new channel may have had its first message before that is stored. Its time of creation cannot tell what it still
    // needs, because that comes from another clock than the notices' times.
    let is_due = |notice: &Notice| cursors.iter().any(|sent| sent.is_none_or(|sent| notice.number > sent));
    record.notices.retain(|notice| is_due(notice) && now.since(notice.time) < NOTICE_AGE_MAX);
    record.notices.drain(..record.notices.len().saturating_sub(NOTICES_MAX));
}
