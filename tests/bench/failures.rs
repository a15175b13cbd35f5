//! Recovery from a partition and from the loss of the leader. Leaves the cluster without one daemon.

use std::time::Instant;

use serde_json::Value;

use crate::report::Figures;
use crate::subject::{Cluster, Subject};
use crate::system::{contained_processes, timed, wait_for, wait_until};

const SERVICE: &str = "failover";
const REPLICAS: usize = 6;

pub fn measure<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    cluster.start_service(SERVICE, REPLICAS);
    partition(cluster, figures);
    kill_leader(cluster, figures);
}

/// Host names end with the host's number.
fn host_of(node: &Value) -> Option<u8> {
    node["Description"]["Hostname"].as_str()?.rsplit('-').next()?.parse().ok()
}

fn leader<S: Subject>(cluster: &Cluster<S>) -> u8 {
    wait_for("a leader", || {
        host_of(cluster.list(1, "/nodes")?.iter().find(|node| node["ManagerStatus"]["Leader"] == true)?)
    })
}

fn partition<S: Subject>(cluster: &Cluster<S>, figures: &mut Figures) {
    let leader = leader(cluster);
    let tasks = cluster.running(leader, SERVICE);
    // A follower with tasks: its loss is measured, not an election.
    let (host, id) = (cluster.list(leader, "/nodes").expect("the leader responds").iter())
        .filter_map(|node| Some((host_of(node)?, node["ID"].clone())))
        .find(|(host, id)| *host != leader && tasks.iter().any(|task| task["NodeID"] == *id))
        .expect("the tasks are spread");
    let start = Instant::now();
    cluster.subject.set_link(host, false);
    wait_until("the host is marked down", || {
        let nodes = cluster.list(leader, "/nodes").unwrap_or_default();
        nodes.iter().any(|node| node["ID"] == id && node["Status"]["State"] == "down")
    });
    figures.record("noticed", start.elapsed().as_secs_f64());
    wait_until("the tasks run elsewhere", || {
        cluster.running(leader, SERVICE).iter().filter(|task| task["NodeID"] != id).count() == REPLICAS
    });
    figures.record("elsewhere", start.elapsed().as_secs_f64());
    let heal = || {
        cluster.subject.set_link(host, true);
        wait_until("no extra container runs", || contained_processes(cluster.dir.path(), "sleep\0").len() == REPLICAS);
    };
    figures.record("healed", timed(heal));
}

fn kill_leader<S: Subject>(cluster: &mut Cluster<S>, figures: &mut Figures) {
    cluster.wait_all_ready(1);
    let leader = leader(cluster);
    let other = leader % cluster.hosts + 1;
    let mut attempt = 0;
    let fail_over = || {
        cluster.subject.kill(leader);
        wait_for("a write is acknowledged", || {
            // A new name each time: an attempt that timed out may have been committed.
            attempt += 1;
            cluster.attempt(other, "POST", "/services/create", &cluster.service(&format!("after{attempt}"), 0))
        });
    };
    figures.record("leader", timed(fail_over));
}
