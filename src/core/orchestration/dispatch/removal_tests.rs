use super::tests::{Bench, node, task};
use super::*;
use crate::model::*;
use crate::store::{Object, Store};
use crate::{NetworkId, ServiceId, control};
use std::sync::Arc;

const TASK: TaskId = TaskId(1);
/// Stopped while the bench is set up, so that every session has acknowledged a state.
const FIRST_STOPPED: u128 = 9;

/// Nodes 1 to 3 have a task each, with the node's number, on one network. Node 4 is not on it.
fn bench() -> Bench {
    bench_on(NetworkSpec { name: "shop".to_owned(), ..NetworkSpec::default() })
}

fn bench_on(spec: NetworkSpec) -> Bench {
    let (subnet, gateway) = ("10.0.1.0/24".parse().unwrap(), "10.0.1.1".parse().unwrap());
    let mut objects = vec![Object::Network(Arc::new(Network {
        id: NetworkId(7),
        meta: Meta::default(),
        spec,
        allocation: Some(NetworkAllocation { subnet, gateway, overlay_id: 9, further: Vec::new() }),
        pending_reason: String::new(),
        removing: false,
    }))];
    objects.extend((1..=4).map(|id| node(NodeId(id))));
    for (id, node) in [(1, 1), (2, 2), (3, 3), (FIRST_STOPPED, 1)] {
        let Object::Task(mut task) = task(id, NodeId(node)) else { panic!("a task") };
        let addr = IpAddr::from([10, 0, 1, 10 + id as u8]);
        let edited = Arc::make_mut(&mut task);
        edited.attachments = vec![TaskAttachment { network: NetworkId(7), addr, addr6: None, aliases: Vec::new() }];
        edited.status.state = TaskState::Running;
        objects.push(Object::Task(task));
    }
    let store = Store::restore(1, objects);
    let mut bench = Bench { dispatch: Dispatch::new(Mono(0), store.view()), store, now: Mono(0) };
    for id in 1..=4 {
        let write = open(&mut bench, id).write;
        bench.commit(write.expect("the node is ready"));
    }
    let asked = stop_on(&mut bench, FIRST_STOPPED, 1);
    acknowledge(&mut bench, &asked, &[1, 2, 3, 4], true);
    bench
}

/// The same tasks on the ingress network, where other nodes have them only while their service publishes a port.
fn ingress_bench() -> Bench {
    let mut bench = bench_on(NetworkSpec { name: "ingress".to_owned(), ingress: true, ..NetworkSpec::default() });
    let created = control::create_service(&bench.store.view(), control::tests::spec("web"), ServiceId(1), WallTime(0));
    bench.commit(created.expect("a valid service").changes);
    bench
}

fn publish(bench: &mut Bench, ports: &[u16]) {
    let port = |port: &u16| PortConfig { published_port: *port, mode: PublishMode::Ingress, ..PortConfig::default() };
    let endpoint = Endpoint { ports: ports.iter().map(port).collect(), ..Endpoint::default() };
    bench.commit(vec![Change::ServiceEndpoint { service: ServiceId(1), endpoint }]);
}

fn open(bench: &mut Bench, id: u128) -> Effects {
    let addr = IpAddr::from([192, 0, 2, id as u8]);
    let description = NodeDescription::default();
    let (session, node, source) = (SessionId(id as u64), NodeId(id), SocketAddr::new(addr, 2377));
    bench.give(Input::Opened { session, node, source, addr, description })
}

/// The sessions that are asked to acknowledge, and the answers to tasks' nodes.
fn sent(out: &Effects) -> (Vec<u64>, Vec<bool>) {
    let (mut asked, mut answers) = (Vec::new(), Vec::new());
    for (session, message) in &out.sends {
        if let Message::ConfirmNetwork { .. } = message {
            asked.push(session.0);
        } else if let Message::Removed { confirmed, .. } = message {
            answers.push(*confirmed);
        }
    }
    (asked, answers)
}

fn stop(bench: &mut Bench, id: u128) -> Effects {
    stop_on(bench, id, id as u64)
}

fn stop_on(bench: &mut Bench, id: u128, session: u64) -> Effects {
    bench.commit(vec![Change::TaskDesired { task: TaskId(id), desired: TaskState::Shutdown }]);
    bench.give(Input::Draining { session: SessionId(session), tasks: [TaskId(id)].into() })
}

/// Answers the questions in `asked` to these sessions.
fn acknowledge(bench: &mut Bench, asked: &Effects, sessions: &[u64], complete: bool) -> Effects {
    let mut all = Effects::default();
    for (session, message) in asked.sends.iter().filter(|(session, _)| sessions.contains(&session.0)) {
        if let Message::ConfirmNetwork { index } = message {
            let out = bench.give(Input::NetworkApplied { session: *session, index: *index, complete });
            assert!(out.write.is_none() && !out.confirm, "an acknowledgement costs Raft nothing");
            all.sends.extend(out.sends);
        }
    }
    all
}

