//! Everyday work: pulls, containers, logs and services, and the memory they take.

use std::time::Duration;

use serde_json::{Value, json};

use crate::Setup;
use crate::report::Figures;
use crate::subject::{Cluster, Subject};
use crate::system::{median, memory_mb, process_name, temporary_directory, timed, wait_until};

/// Repetitions of a short operation, of which a round takes the median.
const REPETITIONS: usize = 9;
const LOG_LINES: usize = 500_000;
/// With the newline.
const LOG_LINE_BYTES: usize = 100;
/// How long a node rests before it counts as idle.
const REST: Duration = Duration::from_secs(1);

/// The memory of a node that shares its binary with no other process.
pub fn single_node<S: Subject>(setup: &Setup, figures: &mut Figures) {
    let dir = temporary_directory();
    let binary = dir.path().join("swarm");
    std::fs::copy(&setup.binary, &binary).expect("a copy of the binary");
    let cluster = Cluster::<S>::up(setup, &binary, 1);
    cluster.pull(1, "small", "1");
    figures.record("single_pss", memory_mb(&idle_processes(&cluster), "Pss"));
}

pub fn idle<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    let (nodes, hosts) = (idle_processes(cluster), f64::from(cluster.hosts));
    figures.record("idle_pss", memory_mb(&nodes, "Pss") / hosts);
    figures.record("idle_rss", memory_mb(&nodes, "Rss") / hosts);
}

/// Each host runs one container first, so that processes which start on demand are counted.
fn idle_processes<S: Subject>(cluster: &Cluster<S>) -> Vec<i32> {
    (1..=cluster.hosts).for_each(|host| run_and_remove(cluster, host));
    std::thread::sleep(REST);
    let (shims, nodes) = cluster.processes();
    let processes = [shims, nodes].concat();
    for name in S::NODE {
        let count = processes.iter().filter(|pid| process_name(**pid) == *name).count();
        assert!(count >= usize::from(cluster.hosts), "only {count} processes named {name} would be counted");
    }
    processes
}

pub fn pull<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    figures.record("pull", timed(|| cluster.pull(1, "large", "1")));
}

/// Creates a container and returns its path in the API.
fn create<S: Subject>(cluster: &Cluster<S>, host: u8, command: &[&str]) -> String {
    let log = json!({"Type": "json-file", "Config": {"max-size": "1g"}});
    let spec = json!({"Image": cluster.image("small:1"), "Cmd": command, "HostConfig": {"LogConfig": log}});
    format!("/containers/{}", id(&cluster.call(host, "POST", "/containers/create", &spec).json()))
}

fn id(object: &Value) -> &str {
    object["Id"].as_str().expect("the response has an ID")
}

fn run_to_end<S: Subject>(cluster: &Cluster<S>, host: u8, container: &str) {
    cluster.call(host, "POST", &format!("{container}/start"), &Value::Null);
    let end = cluster.call(host, "POST", &format!("{container}/wait"), &Value::Null).json();
    assert_eq!(end["StatusCode"], 0, "{container}: {end}");
}

fn run_and_remove<S: Subject>(cluster: &Cluster<S>, host: u8) {
    let container = create(cluster, host, &["true"]);
    run_to_end(cluster, host, &container);
    cluster.call(host, "DELETE", &container, &Value::Null);
}

pub fn run<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    let runs = (0..REPETITIONS).map(|_| timed(|| run_and_remove(cluster, 1)));
    figures.record("run", median(runs.collect()) * 1e3);
}

pub fn exec<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    let container = create(cluster, 1, &["sleep", "1000"]);
    cluster.call(1, "POST", &format!("{container}/start"), &Value::Null);
    let exec = |_| {
        let mut exec = String::new();
        let seconds = timed(|| {
            let spec = json!({"Cmd": ["true"], "AttachStdout": true});
            exec = format!("/exec/{}", id(&cluster.call(1, "POST", &format!("{container}/exec"), &spec).json()));
            cluster.call(1, "POST", &format!("{exec}/start"), &json!({}));
        });
        wait_until("the exec has succeeded", || {
            cluster.call(1, "GET", &format!("{exec}/json"), &Value::Null).json()["ExitCode"] == 0
        });
        seconds
    };
    figures.record("exec", median((0..REPETITIONS).map(exec).collect()) * 1e3);
    cluster.call(1, "DELETE", &format!("{container}?force=1"), &Value::Null);
}

pub fn logs<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    let text = "x".repeat(LOG_LINE_BYTES - 1);
    let container = create(cluster, 1, &["sh", "-c", &format!("yes {text} | head -n {LOG_LINES}")]);
    figures.record("write_logs", timed(|| run_to_end(cluster, 1, &container)));
    let mut body = Vec::new();
    let seconds = timed(|| body = cluster.call(1, "GET", &format!("{container}/logs?stdout=1"), &Value::Null).body);
    let frame = [&[1, 0, 0, 0, 0, 0, 0, LOG_LINE_BYTES as u8], text.as_bytes(), b"\n"].concat();
    let intact = body.chunks(frame.len()).filter(|chunk| *chunk == frame).count();
    assert_eq!((intact, body.len()), (LOG_LINES, LOG_LINES * frame.len()), "intact lines and bytes read");
    figures.record("read_logs", seconds);
    cluster.call(1, "DELETE", &container, &Value::Null);
}

fn update<S: Subject>(cluster: &Cluster<S>, name: &str, change: impl FnOnce(&mut Value)) {
    let mut service = cluster.call(1, "GET", &format!("/services/{name}"), &Value::Null).json();
    change(&mut service["Spec"]);
    let path = format!("/services/{name}/update?version={}", service["Version"]["Index"]);
    cluster.call(1, "POST", &path, &service["Spec"]);
}

/// Removes the only service, and waits until no host lists a running container.
fn remove<S: Subject>(cluster: &Cluster<S>, name: &str) {
    cluster.call(1, "DELETE", &format!("/services/{name}"), &Value::Null);
    wait_until("no container runs", || {
        (1..=cluster.hosts).all(|host| cluster.list(host, "/containers/json").is_some_and(|list| list.is_empty()))
    });
}

pub fn scale<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    figures.record("start3", timed(|| cluster.start_service("many", 3)));
    for (key, count) in [("start30", 30), ("start100", 100)] {
        let scale = || {
            update(cluster, "many", |spec| spec["Mode"]["Replicated"]["Replicas"] = json!(count));
            cluster.wait_running("many", count);
        };
        figures.record(key, timed(scale));
    }
    let (shims, nodes) = cluster.processes();
    assert!(shims.len() >= 100, "only {} shims for 100 containers", shims.len());
    let (shim_mb, node_mb) = (memory_mb(&shims, "Pss"), memory_mb(&nodes, "Pss"));
    figures.record("busy_pss", node_mb / f64::from(cluster.hosts));
    figures.record("shim_pss", shim_mb / 100.0);
    figures.record("total_pss", shim_mb + node_mb);
    figures.record("remove", timed(|| remove(cluster, "many")));
}

pub fn rolling_update<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    cluster.start_service("updated", 6);
    let image = json!(cluster.image("small:2"));
    let roll = || {
        update(cluster, "updated", |spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.clone());
        wait_until("six tasks run the new image", || {
            cluster.running(1, "updated").iter().filter(|task| task["Spec"]["ContainerSpec"]["Image"] == image).count()
                == 6
        });
    };
    figures.record("update", timed(roll));
    remove(cluster, "updated");
}
