//! `swarm upgrade`. With `--allow-upgrade`, `swarm dev` gives each host its own copy of the binary.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::harness::daemon::start_time;
use crate::harness::{Cluster, Probe as _, SOON, SWARM, assert_success, wait_for, wait_until};

const STACK: &str = "
services:
  web: {image: 'app:1', ports: ['8080:8080'], stop_grace_period: 1s, deploy: {replicas: REPLICAS}}
";

/// Passes the self-check with the feature level `LEVEL`, and does `ACTION` when it is started as the daemon.
const IMPOSTOR: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int main(int count, char **args) {
    if (strcmp(args[count - 1], "--self-check") != 0) { ACTION; }
    printf("{\"Version\": \"9.0.0\", \"FeatureLevel\": %d}", LEVEL);
    return 0;
}
"#;

/// A cluster whose hosts run a stripped copy of this build, and a service with one task per host.
struct Scene {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Scene {
    fn up(scenario: &str, nodes: u8) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let old = dir.path().join("swarm");
        assert_success("strip", &Command::new("strip").arg("-o").arg(&old).arg(SWARM).output().expect("strip runs"));
        let options = ["--swarm", old.to_str().expect("a UTF-8 path"), "--", "--allow-upgrade"];
        let cluster = Cluster::make(Cluster::name_of(scenario), nodes, &options);
        cluster.wait_all_vote(1);
        cluster.load_app(1);
        cluster.deploy(1, "shop", &STACK.replace("REPLICAS", &nodes.to_string()));
        cluster.wait_running(1, "shop_web", nodes.into(), SOON);
        Self { cluster, dir }
    }

    fn old(&self) -> PathBuf {
        self.dir.path().join("swarm")
    }

    /// The same program with another checksum.
    fn newer(&self) -> PathBuf {
        let path = self.dir.path().join("newer");
        std::fs::copy(self.old(), &path).expect("the directory is writable");
        std::fs::File::options()
            .append(true)
            .open(&path)
            .expect("the copy is writable")
            .write_all(b"newer")
            .expect("the copy is writable");
        path
    }

    fn impostor(&self, level: u32, action: &str) -> PathBuf {
        let (source, path) = (self.dir.path().join("impostor.c"), self.dir.path().join("impostor"));
        std::fs::write(&source, IMPOSTOR.replace("LEVEL", &level.to_string()).replace("ACTION", action))
            .expect("the directory is writable");
        assert_success("cc", &Command::new("cc").arg("-o").arg(&path).arg(source).output().expect("cc runs"));
        path
    }

    fn start(&self, host: u8, file: &Path, options: &[&str]) -> Child {
        let mut command = self.cluster.swarm_command(host);
        command
            .arg("upgrade")
            .arg(file)
            .args(options)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("swarm runs")
    }

    /// Whether the command succeeded, and all that it printed.
    fn finish(command: Child) -> (bool, String) {
        let output = command.wait_with_output().expect("it exits");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        println!("{text}");
        (output.status.success(), text)
    }

    #[track_caller]
    fn upgrade(&self, file: &Path, options: &[&str], succeeds: bool, expected: &str) {
        let (succeeded, text) = Self::finish(self.start(1, file, options));
        assert!(succeeded == succeeds && text.contains(expected), "expected {expected:?} in: {text}");
    }

    fn installed(&self, host: u8) -> PathBuf {
        self.cluster.host(host).data.join("bin/swarm")
    }

    /// The hosts on which `file` is installed. Each daemon must still be the process it was, running its installed file.
    fn hosts_with(&self, file: &Path) -> Vec<u8> {
        let content = std::fs::read(file).expect("the file exists");
        let has = |host: &u8| {
            let running =
                std::fs::metadata(format!("/proc/{}/exe", self.cluster.daemon_pid(*host))).expect("the daemon runs");
            assert_eq!(
                running.ino(),
                std::fs::metadata(self.installed(*host)).expect("it is installed").ino(),
                "host {host}"
            );
            std::fs::read(self.installed(*host)).expect("it is installed") == content
        };
        self.cluster.hosts.iter().map(|host| host.index).filter(has).collect()
    }

