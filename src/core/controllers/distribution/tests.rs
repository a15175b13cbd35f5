use super::inventory::Inventory;
use super::name::Key;
use super::tracker::{CLAIM_TIME_MAX, WARM_UP};
use super::*;
use crate::model::*;
use crate::store::{Object, Store, View};
use crate::{ClusterId, Mono, NodeId, ServiceId, TaskId};
use std::sync::Arc;

const PINNED: &str = "reg.example/web@sha256:d";
const NOW: Mono = Mono(100_000);

/// Nodes 1 to `nodes`, each with a task that needs the image.
struct World {
    objects: Vec<Object>,
    view: View,
    tracker: Tracker,
    need: Need,
}

fn task(node: u128, need: &Need) -> Task {
    let mut spec = TaskSpec::default();
    spec.container.image.clone_from(&need.image);
    let service_labels = [(LABEL_NAMESPACE.to_owned(), need.stack.clone())].into();
    let new = Task::new(TaskId(node), ServiceId(1), 1, Arc::new(spec));
    Task { node: Some(NodeId(node)), service_labels, restricted_image: need.restricted, ..new }
}

fn image(id: &str, name: &str, layers: &[&str]) -> NodeImage {
    let (names, architectures) = (vec![name.to_owned()], vec!["amd64".to_owned()]);
    NodeImage { id: id.to_owned(), architectures, names, layers: strings(layers), ..NodeImage::default() }
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

impl World {
    fn new(nodes: u128, image: &str, restricted: bool) -> Self {
        let need = Need { image: image.to_owned(), stack: "shop".to_owned(), restricted };
        let mut objects = vec![Object::Cluster(Arc::new(Cluster {
            feature_level: 2,
            ..Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default())
        }))];
        for id in 1..=nodes {
            let spec = NodeSpec { name: Some(format!("n{id}")), ..NodeSpec::default() };
            let status = NodeStatus { state: NodeState::Ready, ..NodeStatus::default() };
            let (meta, certificate_role) = (Meta::default(), NodeRole::Worker);
            objects.push(
                Node { id: NodeId(id), meta, spec, description: None, status, raft: None, certificate_role }.into(),
            );
            objects.push(Object::Task(Arc::new(task(id, &need))));
        }
        Self { view: Store::restore(1, objects.clone()).view(), objects, tracker: Tracker::new(Mono(0)), need }
    }

    fn set_task(&mut self, new: Task) {
        self.objects.retain(|object| !matches!(object, Object::Task(old) if old.id == new.id));
        self.objects.push(Object::Task(Arc::new(new)));
        self.view = Store::restore(1, self.objects.clone()).view();
    }

    fn query(&self, layers: &[&str]) -> Query {
        Query { need: self.need.clone(), architecture: "amd64".to_owned(), layers: strings(layers), ..Query::default() }
    }

    /// The ticket is the node's number.
    fn send(&mut self, now: Mono, node: u64, query: &Query) -> String {
        match self.tracker.query(now, &self.view, node, NodeId(node.into()), query) {
            Answer::Peer(Source { node_name, grant, .. }) => format!("{node_name} {} {:?}", grant.image, grant.layers),
            Answer::Registry(note) => format!("registry {note}").trim_end().to_owned(),
            Answer::Wait(text) | Answer::Unavailable(text) => text,
        }
    }

    fn ask(&mut self, node: u64, layers: &[&str]) -> String {
        self.send(NOW, node, &self.query(layers))
    }
}

