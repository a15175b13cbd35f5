use super::*;
use crate::controller::CallErrorKind;
use crate::controller::testing::Harness;
use crate::model::*;
use crate::store::Object;
use crate::{TaskId, WallTime, control};
use std::sync::Arc;

const WEB: ServiceId = ServiceId(7);
const SECOND_HOST: &str = "admin.example.com";
const SECOND: Duration = Duration::from_secs(1);

/// The nodes host1 to host3, a channel, and a routed service with one task on host3.
struct World {
    harness: Harness<Monitor>,
    /// What the proxy of host1 has counted.
    traffic: Traffic,
    /// The result of a route's check by task, and how many were requested.
    check: fn(u128) -> CheckResult,
    checks: u32,
}

impl World {
    fn new() -> Self {
        Self::checked("", 1)
    }

    /// With this check on the first route, and so many tasks.
    fn checked(path: &str, replicas: u64) -> Self {
        let mut spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas }, ContainerSpec::default());
        spec.endpoint.routes =
            vec![Route { host: "web.example.com".into(), port: 80, ..Route::default() }, Route::new(SECOND_HOST, 80)];
        spec.endpoint.routes[0].options.check = path.into();
        let status = TaskStatus { state: TaskState::Running, ..TaskStatus::default() };
        let task = Task::new(TaskId(1), WEB, 1, Arc::new(spec.task.clone()));
        let task = Task { node: Some(NodeId(3)), status, up_since: Some(WallTime(0)), ..task };
        let tasks =
            (1..=replicas).map(|slot| Object::Task(Task { id: TaskId(slot.into()), slot, ..task.clone() }.into()));
        let objects = tasks.chain([Object::Service(Service::new(WEB, spec).into())]);
        let mut world = Self {
            harness: Harness::new(Monitor::default(), objects),
            traffic: Traffic::default(),
            check: |_| CheckResult::Passed,
            checks: 0,
        };
        (1..=3).for_each(|id| world.edit(id, |node| node.spec.name = Some(format!("host{id}"))));
        let channel = Channel::new("ops", ChannelKind::Webhook, "http://localhost/");
        world.harness.commit(&control::alerting::add_channel(&world.view(), channel, WallTime(0)).unwrap());
        world.run(30, |_, _| {});
        assert_eq!(world.notices(), [""; 0]);
        world
    }

    fn view(&self) -> View {
        self.harness.store.view()
    }

    fn edit(&mut self, id: u128, edit: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(self.view().node(NodeId(id)).unwrap());
        edit(&mut node);
        let objects = self.harness.store.objects().into_iter();
        let others = objects.filter(|it| it.object_ref() != ObjectRef::Node(node.id));
        self.harness.store = crate::store::Store::restore(self.view().index(), others.chain([node.clone().into()]));
    }

    fn set_state(&mut self, id: u128, state: NodeState) {
        self.edit(id, |node| node.status.state = state);
    }

    /// `observe` changes what a healthy node reports.
    fn run(&mut self, seconds: u64, mut observe: impl FnMut(u128, &mut Result<Observation, CallError>)) {
        for _ in 0..seconds {
            self.harness.now.leader = self.harness.now.leader + SECOND;
            let traffic = self.traffic;
            self.harness.run(1, |request| match request {
                Request::Measure => Response::Measured(Measurements::default()),
                Request::Check { check, .. } => {
                    self.checks += 1;
                    Response::Checked((self.check)(check.task.0))
                }
                Request::Observe { node, .. } => {
                    let routes = Some((node.0 == 1).then_some((WEB, traffic)).into_iter().collect());
                    let of_route = BTreeMap::from([("web.example.com".to_owned(), traffic)]);
                    let by_route = (node.0 == 1).then_some((WEB, of_route)).into_iter().collect();
                    let mut seen = Ok(Observation { gossip_alive: 2, routes, by_route, ..Observation::default() });
                    observe(node.0, &mut seen);
                    Response::Observed(seen)
                }
            });
        }
    }

    /// Ten requests a second, of which `errors` fail.
    fn serve(&mut self, seconds: u64, errors: u64) {
        for _ in 0..seconds {
            self.traffic = self.traffic.plus(Traffic { requests: 10, errors, ..Traffic::default() });
            self.run(1, |_, _| {});
        }
    }

    fn notices(&self) -> Vec<String> {
        let line = |notice: &Notice| {
            let ids: Vec<String> = notice.problems.iter().map(Problem::id).collect();
            format!("{} {}", notice.event.as_str(), ids.join(" "))
        };
        self.view().monitor().iter().flat_map(|record| &record.notices).map(line).collect()
    }

    fn shown(&self) -> Vec<String> {
        let health = health::assess(&self.view(), true, &Measurements::default(), self.harness.now.leader);
        health.problems.iter().map(Problem::id).collect()
    }

    /// The ID and the severity of each recorded problem.
    fn recorded(&self) -> Vec<String> {
        let line = |problem: &Problem| format!("{} {}", problem.id(), problem.severity.as_str());
        self.view().monitor().iter().flat_map(|record| record.problems()).map(line).collect()
    }

    /// Lets host3 report this.
    fn report(&mut self, seconds: u64, change: impl Fn(&mut Observation)) {
        self.run(seconds, |node, seen| seen.iter_mut().filter(|_| node == 3).for_each(&change));
    }

    fn change_leader(&mut self) {
        self.harness.driver = crate::controller::Driver::new(Monitor::default(), Some(1));
    }
}

