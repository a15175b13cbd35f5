use super::*;
use crate::control;
use crate::model::*;
use crate::store::{Change, ObjectRef, Store, Txn, View};
use crate::{ClusterId, ConfigId, NetworkId, SecretId, Sensitive, ServiceId, WallTime};

const NOW: WallTime = WallTime(1_000);

fn of(stack: &str) -> Labels {
    if stack.is_empty() { Labels::new() } else { Labels::from([(LABEL_NAMESPACE.to_owned(), stack.to_owned())]) }
}

/// The wish to have a service of a stack.
fn service(name: &str, stack: &str) -> ServiceSpec {
    let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() };
    ServiceSpec { labels: of(stack), ..ServiceSpec::new(name, ServiceMode::Replicated { replicas: 1 }, container) }
}

fn secret(id: u128) -> SecretReference {
    let file = FileTarget { name: "s".to_owned(), uid: "0".to_owned(), gid: "0".to_owned(), mode: 0o444 };
    SecretReference { id: SecretId(id), name: format!("x{id}"), file, version: 0 }
}

/// Stacks `shop` and `blog`, and a secret and a network of no stack. The blog was given both.
struct World {
    store: Store,
    index: u64,
}

const SHOP: u128 = 1;
const BLOG: u128 = 2;
const SHARED: u128 = 3;
const HOST_NETWORK: u128 = 91;

impl World {
    fn new() -> Self {
        let mut world = Self { store: Store::new(), index: 0 };
        let cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
        world.apply(Txn {
            changes: vec![Change::Create(crate::store::Object::Cluster(cluster.into()))],
            ..Txn::default()
        });
        for network in control::predefined_networks([NetworkId(90), NetworkId(HOST_NETWORK), NetworkId(92)]) {
            let changes = vec![Change::Create(crate::store::Object::Network(network.into()))];
            world.apply(Txn { changes, ..Txn::default() });
        }
        for (id, stack) in [(SHOP, "shop"), (BLOG, "blog"), (SHARED, "")] {
            let name = format!("{stack}x{id}");
            let spec =
                SecretSpec { name: name.clone(), labels: of(stack), data: Sensitive::new(vec![1]), templated: false };
            world.write(|view| control::create_secret(view, spec, SecretId(id), NOW));
            let spec = ConfigSpec { name: name.clone(), labels: of(stack), data: vec![1], templated: false };
            world.write(|view| control::create_config(view, spec, ConfigId(id), NOW));
            let spec = NetworkSpec { name, labels: of(stack), ..NetworkSpec::default() };
            world.write(|view| control::create_network(view, spec, NetworkId(id), NOW));
        }
        world.write(|view| control::create_service(view, service("shop_web", "shop"), ServiceId(SHOP), NOW));
        let mut blog = service("blog_web", "blog");
        blog.task.container.secrets = vec![secret(SHARED)];
        blog.task.networks = vec![NetworkTarget::on(NetworkId(SHARED))];
        world.write(|view| control::create_service(view, blog, ServiceId(BLOG), NOW));
        world
    }

    fn apply(&mut self, txn: Txn) {
        self.index += 1;
        self.store.apply(self.index, 1, &txn).unwrap();
    }

    fn write(&mut self, txn: impl FnOnce(&View) -> Result<Txn, control::Refusal>) {
        let txn = txn(&self.view()).unwrap();
        self.apply(txn);
    }

    fn view(&self) -> View {
        self.store.view()
    }

    /// What comes of the wish for a new service.
    fn wish(&self, scope: &Scope, spec: ServiceSpec) -> Result<(), String> {
        let txn =
            control::create_service(&self.view(), spec, ServiceId(50), NOW).map_err(|refusal| refusal.to_string())?;
        check(&self.view(), scope, &txn).map_err(|denied| denied.0)
    }
}

