//! Fills, trials and expired previews, with the real orchestrator. The test stands in for the nodes' disks.

use super::compose::service;
use super::release::after;
use super::volumes::mount;
use super::world::*;
use crate::backup::restore::advance::{self, Stalls};
use crate::backup::restore::{self, fill, trial, undo};
use crate::control::{self, Deployment};
use crate::health::progress::{self, State};
use crate::model::*;
use crate::store::{Change, Txn};
use crate::trash::{Captured, Disposal, Entry, Reason};
use crate::volume_move::previews;
use crate::{NodeId, Sensitive, ServiceId, StackId, copies, volume};
use std::collections::BTreeMap;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// `db`, which has these volumes, <- `migrate` <- `web`. The stack declares the volumes that have its prefix.
pub(super) fn specs(stack: &str, version: u32, volumes: &[&str]) -> Vec<ServiceSpec> {
    let mut db = service("postgres:17", ServiceRole::Server);
    db.name = "db".to_owned();
    db.task.placement.constraints = vec![format!("node.id=={}", NodeId(1))];
    for (place, name) in volumes.iter().enumerate() {
        let mut source = mount(name).source;
        if let MountSource::Volume { labels, .. } = &mut source {
            labels.extend(name.starts_with(stack).then(|| (LABEL_NAMESPACE.to_owned(), stack.to_owned())));
        }
        db.task.container.mounts.push(Mount { target: format!("/{place}"), source, read_only: false });
    }
    let migrate = service(&format!("migrate:{version}"), ServiceRole::OneShot);
    let web = service(&format!("web:{version}"), ServiceRole::Server);
    let mut all = vec![
        db,
        after(&format!("{stack}_db"), DependencyCondition::Started, migrate),
        after(&format!("{stack}_migrate"), DependencyCondition::Completed, web),
    ];
    for spec in &mut all {
        spec.name = format!("{stack}_{}", spec.name);
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), stack.to_owned());
    }
    all
}

pub(super) fn decide(world: &mut World, specs: Vec<ServiceSpec>, prepare: impl FnOnce(&mut Deployment)) -> Vec<Txn> {
    let stack = stack_of(&specs[0].labels).unwrap().to_owned();
    let mut deployment = Deployment::begin(&world.view(), &stack, None, world.now).unwrap();
    prepare(&mut deployment);
    deployment.services(specs, &mut || ServiceId::random(&mut world.rng).0).unwrap();
    deployment.finish("", StackId::random(&mut world.rng)).unwrap().txns
}

pub(super) fn report(world: &mut World, name: &str, content: CopyContent) {
    let stamp = CopyStamp { generation: 2, ..CopyStamp::new(7, CopyOrigin::Local) };
    let changed = [(name.to_owned(), HeldCopy { stamp, content, disowned: false })].into();
    world.change(vec![Change::NodeVolumes { node: NodeId(1), changed, gone: Vec::new() }]);
}

/// Deploys a stack that writes to these volumes.
pub(super) fn run(world: &mut World, stack: &str, volumes: &[&str], ttl: Option<Duration>) {
    world.fate("migrate:1", Fate::CompletesAfter(Duration::from_secs(1)));
    let txns = decide(world, specs(stack, 1, volumes), |deployment| deployment.expire_after(ttl).unwrap());
    txns.iter().for_each(|txn| world.apply(txn));
    world.pass(MINUTE);
    volumes.iter().for_each(|name| report(world, name, CopyContent::Data));
    world.pass(MINUTE);
}

pub(super) fn shop(volumes: &[&str]) -> World {
    let mut world = World::upgraded(2);
    run(&mut world, "shop", volumes, None);
    world
}

fn plan_fill(world: &mut World, specs: Vec<ServiceSpec>) -> (Result<fill::Fill, control::Refusal>, Vec<Txn>) {
    let txns = decide(world, specs, |deployment| deployment.take_data_from("shop", false).unwrap());
    (fill::plan(&world.view(), "shop", "staging", &txns), txns)
}

#[test]
fn a_volume_goes_to_its_counterpart_by_key_or_path_and_never_to_another_stacks() {
    let mut world = shop(&["shop_data", "shop_old", "shop_media", "shop_logs"]);
    run(&mut world, "other", &["fixtures"], None);
    let wanted = specs("staging", 1, &["staging_logs", "staging_renamed", "fixtures", "shop_logs", "staging_new"]);
    let fill = plan_fill(&mut world, wanted).0.unwrap();
    let pairs = Vec::from_iter(fill.volumes.iter().map(|(from, to)| format!("{from}>{to}")));
    assert_eq!(pairs, ["shop_logs>staging_logs", "shop_old>staging_renamed"]);
    assert_eq!(fill.source.volumes().count(), 2);
    let warnings = Vec::from_iter(fill.warnings.iter().map(ToString::to_string));
    assert!(warnings.len() == 1 && warnings[0].contains("staging_new gets no data"), "{warnings:?}");
}

