//! A project's release succeeds or fails as a whole.

use super::compose::service;
use super::release::{after, images};
use super::world::*;
use crate::control::{self, Deployment, RollbackGuards};
use crate::controller::{Driver, Effect, Input, Now, WriteOutcome};
use crate::health::progress::{self, Change, Progress, Verdict};
use crate::model::*;
use crate::releases::Releases;
use crate::{Cause, Mono, StackId};
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(250);
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(20);

struct Shop {
    world: World,
    driver: Driver<Releases>,
    /// Each tick has a new leader.
    is_leader_lost: bool,
    /// Of the last deploy.
    revision: u64,
    since: u64,
}

fn server(image: &str) -> ServiceSpec {
    let mut spec = service(image, ServiceRole::Server);
    Arc::make_mut(spec.compose.as_mut().unwrap()).rolls_back = true;
    spec.task.restart.condition = RestartCondition::Any;
    spec
}

fn migration(image: &str) -> ServiceSpec {
    let mut spec = server(image);
    Arc::make_mut(spec.compose.as_mut().unwrap()).role = ServiceRole::OneShot;
    spec.task.restart.condition = RestartCondition::None;
    spec
}

fn project(version: u32) -> Vec<ServiceSpec> {
    let migrated = |name: &str| after("migrate", DependencyCondition::Completed, server(&format!("{name}:{version}")));
    vec![migration(&format!("migrate:{version}")), migrated("web"), migrated("worker")]
}

impl Shop {
    fn empty() -> Self {
        let mut world = World::upgraded(2);
        (1..5).for_each(|version| world.fate(&format!("migrate:{version}"), Fate::CompletesAfter(SECOND)));
        Self { world, driver: Driver::new(Releases::default(), Some(1)), is_leader_lost: false, revision: 0, since: 0 }
    }

    /// Revision 1 is good.
    fn new() -> Self {
        let mut shop = Self::empty();
        assert_eq!(shop.release(project(1)).0.verdict, Verdict::Done);
        shop
    }

    fn write(&mut self, deployed: &control::Deployed) {
        (self.revision, self.since) = (deployed.revision, self.world.view().index());
        deployed.txns.iter().for_each(|txn| self.world.apply(txn));
    }

    fn deploy(&mut self, specs: Vec<ServiceSpec>) {
        let mut deployment = Deployment::begin(&self.world.view(), "shop", None, self.world.now).unwrap();
        deployment.time_out_after(TIMEOUT);
        deployment.prune(&specs.iter().map(|spec| spec.name.as_str()).collect()).unwrap();
        deployment.services(specs, &mut || self.world.rng.random()).unwrap();
        self.write(&deployment.finish("", StackId(1)).unwrap());
    }

    fn roll_back(&mut self) -> Result<Option<u64>, String> {
        let deployment = Deployment::begin(&self.world.view(), "shop", None, self.world.now).unwrap();
        let deployed = deployment.restore(None, RollbackGuards::Keep, "", &mut || self.world.rng.random());
        let deployed = deployed.map_err(|refused| refused.to_string())?;
        self.write(&deployed);
        Ok(deployed.restores)
    }

    fn tick(&mut self) {
        self.world.pass(TICK);
        if self.is_leader_lost {
            self.driver = Driver::new(Releases::default(), Some(1));
        }
        self.driver.store_changed();
        let now = Now { mono: Mono(self.world.now.0 as u64), leader: self.world.now, host: self.world.now };
        for effect in self.driver.input(now, &self.world.view(), Input::Wake) {
            if let Effect::Write(op, txn) = effect {
                self.world.apply(&crate::store::Txn { wall: now.leader, ..txn });
                self.driver.input(now, &self.world.view(), Input::Written(op, WriteOutcome::Applied));
            }
        }
    }

    fn pass(&mut self, seconds: u32) {
        (0..4 * seconds).for_each(|_| self.tick());
    }

    fn stack(&self) -> Arc<Stack> {
        Arc::clone(self.world.view().stack_by_name("shop").unwrap())
    }

    fn progress(&self) -> Progress {
        let view = self.world.view();
        let services: Vec<&Service> = view.services().filter(|it| !it.removing).map(AsRef::as_ref).collect();
        let change = Change { since: Some(self.since), is_deploy: true, ..Change::default() };
        progress::of_release(&view, &self.stack(), self.revision, &services, change, self.world.now).progress
    }

    /// What a client gets in the end, and after how long.
    fn wait(&mut self) -> (Progress, Duration) {
        for ticks in 0..1000 {
            let progress = self.progress();
            if matches!(progress.verdict, Verdict::Done | Verdict::Failed) {
                return (progress, TICK * ticks);
            }
            self.tick();
        }
        panic!("no verdict: {:#?}", self.progress());
    }

