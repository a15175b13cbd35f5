//! Announced restarts, raised heartbeat periods, slow links and duplicate identities.

use super::tests::{Bench, NODE, OVER, SESSION, node};
use super::*;
use crate::model::{Cluster, ClusterCa, ClusterSpec};
use crate::store::{Object, Store};
use std::sync::Arc;

const SECOND: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(60);
const COPY: SessionId = SessionId(11);

impl Bench {
    /// One ready node with a session.
    fn ready() -> Self {
        let cluster = Cluster::new(crate::ClusterId(1), ClusterSpec::default(), ClusterCa::default());
        let store = Store::restore(1, [node(NODE), Object::Cluster(Arc::new(cluster))]);
        let mut bench = Self { dispatch: Dispatch::new(Mono(0), store.view()), store, now: Mono(0) };
        let write = bench.open(SESSION).write.expect("ready");
        bench.commit(write);
        bench
    }

    /// Gives an input and commits what it writes. Returns all messages.
    fn apply(&mut self, input: Input) -> Vec<(SessionId, Message)> {
        let mut out = self.give(input);
        if let Some(write) = out.write {
            out.sends.extend(self.commit(write).sends);
        }
        out.sends
    }

    fn gossip(&mut self, liveness: Liveness) {
        self.apply(Input::Gossip(vec![(NODE, liveness)]));
    }

    /// The daemon stops cleanly.
    fn stop(&mut self) {
        self.apply(Input::Restarting { session: SESSION });
        self.apply(Input::Closed { session: SESSION });
        self.gossip(Liveness::Down);
    }

    fn set(&mut self, change: impl FnOnce(&mut ClusterSpec)) {
        let mut cluster = (**self.store.view().cluster().expect("a cluster")).clone();
        change(&mut cluster.spec);
        let txn = crate::store::Txn {
            changes: vec![Change::Replace(Object::Cluster(Arc::new(cluster)))],
            ..Default::default()
        };
        self.store.apply(self.store.view().index() + 1, 1, &txn).expect("applies");
        self.apply(Input::Committed(self.store.view()));
    }

    fn change_leader(&mut self) {
        self.dispatch = Dispatch::new(self.now, self.store.view());
        self.apply(Input::Tick);
    }

    /// The node stays in `state` for exactly `time`, and is down then.
    #[track_caller]
    fn assert_down_after(&mut self, time: Duration, state: NodeState) {
        self.live(time - Duration::from_millis(1));
        assert_eq!(self.state(), state);
        self.live(Duration::from_millis(1));
        assert_eq!(self.state(), NodeState::Down);
    }

    fn status(&self) -> NodeStatus {
        self.store.view().node(NODE).expect("is there").status.clone()
    }

    fn open_elsewhere(&mut self) -> Vec<(SessionId, Message)> {
        let source: SocketAddr = "192.0.2.2:2377".parse().expect("address");
        let description = NodeDescription::default();
        self.apply(Input::Opened { session: COPY, node: NODE, source, addr: source.ip(), description })
    }
}

#[test]
fn a_restart_is_acknowledged_only_when_it_is_committed() {
    let mut bench = Bench::ready();
    let out = bench.give(Input::Restarting { session: SESSION });
    assert!(out.write.is_some() && out.sends.is_empty());
    let again = bench.give(Input::Written { committed: false });
    assert!(again.sends.is_empty());
    assert_eq!(bench.commit(again.write.expect("again")).sends, [(SESSION, Message::RestartAck)]);
    assert_eq!(bench.state(), NodeState::Disconnected);
}

#[test]
fn a_stopped_daemon_is_disconnected_for_the_grace_also_under_a_new_leader() {
    let mut bench = Bench::ready();
    bench.stop();
    bench.live(SECOND * 20);
    bench.change_leader();
    bench.gossip(Liveness::Down);
    bench.assert_down_after(GRACE - SECOND * 20, NodeState::Disconnected);
    assert_eq!(bench.status().message, "did not reconnect within the restart grace period of 60 s");
    bench.gossip(Liveness::Restarting);
    assert_eq!(bench.state(), NodeState::Down, "an announcement revives nobody");
}

