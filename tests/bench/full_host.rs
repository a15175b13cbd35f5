//! The CPU time that requests and health checks take on one host with many containers.

use std::time::Duration;

use serde_json::{Value, json};

use crate::report::Figures;
use crate::subject::{Cluster, Subject};
use crate::system::{cpu_seconds, timed, wait_until};

const CONTAINERS: usize = 200;
const CHECKED_CONTAINERS: usize = 30;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// For the work that follows the containers' start.
const REST: Duration = Duration::from_secs(3);

/// The CPU time of the node and its shims during `work`, and the time that passed, in seconds.
fn cost<S: Subject>(cluster: &Cluster<S>, work: impl FnOnce()) -> (f64, f64) {
    let (shims, nodes) = cluster.processes();
    let processes = [shims, nodes].concat();
    let before = cpu_seconds(&processes);
    let passed = timed(work);
    let after = cpu_seconds(&processes);
    (before.into_iter().zip(after).filter_map(|(before, after)| Some(after? - before?)).sum(), passed)
}

/// In milliseconds for each.
fn request_cost<S: Subject>(cluster: &Cluster<S>, count: u32, request: impl Fn()) -> f64 {
    request();
    cost(cluster, || (0..count).for_each(|_| request())).0 * 1e3 / f64::from(count)
}

fn start<S: Subject>(cluster: &Cluster<S>, number: usize, check: &Value) {
    let spec = json!({"Image": cluster.image("small:1"), "Cmd": ["sh", "-c", "echo up; exec sleep 100000"], "Healthcheck": check});
    cluster.call(1, "POST", &format!("/containers/create?name=app{number}"), &spec);
    cluster.call(1, "POST", &format!("/containers/app{number}/start"), &Value::Null);
}

fn of_one<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures, [inspect, logs, exec]: [&'static str; 3]) {
    std::thread::sleep(REST);
    let get = |route: &str| drop(cluster.call(1, "GET", &format!("/containers/app0/{route}"), &Value::Null));
    figures.record(inspect, request_cost(cluster, 300, || get("json")));
    figures.record(logs, request_cost(cluster, 300, || get("logs?stdout=1")));
    let run = || {
        let created = cluster
            .call(1, "POST", "/containers/app0/exec", &json!({"Cmd": ["echo", "ran"], "AttachStdout": true}))
            .json();
        let path = format!("/exec/{}/start", created["Id"].as_str().expect("the response has an ID"));
        assert!(cluster.call(1, "POST", &path, &json!({})).body.ends_with(b"ran\n"), "the command has run");
    };
    figures.record(exec, request_cost(cluster, 50, run));
}

pub fn requests<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures) {
    cluster.pull(1, "small", "1");
    start(cluster, 0, &Value::Null);
    of_one(cluster, figures, ["inspect_alone", "logs_alone", "exec_alone"]);
    (1..CONTAINERS).for_each(|number| start(cluster, number, &Value::Null));
    of_one(cluster, figures, ["inspect_full", "logs_full", "exec_full"]);
    let list = || assert_eq!(cluster.list(1, "/containers/json").map(|list| list.len()), Some(CONTAINERS));
    figures.record("list_full", request_cost(cluster, 50, list));
}

pub fn health_checks<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures) {
    cluster.pull(1, "small", "1");
    let check = json!({"Test": ["CMD", "true"], "Interval": CHECK_INTERVAL.as_secs() * 1_000_000_000});
    (0..CHECKED_CONTAINERS).for_each(|number| start(cluster, number, &check));
    let is_healthy =
        |container: &&Value| container["Status"].as_str().is_some_and(|status| status.ends_with("(healthy)"));
    wait_until("all containers are healthy", || {
        cluster.list(1, "/containers/json").unwrap_or_default().iter().filter(is_healthy).count() == CHECKED_CONTAINERS
    });
    let (cpu, passed) = cost(cluster, || std::thread::sleep(CHECK_INTERVAL * 3));
    figures.record("checks_cpu", cpu / passed * 100.0);
}
