//! Networks of services and what is said of them in files.

use super::*;
use swarm_model::model::MountSource;

const BACK: &str = "networks: {back: {ipam: {config: [{subnet: 10.9.0.0/24, aux_addresses: {printer: 10.9.0.7}}]}}}\n";

/// Names of the networks of `web`, and its names there.
fn networks(text: &str) -> Vec<(String, Vec<String>)> {
    let stack = loaded(&[text]).stack;
    let web = stack.services.iter().find(|service| service.spec.name == "shop_web").expect("it is there");
    web.networks.iter().map(|on| (on.network.clone(), on.aliases.clone())).collect()
}

#[test]
fn a_service_is_on_its_host_s_network_by_either_way_to_say_so() {
    let outside = "networks: {outside: {external: true, name: host}}\n";
    for text in [service("network_mode: host"), service("networks: [outside]") + outside] {
        assert_eq!(networks(&text), [("host".to_owned(), vec![])]);
        let stack = loaded(&[&text]).stack;
        assert_eq!((stack.external_networks, stack.networks), (["host".to_owned()].into(), vec![]));
    }
    assert_eq!(networks(&service("network_mode: none")), [("none".to_owned(), vec![])]);
    let said = errors(&(service("network_mode: host\nnetworks: [outside]") + outside));
    assert!(
        said[0].contains("services.web.networks: a service with network_mode: host cannot also have networks"),
        "{said:?}"
    );
    let said = errors(&service("network_mode: host\nports: ['80:80']"));
    assert!(
        said[0].starts_with("stack.yml:5:12: services.web.ports: a service on the host network listens"),
        "{said:?}"
    );
    let said = errors(&(service("networks: [outside]") + "networks: {outside: {external: true, name: bridge}}\n"));
    assert!(said[0].contains("networks.outside: the bridge network is local to one host"), "{said:?}");
}

#[test]
fn a_service_is_in_the_network_of_another_of_the_stack() {
    let with = |lines: &str| service(&format!("network_mode: service:db\n{lines}")) + "  db: {image: db}\n";
    let stack = loaded(&[&with("")]).stack;
    let web = stack.services.iter().find(|service| service.spec.name == "shop_web").expect("it is there");
    assert_eq!((web.spec.task.network_of.as_str(), web.networks.len()), ("shop_db", 0));
    for (lines, words) in [
        (
            "networks: [default]",
            "services.web.networks: a service with network_mode: service:db has no networks of its own",
        ),
        ("ports: ['80:80']", "services.web.ports: the service shares the network namespace of shop_db (network_mode)"),
        ("hostname: box", "services.web.hostname: "),
        (
            "extra_hosts: ['a:192.0.2.1']",
            "services.web.extra_hosts: the service shares the network namespace of shop_db",
        ),
        ("dns: 192.0.2.1", "services.web.dns: the service shares the network namespace of shop_db"),
        ("deploy: {placement: {constraints: [node.role==worker]}}", "services.web.deploy.placement.constraints: "),
        ("deploy: {update_config: {order: start-first}}", "services.web.deploy.update_config.order: start-first would"),
    ] {
        let said = errors(&with(lines));
        assert!(said.len() == 1 && said[0].contains(words), "{lines}: {said:?}");
    }
    let said = errors(&service("network_mode: service:nobody"));
    assert!(said[0].ends_with("services.web.network_mode: nobody is not a service of the stack"), "{said:?}");
    let said = errors(&(service("network_mode: service:db") + "  db: {image: db, network_mode: 'service:web'}\n"));
    assert!(said[0].contains("dependency cycle"), "{said:?}");
    let third = "  db: {image: db, network_mode: 'service:dns'}\n  dns: {image: dns}\n";
    let said = errors(&(service("network_mode: service:db") + third));
    assert!(
        said[0].ends_with("services.web.network_mode: db itself uses the network namespace of dns; name dns instead"),
        "{said:?}"
    );
}

#[test]
fn an_address_is_given_to_a_service_and_kept_from_others() {
    let with = |lines: &str| service(&format!("networks: {{back: {{ipv4_address: 10.9.0.5}}}}\n{lines}")) + BACK;
    let stack = loaded(&[&with("")]).stack;
    assert_eq!(stack.services[0].networks[0].address, "10.9.0.5".parse().ok());
    assert_eq!(stack.networks[0].ipam[0].auxiliary["printer"].to_string(), "10.9.0.7");
    let said = errors(&with("deploy: {replicas: 2}"));
    assert!(
        said[0].starts_with("stack.yml:4:15: services.web.networks: ") && said[0].contains("one replica"),
        "{said:?}"
    );
    let said = errors(&with("").replace("10.9.0.5", "10.9.0.7"));
    assert!(said[0].contains("10.9.0.7 is reserved for printer"), "{said:?}");
    let said = errors(&with("").replace("10.9.0.5", "db"));
    assert!(said[0].contains("back.ipv4_address: must be an IPv4 address, got \"db\""), "{said:?}");
    // Its subnet is known to the cluster alone.
    let there = service("networks: {back: {ipv4_address: 10.9.0.5}}") + "networks: {back: {external: true}}\n";
    assert_eq!(loaded(&[&there]).stack.services[0].networks[0].address, "10.9.0.5".parse().ok());
}

