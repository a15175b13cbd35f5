mod failover;
mod planned;
mod stream;

use super::promotion::{self, Obstacle};
use super::*;
use crate::controller::testing::Harness;
use crate::controller::{CallError, CallErrorKind};
use crate::model::*;
use crate::rehearsal::loss::forecast;
use crate::store::{Object, View};
use crate::{NodeId, ServiceId, TaskId};
use std::collections::BTreeMap;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Service `db` runs on node 1 with the volumes `data` and `wal`.
struct Scene {
    harness: Harness<Replicator>,
    disks: BTreeMap<NodeId, Listing>,
    failing: Option<NodeId>,
    /// What a node that is shutting down was last told.
    may_stop: Option<bool>,
}

impl Scene {
    /// After its first rounds.
    fn new(auto_promote_within: Option<Duration>) -> Self {
        Self::with(StandbyPolicy { auto_promote_within, ..StandbyPolicy::default() })
    }

    /// With a `failover_after` of 30 s.
    fn automatic() -> Self {
        Self::with(StandbyPolicy { failover_after: Some(30 * SECOND), ..StandbyPolicy::default() })
    }

    fn with(policy: StandbyPolicy) -> Self {
        let mut spec = ServiceSpec::new("db", ServiceMode::Replicated { replicas: 1 }, ContainerSpec::default());
        spec.task.standby = Some(StandbyPolicy { every: 10 * SECOND, ..policy });
        spec.task.placement.replace_after = Some(ReplaceAfter::Delay(20 * SECOND));
        let mut objects: Vec<Object> = vec![Disk::new(NodeId(2)).into()];
        for name in ["data", "wal"] {
            spec.task.container.mounts.push(Mount {
                target: format!("/{name}"),
                source: MountSource::volume(name),
                read_only: false,
            });
            let current = Some(CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local)));
            objects.push(Volume { current, owner: "db".into(), ..Volume::new(name, NodeId(1)) }.into());
        }
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, spec.task.clone().into());
        (task.node, task.status.state, task.desired) = (Some(NodeId(1)), TaskState::Running, TaskState::Running);
        objects.extend([Object::Service(Service::new(ServiceId(1), spec).into()), Object::Task(task.into())]);
        let mut scene = Self {
            harness: Harness::new(Replicator::default(), objects),
            disks: BTreeMap::new(),
            failing: None,
            may_stop: None,
        };
        scene.run(12);
        scene
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.now.leader = self.harness.now.leader + SECOND;
            self.harness.run(1, |request| {
                let (node, operation) = match request {
                    Request::Node(node, operation) => (node, operation),
                    Request::Send { .. } => return Ok(Reply::Sent { bytes: 1 }),
                    Request::FetchImages(..) => return Ok(Reply::Done),
                };
                let disk = self.disks.entry(node).or_default();
                match operation {
                    _ if self.failing == Some(node) => {
                        return Err(CallError { node, kind: CallErrorKind::Failed, message: "no space".into() });
                    }
                    Operation::List => return Ok(Reply::Listed(disk.clone())),
                    Operation::Open { .. } => return Ok(Reply::Opened { round: 1 }),
                    Operation::Capture { .. } => return Ok(Reply::Captured(Captured::default())),
                    Operation::Publish { round, lineages, time } => {
                        disk.extend(lineages.into_iter().map(|(name, lineage)| {
                            (name, Some(Published { round, generation: 0, lineage, time, labels: Labels::new() }))
                        }))
                    }
                    Operation::Discard { name, .. } => drop(disk.remove(&name)),
                    Operation::Shutdown { may_stop } => self.may_stop = Some(may_stop),
                    Operation::Stage { .. } | Operation::Reverse { .. } | Operation::Fetch { .. } => {
                        panic!("the replicator does not ask for {operation:?}")
                    }
                }
                Ok(Reply::Done)
            });
        }
    }

    fn view(&self) -> View {
        self.harness.store.view()
    }
    fn now(&self) -> WallTime {
        self.harness.now.leader
    }
    fn group(&self) -> Group {
        groups(&self.view()).remove(0)
    }
    fn target(&self) -> Option<u128> {
        self.group().copy(&self.view()).map(|copy| copy.node.0)
    }
    fn promoted(&self) -> usize {
        self.view().volumes().filter(|it| it.promotion().is_some()).count()
    }
    fn problems(&self) -> String {
        status::problems(&self.view(), self.now()).into_iter().map(|it| it.message).collect()
    }

    fn change(&mut self, change: Change) {
        self.harness.commit(&Txn { wall: self.now(), changes: vec![change], ..Txn::default() });
    }

    fn edit_node(&mut self, id: u128, edit: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(self.view().node(NodeId(id)).unwrap());
        node.meta.updated.wall = self.now();
        edit(&mut node);
        let others =
            self.harness.store.objects().into_iter().filter(|other| other.object_ref() != ObjectRef::Node(node.id));
        self.harness.store = crate::store::Store::restore(self.view().index(), others.chain([node.clone().into()]));
        self.harness.driver.store_changed();
    }

    fn announce(&mut self, id: u128, label: &str) {
        self.edit_node(id, |node| {
            node.description.get_or_insert_default().engine_labels.insert(label.to_owned(), String::new());
        });
    }

    fn record(&self, name: &str) -> Volume {
        Volume::clone(self.view().volume_by_name(name).unwrap())
    }

    fn switched(&self) -> usize {
        self.view()
            .volumes()
            .filter(|record| record.moving.as_ref().is_some_and(|moving| moving.is_switch_over))
            .count()
    }

    fn lose_source(&mut self) {
        self.lose(NodeId(1));
    }

    fn lose(&mut self, node: NodeId) {
        self.change(Change::NodeStatus {
            node,
            status: NodeStatus { state: NodeState::Down, since: self.now(), ..NodeStatus::default() },
        });
    }

    /// Replaces the node's report by one with these names and lineages.
    fn report(&mut self, node: u128, copies: &[(&str, u64)]) {
        let held = |lineage| HeldCopy {
            stamp: CopyStamp::new(lineage, CopyOrigin::Local),
            content: CopyContent::Data,
            disowned: false,
        };
        let copies = copies.iter().map(|(name, lineage)| ((*name).to_owned(), held(*lineage))).collect();
        let disk = Disk { copies, id: Some(crate::DiskId(node)), ..Disk::new(NodeId(node)) }.into();
        self.change(if self.view().disk(NodeId(node)).is_some() {
            Change::Replace(disk)
        } else {
            Change::Create(disk)
        });
    }

    fn promote(&mut self) {
        self.lose_source();
        self.harness.commit(&promotion::manual(&self.view(), &self.group(), self.now()).unwrap());
    }

    fn end_lease(&mut self) {
        self.change(Change::TaskStatus {
            task: TaskId(1),
            status: TaskStatus { state: TaskState::Orphaned, ..TaskStatus::default() },
        });
        let next = Task::new(TaskId(2), ServiceId(1), 1, self.view().task(TaskId(1)).unwrap().spec.clone());
        self.change(Change::Create(Object::Task(next.into())));
    }
}

