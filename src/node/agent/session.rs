//! The agent's session with the leader: finds it, says who this node is, carries assignments in and
//! statuses out, and begins again when it is lost.

mod control;
mod decode;
mod pulse;
mod stall;

pub use control::{Restart, SessionControl};
pub(super) use stall::suspend_while_stalled;

use crate::clock::Clock;
use crate::managers::{Managers, ManagersWatch};
use crate::transport::{
    Conversation, DISPATCH, Endpoint, Expect, FrameReceiver, FrameSender, PublicAddresses, Refusal, SLOW_DISPATCH,
    TransportError,
};
use decode::{Heard, read};
use pulse::Pulse;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use swarm_core::autoscale::{Loads, Sampling};
use swarm_core::backoff::Backoff;
use swarm_core::dispatch::Assignments;
use swarm_core::fabric::FabricState;
use swarm_core::model::{GossipKey, NodeDescription, NodeRole, TaskStatus};
use swarm_core::{Mono, NodeId, TaskId};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::{Message, Wire, WireError, pb};

/// To find the leader by asking a manager; the allowance for a slow link is added.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Between attempts: the first retry is at once for a leader that just changed, then slower.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// Heartbeats without an answer after which the manager is given up; the allowance is added.
const SILENT_PERIODS: u32 = 2;
/// A session that lasted this long was a good one: the next is asked for at once.
const LASTING: Duration = Duration::from_secs(2);
/// What a busy agent may leave unread: assignments are few and large.
const INBOX: usize = 64;

/// What a session tells the agent.
#[derive(Debug)]
pub enum FromSession {
    /// A session is open: everything reported must be told again.
    Opened,
    Assigned(Box<Assignments>),
    /// A leader that a quorum follows answered the heartbeat sent then: tasks may run for their lease from it.
    Leased {
        sent: Mono,
    },
    /// These tasks are out of load balancing. Without `confirmed`, some node could not acknowledge that.
    TasksRemoved {
        tasks: Vec<TaskId>,
        confirmed: bool,
    },
    /// These tasks still wait for nodes that have a session.
    Removing(Vec<TaskId>),
    /// Reports up to this sequence are committed.
    Acked(u64),
    Cluster(ClusterInfo),
    /// Of which services loads are to be told from now on.
    Sampling(Sampling),
    /// A manager says that this node is not in the cluster any more.
    Removed,
    Lost,
}

/// What changes rarely.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterInfo {
    pub managers: Vec<(NodeId, SocketAddr)>,
    pub public: PublicAddresses,
    /// The managers' DNS names.
    pub names: Vec<String>,
    pub gossip_keys: Vec<GossipKey>,
    /// The role this node should have.
    pub role: NodeRole,
    /// Certificates (DER) of the authorities to trust, first that of the one to have a certificate of.
    pub authorities: Vec<Vec<u8>>,
    pub image_policy: std::sync::Arc<swarm_core::model::ImagePolicy>,
}

/// What the agent tells.
#[derive(Debug)]
pub struct Report {
    pub sequence: u64,
    pub reports: Vec<(TaskId, TaskStatus)>,
}

/// What is for the leader.
pub struct Outgoing {
    pub reports: mpsc::Receiver<Report>,
    pub loads: mpsc::Receiver<Loads>,
    /// The tasks that wait for [`FromSession::TasksRemoved`].
    pub draining: watch::Receiver<BTreeSet<TaskId>>,
    /// The index of the network state that the leader has asked about, and the answers.
    pub network_asked: watch::Sender<u64>,
    pub network_applied: watch::Receiver<pb::dispatch::NetworkApplied>,
}

/// Who this node says it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Introduction {
    pub description: NodeDescription,
    pub addr: Option<IpAddr>,
}

/// What the agent wants of its sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionWish {
    /// No session now.
    pub hold: bool,
    /// No session, because the daemon has been blocked for too long.
    pub is_stalled: bool,
    /// Each increase begins the session anew.
    pub anew: u64,
}

/// What ends a session from this side when it changes.
#[derive(Clone)]
pub struct Wishes {
    pub me: watch::Receiver<Introduction>,
    pub wish: watch::Receiver<SessionWish>,
    pub control: SessionControl,
    /// Only read when a session opens.
    pub network: watch::Receiver<Option<FabricState>>,
}

