use super::*;
use crate::api::AttachSpec;
use crate::conntrack::Tracked;
use crate::rules::Table;
use crate::share::{Front, Share, Shares};
use crate::stale::Stale;
use crate::uplink::End;
use proptest::prelude::*;
use swarm_model::fabric::{FabricEndpoint, FabricNetwork, FabricState};
use swarm_model::model::{EndpointMode, TaskAttachment, VirtualIp};
use swarm_model::{ServiceId, TaskId};

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const UPLINK: End = End(std::net::Ipv4Addr::new(169, 254, 192, 2));

fn network(id: u8, ingress: bool) -> FabricNetwork {
    FabricNetwork {
        name: format!("n{id}"),
        subnet: format!("10.0.{id}.0/24").parse().expect("subnet"),
        gateway: IpAddr::from([10, 0, id, 1]),
        overlay_id: u32::from(id),
        internal: false,
        ingress,
        mtu_max: None,
        further: Vec::new(),
        parent: None,
        policy: None,
        wiring: Default::default(),
    }
}

fn attachment(network: u8, host: u8) -> TaskAttachment {
    let addr = IpAddr::from([10, 0, network, host]);
    TaskAttachment { network: NetworkId(network.into()), addr, aliases: Vec::new(), addr6: None }
}

fn endpoint(node: NodeId, host: u8, networks: &[u8], receives: bool) -> FabricEndpoint {
    FabricEndpoint {
        service: ServiceId(1),
        node,
        name: format!("web.{host}"),
        attachments: networks.iter().map(|n| attachment(*n, host)).collect(),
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

fn port(published: u16, mode: PublishMode, host_ip: Option<&str>) -> PortConfig {
    PortConfig {
        target_port: 80,
        published_port: published,
        mode,
        host_ip: host_ip.map(|ip| ip.parse().expect("address")),
        ..PortConfig::default()
    }
}

fn state() -> FabricState {
    let mut s = FabricState::default();
    for (id, ingress) in [(9, true), (1, false), (2, false)] {
        s.networks.insert(NetworkId(id.into()), network(id, ingress));
    }
    let vips = vec![VirtualIp { network: NetworkId(1), addr: IpAddr::from([10, 0, 1, 2]), addr6: None }];
    let web = FabricService {
        name: "web".into(),
        mode: EndpointMode::Vip,
        vips,
        aliases: BTreeMap::new(),
        ports: vec![port(8080, PublishMode::Ingress, None)],
        balance: Default::default(),
        policy: None,
        stack: String::new(),
        routing: Default::default(),
        earlier_targets: Vec::new(),
        named: Vec::new(),
        acts_for: None,
    };
    s.services.insert(ServiceId(1), web);
    s.endpoints.insert(TaskId(1), endpoint(ME, 5, &[1, 9], true));
    s.endpoints.insert(TaskId(2), endpoint(OTHER, 6, &[1, 9], true));
    s.endpoints.insert(TaskId(3), endpoint(OTHER, 7, &[1, 9], false));
    s.endpoints.insert(TaskId(4), endpoint(OTHER, 8, &[2], true));
    s
}

fn record(id: &str, networks: &[u8], host: u8, ports: Vec<PortConfig>) -> Record {
    let spec = AttachSpec {
        attachments: networks.iter().map(|n| attachment(*n, host)).collect(),
        networks: networks.iter().map(|n| (NetworkId((*n).into()), network(*n, *n == 9))).collect(),
        host_ports: ports,
        ..AttachSpec::default()
    };
    Record::new(id, spec).expect("valid")
}

#[test]
fn only_networks_with_something_of_this_node_are_built() {
    let plan = Plan::default().next(&Catalog::of(&state()), ME, [].iter());
    assert_eq!(plan.networks.keys().copied().collect::<Vec<_>>(), [1, 9]);
    let third = [record("t", &[2], 20, Vec::new())];
    let plan = Plan::default().next(&Catalog::of(&state()), ME, third.iter());
    assert_eq!(plan.networks.keys().copied().collect::<Vec<_>>(), [1, 2, 9]);
}

#[test]
fn a_task_may_be_attached_before_the_state_names_its_network() {
    let early = [record("t", &[3], 20, Vec::new())];
    let plan = Plan::default().next(&Catalog::of(&FabricState::default()), ME, early.iter());
    assert!(plan.networks[&3].local.contains(&attachment(3, 20).addr));
}

#[test]
fn only_the_default_bridge_outlives_its_last_container_and_only_for_a_while() {
    let spec = AttachSpec {
        attachments: vec![TaskAttachment { network: BRIDGE, ..attachment(3, 20) }],
        networks: [(BRIDGE, network(3, false))].into(),
        host_ports: vec![port(81, PublishMode::Host, None)],
        ..AttachSpec::default()
    };
    let both = [Record::new("a", spec).expect("valid"), record("b", &[4], 20, Vec::new())];
    let (catalog, start) = (Catalog::default(), Instant::now());
    let step = |plan: &Plan, records: &[Record], after: Duration| {
        plan.next(&catalog, ME, records.iter()).keeping_idle_bridge(plan, start + after)
    };
    let used = step(&Plan::default(), &both, Duration::ZERO);
    assert!(used.networks.len() == 2 && !used.ports.is_empty());

    let idle = step(&step(&used, &[], BRIDGE_IDLE), &[], BRIDGE_IDLE * 3 / 2);
    assert_eq!(idle.networks, [(3, NetworkPlan::empty(used.networks[&3].net.clone()))].into());
    assert!(idle.ports.is_empty());
    assert!(step(&idle, &[], BRIDGE_IDLE * 2).networks.is_empty());

    let used_again = step(&idle, &both, BRIDGE_IDLE * 3 / 2);
    assert_eq!(step(&used_again, &[], BRIDGE_IDLE * 2).networks.len(), 1, "each use restarts the wait");
}

fn slot(node: NodeId) -> Option<u32> {
    (node != ME).then_some(7)
}

/// All that is written for a network at first.
fn whole(state: &FabricState, plan: &Plan, network: u32) -> Share {
    Shares::default().renew(&Catalog::of(state), &plan.networks[&network], slot).1
}

#[test]
fn connections_go_to_receiving_tasks_of_all_nodes_and_routes_to_all_of_the_others() {
    let share = whole(&state(), &Plan::default().next(&Catalog::of(&state()), ME, [].iter()), 1);
    let at = |host| attachment(1, host).addr;
    assert_eq!(share.fronts[&Front::Vip(at(2))].receiving, [at(5), at(6)]);
    assert_eq!(share.routes, [(at(6), 7), (at(7), 7)].into());
}

#[test]
fn the_same_port_at_several_addresses_of_the_host_reaches_as_many_services_and_tasks() {
    let mut state = state();
    let ports = vec![port(8080, PublishMode::Ingress, Some("127.0.0.1"))];
    state
        .services
        .insert(ServiceId(2), FabricService { vips: Vec::new(), ports, ..state.services[&ServiceId(1)].clone() });
    state.endpoints.insert(TaskId(5), FabricEndpoint { service: ServiceId(2), ..endpoint(OTHER, 40, &[9], true) });
    let two = [
        record("a", &[9], 20, vec![port(8080, PublishMode::Host, Some("192.0.2.1"))]),
        record("b", &[9], 21, vec![port(8080, PublishMode::Host, Some("192.0.2.2"))]),
    ];
    let plan = Plan::default().next(&Catalog::of(&state), ME, two.iter());
    for (ip, tasks) in
        [([0; 4], &[5, 6][..]), ([127, 0, 0, 1], &[40]), ([192, 0, 2, 1], &[20]), ([192, 0, 2, 2], &[21])]
    {
        let front = Front::Port(plan.ports[&(IpAddr::from(ip), Protocol::Tcp, 8080)].link_port);
        let backends = &whole(&state, &plan, 9).fronts[&front];
        assert_eq!(backends.receiving, tasks.iter().map(|host| attachment(9, *host).addr).collect::<Vec<_>>());
        assert_eq!(backends.port, Some(80));
    }
}

#[test]
fn a_port_that_cannot_be_carried_is_an_error_and_the_rest_is_built() {
    let mut state = state();
    state.services[&ServiceId(1)].ports.push(port(81, PublishMode::Ingress, Some("2001:db8::1")));
    let plan = Plan::default().next(&Catalog::of(&state), ME, [].iter());
    assert!(matches!(plan.errors[..], [FabricError::Unpublishable { port: 81, .. }]));
    assert_eq!(plan.ports.len(), 1);
}

proptest! {
    #[test]
    fn changes_add_up_to_the_whole_and_touch_no_other_service(
        steps in prop::collection::vec((10..16u8, 2..5u8, prop::option::of(any::<(bool, bool)>())), 1..30),
    ) {
        let mut state = state();
        for id in 2..5u8 {
            let vips = vec![VirtualIp { network: NetworkId(1), addr: attachment(1, 100 + id).addr, addr6: None }];
            let service = FabricService { vips, ports: Vec::new(), ..state.services[&ServiceId(1)].clone() };
            state.services.insert(ServiceId(id.into()), service);
        }
        let (mut catalog, mut shares) = (Catalog::of(&state), Shares::default());
        let plan = Plan::default().next(&catalog, ME, [].iter());
        let mut kernel = shares.renew(&catalog, &plan.networks[&1], slot).1;
        shares.table = Some(Table::default());
        for (host, service, now) in steps {
            let now = now.map(|(here, receives)| endpoint(if here { ME } else { OTHER }, host, &[1], receives));
            let now = now.map(|now| FabricEndpoint { service: ServiceId(service.into()), ..now });
            state.endpoints = state.endpoints.alter(|_| now, TaskId(host.into()));
            catalog.advance(&state, &mut shares.touched);
            let (old, new) = shares.renew(&catalog, &plan.networks[&1], slot);
            prop_assert!(new.fronts.len() <= 2, "that which it has left, and that which it is of");
            kernel.routes.retain(|addr, _| !old.routes.contains_key(addr));
            kernel.fronts.retain(|front, _| !old.fronts.contains_key(front));
            kernel.routes.extend(new.routes);
            kernel.fronts.extend(new.fronts);
            prop_assert_eq!(&kernel, &whole(&state, &plan, 1));
        }
    }
}

#[test]
fn a_port_of_an_uplink_keeps_its_meaning_from_one_plan_to_the_next() {
    let mut state = state();
    let before = Plan::default().next(&Catalog::of(&state), ME, [].iter());
    state.services[&ServiceId(1)].ports.insert(0, port(8080, PublishMode::Ingress, Some("127.0.0.1")));
    let after = before.next(&Catalog::of(&state), ME, [].iter());
    assert_eq!(after.ports.values().map(|forward| forward.link_port.2).collect::<Vec<_>>(), [8080, 65535]);
}

#[test]
fn tasks_on_a_network_that_their_service_has_left_keep_its_name_and_policy() {
    let mut state = state();
    let web = &mut state.services[&ServiceId(1)];
    (web.vips, web.policy) = (Vec::new(), Some(Policy::default()));
    let gone = FabricEndpoint { service: ServiceId(2), name: "gone.1.x".into(), ..endpoint(OTHER, 40, &[1], true) };
    state.endpoints.insert(TaskId(5), gone);
    let guards = whole(&state, &Plan::default().next(&Catalog::of(&state), ME, [].iter()), 1).guards;
    assert_eq!(guards[&attachment(1, 5).addr].rules, Some(Vec::new()));
    assert_eq!(guards[&attachment(1, 40).addr].service, "gone");
}

#[test]
fn an_address_that_is_here_now_does_not_lead_to_the_node_that_had_it() {
    let mut state = state();
    state.endpoints.insert(TaskId(5), endpoint(OTHER, 5, &[1], false));
    let share = whole(&state, &Plan::default().next(&Catalog::of(&state), ME, [].iter()), 1);
    assert!(!share.routes.contains_key(&attachment(1, 5).addr));
}

#[test]
fn a_flow_of_udp_to_a_host_mode_port_follows_the_port_to_its_task() {
    let share = |task: Option<u8>| {
        let port = PortConfig { protocol: Protocol::Udp, ..port(53, PublishMode::Host, None) };
        let record = task.map(|host| record("t", &[1], host, vec![port]));
        Share::of_node(&Plan::default().next(&Catalog::of(&state()), ME, record.iter()).networks[&1])
    };
    let (asked, at) = (SocketAddr::from((UPLINK.0, 53)), |host| SocketAddr::new(attachment(1, host).addr, 80));
    let ends = |old, new, answers| {
        let (mut stale, client) = (Stale::default(), [192, 0, 2, 100].into());
        stale.note(&share(old), &share(new));
        let flow = Tracked { id: 0, client, asked, answers, protocol: Some(Protocol::Udp), tcp_state: None };
        stale.ends(&flow, Some(UPLINK))
    };
    assert!(ends(None, Some(20), asked), "the port came");
    assert!(ends(Some(20), Some(21), at(20)) && !ends(Some(20), Some(21), at(21)), "another task has it");
    assert!(ends(Some(20), None, at(20)) && !ends(Some(20), None, asked), "it was taken back");
}

#[test]
fn a_route_builds_the_ingress_network_and_opens_only_its_own_tasks_to_the_proxy() {
    let mut state = state();
    state.endpoints.remove(&TaskId(1));
    state.endpoints.insert(TaskId(5), FabricEndpoint { service: ServiceId(2), ..endpoint(OTHER, 40, &[9], true) });
    state.services[&ServiceId(1)].ports.clear();
    let plan = |state: &FabricState| Plan::default().next(&Catalog::of(state), ME, [].iter());
    assert!(plan(&state).networks.is_empty());
    state.services[&ServiceId(1)].routing.routes = vec![swarm_model::model::Route::new("shop.example", 80)];
    let share = whole(&state, &plan(&state), 9);
    assert_eq!(share.proxied, [attachment(9, 6).addr, attachment(9, 7).addr].into());
    assert_eq!(share.proxy_source, Some(End([248, 0, 0, 1].into())));
}

#[test]
fn the_nearest_tasks_are_on_this_node_then_in_its_zone_then_anywhere() {
    let mut state = state();
    state.services.get_mut(&ServiceId(1)).expect("web").balance = swarm_model::model::Balance::Nearest;
    state.endpoints.insert(TaskId(5), endpoint(NodeId(3), 9, &[1], true));
    for (node, zone) in [(ME, "east"), (OTHER, "east"), (NodeId(3), "west")] {
        let location = Some(swarm_model::location::Location { zone: zone.into(), ..Default::default() });
        let (name, endpoint) = (String::new(), ([192, 0, 2, 1], 4789).into());
        let peer = swarm_model::fabric::FabricPeer { name, endpoint, wireguard_key: [0; 32], aes_gcm: false, location };
        state.peers.insert(node, peer);
    }
    for (task, host) in [(1, 5), (2, 6), (5, 9)] {
        let mut catalog = Catalog::of(&state);
        catalog.locate(ME);
        let plan = Plan::default().next(&catalog, ME, [].iter());
        let (_, share) = Shares::default().renew(&catalog, &plan.networks[&1], |_| Some(1));
        assert_eq!(share.fronts[&Front::Vip([10, 0, 1, 2].into())].receiving, [attachment(1, host).addr]);
        state.endpoints.get_mut(&TaskId(task)).expect("an endpoint").receives = false;
    }
}
