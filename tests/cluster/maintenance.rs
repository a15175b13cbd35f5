//! `node maintain` and `node lock`. The hosts' command is a script that does what the test tells it to.

use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_for, wait_until};
use std::path::PathBuf;
use std::process::{Child, Output, Stdio};
use std::time::Duration;

const WHOLE_RUN: Duration = Duration::from_secs(400);
/// Logs the host's number, and exits with the status that the test writes for this call.
const COMMAND: &str = r#"host=$(hostname); echo "${host##*-}" >>runs; call=$(wc -l <runs)
while [ -e runs ] && [ ! -s "exit.$call" ]; do sleep 0.05; done; exit "$(cat "exit.$call")""#;

/// The database notes in its volume that it was stopped cleanly.
fn stack(replicas: u8) -> String {
    format!(
        r#"
services:
  web: {{image: 'app:1', pull_policy: never, init: true, ports: ['8080:8080'], deploy: {{replicas: {replicas}}}}}
  db:
    image: app:1
    pull_policy: never
    command: [sh, -c, 'trap "echo stopped >>/data/db; exit" TERM; echo started >>/data/db; sleep 9999 & wait']
    volumes: ['data:/data']
volumes: {{data: {{}}}}
"#
    )
}

struct Scene {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Scene {
    fn up(name: &str, hosts: u8) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let command = format!("cd '{}'; {COMMAND}", dir.path().display());
        Self { cluster: Cluster::up_with(name, hosts, &["--maintenance-command", &command]), dir }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The hosts whose command has started, in order.
    fn runs(&self) -> Vec<u8> {
        let runs = std::fs::read_to_string(self.file("runs")).unwrap_or_default();
        runs.lines().map(|line| line.parse().expect("a host number")).collect()
    }

    /// Waits for the command's call with this number, from 1, and returns its host.
    fn call(&self, call: usize) -> u8 {
        wait_for(&format!("call {call} of the command"), WHOLE_RUN, || self.runs().get(call - 1).copied())
    }

    fn exit(&self, call: usize, status: u8) {
        std::fs::write(self.file(&format!("exit.{call}")), status.to_string()).expect("the directory is writable");
    }

    fn start(&self, host: u8, args: &[&str]) -> Child {
        let mut command = self.cluster.swarm_command(host);
        command
            .args(args)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("swarm runs")
    }

    fn reboot(&self, host: u8) {
        self.cluster.power_off(host);
        self.cluster.dev(&["start", &host.to_string()]);
    }

    fn name(&self, host: u8) -> String {
        format!("{}-{host}", self.cluster.name)
    }

    fn availability(&self, host: u8) -> String {
        self.cluster.swarm(1, &["node", "inspect", "-f", "{{.Spec.Availability}}", &self.name(host)]).trim().to_owned()
    }

    /// Deploys the stack, and returns the database's node.
    fn deploy(&self, replicas: u8) -> String {
        self.cluster.load_app(1);
        self.cluster.deploy(1, "shop", &stack(replicas));
        self.cluster.wait_running(1, "shop_web", replicas.into(), SOON);
        self.cluster.wait_running(1, "shop_db", 1, SOON).remove(0).node
    }

