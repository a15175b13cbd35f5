//! A cluster that lost its only manager is restored from a backup on a host with another address.

use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_until};

const STACK: &str = "
services:
  web:
    image: app:1
    ports: ['8080:8080']
    secrets: [password]
    deploy: {replicas: 2, placement: {constraints: [node.role==worker]}}
secrets:
  password: {file: password.txt}
";

#[test]
fn a_backup_restores_at_a_new_address_and_the_worker_keeps_its_containers() {
    let cluster = Cluster::apart("backup", 3);
    let path = |name: &str| cluster.dir.path().join(name).display().to_string();
    let (file, key) = (path("cluster.backup"), path("key"));
    std::fs::write(&key, "a passphrase of some length\n").unwrap();
    std::fs::write(path("password.txt"), "hunter2-hunter2").unwrap();
    let address = |host| cluster.host(host).address.to_string();
    let join_token = |host| cluster.swarm(host, &["join-token", "-q", "worker"]).trim().to_owned();
    cluster.load_app(1);
    cluster.swarm(1, &["init", "--advertise-addr", &address(1)]);
    let token = join_token(1);
    cluster.swarm(2, &["join", "--token", &token, &address(1)]);
    cluster.deploy(1, "shop", STACK);
    let reader = cluster.swarm(1, &["token", "create", "--read-only", "reader"]).trim().to_owned();
    let as_reader = |host, args: &[&str]| {
        cluster.swarm_command(host).env("SWARM_TOKEN", &reader).args(args).output().expect("the binary runs")
    };
    let before = cluster.wait_running(1, "shop_web", 2, SOON);
    assert!(cluster.swarm(1, &["status"]).ends_with("Nothing needs attention.\n"));

    let create = ["backup", "create", "--passphrase-file", &key, &file];
    let denied = as_reader(1, &create);
    assert!(String::from_utf8_lossy(&denied.stderr).contains("POST /swarm/backup"), "{denied:?}");
    assert!(cluster.swarm(1, &create).contains("Volumes and images are not included"));
    assert!(!std::fs::read(&file).unwrap().windows(7).any(|part| part == b"hunter2"));
    let verified = cluster.swarm(3, &["backup", "verify", "--passphrase-file", &key, &file]);
    assert!(verified.contains("2 nodes, 1 service, 1 stack"), "{verified}");

    let restore = ["init", "--restore", &file, "--passphrase-file", &key, "--advertise-addr", &address(3)];
    let is_refused = |output: &std::process::Output| String::from_utf8_lossy(&output.stderr).contains("still running");
    assert!(is_refused(&cluster.try_swarm(3, &restore)), "a running cluster keeps its nodes");
    let lost = cluster.node_id(1);
    cluster.dev(&["kill", "1"]);
    wait_until("the worker has lost its leader, and the restore succeeds", SOON, || {
        let output = cluster.try_swarm(3, &restore);
        if !is_refused(&output) {
            assert_success("the restore", &output);
        }
        output.status.success()
    });

    assert_eq!(join_token(3), token);
    let audited = |action| cluster.swarm(3, &["audit", "--action", action, "--format", "{{.Object}} {{.Result}}"]);
    assert_eq!(audited("token.create"), "reader success\n", "the backup has the audit log");
    wait_until("the restore is recorded", SOON, || audited("swarm.restore").contains("success"));
    assert_success("the access token of before", &as_reader(3, &["service", "ls"]));
    cluster.swarm(3, &["service", "scale", "-d", "shop_web=3"]);
    let (kept, new): (Vec<_>, Vec<_>) =
        cluster.wait_running(3, "shop_web", 3, SOON).into_iter().partition(|task| before.contains(task));
    assert_eq!(kept.len(), 2, "the same containers and processes run");
    let secret = std::fs::read_to_string(format!("/proc/{}/root/run/secrets/password", new[0].pid)).unwrap();
    assert_eq!(secret, "hunter2-hunter2");
    wait_until("the new manager routes to the worker", SOON, || {
        get(cluster.host(3).address, 8080, "/").is_ok_and(|response| response.text() == "app 1\n")
    });

    wait_until("the status reports the lost manager", SOON, || {
        cluster.try_swarm(3, &["status"]).status.code() == Some(2)
    });
    cluster.swarm(3, &["node", "rm", "--force", &lost]);
    cluster.swarm(3, &["status"]);
}
