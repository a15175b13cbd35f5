//! The leader's side of its sessions with nodes: who is there, what each shall run, what they report.
//!
//! Owned by the leader's dispatch task for one term; a new leader starts with an empty `Dispatch` and
//! gives every node time to come to it. It never decides placement: it turns sessions, heartbeats and
//! gossip into node states, and committed tasks into assignments for one node each.
//!
//! The rules for a node's state are in `verdict.rs`.

mod assignments;
pub mod conditions;
mod deadlines;
mod delivery;
mod duplicates;
mod leases;
mod pacing;
mod removals;
mod reports;
mod slow_heartbeats;
mod verdict;
mod volumes;

pub use assignments::NodeWork;
use assignments::{SentTasks, Touched};
use deadlines::Deadlines;
use delivery::NewPeers;
use duplicates::Contender;
use leases::Leases;
use pacing::Pacer;
pub use pacing::Pacing;
pub use removals::LONG_DOWN;
use removals::{Acks, Removals};
use reports::report_bytes;
pub use slow_heartbeats::{SLOW_INTERVAL_MAX, slow_interval};
pub use swarm_model::dispatch::*;
use verdict::Grace;
pub use verdict::{SESSION_DEADLINE, TAKEOVER_GRACE, heartbeat_interval, overload_grace};

use crate::fabric::{Digests, Fanout, Omitted, Subscriber, Topology};
use crate::model::{Copies, NodeDescription, NodeState, NodeStatus, TaskState, TaskStatus, VolumeScan};
use crate::store::{Change, View};
use crate::{Mono, NodeId, TaskId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Without a heartbeat for this long a session counts as lost: two and a half heartbeats of 1 s. The node's
/// allowance is added.
pub const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(2500);
/// A tick later than this says that the process stood still, not the nodes: a busy machine is some tens of ms late.
pub const LATE: Duration = Duration::from_millis(250);
/// Status reports wait this long at most for others to be written with them.
pub const REPORT_DELAY: Duration = Duration::from_millis(20);
/// Reports in one transaction at most: about 300 bytes each.
pub const REPORTS_PER_TXN_MAX: usize = 5000;
/// The same by estimated size, which keeps long messages and port lists within a Raft log entry.
const REPORT_BYTES_PER_TXN_MAX: usize = 1536 * 1024;

/// Tells sessions of one node apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// What gossip thinks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    Up,
    Down,
    /// Its daemon announced that it stops and will be back.
    Restarting,
    /// It is up, but is a manager that cannot open a session until it is unlocked.
    Locked,
}

/// What can happen.
#[derive(Debug)]
pub enum Input {
    /// Right before [`Input::Opened`]: the network state that the node has from an earlier session.
    Resuming {
        session: SessionId,
        held: Digests,
    },
    /// A node opened a session. It replaces an older one with the same `source`; see `duplicates.rs` for others.
    Opened {
        session: SessionId,
        node: NodeId,
        /// Where its packets come from.
        source: SocketAddr,
        addr: IpAddr,
        description: NodeDescription,
    },
    Heartbeat {
        session: SessionId,
        sequence: u64,
        /// When it arrived: it may have waited since.
        heard: Mono,
    },
    Reported {
        session: SessionId,
        heard: Mono,
        sequence: u64,
        reports: Vec<(TaskId, TaskStatus)>,
    },
    /// After its next heartbeat, the node sends one only this often.
    HeartbeatInterval {
        session: SessionId,
        interval: Duration,
    },
    /// All the volumes that the node has now.
    Volumes {
        session: SessionId,
        copies: Copies,
    },
    /// As [`Input::Volumes`], with those that the node could not read.
    VolumeScan {
        session: SessionId,
        scan: VolumeScan,
    },
    /// The node's daemon is about to stop and will be back. Answered with [`Message::RestartAck`].
    Restarting {
        session: SessionId,
    },
    /// All tasks of the node that wait for [`Message::Removed`].
    Draining {
        session: SessionId,
        tasks: BTreeSet<TaskId>,
    },
    /// The answer to [`Message::ConfirmNetwork`]. Without `complete`, part of the state could not be applied.
    NetworkApplied {
        session: SessionId,
        index: u64,
        complete: bool,
    },
    Closed {
        session: SessionId,
    },
    /// How much longer than on a LAN to wait for these nodes, as gossip measured it.
    Allowances(Vec<(NodeId, Duration)>),
    /// What gossip thinks now, of the nodes it thinks otherwise of than before.
    Gossip(Vec<(NodeId, Liveness)>),
    /// Something was committed.
    Committed(View),
    /// The transaction handed out last was committed, or was not (then it is decided anew).
    Written {
        committed: bool,
    },
    /// The answer to `Effects::confirm`: whether a quorum still follows this leader. What was committed before the
    /// answer must be given before it.
    Confirmed {
        leads: bool,
    },
    /// What had arrived before must be given before it.
    Tick,
}

