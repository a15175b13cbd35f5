//! What a failing service leaves to look at, and what a token may learn and ask for.

use std::process::Output;

use crate::harness::{Cluster, SOON, wait_until};

const STACK: &str = "
services:
  crash:
    image: app:1
    command: [sh, -c, 'if [ -e /data/seen ]; then echo later failure; else echo first failure; fi; touch /data/seen; exit 1']
    volumes: ['data:/data']
    deploy: {restart_policy: {delay: 100ms}}
  web:
    image: app:1
    stop_signal: SIGKILL
    x-routes: [{host: test, port: 8081, tls: 'off'}]
volumes: {data: {}}
";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn failure(output: &Output) -> String {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(!output.status.success(), "{text}");
    text
}

#[test]
fn status_and_logs_explain_a_restart_loop_a_failing_route_and_a_failed_command() {
    let cluster = Cluster::up("explain", 1);
    cluster.load_app(1);
    let file = cluster.dir.path().join("shop.yml").display().to_string();
    std::fs::write(&file, STACK).expect("writable");
    cluster.swarm(1, &["stack", "deploy", "--detach", "--resolve-image=never", "-c", &file, "shop"]);
    wait_until("status names both", SOON, || {
        let _ = cluster.within(1, || crate::harness::http::get(cluster.host(1).address, 80, "/cart"));
        let status = String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).into_owned();
        status.contains("restart loop") && status.contains("% of the requests to test fail with 5xx")
    });
    wait_until("the first task has left the history", SOON, || {
        let first = cluster.swarm(1, &words("service logs --tail 100 --grep first shop_crash"));
        first.is_empty()
    });
    let first = cluster.swarm(1, &words("stack logs --raw --follow --until 0s --grep ^first shop"));
    assert_eq!(first, "first failure\n");
    assert!(cluster.swarm(1, &words("route logs --errors shop_web")).contains("GET test/cart shop_web"));
    for name in ["shop_crash", "route/shop_web"] {
        cluster.swarm(1, &["status", "mute", "--for", "1d", name]);
    }
    assert!(cluster.swarm(1, &["status"]).contains("Muted: service shop_crash"));

    let create = words("service create --no-resolve-image --name once --restart-condition none app:1 sh -c");
    let said = failure(&cluster.try_swarm(1, &[&create[..], &["echo no database; exit 3"]].concat()));
    assert!(said.contains("| no database"), "{said}");
    // A node may yet join that fits.
    let unplaced = "service create --no-resolve-image --timeout 1s --constraint node.role==worker app:1";
    let said = failure(&cluster.try_swarm(1, &words(unplaced)));
    assert!(said.contains("no progress for 1s, 0 of 1 tasks are running"), "{said}");
}

#[test]
fn a_tokens_plan_meets_its_scope_and_quota_and_exec_arguments_stay_hidden() {
    let cluster = Cluster::up("confine", 1);
    cluster.load_app(1);
    cluster.deploy(1, "shop", "services: {web: {image: 'app:1', stop_signal: SIGKILL}}");
    let with = |scope: &str, name: &str, line: &str| {
        let token = cluster.swarm(1, &words(&format!("token create {scope} {name}")));
        cluster.swarm_command(1).env("SWARM_TOKEN", token.trim()).args(words(line)).output().expect("it runs")
    };
    let mount = "service update --dry-run --mount-add type=bind,source=/,target=/host shop_web";
    assert!(failure(&with("--stack shop", "a", mount)).contains("bind mount"));
    cluster.swarm(1, &words("stack quota set --tasks 2 shop"));
    assert!(failure(&with("--stack shop", "b", "service scale shop_web=3")).contains("3 tasks, where 2 are allowed"));

    cluster.swarm(1, &words("service exec shop_web true --password=s3cret"));
    let events = "events --since 5m --until 0s";
    assert!(cluster.swarm(1, &words(events)).contains("s3cret"));
    let seen = String::from_utf8_lossy(&with("--read-only", "c", events).stdout).into_owned();
    assert!(seen.contains("exec_create") && !seen.contains("s3cret"), "{seen}");
}
