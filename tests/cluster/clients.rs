//! Testcontainers and Ansible's `community.docker`, unmodified. Their scripts are in `clients/`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{Cluster, assert_success, tool};

fn packages() -> PathBuf {
    prereq::tools_dir().join("clients")
}

/// Whether the setup script installed `package`. If not, the calling test is recorded as skipped.
fn is_installed(package: &str) -> bool {
    let installed = packages().join(package).is_dir();
    if !installed {
        prereq::missing("Testcontainers and Ansible are not in target/tools/clients");
    }
    installed
}

/// Runs Python on the first host and returns its output.
fn python(cluster: &Cluster, args: &[&str]) -> String {
    let mut command = Command::new("python3");
    command.args(args).stdin(Stdio::null());
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cluster/clients"));
    command.env("PYTHONPATH", packages()).env("DOCKER_HOST", cluster.docker_host(1)).env("LC_ALL", "C.UTF-8");
    // Ryuk, which removes what a crashed test leaves, needs an image from Docker Hub.
    command.env("TESTCONTAINERS_RYUK_DISABLED", "true").env("TESTCONTAINERS_CONNECTION_MODE", "docker_host");
    command.env("TESTCONTAINERS_HOST_OVERRIDE", cluster.host(1).address.to_string());
    command.env("ANSIBLE_HOME", cluster.dir.path()).env("ANSIBLE_REMOTE_TMP", cluster.dir.path());
    command.env("ANSIBLE_PIPELINING", "1");
    let output = cluster.within(1, || command.output()).expect("python3 runs");
    assert_success(&args.join(" "), &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn testcontainers_maps_ports_waits_for_logs_and_runs_commands() {
    if !is_installed("testcontainers") {
        return;
    }
    let cluster = Cluster::apart("testcont", 1);
    cluster.load_app(1);
    python(&cluster, &["containers.py", "app:1"]);
    assert_eq!(cluster.swarm(1, &["ps", "--all", "--quiet"]), "");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_second_run_of_an_ansible_playbook_changes_nothing() {
        prereq::require!("docker");
        if !is_installed("ansible_collections/community/docker") {
            return;
        }
        let cluster = Cluster::apart("ansible", 1);
        cluster.load_app(1);
        let variables = format!("image=app:1 address={} docker={}", cluster.host(1).address, tool("docker").display());
        for recap in [" changed=9 ", " changed=0 "] {
            let output = python(&cluster, &["-m", "ansible", "playbook", "playbook.yml", "--diff", "-e", &variables]);
            assert!(output.contains(recap), "expected{recap}in: {output}");
        }
    }
}
