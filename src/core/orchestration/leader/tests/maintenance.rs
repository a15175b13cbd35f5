//! Maintenance runs, with the orchestrator that carries out their drains.

use super::world::*;
use crate::control::{self, maintenance as ask};
use crate::maintenance::*;
use crate::model::*;
use crate::store::{Change, ObjectRef, View};
use crate::{NodeId, Sensitive, ServiceId};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

struct Scene {
    world: World,
    leader: u128,
    /// Managers whose Raft log does not advance.
    lagging: Vec<u128>,
    report: Option<Report>,
}

fn spec() -> MaintenanceSpec {
    MaintenanceSpec { action: MaintenanceAction::Command, drain: true, force: false, timeout: TIMEOUT }
}

fn database() -> ServiceSpec {
    let mut spec = replicated("db", "db:1", 1);
    spec.task.container.mounts = vec![super::volumes::mount("data")];
    spec
}

impl Scene {
    /// The first `managers` nodes vote, and node 1 leads. With none, the leader is outside the test.
    fn new(nodes: u128, managers: u128) -> Self {
        let mut world = World::upgraded(nodes);
        for id in 1..=nodes {
            world.edit_node(id, |node| {
                node.description.as_mut().unwrap().engine_labels.insert(LABEL_COMMAND.into(), "true".into());
                if id <= managers {
                    (node.spec.role, node.raft) =
                        (NodeRole::Manager, Some(RaftMember { raft_id: id as u64, voter: true }));
                }
            });
        }
        Self { world, leader: managers.min(1), lagging: Vec::new(), report: None }
    }

    fn create(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = self.world.create(spec);
        self.world.pass(Duration::from_secs(10));
        id
    }

    /// Creates the service with all its tasks on node 1 of 2.
    fn create_on_first(&mut self, spec: ServiceSpec) -> ServiceId {
        self.world.edit_node(2, |node| node.spec.availability = Availability::Pause);
        let id = self.create(spec);
        self.world.edit_node(2, |node| node.spec.availability = Availability::Active);
        id
    }

    fn start(&mut self, spec: MaintenanceSpec, nodes: &[u128]) -> Result<Vec<String>, String> {
        let (view, nodes) = (self.world.view(), nodes.iter().map(|id| NodeId(*id)).collect::<Vec<_>>());
        let started = ask::start(&view, view.index() << 8, spec, &nodes, self.world.now);
        let (txn, warnings) = started.map_err(|refusal| refusal.to_string())?;
        self.world.apply(&txn);
        self.pass(10);
        Ok(warnings.iter().map(ToString::to_string).collect())
    }

    fn ask(&mut self, request: impl FnOnce(&View, crate::WallTime) -> Result<crate::store::Txn, control::Refusal>) {
        self.world.apply(&request(&self.world.view(), self.world.now).unwrap());
        self.pass(10);
    }

    fn resume(&mut self) {
        self.ask(|view, now| Ok(ask::resume(view, false, now)?.0));
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            loop {
                let view = self.world.view();
                let manager = |node| Manager { node, voter: true, replicating: !self.lagging.contains(&node.0) };
                let managers: Vec<_> =
                    view.nodes().filter(|node| node.raft.is_some()).map(|node| manager(node.id)).collect();
                let observed =
                    Observed { leader: NodeId(self.leader), managers: &managers, report: self.report.as_ref() };
                match decide(&view, observed, self.world.now) {
                    Decision::Wait => break,
                    Decision::Write(txn) => self.world.apply(&txn),
                    Decision::TransferLeadership => self.leader = self.leader % 2 + 1,
                }
            }
            self.world.pass(Duration::from_secs(1));
        }
    }

    /// The node that has an instruction.
    fn acting(&self) -> Option<u128> {
        let view = self.world.view();
        view.nodes().find(|node| instruction(&view, node.id).is_some()).map(|node| node.id.0)
    }

    fn reply(&mut self, outcome: StepOutcome) -> u128 {
        let node = self.acting().unwrap_or_else(|| panic!("no instruction: {:?}", self.run()));
        let step = instruction(&self.world.view(), NodeId(node)).unwrap().step;
        self.report = Some(Report { step, result: StepResult::new(outcome, "said so") });
        self.pass(15);
        node
    }

    fn run(&self) -> MaintenanceRun {
        self.world.view().maintenance().unwrap().run.clone()
    }

    fn waiting(&self) -> String {
        self.run().step.unwrap().waiting
    }

    fn availability(&self, node: u128) -> Availability {
        self.world.view().node(NodeId(node)).unwrap().spec.availability
    }
}