fn lose(bench: &mut Bench, id: u128, state: NodeState) -> Effects {
    bench.give(Input::Closed { session: SessionId(id as u64) });
    let status = NodeStatus { state, since: WallTime(0), ..NodeStatus::default() };
    bench.commit(vec![Change::NodeStatus { node: NodeId(id), status }])
}

#[test]
fn a_removal_is_confirmed_when_every_node_on_the_network_has_applied_it() {
    let mut bench = bench();
    let asked = stop(&mut bench, 1);
    assert_eq!(sent(&asked), (vec![1, 2, 3], vec![]));
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1, 3], true)), (vec![], vec![]));
    let unasked = bench.give(Input::NetworkApplied { session: SessionId(2), index: 1, complete: true });
    assert_eq!(sent(&unasked), (vec![], vec![]), "an earlier state");
    let done = acknowledge(&mut bench, &asked, &[2], true);
    assert_eq!(done.sends, [(SessionId(1), Message::Removed { tasks: vec![TASK], confirmed: true })]);
}

#[test]
fn a_node_has_one_question_at_a_time_and_an_answer_does_not_cover_later_removals() {
    let mut bench = bench();
    let first = stop(&mut bench, 1);
    assert_eq!([sent(&stop(&mut bench, 2)), sent(&stop(&mut bench, 3))], [(vec![], vec![]), (vec![], vec![])]);
    let second = acknowledge(&mut bench, &first, &[1, 2, 3], true);
    assert_eq!(sent(&second), (vec![1, 2, 3], vec![true]));
    assert_eq!(sent(&acknowledge(&mut bench, &second, &[1, 2, 3], true)), (vec![], vec![true, true]));
}

#[test]
fn an_unhealthy_task_is_confirmed_only_after_its_report_is_committed() {
    let mut bench = bench();
    let report = |bench: &mut Bench, container| {
        let status = TaskStatus { state: TaskState::Running, container: Some(container), ..TaskStatus::default() };
        sent(&bench.commit(vec![Change::TaskStatus { task: TASK, status }]))
    };
    assert_eq!(sent(&bench.give(Input::Draining { session: SessionId(1), tasks: [TASK].into() })), (vec![], vec![]));
    let unready = ContainerStatus { ready: Some(false), ..ContainerStatus::default() };
    assert_eq!(report(&mut bench, unready), (vec![], vec![]), "an earlier report may still make it ready again");
    let unhealthy = ContainerStatus { health: Health::Unhealthy, ..ContainerStatus::default() };
    assert_eq!(report(&mut bench, unhealthy), (vec![1, 2, 3], vec![]));
}

#[test]
fn a_failure_to_apply_leaves_the_removal_unconfirmed() {
    let mut failing = bench();
    let asked = stop(&mut failing, 1);
    acknowledge(&mut failing, &asked, &[2], false);
    assert_eq!(sent(&acknowledge(&mut failing, &asked, &[1, 3], true)).1, [false]);
}

#[test]
fn a_node_without_a_session_is_waited_for_until_it_is_back_or_down() {
    for returns in [true, false] {
        let mut bench = bench();
        lose(&mut bench, 3, NodeState::Disconnected);
        let asked = stop(&mut bench, 1);
        assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1, 2], true)), (vec![], vec![]));
        let last = if returns {
            let asked = open(&mut bench, 3);
            acknowledge(&mut bench, &asked, &[3], true)
        } else {
            lose(&mut bench, 3, NodeState::Down)
        };
        assert_eq!(sent(&last).1, [returns]);
    }
}

#[test]
fn a_node_that_has_long_been_down_does_not_count() {
    let mut bench = bench();
    lose(&mut bench, 3, NodeState::Down);
    bench.now = bench.now + LONG_DOWN;
    let asked = stop(&mut bench, 1);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1, 2], true)).1, [true]);
}

#[test]
fn a_node_that_returns_during_a_round_is_asked() {
    let mut bench = bench();
    lose(&mut bench, 3, NodeState::Down);
    bench.now = bench.now + LONG_DOWN;
    let asked = stop(&mut bench, 1);
    open(&mut bench, 3);
    let asked = acknowledge(&mut bench, &asked, &[1, 2], true);
    assert_eq!(sent(&asked).1, [false; 0]);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[3], true)).1, [true]);
}

