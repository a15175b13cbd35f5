//! What a container has of its host: namespaces, processors, devices, mounts that both see.

use std::path::Path;
use std::process::Command;

use crate::support::{self, Host, cgroup_dirs};
use runtime::container::Status;
use runtime::spec::{HostNamespaces, JoinedNamespaces, Mount, MountKind, Propagation};

/// `pid:[4026531836]` of this process.
fn own(kind: &str) -> String {
    std::fs::read_link(format!("/proc/self/ns/{kind}")).expect("a namespace").display().to_string()
}

#[tokio::test]
async fn namespaces_are_the_container_s_own_or_the_host_s_one_by_one() {
    let host = Host::new().await;
    let mut spec = host.shell("for kind in pid ipc uts cgroup; do readlink /proc/self/ns/$kind; done");
    let kinds = ["pid", "ipc", "uts", "cgroup"];
    let every = HostNamespaces { pid: true, ipc: true, uts: true, cgroup: Some(true) };
    let none = HostNamespaces { cgroup: Some(false), ..HostNamespaces::default() };
    let asked = [
        (none, [false; 4]),
        (every, [true; 4]),
        (HostNamespaces { pid: true, ..none }, [true, false, false, false]),
        (HostNamespaces { ipc: true, ..none }, [false, true, false, false]),
        (HostNamespaces { uts: true, ..none }, [false, false, true, false]),
    ];
    for (index, (of_host, expected)) in asked.into_iter().enumerate() {
        spec.namespaces_of_host = of_host;
        let (exit, log) = host.output(&index.to_string(), &spec).await;
        let shared: Vec<bool> = log.lines().zip(kinds).map(|(seen, kind)| seen == own(kind)).collect();
        assert_eq!((exit.code, &shared[..]), (0, &expected[..]), "{of_host:?}: {log}");
    }
}

#[tokio::test]
async fn the_host_s_name_and_shared_memory_come_with_its_namespaces_and_stay_as_they_are() {
    let host = Host::new().await;
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("hostname");
    let shared = tempfile::Builder::new().prefix("swarm-of-host-").tempfile_in("/dev/shm").expect("a file");
    let mut spec = host.shell(&format!("hostname; test -e {} && echo shared", shared.path().display()));
    spec.namespaces_of_host = HostNamespaces { ipc: true, uts: true, ..HostNamespaces::default() };
    assert_eq!(host.output("a", &spec).await.1, format!("{name}shared\n"));
    assert_eq!(std::fs::read_to_string("/proc/sys/kernel/hostname").expect("hostname"), name);
    spec.namespaces_of_host = HostNamespaces::default();
    assert_eq!(host.output("b", &spec).await.1, "box\n");
    let mut spec = host.shell("test -e /dev/shm || echo none");
    spec.no_shm = true;
    assert_eq!(host.output("c", &spec).await.1, "none\n");
}