#[test]
fn a_daemon_that_returned_has_no_grace_when_it_fails() {
    let mut bench = Bench::ready();
    bench.stop();
    bench.live(SECOND * 10);
    let write = bench.open(SessionId(12)).write.expect("ready");
    bench.commit(write);
    bench.gossip(Liveness::Down);
    bench.assert_down_after(HEARTBEAT_TIMEOUT, NodeState::Ready);
}

#[test]
fn a_grace_that_ran_out_without_a_leader_starts_again() {
    let mut bench = Bench::ready();
    bench.stop();
    bench.now = bench.now + SECOND * 3600;
    bench.change_leader();
    bench.assert_down_after(GRACE, NodeState::Disconnected);
}

#[test]
fn lowering_the_grace_ends_one_that_is_running() {
    let mut bench = Bench::ready();
    bench.stop();
    bench.live(SECOND * 10);
    bench.set(|spec| spec.restart_grace = Some(Duration::ZERO));
    assert_eq!(bench.state(), NodeState::Down);
}

#[test]
fn an_announcement_by_gossip_alone_counts_and_a_lock_does_not_extend_it() {
    let mut bench = Bench::ready();
    bench.change_leader();
    bench.gossip(Liveness::Restarting);
    bench.live(SECOND * 10);
    bench.gossip(Liveness::Locked);
    assert!(bench.status().message.contains("unlock key"));
    bench.assert_down_after(GRACE - SECOND * 10, NodeState::Disconnected);
}

#[test]
fn a_grace_does_not_delay_the_end_of_a_lease() {
    let mut bench = Bench::with_single();
    let write = bench.open(SESSION).write.expect("ready");
    bench.commit(write);
    bench.stop();
    bench.live(OVER - Duration::from_millis(1));
    assert_eq!(bench.task_state(5), TaskState::Running);
    bench.live(Duration::from_millis(1));
    assert_eq!((bench.state(), bench.task_state(5)), (NodeState::Disconnected, TaskState::Orphaned));
}

#[test]
fn a_raised_heartbeat_period_keeps_a_silent_node_ready_for_three_periods() {
    let ends: [fn(&mut Bench); 3] =
        [|_| {}, |bench| drop(bench.apply(Input::Closed { session: SESSION })), Bench::change_leader];
    for end in ends {
        for gossip in [Liveness::Up, Liveness::Down] {
            let mut bench = Bench::ready();
            bench.set(|spec| spec.heartbeat_period = SECOND * 20);
            assert_eq!(heartbeat_interval(&bench.store.view()), SECOND);
            end(&mut bench);
            bench.gossip(gossip);
            bench.assert_down_after(SECOND * 60, NodeState::Ready);
        }
    }
}

#[test]
fn a_slow_link_gets_its_allowance_for_the_heartbeat_and_for_reconnecting() {
    let mut bench = Bench::ready();
    bench.apply(Input::Allowances(vec![(NODE, SECOND)]));
    bench.gossip(Liveness::Down);
    bench.assert_down_after(HEARTBEAT_TIMEOUT + SECOND * 2, NodeState::Ready);
}

#[test]
fn a_second_daemon_is_rejected_and_the_first_keeps_its_session() {
    let mut bench = Bench::ready();
    let before = bench.status();
    assert_eq!(bench.open_elsewhere(), []);
    assert_eq!(bench.beat(1).sends, [(SESSION, Message::HeartbeatAck)], "this one may have been in flight");
    bench.live(SECOND);
    let sends = bench.beat(2).sends;
    let original = "192.0.2.1:2377".parse().expect("address");
    assert_eq!(sends[..2], [(SESSION, Message::HeartbeatAck), (COPY, Message::Duplicate { original })]);
    assert!(matches!(sends[2..], [(COPY, Message::End { .. })]));
    assert_eq!(bench.status(), before);
}

#[test]
fn a_host_with_a_new_address_gets_in_when_its_old_session_ends() {
    let mut bench = Bench::ready();
    assert_eq!(bench.open_elsewhere(), []);
    let sends = bench.pass(HEARTBEAT_TIMEOUT).sends;
    assert!(matches!(sends[..], [(SESSION, Message::End { .. }), (COPY, Message::End { .. })]), "{sends:?}");
    assert!(matches!(bench.open_elsewhere()[0], (COPY, Message::Assign(_))));
    assert_eq!((bench.state(), bench.status().addr), (NodeState::Ready, "192.0.2.2".parse().ok()));
}