/// Something for a session.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Of the session's first [`Message::Assign`], which follows.
    Omitted(Omitted),
    Assign(Assignments),
    HeartbeatAck,
    /// Asks a node with a long interval for a heartbeat now.
    Challenge,
    /// Tasks that are to run once at most may go on for their lease from when this heartbeat was sent.
    Lease {
        sequence: u64,
    },
    ReportsAck {
        sequence: u64,
    },
    /// Asks for [`Input::NetworkApplied`] once the network state with this index is in effect.
    ConfirmNetwork {
        index: u64,
    },
    /// These tasks are out of load balancing. Without `confirmed`, some node could not acknowledge that.
    Removed {
        tasks: Vec<TaskId>,
        confirmed: bool,
    },
    /// These tasks still wait for nodes that have a session.
    Removing {
        tasks: Vec<TaskId>,
    },
    /// The announced restart is committed.
    RestartAck,
    /// Another daemon with the same identity holds the node's session. [`Message::End`] follows.
    Duplicate {
        original: SocketAddr,
    },
    /// The session is void: another took its place, or the node is gone.
    End {
        reason: String,
    },
}

/// I/O to do.
#[derive(Debug, Default)]
pub struct Effects {
    pub sends: Vec<(SessionId, Message)>,
    /// To be written; the answer comes back as `Input::Written`. At most one is under way.
    pub write: Option<Vec<Change>>,
    /// A quorum is to be asked whether this is the leader still; the answer comes back as `Input::Confirmed`. At most
    /// one question is under way.
    pub confirm: bool,
    pub wake_at: Option<Mono>,
}

#[derive(Debug)]
struct Session {
    node: NodeId,
    source: SocketAddr,
    last_heard: Mono,
    /// A copy of the node's.
    allowance: Duration,
    overload_grace: Duration,
    /// By how much its interval is longer than usual, and how much of that counts until it is heard again.
    announced_slack: Duration,
    slack: Duration,
    /// It was given the time that this process stood still, once since it was heard.
    spared: bool,
    tasks: SentTasks,
    network: Subscriber,
    acks: Acks,
    /// Its latest report.
    volumes: Option<VolumeScan>,
}

#[derive(Debug)]
struct Presence {
    session: Option<SessionId>,
    /// Since when there is none.
    lost_since: Mono,
    /// When its last session was last heard.
    last_heard: Mono,
    gossip: Option<Liveness>,
    allowance: Duration,
    /// Its latest session announced a restart.
    restarting: bool,
    grace: Option<Grace>,
    /// What the session said, until it is committed.
    opened: Option<(IpAddr, NodeDescription)>,
    /// When the next of its tasks with a lease is over for certain.
    over_at: Option<Mono>,
    /// No lease was granted for a heartbeat that it sent later.
    last_lease: Mono,
    /// Whether it has a task with a lease. Every heartbeat asks, so it is kept until one of its tasks changes.
    has_leases: Option<bool>,
}

impl Presence {
    /// Not here yet, since this leader began.
    fn since(started: Mono) -> Self {
        Self {
            session: None,
            lost_since: started,
            last_heard: started,
            gossip: None,
            allowance: Duration::ZERO,
            restarting: false,
            grace: None,
            opened: None,
            over_at: None,
            last_lease: started,
            has_leases: None,
        }
    }
}

impl Session {
    /// When it is closed if it stays silent.
    fn expires_at(&self) -> Mono {
        self.last_heard + HEARTBEAT_TIMEOUT + self.slack + self.allowance + self.overload_grace
    }

    fn hear(&mut self, at: Mono) {
        self.last_heard = self.last_heard.max(at);
        self.spared = false;
        self.slack = self.announced_slack;
    }
}

