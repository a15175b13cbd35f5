//! A real Prometheus scrapes three nodes through one manager with the files of `packaging/monitoring`, and `top` and
//! the usage history cover the same cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::harness::terminal::Terminal;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, tool, wait_for, wait_until};
use crate::prometheus::Prometheus;

/// Has something for every panel of the Grafana dashboard.
const SHOP: &str = r#"
services:
  web:
    image: app:1
    stop_grace_period: 0s
    # The share of throttled periods is undefined for a task that never runs.
    command: [sh, -c, "httpd -p 8080 -h /www; while :; do sleep 1; done"]
    x-routes: [{host: shop.test, port: 8080, tls: internal}]
    x-policy: {allow: [{ports: [8080]}]}
    deploy: {mode: global, resources: {limits: {cpus: "0.5", memory: 64M}}}
  db: {image: "app:1", stop_grace_period: 0s, volumes: ["data:/data"]}
  nowhere: {image: "app:1", deploy: {placement: {constraints: [node.labels.zone == none]}}}
  report:
    image: app:1
    command: ["true"]
    deploy: {mode: replicated-job, x-schedule: "0 0 29 2 *"}
volumes: {data: {}}
"#;
const BLOG: &str = "services:\n  web: {image: 'app:1', stop_grace_period: 0s}\n";

fn shipped(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/monitoring").join(name)
}

fn read_shipped(name: &str) -> String {
    std::fs::read_to_string(shipped(name)).expect("the file is shipped")
}

fn promtool(command: &mut Command) {
    let output = command.output().expect("promtool runs");
    assert_success(&format!("{command:?}"), &output);
}

fn write(cluster: &Cluster, name: &str, text: &str) -> PathBuf {
    let path = cluster.dir.path().join(name);
    std::fs::write(&path, text).expect("the directory is writable");
    path
}

/// `GET` at host 1's TLS listener: the status and the body.
fn get_as(cluster: &Cluster, token: &str, path: &str) -> (String, String) {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--noproxy", "*", "--write-out", "%{http_code}", "--oauth2-bearer", token]);
    curl.arg("--cacert").arg(cluster.dir.path().join("swarm-ca.pem"));
    let output = curl.arg(format!("https://{}:2376{path}", cluster.host(1).address)).output().expect("curl runs");
    assert_success(path, &output);
    let mut body = String::from_utf8_lossy(&output.stdout).into_owned();
    (body.split_off(body.len() - 3), body)
}

/// The response of each target that discovery lists for a token.
fn scrape_all(cluster: &Cluster, token: &str) -> Vec<String> {
    let get = |path: &str| {
        let (status, body) = get_as(cluster, token, path);
        assert_eq!(status, "200", "{path}: {body}");
        body
    };
    let groups: Vec<Value> = serde_json::from_str(&get("/metrics/targets")).expect("a list of target groups");
    groups.iter().map(|group| get(group["labels"]["__metrics_path__"].as_str().expect("a path"))).collect()
}

/// The values of `label` in the result of a query. A sample without it gives an empty one, and NaN gives none.
fn labels(prometheus: &Prometheus, query: &str, label: &str) -> BTreeSet<String> {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let data = prometheus.ask(&format!("/api/v1/query?query={encoded}")).unwrap_or_default();
    let samples = data["result"].as_array().into_iter().flatten().filter(|sample| sample["value"][1] != "NaN");
    samples.map(|sample| sample["metric"][label].as_str().unwrap_or_default().to_owned()).collect()
}

