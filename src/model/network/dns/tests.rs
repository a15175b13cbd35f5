use super::*;
use crate::fabric::{FabricEndpoint, FabricNetwork, FabricService};
use crate::model::{EndpointMode, TaskAttachment, VirtualIp};
use crate::{NodeId, TaskId};

const FRONT: NetworkId = NetworkId(1);
const BACK: NetworkId = NetworkId(2);
const INGRESS: NetworkId = NetworkId(9);

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn network(name: &str, subnet: &str, ingress: bool) -> FabricNetwork {
    let subnet: IpNet = subnet.parse().unwrap();
    let gateway = subnet.hosts().next().unwrap();
    FabricNetwork {
        name: name.into(),
        subnet,
        gateway,
        overlay_id: 1,
        internal: false,
        ingress,
        mtu_max: None,
        further: Vec::new(),
        parent: None,
        policy: None,
        wiring: Default::default(),
    }
}

fn service(name: &str, mode: EndpointMode, vips: &[(NetworkId, &str)], alias: &str) -> FabricService {
    FabricService {
        name: name.into(),
        mode,
        vips: vips.iter().map(|(network, addr)| VirtualIp { network: *network, addr: ip(addr), addr6: None }).collect(),
        aliases: [(FRONT, vec![alias.to_owned()])].into(),
        ports: Vec::new(),
        balance: Default::default(),
        policy: None,
        stack: String::new(),
        routing: Default::default(),
        earlier_targets: Vec::new(),
        named: Vec::new(),
        acts_for: None,
    }
}

fn task(service: u128, name: &str, receives: bool, at: &[(NetworkId, &str)]) -> FabricEndpoint {
    FabricEndpoint {
        service: ServiceId(service),
        node: NodeId(1),
        name: name.into(),
        attachments: at
            .iter()
            .map(|(network, addr)| TaskAttachment {
                network: *network,
                addr: ip(addr),
                aliases: Vec::new(),
                addr6: None,
            })
            .collect(),
        receives,
        host_ports: Vec::new(),
        hostname: String::new(),
        stopping: false,
        spec_version: 0,
        passes: Vec::new(),
        is_awaited: false,
        fails_over: false,
    }
}

fn state() -> FabricState {
    let mut s = FabricState::default();
    s.networks.insert(FRONT, network("front", "10.0.1.0/24", false));
    s.networks.insert(BACK, network("back", "10.0.2.0/24", false));
    s.networks.insert(INGRESS, network("ingress", "10.0.0.0/24", true));
    s.services.insert(
        ServiceId(1),
        service("shop_web", EndpointMode::Vip, &[(FRONT, "10.0.1.2"), (INGRESS, "10.0.0.2")], "web"),
    );
    s.services.insert(ServiceId(2), service("shop_kv", EndpointMode::Dnsrr, &[], "kv"));
    s.endpoints.insert(TaskId(1), task(1, "shop_web.1.abc", true, &[(FRONT, "10.0.1.5"), (INGRESS, "10.0.0.5")]));
    s.endpoints.insert(TaskId(2), task(1, "shop_web.2.def", false, &[(FRONT, "10.0.1.6")]));
    for n in 7..=9 {
        let addr = format!("10.0.1.{n}");
        s.endpoints.insert(TaskId(n), task(2, &format!("shop_kv.{n}.x"), true, &[(FRONT, &addr)]));
    }
    s
}

fn addresses(answer: Answer) -> Vec<String> {
    match answer {
        Answer::Addresses { addresses, .. } => addresses.iter().map(ToString::to_string).collect(),
        other => panic!("no addresses: {other:?}"),
    }
}

fn ask(name: &str) -> Answer {
    Zones::new(&state()).answer(&[FRONT], name, Question::A, 0)
}

#[test]
fn a_service_and_its_alias_answer_with_the_virtual_address() {
    for name in ["shop_web", "web", "WEB", "Shop_Web."] {
        assert_eq!(ask(name), Answer::Addresses { addresses: vec![ip("10.0.1.2")], ttl_seconds: TTL_VIP_SECONDS });
    }
}

