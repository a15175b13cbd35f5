//! The audit log on three hosts: who is named, what is left out, and what survives the death of the daemons.

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_for, wait_until};

const SECRET: &str = "hunter2-0f3a";
/// More requests than one user's limit of records.
const FLOOD: u64 = 150;

/// The records that match, or none while the manager cannot answer.
fn audit(cluster: &Cluster, host: u8, filters: &[&str]) -> Vec<Value> {
    let output = cluster.try_swarm(host, &[&["audit", "--tail", "all", "--format", "json"], filters].concat());
    String::from_utf8_lossy(&output.stdout).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Waits for a matching record, which must be the only one.
fn only(cluster: &Cluster, host: u8, filters: &[&str]) -> Value {
    let found = || Some(audit(cluster, host, filters)).filter(|records| !records.is_empty());
    let mut records = wait_for(&format!("a record for {filters:?}"), SOON, found);
    assert_eq!(records.len(), 1, "{records:#?}");
    records.remove(0)
}

#[test]
fn records_name_the_caller_hold_no_secrets_and_outlive_the_leader() {
    let cluster = Cluster::up_with("audit", 3, &["-H", "tcp://0.0.0.0:2376"]);
    cluster.load_app(1);
    let name_of = |host: u8| format!("{}-{host}", cluster.name);
    let leader = wait_for("a leader", SOON, || cluster.leader(1));
    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);

    let file = cluster.dir.path().join("password");
    std::fs::write(&file, SECRET).expect("the file is written");
    let file = file.display().to_string();
    cluster.swarm(leader, &["secret", "create", "password", &file]);
    let placement = format!("{{constraints: [node.hostname=={}]}}", name_of(third));
    let service = format!("image: 'app:1', environment: [KEY={SECRET}], deploy: {{placement: {placement}}}");
    cluster.deploy(second, "shop", &format!("services:\n  web: {{{service}, stop_grace_period: 1s}}\n"));
    let task = cluster.wait_running(leader, "shop_web", 1, SOON).remove(0);
    let container = format!("shop_web.1.{}", task.id);

    // The leader forwards both to the third host.
    cluster.swarm(leader, &["exec", "-e", &format!("KEY={SECRET}"), &container, "echo", SECRET]);
    cluster.swarm(leader, &["cp", &file, &format!("{container}:/copied")]);
    assert_eq!(only(&cluster, third, &["--action", "container.copy-to"])["Object"], container);
    for action in ["container.exec", "exec.start"] {
        let exec = only(&cluster, third, &["--action", action, "--object", "shop_web", "--stack", "shop"]);
        let who = (&exec["User"]["Kind"], &exec["User"]["Name"], &exec["Node"], &exec["Detail"]);
        assert_eq!(who, (&json!("unix"), &json!("root"), &json!(name_of(leader)), &json!("echo (1 argument)")));
    }

    denied_over_tls(&cluster, second, third);
    let flood = || cluster.try_api(second, "DELETE", "/configs/absent", None).expect("it answers").status;
    assert!((0..FLOOD).all(|_| flood() == 404));

    let scaled = cluster.try_swarm(leader, &["service", "scale", "--detach", "shop_web=0"]);
    cluster.dev(&["kill", &leader.to_string()]);
    assert_success("scale", &scaled);
    assert_eq!(only(&cluster, third, &["--action", "service.update"])["Fields"], json!(["Mode.Replicated.Replicas"]));
    assert_eq!(only(&cluster, third, &["--action", "service.create"])["Detail"], "part of stack.deploy");
    let failures = || audit(&cluster, third, &["--object", "absent", "--result", "failure"]);
    wait_until("the flood is counted", SOON, || {
        failures().iter().filter_map(|record| record["Count"].as_u64()).sum::<u64>() == FLOOD
    });
    assert!((failures().len() as u64) < FLOOD);

    // Without a quorum the request works, and its record waits on the disk.
    cluster.dev(&["kill", &second.to_string()]);
    cluster.swarm(third, &["volume", "create", "alone"]);
    cluster.dev(&["kill", &third.to_string()]);
    for host in [leader, second, third] {
        cluster.dev(&["start", &host.to_string()]);
    }
    assert_eq!(only(&cluster, leader, &["--object", "alone"])["Node"], name_of(third));

    // A demotion counts only managers that are ready, and the first one killed may be recorded as down.
    let states = || cluster.swarm(leader, &["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"]);
    wait_until("all managers are back", SOON, || {
        states().lines().all(|line| matches!(line, "Ready Leader" | "Ready Reachable"))
    });
    cluster.swarm(leader, &["node", "demote", &name_of(third)]);
    wait_until("it is a worker", SOON, || cluster.api(third, "/info")["Swarm"]["ControlAvailable"] == false);
    cluster.swarm(third, &["volume", "rm", "alone"]);
    assert_eq!(only(&cluster, leader, &["--action", "volume.remove"])["Node"], name_of(third));
    assert_eq!(only(&cluster, leader, &["--action", "node.update"])["Fields"], json!(["Role"]));
    assert_eq!(only(&cluster, leader, &["--action", "secret.create"])["Object"], "password");

    let all = audit(&cluster, leader, &[]);
    assert_eq!(all, audit(&cluster, second, &[]), "the managers agree");
    let logs: String = cluster.hosts.iter().map(|host| host.log()).collect();
    assert_eq!(logs.matches("container.exec").count(), 1, "only the node that took it logs it");
    for text in [logs, format!("{all:?}")] {
        assert!(!text.contains(SECRET) && !text.contains("SWMAPI-") && !text.contains("SWMTKN-"), "{text}");
    }
}

/// A read-only token's certificate, and no certificate at all, from the host `client`.
fn denied_over_tls(cluster: &Cluster, manager: u8, client: u8) {
    let certificates = cluster.dir.path().join("reader");
    cluster
        .swarm(manager, &["token", "create", "--read-only", "--cert", &certificates.display().to_string(), "reader"]);
    let remove = || {
        let mut command = Command::new(cluster.swarm_command(client).get_program());
        command.env("DOCKER_HOST", format!("tcp://{}:2376", cluster.host(manager).address));
        command
            .env("DOCKER_TLS_VERIFY", "1")
            .env("DOCKER_CERT_PATH", &certificates)
            .args(["service", "rm", "shop_web"]);
        assert!(!cluster.within(client, || command.output()).expect("it runs").status.success());
    };
    let address = json!(cluster.host(client).address.to_string());
    remove();
    let denied = only(cluster, manager, &["--user", "reader"]);
    let what = (&denied["Action"], &denied["Object"], &denied["Result"], &denied["Address"]);
    assert_eq!(what, (&json!("service.remove"), &json!("shop_web"), &json!("denied"), &address));

    for name in ["cert.pem", "key.pem"] {
        std::fs::remove_file(certificates.join(name)).expect("it was written");
    }
    remove();
    wait_until("the failed authentication is recorded", SOON, || {
        audit(cluster, manager, &["--user", "anonymous"]).iter().any(|record| record["Address"] == address)
    });
}