/// The sessions of one term.
#[derive(Debug)]
pub struct Dispatch {
    started: Mono,
    /// When a node that was a member at the start of the term last opened its first session.
    last_arrival: Mono,
    view: View,
    topology: Topology,
    resuming: Option<(SessionId, Digests)>,
    new_peers: NewPeers,
    pacer: Pacer,
    sessions: BTreeMap<SessionId, Session>,
    deadlines: Deadlines,
    contenders: BTreeMap<SessionId, Contender>,
    /// Sessions that wait for their `RestartAck`.
    restarts: BTreeSet<SessionId>,
    nodes: BTreeMap<NodeId, Presence>,
    reports: BTreeMap<TaskId, TaskStatus>,
    /// The last sequence of each session whose reports are in `reports`, or in the write under way. One acknowledgement
    /// covers all earlier ones.
    waiting: BTreeMap<SessionId, u64>,
    writing: Option<Writing>,
    report_due: Option<Mono>,
    leases: Leases,
    removals: Removals,
    /// Nodes whose verdict may have changed since it was last told.
    dirty: BTreeSet<NodeId>,
    /// Nodes that gossip spoke of, and the view does not know.
    strangers: BTreeSet<NodeId>,
    /// The last tick, and when the next one was asked for.
    ticked: Mono,
    wake_at: Option<Mono>,
}

#[derive(Debug)]
struct Writing {
    acks: BTreeMap<SessionId, u64>,
    reports: BTreeMap<TaskId, TaskStatus>,
    /// Nodes whose status is in it.
    nodes: BTreeSet<NodeId>,
}

impl Dispatch {
    /// A leader that just took over at `now`, with what is committed.
    pub fn new(now: Mono, view: View) -> Self {
        let mut dispatch = Self {
            started: now,
            last_arrival: now,
            view: View::default(),
            topology: Topology::default(),
            resuming: None,
            new_peers: NewPeers::default(),
            pacer: Pacer::default(),
            sessions: BTreeMap::new(),
            deadlines: Deadlines::default(),
            contenders: BTreeMap::new(),
            restarts: BTreeSet::new(),
            nodes: BTreeMap::new(),
            reports: BTreeMap::new(),
            waiting: BTreeMap::new(),
            writing: None,
            report_due: None,
            leases: Leases::default(),
            removals: Removals::default(),
            dirty: BTreeSet::new(),
            strangers: BTreeSet::new(),
            ticked: now,
            wake_at: None,
        };
        dispatch.look_at(now, view);
        dispatch
    }

    /// Every node of the view has its presence; those whose tasks or which themselves differ are looked at, and told.
    fn look_at(&mut self, now: Mono, view: View) -> Touched {
        let touched = Touched::between(&self.view, &view);
        if self.view.cluster().map(|old| old.meta.version) != view.cluster().map(|new| new.meta.version) {
            // A shorter timeout may have passed already.
            self.dirty.extend(self.nodes.keys().copied());
            self.nodes.keys().for_each(|node| self.deadlines.review(*node));
        }
        self.topology.advance(&touched.delta, &view);
        let grace = self.timeouts().overload_grace;
        self.view = view;
        if self.timeouts().overload_grace != grace {
            for node in Vec::from_iter(self.nodes.keys().copied()) {
                self.presence(node);
                self.update_overload_grace(now, node);
            }
        }
        let started = self.started;
        for id in &touched.nodes {
            if self.view.node(*id).is_some() {
                self.nodes.entry(*id).or_insert_with(|| Presence::since(started)).has_leases = None;
                self.deadlines.review(*id);
            } else if self.has_leases(*id) {
                self.presence(*id);
            }
        }
        // A node that has just joined has as long to open its first session as the others had when the term began.
        for node in touched.delta.nodes.iter().filter(|node| node.old.is_none()).flat_map(|node| &node.new) {
            let presence = self.presence(node.id);
            (presence.lost_since, presence.last_heard) = (now, now);
        }
        self.dirty.extend(touched.nodes.iter().copied());
        self.forget_over();
        touched
    }