#[test]
fn a_network_has_all_the_subnets_that_are_written() {
    let text = service("networks: [back]")
        + "networks: {back: {ipam: {config: [{subnet: 10.9.0.0/24}, {subnet: 10.10.0.0/24}]}}}\n";
    let loaded = loaded(&[&text]);
    assert_eq!((loaded.stack.networks[0].ipam.len(), loaded.warnings.len()), (2, 0));
}

#[test]
fn a_link_is_a_name_of_the_other_service_on_the_networks_of_both() {
    let with = |links: &str, rest: &str| {
        format!(
            "services:\n  web: {{image: web, networks: [a, b]}}\n  api: {{image: api, networks: [b], links: {links}}}\n{rest}networks: {{a: , b: }}\n"
        )
    };
    let names = |links: &str| networks(&with(links, ""));
    let own = |network: &str, more: &[&str]| {
        let names = ["web"].iter().chain(more).map(|name| (*name).to_owned());
        (format!("shop_{network}"), names.collect::<Vec<_>>())
    };
    assert_eq!(names("[web]"), [own("a", &[]), own("b", &[])]);
    assert_eq!(names("['web:front', 'web:front']"), [own("a", &[]), own("b", &["front"])]);
    let said = errors(&with("[db]", ""));
    assert!(said[0].contains("services.api.links[0]: db is not a service of the stack"), "{said:?}");
    let apart = "  db: {image: db, networks: [a]}\n";
    assert!(errors(&with("['db:sql']", apart))[0].contains("would not be resolvable by name"));
    let taken = "  db: {image: db, networks: [b]}\n";
    assert!(errors(&with("['web:db']", taken))[0].contains("db is already a name of shop_db on the same network"));
}

#[test]
fn names_and_ports_that_need_nothing_done_are_taken_without_a_word() {
    let text = service("hostname: w1\ndomainname: shop.example\nexpose: ['80']\nextra_hosts: ['node:host-gateway']");
    let loaded = loaded(&[&text]);
    assert_eq!(loaded.warnings, []);
    let container = &loaded.stack.services[0].spec.task.container;
    assert_eq!(
        (container.domainname.as_str(), &container.hosts[..]),
        ("shop.example", &["host-gateway node".to_owned()][..])
    );
}

#[test]
fn a_volume_has_the_options_of_docker_s_local_driver() {
    let with = |options: &str| {
        format!("{}volumes: {{data: {{driver_opts: {options}}}}}\n", service("volumes: ['data:/data']"))
    };
    let stack = loaded(&[&with("{type: nfs, o: 'addr=192.0.2.7,rw', device: ':/export'}")]).stack;
    let mount = &stack.services[0].spec.task.container.mounts[0].source;
    let MountSource::Volume { driver_options, .. } = mount else { panic!("{mount:?}") };
    assert_eq!(driver_options["o"], "addr=192.0.2.7,rw");
    let said = errors(&with("{type: nfs}"));
    assert!(
        said[0].starts_with("stack.yml:4:14: services.web.volumes: ") && said[0].ends_with("option: \"device\""),
        "{said:?}"
    );
}

#[test]
fn a_policy_names_services_of_the_stack_by_their_keys_and_an_empty_one_is_not_lost() {
    let policy = |text: &str| loaded(&[text]).stack.services[0].spec.endpoint.policy.clone();
    let text = service("x-policy: {allow: [{from: [web, mon_agent, 10.1.0.0/16], ports: [80, 53/udp]}]}");
    let rule = &policy(&text).expect("it has one").allow[0];
    assert_eq!(rule.from, ["shop_web", "mon_agent", "10.1.0.0/16"].map(|party| party.parse().unwrap()));
    assert_eq!(rule.ports, ["80/tcp", "53/udp"].map(|port| port.parse().unwrap()));
    assert_eq!(policy(&canonical(&[&text])), policy(&text));
    let later = loaded(&[&text, &service("x-policy: {allow: []}")]).stack;
    assert_eq!(later.services[0].spec.endpoint.policy, Some(Default::default()));
    for closed in ["x-policy: {allow: []}", "x-policy: {}"] {
        let text = service(closed) + &format!("networks: {{default: {{{closed}}}}}");
        for text in [canonical(&[&text]), text] {
            assert_eq!(policy(&text), Some(Default::default()), "{text}");
            assert_eq!(loaded(&[&text]).stack.networks[0].policy, Some(Default::default()), "{text}");
        }
    }
}

#[test]
fn what_would_not_be_enforced_or_balanced_as_it_is_written_is_refused() {
    for (lines, words) in [
        ("x-policy: {allow: [{from: []}]}", "x-policy.allow[0].from: is empty"),
        ("x-policy: {allow: [{form: [web]}]}", "x-policy.allow[0].form"),
        ("x-policy: {allow: [{ports: [http]}]}", "\"http\" is not a valid port"),
        ("x-policy: {allow: [{to: [web]}]}", "always applies to that service"),
        ("x-policy: {}\nnetwork_mode: host", "cannot be enforced"),
        ("deploy: {x-policy: {}}", "on the service, not under deploy"),
        ("deploy: {x-balance: random}", "must be one of round-robin"),
        ("deploy: {x-balance: source-hash, endpoint_mode: dnsrr}", "requires endpoint mode vip"),
        ("ports: [{target: 53, protocol: udp, x-proxy-protocol: true}]", "requires tcp"),
    ] {
        let said = errors(&service(lines));
        assert!(said.len() == 1 && said[0].contains(words), "{lines}: {said:?}");
    }
}
