//! Restores of a stack, with the real orchestrator. The test stands in for the mover.

use super::compose::{deploy, roll_back, service};
use super::release::{after, images, problems};
use super::volumes::mount;
use super::world::*;
use crate::backup::choice::Catalog;
use crate::backup::restore::advance::{self, Stalls};
use crate::backup::restore::{self, copy, plan};
use crate::backup::snapshot::Snapshot;
use crate::backup::writer::Ancestry;
use crate::backup::{Location, find_target, recovery, revision_of};
use crate::control::volume as control;
use crate::model::*;
use crate::store::{Change, Txn};
use crate::volume_move::plan::moves;
use crate::{ServiceId, volume};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const VOLUMES: [&str; 2] = ["shop_data", "shop_wal"];

/// `db` <- `migrate` <- `web`.
struct Shop {
    world: World,
    ids: [ServiceId; 3],
    catalog: Catalog,
    /// The next move of the first volume fails in this phase.
    fails_in: Option<MovePhase>,
}

impl Shop {
    fn new() -> Self {
        let mut world = World::upgraded(2);
        world.change(vec![Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
        let mut shop = Self { world, ids: [ServiceId(0); 3], catalog: Catalog::default(), fails_in: None };
        shop.release(1);
        shop.back_up();
        shop
    }

    fn release(&mut self, version: u32) {
        let mut db = service("db:1", ServiceRole::Server);
        db.task.container.mounts = VOLUMES.map(|name| Mount { target: format!("/{name}"), ..mount(name) }).into();
        db.backups = VOLUMES.map(|name| BackupPolicy::new(name, "s3")).into();
        let (migrate, web) = (format!("migrate:{version}"), service(&format!("web:{version}"), ServiceRole::Server));
        self.world.fate(&migrate, Fate::CompletesAfter(SECOND));
        let migrate = after("db", DependencyCondition::Healthy, service(&migrate, ServiceRole::OneShot));
        self.ids = deploy(&mut self.world, [db, migrate, after("migrate", DependencyCondition::Completed, web)]);
        self.world.pass(60 * SECOND);
    }

    fn back_up(&mut self) -> Snapshot {
        let view = self.world.view();
        let mut tags = Ancestry::of(view.cluster().unwrap()).all_tags(view.index());
        tags.push(format!("revision={}", revision_of(&view, "shop")));
        let snapshot = Snapshot { id: view.index().to_string(), time: self.world.now, size_bytes: 1, tags };
        for name in VOLUMES {
            self.catalog.insert(
                &Location::of_volume(&find_target(&view, "s3").unwrap().access, name),
                Ok(vec![snapshot.clone()]),
            );
        }
        snapshot
    }

    /// Runs a restore to its end.
    fn restore(&mut self, order: RestoreOrder) -> StackRestore {
        let (view, now, mut next) = (self.world.view(), self.world.now, 900..);
        let mut run = restore::new_run(&view, order, now).unwrap();
        let mut txn = match run.order.copy.is_empty() {
            true => plan::plan(&view, &mut run, &self.catalog).map(|()| Txn::default()).unwrap(),
            false => copy::plan(&view, &mut run, &self.catalog, Outbound::Blocked, &mut || next.next().unwrap())
                .unwrap()
                .remove(0),
        };
        txn.append(advance::begin(&view, &mut run, now).unwrap());
        let mut stalls = Stalls::new();
        for _ in 0..200 {
            self.world.apply(&restore::store(&self.world.view(), run.clone(), txn));
            if run.ended.is_some() {
                return run.stacks.remove(0);
            }
            self.world.pass(SECOND);
            self.move_volumes();
            run = restore::find(&self.world.view(), run.id).unwrap().clone();
            txn = advance::advance(&self.world.view(), &mut run, &mut stalls, self.world.now);
        }
        panic!("it does not end: {run:?}");
    }

    fn move_volumes(&mut self) {
        let now = self.world.now;
        for one in moves(&self.world.view()) {
            for name in &one.names {
                let view = self.world.view();
                let phase = if restore::gate(&view, name).is_some() { MovePhase::Copy } else { MovePhase::Cutover };
                if self.fails_in.take_if(|failing| *failing == phase && name == VOLUMES[0]).is_some() {
                    self.world.apply(&control::fail_move(&view, name, "no space left", now).unwrap());
                } else if phase == MovePhase::Copy {
                    restore::downloaded(&view, std::slice::from_ref(name), now)
                        .iter()
                        .for_each(|txn| self.world.apply(txn));
                } else {
                    assert!(volume::is_ready_for_cutover(&view, name), "its tasks have stopped");
                    self.world.apply(&control::begin_cutover(&view, name, now).unwrap());
                    let view = self.world.view();
                    self.world
                        .apply(&control::finish_move(&view, name, Some(&one.restored(&view, name)), now).unwrap());
                }
            }
        }
    }

    fn tasks(&self) -> [Option<crate::TaskId>; 3] {
        self.ids.map(|id| self.world.tasks(id).iter().max_by_key(|task| task.meta.created.index).map(|task| task.id))
    }
}

fn of_shop() -> RestoreOrder {
    RestoreOrder { stack: "shop".into(), ..RestoreOrder::default() }
}

#[test]
fn only_a_migration_that_is_newer_than_the_data_runs_again_and_the_application_waits_for_it() {
    let mut shop = Shop::new();
    let before = shop.tasks();
    assert_eq!(shop.restore(of_shop()).step, RestoreStep::Done);
    assert_eq!([0, 1, 2].map(|at| shop.tasks()[at] == before[at]), [false, true, false]);

    shop.release(2);
    let restored = shop.restore(of_shop());
    assert_eq!((restored.step, restored.reruns), (RestoreStep::Done, vec!["migrate".to_owned()]));
    let [db, migrate, web] = shop.ids.map(|id| shop.world.tasks(id).pop().unwrap());
    assert!(db.up_since < migrate.ended && migrate.ended <= web.up_since, "{db:?} {migrate:?} {web:?}");
    assert_eq!((images(&shop.world, web.service), problems(&shop.world)), (vec!["web:2".to_owned()], vec![]));
}

#[test]
fn a_migration_that_was_rolled_back_runs_again_only_on_data_from_before_its_first_run() {
    for (backed_up, runs) in [(1, true), (2, false), (3, false)] {
        let mut shop = Shop::new();
        let mut snapshot = shop.back_up();
        for version in [2, 3] {
            shop.release(version);
            snapshot = if version == backed_up { shop.back_up() } else { snapshot };
        }
        assert_eq!(roll_back(&mut shop.world), 1);
        let view = shop.world.view();
        let promoted = plan::reruns_since(&view, &[VOLUMES[0].to_owned()], snapshot.time, shop.world.now);
        assert!(promoted.run.is_none() && promoted.warnings[0].contains("swarm service update --force migrate"));
        let chosen = [(VOLUMES[0].to_owned(), ("s3".to_owned(), snapshot))].into();
        let of_volume = plan::with_reruns(&view, &chosen, view.nodes().next().unwrap().id, shop.world.now).unwrap();
        assert_eq!((of_volume.run.is_some(), of_volume.warnings.is_empty()), (runs, runs), "{backed_up}");

        assert_eq!(shop.restore(of_shop()).step, RestoreStep::Done);
        let [migrate, web] = [1, 2].map(|at| shop.world.view().task(shop.tasks()[at].unwrap()).unwrap().clone());
        assert_eq!((migrate.spec.container.image.as_str(), migrate.node.is_some()), ("migrate:2", runs), "{backed_up}");
        assert!(migrate.ended <= web.up_since, "{migrate:?} {web:?}");
    }
}

#[test]
fn a_restore_that_fails_does_not_run_a_migration_that_was_rolled_back() {
    let mut shop = Shop::new();
    shop.release(2);
    shop.release(3);
    roll_back(&mut shop.world);
    shop.fails_in = Some(MovePhase::Copy);
    assert_eq!(shop.restore(of_shop()).step, RestoreStep::Failed);
    let migrate = shop.world.service(shop.ids[1]);
    assert_eq!(migrate.one_shot.skipped, Some(migrate.spec_version));
}

#[test]
fn a_copy_has_the_code_of_its_data_and_runs_no_migration_on_it() {
    for (releases, image) in [(2, "web:1"), (30, "web:30")] {
        let mut shop = Shop::new();
        (2..=releases).for_each(|version| shop.release(version));
        assert_eq!(shop.restore(RestoreOrder { copy: "old".into(), ..of_shop() }).step, RestoreStep::Done);
        let view = shop.world.view();
        let [migrate, web] = ["old_migrate", "old_web"].map(|name| view.service_by_name(name).unwrap().id);
        assert_eq!(images(&shop.world, web), [image]);
        assert!(shop.world.tasks(migrate).iter().all(|task| task.node.is_none()));
    }
}

#[test]
fn the_latest_backup_is_refused_for_a_lost_volume_whose_standby_is_newer() {
    let mut shop = Shop::new();
    let snapshot = shop.back_up();
    shop.world.pass(60 * SECOND);
    let record = Volume::clone(shop.world.view().volume_by_name(VOLUMES[0]).unwrap());
    let home = record.node;
    let current = CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local));
    let copy =
        StandbyCopy { node: crate::NodeId(3 - home.0), lineage: 7, time: shop.world.now, cost: RoundCost::default() };
    let standby = Some(Standby { copy: Some(copy), ..Standby::default() });
    shop.world.change(vec![Change::Replace(Volume { current: Some(current), standby, ..record }.into())]);
    let chosen = [(VOLUMES[0].to_owned(), ("s3".to_owned(), snapshot))].into();
    shop.world.node_state(home.0, NodeState::Down);
    let view = shop.world.view();
    let mut run = restore::new_run(&view, of_shop(), shop.world.now).unwrap();
    let refusal = plan::plan(&view, &mut run, &shop.catalog).unwrap_err().to_string();
    assert!(refusal.contains("swarm volume promote shop_data") && refusal.contains("--at"), "{refusal}");
    assert!(recovery::check_standbys(&view, &chosen, true).unwrap()[0].contains("has a standby on"));
}

