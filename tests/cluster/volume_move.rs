//! Moving a volume between hosts under a writing task, while daemons are killed; drain, prune, export and import.

use crate::harness::{Cluster, Probe as _, SOON, wait_for, wait_until};
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::PathBuf;

/// Appends ascending numbers to a file, and continues where the file ends.
const STACK: &str = "
services:
  db:
    image: app:1
    entrypoint: [sh, -c, 'while :; do echo $$(($$(cat /data/rows | wc -l) + 1)) >> /data/rows; sleep 0.05; done']
    volumes: ['data:/data', 'wal:/wal']
    stop_grace_period: 1s
volumes: {data: {}, wal: {}}
";
const BLOB_BYTES: usize = 4 << 20;

fn data(cluster: &Cluster, host: u8, volume: &str) -> PathBuf {
    cluster.host(host).data.join("volumes").join(volume).join("_data")
}

fn rows(cluster: &Cluster, host: u8) -> String {
    fs::read_to_string(data(cluster, host, "shop_data").join("rows")).unwrap_or_default()
}

/// Deploys the stack, and returns the host that its task writes on once the volume is recorded.
fn deploy(cluster: &Cluster) -> u8 {
    cluster.load_app(1);
    cluster.deploy(1, "shop", STACK);
    let mut hosts = cluster.hosts.iter().map(|host| host.index).cycle();
    let source = wait_for("the task writes", SOON, || hosts.next().filter(|host| !rows(cluster, *host).is_empty()));
    wait_until("both volumes are recorded", SOON, || {
        cluster.api(1, "/cluster-volumes")["Volumes"].as_array().is_some_and(|volumes| volumes.len() == 2)
    });
    source
}

/// Holds every pass in the middle of the volume until it is dropped: opening a file with a write lease blocks.
fn gate(cluster: &Cluster, host: u8) -> File {
    let dir = data(cluster, host, "shop_data");
    fs::write(dir.join("blob"), vec![7; BLOB_BYTES]).expect("the volume is writable");
    let gate = File::create(dir.join("gate")).expect("the volume is writable");
    // SAFETY: the descriptor is open, and neither call takes a pointer. Without an owner, no SIGIO is sent.
    let results = unsafe {
        [
            libc::fcntl(gate.as_raw_fd(), libc::F_SETLEASE, libc::F_WRLCK),
            libc::fcntl(gate.as_raw_fd(), libc::F_SETOWN, 0),
        ]
    };
    assert_eq!(results, [0, 0], "{}", std::io::Error::last_os_error());
    gate
}

fn start_move(cluster: &Cluster, to: u8) {
    cluster.swarm(1, &["volume", "move", "--detach", "shop_data", &cluster.node_id(to)]);
    wait_until("the copy has begun", SOON, || {
        cluster.api(1, "/cluster-volumes/shop_data")["Move"]["CopiedBytes"].as_i64() > Some(0)
    });
}

fn assert_continues(cluster: &Cluster, from: u8, to: u8) {
    let old = rows(cluster, from);
    wait_until("the task writes on the target", SOON, || rows(cluster, to).len() > old.len());
    assert!(rows(cluster, to).starts_with(&old), "rows were lost");
    assert_eq!(rows(cluster, from), old, "the old copy is still being written");
}

#[test]
fn a_move_resumes_after_each_daemon_is_killed_and_loses_no_row() {
    let cluster = Cluster::up("volmove", 3);
    let source = deploy(&cluster);
    let target = source % 3 + 1;
    let gate = gate(&cluster, source);
    start_move(&cluster, target);

    // One of the three is the leader when it is killed.
    for host in [target, target % 3 + 1, source] {
        cluster.dev(&["kill", &host.to_string()]);
        cluster.dev(&["start", &host.to_string()]);
        cluster.wait_all_ready(host);
    }
    assert!(!data(&cluster, target, "shop_data").exists(), "a partial copy is visible as a volume");
    drop(gate);

    let node = cluster.node_id(target);
    wait_until("both volumes have arrived", SOON, || {
        ["shop_data", "shop_wal"].iter().all(|name| {
            let volume = cluster.api(1, &format!("/cluster-volumes/{name}"));
            assert_eq!(volume["Error"], "", "the move was given up");
            volume["NodeID"] == node.as_str()
        })
    });
    assert_continues(&cluster, source, target);
    assert!(fs::read(data(&cluster, target, "shop_data").join("blob")).expect("it was copied") == [7; BLOB_BYTES]);
    let listed =
        cluster.swarm(1, &["volume", "ls", "--cluster", "-f", "name=data", "--format", "{{.Status}}:{{.Users}}"]);
    assert_eq!(listed, "current:shop_db\nold copy:\n");
}

