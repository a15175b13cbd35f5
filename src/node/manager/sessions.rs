//! The leader's dispatch task: owns the [`Dispatch`] of the term and the streams of the sessions.

use super::leader::LeaderParts;
use crate::certificates::Feed;
use crate::clock::Clock;
use crate::gossip_view::{GossipMember, GossipView};
use crate::transport::{FrameReceiver, FrameSender, Stream};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::autoscale::{Loads, Sampling};
use swarm_core::dispatch::{Dispatch, Effects, Input, Liveness, Message as ToNode, SessionId, heartbeat_interval};
use swarm_core::maintenance::{self, Instruction, Report};
use swarm_core::membership::Absence;
use swarm_core::model::{NodeDescription, NodeRole, NodeStatus, TaskStatus};
use swarm_core::store::{Change, Txn, View};
use swarm_core::trust::authorities;
use swarm_core::{Mono, NodeId, TaskId};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use wire::{Message, Wire, WireError, pb};

/// Inputs of all sessions that may wait.
const INPUTS: usize = 4096;
/// Inputs handled after each new session, so that many reconnecting nodes do not hold up the heartbeats of the rest.
const INPUTS_PER_OFFER: usize = 32;
/// Messages one session may leave unread; then it is closed and begins anew.
const OUTBOX: usize = 256;
/// For one message to fit into what a node has not read yet.
const SEND: Duration = Duration::from_secs(30);
/// Bytes of one part of assignments: well below the 4 MiB of a frame, with one config of 1 MB over it.
const PART_BYTES: usize = 2 * 1024 * 1024;

/// A session of a node, its opening read.
pub struct SessionOffer {
    pub node: NodeId,
    pub addr: IpAddr,
    pub description: NodeDescription,
    /// `None` if its release takes no certificates.
    pub certificates: Option<pb::dispatch::KnownCertificates>,
    /// The digests of its network state, if its release sends them.
    pub held: Option<pb::dispatch::FabricDigests>,
    pub stream: Stream,
}

/// An encoded `ToNode`, which takes a fraction of the message's memory while it waits.
type Frame = Vec<u8>;

struct Open {
    node: NodeId,
    outbox: mpsc::Sender<Frame>,
    /// Until the first assignments have been sent.
    omitted: Option<pb::dispatch::FabricOmitted>,
    instruction: Option<Instruction>,
    told: Option<(Arc<ClusterInfo>, NodeRole)>,
}

/// What all nodes are told of the cluster. The policy is kept apart, where comparing it at each commit costs nothing.
type ClusterInfo = (pb::dispatch::ClusterInfo, Arc<swarm_core::model::ImagePolicy>);

/// The autoscaler's side: what nodes tell of their tasks goes there, and from there comes of which services.
pub struct LoadParts {
    pub loads: mpsc::Sender<(NodeId, Loads)>,
    pub sampling: watch::Receiver<Arc<Sampling>>,
}

/// What comes from a session.
enum Seen {
    Input(Input),
    CertificatesApplied(SessionId, u64),
    Loads(SessionId, Loads),
    Maintenance(SessionId, Report),
}

struct Shell {
    parts: LeaderParts,
    loads: mpsc::Sender<(NodeId, Loads)>,
    sampling: Arc<Sampling>,
    term: u64,
    dispatch: Dispatch,
    /// The log index up to which cluster information and maintenance instructions have been sent.
    announced: u64,
    sessions: BTreeMap<SessionId, Open>,
    /// What gossip said last.
    gossiped: GossipView,
    cluster: Arc<ClusterInfo>,
    next: u64,
    inputs: mpsc::Sender<Seen>,
    wake_at: Option<Mono>,
}

