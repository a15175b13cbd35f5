//! Networks as people ask for them, in stack files and with the command line, and what they are told when one fails them.

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};
use std::time::{Duration, Instant};

/// What `swarm network ARGS` prints with single blanks, and whether it has succeeded.
fn network(cluster: &Cluster, args: &str) -> (String, bool) {
    let output = cluster.try_swarm(1, &["network"].into_iter().chain(args.split(' ')).collect::<Vec<_>>());
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ swarm network {args}\n{text}");
    (text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "), output.status.success())
}

fn works(cluster: &Cluster, args: &str) -> String {
    wait_for(args, SOON, || Some(network(cluster, args)).filter(|(_, works)| *works)).0
}

fn fails(cluster: &Cluster, args: &str, words: &str) {
    let (text, works) = network(cluster, args);
    assert!(!works && text.contains(words), "{text}");
}

fn docker(cluster: &Cluster, host: u8, line: &str) -> String {
    cluster.docker(host, &line.split(' ').collect::<Vec<_>>())
}

/// A service's `image` and `deploy`.
fn on(cluster: &Cluster, host: u8) -> String {
    format!("image: 'app:1', deploy: {{placement: {{constraints: ['node.id=={}']}}}}", cluster.node_id(host))
}

#[test]
fn a_policy_is_deployed_and_changed_and_ping_and_trace_say_where_a_connection_ends() {
    prereq::require!("docker");
    let cluster = Cluster::up("policy", 2).witnessed();
    cluster.load_app(1);
    let (one, two) = (on(&cluster, 1), on(&cluster, 2));
    let stack = |allow: &str| {
        format!(
            "services:
  db: {{{one}, ports: ['8080:8080', '8081:81'], x-policy: {{allow: [{{from: [web], ports: [8080-8081]}}]}}}}
  web: {{{two}, ports: ['8082:8080']}}
  other: {{{two}}}
  alone: {{{two}, networks: [apart]}}
networks: {{apart: , default: {{x-policy: {{allow: [{allow}]}}}}}}"
        )
    };
    cluster.deploy(1, "shop", &stack(""));
    let other = ["db", "web", "alone", "other"].map(|name| cluster.wait_running(1, &format!("shop_{name}"), 1, SOON));
    assert!(works(&cluster, "ping shop_web shop_db:8080").contains("policy ok open to shop_web at 8080-8081/tcp"));
    fails(&cluster, "ping shop_web.1 shop_db:8081", "nothing listens there");
    fails(&cluster, "ping shop_other shop_db:8080", "policy failed denied");
    fails(&cluster, "ping shop_alone shop_db", "the source is on shop_apart, the target on shop_default");
    fails(&cluster, "ping shop_web nobody", "service, task or container nobody not found");
    assert_eq!(works(&cluster, "trace shop_web").matches("port ok").count(), 2);
    fails(&cluster, "trace shop_db", "listens failed");

    let container = format!("shop_other.1.{}", other[3][0].id);
    let reaches =
        || cluster.try_docker(1, &["exec", &container, "timeout", "1", "wget", "-qO-", "db:8080"]).status.success();
    // A client that knows nothing of policies does not take one away.
    docker(&cluster, 1, "service update --detach --label-add a=b shop_db");
    works(&cluster, "ping shop_web shop_db:8080");
    assert!(!reaches());
    let denied = works(&cluster, "denied shop_default");
    assert!(denied.lines().any(|line| line.starts_with("shop_other (") && line.contains(") 8080/tcp")), "{denied}");
    cluster.deploy(1, "shop", &stack("{from: [other], to: [db]}"));
    wait_until("the network's policy lets it pass", SOON, reaches);
    assert!(works(&cluster, "ping shop_other shop_db").contains("ping ok"));
    assert!(cluster.verdict() > 0);
}

#[test]
fn networks_have_ipv6_beside_ipv4_or_alone_and_a_macvlan_is_on_the_wire() {
    prereq::require!("docker");
    let cluster = Cluster::up("families", 2).witnessed();
    cluster.load_app(1);
    let (one, two, [a, b, c, _]) = (on(&cluster, 1), on(&cluster, 2), cluster.host(1).address.octets());
    let stack = format!(
        "services:
  db: {{{one}, networks: {{both: {{ipv6_address: 'fd00:5::99'}}, six: }}}}
  web: {{{two}, networks: [six]}}
  lan: {{{two}, networks: {{wire: {{ipv4_address: {a}.{b}.{c}.200}}}}}}
networks:
  both: {{attachable: true, enable_ipv6: true, ipam: {{config: [{{subnet: 'fd00:5::/64'}}]}}}}
  six: {{enable_ipv6: true, enable_ipv4: false}}
  wire: {{driver: macvlan, driver_opts: {{parent: eth0}}, ipam: {{config: [{{subnet: {a}.{b}.{c}.0/24}}]}}}}"
    );
    cluster.deploy(1, "shop", &stack);
    assert!(works(&cluster, "ping shop_web shop_db:8080").contains("shop_db (round-robin) at [fd"));
    docker(&cluster, 2, "run -d --name guest --network shop_both --ip6 fd00:5::77 app:1");
    assert!(docker(&cluster, 2, "exec guest nslookup -type=AAAA tasks.db.").contains("fd00:5::99"));
    assert!(docker(&cluster, 2, "exec guest wget -qO- http://[fd00:5::99]:8080").contains("app 1"));
    assert!(docker(&cluster, 2, "inspect guest").contains(r#""GlobalIPv6Address": "fd00:5::77""#));
    assert!(docker(&cluster, 2, "network inspect shop_both").contains("fd00:5::77/64"));

    docker(&cluster, 1, "network create --ipv6 --subnet fd00:6::/64 own");
    docker(&cluster, 1, "run -d --name local --network own -p 8086:8080 app:1");
    wait_until("its host reaches it", SOON, || {
        cluster.within(1, || std::net::TcpStream::connect("[fd00:6::2]:8080").is_ok())
    });
    docker(&cluster, 1, &format!("network create -d macvlan -o parent=eth0 --subnet {a}.{b}.{c}.0/24 lan"));
    docker(&cluster, 1, &format!("network connect --ip {a}.{b}.{c}.201 lan local"));
    for last in [200, 201] {
        wait_until("it answers on the wire", SOON, || {
            crate::harness::http::get([a, b, c, last].into(), 8080, "/").is_ok()
        });
    }
    assert!(cluster.verdict() > 0);
}

/// The number of addresses of `tasks.web` in the network namespace of a process.
fn tasks_found_by(pid: u32) -> u8 {
    let socket = crate::harness::within(&format!("../../proc/{pid}/ns/net"), || std::net::UdpSocket::bind("0.0.0.0:0"));
    let (socket, mut answer) = (socket.expect("bound"), [0; 512]);
    socket.send_to(b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x05tasks\x03web\0\0\x01\0\x01", "127.0.0.11:53").expect("sent");
    socket.set_read_timeout(Some(SOON)).and(socket.recv(&mut answer)).expect("answered");
    answer[7]
}

#[test]
fn an_ingress_network_with_ipv6_brings_the_address_of_such_a_client_to_a_task_on_another_node() {
    let cluster = Cluster::up("ingress6", 2);
    cluster.load_app(1);
    cluster.swarm(1, &["network", "rm", "ingress"]);
    cluster.swarm(1, &["network", "create", "--ingress", "--ipv6", "ingress"]);
    let command = "command: nc -ll -p 7 -e netstat -tn";
    cluster.deploy(1, "shop", &format!("services: {{who: {{{}, {command}, ports: ['7007:7']}}}}", on(&cluster, 2)));
    for host in [1, 2] {
        let script =
            format!("sysctl -q net.ipv6.conf.eth0.disable_ipv6=0 && ip addr add fd77::{host}/64 dev eth0 nodad");
        assert!(
            cluster
                .within(host, || std::process::Command::new("sh").args(["-c", &script]).status())
                .expect("sh")
                .success()
        );
    }
    let stream =
        wait_for("it answers", SOON, || cluster.within(2, || std::net::TcpStream::connect("[fd77::1]:7007").ok()));
    let seen = std::io::read_to_string(stream).expect("answered");
    assert!(seen.contains("fd77::2"), "{seen}");
}

mod exclusive {
    use super::*;

    #[test]
    fn networks_grow_with_their_tasks_and_one_that_stops_leaves_all_answers_within_a_second() {
        let cluster = Cluster::apart("growth", 2);
        let first = cluster.host(1).address.to_string();
        cluster.swarm(
            1,
            &[
                "init",
                "--advertise-addr",
                &first,
                "--default-addr-pool",
                "10.20.0.0/16",
                "--default-addr-pool-mask-length",
                "29",
            ],
        );
        cluster.swarm(2, &["join", "--token", cluster.swarm(1, &["join-token", "-q", "worker"]).trim(), &first]);
        cluster.wait_all_ready(1);
        cluster.load_app(1);
        let web = "{image: 'app:1', ports: ['8080:8080'], deploy: {replicas: 2, restart_policy: {condition: none}}}";
        cluster.deploy(1, "shop", &format!("services: {{web: {web}}}"));
        let old = cluster.wait_running(1, "shop_web", 2, SOON);
        cluster.swarm(1, &["service", "scale", "--detach", "shop_web=7"]);
        let all = cluster.wait_running(1, "shop_web", 7, SOON);
        assert_ne!(old[0].node, old[1].node);
        let askers = [old[0].pid, old[1].pid];
        wait_until("both nodes know all tasks", SOON, || askers.map(tasks_found_by) == [7; 2]);
        assert_eq!(works(&cluster, "ping shop_web.1 shop_web:8080").matches("connect ok").count(), 8);
        let who =
            || crate::harness::http::get(cluster.host(2).address, 8080, "/cgi-bin/who").expect("it answers").text();
        assert_eq!((0..7).map(|_| who()).collect::<std::collections::BTreeSet<_>>().len(), 7);
        assert!(
            cluster.swarm(2, &["network", "inspect", "-v", "shop_default"]).contains("SinceHandshake"),
            "on a worker"
        );

        let victim = all.iter().find(|task| old.iter().all(|old| old.id != task.id)).expect("a new one").pid;
        assert_eq!(askers.map(tasks_found_by), [7; 2]);
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(victim as i32), nix::sys::signal::SIGKILL).expect("killed");
        let killed = Instant::now();
        wait_until("it is in no answer", SOON, || askers.map(tasks_found_by) == [6; 2]);
        println!("gone from the answers of both nodes after {:?}", killed.elapsed());
        assert!(killed.elapsed() < Duration::from_secs(1));
    }
}