    fn wait_nothing_staged(&self) {
        wait_until("staged binaries are removed", SOON, || {
            let dirs = self.cluster.hosts.iter().map(|host| host.data.join("bin/.swarm-upgrade"));
            dirs.flat_map(std::fs::read_dir).flatten().flatten().all(|entry| entry.file_name() == "previous")
        });
    }

    /// How many trials the host has started.
    fn trials(&self, host: u8) -> usize {
        let log = self.cluster.host(host).log();
        log.matches("starting the new binary on trial").count()
    }

    fn all_trials(&self) -> usize {
        self.cluster.hosts.iter().map(|host| self.trials(host.index)).sum()
    }

    /// The process ID and start time of every running container, by container ID.
    fn containers(&self) -> BTreeMap<String, (u64, Option<String>)> {
        let describe = |container: &serde_json::Value| {
            let id = container["Id"].as_str().expect("an ID");
            let pid =
                self.cluster.api(1, &format!("/containers/{id}/json"))["State"]["Pid"].as_u64().expect("a process ID");
            (id.to_owned(), (pid, start_time(pid.try_into().expect("a process ID"))))
        };
        self.cluster.api(1, "/containers/json").as_array().expect("a list").iter().map(describe).collect()
    }
}

#[test]
fn broken_binaries_go_no_further_than_one_node_and_a_good_one_reaches_all_that_opted_in() {
    prereq::require!("cc", "strip");
    let scene = Scene::up("upgrade", 3);
    let (cluster, newer) = (&scene.cluster, scene.newer());
    cluster.stop_daemon(3);
    cluster.dev(&["start", "3", "--", "--log-level", "info"]);
    cluster.wait_all_ready(1);
    cluster.swarm(1, &["update", "--autolock=true"]);
    let containers = scene.containers();
    assert_eq!(containers.len(), 3);

    scene.upgrade(&newer, &["--sha256", &"0".repeat(64)], false, "has the SHA-256");
    scene.upgrade(&newer, &[], false, "has not opted in");
    scene.upgrade("/bin/false".as_ref(), &["--partial"], false, "failed its self-check");
    scene.upgrade(&scene.impostor(1, "abort()"), &["--partial"], false, "supports feature level 1");
    assert_eq!(scene.all_trials(), 0);
    scene.upgrade(&scene.impostor(99, "abort()"), &["--partial"], false, "killed by SIGABRT");
    assert_eq!(scene.all_trials(), 1);
    scene.upgrade(&scene.impostor(99, "pause()"), &["--partial", "--timeout=5s"], false, "not ready within 5 s");
    assert_eq!((scene.all_trials(), scene.hosts_with(&scene.old())), (2, vec![1, 2, 3]));
    scene.wait_nothing_staged();

    scene.upgrade(&newer, &["--partial"], true, "has not opted in");
    assert_eq!(scene.hosts_with(&newer), [1, 2]);
    scene.upgrade(&newer, &["--partial"], true, "no node to upgrade");
    assert_eq!((scene.all_trials(), scene.containers()), (4, containers));
    scene.wait_nothing_staged();
    let previous = scene.installed(1).with_file_name(".swarm-upgrade/previous");
    assert!(std::fs::read(previous).unwrap() == std::fs::read(scene.old()).unwrap());
}

mod long {
    use super::*;
    use crate::harness::wrk::Wrk;
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::process::CommandExt as _;
    use std::time::Duration;

    const WHOLE_RUN: Duration = Duration::from_secs(300);