#[test]
fn a_cluster_image_is_awaited_while_a_holder_may_return() {
    let mut world = World::new(2, "app:1@sha256:a", false);
    let platform = Platform { os: "linux".into(), architecture: "amd64".into() };
    for object in &mut world.objects {
        if let Object::Node(node) = object {
            Arc::make_mut(node).description =
                Some(NodeDescription { platform: platform.clone(), ..Default::default() });
        }
    }
    let ask = |world: &mut World, holders: &[u128], tried: &[u128]| {
        let ids = |nodes: &[u128]| nodes.iter().copied().map(NodeId).collect();
        let (name, digest) = ("app:1".to_owned(), "sha256:a".to_owned());
        let content = PlatformImage {
            platform: platform.clone(),
            id: digest.clone(),
            holders: ids(holders),
            ..Default::default()
        };
        let (current, platforms, id) = (digest.clone(), vec![content], crate::ImageNameId::of(&name));
        let versions =
            vec![ImageVersion { digest, uploaded: crate::WallTime(0), published: true, restricted: false, platforms }];
        let image = Object::Image(Arc::new(Image {
            id,
            meta: Meta::default(),
            name,
            stacks: Vec::new(),
            kept_for: Vec::new(),
            last_builds: Default::default(),
            current,
            versions,
        }));
        let view = Store::restore(1, [world.objects.clone(), vec![image]].concat()).view();
        let query = Query { tried: ids(tried), ..world.query(&[]) };
        world.tracker.query(NOW, &view, 1, NodeId(1), &query)
    };
    assert!(matches!(ask(&mut world, &[2], &[]), Answer::Wait(reason) if reason.contains("(n2)")));
    assert!(matches!(ask(&mut world, &[9], &[]), Answer::Unavailable(_)), "the holder was removed");
    assert!(matches!(ask(&mut world, &[2, 1], &[]), Answer::Peer(source) if source.node == NodeId(1)), "restored");
    world.tracker.report(NodeId(2), Vec::new());
    assert!(matches!(ask(&mut world, &[2], &[]), Answer::Peer(source) if source.node == NodeId(2)));
    assert!(matches!(ask(&mut world, &[2], &[2]), Answer::Unavailable(_)), "the holder has lost it");
}

#[test]
fn names_are_looked_up_in_the_familiar_form() {
    let key = |image: &str, resolved| Key::new(image, resolved).text().to_owned();
    assert_eq!(key("docker.io/library/web", None), "web:latest");
    assert_eq!(key("host:5000/library/web", None), "host:5000/library/web:latest");
    assert_eq!(key("index.docker.io/team/web:2", Some("sha256:a")), "team/web@sha256:a");
    assert_eq!(key("web:2@sha256:b", Some("sha256:a")), "web@sha256:b");
    assert_eq!(key(&"a".repeat(64), None), format!("sha256:{}", "a".repeat(64)));
}

