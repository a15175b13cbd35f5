//! The daemon's log explains failed pulls, OOM kills, rollbacks and the loss of a node, by name.

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// Nothing listens on port 1 of a host's own loopback address.
const STACK: &str = "
services:
  unpullable:
    image: 127.0.0.1:1/missing:1
    deploy: {placement: {constraints: [node.hostname==NODE2]}, restart_policy: {condition: none}}
  greedy:
    image: app:1
    pull_policy: never
    command: [tail, /dev/zero]
    environment: {PASSWORD: hunter2}
    deploy:
      placement: {constraints: [node.hostname==NODE2]}
      resources: {limits: {memory: 16M}}
      restart_policy: {condition: none}
  web:
    image: app:1
    pull_policy: never
    stop_grace_period: 0s
    deploy: {update_config: {failure_action: rollback}, rollback_config: {monitor: 1s}, restart_policy: {delay: 0s}}
";

fn wait_for_line(cluster: &Cluster, host: u8, parts: &[&str]) {
    wait_until(&format!("host {host} logs {parts:?}"), SOON, || {
        cluster.host(host).log().lines().any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

#[test]
fn the_log_names_what_failed_and_why() {
    let cluster = Cluster::up("oplog", 3);
    cluster.load_app(1);
    cluster.wait_all_vote(1);
    let file = cluster.dir.path().join("stack.yml");
    let node = |host: u8| format!("node={}-{host}", cluster.name);
    std::fs::write(&file, STACK.replace("NODE2", &format!("{}-2", cluster.name))).expect("the directory is writable");
    cluster.swarm(1, &["stack", "deploy", "-d", "--resolve-image=never", "-c", &file.display().to_string(), "shop"]);
    cluster.wait_running(1, "shop_web", 1, SOON);
    cluster.swarm(1, &["service", "update", "-d", "--args", "sh -c 'exit 3'", "shop_web"]);

    wait_for_line(&cluster, 2, &["WARN", "task ran out of memory service=shop_greedy", "exit_code=137"]);
    wait_for_line(&cluster, 1, &["task ran out of memory service=shop_greedy", &node(2)]);
    wait_for_line(&cluster, 1, &["task failed service=shop_web", "exit_code=3"]);
    wait_for_line(&cluster, 1, &["rollback completed service=shop_web"]);
    wait_for_line(&cluster, 2, &["cannot pull an image image=127.0.0.1:1/missing:1"]);
    wait_for_line(&cluster, 1, &["task could not start service=shop_unpullable", &node(2)]);

    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let (other, name) = (leader % 3 + 1, node(leader));
    cluster.dev(&["kill", &leader.to_string()]);
    wait_for_line(&cluster, other, &["node is unreachable", &name]);
    wait_for_line(&cluster, other, &["node is down", &name]);
    let next = wait_for("another leader", SOON, || cluster.leader(other).filter(|next| *next != leader));
    wait_for_line(&cluster, other, &["a leader was elected", &node(next)]);
    assert!((1..=3).all(|host| !cluster.host(host).log().contains("hunter2")));
}
