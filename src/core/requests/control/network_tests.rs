//! What a service may ask of its networks.

use super::tests::{World, spec};
use super::*;
use crate::model::*;
use crate::{NetworkId, ServiceId, WallTime};

const NOW: WallTime = WallTime(1_700_000_000_000);
const HOST: NetworkId = NetworkId(2);
const NONE: NetworkId = NetworkId(3);
const BACK: NetworkId = NetworkId(50);

/// With the network `back`, 10.9.0.0/24, of which one address is somebody else's.
fn world() -> World {
    let mut world = World::new();
    let auxiliary = [("printer".to_owned(), "10.9.0.7".parse().unwrap())].into();
    let ipam = vec![IpamSubnet { auxiliary, ..IpamSubnet::of("10.9.0.0/24".parse().unwrap()) }];
    let back = NetworkSpec { name: "back".to_owned(), ipam, ..NetworkSpec::default() };
    world.commit(create_network(&world.view(), back, BACK, NOW).unwrap()).unwrap();
    world
}

fn on(networks: &[NetworkId]) -> ServiceSpec {
    let mut spec = spec("web");
    spec.mode = ServiceMode::Replicated { replicas: 1 };
    spec.task.networks = networks.iter().copied().map(NetworkTarget::on).collect();
    spec
}

fn refusal(world: &World, spec: ServiceSpec) -> String {
    create_service(&world.view(), spec, ServiceId(11), NOW).err().map(|no| no.to_string()).unwrap_or_default()
}

#[test]
fn a_service_on_its_host_s_network_is_on_no_other_and_has_no_name_there() {
    let world = world();
    assert_eq!(refusal(&world, on(&[HOST])), "");
    assert_eq!(refusal(&world, on(&[NONE])), "");
    let said = refusal(&world, on(&[BACK, HOST]));
    assert!(said.starts_with("TaskTemplate.Networks[1].Target: network host cannot be combined with other"), "{said}");
    let mut named = on(&[HOST]);
    named.task.networks[0].aliases = vec!["db".to_owned()];
    assert!(
        refusal(&world, named)
            .starts_with("TaskTemplate.Networks[0].Aliases: aliases are not supported on network host: remove db")
    );
    let mut tuned = on(&[HOST]);
    tuned.task.container.sysctls.insert("net.core.somaxconn".to_owned(), "9".to_owned());
    assert!(refusal(&world, tuned).contains("sysctl 'net.core.somaxconn' not allowed in host network namespace"));
}

#[test]
fn a_service_on_its_host_s_network_publishes_what_it_listens_at_itself() {
    let world = world();
    let with = |network, mode, published_port| {
        let mut spec = on(&[network]);
        spec.endpoint.ports = vec![PortConfig { target_port: 80, published_port, mode, ..PortConfig::default() }];
        refusal(&world, spec)
    };
    assert_eq!(with(HOST, PublishMode::Host, 80), "");
    assert!(with(HOST, PublishMode::Ingress, 80).starts_with("EndpointSpec.Ports[0].PublishMode: a service on the"));
    assert!(with(HOST, PublishMode::Host, 8080).ends_with("must equal the target port on the host network: use 80"));
    assert!(with(NONE, PublishMode::Host, 80).contains("without a network cannot publish ports"));
}

#[test]
fn an_address_of_its_own_is_one_that_nobody_else_can_have() {
    let mut world = world();
    let with = |address: &str| {
        let mut spec = on(&[BACK]);
        spec.task.networks[0].address = address.parse().ok();
        spec
    };
    world.service(10, ServiceSpec { name: "db".to_owned(), ..with("10.9.0.5") });
    let place = "TaskTemplate.Networks[0].IPAMConfig.IPv4Address: ";
    for (address, why) in [
        ("10.9.0.6", ""),
        ("10.9.0.5", "10.9.0.5 is the address of service db"),
        ("10.9.0.7", "10.9.0.7 is reserved for printer (AuxiliaryAddresses of network back)"),
        ("10.9.0.1", "10.9.0.1 is reserved for the subnet or its gateway"),
        ("10.9.1.5", "10.9.1.5 is not in 10.9.0.0/24, the subnet of network back"),
    ] {
        let why = if why.is_empty() { String::new() } else { format!("{place}{why}") };
        assert_eq!(refusal(&world, with(address)), why);
    }
    let drawn = NetworkSpec { name: "drawn".to_owned(), ..NetworkSpec::default() };
    world.commit(create_network(&world.view(), drawn, NetworkId(51), NOW).unwrap()).unwrap();
    let mut spec = with("10.9.0.6");
    spec.task.networks[0].target = NetworkId(51);
    assert!(refusal(&world, spec).contains("network drawn has an automatically allocated subnet"));
}

