//! Containers on the network that the hosts already have: routed networks, BIRD, CNI plugins and Open vSwitch.

use std::net::Ipv4Addr;

use crate::harness::capture::Capture;
use crate::harness::nat::shell;
use crate::harness::server::Server;
use crate::harness::{Cluster, Probe as _, SOON, http, tool, wait_for, wait_until, within};

fn swarm(cluster: &Cluster, line: &str) -> String {
    cluster.swarm(1, &line.split(' ').collect::<Vec<_>>())
}

/// Creates a service on `host`, and returns its container and the address that DNS gives for it.
fn serve(cluster: &Cluster, name: &str, network: &str, host: u8) -> (String, Ipv4Addr) {
    let place = format!("--network {network} --constraint node.hostname=={}", cluster.node_name(host));
    swarm(cluster, &format!("service create -d --no-resolve-image --name {name} {place} app:1"));
    let container = cluster.wait_running(1, name, 1, SOON).remove(0).container;
    let address = wait_for("DNS has the task", SOON, || {
        let answer = cluster.try_swarm(1, &["exec", &container, "nslookup", "-type=a", &format!("tasks.{name}.")]);
        String::from_utf8_lossy(&answer.stdout).lines().find_map(|line| line.strip_prefix("Address: ")?.parse().ok())
    });
    (container, address)
}

fn fetches(cluster: &Cluster, container: &str, name: &str) -> bool {
    let url = format!("http://{name}:8080/");
    cluster.try_swarm(1, &["exec", container, "timeout", "2", "wget", "-qO-", &url]).stdout == b"app 1\n"
}

fn answers(namespace: &str, address: Ipv4Addr) -> bool {
    within(namespace, || http::get(address, 8080, "/")).is_ok_and(|response| response.text() == "app 1\n")
}

#[test]
fn cni_plugins_attach_tasks_and_release_their_addresses_after_a_power_cut() {
    prereq::require!("/usr/lib/cni/bridge");
    let cluster = Cluster::up("cni", 1);
    cluster.load_app(1);
    let leases = cluster.dir.path().join("leases");
    // Only this test's mount namespace sees it.
    shell(&cluster.switch(), "mkdir -p /etc/cni/net.d; mount --no-mtab -t tmpfs tmpfs /etc/cni/net.d");
    for (plugin, subnet) in [("bridge", "10.81.0.0/24"), ("ptp", "10.82.0.0/24")] {
        let routes = serde_json::json!([{ "dst": "0.0.0.0/0" }]);
        let ipam = serde_json::json!({ "type": "host-local", "subnet": subnet, "routes": routes, "dataDir": leases });
        let plugins = serde_json::json!([{ "type": plugin, "isGateway": true, "ipam": ipam }]);
        let config = serde_json::json!({ "cniVersion": "1.0.0", "name": plugin, "plugins": plugins });
        std::fs::write(format!("/etc/cni/net.d/{plugin}.conflist"), config.to_string()).expect("it is writable");
        swarm(&cluster, &format!("network create -d cni --opt config={plugin} {plugin}-net"));
        let (_, address) = serve(&cluster, plugin, &format!("{plugin}-net"), 1);
        assert_eq!(address.octets()[..2], [10, if plugin == "ptp" { 82 } else { 81 }]);
        wait_until("the host reaches the task", SOON, || answers(&cluster.host(1).namespace, address));
    }
    let leased = |plugin: &str| -> Vec<String> {
        let names = std::fs::read_dir(leases.join(plugin)).expect("host-local made it").flatten();
        names.map(|entry| entry.file_name().to_string_lossy().into_owned()).filter(|it| it.starts_with("10.")).collect()
    };
    swarm(&cluster, "service rm ptp");
    wait_until("the address is released", SOON, || leased("ptp").is_empty());

    let before = leased("bridge");
    cluster.halt(1);
    cluster.dev(&["start", "1"]);
    wait_until("only the new task has an address", SOON, || leased("bridge").len() == 1 && leased("bridge") != before);

    swarm(&cluster, "network create back");
    for (name, more, uses_cni) in [("both", "--network back", true), ("published", "-p 8080:8080", false)] {
        let (container, _) = serve(&cluster, name, &format!("bridge-net {more}"), 1);
        let route = swarm(&cluster, &format!("exec {container} ip route get 198.51.100.1"));
        assert_eq!(route.contains("via 10.81.0.1 "), uses_cni, "{name}: {route}");
    }
    wait_until("the published port answers", SOON, || answers(&cluster.host(1).namespace, cluster.host(1).address));

    swarm(&cluster, "network create -d cni --opt config=absent none-net");
    swarm(&cluster, "service create -d --no-resolve-image --name lost --network none-net app:1");
    wait_until("the task says why", SOON, || swarm(&cluster, "service ps --no-trunc lost").contains("has that name"));
}

