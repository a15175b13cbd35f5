//! What a service manager asks of the daemon: reload, readiness, shutdown and cleanup. `make test-vm` does the same with
//! systemd itself.

use crate::harness::{Cluster, SOON, SWARM, assert_success, wait_for, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

/// Exits with 0 a moment after its stop signal, and is restarted only after a failure.
const STACK: &str = "
services:
  db:
    image: app:1
    command: [sh, -c, 'trap \"sleep 0.5; echo clean >> /out/log; exit 0\" USR1; echo up >> /out/log; while :; do sleep 0.1; done']
    stop_signal: SIGUSR1
    stop_grace_period: 30s
    pre_stop: [{command: [sh, -c, 'echo hook >> /out/log']}]
    volumes: ['OUT:/out']
    ports: ['8080:80']
    deploy: {restart_policy: {condition: on-failure, delay: 0s}}
";

fn with_database(scenario: &str) -> Cluster {
    let cluster = Cluster::up(scenario, 1);
    cluster.load_app(1);
    cluster.deploy(1, "shop", &STACK.replace("OUT", &cluster.dir.path().display().to_string()));
    until_logged(&cluster, "up\n");
    cluster
}

fn logged(cluster: &Cluster) -> String {
    std::fs::read_to_string(cluster.dir.path().join("log")).unwrap_or_default()
}

fn until_logged(cluster: &Cluster, text: &str) {
    wait_until(&format!("the database logs {text:?}"), SOON, || logged(cluster) == text);
}

/// `swarm daemon` with the directories of host 1.
fn daemon(cluster: &Cluster) -> Command {
    let host = cluster.host(1);
    let mut command = Command::new(SWARM);
    command.args(["daemon", "--config-file", "/dev/null", "-H", &cluster.docker_host(1)]).stdin(Stdio::null());
    command.arg("--data-dir").arg(&host.data).arg("--run-dir").arg(host.socket.parent().expect("a directory"));
    command
}

#[test]
fn sighup_applies_a_valid_configuration_and_ignores_an_invalid_one() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("daemon.json");
    std::fs::write(&file, r#"{"labels": ["zone=a"], "log-level": "error"}"#).unwrap();
    let cluster = Cluster::up_with("reload", 1, &["--config-file", file.to_str().unwrap()]);
    let info = || cluster.swarm(1, &["info", "--format", "{{json .Labels}} {{json .RegistryConfig.IndexConfigs}}"]);
    let reload = |text: &str, expected: &str| {
        std::fs::write(&file, text).unwrap();
        cluster.signal_daemon(1, Signal::SIGHUP);
        let log = cluster.host(1).socket.with_file_name("daemon.log");
        wait_until(expected, SOON, || std::fs::read_to_string(&log).unwrap().contains(expected));
    };
    assert!(info().contains("zone=a") && !info().contains("reg.lan"));

    // This warning also shows that the log level is no longer `error`.
    reload(r#"{"labels": ["zone=b"], "insecure-registries": ["reg.lan:5000"]}"#, "keys=labels");
    assert!(info().contains("zone=a") && info().contains("reg.lan:5000"), "{}", info());

    reload(r#"{"insecure-registry": []}"#, "the previous settings stay in effect");
    assert!(info().contains("reg.lan:5000"));
    let output = Command::new(SWARM).args(["daemon", "--validate", "--config-file"]).arg(&file).output().unwrap();
    assert_eq!(output.status.code(), Some(78));
    assert!(String::from_utf8_lossy(&output.stderr).contains("did you mean \"insecure-registries\"?"));
}

#[test]
fn a_stop_of_the_service_spares_containers_and_a_shutdown_stops_them_gracefully() {
    let cluster = with_database("shutdown");
    cluster.stop_daemon(1);
    let socket = cluster.dir.path().join("notify");
    let notifications = UnixDatagram::bind(&socket).unwrap();
    notifications.set_read_timeout(Some(SOON)).unwrap();
    let until_notified = |wanted: &str| {
        wait_until(wanted, SOON, || {
            let mut message = [0; 64];
            let length = notifications.recv(&mut message).unwrap();
            &message[..length] == wanted.as_bytes()
        });
    };
    for (state, log) in [("running", "up\n"), ("stopping", "up\nhook\nclean\n")] {
        let systemctl = cluster.dir.path().join("systemctl");
        std::fs::write(&systemctl, format!("#!/bin/sh\necho {state}\n")).unwrap();
        std::fs::set_permissions(&systemctl, std::fs::Permissions::from_mode(0o755)).unwrap();
        let path = format!("{}:{}", cluster.dir.path().display(), std::env::var("PATH").unwrap());
        let mut command = daemon(&cluster);
        command.env("PATH", path).env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "60000000");
        let mut child = cluster.within(1, || command.spawn().unwrap());
        until_notified("READY=1");
        cluster.swarm(1, &["version"]);
        until_notified("WATCHDOG=1");
        kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
        until_notified("STOPPING=1");
        assert!(wait_for("the daemon exits", SOON, || child.try_wait().unwrap()).success());
        assert_eq!(logged(&cluster), log, "systemd is {state}");
    }
    cluster.dev(&["start", "1"]);
    until_logged(&cluster, "up\nhook\nclean\nup\n");
    let tasks = cluster.swarm(1, &["service", "ps", "--no-trunc", "shop_db"]);
    assert!(tasks.contains("stopped by a shutdown of the host (exit 0)"), "{tasks}");
}

#[test]
fn cleanup_leaves_nothing_in_the_kernel_and_keeps_the_data() {
    let cluster = with_database("cleanup");
    cluster
        .swarm(1, &["run", "-d", "--name", "solo", "--stop-timeout", "0", "-p", "8081:80", "app:1", "sleep", "1000"]);
    let cleanup = || cluster.within(1, || daemon(&cluster).arg("--cleanup").output().unwrap());
    let refused = cleanup();
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("must be stopped first"));
    assert_eq!(logged(&cluster), "up\n");

    let traces = || {
        let script = "nft list tables | grep swarm; ip -o link | grep ': sw'";
        let network = cluster.within(1, || Command::new("sh").args(["-c", script]).output().unwrap()).stdout;
        let host = cluster.host(1);
        let dirs = [host.data.as_path(), host.socket.parent().unwrap()].map(|dir| format!(" {}/", dir.display()));
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        let mounts: Vec<_> = mounts.lines().filter(|line| dirs.iter().any(|dir| line.contains(dir))).collect();
        [String::from_utf8(network).unwrap(), mounts.join("\n")]
    };
    cluster.stop_daemon(1);
    assert!(traces().iter().all(|found| !found.is_empty()));
    for _ in 0..2 {
        assert_success("swarm daemon --cleanup", &cleanup());
        assert_eq!(traces(), ["", ""]);
        wait_until("no data path is left", SOON, || cluster.data_paths(1).is_empty());
    }
    assert_eq!(logged(&cluster), "up\nhook\nclean\n");

    cluster.dev(&["start", "1"]);
    until_logged(&cluster, "up\nhook\nclean\nup\n");
    cluster.swarm(1, &["start", "solo"]);
}
