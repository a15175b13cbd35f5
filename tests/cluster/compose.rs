//! Docker Compose, unmodified: projects of one host, which may be on networks of the cluster.

use std::process::{Command, Stdio};

use crate::harness::http::get;
use crate::harness::{Cluster, SOON, assert_success, tool, wait_for, wait_until};

const PROJECT: &str = "name: shop
services:
  web:
    image: app:1
    command: [sh, -c, 'cp -r /www/. /data; exec httpd -f -p 8080 -h /data']
    environment: {GREETING: hello}
    ports: ['8088:8080']
    depends_on: {db: {condition: service_healthy}}
    networks: {default: {aliases: [www]}}
    volumes: ['data:/data', './conf:/conf:ro']
    configs: [{source: motd, target: /motd}]
    secrets: [key]
    stop_grace_period: 1s
    post_start: [{command: [touch, /started]}]
  db:
    image: app:2
    stop_grace_period: 1s
    healthcheck: {test: [CMD, 'true'], interval: 1s}
  beside:
    image: app:1
    command: [sleep, '1000']
    stop_grace_period: 1s
    network_mode: service:web
  far:
    image: app:1
    networks: [proxy]
    stop_grace_period: 1s
  job:
    image: app:1
    profiles: [jobs]
    command: [sh, -c, 'wget -q -O- http://www:8080/; exit 3']
networks: {proxy: {name: proxy, external: true}}
volumes: {data: {}}
configs: {motd: {content: \"of the day\\n\"}}
secrets: {key: {file: ./key}}
";

#[test]
fn docker_compose_runs_a_project_changes_it_and_takes_it_down() {
    prereq::require!("docker", "docker-compose");
    let cluster = Cluster::up("compose", 2).witnessed();
    cluster.load_app(1);
    cluster.load_app(2);
    cluster.docker(1, &["network", "create", "--driver", "overlay", "--attachable", "proxy"]);
    let there = cluster.dir.path().join("shop");
    std::fs::create_dir_all(there.join("conf")).expect("the folder is writable");
    std::fs::write(there.join("conf/level"), "high").expect("the folder is writable");
    std::fs::write(there.join("key"), "sesame").expect("the folder is writable");
    let write = |text: &str| std::fs::write(there.join("compose.yml"), text).expect("the folder is writable");
    write(PROJECT);
    let try_compose = |args: &[&str]| {
        let mut command = Command::new(tool("docker-compose"));
        command.args(args).current_dir(&there).env("DOCKER_HOST", cluster.docker_host(1)).stdin(Stdio::null());
        command.output().expect("docker-compose runs; `scripts/setup.sh test` gets it")
    };
    let compose = |args: &[&str]| {
        let output = try_compose(args);
        assert_success(&format!("docker-compose {}", args.join(" ")), &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let inside = |service: &str, script: &str| compose(&["exec", "-T", service, "sh", "-c", script]);
    // Compose does not wait for the server in the container to listen.
    let published = || {
        wait_for("the port is open", SOON, || cluster.within(1, || get(cluster.host(1).address, 8088, "/").ok())).text()
    };

    compose(&["up", "--detach", "--wait"]);
    assert_eq!(published(), "app 1\n");
    let seen = inside("web", "echo $GREETING; cat /motd /conf/level /run/secrets/key; ls /started");
    assert_eq!(seen, "hello\nof the day\nhighsesame/started\n");
    assert_eq!(inside("web", "wget -q -O- http://db:8080/"), "app 2\n");
    assert_eq!(inside("beside", "wget -q -O- http://127.0.0.1:8080/"), "app 1\n", "it is in the network of web");

    let containers = || {
        let mut ids: Vec<String> = compose(&["ps", "--quiet"]).lines().map(str::to_owned).collect();
        ids.sort();
        ids
    };
    let first = containers();
    compose(&["up", "--detach", "--wait"]);
    assert_eq!((containers(), first.len()), (first, 4), "a second `up` recreates nothing");

    // The overlay leads to services on other hosts.
    let elsewhere = format!("node.hostname!={}-1", cluster.name);
    let far = ["--constraint", &elsewhere, "--network", "proxy", "--name", "remote", "app:2"];
    cluster.docker(1, &[&["service", "create", "--detach=false"][..], &far].concat());
    wait_until("a service of the cluster answers", SOON, || {
        let there = try_compose(&["exec", "-T", "far", "timeout", "2", "wget", "-q", "-O-", "http://remote:8080/"]);
        there.stdout == b"app 2\n"
    });

    let job = try_compose(&["run", "--rm", "-T", "job"]);
    assert_eq!((job.status.code(), &job.stdout[..]), (Some(3), &b"app 1\n"[..]), "its output and its exit code");

    // Who shares the network of another keeps it from going: it is made anew beside it.
    compose(&["restart", "web"]);
    assert_eq!(published(), "app 1\n");
    assert_eq!(inside("web", "wget -q -O- http://db:8080/"), "app 2\n");

    let before = compose(&["ps", "--quiet", "db"]);
    write(&PROJECT.replace("GREETING: hello", "GREETING: bye"));
    compose(&["up", "--detach", "--wait", "--scale", "db=2"]);
    assert_eq!(inside("web", "echo $GREETING"), "bye\n");
    let after = compose(&["ps", "--quiet", "db"]);
    assert!(after.lines().count() == 2 && after.contains(before.trim()), "one comes beside the one there was: {after}");

    compose(&["down", "--volumes", "--timeout", "1"]);
    assert_eq!(cluster.docker(1, &["ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project"]), "");
    assert_eq!(cluster.docker(1, &["volume", "ls", "--quiet"]), "");
    assert!(!cluster.docker(1, &["network", "ls"]).contains("shop_default"));
    assert!(cluster.verdict() > 0);
}