/// The cluster grows to 1,000 nodes after the session was opened.
fn large_cluster() -> Bench {
    let mut bench = Bench::ready();
    bench.commit((2..=1000).map(|id| Change::Create(node(NodeId(id)))).collect());
    bench
}

#[test]
fn in_a_large_cluster_a_silent_node_that_gossip_sees_gets_the_overload_grace() {
    let grace = Duration::from_millis(15_500);
    assert_eq!([31, 1000].map(overload_grace), [Duration::ZERO, grace]);
    let mut bench = large_cluster();
    bench.live(HEARTBEAT_TIMEOUT + grace - SECOND);
    assert_eq!(bench.dispatch.session_of(NODE), Some(SESSION));
    bench.assert_down_after(SECOND + SESSION_DEADLINE + grace * 2, NodeState::Ready);
}

#[test]
fn in_a_large_cluster_a_node_that_gossip_has_lost_is_down_as_soon_as_in_a_small_one() {
    let mut bench = large_cluster();
    bench.gossip(Liveness::Down);
    bench.assert_down_after(HEARTBEAT_TIMEOUT, NodeState::Ready);
}

#[test]
fn the_overload_grace_ends_at_the_moment_that_gossip_loses_the_node() {
    let mut bench = large_cluster();
    bench.live(SECOND * 12);
    bench.gossip(Liveness::Down);
    assert_eq!(bench.dispatch.wake_at, Some(bench.now));
    bench.apply(Input::Tick);
    assert_eq!(bench.state(), NodeState::Down);
}

#[test]
fn a_new_leader_of_a_large_cluster_waits_for_as_long_as_nodes_keep_arriving() {
    let mut bench = large_cluster();
    bench.change_leader();
    for id in 2..=4 {
        bench.live(SECOND * 30);
        let (session, node, addr) = (SessionId(id.into()), NodeId(id.into()), IpAddr::from([192, 0, 2, id]));
        let (source, description) = (SocketAddr::new(addr, 2377), NodeDescription::default());
        bench.apply(Input::Opened { session, node, source, addr, description });
    }
    bench.assert_down_after(overload_grace(1000) * 2, NodeState::Ready);
}
#[test]
fn a_node_that_left_stays_down_although_the_end_of_its_session_arrives_later() {
    let mut bench = Bench::ready();
    let left = NodeStatus { state: NodeState::Down, message: NodeStatus::LEFT.to_owned(), ..bench.status() };
    let changes = vec![Change::NodeStatus { node: NODE, status: left.clone() }];
    let txn = crate::store::Txn { changes, ..Default::default() };
    bench.store.apply(bench.store.view().index() + 1, 1, &txn).expect("applies");
    bench.apply(Input::Committed(bench.store.view()));
    bench.live(SECOND);
    assert_eq!(bench.status(), left);
    bench.apply(Input::Closed { session: SESSION });
    bench.live(GRACE);
    assert_eq!(bench.status(), left);

    // A node that missed the response to its request is still a member, and opens a new session.
    let write = bench.open(COPY).write.expect("ready");
    bench.commit(write);
    assert_eq!(bench.state(), NodeState::Ready);
}

#[test]
fn the_leader_gets_at_most_a_hundred_heartbeats_a_second() {
    assert_eq!(
        [100, 101, 300, 1000, 5000].map(|nodes| slow_interval(nodes).map(|it| it.as_secs())),
        [None, Some(2), Some(3), Some(10), Some(10)]
    );
}

#[test]
fn a_slow_node_that_gossip_loses_is_down_only_if_it_ignores_a_challenge() {
    for answers in [false, true] {
        let mut bench = large_cluster();
        bench.apply(Input::HeartbeatInterval { session: SESSION, interval: SECOND * 10 });
        bench.apply(Input::Heartbeat { session: SESSION, sequence: 1, heard: bench.now });
        bench.live(SECOND * 5);
        assert_eq!(bench.apply(Input::Gossip(vec![(NODE, Liveness::Down)])), [(SESSION, Message::Challenge)]);
        if answers {
            bench.apply(Input::Heartbeat { session: SESSION, sequence: 2, heard: bench.now });
            bench.live(SECOND * 9);
        }
        bench.assert_down_after(HEARTBEAT_TIMEOUT, NodeState::Ready);
    }
}
