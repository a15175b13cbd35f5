//! HTTP routes, from the spec to a node's route table.

use super::world::*;
use crate::audit::audit;
use crate::control::{self, Refusal};
use crate::fabric::{Catalog, Doubt, Doubts, derive};
use crate::model::*;
use crate::route::{self, Backend};
use crate::store::{Conflict, Txn};
use crate::{NetworkId, NodeId, ServiceId, TaskId};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn world() -> World {
    let mut world = World::upgraded(3);
    world.watch = Some(Box::new(|view| assert_eq!(audit(view), [])));
    world
}

/// A service of `stack` (empty: none) with one route, given as `HOST[/PATH]`.
pub(super) fn routed(name: &str, stack: &str, route: &str) -> ServiceSpec {
    let mut spec = replicated(name, "web:1", 3);
    spec.labels.extend((!stack.is_empty()).then(|| (LABEL_NAMESPACE.to_owned(), stack.to_owned())));
    let (host, path) = route.split_at(route.find('/').unwrap_or(route.len()));
    spec.endpoint.routes = vec![Route { tls: RouteTls::Off, ..Route::at(host, path, 8080) }];
    spec
}

pub(super) fn publishing(published_port: u16, mode: PublishMode, protocol: Protocol) -> ServiceSpec {
    let mut spec = replicated("edge", "edge:1", 1);
    spec.endpoint.ports = vec![PortConfig { target_port: 80, published_port, mode, protocol, ..PortConfig::default() }];
    spec
}

pub(super) fn propose(world: &World, spec: ServiceSpec) -> Result<Txn, Refusal> {
    control::create_service(&world.view(), spec, ServiceId(77), world.now)
}

#[track_caller]
pub(super) fn assert_refused(world: &World, spec: ServiceSpec, reason: &str) {
    let error = propose(world, spec).expect_err("it is refused").to_string();
    assert!(error.contains(reason), "{error}");
}

/// Of the first route, as a node without tasks sees them.
fn backends(world: &World) -> Vec<Backend> {
    let view = world.view();
    let first = route::table(&Catalog::of(&derive(&view, NodeId(9)))).remove(0);
    assert_eq!(route::stored(&view, &world.service(first.service))[0], first, "managers list what nodes serve");
    first.backends
}

fn ids(world: &World, service: ServiceId) -> BTreeSet<TaskId> {
    world.running(service).iter().map(|task| task.id).collect()
}

#[test]
fn a_host_name_belongs_to_one_stack() {
    let mut world = world();
    let web = world.create(routed("shop_web", "shop", "shop.example"));
    world.create(routed("blog_web", "blog", "*.blog.example"));
    world.create(routed("solo", "", "solo.example"));
    for (stack, route, reason) in [
        ("blog", "SHOP.example./api", "host name shop.example already belongs to stack shop (service shop_web)"),
        ("", "shop.example/api", "already belongs to stack shop"),
        ("shop", "solo.example/api", "already belongs to service solo, which is in no stack"),
        ("shop", "a.blog.example", "a.blog.example overlaps *.blog.example, which already belongs to stack blog"),
        ("blog", "*.example", "*.example overlaps shop.example"),
        ("shop", "shop.example/", "shop.example is already routed to service shop_web"),
    ] {
        assert_refused(&world, routed("new", stack, route), reason);
    }
    for (stack, route) in [
        ("shop", "shop.example/api"),
        ("", "solo.example/api"),
        ("blog", "a.blog.example"),
        ("shop", "blog.example"),
        ("shop", "a.b.blog.example"),
    ] {
        assert!(propose(&world, routed("new", stack, route)).is_ok(), "{stack} {route}");
    }
    let mut secure = routed("new", "shop", "shop.example/api");
    secure.endpoint.routes[0].tls = RouteTls::Internal;
    assert_refused(&world, secure, "all routes of a host need the same setting");
    world.settle();
    world.remove(web);
    world.create(routed("new", "blog", "shop.example"));
    let table = route::table(&Catalog::of(&derive(&world.view(), NodeId(9))));
    assert_eq!(Vec::from_iter(table.iter().map(|entry| entry.service_name.as_str())), ["blog_web", "new", "solo"]);
}

