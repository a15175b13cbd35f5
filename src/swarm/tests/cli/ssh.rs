//! A daemon behind `ssh`, which here is a script that runs what it is given on this machine.

use super::daemon::Daemon;
use super::{command, docker, swarm, transcript};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;

/// Runs a line with `ssh` in the path, against a far host.
fn run(daemon: &Daemon, program: &PathBuf, line: &str) -> (String, String) {
    let path = format!("{}:{}", daemon.home().display(), std::env::var("PATH").unwrap_or_default());
    let mut command = command("ssh://me@far:22", daemon, program, &transcript::split(line));
    let done = command.env("PATH", path).output().expect("it runs");
    (String::from_utf8_lossy(&done.stdout).into_owned(), String::from_utf8_lossy(&done.stderr).into_owned())
}

/// `filter` is the start of a pipeline that what the client sends passes through.
fn install_ssh(daemon: &Daemon, filter: &str) -> PathBuf {
    let script = format!(
        "#!/bin/sh\necho \"$@\" >> {home}/asked\nwhile [ \"$1\" != -- ]; do shift; done\nshift 2\nset -- $*\nshift\n{filter} exec {} -H {} \"$@\"\n",
        swarm().display(),
        daemon.host(),
        home = daemon.home().display(),
    );
    let ssh = daemon.home().join("ssh");
    std::fs::write(&ssh, script).expect("the home is writable");
    std::fs::set_permissions(&ssh, std::fs::Permissions::from_mode(0o755)).expect("its owner may");
    ssh
}

fn logins(daemon: &Daemon) -> usize {
    std::fs::read_to_string(daemon.home().join("asked")).expect("ssh was run").lines().count()
}

#[test]
fn a_command_logs_in_once() {
    for line in ["service ls", "node ps host2 host3", "run --rm busybox echo hello"] {
        let daemon = Daemon::start();
        install_ssh(&daemon, "");
        let direct = super::run(&daemon, &swarm(), &transcript::split(line));
        assert_eq!(direct.code, 0, "{line}: {direct:?}");
        assert_eq!(run(&daemon, &swarm(), line), (direct.out, direct.err), "{line}");
        assert_eq!(logins(&daemon), 1, "{line}");
    }
}

#[test]
fn a_host_that_cannot_multiplex_gets_consecutive_requests_over_one_login() {
    let daemon = Daemon::start();
    // Without the offer, dial-stdio is a plain pipe, as Docker's is.
    install_ssh(&daemon, r"{ read -r _; printf 'GET /_ping HTTP/1.1\r\n'; cat; } |");
    assert_eq!(run(&daemon, &swarm(), "node inspect -f {{.Description.Hostname}} host2 host3").0, "host2\nhost3\n");
    assert_eq!(logins(&daemon), 1);
}

#[test]
fn ssh_ends_with_a_command_that_is_killed_during_the_login() {
    let daemon = Daemon::start();
    install_ssh(&daemon, "read -r _; echo Password: >&2; exec sleep 600;");
    let path = format!("{}:{}", daemon.home().display(), std::env::var("PATH").unwrap_or_default());
    let mut command = command("ssh://far", &daemon, &swarm(), &["info".to_owned()]);
    let mut child = command.env("PATH", path).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(child.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("Password:"));
    child.kill().and_then(|()| child.wait()).expect("it is ours");
    // The pipe ends when ssh has, too.
    assert_eq!(lines.next(), None);
}

#[test]
fn a_daemon_is_reached_by_ssh_by_both_command_lines() {
    let daemon = Daemon::start();
    let ssh = install_ssh(&daemon, "");
    let hosts = "host2\nhost3\nhost10\n";
    let line = "node ls --format '{{.Hostname}}'";
    assert_eq!(run(&daemon, &swarm(), line), (hosts.to_owned(), String::new()));
    let asked = std::fs::read_to_string(daemon.home().join("asked")).expect("ssh was run");
    assert_eq!(
        asked.lines().next(),
        Some("-oConnectTimeout=30 -oServerAliveInterval=15 -T -l me -p 22 -- far swarm system dial-stdio")
    );
    if let Some(docker) = docker() {
        assert_eq!(run(&daemon, &docker, line), (hosts.to_owned(), String::new()));
    }
    std::fs::write(&ssh, "#!/bin/sh\necho 'no route' >&2\nexit 255\n").expect("the home is writable");
    let (_, err) = run(&daemon, &swarm(), line);
    assert!(err.contains("no route") && err.contains("ssh://me@far:22"), "{err}");
}

#[test]
fn what_the_client_asks_is_told_with_debug_and_its_folder_is_chosen() {
    let daemon = Daemon::start();
    std::fs::write(daemon.home().join("config.json"), r#"{"nodesFormat": "{{.Hostname}}"}"#).expect("writable");
    let folder = daemon.home().display().to_string();
    let words = ["--config", &folder, "-D", "node", "ls"].map(str::to_owned);
    let done = command(&daemon.host(), &daemon, &swarm(), &words).output().expect("it runs");
    assert_eq!(String::from_utf8_lossy(&done.stdout), "host2\nhost3\nhost10\n");
    assert!(String::from_utf8_lossy(&done.stderr).contains("GET /v1."), "{done:?}");
}
