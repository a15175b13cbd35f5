//! Which builder `swarm build` runs, and with what. The builders are scripts that record their build and then fail.

use crate::daemon::Daemon;
use crate::{command, swarm};
use std::os::unix::fs::PermissionsExt as _;

/// Returns `PROGRAM ARGUMENTS epoch=SOURCE_DATE_EPOCH`. Each program prints its text for any other command than a build.
fn build(programs: &[(&str, &str)], epoch: &str) -> String {
    let daemon = Daemon::start();
    let home = daemon.home();
    for (name, text) in programs {
        let record = format!("echo {name} \"$@\" epoch=$SOURCE_DATE_EPOCH > \"$HOME/built\"; exit 1");
        let script = format!("#!/bin/sh\ncase $* in *--platform=*) {record} ;; esac\necho '{text}'\n");
        std::fs::write(home.join(name), script).expect("the home is writable");
        std::fs::set_permissions(home.join(name), std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    }
    std::fs::write(home.join("Dockerfile"), "FROM scratch\n").expect("the home is writable");
    let words = ["build", "--platform=linux/amd64", "-t", "app:1", "."].map(str::to_owned);
    let mut command = command(&daemon.host(), &daemon, &swarm(), &words);
    let done = command.current_dir(home).env("PATH", home).env("SOURCE_DATE_EPOCH", epoch).output().expect("it runs");
    std::fs::read_to_string(home.join("built")).unwrap_or_else(|_| panic!("nothing was built: {done:?}"))
}

#[test]
fn buildah_gets_source_date_epoch_as_a_flag_or_as_a_variable_and_never_as_both() {
    let old = build(&[("buildah", "--timestamp")], "1700000000");
    assert!(old.contains(" --timestamp=1700000000 ") && old.ends_with(" epoch=\n"), "{old}");
    let new = build(&[("buildah", "--timestamp --rewrite-timestamp")], "1700000000");
    assert!(new.contains(" --rewrite-timestamp ") && new.ends_with(" epoch=1700000000\n"), "{new}");
    assert!(!new.contains("--timestamp"), "{new}");
}

#[test]
fn podman_under_the_name_docker_is_run_as_podman() {
    let built = build(&[("docker", "Name: default\nDriver: podman"), ("podman", "")], "");
    assert!(built.starts_with("podman build "), "{built}");
}