/// How often a node without a session logs why. An election is over sooner.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the reports are closed.
pub async fn run(
    endpoint: Endpoint,
    managers: Managers,
    clock: Clock,
    mut wishes: Wishes,
    mut outgoing: Outgoing,
    inbox: mpsc::Sender<FromSession>,
) {
    let mut retry = Backoff::new(RETRY_MIN, RETRY_MAX);
    let mut book = managers.watch();
    // At-most-one tasks stop if their lease is not renewed, so a node that may have one reconnects without jitter.
    let mut had_lease = None;
    let mut failing_since: Option<Instant> = None;
    loop {
        let jitter;
        if !wanted(&mut wishes, &mut outgoing.reports).await {
            return;
        }
        wishes.me.borrow_and_update();
        // A lease needs its renewals, and the connection's short timeout to find the next leader in time.
        let is_slow = had_lease != Some(true) && wishes.control.slow_interval().is_some();
        let conversation = if is_slow { &SLOW_DISPATCH } else { &DISPATCH };
        // A session that ends at once is as good as none: without the pause, a manager that turns this node away
        // would be asked without end.
        let next = match connect(&endpoint, &managers, &wishes, conversation).await {
            Ok((leader, opened)) => {
                let since = Instant::now();
                tracing::info!(node = %leader, "connected to the leader");
                managers.set_removed(false);
                failing_since = None;
                if inbox.send(FromSession::Opened).await.is_err() {
                    return;
                }
                // Those of an earlier time say nothing about now.
                while outgoing.loads.try_recv().is_ok() {}
                let mut pulse = Pulse::new(clock.clone(), opened.period);
                pulse.had_lease = had_lease == Some(true);
                let reason =
                    converse(*opened, &mut pulse, &mut outgoing, &inbox, &mut wishes, (leader, &managers)).await;
                if matches!(reason, Over::Peer(_)) {
                    endpoint.check_path(leader);
                }
                had_lease = had_lease.max(Some(pulse.had_lease));
                jitter = if reason == Over::Changed { Duration::ZERO } else { managers.reconnect_jitter() };
                if inbox.send(FromSession::Lost).await.is_err() || reason == Over::Agent {
                    return;
                }
                if managers.leader().is_some_and(|(node, _)| node == leader) {
                    managers.forget_leader();
                }
                tracing::info!(node = %leader, %reason, "the session with the manager ended");
                match reason {
                    _ if since.elapsed() >= LASTING => Next::Now,
                    Over::Leader => Next::Soon,
                    Over::Agent | Over::Changed | Over::Peer(_) => Next::Later,
                }
            }
            Err(Failed { reason, removed }) => {
                failing_since.get_or_insert_with(Instant::now);
                if failing_since.take_if(|since| since.elapsed() >= FAILURE_LOG_INTERVAL).is_some() {
                    tracing::warn!(reason, "no session with a manager");
                } else {
                    tracing::debug!(reason, "no session with a manager");
                }
                managers.set_last_failure(reason);
                managers.set_removed(removed || managers.is_removed());
                if removed && inbox.send(FromSession::Removed).await.is_err() {
                    return;
                }
                jitter = managers.reconnect_jitter();
                if removed { Next::Later } else { Next::Soon }
            }
        };
        let wait = async {
            if had_lease == Some(false) && !jitter.is_zero() {
                sleep(jitter).await;
            }
            pause(next, &mut retry, &mut book).await;
        };
        tokio::select! {
            () = wait => {}
            // What could not be reported is told again when a session opens.
            () = drain(&mut outgoing.reports) => return,
        }
    }
}

/// When a session is tried again.
enum Next {
    /// The last one was good.
    Now,
    /// After a pause, or a short one when something is heard of the managers.
    Soon,
    /// After a pause.
    Later,
}

async fn pause(next: Next, retry: &mut Backoff, book: &mut ManagersWatch) {
    let whole = retry.next_delay();
    match next {
        Next::Now => retry.reset(),
        Next::Soon => {
            // The attempt itself may have changed the book: without a least pause, it would follow itself.
            sleep(RETRY_MIN).await;
            tokio::select! {
                () = sleep(whole.saturating_sub(RETRY_MIN)) => {}
                () = book.changed() => {}
            }
        }
        Next::Later => sleep(whole).await,
    }
}

/// Waits until a session is wanted; `false`: the agent is gone.
async fn wanted(wishes: &mut Wishes, reports: &mut mpsc::Receiver<Report>) -> bool {
    tokio::select! {
        wish = wishes.wish.wait_for(|wish| !wish.hold && !wish.is_stalled) => wish.is_ok(),
        () = drain(reports) => false,
    }
}

/// Throws reports away until the agent is gone.
async fn drain(reports: &mut mpsc::Receiver<Report>) {
    while reports.recv().await.is_some() {}
}