/// The dashboard's queries with its variables at their defaults, each with a label that its result must have.
fn grafana_queries() -> Vec<(String, Option<String>)> {
    let dashboard: Value = serde_json::from_str(&read_shipped("grafana.json")).expect("the dashboard is JSON");
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let mut queries = Vec::new();
    for target in list(&dashboard["panels"]).iter().flat_map(|panel| list(&panel["targets"])) {
        let legend = text(&target["legendFormat"]);
        queries.push((text(&target["expr"]), legend.split(['{', '}']).nth(2).map(str::to_owned)));
    }
    for variable in list(&dashboard["templating"]["list"]).iter().filter(|variable| variable["type"] == "query") {
        let call = text(&variable["query"]);
        let arguments = call.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')')?.rsplit_once(", "));
        let (series, label) = arguments.expect("label_values(SERIES, LABEL)");
        queries.push((series.to_owned(), Some(label.to_owned())));
    }
    for (query, _) in &mut queries {
        for (name, value) in [("$job", "swarm"), ("$node", ".*"), ("$service", ".*"), ("$__rate_interval", "1m")] {
            *query = query.replace(name, value);
        }
    }
    queries
}

#[test]
fn the_alert_rules_pass_their_tests() {
    prereq::require!("promtool");
    promtool(Command::new(tool("promtool")).args(["test", "rules"]).arg(shipped("alerts_test.yml")));
    let tests = read_shipped("alerts_test.yml");
    for name in read_shipped("alerts.yml").lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname: {name}\n")), "{name} has no test");
    }
}

#[test]
fn one_manager_and_one_token_cover_the_cluster() {
    prereq::require!("prometheus", "promtool", "curl");
    let cluster = Cluster::up_with("metrics", 3, &["-H", "tcp://0.0.0.0:2376"]);
    cluster.load_app(1);
    let token = cluster.swarm(1, &["token", "create", "--read-only", "prometheus"]);
    write(&cluster, "swarm-token", &token);
    write(&cluster, "swarm-ca.pem", &cluster.swarm(1, &["ca"]));
    write(&cluster, "alerts.yml", &read_shipped("alerts.yml"));
    let config = read_shipped("prometheus.yml").replace("192.0.2.1", &cluster.host(1).address.to_string());
    cluster.within(2, || {
        let prometheus = Prometheus::start(cluster.dir.path(), &config.replace("15s", "2s"));
        let file = write(&cluster, "shop.yml", SHOP).display().to_string();
        cluster.swarm(1, &["stack", "deploy", "--detach", "--resolve-image=never", "-c", &file, "shop"]);
        cluster.deploy(1, "blog", BLOG);
        for (service, tasks) in [("shop_web", 3), ("shop_db", 1), ("blog_web", 1)] {
            cluster.wait_running(1, service, tasks, SOON);
        }
        cluster.swarm(1, &["service", "run", "shop_report"]);

        prometheus_has_all_nodes_and_the_dashboard_has_data(&cluster, &prometheus);
        let scrapes = scrape_all(&cluster, token.trim());
        assert_eq!(scrapes.len(), 4, "three nodes and the cluster");
        for scrape in &scrapes {
            let input = File::open(write(&cluster, "scrape.txt", scrape)).expect("it was just written");
            promtool(Command::new(tool("promtool")).args(["check", "metrics"]).stdin(input));
        }
        assert!(scrapes.concat().contains("blog_web"));
        a_stack_token_sees_only_its_stack(&cluster);
    });
    top_shows_every_node_and_task(&cluster);
    the_history_sums_a_service_over_its_nodes(&cluster);
}

fn node_names(cluster: &Cluster) -> BTreeSet<String> {
    cluster.hosts.iter().map(|host| format!("{}-{}", cluster.name, host.index)).collect()
}