#[test]
fn a_fill_is_refused_where_the_stack_could_not_run_and_is_a_hazard_for_data_of_its_own() {
    let mut world = shop(&["shop_data"]);
    let mut elsewhere = specs("staging", 1, &["staging_data"]);
    elsewhere[0].task.placement.constraints = vec![format!("node.id=={}", NodeId(2))];
    assert!(plan_fill(&mut world, elsewhere).0.unwrap_err().to_string().contains("staging_db may not run"));

    let hazards = |world: &mut World| {
        let fill = plan_fill(world, specs("staging", 1, &["staging_data"])).0.unwrap();
        fill.hazards(&world.view()).len()
    };
    assert_eq!(hazards(&mut world), 0);
    run(&mut world, "staging", &["staging_data"], None);
    assert_eq!(hazards(&mut world), 1);
}

#[test]
fn nothing_starts_before_the_data_is_there_and_a_failed_copy_fails_the_deploy() {
    let mut world = shop(&["shop_data"]);
    let mut wanted = specs("staging", 2, &["staging_data"]);
    wanted[0].task.standby = Some(StandbyPolicy::default());
    let (fill, mut txns) = plan_fill(&mut world, wanted);
    let fill = fill.unwrap();
    let entry =
        Entry { id: "a".into(), volume: "shop_data".into(), reason: Reason::Fill, time: world.now, size_bytes: None };
    let captured = [(NodeId(1), Captured { entries: vec![entry], frozen: Duration::ZERO })].into();
    let copies = fill.source.checkpoint(CheckpointReason::Request, &captured);
    world.apply(&fill.start(&world.view(), &copies, txns.remove(0), world.now).unwrap());
    let state = |world: &mut World| {
        world.pass(10 * MINUTE);
        let view = world.view();
        assert!(view.tasks().all(|task| task.service_name.starts_with("shop") || !volume::is_live(task)));
        let db = view.service_by_name("staging_db").unwrap();
        assert_eq!(db.spec.task.standby, None);
        let progress = progress::of_service(&view, db, None, world.now);
        (progress.state, progress.advance.is_busy, undo::check_idle(&view, "staging").is_ok())
    };
    assert_eq!(state(&mut world), (State::Working, true, false));

    world.apply(&control::volume::fail_move(&world.view(), "staging_data", "no space left", world.now).unwrap());
    let mut failed = restore::find(&world.view(), 1).unwrap().clone();
    let txn = advance::advance(&world.view(), &mut failed, &mut Stalls::new(), world.now);
    world.apply(&restore::store(&world.view(), failed, txn));
    assert_eq!(state(&mut world), (State::Failed, false, true));
    assert_eq!(world.view().stack_by_name("shop").unwrap().checkpoints, []);
}

#[test]
fn a_copy_runs_no_schedules_also_after_a_deploy_without_a_fill() {
    let mut world = World::upgraded(1);
    world.fate("job:1", Fate::CompletesAfter(MINUTE));
    let job = ServiceSpec {
        mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 },
        schedule: Some(Schedule { cron: "0 * * * *".to_owned(), ..Schedule::default() }),
        compose: None,
        ..service("job:1", ServiceRole::Server)
    };
    for is_filled in [true, false] {
        let from = is_filled.then_some("live");
        let txns = decide(&mut world, vec![job.clone()], |it| {
            from.iter().for_each(|from| it.take_data_from(from, false).unwrap())
        });
        txns.iter().for_each(|txn| world.apply(txn));
        world.pass(120 * MINUTE);
        assert_eq!(world.view().service_by_name("job").unwrap().runs.ended, []);
    }
}