#[test]
fn a_promotion_waits_for_both_the_lease_and_the_delay() {
    for (lease, rest) in [(40, 2), (5, 16)] {
        let mut scene = Scene::new(Some(120 * SECOND));
        scene.lose_source();
        scene.run(lease);
        scene.end_lease();
        scene.run(rest - 2);
        assert_eq!(scene.promoted(), 0);
        scene.run(3);
        assert_eq!(scene.promoted(), 2);
    }
}

#[test]
fn a_copy_that_has_fallen_behind_is_reported_and_left_to_a_user() {
    let mut scene = Scene::new(Some(120 * SECOND));
    assert_eq!(scene.problems(), "");
    scene.failing = Some(NodeId(1));
    scene.run(110);
    assert!(scene.problems().contains("no space"), "{}", scene.problems());
    scene.lose_source();
    scene.end_lease();
    scene.run(30);
    assert!(matches!(promotion::automatic(&scene.view(), &scene.group(), scene.now()), Err(Obstacle::TooOld { .. })));
    assert!(scene.promoted() == 0 && scene.problems().contains("auto_promote_within is 2m"));
    promotion::manual(&scene.view(), &scene.group(), scene.now()).unwrap();
}

#[test]
fn a_restore_waits_for_the_lease_of_a_lost_node() {
    let mut scene = Scene::new(Some(120 * SECOND));
    scene.lose_source();
    let old = scene.view().volume_by_name("data").unwrap().clone();
    let source =
        RestoreSource { target: "s3".into(), volume: "data".into(), snapshot: "1".into(), ..Default::default() };
    let to = old.standby_copy().unwrap().node;
    let moving =
        Some(VolumeMove { phase: MovePhase::Cutover, restore: Some(source), ..VolumeMove::new(to, scene.now()) });
    scene.change(Change::Replace(Volume { moving, ..(*old).clone() }.into()));
    assert!(!crate::volume::is_ready_for_cutover(&scene.view(), "data"));
    scene.end_lease();
    assert!(crate::volume::is_ready_for_cutover(&scene.view(), "data"));
}