#[test]
fn workers_go_first_and_the_leader_last_and_each_gets_its_availability_back() {
    let mut scene = Scene::new(5, 3);
    let web = scene.create(replicated("web", "web:1", 3));
    scene.create(global("logs", "logs:1"));
    scene.world.edit_node(5, |node| node.spec.availability = Availability::Drain);
    scene.pass(10);
    assert_eq!(scene.start(spec(), &[1, 2, 3, 4, 5]), Ok(Vec::new()));
    assert!(scene.start(spec(), &[1]).unwrap_err().contains("held by a maintenance run, now at host4"));
    for node in [4, 5, 2, 3, 1] {
        let view = scene.world.view();
        assert!(view.tasks_of_node(NodeId(node)).all(|task| task.status.state.is_terminal()));
        assert!(is_away(&view, NodeId(node)) && scene.leader != node && scene.world.running(web).len() == 3);
        assert_eq!(scene.reply(StepOutcome::Succeeded), node);
        assert_eq!(scene.availability(node), if node == 5 { Availability::Drain } else { Availability::Active });
    }
    assert_eq!(scene.run().state, MaintenanceState::Completed);
}

#[test]
fn a_service_with_all_replicas_on_the_node_always_has_one_that_serves() {
    let mut scene = Scene::new(2, 0);
    scene.world.fate("web:1", Fate::ReadyAfter(Duration::from_secs(3)));
    let web = scene.create_on_first(replicated("web", "web:1", 3));
    scene.world.watch = Some(Box::new(move |view| {
        assert!(view.tasks_of_service(web).any(|task| task.is_wanted() && task.is_up()));
    }));
    assert_eq!(scene.start(spec(), &[1]), Ok(Vec::new()));
    assert_eq!((scene.acting(), scene.world.spread(web)), (Some(1), [(2, 3)].into()));
}

#[test]
fn what_cannot_move_runs_until_the_rest_has_moved() {
    let (mut scene, mut pinned) = (Scene::new(2, 0), replicated("db", "db:1", 1));
    pinned.task.placement.constraints = vec!["node.hostname==host1".to_owned()];
    let staying = [scene.create(pinned), scene.create(global("logs", "logs:1"))];
    scene.create_on_first(replicated("web", "web:1", 2));
    scene.world.fate("web:1", Fate::ReadyAfter(Duration::from_secs(15)));
    let is_there = |scene: &Scene| staying.map(|service| scene.world.spread(service).contains_key(&1));
    scene.start(spec(), &[1]).unwrap();
    assert_eq!((scene.acting(), is_there(&scene)), (None, [true, true]));
    scene.pass(30);
    assert_eq!((scene.acting(), is_there(&scene)), (Some(1), [false, false]));
    scene.reply(StepOutcome::Succeeded);
    assert_eq!((scene.run().state, is_there(&scene)), (MaintenanceState::Completed, [true, true]));
}