#[test]
fn a_macvlan_reaches_a_port_of_open_vswitch_and_a_container_is_on_a_bridge_and_an_overlay() {
    prereq::require!("ovs-vswitchd", "ovsdb-server", "ovsdb-tool", "ovs-vsctl", "ethtool");
    let cluster = Cluster::up("ovs", 1);
    cluster.load_app(1);
    let (host, switch, dir) = (&cluster.host(1).namespace, cluster.switch(), cluster.dir.path().display());
    let schema = prereq::tools_dir().join("vswitch.ovsschema");
    shell(&switch, &format!("{} create {dir}/conf.db {}", tool("ovsdb-tool").display(), schema.display()));
    let _database = Server::start(&cluster, &switch, "ovsdb-server -vconsole:off --remote=punix:db.sock conf.db");
    let _switch = Server::start(&cluster, &switch, "ovs-vswitchd -vconsole:off --disable-system");
    // The datapath in user space needs no kernel module, and does not complete checksums.
    shell(&switch, &format!("ip link add port up type veth peer name lan netns {host}"));
    shell(host, "ip link set lan up; ethtool -K lan tx off");
    let bridge = "add-br ovs0 -- set bridge ovs0 datapath_type=netdev -- add-port ovs0 port";
    shell(&switch, &format!("OVS_RUNDIR={dir} {} --retry --timeout=30 {bridge}", tool("ovs-vsctl").display()));
    shell(&switch, "ip address add 10.83.0.1/24 dev ovs0; ip link set ovs0 up");
    swarm(&cluster, "network create -d macvlan --scope swarm -o parent=lan --subnet 10.83.0.0/24 wire");
    let (_, address) = serve(&cluster, "station", "wire", 1);
    wait_until("the bridge's port reaches the task", SOON, || answers(&switch, address));

    swarm(&cluster, "network create -d overlay --attachable front");
    swarm(&cluster, "network create -d bridge back");
    let (task, _) = serve(&cluster, "web", "front", 1);
    swarm(&cluster, "run -d --pull never --name db --network back app:1");
    swarm(&cluster, "run -d --pull never --name proxy --network back -p 8080:8080 app:1");
    swarm(&cluster, "network connect front proxy");
    for step in ["after the connect", "after a restart"] {
        for (from, to) in [("proxy", "web"), ("proxy", "db"), (&task, "proxy")] {
            wait_until(&format!("{from} reaches {to} {step}"), SOON, || fetches(&cluster, from, to));
        }
        assert!(answers(host, cluster.host(1).address), "the published port answers {step}");
        swarm(&cluster, "restart -t 0 proxy");
    }
    swarm(&cluster, "network disconnect front proxy");
    assert!(fetches(&cluster, "proxy", "db") && !fetches(&cluster, "proxy", "web"));
    swarm(&cluster, "rm -f proxy db");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_routed_network_leaves_the_tunnel_only_where_the_wire_carries_it_and_bird_announces_it() {
        prereq::require!("bird");
        let cluster = Cluster::up("routed", 2);
        cluster.load_app(1);
        let own = format!("--subnet={}/24", Ipv4Addr::from(u32::from(cluster.host(1).address) & !0xff));
        let clash = cluster.try_swarm(1, &["network", "create", "--opt=routed=true", &own, "clash"]);
        assert!(String::from_utf8_lossy(&clash.stderr).contains("contains the address of node"), "{clash:?}");
        swarm(&cluster, "network create -d overlay --opt routed=true --subnet 10.77.0.0/24 fast");
        let ((client, _), (_, address)) = (serve(&cluster, "client", "fast", 1), serve(&cluster, "web", "fast", 2));
        let is_readable = || {
            let capture = Capture::start(&cluster);
            wait_until("the virtual IP answers", SOON, || fetches(&cluster, &client, "web"));
            capture.stop().iter().any(|packet| packet.contains("app 1"))
        };
        let both_are = |kind: &str| {
            wait_until(kind, SOON, || {
                [(1, 2), (2, 1)].iter().all(|(from, to)| cluster.path(*from, *to)["Path"] == kind)
            });
        };
        both_are("routed");
        assert!(is_readable());

        let (host, switch) = (cluster.host(2), cluster.switch());
        let peer = Ipv4Addr::from(u32::from(host.address) & !0xff | 253);
        shell(&switch, &format!("ip address add {peer}/24 dev br0"));
        let manual =
            include_str!("../../docs/network-reference.md").lines().filter(|line| line.starts_with("protocol "));
        let of_host = manual.collect::<String>().replace("192.0.2.254", &peer.to_string());
        let of_router = format!(
            "protocol device {{}} protocol kernel {{ ipv4 {{ export all; }}; }}
        protocol bgp {{ local {peer} as 65000; neighbor {} as 65001; connect delay time 1;
            ipv4 {{ import all; export none; }}; }}",
            host.address
        );
        let bird = |namespace: &str, own: Ipv4Addr, config: &str| {
            std::fs::write(cluster.dir.path().join(format!("{own}.conf")), config).expect("the directory is writable");
            Server::start(&cluster, namespace, &format!("bird -f -c {own}.conf -s {own}.ctl"))
        };
        let _birds = [bird(&host.namespace, host.address, &of_host), bird(&switch, peer, &of_router)];
        wait_until("the peer reaches the task", SOON, || answers(&switch, address));

        // As a cloud does that checks source addresses.
        let chain = "{ type filter hook prerouting priority -300; iifname eth0 ip saddr 10.77.0.0/24 drop; }";
        for host in &cluster.hosts {
            shell(&host.namespace, &format!("nft 'add table ip cloud; add chain ip cloud check {chain}'"));
        }
        both_are("direct");
        assert!(!is_readable());
        swarm(&cluster, "service rm web");
        wait_until("the route is withdrawn", SOON, || !shell(&switch, "ip route").contains(&address.to_string()));
    }
}
