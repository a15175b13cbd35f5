//! Pods, other runtimes, volume plugins, external schedulers, and the examples that build on them.

use crate::harness::images::script;
use crate::harness::nat::shell;
use crate::harness::{Cluster, Probe as _, SOON, http, tool, wait_for, wait_until};

fn words(cluster: &Cluster, line: &str) -> String {
    cluster.swarm(1, &line.split(' ').collect::<Vec<_>>())
}

fn container(cluster: &Cluster, service: &str) -> String {
    cluster.wait_running(1, service, 1, SOON).remove(0).container
}

fn sh(cluster: &Cluster, container: &str, script: &str) -> String {
    cluster.swarm(1, &["exec", container, "sh", "-c", script])
}

fn waits_because(cluster: &Cluster, service: &str, reason: &str) {
    wait_until(reason, SOON, || {
        cluster.tasks(1, service).into_iter().flatten().any(|task| task.error.contains(reason))
    });
}

/// Makes an image with `scripts/demo-images.sh ARGS ARCHIVE`, and loads it into every host.
fn load(cluster: &Cluster, args: &[&str]) {
    let archive = cluster.dir.path().join(format!("{}.tar", args[0])).display().to_string();
    script("demo-images.sh", &[args, &[&archive]].concat());
    cluster.hosts.iter().for_each(|host| drop(cluster.swarm(host.index, &["image", "load", "-i", &archive])));
}

fn with_runtimes(scenario: &str, hosts: u8, runtimes: &serde_json::Value) -> (Cluster, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, serde_json::json!({ "runtimes": runtimes }).to_string()).expect("it is writable");
    (Cluster::up_with(scenario, hosts, &["--config-file", &file.path().display().to_string()]), file)
}

#[test]
fn a_pod_shares_scratch_space_and_namespaces_after_its_init_containers() {
    let cluster = Cluster::up("pod", 2).witnessed();
    (1..=2).for_each(|version| cluster.load_app(version));
    let stack = "services:
  app:
    image: app:1
    init: true
    volumes: ['work:/tmp']
    oom_score_adj: 300
    pre_start:
      - {image: 'app:2', command: [cp, /www/index.html, /tmp/log]}
      - {command: [sh, -c, 'cat /www/index.html >> /tmp/log; cat /proc/self/oom_score_adj > /tmp/score']}
  side:
    image: app:1
    command: [sleep, '600']
    init: true
    network_mode: service:app
    pid: service:app
    ipc: service:app
    volumes: ['work:/shared', 'kept:/kept']
volumes:
  work: {x-scratch: true}
  kept:";
    cluster.deploy(1, "s", stack);
    let (app, side) = (container(&cluster, "s_app"), container(&cluster, "s_side"));
    assert_eq!(sh(&cluster, &side, "cat /shared/log"), "app 2\napp 1\n");
    assert_eq!(sh(&cluster, &side, "cat /shared/score"), "300\n");
    let namespaces = "readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc";
    assert_eq!(sh(&cluster, &app, namespaces), sh(&cluster, &side, namespaces));
    let file = cluster.dir.path().join("t.yml");
    let stack = "services:
  broken: {image: 'app:1', pre_start: [{command: [sh, -c, 'echo no schema; exit 3']}]}
  slow: {image: 'app:1', pre_start: [{command: [sh, -c, 'trap exit INT; while :; do sleep 0.2; done; : slow']}]}";
    std::fs::write(&file, stack).expect("the directory is writable");
    words(&cluster, &format!("stack deploy --detach --resolve-image=never -c {} t", file.display()));
    waits_because(&cluster, "t_broken", "pre_start[0]: exited with 3: no schema");
    let slow = ["sh", "-c", "trap exit INT; while :; do sleep 0.2; done; : slow"];
    wait_until("the init container runs", SOON, || !crate::harness::processes_running(&slow).is_empty());
    words(&cluster, "stack rm t");
    wait_until("the init container is stopped", SOON, || crate::harness::processes_running(&slow).is_empty());

    // The pod follows its sidecar's volume.
    sh(&cluster, &side, "echo mine > /kept/file; echo old >> /shared/log");
    let from = cluster.running(1, "s_app").remove(0).node;
    let to = (1..=2).map(|host| cluster.node_id(host)).find(|node| *node != from).expect("another node");
    words(&cluster, &format!("volume move s_kept {to}"));
    wait_until("both have moved", SOON, || {
        ["s_app", "s_side"].iter().all(|service| cluster.running(1, service).iter().any(|task| task.node == to))
    });
    assert_eq!(sh(&cluster, &container(&cluster, "s_side"), "cat /kept/file /shared/log"), "mine\napp 2\napp 1\n");
    assert!(cluster.verdict() > 0);

    words(&cluster, "stack rm s");
    wait_until("the scratch volumes are gone", SOON, || {
        (1..=2).all(|host| cluster.swarm(host, &["volume", "ls", "-q"]).lines().all(|name| name.starts_with("s_kept")))
    });
}