/// Runs until the term ends.
pub async fn run(
    term: u64,
    parts: LeaderParts,
    mut offers: mpsc::Receiver<Box<SessionOffer>>,
    LoadParts { loads, mut sampling }: LoadParts,
) {
    let mut views = parts.writer.feed.views.clone();
    let view = views.borrow_and_update().clone();
    let mut gossip = parts.addresses.gossip.clone();
    let (inputs, mut seen) = mpsc::channel(INPUTS);
    let clock = parts.clock.host().clone();
    let dispatch = Dispatch::new(clock.mono(), view);
    let (sessions, gossiped) = (BTreeMap::new(), GossipView::default());
    let (asked, cluster) = Default::default();
    let mut shell = Shell {
        parts,
        loads,
        sampling: asked,
        term,
        dispatch,
        announced: 0,
        sessions,
        gossiped,
        cluster,
        next: 0,
        inputs,
        wake_at: None,
    };
    shell.gossip(gossip.borrow_and_update().clone());
    shell.input(Input::Tick);
    loop {
        // Heartbeats, reports and new sessions are many. Taking turns with commits, one by one, would starve them.
        shell.catch_up(&mut offers, &mut seen);
        shell.announce();
        let wake = shell.wake_at;
        tokio::select! {
            changed = views.changed() => {
                if changed.is_err() { return }
                let view = views.borrow_and_update().clone();
                shell.input(Input::Committed(view));
            }
            Some(input) = seen.recv() => shell.seen(input),
            Ok(()) = sampling.changed() => {
                let asked = sampling.borrow_and_update().clone();
                shell.ask(asked);
            }
            offer = offers.recv() => match offer {
                Some(offer) => shell.open(*offer),
                None => return,
            },
            changed = gossip.changed() => {
                if changed.is_err() { return }
                let state = gossip.borrow_and_update().clone();
                shell.gossip(state);
                let view = shell.parts.writer.feed.view();
                shell.tell_cluster(&view, ..);
            }
            () = clock.sleep_until(wake), if wake.is_some() => {
                // Who was heard is not silent, however long its word has waited here.
                shell.catch_up(&mut offers, &mut seen);
                shell.input(Input::Tick);
            }
        }
    }
}

impl Shell {
    /// Handles what is waiting now, but not all that arrives meanwhile.
    fn catch_up(&mut self, offers: &mut mpsc::Receiver<Box<SessionOffer>>, seen: &mut mpsc::Receiver<Seen>) {
        for _ in 0..offers.len() {
            let Ok(offer) = offers.try_recv() else { break };
            self.open(*offer);
            self.take_inputs(seen, INPUTS_PER_OFFER);
        }
        let waiting = seen.len();
        self.take_inputs(seen, waiting);
    }

    fn take_inputs(&mut self, seen: &mut mpsc::Receiver<Seen>, count: usize) {
        std::iter::from_fn(|| seen.try_recv().ok()).take(count).for_each(|input| self.seen(input));
    }

    /// Visits every session, so it follows the dispatcher's pace instead of every commit.
    fn announce(&mut self) {
        let delivered = self.dispatch.delivered().index();
        if std::mem::replace(&mut self.announced, delivered) != delivered {
            let view = self.parts.writer.feed.view();
            self.tell_cluster(&view, ..);
            self.instruct(&view);
        }
    }

    fn input(&mut self, input: Input) {
        let mut out = Effects::default();
        self.dispatch.input(self.parts.clock.mono(), self.parts.clock.wall(), input, &mut out);
        self.wake_at = out.wake_at;
        for (session, message) in out.sends {
            self.send(session, message);
        }
        if let Some(changes) = out.write {
            self.write(changes);
        }
        if out.confirm {
            self.confirm();
        }
    }

    /// Asks a quorum whether this is the leader still (Raft section 6.4). Who leads in this term when the answer is
    /// there led in it when it was asked.
    fn confirm(&self) {
        let (raft, term, inputs) = (self.parts.writer.raft.clone(), self.term, self.inputs.clone());
        tokio::spawn(async move {
            let answered = raft.read_barrier().await.is_ok();
            let state = *raft.leadership().borrow();
            let leads = answered && state.is_leader && state.term == term;
            let _ = inputs.send(Seen::Input(Input::Confirmed { leads })).await;
        });
    }

