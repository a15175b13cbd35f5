//! Scheduled backups with restic: the modes, their failures, and restores.

use std::path::PathBuf;
use std::process::Output;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::Signal;

use crate::harness::s3::S3;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_for, wait_until};

fn stack(backup: &str) -> String {
    format!(
        "
services:
  app:
    image: app:1
    command: [sh, -c, 'echo start >> /data/starts; exec httpd -f -p 8080']
    stop_grace_period: 1s
    volumes: ['data:/data']
    deploy: {{restart_policy: {{delay: 1s}}}}
volumes:
  data: {{x-backup: {{target: offsite, {backup}}}}}
"
    )
}

/// The host of the service's task.
fn holder(cluster: &Cluster, manager: u8) -> u8 {
    let node = cluster.wait_running(manager, "s_app", 1, SOON).remove(0).node;
    let is_it = |host: &u8| {
        cluster.try_api(*host, "GET", "/info", None).is_ok_and(|info| info.json()["Swarm"]["NodeID"] == *node)
    };
    cluster.hosts.iter().map(|host| host.index).find(is_it).expect("the task is on a host")
}

fn file(cluster: &Cluster, host: u8, volume: &str, name: &str) -> PathBuf {
    cluster.host(host).data.join("volumes").join(volume).join("_data").join(name)
}

fn read(path: &PathBuf) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[track_caller]
fn assert_fails(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(words), "expected {words:?} in: {said}");
}

fn snapshots(cluster: &Cluster) -> Vec<String> {
    cluster.swarm(1, &["volume", "snapshots", "-q", "s_data"]).lines().map(str::to_owned).collect()
}

#[test]
fn a_volume_is_restored_from_s3_in_place_under_another_name_and_after_its_host_is_lost() {
    prereq::require!("restic", "weed", "curl");
    let cluster = Cluster::apart("restore", 2);
    cluster.form(2, 1);
    cluster.load_app(1);
    let s3 = S3::start(&cluster);
    let create = |name, bucket, overrides| {
        cluster.with_keys(1, &["backup", "target", "create", name, &s3.address(bucket)], overrides)
    };
    assert_fails(&create("offsite", "no-such-bucket", &[]), "bucket does not exist");
    assert_success("target create", &create("offsite", "backups", &[]));
    cluster.swarm(1, &["node", "update", "--availability", "pause", &cluster.node_id(1)]);
    cluster.deploy(1, "s", &stack("verify: 'grep -q one /data/row'"));
    assert_eq!(holder(&cluster, 1), 2);
    cluster.swarm(1, &["node", "update", "--availability", "active", &cluster.node_id(1)]);

    let row = file(&cluster, 2, "s_data", "row");
    std::fs::write(&row, "one").expect("the volume exists");
    assert!(cluster.swarm(1, &["volume", "backup", "s_data"]).contains("frozen for"));
    cluster.swarm(1, &["volume", "verify", "s_data"]);
    assert_eq!(s3.restic("volumes/s_data", &["dump", "--no-lock", "latest", "/_data/row"]), "one");
    let socket = cluster.docker_host(1).replace("unix://", "");
    let metrics =
        std::process::Command::new("curl").args(["-sS", "--unix-socket", &socket, "http://localhost/metrics"]).output();
    let metrics = String::from_utf8(metrics.expect("curl runs").stdout).expect("text");
    assert!(
        metrics.contains("swarm_backup_last_verified_timestamp_seconds{target=\"offsite\",volume=\"s_data\"}"),
        "{metrics}"
    );
    let first = cluster.swarm(1, &["volume", "snapshots", "--format", "{{.Time}}", "s_data"]);

    std::fs::write(&row, "two").expect("the volume exists");
    cluster.swarm(1, &["volume", "backup", "s_data"]);
    assert_fails(&cluster.try_swarm(1, &["volume", "verify", "s_data"]), "the verify command exited with 1");
    assert!(
        String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout)
            .contains("the verification on offsite failed")
    );

    std::fs::write(&row, "three").expect("the volume exists");
    let said = cluster.swarm(1, &["volume", "restore", "--at", first.lines().next().expect("a snapshot"), "s_data"]);
    let kept = said.split_whitespace().last().expect("the ID of the replaced copy");
    cluster.swarm(1, &["volume", "undelete", "--as", "replaced", kept]);
    assert_eq!([read(&row), read(&file(&cluster, 2, "replaced", "row"))], ["one", "three"]);
    wait_until("a new task has started on the restored copy", SOON, || {
        read(&file(&cluster, 2, "s_data", "starts")).lines().count() == 2
    });

    cluster.swarm(1, &["volume", "restore", "--as", "copy", "--node", &cluster.node_id(1), "s_data"]);
    assert_eq!(read(&file(&cluster, 1, "copy", "row")), "two");

    assert_fails(&cluster.try_swarm(1, &["volume", "restore", "--as", "copy", "s_data"]), "exists already");
    assert_fails(&cluster.try_swarm(1, &["volume", "snapshots", "nothing"]), "has no snapshots");

    cluster.destroy(2);
    wait_until("the host is down", SOON, || {
        cluster.nodes(1).is_some_and(|nodes| nodes.iter().any(|node| node.state == "down"))
    });
    cluster.swarm(1, &["backup", "restore", "offsite"]);
    assert!(read(&file(&cluster, 1, "s_data", "starts")).lines().count() >= 2, "the task runs on the other host");
    assert!(["one", "two"].contains(&read(&file(&cluster, 1, "s_data", "row")).as_str()));
}