    /// Every host was maintained once and is in service, and the database was stopped once, and kept its data.
    fn assert_done(&self, client: Child, home: &str) {
        let output = finish(client);
        assert_success("swarm node maintain", &output);
        let (hosts, text) = (self.cluster.hosts.len(), said(&output));
        eprintln!("{text}");
        assert!(text.contains(&format!("maintenance completed, {hosts} of {hosts} nodes done")));
        assert!(text.contains("warning: service shop_db will be down") && !text.contains("shop_web will"));
        let mut runs = self.runs();
        runs.sort_unstable();
        assert_eq!(runs, self.cluster.hosts.iter().map(|host| host.index).collect::<Vec<_>>());
        assert!(runs.iter().all(|host| self.availability(*host) == "active"));
        assert_eq!(self.cluster.wait_running(1, "shop_db", 1, SOON)[0].node, home);
        let data = || self.cluster.swarm(1, &["service", "exec", "shop_db", "cat", "/data/db"]);
        wait_until("the database has written", SOON, || data().ends_with("started\n"));
        assert_eq!(data(), "started\nstopped\nstarted\n");
    }
}

fn finish(mut client: Child) -> Output {
    wait_for("the client exits", WHOLE_RUN, || client.try_wait().expect("it is our child"));
    client.wait_with_output().expect("it is our child")
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[track_caller]
fn assert_fails(output: &Output, status: i32, text: &str) {
    assert!(output.status.code() == Some(status) && said(output).contains(text), "{}: {}", output.status, said(output));
}

#[test]
fn all_hosts_reboot_in_turn_and_a_volume_returns_with_its_node() {
    let scene = Scene::up("maintain", 3);
    let (cluster, home) = (&scene.cluster, scene.deploy(2));
    let client = scene.start(1, &["node", "maintain", "--all"]);
    for call in 1..=3 {
        let host = scene.call(call);
        assert_ne!(wait_for("a leader", SOON, || cluster.leader(host)), host, "the leader hands over first");
        assert_eq!(scene.availability(host), "drain");
        scene.reboot(host);
        scene.exit(call, 0);
    }
    scene.assert_done(client, &home);
}

#[test]
fn a_failure_pauses_the_run_and_the_lock_outlives_its_holder() {
    let scene = Scene::up("maintain-pause", 2);
    let (cluster, worker) = (&scene.cluster, scene.name(2));
    cluster.swarm(1, &["node", "demote", &worker]);
    wait_until("host 2 is a worker", SOON, || !cluster.swarm(1, &["node", "ls"]).contains("Reachable"));
    cluster.swarm(1, &["node", "update", "--availability", "pause", &worker]);
    let lock = |args: &[&str]| cluster.try_swarm(1, &[&["node", "lock"], args].concat());

    scene.exit(1, 3);
    let failure = format!("{worker}: the command exited with status 3");
    assert_fails(&cluster.try_swarm(1, &["node", "maintain", "--all", "--timeout", "5s"]), 1, &failure);
    assert_fails(&cluster.try_swarm(1, &["status"]), 2, &format!("paused: {failure}"));
    assert_fails(&lock(&["--no-wait", "--", "true"]), 125, "held by a paused maintenance run");

    let client = scene.start(1, &["node", "maintain", "--resume"]);
    assert_eq!(scene.call(2), 2);
    cluster.power_off(2);
    let absent = format!("{worker} did not return within 5 s");
    assert_fails(&finish(client), 1, &absent);
    assert_fails(&cluster.try_swarm(1, &["status"]), 2, &absent);
    scene.exit(2, 0);
    cluster.dev(&["start", "2"]);
    wait_until("the late node has its availability back", SOON, || scene.availability(2) == "pause");
    assert!(cluster.swarm(1, &["node", "maintain", "--cancel"]).contains("cancelled, 1 of 2 nodes done"));
    assert_eq!(scene.runs(), [2, 2]);

    assert_fails(&lock(&["--", "sh", "-c", "exit 42"]), 42, "");
    // The command kills its client.
    assert_eq!(lock(&["--", "sh", "-c", "kill -9 $PPID"]).status.code(), None);
    assert_fails(&lock(&["--no-wait", "--", "true"]), 125, "the maintenance lock is held by process");
    let waiting = scene.start(1, &["node", "lock", "--node", &worker, "--", "echo", "mine"]);
    assert_success("swarm node lock --release", &lock(&["--release"]));
    assert_eq!(finish(waiting).stdout, b"mine\n");
}

mod long {
    use super::*;
    use crate::harness::http::get;
    use crate::harness::wrk::Wrk;

    /// The load enters at one host, as from a load balancer that has chosen it. Only that host's daemon restarts; the
    /// others lose all their processes.
    fn five_hosts_under_load(name: &str, kills_leader: bool) {
        prereq::require!("wrk");
        let scene = Scene::up(name, 5);
        let (cluster, home) = (&scene.cluster, scene.deploy(3));
        let entry = wait_for("a leader", SOON, || cluster.leader(1)) % 5 + 1;
        let address = cluster.host(entry).address;
        wait_until("the published port answers", SOON, || (0..10).all(|_| get(address, 8080, "/").is_ok()));
        let load = Wrk::start(&cluster.client_namespace(), &format!("http://{address}:8080/"));
        let client = scene.start(1, &["node", "maintain", "--all"]);
        let mut killed: Option<u8> = None;
        for call in 1..=5 {
            let host = scene.call(call);
            if let Some(leader) = killed.take() {
                assert_ne!(host, leader);
                cluster.dev(&["start", &leader.to_string()]);
            }
            if host == entry {
                cluster.stop_daemon(host);
                cluster.dev(&["start", &host.to_string()]);
            } else {
                scene.reboot(host);
            }
            scene.exit(call, 0);
            if kills_leader && call == 2 {
                let is_draining =
                    || cluster.swarm(entry, &["node", "maintain", "--status"]).contains("2 of 5 nodes done");
                wait_until("the third node's turn begins", WHOLE_RUN, is_draining);
                let leader = wait_for("a leader", SOON, || cluster.leader(entry));
                assert_ne!(leader, entry, "leadership moved by itself: the machine is overloaded");
                cluster.dev(&["kill", &leader.to_string()]);
                killed = Some(leader);
            }
        }
        scene.assert_done(client, &home);
        load.stop().assert_no_failures();
    }

    #[test]
    #[ignore = "takes about a minute"]
    fn five_hosts_under_load_fail_no_request() {
        five_hosts_under_load("maintain-load", false);
    }

    #[test]
    #[ignore = "takes about a minute"]
    fn no_request_fails_when_the_leader_is_killed_halfway() {
        five_hosts_under_load("maintain-kill", true);
    }
}