#[test]
fn of_two_concurrent_writes_that_conflict_the_store_takes_one() {
    let port = || publishing(443, PublishMode::Host, Protocol::Tcp);
    let (shop, blog) = (|| routed("a", "shop", "shop.example"), routed("b", "blog", "*.example"));
    for (first, second) in [(shop(), blog), (shop(), port()), (port(), shop())] {
        let mut world = world();
        let late = propose(&world, second).unwrap();
        world.create(first);
        let result = world.store.apply(world.view().index() + 1, 1, &late);
        assert!(matches!(result, Err(Conflict::Refused(_))), "{result:?}");
        assert_eq!(world.view().services().count(), 1);
    }
}

#[test]
fn what_the_proxy_cannot_serve_is_refused() {
    let mut world = world();
    let web = |edit: &dyn Fn(&mut ServiceSpec)| {
        let mut spec = routed("web", "", "web.example");
        edit(&mut spec);
        spec
    };
    let weighted = |canary, canary_weight| Some(UpdateConfig { canary, canary_weight, ..UpdateConfig::default() });
    assert_refused(&world, web(&|spec| spec.mode = ServiceMode::GlobalJob), "a job cannot have routes");
    assert_refused(&world, web(&|spec| spec.task.network_of = "vpn".into()), "set them on vpn");
    assert_refused(&world, web(&|spec| spec.task.networks = vec![NetworkTarget::on(NetworkId(2))]), "cannot reach");
    assert_refused(&world, web(&|spec| spec.update = weighted(1, 100)), "from 1 to 99");
    assert_refused(&world, web(&|spec| spec.update = weighted(0, 10)), "Tasks to be at least 1");
    let http = publishing(80, PublishMode::Ingress, Protocol::Tcp);
    assert_refused(&world, ServiceSpec { update: weighted(1, 10), ..http.clone() }, "applies only to HTTP routes");
    assert_refused(&world, web(&|spec| spec.endpoint.ports = http.endpoint.ports.clone()), "needs no published port");
    let edge = world.create(http.clone());
    world.settle();
    assert_refused(&world, web(&|_| ()), "service edge publishes port 80");
    world.update(edge, |spec| spec.endpoint = routed("edge", "", "edge.example").endpoint);
    world.settle();
    assert_refused(&world, ServiceSpec { name: "new".into(), ..http }, "port '80' is already in use by the proxy");
    assert!(
        propose(&world, ServiceSpec { name: "quic".into(), ..publishing(443, PublishMode::Ingress, Protocol::Udp) })
            .is_ok()
    );
    let ingress = world.view().ingress_network().unwrap().id;
    let error = control::remove_network(&world.view(), ingress, world.now).unwrap_err().to_string();
    assert!(error.contains("service edge depends on it"), "{error}");
}

#[test]
fn a_route_keeps_its_secret_and_a_new_content_restarts_nothing() {
    let mut world = world();
    let pem = RouteSecret { id: world.secret("pem", "one"), name: "pem".into() };
    let mut spec = routed("web", "", "web.example");
    spec.endpoint.routes[0].tls = RouteTls::Secrets(TlsSecrets { certificate: pem.clone(), key: pem.clone() });
    let web = world.create(spec);
    world.settle();
    let tasks = ids(&world, web);
    world.secret("pem", "two");
    world.pass(MINUTE);
    assert_eq!(ids(&world, web), tasks);
    assert!(control::remove_secret(&world.view(), pem.id, world.now).unwrap_err().to_string().contains("in use"));
    world.update(web, |spec| spec.endpoint.routes[0].tls = RouteTls::Off);
    world.apply(&control::remove_secret(&world.view(), pem.id, world.now).unwrap());
    assert!(world.rollback_to(web, 1).unwrap_err().contains("secret not found: pem"));
}

#[test]
fn a_rollback_does_not_take_back_a_host_name() {
    let mut world = world();
    world.fate("web:2", Fate::FailsAfter(Duration::from_secs(1)));
    let update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    let web = world.create(ServiceSpec { update, ..routed("shop_web", "shop", "old.example") });
    world.settle();
    world.update(web, |spec| {
        (spec.task.container.image, spec.endpoint.routes[0].host) = ("web:2".into(), "new.example".into())
    });
    world.create(routed("blog_web", "blog", "old.example"));
    world.pass(MINUTE);
    let (state, message) = world.update_state(web).unwrap();
    assert_eq!(state, UpdateState::Paused, "{message}");
    assert!(
        message.starts_with("update paused due to failure") && message.contains("belongs to stack blog"),
        "{message}"
    );
    assert!(world.rollback_to(web, 1).unwrap_err().contains("already belongs to stack blog"));
}

