//! Checkpoints, `swarm undo` and the trash, with the volumes on a worker.

use crate::harness::{Cluster, Probe as _, SOON, wait_until};
use crate::project::{Laptop, upload_images};

/// The migration of version 2 destroys the rows.
const PROJECT: &str = "
x-common: &common
  image: app:1
  stop_grace_period: 0s
  volumes: ['data:/data']
  deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.role == worker]}}
services:
  migrate:
    <<: *common
    command: [sh, -c, 'echo $V >> /data/migrations; test $V != 2 || echo lost > /data/rows']
  web:
    <<: *common
    command: [sleep, '9999']
    environment: [V, COLOUR]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
";

fn two_hosts(name: &str) -> Cluster {
    let cluster = Cluster::apart(name, 2);
    cluster.form(2, 1);
    cluster
}

fn deploy_with_a_row(cluster: &Cluster) -> Laptop<'_> {
    let laptop = Laptop::new(cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", PROJECT);
    assert!(!laptop.sh("V=1 swarm deploy").contains("Checkpoint"));
    laptop.sh("swarm service exec shop_web sh -c 'echo saved > /data/rows'");
    laptop
}

/// The version of the code, the migrations that have run, and the rows.
fn state(laptop: &Laptop<'_>, stack: &str) -> String {
    laptop.sh(&format!("swarm service exec {stack}_web sh -c 'echo $V / $(cat /data/migrations) / $(cat /data/rows)'"))
}

#[test]
fn an_undo_takes_back_a_migration_with_its_code_and_can_be_undone_although_the_daemons_die() {
    prereq::require!("git");
    let cluster = two_hosts("undo");
    let laptop = deploy_with_a_row(&cluster);
    assert!(laptop.fails("swarm undo --yes", 1).contains("stack shop has no checkpoint"));
    assert!(!laptop.sh("V=1 COLOUR=red swarm deploy").contains("Checkpoint"));

    let deployed = laptop.sh("V=2 COLOUR=red swarm deploy");
    assert!(deployed.contains("taken back\nCheckpoint 1: shop_data (frozen for "), "{deployed}");
    assert_eq!(state(&laptop, "shop"), "2 / 1 2 / lost");
    assert!(laptop.fails("swarm undo </dev/null", 1).contains("nothing was undone"));
    laptop.sh("swarm stack restore --checkpoint 1 --as old shop");
    assert_eq!([state(&laptop, "old"), state(&laptop, "shop")], ["1 / 1 / saved", "2 / 1 2 / lost"]);

    let undone = laptop.sh("echo y | swarm undo");
    assert!(undone.contains("The present data is kept as checkpoint 2"), "{undone}");
    assert_eq!(state(&laptop, "shop"), "1 / 1 / saved");
    assert!(laptop.sh("swarm stack history --format '{{.By}}: {{.Changes}}'").starts_with("root: back to 2"));

    assert!(laptop.fails("V=2 COLOUR=red swarm deploy", 1).contains("--accept migration-undone"));
    laptop.sh("swarm undo --yes --detach");
    ["1", "2"].into_iter().for_each(|host| cluster.dev(&["kill", host]));
    ["1", "2"].into_iter().for_each(|host| cluster.dev(&["start", host]));
    wait_until("the undo has ended", SOON * 2, || {
        cluster.try_swarm(1, &["backup", "restores", "--format", "{{.State}}"]).stdout == b"succeeded\n".repeat(3)
    });
    assert_eq!(state(&laptop, "shop"), "2 / 1 2 / lost");

    assert!(laptop.sh("swarm stack checkpoint").starts_with("Checkpoint 4: shop_data"));
    assert_eq!(laptop.sh("swarm stack snapshots --format '{{.ID}}' | xargs"), "1 2 3 4");
    laptop.sh("swarm volume rm --now $(swarm volume ls --trash -q | tail -n 1)");
    assert!(laptop.fails("swarm undo --yes", 1).contains("no longer has its copy of shop_data"));

    cluster.stop_daemon(2);
    assert!(laptop.fails("V=3 COLOUR=red swarm deploy", 1).contains("--accept no-checkpoint"));
    assert_eq!(laptop.sh("swarm service inspect shop_migrate | grep -c 'echo 3' || true"), "0");
    laptop.sh("V=3 COLOUR=red swarm deploy --detach --accept no-checkpoint");
}