#[test]
fn one_node_per_architecture_pulls_and_the_others_fetch_from_it() {
    let mut world = World::new(3, PINNED, false);
    assert_eq!(world.ask(1, &[]), "registry");
    assert_eq!(world.ask(1, &["a", "b"]), "registry");
    assert_eq!(world.ask(2, &[]), "waiting for node n1 to pull it");
    world.tracker.report(NodeId(1), vec![image("i", PINNED, &["a", "b"])]);
    world.tracker.finish(NOW, 1, true);
    assert_eq!(world.ask(2, &[]), "n1 i []");
    assert_eq!(world.ask(2, &["b"]), r#"n1 i ["b"]"#);
    let arm = Query { architecture: "arm64".to_owned(), ..world.query(&[]) };
    assert_eq!(world.send(NOW, 3, &arm), "registry node n1 has the image, but not for arm64");
}

#[test]
fn a_layer_of_two_images_is_pulled_once_unless_it_is_private_to_another_stack() {
    let mut world = World::new(2, PINNED, false);
    assert_eq!(world.ask(1, &["base", "one"]), "registry");
    assert_eq!(world.ask(2, &["base", "two"]), "waiting for node n1 to pull it");
    world.tracker.finish(NOW, 1, true);
    let other = image("i", "other:1", &["base", "one"]);
    for (public, stack, expected) in
        [(true, "blog", r#"n1 i ["base"]"#), (false, "shop", r#"n1 i ["base"]"#), (false, "blog", "registry")]
    {
        world.tracker.report(NodeId(1), vec![NodeImage { public, stacks: strings(&[stack]), ..other.clone() }]);
        assert_eq!(world.ask(2, &["base", "two"]), expected);
    }
}

#[test]
fn a_thousand_nodes_are_served_in_a_few_rounds_with_bounded_uploads() {
    let mut world = World::new(1000, PINNED, false);
    let copy = vec![image("i", PINNED, &["a"])];
    world.tracker.report(NodeId(1), copy.clone());
    let (mut waiting, mut rounds): (Vec<u64>, _) = ((2..=1000).collect(), 0);
    while !waiting.is_empty() {
        let holders = 1000 - waiting.len();
        let answers: Vec<_> = waiting.drain(..).map(|node| (node, world.ask(node, &["a"]))).collect();
        let mut uploads = std::collections::BTreeMap::<String, usize>::new();
        for (node, answer) in answers {
            if answer.starts_with("waiting for a node") {
                waiting.push(node);
                continue;
            }
            assert!(answer.starts_with('n'), "{answer}");
            *uploads.entry(answer).or_default() += 1;
            world.tracker.report(NodeId(node.into()), copy.clone());
            world.tracker.finish(NOW, node, true);
        }
        assert_eq!((uploads.len(), uploads.values().max()), (holders, Some(&UPLOADS_MAX)));
        rounds += 1;
    }
    assert_eq!(rounds, 5);
}

#[test]
fn a_failed_source_is_followed_by_the_next_and_then_by_the_registry() {
    let mut world = World::new(12, PINNED, false);
    (2..=12).for_each(|node| world.tracker.report(NodeId(node), vec![image("i", PINNED, &["a"])]));
    let mut query = world.query(&["a"]);
    while let Answer::Peer(source) = world.tracker.query(NOW, &world.view, 1, NodeId(1), &query) {
        assert!(!query.tried.contains(&source.node));
        query.tried.push(source.node);
    }
    assert_eq!(world.send(NOW, 1, &query), format!("registry gave up after {SOURCES_MAX} nodes"));
    (2..=12).for_each(|node| world.tracker.forget(NodeId(node)));
    assert_eq!(world.ask(1, &["a"]), "registry");
}

#[test]
fn a_stuck_puller_is_replaced_and_failures_let_more_nodes_try() {
    let mut world = World::new(6, PINNED, false);
    let query = world.query(&[]);
    assert_eq!(world.send(NOW, 1, &query), "registry");
    let stalled = NOW + STALL_TIMEOUT;
    assert_eq!(world.send(stalled, 2, &query), "registry");
    let mut now = stalled;
    while now.since(stalled) < CLAIM_TIME_MAX {
        assert_eq!(world.send(now, 3, &query), "waiting for node n2 to pull it");
        now = now + STALL_TIMEOUT / 2;
        world.tracker.progress(now, 2);
    }
    assert_eq!(world.send(now, 3, &query), "registry");
    world.tracker.finish(now, 3, false);
    assert_eq!([4, 5, 6].map(|node| world.send(now, node, &query) == "registry"), [true, true, false]);
}

#[test]
fn a_new_leader_waits_briefly_for_reports() {
    let mut world = World::new(2, PINNED, false);
    let query = world.query(&[]);
    assert!(world.send(Mono(1), 1, &query).contains("report their images"));
    assert_eq!(world.send(Mono(0) + WARM_UP, 1, &query), "registry");
}

#[test]
fn a_new_leader_waits_briefly_for_a_task_that_it_does_not_know() {
    let mut world = World::new(1, PINNED, false);
    let query = Query { need: Need { image: "next:1".to_owned(), ..world.need.clone() }, ..world.query(&[]) };
    assert_eq!(world.send(Mono(1), 1, &query), "waiting for the new leader");
    assert_eq!(world.send(Mono(0) + WARM_UP, 1, &query), "no task of this node needs the image");
}

#[test]
fn a_node_gets_the_image_of_an_ended_task_only_to_verify_a_backup() {
    for (verify, answer) in [(&[][..], "no task of this node needs the image"), (&["true"][..], "registry")] {
        let mut world = World::new(1, PINNED, false);
        let policy = BackupPolicy { verify: strings(verify), ..BackupPolicy::new("data", "s3") };
        let mut spec = ServiceSpec::new("db", ServiceMode::Global, ContainerSpec::default());
        spec.backups.push(policy);
        world.objects.push(Object::Service(Service::new(ServiceId(1), spec).into()));
        let mut ended = task(1, &world.need);
        ended.status.state = TaskState::Shutdown;
        world.set_task(ended);
        assert_eq!(world.ask(1, &[]), answer);
    }
}

#[test]
fn a_node_gets_only_what_its_tasks_need_and_only_from_the_named_source() {
    let mut world = World::new(3, PINNED, true);
    let public = |name| NodeImage { public: true, ..image("i", name, &["a"]) };
    world.tracker.report(NodeId(1), vec![public(PINNED), public("next:1")]);
    let (query, need) = (world.query(&[]), world.need.clone());
    let next = Need { image: "next:1".to_owned(), ..need.clone() };
    for need in [next.clone(), Need { stack: "blog".to_owned(), ..need.clone() }, Need { restricted: false, ..need }] {
        assert_eq!(world.send(NOW, 2, &Query { need, ..query.clone() }), "no task of this node needs the image");
    }
    let pull = ImagePull {
        request: 1,
        image: next.image.clone(),
        policy: PullPolicy::Missing,
        auth: None,
        restricted: true,
        init_images: Vec::new(),
    };
    world.set_task(Task { pull: Some(Arc::new(pull)), ..task(2, &world.need) });
    assert_eq!(world.send(NOW, 2, &Query { need: next, ..query }), "n1 i []");
    let granted =
        |world: &World, requester, source| world.tracker.grant(2, NodeId(requester), NodeId(source)).is_some();
    assert_eq!([granted(&world, 2, 1), granted(&world, 3, 1), granted(&world, 2, 3)], [true, false, false]);
    world.tracker.finish(NOW, 2, true);
    assert!(!granted(&world, 2, 1));
}

#[test]
fn a_restricted_task_gets_no_private_image_by_name_digest_id_or_layer() {
    let id = format!("sha256:{}", "a".repeat(64));
    for name in ["web:1", PINNED, id.as_str()] {
        for (restricted, stack, served) in [(true, "blog", false), (true, "shop", true), (false, "blog", true)] {
            let mut world = World::new(2, name, restricted);
            let (stacks, names) = (strings(&[stack]), strings(&[name, PINNED]));
            world.tracker.report(NodeId(1), vec![NodeImage { stacks, names, ..image(&id, name, &["a"]) }]);
            assert_eq!(
                [world.ask(2, &[]), world.ask(2, &["a"])].map(|it| it.starts_with("n1 ")),
                [served; 2],
                "{name}"
            );
        }
    }
}

#[test]
fn a_restricted_task_gets_a_loaded_image_by_its_tag_only() {
    let id = format!("sha256:{}", "a".repeat(64));
    for (name, copied, served) in [("web:1", &[][..], true), ("web:1", &["web:1"], false), (&id, &[], false)] {
        let mut world = World::new(2, name, true);
        // It is a cluster image as well.
        let (names, copied_tags) = (strings(&["web:1", &format!("other@{id}")]), strings(copied));
        world.tracker.report(NodeId(1), vec![NodeImage { names, copied_tags, ..image(&id, "", &["a"]) }]);
        assert_eq!([world.ask(2, &[]), world.ask(2, &["a"])].map(|it| it.starts_with("n1 ")), [served; 2], "{name}");
    }
}

#[test]
fn a_restricted_pull_does_not_delay_other_stacks() {
    let mut world = World::new(2, PINNED, true);
    assert_eq!(world.ask(1, &["base"]), "registry");
    assert_eq!(world.ask(2, &["base"]), "waiting for node n1 to pull it");
    world.need.stack = "blog".to_owned();
    world.set_task(task(2, &world.need));
    assert_eq!(world.ask(2, &["base"]), "registry");
}

#[test]
fn a_tag_means_the_image_that_nodes_agree_on_or_that_the_service_runs() {
    let mut world = World::new(4, "web:1", false);
    let copied = NodeImage { copied_tags: strings(&["web:1"]), ..image("old", "web:1", &[]) };
    world.tracker.report(NodeId(1), vec![copied]);
    assert_eq!(world.ask(4, &[]), "n1 old []");
    world.tracker.report(NodeId(2), vec![image("new", "web:1", &[])]);
    assert_eq!(world.ask(4, &[]), "n2 new []");
    world.tracker.report(NodeId(3), vec![image("other", "web:1", &[])]);
    assert!(world.ask(4, &[]).starts_with("registry nodes have different images named web:1 (new on n2, other on n3)"));
    let status = TaskStatus { state: TaskState::Running, ..TaskStatus::default() };
    world.set_task(Task { status, ..task(3, &world.need) });
    assert_eq!(world.ask(4, &[]), "n3 other []");
    let resolved = Query { digest: Some("sha256:d".to_owned()), ..world.query(&[]) };
    assert_eq!(world.send(NOW, 4, &resolved), "registry");
}

#[test]
fn a_copied_tag_is_replaced_only_by_an_original() {
    let mut world = World::new(3, "web:1", false);
    let copied = |id| vec![NodeImage { copied_tags: strings(&["web:1"]), ..image(id, "web:1", &[]) }];
    world.tracker.report(NodeId(1), copied("new"));
    world.tracker.report(NodeId(2), copied("old"));
    assert_eq!(world.ask(1, &[]), "registry");
    world.tracker.report(NodeId(3), vec![image("newest", "web:1", &[])]);
    assert_eq!(world.ask(1, &[]), "n3 newest []");
}

#[test]
fn the_inventory_keeps_nothing_of_nodes_that_are_gone() {
    let mut inventory = Inventory::default();
    let shared = image("i", "web:1", &["a", "b"]);
    inventory.report(NodeId(1), vec![shared.clone(), shared.clone(), image("j", "web:2", &["a"])]);
    inventory.report(NodeId(2), vec![shared]);
    assert_eq!(inventory.copies("a").count(), 3);
    inventory.report(NodeId(1), Vec::new());
    assert_eq!(inventory.copies("a").map(|(node, _)| node).collect::<Vec<_>>(), [NodeId(2)]);
    (1..=2).for_each(|node| inventory.forget(NodeId(node)));
    assert_eq!(inventory, Inventory::default());
}

#[test]
fn a_token_restricts_the_images_that_it_brings_into_a_stack() {
    use crate::access::{Scope, mark_images};
    use crate::store::{Change, Txn};
    let service = |id, stack: &str, image: &str| {
        let container = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
        let mut spec = ServiceSpec::new(format!("s{id}"), ServiceMode::Global, container);
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), stack.to_owned());
        Service::new(ServiceId(id), spec)
    };
    let mut world = World::new(0, "", false);
    let marked = Service { token_images: strings(&["own"]), ..service(3, "shop", "own") };
    world.objects.extend(
        [service(1, "shop", "given"), service(2, "blog", "private"), marked].map(|it| Object::Service(Arc::new(it))),
    );
    let view = Store::restore(1, world.objects).view();
    let marks = |stacks: &[&str], new: Service| {
        let mut txn = Txn { changes: vec![Change::Replace(Object::Service(Arc::new(new)))], ..Txn::default() };
        mark_images(
            &view,
            &Scope::of(&AccessScope { read_only: false, stacks: strings(stacks), scheduler: String::new() }),
            &mut txn,
        );
        let [Change::Replace(Object::Service(new))] = &txn.changes[..] else { panic!("{txn:?}") };
        new.token_images.clone()
    };
    assert_eq!(marks(&["shop"], service(4, "shop", "private")), ["private"]);
    assert_eq!(marks(&["shop"], service(4, "shop", "own")), ["own"]);
    assert_eq!(marks(&["shop"], service(4, "shop", "given")), [""; 0]);
    assert_eq!(marks(&[], service(4, "shop", "private")), [""; 0]);
    // An automatic rollback must not find the previous image unmarked.
    let previous_spec = Some(service(3, "shop", "own").spec);
    assert_eq!(marks(&["shop"], Service { previous_spec, ..service(3, "shop", "given") }), ["own"]);
}
