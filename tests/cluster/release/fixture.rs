//! The data directory of a one-host cluster, as the last release wrote it, opens in this build.
//!
//! It holds a Raft store, node state, images, containers, networks and volumes. Its keys protect nothing else.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{binary, objects, released_cli, state};
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_until};

/// Containers record absolute paths, so the data is restored where it was written.
const NAME: &str = "release-fixture";
const ARCHIVE: &str = "data.tar.gz";
/// What the API of the release showed for the archived data.
const STATE: &str = "state.json";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cluster/release/testdata/85e9bac").join(name)
}

/// Waits until no other checkout on this machine uses the cluster's name.
fn lock_name() -> File {
    let file = File::create(format!("/run/swarm-{NAME}.lock")).expect("this test runs as root");
    file.lock().expect("the file can be locked");
    file
}

fn tar(action: &str, dir: &Path) {
    let mut command = Command::new("tar");
    command.args([action, "--gzip", "--sparse", "--numeric-owner", "--xattrs", "--xattrs-include=*", "--file"]);
    let output = command.arg(fixture(ARCHIVE)).arg("-C").arg(dir).arg(".").output().expect("tar runs");
    assert_success("tar", &output);
}

#[test]
fn the_data_directory_of_the_last_release_opens_with_everything_in_it() {
    let _lock = lock_name();
    let cluster = Cluster::make(NAME.to_owned(), 1, &["--no-join"]);
    cluster.power_off(1);
    let data = &cluster.host(1).data;
    std::fs::remove_dir_all(data).and_then(|()| std::fs::create_dir(data)).expect("the data directory is replaced");
    tar("--extract", data);
    cluster.dev(&["start", "1"]);
    cluster.wait_all_ready(1);

    let stored = std::fs::read(fixture(STATE)).expect("the fixture is readable");
    state::assert_intact(&cluster, &serde_json::from_slice(&stored).expect("the fixture is JSON"));
    // The store still lists the tasks from before the power loss as running, until the node reports them.
    wait_until("the tasks and the container that restarts run again", SOON, || {
        cluster.api(1, "/containers/json").as_array().is_some_and(|running| running.len() == 6)
    });
    wait_until("the store knows the new tasks", SOON, || {
        let tasks = ["shop_web", "shop_db"].map(|service| cluster.running(1, service)).concat();
        let containers = cluster.api(1, "/containers/json").to_string();
        tasks.len() == 4 && tasks.iter().all(|task| containers.contains(&task.container))
    });
    objects::assert_contents(&cluster);
}

#[test]
#[ignore = "rewrites the fixture with the released binary: `make release-fixture` runs it"]
fn write_the_fixture() {
    let _lock = lock_name();
    let cluster = Cluster::make(NAME.to_owned(), 1, &["--no-join", "--swarm", &binary().display().to_string()]);
    // An address that every host has, and certificates that outlast the fixture.
    released_cli(&cluster, 1, "init --advertise-addr 127.0.0.1 --cert-expiry 170000h");
    objects::create(&cluster);
    // This writes a snapshot, so that the store holds one, and log entries after it.
    released_cli(&cluster, 1, "init --force-new-cluster --advertise-addr 127.0.0.1");
    released_cli(&cluster, 1, "config create after-the-snapshot motd");
    let stored = serde_json::to_string_pretty(&state::read(&cluster)).expect("JSON");
    cluster.power_off(1);
    std::fs::write(fixture(STATE), stored + "\n").expect("the fixture is writable");
    tar("--create", &cluster.host(1).data);
}