#[test]
fn a_task_with_a_volume_stops_before_the_command_and_returns_with_its_node() {
    let mut scene = Scene::new(2, 0);
    let db = scene.create_on_first(database());
    scene.world.stop_time = Duration::from_secs(20);
    let warnings = scene.start(spec(), &[1]).unwrap();
    assert_eq!(warnings, ["service db will be down while host1 is away, because volume data is there"]);
    assert_eq!((scene.acting(), scene.waiting()), (None, "service db is stopping".to_owned()));
    scene.pass(15);
    scene.world.node_state(1, NodeState::Down);
    scene.pass(10);
    assert_eq!(scene.world.only(db).node, None);
    scene.world.node_state(1, NodeState::Ready);
    scene.reply(StepOutcome::Succeeded);
    assert_eq!((scene.world.spread(db), scene.run().state), ([(1, 1)].into(), MaintenanceState::Completed));
}

#[test]
fn an_outage_that_was_not_announced_waits_for_the_operator() {
    let mut scene = Scene::new(2, 0);
    scene.start(spec(), &[1, 2]).unwrap();
    scene.create(database());
    scene.reply(StepOutcome::Succeeded);
    assert!(scene.acting().is_none() && scene.waiting().starts_with("service db will be down"));
    scene.resume();
    assert_eq!(scene.acting(), Some(2));
}

#[test]
fn a_node_whose_tasks_would_not_run_again_is_not_drained_without_force() {
    type Edit = fn(&mut ServiceSpec);
    let cases: [(Edit, &str); 2] = [
        (|spec| spec.task.resources.reservations.memory_bytes = 5 << 30, "lack the resources"),
        (|spec| spec.task.restart.condition = RestartCondition::None, "restart condition none"),
    ];
    for (edit, problem) in cases {
        let (mut scene, mut web) = (Scene::new(2, 0), replicated("web", "web:1", 2));
        edit(&mut web);
        scene.create(web);
        assert!(scene.start(spec(), &[1]).unwrap_err().contains(problem));
        scene.start(MaintenanceSpec { force: true, ..spec() }, &[1]).unwrap();
        scene.reply(StepOutcome::Succeeded);
        assert_eq!(scene.run().state, MaintenanceState::Completed);
    }
    let mut scene = Scene::new(2, 0);
    scene.create_on_first(database());
    scene.world.edit_node(1, |node| node.spec.availability = Availability::Drain);
    assert!(scene.start(spec(), &[1]).unwrap_err().contains("can run nowhere else"));
    scene.world.edit_node(2, |node| node.description.as_mut().unwrap().engine_labels.clear());
    assert!(scene.start(spec(), &[2]).unwrap_err().contains("no maintenance command is configured on host2"));
}

#[test]
fn replicas_that_do_not_come_up_elsewhere_pause_the_run_before_the_command() {
    let mut scene = Scene::new(2, 0);
    let web = scene.create_on_first(replicated("web", "web:1", 2));
    scene.world.fate("web:1", Fate::CannotStart);
    scene.start(spec(), &[1]).unwrap();
    scene.pass(60);
    assert_eq!(scene.run().reason, "host1 timed out after 60 s: service web has 0/2 replicas on other nodes");
    assert_eq!((scene.acting(), scene.world.spread(web)), (None, [(1, 1)].into()));
}

#[test]
fn a_manager_goes_only_while_the_others_have_a_quorum_and_no_daemon_is_restarting() {
    let mut scene = Scene::new(4, 3);
    scene.lagging = vec![3];
    scene.start(spec(), &[2]).unwrap();
    assert!(scene.waiting().starts_with("quorum would be lost") && scene.availability(2) == Availability::Active);
    scene.lagging.clear();
    scene.world.node_state(4, NodeState::Disconnected);
    scene.pass(5);
    assert_eq!(scene.waiting(), "the daemon of host4 is restarting");
    scene.world.node_state(4, NodeState::Ready);
    scene.pass(5);
    scene.lagging = vec![2];
    scene.reply(StepOutcome::Succeeded);
    assert_eq!(scene.waiting(), "its Raft log is not advancing");

    let mut single = Scene::new(1, 1);
    assert!(single.start(spec(), &[1]).unwrap()[0].starts_with("with fewer than 3 managers"));
    assert_eq!(single.acting(), Some(1));
}

