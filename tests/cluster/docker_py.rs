//! docker-py, the library of scripts and dashboards, against three hosts that begin without a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::harness::{Cluster, assert_success};

/// Where the set-up puts docker-py; where it is absent, Python's own packages are looked at.
pub fn packages() -> PathBuf {
    prereq::tools_dir().join("python")
}

/// Whether docker-py can be imported. If not, the calling test is recorded as skipped.
pub fn is_installed() -> bool {
    let import = Command::new("python3").env("PYTHONPATH", packages()).args(["-c", "import docker.api"]).output();
    let installed = import.is_ok_and(|output| output.status.success());
    if !installed {
        prereq::missing("the Python package docker is not installed");
    }
    installed
}

/// Each answer is as its published definition has it.
fn assert_defined(answers: &str) {
    let mut seen = 0;
    for line in answers.lines() {
        let (method, target, status, content_type, body): (String, String, u16, String, String) =
            serde_json::from_str(line).expect("a line of the suite's");
        let body = STANDARD.decode(body).expect("base64");
        schema::check(&method, &target, schema::Answer { status, content_type: &content_type, body: &body });
        seen += 1;
    }
    assert!(seen > 300, "all of docker-py's requests were to be seen, not {seen}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn docker_py_drives_a_cluster_from_init_to_leave() {
        if !is_installed() {
            return;
        }
        let cluster = Cluster::apart("dockerpy", 3);
        let archives = [1, 2].map(|version| cluster.make_app(version, &format!("app {version}\n")));
        let answers = cluster.dir.path().join("answers");
        let suite = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cluster/docker_py/suite.py");
        let mut command = Command::new("python3");
        command.env("PYTHONPATH", packages()).env_remove("DOCKER_HOST").arg(suite).arg(&answers).args(archives);
        for host in &cluster.hosts {
            command.arg(format!("{}={}", host.socket.display(), host.address));
        }
        let output = command.output().expect("python3 runs; `scripts/setup.sh test` installs it and docker-py");
        println!("{}", String::from_utf8_lossy(&output.stdout));
        assert_success("docker-py's suite", &output);
        assert_defined(&std::fs::read_to_string(answers).expect("the suite wrote its answers down"));
    }
}
