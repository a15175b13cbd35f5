//! The rename of a stack, with the real orchestrator and the real restorer's decisions.

use super::fill::{self, decide, run, specs};
use super::world::*;
use crate::backup::manifest::Manifest;
use crate::backup::restore::advance::{self, Stalls};
use crate::backup::restore::{self, rename, undo};
use crate::backup::snapshot::{Snapshot, stack_tags};
use crate::backup::writer::Ancestry;
use crate::backup::{Location, former};
use crate::control::Refusal;
use crate::controller::{Driver, Effect, Input, Now};
use crate::model::*;
use crate::releases::Releases;
use crate::store::{Change, Object, Txn};
use crate::{Mono, NodeId, WallTime, volume};
use std::sync::Arc;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Its first release has its outcome.
fn shop(volumes: &[&str]) -> World {
    let mut world = fill::shop(volumes);
    let mut driver = Driver::new(Releases::default(), Some(1));
    driver.store_changed();
    let now = Now { mono: Mono(0), leader: world.now, host: world.now };
    for effect in driver.input(now, &world.view(), Input::Wake) {
        if let Effect::Write(_, txn) = effect {
            world.apply(&txn);
        }
    }
    world
}

fn start(world: &mut World, from: &str, to: &str) -> Result<u64, Refusal> {
    let order = RestoreOrder { stack: from.into(), copy: to.into(), is_rename: true, ..RestoreOrder::default() };
    let mut run = restore::new_run(&world.view(), order, world.now)?;
    rename::plan(&world.view(), &mut run)?;
    let id = run.id;
    world.apply(&restore::store(&world.view(), run, Txn::default()));
    Ok(id)
}

fn advance(world: &mut World, id: u64) -> RestoreStep {
    world.pass(MINUTE);
    let mut run = restore::find(&world.view(), id).unwrap().clone();
    let txn = advance::advance(&world.view(), &mut run, &mut Stalls::new(), world.now);
    let step = run.stacks[0].step;
    world.apply(&restore::store(&world.view(), run, txn));
    step
}

fn running(world: &World) -> Vec<String> {
    let mut names: Vec<String> =
        world.view().tasks().filter(|task| volume::is_live(task)).map(|task| task.service_name.clone()).collect();
    names.sort();
    names
}

#[test]
fn no_volume_is_installed_before_its_copy_and_a_cancelled_rename_starts_the_old_stack() {
    let mut world = shop(&["shop_data", "shop_logs"]);
    let id = start(&mut world, "shop", "store").unwrap();
    assert_eq!(advance(&mut world, id), RestoreStep::Queued);
    assert!(running(&world).is_empty() && world.view().volume_by_name("store_data").is_none());
    assert!(["shop", "store"].iter().all(|name| undo::check_idle(&world.view(), name).is_err()));

    world.apply(&advance::cancel(&world.view(), id, world.now).unwrap());
    world.pass(MINUTE);
    assert_eq!(running(&world), ["shop_db", "shop_web"]);
    assert!(world.view().renames().is_empty());
}

/// Its node has made the copies, and the moves have started.
fn start_moves(world: &mut World) -> u64 {
    let id = start(world, "shop", "store").unwrap();
    let mut run = restore::find(&world.view(), id).unwrap().clone();
    run.stacks[0].volumes.iter_mut().for_each(|volume| volume.source.snapshot = "copy".to_owned());
    world.apply(&restore::store(&world.view(), run, Txn::default()));
    assert_eq!(advance(world, id), RestoreStep::Downloading);
    id
}

#[test]
fn a_rename_that_is_cancelled_or_loses_its_node_leaves_nothing_in_the_way() {
    let mut world = shop(&["shop_data"]);
    let cancelled = start_moves(&mut world);
    world.apply(&advance::cancel(&world.view(), cancelled, world.now).unwrap());
    world.pass(MINUTE);

    let id = start_moves(&mut world);
    let status = NodeStatus { state: NodeState::Down, ..world.view().node(NodeId(1)).unwrap().status.clone() };
    world.change(vec![Change::NodeStatus { node: NodeId(1), status }]);
    assert_eq!(advance(&mut world, id), RestoreStep::Failed);
    let view = world.view();
    assert!(view.volume_by_name("store_data").is_none() && view.services().all(|it| view.holder(it.id).is_none()));
}

