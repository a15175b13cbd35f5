use super::plan::{JOBS_MAX, KEEP_UNUSED};
use super::{Outcome, *};
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Store, Txn, View};
use crate::{CertificateId, ClusterId, SecretId, Sensitive, ServiceId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const HOST: &str = "shop.example";
const DIRECTORY: &str = "https://ca.example/dir";
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// A store, and a CA that counts what it is asked for.
#[derive(Default)]
struct World {
    store: Store,
    now: WallTime,
    keys: u8,
    accounts: BTreeSet<Vec<u8>>,
    orders: usize,
    /// The key of each order that was finalized.
    issued: BTreeMap<String, String>,
    fault: Option<Fault>,
    window: Option<(WallTime, WallTime)>,
}

impl World {
    fn new(tls: RouteTls) -> Self {
        let mut world = Self { now: WallTime(1_800_000_000_000), ..Self::default() };
        world.configure(AcmeSettings { directory: DIRECTORY.into(), ..AcmeSettings::default() });
        world.route(&[HOST], tls);
        world
    }

    fn view(&self) -> View {
        self.store.view()
    }

    fn commit(&mut self, txn: &Txn) {
        self.store.apply(self.view().index() + 1, 0, txn).unwrap();
    }

    fn put(&mut self, object: Object) {
        let change = match self.view().meta(object.object_ref()) {
            Some(_) => Change::Replace(object),
            None => Change::Create(object),
        };
        self.commit(&Txn { changes: vec![change], ..Txn::default() });
    }

    fn configure(&mut self, acme: AcmeSettings) {
        let spec = ClusterSpec { acme: acme.into(), ..ClusterSpec::default() };
        self.put(Object::Cluster(Arc::new(Cluster::new(ClusterId(1), spec, ClusterCa::default()))));
    }

    fn route(&mut self, hosts: &[&str], tls: RouteTls) {
        let mut spec = ServiceSpec::new("web", ServiceMode::Global, ContainerSpec::default());
        spec.endpoint.routes = hosts.iter().map(|host| Route { tls: tls.clone(), ..Route::new(host, 80) }).collect();
        self.put(Object::Service(Service::new(ServiceId(1), spec).into()));
    }

    fn secret(&mut self, content_version: u64) -> RouteTls {
        let spec =
            SecretSpec { name: "tls".into(), labels: Labels::new(), data: Sensitive::default(), templated: false };
        self.put(Object::Secret(Secret { content_version, ..Secret::new(SecretId(1), spec) }.into()));
        let secret = RouteSecret { id: SecretId(1), name: "tls".into() };
        RouteTls::Secrets(TlsSecrets { certificate: secret.clone(), key: secret })
    }

    fn run(&mut self, job: &Job) -> Outcome {
        self.keys = self.keys.wrapping_add(1);
        let key = format!("key {}", self.keys);
        let (not_before, not_after) = (self.now, self.now + DAY * 90);
        let certified = |chain, key| {
            Outcome::Issued(CertifiedKey {
                chain,
                key: Sensitive::new(key),
                issuer: "CA".into(),
                not_before,
                not_after,
            })
        };
        match (&job.work, &job.source, &self.fault) {
            (Work::CreateAccountKey, Source::Acme(settings), _) => Outcome::Account(AcmeAccount {
                directory: settings.directory().into(),
                key: Sensitive::new(key.into()),
                url: String::new(),
                email: String::new(),
            }),
            (Work::Advice { .. }, ..) => Outcome::Advice { window: self.window, again: None },
            (.., Some(fault)) => Outcome::Failed(fault.clone()),
            (Work::Register(account), Source::Acme(settings), _) => {
                self.accounts.insert(account.key.expose().clone());
                let url = format!("account {}", self.accounts.len());
                Outcome::Account(AcmeAccount { url, email: settings.email.clone(), ..account.clone() })
            }
            (Work::Order { account, .. }, ..) => {
                self.orders += 1;
                let challenge = Some(Challenge { token: "token".into(), key_authorization: "token.key".into() });
                let (account, url) = (account.url.clone(), format!("order {}", self.orders));
                Outcome::Ordered(AcmeOrder { account, url, key: Sensitive::new(key), challenge })
            }
            (Work::Complete { order, .. }, ..) => {
                assert_eq!(self.served().unwrap().challenge, order.challenge, "nodes have the challenge");
                certified(
                    self.issued.entry(order.url.clone()).or_insert(order.key.expose().clone()).clone(),
                    order.key.expose().clone(),
                )
            }
            (Work::CreateCa, ..) => Outcome::Ca(RouteCa { certificate: "root".into(), key: Sensitive::new(key) }),
            _ => certified(key.clone(), key),
        }
    }

    /// Runs all that is due, and returns when more is. Bit `n` of `lost` kills the leader before it commits job `n`.
    fn settle_losing(&mut self, mut lost: u32) -> Option<WallTime> {
        for _ in 0..100 {
            let plan = plan(&self.view(), &BTreeMap::new(), self.now);
            if plan.txn.changes.is_empty() && plan.jobs.is_empty() {
                return plan.wake_at;
            }
            self.commit(&plan.txn);
            for job in plan.jobs {
                let outcome = self.run(&job);
                if lost & 1 == 0 {
                    self.commit(&record(&self.view(), &job, outcome, self.now));
                }
                lost >>= 1;
            }
        }
        panic!("jobs without end");
    }

    fn settle(&mut self) -> Option<WallTime> {
        self.settle_losing(0)
    }

    /// Advances to the next due time, and returns how far that was.
    fn wait(&mut self) -> Duration {
        let (before, next) = (self.now, self.settle().unwrap());
        self.now = next;
        self.settle();
        next.since(before)
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now + time;
        self.settle();
    }

    fn served(&self) -> Option<HostTls> {
        HostTls::of(self.view().certificate(CertificateId::of(HOST))?)
    }

    fn status(&self) -> Status {
        let view = self.view();
        let (_, route) = view.routes_of_host(HOST).next().unwrap();
        status(&view, HOST, &route.tls, self.now).unwrap()
    }

    fn renew(&mut self, force: bool) -> Result<(), String> {
        self.commit(&renew(&self.view(), HOST, force, self.now).map_err(|refusal| refusal.to_string())?);
        self.settle();
        Ok(())
    }
}

#[test]
fn leaders_that_die_at_any_steps_get_one_account_and_one_certificate() {
    for lost in 0..1 << 9 {
        let mut world = World::new(RouteTls::Acme);
        world.settle_losing(lost);
        assert_eq!((world.accounts.len(), world.issued.len()), (1, 1), "{lost:b}");
        let served = world.served().unwrap();
        assert_eq!((&served.chain, served.challenge), (served.key.expose(), None), "the key is the certificate's");
    }
}

#[test]
fn a_failed_renewal_keeps_the_certificate_and_backs_off_within_the_rate_limit() {
    let mut world = World::new(RouteTls::Acme);
    assert_eq!(world.status().state, State::Pending);
    world.settle();
    let first = world.served();
    world.advance(DAY * 60 - HOUR);
    assert_eq!((world.orders, problems(&world.view(), world.now)), (1, vec![]));
    world.fault = Some(Fault::new(FaultKind::OrderEnded, "wrong\naddress"));
    world.advance(HOUR);
    let minutes: Vec<_> = (0..7).map(|_| world.wait().as_secs() / 60).collect();
    assert_eq!(minutes, [2, 10, 30, 60, 180, 360, 360]);
    assert_eq!((world.served(), world.status().state), (first.clone(), State::Valid));
    let message = "its certificate expires in 29 days and could not be replaced: wrong address";
    assert_eq!(problems(&world.view(), world.now), [(HOST.into(), message.into())]);
    world.advance(DAY * 30);
    assert_eq!(world.status().state, State::Expired);
    world.fault = None;
    world.renew(false).unwrap();
    assert_ne!(world.served(), first);
    assert_eq!((world.status().error, world.status().next_attempt), (None, Some(world.now + DAY * 60)));
}

#[test]
fn an_order_is_dropped_only_when_the_ca_has_ended_it() {
    use FaultKind::*;
    for (kind, orders, accounts) in [(Outage, 1, 1), (Rejected, 1, 1), (OrderEnded, 2, 1), (AccountGone, 2, 2)] {
        let mut world = World::new(RouteTls::Acme);
        for step in 0..4 {
            world.fault = (step == 3).then(|| Fault::new(kind, "no"));
            let job = plan(&world.view(), &BTreeMap::new(), world.now).jobs.remove(0);
            let outcome = world.run(&job);
            world.commit(&record(&world.view(), &job, outcome, world.now));
        }
        world.fault = None;
        assert_eq!(world.status().state, State::Failed);
        world.wait();
        assert_eq!((world.orders, world.accounts.len(), world.issued.len()), (orders, accounts, 1), "{kind:?}");
    }
}

#[test]
fn an_unreachable_ca_is_retried_soon_and_retry_after_binds_users_too() {
    let mut world = World::new(RouteTls::Acme);
    world.fault = Some(Fault::new(FaultKind::Outage, "unreachable"));
    let seconds: Vec<_> = (0..9).map(|_| world.wait().as_secs()).collect();
    assert_eq!(seconds, [5, 10, 20, 40, 80, 160, 320, 600, 600]);
    assert_eq!(problems(&world.view(), world.now), [(HOST.into(), "no certificate: unreachable".into())]);
    world.fault = Some(Fault { retry_after: Some(HOUR * 3), ..Fault::new(FaultKind::Rejected, "too many") });
    world.renew(false).unwrap();
    world.fault = None;
    assert!(world.renew(true).unwrap_err().contains("wait 180 min"));
    assert_eq!(world.wait(), HOUR * 3);
    assert!(world.renew(false).unwrap_err().contains("--force"));
    world.renew(true).unwrap();
    assert_eq!(world.issued.len(), 2);
}

#[test]
fn a_clock_that_was_ahead_leaves_no_unusable_certificate_and_no_back_off() {
    for (tls, fault) in [(RouteTls::Internal, None), (RouteTls::Acme, Some(Fault::new(FaultKind::Outage, "expired")))] {
        let mut world = World::new(tls);
        world.settle();
        let start = world.now;
        world.fault = fault;
        world.advance(DAY * 365);
        (world.now, world.fault) = (start + DAY * 61, None);
        world.settle();
        assert_eq!((world.status().expires, world.status().error), (Some(world.now + DAY * 90), None));
    }
}

#[test]
fn the_cas_window_decides_within_bounds() {
    let renewal = |from: u32, to: u32| {
        let mut world = World::new(RouteTls::Acme);
        world.window = Some((world.now + DAY * from, world.now + DAY * to));
        world.settle();
        assert_eq!(world.orders, 1);
        world.status().next_attempt.unwrap().since(world.now)
    };
    assert!((DAY * 70..DAY * 72).contains(&renewal(70, 72)));
    assert_eq!((renewal(0, 0), renewal(100, 101)), (HOUR, DAY * 81));
}

#[test]
fn new_settings_end_the_back_off_and_only_a_new_directory_makes_a_new_account() {
    let mut world = World::new(RouteTls::Acme);
    world.fault = Some(Fault::new(FaultKind::Rejected, "no"));
    world.settle();
    world.fault = None;
    for (directory, email, count) in
        [(DIRECTORY, "a@b.c", 1), (DIRECTORY, "d@b.c", 1), ("https://other.example/", "", 2)]
    {
        world.configure(AcmeSettings { directory: directory.into(), email: email.into(), ..AcmeSettings::default() });
        world.settle();
        assert_eq!((world.accounts.len(), world.issued.len()), (count, count));
        assert_eq!(world.view().issuers().unwrap().account.as_ref().unwrap().email, email);
    }
}

#[test]
fn private_names_are_not_sent_to_lets_encrypt() {
    let mut world = World::new(RouteTls::Acme);
    world.configure(AcmeSettings::default());
    world.settle();
    assert_eq!((world.status().source, world.status().state, world.accounts.len()), ("internal", State::Valid, 0));
    for host in ["db", "a.local", "a.b.internal", "x.localhost", "nas.home.arpa", "192.0.2.1"] {
        assert!(source::is_private(host), "{host}");
    }
    assert!(!source::is_private("local.com") && !source::is_private("a.milan"));
}

#[test]
fn a_removed_routes_certificate_is_kept_for_a_while() {
    let mut world = World::new(RouteTls::Acme);
    world.settle();
    let first = world.served();
    world.route(&[], RouteTls::Acme);
    world.settle();
    assert_eq!(world.served(), None);
    world.advance(DAY);
    world.route(&[HOST], RouteTls::Acme);
    world.settle();
    assert_eq!((world.served(), world.orders), (first, 1));
    world.route(&[HOST], RouteTls::Off);
    assert_eq!((world.wait(), world.view().certificates().count()), (KEEP_UNUSED, 0));
}

#[test]
fn secrets_are_followed_and_a_bad_version_changes_nothing() {
    let mut world = World::new(RouteTls::Off);
    let tls = world.secret(1);
    world.route(&[HOST], tls);
    assert_eq!(world.settle(), None);
    let first = world.served();
    world.advance(DAY * 80);
    assert_eq!(problems(&world.view(), world.now)[0].1, "its certificate expires in 10 days; update the secret tls");
    world.fault = Some(Fault::new(FaultKind::Rejected, "not PEM"));
    world.secret(2);
    world.settle();
    assert_eq!((world.served(), world.status().error), (first.clone(), Some("not PEM".into())));
    world.fault = None;
    world.secret(3);
    world.settle();
    assert_ne!(world.served(), first);
    world.route(&[], RouteTls::Off);
    world.settle();
    assert_eq!(world.view().certificates().count(), 0);
}

#[test]
fn jobs_are_bounded_and_one_runs_for_each_subject() {
    let mut world = World::new(RouteTls::Acme);
    let hosts: Vec<_> = (0..20).map(|n| format!("{n}.example")).collect();
    let hosts: Vec<_> = hosts.iter().map(String::as_str).collect();
    world.route(&hosts, RouteTls::Acme);
    let subjects: Vec<_> = plan(&world.view(), &BTreeMap::new(), world.now).jobs.iter().map(Job::subject).collect();
    assert_eq!(subjects, [ObjectRef::Issuers]);
    world.route(&[HOST], RouteTls::Acme);
    world.settle();
    world.route(&hosts, RouteTls::Acme);
    let jobs = plan(&world.view(), &BTreeMap::new(), world.now).jobs;
    let mut running: BTreeMap<_, _> = jobs.into_iter().map(|job| (job.subject(), job)).collect();
    assert_eq!((running.len(), plan(&world.view(), &running, world.now).jobs), (JOBS_MAX, vec![]));
    let (_, ended) = running.pop_first().unwrap();
    assert_eq!(plan(&world.view(), &running, world.now).jobs, [ended]);
}

#[test]
fn bad_settings_are_rejected_by_name() {
    let check = |edit: &dyn Fn(&mut AcmeSettings)| {
        let mut acme = AcmeSettings::default();
        edit(&mut acme);
        let spec = ClusterSpec { acme: acme.into(), ..ClusterSpec::default() };
        crate::spec::cluster(&spec).err().map(|refusal| refusal.to_string()).unwrap_or_default()
    };
    for url in
        ["http://ca.example/", "ca.example", "https://", "https://u:p@ca.example/", "https://a:b/", "https://a/<"]
    {
        assert!(check(&|acme| acme.directory = url.into()).contains("Directory"), "{url}");
    }
    for url in ["https://[::1]:14000/dir", "https://[::1]/", "https://10.0.0.1:14000/dir", LETS_ENCRYPT] {
        assert_eq!(check(&|acme| acme.directory = url.into()), "");
    }
    assert!(check(&|acme| acme.email = "ops".into()).contains("Email"));
    assert!(check(&|acme| acme.ca = "root.pem".into()).contains("PEM"));
    assert!(check(&|acme| acme.eab_key_id = "id".into()).contains("both"));
}