#[test]
fn the_data_of_a_project_that_is_taken_down_comes_back_from_the_trash() {
    prereq::require!("git");
    let cluster = two_hosts("trash");
    let laptop = deploy_with_a_row(&cluster);
    let entries = || laptop.sh("swarm volume ls --trash --format '{{.Name}} {{.Reason}}'");

    let removed = laptop.sh("V=1 swarm compose down -v --yes 2>&1");
    assert!(removed.contains("shop_data is in the trash for 7 days"), "{removed}");
    assert_eq!(entries(), "shop_data removed");
    wait_until("it has left the list", SOON, || laptop.sh("swarm volume ls --cluster -q").is_empty());
    let deployed = laptop.sh("V=3 swarm deploy 2>&1");
    assert!(deployed.contains("\"swarm volume undelete shop_data\" brings that back"), "{deployed}");

    laptop.sh("swarm volume undelete shop_data");
    assert_eq!(state(&laptop, "shop"), "3 / 1 3 / saved");
    assert_eq!(entries(), "shop_data replaced");

    assert!(laptop.fails("swarm volume rm --now shop_data", 1).contains("pass --node"));

    laptop.sh("V=3 swarm compose down");
    let deployed = laptop.sh("V=2 swarm deploy 2>&1");
    assert!(deployed.contains("a copy of shop_data from before this deploy is in the trash"), "{deployed}");
    laptop.sh("swarm volume undelete --as before $(swarm volume ls --trash -q | tail -n 1)");
    let rows = std::fs::read_to_string(cluster.host(2).data.join("volumes/before/_data/rows"));
    assert_eq!(rows.expect("the copy is a volume"), "saved\n");

    laptop.sh(&format!("swarm volume rm --now --force --node {} before", cluster.node_id(2)));
    assert_eq!(entries(), "shop_data replaced\nshop_data checkpoint");
}

/// The uploads start with a file of the project.
const WITH_UPLOADS: &str = "
x-common: &common
  image: app:1
  stop_grace_period: 0s
  volumes: ['data:/data', './uploads:/uploads']
  deploy: {update_config: {monitor: 1ms}}
services:
  migrate: {<<: *common, command: [sh, -c, 'echo $V > /data/schema; test $V != broken']}
  web: {<<: *common, command: [sleep, '9999'], depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: {}}
";

#[test]
fn an_undo_has_the_uploads_too_and_is_refused_while_its_volumes_are_on_another_host() {
    prereq::require!("git");
    let cluster = two_hosts("undo-moved");
    let laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", WITH_UPLOADS);
    laptop.write("uploads/logo", "logo");
    laptop.sh("V=1 swarm deploy");
    let failed = laptop.fails("V=broken swarm deploy", 1);
    assert!(failed.contains("swarm stack restore --checkpoint 1 shop"), "{failed}");
    laptop.sh("swarm service exec shop_web sh -c 'echo later > /uploads/photo'");
    assert!(laptop.fails("swarm undo --yes shpo", 1).contains("no such stack: shpo"));

    let home = laptop.sh("swarm volume ls --cluster --filter name=shop_data --format '{{.Node}}'");
    laptop.sh("swarm volume move shop_data");
    let refused = laptop.fails("swarm undo --yes", 1);
    assert!(refused.contains(&format!("swarm volume move shop_data {home}")), "{refused}");

    laptop.sh(&format!("swarm volume move shop_data {home} && V=1 swarm compose stop"));
    assert!(laptop.sh("swarm undo --yes").contains("these services stay stopped: shop_web"));
    laptop.sh("V=1 swarm compose start");
    assert_eq!(laptop.sh("swarm service exec shop_web sh -c 'cat /data/schema; ls /uploads'"), "1\nlogo");
}
