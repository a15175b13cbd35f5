//! Runs on every node, and announces that its manager cannot write the store. With a single manager nothing else could:
//! a notice needs a write, and a manager whose disk has failed stops. So the channels are remembered from before that.

use super::Message;
use super::alarm::Alarm;
use crate::controller::{Controller, Effects, Input, Now};
use crate::model::{Advice, Cluster, Problem, ProblemKind, advise};
use crate::store::View;
use crate::{Mono, NodeId, WallTime};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const ANNOUNCE_AFTER: Duration = Duration::from_secs(9);
/// A manager that has failed is started again and again, and may run for a moment each time.
const CLEAR_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub enum Request {
    Examine,
    Send(Message),
}

impl From<Message> for Request {
    fn from(message: Message) -> Self {
        Self::Send(message)
    }
}

#[derive(Debug)]
pub enum Response {
    /// `node` is `None` outside a cluster. `fault` is why its manager has stopped, or why its disk takes no writes.
    Examined {
        node: Option<NodeId>,
        fault: Option<String>,
    },
    Sent(Result<(), String>),
}

#[derive(Debug, Default)]
pub struct StoreWatchdog {
    manager: Option<Manager>,
    check_at: Mono,
    is_examining: bool,
}

/// This node, from when it last had a store.
#[derive(Debug)]
struct Manager {
    id: NodeId,
    name: String,
    cluster: Cluster,
    /// When it last had a store or a fault. Without either, it was demoted.
    seen: Mono,
    fault: Option<Fault>,
    alarm: Alarm,
}

#[derive(Clone, Copy, Debug)]
struct Fault {
    since: WallTime,
    first: Mono,
    last: Mono,
}

impl Controller for StoreWatchdog {
    const NAME: &'static str = "store-watchdog";
    const INTERVAL: Duration = CHECK_INTERVAL;
    type Request = Request;
    type Response = Response;

    fn input(&mut self, now: Now, view: &View, input: Input<Response>, effects: &mut Effects<Request>) {
        match (input, &mut self.manager) {
            (Input::Response(op, Response::Sent(result)), Some(manager)) => {
                manager.alarm.sender.responded(now, op, result)
            }
            (Input::Response(_, Response::Examined { node, fault }), _) => {
                self.is_examining = false;
                self.remember(now.mono, view, node);
                self.manager.iter_mut().for_each(|manager| manager.judge(now, fault.as_deref()));
                self.manager.take_if(|manager| now.mono.since(manager.seen) > 2 * CLEAR_AFTER);
            }
            _ => {}
        }
        if let Some(Manager { alarm, cluster, .. }) = &mut self.manager {
            alarm.send(now, cluster, effects);
        }
        let is_manager = self.manager.is_some() || view.cluster().is_some();
        if is_manager && !self.is_examining && effects.is_due(self.check_at, now) {
            (self.is_examining, self.check_at) = (true, now.mono + CHECK_INTERVAL);
            effects.call(Request::Examine);
        }
    }
}

impl StoreWatchdog {
    fn remember(&mut self, now: Mono, view: &View, node: Option<NodeId>) {
        self.manager.take_if(|manager| Some(manager.id) != node);
        if let Some((id, cluster)) = node.zip(view.cluster()) {
            let (fault, alarm) = self.manager.take().map(|old| (old.fault, old.alarm)).unwrap_or_default();
            self.manager = Some(Manager {
                id,
                name: view.node_name(id),
                cluster: Cluster::clone(cluster),
                seen: now,
                fault,
                alarm,
            });
        }
    }
}

impl Manager {
    fn judge(&mut self, now: Now, reason: Option<&str>) {
        let Some(reason) = reason else {
            if self.fault.take_if(|fault| now.mono.since(fault.last) >= CLEAR_AFTER).is_some() {
                self.alarm.resolve(now);
            }
            return;
        };
        let fault = self.fault.get_or_insert(Fault { since: now.host, first: now.mono, last: now.mono });
        (fault.last, self.seen) = (now.mono, now.mono);
        if now.mono.since(fault.first) >= ANNOUNCE_AFTER {
            let message = format!("it cannot write the cluster's store: {reason}");
            let remedy = advise!("check its disk, and run {} there", Advice::doctor());
            let problem = Problem::advised(ProblemKind::Manager, &self.name, "store", fault.since, message, remedy);
            self.alarm.raise(now, &self.cluster, problem.critical_if(true));
        }
    }
}