    fn seen(&mut self, seen: Seen) {
        let input = match seen {
            Seen::Input(input) => input,
            Seen::CertificatesApplied(session, sequence) => {
                if let Some(open) = self.sessions.get(&session) {
                    self.parts.certificates.applied(open.node, sequence);
                }
                return;
            }
            Seen::Maintenance(session, report) => {
                // A node speaks for its own step only.
                let asked = self.sessions.get(&session).and_then(|open| open.instruction.as_ref());
                if asked.is_some_and(|instruction| instruction.step == report.step) {
                    self.parts.maintenance_report.send_replace(Some(report));
                }
                return;
            }
            Seen::Loads(session, loads) => {
                if let Some(open) = self.sessions.get(&session) {
                    // Told again soon: nothing waits for it.
                    let _ = self.loads.try_send((open.node, loads));
                }
                return;
            }
        };
        if let Input::Closed { session } = &input {
            self.sessions.remove(session);
        }
        if matches!(input, Input::Written { .. } | Input::Confirmed { .. }) {
            // What was written is in this view: decided on an older one, it would be written again. And a node is told
            // what was decided of its tasks before it is granted a lease for them.
            self.input(Input::Committed(self.parts.writer.feed.view()));
        }
        self.input(input);
    }

    fn write(&self, changes: Vec<Change>) {
        let txn = Txn { term: Some(self.term), wall: self.parts.clock.wall(), preconditions: Vec::new(), changes };
        let (writer, inputs) = (self.parts.writer.clone(), self.inputs.clone());
        tokio::spawn(async move {
            let written = writer.propose(&txn).await;
            if let Err(error) = &written {
                tracing::debug!(%error, "failed to commit task statuses");
            }
            let _ = inputs.send(Seen::Input(Input::Written { committed: written.is_ok() })).await;
        });
    }

    fn gossip(&mut self, state: GossipView) {
        let (mut changes, mut allowances) = (Vec::new(), Vec::new());
        for (node, member) in &state.members {
            let before = self.gossiped.members.get(node);
            if before.map(liveness) != Some(liveness(member)) {
                changes.push((*node, liveness(member)));
            }
            if before.map(|before| before.allowance).unwrap_or_default() != member.allowance {
                allowances.push((*node, member.allowance));
            }
        }
        self.gossiped = state;
        if !allowances.is_empty() {
            self.input(Input::Allowances(allowances));
        }
        if !changes.is_empty() {
            self.input(Input::Gossip(changes));
        }
    }

    fn open(&mut self, offer: SessionOffer) {
        self.next += 1;
        let session = SessionId(self.next);
        let source = offer.stream.peer_address();
        let (sender, receiver) = offer.stream.split();
        // The node gave up while this waited, and has probably sent another.
        if sender.is_stopped() {
            return;
        }
        let (outbox, waiting) = mpsc::channel(OUTBOX);
        let certificates = offer.certificates.map(|known| self.parts.certificates.feed(known));
        tokio::spawn(send_all(sender, waiting, certificates));
        tokio::spawn(read_all(session, receiver, self.parts.clock.host().clone(), self.inputs.clone()));
        let view = self.parts.writer.feed.view();
        let opened = pb::dispatch::Opened {
            heartbeat_period: heartbeat_interval(&view).to_wire(),
            accepts_restart: true,
            confirms_removals: true,
            // A user who has shortened the period wants the heartbeats.
            accepts_slow_heartbeats: heartbeat_interval(&view) >= Duration::from_secs(1),
        };
        let _ = outbox.try_send(frame(pb::dispatch::to_node::Message::Opened(opened)));
        if !self.sampling.services.is_empty() {
            let _ = outbox.try_send(frame(pb::dispatch::to_node::Message::Sampling(self.sampling.to_wire())));
        }
        self.sessions.insert(session, Open { node: offer.node, outbox, omitted: None, instruction: None, told: None });
        let (node, addr, description) = (offer.node, offer.addr, offer.description);
        self.tell_cluster(&view, session..);
        if self.dispatch.is_behind_for(node, &view) {
            self.input(Input::Committed(view.clone()));
        }
        if let Some(held) = offer.held.and_then(crate::resume::read) {
            self.input(Input::Resuming { session, held });
        }
        self.input(Input::Opened { session, node, source, addr, description });
        self.instruct(&view);
    }