#[test]
fn a_named_endpoint_answers_with_its_own_address_or_with_the_tasks_that_pass() {
    let mut state = state();
    let named = |vips| vec![crate::model::NamedEndpoint { name: "primary".into(), vips }];
    state.services[&ServiceId(1)].named = named(vec![VirtualIp { network: FRONT, addr: ip("10.0.1.3"), addr6: None }]);
    state.services[&ServiceId(2)].named = named(Vec::new());
    state.endpoints[&TaskId(8)].passes = vec!["primary".into()];
    let ask = |name| addresses(Zones::new(&state).answer(&[FRONT], name, Question::A, 0));
    assert_eq!([ask("primary.web"), ask("primary.shop_kv")], [["10.0.1.3"], ["10.0.1.8"]]);
}

#[test]
fn tasks_of_a_service_are_those_that_receive() {
    assert_eq!(addresses(ask("tasks.shop_web")), ["10.0.1.5"]);
    assert_eq!(addresses(ask("tasks.web")), ["10.0.1.5"]);
}

#[test]
fn a_service_without_virtual_address_answers_with_its_tasks_each_first_in_turn() {
    let zones = Zones::new(&state());
    let first = |rotation| addresses(zones.answer(&[FRONT], "kv", Question::A, rotation))[0].clone();
    assert_eq!([first(0), first(1), first(2), first(3)], ["10.0.1.7", "10.0.1.8", "10.0.1.9", "10.0.1.7"]);
    assert!(matches!(ask("kv"), Answer::Addresses { ttl_seconds: TTL_TASK_SECONDS, .. }));
}

#[test]
fn a_task_answers_to_its_full_name_even_before_it_receives() {
    assert_eq!(addresses(ask("shop_web.2.def")), ["10.0.1.6"]);
}

#[test]
fn a_known_name_has_no_data_of_another_kind() {
    let zones = Zones::new(&state());
    assert_eq!(zones.answer(&[FRONT], "web", Question::Aaaa, 0), Answer::NoData);
    assert_eq!(zones.answer(&[FRONT], "web", Question::Other, 0), Answer::NoData);
    assert_eq!(zones.answer(&[FRONT], "web.front", Question::Mx, 0), Answer::NoData);
    assert_eq!(zones.answer(&[FRONT], "web.front", Question::Other, 0), Answer::Forward, "it may be a public domain");
}

#[test]
fn a_service_with_no_receiving_task_exists_without_addresses() {
    let mut state = state();
    for id in state.endpoints.clone().keys() {
        state.endpoints[id].receives = false;
    }
    assert_eq!(Zones::new(&state).answer(&[FRONT], "kv", Question::A, 0), Answer::NoData);
}

#[test]
fn names_of_other_networks_and_unknown_names_are_forwarded() {
    let zones = Zones::new(&state());
    assert_eq!(zones.answer(&[BACK], "web", Question::A, 0), Answer::Forward);
    assert_eq!(zones.answer(&[], "web", Question::A, 0), Answer::Forward);
    assert_eq!(ask("example.com"), Answer::Forward);
}

#[test]
fn the_ingress_network_has_no_names() {
    assert_eq!(Zones::new(&state()).answer(&[INGRESS], "shop_web", Question::A, 0), Answer::Forward);
}

#[test]
fn services_that_share_an_alias_answer_together() {
    let mut state = state();
    state.services.insert(ServiceId(3), service("shop_web2", EndpointMode::Vip, &[(FRONT, "10.0.1.3")], "web"));
    assert_eq!(addresses(Zones::new(&state).answer(&[FRONT], "web", Question::A, 0)), ["10.0.1.2", "10.0.1.3"]);
}

#[test]
fn an_address_names_its_task_or_service_and_strangers_in_the_subnet_have_none() {
    let zones = Zones::new(&state());
    let named = |addr| match zones.reverse(&[FRONT], ip(addr)) {
        Answer::Name { name, .. } => name,
        other => panic!("no name: {other:?}"),
    };
    assert_eq!(named("10.0.1.5"), "shop_web.1.abc.front");
    assert_eq!(named("10.0.1.2"), "shop_web.front");
    assert_eq!(addresses(ask(&named("10.0.1.5"))), ["10.0.1.5"], "the name leads back to the address");
    assert_eq!(zones.reverse(&[FRONT], ip("10.0.1.99")), Answer::NoName);
    assert_eq!(zones.reverse(&[FRONT], ip("192.0.2.1")), Answer::Forward);
}

