//! Three managers with autolock and two workers are upgraded from the last release to this build, under load. No request may
//! fail and no container may restart.

mod over_ssh;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::objects::{self, PAGE, PROGRAMS};
use super::{LATEST, Release, state};
use crate::harness::background::Background;
use crate::harness::daemon::start_time;
use crate::harness::http::get;
use crate::harness::{Cluster, Host, Probe as _, SOON, SWARM, assert_success, wait_for, wait_until};

const MANAGERS: [u8; 3] = [1, 2, 3];
const WORKERS: [u8; 2] = [4, 5];
const REQUEST_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Requests {
    succeeded: usize,
    failed: Vec<String>,
}

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn the_last_release_is_upgraded_host_by_host() {
    host_by_host(LATEST);
}

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn the_last_release_is_upgraded_with_swarm_upgrade() {
    with_swarm_upgrade(LATEST);
}

/// The release deploys them and backs them up. After each event, an unchanged deploy must restart nothing.
#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn projects_of_the_last_release_keep_their_tasks_and_their_backups_restore() {
    let projects = [
        "backups data-directory file source-tree secret password token",
        "image-volume migration read-only-file env-file",
    ];
    let results = crate::lifecycle::Plan::fixed(&projects, "upgrade restore restore-stack").run();
    results.assert_only_known_failures();
    assert!(results.known.is_empty(), "{:?}", results.known);
}

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn a_lost_cluster_of_the_last_release_is_restored_from_its_target() {
    let project = "backups data-directory lockstep migration file source-tree secret password";
    let plan = crate::lifecycle::Plan::fixed(&[project], "lost-cluster");
    crate::lifecycle::Plan { starts_with_release: true, ..plan }.run().assert_only_known_failures();
}

/// Two servers on a database's directory, whose port is open, and a volume that every stack of these files shares.
const UNSAFE_PROJECT: &str = "
x-common: &common {image: 'tiny:1', pull_policy: never, stop_grace_period: 1s}
services:
  db:
    <<: *common
    deploy: {replicas: 2}
    ports: ['@PORT@:5432']
    volumes: ['/usr:/usr:ro', 'rows:/var/lib/postgresql/data']
  web: {<<: *common, volumes: ['/usr:/usr:ro', 'uploads:/uploads']}
volumes: {rows: {}, uploads: {name: uploads}}
";

#[test]
#[ignore = "needs the released binary: `make test-upgrade` runs it"]
fn what_the_last_release_allowed_blocks_no_deploy_and_shows_in_the_status() {
    let bin = tempfile::tempdir().expect("a temporary directory");
    let installed = bin.path().join("swarm");
    std::os::unix::fs::symlink(LATEST.binary(), &installed).expect("the directory is writable");
    let cluster = Cluster::make(Cluster::name_of("unsafe"), 1, &["--swarm", installed.to_str().expect("a UTF-8 path")]);
    objects::build_image(&cluster);
    LATEST.cli(&cluster, 1, "image load -i tiny.tar");
    let file_of = |stack: &str| cluster.dir.path().join(format!("{stack}.yml")).display().to_string();
    for (stack, port) in [("shop", "5432"), ("staging", "5433")] {
        std::fs::write(file_of(stack), UNSAFE_PROJECT.replace("@PORT@", port)).expect("a writable file");
        LATEST.cli(&cluster, 1, &format!("deploy -f {stack}.yml -p {stack}"));
    }
    let processes = container_processes(&cluster);
    // Laptops are often upgraded before the hosts.
    let too_early = cluster.try_swarm(1, &["deploy", "-f", &file_of("shop"), "-p", "shop"]);
    let refusal = String::from_utf8_lossy(&too_early.stderr);
    assert!(!too_early.status.success() && refusal.contains("is older than this client"), "{refusal}");
    assert_eq!(container_processes(&cluster), processes);

    install(&installed);
    cluster.stop_daemon(1);
    cluster.dev(&["start", "1"]);
    wait_until("the feature level rises to 5", SOON, || cluster.host(1).log().contains("feature level rose to 5"));
    cluster.wait_all_ready(1);
    for stack in ["shop", "staging"] {
        cluster.swarm(1, &["deploy", "-f", &file_of(stack), "-p", stack]);
    }
    assert_eq!(container_processes(&cluster), processes);
    let status = String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).into_owned();
    for (problem, remedy) in [
        ("several PostgreSQL servers on volume shop_rows", "run one replica"),
        ("port 5432 opens PostgreSQL to other hosts", "give it an address"),
        ("writes to volume uploads, as stack shop does", "${DATA_VOLUME:-uploads}"),
    ] {
        assert!(status.contains(problem) && status.contains(remedy), "{problem}: {status}");
    }
}