#[test]
fn what_no_node_has_is_named_and_an_absent_file_system_is_not_mounted() {
    let cluster = Cluster::up("lacking", 1);
    cluster.load_app(1);
    let point = cluster.dir.path().join("ceph");
    std::fs::create_dir(&point).expect("the directory is writable");
    let fstab = format!(
        "echo 'mon:/ {} ceph _netdev 0 0' > /run/fstab; mount -n --bind /run/fstab /etc/fstab",
        point.display()
    );
    shell(&cluster.switch(), &fstab);
    for (name, flag, reason) in [
        ("a", "--runtime=kata", "lack the runtime kata"),
        ("b", "--mount=src=v,dst=/v,volume-driver=rbd", "lack the volume driver rbd"),
        ("c", "--scheduler=gang", "waiting for scheduler gang"),
        ("d", &format!("--mount=type=bind,src={},dst=/v", point.display()), "is not mounted on this host"),
    ] {
        words(&cluster, &format!("service create -d --no-resolve-image --restart-delay=1s --name {name} {flag} app:1"));
        waits_because(&cluster, name, reason);
    }
    shell(&cluster.switch(), &format!("mount -n -t tmpfs tmpfs {}", point.display()));
    container(&cluster, "d");
    shell(&cluster.switch(), &format!("umount -n {}", point.display()));
}

#[test]
fn nginx_and_postgresql_run_under_runc_and_outlive_the_daemon() {
    prereq::require!("runc", "nginx", "postgres");
    let (cluster, _file) = with_runtimes("runc", 1, &serde_json::json!({ "other": { "path": tool("runc") } }));
    load(&cluster, &["nginx", &tool("nginx").display().to_string()]);
    load(&cluster, &["postgres", &tool("postgres").display().to_string()]);
    let stack = "services:
  web:
    image: nginx:test
    runtime: other
    secrets: [{source: key, x-env: KEY}]
    ports: ['8080:80']
    healthcheck: {test: [CMD-SHELL, 'nc db 5432 < /dev/null'], interval: 1s, retries: 60}
    deploy: {resources: {limits: {memory: 64M}}}
  db: {image: 'postgres:test', runtime: other, volumes: ['data:/data'], stop_signal: SIGINT}
secrets: {key: {external: true}}
volumes:
  data:";
    crate::project::Laptop::new(&cluster).sh("printf needle | swarm secret create key -");
    cluster.deploy(1, "s", stack);
    let (web, db) = (container(&cluster, "s_web"), container(&cluster, "s_db"));
    let states = cluster.host(1).socket.with_file_name("containers");
    assert!([&web, &db].iter().all(|id| states.join(id).join("rt").join(id).join("state.json").exists()));
    cluster.stop_daemon(1);
    cluster.dev(&["start", "1"]);
    assert_eq!((container(&cluster, "s_web"), container(&cluster, "s_db")), (web.clone(), db.clone()));

    assert_eq!(sh(&cluster, &web, "echo $KEY").trim(), "needle");
    sh(&cluster, &web, "echo hello > /www/index.html");
    let page =
        wait_for("nginx answers", SOON, || cluster.within(1, || http::get(cluster.host(1).address, 8080, "/").ok()));
    assert_eq!(page.text(), "hello\n");
    wait_until("its log has the request", SOON, || words(&cluster, "service logs s_web").contains("GET / "));
    assert!(words(&cluster, &format!("stats --no-stream {web}")).contains("/ 64MiB"));
    assert_eq!(cluster.try_swarm(1, &["exec", &web, "sh", "-c", "exit 7"]).status.code(), Some(7));
    assert!(words(&cluster, &format!("exec -t {web} tty")).starts_with("/dev/pts/"));
    words(&cluster, "service scale s_db=0");
    wait_until("PostgreSQL shuts down cleanly", SOON, || {
        String::from_utf8_lossy(&cluster.try_swarm(1, &["logs", &db]).stderr).contains("database system is shut down")
            || !states.join(&db).exists()
    });
    let run = cluster
        .try_swarm(1, &["run", "--rm", "--pull=never", "--runtime=other", "nginx:test", "sh", "-c", "echo hi; exit 4"]);
    assert_eq!((run.status.code(), &run.stdout[..]), (Some(4), &b"hi\n"[..]), "{run:?}");
}