    /// Sends the maintenance instructions that changed. One that does not fit is sent after the next commit.
    fn instruct(&mut self, view: &View) {
        for open in self.sessions.values_mut() {
            let instruction = maintenance::instruction(view, open.node);
            let message = || pb::dispatch::Maintenance { instruction: instruction.to_wire() };
            let send = || open.outbox.try_send(frame(pb::dispatch::to_node::Message::Maintenance(message()))).is_ok();
            if instruction != open.instruction && send() {
                open.instruction = instruction;
            }
        }
    }

    fn send(&mut self, session: SessionId, message: ToNode) {
        use pb::dispatch::to_node::Message as To;
        let Some(open) = self.sessions.get_mut(&session) else { return };
        let mut last = false;
        let frames = match message {
            ToNode::Omitted(swarm_core::fabric::Omitted { peers, endpoints }) => {
                open.omitted = Some(pb::dispatch::FabricOmitted { peers, endpoints });
                return;
            }
            ToNode::Assign(assignments) => split(&assignments, open.omitted.take()).map(To::Assignments).collect(),
            ToNode::HeartbeatAck => vec![To::HeartbeatAck(pb::dispatch::HeartbeatAck {
                sequence: 0,
                wall: self.parts.clock.host().wall().0,
            })],
            ToNode::Lease { sequence } => vec![To::Lease(pb::dispatch::Lease { sequence })],
            ToNode::ReportsAck { sequence } => vec![To::StatusesAck(pb::dispatch::StatusesAck { sequence })],
            ToNode::ConfirmNetwork { index } => vec![To::ConfirmNetwork(index)],
            ToNode::Removed { tasks, confirmed } => {
                vec![To::Removed(pb::dispatch::Removed { tasks: tasks.iter().map(Wire::to_wire).collect(), confirmed })]
            }
            ToNode::Removing { tasks } => vec![To::Removing(pb::dispatch::Draining { tasks: tasks.to_wire() })],
            ToNode::Challenge => vec![To::Challenge(pb::dispatch::Challenge {})],
            ToNode::RestartAck => vec![To::RestartAck(pb::dispatch::RestartAck {})],
            ToNode::Duplicate { original } => {
                tracing::warn!(node = %open.node, %original, "rejected a second daemon with this node's identity");
                vec![To::Duplicate(pb::dispatch::Duplicate { original: original.to_wire() })]
            }
            ToNode::End { reason } => {
                self.parts.endpoint.check_path(open.node);
                last = true;
                let kind = pb::control::FailureKind::Denied as i32;
                vec![To::Failure(pb::control::Failure { kind, message: reason, leader: None })]
            }
        };
        let full = frames.into_iter().any(|message| open.outbox.try_send(frame(message)).is_err());
        // A closed outbox means that the stream has failed, which `send_all` has logged.
        if full && !open.outbox.is_closed() {
            tracing::warn!(node = %open.node, "node is not reading its assignments; closing its session");
        }
        if full || last {
            // Dropping the outbox ends the stream.
            self.sessions.remove(&session);
        }
        if full {
            let inputs = self.inputs.clone();
            tokio::spawn(async move { inputs.send(Seen::Input(Input::Closed { session })).await });
        }
    }

    /// Tells each session of which services it is to tell. One that does not take it is full, and closed for it.
    fn ask(&mut self, sampling: Arc<Sampling>) {
        self.sampling = sampling;
        let asked = self.sampling.to_wire();
        for open in self.sessions.values() {
            let _ = open.outbox.try_send(frame(pb::dispatch::to_node::Message::Sampling(asked.clone())));
        }
    }

