//! Settings of a container, from the stack file down to the kernel: what the host shows of its process, and what its
//! programs say.

use crate::harness::{Cluster, Probe as _, SOON, wait_until};

/// `SHARED` is a directory of the host, in which the programs say what they do, in order.
const STACK: &str = "
services:
  web:
    image: app:1
    command: [sh, -c, 'trap \"echo term >> /said/order; exit 0\" TERM; echo up; while :; do sleep 0.1; done']
    volumes: ['SHARED:/said']
    devices: ['/dev/net/tun:/dev/mine:r']
    device_cgroup_rules: ['c 10:* r']
    security_opt: [no-new-privileges, 'seccomp:unconfined']
    cpuset: '0'
    cpu_shares: 512
    mem_limit: 64m
    memswap_limit: 64m
    domainname: example.org
    pull_policy: never
    logging: {driver: json-file, options: {max-size: 4k, max-file: '2'}}
    post_start:
      - command: [sh, -c, 'echo \"$$0 $$WHO $$(id -u)\" >> /said/order', start]
        environment: [WHO=hook]
        user: '65534'
    pre_stop:
      - command: [sh, -c, 'echo stop >> /said/order']
  host:
    image: app:1
    pid: host
    ipc: host
    uts: host
";

/// Neither can run, each for a reason of its own.
const BROKEN: &str = "
services:
  hook:
    image: app:1
    post_start: [{command: [sh, -c, 'echo not today; exit 3']}]
    deploy: {restart_policy: {condition: none}}
  absent:
    image: nowhere:1
    pull_policy: never
    deploy: {restart_policy: {condition: none}}
";

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// A line of proc_pid_status(5).
fn status(pid: u32, name: &str) -> String {
    let text = read(&format!("/proc/{pid}/status"));
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    line.unwrap_or_else(|| panic!("no {name} in {text}")).trim().to_owned()
}

/// Whether a container's program is in the same namespace as the one that looks after it, which is in the host's.
fn is_of_host(pid: u32, kind: &str) -> bool {
    let namespace = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/{kind}")).expect("a namespace");
    namespace(&pid.to_string()) == namespace(&status(pid, "PPid"))
}

#[test]
fn what_a_stack_file_sets_holds_in_the_containers_and_hooks_run_around_the_program() {
    use std::os::unix::fs::PermissionsExt;
    let cluster = Cluster::up("settings", 1);
    cluster.load_app(1);
    let said = cluster.dir.path().join("said");
    std::fs::create_dir(&said).expect("mkdir");
    // Its hook is another user.
    std::fs::set_permissions(&said, std::fs::Permissions::from_mode(0o777)).expect("chmod");
    std::fs::write(said.join("order"), "").expect("write");
    std::fs::set_permissions(said.join("order"), std::fs::Permissions::from_mode(0o666)).expect("chmod");
    cluster.deploy(1, "shop", &STACK.replace("SHARED", &said.display().to_string()));
    let web = cluster.wait_running(1, "shop_web", 1, SOON).remove(0);
    assert_eq!(read(&said.join("order").display().to_string()), "start hook 65534\n", "before the task is up");
    assert_eq!(status(web.pid, "Cpus_allowed_list"), "0");
    assert_eq!((status(web.pid, "NoNewPrivs"), status(web.pid, "Seccomp")), ("1".to_owned(), "0".to_owned()));
    assert!(std::path::Path::new(&format!("/proc/{}/root/dev/mine", web.pid)).exists());
    let inspected = cluster.api(1, &format!("/containers/{}/json", web.container));
    let host = &inspected["HostConfig"];
    assert_eq!((&host["CpusetCpus"], &host["MemorySwap"]), (&"0".into(), &(64 << 20).into()));
    assert_eq!(host["LogConfig"]["Config"]["max-size"], "4096");
    assert_eq!(inspected["Config"]["Domainname"], "example.org");
    let other = cluster.wait_running(1, "shop_host", 1, SOON).remove(0);
    for kind in ["pid", "ipc", "uts"] {
        assert!(is_of_host(other.pid, kind) && !is_of_host(web.pid, kind), "{kind}");
    }
    cluster.swarm(1, &["stack", "rm", "shop"]);
    wait_until("the program was told to stop after its hook", SOON, || {
        read(&said.join("order").display().to_string()) == "start hook 65534\nstop\nterm\n"
    });
    a_task_fails_with_its_hook_and_without_an_image_it_may_not_pull(&cluster);
}

fn a_task_fails_with_its_hook_and_without_an_image_it_may_not_pull(cluster: &Cluster) {
    let file = cluster.dir.path().join("broken.yml");
    std::fs::write(&file, BROKEN).expect("write");
    cluster.swarm(1, &["stack", "deploy", "--detach", "-c", &file.display().to_string(), "broken"]);
    for (service, state, words) in [
        ("broken_hook", "failed", "post_start[0]: sh exited with 3: not today"),
        ("broken_absent", "rejected", "nowhere:1"),
    ] {
        let mut seen = Vec::new();
        wait_until(&format!("the task of {service} is {state}"), SOON, || {
            seen = cluster.tasks(1, service).unwrap_or_default();
            seen.iter().any(|task| task.state == state && task.error.contains(words))
        });
    }
}