#[test]
fn a_restored_service_of_a_stack_waits_for_its_host_directory_until_that_is_released() {
    let mut shop = Shop::new();
    let db = shop.ids[0];
    shop.world.update(db, |spec| {
        let source = MountSource::Bind { path: "/srv/media".into(), propagation: String::new(), create: false };
        spec.task.container.mounts.push(Mount { target: "/media".into(), source, read_only: false });
        spec.compose = None;
    });
    shop.world.pass(60 * SECOND);
    shop.back_up();
    let lost = shop.world.only(db).node.unwrap();
    shop.world.node_state(lost.0, NodeState::Down);
    shop.world.pass(60 * SECOND);
    let errors = shop.restore(RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() }).errors.concat();
    assert!(errors.contains("waiting for its host directory") && errors.contains("service release db"), "{errors}");
    shop.world.apply(&control::release_host(&shop.world.view(), db, shop.world.now).unwrap());
    shop.world.pass(60 * SECOND);
    assert!(shop.world.only(db).is_up() && shop.world.only(db).node != Some(lost));
}

#[test]
fn giving_up_data_names_the_migration_that_had_set_it_up() {
    let view = Shop::new().world.view();
    let warnings = |name: &str| restore::lost_migrations(&view, |it| it.spec.name == name);
    assert_eq!(["db", "web", "other"].map(|name| warnings(name).len()), [1, 0, 0]);
    assert!(warnings("db")[0].to_string().contains("swarm service update --force migrate"));
}