#[test]
fn a_drain_moves_volumes_only_when_asked_and_nothing_else_deletes_them() {
    let cluster = Cluster::up("voldrain", 2);
    let source = deploy(&cluster);
    let (target, node) = (3 - source, cluster.node_id(source));
    let fails = |args: &[&str]| {
        let output = cluster.try_swarm(target, args);
        assert!(!output.status.success(), "{args:?} succeeded");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };

    let gate = gate(&cluster, source);
    start_move(&cluster, target);
    cluster.swarm(1, &["volume", "move", "--cancel", "shop_data"]);
    drop(gate);
    let staged = cluster.host(target).data.join("volumes/.transfer/incoming/shop_data");
    wait_until("the partial copy is deleted", SOON, || !staged.exists());

    cluster.swarm(target, &["volume", "create", "shop_wal"]);
    fs::write(data(&cluster, target, "shop_wal").join("file"), "other data").expect("the volume exists");
    assert!(fails(&["volume", "move", "shop_data"]).contains("has a separate volume named shop_wal"));
    cluster.swarm(target, &["volume", "rm", "--force", "shop_wal"]);

    let refusal = fails(&["node", "update", "--availability", "drain", &node]);
    assert!(refusal.contains("shop_db.1 (volume shop_data)") && refusal.contains("--move-volumes"), "{refusal}");
    cluster.swarm(target, &["node", "update", "--availability", "drain", "--move-volumes", &node]);
    assert_continues(&cluster, source, target);

    cluster.swarm(1, &["service", "scale", "shop_db=0"]);
    wait_until("no container is left", SOON, || cluster.swarm(1, &["ps", "--all", "--quiet"]).is_empty());
    for host in [source, target] {
        wait_until("the old copy can be pruned", SOON, || {
            cluster.swarm(host, &["volume", "prune", "--all", "--force"]);
            !data(&cluster, source, "shop_data").exists()
        });
    }
    let archive = cluster.dir.path().join("data.tar").display().to_string();
    cluster.swarm(source, &["volume", "export", "--output", &archive, "shop_data"]);
    let refusal = fails(&["volume", "import", "--input", &archive, "shop_data"]);
    assert!(refusal.contains("is not empty"), "{refusal}");
    cluster.swarm(target, &["volume", "import", "--input", &archive, "--node", &node, "restored"]);
    let restored = fs::read_to_string(data(&cluster, source, "restored").join("rows")).expect("it was imported");
    assert_eq!(restored, rows(&cluster, target));
    assert_eq!(cluster.api(1, "/cluster-volumes/restored")["NodeID"], node.as_str());

    // The record of a deleted volume does not stop a drain.
    cluster.swarm(source, &["volume", "rm", "restored"]);
    wait_until("the removal is reported", SOON, || cluster.api(1, "/cluster-volumes/restored")["Removed"] == true);
    let list = ["volume", "ls", "--cluster", "--filter", "name=restored", "--format", "{{.Status}}"];
    assert_eq!(cluster.swarm(1, &list).trim(), "", "a deleted volume leaves the list");
    let forecast = cluster.swarm(1, &["node", "plan-loss", &node]);
    assert!(!forecast.contains("volume restored"), "{forecast}");
    cluster.swarm(target, &["node", "update", "--availability", "drain", "--move-volumes", &node]);

    cluster.swarm(1, &["volume", "release", "--force", "restored"]);
    assert!(fails(&["volume", "move", "restored"]).contains("no record of volume restored"));

    // An import must not be sent to a holder that has been removed.
    cluster.swarm(1, &["volume", "import", "--input", &archive, "--node", &cluster.node_id(2), "orphan"]);
    let removed = cluster.node_id(2);
    cluster.swarm(1, &["node", "demote", &removed]);
    wait_until("the node is removed", SOON, || {
        cluster.try_swarm(1, &["node", "rm", "--force", &removed]).status.success()
    });
    let refusal = cluster.try_swarm(1, &["volume", "import", "--input", &archive, "orphan"]).stderr;
    assert!(String::from_utf8_lossy(&refusal).contains("held by a node that was removed"));
}
