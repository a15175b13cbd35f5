//! rsyslog over plain TCP and systemd-journald receive every line, however they are stopped in between.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::{Cluster, Probe as _, SOON, tool, wait_until};

const STACK: &str = "services:
  syslog: &app {image: app:1, pull_policy: never, stop_signal: KILL}
  journald:
    <<: *app
    logging: {driver: journald, options: {tag: numbers, max-size: 64k, max-file: 1000}}
";
const DAEMON: &str =
    "--log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:514 --log-opt max-size=64k --log-opt max-file=1000";
const JOURNALD: &str =
    "[Journal]\nStorage=volatile\nRuntimeMaxUse=1G\nRateLimitBurst=0\nReadKMsg=no\nForwardToSyslog=no\n";
const DELIVERY: Duration = Duration::from_secs(120);

/// Gives this thread and its children a network and a `/run` of their own, so that the host's journal is out of reach.
fn isolate() {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).expect("this test runs as root");
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).expect("mounts are private");
    mount(Some("tmpfs"), "/run", Some("tmpfs"), MsFlags::empty(), none).expect("root may mount");
    std::fs::create_dir_all("/run/systemd/journald.conf.d").expect("/run is writable");
    std::fs::write("/run/systemd/journald.conf.d/zz-test.conf", JOURNALD).expect("/run is writable");
}

/// rsyslogd and systemd-journald, until dropped.
struct Collectors([Child; 2]);

impl Collectors {
    fn start(cluster: &Cluster) -> Self {
        let config = cluster.dir.path().join("rsyslog.conf");
        let text = format!(
            r#"module(load="imtcp")
            main_queue(queue.timeoutShutdown="60000")
            input(type="imtcp" address="127.0.0.1" port="514")
            template(name="text" type="string" string="%msg%\n")
            action(type="omfile" file="{}" template="text")"#,
            syslog_file(cluster).display()
        );
        std::fs::write(&config, text).expect("the directory is writable");
        let mut rsyslog = Command::new(tool("rsyslogd"));
        rsyslog.args(["-n", "-iNONE", "-f"]).arg(config).arg("-M").arg(prereq::tools_dir().join("rsyslog-modules"));
        // It would otherwise configure the kernel's auditing.
        let mut journald = Command::new("setpriv");
        journald.args(["--bounding-set", "-audit_control,-audit_read"]).arg(tool("systemd-journald"));
        journald.env("SYSTEMD_LOG_TARGET", "console");
        Self(cluster.within(1, || [rsyslog, journald].map(|mut command| command.spawn().expect("it starts"))))
    }

    fn signal(&self, signal: Signal) {
        self.0.iter().for_each(|child| kill(Pid::from_raw(child.id().cast_signed()), signal).expect("it exists"));
    }

    fn terminate(mut self) {
        self.signal(Signal::SIGTERM);
        self.0.iter_mut().for_each(|child| drop(child.wait()));
    }
}

impl Drop for Collectors {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|child| drop(child.kill().and_then(|()| child.wait())));
    }
}

fn syslog_file(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("syslog")
}

fn numbers(text: &[u8]) -> BTreeSet<u32> {
    String::from_utf8_lossy(text).lines().filter_map(|line| line.trim().parse().ok()).collect()
}

fn wait_for_lines(cluster: &Cluster, last: u32) {
    let journal = || {
        let arguments = ["-D", "/run/log/journal", "-o", "cat", "CONTAINER_TAG=numbers"];
        Command::new(tool("journalctl")).args(arguments).output().expect("journalctl runs").stdout
    };
    let is_complete = |text: Vec<u8>| numbers(&text).range(1..=last).count() == last as usize;
    let syslog = || std::fs::read(syslog_file(cluster)).unwrap_or_default();
    wait_until(&format!("rsyslog has lines 1 to {last}"), DELIVERY, || is_complete(syslog()));
    wait_until(&format!("journald has lines 1 to {last}"), DELIVERY, || is_complete(journal()));
}

/// `lines` are written in five parts. The collectors are paused for `outage`, and later terminated for as long.
fn every_line_arrives(scenario: &str, lines: u32, outage: Duration) {
    prereq::require!("rsyslogd", "systemd-journald", "journalctl");
    isolate();
    let cluster = Cluster::up_with(scenario, 1, &DAEMON.split(' ').collect::<Vec<_>>());
    let swarm = |line: &str| cluster.swarm(1, &line.split(' ').collect::<Vec<_>>());
    cluster.load_app(1);
    // No collector runs yet.
    cluster.deploy(1, "log", STACK);
    let containers = ["log_syslog", "log_journald"].map(|service| {
        cluster.wait_running(1, service, 1, SOON);
        swarm(&format!("ps -q --filter name={service}")).trim().to_owned()
    });
    let write = |part: u32| {
        let (first, last) = ((part - 1) * lines / 5 + 1, part * lines / 5);
        for container in &containers {
            cluster.swarm(1, &["exec", container, "sh", "-c", &format!("seq {first} {last} > /proc/1/fd/1")]);
        }
        last
    };
    let collectors = Collectors::start(&cluster);
    wait_for_lines(&cluster, write(1));

    collectors.signal(Signal::SIGSTOP);
    let written = write(2);
    std::thread::sleep(outage);
    collectors.signal(Signal::SIGCONT);
    wait_for_lines(&cluster, written);

    // The lines are in the kernel's buffers when the collectors die.
    collectors.signal(Signal::SIGSTOP);
    let written = write(3);
    let local = |service: &str| numbers(swarm(&format!("service logs --raw {service}")).as_bytes()).len();
    wait_until("service logs has every line", SOON, || {
        local("log_syslog") + local("log_journald") == 2 * written as usize
    });
    drop(collectors);
    let collectors = Collectors::start(&cluster);
    wait_for_lines(&cluster, written);

    write(4);
    collectors.terminate();
    write(5);
    let extra = lines + 1;
    swarm(&format!("run --rm --network none app:1 echo {extra}"));
    swarm(&format!("run --rm --network none --log-driver journald --log-opt tag=numbers app:1 echo {extra}"));
    swarm("service rm log_syslog");
    wait_until("its container is removed", SOON, || swarm("ps -aq --filter name=log_syslog").is_empty());
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    std::thread::sleep(outage);
    let _collectors = Collectors::start(&cluster);
    wait_for_lines(&cluster, extra);
    let is_empty = |dir: &Path| std::fs::read_dir(dir).expect("it exists").next().is_none();
    wait_until("the shipped logs are deleted", DELIVERY, || is_empty(&cluster.host(1).data.join("unshipped-logs")));
}

#[test]
fn collectors_that_are_paused_killed_and_terminated_get_every_line() {
    every_line_arrives("logs", 5_000, Duration::ZERO);
}

#[test]
#[ignore = "takes two minutes: make test-log-drivers"]
fn collectors_that_are_away_for_30_s_get_all_of_100_000_lines() {
    every_line_arrives("logs-full", 100_000, Duration::from_secs(30));
}