mod long {
    use std::process::Command;

    use super::*;
    use crate::harness::assert_success;
    use crate::harness::images::example;
    use crate::harness::s3::S3;
    use crate::harness::server::Server;

    #[test]
    #[ignore = "long"]
    fn a_service_answers_on_the_overlay_under_gvisor() {
        prereq::require!("runsc");
        let runsc = serde_json::json!({ "runsc": { "path": tool("runsc"), "runtimeArgs": ["--network=host"] } });
        let (cluster, _file) = with_runtimes("gvisor", 2, &runsc);
        cluster.load_app(1);
        let on = |host| {
            format!(
                "image: 'app:1', deploy: {{placement: {{constraints: ['node.hostname=={}']}}}}",
                cluster.node_name(host)
            )
        };
        let boxed = "runtime: runsc, volumes: ['/etc/os-release:/release:ro']";
        cluster.deploy(1, "s", &format!("services:\n  boxed: {{{boxed}, {}}}\n  plain: {{{}}}", on(1), on(2)));
        let (boxed, plain) = (container(&cluster, "s_boxed"), container(&cluster, "s_plain"));
        assert!(sh(&cluster, &boxed, "dmesg").contains("gVisor"));
        for (from, to) in [(&plain, "http://boxed:8080/"), (&boxed, "http://plain:8080/")] {
            wait_until(to, SOON, || {
                cluster.try_swarm(1, &["exec", from, "timeout", "3", "wget", "-qO-", to]).stdout == b"app 1\n"
            });
        }
    }

