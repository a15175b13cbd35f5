//! A file system that hangs, as NFS does without its server, holds up only the work that needs it.

use crate::harness::{Cluster, Probe as _, SOON, SWARM, assert_success, wait_until};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// More than a node prepares at once.
const STUCK_REPLICAS: usize = 10;

/// A FUSE mount whose server never responds. It covers a directory until it is dropped.
pub struct HungMount {
    path: PathBuf,
    _device: File,
}

impl HungMount {
    pub fn over(path: PathBuf) -> Self {
        let device = File::options().read(true).write(true).open("/dev/fuse").expect("the kernel has FUSE");
        let options = format!("fd={},rootmode=40000,user_id=0,group_id=0,allow_other", device.as_raw_fd());
        mount(Some("hung"), &path, Some("fuse"), MsFlags::empty(), Some(options.as_str())).expect("root may mount");
        Self { path, _device: device }
    }
}

impl Drop for HungMount {
    fn drop(&mut self) {
        // Forcing it also ends the calls that wait.
        let _ = umount2(&self.path, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH);
    }
}

/// One blocking call would stop this daemon's only worker thread.
fn node_with_one_worker(scenario: &str) -> Cluster {
    let cluster = Cluster::up(scenario, 1);
    cluster.stop_daemon(1);
    let mut start = Command::new(SWARM);
    start.args(["dev", "start", "--name", &cluster.name, "1"]).env("TOKIO_WORKER_THREADS", "1");
    assert_success("swarm dev start", &start.output().expect("swarm runs"));
    let variables = std::fs::read(format!("/proc/{}/environ", cluster.daemon_pid(1))).expect("the daemon runs");
    assert!(String::from_utf8_lossy(&variables).contains("TOKIO_WORKER_THREADS=1"));
    cluster.wait_all_ready(1);
    cluster
}

fn node_works_beside_a_hung_mount(scenario: &str, duration: Duration) {
    let cluster = node_with_one_worker(scenario);
    cluster.load_app(1);
    let swarm = |line: &str| cluster.swarm(1, &line.split_whitespace().collect::<Vec<_>>());
    let create = "service create --detach --no-resolve-image --stop-signal KILL";
    let share = cluster.dir.path().join("share");
    std::fs::create_dir(&share).expect("a directory");
    let hung = HungMount::over(share.clone());
    let share = share.display().to_string();

    let bind = format!("--mount type=bind,source={share},target=/data");
    swarm(&format!("{create} --name stuck --replicas {STUCK_REPLICAS} {bind} app:1"));
    swarm(&format!("{create} --name removed {bind} app:1"));
    let mut backup = cluster.swarm_command(1);
    backup.args(["backup", "target", "create", "nas", &share]).env("SWARM_BACKUP_PASSPHRASE", "correct horse battery");
    let backup = backup.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().expect("swarm runs");
    let reason = format!("waiting for {share}, whose file system does not respond");
    wait_until("each task says what it waits for", SOON, || {
        swarm("service ps --no-trunc stuck").matches(&reason).count() == STUCK_REPLICAS
    });
    swarm("service rm removed");

    let status = || cluster.api(1, "/nodes")[0]["Status"].clone();
    let (began, before) = (Instant::now(), status());
    assert_eq!(before["State"], "ready");
    swarm(&format!("{create} --name web --replicas 0 --mount source=own,target=/data app:1"));
    for replicas in [2, 0].into_iter().cycle() {
        swarm(&format!("service scale --detach web={replicas}"));
        cluster.wait_running(1, "web", replicas, SOON);
        assert_eq!(status(), before);
        if replicas == 0 && began.elapsed() > duration {
            break;
        }
    }
    let refusal = backup.wait_with_output().expect("it ends").stderr;
    let refusal = String::from_utf8_lossy(&refusal);
    assert!(refusal.contains(&format!("the file system of {share} does not respond")), "{refusal}");

    drop(hung);
    cluster.wait_running(1, "stuck", STUCK_REPLICAS, SOON);
}

#[test]
fn other_tasks_start_and_stop_and_the_waiting_ones_start_afterwards() {
    node_works_beside_a_hung_mount("hung", Duration::ZERO);
}

mod long {
    #[test]
    #[ignore = "takes over two minutes"]
    fn the_node_stays_ready_for_two_minutes() {
        super::node_works_beside_a_hung_mount("hung-long", super::Duration::from_secs(120));
    }
}
