//! Managers that keep their keys locked, and one that goes on alone: with docker's own command line.

use std::io::Write as _;
use std::process::{Output, Stdio};

use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

const STACK: &str = "
services:
  web: {image: 'app:1', ports: ['8080:8080'], stop_grace_period: 1s, deploy: {replicas: 3}}
";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used.";

fn unlock(cluster: &Cluster, host: u8, key: &str) -> Output {
    let mut command = cluster.docker_command(host);
    command.args(["swarm", "unlock"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = command.spawn().expect("docker runs");
    writeln!(running.stdin.take().expect("piped"), "{key}").expect("it reads");
    running.wait_with_output().expect("it ends")
}

fn state(cluster: &Cluster, host: u8) -> String {
    cluster.api(host, "/info")["Swarm"]["LocalNodeState"].as_str().expect("a state").to_owned()
}

/// Whatever the daemon of a host has written of the key.
fn tells(cluster: &Cluster, host: u8, key: &str) -> bool {
    let log = cluster.host(host).log();
    log.contains(key.trim_start_matches("SWMKEY-1-"))
}

#[test]
fn a_locked_manager_waits_for_its_key_and_one_goes_on_without_the_others() {
    prereq::require!("docker");
    let cluster = Cluster::up("locked", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let before = cluster.wait_running(1, "shop_web", 3, SOON);
    let printed = cluster.docker(1, &["swarm", "update", "--autolock=true"]);
    let key = cluster.docker(3, &["swarm", "unlock-key", "-q"]).trim().to_owned();
    assert!(key.starts_with("SWMKEY-1-") && printed.contains(&key), "{printed}");
    let keys = cluster.host(2).data.join("manager/keys");
    wait_until("host 2 has locked its keys", SOON, || {
        std::fs::read_to_string(&keys).is_ok_and(|text| text.contains("locked"))
    });

    let node = cluster.node_id(2);
    cluster.dev(&["kill", "2"]);
    cluster.dev(&["start", "2"]);
    assert_eq!(state(&cluster, 2), "locked");
    let refused = cluster.try_docker(2, &["service", "ls"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains(LOCKED), "{refused:?}");
    let there = cluster.docker(2, &["ps", "-q", "--no-trunc"]);
    let own = before.iter().find(|task| task.node == node).expect("one on each host");
    assert!(there.contains(&own.container), "its container goes on: {there}");
    let other = if key.starts_with("SWMKEY-1-A") { "SWMKEY-1-B" } else { "SWMKEY-1-A" };
    let wrong = unlock(&cluster, 2, &format!("{other}{}", &key[other.len()..]));
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("invalid key provided"), "{wrong:?}");
    let right = unlock(&cluster, 2, &key);
    assert!(right.status.success(), "{right:?}");
    cluster.wait_all_ready(2);
    assert!((1..=3).all(|host| !tells(&cluster, host, &key)), "the key is in a log");

    // The other two are gone for good.
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["kill", "3"]);
    let made = cluster.docker(2, &["swarm", "init", "--force-new-cluster"]);
    assert!(made.contains(&node), "{made}");
    assert_eq!(wait_for("a leader", SOON, || cluster.leader(2)), 2);
    let audited = |action| cluster.swarm(2, &["audit", "--action", action, "--format", "{{.Result}}"]);
    assert_eq!(audited("stack.deploy"), "success\n", "the audit log is kept");
    wait_until("the locked manager's records arrive", SOON, || audited("swarm.unlock") == "denied\nsuccess\n");
    // Those of the others count as running until they are known to be lost.
    let after = wait_for("all tasks run here", SOON, || {
        let running = cluster.running(2, "shop_web");
        (running.len() == 3 && running.iter().all(|task| task.node == node)).then_some(running)
    });
    assert!(after.iter().any(|task| task.container == own.container), "what ran here still does");
    wait_until("the port answers", SOON, || get(cluster.host(2).address, 8080, "/").is_ok());

    // A key that is lost costs the cluster, and not the host.
    cluster.dev(&["kill", "2"]);
    cluster.dev(&["start", "2"]);
    assert_eq!(state(&cluster, 2), "locked");
    cluster.docker(2, &["swarm", "leave", "--force"]);
    let address = cluster.host(2).address.to_string();
    cluster.docker(2, &["swarm", "init", "--advertise-addr", &address, "--data-path-port", "5789"]);
    assert_eq!(cluster.api(2, "/swarm")["DataPathPort"], 5789);
}
