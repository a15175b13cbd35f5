//! Elected managers: the cluster replaces managers that are lost for good, with no command typed.

use crate::harness::background::Background;
use crate::harness::{Cluster, Probe as _, SOON, http, wait_for, wait_until};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const SHORT_WAITS: [&str; 3] = ["update", "--manager-lost-after=3s", "--manager-stable-after=3s"];
/// For an election, the waits, a promotion and a demotion, on a busy machine.
const REPAIR: Duration = Duration::from_secs(90);

/// The managers, once `host` sees exactly three in the Raft group and all of them vote and are reachable.
fn three_voters(cluster: &Cluster, host: u8) -> Option<BTreeSet<u8>> {
    let get = |path| cluster.try_api(host, "GET", path, None).ok().filter(|r| r.status == 200).map(|r| r.json());
    let (nodes, status) = (get("/nodes")?, get("/swarm/status")?);
    let is_manager = |node: &&Value| node["Spec"]["Role"] == "manager" || !node["ManagerStatus"].is_null();
    let index = |node: &Value| node["Description"]["Hostname"].as_str()?.rsplit('-').next()?.parse().ok();
    let managers: BTreeSet<u8> = nodes.as_array()?.iter().filter(is_manager).filter_map(index).collect();
    let counts = &status["Managers"];
    (managers.len() == 3 && counts["Total"] == 3 && counts["Reachable"] == 3).then_some(managers)
}

/// Powers `lost` off, and waits until `witness` sees three other managers.
fn lose(cluster: &Cluster, lost: u8, witness: u8) -> BTreeSet<u8> {
    let began = Instant::now();
    cluster.power_off(lost);
    let replaced = || three_voters(cluster, witness).filter(|managers| !managers.contains(&lost));
    let managers = wait_for(&format!("host {lost} is replaced"), REPAIR, replaced);
    println!("host {lost} was replaced after {:?}: {managers:?}", began.elapsed());
    managers
}

/// Creates configs through whichever host accepts them, and collects the names of the acknowledged ones.
fn writer(cluster: &Cluster, count: Arc<AtomicUsize>) -> Background<Vec<String>> {
    let sockets: Vec<PathBuf> = cluster.hosts.iter().map(|host| host.socket.clone()).collect();
    let mut attempts = 0;
    Background::repeat(Duration::from_millis(10), move |acknowledged: &mut Vec<String>| {
        attempts += 1;
        let name = format!("w{attempts}");
        let body = json!({ "Name": name, "Data": "eA==" });
        let response = http::api(&sockets[attempts % sockets.len()], "POST", "/configs/create", Some(&body));
        if response.is_ok_and(|response| response.status == 201) {
            acknowledged.push(name);
            count.fetch_add(1, Ordering::SeqCst);
        }
    })
}

#[test]
fn two_destroyed_managers_are_replaced_and_no_acknowledged_write_is_lost() {
    let cluster = Cluster::make(Cluster::name_of("elect"), 5, &["--managers", "3"]);
    cluster.swarm(1, &SHORT_WAITS);
    let first = wait_for("three voters", SOON, || three_voters(&cluster, 1));
    let count = Arc::new(AtomicUsize::new(0));
    let writer = writer(&cluster, Arc::clone(&count));
    let more_writes = || {
        let before = count.load(Ordering::SeqCst);
        wait_until("writes are acknowledged", SOON, || count.load(Ordering::SeqCst) >= before + 10);
    };

    more_writes();
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let follower = *first.iter().find(|host| **host != leader).expect("a follower");
    let second = lose(&cluster, follower, leader);
    more_writes();
    let leader = wait_for("a leader", SOON, || cluster.leader(leader));
    let last = lose(&cluster, leader, *second.iter().find(|host| **host != leader).expect("a follower"));
    more_writes();

    let acknowledged = writer.finish();
    println!("{} writes were acknowledged", acknowledged.len());
    assert_eq!(last, (1..=5).filter(|host| ![follower, leader].contains(host)).collect());
    for host in &last {
        let names = cluster.swarm(*host, &["config", "ls", "--format", "{{.Name}}"]);
        let names: BTreeSet<&str> = names.lines().collect();
        let lost: Vec<&String> = acknowledged.iter().filter(|name| !names.contains(name.as_str())).collect();
        assert!(lost.is_empty(), "host {host} lacks {lost:?}");
    }

    // The first one was not destroyed after all. Of the managers it knew, only one is left.
    let store = cluster.host(follower).data.join(MANAGER_DIRECTORY);
    assert!(has_files(&store), "{} is where a manager keeps its store", store.display());
    cluster.dev(&["start", &follower.to_string()]);
    wait_until("the former manager deletes its store and keys", REPAIR, || !has_files(&store));
    let witness = *last.first().expect("a manager");
    let id = cluster.node_id(follower);
    wait_until("it is a ready worker", SOON, || {
        let format = "{{.Status.State}} {{.Spec.Role}} {{.Spec.Swarm.ManagerEligible}}";
        cluster.swarm(witness, &["node", "inspect", "--format", format, &id]).trim() == "ready worker true"
    });
    assert_eq!(wait_for("three voters", SOON, || three_voters(&cluster, witness)), last);
}

/// Below a host's data directory.
const MANAGER_DIRECTORY: &str = "manager";

fn has_files(directory: &std::path::Path) -> bool {
    std::fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}
