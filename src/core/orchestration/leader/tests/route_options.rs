//! The options of routes and the proxy's settings: what is admitted, and what nodes get.

use super::routes::{assert_refused, propose, publishing, routed, world};
use super::world::*;
use crate::control;
use crate::fabric::{Catalog, Routing, derive};
use crate::model::*;
use crate::route::{self, Entry};
use crate::spec::passwords;
use crate::store::{Change, Txn};
use crate::{NodeId, Sensitive};

const USER: &str = "ann:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/";

fn with(mut spec: ServiceSpec, change: impl FnOnce(&mut RouteOptions)) -> ServiceSpec {
    change(&mut spec.endpoint.routes[0].options);
    spec
}

fn entry(world: &World, host: &str) -> Entry {
    let table = route::table(&Catalog::of(&derive(&world.view(), NodeId(9))));
    table.into_iter().find(|entry| entry.route.host == host).unwrap()
}

pub(super) fn set_proxy(world: &mut World, change: impl FnOnce(&mut ProxySettings)) -> Result<(), String> {
    let cluster = world.view().cluster().unwrap().clone();
    let mut spec = cluster.spec.clone();
    change(std::sync::Arc::make_mut(&mut spec.proxy));
    let txn = control::update_cluster(&world.view(), cluster.meta.version, spec, Default::default(), world.now);
    world.apply(&txn.map_err(|error| error.to_string())?);
    Ok(())
}

#[test]
fn a_route_with_options_has_its_ports_in_the_form_of_this_release_and_of_the_last() {
    let mut world = world();
    let mut spec = with(routed("web", "", "a.example"), |it| it.allow = vec![parse_clients("10.0.0.0/8").unwrap()]);
    spec.endpoint.routes.push(Route { tls: RouteTls::Off, ..Route::new("open.example", 8080) });
    let web = world.create(spec);
    world.settle();
    world.update(web, |spec| {
        spec.task.container.image = "web:2".into();
        spec.endpoint.routes[0].port = 9090;
    });
    let routing = Routing::of(&world.service(web));
    let mut hidden = Routing { hidden_ports: vec![9090, 8080], hidden_earlier_ports: vec![8080; 2], ..routing.clone() };
    hidden.routes[0].port = 0;
    hidden.earlier_ports[0] = 0;
    assert!(hidden.revealed().eq(routing.revealed()));
    let Entry { route, backends, .. } = entry(&world, "a.example");
    assert_eq!((route.port, backends[0].address.port()), (9090, 8080));
}

#[test]
fn forward_auth_reaches_another_stack_only_where_everyone_can() {
    let mut world = world();
    world.create(routed("sso_auth", "sso", "sso.example/oauth2"));
    world
        .create(with(routed("sso_admin", "sso", "admin.example"), |it| it.allow = vec![parse_clients("::1").unwrap()]));
    world.create(routed("auth", "sso", "short.example"));
    let web = world.create(routed("shop_web", "shop", "shop.example"));
    for (url, problem) in [
        ("http://sso_auth:8080/oauth2/auth?x", ""),
        ("http://shop_web:9000/any", ""),
        ("http://sso_auth:8080/oauth2x", "no unprotected route"),
        ("http://sso_auth:9000/oauth2", "no unprotected route"),
        ("http://sso_admin:8080/", "no unprotected route"),
        ("http://auth:8080/", "whose name it does not start with"),
        ("http://gone:8080/", "does not exist"),
    ] {
        world.update(web, |spec| spec.endpoint.routes[0].options.forward_auth = url.parse().ok());
        world.settle();
        let found = crate::route_auth::problem(&world.view(), &world.service(web)).unwrap_or_default();
        assert!(found.contains(problem) && found.is_empty() == problem.is_empty(), "{url}: {found}");
        assert_eq!(entry(&world, "shop.example").auth_backends.len(), if problem.is_empty() { 3 } else { 0 }, "{url}");
    }
}

#[test]
fn passwords_are_read_however_the_file_was_saved_and_must_stay_usable() {
    for file in [format!("\u{feff}# staff\r\n{USER}:Ann \r\n\r\n"), format!("#\r{USER}\r")] {
        assert_eq!(passwords(file.as_bytes()), passwords(USER.as_bytes()));
    }
    for (file, reason) in
        [("ann:hunter2", "line 1 is not"), ("\nann:$$apr1$$x", "line 2 has doubled"), ("# none", "1 to 1000")]
    {
        assert!(passwords(file.as_bytes()).is_err_and(|error| error.contains(reason) && !error.contains("hunter2")));
    }
    let mut world = world();
    let [good, bad] = [("good", USER), ("bad", "ann:hunter2")].map(|(name, data)| world.secret(name, data));
    let using =
        |id| with(routed("web", "", "a.example"), |it| it.basic_auth = Some(RouteSecret { id, name: String::new() }));
    assert_refused(&world, using(bad), "cannot use secret bad: line 1");
    world.create(using(good));
    let view = world.view();
    let version = view.secret(good).unwrap().meta.version;
    assert!(
        control::update_secret(
            &view,
            good,
            version,
            control::ContentWish { data: Some(Sensitive::new(b"oops".into())), ..Default::default() },
            world.now
        )
        .is_err()
    );
    assert!(control::remove_secret(&view, good, world.now).is_err());
    assert_eq!(crate::certificate::HostTls::of_passwords(&view).count(), 1);
}

