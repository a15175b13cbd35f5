//! The overlay of real daemons: what people are told of it, and what it does while daemons and managers are away.

use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// One task on each host, which answers at port 8080 of any and at port 8090 of its own.
fn shop(scenario: &str) -> Cluster {
    let cluster = Cluster::up_with(scenario, 3, &["--data-path-shards=2"]).witnessed();
    cluster.load_app(1);
    let ports = "['8080:8080', {target: 8080, published: 8090, mode: host}]";
    cluster.deploy(
        1,
        "shop",
        &format!("services: {{web: {{image: 'app:1', ports: {ports}, deploy: {{mode: global}}}}}}"),
    );
    cluster.wait_running(1, "shop_web", 3, SOON);
    wait_until("all three answer", SOON, || answering(&cluster) == Some(3));
    cluster
}

/// How many tasks answer by host 1, to a client outside and to a container; `None` when a request fails.
fn answering(cluster: &Cluster) -> Option<usize> {
    let ways = [(8080, "/cgi-bin/who"), (8090, "/cgi-bin/fetch?web/cgi-bin/who")].repeat(3);
    let names = ways.into_iter().map(|(port, path)| {
        let name = get(cluster.host(1).address, port, path).ok()?.text();
        (name.split_whitespace().count() == 1).then_some(name)
    });
    names.collect::<Option<BTreeSet<_>>>().map(|names| names.len())
}

#[test]
fn the_cipher_is_changed_while_all_runs_and_info_and_inspect_tell_of_it() {
    prereq::require!("docker");
    let cluster = shop("cipher");
    let info = cluster.swarm(2, &["info"]);
    assert!(info.contains("Sessions: 2 chacha20-poly1305") && info.contains("TSO on"), "{info}");
    cluster.swarm(2, &["update", "--data-path-cipher", "aes-256-gcm"]);
    let cipher = if overlay::has_aes() { "aes-256-gcm" } else { "chacha20-poly1305" };
    for host in 1..=3 {
        wait_until("it is in use", SOON, || cluster.swarm(host, &["info"]).contains(&format!("Sessions: 2 {cipher}")));
    }
    assert_eq!(answering(&cluster), Some(3));
    let shown = cluster.docker(1, &["network", "inspect", "--verbose", "shop_default"]);
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    let path = &shown[0]["Swarm"]["DataPath"];
    assert!(path["MTU"] == 1420 && path["TxPackets"].as_u64() > Some(0), "{shown}");
    assert!(path["Peers"][1]["Session"] == cipher && path["Peers"][1]["RxBytes"].as_u64() > Some(0), "{shown}");
    let foreign = || {
        let shown: Value =
            serde_json::from_str(&cluster.swarm(1, &["network", "inspect", "-v", "shop_default"])).expect("JSON");
        shown[0]["Swarm"]["DataPath"]["Drops"]["foreign"].as_u64().unwrap_or(0)
    };
    let (before, stranger) = (foreign(), UdpSocket::bind("0.0.0.0:0").expect("bound"));
    stranger.send_to(b"who is there?", (cluster.host(1).address, overlay::PORT_DEFAULT)).expect("sent");
    wait_until("the drop is counted", SOON, || foreign() > before);
    assert!(cluster.swarm(1, &["info"]).contains("foreign"));
    assert!(cluster.verdict() > 0);
}

/// Cuts off host 3, as one of two managers.
fn lose_quorum(cluster: &Cluster) {
    cluster.swarm(1, &["node", "demote", &cluster.node_id(2)]);
    wait_until("two managers are left", SOON, || cluster.swarm(2, &["info"]).contains("Is Manager: false"));
    cluster.dev(&["partition", "3"]);
    wait_until("the two others answer every request", SOON, || answering(cluster) == Some(2));
}

fn assert_named_without_managers(cluster: &Cluster, tasks: usize) {
    let names = get(cluster.host(1).address, 8090, "/cgi-bin/resolve?tasks.web.").expect("it answers").text();
    assert_eq!(names.matches("Name:").count(), tasks, "{names}");
    assert!(cluster.swarm(1, &["info"]).contains("Error: "), "managers may have done it");
}

#[test]
fn without_a_quorum_traffic_and_names_go_on_and_leave_a_host_that_is_lost() {
    let cluster = shop("noquorum");
    lose_quorum(&cluster);
    assert_named_without_managers(&cluster, 2);
    cluster.dev(&["heal"]);
    wait_until("all three answer again", SOON, || answering(&cluster) == Some(3));
}

