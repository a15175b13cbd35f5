//! Maintenance runs: the executors of their controllers, the nodes' commands, and an operator.
//!
//! An instruction reaches a node, and its report the leader, when the leader polls while that node's session is open.

use crate::check::Checks;
use crate::controllers::{Executor, Leader, Progress, ResponseOf, send};
use crate::manager::ManagerWake;
use crate::net::HostId;
use crate::settings::SECOND;
use crate::submit::{For, LEADER_WAIT_US};
use crate::table::Source;
use crate::world::{Event, World};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::control::{Refusal, maintenance as control};
use swarm_core::controller::CallError;
use swarm_core::maintenance::cleanup::{Discard, UpgradeCleanup};
use swarm_core::maintenance::coordinator::{Coordinator, Observation, Request};
use swarm_core::maintenance::{Manager, Report, active, instruction};
use swarm_core::model::*;
use swarm_core::store::{Txn, View};
use swarm_core::{NodeId, WallTime};

pub const ONE_AT_A_TIME: &str = "one node is in maintenance at a time";
pub const DRAINED_FIRST: &str = "no task runs on a node whose maintenance command starts";
pub const BINARY_KEPT: &str = "the binary of an unfinished upgrade is not discarded";
pub const RESTORED: &str = "a maintained node gets its availability back";

/// A run's nodes at most, so that it ends within the time that a cluster has to converge.
const NODES_MAX: usize = 5;
/// Longer than a stopping daemon waits for the leader.
const ABSENCE_US: (u64, u64) = (4 * SECOND, 12 * SECOND);

/// A step that a node has begun. It survives a reboot, as the node's journal does.
#[derive(Clone, Copy, Debug)]
pub struct Begun {
    ends_at: u64,
    outcome: StepOutcome,
    /// [`Checks::maintenance_pauses`] when it began. Once the run has paused, an operator may give the command up.
    pauses: Option<u64>,
}

/// By host and step.
pub type Journals = BTreeMap<(HostId, u64), Begun>;

pub fn spec(timeout_s: u64) -> MaintenanceSpec {
    let timeout = Duration::from_secs(timeout_s);
    MaintenanceSpec { action: MaintenanceAction::Command, drain: true, force: false, timeout }
}

/// Starts a run, or steers the active one. This operator never forces a running command to be given up.
pub fn wish(rng: &mut StdRng, view: &View, now: WallTime) -> Result<Txn, Refusal> {
    match (active(view), rng.random_range(0..10)) {
        (None, _) => {
            let nodes = view.nodes().map(|node| node.id).sample(rng, NODES_MAX);
            let (id, mut spec) = (rng.random::<u64>(), MaintenanceSpec { force: rng.random_bool(0.8), ..spec(30) });
            if rng.random_bool(0.25) {
                // Each run has its own binary, whose checksum is the run's ID.
                let (sha256, version, ready_timeout) = (id.to_string(), String::new(), spec.timeout);
                let target = UpgradeTarget { sha256, size: 1, version, source: nodes[0], ready_timeout };
                spec.action = MaintenanceAction::Upgrade(target);
            }
            control::start(view, id, spec, &nodes, now).map(|(txn, _)| txn)
        }
        (Some(_), 0) => control::cancel(view, false, now),
        (Some(_), 1..3) => control::skip(view, false, now),
        (Some(_), _) => control::resume(view, false, now).map(|(txn, _)| txn),
    }
}

#[derive(Default)]
pub struct Runs;

impl Executor for Runs {
    type Controller = Coordinator;

    fn execute(&mut self, world: &mut World, leader: Leader, request: Request) -> Progress<Option<Observation>> {
        Progress::Done(match request {
            Request::Observe => world.observe(leader),
            Request::TransferLeadership => {
                world.note(&format!("h{} hands over before its maintenance", leader.host));
                world.wake_manager(leader.host, 0, ManagerWake::Transfer);
                None
            }
        })
    }

    fn lost(_: CallError) -> Option<Observation> {
        None
    }
}

#[derive(Default)]
pub struct Binaries;

impl Executor for Binaries {
    type Controller = UpgradeCleanup;

