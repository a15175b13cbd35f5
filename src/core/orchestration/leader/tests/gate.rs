//! The hazards for which a change is refused, and what a deploy or a rollback keeps so that none arises.

mod edits;
mod passwords;
mod restarts;

use super::compose::service;
use super::world::*;
use crate::control::{self, Deployed, Deployment, RollbackGuards};
use crate::hazard::{self, Code, Evidence, Harm, ProjectDeploy, SourceReport};
use crate::model::*;
use crate::{SecretId, Sensitive, ServiceId, StackId};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const PGDATA: &str = "/var/lib/postgresql/data";

/// A checkout, and the deploys that are made from it.
#[derive(Clone)]
struct Project {
    name: &'static str,
    services: Vec<ServiceSpec>,
    secret: Option<&'static str>,
    report: SourceReport,
    prune: bool,
}

impl Project {
    fn of<const N: usize>(services: [ServiceSpec; N]) -> Self {
        Self { name: "shop", services: services.to_vec(), secret: None, report: SourceReport::default(), prune: false }
    }

    fn labels(&self) -> Labels {
        [(LABEL_NAMESPACE.to_owned(), self.name.to_owned())].into()
    }

    fn decide(&self, world: &mut World) -> Deployed {
        let mut deployment = Deployment::begin(&world.view(), self.name, None, world.now).unwrap();
        deployment.record_source(&self.report.source).unwrap();
        let mut services = self.services.clone();
        for spec in &mut services {
            spec.name = format!("{}_{}", self.name, spec.name);
            spec.labels.extend(self.labels());
        }
        if self.prune {
            deployment.prune(&services.iter().map(|spec| spec.name.as_str()).collect()).unwrap();
        }
        if let Some(value) = self.secret {
            let data = Sensitive::new(value.into());
            let spec = SecretSpec { name: "key".to_owned(), labels: self.labels(), data, templated: false };
            deployment.secret(spec, SecretId(1)).unwrap();
            services[0].task.container.secrets = vec![secret_reference(SecretId(1), "key")];
        }
        deployment.services(services, &mut || ServiceId::random(&mut world.rng).0).unwrap();
        deployment.finish("", StackId::random(&mut world.rng)).unwrap()
    }

    fn harms(&self, world: &mut World) -> Vec<Harm> {
        let Deployed { txns, orphans, .. } = self.decide(world);
        let deploy = ProjectDeploy {
            stack: self.name.to_owned(),
            report: self.report.clone(),
            orphans,
            ..ProjectDeploy::default()
        };
        let evidence = Evidence { deploy: Some(deploy), ..Evidence::default() };
        hazard::added(&world.view(), &txns, &evidence).into_iter().map(|hazard| hazard.harm).collect()
    }

    fn codes(&self, world: &mut World) -> Vec<Code> {
        self.harms(world).iter().map(Harm::code).collect()
    }

    /// Whatever its hazards. Returns the notices.
    fn accept(&self, world: &mut World) -> Vec<String> {
        let deployed = self.decide(world);
        deployed.txns.iter().for_each(|txn| world.apply(txn));
        world.pass(MINUTE);
        deployed.notices.iter().map(ToString::to_string).collect()
    }

    #[track_caller]
    fn deploy(&self, world: &mut World) -> Vec<String> {
        assert_eq!(self.harms(world), []);
        self.accept(world)
    }
}

fn server(image: &str) -> ServiceSpec {
    service(image, ServiceRole::Server)
}

/// `source` is a host path, or a volume that the project declares.
fn mounting(mut spec: ServiceSpec, source: &str, target: &str) -> ServiceSpec {
    let mut source = match source.starts_with('/') {
        true => MountSource::Bind { path: source.to_owned(), propagation: String::new(), create: true },
        false => MountSource::volume(source),
    };
    if let MountSource::Volume { labels, .. } = &mut source {
        labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
    }
    spec.task.container.mounts.push(Mount { target: target.to_owned(), source, read_only: false });
    spec
}

fn external(mut spec: ServiceSpec, volume: &str) -> ServiceSpec {
    let mount = Mount { target: "/data".to_owned(), source: MountSource::volume(volume), read_only: false };
    spec.task.container.mounts.push(mount);
    spec
}

fn replicas(spec: ServiceSpec, replicas: u64) -> ServiceSpec {
    ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..spec }
}