/// Why there is no session.
struct Failed {
    reason: String,
    /// A manager, by its certificate, says that this node was removed.
    removed: bool,
}

impl Failed {
    fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), removed: false }
    }
}

impl From<TransportError> for Failed {
    fn from(error: TransportError) -> Self {
        let removed = matches!(error, TransportError::Refused { refusal: Refusal::Removed, .. });
        Self { reason: error.to_string(), removed }
    }
}

impl From<WireError> for Failed {
    fn from(error: WireError) -> Self {
        Self::because(error.to_string())
    }
}

async fn connect(
    endpoint: &Endpoint,
    managers: &Managers,
    wishes: &Wishes,
    conversation: &'static Conversation,
) -> Result<(NodeId, Box<Opened>), Failed> {
    let ask = |node, address| {
        let within = OPEN_TIMEOUT + wishes.control.session_allowance(node);
        timeout(within, try_one(endpoint, node, address, wishes, conversation, within))
    };
    let mut last = Failed::because("no manager is known");
    for (node, address) in managers.in_order() {
        // A restored manager has replaced the list: waiting for each lost one would get this node declared down.
        if managers.address(node).is_none() {
            continue;
        }
        match ask(node, address).await {
            Err(_) => last = Failed::because(format!("manager {address} did not respond")),
            Ok(Err(reason)) => last = reason,
            Ok(Ok(Answer::Open(opened))) => {
                managers.leads(node);
                return Ok((node, opened));
            }
            Ok(Ok(Answer::Elsewhere(leader, at))) => {
                // A follower would otherwise answer the keep-alives of every node for another minute.
                endpoint.release(address, Expect::Node(node), conversation);
                managers.set_leader(leader, at);
                let at = managers.address(leader).unwrap_or(at);
                match ask(leader, at).await {
                    Ok(Ok(Answer::Open(opened))) => return Ok((leader, opened)),
                    Ok(Ok(Answer::Elsewhere(..))) => {
                        last = Failed::because(format!("{at} is no longer the leader"));
                    }
                    Ok(Err(reason)) => last = reason,
                    Err(_) => last = Failed::because(format!("leader {at} did not respond")),
                }
            }
        }
    }
    Err(last)
}

/// A session that the leader has accepted.
struct Opened {
    sender: FrameSender,
    receiver: FrameReceiver,
    /// The network state whose digests were sent.
    held: FabricState,
    period: Duration,
    accepts_slow_heartbeats: bool,
    /// Its connection is a [`SLOW_DISPATCH`].
    is_slow: bool,
}

enum Answer {
    Open(Box<Opened>),
    Elsewhere(NodeId, SocketAddr),
}

async fn try_one(
    endpoint: &Endpoint,
    node: NodeId,
    address: SocketAddr,
    wishes: &Wishes,
    conversation: &'static Conversation,
    within: Duration,
) -> Result<Answer, Failed> {
    let (_, stream) = endpoint.open(address, Expect::Node(node), conversation, within).await?;
    let (mut sender, mut receiver) = stream.split();
    let introduction = wishes.me.borrow().clone();
    let held = wishes.network.borrow().clone().unwrap_or_default();
    let open = pb::dispatch::Open {
        held: Some(crate::resume::digests(&held)),
        description: Some(introduction.description.to_wire()),
        addr: introduction.addr.map(|addr| addr.to_string()).unwrap_or_default(),
        certificates: Some(wishes.control.certificates.known()),
    };
    let message = pb::dispatch::from_node::Message::Open(open);
    send(&mut sender, message).await?;
    let frame = receiver.receive().await?;
    let frame =
        frame.ok_or_else(|| Failed::because(format!("manager {address} closed the session without a response")))?;
    let reply = pb::dispatch::ToNode::decode(frame).map_err(WireError::from)?;
    match reply.message {
        Some(pb::dispatch::to_node::Message::Opened(opened)) => {
            let period = Duration::from_nanos(opened.heartbeat_period).max(Duration::from_millis(100));
            let is_slow = *conversation == SLOW_DISPATCH;
            if is_slow {
                // In the pool, an earlier connection would go on with its keep-alives, and this one would outlast a dead peer.
                [&DISPATCH, conversation].into_iter().for_each(|it| endpoint.release(address, Expect::Node(node), it));
            }
            Ok(Answer::Open(Box::new(Opened {
                sender,
                receiver,
                held,
                period,
                accepts_slow_heartbeats: opened.accepts_slow_heartbeats,
                is_slow,
            })))
        }
        Some(pb::dispatch::to_node::Message::Failure(failure)) => match failure.leader {
            Some(leader) => Ok(Answer::Elsewhere(NodeId::from_wire(leader.node)?, SocketAddr::from_wire(leader.addr)?)),
            None => Err(Failed::because(failure.message)),
        },
        Some(_) | None => Err(Failed::because(format!("manager {address} sent an unexpected response"))),
    }
}

