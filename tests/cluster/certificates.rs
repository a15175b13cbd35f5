//! Certificates of routes from an ACME CA, the route CA and secrets.

use std::path::Path;

use nix::sys::signal::Signal;

use crate::harness::pebble::Pebble;
use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// The message of `swarm status` about a host name.
fn problem(cluster: &Cluster, host: u8, name: &str) -> Option<String> {
    let status = cluster.try_api(host, "GET", "/swarm/status", None).ok()?.json();
    let problem = status["Problems"].as_array()?.iter().find(|problem| problem["Name"] == name)?;
    problem["Message"].as_str().map(str::to_owned)
}

fn wait_problem(cluster: &Cluster, host: u8, name: &str, words: &str) {
    let shown = || problem(cluster, host, name).is_some_and(|message| message.contains(words));
    wait_until(&format!("status says {words:?} of {name}"), SOON, shown);
}

fn wait_served(cluster: &Cluster, pebble: &Pebble, root: &Path, name: &str, hosts: &[u8]) {
    for host in hosts {
        let fetch = || pebble.fetch(root, cluster.host(*host).address, name, "/");
        assert_eq!(wait_for(&format!("host {host} serves {name}"), SOON * 2, fetch), "app 1\n");
    }
}

#[test]
fn every_host_serves_one_certificate_although_the_leader_dies_during_the_order() {
    prereq::require!("pebble", "pebble-challtestsrv", "curl");
    let cluster = Cluster::up("certs", 3);
    let pebble = Pebble::start(&cluster);
    cluster.load_app(1);
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let (all, others) = ([1, 2, 3], [leader % 3 + 1, (leader + 1) % 3 + 1]);
    let swarm = |args: &str| cluster.swarm(others[0], &args.split(' ').collect::<Vec<_>>());
    let file = |name: &str, text: &str| {
        let path = cluster.dir.path().join(name);
        std::fs::write(&path, text).expect("the directory is writable");
        path
    };
    let self_signed = |name: &str| {
        let own = rcgen::generate_simple_self_signed(["own.example".to_owned()]).expect("a certificate");
        let (chain, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        (file(&format!("{name}.crt"), &chain), file(name, &(key.clone() + &chain).replace('\n', "\r\n")), key)
    };

    // A CA that cannot be trusted holds up neither the service nor the other sources.
    swarm(&format!("update --acme-directory {} --acme-email ops@shop.example", pebble.directory));
    let (first_root, first, key) = self_signed("first");
    swarm(&format!("secret create tls {}", first.display()));
    swarm(
        "service create --detach --no-resolve-image --name web --mode global --route shop.example:8080 \
         --route host=db.internal,port=8080,tls=internal \
         --route host=own.example,port=8080,certificate=tls,key=tls app:1",
    );
    wait_problem(&cluster, others[0], "shop.example", "--acme-ca");
    wait_served(&cluster, &pebble, &first_root, "own.example", &all);
    let route_ca = wait_for("the route CA", SOON, || {
        Some(cluster.try_swarm(others[0], &["route", "ca"])).filter(|output| output.status.success())
    });
    let route_ca = String::from_utf8_lossy(&route_ca.stdout);
    assert_ne!(route_ca.trim(), swarm("ca").trim());
    wait_served(&cluster, &pebble, &file("route-ca", &route_ca), "db.internal", &all);

    // A bad version of the secret changes nothing, and a good one is served.
    swarm(&format!("secret update tls {}", first_root.display()));
    wait_problem(&cluster, others[0], "own.example", "no PEM private key");
    wait_served(&cluster, &pebble, &first_root, "own.example", &all);
    let (second_root, second, _) = self_signed("second");
    swarm(&format!("secret update tls {}", second.display()));
    wait_served(&cluster, &pebble, &second_root, "own.example", &all);

    let kill = || cluster.signal_daemon(leader, Signal::SIGKILL);
    pebble.during_validation(&cluster, "shop.example", kill, || {
        pebble.configure(&cluster, others[0]);
        wait_served(&cluster, &pebble, &pebble.root, "shop.example", &others);
    });
    cluster.dev(&["start", &leader.to_string()]);
    wait_served(&cluster, &pebble, &pebble.root, "shop.example", &all);
    assert_eq!(pebble.orders_and_certificates(), (1, 1));
    assert_eq!(problem(&cluster, others[0], "shop.example"), None);

    // A failed renewal keeps the certificate, and can be retried before its back-off ends.
    pebble.point("shop.example", pebble.address);
    let expiry = || cluster.api(others[0], "/routes")["Routes"][2]["Certificate"]["ExpiresAt"].to_string();
    let (authorizations, mut reused) = (pebble.authorizations(), 0);
    // Even at 0%, Pebble reuses a valid authorization for one order in 100. Such an order cannot fail validation.
    while pebble.authorizations() == authorizations {
        let before = expiry();
        swarm("route renew --force shop.example");
        wait_until("it is ordered", SOON, || pebble.orders_and_certificates().0 == 2 + reused);
        if pebble.authorizations() == authorizations {
            wait_until("the renewal without validation is stored", SOON, || expiry() != before);
            reused += 1;
        }
    }
    wait_problem(&cluster, others[0], "shop.example", "point its DNS records at the nodes");
    wait_served(&cluster, &pebble, &pebble.root, "shop.example", &all);
    pebble.point("shop.example", cluster.host(leader).address);
    swarm("route renew shop.example");
    wait_until("it is renewed", SOON, || pebble.orders_and_certificates() == (3 + reused, 2 + reused));

    // A node that reboots without a leader serves HTTPS.
    let (rebooted, peers) = (others[0], [leader, others[1]]);
    peers.iter().for_each(|host| cluster.signal_daemon(*host, Signal::SIGSTOP));
    cluster.power_off(rebooted);
    let proxy = cluster.host(rebooted).socket.with_file_name("proxy");
    for pid in crate::harness::pids() {
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        if line.starts_with(&format!("swarm\0proxy\0{}\0", proxy.display())) {
            nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).expect("it runs");
        }
    }
    cluster.dev(&["start", &rebooted.to_string()]);
    wait_served(&cluster, &pebble, &second_root, "own.example", &[rebooted]);
    peers.iter().for_each(|host| cluster.signal_daemon(*host, Signal::SIGCONT));

    // With autolock, keys are in no response, log or unencrypted file.
    wait_until("there is a leader", SOON, || cluster.leader(others[0]).is_some());
    swarm("update --autolock=true");
    wait_until("the nodes remove the keys", SOON, || {
        cluster.hosts.iter().all(|host| !host.data.join("route-certificates").exists())
    });
    for path in ["/routes", "/swarm", "/secrets", "/services"] {
        assert!(!cluster.api(others[0], path).to_string().contains("PRIVATE KEY"), "{path}");
    }
    for host in &cluster.hosts {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rlsF", "--devices=skip", "-e", key.lines().nth(2).expect("a line of the key")]);
        let found = grep.arg(&host.data).arg(host.socket.with_file_name("daemon.log")).output().expect("grep runs");
        assert_eq!(String::from_utf8_lossy(&found.stdout), "");
    }
}