/// With a route, which has an allow list unless `clients` is empty.
fn site(image: &str, clients: &str) -> ServiceSpec {
    let mut spec = server(image);
    let allow = clients.split_whitespace().map(|net| parse_clients(net).unwrap()).collect();
    let options = RouteOptions { allow, ..RouteOptions::default() };
    spec.endpoint.routes = vec![Route { tls: RouteTls::Off, options, ..Route::new("shop.example", 8080) }];
    spec
}

fn publishing(mut spec: ServiceSpec, port: u16, address: &str) -> ServiceSpec {
    let host_ip = address.parse().ok();
    spec.endpoint.ports =
        vec![PortConfig { target_port: port, published_port: port, host_ip, ..PortConfig::default() }];
    spec
}

fn running(world: &World, name: &str) -> std::sync::Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

fn clients(world: &World) -> String {
    let web = running(world, "shop_web");
    web.spec.endpoint.routes[0].options.allow.iter().map(ToString::to_string).collect()
}

fn problems(world: &World) -> Vec<String> {
    hazard::problems(&world.view(), world.now).iter().map(Problem::id).collect()
}

fn roll_back(world: &World, guards: RollbackGuards) -> Deployed {
    let deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    deployment.restore(None, guards, "", &mut || 77).unwrap()
}

#[test]
fn replicas_of_a_database_are_a_hazard_unless_each_has_its_own_directory() {
    let mut one_per_node = mounting(server("db:1"), "data", PGDATA);
    one_per_node.task.placement.max_replicas_per_node = 1;
    for (db, expected) in [
        (mounting(server("db:1"), "data", PGDATA), vec![Code::SecondServer]),
        (mounting(server("db:1"), "/srv/db", "/var/lib/mysql"), vec![Code::SecondServer]),
        (mounting(server("redis:7"), "data", "/data"), vec![Code::SecondServer]),
        (mounting(server("db:1"), "data-{{.Task.Slot}}", PGDATA), vec![]),
        (mounting(server("web:1"), "uploads", "/data"), vec![]),
        (one_per_node, vec![]),
    ] {
        assert_eq!(Project::of([replicas(db.clone(), 2)]).codes(&mut World::upgraded(2)), expected, "{db:?}");
    }
}

#[test]
fn a_second_service_on_a_database_is_a_hazard_only_if_it_starts_a_server() {
    let mut world = World::upgraded(1);
    let db = mounting(server("postgres:17"), "data", PGDATA);
    Project::of([db.clone()]).deploy(&mut world);
    for (args, expected) in
        [("", vec![Code::SecondServer]), ("-c fsync=off", vec![Code::SecondServer]), ("wal-g backup-push", vec![])]
    {
        let mut other = ServiceSpec { name: "copy".to_owned(), ..db.clone() };
        other.task.container.args = args.split_whitespace().map(str::to_owned).collect();
        assert_eq!(Project::of([db.clone(), other]).codes(&mut world), expected, "{args}");
    }
}

#[test]
fn a_one_off_task_may_run_a_database_s_tools_but_not_its_server() {
    let mut world = World::upgraded(1);
    Project::of([mounting(server("postgres:17"), "data", PGDATA)]).deploy(&mut world);
    for (args, hazards) in [(vec![], 1), (vec!["psql".to_owned()], 0)] {
        let view = world.view();
        let request = control::OneOffRequest { args, ..Default::default() };
        let spec = control::one_off_spec(&view, &running(&world, "shop_postgres"), request, ServiceId(9)).unwrap();
        let txn = control::create_one_off(&view, spec, ServiceId(9), world.now).unwrap();
        assert_eq!(hazard::added(&view, &[txn], &Evidence::default()).len(), hazards);
    }
}

#[test]
fn a_hazard_that_exists_is_a_problem_and_blocks_no_deploy() {
    let mut world = World::upgraded(1);
    let two = |image| Project::of([replicas(mounting(server(image), "data", PGDATA), 2)]);
    two("db:1").accept(&mut world);
    two("db:2").deploy(&mut world);
    assert_eq!(problems(&world), ["service/shop_db/second-server"]);
    Project::of([mounting(server("db:2"), "data", PGDATA)]).deploy(&mut world);
    assert_eq!(problems(&world), [""; 0]);
}