#[test]
fn a_failed_command_pauses_the_run_and_is_repeated_only_on_request() {
    let mut scene = Scene::new(3, 0);
    scene.start(spec(), &[1, 2, 3]).unwrap();
    scene.reply(StepOutcome::Failed);
    assert!(problem(&scene.world.view()).unwrap().starts_with("paused: host1: said so"));
    assert_eq!((scene.acting(), scene.availability(1)), (None, Availability::Drain));
    let (view, now) = (scene.world.view(), scene.world.now);
    let version = view.node(NodeId(1)).unwrap().meta.version;
    assert!(control::update_node(&view, NodeId(1), version, NodeSpec::default(), now).is_err());

    // The old report is still there, and does not count for the new attempt.
    scene.resume();
    assert!(ask::skip(&scene.world.view(), false, now).is_err());
    assert_eq!(scene.reply(StepOutcome::Failed), 1);
    scene.ask(|view, now| ask::skip(view, false, now));
    assert_eq!((scene.acting(), scene.availability(1)), (Some(2), Availability::Active));
    scene.ask(|view, now| ask::cancel(view, false, now));
    assert_eq!(scene.reply(StepOutcome::Succeeded), 2);
    assert_eq!((scene.run().state, scene.run().pending), (MaintenanceState::Cancelled, vec![NodeId(3)]));
}

#[test]
fn a_node_that_does_not_return_pauses_the_run_even_if_it_comes_late() {
    let mut scene = Scene::new(2, 0);
    scene.start(spec(), &[1, 2]).unwrap();
    scene.world.node_state(1, NodeState::Down);
    scene.pass(60);
    assert_eq!(scene.run().reason, "host1 did not return within 60 s");
    assert!(!is_away(&scene.world.view(), NodeId(1)));
    scene.world.node_state(1, NodeState::Ready);
    scene.reply(StepOutcome::Succeeded);
    assert_eq!((scene.run().state, scene.acting()), (MaintenanceState::Paused, None));
    assert_eq!(scene.availability(1), Availability::Active);
    scene.resume();
    assert_eq!(scene.acting(), Some(2));
}

#[test]
fn a_rolled_back_upgrade_ends_the_run_and_a_declined_one_does_not() {
    let mut scene = Scene::new(3, 0);
    let web = scene.create(replicated("web", "web:1", 3));
    let tasks = scene.world.running(web);
    let (sha256, version) = (String::new(), String::new());
    let target = UpgradeTarget { sha256, size: 1, version, source: NodeId(1), ready_timeout: TIMEOUT };
    scene
        .start(MaintenanceSpec { action: MaintenanceAction::Upgrade(target), drain: false, ..spec() }, &[1, 2, 3])
        .unwrap();
    assert_eq!([StepOutcome::Declined, StepOutcome::RolledBack].map(|outcome| scene.reply(outcome)), [1, 2]);
    assert_eq!((scene.run().state, scene.acting()), (MaintenanceState::Failed, None));
    assert_eq!(scene.world.running(web), tasks);
}

#[test]
fn a_lock_never_expires_and_is_freed_by_its_holder_or_with_its_node() {
    let action = MaintenanceAction::Lock(LockHolder { name: "cron".to_owned(), ends_with_reboot: true });
    let (mut scene, lock) = (Scene::new(2, 0), MaintenanceSpec { action, drain: false, ..spec() });
    scene.start(lock.clone(), &[1]).unwrap();
    scene.pass(200);
    assert!(scene.start(lock.clone(), &[2]).unwrap_err().contains("held by cron for host1"));
    let id = scene.run().id;
    assert!(ask::release(&scene.world.view(), Some(id + 1), scene.world.now).is_err());
    scene.ask(|view, now| ask::release(view, Some(id), now));
    scene.start(lock.clone(), &[2]).unwrap();
    scene.world.change(vec![Change::Delete(ObjectRef::Node(NodeId(2)))]);
    scene.pass(1);
    scene.start(lock, &[1]).unwrap();
}