    /// Takes one input.
    pub fn input(&mut self, now: Mono, wall: WallTime, input: Input, out: &mut Effects) {
        let earlier_sends = out.sends.len();
        self.release_before(now, wall, &input, out);
        match input {
            Input::Opened { session, node, source, addr, description } => {
                if !self.hold_contender(now, session, node, source) {
                    self.opened(now, session, node, source, (addr, description), out);
                    self.recheck(wall, [node], out);
                }
            }
            Input::Heartbeat { session, sequence, heard } => {
                if let Some(open) = self.sessions.get_mut(&session) {
                    open.hear(heard);
                    out.sends.push((session, Message::HeartbeatAck));
                    self.report_slow_removals(session, out);
                    self.ask_lease(session, sequence, out);
                    self.reject_contenders(session, heard, out);
                } else if self.contenders.contains_key(&session) {
                    out.sends.push((session, Message::HeartbeatAck));
                }
            }
            Input::Resuming { session, held } => self.resuming = Some((session, held)),
            Input::HeartbeatInterval { session, interval } => self.slow_down(session, interval),
            Input::Confirmed { leads } => self.confirmed(now, leads, out),
            Input::Reported { session, heard, sequence, reports } => {
                self.reported(now, heard, session, sequence, reports);
            }
            Input::Volumes { session, copies } => self.scanned(session, copies.into()),
            Input::VolumeScan { session, scan } => self.scanned(session, scan),
            Input::Restarting { session } => {
                if let Some(node) = self.sessions.get(&session).map(|open| open.node) {
                    self.presence(node).restarting = true;
                    self.restarts.insert(session);
                }
            }
            Input::Draining { session, tasks } => self.draining(wall, session, tasks, out),
            Input::NetworkApplied { session, index, complete } => {
                self.network_applied(wall, session, (index, complete), out);
                // Every node may send one at the same time, and it moves no deadline.
                out.wake_at = self.wake_at;
                return;
            }
            Input::Closed { session } => self.close(now, session, out),
            Input::Allowances(changes) => {
                for (node, allowance) in changes {
                    let presence = self.presence(node);
                    presence.allowance = allowance;
                    if let Some(session) = presence.session
                        && let Some(open) = self.sessions.get_mut(&session)
                    {
                        open.allowance = allowance;
                        self.deadlines.watch(session, open.expires_at());
                    }
                }
            }
            Input::Gossip(changes) => {
                for (node, liveness) in changes {
                    self.presence(node).gossip = Some(liveness);
                    if liveness == Liveness::Down {
                        self.challenge(now, node, out);
                    }
                    self.update_overload_grace(now, node);
                }
            }
            Input::Committed(view) => self.pace_commit(now, wall, view, out),
            Input::Written { committed } => self.pace_written(now, committed, out),
            Input::Tick => self.tick(now, out),
        }
        self.pacer.sent(&out.sends[earlier_sends..]);
        self.write(now, wall, out);
        self.acknowledge_restarts(out);
        self.schedule(out);
    }

    /// To be changed: what it is now is told.
    fn presence(&mut self, node: NodeId) -> &mut Presence {
        self.dirty.insert(node);
        self.deadlines.review(node);
        if self.view.node(node).is_none() {
            self.strangers.insert(node);
        }
        let started = self.started;
        self.nodes.entry(node).or_insert_with(|| Presence::since(started))
    }

    fn opened(
        &mut self,
        now: Mono,
        session: SessionId,
        node: NodeId,
        source: SocketAddr,
        introduction: (IpAddr, NodeDescription),
        out: &mut Effects,
    ) {
        if self.view.node(node).is_none() {
            Self::dismiss(session, out);
            return;
        }
        if self
            .nodes
            .get(&node)
            .is_some_and(|presence| presence.opened.is_none() && presence.lost_since == self.started)
        {
            self.last_arrival = now;
        }
        let presence = self.presence(node);
        presence.opened = Some(introduction);
        presence.restarting = false;
        let allowance = presence.allowance;
        // It talks to us: an older verdict of gossip is void until gossip speaks again.
        presence.gossip = None;
        if let Some(old) = presence.session.replace(session) {
            self.sessions.remove(&old);
            self.removals.forget(old);
            out.sends.push((old, Message::End { reason: "replaced by a newer session of this node".to_owned() }));
        }
        let held = self.resuming.take().filter(|(resumed, _)| *resumed == session);
        let omitted = held.map(|(_, held)| self.topology.matching(node, held));
        out.sends.extend(omitted.map(|omitted| (session, Message::Omitted(omitted))));
        let (mut tasks, (network, state)) =
            (SentTasks::new(node), Subscriber::new(node, &self.topology, omitted.unwrap_or_default()));
        out.sends.push((session, Message::Assign(tasks.whole(&self.view, state))));
        let (acks, overload_grace) = (Acks::default(), self.timeouts().overload_grace);
        let open = Session {
            node,
            source,
            last_heard: now,
            allowance,
            overload_grace,
            announced_slack: Duration::ZERO,
            slack: Duration::ZERO,
            spared: false,
            tasks,
            network,
            acks,
            volumes: None,
        };
        self.deadlines.watch(session, open.expires_at());
        self.sessions.insert(session, open);
    }