fn prometheus_has_all_nodes_and_the_dashboard_has_data(cluster: &Cluster, prometheus: &Prometheus) {
    let web = r#"container_memory_working_set_bytes{container_label_com_docker_swarm_service_name="shop_web"} > 0"#;
    wait_until("each node's task is scraped", SOON, || labels(prometheus, web, "node") == node_names(cluster));
    let queries = grafana_queries();
    assert!(queries.len() > 30, "{queries:?}");
    for (query, label) in queries {
        wait_until(&format!("{query} returns data with the label {label:?}"), SOON, || {
            let values = labels(prometheus, &query, label.as_deref().unwrap_or_default());
            !values.is_empty() && (label.is_none() || !values.contains(""))
        });
    }
    wait_until("the rules see the service that cannot be placed", SOON, || {
        let alerts = labels(prometheus, r#"ALERTS{service="shop_nowhere"}"#, "alertname");
        alerts.contains("SwarmServiceDown") && alerts.contains("SwarmTasksUnschedulable")
    });
}

fn a_stack_token_sees_only_its_stack(cluster: &Cluster) {
    let token = cluster.swarm(1, &["token", "create", "--read-only", "--stack", "shop", "shop"]);
    let get = |path: &str| get_as(cluster, token.trim(), path);
    let metrics = scrape_all(cluster, token.trim()).concat();
    assert_eq!(
        metrics.lines().filter(|line| line.starts_with("container_last_seen{") && line.contains("shop_web")).count(),
        3
    );
    assert!(metrics.contains("swarm_service_tasks_running{"), "{metrics}");
    for hidden in ["blog", "\nnode_", "\nswarm_raft_"] {
        assert!(!metrics.contains(hidden), "{hidden} in {metrics}");
    }
    let usage =
        wait_for("the stack's usage", SOON, || Some(get("/usage?containers=1").1).filter(|u| u.contains("shop_web")));
    assert!(!usage.contains("blog") && usage.contains(r#""Nodes":[]"#), "{usage}");
    assert_eq!(get("/services/shop_web/usage").0, "200");
    assert_eq!(get("/services/blog_web/usage").0, "403");
    assert_eq!(get("/usage?service=blog_web").0, "404");
    assert_eq!(get(&format!("/nodes/{}-1/usage", cluster.name)).0, "403");
}

fn top_shows_every_node_and_task(cluster: &Cluster) {
    // A node that is slow to respond is left out, so each check waits.
    let shows = |args: &[&str], expected: &BTreeSet<String>| {
        wait_until(&format!("{args:?} shows {expected:?}"), SOON, || {
            cluster.swarm(3, args).lines().map(str::to_owned).collect::<BTreeSet<_>>() == *expected
        });
    };
    let nodes = node_names(cluster);
    shows(&["node", "top", "--format", "{{.Name}}"], &nodes);
    shows(&["service", "top", "--format", "{{.Node}}", "shop_web"], &nodes);
    shows(&["node", "top", "--format", "{{.Node}}", "self"], &[format!("{}-3", cluster.name)].into());
    let services = ["blog_web 1", "shop_db 1", "shop_web 3"].map(str::to_owned).into();
    shows(&["service", "top", "--no-stream", "--format", "{{.Name}} {{.Tasks}}"], &services);
    assert!(!cluster.try_swarm(3, &["service", "top", "none"]).status.success());

    let mut command = cluster.swarm_command(3);
    command.args(["service", "top"]);
    let terminal = Terminal::open(command, (24, 160));
    terminal.sees("/ 192MiB");
    wait_until("the table is redrawn", SOON, || terminal.screen().matches("CPU %").count() > 1);
}

fn the_history_sums_a_service_over_its_nodes(cluster: &Cluster) {
    let memory = |path: &str| cluster.api(3, &format!("{path}/usage"))["Memory"][239].as_f64();
    let tasks = cluster.running(3, "shop_web");
    wait_until("the service's memory is the sum of its tasks'", SOON, || {
        let each: Option<Vec<f64>> = tasks.iter().map(|task| memory(&format!("/tasks/{}", task.id))).collect();
        let (Some(each), Some(sum)) = (each, memory("/services/shop_web")) else { return false };
        each.iter().all(|bytes| *bytes > 0.0) && (each.iter().sum::<f64>() - sum).abs() < 16.0
    });
    for node in node_names(cluster) {
        wait_until(&format!("{node} has a history"), SOON, || memory(&format!("/nodes/{node}")) > Some(0.0));
    }
}