#[test]
fn the_migrations_that_a_promotion_repeats_wait_for_another_restore() {
    let mut world = shop(&["shop_data"]);
    let other = start_moves(&mut world);
    let order = RestoreOrder { scope: RestoreScope::Volumes, ..RestoreOrder::default() };
    let mut reruns = restore::new_run(&world.view(), order, world.now).unwrap();
    reruns.stacks.push(StackRestore { name: "shop".to_owned(), ..StackRestore::default() });
    let id = reruns.id;
    world.apply(&restore::store(&world.view(), reruns, Txn::default()));
    assert_eq!(advance(&mut world, id), RestoreStep::Queued);
    world.apply(&advance::cancel(&world.view(), other, world.now).unwrap());
    assert_eq!(advance(&mut world, id), RestoreStep::Downloading);
}

#[test]
fn services_and_history_get_the_new_name_and_a_migration_is_not_repeated() {
    let mut world = shop(&["fixtures"]);
    world.fate("migrate:1", Fate::FailsAfter(Duration::ZERO));
    let id = start(&mut world, "shop", "store").unwrap();
    while !advance(&mut world, id).has_ended() {}

    let view = world.view();
    assert_eq!(restore::find(&view, id).unwrap().stacks[0].errors, [] as [&str; 0]);
    assert_eq!(running(&world), ["store_db", "store_web"]);
    assert_eq!((view.volume_owner("fixtures"), view.renamed_to("shop")), (Some("store"), Some("store")));
    let deployed = &view.stack_by_name("store").unwrap().revisions[0].services;
    let mut wanted = specs("store", 1, &["fixtures"]);
    wanted.sort_by(|one, other| one.name.cmp(&other.name));
    assert_eq!(Vec::from_iter(deployed.iter().map(|spec| ServiceSpec::clone(spec))), wanted);
}

#[test]
fn a_rename_is_refused_before_anything_stops() {
    let mut world = shop(&["shop_data"]);
    let refusal = |world: &mut World, to: &str| start(world, "shop", to).unwrap_err().to_string();
    run(&mut world, "other", &["other_data"], None);
    assert!(refusal(&mut world, "other").contains("stack other exists"));
    assert!(refusal(&mut world, &"long".repeat(15)).contains("63"));

    decide(&mut world, specs("third", 1, &["shop_data"]), |_| {}).iter().for_each(|txn| world.apply(txn));
    assert!(refusal(&mut world, "store").contains("service third_db uses its shop_data"));
    decide(&mut world, specs("shop", 2, &["shop_data"]), |_| {}).iter().for_each(|txn| world.apply(txn));
    assert!(refusal(&mut world, "store").contains("still in progress"));
    assert!(world.view().restores().is_empty());
}

/// `a` became `b` at index 10, and `c` at 20. Another stack has had each name at every other time.
#[test]
fn backups_follow_a_stack_through_its_names_and_never_those_of_another() {
    let mut world = World::upgraded(1);
    let rename = |from: &str, to: &str, index| StackRename {
        from: from.into(),
        to: to.into(),
        epoch: WallTime(0),
        index,
        volumes: vec![format!("{from}_data")],
    };
    let renames = vec![rename("a", "b", 10), rename("b", "c", 20)];
    let cluster = Cluster { renames, ..Cluster::clone(world.view().cluster().unwrap()) };
    let own = Ancestry::of(&cluster);
    world.change(vec![Change::Replace(Object::Cluster(Arc::new(cluster)))]);
    let view = world.view();
    let listed = |location: &Location| {
        [5, 15, 25].map(|index| {
            let tags = [own.all_tags(index), stack_tags(&location.stack, 1).into()].concat();
            let header = Snapshot { id: format!("{}@{index}", location.path()), tags, ..Snapshot::default() };
            let volumes = [(format!("{}_data", location.stack), header.clone())].into();
            let tags = Manifest { header: header.clone(), volumes }.tags();
            if location.stack.is_empty() { header } else { Snapshot { tags, ..header } }
        })
    };
    let history = |location: Location| -> Vec<Snapshot> {
        former::eras(&view, &location).iter().flat_map(|era| era.select(listed(&era.location).into())).collect()
    };
    let access = TargetAccess::default();

    let of_volume = history(Location::of_volume(&access, "c_data"));
    let found = Vec::from_iter(of_volume.iter().map(|one| format!("{} {}", one.id, one.repository("c_data"))));
    assert_eq!(found, ["volumes/a_data@5 a_data", "volumes/b_data@15 b_data", "volumes/c_data@25 c_data"]);
    let manifests = Manifest::all(&history(Location::of_manifests(&access, "c")));
    assert_eq!(manifests.len(), 3);
    assert!(manifests.iter().all(|one| one.header.stack() == Some("c") && one.volumes.keys().eq(["c_data"])));
    assert!(history(Location::of_volume(&access, "b_data")).iter().all(|one| one.id.starts_with("volumes/b_data")));
    assert_eq!(["a", "b", "c"].map(|name| view.renamed_to(name)), [Some("c"), Some("c"), None]);
}