#[test]
fn a_restore_names_the_services_that_do_not_run_on_the_older_data() {
    let mut shop = Shop::new();
    shop.release(2);
    shop.world.fate("migrate:2", Fate::FailsAfter(SECOND));
    let restored = shop.restore(of_shop());
    let mut names: Vec<_> =
        restored.errors.iter().filter_map(|error| error.split_once(" does not run")).map(|it| it.0).collect();
    names.sort_unstable();
    assert_eq!((restored.step, names), (RestoreStep::Failed, vec!["service migrate", "service web"]));
}

#[test]
fn a_failed_download_stops_nothing_and_a_failed_install_keeps_the_stack_stopped_until_the_next_restore() {
    let mut shop = Shop::new();
    let before = shop.tasks();
    shop.fails_in = Some(MovePhase::Copy);
    assert_eq!(shop.restore(of_shop()).errors, ["volume shop_data was not restored: no space left"]);
    assert_eq!((shop.tasks(), moves(&shop.world.view()).len()), (before, 0));

    shop.fails_in = Some(MovePhase::Cutover);
    assert!(shop.restore(of_shop()).is_holding);
    shop.world.pass(60 * SECOND);
    assert!(shop.world.running(shop.ids[0]).is_empty());
    assert!(problems(&shop.world).iter().any(|problem| problem.contains("restore 2 has left its data incomplete")));
    assert_eq!(shop.restore(of_shop()).step, RestoreStep::Done);
    assert_eq!(problems(&shop.world), [""; 0]);
}

#[test]
fn a_lost_host_is_recovered_on_another() {
    let mut shop = Shop::new();
    let lost = shop.world.only(shop.ids[0]).node.unwrap();
    shop.world.node_state(lost.0, NodeState::Down);
    shop.world.pass(60 * SECOND);
    assert_eq!(shop.restore(RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() }).errors, [""; 0]);
    let running = shop.world.tasks(shop.ids[0]).into_iter().filter(|task| task.is_wanted() && task.is_up());
    assert_eq!(running.map(|task| task.node == Some(lost)).collect::<Vec<_>>(), [false]);
}

