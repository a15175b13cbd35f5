//! Restores of whole stacks: `swarm stack restore`, and `swarm backup restore` with a real database.

use crate::harness::http::get;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_until};
use crate::project::{Laptop, upload_images};

const PROJECT: &str = "
x-backup: {target: offsite, schedule: '@yearly', except: [cache]}
x-common: &common {stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}}
services:
  db: {<<: *common, image: 'store:1', command: [sleep, '9999'], volumes: ['./data:/data', 'cache:/cache']}
  migrate:
    <<: *common
    image: app:1
    command: [sh, -c, 'test ! -e /data/locked && echo $V > /data/schema']
    volumes: ['./data:/data']
    depends_on: [db]
  web:
    <<: *common
    image: app:1
    command: [sh, -c, 'cp /data/schema /tmp/seen; exec httpd -f -p 8080']
    environment: [V]
    ports: ['8080:8080']
    volumes: ['./data:/data:ro']
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {cache: {}}
";

pub fn create_target(cluster: &Cluster) -> std::path::PathBuf {
    let target = cluster.dir.path().join("target");
    std::fs::create_dir(&target).expect("the directory is writable");
    cluster.load_restic();
    let create = ["backup", "target", "create", "offsite", &target.display().to_string()];
    assert_success("target create", &cluster.with_keys(1, &create, &[]));
    target
}

#[test]
fn a_project_goes_back_to_its_backup_in_place_and_as_a_copy_although_its_leader_dies() {
    prereq::require!("restic", "git");
    let cluster = Cluster::up("stack-back", 1);
    let laptop = Laptop::new(&cluster);
    upload_images(&laptop);
    let target = create_target(&cluster);
    laptop.write("compose.yaml", PROJECT);
    let exec = |service: &str, script: &str| laptop.sh(&format!("swarm service exec {service} sh -ec '{script}'"));
    let rows = |stack: &str| exec(&format!("{stack}_db"), "cat /data/rows /var/store/rows");
    assert!(laptop.sh("V=1 swarm deploy").contains("No backup:    shop_cache\n"));
    assert!(
        laptop.sh("swarm backup ls").contains("Data without a backup:\n  shop_cache (service shop_db)\nThe default")
    );
    exec("shop_db", "echo old | tee /data/rows /var/store/rows");
    laptop.sh("swarm stack backup shop");
    assert_eq!(laptop.sh("swarm stack snapshots --format '{{.Volumes}}' shop"), "shop_db.1-var-store, shop_dir-data");
    laptop.sh("V=2 swarm deploy");
    exec("shop_db", "echo new | tee /data/rows /var/store/rows");

    laptop.sh("swarm stack restore --as check shop");
    assert_eq!([rows("check"), rows("shop"), exec("check_web", "cat /tmp/seen")], ["old\nold", "new\nnew", "1"]);
    assert_eq!(laptop.sh("swarm stack services --format '{{.Ports}}' check"), "");

    let plan = laptop.sh("swarm stack restore --detach shop");
    assert!(plan.contains("started again: shop_db, shop_web\nRun again on the older data: shop_migrate"), "{plan}");
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    wait_until("the restore has ended", SOON * 2, || {
        let listed = cluster.try_swarm(1, &["backup", "restores", "--format", "{{.State}}"]);
        listed.stdout == b"succeeded\nsucceeded\n"
    });
    assert_eq!([rows("shop"), exec("shop_web", "cat /tmp/seen")], ["old\nold", "2"]);

    exec("shop_db", "touch /data/locked");
    laptop.sh("swarm stack backup shop; swarm service exec shop_db rm /data/locked; V=3 swarm deploy");
    let failed = cluster.try_swarm(1, &["stack", "restore", "shop"]);
    let said = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success() && said.contains("service shop_web does not run"), "{said}");

    // As a bucket's expiry rule would.
    std::fs::remove_dir_all(target.join("volumes/shop_dir-data/data")).expect("the repository exists");
    assert!(!cluster.try_swarm(1, &["stack", "restore", "shop"]).status.success());
    assert!(laptop.sh("swarm backup ls | grep shop_dir-data").contains("fail"));
    std::fs::remove_dir_all(target.join("volumes/shop_dir-data")).expect("the repository exists");
    assert!(
        laptop
            .sh("swarm stack snapshots shop | grep offsite")
            .ends_with("shop_db.1-var-store, shop_dir-data (deleted)")
    );
}