    /// The last words to a node that was removed: nothing is assigned to it any more.
    fn dismiss(session: SessionId, out: &mut Effects) {
        out.sends.push((session, Message::Assign(Assignments { complete: true, ..Assignments::default() })));
        out.sends.push((session, Message::End { reason: "this node was removed from the cluster".to_owned() }));
    }

    /// Answers the announcements whose node is no longer `Ready` in the store, and is not about to be.
    fn acknowledge_restarts(&mut self, out: &mut Effects) {
        let (sessions, view, writing) = (&self.sessions, &self.view, &self.writing);
        self.restarts.retain(|session| {
            let Some(node) = sessions.get(session).and_then(|open| view.node(open.node)) else { return false };
            let being_written = writing.as_ref().is_some_and(|writing| writing.nodes.contains(&node.id));
            let waits = node.status.state == NodeState::Ready || being_written;
            if !waits {
                out.sends.push((*session, Message::RestartAck));
            }
            waits
        });
    }

    fn close(&mut self, now: Mono, session: SessionId, out: &mut Effects) {
        self.contenders.remove(&session);
        let Some(open) = self.sessions.remove(&session) else { return };
        self.removals.forget(session);
        let presence = self.presence(open.node);
        if presence.session == Some(session) {
            presence.session = None;
            presence.lost_since = now;
            presence.last_heard = open.last_heard;
            self.release_contenders(open.node, out);
        }
    }

    fn committed(&mut self, now: Mono, wall: WallTime, view: View, out: &mut Effects) {
        let old = self.topology.clone();
        let touched = self.look_at(now, view);
        self.deliver(now, &Fanout::between(old, &self.topology, &touched.delta), &touched, out);
        let removed = touched.nodes.iter().filter(|node| self.view.node(**node).is_none());
        let ended: Vec<SessionId> = removed.filter_map(|node| self.session_of(*node)).collect();
        for id in ended {
            Self::dismiss(id, out);
            self.close(now, id, out);
        }
        // A node closes its session before it leaves, but that news can arrive second. The session would then make
        // the node ready again, which revives its tasks and erases the record that it has left.
        for change in &touched.delta.nodes {
            if let (Some(old), Some(new)) = (&change.old, &change.new)
                && new.has_left()
                && !old.has_left()
                && let Some(id) = self.session_of(new.id)
            {
                out.sends.push((id, Message::End { reason: NodeStatus::LEFT.to_owned() }));
                self.close(now, id, out);
            }
        }
        let changed = touched.delta.nodes.iter().filter_map(|node| node.both().next());
        self.advance_removals(wall, changed.map(|node| node.id).collect(), out);
        self.strangers.extend(touched.nodes);
        for node in std::mem::take(&mut self.strangers) {
            let session = self.nodes.get(&node).and_then(|presence| presence.session);
            if session.is_none() && self.view.node(node).is_none() && !self.has_leases(node) {
                self.nodes.remove(&node);
                self.deadlines.review(node);
            }
        }
    }

    fn written(&mut self, now: Mono, committed: bool, out: &mut Effects) {
        let Some(writing) = self.writing.take() else { return };
        if committed {
            let acks = writing.acks.into_iter();
            out.sends.extend(acks.map(|(session, sequence)| (session, Message::ReportsAck { sequence })));
            return;
        }
        self.dirty.extend(self.view.nodes().map(|node| node.id));
        // Not written: what was reported since wins over what is put back.
        for (task, status) in writing.reports {
            self.reports.entry(task).or_insert(status);
        }
        for (session, sequence) in writing.acks {
            self.waiting.entry(session).or_insert(sequence);
        }
        self.report_due = Some(now + REPORT_DELAY);
    }

    /// Closes the sessions that went silent, and looks at every node whose time may be up.
    fn tick(&mut self, now: Mono, out: &mut Effects) {
        let late = self.wake_at.map_or(Duration::ZERO, |due| now.since(due));
        self.ticked = now;
        let is_due = |presence: &Presence| presence.session.is_none() || presence.over_at.is_some_and(|at| at <= now);
        self.dirty.extend(self.nodes.iter().filter(|(_, presence)| is_due(presence)).map(|(id, _)| *id));
        if late > LATE {
            // This process stood still, and what was sent to it meanwhile is still on its way to us.
            for session in self.sessions.values_mut().filter(|session| !session.spared) {
                session.last_heard = session.last_heard + late;
                session.spared = true;
            }
        }
        let silent = |session: &Session| now >= session.expires_at();
        let gone: Vec<SessionId> =
            self.sessions.iter().filter(|(_, session)| silent(session)).map(|(id, _)| *id).collect();
        for id in gone {
            out.sends.push((id, Message::End { reason: "heartbeat timed out".to_owned() }));
            self.close(now, id, out);
        }
        self.deliver(now, &Fanout::default(), &Touched::default(), out);
    }

