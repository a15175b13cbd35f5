//! The data directory of a one-host cluster, as each release wrote it, opens in this build.
//!
//! It holds a Raft store, node state, images, containers, networks and volumes. Its keys protect nothing else.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::{LATEST, Release, V0_1, V0_2, V0_3, V0_4, objects, state};
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_until};

/// Containers record absolute paths, so the data is restored where it was written.
const NAME: &str = "release-fixture";
const ARCHIVE: &str = "data.tar.gz";
/// What the API of the release showed for the archived data.
const STATE: &str = "state.json";

pub fn fixture(release: Release, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cluster/release/testdata").join(release.commit).join(name)
}

/// Waits until no other test on this machine uses the cluster's name.
fn lock_name() -> File {
    let file = File::create(format!("/var/tmp/swarm-{NAME}.lock")).expect("this test runs as root");
    file.lock().expect("the file can be locked");
    file
}

pub fn read_json(release: Release, name: &str) -> Value {
    let stored = std::fs::read(fixture(release, name)).expect("the fixture is readable");
    serde_json::from_slice(&stored).expect("the fixture is JSON")
}

pub fn write_json(release: Release, name: &str, value: &Value) {
    std::fs::write(fixture(release, name), format!("{value:#}\n")).expect("the fixture is writable");
}

pub fn tar(archive: &Path, action: &str, dir: &Path) {
    let mut command = Command::new("tar");
    command.args([action, "--gzip", "--sparse", "--numeric-owner", "--xattrs", "--xattrs-include=*", "--file"]);
    let output = command.arg(archive).arg("-C").arg(dir).arg(".").output().expect("tar runs");
    assert_success("tar", &output);
}

#[test]
fn the_data_directory_of_0_1_opens_with_everything_in_it() {
    assert_opens(V0_1);
}

#[test]
fn the_data_directory_of_0_2_opens_with_everything_in_it() {
    prereq::require!("curl");
    assert_opens(V0_2);
}

#[test]
fn the_data_directory_of_0_3_opens_with_everything_in_it() {
    prereq::require!("curl");
    assert_opens(V0_3);
}

#[test]
fn the_data_directory_of_0_4_opens_with_everything_in_it() {
    prereq::require!("curl");
    assert_opens(V0_4);
}

fn assert_opens(release: Release) {
    let _lock = lock_name();
    let cluster = Cluster::make(NAME.to_owned(), 1, &["--no-join"]);
    cluster.power_off(1);
    let data = &cluster.host(1).data;
    std::fs::remove_dir_all(data).and_then(|()| std::fs::create_dir(data)).expect("the data directory is replaced");
    tar(&fixture(release, ARCHIVE), "--extract", data);
    cluster.dev(&["start", "1"]);
    cluster.wait_all_ready(1);

    state::assert_intact(&cluster, release, &read_json(release, STATE));
    // All but `attached`, which has no restart policy.
    let expected = objects::running_containers(&cluster, release) - 1;
    // The store still lists the tasks from before the power loss as running, until the node reports them.
    wait_until("the tasks and the container that restarts run again", SOON, || {
        cluster.api(1, "/containers/json").as_array().is_some_and(|running| running.len() == expected)
    });
    wait_until("the store knows the new tasks", SOON, || {
        let tasks = ["shop_web", "shop_db"].map(|service| cluster.running(1, service)).concat();
        let containers = cluster.api(1, "/containers/json").to_string();
        tasks.len() == 4 && tasks.iter().all(|task| containers.contains(&task.container))
    });
    objects::assert_contents(&cluster, release);
}

#[test]
#[ignore = "rewrites the fixture with the released binary: `make release-fixture` runs it"]
fn write_the_fixture() {
    let _lock = lock_name();
    let cluster = LATEST.single_host(NAME.to_owned());
    objects::create(&cluster, LATEST);
    // This writes a snapshot, so that the store holds one, and log entries after it.
    LATEST.cli(&cluster, 1, "init --force-new-cluster --advertise-addr 127.0.0.1");
    LATEST.cli(&cluster, 1, "config create after-the-snapshot motd");
    let stored = state::read(&cluster, LATEST);
    cluster.power_off(1);
    std::fs::create_dir_all(fixture(LATEST, "")).expect("the fixture is writable");
    write_json(LATEST, STATE, &stored);
    tar(&fixture(LATEST, ARCHIVE), "--create", &cluster.host(1).data);
}