mod long {
    use super::*;
    use crate::harness::images::script;
    use std::process::Stdio;
    use std::time::{Duration, Instant};

    /// The image's own script starts the server once the data directory exists.
    const STACK: &str = r#"
x-backup: {target: offsite, schedule: "@yearly", max_freeze: 1m}
services:
  db:
    image: postgres:17
    hostname: db
    environment: {PGHOST: /tmp, PGUSER: shop, PGDATABASE: postgres}
    command:
      - sh
      - -ec
      - |
        cd /var/lib/postgresql/data; chown nobody . /wal
        [ -d db ] || start-stop-daemon --start --chuid nobody --pidfile /none --exec /usr/bin/initdb -- \
          -D /var/lib/postgresql/data/db -X /wal/log -U shop --no-locale --wal-segsize 1
        exec sh /start
    volumes: ["data:/var/lib/postgresql/data", "wal:/wal"]
    healthcheck: {test: [CMD, pg_isready], interval: 1s, start_period: 1m}
    deploy: {placement: {constraints: [node.role==worker]}}
volumes: {data: {}, wal: {}}
"#;
    const BALANCED: &str = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = sum(delta) FROM pgbench_history";

    #[test]
    #[ignore = "long"]
    fn postgresql_starts_on_its_data_and_its_log_after_its_host_was_killed_at_each_step_of_a_backup() {
        prereq::require!("postgres", "restic");
        let cluster = Cluster::apart("torn", 6);
        cluster.form(2, 1);
        let (target, dir) = (create_target(&cluster), cluster.dir.path().display().to_string());
        script("demo-images.sh", &["shop", &dir]);
        cluster.swarm(1, &["image", "load", "--cluster", "-i", &format!("{dir}/postgres.tar")]);
        cluster.deploy(1, "s", STACK);
        let in_db = |command: &[&str]| cluster.swarm(1, &[&["service", "exec", "s_db"], command].concat());
        cluster.wait_running(1, "s_db", 1, SOON);
        in_db(&["pgbench", "--initialize", "--scale=3"]);
        let count =
            |repository: &str| std::fs::read_dir(target.join(repository).join("snapshots")).map_or(0, Iterator::count);

        // While it is frozen, and after each of the three things that a backup writes.
        for (host, step) in (2..).zip(["", "volumes/s_data", "volumes/s_wal", "stacks/s"]) {
            let work = || in_db(&["sh", "-c", "pgbench --no-vacuum --transactions=500 && psql -c CHECKPOINT"]);
            work();
            cluster.swarm(1, &["stack", "backup", "s"]);
            // The log of the first backup is recycled, so it cannot serve the data of the second.
            (0..3).for_each(|_| drop(work()));
            let container = cluster.wait_running(1, "s_db", 1, SOON).remove(0).container;
            let marker = cluster.host(host).socket.with_file_name("containers").join(container).join("held");
            let (before, deadline) = (count(step), Instant::now() + SOON * 2);
            let mut backup = cluster.swarm_command(1);
            backup.args(["stack", "backup", "--detach", "s"]).stdout(Stdio::null());
            let mut backup = backup.spawn().expect("swarm runs");
            while if step.is_empty() { !marker.exists() } else { count(step) == before } {
                assert!(Instant::now() < deadline, "the backup did not reach {step:?}");
                std::thread::sleep(Duration::from_micros(200));
            }
            // The signal arrives sooner than the halt, which is a command.
            cluster.signal_daemon(host, nix::sys::signal::Signal::SIGSTOP);
            cluster.halt(host);
            backup.wait().expect("our child");
            cluster.join(host + 1, 1, "worker");
            wait_until("the host is down", SOON, || {
                let nodes = cluster.nodes(1).unwrap_or_default();
                nodes.iter().filter(|node| node.state == "down").count() == usize::from(host - 1)
            });
            println!("{step}: {}", cluster.swarm(1, &["backup", "restore"]));
            assert_eq!(in_db(&["psql", "-Atc", BALANCED]), "t\n", "after {step:?}");
        }
    }