    /// Load on the published port of every host.
    fn load(cluster: &Cluster) -> Vec<Wrk> {
        let client = std::net::Ipv4Addr::from(u32::from(cluster.host(1).address) & !0xff | 252);
        let add = || Command::new("ip").args(["address", "add", &format!("{client}/24"), "dev", "br0"]).output();
        assert_success("ip address add", &crate::harness::within(&cluster.switch(), add).expect("ip runs"));
        let start = |host: &crate::harness::Host| {
            let answers = || (0..10).all(|_| crate::harness::http::get(host.address, 8080, "/").is_ok());
            wait_until("the published port answers", SOON, answers);
            Wrk::start(&cluster.switch(), &format!("http://{}:8080/", host.address))
        };
        cluster.hosts.iter().map(start).collect()
    }

    #[test]
    #[ignore = "takes over a minute"]
    fn five_hosts_under_load_fail_no_request_and_restart_no_container() {
        prereq::require!("strip", "wrk");
        let scene = Scene::up("upgrade-load", 5);
        let (containers, newer, load) = (scene.containers(), scene.newer(), load(&scene.cluster));
        scene.upgrade(&newer, &[], true, "");
        load.into_iter().for_each(|wrk| wrk.stop().assert_no_failures());
        assert_eq!((scene.hosts_with(&newer), scene.containers()), (vec![1, 2, 3, 4, 5], containers));
    }

    #[test]
    #[ignore = "takes over a minute"]
    fn the_leader_that_took_the_upload_is_killed_halfway() {
        prereq::require!("strip", "wrk");
        let scene = Scene::up("upgrade-kill", 5);
        let (cluster, newer) = (&scene.cluster, scene.newer());
        let leader = wait_for("a leader", SOON, || cluster.leader(1));
        let (mut containers, load) = (scene.containers(), load(cluster));
        let on_leader = cluster.running(1, "shop_web").into_iter().filter(|task| task.node == cluster.node_id(leader));
        let on_leader: Vec<_> = on_leader.map(|task| task.container).collect();
        let command = scene.start(leader, &newer, &[]);
        wait_until("the second node is on trial", WHOLE_RUN, || scene.all_trials() == 2);
        cluster.dev(&["kill", &leader.to_string()]);
        wait_until("the run goes on without that manager", WHOLE_RUN, || scene.all_trials() == 3);
        cluster.dev(&["start", &leader.to_string()]);
        assert!(Scene::finish(command).0);
        load.into_iter().for_each(|wrk| wrk.stop().assert_no_failures());
        assert_eq!((scene.all_trials(), scene.hosts_with(&newer)), (5, vec![1, 2, 3, 4, 5]));
        // The killed node was declared down, so its own task was replaced.
        containers.retain(|id, _| !on_leader.contains(id));
        let now = scene.containers();
        assert!(
            containers.len() == 4 && containers.iter().all(|(id, process)| now.get(id) == Some(process)),
            "{now:?}"
        );
        scene.wait_nothing_staged();
    }

    #[test]
    #[ignore = "takes half a minute"]
    fn a_trial_that_cannot_rejoin_or_loses_power_ends_on_the_old_binary() {
        prereq::require!("strip");
        let scene = Scene::up("upgrade-cut", 3);
        let (cluster, newer, name) = (&scene.cluster, scene.newer(), format!("--node={}-3", scene.cluster.name));
        let command = scene.start(1, &newer, &[&name, "--timeout=10s"]);
        wait_until("the trial starts", WHOLE_RUN, || scene.trials(3) == 1);
        cluster.dev(&["partition", "3"]);
        wait_until("the guard gives up", SOON, || cluster.host(3).data.join("upgrade.json").exists());
        cluster.dev(&["heal"]);
        let (succeeded, text) = Scene::finish(command);
        assert!(!succeeded && text.contains("not ready within 10 s"), "{text}");

        let command = scene.start(1, &newer, &[&name]);
        wait_until("the trial starts", WHOLE_RUN, || scene.trials(3) == 2);
        cluster.power_off(3);
        cluster.dev(&["start", "3"]);
        let (succeeded, text) = Scene::finish(command);
        assert!(!succeeded && text.contains("stopped during the upgrade"), "{text}");
        assert_eq!((scene.all_trials(), scene.hosts_with(&scene.old())), (2, vec![1, 2, 3]));
        scene.wait_nothing_staged();
    }