    /// Tells these sessions what changed of managers, keys and their role.
    fn tell_cluster(&mut self, view: &View, sessions: impl std::ops::RangeBounds<SessionId>) {
        let Some(cluster) = view.cluster() else { return };
        let members = view.nodes().filter(|node| node.raft.is_some());
        let managers: Vec<_> = members
            .filter_map(|node| {
                let addr = self.parts.addresses.of(view, node.id)?;
                Some(crate::managers::manager_address(node, addr))
            })
            .collect();
        let (gossip_keys, authorities) = (cluster.gossip_keys.to_wire(), authorities(cluster));
        let info = pb::dispatch::ClusterInfo { managers, gossip_keys, authorities, ..Default::default() };
        let current = (info, cluster.image_policy.clone());
        if *self.cluster != current {
            self.cluster = Arc::new(current);
        }
        let (info, policy) = &*self.cluster;
        for (_, open) in self.sessions.range_mut(sessions) {
            let role = view.node(open.node).map_or(NodeRole::Worker, |node| node.spec.role);
            if open.told.as_ref().is_some_and(|told| Arc::ptr_eq(&told.0, &self.cluster) && told.1 == role) {
                continue;
            }
            let image_policy = (!policy.is_empty()).then(|| policy.to_wire());
            let info = pb::dispatch::ClusterInfo { image_policy, role: role.to_wire(), ..info.clone() };
            if open.outbox.try_send(frame(pb::dispatch::to_node::Message::Cluster(info))).is_ok() {
                open.told = Some((self.cluster.clone(), role));
            }
        }
    }
}

fn liveness(member: &GossipMember) -> Liveness {
    match (member.absence, member.alive) {
        (Some(Absence::Restarting), _) => Liveness::Restarting,
        (Some(Absence::Locked), true) => Liveness::Locked,
        (None, true) => Liveness::Up,
        (Some(Absence::Locked) | None, false) => Liveness::Down,
    }
}

fn frame(message: pb::dispatch::to_node::Message) -> Frame {
    pb::dispatch::ToNode { message: Some(message) }.encode_to_vec()
}

/// Assignments, cut so that each part fits a frame.
fn split(
    assignments: &swarm_core::dispatch::Assignments,
    omitted: Option<pb::dispatch::FabricOmitted>,
) -> impl Iterator<Item = pb::dispatch::Assignments> {
    let mut first = pb::dispatch::Assignments { omitted, ..assignments.to_wire() };
    let tasks = std::mem::take(&mut first.tasks);
    let secrets = std::mem::take(&mut first.secrets);
    let configs = std::mem::take(&mut first.configs);
    let mut bytes = first.encoded_len();
    let mut parts = vec![first];
    let mut part = |size: usize, parts: &mut Vec<pb::dispatch::Assignments>| {
        bytes += size;
        if bytes > PART_BYTES {
            bytes = size;
            if let Some(last) = parts.last_mut() {
                last.more = true;
            }
            parts.push(pb::dispatch::Assignments::default());
        }
    };
    for task in tasks {
        part(task.encoded_len(), &mut parts);
        parts.last_mut().into_iter().for_each(|part| part.tasks.push(task.clone()));
    }
    for secret in secrets {
        part(secret.encoded_len(), &mut parts);
        parts.last_mut().into_iter().for_each(|part| part.secrets.push(secret.clone()));
    }
    for config in configs {
        part(config.encoded_len(), &mut parts);
        parts.last_mut().into_iter().for_each(|part| part.configs.push(config.clone()));
    }
    parts.into_iter()
}

async fn send_all(mut sender: FrameSender, mut waiting: mpsc::Receiver<Frame>, mut certificates: Option<Feed>) {
    // `Opened` must be the first message.
    let mut next = waiting.recv().await;
    while let Some(message) = next {
        match timeout(SEND, sender.send(message)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(%error, "session stream failed");
                return;
            }
            Err(_) => {
                tracing::warn!("node is not reading its session stream; closing the session");
                return;
            }
        }
        next = tokio::select! {
            biased;
            message = waiting.recv() => message,
            Some(changes) = async { certificates.as_mut()?.next().await } => {
                Some(frame(pb::dispatch::to_node::Message::Certificates(changes)))
            }
        };
    }
    sender.finish();
}