#[test]
fn a_recovery_that_cannot_restore_a_database_stops_nothing() {
    let mut shop = Shop::new();
    let view = shop.world.view();
    for name in VOLUMES {
        shop.catalog.insert(&Location::of_volume(&find_target(&view, "s3").unwrap().access, name), Ok(Vec::new()));
    }
    let lost = shop.world.only(shop.ids[0]).node.unwrap();
    shop.world.node_state(lost.0, NodeState::Down);
    shop.world.pass(60 * SECOND);
    let before = shop.tasks();

    let recovery = shop.restore(RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() });
    assert_eq!((recovery.step, recovery.held), (RestoreStep::Failed, vec![]));
    assert_eq!(shop.tasks(), before);
    assert!(shop.world.only(shop.ids[2]).is_up());
}

/// A restore that has begun, and the lost node of its volumes.
fn lose_host(shop: &mut Shop) -> (RestoreRun, crate::NodeId) {
    let home = shop.world.only(shop.ids[0]).node.unwrap();
    shop.world.node_state(home.0, NodeState::Down);
    let (view, now) = (shop.world.view(), shop.world.now);
    let mut run =
        restore::new_run(&view, RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() }, now).unwrap();
    plan::plan(&view, &mut run, &shop.catalog).unwrap();
    let start = advance::begin(&view, &mut run, now).unwrap();
    shop.world.apply(&restore::store(&view, run.clone(), start));
    assert_eq!(moves(&shop.world.view()).len(), 1);
    (run, home)
}

#[test]
fn a_host_that_returns_before_its_volumes_are_replaced_keeps_them() {
    let mut shop = Shop::new();
    let (mut run, home) = lose_host(&mut shop);
    shop.world.node_state(home.0, NodeState::Ready);
    let cancel = advance::advance(&shop.world.view(), &mut run, &mut Stalls::new(), shop.world.now);
    shop.world.apply(&cancel);
    assert_eq!((moves(&shop.world.view()).len(), run.warnings.len()), (0, 2));
}

#[test]
fn the_decision_to_replace_volumes_is_void_if_their_host_returns_before_it_is_committed() {
    let mut shop = Shop::new();
    let (mut run, home) = lose_host(&mut shop);
    (run.stacks[0].step, run.stacks[0].is_holding) = (RestoreStep::Stopping, true);
    shop.world.apply(&restore::store(&shop.world.view(), run.clone(), Txn::default()));
    shop.world.pass(60 * SECOND);
    let install = advance::advance(&shop.world.view(), &mut run, &mut Stalls::new(), shop.world.now);
    assert_eq!(run.stacks[0].step, RestoreStep::Installing);
    let applies = |view: crate::store::View| {
        crate::store::Store::from_view(view.clone()).apply(view.index() + 1, 1, &install).is_ok()
    };
    assert!(applies(shop.world.view()));
    shop.world.node_state(home.0, NodeState::Ready);
    assert!(!applies(shop.world.view()));
}

#[test]
fn a_copy_shares_nothing_with_its_original_and_leaves_it_running() {
    let mut shop = Shop::new();
    shop.world.update(shop.ids[2], |web| {
        let source =
            MountSource::Bind { path: "/var/run/docker.sock".into(), propagation: String::new(), create: false };
        web.task.container.mounts.push(Mount { target: "/socket".into(), source, read_only: true });
        web.labels.insert("traefik.enable".into(), "true".into());
    });
    shop.world.pass(60 * SECOND);
    let before = shop.tasks();
    let restored = shop.restore(RestoreOrder { copy: "test".into(), ..of_shop() });
    assert_eq!((restored.step, shop.tasks()), (RestoreStep::Done, before));
    let view = shop.world.view();
    let [db, web] = ["test_db", "test_web"].map(|name| &view.service_by_name(name).unwrap().spec);
    let mounted: Vec<_> = db.task.container.mounts.iter().filter_map(|mount| mount.source.volume_name()).collect();
    assert_eq!(mounted, ["test_data", "test_wal"]);
    assert!(db.backups.is_empty() && web.task.container.mounts.is_empty());
    assert_eq!(web.labels, Labels::from([(LABEL_NAMESPACE.to_owned(), "test".to_owned())]));
    assert_eq!(web.depends_on[0].service, "test_migrate");
    for spec in [db, web] {
        let is_internal = |target: &NetworkTarget| view.network(target.target).unwrap().spec.internal;
        assert_eq!(Vec::from_iter(spec.task.networks.iter().map(is_internal)), [true]);
        assert!(spec.declines_backup("test_data"));
    }
}
