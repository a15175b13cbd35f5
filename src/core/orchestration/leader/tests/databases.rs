//! Databases with a recipe: their start and stop, and the upgrade of their data. The tests stand in for the node and the mover.

use super::compose::service;
use super::release::after;
use super::volumes::mount;
use super::world::*;
use crate::backup::restore::advance::{self, Stalls};
use crate::backup::restore::{self, upgrade};
use crate::control::{Deployment, volume as control};
use crate::database::{Version, Versions};
use crate::hazard::{self, Code, Evidence};
use crate::model::*;
use crate::store::{Change, Txn};
use crate::volume_move::plan::moves;
use crate::{Cause, NodeId, ServiceId, StackId, volume};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const VOLUME: &str = "shop_data";

fn specs(version: u32) -> Vec<ServiceSpec> {
    let mut db = service(&format!("postgres:{version}"), ServiceRole::Server);
    let target = if version < 18 { "/var/lib/postgresql/data" } else { "/var/lib/postgresql" };
    db.task.container.mounts.push(Mount { target: target.into(), ..mount(VOLUME) });
    Arc::make_mut(db.compose.as_mut().unwrap()).follows_recipe = true;
    vec![db, after("postgres", DependencyCondition::Started, service(&format!("web:{version}"), ServiceRole::Server))]
}

struct Shop {
    world: World,
    /// The version that the volume's data has.
    data: u32,
}

impl Shop {
    fn new() -> Self {
        let mut shop = Self { world: World::upgraded(1), data: 15 };
        shop.world.fate("postgres:15", Fate::ReadyAfter(3 * SECOND));
        shop.decide(specs(15)).iter().for_each(|txn| shop.world.apply(txn));
        shop.world.pass(2 * SECOND);
        assert_eq!(shop.live(), ["postgres:15".to_owned()].into(), "its client waits until it is ready");
        shop.world.pass(60 * SECOND);
        shop.report(CopyStamp { generation: 2, ..CopyStamp::new(1, CopyOrigin::Local) });
        shop.world.pass(10 * SECOND);
        shop
    }

    fn report(&mut self, stamp: CopyStamp) {
        let changed = [(VOLUME.to_owned(), HeldCopy { stamp, content: CopyContent::Data, disowned: false })].into();
        self.world.change(vec![Change::NodeVolumes { node: NodeId(1), changed, gone: Vec::new() }]);
    }

    fn decide(&mut self, specs: Vec<ServiceSpec>) -> Vec<Txn> {
        let mut deployment = Deployment::begin(&self.world.view(), "shop", None, self.world.now).unwrap();
        deployment.services(specs, &mut || ServiceId::random(&mut self.world.rng).0).unwrap();
        deployment.finish("", StackId(1)).unwrap().txns
    }

    fn live(&self) -> BTreeSet<String> {
        let view = self.world.view();
        view.tasks().filter(|task| volume::is_live(task)).map(|task| task.spec.container.image.clone()).collect()
    }

    fn assert_serves(&self, version: u32) {
        assert_eq!(
            (self.live(), self.data),
            ([format!("postgres:{version}"), format!("web:{version}")].into(), version)
        );
    }

    /// Runs an upgrade to its end. `disturb` is called once, in the step `at`. Nothing may ever run on another version's data.
    fn upgrade(&mut self, to: u32, mut at: Option<RestoreStep>, disturb: fn(&World) -> Txn) -> RestoreRun {
        let mut deploy = self.decide(specs(to));
        upgrade::start(&self.world.view(), "shop", "postgres", &mut deploy, self.world.now).unwrap();
        deploy.iter().for_each(|txn| self.world.apply(txn));
        for _ in 0..60 {
            let mut run = RestoreRun::clone(self.world.view().restores().last().unwrap());
            if at.take_if(|step| *step == run.stacks[0].step).is_some() {
                self.world.apply(&disturb(&self.world));
                continue;
            }
            self.world.pass(SECOND);
            assert!(self.live().iter().all(|image| image.ends_with(&format!(":{}", self.data))), "{:?}", self.live());
            if run.ended.is_none() {
                self.convert(to);
                run = RestoreRun::clone(self.world.view().restores().last().unwrap());
                let txn = advance::advance(&self.world.view(), &mut run, &mut Stalls::new(), self.world.now);
                self.world.apply(&restore::store(&self.world.view(), run, txn));
            }
        }
        assert_eq!(at, None);
        RestoreRun::clone(self.world.view().restores().last().unwrap())
    }

    fn convert(&mut self, to: u32) {
        let (view, now) = (self.world.view(), self.world.now);
        let Some(one) = moves(&view).pop_first() else { return };
        assert!(self.live().is_empty(), "the data is converted while a task may write to it");
        let convert = upgrade::conversion(&view, VOLUME, String::new()).unwrap();
        assert_eq!(
            [convert.old.image.name, convert.new.image.name],
            [self.data, to].map(|it| format!("postgres:{it}"))
        );
        if restore::gate(&view, VOLUME).is_some() {
            restore::downloaded(&view, &one.names, now).iter().for_each(|txn| self.world.apply(txn));
            return;
        }
        self.world.apply(&control::begin_cutover(&view, VOLUME, now).unwrap());
        let stamp = one.restored(&view, VOLUME);
        self.report(stamp.clone());
        self.data = to;
        self.world.apply(&control::finish_move(&self.world.view(), VOLUME, Some(&stamp), now).unwrap());
    }
}

