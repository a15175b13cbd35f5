//! `swarm doctor` and the checks before `init`, on hosts with a real fault.

use std::process::{Command, Output};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use serde_json::Value;

use crate::harness::{Cluster, SOON, SWARM, assert_success, tool, wait_until};

/// The messages of one check that have `status`.
fn messages(output: &Output, name: &str, status: &str) -> Vec<String> {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert_eq!(output.status.code(), Some(i32::from(report["Healthy"] == false)), "{report}");
    let checks = report["Checks"].as_array().expect("a list").iter();
    let matching = checks.filter(|check| check["Name"] == name && check["Status"] == status);
    matching.map(|check| check["Message"].as_str().expect("text").to_owned()).collect()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_port_that_is_blocked_in_one_direction_is_named_on_both_hosts() {
    let cluster = Cluster::apart("doctor", 2);
    let [first, second] = [1, 2].map(|index| cluster.host(index).address.to_string());
    let doctor = |index, args: &[&str]| cluster.try_swarm(index, &[&["doctor", "--format", "json"], args].concat());
    assert_eq!(messages(&doctor(2, &["--peer", &first]), "ports", "failed").len(), 1, "no cluster yet");

    // The pool contains the hosts' own subnet, and nothing listens on the advertised port.
    let advertised = format!("{first}:9999");
    let init = cluster.try_swarm(1, &["init", "--advertise-addr", &advertised, "--default-addr-pool", "10.0.0.0/8"]);
    assert_success("init", &init);
    for warning in ["the address pool 10.0.0.0/8 overlaps", "the port 9999 of --advertise-addr is ignored"] {
        assert!(stderr(&init).contains(warning), "{init:?}");
    }
    assert_eq!(messages(&doctor(2, &["--peer", &first]), "ports", "ok").len(), 1);
    let token = cluster.swarm(1, &["join-token", "-q", "worker"]);
    cluster.swarm(2, &["join", "--token", token.trim(), &first]);
    let name = |index: u8| format!("{}-{index}", cluster.name);
    let block = |ports: &str| {
        let rules = format!(
            "table ip test; delete table ip test; \
             table ip test {{ chain input {{ type filter hook input priority 0; udp dport {{ {ports} }} drop; }}; }}"
        );
        let output = cluster.within(2, || Command::new(tool("nft")).arg(rules).output());
        assert_success("nft", &output.expect("nft runs"));
    };
    wait_until("the worker is Ready", SOON, || {
        cluster.swarm(1, &["node", "ls", "--format", "{{.Status}}"]).lines().eq(["Ready", "Ready"])
    });
    wait_until("each host finds the other's ports open", SOON, || {
        let open = ["all three are open in both directions for 1 of 1 peers"];
        [1, 2].into_iter().all(|index| messages(&doctor(index, &[]), "ports", "ok") == open)
    });

    block("4789");
    let outbound = format!("4789/udp (data path) is blocked from this host to {} ({second})", name(2));
    assert_eq!(messages(&doctor(1, &[]), "ports", "failed"), [outbound]);
    let inbound = |port: &str| format!("{port} is blocked from {} to this host ({second})", name(1));
    wait_until("the worker has its network state, and so the manager's name", SOON, || {
        messages(&doctor(2, &[]), "ports", "failed") == [inbound("4789/udp (data path)")]
    });

    // The check itself runs over the control port.
    block("2377, 7946");
    assert_eq!(messages(&doctor(2, &[]), "ports", "failed"), ["2377/udp (control)", "7946/udp (gossip)"].map(inbound));
}

#[test]
fn init_changes_nothing_where_the_data_directory_cannot_hold_containers() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| dir.path().join(name);
    let swarm = |args: &[&str]| {
        let mut command = Command::new(SWARM);
        command.arg("-H").arg(format!("unix://{}", path("run/swarm.sock").display())).args(args);
        command.env("SWARM_DATA_DIR", path("merged/data")).env("SWARM_RUN_DIR", path("run"));
        command.output().expect("swarm runs")
    };
    let scenario = || {
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).expect("this test runs as root");
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).expect("private");
        mount(Some("tmpfs"), dir.path(), Some("tmpfs"), MsFlags::empty(), None::<&str>).expect("a tmpfs");
        let [lower, upper, work, merged] = ["lower", "upper", "work", "merged"].map(|name| {
            std::fs::create_dir(path(name)).expect("writable");
            path(name).display().to_string()
        });
        assert_eq!(messages(&swarm(&["doctor", "--format", "json"]), "storage", "failed"), [""; 0]);
        // overlayfs cannot be the upper layer of another.
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
        mount(Some("overlay"), &*merged, Some("overlay"), MsFlags::empty(), Some(&*options)).expect("an overlay");
        assert_eq!(messages(&swarm(&["doctor", "--format", "json"]), "storage", "failed").len(), 1);

        let init = swarm(&["init", "--advertise-addr", "127.0.0.1"]);
        assert!(!init.status.success() && stderr(&init).contains("is on overlayfs: cannot mount"), "{init:?}");
        assert_eq!(std::fs::read_dir(&merged).expect("readable").count(), 0);
        assert!(!path("run").exists(), "a daemon was started");

        // Past the checks, this invocation fails before it starts a daemon.
        let skipped = swarm(&["init", "--skip-checks", "--discard-newer"]);
        assert!(stderr(&skipped).starts_with("--discard-newer"), "{skipped:?}");
    };
    std::thread::scope(|scope| scope.spawn(scenario).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}