    /// Hands out one transaction if there is something to write and none is under way.
    fn write(&mut self, now: Mono, wall: WallTime, out: &mut Effects) {
        if self.writing.is_some() {
            return;
        }
        let mut changes = self.node_changes(now, wall);
        let nodes = changes.iter().filter_map(|change| {
            let Change::NodeStatus { node, .. } = change else { return None };
            Some(*node)
        });
        let mut writing = Writing { acks: BTreeMap::new(), reports: BTreeMap::new(), nodes: nodes.collect() };
        if self.report_due.is_some_and(|due| due <= now) || !changes.is_empty() {
            let mut bytes = 0;
            while writing.reports.len() < REPORTS_PER_TXN_MAX && bytes < REPORT_BYTES_PER_TXN_MAX {
                let Some((task, status)) = self.reports.pop_first() else { break };
                bytes += report_bytes(&status);
                changes.push(Change::TaskStatus { task, status: status.clone() });
                writing.reports.insert(task, status);
            }
            if self.reports.is_empty() {
                writing.acks = std::mem::take(&mut self.waiting);
                self.report_due = None;
            }
        }
        if changes.is_empty() {
            let acks = writing.acks.into_iter();
            out.sends.extend(acks.map(|(session, sequence)| (session, Message::ReportsAck { sequence })));
            return;
        }
        self.writing = Some(writing);
        out.write = Some(changes);
    }

    /// Node states and descriptions that differ from what is committed.
    fn node_changes(&mut self, now: Mono, wall: WallTime) -> Vec<Change> {
        let mut changes = Vec::new();
        let (timeouts, mut volume_bytes) = (self.timeouts(), 0);
        for id in std::mem::take(&mut self.dirty) {
            let reported = self.session_of(id).and_then(|session| self.sessions.get(&session)?.volumes.as_ref());
            match reported.and_then(|scan| volumes::changes(&self.view, id, scan)) {
                Some(_) if volume_bytes >= volumes::BYTES_PER_TXN => drop(self.dirty.insert(id)),
                Some((report, bytes)) => {
                    volume_bytes += bytes;
                    changes.extend(report);
                }
                None => {}
            }
            changes.extend(self.over(now, wall, id));
            self.deadlines.review(id);
            let (Some(node), Some(presence)) = (self.view.node(id), self.nodes.get_mut(&id)) else { continue };
            presence.track_grace(now, wall, &node.status, timeouts);
            // Without a session, the stored one may be newer: that of a session which was refused.
            if let Some((_, description)) = &presence.opened
                && presence.session.is_some()
                && node.description.as_ref() != Some(description)
            {
                changes.push(Change::NodeDescription { node: id, description: description.clone() });
            }
            let Some((state, message)) = presence.verdict(now, node.status.state, timeouts) else { continue };
            let addr = presence.opened.as_ref().map(|(addr, _)| *addr).or(node.status.addr);
            let still_away = (node.status.state, state) == (NodeState::Disconnected, NodeState::Disconnected);
            if node.status.state != state || node.status.addr != addr || (still_away && node.status.message != message)
            {
                let status =
                    NodeStatus { state, message, addr, since: if still_away { node.status.since } else { wall } };
                changes.push(Change::NodeStatus { node: id, status });
                if state == NodeState::Down {
                    changes.extend(self.unfinished(id));
                }
            }
        }
        changes
    }

    /// Tasks that were on their way on a node that is down say so; running ones keep their state, which
    /// nobody can see any more.
    fn unfinished(&self, node: NodeId) -> Vec<Change> {
        let waiting = self.view.tasks_of_node(node).filter(|task| task.status.state < TaskState::Running);
        let waiting = waiting.filter(|task| task.status.state >= TaskState::Assigned);
        waiting
            .map(|task| {
                let mut status = task.status.clone();
                status.set_reason(crate::Cause::NodeDown.with("the node is down"));
                Change::TaskStatus { task: task.id, status }
            })
            .collect()
    }
}

#[cfg(test)]
mod liveness_tests;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod removal_tests;
#[cfg(test)]
mod tests;
