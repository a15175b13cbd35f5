//! Published ports that move between the services of a stack, with the allocator running.

use super::*;
use crate::allocator::{Books, allocate_networks, allocate_services};

const NAMES: [&str; 3] = ["shop_a", "shop_b", "shop_c"];

/// Port 0 stands for none.
fn publishing(ports: [u16; 3]) -> Vec<ServiceSpec> {
    let of = |(name, number): (&str, u16)| {
        let mut spec = service(name, "web:1");
        spec.endpoint.ports.extend((number != 0).then(|| port(number, PublishMode::Ingress)));
        spec
    };
    NAMES.into_iter().zip(ports).map(of).collect()
}

/// Runs the allocator until it has nothing to do, one change per transaction.
fn allocate(shop: &mut Shop) {
    for _ in 0..10 {
        let view = shop.world.view();
        let books = Books::of(&view);
        let changes = [allocate_networks(&view, &books, 100), allocate_services(&view, &books, 100)].concat();
        for change in changes {
            shop.world.commit(Txn { changes: vec![change], ..Txn::default() }).unwrap();
            let held: Vec<u16> = allocated(shop).into_iter().filter(|number| *number != 0).collect();
            assert_eq!(BTreeSet::from_iter(&held).len(), held.len(), "{held:?}");
        }
    }
}

fn allocated(shop: &Shop) -> [u16; 3] {
    NAMES.map(|name| shop.service(name).endpoint.ports.first().map_or(0, |port| port.published_port))
}

fn shop(ports: [u16; 3]) -> Shop {
    let mut shop = Shop::new();
    shop.deploy("one", publishing(ports));
    allocate(&mut shop);
    assert_eq!(allocated(&shop), ports);
    shop
}

#[test]
fn ports_are_swapped_and_rotated_in_one_transaction_and_rolled_back() {
    for wanted in [[81, 80, 82], [81, 82, 80]] {
        let mut shop = shop([80, 81, 82]);
        let before = shop.service("shop_a");
        let deployed = shop.wish("one", publishing(wanted)).unwrap();
        assert_eq!(deployed.txns.len(), 1);
        shop.commit(deployed);
        assert_eq!(allocated(&shop), wanted, "no port is unpublished in between");
        allocate(&mut shop);
        let after = shop.service("shop_a");
        assert_eq!((allocated(&shop), &after.endpoint.spec), (wanted, &after.spec.endpoint));
        assert_eq!((after.previous_spec.as_ref(), after.history.len()), (Some(&before.spec), 1));
        let back = shop.restore(None).unwrap();
        shop.commit(back);
        assert_eq!(allocated(&shop), [80, 81, 82]);
    }
}

#[test]
fn an_allocated_port_moves_to_a_service_that_had_none() {
    let mut shop = shop([0, 80, 0]);
    for wanted in [[80, 0, 0], [0, 0, 80]] {
        shop.deploy("one", publishing(wanted));
        allocate(&mut shop);
        assert_eq!(allocated(&shop), wanted);
    }
}

#[test]
fn a_port_that_two_services_want_is_still_rejected() {
    let mut shop = shop([80, 81, 82]);
    for wanted in [[81, 81, 82], [81, 80, 80]] {
        let error = shop.wish("one", publishing(wanted)).unwrap_err().to_string();
        assert!(error.contains("is already in use by service"), "{error}");
    }
}

#[test]
fn services_that_are_rolled_back_to_each_other_s_ports_get_them() {
    let mut shop = shop([80, 81, 82]);
    shop.deploy("one", publishing([81, 80, 82]));
    for (name, then) in [("shop_a", [81, 80, 82]), ("shop_b", [80, 81, 82])] {
        allocate(&mut shop);
        let failed = shop.service(name);
        let (service, failed_version) = (failed.id, failed.spec_version);
        let changes = vec![Change::ServiceRollback { service, failed_version, reason: Default::default() }];
        shop.world.commit(Txn { changes, ..Txn::default() }).unwrap();
        allocate(&mut shop);
        assert_eq!(allocated(&shop), then);
    }
}

/// Each service has a route to its host name, or publishes its number, or with "" does neither.
fn routing(wanted: [&str; 3]) -> Vec<ServiceSpec> {
    let mut specs = publishing(wanted.map(|one| one.parse().unwrap_or(0)));
    for (spec, host) in specs.iter_mut().zip(wanted).filter(|(_, one)| one.contains('.')) {
        spec.endpoint.routes = vec![Route::new(host, 8080)];
    }
    specs
}

#[test]
fn routes_and_the_proxy_s_ports_change_hands_in_one_transaction_and_are_rolled_back() {
    let endpoints = |shop: &Shop| NAMES.map(|name| shop.service(name).spec.endpoint.clone());
    for (before, after) in [
        (["", "a.example", ""], ["a.example", "", ""]),
        (["a.example", "b.example", "c.example"], ["b.example", "c.example", "a.example"]),
        (["80", "443", ""], ["a.example", "b.example", "c.example"]),
    ] {
        let mut shop = Shop::new();
        shop.deploy("one", routing(before));
        allocate(&mut shop);
        let old = endpoints(&shop);
        let deployed = shop.wish("one", routing(after)).unwrap();
        assert_eq!(deployed.txns.len(), 1);
        shop.commit(deployed);
        allocate(&mut shop);
        assert!(routing(after).into_iter().map(|spec| spec.endpoint).eq(endpoints(&shop)));
        let back = shop.restore(None).unwrap();
        shop.commit(back);
        assert_eq!(endpoints(&shop), old);
    }
}

#[test]
fn the_services_of_a_host_change_its_tls_setting_together_or_not_at_all() {
    let wanted = |settings: [RouteTls; 3]| {
        let mut specs = routing(["a.example"; 3]);
        for (spec, tls) in specs.iter_mut().zip(settings) {
            spec.endpoint.routes[0] = Route { tls, ..Route::at("a.example", &format!("/{}", spec.name), 80) };
        }
        specs
    };
    let mut shop = Shop::new();
    shop.deploy("one", wanted([const { RouteTls::Off }; 3]));
    let error = shop.wish("one", wanted([RouteTls::Acme, RouteTls::Acme, RouteTls::Off])).unwrap_err().to_string();
    assert!(error.contains("need the same setting"), "{error}");
    shop.deploy("one", wanted([const { RouteTls::Acme }; 3]));
    assert_eq!(shop.world.view().routes().filter(|(_, route)| route.tls == RouteTls::Acme).count(), 3);
}