#[test]
fn a_failed_backup_says_why_and_leaves_no_snapshot_and_the_service_running() {
    prereq::require!("restic");
    let cluster = Cluster::up("bad-backup", 1);
    cluster.load_app(1);
    cluster.load_restic();
    let target = cluster.dir.path().join("target");
    let create = |overrides| {
        cluster.with_keys(1, &["backup", "target", "create", "offsite", &target.display().to_string()], overrides)
    };
    assert_fails(&create(&[]), "does not exist on this node");
    std::fs::create_dir(&target).expect("the directory is writable");
    mount(Some("tmpfs"), &target, Some("tmpfs"), MsFlags::empty(), Some("size=4m")).expect("root may mount");
    assert_success("target create", &create(&[]));
    cluster.swarm(1, &["backup", "target", "rm", "offsite"]);
    assert_fails(&create(&[("SWARM_BACKUP_PASSPHRASE", "another passphrase")]), "wrong passphrase");
    assert_success("target create", &create(&[]));

    let backup = || cluster.try_swarm(1, &["volume", "backup", "s_data"]);
    cluster.deploy(1, "s", &stack("command: 'echo half; echo out of tea >&2; exit 3', after: 'touch /data/after'"));
    let task = cluster.wait_running(1, "s_app", 1, SOON).remove(0);
    assert_fails(&backup(), "s_data on offsite: failed: the backup command exited with 3: out of tea");
    wait_until("the after command has run", SOON, || file(&cluster, 1, "s_data", "after").exists());
    cluster.deploy(1, "s", &stack("command: 'cat /data/absent | gzip'"));
    assert_fails(&backup(), "the backup command exited with 1: cat:");
    assert!(snapshots(&cluster).is_empty());

    cluster.deploy(
        1,
        "s",
        &stack("command: 'echo whole | cat', verify: 'grep -q whole /backup/dump', keep: {last: 1}"),
    );
    assert_success("volume backup", &backup());
    cluster.swarm(1, &["volume", "verify", "s_data"]);
    let kept = snapshots(&cluster);
    assert_fails(&cluster.try_swarm(1, &["volume", "restore", "s_data"]), "is the output of its command");

    cluster.deploy(1, "s", &stack("mode: live, keep: {last: 1}"));
    let noise: Vec<u8> = (0..8 << 20).map(|_| rand::random()).collect();
    std::fs::write(file(&cluster, 1, "s_data", "noise"), noise).expect("the volume exists");
    assert_fails(&backup(), "no space left on device");
    assert_eq!(snapshots(&cluster), kept);

    umount2(&target, MntFlags::MNT_DETACH).expect("it is mounted");
    assert_fails(&backup(), "has no backups; check the address, and that it is mounted");
    assert_eq!(std::fs::read_dir(&target).expect("the mount point").count(), 0);
    assert_eq!(cluster.wait_running(1, "s_app", 1, SOON).remove(0).id, task.id);
}