    #[test]
    #[ignore = "long"]
    fn a_task_finds_its_files_in_s3_on_another_node_and_a_killed_plugin_leaks_nothing() {
        prereq::require!("rclone", "fusermount3", "weed", "restic", "curl");
        let cluster = Cluster::up("rclone", 2);
        cluster.load_app(1);
        load(&cluster, &["programs", "rclone/rclone:1", r#"--entrypoint=["rclone"]"#, "rclone fusermount3"]);
        let (s3, dir) = (S3::start(&cluster), cluster.dir.path().display().to_string());
        std::fs::write(format!("{dir}/rclone.conf"), s3.rclone_config()).expect("the directory is writable");
        words(&cluster, &format!("secret create rclone.conf {dir}/rclone.conf"));
        // The hosts share their files, so each gets directories of its own.
        shell(&cluster.switch(), "mount -n --make-shared /run; mkdir /run/sockets");
        for host in &cluster.hosts {
            let own = host.socket.with_file_name("plugins").display().to_string();
            shell(
                &cluster.switch(),
                &format!("mkdir -p {own}; ln -s {own} /run/sockets/{}", cluster.node_name(host.index)),
            );
        }
        let mut deploy = cluster.swarm_command(1);
        deploy.args(["stack", "deploy", "--resolve-image=never", "-c", &example("rclone/stack.yml"), "rclone"]);
        deploy.env("SOCKETS", "/run/sockets/{{.Node.Hostname}}").env("MOUNTS", "/run/rclone/{{.Node.Hostname}}");
        assert_success("stack deploy", &deploy.output().expect("swarm runs"));

        let stack = "services:
  app:
    image: app:1
    command: [sh, -c, 'trap \"echo last > /files/farewell; exit\" TERM; while :; do sleep 0.2; done']
    volumes: ['files:/files']
volumes:
  files: {driver: rclone, driver_opts: {remote: 's3:backups/files'}}";
        cluster.deploy(1, "s", stack);
        sh(&cluster, &container(&cluster, "s_app"), "echo first > /files/greeting");
        let from = cluster.running(1, "s_app").remove(0).node;
        words(&cluster, &format!("node update --availability drain {from}"));
        let moved =
            wait_for("it has moved", SOON, || cluster.running(1, "s_app").into_iter().find(|task| task.node != from));
        assert_eq!(sh(&cluster, &moved.container, "cat /files/greeting /files/farewell"), "first\nlast\n");
        words(&cluster, "service update --force --no-resolve-image rclone_plugin");
        let restarted = wait_for("its user is restarted", SOON, || {
            cluster.running(1, "s_app").into_iter().find(|task| task.container != moved.container)
        });
        assert_eq!(sh(&cluster, &restarted.container, "cat /files/greeting"), "first\n");
        let plugin = cluster.wait_running(1, "rclone_plugin", 1, SOON).remove(0);

        for host in 1..=2 {
            let removal = cluster.try_swarm(host, &["volume", "rm", "s_files"]);
            assert!(String::from_utf8_lossy(&removal.stderr).contains("service s_app uses it"), "{removal:?}");
        }

        // A frozen plugin keeps the next mount waiting, and is killed meanwhile.
        words(&cluster, "service rm s_app");
        let mounted = || {
            let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("proc is mounted");
            mounts.lines().filter(|line| line.contains("s_files")).map(str::to_owned).collect::<Vec<_>>()
        };
        wait_until("nothing is mounted", SOON, || mounted().is_empty());
        let host = (1..=2).find(|host| cluster.node_id(*host) == plugin.node).expect("a host");
        let volume = cluster.host(host).data.join("volumes/s_files");
        let entries = |name: &str| std::fs::read_dir(volume.join(name)).map_or(0, Iterator::count);
        shell(&cluster.switch(), &format!("kill -STOP {}", plugin.pid));
        let run = ["run", "--rm", "--pull=never", "-v", "s_files:/files", "app:1", "cat", "/files/greeting"];
        let failed = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| cluster.try_swarm(host, &run));
            wait_until("the mount has begun", SOON, || entries("_holders") == 1);
            assert_eq!(
                cluster.swarm(host, &["run", "--rm", "--pull=never", "-v", "other:/v", "app:1", "echo", "free"]),
                "free\n"
            );
            shell(&cluster.switch(), &format!("kill -KILL {}", plugin.pid));
            waiting.join().expect("no panic")
        });
        assert!(String::from_utf8_lossy(&failed.stderr).contains("plugin rclone"), "{failed:?}");
        assert_eq!((entries("_holders"), mounted()), (0, Vec::new()));
        wait_until("the next plugin serves the volume", SOON, || cluster.try_swarm(host, &run).stdout == b"first\n");
        wait_until("nothing is left", SOON, || mounted().is_empty() && !volume.join("_plugin-mount").exists());
    }

    #[test]
    #[ignore = "long"]
    fn the_example_scheduler_places_four_tasks_or_none_through_a_change_of_leader() {
        prereq::require!("python3");
        let cluster = Cluster::up("gang", 3).witnessed();
        cluster.load_app(1);
        let memory = cluster.api(1, "/schedulers/gang")["Nodes"][0]["Free"]["MemoryBytes"].as_u64().expect("bytes");
        let create = "service create -d --no-resolve-image";
        // Each node has room for two, and for one beside the filler.
        let share = memory * 2 / 5;
        words(
            &cluster,
            &format!("{create} --name filler --mode global --reserve-memory {share} --stop-grace-period 1s app:1"),
        );
        cluster.wait_running(1, "filler", 3, SOON);
        words(&cluster, &format!("{create} --name job --replicas 4 --reserve-memory {share} --scheduler gang app:1"));
        let state = wait_for("four tasks wait", SOON, || {
            Some(cluster.api(1, "/schedulers/gang")).filter(|it| it["Tasks"][3].is_object())
        });
        let bindings = [0, 1, 2, 0].iter().enumerate().map(|(task, node)| {
            serde_json::json!({ "Task": state["Tasks"][task]["ID"], "Node": state["Nodes"][node]["ID"] })
        });
        let body = serde_json::json!({ "Bindings": bindings.collect::<Vec<_>>() });
        let refused = cluster.try_api(2, "POST", "/schedulers/gang/bindings", Some(&body)).expect("an answer");
        assert!(refused.status == 409 && refused.text().contains("lack memory"), "{}", refused.text());

        let leader = cluster.leader(1).expect("a leader");
        let other = leader % 3 + 1;
        let line = format!("python3 -B {} {} 4", example("scheduler/gang.py"), cluster.host(other).socket.display());
        let _scheduler = Server::start(&cluster, &cluster.switch(), &line);
        let placed =
            || cluster.tasks(other, "job").map(|tasks| tasks.iter().filter(|task| !task.node.is_empty()).count());
        assert_eq!(placed(), Some(0));
        cluster.swarm(other, &["service", "rm", "filler"]);
        cluster.kill_with_data_path(leader);
        wait_until("all are placed at once", SOON, || match placed() {
            None | Some(0) => false,
            Some(count) => count >= 4 || panic!("{count} of 4 tasks were placed"),
        });
        cluster.dev(&["start", &leader.to_string()]);
        cluster.wait_running(other, "job", 4, SOON);
    }

    #[test]
    #[ignore = "long"]
    fn an_image_is_pushed_to_the_example_registry_and_deployed_from_it() {
        prereq::require!("docker", "docker-registry", "openssl");
        let cluster = Cluster::up_with("registry", 3, &["--insecure-registry", "registry.test"]);
        shell(&cluster.switch(), "echo 127.0.0.1 registry.test >> /etc/hosts");
        let config = r#"printf 'version: 0.1\nhttp: {addr: \":5000\"}\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}' > /c; exec docker-registry serve /c"#;
        load(&cluster, &["programs", "registry:3", &format!(r#"--cmd=["sh","-c","{config}"]"#), "docker-registry"]);
        let hash =
            Command::new(tool("openssl")).args(["passwd", "-apr1", "secret"]).output().expect("openssl runs").stdout;
        let mut deploy = cluster.swarm_command(1);
        deploy.args([
            "stack",
            "deploy",
            "--detach=false",
            "--resolve-image=never",
            "-c",
            &example("registry/stack.yml"),
            "registry",
        ]);
        deploy
            .env("REGISTRY_HOST", "registry.test")
            .env("REGISTRY_USERS", format!("ci:{}", String::from_utf8_lossy(&hash)));
        assert_success("stack deploy", &deploy.output().expect("swarm runs"));

        let docker = |line: &str| {
            let mut command = cluster.docker_command(1);
            command.args(line.split(' ')).env("DOCKER_CONFIG", cluster.dir.path()).output().expect("docker runs")
        };
        cluster.swarm(1, &["image", "load", "-i", &cluster.make_app(1, "pushed\n").display().to_string()]);
        assert_success("tag", &docker("tag app:1 registry.test/app:1"));
        wait_until("the password is accepted", SOON, || docker("login -u ci -p secret registry.test").status.success());
        assert!(!docker("login -u ci -p wrong registry.test").status.success());
        assert_success("push", &docker("push registry.test/app:1"));
        assert_success("rmi", &docker("rmi app:1 registry.test/app:1"));
        let create =
            "service create -d --no-resolve-image --with-registry-auth --mode global --name web registry.test/app:1";
        assert_success("service create", &docker(create));
        for task in cluster.wait_running(1, "web", 3, SOON) {
            assert_eq!(sh(&cluster, &task.container, "cat /www/index.html"), "pushed\n");
        }
    }

    #[test]
    #[ignore = "long"]
    fn the_example_store_keeps_a_key_through_the_loss_of_a_host() {
        prereq::require!("etcd", "etcdctl");
        let cluster = Cluster::up("store", 3);
        load(&cluster, &["programs", "etcd-store:3", r#"--cmd=["etcd"]"#, "etcd etcdctl"]);
        words(
            &cluster,
            &format!("stack deploy --detach=false --resolve-image=never -c {} store", example("etcd/stack.yml")),
        );
        let tasks = cluster.wait_running(1, "store_etcd", 3, SOON);
        let client =
            tasks.into_iter().find(|task| task.node == cluster.node_id(1)).expect("one on each node").container;
        let etcd = |line: &str| {
            cluster.try_swarm(1, &["exec", &client, "sh", "-c", &format!("etcdctl --endpoints etcd:2379 {line}")])
        };
        assert_success("put", &etcd("put colour green"));
        cluster.dev(&["partition", "3"]);
        wait_until("it takes writes again", SOON, || etcd("put size 3").status.success());
        wait_until("the key is there", SOON, || etcd("get colour").stdout == b"colour\ngreen\n");
    }
}