#[test]
fn a_lock_that_is_released_after_its_timeout_is_no_longer_paused() {
    let action = MaintenanceAction::Lock(LockHolder { name: "cron".to_owned(), ends_with_reboot: false });
    let mut scene = Scene::new(2, 0);
    scene.start(MaintenanceSpec { action, drain: false, ..spec() }, &[1]).unwrap();
    scene.pass(70);
    assert_eq!(scene.run().state, MaintenanceState::Paused);
    let release = ask::release(&scene.world.view(), Some(scene.run().id), scene.world.now).unwrap();
    scene.world.apply(&release);
    // The client that waits for the node's recovery takes a pause for a failure.
    assert_eq!(scene.run().state, MaintenanceState::Running);
    scene.pass(10);
    assert_eq!(scene.run().state, MaintenanceState::Completed);
}

#[test]
fn a_node_that_is_being_promoted_goes_only_once_the_quorum_can_spare_it() {
    let mut scene = Scene::new(4, 3);
    scene.lagging = vec![3];
    scene.world.edit_node(4, |node| node.spec.role = NodeRole::Manager);
    scene.start(spec(), &[4]).unwrap();
    assert!(scene.acting().is_none() && scene.waiting().starts_with("it is becoming a manager"));
    scene.world.edit_node(4, |node| node.raft = Some(RaftMember { raft_id: 4, voter: true }));
    scene.pass(5);
    assert!(scene.waiting().starts_with("quorum would be lost"));
    scene.world.edit_node(3, |node| (node.spec.role, node.raft) = (NodeRole::Worker, None));
    scene.pass(5);
    assert_eq!(scene.acting(), Some(4));
}

#[test]
fn recovery_does_not_continue_a_run() {
    let mut scene = Scene::new(3, 1);
    scene.start(spec(), &[2, 3]).unwrap();
    let (backup, now) = (scene.world.view(), scene.world.now);
    let restored = crate::restore::restore(&backup, node(9), &[], Sensitive::new([1; 32]), now).unwrap().store.view();
    assert!(active(&restored).is_none() && instruction(&restored, NodeId(2)).is_none());
    assert_eq!(restored.node(NodeId(2)).unwrap().spec.availability, Availability::Active);

    scene.world.apply(&control::only_manager(&backup, NodeId(1), None, now));
    scene.reply(StepOutcome::Succeeded);
    assert_eq!((scene.run().state, scene.acting()), (MaintenanceState::Paused, None));
}

#[test]
fn a_step_ends_although_the_clock_was_set_back_while_it_settled() {
    let mut scene = Scene::new(2, 0);
    scene.start(spec(), &[2]).unwrap();
    scene.pass(10);
    let step = instruction(&scene.world.view(), NodeId(2)).unwrap().step;
    scene.report = Some(Report { step, result: StepResult::new(StepOutcome::Succeeded, "done") });
    scene.pass(1);
    assert_eq!(scene.run().state, MaintenanceState::Running);
    scene.world.now.0 -= 3_600_000;
    scene.pass(10);
    assert_eq!(scene.run().state, MaintenanceState::Completed);
}

#[test]
fn load_balancers_get_notice_before_a_reboot_unless_no_other_node_serves() {
    for nodes in [1, 2] {
        let mut scene = Scene::new(nodes, 0);
        super::route_options::set_proxy(&mut scene.world, |it| it.ready_path = "/ready".into()).unwrap();
        scene.start(spec(), &[1]).unwrap();
        let state = |scene: &Scene| {
            let view = scene.world.view();
            let phase = crate::maintenance::active(&view).unwrap().step.as_ref().unwrap().phase;
            (phase, [1, 2].map(|id| crate::fabric::derive(&view, NodeId(id)).proxy.is_leaving))
        };
        assert_eq!(state(&scene).0, if nodes == 2 { StepPhase::Stopping } else { StepPhase::Running });
        scene.pass(10);
        assert_eq!(state(&scene), (StepPhase::Running, [nodes == 2, false]));
    }
}
