//! A host with one core has one async worker. A write on that thread would stop the heartbeats while the disk stalls.

use crate::harness::power::Disks;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, tool};
use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;
use std::process::Command;
use std::time::Duration;

/// Twice as long as a node may be silent.
const STALL: Duration = Duration::from_secs(6);

#[test]
fn a_worker_with_one_core_keeps_its_tasks_while_its_disk_stalls() {
    prereq::require!("mkfs.ext4");
    let mut cores = CpuSet::new();
    cores.set(sched_getcpu().unwrap()).unwrap();
    sched_setaffinity(Pid::from_raw(0), &cores).unwrap();
    let _disks = Disks::create("stall", 2, 512 << 20);
    let cluster = Cluster::make(Cluster::name_of("stall"), 2, &["--managers", "1"]);
    cluster.load_app(1);
    let create = "service create --detach --no-resolve-image --name web --constraint node.role==worker app:1";
    cluster.swarm(1, &Vec::from_iter(create.split(' ')));
    let first = cluster.wait_running(1, "web", 1, SOON).remove(0);

    let fsfreeze = |flag: &str| {
        let output = Command::new(tool("fsfreeze")).arg(flag).arg(&cluster.host(2).data).output().unwrap();
        assert_success("fsfreeze", &output);
    };
    // No assertion comes before the thaw, because a frozen file system could not be removed.
    fsfreeze("--freeze");
    let scaled = cluster.try_swarm(1, &["service", "scale", "--detach", "web=2"]);
    let nodes = std::thread::scope(|scope| {
        // The worker saves an audit record of this request, and responds only after the thaw.
        scope.spawn(|| cluster.try_swarm(2, &["rm", "absent"]));
        std::thread::sleep(STALL);
        let nodes = cluster.try_swarm(1, &["node", "ls", "--format", "{{.Status}}"]);
        fsfreeze("--unfreeze");
        nodes
    });

    assert_success("service scale", &scaled);
    assert_eq!(String::from_utf8_lossy(&nodes.stdout), "Ready\nReady\n");
    assert!(cluster.wait_running(1, "web", 2, SOON).iter().any(|task| task.id == first.id));
    // Gossip alone would keep the node ready for this long.
    let log = cluster.host(2).log();
    assert_eq!(log.matches("connected to the leader").count(), 1, "the session was lost");
    assert!(log.contains("action=container.remove"), "the request was not audited");
}