#[test]
fn the_shim_thaws_a_container_at_the_deadline_while_the_daemon_hangs() {
    prereq::require!("restic");
    let cluster = Cluster::up("thaw", 1);
    cluster.load_app(1);
    cluster.load_restic();
    let target = cluster.dir.path().display().to_string();
    assert_success("target create", &cluster.with_keys(1, &["backup", "target", "create", "offsite", &target], &[]));
    // Files that keep changing make the frozen pass long enough to be caught.
    let busy = "truncate -s 1M /data/big; head -c 200000000 /dev/zero >> /data/big; while :; do echo >> /data/big; usleep 20000; done";
    cluster.deploy(1, "s", &stack("max_freeze: 2s").replace("exec httpd -f -p 8080", busy));
    let task = cluster.wait_running(1, "s_app", 1, SOON).remove(0);
    let big = file(&cluster, 1, "s_data", "big");
    let size = || std::fs::metadata(&big).map_or(0, |found| found.len());
    wait_until("the file is large", SOON, || size() > 201_000_000);

    let marker = cluster.host(1).socket.with_file_name("containers").join(&task.container).join("held");
    let mut command = cluster.swarm_command(1);
    let backup =
        command.args(["volume", "backup", "s_data"]).stderr(std::process::Stdio::piped()).spawn().expect("swarm runs");
    let deadline = std::time::Instant::now() + SOON;
    while !marker.exists() {
        assert!(std::time::Instant::now() < deadline, "the container was never frozen");
        std::thread::sleep(std::time::Duration::from_micros(200));
    }
    cluster.signal_daemon(1, Signal::SIGSTOP);
    wait_until("the shim gives up", SOON, || !marker.exists());
    let frozen_at = size();
    wait_until("the container writes again", SOON, || size() > frozen_at);
    cluster.signal_daemon(1, Signal::SIGCONT);
    assert_fails(&backup.wait_with_output().expect("it exits"), "took longer than max_freeze");
    assert!(snapshots(&cluster).is_empty());
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long"]
    fn the_lock_of_a_host_that_has_died_is_removed_and_that_of_another_restic_stays() {
        prereq::require!("restic");
        let cluster = Cluster::up("dead-lock", 1);
        cluster.load_app(1);
        cluster.load_restic();
        let target = cluster.dir.path().display().to_string();
        assert_success(
            "target create",
            &cluster.with_keys(1, &["backup", "target", "create", "offsite", &target], &[]),
        );
        cluster.deploy(1, "s", &stack("schedule: '*/5 * * * * *', keep: {last: 1}"));
        cluster.wait_running(1, "s_app", 1, SOON);
        cluster.swarm(1, &["stack", "backup", "s"]);
        let repository = cluster.dir.path().join("volumes/s_data");
        let await_lock = || {
            let deadline = std::time::Instant::now() + SOON;
            loop {
                assert!(std::time::Instant::now() < deadline, "restic took no lock");
                let files = std::fs::read_dir(repository.join("locks")).expect("the repository exists").flatten();
                let complete = files.map(|file| file.path()).find(|path| !path.to_string_lossy().contains("-tmp-"));
                match complete.and_then(|path| Some((std::fs::read(&path).ok()?, path))) {
                    Some(lock) => break lock,
                    None => std::thread::sleep(std::time::Duration::from_millis(1)),
                }
            }
        };
        // restic may have ended before the host did, so the lock is put back.
        let die_with = |(content, path): (Vec<u8>, PathBuf)| {
            cluster.halt(1);
            std::fs::write(&path, content).expect("the repository is writable");
            cluster.dev(&["start", "1"]);
            path
        };
        let status = || cluster.swarm(1, &["backup", "ls", "--format", "{{.Status}}"]);

        let own = die_with(await_lock());
        wait_until("the lock is removed", SOON * 4, || !own.exists());
        cluster.swarm(1, &["stack", "backup", "s"]);
        assert_eq!(status(), "ok\nok\n");

        cluster.stop_daemon(1);
        wait_until("no restic runs", SOON * 2, || {
            std::fs::read_dir(repository.join("locks")).is_ok_and(|it| it.count() == 0)
        });
        let mut restic = std::process::Command::new(crate::harness::tool("restic"));
        restic.args(["--no-cache", "backup", "--stdin", "--repo"]).arg(&repository).stdin(std::process::Stdio::piped());
        let mut restic = restic.env("RESTIC_PASSWORD", crate::harness::s3::PASSPHRASE).spawn().expect("restic runs");
        let (_, foreign) = await_lock();
        cluster.dev(&["start", "1"]);
        cluster.wait_all_ready(1);
        wait_until("the lock is reported", SOON * 4, || status().contains("is locked by another restic"));
        assert!(foreign.exists());
        restic.kill().and_then(|()| restic.wait()).expect("our child");
    }

    #[test]
    #[ignore = "a long scenario"]
    fn scheduled_backups_expire_with_their_manifests() {
        prereq::require!("restic");
        let cluster = Cluster::up("expiry", 1);
        cluster.load_app(1);
        cluster.load_restic();
        let target = cluster.dir.path().display().to_string();
        assert_success(
            "target create",
            &cluster.with_keys(1, &["backup", "target", "create", "offsite", &target], &[]),
        );
        cluster.deploy(1, "s", &stack("schedule: '*/5 * * * * *', keep: {last: 1}"));
        cluster.wait_running(1, "s_app", 1, SOON);
        // The schedule begins after the first backup, which stays for a day because it is a manual one.
        cluster.swarm(1, &["stack", "backup", "s"]);
        let manual = snapshots(&cluster).remove(0);
        let scheduled = wait_for("a scheduled snapshot", SOON, || snapshots(&cluster).into_iter().nth(1));
        wait_until("it has expired", SOON * 2, || !snapshots(&cluster).contains(&scheduled));
        let manifests = cluster.swarm(1, &["stack", "snapshots", "-q", "s"]).lines().count();
        assert!(snapshots(&cluster).contains(&manual) && (2..=3).contains(&manifests), "{manifests} manifests");
    }
}
