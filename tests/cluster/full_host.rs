//! A request costs what its answer needs, however many containers and volumes the host has.

use crate::harness::{Cluster, Probe as _, SOON};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::PathBuf;

const OTHERS: usize = 5;
const REQUESTS: usize = 20;

/// How often one request opens each of the files, rounded down. The daemon's periodic work opens them far less often.
fn opens(files: &[PathBuf], request: impl Fn()) -> usize {
    let watcher = Inotify::init(InitFlags::IN_NONBLOCK).expect("inotify");
    for file in files {
        watcher.add_watch(file, AddWatchFlags::IN_OPEN).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
    (0..REQUESTS).for_each(|_| request());
    std::iter::from_fn(|| watcher.read_events().ok()).flatten().count() / (REQUESTS * files.len())
}

#[test]
fn a_request_for_one_object_reads_no_others() {
    let cluster = Cluster::up("full-host", 1);
    cluster.load_app(1);
    let run = |args: &[&str]| cluster.swarm(1, &[&["run", "-d", "--network=none"], args].concat()).trim().to_owned();
    let (data, id) = (&cluster.host(1).data, run(&["--name=one", "-v", "own:/v", "app:1", "sleep", "999"]));
    let (mut specs, mut exits, mut volumes) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..OTHERS {
        let other = run(&["-v", &format!("other{number}:/v"), "app:1", "true"]);
        cluster.swarm(1, &["wait", &other]);
        specs.push(data.join(format!("containers/{other}/spec.json")));
        exits.push(data.join(format!("containers/{other}/exit.json")));
        volumes.push(data.join(format!("volumes/other{number}")));
    }
    let get = |path: &str| assert_eq!(cluster.try_api(1, "GET", path, None).unwrap().status, 200, "{path}");
    assert_eq!(opens(&exits, || get("/containers/json?all=1")), 1, "a list reads each state once");
    for path in ["/containers/json?all=1", "/info", "/volumes", "/networks/none"] {
        assert_eq!(opens(&specs, || get(path)), 0, "{path}");
    }
    for name in ["one", &id, &id[..12]] {
        for route in ["json", "logs?stdout=1", "top"] {
            assert_eq!(opens(&exits, || get(&format!("/containers/{name}/{route}"))), 0, "{name} {route}");
        }
    }
    assert_eq!(opens(&exits, || drop(cluster.swarm(1, &["exec", "one", "true"]))), 0);
    for path in ["/networks/bridge", "/containers/json?all=1&filters=%7B%22name%22:%5B%22%5Eone%22%5D%7D"] {
        assert_eq!(opens(&exits, || get(path)), 0, "{path}");
    }
    assert!(opens(&volumes, || get("/volumes")) > 0);
    assert_eq!(opens(&volumes, || get("/volumes/own")), 0);

    cluster.swarm(1, &["rename", "one", "two"]);
    get("/containers/two/json");
    assert_eq!(cluster.try_api(1, "GET", "/containers/one/json", None).unwrap().status, 404);
}

/// It continues when this is dropped.
pub struct StoppedShim(Pid);

impl StoppedShim {
    pub fn of(pid: impl std::fmt::Display) -> Self {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the container runs");
        let shim = Pid::from_raw(stat.split(' ').nth(3).and_then(|it| it.parse().ok()).expect("it has a parent"));
        kill(shim, Signal::SIGSTOP).expect("the shim runs");
        Self(shim)
    }
}

impl Drop for StoppedShim {
    fn drop(&mut self) {
        let _ = kill(self.0, Signal::SIGCONT);
    }
}

#[test]
fn a_shim_that_hangs_holds_up_no_other_container() {
    let cluster = Cluster::up("hung-shim", 1);
    cluster.load_app(1);
    for name in ["hung", "other"] {
        cluster.swarm(1, &["run", "-d", "--network=none", "--name", name, "app:1", "sleep", "999"]);
    }
    cluster.swarm(1, &["service", "create", "--no-resolve-image", "--name=task", "app:1", "sleep", "999"]);
    let task = cluster.wait_running(1, "task", 1, SOON).remove(0);
    let pids = || {
        ["hung", &task.container]
            .map(|name| cluster.api(1, &format!("/containers/{name}/json"))["State"]["Pid"].clone())
    };
    let before = pids();
    let stopped = before.each_ref().map(StoppedShim::of);
    let assert_served = || {
        assert_eq!(cluster.api(1, "/containers/other/json")["State"]["Running"], true);
        assert_eq!(cluster.api(1, "/containers/json").as_array().unwrap().len(), 3, "all are listed as running");
    };
    assert_served();
    // A new daemon has never had an answer from those shims.
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    assert_served();
    cluster.swarm(1, &["service", "scale", "-d", "task=2"]);
    cluster.wait_running(1, "task", 2, SOON);
    drop(stopped);
    assert_eq!(pids(), before);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_container_whose_shim_hangs_can_be_stopped_restarted_killed_and_removed() {
        let cluster = Cluster::apart("hung-own", 1);
        cluster.load_app(1);
        let pid = |name: &str| cluster.api(1, &format!("/containers/{name}/json"))["State"]["Pid"].clone();
        let lines = ["restart -t0 restart", "rm --force rm", "kill kill", "exec exec mkdir /late", "stop stop"];
        let before = ["restart", "rm", "kill", "exec"].map(|name| {
            cluster.swarm(1, &["run", "-d", "--network=none", "--name", name, "app:1", "sleep", "999"]);
            pid(name)
        });
        let stopped = before.each_ref().map(StoppedShim::of);
        let script = "trap 'sleep 1; echo cleanly > /data/ended; exit' TERM; touch /ready; sleep 999 & wait";
        cluster.swarm(1, &["run", "-d", "--network=none", "--name=stop", "-vdata:/data", "app:1", "sh", "-c", script]);
        cluster.swarm(1, &["exec", "stop", "sh", "-c", "until [ -e /ready ]; do sleep 0.1; done"]);
        let _stopped = StoppedShim::of(pid("stop"));
        assert_eq!(cluster.api(1, "/containers/exec/stats?stream=0&one-shot=1")["name"], "/exec");
        // Together, because some wait 30 s for the shim.
        let commands = lines.map(|line| cluster.swarm_command(1).args(line.split(' ')).spawn().unwrap());
        assert_eq!(commands.map(|mut command| command.wait().unwrap().success()), [true, true, true, false, true]);
        let ended = cluster.swarm(1, &["run", "--rm", "--network=none", "-vdata:/data", "app:1", "cat", "/data/ended"]);
        assert_eq!(ended, "cleanly\n");
        let runs = |pid: &serde_json::Value| std::fs::read_link(format!("/proc/{pid}/exe")).is_ok();
        assert_eq!(before.each_ref().map(runs), [false, false, false, true]);
        assert!(runs(&pid("restart")));
        drop(stopped);
        // This fails if the exec that timed out has run after all.
        cluster.swarm(1, &["exec", "exec", "sh", "-c", "sleep 1; mkdir /late"]);

        // Both are in that state already.
        cluster.swarm(1, &["start", "restart"]);
        cluster.swarm(1, &["stop", "kill"]);
    }
}
