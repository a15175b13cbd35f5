//! Tasks on a node that is down, and the node's return.

use super::volumes::mount;
use super::world::*;
use crate::model::*;
use crate::plan::waiting_reason;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Seconds from the loss of its node until the service's one task is replaced; `None`: not within two days.
fn replaced_after(default: Option<ReplaceAfter>, edit: impl FnOnce(&mut TaskSpec)) -> Option<u64> {
    let mut world = World::upgraded(2);
    world.settings(|spec| spec.replace_after = default);
    let mut spec = replicated("app", "app:1", 1);
    edit(&mut spec.task);
    let app = world.create(spec);
    world.settle();
    let (task, lost) = (world.only(app), world.now);
    world.node_state(task.node.unwrap().0, NodeState::Down);
    let replaced = world.wait(48 * 3600 * SECOND, |view| !view.task(task.id).unwrap().is_wanted());
    replaced.then(|| world.now.since(lost).as_secs())
}

fn bind(path: &str, read_only: bool) -> Mount {
    let source = MountSource::Bind { path: path.into(), propagation: String::new(), create: false };
    Mount { target: "/data".into(), source, read_only }
}

#[test]
fn the_delay_is_the_services_else_the_longer_of_the_clusters_and_that_for_shared_storage() {
    let delay = |seconds: u32| Some(ReplaceAfter::Delay(seconds * SECOND));
    let writes = |task: &mut TaskSpec| task.container.mounts = vec![bind("/srv", false)];
    assert_eq!(replaced_after(None, |_| {}), Some(0));
    assert_eq!(replaced_after(delay(10), |_| {}), Some(10));
    assert_eq!(replaced_after(delay(10), |task| task.placement.replace_after = delay(0)), Some(0));
    assert_eq!(replaced_after(None, |task| task.placement.replace_after = Some(ReplaceAfter::Never)), None);
    assert_eq!([None, delay(10), delay(50)].map(|default| replaced_after(default, writes)), [30, 30, 50].map(Some));
    assert_eq!(replaced_after(None, |task| task.container.mounts = vec![bind("/srv", true)]), Some(0));
    assert_eq!(replaced_after(None, |task| task.container.mounts = vec![bind("/run/docker.sock", false)]), Some(0));
    let mut nfs = mount("files");
    if let MountSource::Volume { driver_options, .. } = &mut nfs.source {
        *driver_options = [("type".into(), "nfs".into()), ("device".into(), ":/files".into())].into();
    }
    assert_eq!(replaced_after(None, |task| task.container.mounts = vec![nfs]), Some(30));
}

#[test]
fn a_drain_replaces_a_task_that_would_wait_forever() {
    let mut world = World::upgraded(2);
    let mut spec = replicated("app", "app:1", 1);
    spec.task.placement.replace_after = Some(ReplaceAfter::Never);
    let app = world.create(spec);
    world.settle();
    let node = world.only(app).node.unwrap();
    world.node_state(node.0, NodeState::Down);
    world.update(app, |spec| spec.task.force_update += 1);
    world.pass(60 * SECOND);
    let reason = waiting_reason(&world.view(), &world.only(app), world.now).unwrap();
    assert!(reason.contains("is down, and replace-after is never; drain or remove the node"), "{reason}");
    world.edit_node(node.0, |node| node.spec.availability = Availability::Drain);
    world.pass(60 * SECOND);
    assert!(world.only(app).is_up() && world.only(app).node != Some(node));
}

#[test]
fn a_node_that_returns_keeps_its_task_unless_the_replacement_is_up() {
    for (away, is_kept) in [(5, true), (15, false)] {
        let mut world = World::upgraded(2);
        world.fate("app:1", Fate::ReadyAfter(10 * SECOND));
        let app = world.create(replicated("app", "app:1", 1));
        world.pass(20 * SECOND);
        let first = world.only(app);
        // Gives the service a new version that needs no new container.
        world.update(app, |spec| spec.task.restart.delay = SECOND);
        world.node_state(first.node.unwrap().0, NodeState::Down);
        world.settle();
        assert_ne!(world.only(app).node, first.node, "the replacement starts at once");
        world.pass(away * SECOND);
        world.node_state(first.node.unwrap().0, NodeState::Ready);
        world.pass(20 * SECOND);
        assert_eq!(world.only(app).id == first.id, is_kept);
        let running = world.tasks(app).iter().filter(|task| !task.status.state.is_terminal()).count();
        assert_eq!((running, world.only(app).is_up()), (1, true));
    }
}

#[test]
fn the_only_node_keeps_its_tasks_when_it_returns() {
    let mut world = World::upgraded(1);
    let (web, agent) = (world.create(replicated("web", "web:1", 2)), world.create(global("agent", "agent:1")));
    world.settle();
    let ids =
        |world: &World, service| world.tasks(service).iter().map(|task| (task.id, task.desired)).collect::<Vec<_>>();
    for (hours, service) in [(1, web), (48, agent)] {
        let before = ids(&world, service);
        world.node_state(1, NodeState::Down);
        world.pass(hours * 3600 * SECOND);
        world.node_state(1, NodeState::Ready);
        world.settle();
        assert_eq!(ids(&world, service), before);
    }
}

#[test]
fn a_task_is_not_revived_for_a_slot_that_was_updated_or_scaled_away() {
    let edits: [fn(&mut ServiceSpec); 2] =
        [|spec| spec.task.force_update += 1, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 }];
    for edit in edits {
        let mut world = World::upgraded(1);
        let app = world.create(replicated("app", "app:1", 1));
        world.settle();
        let first = world.only(app).id;
        world.node_state(1, NodeState::Down);
        world.settle();
        world.update(app, edit);
        world.settle();
        world.node_state(1, NodeState::Ready);
        world.settle();
        assert!(world.view().task(first).is_none_or(|task| task.status.state == TaskState::Shutdown));
    }
}
