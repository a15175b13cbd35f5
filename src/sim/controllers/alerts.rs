//! The monitor and the notifier, with hosts whose test writes fail and a receiver that is often away.

use super::{Executor, Leader, Progress, send};
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::world::World;
use std::collections::BTreeSet;
use swarm_core::controller::CallError;
use swarm_core::health::Measurements;
use swarm_core::model::{NodeState, NoticeEvent};
use swarm_core::monitor::{CheckResult, DiskCheck, Monitor, Observation, Request, Response};
use swarm_core::notify::{Message, Notifier};
use swarm_core::store::View;

pub const TOLD: &str = "a channel learns of each incident and of its end, and the incidents match the hosts' faults";
pub const RESOLVED_RIGHTLY: &str = "a problem is not resolved while its cause lasts";

/// Of the deliveries, while faults are injected.
const REFUSED_PERCENT: u32 = 30;

/// The numbers of the incidents that the receiver has heard of. Messages may be repeated, and may overtake each other.
#[derive(Debug, Default)]
pub struct Receiver {
    opened: BTreeSet<u64>,
    resolved: BTreeSet<u64>,
}

/// One host's disk never works, and another's does not until the faults stop.
const BROKEN: HostId = 1;
const REPAIRED: HostId = 2;

#[derive(Default)]
pub struct Polls;

impl Executor for Polls {
    type Controller = Monitor;

    fn execute(&mut self, world: &mut World, _: Leader, request: Request) -> Progress<Response> {
        match request {
            Request::Measure => {
                let replicating =
                    world.hosts.iter().filter(|host| host.daemon.is_some()).map(|host| host.node).collect();
                Progress::Done(Response::Measured(Measurements { replicating, ..Measurements::default() }))
            }
            Request::Observe { node, .. } => send("a poll of the monitor", node, |world, host| {
                let error = (host == BROKEN || host == REPAIRED && !world.calm).then(|| "I/O error".to_owned());
                let is_hidden = world.settings.mutation == Some(Mutation::HideFailedWrite)
                    && !world.check.receiver.opened.is_empty();
                let disks = vec![DiskCheck { error: error.filter(|_| !is_hidden), ..DiskCheck::default() }];
                Response::Observed(Ok(Observation { disks, gossip_alive: world.hosts.len(), ..Observation::default() }))
            }),
            Request::Check { .. } => Progress::Done(Response::Checked(CheckResult::Unknown("not modelled".to_owned()))),
        }
    }

    fn lost(error: CallError) -> Response {
        Response::Observed(Err(error))
    }
}

#[derive(Default)]
pub struct Deliveries;

impl Executor for Deliveries {
    type Controller = Notifier;

    fn execute(&mut self, world: &mut World, leader: Leader, message: Message) -> Progress<Result<(), String>> {
        send("a notification", message.via.unwrap_or(world.hosts[leader.host].node), |world, _| {
            world.receive_notices(message)
        })
    }

    fn lost(error: CallError) -> Result<(), String> {
        Err(error.message)
    }
}

impl World {
    fn receive_notices(&mut self, message: Message) -> Result<(), String> {
        if self.injects(REFUSED_PERCENT) {
            return if self.settings.mutation == Some(Mutation::IgnoreRefusal) {
                Ok(())
            } else {
                Err("refused".to_owned())
            };
        }
        let broken =
            self.check.newest().node(self.hosts[BROKEN].node).map(|it| format!("node/{}/disk", it.display_name()));
        for notice in message.notices {
            if notice.event == NoticeEvent::Opened {
                self.check.receiver.opened.insert(notice.incident);
            } else if notice.event == NoticeEvent::Resolved {
                self.check.receiver.resolved.insert(notice.incident);
                if notice.problems.iter().any(|problem| Some(problem.id()) == broken) {
                    self.check.fail(RESOLVED_RIGHTLY, notice.title);
                }
            }
        }
        Ok(())
    }

    /// Where the record differs from the hosts, or the receiver from the record.
    pub fn untold(&self, view: &View) -> Vec<String> {
        if !self.settings.asks.alerts {
            return Vec::new();
        }
        let (record, mut found) = (view.monitor().cloned().unwrap_or_default(), Vec::new());
        for node in view.nodes().filter(|node| node.status.state == NodeState::Ready) {
            let is_recorded = record.problems().any(|it| it.code == "disk" && it.name == node.display_name());
            if is_recorded != (node.id == self.hosts[BROKEN].node) {
                found.push(format!("the disk of {} is recorded as failed: {is_recorded}", node.display_name()));
            }
        }
        let Receiver { opened, resolved } = &self.check.receiver;
        let (told, open) = (opened - resolved, BTreeSet::from_iter(record.incidents.iter().map(|it| it.number)));
        if view.cluster().is_some_and(|cluster| !cluster.alerting.channels.is_empty()) && told != open {
            found.push(format!("the incidents {open:?} are open, and the receiver knows {told:?}"));
        }
        found
    }
}