fn fail_conversion(world: &World) -> Txn {
    control::fail_move(&world.view(), VOLUME, "no such extension", world.now).unwrap()
}

fn cancel(world: &World) -> Txn {
    advance::cancel(&world.view(), world.view().restores().last().unwrap().id, world.now).unwrap()
}

#[test]
fn an_upgrade_starts_the_new_version_only_on_the_converted_data() {
    let mut shop = Shop::new();
    for version in [17, 18] {
        assert_eq!(shop.upgrade(version, None, cancel).stacks[0].step, RestoreStep::Done);
        shop.assert_serves(version);
    }
}

#[test]
fn an_upgrade_that_fails_or_is_cancelled_leaves_the_old_version_serving() {
    use RestoreStep::*;
    let failures = [Downloading, Stopping, Installing].map(|step| (step, fail_conversion as fn(&World) -> Txn));
    let cancellations = [Queued, Downloading, Stopping].map(|step| (step, cancel as fn(&World) -> Txn));
    for (step, disturb) in failures.into_iter().chain(cancellations) {
        let mut shop = Shop::new();
        assert_eq!(shop.upgrade(17, Some(step), disturb).stacks[0].step, Failed, "{step:?}");
        shop.assert_serves(15);
        let view = shop.world.view();
        let release = view.stack_by_name("shop").unwrap().revision(2).unwrap().release.clone().unwrap();
        assert_eq!((release.outcome, release.failure.unwrap().reason.cause), (Outcome::Failed, Cause::Restore));
    }
}

#[test]
fn an_installation_that_fails_starts_neither_version_until_its_node_can_tell() {
    let mut shop = Shop::new();
    let fail_and_lose_report = |world: &World| {
        let mut txn = fail_conversion(world);
        txn.changes.extend(crate::copies::outdate_reports(&world.view()));
        txn
    };
    assert_eq!(shop.upgrade(17, Some(RestoreStep::Installing), fail_and_lose_report).ended, None);
    shop.world.apply(&cancel(&shop.world));
    shop.world.pass(60 * SECOND);
    assert!(shop.world.view().restores()[0].stacks[0].is_holding);
    assert_eq!(shop.live(), BTreeSet::new());
}

#[test]
fn another_major_version_is_a_hazard_unless_the_deploy_upgrades_the_data() {
    let version = |major: u32| Version::of_data(&format!("postgresql {major}")).unwrap();
    for (to, upgraded, expected) in
        [(17, false, true), (17, true, false), (18, false, true), (18, true, false), (14, true, true)]
    {
        let mut shop = Shop::new();
        let (deploy, view) = (shop.decide(specs(to)), shop.world.view());
        assert_eq!(Vec::from_iter(hazard::inspections(&view, &deploy).iter().map(|it| it.node)), [NodeId(1)]);
        let found = Versions { image: version(to), data: version(15), previous: None, upgrades_itself: false };
        let versions = [("postgres".to_owned(), found)].into();
        let evidence = Evidence { versions, upgraded: upgraded.then(|| "postgres".into()), ..Evidence::default() };
        let codes = Vec::from_iter(hazard::added(&view, &deploy, &evidence).iter().map(|it| it.code()));
        assert_eq!(codes, Vec::from_iter(expected.then_some(Code::DatabaseVersion)), "{to} {upgraded}");
    }
    let mut shop = Shop::new();
    let unchanged = shop.decide(specs(15));
    assert!(hazard::inspections(&shop.world.view(), &unchanged).is_empty());
}

#[test]
fn a_recipe_restarts_no_task_and_gives_the_next_one_time_to_stop() {
    let mut world = World::upgraded(1);
    let mut db = specs(15).remove(0);
    Arc::make_mut(db.compose.as_mut().unwrap()).follows_recipe = false;
    let db = world.create(db);
    world.pass(60 * SECOND);
    let first = world.only(db);
    world.update(db, |spec| Arc::make_mut(spec.compose.as_mut().unwrap()).follows_recipe = true);
    world.pass(60 * SECOND);
    assert_eq!(world.only(db).id, first.id);

    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(60 * SECOND);
    let second = world.only(db);
    assert_eq!((first.stop_grace(), second.stop_grace()), (10 * SECOND, 120 * SECOND));
    assert!(second.stop_patience() > second.stop_grace());
    assert_eq!(second.spec.container.stop_grace(), 10 * SECOND, "a lease does not wait for it");
}

#[test]
fn after_a_reboot_the_database_starts_first() {
    let mut shop = Shop::new();
    let lose = |task: &Arc<Task>| {
        let status = TaskStatus { state: TaskState::Failed, cause: Cause::ContainerLost, ..task.status.clone() };
        Change::TaskStatus { task: task.id, status }
    };
    let lost = shop.world.view().tasks().map(lose).collect();
    shop.world.change(lost);
    shop.world.watch = Some(Box::new(|view| {
        let runs =
            |name: &str| view.tasks().find(|it| it.service_name == name && it.status.state == TaskState::Running);
        assert!(runs("web").is_none() || runs("postgres").is_some_and(|task| task.is_up()));
    }));
    shop.world.pass(30 * SECOND);
    shop.assert_serves(15);
}