#[test]
fn an_address_of_its_own_is_for_a_service_that_never_has_two_tasks() {
    let world = world();
    let with = |edit: &dyn Fn(&mut ServiceSpec)| {
        let mut spec = on(&[BACK]);
        spec.task.networks[0].address = "10.9.0.5".parse().ok();
        edit(&mut spec);
        refusal(&world, spec)
    };
    assert_eq!(with(&|_| {}), "");
    let two = with(&|spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    assert!(two.contains("the static address 10.9.0.5 requires a service with one replica"), "{two}");
    assert_eq!(with(&|spec| spec.mode = ServiceMode::Global), two);
    let starts_first = UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
    let said = with(&|spec| spec.update = Some(starts_first.clone()));
    assert!(said.ends_with("start-first would run two tasks with the address 10.9.0.5, use stop-first"), "{said}");
    let said = with(&|spec| spec.task.networks[0].address = "2001:db8::5".parse().ok());
    assert!(said.contains("IPv6Address: network back has no IPv6"), "{said}");
}

#[test]
fn what_is_asked_of_a_network_and_cannot_be_had_is_named() {
    let world = World::new();
    let with = |edit: &dyn Fn(&mut NetworkSpec)| {
        let ipam = vec![IpamSubnet::of("10.9.0.0/24".parse().unwrap())];
        let mut spec = NetworkSpec { name: "back".to_owned(), ipam, ..NetworkSpec::default() };
        edit(&mut spec);
        create_network(&world.view(), spec, BACK, NOW).err().map(|no| no.to_string()).unwrap_or_default()
    };
    let mtu = |value: &str| with(&|spec| drop(spec.driver_options.insert(MTU_OPTION.to_owned(), value.to_owned())));
    assert_eq!(mtu("1300"), "");
    for wrong in ["100", "large", ""] {
        let said = format!("Options.{MTU_OPTION}: must be 576 to 65535 bytes, got \"{wrong}\"");
        assert_eq!(mtu(wrong), said);
    }
    let kept =
        |addr: &str| with(&|spec| spec.ipam[0].auxiliary = [("printer".to_owned(), addr.parse().unwrap())].into());
    assert_eq!(kept("10.9.0.7"), "");
    assert_eq!(kept("10.8.0.7"), "IPAM.Config[0].AuxiliaryAddresses.printer: 10.8.0.7 is not in 10.9.0.0/24");
    assert!(kept("10.9.0.1").contains("printer: 10.9.0.1 is the gateway address"));
    let second = |subnet: &str, ipv6| {
        with(&|spec| {
            spec.ipam.push(IpamSubnet::of(subnet.parse().unwrap()));
            spec.ipv6 = ipv6;
        })
    };
    assert_eq!(second("10.10.0.0/24", false) + &second("fd00::/64", true), "");
    assert_eq!(second("10.9.0.0/16", false), "IPAM.Config[1].Subnet: 10.9.0.0/16 overlaps with 10.9.0.0/24");
    assert!(
        second("fd00::/64", false).contains("set EnableIPv6") && second("fe80::/64", true).contains("not routable")
    );
    assert!(with(&|spec| spec.driver = NetworkDriver::Macvlan).starts_with("Options.parent: "));
    assert!(with(&|spec| spec.ipv6_only = true).starts_with("EnableIPv4: "));
}

#[test]
fn endpoint_driver_options_are_checked_and_need_feature_level_2() {
    let with = |network, key: &str, value: &str| {
        let mut spec = on(&[network]);
        spec.task.networks[0].driver_options.insert(key.to_owned(), value.to_owned());
        spec
    };
    let mut world = world();
    let said = refusal(&world, with(BACK, IFNAME_OPTION, "a/b"));
    assert!(said.starts_with("TaskTemplate.Networks[0].DriverOpts: invalid interface name"), "{said}");
    assert_eq!(refusal(&world, with(BACK, "unknown", "1")), "");
    assert!(refusal(&world, with(HOST, IFNAME_OPTION, "lan")).contains("no interface of its own on network host"));
    let lan = NetworkSpec {
        name: "lan".to_owned(),
        driver: NetworkDriver::Macvlan,
        driver_options: [(PARENT_OPTION.to_owned(), "eth0".to_owned())].into(),
        ipam: vec![IpamSubnet::of("192.0.2.0/24".parse().unwrap())],
        ..NetworkSpec::default()
    };
    world.commit(create_network(&world.view(), lan, NetworkId(51), NOW).unwrap()).unwrap();
    for (network, replicas, is_refused) in [(BACK, 2, false), (NetworkId(51), 1, false), (NetworkId(51), 2, true)] {
        let mode = ServiceMode::Replicated { replicas };
        let said = refusal(&world, ServiceSpec { mode, ..with(network, MAC_OPTION, "02:00:00:00:00:01") });
        assert_eq!(!said.is_empty(), is_refused, "{said}");
    }
    world.cluster();
    assert!(refusal(&world, with(BACK, IFNAME_OPTION, "lan")).contains("needs cluster feature level 2"));
}