    fn release(&mut self, specs: Vec<ServiceSpec>) -> (Progress, Duration) {
        self.deploy(specs);
        self.wait()
    }

    fn running(&self) -> Vec<String> {
        let mut all: Vec<String> = self.world.view().services().flat_map(|it| images(&self.world, it.id)).collect();
        all.sort();
        all
    }

    /// Oldest first.
    fn outcomes(&self) -> Vec<Outcome> {
        self.stack().revisions.iter().rev().filter_map(StackRevision::outcome).collect()
    }
}

fn summary(progress: &Progress) -> String {
    progress.release.as_ref().unwrap().summary.join("\n")
}

#[test]
fn a_good_release_is_live_at_once_and_good_after_one_watch() {
    let mut shop = Shop::new();
    shop.deploy(project(2));
    shop.pass(2);
    assert_eq!((shop.progress().verdict, shop.outcomes()), (Verdict::Live, vec![Outcome::Good, Outcome::InProgress]));
    let (progress, time) = shop.wait();
    assert_eq!((progress.verdict, shop.outcomes()), (Verdict::Done, vec![Outcome::Good; 2]));
    assert!((4 * SECOND..5 * SECOND).contains(&time), "{time:?}");
}

#[test]
fn each_kind_of_failure_returns_every_service_whoever_leads() {
    let cases = [
        ("web", Fate::FailsAfter(Duration::ZERO), Cause::Exited),
        ("web", Fate::FailsAfter(3 * SECOND), Cause::Exited),
        ("web", Fate::CompletesAfter(SECOND), Cause::Exited),
        ("web", Fate::CannotStart, Cause::CannotExec),
        ("web", Fate::Rejected, Cause::ImageMissing),
        ("web", Fate::NeverHealthy, Cause::NotReady),
        ("worker", Fate::FailsAfter(SECOND), Cause::Exited),
        ("migrate", Fate::FailsAfter(SECOND), Cause::Exited),
    ];
    for ((name, fate, cause), is_leader_lost) in cases.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let mut shop = Shop { is_leader_lost, ..Shop::new() };
        shop.world.fate(&format!("{name}:2"), fate);
        let (progress, time) = shop.release(project(2));
        let found = &progress.failures[0];
        let case = format!("{name} {fate:?} after {time:?}: {progress:#?}");
        assert_eq!(
            (progress.verdict, found.service.as_str(), found.reason.cause),
            (Verdict::Failed, name, cause),
            "{case}"
        );
        assert!(time < 10 * SECOND, "{case}");
        assert!(
            summary(&progress).starts_with("Revision 2 failed. migrate, web and worker run revision 1 again."),
            "{case}"
        );
        assert_eq!(summary(&progress).contains("swarm stack restore"), name != "migrate", "{case}");
        assert_eq!(shop.running(), ["web:1", "worker:1"], "{case}");
        shop.pass(10);
        assert_eq!(shop.outcomes(), [Outcome::Good, Outcome::Failed, Outcome::Good], "{case}");
    }
}

#[test]
fn a_release_that_never_becomes_ready_fails_at_its_timeout() {
    let mut shop = Shop::new();
    shop.world.fate("web:2", Fate::ReadyAfter(3600 * SECOND));
    let (progress, time) = shop.release(project(2));
    assert_eq!((progress.failures[0].service.as_str(), progress.failures[0].reason.cause), ("web", Cause::Timeout));
    assert!((TIMEOUT..TIMEOUT + 8 * SECOND).contains(&time), "{time:?}");
    assert_eq!(shop.running(), ["web:1", "worker:1"]);
}

#[test]
fn a_service_for_which_a_first_deploy_has_waited_in_vain_is_late() {
    let mut shop = Shop::empty();
    shop.world.fate("web:1", Fate::ReadyAfter(3600 * SECOND));
    shop.deploy(project(1));
    let is_late = |shop: &Shop| shop.progress().services.iter().any(|it| it.name == "web" && it.is_late);
    shop.pass(10);
    assert!(!is_late(&shop));
    shop.wait();
    assert!(is_late(&shop), "{:?}", shop.progress());
}

