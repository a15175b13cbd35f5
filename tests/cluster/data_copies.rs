//! Production's data elsewhere: `--data-from`, `--rehearse`, expired previews, single files of saved copies, and renames.

use crate::harness::{Cluster, SOON, wait_until};
use crate::project::{Laptop, upload_images};
use crate::stack_restore::create_target;

/// `db` keeps rows in its image's volume too. The migration's script is a project file, and `announce` is no migration.
const PROJECT: &str = "
x-common: &common
  image: app:1
  stop_grace_period: 0s
  volumes: ['data:/data', './app:/app']
  deploy: {update_config: {monitor: 1ms}}
services:
  db: {<<: *common, image: 'store:1', command: [httpd, -f, -h, /data]}
  migrate: {<<: *common, command: [sh, /app/migrate], depends_on: [db]}
  announce: {<<: *common, command: [sh, -c, 'echo sent >> /data/mails'], restart: 'no'}
  nightly: {<<: *common, command: [touch, /data/invoices], deploy: {mode: replicated-job, x-schedule: '@yearly'}}
  web:
    <<: *common
    command: [sleep, '9999']
    secrets: [key]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {key: {environment: KEY}}
volumes: {data: {}}
";

fn migration(laptop: &Laptop<'_>, version: u32, then: &str) {
    laptop.write("app/migrate", &format!("echo {version} >> /data/migrations; {then}"));
    laptop.sh("git add -A");
}

fn production<'a>(cluster: &'a Cluster, more: &str) -> Laptop<'a> {
    let laptop = Laptop::new(cluster);
    upload_images(&laptop);
    laptop.write("compose.yaml", &format!("{PROJECT}{more}"));
    migration(&laptop, 1, "");
    laptop.sh("KEY=live swarm deploy");
    write_rows(&laptop, "shop", "first");
    laptop
}

fn write_rows(laptop: &Laptop<'_>, stack: &str, rows: &str) {
    laptop
        .sh(&format!("swarm service exec {stack}_db sh -c 'echo {rows} | tee /data/rows /var/store/rows /app/cache'"));
}

/// The rows of the three volumes, the migrations and the mails.
fn state(laptop: &Laptop<'_>, stack: &str) -> String {
    laptop.sh(&format!(
        "swarm service exec {stack}_db cat /data/rows /var/store/rows /app/cache /data/migrations /data/mails | xargs"
    ))
}

fn wait_until_only_shop_is_left(laptop: &Laptop<'_>) {
    let lists = "swarm stack ls --format '{{.Name}}'; swarm volume ls --cluster -q; swarm volume ls --trash --format '{{.Name}}'";
    wait_until("the copy is gone", SOON * 2, || laptop.sh(lists).lines().all(|name| name.starts_with("shop")));
}

#[test]
fn a_token_rehearses_a_migration_and_fills_a_preview_and_neither_leaves_anything() {
    prereq::require!("git");
    let cluster = Cluster::up_with("rehearse", 1, &["-H", "tcp://127.0.0.1:2376"]);
    let laptop = production(&cluster, "");
    laptop.sh("swarm token create --stack shop --stack 'pr-*' --cert ../ci ci; swarm token create --stack 'pr-*' --cert ../pr pr");
    let with_token = |token: &str, line: &str| {
        format!(
            "KEY=live SWARM_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=../{token} swarm deploy {line}"
        )
    };
    let before = laptop.sh("swarm stack history --format '{{.Revision}}' shop");
    assert!(laptop.sh("KEY=live swarm deploy --rehearse").contains("nothing to rehearse"));

    migration(&laptop, 2, "sleep 2; echo found $(wget -qO- db/rows); rm /data/rows");
    let rehearsed = cluster.within(1, || laptop.sh(&with_token("ci", "--rehearse")));
    assert!(rehearsed.contains("found first\nshop_migrate succeeded on a copy of the data in "), "{rehearsed}");
    assert!(!rehearsed.contains("less than a second"), "{rehearsed}");
    migration(&laptop, 2, "echo no such column; exit 3");
    let failed = laptop.sh("! KEY=live swarm deploy --rehearse 2>&1");
    assert!(failed.contains("no such column\n") && failed.contains("exit (3)"), "{failed}");
    wait_until_only_shop_is_left(&laptop);
    assert_eq!(state(&laptop, "shop"), "first first first 1 sent");
    assert_eq!(laptop.sh("swarm service exec shop_web grep -c 'echo 1' /app/migrate"), "1");
    assert_eq!(laptop.sh("swarm stack history --format '{{.Revision}}' shop"), before);

    migration(&laptop, 2, "");
    cluster.within(1, || {
        let refused = laptop.fails(&with_token("pr", "-p pr-1 --ttl 1h --data-from shop"), 1);
        assert!(refused.contains("the data of stack shop is outside this token's scope"), "{refused}");
        laptop.sh(&with_token("ci", "-p pr-1 --ttl 1h --data-from shop"));
    });
    assert_eq!(state(&laptop, "pr-1"), "first first first 1 2 sent");
    laptop.sh("KEY=live swarm deploy -p pr-1 --ttl 1s --detach");
    wait_until_only_shop_is_left(&laptop);
    wait_until("its record is gone", SOON, || !cluster.try_swarm(1, &["stack", "history", "pr-1"]).status.success());
    assert_eq!(laptop.sh("swarm volume ls --cluster -q | xargs"), "shop_data shop_db.1-var-store shop_files-app");
}