/// The addresses that the container at `from` gets; none for a name that is forwarded.
fn seen(state: &FabricState, from: &[(NetworkId, &str)], name: &str) -> Vec<String> {
    let own: Vec<_> = from.iter().map(|(network, addr)| (*network, ip(addr))).collect();
    let asker = Asker { networks: own.iter().map(|own| own.0).collect(), addresses: own, links: Vec::new() };
    match Zones::new(state).answer_to(&asker, name, Question::A, 0) {
        Answer::Forward => Vec::new(),
        answer => addresses(answer),
    }
}

/// The addresses of a container that belongs to no stack.
const STANDALONE: &[(NetworkId, &str)] = &[(FRONT, "10.0.1.200"), (BACK, "10.0.2.200")];

#[test]
fn every_name_may_end_with_its_network() {
    let mut state = state();
    state.networks[&FRONT].name = "Shop.front".into();
    state.services.insert(ServiceId(3), service("shop_web", EndpointMode::Vip, &[(BACK, "10.0.2.2")], "x"));
    state.services[&ServiceId(3)].aliases.clear();
    for (name, expected) in [
        ("shop_web", &["10.0.1.2"][..]),
        ("shop_web.back", &["10.0.2.2"]),
        ("WEB.shop.FRONT.", &["10.0.1.2"]),
        ("tasks.web.shop.front", &["10.0.1.5"]),
        ("2.web.shop.front", &["10.0.1.6"]),
        ("web.back", &[]),
        ("webshop.front", &[]),
        ("back", &[]),
        ("éback", &[]),
    ] {
        assert_eq!(seen(&state, STANDALONE, name), expected, "{name}");
    }
    assert!(seen(&state, &STANDALONE[..1], "shop_web.back").is_empty(), "it is not on that network");
}

#[test]
fn a_task_answers_to_its_hostname_short_id_and_slot_before_it_is_ready() {
    let mut state = state();
    state.endpoints[&TaskId(2)].hostname = "Node2.example.com".into();
    for name in ["node2.example.com", &TaskId(2).container_id()[..12], "2.web", "2.shop_web"] {
        assert_eq!(seen(&state, STANDALONE, name), ["10.0.1.6"], "{name}");
    }
    for name in ["3.web", "2.tasks.web", "2.node2.example.com", "2"] {
        assert!(seen(&state, STANDALONE, name).is_empty(), "{name}");
    }
}

#[test]
fn a_hostname_does_not_add_tasks_to_the_name_of_a_service() {
    let mut state = state();
    state.endpoints[&TaskId(1)].hostname = "web".into();
    state.endpoints[&TaskId(2)].hostname = "kv".into();
    state.endpoints[&TaskId(7)].hostname = "kv".into();
    state.endpoints[&TaskId(7)].receives = false;
    assert_eq!(seen(&state, STANDALONE, "web"), ["10.0.1.2"]);
    assert_eq!(seen(&state, STANDALONE, "kv"), ["10.0.1.8", "10.0.1.9"]);
}

#[test]
fn in_an_update_the_names_of_a_slot_pass_from_the_old_task_to_the_new() {
    let (old, new) = ("10.0.1.5", "10.0.1.50");
    // Whether the old task receives and is stopping, whether the new one receives, and who has the name.
    for (receives, stopping, is_ready, expected) in [
        (true, false, false, &[old][..]),
        (true, false, true, &[old, new]),
        (false, true, true, &[new]),
        (false, true, false, &[new]),
    ] {
        let mut state = state();
        let hostname = "web-1".to_owned();
        let before = FabricEndpoint {
            hostname: hostname.clone(),
            stopping,
            ..task(1, "shop_web.1.abc", receives, &[(FRONT, old)])
        };
        state.endpoints.insert(TaskId(1), before);
        state
            .endpoints
            .insert(TaskId(3), FabricEndpoint { hostname, ..task(1, "shop_web.1.ghi", is_ready, &[(FRONT, new)]) });
        assert_eq!(seen(&state, STANDALONE, "1.web"), expected);
        assert_eq!(seen(&state, STANDALONE, "web-1"), expected);
        for own in [old, new] {
            assert_eq!(seen(&state, &[(FRONT, own)], "1.web"), [own], "each finds itself");
        }
    }
}

