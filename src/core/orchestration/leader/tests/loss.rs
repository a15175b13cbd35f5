//! Forecasts of a lost host, compared with the loss itself.

use super::world::*;
use crate::model::*;
use crate::rehearsal::loss::{Effect, Kind, Outcome, forecast};
use crate::store::Change;
use crate::{NodeId, location};
use std::time::Duration;

fn effects(world: &World, node: u128) -> Vec<Effect> {
    let view = world.view();
    forecast(&view, view.node(NodeId(node)).unwrap(), world.now, &|| true).effects
}

fn outcomes(world: &World, node: u128) -> String {
    Vec::from_iter(effects(world, node).iter().map(|it| format!("{} {:?}", it.name, it.outcome))).join(", ")
}

fn manage(world: &mut World, id: u128) {
    world.edit_node(id, |node| {
        (node.spec.role, node.raft) = (NodeRole::Manager, Some(RaftMember { raft_id: id as u64, voter: true }))
    });
}

#[test]
fn each_service_fares_as_forecast() {
    let mut world = World::upgraded(2);
    world.edit_node(2, |node| node.spec.availability = Availability::Pause);
    let mut create = |name: &str, replicas, edit: fn(&mut TaskSpec)| {
        let mut spec = replicated(name, "app:1", replicas);
        edit(&mut spec.task);
        world.create(spec);
        world.settle();
    };
    create("web", 1, |_| ());
    create("private", 1, |task| task.container.pull_auth = Some(crate::Sensitive::new("login".into())));
    create("db", 1, |task| task.container.mounts = vec![super::volumes::mount("data")]);
    create("pinned", 1, |task| task.placement.constraints = vec!["node.hostname==host1".into()]);
    create("late", 1, |task| task.placement.replace_after = Some(ReplaceAfter::Delay(Duration::from_secs(600))));
    create("never", 1, |task| task.placement.replace_after = Some(ReplaceAfter::Never));
    create("large", 2, |task| task.resources.reservations.memory_bytes = 5 << 30);
    world.edit_node(2, |node| node.spec.availability = Availability::Active);
    world.create(global("agent", "app:1"));
    world.pass(Duration::from_secs(10));
    assert_eq!(
        outcomes(&world, 1),
        "data DataLost, db Down, never Down, pinned Down, private Unknown, large Degraded, late Restarts, web Restarts, agent Survives"
    );

    let forecast = effects(&world, 1);
    let message = |name: &str| &forecast.iter().find(|it| it.name == name).unwrap().message;
    assert!(
        message("late").starts_with("on host2 after 10") && message("large").contains("lack memory"),
        "{forecast:?}"
    );
    assert!(forecast.iter().all(|it| it.outcome > Outcome::Degraded || !it.remedy.is_empty()));
    world.node_state(1, NodeState::Down);
    world.pass(Duration::from_secs(3600));
    for effect in forecast.iter().filter(|it| it.kind == Kind::Service) {
        let running = world.running(world.view().service_by_name(&effect.name).unwrap().id);
        assert_eq!(
            running.iter().any(|task| task.node == Some(NodeId(2))),
            effect.outcome != Outcome::Down,
            "{effect:?}"
        );
    }
}

#[test]
fn a_worker_that_is_lost_with_its_database_restarts_as_forecast() {
    let mut world = World::upgraded(2);
    world.edit_node(2, |node| node.spec.availability = Availability::Pause);
    let mut worker = super::compose::service("worker:1", ServiceRole::Server);
    worker.depends_on =
        vec![Dependency { service: "db".into(), condition: DependencyCondition::Started, optional: false }];
    let worker = world.create(worker);
    let mut db = super::compose::service("db:1", ServiceRole::Server);
    db.task.container.mounts = vec![super::volumes::mount("data")];
    world.create(db);
    world.pass(Duration::from_secs(60));
    world.edit_node(2, |node| node.spec.availability = Availability::Active);
    assert_eq!(outcomes(&world, 1), "data DataLost, db Down, worker Degraded, worker Restarts");

    world.node_state(1, NodeState::Down);
    world.pass(Duration::from_secs(60));
    assert_eq!(world.only(worker).node, Some(NodeId(2)));
}

#[test]
fn a_volume_whose_backup_is_still_due_may_have_earlier_snapshots() {
    let mut world = World::upgraded(1);
    world.change(vec![Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
    for name in ["absent", "pending", "saved"] {
        let mut spec = replicated(&format!("{name}-db"), "app:1", 1);
        spec.task.container.mounts = vec![super::volumes::mount(name)];
        spec.backups.extend((name != "absent").then(|| BackupPolicy::new(name, "s3")));
        world.create(spec);
    }
    world.settle();
    let mut saved = Repository::new("s3", "saved");
    saved.backup.succeeded = Some(world.now);
    world.change(vec![Change::Create(saved.into())]);
    let forecast = effects(&world, 1);
    for (name, message, remedy) in [
        ("absent", "it is not backed up", "add x-backup"),
        ("pending", "not in an earlier snapshot", "swarm backup run s3"),
        ("saved", "since the backup", "add x-standby"),
    ] {
        let effect = forecast.iter().find(|it| it.name == name).unwrap();
        assert!(effect.message.contains(message) && effect.remedy.contains(remedy), "{effect:?}");
    }
}

#[test]
fn nothing_restarts_without_a_quorum() {
    let mut world = World::upgraded(3);
    world.create(replicated("web", "app:1", 3));
    world.settle();
    manage(&mut world, 1);
    assert_eq!(outcomes(&world, 1), "quorum NoQuorum, state DataLost, web Degraded");
    (2..=3).for_each(|id| manage(&mut world, id));
    assert_eq!(outcomes(&world, 1), "web Restarts, quorum Survives");
    let view = world.view();
    assert_eq!(
        forecast(&view, view.node(NodeId(1)).unwrap(), world.now, &|| false).effects[0].outcome,
        Outcome::Unknown
    );
    world.node_state(3, NodeState::Down);
    assert_eq!(outcomes(&world, 1), "quorum NoQuorum, web Degraded");
}

#[test]
fn a_worker_behind_nat_needs_a_second_public_manager() {
    let mut world = World::upgraded(4);
    (1..=3).for_each(|id| manage(&mut world, id));
    let publish = |node: &mut Node| drop(node.spec.labels.insert(location::PUBLIC_LABEL.into(), "m.example".into()));
    world.edit_node(1, publish);
    world.edit_node(4, |node| {
        node.status.addr = Some([192, 0, 2, 9].into());
        location::describe(node.description.as_mut().unwrap(), true, &[]);
    });
    assert_eq!([1, 2].map(|id| outcomes(&world, id)), ["host4 CutOff, quorum Survives", "quorum Survives"]);
    world.edit_node(2, publish);
    assert_eq!(outcomes(&world, 1), "quorum Survives");
}