fn scope(stacks: &[&str]) -> Scope {
    let stacks = stacks.iter().map(|stack| (*stack).to_owned()).collect();
    Scope::of(&AccessScope { read_only: false, stacks, scheduler: String::new() })
}

#[test]
fn a_scope_sees_its_stack_and_what_the_stack_was_given() {
    let view = World::new().view();
    let names = |view: &View| {
        let mut names: Vec<String> = view.services().map(|service| service.spec.name.clone()).collect();
        names.extend(view.secrets().map(|secret| format!("secret {}", secret.spec.name)));
        names.extend(view.configs().map(|config| format!("config {}", config.spec.name)));
        names.extend(view.networks().map(|network| format!("network {}", network.spec.name)));
        names
    };
    let shop = names(&visible(&view, &scope(&["shop"])));
    assert_eq!(shop, ["shop_web", "secret shopx1", "config shopx1", "network shopx1", "network none"]);
    let blog = names(&visible(&view, &scope(&["blog"])));
    assert_eq!(
        blog,
        ["blog_web", "secret blogx2", "secret x3", "config blogx2", "network blogx2", "network x3", "network none"],
        "an administrator gave its service the secret and the network of nobody"
    );
    assert_eq!(names(&visible(&view, &Scope::default())), names(&view));
}

#[test]
fn a_scope_writes_into_its_stack_alone() {
    let world = World::new();
    let shop = scope(&["shop"]);
    assert_eq!(world.wish(&shop, service("shop_db", "shop")), Ok(()));
    for stack in ["blog", ""] {
        let denied = world.wish(&shop, service("db", stack)).unwrap_err();
        assert!(denied.starts_with("service db is outside this token's scope (stack shop)"), "{denied}");
    }
    let view = world.view();
    let remove = |id| control::remove_service(&view, ServiceId(id), NOW).unwrap();
    assert_eq!(check(&view, &shop, &remove(SHOP)), Ok(()));
    let denied = check(&view, &shop, &remove(BLOG)).unwrap_err();
    assert_eq!(denied.0, "service blog_web is outside this token's scope (stack shop)");
    // Neither taken in nor given away by its label.
    for (id, labels) in [(BLOG, of("shop")), (SHOP, of("blog")), (SHOP, of(""))] {
        let wish = control::ContentWish { labels, ..control::ContentWish::default() };
        let version = view.secret(SecretId(id)).unwrap().meta.version;
        let txn = control::update_secret(&view, SecretId(id), version, wish, NOW).unwrap();
        assert!(check(&view, &shop, &txn).is_err(), "secret {id}");
    }
    // Used, and for all that not its own.
    for object in [ObjectRef::Secret(SecretId(SHARED)), ObjectRef::Network(NetworkId(SHARED)), ObjectRef::Cluster] {
        let txn = Txn { changes: vec![Change::Delete(object)], ..Txn::default() };
        assert!(check(&view, &scope(&["blog"]), &txn).is_err(), "{object:?}");
    }
}

#[test]
fn a_service_takes_only_what_its_stack_has() {
    let world = World::new();
    let with_secret = |id| {
        let mut spec = service("new", "shop");
        spec.task.container.secrets = vec![secret(id)];
        world.wish(&scope(&["shop"]), spec)
    };
    assert_eq!(with_secret(SHOP), Ok(()));
    assert_eq!(with_secret(BLOG).unwrap_err(), "secret blogx2 is outside this token's scope (stack shop)");
    assert!(with_secret(SHARED).is_err());
    let named = |name: &str, stack: &str, id| {
        let mut spec = service(name, stack);
        spec.task.networks = vec![NetworkTarget::on(NetworkId(id))];
        world.wish(&scope(&[stack]), spec)
    };
    let on_network = |stack: &str, id| named(&format!("{stack}_new"), stack, id);
    assert!(named("shop_backup", "blog", SHARED).unwrap_err().ends_with("must start with blog_"));
    assert_eq!(named("new", "shop", SHOP), Ok(()));
    assert_eq!(on_network("shop", SHOP), Ok(()));
    assert!(on_network("shop", BLOG).is_err() && on_network("shop", SHARED).is_err());
    assert_eq!(on_network("blog", SHARED), Ok(()), "its services are on it already");
}

