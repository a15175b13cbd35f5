use super::*;
use crate::store::{Object, Store};
use crate::{ServiceId, TaskId};

const DAY: std::time::Duration = std::time::Duration::from_secs(86_400);
const NOW: WallTime = WallTime(1_800_000_000_000);

fn manager(id: u64, state: NodeState) -> Object {
    let spec = NodeSpec { name: Some(format!("host{id}")), role: NodeRole::Manager, ..NodeSpec::default() };
    let (status, raft) = (NodeStatus { state, ..NodeStatus::default() }, Some(RaftMember { raft_id: id, voter: true }));
    let (meta, certificate_role) = (Meta::default(), NodeRole::Manager);
    Node { id: NodeId(id.into()), meta, spec, description: None, status, raft, certificate_role }.into()
}

fn replicating(count: u128) -> Measurements {
    Measurements { replicating: (1..=count).map(NodeId).collect(), quota_bytes: 100 << 20, ..Measurements::default() }
}

fn lines(health: &Health) -> Vec<String> {
    health.problems.iter().map(|one| format!("{} {}: {}", one.kind.as_str(), one.name, one.message)).collect()
}

#[test]
fn managers_that_may_fail_are_counted_by_raft_and_not_by_node_state() {
    for (voters, reachable, may_fail) in [(1, 1, 0), (2, 2, 0), (3, 3, 1), (3, 2, 0), (4, 4, 1), (5, 5, 2), (5, 4, 1)] {
        let view = Store::restore(1, (1..=voters).map(|id| manager(id, NodeState::Ready))).view();
        let health = assess(&view, true, &replicating(reachable.into()), NOW);
        assert_eq!(health.quorum.may_fail, may_fail, "{reachable} of {voters}");
        assert_eq!(health.problems.len() as u64, voters - reachable, "{:?}", lines(&health));
        let leaderless = assess(&view, false, &replicating(reachable.into()), NOW);
        assert_eq!((leaderless.quorum.may_fail, leaderless.problems[0].kind), (0, Kind::Quorum));
    }
}

#[test]
fn a_condition_of_a_ready_node_is_a_problem() {
    let Object::Node(node) = manager(1, NodeState::Ready) else { unreachable!("a node") };
    let mut description = NodeDescription::default();
    crate::dispatch::conditions::set(&mut description, &[("ClockSkew".to_owned(), "ahead".to_owned())].into());
    let node = Node { description: Some(description), ..(*node).clone() };
    let health = assess(&Store::restore(1, [node.into()]).view(), true, &replicating(1), NOW);
    assert_eq!(lines(&health), ["node host1: ClockSkew: ahead"]);
}

#[test]
fn a_service_below_its_replicas_gives_each_reason_once() {
    let spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas: 4 }, ContainerSpec::default());
    let task = |slot: u64, node: Option<u128>, state, err: &str| {
        let status = TaskStatus { state, err: err.to_owned(), ..TaskStatus::default() };
        let task = Task::new(TaskId(slot.into()), ServiceId(1), slot, Arc::default());
        Object::Task(Arc::new(Task { node: node.map(NodeId), status, ..task }))
    };
    let objects = [
        manager(1, NodeState::Ready),
        manager(2, NodeState::Down),
        Object::Service(Service::new(ServiceId(1), spec).into()),
        task(1, Some(1), TaskState::Running, ""),
        task(2, Some(2), TaskState::Running, ""),
        task(3, None, TaskState::Pending, "no suitable node"),
        task(4, None, TaskState::Pending, "no suitable node"),
    ];
    let health = assess(&Store::restore(1, objects).view(), true, &replicating(2), NOW);
    let expected = ["node host2: down", "service web: 1/4 replicas: its node host2 is down; no suitable node"];
    assert_eq!(lines(&health), expected);
    assert_eq!((health.nodes_ready, health.services, health.services_complete), (1, 1, 0));
}