#[test]
fn the_port_of_a_replaced_task_awaits_its_successor_but_not_a_restart() {
    let published = |image: &str| {
        let mut spec = server(image);
        spec.endpoint.ports.push(PortConfig { published_port: 8080, target_port: 80, ..PortConfig::default() });
        Arc::make_mut(spec.compose.as_mut().unwrap()).rolls_back = false;
        vec![spec]
    };
    let is_awaited = |shop: &Shop| {
        let view = shop.world.view();
        let fabric = swarm_model::fabric::derive(&view, view.nodes().next().unwrap().id);
        assert!(!fabric.endpoints.is_empty());
        fabric.endpoints.values().any(|endpoint| endpoint.is_awaited)
    };
    let mut shop = Shop::empty();
    shop.release(published("web:1"));
    shop.world.fate("web:2", Fate::ReadyAfter(5 * SECOND));
    shop.deploy(published("web:2"));
    shop.pass(2);
    assert!(is_awaited(&shop));
    shop.wait();
    assert!(!is_awaited(&shop));

    shop.world.fate("web:3", Fate::FailsAfter(SECOND));
    shop.release(published("web:3"));
    shop.pass(2);
    assert!(!is_awaited(&shop));
}

#[test]
fn a_first_deploy_fails_at_once_and_is_good_once_it_has_recovered() {
    let mut shop = Shop::empty();
    shop.world.fate("web:1", Fate::FailsAfter(SECOND));
    let (progress, time) = shop.release(project(1));
    assert_eq!((progress.verdict, shop.outcomes()), (Verdict::Failed, vec![Outcome::Failed]));
    assert!(time < 4 * SECOND && progress.failures[0].suspect.is_some(), "{time:?} {progress:?}");
    shop.world.fate("web:1", Fate::Runs);
    shop.pass(30);
    assert_eq!(shop.outcomes(), [Outcome::Good]);
}

#[test]
fn an_explicit_failure_action_wins() {
    let pausing = |name: &str| {
        let mut specs = project(2);
        let spec = specs.iter_mut().find(|spec| spec.name == name).unwrap();
        Arc::make_mut(spec.compose.as_mut().unwrap()).rolls_back = false;
        specs
    };
    let image = |shop: &Shop, name| shop.world.view().service_by_name(name).unwrap().spec.task.container.image.clone();
    let mut shop = Shop::new();
    shop.world.fate("web:2", Fate::FailsAfter(SECOND));
    assert_eq!(shop.release(pausing("web")).0.verdict, Verdict::Failed);
    assert_eq!([image(&shop, "web"), image(&shop, "worker")], ["web:2", "worker:2"]);

    let mut shop = Shop::new();
    shop.world.fate("web:2", Fate::FailsAfter(SECOND));
    let (progress, _) = shop.release(pausing("worker"));
    assert_eq!([image(&shop, "web"), image(&shop, "worker")], ["web:1", "worker:2"]);
    assert!(summary(&progress).contains("worker stays on revision 2"), "{progress:?}");
}

#[test]
fn a_rollback_removes_what_the_release_added_and_brings_back_what_it_removed() {
    let mut shop = Shop::new();
    shop.world.fate("mailer:1", Fate::FailsAfter(SECOND));
    let mut specs = project(1);
    specs[2] = server("mailer:1");
    let (progress, _) = shop.release(specs);
    assert_eq!(progress.failures[0].service, "mailer");
    assert_eq!(shop.running(), ["web:1", "worker:1"]);
}

#[test]
fn a_release_on_top_of_an_unverified_one_falls_back_to_the_last_good_one() {
    let mut shop = Shop::new();
    shop.deploy(project(2));
    shop.pass(2);
    shop.world.fate("web:3", Fate::FailsAfter(SECOND));
    shop.release(project(3));
    assert_eq!(shop.running(), ["web:1", "worker:1"]);
    assert_eq!(shop.outcomes()[..3], [Outcome::Good, Outcome::Superseded, Outcome::Failed]);
}

#[test]
fn a_change_by_hand_is_never_rolled_back() {
    let mut shop = Shop::new();
    shop.world.fate("worker:2", Fate::FailsAfter(4 * SECOND));
    shop.deploy(project(2));
    shop.pass(2);
    let web = shop.world.view().service_by_name("web").unwrap().id;
    shop.world.update(web, |spec| spec.task.container.image = "web:fix".into());
    shop.pass(20);
    assert_eq!(
        (images(&shop.world, web), shop.outcomes()),
        (vec!["web:fix".into()], vec![Outcome::Good, Outcome::Superseded])
    );
}

#[test]
fn a_rollback_by_hand_skips_failed_revisions_and_restarts() {
    let mut shop = Shop::new();
    assert!(shop.roll_back().unwrap_err().contains("no previous revision"));
    shop.release(project(2));
    shop.world.fate("web:3", Fate::FailsAfter(SECOND));
    shop.release(project(3));
    shop.pass(10);
    let web = shop.world.view().service_by_name("web").unwrap().id;
    shop.world.update(web, |spec| spec.task.force_update += 1);
    shop.pass(10);

    let (view, now) = (shop.world.view(), shop.world.now);
    let version = view.service(web).unwrap().meta.version;
    let txn = control::rollback_service_to_good(&view, web, version, RollbackGuards::Keep, now).unwrap();
    let mut store = crate::store::Store::from_view(view.clone());
    store.apply(view.index() + 1, 1, &txn).unwrap();
    assert_eq!(store.view().service(web).unwrap().spec.task.container.image, "web:1");

    assert_eq!(shop.roll_back(), Ok(Some(1)));
    assert_eq!(shop.wait().0.verdict, Verdict::Done);
    assert_eq!(shop.running(), ["web:1", "worker:1"]);
}

