//! Networks of one host, with docker's command line: what containers on them see of each other.

use crate::harness::http::get;
use crate::harness::{Cluster, SOON, wait_until};
use crate::run::{all, reboot};
use std::net::Ipv4Addr;

/// A host in no cluster, with the image `app:1`, and its command line.
struct Host(Cluster);

impl Host {
    fn new(scenario: &str) -> Self {
        let cluster = Cluster::apart(scenario, 1);
        cluster.load_app(1);
        Self(cluster)
    }

    fn docker(&self, line: &str) -> String {
        self.0.docker(1, &line.split_whitespace().collect::<Vec<_>>()).trim().to_owned()
    }

    /// Exit code, output, errors.
    fn tried(&self, line: &str) -> (i32, String, String) {
        all(&self.0.try_docker(1, &line.split_whitespace().collect::<Vec<_>>()))
    }

    /// What a page of another container says inside `from`; empty when there is no answer.
    fn fetch(&self, from: &str, name: &str) -> String {
        self.tried(&format!("exec {from} timeout 5 wget -q -O - http://{name}:8080/")).1
    }
}

#[test]
fn containers_find_each_other_on_a_network_of_their_host_and_nobody_else_does() {
    prereq::require!("docker");
    let host = Host::new("nets");
    let id = host.docker("network create --label team=a back");
    assert_eq!(
        host.docker("network ls --filter driver=bridge --format {{.Name}}:{{.Scope}}"),
        "back:local\nbridge:local"
    );
    let web = host.docker("run -d --name web --network back --network-alias db --hostname box -p 8080:8080 app:1");
    host.docker("run -d --name other --network back app:1");
    host.docker("run -d --name stranger app:1");
    for name in ["web", "db", "box", &web[..12]] {
        assert_eq!(host.fetch("other", name), "app 1", "{name}");
    }
    assert!(host.docker("run --rm --network back app:1 ping -c 1 web").contains("1 packets received"));
    let address = host.docker("inspect -f {{.NetworkSettings.Networks.back.IPAddress}} web");
    assert_eq!((host.fetch("stranger", "web"), host.fetch("stranger", &address)), (String::new(), String::new()));
    let mac = host.docker("inspect -f {{.NetworkSettings.Networks.back.MacAddress}} web");
    assert_eq!(host.docker("exec web cat /sys/class/net/eth0/address"), mac);
    let inside: Ipv4Addr = address.parse().expect("an address");
    let direct = host.0.within(1, || get(inside, 8080, "/")).expect("the host reaches it at its address");
    assert_eq!(direct.text(), "app 1\n");
    let outside = host.0.host(1).address;
    wait_until("the published port leads to it", SOON, || {
        host.0.within(1, || get(outside, 8080, "/")).is_ok_and(|answer| answer.text() == "app 1\n")
    });

    let shown = host.docker("network inspect -f {{range.Containers}}{{.Name}}={{.IPv4Address}};{{end}} back");
    assert!(shown.contains(&format!("web={address}/16;")) && shown.contains("other="), "{shown}");
    let refused = host.tried("network rm back");
    assert!(refused.2.contains("network back has active endpoints (name:"), "{refused:?}");
    let again = host.tried("network create back");
    assert!(again.2.contains("network with name back already exists"), "{again:?}");
    assert!(host.tried("run --rm --network nope app:1 true").2.contains("network nope not found"));
    host.docker("rename web site");
    wait_until("it is found by its new name", SOON, || host.fetch("other", "site") == "app 1");

    host.docker("rm -f site other");
    let events =
        format!("events --since 5m --until 0s --filter type=network --filter network={id} --format {{{{.Action}}}}");
    wait_until("its life is told", SOON, || host.docker(&events).matches("disconnect").count() == 3);
    assert_eq!(host.docker(&events).lines().next(), Some("create"));
    assert!(host.docker("network prune -f").contains("back"));
    assert_eq!(host.docker("network ls -q --filter type=custom"), "");
    host.docker("rm -f stranger");
}

#[test]
fn networks_outlive_the_daemon_and_a_reboot_with_the_containers_on_them() {
    prereq::require!("docker");
    let host = Host::new("netskeep");
    host.docker("network create --subnet 10.77.0.0/24 --ip-range 10.77.0.128/25 --gateway 10.77.0.9 back");
    host.docker("run -d --name web --network back --ip 10.77.0.50 --restart always app:1");
    host.docker("run -d --name other --network back --restart always app:1");
    let address =
        |name: &str| host.docker(&format!("inspect -f {{{{.NetworkSettings.Networks.back.IPAddress}}}} {name}"));
    assert_eq!((address("web"), address("other")), ("10.77.0.50".into(), "10.77.0.128".into()));
    host.0.dev(&["kill", "1"]);
    host.0.dev(&["start", "1"]);
    wait_until("names are answered again", SOON, || host.fetch("other", "web") == "app 1");
    let third = host.docker("run -d --network back app:1");
    assert_eq!(address(&third), "10.77.0.129", "what runs on keeps its address");
    host.docker(&format!("rm -f {third}"));
    reboot(&host.0);
    wait_until("both run again and find each other", SOON, || host.fetch("other", "web") == "app 1");
    assert_eq!(address("web"), "10.77.0.50");
    host.docker("rm -f web other");
    host.docker("network rm back");
}

#[test]
fn a_container_comes_to_further_networks_and_leaves_them_while_it_runs() {
    prereq::require!("docker");
    let host = Host::new("netsjoin");
    for name in ["front", "back"] {
        host.docker(&format!("network create {name}"));
        host.docker(&format!("run -d --name on-{name} --network {name} app:1"));
    }
    host.docker("network create --internal closed");
    host.docker("run -d --name box --network front -p 127.0.0.1:8081:8080 app:1");
    let each = "{{range $name, $place := .NetworkSettings.Networks}}{{$name}};{{end}}";
    let networks = || host.0.docker(1, &["inspect", "-f", each, "box"]).trim().to_owned();
    assert_eq!((host.fetch("box", "on-front"), host.fetch("box", "on-back")), ("app 1".into(), String::new()));

    host.docker("network connect --alias also back box");
    assert_eq!((host.fetch("box", "on-front"), host.fetch("box", "on-back")), ("app 1".into(), "app 1".into()));
    assert_eq!((host.fetch("on-back", "also"), networks()), ("app 1".into(), "back;front;".into()));
    assert!(host.tried("network connect back box").2.contains("already exists in network back"));
    host.docker("network disconnect front box");
    assert_eq!((host.fetch("box", "on-front"), host.fetch("box", "on-back")), (String::new(), "app 1".into()));
    assert_eq!((host.fetch("on-front", "box"), networks()), (String::new(), "back;".into()));
    let published =
        || host.0.within(1, || get(Ipv4Addr::LOCALHOST, 8081, "/")).is_ok_and(|answer| answer.text() == "app 1\n");
    wait_until("its port leads to it by the network that is left", SOON, published);
    assert!(host.tried("network disconnect front box").2.contains("is not connected to the network front"));

    host.docker("stop -t 0 box");
    host.docker("network connect closed box");
    host.docker("network disconnect back box");
    assert_eq!(networks(), "closed;");
    host.docker("network connect front box");
    host.docker("start box");
    assert_eq!((host.fetch("box", "on-front"), networks()), ("app 1".into(), "closed;front;".into()));
    host.docker("rm -f box on-front on-back");
    host.docker("network rm front back closed");
}