#[test]
fn certificates_and_the_store_are_reported_only_near_their_limits() {
    let view = Store::restore(1, [manager(1, NodeState::Ready)]).view();
    let problems = |node_age: u32, ca_left: u32, store_mib: u64| {
        let now = NOW + DAY * node_age;
        let certificates = vec![
            Certificate { node: Some(NodeId(1)), validity: Validity::issued(NOW, DAY * 90) },
            Certificate { node: None, validity: Validity::issued(now, DAY * ca_left) },
        ];
        lines(&assess(&view, true, &Measurements { certificates, store_bytes: store_mib << 20, ..replicating(1) }, now))
    };
    assert_eq!(problems(67, 90, 80), [""; 0]);
    let expected = [
        "certificate cluster: the CA certificate expires in 89 days",
        "certificate host1: its certificate expires in 22 days",
        "store cluster: 81 of 100 MiB used",
    ];
    assert_eq!(problems(68, 89, 81), expected);
    assert!(problems(91, 900, 0)[0].contains("has expired"));
}

#[test]
fn a_certificate_is_critical_once_it_has_expired_and_a_lagging_manager_is_not() {
    let view = Store::restore(1, (1..=3).map(|id| manager(id, NodeState::Ready))).view();
    let certificates = vec![Certificate { node: Some(NodeId(1)), validity: Validity::issued(NOW, DAY * 90) }];
    let measured = Measurements { certificates, ..replicating(2) };
    for (days, expected) in [(89, Severity::Warning), (91, Severity::Critical)] {
        let problems = assess(&view, true, &measured, NOW + DAY * days).problems;
        assert_eq!(Vec::from_iter(problems.iter().map(|it| it.severity)), [Severity::Warning, expected]);
    }
}

#[test]
fn a_manager_within_its_restart_grace_is_no_problem() {
    let nodes = [(1, NodeState::Ready), (2, NodeState::Ready), (3, NodeState::Disconnected)];
    let health =
        assess(&Store::restore(1, nodes.map(|(id, state)| manager(id, state))).view(), true, &replicating(2), NOW);
    assert_eq!((lines(&health), health.progress.len()), (vec![], 2));
}

#[test]
fn an_update_a_drain_and_a_restore_that_stand_still_become_problems() {
    let Object::Node(node) = manager(1, NodeState::Ready) else { unreachable!("a node") };
    let node = Node { spec: NodeSpec { availability: Availability::Drain, ..node.spec.clone() }, ..(*node).clone() };
    let spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas: 1 }, ContainerSpec::default());
    let service =
        Service { update_status: Some(UpdateStatus::begun(1, WallTime(0))), ..Service::new(ServiceId(1), spec) };
    let status = TaskStatus { state: TaskState::Running, ..TaskStatus::default() };
    let task = Task::new(TaskId(1), ServiceId(1), 1, Arc::default());
    let task = Task { node: Some(NodeId(1)), status, up_since: Some(WallTime(60_000)), ..task };
    let cluster = Cluster::new(crate::ClusterId(1), ClusterSpec::default(), ClusterCa::default());
    let cluster = Cluster { restores: vec![Arc::default()], feature_level: crate::feature::LEVEL, ..cluster };
    let objects =
        [node.into(), Object::Service(service.into()), Object::Task(task.into()), Object::Cluster(cluster.into())];
    let view = Store::restore(1, objects).view();
    let after = |minutes: i64| {
        let health = assess(&view, true, &replicating(1), WallTime(minutes * 60_000));
        Vec::from_iter(health.problems.into_iter().map(|problem| problem.code))
    };
    assert_eq!(after(9), [""; 0]);
    assert_eq!(after(10), ["drain", "slow-restore"]);
    assert_eq!(after(11), ["drain", "slow-restore", "update"]);
}

#[test]
fn a_scheduled_run_hangs_when_it_takes_far_longer_than_the_earlier_ones() {
    let spec = ServiceSpec::new("report", ServiceMode::GlobalJob, ContainerSpec::default());
    let run = |ended, state| Run { iteration: 1, due: None, started: WallTime(0), ended, state, error: String::new() };
    let (active, ended) = (vec![run(None, RunState::Running)], vec![run(Some(WallTime(60_000)), RunState::Succeeded)]);
    let job = Service { runs: Runs { active, ended, ..Runs::default() }, ..Service::new(ServiceId(1), spec) };
    let hangs = |minutes: i64| stalls::run(&View::default(), &job, WallTime(minutes * 60_000)).is_some();
    assert_eq!([12, 13].map(hangs), [false, true]);
}