#[test]
fn a_database_is_updated_stop_first_whatever_its_order() {
    for (target, most) in [(PGDATA, 1), ("/uploads", 2)] {
        let mut world = World::upgraded(1);
        let update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        let db = world.create(ServiceSpec { update, ..mounting(server("db:1"), "data", target) });
        world.pass(MINUTE);
        world.fate("db:2", Fate::NeverHealthy);
        world.update(db, |spec| spec.task.container.image = "db:2".to_owned());
        world.pass(MINUTE);
        assert_eq!(world.tasks(db).iter().filter(|task| crate::volume::is_live(task)).count(), most, "{target}");
    }
}

#[test]
fn staging_writes_to_production_s_data_only_if_its_file_shares_that() {
    let mut world = World::upgraded(1);
    let services = [mounting(server("db:1"), "shopdata", "/data"), mounting(server("web:1"), "/srv/media", "/data")];
    Project::of(services.clone()).deploy(&mut world);
    let mut staging = Project { name: "staging", ..Project::of(services) };
    assert_eq!(staging.codes(&mut world), [Code::DataShared; 2]);

    staging.services[0] = external(server("db:1"), "shopdata");
    staging.report.source.shared_paths = vec!["/srv/media".to_owned()];
    staging.services.push(mounting(server("agent:1"), "/var/log", "/logs"));
    staging.deploy(&mut world);
    assert_eq!(problems(&world), [""; 0]);
}

#[test]
fn an_external_volume_must_exist_when_a_project_begins_to_mount_it() {
    let mut world = World::upgraded(1);
    let project = Project::of([external(server("db:1"), "pgdata")]);
    let txns = project.decide(&mut world).txns;
    let absent_volumes = hazard::unknown_volumes(&world.view(), &txns);
    let found = hazard::added(&world.view(), &txns, &Evidence { absent_volumes, ..Evidence::default() });
    assert_eq!(found[0].harm, Harm::VolumeMissing { volume: "pgdata".to_owned() });

    project.accept(&mut world);
    let txns = Project::of([external(server("db:2"), "pgdata")]).decide(&mut world).txns;
    assert_eq!(hazard::unknown_volumes(&world.view(), &txns), BTreeSet::new());
}

#[test]
fn a_deploy_keeps_a_guard_that_the_files_never_had() {
    for in_files in ["", "10.0.0.0/8"] {
        let mut world = World::upgraded(1);
        Project::of([site("web:1", in_files)]).deploy(&mut world);
        let narrow = vec![parse_clients("10.1.0.0/16").unwrap()];
        world.update(running(&world, "shop_web").id, |spec| spec.endpoint.routes[0].options.allow = narrow);
        let notices =
            ["web:1", "web:2", "web:3"].map(|image| Project::of([site(image, in_files)]).deploy(&mut world).len());
        assert_eq!((clients(&world).as_str(), notices), ("10.1.0.0/16", [1, 0, 0]));

        // Once the files have it, it is theirs to change or to remove.
        Project::of([site("web:3", "10.1.0.0/16")]).deploy(&mut world);
        Project::of([site("web:3", "10.2.0.0/16")]).deploy(&mut world);
        assert_eq!(clients(&world), "10.2.0.0/16");
        assert_eq!(Project::of([site("web:3", "")]).codes(&mut world), [Code::GuardRemoved]);
    }
}