#[test]
fn nothing_gives_a_stack_s_container_the_host() {
    let world = World::new();
    let shop = scope(&["shop"]);
    let with = |change: fn(&mut TaskSpec)| {
        let mut spec = service("new", "shop");
        change(&mut spec.task);
        assert_eq!(check_new(&world, &Scope::default(), spec.clone()), Ok(()), "it is the token that lacks it");
        check_new(&world, &shop, spec)
    };
    let volume = |name: &str, options: &[(&str, &str)]| Mount {
        target: "/data".to_owned(),
        source: MountSource::Volume {
            name: name.to_owned(),
            driver: String::new(),
            driver_options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            labels: Labels::new(),
            no_copy: false,
            subpath: String::new(),
        },
        read_only: false,
    };
    let mounted = |mount: Mount| {
        let mut spec = service("new", "shop");
        spec.task.container.mounts = vec![mount];
        check_new(&world, &shop, spec)
    };
    let host = MountSource::Bind { path: "/".to_owned(), propagation: String::new(), create: false };
    let denied = mounted(Mount { target: "/host".to_owned(), source: host, read_only: true }).unwrap_err();
    assert!(denied.starts_with("a bind mount of / is not allowed for a token scoped to stack shop"), "{denied}");
    assert!(mounted(volume("shop_data", &[("device", "/"), ("o", "bind")])).is_err());
    assert!(mounted(volume("blog_data", &[])).is_err());
    assert_eq!(mounted(volume("shop_data", &[])), Ok(()));
    assert_eq!(mounted(volume("", &[])), Ok(()));
    let powers: [fn(&mut TaskSpec); 11] = [
        |task| task.container.privileged = true,
        |task| task.container.cap_add = vec!["CAP_SYS_ADMIN".to_owned()],
        |task| task.container.oom_score_adj = -500,
        |task| task.placement.priority = 1,
        |task| task.container.seccomp = Seccomp::Unconfined,
        |task| task.container.seccomp_profile = r#"{"defaultAction": "SCMP_ACT_ALLOW"}"#.to_owned(),
        |task| task.container.apparmor_profile = APPARMOR_UNCONFINED.to_owned(),
        |task| task.container.host.pid = Namespace::Host,
        |task| task.container.host.devices = vec![Device { path: "/dev/sda".to_owned(), ..Device::default() }],
        |task| task.container.post_start = vec![Hook { privileged: true, ..Hook::default() }],
        |task| task.networks = vec![NetworkTarget::on(NetworkId(HOST_NETWORK))],
    ];
    for (number, power) in powers.into_iter().enumerate() {
        assert!(with(power).is_err(), "power {number}");
    }
}

#[test]
fn a_stack_ships_logs_only_where_an_administrator_has_sent_them() {
    let logging = |stack: &str, options: &[(&str, &str)]| {
        let mut spec = service("new", stack);
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        spec.task.log_driver = Some(LogDriver { name: "syslog".to_owned(), options });
        spec
    };
    let create = |id, spec| {
        let service = crate::store::Object::Service(Service::new(ServiceId(id), spec).into());
        Txn { changes: vec![Change::Create(service)], ..Txn::default() }
    };
    let given = ("syslog-address", "tcp://logs:514");
    let mut store = Store::from_view(World::new().view());
    let allows = |store: &Store, stack, options: &[(&str, &str)]| {
        check(&store.view(), &scope(&[stack]), &create(51, logging(stack, options))).is_ok()
    };
    assert!(!allows(&store, "shop", &[given]) && !allows(&store, "shop", &[]));
    let first = ServiceSpec { name: "first".to_owned(), ..logging("shop", &[given]) };
    store.apply(store.view().index() + 1, 0, &create(50, first)).unwrap();
    assert!(allows(&store, "shop", &[given, ("tag", "x"), ("max-size", "1m")]));
    assert!(!allows(&store, "blog", &[given]));
    assert!(!allows(&store, "shop", &[("syslog-address", "tcp://other:514")]));
    assert!(!allows(&store, "shop", &[given, ("syslog-tls-ca-cert", "/ca.pem")]));
}

