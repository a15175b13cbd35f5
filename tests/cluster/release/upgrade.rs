//! A three-host cluster of the last release is upgraded to this build, one host at a time, under load.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::objects::{self, PAGE, PROGRAMS};
use super::{binary, released_cli, state};
use crate::harness::background::Background;
use crate::harness::daemon::start_time;
use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, SWARM, wait_for, wait_until};

const REQUEST_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Requests {
    succeeded: usize,
    failed: Vec<String>,
}

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn hosts_upgrade_one_at_a_time_without_a_failed_request_or_a_restarted_container() {
    // All daemons are started through one link. Replacing it is what installing a new version does.
    let bin = tempfile::tempdir().expect("a temporary directory");
    let installed = bin.path().join("swarm");
    std::os::unix::fs::symlink(binary(), &installed).expect("the directory is writable");
    let cluster = Cluster::make(Cluster::name_of("upgrade"), 3, &["--swarm", &installed.display().to_string()]);
    objects::create(&cluster);
    let (stored, processes) = (state::read(&cluster), container_processes(&cluster));
    assert_eq!(processes.len(), 9, "seven tasks and two standalone containers: {processes:?}");
    let clients: Vec<_> = cluster.hosts.iter().map(|host| start_client(host.address)).collect();

    install(&installed);
    // A follower, the leader, the other follower: leaders of either version meet followers of the other.
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let order = [leader % 3 + 1, leader, (leader + 1) % 3 + 1];
    for (step, host) in order.into_iter().enumerate() {
        println!("upgrading host {host}; host {:?} leads", cluster.leader(1));
        assert_eq!(daemon_binary(&cluster, host), binary());
        cluster.stop_daemon(host);
        cluster.dev(&["start", &host.to_string()]);
        assert_eq!(daemon_binary(&cluster, host), std::fs::canonicalize(SWARM).expect("this build exists"));
        cluster.hosts.iter().for_each(|host| cluster.wait_all_ready(host.index));
        every_manager_takes_writes(&cluster, host);
        new_features_wait_for(&cluster, host, &order[step + 1..]);
        state::assert_intact(&cluster, &stored);
        let now = container_processes(&cluster);
        assert_eq!(now, processes, "containers after the upgrade of host {host}");
    }

    for (host, client) in cluster.hosts.iter().zip(clients) {
        let Requests { succeeded, failed } = client.finish();
        println!("host {}: {succeeded} requests succeeded, {} failed", host.index, failed.len());
        assert!(failed.is_empty() && succeeded > 0, "requests to host {}: {failed:?}", host.index);
    }
    objects::assert_contents(&cluster);
    the_existing_volume_is_adopted_and_moves(&cluster);
    // The new daemons control the containers that the release started, and can use the history that it wrote.
    cluster.swarm(2, &["stack", "rollback", "shop"]);
    assert_eq!(cluster.swarm(2, &["service", "exec", "shop_web", "busybox", "cat", "/run/secrets/key"]), "sesame 1");
    cluster.swarm(1, &["rm", "--force", "bridged", "attached"]);
    cluster.swarm(3, &["stack", "rm", "shop"]);
    wait_until("all containers exit", SOON, || processes.values().all(|(pid, _)| start_time(*pid).is_none()));
}

/// While `outdated` hosts remain, a request that needs the new feature level is rejected and names exactly those.
fn new_features_wait_for(cluster: &Cluster, upgraded: u8, outdated: &[u8]) {
    if outdated.is_empty() {
        return;
    }
    let mut names: Vec<String> = outdated.iter().map(|host| format!("{}-{host}", cluster.name)).collect();
    names.sort();
    let output = cluster.try_swarm(upgraded, &["volume", "move", "shop_data"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(&format!("these nodes: {}\n", names.join(", "))), "{error}");
}

fn the_existing_volume_is_adopted_and_moves(cluster: &Cluster) {
    let node = || cluster.wait_running(1, "shop_db", 1, SOON).remove(0).node;
    let before = node();
    wait_until("the volume is recorded where its task runs", SOON, || {
        cluster.api(1, "/cluster-volumes")["Volumes"][0]["NodeID"] == before
    });
    cluster.swarm(1, &["volume", "move", "shop_data"]);
    assert_ne!(node(), before);
    assert_eq!(cluster.swarm(1, &["service", "exec", "shop_db", "busybox", "cat", "/data/row"]), PAGE);
}

fn daemon_binary(cluster: &Cluster, host: u8) -> PathBuf {
    std::fs::read_link(format!("/proc/{}/exe", cluster.daemon_pid(host))).expect("the daemon runs")
}

fn install(link: &Path) {
    std::fs::remove_file(link).expect("the link exists");
    std::os::unix::fs::symlink(SWARM, link).expect("the directory is writable");
}

/// Requests the published port of a host, once it has answered.
fn start_client(address: Ipv4Addr) -> Background<Requests> {
    wait_until("the published port answers", SOON, || (0..6).all(|_| get(address, 8080, "/").is_ok()));
    Background::repeat(REQUEST_PAUSE, move |requests: &mut Requests| match get(address, 8080, "/") {
        Ok(response) if response.text() == PAGE => requests.succeeded += 1,
        other => requests.failed.push(format!("{other:?}")),
    })
}

/// The process id and start time of every running container, by name.
fn container_processes(cluster: &Cluster) -> BTreeMap<String, (u32, Option<String>)> {
    let mut processes = BTreeMap::new();
    for host in &cluster.hosts {
        for container in cluster.api(host.index, "/containers/json").as_array().expect("a list") {
            let id = container["Id"].as_str().expect("an id");
            let details = cluster.api(host.index, &format!("/containers/{id}/json"));
            let pid = details["State"]["Pid"].as_u64().and_then(|pid| pid.try_into().ok()).expect("a process id");
            processes.insert(details["Name"].to_string(), (pid, start_time(pid)));
        }
    }
    processes
}

/// Writes through every manager with both CLIs, reads from every manager, and runs a new task on every host.
fn every_manager_takes_writes(cluster: &Cluster, round: u8) {
    let file = cluster.dir.path().join("motd").display().to_string();
    for writer in &cluster.hosts {
        let [old, new] = ["old", "new"].map(|cli| format!("{cli}-{round}-{}", writer.index));
        released_cli(cluster, writer.index, &format!("config create {old} {file}"));
        cluster.swarm(writer.index, &["secret", "create", &new, &file]);
        for reader in &cluster.hosts {
            assert_eq!(cluster.api(reader.index, &format!("/configs/{old}"))["Spec"]["Data"], "aGVsbG8=");
            assert_eq!(cluster.api(reader.index, &format!("/secrets/{new}"))["Spec"]["Name"], new);
        }
    }
    let service =
        format!("{{image: 'tiny:1', volumes: ['{PROGRAMS}'], stop_grace_period: 1s, deploy: {{mode: global}}}}");
    cluster.deploy(round, "mixed", &format!("services: {{probe: {service}}}"));
    cluster.wait_running(round, "mixed_probe", 3, SOON);
    cluster.swarm(round, &["stack", "rm", "mixed"]);
    wait_until("its containers are removed", SOON, || {
        cluster
            .hosts
            .iter()
            .all(|host| !cluster.api(host.index, "/containers/json").to_string().contains("mixed_probe"))
    });
}