#[test]
fn a_retry_of_a_failed_migration_does_not_hide_the_data_from_before_it() {
    prereq::require!("git");
    let cluster = Cluster::up("retry", 1);
    let laptop = production(&cluster, "");
    migration(&laptop, 2, "echo damaged > /data/rows; exit 1");
    assert!(laptop.fails("KEY=live swarm deploy", 1).contains("--checkpoint 1 shop"));
    let again = laptop.fails("KEY=live swarm deploy", 1);
    assert!(again.contains("first failed attempt, run \"swarm stack restore --checkpoint 1 shop"), "{again}");
    let refused = laptop.fails("swarm undo --yes shop", 1);
    assert!(refused.contains("Checkpoint 1 of") && refused.contains("checkpoint 2 of"), "{refused}");
    laptop.sh("swarm stack restore --yes --checkpoint 1 shop");
    assert!(state(&laptop, "shop").starts_with("first "));

    migration(&laptop, 3, "");
    laptop.sh("KEY=live swarm deploy && swarm undo --yes shop");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "a long scenario"]
    fn a_renamed_stack_keeps_its_data_history_backups_and_token() {
        prereq::require!("restic", "git");
        let cluster = Cluster::up_with("rename", 1, &["-H", "tcp://127.0.0.1:2376"]);
        create_target(&cluster);
        let laptop = production(&cluster, "x-backup: {target: offsite, schedule: '@yearly'}");
        laptop.sh("swarm token create --stack shop --cert ../ci ci; swarm stack backup shop");
        write_rows(&laptop, "shop", "second");
        migration(&laptop, 2, "");
        laptop.sh("KEY=live swarm deploy");
        write_rows(&laptop, "shop", "third");
        let hostname = laptop.sh("swarm service exec shop_db hostname");

        let image = laptop.sh("swarm inspect --format '{{.Image}}' $(swarm ps -q --filter name=shop_web)");
        laptop.sh(&format!("swarm run -d --pull never --name reader -v shop_data:/data {image} sleep 9999"));
        assert!(
            laptop.fails("swarm stack rename shop store", 1).contains("container reader uses its volume shop_data")
        );
        laptop.sh("swarm rm -f reader");
        assert!(laptop.fails("swarm stack rename shop Store", 1).contains("lower-case"));
        assert!(laptop.fails("swarm stack rename shop shop", 1).contains("stack shop exists"));

        laptop.sh("swarm stack rename shop store");
        assert_eq!(state(&laptop, "store"), "third third third 1 2 sent sent");
        assert_eq!(laptop.sh("swarm service exec store_web cat /run/secrets/key"), "live");
        assert_eq!(laptop.sh("swarm service exec store_db hostname"), hostname);
        assert_eq!(
            laptop.sh("swarm volume ls --cluster -q | xargs"),
            "store_data store_db.1-var-store store_files-app"
        );
        assert!(laptop.sh("swarm volume ls --trash").contains("shop_data"));
        let names = laptop.sh("for kind in service network secret; do swarm $kind ls --format '{{.Name}}'; done");
        assert!(!names.contains("shop"), "{names}");

        let pinned = "sed 's/{data: {}}/{data: {name: shop_data}}/' compose.yaml > old.yaml; KEY=live swarm deploy -p store -f old.yaml";
        assert!(laptop.fails(pinned, 1).contains("store_data"));
        let old_name = laptop.fails("KEY=live swarm deploy", 1);
        assert!(old_name.contains("it was renamed to store"), "{old_name}");
        let tasks = "swarm stack ps -q --filter desired-state=running store | sort";
        let before = laptop.sh(tasks);
        let token = "SWARM_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=../ci";
        cluster.within(1, || laptop.sh(&format!("KEY=live {token} swarm deploy -p store")));
        assert_eq!(laptop.sh(tasks), before, "the renamed services are what their file says");
        assert_eq!(state(&laptop, "store"), "third third third 1 2 sent sent");
        for line in ["compose ps", "undo --dry-run", "stack restore --dry-run shop"] {
            let said = laptop.sh(&format!("KEY=live swarm {line} 2>&1 || true"));
            assert!(said.contains("stack shop was renamed to store"), "{line}: {said}");
        }

        laptop.sh("swarm undo --yes store");
        assert_eq!(state(&laptop, "store"), "second second second 1 sent");
        assert_eq!(laptop.sh("swarm volume files --target offsite -o - store_data rows"), "first");
        assert!(laptop.sh("swarm stack snapshots store").contains("offsite"));
        laptop.sh("swarm stack restore --yes store");
        assert!(state(&laptop, "store").starts_with("first first"));

        laptop.sh("export KEY=live; swarm compose -p store down; swarm deploy -p store");
        assert_eq!(laptop.sh("swarm service exec store_db hostname"), hostname);
    }

    #[test]
    #[ignore = "a long scenario"]
    fn staging_is_filled_and_refreshed_and_has_its_own_secret_and_no_backups_or_schedules() {
        prereq::require!("restic", "git");
        let cluster = Cluster::up("data-from", 1);
        create_target(&cluster);
        let laptop = production(&cluster, "x-backup: {target: offsite, schedule: '@yearly'}\nx-standby: {every: 1h}");
        let only_shop_is_protected = || {
            for list in ["backup ls", "volume standbys"] {
                let protected = laptop.sh(&format!("swarm {list} || true"));
                assert!(protected.contains("shop_data") && !protected.contains("\nstaging"), "{protected}");
            }
        };

        migration(&laptop, 2, "");
        let filled = laptop.sh("KEY=test swarm deploy -p staging --data-from shop");
        assert!(filled.contains("From shop:    staging_data, staging_db.1-var-store, staging_files-app"), "{filled}");
        assert_eq!(
            [state(&laptop, "staging"), state(&laptop, "shop")],
            ["first first first 1 2 sent", "first first first 1 sent"]
        );
        assert_eq!(laptop.sh("swarm service exec staging_web cat /run/secrets/key"), "test");
        assert!(laptop.fails("swarm undo --yes shop", 1).contains("has no checkpoint"));
        only_shop_is_protected();

        write_rows(&laptop, "shop", "second");
        write_rows(&laptop, "staging", "test");
        laptop.sh("KEY=test swarm deploy -p staging --data-from shop");
        assert_eq!(state(&laptop, "staging"), "second second second 1 2 sent");
        laptop.sh("swarm undo --yes staging");
        assert!(state(&laptop, "staging").starts_with("test test test"));

        let swapped = laptop.fails("KEY=live swarm deploy -p shop --data-from staging --accept guard-removed", 1);
        assert!(swapped.contains("--accept data-replaced"), "{swapped}");
        assert!(laptop.fails("KEY=live swarm deploy --data-from shop", 1).contains("its own data"));
        assert!(laptop.fails("KEY=test swarm deploy -p other --data-from shpo", 1).contains("no such stack: shpo"));

        let again = laptop.sh("export KEY=test; swarm compose -p staging down; swarm deploy -p staging");
        assert!(again.contains("a copy from shop, so there are no backups"), "{again}");
        only_shop_is_protected();

        laptop.sh("swarm stack backup shop");
        write_rows(&laptop, "shop", "third");
        assert_eq!(laptop.sh("swarm volume files -o - shop_data rows"), "second");
        laptop.sh("swarm stack checkpoint shop");
        assert_eq!(laptop.sh("swarm volume files -o ../rows shop_data /rows && cat ../rows"), "third");
        assert!(laptop.fails("swarm volume files -o ../rows shop_data /rows", 1).contains("../rows exists"));
        for source in ["--checkpoint 1", "--target offsite"] {
            let files = format!("swarm volume files {source} shop_data");
            assert_eq!(laptop.sh(&format!("{files} -q | xargs")), "mails migrations rows");
            assert!(laptop.sh(&format!("{files} -o - | tar -t")).contains("migrations"));
            assert!(laptop.fails(&format!("{files} -o ../none nothing"), 1).contains("it has no /nothing"));
        }
    }
}