#[test]
fn ending_the_backups_of_a_volume_is_a_hazard_while_it_is_mounted() {
    let mut world = World::upgraded(1);
    world.change(vec![crate::store::Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
    let plain = mounting(server("web:1"), "uploads", "/uploads");
    let saved = ServiceSpec { backups: vec![BackupPolicy::new("uploads", "s3")], ..plain.clone() };
    Project::of([saved]).deploy(&mut world);
    assert_eq!(Project::of([plain]).codes(&mut world), [Code::GuardRemoved]);
    assert_eq!(Project::of([server("web:1")]).codes(&mut world), []);
}

#[test]
fn a_rollback_keeps_guards_unless_their_removal_is_accepted() {
    for (guards, expected) in [(RollbackGuards::Keep, "10.0.0.0/8"), (RollbackGuards::Revert, "")] {
        let mut world = World::upgraded(1);
        Project::of([site("web:1", "")]).deploy(&mut world);
        Project::of([site("web:2", "10.0.0.0/8")]).deploy(&mut world);
        let web = running(&world, "shop_web");
        let of_service = control::rollback_service(&world.view(), web.id, web.meta.version, guards, world.now).unwrap();
        let is_hazard = !hazard::added(&world.view(), &[of_service], &Evidence::default()).is_empty();
        assert_eq!(is_hazard, guards == RollbackGuards::Revert);

        roll_back(&world, guards).txns.iter().for_each(|txn| world.apply(txn));
        assert_eq!(running(&world, "shop_web").spec.task.container.image, "web:1");
        assert_eq!(clients(&world), expected);
    }
}

#[test]
fn going_back_to_a_replaced_secret_is_a_hazard_unless_the_new_value_has_failed() {
    let with = |value, image| Project { secret: Some(value), ..Project::of([server(image)]) };
    let mut world = World::upgraded(1);
    with("leaked", "web:1").deploy(&mut world);
    with("fresh", "web:1").deploy(&mut world);
    assert_eq!(with("leaked", "web:1").codes(&mut world), [Code::SecretReverted]);
    let rollback = roll_back(&world, RollbackGuards::Keep).txns;
    assert_eq!(hazard::added(&world.view(), &rollback, &Evidence::default())[0].code(), Code::SecretReverted);

    world.fate("web:2", Fate::NeverHealthy);
    with("mistyped", "web:2").deploy(&mut world);
    assert_eq!(with("fresh", "web:1").codes(&mut world), []);
}

#[test]
fn a_new_sensitive_port_listens_on_loopback_unless_it_has_an_address() {
    for (spec, expected) in [
        (publishing(server("postgres:17"), 5432, ""), Some("127.0.0.1")),
        (publishing(mounting(server("db:1"), "data", PGDATA), 5432, ""), Some("127.0.0.1")),
        (publishing(site("web:1", "10.0.0.0/8"), 8080, ""), Some("127.0.0.1")),
        (publishing(server("postgres:17"), 5432, "0.0.0.0"), Some("0.0.0.0")),
        (publishing(site("web:1", ""), 8080, ""), None),
    ] {
        let mut world = World::upgraded(1);
        let project = Project::of([spec.clone()]);
        let notices = [project.deploy(&mut world).len(), project.deploy(&mut world).len()];
        let address = running(&world, &format!("shop_{}", spec.name)).spec.endpoint.ports[0].host_ip;
        assert_eq!(address.map(|address| address.to_string()).as_deref(), expected);
        assert_eq!(notices, [usize::from(expected == Some("127.0.0.1")), 0]);
    }
}

#[test]
fn a_database_port_that_is_open_already_stays_open_and_is_a_problem() {
    let mut world = World::upgraded(1);
    let db = publishing(server("postgres:17"), 5432, "");
    let id = world.create(ServiceSpec { name: "shop_postgres".to_owned(), ..db.clone() });
    let before = world.service(id).spec.clone();
    Project::of([db]).deploy(&mut world);
    assert_eq!(world.service(id).spec, before);
    assert_eq!(problems(&world), ["service/shop_postgres/port-exposed"]);
}

#[test]
fn a_route_that_is_not_protected_as_it_seems_is_a_hazard_of_any_service() {
    let mut labelled = site("web:1", "");
    labelled.labels.insert("traefik.http.routers.web.middlewares".to_owned(), "staff".to_owned());
    let bypassed = publishing(site("web:1", "10.0.0.0/8"), 8080, "");
    let world = World::upgraded(1);
    for (spec, expected) in [(labelled, Code::RouteOpen), (bypassed, Code::PortExposed)] {
        let txn =
            control::create_service(&world.view(), ServiceSpec { compose: None, ..spec }, ServiceId(9), world.now);
        let found = hazard::added(&world.view(), &[txn.unwrap()], &Evidence::default());
        assert_eq!(Vec::from_iter(found.iter().map(|hazard| hazard.code())), [expected]);
    }
}

#[test]
fn a_renamed_volume_or_service_leaves_its_data_behind() {
    let mut world = World::upgraded(1);
    let queue = |name: &str, volume| mounting(server(name), volume, "/data");
    Project::of([queue("queue:1", "old")]).deploy(&mut world);
    for (spec, prune, expected) in [
        (queue("queue:1", "new"), false, vec![Code::DataLeftBehind]),
        (queue("broker:1", "new"), false, vec![Code::DataLeftBehind]),
        (queue("broker:1", "new"), true, vec![Code::DataLeftBehind]),
        (queue("broker:1", "old"), true, vec![]),
        (mounting(server("queue:1"), "old", "/var/data"), false, vec![]),
        (mounting(server("web:1"), "uploads", "/uploads"), true, vec![]),
    ] {
        assert_eq!(Project { prune, ..Project::of([spec.clone()]) }.codes(&mut world), expected, "{spec:?}");
    }
}

fn from_repository(root_commit: &str, remote: &str, directory: &str) -> Project {
    let mut project = Project::of([mounting(server("web:1"), "data", "/data")]);
    let origin = GitOrigin { root_commit: root_commit.into(), remote: remote.into(), directory: directory.into() };
    project.report.source.origin = Some(origin);
    project
}

#[test]
fn another_repository_takes_a_stack_over_only_by_its_name() {
    let mut world = World::upgraded(1);
    from_repository("0a", "git.example/shop", "docker").deploy(&mut world);
    for (mut project, is_other) in [
        (from_repository("1b", "git.example/blog", "docker"), true),
        (from_repository("1b", "", "docker"), true),
        (from_repository("0a", "git.example/shop", "blog/docker"), true),
        (from_repository("0a", "git.example/fork", "docker"), false),
        (from_repository("", "git.example/shop", "docker"), false),
        (from_repository("", "", "docker"), false),
    ] {
        assert_eq!(project.codes(&mut world) == [Code::OtherProject], is_other, "{:?}", project.report);
        project.report.is_stack_named = true;
        assert_eq!(project.codes(&mut world), []);
    }
}

#[test]
fn a_renamed_checkout_starts_a_second_stack_only_by_its_name() {
    let mut world = World::upgraded(1);
    from_repository("0a", "", "").deploy(&mut world);
    let mut renamed = Project { name: "store", services: vec![server("web:1")], ..from_repository("0a", "", "") };
    assert_eq!(renamed.harms(&mut world), [Harm::StackLeftBehind { stack: "shop".to_owned() }]);
    renamed.report.is_stack_named = true;
    assert_eq!(renamed.harms(&mut world), []);
}

#[test]
fn a_checkout_that_lacks_a_variable_of_the_last_deploy_is_a_hazard() {
    let mut world = World::upgraded(1);
    let mut project = Project::of([server("web:1")]);
    project.services[0].task.container.env = vec!["TOKEN=secret".to_owned()];
    project.report.source.variables = vec!["KEY".to_owned()];
    let env_file = EnvFile { path: "web.env".to_owned(), is_local: true, variables: vec!["TOKEN".to_owned()] };
    project.report.source.env_files = vec![env_file];
    project.deploy(&mut world);

    project.report.source.variables.clear();
    project.report.source.env_files[0].variables.clear();
    assert_eq!(project.harms(&mut world), [], "KEY is empty or unused, and TOKEN has moved");
    project.services[0].task.container.env.clear();
    project.report.unset_variables = vec!["KEY".to_owned(), "NEW".to_owned()];
    let missing =
        |name: &str, file: Option<&str>| Harm::VariableMissing { names: vec![name.into()], file: file.map(Into::into) };
    assert_eq!(project.harms(&mut world), [missing("KEY", None), missing("TOKEN", Some("web.env"))]);
}

fn from_files(image: &str, paths: &[&str], is_named: bool) -> Project {
    let mut project = Project::of([server(image)]);
    let file = |path: &&str| ComposeFile { path: (*path).to_owned(), is_named, is_local: path.contains("override") };
    project.report.source.files = paths.iter().map(file).collect();
    project
}

#[test]
fn an_override_outside_git_is_a_hazard_when_it_comes_and_when_it_goes() {
    let both = ["compose.yaml", "compose.override.yaml"];
    let mut world = World::upgraded(1);
    from_files("web:1", &both[..1], false).deploy(&mut world);
    assert_eq!(from_files("web:1", &both, true).codes(&mut world), []);
    assert_eq!(from_files("web:1", &both, false).codes(&mut world), [Code::LocalOverride]);
    from_files("web:1", &both, false).accept(&mut world);
    from_files("web:2", &both, false).deploy(&mut world);
    assert_eq!(from_files("web:2", &both[..1], false).codes(&mut world), [Code::FileMissing]);
    assert_eq!(from_files("web:2", &both[..1], true).codes(&mut world), []);
}

#[test]
fn an_unchanged_deploy_of_a_stack_from_an_earlier_release_is_not_refused() {
    let mut world = World::upgraded(1);
    world.network(NetworkSpec { name: "back".to_owned(), ..NetworkSpec::default() });
    let mut project = from_files("web:1", &["compose.yaml", "compose.override.yaml"], false);
    project.report.source.internal_networks = vec!["back".to_owned()];
    project.accept(&mut world);
    let recorded = Stack::clone(world.view().stack_by_name("shop").unwrap());
    let unrecorded = crate::store::Object::Stack(Stack { source: None, ..recorded }.into());
    world.change(vec![crate::store::Change::Replace(unrecorded)]);

    let changed = Project { services: vec![server("web:2")], ..project.clone() };
    assert_eq!(changed.codes(&mut world), [Code::LocalOverride, Code::NetworkOpen]);
    project.deploy(&mut world);
    changed.deploy(&mut world);
    assert_eq!(problems(&world), ["stack/shop/network-open"]);
}

#[test]
fn a_deploy_that_takes_a_failed_one_back_may_lack_its_variables() {
    for (fate, expected) in [(Fate::Rejected, vec![]), (Fate::Runs, vec![Code::VariableMissing])] {
        let mut world = World::upgraded(1);
        let mut plain = Project::of([server("web:1")]);
        plain.report.unset_variables = vec!["TAG".to_owned()];
        plain.deploy(&mut world);
        let mut tagged = Project::of([server("web:2")]);
        tagged.report.source.variables = vec!["TAG".to_owned()];
        world.fate("web:2", fate);
        tagged.deploy(&mut world);
        assert_eq!(plain.codes(&mut world), expected);
        plain.services[0].task.container.env = vec!["PASSWORD=".to_owned()];
        assert_eq!(plain.codes(&mut world), [Code::VariableMissing]);
    }
}

#[test]
fn falling_back_to_a_shorter_default_retention_is_a_hazard() {
    let mut world = World::upgraded(1);
    world.change(vec![crate::store::Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
    let keeping = |keep| {
        let policy = BackupPolicy { keep, ..BackupPolicy::new("uploads", "s3") };
        Project::of([ServiceSpec { backups: vec![policy], ..mounting(server("web:1"), "uploads", "/uploads") }])
    };
    keeping(Retention::ALL).deploy(&mut world);
    assert_eq!(keeping(Retention::of(std::array::from_fn(|_| 1))).codes(&mut world), []);
    assert_eq!(keeping(Retention::default()).codes(&mut world), [Code::GuardRemoved]);
}

#[test]
fn the_end_of_a_backup_names_the_upgrade_while_backups_cannot_be_declined() {
    for (mut world, names_upgrade) in [(World::new(1), true), (World::upgraded(1), false)] {
        world.change(vec![crate::store::Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
        let plain = mounting(server("web:1"), "uploads", "/uploads");
        let backups = vec![BackupPolicy::new("uploads", "s3")];
        Project::of([ServiceSpec { backups, ..plain.clone() }]).deploy(&mut world);
        let [harm] = &Project::of([plain]).harms(&mut world)[..] else { panic!("one hazard is expected") };
        assert_eq!(harm.code(), Code::GuardRemoved);
        assert_eq!(harm.remedy().contains("once every node is upgraded"), names_upgrade);
    }
}

#[test]
fn an_automatic_rollback_opens_no_port_around_the_guard_that_it_keeps() {
    let mut world = World::upgraded(1);
    Project::of([publishing(site("web:1", ""), 8080, "")]).deploy(&mut world);
    let mut guarded = publishing(site("web:2", "10.0.0.0/8"), 8080, "");
    guarded.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    world.fate("web:2", Fate::Rejected);
    Project::of([guarded]).deploy(&mut world);
    let web = running(&world, "shop_web");
    assert_eq!((web.spec.task.container.image.as_str(), clients(&world).as_str()), ("web:1", "10.0.0.0/8"));
    assert_eq!(web.spec.endpoint.ports[0].host_ip, "127.0.0.1".parse().ok());
}
