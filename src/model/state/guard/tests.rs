use super::*;
use crate::Sensitive;
use crate::model::*;
use crate::store::testing::cluster;
use proptest::prelude::*;

const ANN: &str = "ann:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/\n";
const BOB: &str = "bob:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/\n";

fn file(name: &str, text: &str) -> SecretSpec {
    SecretSpec { name: name.into(), labels: Labels::new(), data: Sensitive::new(text.into()), templated: false }
}

/// Routes are separated by semicolons. Each is an address and its guards, as in `a.test/admin ann 10.0.0.0/8 5/s`.
fn routed(text: &str) -> ServiceSpec {
    let mut spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas: 1 }, ContainerSpec::default());
    for mut words in text.split_terminator(';').map(str::split_whitespace) {
        let address = words.next().unwrap();
        let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
        let mut route = Route::at(host, path, 80);
        for word in words {
            match word {
                "ann" => route.options.basic_auth = Some(RouteSecret { id: SecretId(1), name: word.into() }),
                "both" => route.options.basic_auth = Some(RouteSecret { id: SecretId(2), name: word.into() }),
                _ if word.starts_with("http") => route.options.forward_auth = Some(word.parse().unwrap()),
                _ if word.contains('.') => route.options.allow.push(word.parse().unwrap()),
                _ => route.options.rate_limit = Some(word.parse().unwrap()),
            }
        }
        spec.endpoint.routes.push(route);
    }
    spec
}

fn backed_up(change: fn(&mut BackupPolicy)) -> ServiceSpec {
    let mut spec = routed("");
    spec.task.container.mounts.push(Mount {
        target: "/data".into(),
        source: MountSource::volume("data"),
        read_only: false,
    });
    spec.backups.push(BackupPolicy { verify: vec!["check".into()], ..BackupPolicy::new("data", "s3") });
    change(&mut spec.backups[0]);
    spec
}

fn service(id: u128, spec: &ServiceSpec) -> Object {
    Object::Service(Service::new(ServiceId(id), spec.clone()).into())
}

fn view(spec: &ServiceSpec) -> View {
    let secrets = [(1, file("ann", ANN)), (2, file("both", &[ANN, BOB].concat()))].map(|(id, spec)| {
        Object::Secret(
            Secret { id: SecretId(id), meta: Meta::default(), spec, content_version: 1, older: Vec::new() }.into(),
        )
    });
    cluster(secrets.into_iter().chain([service(1, spec)])).view()
}

fn lost_by(old: &ServiceSpec, changes: Vec<Change>) -> String {
    let found = weakened(&view(old), &[Txn { changes, ..Txn::default() }]);
    found.iter().map(|one| one.loss.to_string()).collect::<Vec<_>>().join("; ")
}

fn lost(old: &ServiceSpec, new: &ServiceSpec) -> String {
    lost_by(old, vec![Change::Replace(service(1, new))])
}

#[test]
fn each_guard_of_a_route_is_compared_by_itself() {
    for (old, new, expected) in [
        ("a.test ann 10.0.0.0/8", "a.test 10.0.0.0/8", "a.test is no longer protected by a password"),
        ("a.test ann 10.0.0.0/8", "a.test ann", "a.test is no longer protected by an allow list"),
        ("a.test ann", "a.test both", "a.test accepts 1 new or changed entry of its password file"),
        ("a.test 10.0.0.0/9", "a.test 10.0.0.0/8", "a.test has a wider allow list, which now includes 10.0.0.0/8"),
        ("a.test http://auth", "a.test http://other", "a.test is no longer protected by the forward auth of auth"),
        ("a.test 5/m", "a.test 5/s", "a.test is no longer limited to 5/m for each client"),
        ("a.test 1/s", "a.test 60/m", "a.test is no longer limited to 1/s for each client"),
        ("a.test ann", "a.test ann; a.test/api", "a.test/api is no longer protected by a password"),
        ("*.test/admin ann", "*.test/admin ann; a.test", "a.test/admin is no longer protected by a password"),
        ("a.test ann", "*", "a.test is no longer protected by a password"),
        ("a.test both 10.0.0.0/8 5/s", "a.test ann 10.0.0.0/9 5/m http://auth", ""),
        ("a.test 10.0.0.0/9 10.128.0.0/9", "a.test 10.0.0.0/8", ""),
        ("a.test ann; a.test/api", "a.test ann; a.test/api; a.test/api/v2", ""),
        ("a.test/admin ann", "a.test/administration; b.test", ""),
    ] {
        assert_eq!(lost(&routed(old), &routed(new)), expected, "from {old} to {new}");
    }
}