async fn send(
    sender: &mut FrameSender,
    message: pb::dispatch::from_node::Message,
) -> Result<(), crate::transport::TransportError> {
    sender.send(pb::dispatch::FromNode { message: Some(message) }.encode_to_vec()).await
}

/// Why a session ended.
#[derive(Debug, PartialEq, Eq)]
enum Over {
    /// The agent itself is gone, or is about to be stopped.
    Agent,
    /// This side wants it: what this node says of itself changed, for example.
    Changed,
    /// Another manager leads now.
    Leader,
    Peer(String),
}

impl std::fmt::Display for Over {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Agent => "the agent is stopping",
            Self::Changed => "this node is reconnecting to resynchronize",
            Self::Leader => "the leader changed",
            Self::Peer(reason) => reason,
        })
    }
}

async fn converse(
    Opened { mut sender, receiver, held, accepts_slow_heartbeats, is_slow, .. }: Opened,
    pulse: &mut Pulse,
    outgoing: &mut Outgoing,
    inbox: &mpsc::Sender<FromSession>,
    wishes: &mut Wishes,
    (leader, managers): (NodeId, &Managers),
) -> Over {
    let (incoming, mut received) = mpsc::channel(INBOX);
    // Receiving is not cancel-safe: it has its own task, which ends with the session.
    let _reader = AbortOnDropHandle::new(tokio::spawn(read(receiver, held, incoming)));
    let period = pulse.period;
    let mut beat = interval(period);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut book = managers.watch();
    let (mut heard, mut is_challenged) = (Instant::now(), false);
    let (control, mut announced) = (wishes.control.clone(), false);
    let mut applied = control.certificates.confirmations();
    let mut step_reports = control.maintenance.reports();
    outgoing.draining.mark_changed();
    let mut volumes = control.volumes.subscribe();
    let mut unsent_volumes = volumes.borrow_and_update().clone();
    let over = loop {
        // Before the statuses, so that the leader replaces a task knowing what became of its volumes.
        if let Some(scan) = unsent_volumes.take() {
            let report = pb::dispatch::Volumes {
                copies: scan.copies.to_wire(),
                unreadable: scan.unreadable,
                disk: scan.disk.to_wire(),
            };
            let message = pb::dispatch::from_node::Message::Volumes(report);
            if let Err(error) = send(&mut sender, message).await {
                break Over::Peer(error.to_string());
            }
        }
        tokio::select! {
            Ok(()) = volumes.changed() => unsent_volumes.clone_from(&volumes.borrow_and_update()),
            report = outgoing.reports.recv() => {
                let Some(report) = report else { break Over::Agent };
                if let Err(error) = send(&mut sender, statuses(&report)).await {
                    break Over::Peer(error.to_string());
                }
            }
            Some(loads) = outgoing.loads.recv() => {
                let message = pb::dispatch::from_node::Message::Loads(loads.to_wire());
                if let Err(error) = send(&mut sender, message).await {
                    break Over::Peer(error.to_string());
                }
            }
            Ok(()) = outgoing.draining.changed() => {
                let tasks = outgoing.draining.borrow_and_update().iter().map(Wire::to_wire).collect();
                let message = pb::dispatch::from_node::Message::Draining(pb::dispatch::Draining { tasks });
                if let Err(error) = send(&mut sender, message).await {
                    break Over::Peer(error.to_string());
                }
            }
            Ok(()) = outgoing.network_applied.changed() => {
                let answer = *outgoing.network_applied.borrow_and_update();
                if let Err(error) = send(&mut sender, pb::dispatch::from_node::Message::NetworkApplied(answer)).await {
                    break Over::Peer(error.to_string());
                }
            }
            Ok(()) = applied.changed() => {
                let message = pb::dispatch::from_node::Message::CertificatesApplied(*applied.borrow_and_update());
                if let Err(error) = send(&mut sender, message).await {
                    break Over::Peer(error.to_string());
                }
            }
            Ok(()) = step_reports.changed() => {
                let report = step_reports.borrow_and_update().to_wire();
                if let Some(message) = report.map(pb::dispatch::from_node::Message::Maintenance)
                    && let Err(error) = send(&mut sender, message).await
                {
                    break Over::Peer(error.to_string());
                }
            }
            // A manager of this node may know of a new leader before the old one is missed here.
            () = book.changed() => if managers.leader().is_some_and(|(node, _)| node != leader) {
                break Over::Leader;
            },
            message = received.recv() => {
                heard = Instant::now();
                pulse.had_lease |= matches!(&message, Some(Ok(Some(heard))) if heard.concerns_lease());
                if is_slow && pulse.had_lease {
                    break Over::Changed;
                }
                match message {
                None => break Over::Peer("the stream ended".to_owned()),
                Some(Err(reason)) => break Over::Peer(reason),
                Some(Ok(Some(Heard::Lease(sequence)))) => if let Some(sent) = pulse.sent(sequence)
                    && inbox.send(FromSession::Leased { sent }).await.is_err() { break Over::Agent },
                Some(Ok(Some(Heard::Message(message)))) => if inbox.send(message).await.is_err() { break Over::Agent },
                Some(Ok(Some(Heard::LeaderTime(time)))) => if pulse.acknowledged_promptly(pulse.clock.mono()) {
                    control.clock_offset_ms.send_replace(pulse.clock.wall().0.saturating_sub(time.0));
                },
                Some(Ok(Some(Heard::Certificates(changes)))) => control.certificates.receive(changes),
                Some(Ok(Some(Heard::Maintenance(instruction)))) => control.maintenance.instruct(instruction),
                Some(Ok(Some(Heard::ConfirmNetwork(index)))) => drop(outgoing.network_asked.send_replace(index)),
                Some(Ok(Some(Heard::Challenge))) => {
                    is_challenged = true;
                    beat.reset_immediately();
                }
                Some(Ok(Some(Heard::RestartAck))) => {
                    control.restart.send_replace(Restart::Committed);
                    break Over::Agent;
                }
                Some(Ok(Some(Heard::Duplicate(original)))) => {
                    control.duplicate.send_replace(Some(original));
                    break Over::Agent;
                }
                Some(Ok(None)) => {}
                }
            }
            () = control.restart_requested(), if !announced => {
                announced = true;
                let message = pb::dispatch::from_node::Message::Restarting(pb::dispatch::Restarting {});
                if let Err(error) = send(&mut sender, message).await {
                    break Over::Peer(error.to_string());
                }
            }
            _ = beat.tick() => {
                let slow = control.slow_interval().filter(|_| accepts_slow_heartbeats && !pulse.had_lease);
                // The cluster has grown. The nodes take about ten seconds to change their connections.
                if slow.is_some() && !is_slow && rand::random_ratio(1, 10) {
                    break Over::Changed;
                }
                let interval = slow.filter(|_| is_slow).unwrap_or(period);
                // The leader reports on removals in answer to heartbeats.
                let is_urgent = std::mem::take(&mut is_challenged)
                    || control.is_lost_by_gossip(leader)
                    || !outgoing.draining.borrow().is_empty();
                if std::mem::replace(&mut pulse.interval, interval) != interval {
                    let message = pb::dispatch::from_node::Message::HeartbeatInterval(interval.to_wire());
                    if let Err(error) = send(&mut sender, message).await {
                        break Over::Peer(error.to_string());
                    }
                } else if pulse.skips() && !is_urgent {
                    // The leader owes no answer, so its silence does not count.
                    heard = Instant::now();
                    continue;
                }
                if heard.elapsed() > period * SILENT_PERIODS + control.session_allowance(leader) {
                    break Over::Peer("the manager stopped responding to heartbeats".to_owned());
                }
                let heartbeat = pulse.beat();
                if let Err(error) = send(&mut sender, pb::dispatch::from_node::Message::Heartbeat(heartbeat)).await {
                    break Over::Peer(error.to_string());
                }
            }
            changed = wishes.me.changed() => break if changed.is_ok() { Over::Changed } else { Over::Agent },
            changed = wishes.wish.changed() => break if changed.is_ok() { Over::Changed } else { Over::Agent },
        }
    };
    control.maintenance.instruct(None);
    over
}

fn statuses(report: &Report) -> pb::dispatch::from_node::Message {
    let one = |(task, status): &(TaskId, TaskStatus)| pb::dispatch::TaskReport {
        task: task.to_wire(),
        status: Some(status.to_wire()),
    };
    let reports = report.reports.iter().map(one).collect();
    pb::dispatch::from_node::Message::Statuses(pb::dispatch::Statuses { sequence: report.sequence, reports })
}