#[test]
fn without_a_quorum_a_task_that_dies_leaves_the_traffic_and_names_of_other_hosts() {
    let cluster = shop("deadtask");
    let doomed = cluster.running(1, "shop_web").into_iter().find(|task| task.node == cluster.node_id(2));
    lose_quorum(&cluster);
    kill(Pid::from_raw(doomed.expect("one runs there").pid as i32), Signal::SIGKILL).expect("killed");
    wait_until("the last answers every request", SOON, || answering(&cluster) == Some(1));
    assert_named_without_managers(&cluster, 1);
    cluster.dev(&["heal"]);
    wait_until("three answer again", SOON, || answering(&cluster) == Some(3));
}

mod exclusive {
    use super::*;

    #[test]
    fn a_connection_between_hosts_goes_on_as_soon_as_a_killed_daemon_is_back() {
        let cluster = Cluster::up_with("stall", 3, &["--data-path-shards=3"]);
        cluster.load_app(1);
        let place = format!("{{placement: {{constraints: ['node.id=={}']}}}}", cluster.node_id(2));
        let ports = "['7007:7', {published: 7008, target: 7, x-proxy-protocol: true}]";
        let echo = format!("{{image: 'app:1', command: nc -ll -p 7 -e cat, ports: {ports}, deploy: {place}}}");
        cluster.deploy(1, "shop", &format!("services: {{echo: {echo}}}"));
        let mut streams = [7007, 7008].map(|port| {
            let stream = wait_for("it listens", SOON, || TcpStream::connect((cluster.host(3).address, port)).ok());
            stream.set_read_timeout(Some(SOON)).expect("set");
            stream
        });
        streams[1].read_exact(&mut [0; 28]).expect("the header of the PROXY protocol comes back");
        // That of the task, and that by which the client comes.
        for host in ["2", "3"] {
            let killed = Instant::now();
            cluster.kill_with_data_path(host.parse().expect("a number"));
            streams.iter_mut().for_each(|stream| stream.write_all(b"x").expect("written"));
            cluster.dev(&["start", host]);
            let away = killed.elapsed();
            streams.iter_mut().for_each(|stream| stream.read_exact(&mut [0]).expect("the connection lives"));
            println!("host {host}: away for {away:?}, answered after {:?}", killed.elapsed());
            // TCP doubles its pauses. How long a daemon takes to start is the machine's affair.
            assert!(killed.elapsed() < Duration::from_secs(2).max(3 * away));
        }
    }

    #[test]
    fn the_keys_of_the_overlay_change_with_the_certificates_and_no_request_fails() {
        let cluster = shop("rekey");
        let keys = || {
            [1, 2, 3]
                .map(|host| std::fs::read(cluster.host(host).data.join("network/wireguard.key")).expect("it has one"))
        };
        let before = keys();
        cluster.swarm(1, &["ca", "--rotate", "--detach"]);
        wait_until("all have another", SOON, || {
            assert_eq!(answering(&cluster), Some(3));
            keys().iter().all(|key| !before.contains(key))
        });
        // Without the sessions of before.
        cluster.kill_with_data_path(1);
        cluster.dev(&["start", "1"]);
        wait_until("all three answer", SOON, || answering(&cluster) == Some(3));
    }

    #[test]
    fn a_host_that_gets_another_address_goes_on_there_with_its_tasks() {
        let cluster = shop("moved");
        let (before, node) = (cluster.running(1, "shop_web"), cluster.node_id(2));
        let [a, b, c, _] = cluster.host(2).address.octets();
        // While its daemon runs, and while it does not.
        for (last, is_stopped) in [(202, false), (203, true)] {
            let new = std::net::Ipv4Addr::new(a, b, c, last);
            if is_stopped {
                cluster.dev(&["kill", "2"]);
            }
            let script = format!("ip -4 addr flush dev eth0 && ip addr add {new}/24 dev eth0");
            assert!(
                cluster
                    .within(2, || std::process::Command::new("sh").args(["-c", &script]).status())
                    .expect("sh")
                    .success()
            );
            if is_stopped {
                cluster.dev(&["start", "2"]);
            }
            let moved = Instant::now();
            wait_until("it is known at the new one", SOON, || {
                let shown = cluster.try_api(2, "GET", &format!("/nodes/{node}"), None).map(|answer| answer.json());
                shown.is_ok_and(|node| node["Status"]["Addr"] == new.to_string() && node["Status"]["State"] == "ready")
            });
            wait_until("all three answer", SOON, || answering(&cluster) == Some(3));
            assert!((0..3).all(|_| get(new, 8080, "/").is_ok()));
            println!("at {new} after {:?}", moved.elapsed());
        }
        assert_eq!(cluster.running(1, "shop_web"), before);
    }
}
