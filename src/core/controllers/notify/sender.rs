//! Serves each channel from a record's queue: one message at a time, in order, with a backoff after failures.

use super::{Message, notice_of};
use crate::backoff::Backoff;
use crate::controller::{Effects, Now, OpId};
use crate::model::{Channel, ChannelKind, Cluster, Delivery, MonitorRecord, Notice, NoticeEvent, TaskStatus};
use crate::{Mono, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Between two messages to one channel. Notices that arrive meanwhile share the next one.
const PAUSE: Duration = Duration::from_secs(3);
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// Alertmanager forgets an alert that is not repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct State {
    delivery: Delivery,
    /// The request in flight, and the last notice that it covers.
    call: Option<(OpId, u64)>,
    send_at: Mono,
    /// When the open incidents or the heartbeat are due again.
    repeat_at: Mono,
    retry: Backoff,
    /// Advances after each failure, so a channel stays with a manager that can reach it.
    turn: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sender {
    /// By name.
    channels: BTreeMap<String, State>,
    /// The managers that are asked in turn when this one cannot deliver.
    pub relays: Vec<NodeId>,
}

impl Sender {
    pub fn deliveries(&self) -> Vec<Delivery> {
        self.channels.values().map(|state| state.delivery.clone()).collect()
    }

    /// Starts the messages that are due. Returns whether a heartbeat is, which needs [`Self::beat`].
    pub fn send<Q: From<Message>>(
        &mut self,
        now: Now,
        cluster: &Cluster,
        record: &MonitorRecord,
        effects: &mut Effects<Q>,
    ) -> bool {
        let alerting = &cluster.alerting;
        self.channels
            .retain(|name, state| alerting.channel(name).is_some_and(|it| it.created == state.delivery.created));
        let mut is_beat_due = false;
        for channel in &alerting.channels {
            let state = self.channels.entry(channel.name.clone()).or_insert_with(|| State::new(channel, record));
            if state.call.is_some() {
                continue;
            }
            // What happens in a drill is no news afterwards either.
            if cluster.drill.is_some() {
                state.delivery.sent = Some(record.last_notice);
                continue;
            }
            if channel.kind == ChannelKind::Heartbeat {
                is_beat_due |= effects.is_due(state.repeat_at.max(state.send_at), now);
                continue;
            }
            let (notices, dropped) = state.due(now, cluster, channel, record, effects);
            if notices.is_empty() {
                state.delivery.sent = Some(record.last_notice);
            } else if effects.is_due(state.send_at, now) {
                let message = Message {
                    dropped,
                    via: state.via(&self.relays),
                    ..Message::new(channel, cluster, now.host, notices)
                };
                (state.call, state.repeat_at) =
                    (Some((effects.call(message.into()), record.last_notice)), now.mono + REPEAT_INTERVAL);
            }
        }
        is_beat_due
    }

    /// Sends the heartbeats that are due.
    pub fn beat(&mut self, now: Now, cluster: &Cluster, effects: &mut Effects<Message>) {
        for channel in cluster.alerting.channels.iter().filter(|channel| channel.kind == ChannelKind::Heartbeat) {
            let is_due = |state: &&mut State| state.call.is_none() && state.repeat_at.max(state.send_at) <= now.mono;
            let Some(state) = self.channels.get_mut(&channel.name).filter(is_due) else { continue };
            let message =
                Message { via: state.via(&self.relays), ..Message::new(channel, cluster, now.host, Vec::new()) };
            (state.call, state.repeat_at) = (Some((effects.call(message), 0)), now.mono + channel.interval);
        }
    }

    pub fn responded(&mut self, now: Now, op: OpId, result: Result<(), String>) {
        let Some(state) = self.channels.values_mut().find(|state| state.call.is_some_and(|(call, _)| call == op))
        else {
            return;
        };
        let (delivery, covered) = (&mut state.delivery, state.call.take().map(|(_, covered)| covered));
        match result {
            Ok(()) => {
                (delivery.sent, delivery.failing_since, delivery.error) = (covered, None, String::new());
                state.send_at = now.mono + PAUSE;
                state.retry.reset();
            }
            Err(mut error) => {
                tracing::warn!(channel = delivery.channel, error, "cannot deliver a notification");
                TaskStatus::cut(&mut error);
                state.turn += 1;
                (delivery.failing_since, delivery.error) = (delivery.failing_since.or(Some(now.leader)), error);
                (state.send_at, state.repeat_at) = (now.mono + state.retry.next_delay(), now.mono);
            }
        }
    }
}

impl State {
    fn new(channel: &Channel, record: &MonitorRecord) -> Self {
        let fresh = Delivery { channel: channel.name.clone(), created: channel.created, ..Delivery::default() };
        let delivery = record.delivery(channel).cloned().unwrap_or(fresh);
        Self { delivery, call: None, send_at: Mono(0), repeat_at: Mono(0), retry: RETRY, turn: 0 }
    }

    fn via(&self, relays: &[NodeId]) -> Option<NodeId> {
        relays.get((self.turn % (relays.len() + 1)).checked_sub(1)?).copied()
    }

    /// The notices of the channel's next message, and how many earlier ones were dropped.
    fn due<Q>(
        &self,
        now: Now,
        cluster: &Cluster,
        channel: &Channel,
        record: &MonitorRecord,
        effects: &mut Effects<Q>,
    ) -> (Vec<Notice>, u64) {
        let sent = self.delivery.sent;
        let is_new = |notice: &&Notice| sent.map_or(notice.time >= channel.created, |sent| notice.number > sent);
        let queued = || record.notices.iter().filter(is_new);
        let dropped =
            sent.map_or(0, |sent| record.last_notice.saturating_sub(sent).saturating_sub(queued().count() as u64));
        let mut notices: Vec<Notice> = queued().filter(|notice| channel.wants(notice)).cloned().collect();
        // A channel that is new or has missed something is told what is open.
        let repeats =
            channel.kind == ChannelKind::Alertmanager && (!notices.is_empty() || effects.is_due(self.repeat_at, now));
        if repeats || sent.is_none() || dropped > 0 {
            let is_told = |number: u64| queued().any(|notice| notice.incident == number);
            let open = record.incidents.iter().filter(|incident| incident.is_announced && !is_told(incident.number));
            let open = open.filter(|incident| {
                incident.problems.iter().any(|it| cluster.alerting.muted_until(it, now.leader).is_none())
            });
            notices.extend(
                open.map(|it| notice_of(it, NoticeEvent::Opened, it.opened)).filter(|notice| channel.wants(notice)),
            );
        }
        (notices, dropped)
    }
}
