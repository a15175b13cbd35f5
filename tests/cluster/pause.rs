//! `swarm service pause` on three hosts.

use serde_json::Value;

use crate::harness::http::get;
use crate::harness::probe::Task;
use crate::harness::{Cluster, Probe as _, SOON, daemon::start_time, wait_until};

/// One failed probe would end a task.
const STACK: &str = "
services:
  web:
    image: app:1
    pull_policy: never
    init: true
    ports: ['8080:8080']
    healthcheck: {test: [CMD, 'true'], interval: 500ms, timeout: 20s, retries: 1}
    deploy:
      mode: global
      x-liveness: {test: 'http://:8080/', interval: 500ms, timeout: 2s, retries: 1, start_period: 2s}
";

/// As the kernel has it, with either version of cgroups.
fn is_frozen(task: &Task) -> bool {
    let groups = std::fs::read_to_string(format!("/proc/{}/cgroup", task.pid)).expect("the task's process is alive");
    let path = |prefix| groups.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(prefix));
    let read = |file: String| std::fs::read_to_string(format!("/sys/fs/cgroup/{file}")).expect("a cgroup file");
    match path("freezer:") {
        Some(path) => read(format!("freezer{path}/freezer.state")).trim() == "FROZEN",
        None => read(format!("{}/cgroup.events", path(":").expect("a cgroup"))).contains("frozen 1"),
    }
}

#[test]
fn a_paused_service_stays_frozen_across_restarts_and_deploys_and_can_be_removed() {
    let cluster = Cluster::up("pause", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let tasks = cluster.wait_running(1, "shop_web", 3, SOON);
    let frozen = || tasks.iter().map(is_frozen).collect::<Vec<_>>();
    let all_answer = |wanted: bool| cluster.hosts.iter().all(|host| get(host.address, 8080, "/").is_ok() == wanted);
    let service = || cluster.api(1, "/services/shop_web");
    let history = || cluster.swarm(1, &["service", "history", "--format", "json", "shop_web"]).lines().count();
    let revisions = history();

    assert_eq!(cluster.swarm(2, &["service", "pause", "shop_web"]), "shop_web\n");
    assert_eq!(frozen(), [true; 3]);
    let refused = |host: &crate::harness::Host| {
        get(host.address, 8080, "/").is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    };
    wait_until("clients are refused, not left hanging", SOON, || cluster.hosts.iter().all(refused));
    assert!(cluster.swarm(1, &["service", "ls"]).contains("3/3 (paused)"));
    assert_eq!(cluster.swarm(1, &["service", "ps", "shop_web"]).matches(" ago (paused)").count(), 3);
    assert!(String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).contains("service unpause shop_web"));
    let singly = cluster.try_swarm(1, &["container", "unpause", &tasks[0].container]);
    assert!(String::from_utf8_lossy(&singly.stderr).contains("paused with its service"), "{singly:?}");

    // The leader's daemon, so that this is a leader change too.
    let leader = cluster.leader(1).expect("a leader");
    let other = leader % 3 + 1;
    cluster.stop_daemon(leader);
    wait_until("another manager leads", SOON, || cluster.leader(other).is_some_and(|now| now != leader));
    cluster.dev(&["start", &leader.to_string()]);
    cluster.wait_all_ready(other);
    cluster.deploy(other, "shop", STACK);
    assert_eq!(frozen(), [true; 3]);
    assert_ne!(service()["PausedAt"], Value::Null);

    // A node that is away is named, and catches up.
    cluster.stop_daemon(leader);
    let unconfirmed = cluster.try_swarm(other, &["service", "unpause", "--timeout", "3s", "shop_web"]);
    let message = String::from_utf8_lossy(&unconfirmed.stderr);
    assert!(!unconfirmed.status.success() && message.contains("is not confirmed by node"), "{message}");
    assert!(message.contains(&format!("{}-{leader}", cluster.name)), "{message}");
    cluster.dev(&["start", &leader.to_string()]);
    cluster.swarm(other, &["service", "unpause", "shop_web"]);
    assert_eq!(frozen(), [false; 3]);
    wait_until("every host answers again", SOON, || all_answer(true));
    assert_eq!(cluster.tasks(other, "shop_web").expect("a leader"), tasks, "no task was replaced");
    assert_eq!(history(), revisions);

    cluster.swarm(other, &["service", "pause", "shop_web"]);
    assert_eq!(frozen(), [true; 3]);
    cluster.swarm(other, &["service", "rm", "shop_web"]);
    wait_until("its processes are gone", SOON, || tasks.iter().all(|task| start_time(task.pid).is_none()));
}
