//! Peers find each other by hostname and slot, shown with etcd and so with Go's resolver.

use std::process::Command;
use std::time::Duration;

use crate::harness::{Cluster, Probe as _, tool, wait_for, wait_until};

const LIMIT: Duration = Duration::from_secs(120);

/// Read-only bind mounts of the machine's etcd and its libraries.
fn etcd_mounts() -> String {
    let etcd = std::fs::canonicalize(tool("etcd")).expect("it is installed");
    let libraries = Command::new("ldd").arg(&etcd).output().expect("ldd runs").stdout;
    let libraries = String::from_utf8_lossy(&libraries);
    let libraries = libraries.split_whitespace().filter(|word| word.starts_with('/'));
    libraries.fold(format!("'{}:/etcd:ro'", etcd.display()), |all, path| format!("{all}, '{path}:{path}:ro'"))
}

/// Members advertise their hostnames to each other. One is healthy only with a quorum, so the names must resolve before
/// any task is ready.
fn etcd_stack(revision: u32) -> String {
    let template = r#"
services:
  db:
    image: app:1
    command: [/etcd]
    hostname: "member{{.Task.Slot}}"
    environment:
      REVISION: "@REVISION"
      GODEBUG: netdns=go
      ETCD_UNSUPPORTED_ARCH: arm64
      ETCD_NAME: "m{{.Task.Slot}}"
      ETCD_DATA_DIR: /data
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: "http://{{.Task.Slot}}.db:2379"
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://member{{.Task.Slot}}:2380"
      ETCD_INITIAL_CLUSTER: m1=http://member1:2380,m2=http://member2:2380,m3=http://member3:2380
    healthcheck:
      test: timeout 5 wget -q -O - http://127.0.0.1:2379/health | grep -q true
      interval: 1s
      start_interval: 500ms
      start_period: 120s
      retries: 120
    volumes: [data:/data, @MOUNTS]
    deploy: {replicas: 3, endpoint_mode: dnsrr, update_config: {monitor: 1s}}
  client: {image: "app:1", stop_signal: SIGKILL}
volumes:
  data: {name: "member{{.Task.Slot}}"}
"#;
    template.replace("@REVISION", &revision.to_string()).replace("@MOUNTS", &etcd_mounts())
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn etcd_forms_a_cluster_by_hostname_and_keeps_its_data_through_an_update() {
        prereq::require!("etcd");
        let cluster = Cluster::up("etcd", 3);
        cluster.load_app(1);
        let members = || {
            let running = cluster.tasks(1, "kv_db")?.into_iter().filter(|task| task.state == "running");
            Some(running.map(|task| task.id).collect::<Vec<_>>()).filter(|ids| ids.len() == 3)
        };
        let post = |host: &str, path: &str, body: &str| {
            let url = format!("http://{host}:2379/v3/kv/{path}");
            let wget =
                ["service", "exec", "kv_client", "timeout", "5", "wget", "-q", "-O", "-", "--post-data", body, &url];
            String::from_utf8_lossy(&cluster.try_swarm(1, &wget).stdout).into_owned()
        };
        cluster.deploy(1, "kv", &etcd_stack(1));
        let old = wait_for("three members run", LIMIT, members);
        // Keys and values are in base64.
        let pair = r#"{"key": "a2V5", "value": "a2VwdA=="}"#;
        wait_until("etcd takes a write", LIMIT, || post("1.db", "put", pair).contains("revision"));

        cluster.deploy(1, "kv", &etcd_stack(2));
        wait_until("all members are new", LIMIT, || {
            members().is_some_and(|new| new.iter().all(|id| !old.contains(id)))
        });
        for host in ["1.db", "2.kv_db", "member3.kv_default"] {
            let has_value = || post(host, "range", r#"{"key": "a2V5"}"#).contains("a2VwdA==");
            wait_until(&format!("{host} has the value"), LIMIT, has_value);
        }
    }
}
