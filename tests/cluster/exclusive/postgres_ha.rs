//! The example in compose/postgres-ha loses the host of its primary.

mod long {
    use std::collections::BTreeSet;
    use std::path::Path;
    use std::time::{Duration, Instant};

    use crate::harness::images::script;
    use crate::harness::{Cluster, Probe as _, assert_success, wait_for, wait_until};

    const RECOVERY_LIMIT: Duration = Duration::from_secs(240);
    const FAILOVER_LIMIT: Duration = Duration::from_secs(30);
    /// Prints each row once it is acknowledged.
    const WRITER: &str = r#"id=0; while :; do id=$((id + 1))
        timeout 3 psql -qc "CREATE TABLE IF NOT EXISTS rows (id int); INSERT INTO rows VALUES ($id)" 2>/dev/null && echo $id
        usleep 200000; done"#;

    /// A client on the last host, which runs no member.
    fn client(cluster: &Cluster, options: &[&str], command: &[&str]) -> String {
        let environment = ["-ePGHOST=primary.db", "-ePGUSER=postgres", "-ePGPASSWORD=first", "-ePGCONNECT_TIMEOUT=2"];
        cluster.swarm(
            5,
            &[&["run", "--network=pg_default"], &environment[..], options, &["postgres-ha:17"], command].concat(),
        )
    }

    fn acknowledged(cluster: &Cluster) -> BTreeSet<String> {
        cluster.swarm(5, &["logs", "writer"]).lines().map(str::to_owned).collect()
    }

    /// The longest time without an acknowledged row, until `is_over`, which must come after a new row.
    fn longest_gap(cluster: &Cluster, mut is_over: impl FnMut() -> bool) -> Duration {
        let (mut rows, mut last, mut longest) = (acknowledged(cluster).len(), Instant::now(), Duration::ZERO);
        wait_for("writes go on", RECOVERY_LIMIT, || {
            std::thread::sleep(Duration::from_millis(200));
            let now = acknowledged(cluster).len();
            if std::mem::replace(&mut rows, now) == now {
                return None;
            }
            longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
            is_over().then_some(longest)
        })
    }

    fn assert_complete(cluster: &Cluster, manager: u8) {
        wait_until("all members are up", RECOVERY_LIMIT, || {
            let replicas = cluster.try_swarm(manager, &["service", "ls", "--format", "{{.Replicas}}"]).stdout;
            String::from_utf8_lossy(&replicas).matches("3/3").count() == 2 && primary(cluster, manager).is_some()
        });
        let streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
        wait_until("two replicas stream", RECOVERY_LIMIT, || {
            client(cluster, &["--rm"], &["sh", "-c", &format!("psql -Atc \"{streaming}\" || true")]) == "2\n"
        });
    }

    /// Its node's ID.
    fn primary(cluster: &Cluster, manager: u8) -> Option<String> {
        let tasks = cluster.try_api(manager, "GET", "/tasks", None).ok()?.json();
        let mut running = tasks.as_array()?.iter().filter(|task| task["Status"]["State"] == "running");
        let task = running.find(|task| task["Status"]["ContainerStatus"]["Endpoints"][0] == "primary")?;
        task["NodeID"].as_str().map(str::to_owned)
    }

    #[test]
    #[ignore = "long"]
    fn the_primary_s_host_is_lost_for_good_and_a_new_one_takes_its_place() {
        prereq::require!("postgres", "etcd", "etcdctl");
        let cluster = Cluster::apart("postgres-ha", 5);
        cluster.form(3, 3);
        cluster.join(5, 1, "worker");
        cluster.swarm(1, &["node", "update", "--availability", "pause", &cluster.node_id(5)]);
        let archive = cluster.dir.path().join("patroni.tar").display().to_string();
        script("demo-images.sh", &["patroni", &archive]);
        for host in &cluster.hosts {
            cluster.swarm(host.index, &["image", "load", "-i", &archive]);
        }
        let mut deploy = cluster.swarm_command(1);
        deploy.args(["stack", "deploy", "--resolve-image=never", "--detach", "pg", "-c"]);
        deploy.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compose/postgres-ha/compose.yml"));
        assert_success(
            "stack deploy",
            &deploy.envs([("DB_PASSWORD", "first"), ("REPLICATION_PASSWORD", "second")]).output().expect("swarm runs"),
        );
        assert_complete(&cluster, 1);
        client(&cluster, &["--detach", "--name=writer", "--init"], &["sh", "-c", WRITER]);
        longest_gap(&cluster, || true);

        cluster.swarm(1, &["service", "update", "--force", "--detach", "--no-resolve-image", "pg_db"]);
        let gap = longest_gap(&cluster, || cluster.update(1, "pg_db").is_some_and(|(state, _)| state == "completed"));
        println!("a rolling update: no writes for {gap:.1?}");
        assert!(gap < FAILOVER_LIMIT);
        assert_complete(&cluster, 1);

        let node = primary(&cluster, 1).expect("there is one");
        let lost = (1..=3).find(|host| cluster.node_id(*host) == node).expect("it is on a manager");
        let (manager, leader, cut) = (lost % 3 + 1, cluster.leader(1), Instant::now());
        cluster.destroy(lost);
        longest_gap(&cluster, || true);
        println!("host {lost} lost, with leader {leader:?}: writes resume after {:.1?}", cut.elapsed());
        assert!(cut.elapsed() < FAILOVER_LIMIT);

        cluster.join(4, manager, "worker");
        assert_complete(&cluster, manager);
        println!("complete again after {:.1?}", cut.elapsed());
        let rows = acknowledged(&cluster);
        let stored = client(&cluster, &["--rm"], &["psql", "-Atc", "SELECT id FROM rows"]);
        let stored: BTreeSet<String> = stored.lines().map(str::to_owned).collect();
        assert!(rows.len() > 10 && rows.is_subset(&stored), "lost: {:?}", &rows - &stored);
        println!("{} rows acknowledged, none lost", rows.len());
    }
}