#[test]
fn a_stack_keeps_the_backups_that_an_administrator_has_set() {
    let backed_up = |keep| {
        let mut spec = service("shop_db", "shop");
        let source = MountSource::volume("shop_data");
        spec.task.container.mounts.push(Mount { target: "/data".into(), source, read_only: false });
        spec.backups.push(BackupPolicy { keep, ..BackupPolicy::new("shop_data", "s3") });
        spec
    };
    let (mut world, usual) = (World::new(), BackupPolicy::new("shop_data", "s3").keep);
    assert!(check_new(&world, &scope(&["shop"]), backed_up(usual)).unwrap_err().contains("backup target"));
    let given = crate::store::Object::Service(Service::new(ServiceId(51), backed_up(usual)).into());
    world.store = Store::restore(world.index, [world.store.objects(), vec![given]].concat());
    assert_eq!(check_new(&world, &scope(&["shop"]), backed_up(usual)), Ok(()));
    assert!(check_new(&world, &scope(&["shop"]), backed_up(Retention { last: 1, ..usual })).is_err());
    let removal = control::remove_service(&world.view(), ServiceId(51), NOW).unwrap();
    let denied = check(&world.view(), &scope(&["shop"]), &removal).unwrap_err();
    assert!(denied.0.contains("would end the backups of volume shop_data"), "{denied}");
    assert_eq!(check(&world.view(), &Scope::default(), &removal), Ok(()));

    let preview = |expires| {
        let (id, name, revisions) = (crate::StackId(1), "shop".into(), vec![StackRevision::default()]);
        crate::store::Object::Stack(
            Stack {
                id,
                outcome_only_since: None,
                meta: Meta::default(),
                name,
                revisions,
                expires: Some(WallTime(expires)),
                pasted: None,
                source: None,
                kept_guards: Vec::new(),
                checkpoints: Vec::new(),
                data_origin: None,
            }
            .into(),
        )
    };
    let view = Store::restore(1, world.store.objects().into_iter().chain([preview(5)])).view();
    let is_allowed = |expires| {
        check(&view, &scope(&["shop"]), &Txn { changes: vec![Change::Replace(preview(expires))], ..Txn::default() })
            .is_ok()
    };
    assert_eq!([4, 5, 6].map(is_allowed), [false, true, true]);
}

/// Past `control`, which may refuse for reasons of its own.
fn check_new(world: &World, scope: &Scope, spec: ServiceSpec) -> Result<(), String> {
    let service = Service::new(ServiceId(50), spec);
    let txn = Txn { changes: vec![Change::Create(crate::store::Object::Service(service.into()))], ..Txn::default() };
    check(&world.view(), scope, &txn).map_err(|denied| denied.0)
}

#[test]
fn what_an_administrator_gave_a_service_stays_while_its_container_does() {
    let mut world = World::new();
    let mut spec = service("shop_agent", "shop");
    spec.task.container.privileged = true;
    world.write(|view| control::create_service(view, spec.clone(), ServiceId(9), NOW));
    let view = world.view();
    let version = view.service(ServiceId(9)).unwrap().meta.version;
    let changed = |change: fn(&mut ServiceSpec)| {
        let mut spec = (*view.service(ServiceId(9)).unwrap().spec).clone();
        change(&mut spec);
        let txn = control::update_service(&view, ServiceId(9), version, spec, NOW).unwrap();
        check(&view, &scope(&["shop"]), &txn)
    };
    assert_eq!(changed(|spec| spec.mode = ServiceMode::Replicated { replicas: 3 }), Ok(()));
    assert_eq!(changed(|spec| spec.task.force_update += 1), Ok(()));
    assert!(changed(|spec| spec.task.container.image = "mine:1".to_owned()).is_err());
}

