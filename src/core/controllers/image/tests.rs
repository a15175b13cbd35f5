use super::collect::Collector;
use super::*;
use super::{Disk, Policy, Stored};
use crate::control::{create_service, remove_service, rollback_service, update_service};
use crate::model::*;
use crate::spec::Refusal;
use crate::store::{Change, Conflict, Object, Store, Txn};
use crate::{ClusterId, ServiceId, WallTime, access};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const NOW: WallTime = WallTime(1_700_000_000_000);
const WEB: ServiceId = ServiceId(1);

pub(super) fn id(number: u8) -> String {
    format!("sha256:{}", format!("{number:02x}").repeat(32))
}

pub(super) fn content(number: u8, architecture: &str, holders: &[u128]) -> PlatformImage {
    PlatformImage {
        platform: Platform { os: "linux".into(), architecture: architecture.into() },
        id: id(number),
        holders: holders.iter().map(|node| NodeId(*node)).collect(),
        ..PlatformImage::default()
    }
}

pub(super) fn spec(image: &str, stack: Option<&str>) -> ServiceSpec {
    let container = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new("web", ServiceMode::Replicated { replicas: 1 }, container);
    spec.labels.extend(stack.map(|stack| (LABEL_NAMESPACE.to_owned(), stack.to_owned())));
    spec
}

fn token(stack: &str) -> Scope {
    Scope::of(&AccessScope { read_only: false, stacks: vec![stack.to_owned()], scheduler: String::new() })
}

fn upload(name: &str, stack: Option<&str>, platforms: Vec<PlatformImage>) -> Upload {
    Upload { name: name.into(), stack: stack.map(str::to_owned), restricted: stack.is_some(), platforms }
}

fn node(id: u128, state: NodeState) -> Object {
    Object::from(Node {
        id: NodeId(id),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        description: None,
        status: NodeStatus { state, since: NOW, ..NodeStatus::default() },
        raft: None,
        certificate_role: NodeRole::Worker,
    })
}

pub(super) struct World(Store);

impl World {
    pub(super) fn new(nodes: u128) -> Self {
        Self::at_level(nodes, 2)
    }

    fn at_level(nodes: u128, feature_level: u32) -> Self {
        let cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
        let cluster = Object::Cluster(Arc::new(Cluster { feature_level, ..cluster }));
        Self(Store::restore(1, (1..=nodes).map(|id| node(id, NodeState::Ready)).chain([cluster])))
    }

    pub(super) fn view(&self) -> View {
        self.0.view()
    }

    pub(super) fn commit(&mut self, txn: &Txn) -> Result<(), Conflict> {
        self.0.apply(self.view().index() + 1, 1, txn).map(drop)
    }

    /// Uploads and publishes; returns the pinned reference.
    pub(super) fn push(&mut self, name: &str, stack: Option<&str>, platforms: Vec<PlatformImage>) -> String {
        let digest = ImageVersion::digest_of(platforms.iter().map(|image| image.id.as_str()).collect());
        self.commit(&stage(&self.view(), upload(name, stack, platforms), NOW).unwrap()).unwrap();
        self.commit(&publish(&self.view(), name, &digest, None, NOW).unwrap()).unwrap();
        format!("{name}@{digest}")
    }

    fn deployment(&self, spec: ServiceSpec) -> Result<Txn, Refusal> {
        let view = self.view();
        match view.service(WEB) {
            Some(old) => update_service(&view, WEB, old.meta.version, spec, NOW),
            None => create_service(&view, spec, WEB, NOW),
        }
    }

    pub(super) fn deploy(&mut self, spec: ServiceSpec) -> Arc<Service> {
        self.commit(&self.deployment(spec).unwrap()).unwrap();
        self.view().service(WEB).unwrap().clone()
    }

    fn prune(&mut self, earlier: bool, now: WallTime) -> usize {
        drop_unused(&self.view(), earlier, now).iter().for_each(|txn| self.commit(txn).unwrap());
        self.view().images().map(|image| image.versions.len()).sum()
    }
}

