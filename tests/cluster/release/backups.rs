//! The backup file and the backup target that each release wrote restore in this build. Their keys protect nothing else.

use std::path::Path;

use super::fixture::{fixture, read_json, tar, write_json};
use super::{Release, V0_2, V0_3, V0_4, objects, state};
use crate::harness::s3::PASSPHRASE;
use crate::harness::{Cluster, Probe as _, SOON, assert_success};

const FILE: &str = "cluster.backup";
/// What the API of the release showed of the cluster in that file.
const FILE_STATE: &str = "backup.json";
const TARGET: &str = "target.tar.gz";

/// All that a target holds: a volume, a directory that became one, an uploaded file, a secret and a cluster image.
const PROJECT: &str = "
services:
  db:
    image: tiny:1
    stop_grace_period: 1s
    volumes: ['/usr:/usr:ro', 'data:/data', './pages:/pages', './motd:/motd:ro']
    secrets: [key]
volumes:
  data: {x-backup: {target: offsite, schedule: '@yearly'}}
  dir-pages: {x-backup: {target: offsite, schedule: '@yearly'}}
secrets: {key: {file: ./key}}
";

#[test]
fn the_backup_file_of_0_2_restores() {
    assert_file_restores(V0_2);
}

#[test]
fn the_backup_file_of_0_3_restores() {
    assert_file_restores(V0_3);
}

#[test]
fn the_backup_file_of_0_4_restores() {
    assert_file_restores(V0_4);
}

#[test]
fn the_backup_target_of_0_3_restores() {
    prereq::require!("restic");
    assert_target_restores(V0_3);
}

#[test]
fn the_backup_target_of_0_4_restores() {
    prereq::require!("restic");
    assert_target_restores(V0_4);
}

fn assert_file_restores(release: Release) {
    let cluster = Cluster::apart("old-file", 1);
    let address = cluster.host(1).address.to_string();
    let mut restore = cluster.swarm_command(1);
    restore.args(["init", "--advertise-addr", &address, "--restore"]).arg(fixture(release, FILE));
    assert_success("the restore", &restore.env("SWARM_BACKUP_PASSPHRASE", PASSPHRASE).output().expect("swarm runs"));
    let mut expected = read_json(release, FILE_STATE);
    // A restore demotes the lost managers.
    for node in expected["/nodes"].as_object_mut().expect("a map by ID").values_mut() {
        node["Spec"]["Role"] = "worker".into();
    }
    state::assert_shown(&expected, &state::read_restorable(&cluster, release));

    // Only a container shows the content of a secret.
    cluster.load_app(1);
    let here = format!("node.id=={}", cluster.node_id(1));
    let create = "service create --detach --no-resolve-image --name reader --secret shop_key --constraint";
    cluster.swarm(1, &Vec::from_iter(create.split(' ').chain([here.as_str(), "app:1"])));
    cluster.wait_running(1, "reader", 1, SOON);
    assert_eq!(cluster.swarm(1, &["service", "exec", "reader", "cat", "/run/secrets/shop_key"]), "sesame 2");
}

fn assert_target_restores(release: Release) {
    let cluster = Cluster::apart("old-target", 1);
    let target = cluster.dir.path().join("target");
    std::fs::create_dir(&target).expect("the directory is writable");
    tar(&fixture(release, TARGET), "--extract", &target);
    cluster.load_restic();
    let address = cluster.host(1).address.to_string();
    let restore = ["init", "--advertise-addr", &address, "--restore-from", &target.display().to_string()];
    assert_success("the restore", &cluster.with_keys(1, &restore, &[]));

    cluster.wait_running(1, "shop_db", 1, SOON);
    let read = "service exec shop_db busybox cat /data/row /pages/first /motd /run/secrets/key";
    assert_eq!(cluster.swarm(1, &Vec::from_iter(read.split(' '))), format!("{0}{0}hellosesame", objects::PAGE));
}

#[test]
#[ignore = "needs the binary of each release that lacks its fixture: `make release-fixture` runs it"]
fn write_the_fixture() {
    for release in [V0_2, V0_3, V0_4] {
        std::fs::create_dir_all(fixture(release, "")).expect("the fixture is writable");
        if !fixture(release, FILE).exists() {
            write_file(release);
        }
        if release.feature_level >= 3 && !fixture(release, TARGET).exists() {
            write_target(release);
        }
    }
}

/// A cluster of one host, whose directory has the file `passphrase`.
fn cluster_of(release: Release) -> Cluster {
    let cluster = release.single_host(Cluster::name_of("old-backup"));
    write(cluster.dir.path(), "passphrase", PASSPHRASE);
    cluster
}

fn write(dir: &Path, name: &str, text: &str) {
    std::fs::write(dir.join(name), text).expect("a writable file");
}

fn write_file(release: Release) {
    let cluster = cluster_of(release);
    objects::create(&cluster, release);
    write_json(release, FILE_STATE, &state::read_restorable(&cluster, release));
    release.cli(&cluster, 1, &format!("backup create --passphrase-file passphrase {FILE}"));
    let backup = std::fs::read(cluster.dir.path().join(FILE)).expect("the release wrote it");
    std::fs::write(fixture(release, FILE), backup).expect("the fixture is writable");
}

fn write_target(release: Release) {
    let cluster = cluster_of(release);
    let cli = |line: &str| release.cli(&cluster, 1, line);
    let dir = cluster.dir.path();
    let target = dir.join("target");
    std::fs::create_dir(&target).expect("the directory is writable");
    cluster.load_restic();
    objects::build_image(&cluster);
    cli("image load --cluster -i tiny.tar");
    cli(&format!(
        "backup target create --passphrase-file passphrase --restic-image restic:test --schedule @yearly offsite {}",
        target.display()
    ));
    for (name, text) in [("compose.yaml", PROJECT), ("motd", "hello"), ("key", "sesame")] {
        write(dir, name, text);
    }
    cli("deploy -p shop");
    cli("service exec shop_db busybox cp /www/index.html /data/row");
    cli("service exec shop_db busybox cp /www/index.html /pages/first");
    cli("backup run offsite");
    tar(&fixture(release, TARGET), "--create", &target);
}