#[test]
fn a_manual_promotion_waits_for_a_lease_unless_the_host_is_said_to_be_off() {
    let is_ready = |scene: &Scene| crate::volume::is_ready_for_cutover(&scene.view(), "data");
    let host_off = |scene: &Scene| promotion::with_host_off(&scene.view(), &scene.group(), scene.now());
    let mut without_lease = Scene::new(None);
    without_lease.promote();
    assert!(is_ready(&without_lease));

    let mut waiting = Scene::new(Some(120 * SECOND));
    waiting.promote();
    assert!(!is_ready(&waiting) && promotion::lease_wait(&waiting.view(), &waiting.group()).is_some());
    waiting.end_lease();
    assert!(is_ready(&waiting));

    for is_under_way in [false, true] {
        let mut scene = Scene::new(Some(120 * SECOND));
        assert!(host_off(&scene).is_err());
        if is_under_way {
            scene.promote()
        } else {
            scene.lose_source()
        }
        let txn = host_off(&scene).unwrap();
        scene.harness.commit(&txn);
        assert!(is_ready(&scene) && scene.promoted() == 2);
    }
}

#[test]
fn a_healthy_volume_is_moved_and_not_promoted() {
    let scene = Scene::new(None);
    let refusal = promotion::manual(&scene.view(), &scene.group(), scene.now()).unwrap_err();
    assert!(refusal.to_string().contains("swarm volume move data"), "{refusal}");
}

#[test]
fn a_full_target_is_replaced_and_then_emptied() {
    let mut scene = Scene::new(None);
    assert_eq!(scene.target(), Some(2));
    scene.failing = Some(NodeId(2));
    scene.run(20);
    scene.failing = None;
    scene.run(20);
    assert_eq!((scene.target(), scene.disks[&NodeId(2)].len()), (Some(3), 0));
}

#[test]
fn the_standby_of_a_lost_volume_is_found_after_the_store_forgot_it() {
    let mut scene = Scene::new(None);
    scene.lose_source();
    scene.harness.commit(&update(scene.group().unit.records(&scene.view()), scene.now(), |_, _| None));
    assert_eq!(scene.target(), None);
    scene.run(40);
    assert_eq!((scene.target(), scene.disks[&NodeId(2)].len(), scene.promoted()), (Some(2), 2, 0));
}

#[test]
fn a_forgotten_standby_that_has_missed_its_groups_last_round_is_not_promoted_with_it() {
    let mut scene = Scene::new(None);
    scene.lose_source();
    scene.harness.commit(&update(scene.group().unit.records(&scene.view()), scene.now(), |_, _| None));
    scene.disks.get_mut(&NodeId(2)).unwrap().get_mut("wal").unwrap().as_mut().unwrap().time.0 -= 1;
    scene.run(40);
    let refusal = promotion::manual(&scene.view(), &scene.group(), scene.now()).unwrap_err();
    assert!(refusal.to_string().contains("volume wal has none"), "{refusal}");
    assert_eq!(scene.disks[&NodeId(2)].len(), 2, "it may be the last copy");
}

#[test]
fn the_forecast_knows_who_promotes() {
    for (within, expected) in [(None, "Down"), (Some(120 * SECOND), "Restarts")] {
        let scene = Scene::new(within);
        let effects = forecast(&scene.view(), scene.view().node(NodeId(1)).unwrap(), scene.now(), &|| true).effects;
        let of = |name: &str| effects.iter().find(|it| it.name == name).unwrap();
        assert_eq!(format!("{:?}", of("db").outcome), expected, "{effects:?}");
        assert!(of("wal").message.contains("since its standby"), "{effects:?}");
    }
}

#[test]
fn a_standby_that_is_lost_too_is_not_advised() {
    let mut scene = Scene::new(None);
    let advice = |scene: &Scene| -> String {
        let all = crate::health::find(&scene.view(), true, &Default::default(), scene.now()).problems;
        all.into_iter().map(|it| it.remedy).collect()
    };
    scene.lose_source();
    assert!(advice(&scene).contains("volume promote") && !advice(&scene).contains("is lost unless"));
    scene.lose(NodeId(2));
    let advice = advice(&scene);
    assert!(
        !advice.contains("volume promote") && advice.contains("backup restore") && advice.contains("is lost unless"),
        "{advice}"
    );
}

#[test]
fn a_copy_in_the_way_of_a_promotion_stays_reported_and_reserved() {
    let mut scene = Scene::new(None);
    scene.report(2, &[("data", 3)]);
    scene.promote();
    let kept = crate::volume_move::plan::kept_name("data", scene.now());
    scene.report(2, &[(&kept, 4)]);
    let problems = crate::health::find(&scene.view(), true, &Default::default(), scene.now()).problems;
    assert_eq!(Vec::from_iter(problems.iter().filter(|it| it.code == "separate").map(|it| &it.name)), [&kept]);
    assert!(crate::volume_move::plan::expected(&scene.view())[&NodeId(2)].reserved.contains(&kept));
}