fn with_swarm_upgrade(release: Release) {
    let scene = Scene::up(release, &release.binary(), &["--allow-upgrade"]);
    let (cluster, new) = (&scene.cluster, scene.cluster.dir.path().join("new"));
    // With its symbols, a debug build can exceed the size limit of an upload.
    assert_success("strip", &Command::new("strip").arg("-o").arg(&new).arg(SWARM).output().expect("strip runs"));
    let content = std::fs::read(&new).expect("strip wrote it");
    let is_upgraded =
        |host: &Host| std::fs::read(daemon_binary(cluster, host.index)).expect("it is installed") == content;
    assert!(!cluster.hosts.iter().any(is_upgraded));
    // Nobody supplies the unlock key: each manager hands it to its next process.
    release.cli(cluster, 1, "upgrade new");
    assert!(cluster.hosts.iter().all(is_upgraded));
    scene.assert_undisturbed(1);
    scene.finish();
}

fn host_by_host(release: Release) {
    // All daemons are started through one link. Replacing it is what installing a new version does.
    let bin = tempfile::tempdir().expect("a temporary directory");
    let installed = bin.path().join("swarm");
    std::os::unix::fs::symlink(release.binary(), &installed).expect("the directory is writable");
    let scene = Scene::up(release, &installed, &[]);
    let cluster = &scene.cluster;
    let key = json!({ "UnlockKey": release.cli(cluster, 1, "unlock-key -q").trim() });

    install(&installed);
    // Leaders of either version meet followers and workers of the other.
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let follower = leader % 3 + 1;
    let order = [WORKERS[1], follower, leader, follower % 3 + 1, WORKERS[0]];
    for host in order {
        println!("upgrading host {host}; host {:?} leads", cluster.leader(1));
        assert_eq!(daemon_binary(cluster, host), release.binary());
        cluster.stop_daemon(host);
        cluster.dev(&["start", &host.to_string()]);
        if MANAGERS.contains(&host) {
            assert_eq!(cluster.api(host, "/info")["Swarm"]["LocalNodeState"], "locked");
            let response = cluster.try_api(host, "POST", "/swarm/unlock", Some(&key)).expect("the daemon responds");
            assert_eq!(response.status, 200, "{}", response.text());
        }
        assert_eq!(daemon_binary(cluster, host), std::fs::canonicalize(SWARM).expect("this build exists"));
        scene.assert_undisturbed(host);
    }
    scene.finish();
}

/// A filled cluster of a release, with a client on each host's published port.
struct Scene {
    clients: Vec<Background<Requests>>,
    cluster: Cluster,
    release: Release,
    stored: Value,
    processes: BTreeMap<String, (u32, Option<String>)>,
}

impl Scene {
    fn up(release: Release, binary: &Path, daemon: &[&str]) -> Self {
        let options = [&["--no-join", "--swarm", binary.to_str().expect("a UTF-8 path"), "--"], daemon].concat();
        let cluster = Cluster::make(Cluster::name_of("upgrade"), 5, &options);
        let first = cluster.host(1).address;
        release.cli(&cluster, 1, &format!("init --autolock --advertise-addr {first}"));
        for Host { index, address, .. } in &cluster.hosts[1..] {
            let role = if MANAGERS.contains(index) { "manager" } else { "worker" };
            let token = release.cli(&cluster, 1, &format!("join-token -q {role}"));
            release.cli(&cluster, *index, &format!("join --advertise-addr {address} --token {token} {first}:2377"));
        }
        MANAGERS.into_iter().for_each(|host| cluster.wait_all_ready(host));
        objects::create(&cluster, release);
        let (mut stored, processes) = (state::read(&cluster, release), container_processes(&cluster));
        if daemon.contains(&"--allow-upgrade") {
            // The upgrade is itself the next maintenance run.
            stored.as_object_mut().expect("a map").remove("/maintenance");
        }
        assert_eq!(processes.len(), objects::running_containers(&cluster, release), "{processes:?}");
        let clients = cluster.hosts.iter().map(|host| start_client(host.address)).collect();
        Self { clients, cluster, release, stored, processes }
    }