#[test]
fn names_are_stored_in_the_short_form() {
    for (text, name) in [("app", "app:latest"), ("docker.io/library/app:1", "app:1"), ("h:5000/a", "h:5000/a:latest")] {
        assert_eq!(parse_name(text).as_deref(), Ok(name));
    }
    for text in ["", "App", "a b", &format!("app@{}", id(1)), &id(1)] {
        assert!(parse_name(text).is_err(), "{text}");
    }
}

#[test]
fn a_service_is_pinned_and_can_be_rolled_back_after_the_name_has_moved() {
    let mut world = World::new(2);
    let first = world.push("app:1", None, vec![content(1, "amd64", &[1])]);
    let created = world.deploy(spec("docker.io/library/app:1", None));
    assert_eq!((&created.spec.task.container.image, created.spec.task.placement.platforms.len()), (&first, 1));
    assert_eq!(world.push("app:1", None, vec![content(1, "amd64", &[2])]), first);
    assert_eq!(world.deploy(spec("app:1", None)).spec_version, created.spec_version, "the content is unchanged");

    let second = world.push("app:1", None, vec![content(3, "arm64", &[1]), content(2, "amd64", &[1])]);
    let mut sent_back = (*created.spec).clone();
    sent_back.task.container.image = "app:1".into();
    let updated = world.deploy(sent_back);
    assert_eq!((&updated.spec.task.container.image, updated.spec.task.placement.platforms.len()), (&second, 2));
    assert_eq!(world.prune(true, NOW), 2);
    world
        .commit(
            &rollback_service(&world.view(), WEB, updated.meta.version, crate::control::RollbackGuards::Keep, NOW)
                .unwrap(),
        )
        .unwrap();
    let view = world.view();
    let version = pinned(&view, &view.service(WEB).unwrap().spec.task.container.image).unwrap();
    assert_eq!(version.platforms, [content(1, "amd64", &[1, 2])]);
    assert_eq!(pinned(&view, &format!("app@{}", id(1))), Some(version));
    assert_eq!(pinned(&view, "app:1"), None);

    let mut foreign = spec("app:1", None);
    foreign.task.placement.platforms = vec![content(0, "riscv64", &[]).platform];
    assert!(world.deployment(foreign).unwrap_err().to_string().contains("linux/amd64, linux/arm64 only"));
}

#[test]
fn scaling_does_not_pin_a_service_that_is_older_than_the_image() {
    let mut world = World::new(1);
    let created = world.deploy(spec("app:1", None));
    world.push("app:1", None, vec![content(1, "amd64", &[1])]);
    let scaled = ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..(*created.spec).clone() };
    assert_eq!(world.deploy(scaled).spec.task, created.spec.task);
}

#[test]
fn content_stays_while_anything_names_it() {
    let mut world = World::new(1);
    let pinned_to = world.push("app:1", None, vec![content(1, "amd64", &[1])]);
    let decided_before = remove(&world.view(), "app:1", false, NOW).unwrap();
    world.deploy(spec("app:1", None));
    assert!(matches!(world.commit(&decided_before), Err(Conflict::InUse { .. })));
    assert!(remove(&world.view(), "app:1", false, NOW).unwrap_err().to_string().contains("in use by service web"));
    world.commit(&remove(&world.view(), "app:1", true, NOW).unwrap()).unwrap();
    assert!(resolve(&world.view(), "app:1").is_none() && pinned(&world.view(), &pinned_to).is_some());
    assert_eq!(world.prune(true, NOW), 1);
    world.commit(&remove_service(&world.view(), WEB, NOW).unwrap()).unwrap();
    world
        .commit(&Txn { changes: vec![Change::Delete(crate::store::ObjectRef::Service(WEB))], ..Txn::default() })
        .unwrap();
    assert_eq!(world.prune(false, NOW), 0);
}

#[test]
fn unused_versions_are_bounded_and_an_unpublished_upload_expires() {
    let mut world = World::new(1);
    (1..30).for_each(|number| drop(world.push("app:1", None, vec![content(number, "amd64", &[1])])));
    assert_eq!(world.prune(false, NOW), 12);
    world.commit(&stage(&world.view(), upload("app:1", None, vec![content(99, "amd64", &[1])]), NOW).unwrap()).unwrap();
    assert_eq!(resolve(&world.view(), "app:1").unwrap().1.digest, id(29));
    assert_eq!(world.prune(true, NOW), 2);
    assert_eq!(world.prune(false, WallTime(NOW.0 + 3_700_000)), 1);
}