#[test]
fn a_deploy_conflicts_with_another_one_but_not_with_an_outcome() {
    let mut shop = Shop::new();
    shop.deploy(project(2));
    let seen = shop.stack().meta.version;
    let begins = |shop: &Shop| Deployment::begin(&shop.world.view(), "shop", Some(seen), shop.world.now).is_ok();
    shop.wait();
    assert!(shop.stack().meta.version > seen && begins(&shop));
    shop.deploy(project(3));
    assert!(!begins(&shop));
}

#[test]
fn a_crash_while_a_new_dependency_starts_fails_no_release() {
    let mut shop = Shop::new();
    shop.world.fate("web:2", Fate::FailsAfter(SECOND));
    let mut specs = project(2);
    specs[1] = after("cache", DependencyCondition::Started, server("web:2"));
    specs.push(server("cache:1"));
    shop.deploy(specs);
    shop.pass(2);
    shop.world.fate("web:2", Fate::Runs);
    assert_eq!(shop.wait().0.verdict, Verdict::Done);
    assert_eq!(shop.running(), ["cache:1", "web:2", "worker:2"]);
}

#[test]
fn a_rollback_brings_back_the_secret_so_that_a_restart_does_not_get_the_failed_value() {
    let mut shop = Shop::empty();
    let key = crate::SecretId(7);
    shop.world.fate("web:1 key 2", Fate::FailsAfter(SECOND));
    for (value, verdict) in [("right", Verdict::Done), ("wrong", Verdict::Failed)] {
        let mut web = server("web:1");
        web.task.container.secrets.push(secret_reference(key, "key"));
        let (labels, data) = (web.labels.clone(), crate::Sensitive::new(value.into()));
        let mut deployment = Deployment::begin(&shop.world.view(), "shop", None, shop.world.now).unwrap();
        deployment.secret(SecretSpec { name: "key".into(), labels, data, templated: false }, key).unwrap();
        deployment.services(vec![web], &mut || 8).unwrap();
        shop.write(&deployment.finish("", StackId(1)).unwrap());
        assert_eq!(shop.wait().0.verdict, verdict);
    }
    shop.pass(10);
    assert_eq!(shop.outcomes(), [Outcome::Good, Outcome::Failed, Outcome::Good]);
    assert_eq!(shop.world.view().secret(key).unwrap().spec.data.expose(), b"right");
    let (view, secret) = (shop.world.view(), Arc::clone(shop.world.view().secret(key).unwrap()));
    let (labels, data) = (secret.spec.labels.clone(), Some(crate::Sensitive::new("wrong".into())));
    let wish = control::ContentWish { labels, data, ..control::ContentWish::default() };
    let again = control::update_secret(&view, key, secret.meta.version, wish, shop.world.now).unwrap();
    assert!(crate::hazard::added(&view, &[again], &Default::default()).is_empty(), "the release may be tried again");
    shop.world.update(crate::ServiceId(8), |spec| spec.task.force_update += 1);
    shop.pass(10);
    assert_eq!(shop.world.update_state(crate::ServiceId(8)).unwrap().0, UpdateState::Completed);
}

#[test]
fn a_port_with_a_new_target_gets_a_new_task_and_leads_to_the_old_one_as_before() {
    let mut shop = Shop::empty();
    let publishing = |target_port| {
        let mut web = server("web:1");
        Arc::make_mut(web.compose.as_mut().unwrap()).awaits_port = true;
        web.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        web.endpoint.ports = vec![PortConfig { target_port, published_port: 8020, ..PortConfig::default() }];
        vec![web]
    };
    shop.release(publishing(80));
    let web = shop.world.view().service_by_name("web").unwrap().id;
    let old = shop.world.only(web);
    shop.deploy(publishing(8000));
    shop.world.lead();
    let state = crate::fabric::derive(&shop.world.view(), old.node.unwrap());
    let moved =
        crate::fabric::EarlierTarget { version: state.endpoints[&old.id].spec_version, present: 8000, earlier: 80 };
    assert_eq!(state.services[&web].earlier_targets, [moved]);
    assert_eq!(shop.wait().0.verdict, Verdict::Done);
    assert_eq!(shop.world.only(web).awaited_ports, [8000]);
}