#[test]
fn a_lost_node_and_its_effects_are_one_notice_and_one_resolution() {
    let mut world = World::new();
    world.set_state(3, NodeState::Down);
    world.run(60, |_, _| {});
    assert_eq!(world.notices(), ["opened node/host3/state service/web/tasks"]);
    world.set_state(3, NodeState::Ready);
    world.run(20, |_, _| {});
    assert_eq!(world.notices()[1..], ["resolved node/host3/state"]);
    assert_eq!(world.shown(), [""; 0]);
}

#[test]
fn a_short_fault_is_not_announced_and_one_that_comes_and_goes_is_announced_once() {
    let mut world = World::new();
    for (seconds, notices) in [(5, 0), (10, 1), (10, 1), (3, 1), (10, 1)] {
        world.set_state(2, NodeState::Down);
        world.run(seconds, |_, _| {});
        world.set_state(2, NodeState::Ready);
        world.run(10, |_, _| {});
        assert_eq!((world.notices().len(), world.shown().len()), (notices, notices));
    }
}

#[test]
fn a_route_is_reported_for_lasting_errors_only() {
    let mut world = World::new();
    world.serve(30, 0);
    world.serve(3, 10);
    world.serve(30, 0);
    assert_eq!(world.notices(), [""; 0]);
    world.serve(20, 10);
    assert_eq!(world.shown(), ["route/web/errors"]);
    world.serve(45, 0);
    assert_eq!(world.notices(), ["opened route/web/errors", "resolved route/web/errors"]);
}

#[test]
fn a_new_leader_neither_repeats_nor_resolves_what_goes_on() {
    let mut world = World::new();
    world.serve(30, 10);
    world.change_leader();
    world.serve(90, 10);
    assert_eq!(world.notices(), ["opened route/web/errors"]);
}