    /// The test stands in for systemd, with a notification socket, a watchdog and socket activation.
    #[test]
    #[ignore = "takes half a minute"]
    fn a_service_manager_keeps_its_main_process_its_socket_and_its_watchdog() {
        prereq::require!("cc", "strip");
        let scene = Scene::up("upgrade-unit", 1);
        let (cluster, host) = (&scene.cluster, scene.cluster.host(1));
        cluster.stop_daemon(1);
        let notify = cluster.dir.path().join("notify");
        let notifications = UnixDatagram::bind(&notify).unwrap();
        notifications.set_read_timeout(Some(SOON)).unwrap();
        let listener = std::os::unix::net::UnixListener::bind(&host.socket).unwrap();
        let socket = listener.as_raw_fd();
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec 3<&0 </dev/null; LISTEN_PID=$$ WATCHDOG_PID=$$ exec "$@""#, "sh"]);
        command.arg(scene.installed(1)).args(["daemon", "--allow-upgrade", "--config-file=/dev/null", "-H", "fd://"]);
        command.arg("--data-dir").arg(&host.data).arg("--run-dir").arg(host.socket.parent().unwrap());
        command.env("NOTIFY_SOCKET", &notify).env("WATCHDOG_USEC", "4000000").env("LISTEN_FDS", "1");
        // SAFETY: the closure makes one system call.
        unsafe { command.pre_exec(move || Ok(nix::errno::Errno::result(libc::dup2(socket, 0)).map(drop)?)) };
        let mut daemon = cluster.within(1, || command.spawn().unwrap());
        let received = std::thread::spawn(move || {
            let receive = || {
                let mut message = [0; 64];
                let length = notifications.recv(&mut message).unwrap();
                Some(String::from_utf8(message[..length].to_vec()).unwrap()).filter(|state| state != "STOPPING=1")
            };
            std::iter::from_fn(receive).collect::<Vec<_>>()
        });
        cluster.wait_all_ready(1);
        let (containers, newer) = (scene.containers(), scene.newer());

        scene.upgrade(&scene.impostor(99, "pause()"), &["--timeout=5s"], false, "not ready within 5 s");
        scene.upgrade(&newer, &[], true, "");
        let running = std::fs::read(format!("/proc/{}/exe", daemon.id())).unwrap();
        assert!(running == std::fs::read(newer).unwrap());
        assert_eq!(scene.containers(), containers);

        // A stop during a trial is a stop, not a rollback into a running daemon.
        let started = scene.dir.path().join("started");
        let action = format!(r#"if (!getenv("NOTIFY_SOCKET")) fopen("{}", "w"); pause()"#, started.display());
        let mut upgrade = scene.start(1, &scene.impostor(99, &action), &["--detach"]);
        wait_until("the trial starts, without the notification socket", SOON, || started.exists());
        kill(Pid::from_raw(daemon.id().cast_signed()), Signal::SIGTERM).unwrap();
        assert!(wait_for("the daemon exits", SOON, || daemon.try_wait().unwrap()).success());
        upgrade.wait().unwrap();
        let received = received.join().unwrap();
        assert_eq!(received.iter().filter(|state| *state == "READY=1").count(), 3, "{received:?}");
        // Between the two extensions of the first upgrade, the guard ran for 5 s.
        let guarded = received.split(|state| state.starts_with("EXTEND_TIMEOUT_USEC=")).nth(1).unwrap();
        assert!(guarded.len() >= 3 && guarded.iter().all(|state| state == "WATCHDOG=1"), "{received:?}");
    }
}