async fn read_all(session: SessionId, mut receiver: FrameReceiver, clock: Clock, inputs: mpsc::Sender<Seen>) {
    loop {
        let received = tokio::select! {
            received = receiver.receive() => received,
            // The term is over, and the pool that this task runs in outlives the manager.
            () = inputs.closed() => return,
        };
        let input = match received {
            Ok(Some(frame)) => understand(session, clock.mono(), &frame),
            Ok(None) => break,
            Err(error) => {
                tracing::debug!(%error, "a session ended");
                break;
            }
        };
        let Ok(input) = input else {
            tracing::warn!("cannot decode a node's message (it may run a newer version of swarm)");
            break;
        };
        if let Some(input) = input
            && inputs.send(input).await.is_err()
        {
            return;
        }
    }
    let _ = inputs.send(Seen::Input(Input::Closed { session })).await;
}

fn understand(session: SessionId, heard: Mono, frame: &[u8]) -> Result<Option<Seen>, WireError> {
    use pb::dispatch::from_node::Message as From;
    Ok(match pb::dispatch::FromNode::decode(frame)?.message {
        Some(From::Heartbeat(beat)) => Some(Seen::Input(Input::Heartbeat { session, sequence: beat.sequence, heard })),
        Some(From::HeartbeatInterval(nanos)) => {
            Some(Seen::Input(Input::HeartbeatInterval { session, interval: Duration::from_nanos(nanos) }))
        }
        Some(From::Loads(loads)) => Some(Seen::Loads(session, Loads::from_wire(loads)?)),
        Some(From::Statuses(statuses)) => {
            let one = |report: pb::dispatch::TaskReport| -> Result<(TaskId, TaskStatus), WireError> {
                let status = report.status.ok_or(WireError::Missing("TaskReport.status"))?;
                Ok((TaskId::from_wire(report.task)?, TaskStatus::from_wire(status)?))
            };
            let reports = statuses.reports.into_iter().map(one).collect::<Result<_, _>>()?;
            Some(Seen::Input(Input::Reported { session, heard, sequence: statuses.sequence, reports }))
        }
        Some(From::CertificatesApplied(sequence)) => Some(Seen::CertificatesApplied(session, sequence)),
        Some(From::Maintenance(report)) => Some(Seen::Maintenance(session, Report::from_wire(report)?)),
        Some(From::Draining(draining)) => {
            let tasks = draining.tasks.into_iter().map(TaskId::from_wire).collect::<Result<_, _>>()?;
            Some(Seen::Input(Input::Draining { session, tasks }))
        }
        Some(From::NetworkApplied(pb::dispatch::NetworkApplied { index, complete })) => {
            Some(Seen::Input(Input::NetworkApplied { session, index, complete }))
        }
        Some(From::Volumes(volumes)) => {
            let scan = swarm_core::model::VolumeScan {
                copies: Wire::from_wire(volumes.copies)?,
                unreadable: volumes.unreadable,
                disk: Wire::from_wire(volumes.disk)?,
            };
            Some(Seen::Input(Input::VolumeScan { session, scan }))
        }
        Some(From::Restarting(_)) => Some(Seen::Input(Input::Restarting { session })),
        Some(From::Open(_)) | None => None,
    })
}

/// A node that is gone from the cluster by its own will.
pub fn left(node: NodeId, wall: swarm_core::WallTime, addr: Option<IpAddr>) -> Change {
    let status = NodeStatus {
        state: swarm_core::model::NodeState::Down,
        message: NodeStatus::LEFT.to_owned(),
        addr,
        since: wall,
    };
    Change::NodeStatus { node, status }
}