#[test]
fn a_stack_token_cannot_take_a_name_or_an_image_of_others() {
    let mut world = World::new(1);
    let private = world.push("shop-web:1", Some("shop"), vec![content(1, "amd64", &[1])]);
    world.push("base:1", None, vec![content(2, "amd64", &[1])]);
    world.deploy(spec("postgres:16", Some("shop")));
    let (view, blog) = (world.view(), token("blog"));
    let seen = access::visible(&view, &blog);
    assert_eq!(seen.images().map(|image| image.name.as_str()).collect::<Vec<_>>(), ["base:1"]);
    let may_upload = |name, stack| {
        let txn = stage(&seen, upload(name, stack, vec![content(9, "amd64", &[1])]), NOW).unwrap();
        access::check(&view, &blog, &txn).is_ok()
    };
    assert!(may_upload("blog-web:1", Some("blog")));
    for (name, stack) in [("x:1", "shop"), ("shop-web:1", "blog"), ("base:1", "blog"), ("postgres:16", "blog")] {
        assert!(!may_upload(name, Some(stack)), "{name}");
    }
    assert!(!may_upload("x:1", None));
    let may_run = |image: &str| {
        let mut spec = ServiceSpec { name: "blog_web".into(), ..spec(image, Some("blog")) };
        spec.task.container.pull_policy = PullPolicy::Never;
        access::check(&view, &blog, &create_service(&seen, spec, ServiceId(2), NOW).unwrap()).is_ok()
    };
    assert!(may_run("base:1"));
    for image in [&private, &format!("shop-web:other@{}", id(1)), &id(1), "0101"] {
        assert!(!may_run(image), "{image}");
    }
    // Nor does an administrator run a token's upload by mistake.
    assert_eq!(world.deploy(spec("shop-web:1", None)).spec.task.container.image, "shop-web:1");
    assert!(matches!(world.deployment(spec(&private, Some("blog"))), Err(Refusal::Forbidden(_))));

    // The owner cannot move a name once an administrator has given the image to others.
    let by_administrator = Upload { restricted: false, ..upload("shop-web:1", None, vec![content(3, "amd64", &[1])]) };
    let staged = stage(&world.view(), by_administrator, NOW).unwrap();
    assert_eq!(access::check(&world.view(), &token("shop"), &staged), Ok(()));
    world.commit(&staged).unwrap();
    world.deploy(spec(&format!("shop-web:1@{}", id(3)), Some("blog")));
    let moved = publish(&world.view(), "shop-web:1", &id(3), None, NOW).unwrap();
    assert!(access::check(&world.view(), &token("shop"), &moved).is_err());
}

#[test]
fn a_holder_is_replaced_when_it_is_removed_or_stays_down() {
    let mut world = World::new(4);
    world.commit(&Txn { changes: vec![Change::Replace(node(2, NodeState::Down))], ..Txn::default() }).unwrap();
    world.push("app:1", None, vec![content(1, "arm64", &[1, 2])]);
    let (view, later) = (world.view(), WallTime(NOW.0 + 60_000));
    let image = |holders| content(1, "arm64", holders);
    assert!(!copies::is_short(&view, &image(&[1, 2]), NOW) && copies::is_short(&view, &image(&[1, 2]), later));
    assert!(copies::is_short(&view, &image(&[1, 9]), NOW));
    let mut candidates = copies::candidates(&view, view.images().next().unwrap(), &image(&[1]));
    candidates.sort();
    assert_eq!(candidates, [NodeId(3), NodeId(4)]);
    assert_eq!(copies::surplus(&view, &image(&[1, 2, 9, 3]), &|node| node != NodeId(2)), [NodeId(9)]);
    assert_eq!(copies::surplus(&view, &image(&[1, 2, 3]), &|_| true), [NodeId(3)]);
}