#[test]
fn only_the_first_route_of_a_service_off_the_ingress_network_replaces_tasks() {
    let mut world = world();
    let back = world.network(NetworkSpec { name: "back".into(), ..NetworkSpec::default() });
    let mut spec = replicated("web", "web:1", 3);
    spec.task.networks = vec![NetworkTarget::on(back)];
    spec.endpoint.mode = EndpointMode::Dnsrr;
    let web = world.create(spec);
    world.settle();
    world.update(web, |spec| spec.endpoint.routes = vec![Route::new("a.example", 80)]);
    assert_eq!(backends(&world), []);
    world.pass(MINUTE);
    let tasks = ids(&world, web);
    for routes in [vec![], vec![Route::new("b.example", 81), Route::new("c.example", 82)]] {
        world.update(web, |spec| spec.endpoint.routes = routes);
        world.pass(MINUTE);
    }
    assert_eq!((tasks.len(), ids(&world, web)), (3, tasks.clone()));
    assert_eq!(BTreeSet::from_iter(backends(&world).iter().map(|backend| backend.task)), tasks);
    assert!(backends(&world).iter().all(|backend| backend.address.port() == 81));
    assert_eq!(world.service(web).endpoint.vips, []);
}

#[test]
fn backends_are_ready_not_stopping_and_not_suspected() {
    let mut world = world();
    world.fate("web:1", Fate::ReadyAfter(MINUTE));
    world.stop_time = MINUTE;
    let web = world.create(routed("web", "", "web.example"));
    world.settle();
    assert_eq!((world.running(web).len(), backends(&world).len()), (3, 0));
    world.pass(MINUTE);
    let mut catalog = Catalog::of(&derive(&world.view(), NodeId(1)));
    catalog.doubt(Doubts { nodes: [(NodeId(2), Doubt::Suspected)].into(), ..Doubts::default() }, &mut BTreeSet::new());
    let nodes: BTreeSet<u128> = route::table(&catalog)[0].backends.iter().map(|backend| backend.node.0).collect();
    assert_eq!(nodes, [1, 3].into());
    world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    world.settle();
    assert_eq!((derive(&world.view(), NodeId(9)).endpoints.len(), backends(&world).len()), (3, 2));
}

#[test]
fn canaries_get_their_weight_and_old_tasks_keep_their_port() {
    let mut world = world();
    let web =
        world.create(ServiceSpec { mode: ServiceMode::Replicated { replicas: 5 }, ..routed("web", "", "web.example") });
    world.settle();
    let log_in = |world: &mut World, password: &str| {
        world.update(web, |spec| spec.task.container.pull_auth = Some(crate::Sensitive::new(password.to_owned())));
    };
    log_in(&mut world, "first");
    let shares = |world: &World| {
        let mut shares = Vec::from_iter(backends(world).iter().map(|backend| (backend.address.port(), backend.weight)));
        shares.sort_unstable();
        shares
    };
    world.update(web, |spec| {
        (spec.task.container.image, spec.endpoint.routes[0].port) = ("web:2".into(), 9090);
        spec.update = Some(UpdateConfig { canary: 2, canary_weight: 10, ..UpdateConfig::default() });
    });
    assert_eq!(shares(&world), [(8080, 1); 5]);
    world.pass(MINUTE);
    assert_eq!(shares(&world), [(8080, 6), (8080, 6), (8080, 6), (9090, 1), (9090, 1)]);
    log_in(&mut world, "second");
    world.update(web, |spec| spec.task.restart.max_attempts = 7);
    world.update(web, |spec| spec.update.get_or_insert_default().canary_weight = 80);
    world.update(web, |spec| spec.update = None);
    assert_eq!(shares(&world), [(8080, 1), (8080, 1), (8080, 1), (9090, 6), (9090, 6)]);
    world.promote(web).unwrap();
    assert!(shares(&world).iter().all(|(_, weight)| *weight == 1));
    world.pass(MINUTE);
    assert_eq!(shares(&world), [(9090, 1); 5]);
}
