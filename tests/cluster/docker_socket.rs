//! Programs that look for Docker's socket get the API where there is no Docker, and keep it when the daemon is replaced.

use crate::harness::{Cluster, Probe as _, SOON, tool, wait_for, wait_until};

/// The bind mounts that put the docker CLI into a container, with its libraries if it is linked dynamically.
fn docker_mounts() -> Vec<String> {
    let docker = tool("docker");
    let linked = std::process::Command::new("ldd").arg(&docker).output().expect("ldd runs");
    let linked = String::from_utf8_lossy(&linked.stdout);
    let libraries = linked.split_whitespace().filter(|word| word.starts_with('/'));
    libraries.map(|path| format!("{path}:{path}:ro")).chain([format!("{}:/bin/docker:ro", docker.display())]).collect()
}

#[test]
fn a_container_that_mounts_docker_s_socket_talks_to_the_api_also_after_a_restart_of_the_daemon() {
    prereq::require!("docker");
    let cluster = Cluster::up("dockersock", 1);
    cluster.load_app(1);
    let stack = format!(
        "services:\n  watch:\n    image: app:1\n    command: [sleep, '100000']\n    stop_grace_period: 1s\n    volumes:\n      - /var/run/docker.sock:/var/run/docker.sock:ro\n      - {}\n",
        docker_mounts().join("\n      - ")
    );
    cluster.deploy(1, "shop", &stack);
    cluster.wait_running(1, "shop_watch", 1, SOON);
    let name = wait_for("its container", SOON, || {
        let listed = cluster.docker(1, &["ps", "--format", "{{.Names}}"]);
        listed.lines().next().map(str::to_owned)
    });
    let inside = || cluster.try_docker(1, &["exec", &name, "docker", "ps", "--format", "{{.Names}}"]);
    let sees_itself = || String::from_utf8_lossy(&inside().stdout).trim() == name;
    assert!(sees_itself(), "{:?}", inside());
    for _ in 0..2 {
        cluster.dev(&["kill", "1"]);
        cluster.dev(&["start", "1"]);
        wait_until("the container talks to the new daemon", SOON, sees_itself);
    }
    let source = cluster.docker(1, &["inspect", "--format", "{{range .Mounts}}{{.Source}} {{end}}", &name]);
    assert!(source.contains("/api/") && !source.contains("/var/run/docker.sock"), "{source}");
    // A container of no task has it too, and no folder is made of the name.
    let run = ["run", "--rm", "-v", "/var/run/docker.sock:/var/run/docker.sock"];
    let mounts = docker_mounts();
    let mounts: Vec<&str> = mounts.iter().flat_map(|mount| ["-v", mount]).collect();
    let listed = cluster.docker(1, &[&run[..], &mounts, &["app:1", "docker", "ps", "-q"]].concat());
    assert_eq!(listed.lines().count(), 2, "{listed}");
    assert!(!std::path::Path::new("/var/run/docker.sock").is_dir());
}

#[test]
fn a_per_node_tool_on_a_manager_sees_only_its_own_node() {
    prereq::require!("docker");
    let cluster = Cluster::up("nodesock", 2);
    cluster.load_app(1);
    let stack = format!(
        "services:\n  agent:\n    image: app:1\n    command: [sleep, '100000']\n    stop_grace_period: 1s\n    deploy: {{mode: global}}\n    volumes:\n      - /run/swarm/node.sock:/var/run/docker.sock\n      - {}\n",
        docker_mounts().join("\n      - ")
    );
    cluster.deploy(1, "mon", &stack);
    cluster.wait_running(1, "mon_agent", 2, SOON);
    let own = cluster.docker(1, &["ps", "--filter", "node=self", "--format", "{{.Names}}"]);
    let own = own.trim();
    let table = cluster.swarm(1, &["ps"]);
    let last_two = |line: &str| line.split_whitespace().rev().take(2).map(str::to_owned).collect::<Vec<_>>();
    let rows: Vec<_> = table.lines().map(last_two).collect();
    assert_eq!(rows.len(), 3, "{table}");
    assert_eq!(rows[0], ["NAMES", "NODE"]);
    let hostname = cluster.docker(1, &["info", "--format", "{{.Name}}"]);
    assert!(rows.contains(&vec![own.to_owned(), hostname.trim().to_owned()]), "{own} in {table}");
    let other = rows[1..].iter().map(|row| row[0].as_str()).find(|name| *name != own).expect("a task elsewhere");
    assert_eq!(cluster.docker(2, &["ps", "--filter", "node=self", "--format", "{{.Names}}"]).trim(), other);

    let inside = |arguments: &[&str]| cluster.docker(1, &[&["exec", own, "docker"], arguments].concat());
    assert_eq!(inside(&["ps", "--format", "{{.Names}}"]).trim(), own);
    let until = std::time::UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_secs_f64().to_string();
    let starts =
        ["events", "--since=1", "--until", &until, "-f", "event=start", "--format", "{{.Actor.Attributes.name}}"];
    assert_eq!(inside(&starts).trim(), own);
    assert_eq!(inside(&["service", "ls", "--format", "{{.Name}}"]).trim(), "mon_agent");
    assert!(!cluster.try_docker(1, &["exec", own, "docker", "container", "inspect", other]).status.success());
}