    fn execute(&mut self, _: &mut World, _: Leader, request: Discard) -> Progress<ResponseOf<Self>> {
        send("a binary to discard", request.node, move |world, host| {
            if active(world.check.newest()).is_some_and(|run| run.id.to_string() == request.sha256) {
                world.check.fail(BINARY_KEPT, format!("on h{host}"));
            }
            Ok(())
        })
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }
}

impl World {
    fn observe(&mut self, Leader { host, term }: Leader) -> Option<Observation> {
        let manager = self.manager(host)?;
        let view = manager.store.view();
        let managers = manager.consensus.status().members.iter().map(Manager::from).collect();
        let run = active(&view)?;
        let report = run.step.as_ref().and_then(|step| self.instruct(host, term, &view, step.node));
        // Once users are gone, nobody else would end it.
        if self.calm
            && run.state == MaintenanceState::Paused
            && let Ok(txn) = control::cancel(&view, false, self.wall(host))
        {
            self.submit(host, txn, Source::User, For::Nobody, LEADER_WAIT_US);
        }
        Some(Observation { leader: self.hosts[host].node, managers, report })
    }

    fn instruct(&mut self, leader: HostId, term: u64, view: &View, node: NodeId) -> Option<Report> {
        let (step, host) = (instruction(view, node)?.step, *self.nodes.get(&node)?);
        let is_awake = self.hosts[host].daemon.is_some() && self.hosts[host].paused_until <= self.now;
        if !is_awake || !self.net.is_linked(leader, host) || !self.term(leader, term)?.sessions.has(node) {
            return None;
        }
        let Some(begun) = self.journals.get(&(host, step)).copied() else {
            // An instruction of a deposed leader may be outdated; then only the journal is promised to hold.
            let is_current = instruction(self.check.newest(), node).is_some_and(|newest| newest.step == step);
            self.begin_command(host, step, is_current);
            return None;
        };
        (self.now >= begun.ends_at).then(|| Report { step, result: StepResult::new(begun.outcome, "simulated") })
    }

    fn begin_command(&mut self, host: HostId, step: u64, is_current: bool) {
        let running = self.hosts[host].engine.all_running().next();
        if let Some(task) = running.filter(|_| is_current) {
            self.check.fail_for(&[task], DRAINED_FIRST, format!("task {task} on h{host}"));
        }
        let (now, pauses) = (self.now, self.check.maintenance_pauses);
        let is_waited_for = |begun: &Begun| begun.ends_at > now && begun.pauses == Some(pauses);
        if let Some(((other, _), _)) = self.journals.iter().find(|(_, begun)| is_current && is_waited_for(begun)) {
            self.check.fail(ONE_AT_A_TIME, format!("h{host} begins while the command of h{other} runs"));
        }
        let outcome =
            if self.script.is_none() && self.chance(10) { StepOutcome::Failed } else { StepOutcome::Succeeded };
        let takes = self.draw(ABSENCE_US.0, ABSENCE_US.1);
        self.journals
            .insert((host, step), Begun { ends_at: now + takes, outcome, pauses: is_current.then_some(pauses) });
        self.note(&format!("h{host} runs its maintenance command"));
        match self.draw(0, 3) {
            0 => return,
            1 => self.stop_daemon(host),
            _ => self.crash_host(host),
        }
        self.push(takes, Event::Rebooted { host });
    }

    pub fn rebooted(&mut self, host: HostId) {
        if !self.hosts[host].stays_down {
            self.start_host(host);
        }
    }
}

impl Checks {
    /// Looks at one applied transaction.
    pub fn maintenance_applied(&mut self, before: &View, after: &View) {
        let is_paused = |view| active(view).is_some_and(|run| run.state == MaintenanceState::Paused);
        self.maintenance_pauses += u64::from(is_paused(before) || is_paused(after));
        let Some(step) = active(before).and_then(|run| run.step.as_ref()) else { return };
        let Some((earlier, node)) = step.restore.zip(after.node(step.node)) else { return };
        let expected = if swarm_core::maintenance::has_drained(after, node.id) { Availability::Drain } else { earlier };
        if node.spec.availability != expected {
            self.fail(RESTORED, format!("{} is {:?}, not {expected:?}", node.display_name(), node.spec.availability));
        }
    }
}