#[test]
fn another_proxy_can_have_the_ports_that_ours_leaves() {
    let mut world = world();
    world.create(routed("web", "", "a.example"));
    let edge = |mode| publishing(80, mode, Protocol::Tcp);
    assert_refused(&world, edge(PublishMode::Host), "in use by the proxy");
    assert!(set_proxy(&mut world, |it| it.nodes = vec!["node.labels.none==1".into()]).unwrap_err().contains("no node"));
    let first = world.view().nodes().next().unwrap().id;
    set_proxy(&mut world, |it| it.nodes = vec![format!("node.id=={first}")]).unwrap();
    let view = world.view();
    assert!(view.nodes().all(|node| derive(&view, node.id).proxy.is_excluded == (node.id != first)));
    assert!(propose(&world, edge(PublishMode::Host)).is_ok());
    assert_refused(&world, edge(PublishMode::Ingress), "in use by the proxy");
    set_proxy(&mut world, |it| it.http_port = 8080).unwrap();
    world.create(edge(PublishMode::Ingress));
    world.settle();
    assert!(set_proxy(&mut world, |it| it.http_port = 0).unwrap_err().contains("service edge publishes port 80"));
}

#[test]
fn a_site_stays_on_http_until_its_first_certificate_unless_it_has_a_login() {
    let mut world = world();
    let web = world.create(routed("web", "", "a.example"));
    world.update(web, |spec| spec.endpoint.routes[0].tls = RouteTls::Acme);
    world.update(web, |spec| spec.endpoint.routes.push(Route::new("new.example", 80)));
    assert_eq!(["a.example", "new.example"].map(|host| entry(&world, host).plain_until_certified), [true, false]);
    world.update(web, |spec| spec.endpoint.routes[0].options.forward_auth = "http://web".parse().ok());
    assert!(!entry(&world, "a.example").plain_until_certified);
    let mut wildcard = routed("other", "", "*.shop.com");
    wildcard.endpoint.routes[0].tls = RouteTls::Acme;
    assert_refused(&world, wildcard, "--acme-dns-provider");
}

#[test]
fn an_automatic_rollback_keeps_a_protection_and_one_that_reverts_it_warns() {
    let mut world = world();
    let web = world.create(routed("web", "", "a.example"));
    world.settle();
    let allow = vec![parse_clients("10.0.0.0/8").unwrap()];
    world.update(web, |spec| {
        spec.task.container.image = "web:2".into();
        let options = RouteOptions { allow: allow.clone(), ..RouteOptions::default() };
        let admin = Route { path: "/admin".into(), options, ..spec.endpoint.routes[0].clone() };
        spec.endpoint.routes.push(admin);
    });
    let (view, service) = (world.view(), world.service(web));
    let requested =
        control::rollback_service(&view, web, service.meta.version, crate::control::RollbackGuards::Revert, world.now)
            .unwrap();
    let warning = "service web: a.example/admin is no longer protected by an allow list";
    assert_eq!(control::data_warnings(&view, &[requested]), [crate::warning::WarningCode::GuardWeakened.with(warning)]);
    let rollback = Change::ServiceRollback { service: web, failed_version: service.spec_version, reason: "bad".into() };
    world.apply(&Txn { wall: world.now, changes: vec![rollback], ..Txn::default() });
    let spec = world.service(web).spec.clone();
    assert_ne!(spec.task.container.image, "web:2");
    assert_eq!(spec.endpoint.routes, service.spec.endpoint.routes);
}

#[test]
fn scaling_down_cannot_promote_canaries_that_are_being_analysed() {
    let mut world = world();
    let web =
        world.create(ServiceSpec { mode: ServiceMode::Replicated { replicas: 3 }, ..routed("web", "", "a.example") });
    world.settle();
    world.update(web, |spec| {
        spec.task.container.image = "web:2".into();
        spec.update = Some(UpdateConfig { canary: 1, canary_analysis: Some(Default::default()), ..Default::default() });
    });
    world.settle();
    let service = world.service(web);
    let scale = |replicas| {
        let spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..(*service.spec).clone() };
        control::update_service(&world.view(), web, service.meta.version, spec, world.now).is_ok()
    };
    assert_eq!([0, 1, 2].map(scale), [false, false, true]);
}

#[test]
fn a_node_in_a_minority_steps_back_only_if_that_costs_nothing() {
    use crate::fabric::{Doubt, Doubts, FabricPeer};
    use crate::readiness::{Readiness::*, judge};
    let mut world = world();
    world.create(routed("web", "", "a.example"));
    world.settle();
    let mut state = derive(&world.view(), NodeId(1));
    let endpoint = ([192, 0, 2, 1], 4789).into();
    let peer = FabricPeer { name: String::new(), endpoint, wireguard_key: [0; 32], aes_gcm: false, location: None };
    state.peers = (1..=4).map(|id| (NodeId(id), peer.clone())).collect();
    state.endpoints = state
        .endpoints
        .iter()
        .map(|(id, it)| (*id, crate::fabric::FabricEndpoint { node: NodeId(1), ..it.clone() }))
        .collect();
    for (unheard, has_leader, has_witness, expected) in [
        (&[1][..], false, true, Ready),
        (&[1, 2], true, true, Ready),
        (&[2, 3], false, true, CutOff),
        (&[2, 3, 4], false, false, LastResort),
        (&[1, 2, 3], false, false, CutOff),
    ] {
        let doubts =
            Doubts { nodes: unheard.iter().map(|id| (NodeId(*id), Doubt::Lost)).collect(), ..Doubts::default() };
        assert_eq!(judge(&state, &doubts, has_leader, has_witness), expected, "{unheard:?}");
    }
}