#[test]
fn what_nodes_observe_names_the_node_at_fault() {
    type Change = fn(u128, &mut Observation);
    let cases: [(Change, &str); 8] = [
        (|node, seen| seen.has_lost_default_route = node == 2, "node/host2/default-route"),
        (
            |_, seen| seen.listeners = [(TaskId(1), Listeners { full: [80].into(), ..Listeners::default() })].into(),
            "service/web/port",
        ),
        (
            |node, seen| {
                if node == 2 {
                    seen.name_servers = crate::fabric::NameServers::Failing
                }
            },
            "node/host2/dns",
        ),
        (|node, seen| seen.gossip_alive = usize::from(node != 2), "node/host2/gossip"),
        (|node, seen| seen.silent_peers = Vec::from_iter((node != 2).then_some(NodeId(2))), "node/host2/tunnel"),
        (|node, seen| seen.failing_log_drivers.extend((node == 2).then(|| "gelf".into())), "node/host2/logs"),
        (|node, seen| seen.log_lines_lost = u64::from(node == 2), "node/host2/logs"),
        (|node, seen| seen.oom_kills.extend((node == 3).then_some((TaskId(1), 1))), "service/web/oom"),
    ];
    for (change, id) in cases {
        let mut world = World::new();
        world.run(20, |node, seen| change(node, seen.as_mut().unwrap()));
        assert_eq!(world.shown(), [id]);
        world.run(health::OOM_SHOWN.as_secs() + 30, |_, _| {});
        assert_eq!(world.notices(), [format!("opened {id}"), format!("resolved {id}")]);
    }
}

#[test]
fn an_entry_is_closed_if_no_node_reaches_it_and_until_one_does() {
    let closed = Entry::Closed("192.0.2.3:80".parse().unwrap());
    let tries = |first: Option<Entry>, second: Option<Entry>| {
        move |node: u128, seen: &mut Result<Observation, CallError>| {
            let entry = [first, second, None][node as usize - 1];
            seen.as_mut().unwrap().entries.extend(entry.map(|entry| (NodeId(3), entry)));
        }
    };
    let mut world = World::new();
    world.run(40, tries(Some(closed), Some(Entry::Open)));
    assert_eq!(world.shown(), [""; 0]);
    world.run(30, tries(Some(closed), None));
    world.run(120, tries(None, None));
    assert_eq!(world.recorded(), ["node/host3/entry critical"]);
    world.run(120, tries(None, Some(Entry::Open)));
    assert_eq!(world.notices(), ["opened node/host3/entry", "resolved node/host3/entry"]);
}

