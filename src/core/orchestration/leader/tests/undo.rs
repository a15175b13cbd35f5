//! Checkpoints and their undo, with the real orchestrator. The test stands in for the nodes' disks and for the mover.

use super::compose::service;
use super::release::{after, problems};
use super::volumes::mount;
use super::world::*;
use crate::backup::checkpoint;
use crate::backup::choice::Catalog;
use crate::backup::restore::advance::{self, Stalls};
use crate::backup::restore::{self, plan, undo};
use crate::control::{Deployment, RollbackGuards, volume as control};
use crate::hazard::{self, Evidence, Harm, ProjectDeploy};
use crate::model::*;
use crate::store::{Change, ObjectRef, Txn};
use crate::trash::{Captured, Entry, Reason};
use crate::volume_move::plan::moves;
use crate::{NodeId, ServiceId, StackId, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const VOLUMES: [&str; 2] = ["shop_data", "shop_wal"];

/// `db` <- `migrate` <- `web`, and from version 2 also `worker`.
struct Shop {
    world: World,
    /// By volume, and by the ID of each copy in the trash: the release whose data it has.
    data: BTreeMap<String, u32>,
    /// The next restore of the second volume fails in this phase.
    fails_in: Option<MovePhase>,
}

fn specs(version: u32) -> Vec<ServiceSpec> {
    let mut db = service("db:1", ServiceRole::Server);
    db.task.container.mounts = VOLUMES.map(|name| Mount { target: format!("/{name}"), ..mount(name) }).into();
    let migrate = service(&format!("migrate:{version}"), ServiceRole::OneShot);
    let web = service(&format!("web:{version}"), ServiceRole::Server);
    let mut all = vec![
        db,
        after("db", DependencyCondition::Healthy, migrate),
        after("migrate", DependencyCondition::Completed, web),
    ];
    all.extend((version > 1).then(|| service(&format!("worker:{version}"), ServiceRole::Server)));
    all
}

impl Shop {
    fn new() -> Self {
        let mut shop = Self { world: World::upgraded(1), data: BTreeMap::new(), fails_in: None };
        shop.release(1);
        for (lineage, name) in (1..).zip(VOLUMES) {
            shop.report(name, CopyStamp { generation: 2, ..CopyStamp::new(lineage, CopyOrigin::Local) });
        }
        shop.world.pass(10 * SECOND);
        shop
    }

    fn report(&mut self, name: &str, stamp: CopyStamp) {
        let changed = [(name.to_owned(), HeldCopy { stamp, content: CopyContent::Data, disowned: false })].into();
        self.world.change(vec![Change::NodeVolumes { node: NodeId(1), changed, gone: Vec::new() }]);
    }

    fn decide(&mut self, specs: Vec<ServiceSpec>, checkpoint: Option<Checkpoint>) -> Vec<Txn> {
        let mut deployment = Deployment::begin(&self.world.view(), "shop", None, self.world.now).unwrap();
        deployment.checkpoint = checkpoint;
        deployment.services(specs, &mut || ServiceId::random(&mut self.world.rng).0).unwrap();
        deployment.finish("", StackId(1)).unwrap().txns
    }

    fn capture(&mut self, reason: CheckpointReason) -> Option<Checkpoint> {
        let plan = checkpoint::plan(&self.world.view(), "shop", &[]).unwrap()?;
        let entries = plan.captures[&NodeId(1)].volumes.iter().map(|(name, _)| {
            let id = format!("{name}@{}", self.world.now.0);
            self.data.insert(id.clone(), self.data[name]);
            Entry { id, volume: name.clone(), reason: Reason::Checkpoint, time: self.world.now, size_bytes: None }
        });
        let captured = Captured { entries: entries.collect(), frozen: Duration::ZERO };
        Some(plan.checkpoint(reason, &[(NodeId(1), captured)].into()))
    }

    fn start_release(&mut self, version: u32, migration: Fate) {
        self.world.fate(&format!("migrate:{version}"), migration);
        let checkpoint = self.capture(CheckpointReason::Release);
        self.decide(specs(version), checkpoint).iter().for_each(|txn| self.world.apply(txn));
    }

    fn release(&mut self, version: u32) {
        self.start_release(version, Fate::CompletesAfter(SECOND));
        self.world.pass(60 * SECOND);
        self.data.extend(VOLUMES.map(|name| (name.to_owned(), version)));
    }

    /// The images of the tasks that are on a node and have not ended.
    fn running(&self) -> BTreeSet<String> {
        let view = self.world.view();
        view.tasks().filter(|task| volume::is_live(task)).map(|task| task.spec.container.image.clone()).collect()
    }

    /// Runs `swarm undo` to its end. From the first replaced volume on, all that runs must fit all the data.
    fn undo(&mut self) -> StackRestore {
        let view = self.world.view();
        let checkpoint = Some(checkpoint::last(&view, "shop").unwrap());
        let order = RestoreOrder { stack: "shop".into(), checkpoint, ..RestoreOrder::default() };
        let mut run = restore::new_run(&view, order, self.world.now).unwrap();
        plan::plan(&view, &mut run, &Catalog::default()).unwrap();
        let mut txn = advance::begin(&view, &mut run, self.world.now).unwrap();
        let mut stalls = Stalls::new();
        for _ in 0..400 {
            self.world.apply(&restore::store(&self.world.view(), run.clone(), txn));
            if run.ended.is_some() {
                return run.stacks.remove(0);
            }
            self.world.pass(SECOND / 2);
            if run.stacks[0].step >= RestoreStep::Installing {
                self.assert_code_fits_data();
            }
            self.move_volumes();
            run = restore::find(&self.world.view(), run.id).unwrap().clone();
            txn = advance::advance(&self.world.view(), &mut run, &mut stalls, self.world.now);
        }
        panic!("it does not end: {run:?}");
    }

    fn assert_code_fits_data(&self) {
        for image in self.running().iter().filter(|image| !image.starts_with("db:")) {
            let fits = VOLUMES.iter().all(|name| image.ends_with(&format!(":{}", self.data[*name])));
            assert!(fits, "{image} runs on {:?}", self.data);
        }
    }

    fn move_volumes(&mut self) {
        let now = self.world.now;
        for one in moves(&self.world.view()) {
            for name in &one.names {
                let view = self.world.view();
                let phase = if restore::gate(&view, name).is_some() { MovePhase::Copy } else { MovePhase::Cutover };
                if self.fails_in.take_if(|failing| *failing == phase && name == VOLUMES[1]).is_some() {
                    self.world.apply(&control::fail_move(&view, name, "no space left", now).unwrap());
                } else if phase == MovePhase::Copy {
                    restore::downloaded(&view, std::slice::from_ref(name), now)
                        .iter()
                        .for_each(|it| self.world.apply(it));
                } else {
                    let source = view.volume_by_name(name).unwrap().restore().unwrap();
                    assert!(source.is_in_trash);
                    let replaced = self.data.insert(name.clone(), self.data[&source.snapshot]).unwrap();
                    self.data.insert(one.arrival(&view, name).keep_as.unwrap(), replaced);

                    self.world.apply(&control::begin_cutover(&view, name, now).unwrap());
                    let stamp = one.restored(&view, name);
                    self.report(name, stamp.clone());
                    self.world.apply(&control::finish_move(&self.world.view(), name, Some(&stamp), now).unwrap());
                }
            }
        }
    }

    #[track_caller]
    fn assert_at(&self, version: u32) {
        let servers = specs(version).into_iter().filter(|spec| !spec.runs_with_release());
        assert_eq!(self.running(), servers.map(|spec| spec.task.container.image).collect::<BTreeSet<_>>());
        assert_eq!(VOLUMES.map(|name| self.data[name]), [version; 2]);
    }

    /// The image of the migration's newest task, and whether that has really run.
    fn last_migration(&self) -> (String, bool) {
        let id = self.world.view().service_by_name("migrate").unwrap().id;
        let task = self.world.tasks(id).into_iter().max_by_key(|task| task.meta.created.index).unwrap();
        (task.spec.container.image.clone(), task.node.is_some())
    }
}

#[test]
fn an_undo_takes_back_code_and_data_without_a_migration_and_can_be_undone() {
    let mut shop = Shop::new();
    shop.release(2);
    for (version, kept) in [(1, 2), (2, 3), (1, 4)] {
        let undone = shop.undo();
        assert_eq!(
            (undone.step, undone.kept.map(|it| it.number)),
            (RestoreStep::Done, Some(kept)),
            "{:?}",
            undone.errors
        );
        shop.assert_at(version);
        assert_eq!(shop.last_migration(), (format!("migrate:{version}"), false));
        assert_eq!(problems(&shop.world), [""; 0]);
    }

    shop.release(2);
    assert_eq!(shop.last_migration(), ("migrate:2".to_owned(), true));
}

#[test]
fn what_was_undone_comes_back_neither_with_a_deploy_nor_with_a_rollback() {
    let harms = |shop: &mut Shop, version| {
        let txns = shop.decide(specs(version), None);
        let deploy = Some(ProjectDeploy { stack: "shop".to_owned(), ..ProjectDeploy::default() });
        let hazards = hazard::added(&shop.world.view(), &txns, &Evidence { deploy, ..Evidence::default() });
        hazards.into_iter().map(|hazard| hazard.harm).collect::<Vec<_>>()
    };
    let mut shop = Shop::new();
    shop.release(2);
    shop.release(3);
    assert_eq!(harms(&mut shop, 2), []);
    shop.undo();
    assert_eq!(harms(&mut shop, 3), [Harm::MigrationUndone { revision: 3 }]);
    for other in [1, 2, 4] {
        assert_eq!(harms(&mut shop, other), []);
    }
    let deployment = Deployment::begin(&shop.world.view(), "shop", None, shop.world.now).unwrap();
    let rollback = deployment.restore(None, RollbackGuards::Keep, "", &mut || 77).unwrap().txns;
    let after = hazard::outcome(&shop.world.view(), &rollback).unwrap();
    assert_eq!(after.stack_by_name("shop").unwrap().revisions[0].restores, Some(1));

    // Once it has been accepted, it is like any other.
    shop.release(3);
    shop.release(4);
    assert_eq!(harms(&mut shop, 3), []);
}

#[test]
fn an_undo_names_the_backups_if_its_checkpoint_has_gone_with_its_node() {
    let mut shop = Shop::new();
    shop.release(2);
    shop.world.change(vec![Change::Delete(ObjectRef::Node(NodeId(1)))]);
    let view = shop.world.view();
    let checkpoint = Some(checkpoint::last(&view, "shop").unwrap());
    let order = RestoreOrder { stack: "shop".into(), checkpoint, ..RestoreOrder::default() };
    let mut run = restore::new_run(&view, order, shop.world.now).unwrap();
    let refusal = plan::plan(&view, &mut run, &Catalog::default()).unwrap_err().to_string();
    assert!(refusal.contains("swarm stack restore --at TIME shop"), "{refusal}");
}

#[test]
fn an_undo_stops_a_release_whose_migration_is_running_or_has_failed() {
    for migration in [Fate::CompletesAfter(3600 * SECOND), Fate::FailsAfter(SECOND)] {
        let mut shop = Shop::new();
        shop.start_release(2, migration);
        shop.world.pass(20 * SECOND);
        assert_eq!(shop.undo().errors, [""; 0]);
        shop.assert_at(1);
    }
}

#[test]
fn a_migration_that_had_not_completed_at_the_checkpoint_runs_again() {
    let mut shop = Shop::new();
    shop.start_release(2, Fate::CompletesAfter(10 * SECOND));
    shop.world.pass(2 * SECOND);
    shop.data.extend(VOLUMES.map(|name| (name.to_owned(), 2)));
    shop.release(3);

    assert_eq!(shop.undo().reruns, ["migrate"]);
    shop.assert_at(2);
    assert_eq!(shop.last_migration(), ("migrate:2".to_owned(), true));
}

#[test]
fn an_undo_that_fails_changes_nothing_or_leaves_the_stack_stopped_until_it_is_repeated() {
    let mut shop = Shop::new();
    shop.release(2);
    shop.fails_in = Some(MovePhase::Copy);
    assert_eq!(shop.undo().step, RestoreStep::Failed);
    shop.assert_at(2);

    shop.fails_in = Some(MovePhase::Cutover);
    assert_eq!(shop.undo().step, RestoreStep::Failed);
    shop.world.pass(60 * SECOND);
    assert_eq!(shop.running(), BTreeSet::new());

    let repeated = shop.undo();
    assert_eq!((repeated.step, repeated.kept), (RestoreStep::Done, None));
    shop.assert_at(1);
}

#[test]
fn a_checkpoint_keeps_its_revision_in_the_history_and_makes_no_deploy_conflict() {
    let mut shop = Shop::new();
    let seen = shop.world.view().stack_by_name("shop").unwrap().meta.version;
    let taken = shop.capture(CheckpointReason::Request).unwrap();
    shop.world.apply(&checkpoint::record(&shop.world.view(), "shop", &taken, shop.world.now, StackId(1)).unwrap());
    assert!(Deployment::begin(&shop.world.view(), "shop", Some(seen), shop.world.now).is_ok());

    for version in 2..30 {
        let mut all = specs(1);
        all[2].task.container.image = format!("web:{version}");
        let txns = shop.decide(all, None);
        assert!(!checkpoint::is_called_for(&shop.world.view(), &txns));
        txns.iter().for_each(|txn| shop.world.apply(txn));
        shop.world.pass(20 * SECOND);
    }
    assert_eq!(shop.undo().errors, [""; 0]);
    shop.assert_at(1);
}

#[test]
fn a_new_migration_or_database_image_calls_for_a_checkpoint() {
    let mut shop = Shop::new();
    let mut calls_for = |edit: fn(&mut [ServiceSpec])| {
        let mut all = specs(1);
        edit(&mut all);
        let txns = shop.decide(all, None);
        checkpoint::is_called_for(&shop.world.view(), &txns)
    };
    assert!(!calls_for(|_| {}));
    assert!(!calls_for(|all| drop(all[1].labels.insert("team".into(), "shop".into()))));
    assert!(!calls_for(|all| all[0].task.container.image = "db:2".into()));
    assert!(calls_for(|all| all[0].task.container.image = "postgres:17".into()));
    assert!(calls_for(|all| all[1].task.container.image = "migrate:2".into()));
}

#[test]
fn a_volume_that_another_stack_writes_to_is_left_out_and_an_undo_names_it() {
    let mut shop = Shop::new();
    let mut other = replicated("other", "other:1", 1);
    other.task.container.mounts = vec![mount(VOLUMES[1])];
    shop.world.create(other);
    shop.release(2);

    let view = shop.world.view();
    let order = RestoreOrder { stack: "shop".into(), checkpoint: Some(1), ..RestoreOrder::default() };
    let mut run = restore::new_run(&view, order, shop.world.now).unwrap();
    plan::plan(&view, &mut run, &Catalog::default()).unwrap();
    assert_eq!(Vec::from_iter(run.stacks[0].volumes.iter().map(|volume| &volume.name)), [VOLUMES[0]]);
    assert_eq!(run.warnings, ["volume shop_wal is not in the checkpoint, and keeps its present data"]);

    let begun = advance::begin(&view, &mut run, shop.world.now).unwrap();
    shop.world.apply(&restore::store(&view, run, begun));
    let deploy = shop.decide(specs(3), None);
    assert!(undo::check_untouched(&shop.world.view(), &deploy).is_err());
}