#[tokio::test]
async fn no_process_outlives_a_container_that_is_in_the_host_s_pid_namespace() {
    let host = Host::new().await;
    let mut spec = host.shell("sleep 1000 & echo $!; echo up; sleep 0.1");
    spec.namespaces_of_host.pid = true;
    let (exit, log) = host.output("a", &spec).await;
    let pid: i32 = log.lines().next().and_then(|line| line.parse().ok()).expect("a process");
    assert_eq!(exit.code, 0);
    let gone = tokio::time::timeout(support::LONG, async {
        let state = || std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        while state().contains("(sleep)") && !state().contains(") Z ") {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    });
    gone.await.expect("it is killed");
}

#[tokio::test]
async fn a_program_runs_on_its_processors_with_its_share_and_swappiness() {
    let host = Host::new().await;
    let mut spec = host.shell("grep Cpus_allowed_list /proc/self/status; echo up; sleep 1000");
    spec.resources.cpuset_cpus = "0".to_owned();
    spec.resources.cpuset_mems = "0".to_owned();
    spec.resources.cpu_shares = 512;
    spec.resources.swappiness = Some(10);
    host.run("a", &spec).await;
    host.until_logged("a", "up").await;
    assert!(host.log("a").await.starts_with("Cpus_allowed_list:\t0\n"), "{}", host.log("a").await);
    let dirs = cgroup_dirs(&format!("{}/a", host.cgroup_parent));
    let written = |file: &str| dirs.iter().find_map(|dir| std::fs::read_to_string(dir.join(file)).ok());
    let share = written("cpu.weight").or_else(|| written("cpu.shares")).expect("a share");
    assert!(["59", "512"].contains(&share.trim()), "{share}");
    // Only v1 has it.
    if let Some(swappiness) = written("memory.swappiness") {
        assert_eq!(swappiness, "10\n");
    }
    spec.resources.cpuset_cpus = "4095".to_owned();
    assert!(host.containers.create("b", &spec).await.is_err(), "there is no such processor");
}

#[tokio::test]
async fn a_device_rule_lets_a_node_be_opened_that_turns_up_in_the_container() {
    let host = Host::new().await;
    // /dev/net/tun, which no default lets be opened.
    let script =
        "rm -f /tmp/tun; mknod /tmp/tun c 10 200; (true < /tmp/tun) 2>/dev/null && echo opened || echo refused";
    let mut spec = host.shell(script);
    assert_eq!(host.output("a", &spec).await.1, "refused\n");
    spec.device_rules = vec!["c 10:* rw".to_owned()];
    assert_eq!(host.output("b", &spec).await.1, "opened\n");
    spec.device_rules = vec!["c 10".to_owned()];
    let refused = host.containers.create("c", &spec).await.expect_err("no rule").to_string();
    assert!(refused.contains("invalid device cgroup rule \"c 10\""), "{refused}");
}

#[tokio::test]
async fn a_directory_of_devices_stands_for_all_in_it() {
    let host = Host::new().await;
    let mut spec = host.shell("(true < /dev/nets/tun) 2>/dev/null && echo opened");
    spec.devices = vec![runtime::spec::Device {
        host_path: "/dev/net".into(),
        container_path: "/dev/nets".into(),
        ..Default::default()
    }];
    assert_eq!(host.output("a", &spec).await.1, "opened\n");
    spec.devices[0].host_path = host.dir.path().to_owned();
    let refused = host.containers.create("b", &spec).await.expect_err("no device").to_string();
    assert!(refused.contains("is not a device on this host"), "{refused}");
}

#[tokio::test]
async fn a_device_comes_with_what_its_vendor_describes() {
    let host = Host::new().await;
    let (directory, seen) = (host.dir.path().join("cdi"), host.dir.path().join("seen"));
    std::fs::create_dir(&directory).expect("mkdir");
    std::fs::write(host.dir.path().join("lib"), "a library\n").expect("write");
    let description = serde_json::json!({
        "cdiVersion": "0.7.0", "kind": "example.com/gpu",
        "devices": [{ "name": "GPU-1", "containerEdits": {
            "deviceNodes": [{ "path": "/dev/gpu1", "hostPath": "/dev/net/tun", "permissions": "rw", "fileMode": 0o600 }]
        } }],
        "containerEdits": {
            "env": ["GPU=there"],
            "mounts": [{ "hostPath": host.dir.path().join("lib"), "containerPath": "/usr/lib/gpu", "options": ["ro", "bind"] }],
            "hooks": [{ "hookName": "createContainer", "path": "/bin/sh",
                "args": ["sh", "-c", format!("cat > {}", seen.display())] }]
        }
    });
    std::fs::write(directory.join("gpu.json"), description.to_string()).expect("write");
    let script = "(true < /dev/gpu1) && echo $GPU; stat -c %a /dev/gpu1; cat /usr/lib/gpu";
    let mut spec = host.shell(script);
    let descriptions = runtime::cdi::Descriptions::read(&[&directory]);
    descriptions.give(&["example.com/gpu=GPU-1".to_owned()], &mut spec).expect("it is described");
    let (exit, log) = host.output("a", &spec).await;
    assert_eq!((exit.code, log.as_str()), (0, "there\n600\na library\n"));
    let state: serde_json::Value = serde_json::from_slice(&std::fs::read(&seen).expect("the hook ran")).expect("JSON");
    let bundle = state["bundle"].as_str().expect("the bundle");
    assert!(bundle.ends_with("/a"), "the hook finds the container's root by it: {state}");
}

/// A tmpfs of the host that goes with the test.
struct Memory(std::path::PathBuf);

impl Memory {
    fn new(path: &Path, propagation: &str) -> Self {
        std::fs::create_dir_all(path).expect("mkdir");
        for args in [&["-t", "tmpfs", "tmpfs"][..], &[propagation]] {
            assert!(Command::new("mount").args(args).arg(path).status().expect("mount").success());
        }
        Self(path.to_owned())
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-R").arg(&self.0).status();
    }
}

#[tokio::test]
async fn what_a_container_mounts_shows_on_the_host_where_it_is_shared_and_nowhere_else() {
    let host = Host::new().await;
    let both = Memory::new(&host.dir.path().join("both"), "--make-shared");
    let bind = |target: &str, source: &Path, propagation| Mount {
        target: target.into(),
        kind: MountKind::Bind { source: source.to_owned(), propagation },
        read_only: false,
    };
    for dir in ["shared", "slave", "private"] {
        std::fs::create_dir(both.0.join(dir)).expect("mkdir");
    }
    let mut spec = host.shell(
        "for at in shared slave private; do mount -t tmpfs tmpfs /$at/$at && echo x > /$at/$at/file; done; echo up; \
         sleep 1000",
    );
    spec.privileged = true;
    spec.mounts = vec![
        bind("/shared", &both.0, Propagation::Rshared),
        bind("/slave", &both.0, Propagation::Rslave),
        bind("/private", &both.0, Propagation::Rprivate),
    ];
    host.run("a", &spec).await;
    host.until_logged("a", "up").await;
    let seen = |dir: &str| both.0.join(dir).join("file").exists();
    assert_eq!((seen("shared"), seen("slave"), seen("private")), (true, false, false), "{}", host.log("a").await);
    host.containers.kill("a").await.expect("kill");
    let alone = Memory::new(&host.dir.path().join("alone"), "--make-private");
    spec.mounts = vec![bind("/shared", &alone.0, Propagation::Rshared)];
    let refused = host.containers.create("b", &spec).await.expect_err("not shared").to_string();
    assert!(refused.contains("but it is not a shared mount"), "{refused}");
}

#[tokio::test]
async fn a_container_is_in_the_namespaces_of_another_with_its_shared_memory() {
    let host = Host::new().await;
    host.run("a", &host.shell("echo secret > /dev/shm/note; echo up; sleep 1000")).await;
    host.until_logged("a", "up").await;
    let Ok(Status::Running { pid, .. }) = host.containers.status("a").await else { panic!("it runs") };
    let of = |kind: &str| std::fs::read_link(format!("/proc/{pid}/ns/{kind}")).expect("there").display().to_string();
    let namespaces = "for kind in pid ipc; do readlink /proc/self/ns/$kind; done";
    let mut spec = host.shell(&format!("{namespaces}; cat /dev/shm/note; echo x > /dev/shm/reply"));
    spec.joined = JoinedNamespaces { pid: Some(pid), ipc: Some(pid), ..JoinedNamespaces::default() };
    let (exit, log) = host.output("b", &spec).await;
    assert_eq!((exit.code, log), (0, format!("{}\n{}\nsecret\n", of("pid"), of("ipc"))));
    assert!(Path::new(&format!("/proc/{pid}/root/dev/shm/reply")).exists());
    // What one leaves behind does not stay in the other's.
    spec.joined.ipc = None;
    spec.process.args[2] = "sleep 1000 & ls /dev/shm".to_owned();
    assert_eq!(host.output("c", &spec).await.1, "");
    let path = format!("{}/c", host.cgroup_parent);
    let gone = tokio::time::timeout(support::LONG, async {
        while !cgroup_dirs(&path).is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    });
    gone.await.expect("it is killed");
}