#[test]
fn collection_takes_what_can_be_fetched_again_least_recently_used_first() {
    let mut world = World::new(1);
    world.deploy(spec("docker.io/library/old:1", None));
    world.deploy(spec(&format!("new:1@{}", id(102)), None));
    let pulled = |number: u8, name: &str| Stored {
        id: id(number),
        names: vec![format!("{name}:1"), format!("{name}@{}", id(100 + number))],
        last_used: -i64::from(number),
        idle: Duration::from_secs(u64::from(number)),
        fetched: true,
        ..Stored::default()
    };
    let mut retagged = pulled(9, "base");
    retagged.names.push("mine:1".into());
    let images = vec![
        pulled(1, "recent"),
        pulled(2, "new"),
        pulled(3, "old"),
        pulled(4, "unused"),
        pulled(5, "older"),
        Stored { has_containers: true, ..pulled(6, "run") },
        Stored { fetched: false, ..pulled(7, "loaded") },
        Stored { held: true, ..pulled(8, "uploading") },
        retagged,
    ];
    let (view, reports) = (world.view(), BTreeMap::from([(NodeId(1), images)]));
    let removable = Collector::new(&view, &reports).removable(NodeId(1), Duration::from_secs(2));
    assert_eq!(removable.iter().map(|image| image.id.clone()).collect::<Vec<_>>(), [id(5), id(4)]);

    let (policy, disk) = (Policy::default(), |used| Disk { used, available: 100 - used });
    assert!(policy.starts(disk(85)) && !policy.starts(disk(84)) && policy.stops(disk(75)) && !policy.stops(disk(76)));
    assert!(!Policy { high: 100, ..policy }.starts(disk(100)));
}

#[test]
fn collection_leaves_the_image_of_a_backup_target_on_every_node() {
    use crate::model::{BackupTarget, TargetAccess};

    let target = BackupTarget::new("s3", TargetAccess { image: "restic:own".into(), ..TargetAccess::default() });
    let view = crate::store::testing::cluster([target.into()]).view();
    let loaded = |number, name: &str| Stored { id: id(number), names: vec![name.into()], ..Stored::default() };
    let reports = (1..=3).map(|node| (NodeId(node), vec![loaded(1, "restic:own"), loaded(2, "other:1")])).collect();
    assert_eq!(Collector::new(&view, &reports).removable(NodeId(3), Duration::ZERO), [&loaded(2, "other:1")]);
}

#[test]
fn a_fresh_upload_is_repaired_once_a_service_has_it() {
    let mut world = World::new(2);
    world
        .commit(&stage(&world.view(), upload("files:1", None, vec![content(1, "amd64", &[1])]), NOW).unwrap())
        .unwrap();
    let is_repaired = |world: &World| {
        let mut harness = crate::controller::testing::Harness::new(repair::Repair::default(), []);
        (harness.store, harness.now.host) = (Store::from_view(world.view()), NOW);
        let mut requests = 0;
        harness.run(1, |_| {
            requests += 1;
            Ok(())
        });
        requests > 0
    };
    assert!(!is_repaired(&world));
    let digest = world.view().images().next().unwrap().versions[0].digest.clone();
    world.deploy(spec(&format!("files:1@{digest}"), None));
    assert!(is_repaired(&world));
}

#[test]
fn a_stack_s_last_build_is_never_another_stack_s() {
    let mut world = World::at_level(1, 5);
    let build = |world: &mut World, number, stack| {
        let staged = stage(&world.view(), upload("app:1", None, vec![content(number, "amd64", &[1])]), NOW);
        world.commit(&staged.unwrap()).unwrap();
        world.commit(&publish(&world.view(), "app:1", &id(number), stack, NOW).unwrap()).unwrap();
    };
    let last_builds = |world: &World| {
        let view = world.view();
        let image = view.images().next().unwrap();
        ["shop", "preview", "staging"]
            .map(|stack| last_build(&view, image, stack).map(|version| version.digest.clone()))
    };
    build(&mut world, 1, Some("shop"));
    build(&mut world, 2, Some("preview"));
    assert_eq!(last_builds(&world), [Some(id(1)), Some(id(2)), None]);
    build(&mut world, 3, None);
    assert_eq!(last_builds(&world), [3; 3].map(|number| Some(id(number))));
}