#[test]
fn a_new_leader_waits_for_the_nodes_that_have_not_reconnected() {
    let mut bench = bench();
    stop(&mut bench, 1);
    bench.dispatch = Dispatch::new(bench.now, bench.store.view());
    open(&mut bench, 1);
    let mut asked = stop(&mut bench, 1);
    for id in 1..=4 {
        if id > 1 {
            asked = open(&mut bench, id.into());
        }
        assert_eq!(sent(&acknowledge(&mut bench, &asked, &[id], true)).1, Vec::from_iter((id == 4).then_some(true)));
    }
}

#[test]
fn a_node_gets_no_confirmation_for_a_task_that_is_not_its_own() {
    let mut bench = bench();
    let out = bench.give(Input::Draining { session: SessionId(1), tasks: [TaskId(2), TaskId(99)].into() });
    assert_eq!(sent(&out), (vec![], vec![false]));
}

#[test]
fn a_node_that_lost_the_endpoint_earlier_is_waited_for_until_it_has_acknowledged_that() {
    let mut bench = ingress_bench();
    let asked = stop(&mut bench, 3);
    assert_eq!(sent(&asked).0, [3], "it was never published");
    acknowledge(&mut bench, &asked, &[3], true);
    publish(&mut bench, &[80]);
    publish(&mut bench, &[]);
    let asked = stop(&mut bench, 1);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1, 2, 3], true)), (vec![], vec![]));
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[4], true)).1, [true]);
    assert_eq!(sent(&stop(&mut bench, 2)).0, [2], "the others have acknowledged that they do not have it");
}

#[test]
fn only_a_complete_acknowledgement_of_a_later_state_covers_a_lost_endpoint() {
    let mut bench = ingress_bench();
    publish(&mut bench, &[80]);
    let earlier = stop(&mut bench, 3);
    publish(&mut bench, &[]);
    assert_eq!(sent(&acknowledge(&mut bench, &earlier, &[1, 2, 3, 4], true)).1, [true]);
    let asked = stop(&mut bench, 1);
    assert_eq!(sent(&asked).0, [1, 2, 3, 4]);
    acknowledge(&mut bench, &asked, &[4], false);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1, 2, 3], true)).1, [false]);
    let asked = stop(&mut bench, 2);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[2], true)).1, [false], "node 4 may still have its old rules");
}

#[test]
fn a_new_session_may_have_any_endpoint_until_its_first_acknowledgement() {
    let mut bench = ingress_bench();
    bench.give(Input::Closed { session: SessionId(4) });
    open(&mut bench, 4);
    let asked = stop(&mut bench, 1);
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[1], true)), (vec![], vec![]));
    assert_eq!(sent(&acknowledge(&mut bench, &asked, &[4], true)).1, [true]);
    assert_eq!(sent(&stop(&mut bench, 2)).0, [2]);
}

#[test]
fn every_node_is_asked_about_a_task_that_has_ended_and_so_left_all_states() {
    let mut bench = bench();
    let status = TaskStatus { state: TaskState::Failed, ..TaskStatus::default() };
    bench.commit(vec![Change::TaskStatus { task: TASK, status }]);
    assert_eq!(sent(&stop(&mut bench, 1)), (vec![1, 2, 3], vec![]), "node 4 has acknowledged its newest state");
}

#[test]
fn a_node_that_lost_other_endpoints_is_asked_only_if_they_were_too_many_to_remember() {
    for (extra, expected) in [(1, vec![1]), (removals::WITHDRAWN_MAX as u128, vec![1, 2, 3, 4])] {
        let mut bench = ingress_bench();
        let model = Task::clone(bench.store.view().task(TaskId(2)).unwrap());
        let create = |id, node| {
            Change::Create(Object::Task(Arc::new(Task { id: TaskId(id), node: Some(NodeId(node)), ..model.clone() })))
        };
        bench.commit((0..extra).flat_map(|n| [create(1000 + n, 2), create(2000 + n, 3)]).collect());
        publish(&mut bench, &[80]);
        publish(&mut bench, &[]);
        bench.commit(vec![create(50, 1)]);
        assert_eq!(sent(&stop_on(&mut bench, 50, 1)).0, expected);
    }
}

#[test]
fn a_heartbeat_is_told_of_a_removal_only_while_that_waits_for_a_connected_node() {
    let mut bench = bench();
    let asked = stop(&mut bench, 1);
    acknowledge(&mut bench, &asked, &[1, 3], true);
    let is_told = |bench: &mut Bench, session| {
        let out = bench.give(Input::Heartbeat { session: SessionId(session), sequence: 1, heard: bench.now });
        out.sends.contains(&(SessionId(session), Message::Removing { tasks: vec![TASK] }))
    };
    assert!(is_told(&mut bench, 1) && !is_told(&mut bench, 3));
    lose(&mut bench, 2, NodeState::Disconnected);
    assert!(!is_told(&mut bench, 1));
}