#[test]
fn the_standby_of_data_that_is_gone_outlives_a_release_or_a_restore() {
    let mut scene = Scene::new(None);
    let record = Volume {
        given_up: vec![GivenUpCopy { disk: crate::DiskId(1), lineage: 7, reason: GiveUpReason::Restore }],
        replaced: vec![ReplacedCopy { name: "aside".into(), lineage: 7, by_promotion: true }],
        ..Volume::new("data", NodeId(1))
    };
    for (copies, is_last) in
        [(&[("data", 7)][..], false), (&[("aside", 9)], false), (&[("data", 8)], true), (&[], true)]
    {
        scene.report(1, copies);
        assert_eq!(group::orphaned(&scene.view(), &record).eq([7]), is_last, "{copies:?}");
    }

    let trashed = ReplacedCopy { by_promotion: false, ..record.replaced[0].clone() };
    let record = Volume { replaced: vec![trashed], ..record };
    assert_eq!(group::orphaned(&scene.view(), &record).count(), 0);

    let moving = VolumeMove::new(NodeId(1), scene.now());
    let mut restored_again = Volume { moving: Some(moving), standby: Some(Standby::default()), ..record.clone() };
    crate::volume_move::plan::note_replaced(&scene.view(), &mut restored_again);
    assert_eq!(group::orphaned(&scene.view(), &restored_again).count(), 0);
    scene.lose_source();
    assert!(group::orphaned(&scene.view(), &record).eq([7]));
}

#[test]
fn a_service_that_would_not_restart_is_reported_beforehand() {
    let mut scene = Scene::new(Some(120 * SECOND));
    let mut task = Task::clone(scene.view().task(TaskId(1)).unwrap());
    task.id = TaskId(2);
    std::sync::Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
    scene.change(Change::Delete(ObjectRef::Task(TaskId(1))));
    scene.change(Change::Create(Object::Task(task.into())));
    assert!(scene.problems().contains("would not start again"), "{}", scene.problems());
}

#[test]
fn a_standby_leaves_a_node_on_which_another_service_has_its_own_copy() {
    let mut scene = Scene::new(None);
    let forks = [("other".to_owned(), NodeId(2))].into();
    scene
        .change(Change::Replace(Volume { forks, ..Volume::clone(scene.view().volume_by_name("wal").unwrap()) }.into()));
    scene.run(20);
    assert_eq!(scene.target(), Some(3));
}

#[test]
fn removing_the_policy_draws_a_warning() {
    let view = Scene::new(None).view();
    let mut service = Service::clone(view.service(ServiceId(1)).unwrap());
    std::sync::Arc::make_mut(&mut service.spec).task.standby = None;
    let txn = Txn { changes: vec![Change::Replace(Object::Service(service.into()))], ..Txn::default() };
    assert!(crate::control::data_warnings(&view, &[txn])[0].to_string().contains("volume wal no longer has a standby"));
}

#[test]
fn space_is_checked_for_the_deploy_that_adds_the_policy() {
    let mut scene = Scene::new(None);
    let with = Service::clone(scene.view().service(ServiceId(1)).unwrap());
    let mut without = with.clone();
    std::sync::Arc::make_mut(&mut without.spec).task.standby = None;
    let deploy = [Txn { changes: vec![Change::Replace(Object::Service(with.into()))], ..Txn::default() }];
    assert_eq!(space::added(&scene.view(), &deploy), []);
    scene.change(Change::Replace(Object::Service(without.into())));
    assert_eq!(space::added(&scene.view(), &deploy)[0].unit.names, ["data", "wal"]);

    let shortage = |source: u64, target: u64| space::shortage(1 << 30, source << 30, Some(target << 30));
    assert_eq!(shortage(2, 3), None);
    assert!(shortage(2, 2).unwrap().contains("needs 2415 MB") && shortage(1, 3).unwrap().contains("XFS"));
}

#[test]
fn a_volume_that_has_no_copy_yet_does_not_cost_the_others_theirs() {
    let mut scene = Scene::new(None);
    scene.lose_source();
    scene.disks.get_mut(&NodeId(2)).unwrap().remove("wal");
    scene.run(20);
    let remedy = status::problems(&scene.view(), scene.now()).remove(0).remedy;
    assert!(remedy.contains("release wal") && remedy.contains("promote data"), "{remedy}");
    scene.end_lease();
    scene.harness.commit(&crate::control::volume::release(&scene.view(), "wal", scene.now()).unwrap());
    scene.run(20);
    scene.promote();
    assert_eq!(scene.promoted(), 1);
}

#[test]
fn a_standby_on_a_node_that_the_constraints_exclude_is_reported() {
    let mut scene = Scene::new(None);
    let mut service = Service::clone(scene.view().service(ServiceId(1)).unwrap());
    std::sync::Arc::make_mut(&mut service.spec).task.placement.constraints.push(format!("node.id=={}", NodeId(1)));
    scene.change(Change::Replace(Object::Service(service.into())));
    assert!(scene.problems().contains("cannot run its tasks"), "{}", scene.problems());
}