#[test]
fn a_password_file_and_a_renamed_service_are_compared_too() {
    let content = |text: &str| vec![Change::SecretSpec { secret: SecretId(1), spec: file("ann", text) }];
    assert!(lost_by(&routed("a.test ann"), content(&[ANN, BOB].concat())).contains("accepts 1 new"));
    assert_eq!(lost_by(&routed("a.test ann"), content(&ANN.replace('\n', "\r\n"))), "");
    let renamed = |spec| vec![Change::Delete(ObjectRef::Service(ServiceId(1))), Change::Create(service(2, &spec))];
    assert!(lost_by(&routed("a.test ann"), renamed(routed("a.test"))).contains("no longer protected"));
    assert_eq!(lost_by(&backed_up(|_| ()), renamed(backed_up(|_| ()))), "");
}

#[test]
fn a_weaker_backup_is_named_and_no_rollback_returns_to_it() {
    let strong = backed_up(|_| ());
    for (weak, expected) in [
        (ServiceSpec { backups: Vec::new(), ..strong.clone() }, "no longer backed up;"),
        (backed_up(|it| it.schedule = "0 * * * 1".into()), "less often"),
        (backed_up(|it| it.keep.daily = 1), "fewer snapshots"),
        (backed_up(|it| it.mode = BackupMode::Live), "another mode"),
        (backed_up(|it| it.verify.clear()), "verified"),
    ] {
        assert!(lost(&strong, &weak).contains(expected), "{expected}");
        assert_eq!(lost(&weak, &strong), "");
        assert_eq!(keep_stronger(&view(&strong), &strong, &weak), strong);
        assert_eq!(keep_stronger(&view(&weak), &weak, &strong), strong);
    }
    assert_eq!(lost(&strong, &backed_up(|it| it.schedule = "30 4 * * *".into())), "");
    assert_eq!(keep_stronger(&view(&strong), &strong, &routed("")), routed(""), "it does not mount the volume");
}

#[test]
fn files_can_decline_a_backup_but_a_rollback_cannot() {
    let running = backed_up(|_| ());
    let silent = ServiceSpec { backups: Vec::new(), ..running.clone() };
    let declining = ServiceSpec { no_backup: vec![ServiceSpec::ALL_DATA.into()], ..silent.clone() };
    let deployed = |wanted| keep(&view(&running), &running, &set_outside(None, &running), wanted);
    assert_eq!(deployed(&silent), running);
    assert_eq!(deployed(&declining), declining);
    assert_eq!(keep_stronger(&view(&running), &running, &declining), running);
}

#[test]
fn a_rollback_takes_the_stronger_value_of_each_guard() {
    for (failed, previous, expected) in [
        ("a.test ann", "a.test 10.0.0.0/8", "a.test ann 10.0.0.0/8"),
        ("a.test 10.0.0.0/9 192.0.2.0/24", "a.test 10.0.0.0/8", "a.test 10.0.0.0/9"),
        ("a.test 192.0.2.0/24", "a.test 10.0.0.0/8", "a.test 192.0.2.0/24"),
        ("a.test both 9/s", "a.test ann 5/s", "a.test ann 5/s"),
        ("a.test; a.test/login 5/m", "a.test", "a.test; a.test/login 5/m"),
    ] {
        let failed = routed(failed);
        assert_eq!(keep_stronger(&view(&failed), &failed, &routed(previous)), routed(expected), "{expected}");
    }
}

fn tables() -> impl Strategy<Value = ServiceSpec> {
    let guards = r"( ann| both)?( 10\.0\.0\.0/[89])?( [15]/[sm])?( http://auth)?";
    prop::collection::btree_map(r"(a\.test|\*\.test|\*)(/x|/x/y|/z)?", guards, 0..5).prop_map(|routes| {
        routed(&routes.iter().map(|(address, guards)| format!("{address}{guards};")).collect::<String>())
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn no_rollback_weakens_a_route(failed in tables(), previous in tables()) {
        let kept = keep_stronger(&view(&failed), &failed, &previous);
        prop_assert_eq!(lost(&failed, &kept), "");
        prop_assert!(kept == previous || !lost(&failed, &previous).is_empty());
    }
}

#[test]
fn an_automatic_rollback_keeps_the_standby_and_adds_no_lease() {
    let (mut failed, previous) = (backed_up(|_| ()), backed_up(|_| ()));
    failed.task.standby =
        Some(StandbyPolicy { auto_promote_within: Some(PROMOTION_DELAY * 2), ..StandbyPolicy::default() });
    assert_eq!(keep_stronger(&view(&failed), &failed, &previous).task.standby, Some(StandbyPolicy::default()));
}
