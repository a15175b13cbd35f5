//! Scheduled jobs.

use serde_json::Value;

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};

/// `leap` is due about once in four years.
const STACK: &str = r#"
services:
  tick:
    image: app:1
    pull_policy: never
    command: ["true"]
    deploy:
      mode: replicated-job
      x-schedule: {cron: "*/2 * * * * *", timezone: Asia/Kolkata, overlap: replace}
  leap:
    image: app:1
    pull_policy: never
    command: [sh, -c, 'echo "exit $$CODE"; exit $$CODE']
    environment: {CODE: "3"}
    deploy:
      mode: global-job
      restart_policy: {delay: 10ms}
      x-schedule: "0 0 29 2 *"
"#;

/// Of the newest run of `tick`: its iteration, how many due times it is into the hour, and those skipped before it.
fn newest(cluster: &Cluster, host: u8) -> Option<[i64; 3]> {
    let response = cluster.try_api(host, "GET", "/services/shop_tick", None).ok().filter(|r| r.status == 200)?;
    let status = response.json()["ScheduleStatus"].take();
    let runs = status["Active"].as_array()?.iter().chain(status["Ended"].as_array()?);
    let run: &Value = runs.max_by_key(|run| run["Iteration"].as_i64())?;
    let due = run["DueAt"].as_str()?;
    let seconds = due[14..16].parse::<i64>().ok()? * 60 + due[17..19].parse::<i64>().ok()?;
    Some([run["Iteration"].as_i64()?, seconds / 2, status["Skipped"].as_i64()?])
}

/// All that a command which must fail prints.
fn failure(cluster: &Cluster, args: &[&str]) -> String {
    let output = cluster.try_swarm(1, args);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!output.status.success(), "{args:?}: {text}");
    text
}

#[test]
fn jobs_run_when_due_or_asked_and_a_new_leader_repeats_and_loses_none() {
    let cluster = Cluster::up("schedule", 3);
    cluster.load_app(1);
    wait_until("the feature level is raised", SOON, || {
        let create = ["service", "create", "--dry-run", "--no-resolve-image", "--mode=global-job", "--schedule=@daily"];
        cluster.try_swarm(1, &[&create[..], &["app:1"]].concat()).status.success()
    });
    cluster.deploy(1, "shop", STACK);

    let inspect = || cluster.api(1, "/services/shop_leap")["Spec"].take();
    let before = inspect();
    for (flag, expected) in [
        ("--schedule=61 * * * *", "invalid cron expression"),
        ("--schedule=0 0 31 4 *", "matches no date"),
        ("--schedule-timezone=Berlin", "unknown time zone"),
    ] {
        let text = failure(&cluster, &["service", "update", flag, "shop_leap"]);
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(inspect(), before);
    cluster.swarm(1, &["service", "update", "--force", "shop_leap"]);
    let last_run = || cluster.swarm(1, &["service", "ls", "--filter", "name=shop_leap", "--format", "{{.LastRun}}"]);
    assert_eq!((last_run().trim(), cluster.tasks(1, "shop_leap")), ("never", Some(Vec::new())));

    let text = failure(&cluster, &["service", "run", "shop_leap"]);
    assert!(text.contains("run 1 of shop_leap failed: 3 of 3 tasks failed") && text.contains("exit (3)"), "{text}");
    assert!(failure(&cluster, &["status"]).contains("run 1 failed"));
    cluster.swarm(1, &["service", "update", "--env-add", "CODE=0", "shop_leap"]);
    cluster.swarm(1, &["service", "run", "shop_leap"]);
    assert!(last_run().starts_with("succeeded "));
    let logs = cluster.swarm(1, &["service", "logs", "shop_leap"]);
    assert_eq!([3, 0].map(|code| logs.matches(&format!("exit {code}")).count()), [12, 3], "{logs}");

    let first = wait_for("a scheduled run", SOON, || newest(&cluster, 1));
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let other = leader % 3 + 1;
    cluster.dev(&["kill", &leader.to_string()]);
    let after = wait_for("a new leader", SOON, || newest(&cluster, other));
    let last = wait_for("more runs", SOON, || newest(&cluster, other).filter(|last| last[0] > after[0]));
    let [started, due, skipped] = [0, 1, 2].map(|at| last[at] - first[at]);
    assert_eq!(started + skipped, due.rem_euclid(1800), "{first:?} {last:?}");
}