#[test]
fn a_trial_has_only_what_the_migration_needs_and_refuses_a_database_that_it_cannot_copy() {
    let mut world = shop(&["shop_data"]);
    let mut try_out = |wanted: Vec<ServiceSpec>| {
        let txns = decide(&mut world, wanted, |_| {});
        let view = world.view();
        let planned =
            trial::plan(&view, ("shop", "trial_1"), &txns, world.now, &mut || ServiceId::random(&mut world.rng).0);
        let names = |it: trial::Trial| {
            let services = crate::hazard::written_services(&it.txns).map(|service| service.spec.name.clone());
            let mut names: Vec<String> = services.chain(it.fill.volumes.into_values()).collect();
            names.sort();
            names.join(" ")
        };
        planned.map(|planned| planned.map(names)).map_err(|refused| refused.to_string())
    };
    assert_eq!(try_out(specs("shop", 1, &["shop_data"])), Ok(None));
    assert_eq!(try_out(specs("shop", 2, &["shop_data"])).unwrap().unwrap(), "trial_1_data trial_1_db trial_1_migrate");

    let mut on_host = specs("shop", 2, &["shop_data"]);
    let source = MountSource::Bind { path: "/srv/wal".into(), propagation: String::new(), create: true };
    on_host[0].task.container.mounts.push(Mount { target: "/wal".into(), source, read_only: false });
    assert!(try_out(on_host).unwrap_err().contains("writes to /wal"));
}

#[test]
fn an_expired_preview_deletes_only_the_volumes_that_it_has_created_and_then_its_record() {
    let mut world = shop(&["shop_data"]);
    run(&mut world, "pr", &["pr_earlier"], None);
    for name in ["pr_web", "pr_migrate", "pr_db"] {
        world.remove(world.view().service_by_name(name).unwrap().id);
    }
    world.pass(MINUTE);
    run(&mut world, "pr", &["pr_earlier", "pr_data", "fixtures"], Some(10 * MINUTE));
    let expired = |world: &World| {
        let mut lists = BTreeMap::new();
        previews::add_expired(&world.view(), world.now, &mut lists);
        Vec::from_iter(lists.into_values().flat_map(|list| list.expired).map(|(name, copy)| (name, copy.disposal)))
    };
    assert_eq!(expired(&world), []);

    world.pass(10 * MINUTE);
    assert_eq!(expired(&world), [("pr_data".to_owned(), Disposal::Delete)]);
    assert_eq!(previews::finished(&world.view(), world.now).count(), 0);

    report(&mut world, "pr_data", CopyContent::Removed);
    let txns: Vec<Txn> = previews::finished(&world.view(), world.now).collect();
    txns.iter().for_each(|txn| world.apply(txn));
    let view = world.view();
    assert!(view.stack_by_name("pr").is_none() && view.volume_by_name("pr_data").is_none());
    assert!(view.volume_by_name("pr_earlier").is_some() && view.volume_by_name("fixtures").is_some());
}

#[test]
fn a_removed_volume_leaves_the_list_and_is_not_lost_with_its_node() {
    let mut world = shop(&["shop_data", "shop_kept"]);
    for name in ["shop_web", "shop_migrate", "shop_db"] {
        world.remove(world.view().service_by_name(name).unwrap().id);
    }
    world.pass(MINUTE);
    report(&mut world, "shop_data", CopyContent::Removed);
    let listed = |world: &World| {
        let view = world.view();
        Vec::from_iter(
            view.volumes().filter(|record| copies::is_listed(&view, record)).map(|record| record.name.clone()),
        )
    };
    assert_eq!(listed(&world), ["shop_kept"]);
    world.edit_node(1, |node| node.spec.role = NodeRole::Worker);
    world.apply(&control::remove_node(&world.view(), NodeId(1), true, Sensitive::new([0; 32]), world.now).unwrap());
    assert_eq!(listed(&world), ["shop_kept"]);
}

#[test]
fn an_undo_watches_a_service_for_a_second_and_any_other_restore_for_the_whole_watch() {
    let mut world = World::upgraded(1);
    decide(&mut world, specs("shop", 1, &[])[..1].to_vec(), |_| {}).iter().for_each(|txn| world.apply(txn));
    world.pass(MINUTE);
    let view = world.view();
    let db = view.service_by_name("shop_db").unwrap();
    let up_since = view.tasks_of_service(db.id).find_map(|task| task.up_since).unwrap();
    let checkpoint = Checkpoint {
        number: 1,
        reason: CheckpointReason::Request,
        time: up_since,
        index: 0,
        revision: 1,
        release: None,
        completed: Vec::new(),
        volumes: Vec::new(),
        data_origin: None,
    };
    let waits = |stack: StackRestore| {
        [500, 1000, 6000]
            .map(|ms| advance::readiness(&view, &stack, db, up_since + Duration::from_millis(ms)).is_some())
    };
    assert_eq!(waits(StackRestore { checkpoint: Some(checkpoint), ..StackRestore::default() }), [true, false, false]);
    assert_eq!(waits(StackRestore::default()), [true, true, false]);
}