#[test]
fn only_a_floating_address_is_a_problem_when_several_nodes_hold_it() {
    let mut world = World::new();
    let [_, host, _] = control::predefined_networks([1, 2, 3].map(crate::NetworkId));
    let env = vec!["ADDRESS=192.0.2.100".to_owned()];
    let container = ContainerSpec { env, cap_add: vec!["NET_ADMIN".into()], ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new("keepalived", ServiceMode::Global, container);
    spec.task.networks = vec![NetworkTarget::on(host.id)];
    let changes = vec![
        Change::Create(Object::Network(host.into())),
        Change::Create(Object::Service(Service::new(ServiceId(8), spec).into())),
    ];
    world.harness.commit(&Txn { changes, ..Txn::default() });
    for (holders, expected) in [(1, false), (2, true)] {
        world.run(30, |node, seen| {
            let addresses = ["172.17.0.1"].into_iter().chain((node <= holders).then_some("192.0.2.100"));
            seen.as_mut().unwrap().addresses = addresses.map(|address| address.parse().unwrap()).collect();
        });
        assert_eq!(world.shown().contains(&"service/keepalived/floating-address".to_owned()), expected);
    }
}

#[test]
fn a_node_that_is_silent_or_fails_to_respond_is_unknown() {
    let mut world = World::new();
    world.run(20, |node, seen| match node {
        1 => {
            *seen = Err(CallError { node: NodeId(node), kind: CallErrorKind::Unavailable, message: "timed out".into() })
        }
        2 => *seen = Err(CallError { node: NodeId(node), kind: CallErrorKind::Conflict, message: "it failed".into() }),
        _ => {}
    });
    assert_eq!(world.shown(), ["node/host1/silent", "node/host2/silent"]);
    assert_eq!(world.view().monitor().unwrap().incidents[0].first.severity, Severity::Unknown);
}

#[test]
fn a_muted_problem_is_announced_when_its_mute_ends() {
    let mut world = World::new();
    let now = world.harness.now.leader;
    world.harness.commit(&control::alerting::mute(&world.view(), "node/host2", 60 * SECOND, now).unwrap());
    world.set_state(2, NodeState::Down);
    world.run(55, |_, _| {});
    assert_eq!((world.notices().len(), world.shown().len()), (0, 0));
    world.run(10, |_, _| {});
    assert_eq!(world.notices(), ["opened node/host2/state"]);
}

#[test]
fn a_muted_problem_is_in_no_notice_and_does_not_keep_its_group_open() {
    let mut world = World::new();
    let now = world.harness.now.leader;
    world.harness.commit(&control::alerting::mute(&world.view(), "host3", 3600 * SECOND, now).unwrap());
    world.set_state(3, NodeState::Down);
    world.run(20, |_, _| {});
    world.harness.commit(&control::remove_service(&world.view(), WEB, now).unwrap());
    world.run(20, |_, _| {});
    assert_eq!(world.notices(), ["opened service/web/tasks", "resolved service/web/tasks"]);
}

#[test]
fn a_node_that_cannot_say_is_unknown_and_its_problems_stay_open() {
    let mut world = World::new();
    world.run(40, |node, seen| seen.as_mut().unwrap().is_network_unknown = node == 2);
    world.run(120, |node, seen| {
        if node == 2 {
            *seen = Err(CallError { node: NodeId(2), kind: CallErrorKind::Failed, message: "invalid response".into() });
        }
    });
    assert_eq!(world.shown(), ["node/host2/network", "node/host2/silent"]);
    world.run(25, |_, _| {});
    assert_eq!(world.shown(), [""; 0]);
}

#[test]
fn a_node_that_disconnects_during_a_poll_resolves_nothing() {
    let mut world = World::new();
    let mut observer = Observer::default();
    let now = world.harness.now.leader;
    let disks = vec![DiskCheck { error: Some("read-only file system".into()), ..DiskCheck::default() }];
    let responses = || [(NodeId(3), Ok(Observation { disks: disks.clone(), ..Observation::default() }))].into();
    for _ in 0..10 {
        observer.add_round(&world.view(), now, responses());
    }
    let problem = observer.problems(&world.view(), now).remove(0);
    assert_eq!(problem.id(), "node/host3/disk");

    world.set_state(3, NodeState::Disconnected);
    observer.add_round(&world.view(), now, responses());
    assert!(!observer.has_ended(&world.view(), &problem, now));
}

#[test]
fn a_disk_is_as_severe_as_its_harm_and_a_rise_is_announced() {
    let pending = |seconds| DiskCheck { pending: seconds * SECOND, ..DiskCheck::default() };
    let free = |mib: u64| DiskCheck {
        bytes: crate::dispatch::conditions::Capacity { free: mib << 20, total: 1 << 30 },
        ..pending(0)
    };
    let failed = DiskCheck { error: Some("read-only file system".into()), ..pending(0) };
    for steps in [
        [(pending(15), "node/host3/disk unknown"), (pending(30), "node/host3/disk critical")],
        [(pending(15), "node/host3/disk unknown"), (failed, "node/host3/disk critical")],
        [(free(50), "node/host3/disk-space warning"), (free(0), "node/host3/disk-space critical")],
    ] {
        let mut world = World::new();
        world.report(20, |seen| seen.disks = vec![pending(14), free(200)]);
        for (disk, expected) in steps {
            world.report(10, |seen| seen.disks = vec![disk.clone()]);
            assert_eq!(world.recorded(), [expected]);
        }
        assert_eq!(world.notices().len(), 2);
    }
}

#[test]
fn a_silent_shim_is_named_by_its_service_or_its_node() {
    let mut world = World::new();
    world.report(10, |seen| seen.silent_shims = [TaskId(1).container_id(), "one".into(), "two".into()].into());
    assert_eq!(world.recorded(), ["node/host3/shim unknown", "service/web/shim unknown"]);
    let view = world.view();
    let first = view.monitor().unwrap().problems().next().unwrap();
    assert!(first.message.contains("container one (and 1 more)"), "{}", first.message);
}

#[test]
fn a_port_is_dead_soon_after_its_listener_has_gone_and_late_if_it_never_had_one() {
    for (earlier, harmless) in [(80, 12), (81, 270)] {
        let ports = Listeners::default().followed_by([earlier].into()).followed_by([9000].into());
        let mut world = World::new();
        world.report(harmless, |seen| seen.listeners = [(TaskId(1), ports.clone())].into());
        assert_eq!(world.recorded(), [""; 0]);
        world.report(25, |seen| seen.listeners = [(TaskId(1), ports.clone())].into());
        assert_eq!(world.recorded(), ["service/web/port critical"]);
        world.report(25, |seen| seen.listeners = [(TaskId(1), ports.clone().followed_by([80].into()))].into());
        assert_eq!(world.recorded(), [""; 0]);
    }
}

#[test]
fn a_quiet_route_fails_beside_a_busy_one_and_only_its_own_success_resolves_that() {
    let (mut world, mut busy, mut quiet) = (World::new(), Traffic::default(), Traffic::default());
    let mut run = |world: &mut World, polls: u32, [requests, errors, rejected]: [u64; 3]| {
        for _ in 0..polls {
            busy.requests += 400;
            quiet = quiet.plus(Traffic { requests, errors, rejected, unanswered: 0 });
            let routes = BTreeMap::from([("web.example.com".to_owned(), busy), (SECOND_HOST.to_owned(), quiet)]);
            world.report(4, |seen| seen.by_route = [(WEB, routes.clone())].into());
        }
        world.recorded()
    };
    assert_eq!(run(&mut world, 4, [1, 1, 0]), [""; 0], "a few odd requests");
    assert_eq!(run(&mut world, 2, [1, 1, 0]), ["route/web/errors critical"]);
    assert!(world.view().monitor().unwrap().incidents[0].first.message.contains(SECOND_HOST));
    run(&mut world, 600, [0, 0, 0]);
    world.change_leader();
    assert_eq!(run(&mut world, 60, [1, 0, 1]), ["route/web/errors critical"], "silence, and then only 404");
    run(&mut world, 1, [1, 0, 0]);
    run(&mut world, 6, [0, 0, 0]);
    assert_eq!(world.notices(), ["opened route/web/errors", "resolved route/web/errors"]);
}

#[test]
fn an_ejected_task_is_named_until_requests_succeed() {
    let mut world = World::new();
    world.report(20, |seen| seen.ejected = vec![TaskId(1)]);
    world.run(300, |_, _| {});
    assert_eq!(world.recorded(), ["route/web/task warning"]);
    world.serve(25, 0);
    assert_eq!(world.recorded(), [""; 0]);
}

#[test]
fn a_check_finds_an_outage_without_visitors_and_only_its_success_resolves_that() {
    let all: fn(u128) -> CheckResult = |_| CheckResult::Failed("404".into());
    let one = |task| if task == 1 { CheckResult::Failed("404".into()) } else { CheckResult::Passed };
    for (replicas, check, severity) in [(1, all, "critical"), (2, all, "critical"), (2, one, "warning")] {
        let mut world = World::checked("/up", replicas);
        world.run(565, |_, _| {});
        assert_eq!(world.checks, 30, "three a minute, with any number of nodes and tasks");
        world.check = check;
        world.run(55, |_, _| {});
        assert_eq!(world.recorded(), [format!("route/web/check {severity}")]);
        world.change_leader();
        world.check = |_| CheckResult::Unknown("no proxy".into());
        world.run(120, |_, _| {});
        assert_eq!(world.recorded(), ["route/web/check unknown"]);
        world.check = |_| CheckResult::Passed;
        world.run(40, |_, _| {});
        assert_eq!(world.notices(), ["opened route/web/check", "resolved route/web/check"]);
    }
}

#[test]
fn a_passing_check_does_not_resolve_the_errors_of_other_pages() {
    let mut world = World::checked("/up", 1);
    world.serve(20, 10);
    world.run(120, |_, _| {});
    world.change_leader();
    world.run(120, |_, _| {});
    assert_eq!(world.notices(), ["opened route/web/errors"]);
}

#[test]
fn an_automatic_rollback_is_a_failure_for_a_channel_without_deploys() {
    for (is_automatic, expected) in [(true, &["failed service/web/rollback"][..]), (false, &[])] {
        let mut world = World::new();
        let (now, version) = (world.harness.now.leader, world.view().service(WEB).unwrap().spec_version);
        let (state, completed) = (UpdateState::RollbackCompleted, Some(now));
        let status = UpdateStatus { state, completed, is_automatic, ..UpdateStatus::begun(version, now) };
        let changes = vec![Change::ServiceUpdateStatus { service: WEB, status }];
        world.harness.commit(&Txn { changes, ..Txn::default() });
        world.run(30, |_, _| {});
        assert_eq!(world.notices(), expected);
    }
}

#[test]
fn a_resolver_that_does_not_respond_resolves_no_problem_of_name_servers() {
    use crate::fabric::NameServers::*;
    let mut world = World::new();
    for (state, shown) in [(Unknown, 0), (Failing, 1), (Unknown, 1), (Working, 0)] {
        world.report(60, |seen| seen.name_servers = state);
        assert_eq!(world.shown().len(), shown, "{state:?}");
    }
}

#[test]
fn a_move_is_a_problem_until_more_data_arrives() {
    for (phase, harmless, severity) in [(MovePhase::Copy, 580, "warning"), (MovePhase::Cutover, 20, "critical")] {
        let mut world = World::new();
        let moving = Some(VolumeMove { phase, ..VolumeMove::new(NodeId(3), WallTime(1)) });
        let volume = Volume { moving, ..Volume::new("data", NodeId(1)) };
        world.harness.commit(&Txn { changes: vec![Change::Create(volume.into())], ..Txn::default() });
        let at = |bytes| move |seen: &mut Observation| seen.received_bytes = [("data".to_owned(), bytes)].into();
        (1..=3).for_each(|bytes| world.report(harmless, at(bytes)));
        assert_eq!(world.notices(), [""; 0]);
        world.report(40, at(3));
        assert_eq!(world.recorded(), [format!("volume/data/move {severity}")]);
        world.change_leader();
        world.report(120, at(3));
        assert_eq!(world.notices().len(), 1);
        (4..=7).for_each(|bytes| world.report(10, at(bytes)));
        assert_eq!(world.notices()[1..], ["resolved volume/data/move"]);
    }
}

#[test]
fn a_service_on_a_silent_node_does_not_count_as_complete() {
    for (silent, complete) in [(2, 1), (3, 0)] {
        let mut world = World::new();
        world.run(40, |node, seen| {
            if node == silent {
                *seen =
                    Err(CallError { node: NodeId(node), kind: CallErrorKind::Unavailable, message: "timeout".into() });
            }
        });
        let health = health::assess(&world.view(), true, &Measurements::default(), world.harness.now.leader);
        assert_eq!(health.services_complete, complete);
    }
}

#[test]
fn each_automatic_promotion_is_announced() {
    let mut world = World::new();
    for write in [crate::store::Change::Create, crate::store::Change::Replace] {
        let started = world.harness.now.leader;
        let promoted = Some(Promotion {
            started,
            from: "host1".into(),
            lineage: 1,
            copied: WallTime(0),
            is_automatic: true,
            loss: None,
            stream: None,
        });
        let changes = vec![write(Volume { promoted, ..Volume::new("data", NodeId(2)) }.into())];
        world.harness.commit(&crate::store::Txn { changes, ..Default::default() });
        world.run(20, |_, _| {});
    }
    assert_eq!(world.notices(), ["opened", "resolved", "opened"].map(|event| format!("{event} volume/data/promoted")));
}
