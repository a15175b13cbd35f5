//! Seccomp and AppArmor profiles, from `run` and from a stack file down to the kernel.

use crate::harness::{Cluster, Probe as _, SOON};

const PROFILE: &str = r#"{
    "defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 18}]
}"#;
/// The message of that error number.
const DENIED: &str = "cross-device link";

/// The task is healthy only if its health check is denied the call.
const STACK: &str = "
services:
  web:
    image: app:1
    security_opt: ['seccomp=PROFILE', apparmor=unconfined]
    volumes: ['/:/host:ro', '/etc:/host-etc:ro']
    stop_grace_period: 0s
    healthcheck: {test: 'mkdir /check 2>&1 | grep cross-device', interval: 100ms, timeout: 60s}
";

#[test]
fn profiles_apply_to_containers_execs_and_health_checks() {
    let cluster = Cluster::up("profiles", 1);
    cluster.load_app(1);
    let file = cluster.dir.path().join("seccomp.json").display().to_string();
    std::fs::write(&file, PROFILE).expect("write");
    let fails_with = |args: &[&str], message: &str| {
        let output = cluster.try_swarm(1, args);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(message), "{args:?}: {stderr}");
    };
    let run = |option: &str, message: &str| {
        fails_with(&["run", "--rm", "--network=none", "--security-opt", option, "app:1", "mkdir", "/x"], message);
    };
    run(&format!("seccomp={file}"), DENIED);
    // Either the profile or AppArmor is missing on the host.
    run("apparmor=no-such-profile", "AppArmor profile no-such-profile");

    cluster.deploy(1, "shop", &STACK.replace("PROFILE", &file));
    let task = cluster.wait_running(1, "shop_web", 1, SOON).remove(0);
    fails_with(&["exec", &task.container, "mkdir", "/x"], DENIED);
    let inspected = cluster.api(1, &format!("/containers/{}/json", task.container));
    assert_eq!(inspected["AppArmorProfile"], "unconfined");
    // Only the mount that contains the data directory follows the host.
    for (target, propagation) in [("/host", "rslave"), ("/host-etc", "rprivate")] {
        let mount = inspected["Mounts"].as_array().expect("mounts").iter().find(|mount| mount["Destination"] == target);
        assert_eq!(mount.expect(target)["Propagation"], propagation);
    }

    std::fs::write(&file, PROFILE.replace("errnoRet", "errnoRett")).expect("write");
    run(&format!("seccomp={file}"), "invalid seccomp profile: unknown field `errnoRett`");
}
