//! Mounts, working directory, stdio, long log lines and the cgroup parent, as Docker sets them up.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use crate::support::{self, Host};
use futures_util::StreamExt;
use runtime::container::{Containers, LogOptions};
use runtime::spec::{Mount, MountKind, Propagation};

fn bind(source: &Path, target: &str) -> Mount {
    let kind = MountKind::Bind { source: source.to_owned(), propagation: Propagation::Rprivate };
    Mount { target: target.into(), kind, read_only: false }
}

fn tmpfs(target: &str, read_only: bool) -> Mount {
    Mount { target: target.into(), kind: MountKind::Tmpfs { size: None, mode: None, options: Vec::new() }, read_only }
}

#[tokio::test]
async fn mount_targets_and_the_working_directory_may_be_dangling_symlinks() {
    let host = Host::new().await;
    let (file, volume) = (host.dir.path().join("file"), host.dir.path().join("volume"));
    fs::write(&file, "host\n").and(fs::create_dir(&volume)).expect("create");
    symlink("../../../far/file", volume.join("link")).expect("link");
    for (link, target) in [("etc/localtime", "/usr/UTC"), ("data", "srv/data"), ("conf", "/srv/conf"), ("wd", "/a/b")] {
        symlink(target, host.rootfs.join(link)).expect("link");
    }
    fs::set_permissions(host.rootfs.join("root"), PermissionsExt::from_mode(0o750)).expect("chmod");
    let mut spec = host.shell("cat /usr/UTC /far/file /ro/f; pwd -P; stat -c %a /srv/conf/sub /root; touch /ro/x");
    spec.mounts = vec![bind(&file, "/etc/localtime"), bind(&file, "/data/link"), bind(&volume, "/data")];
    spec.mounts.extend([tmpfs("/conf/sub", false), tmpfs("/root", false), tmpfs("/ro", true), bind(&file, "/ro/f")]);
    (spec.process.cwd, spec.read_only_rootfs) = ("/wd".into(), true);
    spec.process.args[2].push_str(" 2>&1");
    for id in ["first", "again"] {
        let expected = "host\nhost\nhost\n/a/b\n1777\n750\ntouch: /ro/x: Read-only file system\n";
        assert_eq!(host.output(id, &spec).await.1, expected, "{id}");
    }
    spec.mounts = vec![bind(&file, "/srv")];
    let error = host.containers.create("wrong", &spec).await.expect_err("a file onto a directory");
    assert!(error.to_string().contains("not a directory"), "{error}");
}

#[tokio::test]
async fn a_tmpfs_stays_writable_in_a_container_without_the_init_layer() {
    let host = Host::new().await;
    let point = host.rootfs.join("scratch");
    fs::create_dir(&point).and(fs::set_permissions(&point, PermissionsExt::from_mode(0o755))).expect("create");
    let mut spec = host.shell("stat -c %a /scratch");
    spec.mounts = vec![tmpfs("/scratch", false)];
    assert_eq!(host.output("old", &spec).await.1, "1777\n");
    fs::write(host.rootfs.join(".dockerenv"), "").expect("write");
    assert_eq!(host.output("new", &spec).await.1, "755\n");
}

#[tokio::test]
async fn mounts_in_dev_replace_its_nodes_and_their_sources_stay_untouched() {
    let host = Host::new().await;
    let (dev, file) = (host.dir.path().join("dev"), host.dir.path().join("dev/ptmx"));
    fs::create_dir_all(dev.join("pts")).and(fs::write(&file, "host\n")).expect("create");
    let mut spec = host.shell("cat /dev/random /dev/stdin; ls -a /dev | grep -c staging");
    spec.mounts = vec![bind(&file, "/dev/random"), bind(&file, "/dev/stdin")];
    assert_eq!(host.output("nodes", &spec).await.1, "host\nhost\n0\n");
    let mut spec = host.shell("echo /dev/*; stat -c %F /dev/ptmx");
    spec.mounts = vec![bind(&dev, "/dev")];
    assert_eq!(host.output("all", &spec).await.1, "/dev/ptmx /dev/pts\ncharacter special file\n");
    assert_eq!(fs::read_to_string(&file).expect("read"), "host\n");
}

#[tokio::test]
async fn stdout_can_be_opened_after_dropping_root() {
    let host = Host::new().await;
    let mut spec = host.spec(&["busybox", "su", "web", "-c", "echo hello > /dev/stdout"]);
    for (id, tty) in [("pipe", false), ("tty", true)] {
        spec.process.tty = tty;
        assert_eq!(host.output(id, &spec).await.1.trim(), "hello", "{id}");
    }
}

#[tokio::test]
async fn a_long_line_is_one_line() {
    let host = Host::new().await;
    let long = "€".repeat(40_000);
    fs::write(host.rootfs.join("long"), &long).expect("write");
    host.output("a", &host.shell("echo short; cat /long; echo other >&2; echo; cat /long; echo")).await;
    let long = long + "\n";
    for (tail, follow, count) in [(None, false, 3), (None, true, 3), (Some(1), false, 1), (Some(2), true, 2)] {
        let options = LogOptions { tail, follow, stderr: false, ..LogOptions::default() };
        let lines = host.containers.logs("a", options).await.expect("logs");
        let lines: Vec<_> = lines.map(|line| line.expect("a line").bytes).collect().await;
        assert!(lines == ["short\n", long.as_str(), long.as_str()][3 - count..], "{options:?}");
    }
}

#[tokio::test]
async fn a_container_is_managed_under_its_cgroup_parent() {
    let host = Host::new().await;
    let mut spec = host.spec(&["sleep", "1000"]);
    spec.cgroup_parent = format!("{}/batch/low", host.cgroup_parent);
    host.run("a", &spec).await;
    let path = format!("{}/a", spec.cgroup_parent);
    assert!(!support::cgroup_dirs(&path).is_empty());
    host.containers.pause("a").await.expect("pause");
    let next = Containers::open(support::options(host.dir.path(), &host.cgroup_parent)).await.expect("open");
    assert!(next.is_paused("a"));
    next.kill("a").await.expect("kill");
    next.delete("a").await.expect("delete");
    assert!(support::cgroup_dirs(&path).is_empty());
}
