//! Workers behind routers.

use std::time::{Duration, Instant};

use crate::harness::capture::Capture;
use crate::harness::nat::{Nat, Router};
use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// A stack with a web server `hN` on each of these hosts.
fn pinned(cluster: &Cluster, hosts: &[u8]) -> String {
    let service = |host: &u8| {
        let constraint = format!("node.hostname == {}", cluster.node_name(*host));
        format!("  h{host}: {{image: 'app:1', deploy: {{placement: {{constraints: ['{constraint}']}}}}}}\n")
    };
    format!("services:\n{}", hosts.iter().map(service).collect::<String>())
}

#[test]
fn workers_without_a_direct_path_use_a_relay_and_outlast_its_loss() {
    let cluster = Cluster::apart("relay", 4);
    cluster.load_app(1);
    let _routers = [3, 4].map(|host| Router::before(&cluster, Nat::Random, &[host]));
    cluster.form(2, 1);
    (3..=4).for_each(|host| cluster.join_plainly(host, "worker"));
    cluster.deploy(1, "s", &pinned(&cluster, &[3, 4]));
    let [client, _] = ["s_h3", "s_h4"].map(|service| cluster.wait_running(1, service, 1, SOON).remove(0).container);
    let fetches = || {
        let output = cluster.try_swarm(3, &["exec", &client, "timeout", "1", "wget", "-qO-", "http://h4:8080/"]);
        output.stdout == b"app 1\n"
    };
    wait_until("the workers reach each other", SOON, fetches);
    assert_eq!(cluster.swarm(1, &["exec", &client, "echo", "from afar"]), "from afar\n");

    let refused = cluster.try_swarm(1, &["node", "promote", &cluster.node_name(3)]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("cannot be a manager"), "{refused:?}");

    let capture = Capture::start(&cluster);
    assert!(fetches());
    let packets = capture.stop();
    assert!(packets.iter().any(|packet| packet.source == cluster.host(3).address));
    assert!(!packets.iter().any(|packet| packet.contains("app 1") || packet.contains("GET /")));

    let path = wait_for("the path is measured", SOON, || Some(cluster.path(3, 4)).filter(|path| path["MTU"] != ""));
    assert_eq!(path["Path"], "relayed", "{path}");
    let relay = (1..=2).find(|host| path["Via"] == cluster.node_name(*host)).expect("a reachable node relays");
    let lost = Instant::now();
    cluster.dev(&["partition", &relay.to_string()]);
    wait_until("traffic resumes", Duration::from_secs(10), fetches);
    println!("traffic resumed {:.1?} after the loss of the relay", lost.elapsed());
}

#[test]
fn a_join_that_fails_names_the_address_and_leaves_no_node() {
    let cluster = Cluster::apart("unreachable", 2);
    let router = Router::before(&cluster, Nat::Masquerade, &[2]);
    cluster.form(1, 1);
    let manager = cluster.host(1).address.to_string();
    let fails = |role: &str, message: &str| {
        let token = cluster.swarm(1, &["join-token", "-q", role]);
        let output = cluster.try_swarm(2, &["join", "--token", token.trim(), &manager]);
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
        wait_until("only the manager is listed", SOON, || cluster.nodes(1).is_some_and(|nodes| nodes.len() == 1));
    };
    fails("manager", "cannot be a manager");
    router.cut(true);
    fails("worker", &format!("{manager}:2377"));
}

mod long {
    use std::process::Command;

    use super::*;
    use crate::harness::builder::Builder;
    use crate::harness::images::{example, script};
    use crate::harness::nat::shell;
    use crate::harness::{assert_success, tool};