    #[test]
    #[ignore = "a long scenario"]
    fn a_new_passphrase_opens_all_backups_and_a_drill_from_them_cannot_connect_to_the_outside() {
        prereq::require!("restic");
        let cluster = Cluster::apart("rekey", 2);
        cluster.form(1, 1);
        [1, 2].into_iter().for_each(|host| cluster.load_app(host));
        let target = create_target(&cluster).display().to_string();
        let stack = "
services:
  app: {image: 'app:1', command: [httpd, -f, -p, '8080', -h, /data], ports: ['8080:8080'], volumes: ['data:/data']}
volumes: {data: {}}
";
        cluster.deploy(1, "s", stack);
        cluster.wait_running(1, "s_app", 1, SOON);
        cluster.swarm(1, &["service", "exec", "s_app", "sh", "-c", "echo saved > /data/index.html"]);
        cluster.swarm(1, &["backup", "run", "offsite"]);
        let before = cluster.swarm(1, &["stack", "snapshots", "-q", "s"]);

        std::thread::sleep(std::time::Duration::from_secs(1));
        let at = (std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs() - 1).to_string();

        let key = cluster.dir.path().join("new.key").display().to_string();
        std::fs::write(&key, "the second passphrase").expect("the directory is writable");
        let change = ["backup", "target", "update", "--new-passphrase-file", &key, "offsite"];
        let keys =
            |repository: &str| std::fs::read_dir(format!("{target}/{repository}/keys")).map_or(0, Iterator::count);
        // It is interrupted while it adds the new keys.
        let mut first = cluster.swarm_command(1).args(change).spawn().expect("swarm runs");
        wait_until("a repository has both keys", SOON * 2, || keys("cluster") > 1);
        first.kill().and_then(|()| first.wait()).expect("our child");
        assert_eq!(cluster.swarm(1, &["stack", "snapshots", "-q", "s"]), before);
        cluster.swarm(1, &change);
        assert_eq!(["cluster", "volumes/s_data", "stacks/s"].map(keys), [1; 3]);

        cluster.dev(&["kill", "1"]);
        let address = cluster.host(2).address.to_string();
        let restore = ["init", "--advertise-addr", &address, "--trial", "--at", &at, "--restore-from", &target];
        assert!(String::from_utf8_lossy(&cluster.with_keys(2, &restore, &[]).stderr).contains("wrong passphrase"));
        assert_success("init", &cluster.with_keys(2, &[&restore[..], &["--passphrase-file", &key]].concat(), &[]));
        let exec = |script: &str| cluster.try_swarm(2, &["service", "exec", "s_app", "sh", "-c", script]);
        assert_eq!(exec("cat /data/index.html").stdout, b"saved\n");
        assert_eq!(get(cluster.host(2).address, 8080, "/").expect("the port answers").text().trim(), "saved");

        let outside = cluster.within(1, || std::net::TcpListener::bind("0.0.0.0:8099")).expect("the port is free");
        outside.set_nonblocking(true).expect("it is a socket");
        let connects = || {
            exec(&format!("timeout 2 nc {} 8099", cluster.host(1).address));
            outside.accept().is_ok()
        };
        assert!(!connects());
        cluster.swarm(2, &["backup", "end-drill"]);
        wait_until("the cluster reaches the outside", SOON, connects);
    }

    #[test]
    #[ignore = "a long scenario"]
    fn the_remedy_for_a_backup_that_lacks_a_newer_volume_restores_all_others_to_that_time() {
        prereq::require!("restic", "git");
        let cluster = Cluster::up("stack-grown", 1);
        let laptop = Laptop::new(&cluster);
        upload_images(&laptop);
        create_target(&cluster);
        let release = |mounts: &str, rows: &str| {
            let common = "image: 'app:1', stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}";
            let services = format!("db: {{{common}, volumes: ['db:/data']}}, web: {{{common}, volumes: [{mounts}]}}");
            laptop.write(
                "compose.yaml",
                &format!("services: {{{services}}}\nvolumes: {{db: {{}}, files: {{}}, new: {{}}}}"),
            );
            laptop.sh(&format!(
                "swarm deploy; for it in db web; do swarm service exec shop_$it sh -c 'echo {rows} > /data/rows'; done; \
                 swarm stack backup shop; swarm stack snapshots -q shop | tail -n 1 > {rows}"
            ));
        };
        release("'files:/data'", "old");
        release("'files:/data', 'new:/new'", "later");

        let refusal = laptop.fails("swarm stack restore --at $(cat old) shop", 1);
        let remedy = refusal.split('"').find(|part| part.starts_with("swarm volume restore")).expect(&refusal);
        laptop.sh(remedy);
        cluster.wait_running(1, "shop_web", 1, SOON);
        cluster.wait_running(1, "shop_db", 1, SOON);
        assert_eq!(laptop.sh("for it in db web; do swarm service exec shop_$it cat /data/rows; done"), "old\nold");
    }
}
