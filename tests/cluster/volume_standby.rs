//! A standby takes over from a host that is cut off, and that host's data is kept.

use crate::harness::{Cluster, Probe as _, wait_for, wait_until};
use std::time::Duration;

/// Each row goes to `wal` first, and names its container.
const STACK: &str = "
services:
  db:
    image: app:1
    entrypoint: [sh, -c, 'while :; do echo $$HOSTNAME >> /wal/rows; echo $$HOSTNAME >> /data/rows; sleep 0.05; done']
    volumes: ['data:/data', 'wal:/wal']
    stop_grace_period: 1s
    deploy: {x-replace-after: 15s, restart_policy: {delay: 1s}}
volumes: {data: {x-standby: {every: 1s, auto_promote_within: 5m}}, wal: {}}
";
const LIMIT: Duration = Duration::from_secs(90);

fn rows(cluster: &Cluster, host: u8, volume: &str) -> String {
    std::fs::read_to_string(cluster.host(host).data.join(format!("volumes/shop_{volume}/_data/rows")))
        .unwrap_or_default()
}

#[test]
fn a_standby_takes_over_only_after_the_cut_off_writer_has_stopped() {
    let cluster = Cluster::up("standby", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let source = wait_for("the task writes", LIMIT, || (1..=3).find(|host| !rows(&cluster, *host, "data").is_empty()));
    let (other, saved) = (source % 3 + 1, rows(&cluster, source, "data"));
    let copy = || cluster.api(other, "/standbys")[0]["Copy"].clone();
    for _ in 0..2 {
        let last = copy()["Time"].as_i64();
        wait_until("a round ends", LIMIT, || copy()["Time"].as_i64() > last);
    }
    let target = (1..=3).find(|host| copy()["NodeID"] == cluster.node_id(*host)).expect("a host has the standby");

    cluster.dev(&["partition", &source.to_string()]);
    wait_until("the standby is in place", LIMIT, || !rows(&cluster, target, "data").is_empty());
    let (old, writer) = (rows(&cluster, source, "data"), saved.lines().next());
    wait_until("a new task writes", LIMIT, || rows(&cluster, target, "data").lines().last() != writer);
    assert!(rows(&cluster, target, "data").starts_with(&saved));
    let [data, wal] =
        ["data", "wal"].map(|name| rows(&cluster, target, name).lines().filter(|row| Some(*row) == writer).count());
    assert!(wal == data || wal == data + 1, "the volumes are of different times: {data} and {wal} rows");
    wait_until("there is a new standby", LIMIT, || copy().is_object());

    cluster.dev(&["heal"]);
    wait_until("the status reports the promotion and the old data", LIMIT, || {
        let status = String::from_utf8_lossy(&cluster.try_swarm(other, &["status"]).stdout).into_owned();
        status.contains("were given up") && status.contains("has a separate copy")
    });
    assert_eq!(rows(&cluster, source, "data"), old, "the old task wrote after the promotion");
}

#[test]
fn a_move_and_a_drain_switch_over_without_losing_a_row() {
    let stack = "
x-standby: {every: 1h, failover_after: 1m}
services:
  db:
    image: app:1
    entrypoint: [sh, -c, 'while :; do echo $$(($$(wc -l < /data/rows || echo 0) + 1)) | tee -a /data/rows; sleep 0.1; done']
    volumes: ['data:/data']
    stop_grace_period: 1s
volumes: {data: {}}
";
    let cluster = Cluster::up("standby-switch", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", stack);
    let roles = || {
        let group = cluster.api(1, "/standbys")[0].clone();
        let host = |name: &serde_json::Value| (1..=3).find(|host| *name == format!("{}-{host}", cluster.name));
        host(&group["Node"]).zip(host(&group["Copy"]["Node"]))
    };
    let (first, second) = wait_for("a round ends", LIMIT, roles);
    let drain = ["node", "update", "--availability=drain", &cluster.node_id(second)];
    for (command, from, to) in [(&["stack", "move", "shop"][..], first, second), (&drain, second, first)] {
        let count = || rows(&cluster, from, "data").lines().count();
        let copied = count();
        wait_until("the task writes more than the standby has", LIMIT, || count() > copied + 5);
        let before = rows(&cluster, from, "data");
        cluster.swarm(1, command);
        assert_eq!(roles(), Some((to, from)));
        assert!(rows(&cluster, to, "data").starts_with(&before));
    }
    // Each row is the number of its line, so a row that was lost would be logged twice.
    let logged = cluster.swarm(1, &["service", "logs", "--raw", "shop_db"]);
    let numbers: Vec<u64> = logged.lines().filter_map(|line| line.parse().ok()).collect();
    assert_eq!(std::collections::BTreeSet::from_iter(&numbers).len(), numbers.len(), "{logged}");
}

#[test]
fn a_migration_that_the_standby_lacks_runs_again_and_another_job_gets_a_warning() {
    let stack = |version: &str| {
        format!(
            "
services:
  migrate:
    image: app:1
    entrypoint: [sh, -c, 'echo {version} >> /data/rows']
    volumes: ['data:/data']
    deploy: {{mode: replicated-job}}
  seed:
    image: app:1
    entrypoint: [sh, -c, 'echo {version} > /data/seed']
    volumes: ['data:/data']
    deploy: {{mode: replicated-job}}
  db:
    image: app:1
    entrypoint: [sh, -c, 'echo start {version} >> /data/rows; exec sleep 999']
    volumes: ['data:/data']
    stop_grace_period: 1s
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    deploy: {{restart_policy: {{delay: 1s}}}}
volumes: {{data: {{x-standby: {{every: 1h}}}}}}
"
        )
    };
    let cluster = Cluster::up("standby-migration", 3);
    cluster.load_app(1);
    cluster.deploy(1, "shop", &stack("v1"));
    let source =
        wait_for("the task writes", LIMIT, || (1..=3).find(|host| rows(&cluster, *host, "data").contains("start")));
    let other = source % 3 + 1;
    let has_copy = |host: &u8| cluster.api(other, "/standbys")[0]["Copy"]["NodeID"] == cluster.node_id(*host);
    let target = wait_for("a round ends", LIMIT, || (1..=3).find(has_copy));
    cluster.deploy(1, "shop", &stack("v2"));
    wait_until("the update ends", LIMIT, || rows(&cluster, source, "data").ends_with("\nv2\nstart v2\n"));
    wait_until("the other job completes", LIMIT, || {
        let tasks = cluster.api(other, "/tasks");
        let mut completed = tasks.as_array().unwrap().iter().filter(|task| task["Status"]["State"] == "complete");
        completed.any(|task| task["Spec"].to_string().contains("v2 > /data/seed"))
    });

    cluster.dev(&["partition", &source.to_string()]);
    let promoted = wait_for("the host counts as lost", LIMIT, || {
        Some(cluster.try_swarm(other, &["volume", "promote", "--force", "shop_data"])).filter(|it| it.status.success())
    });
    let said = String::from_utf8_lossy(&promoted.stderr);
    assert!(said.contains("service update --force shop_seed") && !said.contains("shop_migrate"), "{said}");
    wait_until("the migration runs, and then the service", LIMIT, || {
        rows(&cluster, target, "data").lines().rev().take(2).eq(["start v2", "v2"])
    });
}
