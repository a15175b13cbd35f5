//! Many clients at once, and long responses, on persistent connections as Docker's libraries use them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::Client;
use crate::report::Figures;
use crate::subject::{API, Cluster, Subject};
use crate::system::{median, timed, wait_until};

/// Of the cluster whose lists are requested.
const SERVICES: usize = 1000;
const REPLICAS: usize = 10;
/// Requests for each list.
const LISTS: usize = 27;
/// Clients that create services at the same time.
const CLIENTS_PER_HOST: usize = 20;
/// For how long they do.
const CREATING: Duration = Duration::from_secs(5);

/// Creates a service that no node runs, so that no container plays a part.
fn create(client: &mut Client, name: &str, replicas: usize) {
    let spec = json!({
        "Name": name,
        "Labels": {"com.docker.stack.namespace": "shop"},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "registry.example.com/shop/web:1.2.3", "Env": ["LEVEL=info", "PORT=8080"]},
            "Placement": {"Constraints": ["node.labels.shop == open"]},
        },
    });
    let response = client.json("POST", &format!("{API}/services/create"), &spec);
    let response = response.unwrap_or_else(|error| panic!("cannot create {name}: {error}"));
    assert_eq!(response.status, 201, "cannot create {name}: {}", response.text());
}

/// Creates services with `per_host` clients at each host, for as long as `more` accepts the next one's number.
/// Returns how many were created.
fn create_all<S: Subject>(
    cluster: &Cluster<S>,
    per_host: usize,
    replicas: usize,
    more: impl Fn(usize) -> bool + Sync,
) -> usize {
    let (next, created) = (AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for host in (1..=cluster.hosts).flat_map(|host| std::iter::repeat_n(host, per_host)) {
            let (mut client, next, created, more) = (cluster.connect(host), &next, &created, &more);
            scope.spawn(move || {
                for number in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|n| more(*n)) {
                    create(&mut client, &format!("service-{number}"), replicas);
                    created.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    created.into_inner()
}

fn count<S: Subject>(cluster: &Cluster<S>, host: u8, path: &str) -> usize {
    cluster.call(host, "GET", path, &Value::Null).json().as_array().expect("a list").len()
}

/// Times the lists of a large cluster, from the request to the last byte, at each host in turn.
pub fn lists<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures) {
    create_all(cluster, 1, REPLICAS, |number| number < SERVICES);
    for host in 1..=cluster.hosts {
        wait_until("every task exists", || count(cluster, host, "/tasks") == SERVICES * REPLICAS);
        assert_eq!(count(cluster, host, "/services"), SERVICES);
    }
    let mut clients: Vec<Client> = (1..=cluster.hosts).map(|host| cluster.connect(host)).collect();
    for (list, key) in [("services", "list_services"), ("tasks", "list_tasks")] {
        let path = format!("{API}/{list}");
        let request = |turn: usize| {
            let client = &mut clients[turn % usize::from(cluster.hosts)];
            timed(|| assert_eq!(client.json("GET", &path, &Value::Null).expect("a response").status, 200, "{path}"))
        };
        figures.record(key, median((0..LISTS).map(request).collect()) * 1e3);
    }
}

/// The rate at which clients of all hosts create services, each as soon as its last one is acknowledged.
pub fn creates<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures) {
    let start = Instant::now();
    let created = create_all(cluster, CLIENTS_PER_HOST, 0, |_| start.elapsed() < CREATING);
    let seconds = start.elapsed().as_secs_f64();
    for host in 1..=cluster.hosts {
        assert_eq!(count(cluster, host, "/services"), created, "host {host} has what was acknowledged");
    }
    figures.record("creates", created as f64 / seconds);
}