#[test]
fn a_volume_is_of_the_stack_with_the_longest_name_that_fits() {
    let mut world = World::new();
    let fits = |world: &World, name: &str| {
        let mut spec = service("new", "shop");
        let source = MountSource::volume(name);
        spec.task.container.mounts = vec![Mount { target: "/a".to_owned(), source, read_only: false }];
        check_new(world, &scope(&["shop"]), spec).is_ok()
    };
    assert!(fits(&world, "shop_eu_data") && fits(&world, "shop_{{.Task.Slot}}"));
    assert!(!fits(&world, "shop") && !fits(&world, "{{.Service.Name}}") && !fits(&world, "shopping_data"));
    world.write(|view| control::create_service(view, service("shop_eu_web", "shop_eu"), ServiceId(8), NOW));
    assert!(!fits(&world, "shop_eu_data") && !fits(&world, "shop_{{.Task.Slot}}") && !fits(&world, "shop_e{{1}}"));
    assert!(fits(&world, "shop_data") && fits(&world, "shop_eu") && fits(&world, "shop_data_{{.Task.Slot}}"));
}

#[test]
fn a_volume_keeps_its_owner_after_the_stack_is_gone_whatever_its_name() {
    let mut world = World::new();
    let copy = HeldCopy { stamp: CopyStamp::new(1, CopyOrigin::Local), content: CopyContent::Data, disowned: false };
    let copies =
        ["shop_eu_data", "shop_unowned", "shop_us_unowned", "moved"].map(|name| (name.to_owned(), copy.clone())).into();
    let owners =
        [("shop_eu_data", "shop_eu"), ("moved", "shop")].map(|(name, stack)| (name.into(), stack.into())).into();
    let disk = Disk { copies, owners, ..Disk::new(crate::NodeId(1)) };
    world.store = Store::restore(world.index, world.store.objects().into_iter().chain([disk.into()]));
    for (name, is_own) in [
        ("shop_eu_data", false),
        ("shop_e{{1}}", false),
        ("shop_unowned", true),
        ("shop_us_unowned", false),
        ("moved", true),
        ("shop_new", true),
    ] {
        let mut spec = service("new", "shop");
        spec.task.container.mounts =
            vec![Mount { target: "/a".into(), source: MountSource::volume(name), read_only: false }];
        assert_eq!(check_new(&world, &scope(&["shop"]), spec).is_ok(), is_own, "{name}");
    }
}

#[test]
fn a_token_cannot_take_a_name_of_another_stack() {
    let refusal = World::new().wish(&scope(&["shop"]), service("blog_db", "shop")).unwrap_err();
    assert!(refusal.contains("begins with that of another stack"), "{refusal}");
}

#[test]
fn two_scopes_together_allow_what_both_do() {
    let read_only = Scope::of(&AccessScope { read_only: true, stacks: Vec::new(), scheduler: String::new() });
    let both = scope(&["shop", "blog"]).and(scope(&["shop", "db"])).and(read_only.clone());
    assert!(both.has(Some("shop")) && !both.has(Some("blog")) && !both.has(None) && both.is_read_only());
    let none = scope(&["shop"]).and(scope(&["blog"]));
    assert!(!none.has(Some("shop")) && !none.has(None) && !none.is_everything());
    assert!(Scope::default().and(Scope::default()).is_everything());
    assert_eq!(scope(&["blog", "shop"]).stacks_in_words(), "stacks blog and shop");
    let world = World::new();
    let txn = control::remove_service(&world.view(), ServiceId(SHOP), NOW).unwrap();
    assert!(check(&world.view(), &read_only, &txn).unwrap_err().0.starts_with("read-only token"));
}

