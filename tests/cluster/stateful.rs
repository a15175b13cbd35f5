//! A one-replica service with a local volume keeps its data through a lost node, an update and a new deployment, and
//! an update to an image that does not exist stops nothing.

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

const STACK: &str = "services:
  db: {image: 'app:1', volumes: ['data:/data'], stop_grace_period: 1s, deploy: {update_config: {monitor: 100ms}}}
volumes: {data: {}}
";

#[test]
fn a_task_waits_for_its_volume_and_finds_it_after_an_update_and_a_new_deployment() {
    let cluster = Cluster::up("stateful", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let first = cluster.wait_running(1, "shop_db", 1, SOON).remove(0);
    cluster.swarm(1, &["service", "exec", "shop_db", "sh", "-c", "echo rows > /data/db"]);
    let home = (1..=3).find(|host| cluster.node_id(*host) == first.node).expect("a host has the task");
    let other = home % 3 + 1;
    let rows = || cluster.swarm(other, &["service", "exec", "shop_db", "cat", "/data/db"]);

    cluster.dev(&["partition", &home.to_string()]);
    let reason = format!("waiting for volume shop_data on {}-{home}, which is down", cluster.name);
    let tasks = wait_for("the task says what it waits for", SOON, || {
        cluster.tasks(other, "shop_db").filter(|tasks| tasks.iter().any(|task| task.error == reason))
    });
    assert_eq!(tasks.len(), 1, "no replacement: {tasks:?}");
    let drain = cluster.try_swarm(other, &["node", "update", "--availability", "drain", &first.node]);
    let said = String::from_utf8_lossy(&drain.stderr);
    assert!(!drain.status.success() && said.contains("shop_db.1 (volume shop_data)"), "{said}");
    cluster.swarm(other, &["node", "update", "--availability", "active", &first.node]);
    cluster.dev(&["heal"]);
    cluster.wait_all_ready(other);
    assert_eq!(cluster.wait_running(other, "shop_db", 1, SOON)[0].pid, first.pid);

    // From here on the scheduler would choose any other node.
    let on_home = format!("node.id=={}", first.node);
    let ballast = ["service", "create", "-d", "--no-resolve-image", "--name", "ballast", "--replicas", "2"];
    cluster.swarm(other, &[&ballast[..], &["--constraint", &on_home, "app:1"]].concat());
    cluster.swarm(other, &["service", "update", "-q", "--force", "--no-resolve-image", "shop_db"]);
    assert_eq!(rows(), "rows\n");
    cluster.swarm(other, &["stack", "rm", "shop"]);
    wait_until("the stack's network is gone", SOON, || !cluster.swarm(other, &["network", "ls"]).contains("shop_"));
    cluster.deploy(other, "shop", STACK);
    assert_eq!(rows(), "rows\n");
}

#[test]
fn a_missing_image_pauses_an_update_and_ends_the_wait_for_a_new_service() {
    let cluster = Cluster::up("typo", 1);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let before = cluster.wait_running(1, "shop_db", 1, SOON);
    // Nothing listens at this port of the host's own loopback.
    let image = "127.0.0.1:1/app:typo";
    let failure = |args: &[&str]| {
        let output = cluster.try_swarm(1, args);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let said = failure(&["service", "update", "-q", "--no-resolve-image", "--image", image, "shop_db"]);
    assert!(said.contains(&format!("update paused: cannot pull {image} on node")), "{said}");
    assert_eq!(cluster.tasks(1, "shop_db"), Some(before));

    let said = failure(&[
        "service",
        "create",
        "-q",
        "--no-resolve-image",
        "--timeout",
        "3s",
        "--name",
        "bad",
        "app:1",
        "/none",
    ]);
    assert!(said.contains("the service cannot run") && said.contains("/none"), "{said}");
}

#[test]
fn a_drain_that_makes_no_progress_fails_with_the_task_it_waits_for() {
    let cluster = Cluster::up("slowdrain", 2);
    cluster.load_app(1);
    // As process 1, `sleep` ignores SIGTERM.
    cluster.deploy(1, "shop", "services: {slow: {image: 'app:1', entrypoint: [sleep, '600'], stop_grace_period: 10m}}");
    let node = cluster.wait_running(1, "shop_slow", 1, SOON).remove(0).node;
    let drain = cluster.try_swarm(1, &["node", "update", "--availability", "drain", "--timeout", "2s", &node]);
    let message = String::from_utf8_lossy(&drain.stderr);
    assert_eq!(drain.status.code(), Some(1), "{message}");
    assert!(message.contains("no progress in draining") && message.contains("for 2s: shop_slow.1"), "{message}");
}