#[test]
fn a_stack_finds_its_own_service_on_a_shared_network() {
    let mut state = state();
    state.services.insert(ServiceId(3), service("blog_web", EndpointMode::Vip, &[(FRONT, "10.0.1.3")], "web"));
    state.endpoints.insert(TaskId(3), task(3, "blog_web.1.x", true, &[(FRONT, "10.0.1.30")]));
    for (id, stack) in [(1, "shop"), (2, "shop"), (3, "blog")] {
        state.services[&ServiceId(id)].stack = stack.into();
    }
    let (shop, blog) = (&[(FRONT, "10.0.1.7"), (BACK, "10.0.2.7")], &[(FRONT, "10.0.1.30")]);
    for (name, of_shop, of_blog) in
        [("web", "10.0.1.2", "10.0.1.3"), ("tasks.web", "10.0.1.5", "10.0.1.30"), ("1.web", "10.0.1.5", "10.0.1.30")]
    {
        assert_eq!(seen(&state, shop, name), [of_shop]);
        assert_eq!(seen(&state, blog, name), [of_blog]);
        assert_eq!(seen(&state, STANDALONE, name), [of_shop, of_blog]);
    }
    assert!(seen(&state, blog, "2.web").is_empty(), "a slot that it lacks is not another stack's");
    assert_eq!(seen(&state, blog, "kv").len(), 3, "names that it lacks are");
    state.services[&ServiceId(3)].aliases = [(FRONT, vec!["web".to_owned(), "1.web".to_owned()])].into();
    assert_eq!(seen(&state, shop, "1.web"), ["10.0.1.5"], "another stack's alias does not hide a slot");

    let own = &mut state.services[&ServiceId(1)];
    own.aliases = [(BACK, vec!["web".to_owned()])].into();
    own.vips = vec![VirtualIp { network: BACK, addr: ip("10.0.2.2"), addr6: None }];
    assert_eq!(seen(&state, shop, "web"), ["10.0.2.2"], "also from a later network");
}

#[test]
fn a_virtual_address_and_the_tasks_of_another_service_may_share_an_alias() {
    let mut state = state();
    state.services[&ServiceId(2)].aliases = [(FRONT, vec!["web".to_owned()])].into();
    let addresses = ["10.0.1.2", "10.0.1.7", "10.0.1.8", "10.0.1.9"].map(ip).into();
    let expected = Answer::Addresses { addresses, ttl_seconds: TTL_TASK_SECONDS };
    assert_eq!(Zones::new(&state).answer(&[FRONT], "web", Question::A, 0), expected);
}

#[test]
fn the_alias_of_a_link_stands_for_its_target_and_hides_the_name() {
    let link = |alias: &str, target: &str| Link { network: FRONT, alias: alias.into(), target: target.into() };
    let links = vec![link("Site", "shop_web"), link("kv", "stopped")];
    let asker = Asker { networks: vec![FRONT], addresses: Vec::new(), links };
    let ask = |name| Zones::new(&state()).answer_to(&asker, name, Question::A, 0);
    assert_eq!([ask("site"), ask("site.front")].map(addresses), [["10.0.1.2"], ["10.0.1.2"]]);
    assert_eq!(ask("kv"), Answer::Forward);
}

#[test]
fn a_reverse_name_that_is_too_long_goes_without_its_network() {
    let mut state = state();
    state.networks[&FRONT].name = "n".repeat(64);
    state.endpoints[&TaskId(1)].name = "t".repeat(64);
    let zones = Zones::new(&state);
    assert!(matches!(zones.reverse(&[FRONT], ip("10.0.1.2")), Answer::Name { name, .. } if name == "shop_web"));
    assert_eq!(zones.reverse(&[FRONT], ip("10.0.1.5")), Answer::NoName);
}

#[test]
fn an_alias_of_one_task_resolves_before_it_is_ready() {
    let mut state = state();
    let (id, mut task) = state.endpoints.iter().next().map(|(id, task)| (*id, task.clone())).unwrap();
    task.receives = false;
    task.attachments.iter_mut().for_each(|place| place.aliases.push("shop-web-1".to_owned()));
    state.endpoints.insert(id, task);
    assert_eq!(addresses(Zones::new(&state).answer(&[FRONT], "shop-web-1", Question::A, 0)), ["10.0.1.5"]);
}