#[test]
fn a_route_may_use_own_and_given_secrets_and_a_given_key_cannot_be_mounted() {
    let mut world = World::new();
    let cluster = Cluster { feature_level: 2, ..(**world.view().cluster().unwrap()).clone() };
    world
        .apply(Txn { changes: vec![Change::Replace(crate::store::Object::Cluster(cluster.into()))], ..Txn::default() });
    let routed = |host: &str, id| {
        let pem = RouteSecret { id: SecretId(id), name: String::new() };
        let tls = RouteTls::Secrets(TlsSecrets { certificate: pem.clone(), key: pem });
        let mut spec = service(&format!("shop_{host}"), "shop");
        spec.endpoint.routes = vec![Route { tls, ..Route::new(host, 80) }];
        spec
    };
    let shop = scope(&["shop"]);
    assert_eq!(world.wish(&shop, routed("a", SHOP)), Ok(()));
    assert!(world.wish(&shop, routed("a", BLOG)).unwrap_err().contains("secret blogx2"));
    assert!(world.wish(&shop, routed("a", SHARED)).is_err());
    world.write(|view| control::create_service(view, routed("b", SHARED), ServiceId(40), NOW));
    assert_eq!(world.wish(&shop, routed("a", SHARED)), Ok(()));
    let mut reader = service("shop_reader", "shop");
    reader.task.container.secrets = vec![secret(SHARED)];
    assert!(world.wish(&shop, reader).unwrap_err().contains("the content of secret"));
}

#[test]
fn a_stack_s_token_uses_only_the_plugs_that_an_administrator_has_given_the_stack() {
    let edits: [fn(&mut TaskSpec); 4] = [
        |task| task.container.runtime = "runsc".into(),
        |task| task.placement.scheduler = "gang".into(),
        |task| task.container.pre_start = vec![InitContainer { image: "tools:1".into(), ..InitContainer::default() }],
        |task| {
            let (name, driver, (driver_options, labels, subpath)) =
                ("shop_files".into(), "s3".into(), Default::default());
            let source = MountSource::Volume { name, driver, driver_options, labels, no_copy: false, subpath };
            task.container.mounts.push(Mount { target: "/files".into(), source, read_only: false });
        },
    ];
    for edit in edits {
        let mut world = World::new();
        world.apply(Txn { changes: vec![Change::FeatureLevel { level: 3 }], ..Txn::default() });
        let edited = |name, stack| {
            let mut spec = service(name, stack);
            edit(&mut spec.task);
            spec
        };
        let wish = |world: &World| world.wish(&scope(&["shop"]), edited("shop_new", "shop"));
        world.write(|view| control::create_service(view, edited("blog_given", "blog"), ServiceId(40), NOW));
        assert!(wish(&world).unwrap_err().contains("ask an administrator to deploy"));
        world.write(|view| control::create_service(view, edited("shop_given", "shop"), ServiceId(41), NOW));
        assert_eq!(wish(&world), Ok(()));
    }
}

#[test]
fn a_read_only_scope_sees_no_one_off_command() {
    let mut spec = service("shop_web-run-1", "shop");
    spec.task.one_off = Some(OneOff { service: "shop_web".into(), beside: None });
    let run = crate::store::Object::Service(Service::new(ServiceId(51), spec).into());
    let view = Store::restore(1, World::new().store.objects().into_iter().chain([run])).view();
    let viewer = Scope::of(&AccessScope { read_only: true, ..AccessScope::default() });
    for (scope, sees) in [(viewer, false), (scope(&["shop"]), true)] {
        let seen = visible(&view, &scope);
        assert!(seen.service_by_name("shop_web").is_some());
        assert_eq!(seen.service_by_name("shop_web-run-1").is_some(), sees);
    }
}