    fn assert_undisturbed(&self, upgraded: u8) {
        MANAGERS.into_iter().for_each(|host| self.cluster.wait_all_ready(host));
        every_manager_takes_writes(&self.cluster, self.release, upgraded);
        state::assert_intact(&self.cluster, self.release, &self.stored);
        assert_eq!(
            container_processes(&self.cluster),
            self.processes,
            "containers after the upgrade of host {upgraded}"
        );
    }

    fn finish(self) {
        let Self { clients, cluster, release, processes, .. } = self;
        for (host, client) in cluster.hosts.iter().zip(clients) {
            let Requests { succeeded, failed } = client.finish();
            println!("host {}: {succeeded} requests succeeded, {} failed", host.index, failed.len());
            assert!(failed.is_empty() && succeeded > 0, "requests to host {}: {failed:?}", host.index);
        }
        wait_until("the feature level rises to 5", SOON, || {
            cluster.hosts.iter().any(|host| host.log().contains("feature level rose to 5"))
        });
        objects::assert_contents(&cluster, release);
        the_existing_volume_is_adopted_and_moves(&cluster);
        // The new daemons control the containers that the release started, and can use the history that it wrote.
        cluster.swarm(2, &["stack", "rollback", "--accept=secret-reverted", "shop"]);
        assert_eq!(
            cluster.swarm(2, &["service", "exec", "shop_web", "busybox", "cat", "/run/secrets/key"]),
            "sesame 1"
        );
        cluster.swarm(1, &["rm", "--force", "bridged", "attached"]);
        for stack in ["shop", "site", "wiki", "desk"] {
            cluster.swarm(3, &["stack", "rm", stack]);
        }
        wait_until("all containers exit", SOON, || processes.values().all(|(pid, _)| start_time(*pid).is_none()));
    }
}

fn the_existing_volume_is_adopted_and_moves(cluster: &Cluster) {
    let node = || cluster.wait_running(1, "shop_db", 1, SOON).remove(0).node;
    let before = node();
    wait_until("the volume is recorded where its task runs", SOON, || {
        let listed = cluster.api(1, "/cluster-volumes");
        listed["Volumes"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|volume| volume["Name"] == "shop_data" && volume["NodeID"] == before)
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
fn every_manager_takes_writes(cluster: &Cluster, release: Release, round: u8) {
    let file = cluster.dir.path().join("motd").display().to_string();
    for writer in MANAGERS {
        let [old, new] = ["old", "new"].map(|cli| format!("{cli}-{round}-{writer}"));
        release.cli(cluster, writer, &format!("config create {old} {file}"));
        cluster.swarm(writer, &["secret", "create", &new, &file]);
        for reader in MANAGERS {
            assert_eq!(cluster.api(reader, &format!("/configs/{old}"))["Spec"]["Data"], "aGVsbG8=");
            assert_eq!(cluster.api(reader, &format!("/secrets/{new}"))["Spec"]["Name"], new);
        }
    }
    let service =
        format!("{{image: 'tiny:1', volumes: ['{PROGRAMS}'], stop_grace_period: 1s, deploy: {{mode: global}}}}");
    let manager = (round - 1) % 3 + 1;
    let stack = format!("services: {{probe: {service}}}");
    // This build's client does not wait for a deploy on a manager of the release.
    if daemon_binary(cluster, manager) == release.binary() {
        std::fs::write(cluster.dir.path().join("mixed.yml"), stack).expect("the directory is writable");
        release.cli(cluster, manager, "stack deploy --resolve-image=never -c mixed.yml mixed");
    } else {
        cluster.deploy(manager, "mixed", &stack);
    }
    cluster.wait_running(manager, "mixed_probe", cluster.hosts.len(), SOON);
    cluster.swarm(manager, &["stack", "rm", "mixed"]);
    wait_until("its containers are removed", SOON, || {
        cluster
            .hosts
            .iter()
            .all(|host| !cluster.api(host.index, "/containers/json").to_string().contains("mixed_probe"))
    });
}