    #[test]
    #[ignore = "long"]
    fn the_shop_runs_on_cloud_managers_and_workers_behind_three_kinds_of_nat() {
        prereq::require!("buildah", "curl", "postgres");
        let cluster = Cluster::apart("clouds", 6);
        let kinds = [Nat::OneToOne, Nat::OneToOne, Nat::OneToOne, Nat::Masquerade, Nat::Random];
        let sites: [&[u8]; 5] = [&[1], &[2], &[3], &[4, 5], &[6]];
        let _routers: Vec<Router> =
            kinds.into_iter().zip(sites).map(|(nat, at)| Router::before(&cluster, nat, at)).collect();
        cluster.swarm(1, &["init"]);
        (2..=6).for_each(|host| cluster.join_plainly(host, if host <= 3 { "manager" } else { "worker" }));
        cluster.wait_all_ready(1);
        for manager in 1..=3 {
            cluster.swarm(1, &["node", "update", "--availability", "drain", &cluster.node_name(manager)]);
        }

        let (builder, dir) = (Builder::new(), cluster.dir.path().display().to_string());
        script("demo-images.sh", &["shop", &dir]);
        builder.buildah(&["pull", &format!("docker-archive:{dir}/python.tar")]);
        cluster.swarm(1, &["image", "load", "--cluster", "-i", &format!("{dir}/postgres.tar")]);
        assert_success("cp", &Command::new("cp").args(["-r", &example("shop"), &dir]).output().expect("cp runs"));
        let deploy = || {
            let mut command = builder.command(&cluster, 2);
            command.args(["stack", "deploy", "--build", "--detach=false", "-c", &format!("{dir}/shop/compose.yml")]);
            assert_success(
                "stack deploy",
                &command.arg("shop").env("DB_PASSWORD", "secret").output().expect("it runs"),
            );
        };
        let page = |host: u8, path: &str| {
            let url = format!("https://shop.localhost{path}");
            let output = cluster.within(host, || Command::new(tool("curl")).args(["-ksm10", &url]).output());
            String::from_utf8_lossy(&output.expect("curl runs").stdout).into_owned()
        };
        let all_serve = |path: &str, text: &str| {
            (1..=6)
                .for_each(|host| wait_until(&format!("host {host} serves {text}"), SOON, || page(host, path) == text));
        };
        let database = || cluster.wait_running(1, "shop_db", 1, SOON).remove(0);
        deploy();
        all_serve("/orders", "Orders: 0\n");
        let insert = "INSERT INTO orders DEFAULT VALUES";
        cluster.swarm(
            3,
            &["exec", "-ePGPASSWORD=secret", &database().container, "psql", "-h/tmp", "-Ushop", "-c", insert],
        );
        assert!(cluster.try_swarm(2, &["service", "logs", "shop_db"]).status.success());

        let app = cluster.dir.path().join("shop/web/app.py");
        let source = std::fs::read_to_string(&app).expect("the example has it");
        std::fs::write(&app, source.replace("Welcome to", "Welcome back to")).expect("the copy is writable");
        deploy();
        all_serve("/", "Welcome back to the shop\n");

        // To the other site, so that the data passes a relay.
        let target = cluster.node_id(if database().node == cluster.node_id(6) { 5 } else { 6 });
        cluster.swarm(3, &["volume", "move", "shop_data", &target]);
        assert_eq!(database().node, target);
        all_serve("/orders", "Orders: 1\n");

        let [near, far] = [5, 6].map(|to| cluster.path(4, to));
        assert_eq!([&near["Path"], &near["Via"], &far["Path"]], ["direct", "192.168.4.15:4789", "relayed"]);
        wait_until("status is green", SOON * 2, || cluster.try_swarm(1, &["status"]).status.success());
        println!("{}{}", cluster.swarm(1, &["network", "paths"]), cluster.swarm(5, &["doctor"]));
    }

    #[test]
    #[ignore = "long"]
    fn an_edge_broker_takes_messages_through_a_cut_link_a_crash_and_a_reboot() {
        prereq::require!("mosquitto", "mosquitto_pub", "mosquitto_sub");
        let cluster = Cluster::apart("edge", 2);
        let router = Router::before(&cluster, Nat::Masquerade, &[2]);
        cluster.form(1, 1);
        cluster.join_plainly(2, "worker");
        let archive = cluster.dir.path().join("mosquitto.tar").display().to_string();
        script("demo-images.sh", &["mosquitto", &archive]);
        cluster.swarm(1, &["image", "load", "--cluster", "-i", &archive]);
        cluster.swarm(1, &["node", "update", "--label-add", "site=edge", &cluster.node_name(2)]);
        cluster.swarm(1, &["stack", "deploy", "--detach=false", "-c", &example("edge/stack.yml"), "mqtt"]);
        let [edge, hub] = ["mqtt_edge", "mqtt_hub"].map(|service| cluster.wait_running(1, service, 1, SOON).remove(0));
        cluster.swarm(1, &["exec", "-d", &hub.container, "sh", "-c", "mosquitto_sub -q 1 -t 'sensors/#' > /tmp/got"]);
        let received = || cluster.swarm(1, &["exec", &hub.container, "cat", "/tmp/got"]);

        // The router stands for a device on the node's LAN.
        let publish = |message: &str| {
            let args = ["-h", "192.168.2.12", "-q", "1", "-t", "sensors/door", "-m", message];
            let send = || Command::new(tool("mosquitto_pub")).args(args).output().expect("it runs").status.success();
            wait_until(&format!("the broker takes {message}"), SOON, || {
                crate::harness::within(&router.namespace, send)
            });
        };
        let queue = cluster.host(2).data.join("volumes/mqtt_queue/_data/mosquitto.db");
        let queued = |message: &str| {
            publish(message);
            let is_saved = |bytes: Vec<u8>| crate::harness::http::find(&bytes, message.as_bytes()).is_some();
            wait_until("the queue is on disk", SOON, || std::fs::read(&queue).is_ok_and(is_saved));
        };
        publish("linked");
        wait_until("the hub has it", SOON, || received().contains("linked"));

        router.cut(true);
        wait_until("the node is down", SOON, || cluster.nodes(1).into_iter().flatten().any(|it| it.state == "down"));
        queued("cut-off");
        shell(&cluster.host(2).namespace, &format!("kill -KILL {}", edge.pid));
        queued("crashed");
        cluster.halt(2);
        cluster.dev(&["start", "2"]);
        queued("rebooted");
        let container = cluster.swarm(2, &["ps", "-q"]);
        assert!(cluster.swarm(2, &["exec", container.trim(), "nslookup", "-type=a", "hub."]).contains("Address: 10."));

        router.cut(false);
        let all = ["cut-off", "crashed", "rebooted"];
        wait_until("the hub has them all", SOON * 2, || all.iter().all(|message| received().contains(message)));
        assert_eq!(cluster.wait_running(1, "mqtt_edge", 1, SOON)[0].id, edge.id);
    }
}
