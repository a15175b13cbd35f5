//! HTTP routes without TLS: the proxy process on each node, its ports, and updates under load.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::background::Background;
use crate::harness::daemon::start_time;
use crate::harness::{Cluster, Probe as _, SOON, pids, wait_for, wait_until, within};

/// `/cgi-bin/slow` prints its container's name at once, and ends when `/tmp/go` exists. The stop signal ends every open
/// request, so only draining can save one.
const STACK: &str = r#"
services:
  web:
    image: app:1
    command:
      - sh
      - -c
      - |
        script() { printf '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\n%s\n' "$$2" > $$1; chmod +x $$1; }
        script /www/cgi-bin/client 'echo "$$HTTP_X_FORWARDED_FOR via $$REMOTE_ADDR"'
        script /www/cgi-bin/slow 'echo "task $$(hostname);"; until [ -e /tmp/go ]; do sleep 0.1; done; echo finished'
        exec httpd -f -p 0.0.0.0:8080 -h /www
    stop_signal: SIGKILL
    stop_grace_period: 5m
    x-routes: [{host: shop.test, port: 8080, tls: "off"}]
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:8080", interval: 200ms, timeout: 30s}
      placement: {constraints: [node.id == NODE]}
      update_config: {parallelism: 0, order: start-first, monitor: 100ms}
"#;

/// Host 1 is the only manager, host 2 runs the tasks, and host 3 has neither.
fn cluster(scenario: &str) -> Cluster {
    let cluster = Cluster::apart(scenario, 3);
    let manager = cluster.host(1).address.to_string();
    cluster.swarm(1, &["init", "--skip-checks", "--advertise-addr", &manager]);
    let token = cluster.swarm(1, &["join-token", "-q", "worker"]);
    for host in [2, 3] {
        cluster.swarm(host, &["join", "--skip-checks", "--token", token.trim(), &format!("{manager}:2377")]);
    }
    cluster.wait_all_ready(1);
    cluster.load_app(1);
    cluster
}

fn deploy(cluster: &Cluster) {
    cluster.deploy(1, "shop", &STACK.replace("NODE", &cluster.node_id(2)));
    cluster.wait_running(1, "shop_web", 2, SOON);
}

/// Sends a request from `namespace`.
fn send(namespace: &str, to: IpAddr, path: &str) -> io::Result<TcpStream> {
    let mut stream = within(namespace, || TcpStream::connect_timeout(&(to, 80).into(), SOON))?;
    stream.set_read_timeout(Some(SOON))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n").as_bytes())?;
    Ok(stream)
}

/// The whole response if its status is 200.
fn fetch(namespace: &str, to: IpAddr, path: &str) -> Result<String, String> {
    let response = send(namespace, to, path).and_then(io::read_to_string).map_err(|error| error.to_string())?;
    if response.starts_with("HTTP/1.1 200") { Ok(response) } else { Err(response) }
}

/// From host 1 to the proxy of `host`.
fn get(cluster: &Cluster, host: u8, path: &str) -> Result<String, String> {
    fetch(&cluster.host(1).namespace, cluster.host(host).address.into(), path)
}

fn wait_served(cluster: &Cluster, host: u8, page: &str) {
    let is_served = || get(cluster, host, "/").is_ok_and(|response| response.contains(page));
    wait_until(&format!("host {host} serves {page}"), SOON, is_served);
}

/// Requests to `host` until the result is finished; it holds how many succeeded, and the failures.
fn load(cluster: &Cluster, host: u8) -> Background<(usize, Vec<String>)> {
    let (namespace, to) = (cluster.host(1).namespace.clone(), cluster.host(host).address.into());
    Background::repeat(Duration::from_millis(10), move |(good, failures): &mut (usize, Vec<String>)| {
        match fetch(&namespace, to, "/") {
            Ok(_) => *good += 1,
            Err(failure) => failures.push(failure),
        }
    })
}

#[track_caller]
fn assert_no_failures(load: Background<(usize, Vec<String>)>) {
    let (good, failures) = load.finish();
    assert!(good > 0 && failures.is_empty(), "{good} requests succeeded, and these failed: {failures:#?}");
}

/// A request in progress, and the container that has it.
fn start_slow(cluster: &Cluster, host: u8) -> (TcpStream, String) {
    let mut stream = send(&cluster.host(1).namespace, cluster.host(host).address.into(), "/cgi-bin/slow")
        .expect("the proxy accepts");
    let mut response = String::new();
    loop {
        if let Some((container, _)) = response.split_once("task ").and_then(|(_, rest)| rest.split_once(';')) {
            return (stream, container.to_owned());
        }
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap_or_else(|error| panic!("{error} after {response:?}"));
        response.push(byte[0].into());
    }
}

#[track_caller]
fn finish_slow(cluster: &Cluster, (stream, container): (TcpStream, String)) {
    // The container may be stopped before this command has ended.
    cluster.try_swarm(2, &["exec", "--detach", &container, "touch", "/tmp/go"]);
    let rest = io::read_to_string(stream).expect("the response ends");
    assert!(rest.contains("finished"), "{rest:?}");
}

fn run_dir(cluster: &Cluster, host: u8) -> PathBuf {
    cluster.host(host).socket.with_file_name("proxy")
}

fn proxies(cluster: &Cluster, host: u8) -> Vec<u32> {
    let start = [b"swarm\0proxy\0", run_dir(cluster, host).as_os_str().as_bytes(), b"\0"].concat();
    let is_proxy = |pid: &u32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(&start));
    pids().into_iter().filter(is_proxy).collect()
}

fn only_proxy(cluster: &Cluster, host: u8) -> u32 {
    wait_for("one proxy runs", SOON, || <[u32; 1]>::try_from(proxies(cluster, host)).ok())[0]
}

fn kill_process(pid: u32) {
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).expect("the process runs");
    wait_until("the process has exited", SOON, || start_time(pid).is_none());
}

fn listen(cluster: &Cluster, host: u8, port: u16) -> io::Result<TcpListener> {
    cluster.within(host, || TcpListener::bind(("0.0.0.0", port)))
}

fn assert_unprivileged(cluster: &Cluster, host: u8) {
    let process = PathBuf::from(format!("/proc/{}", only_proxy(cluster, host)));
    for thread in std::fs::read_dir(process.join("task")).expect("proc has it") {
        // Idle threads exit.
        let Ok(status) = thread.and_then(|thread| std::fs::read_to_string(thread.path().join("status"))) else {
            continue;
        };
        let field = |name: &str| {
            status.lines().find_map(|line| line.strip_prefix(name)).expect("proc has it").trim().to_owned()
        };
        assert_eq!(["Uid:", "Gid:"].map(field), ["65530\t65530\t65530\t65530"; 2]);
        assert_eq!(["CapPrm:", "CapEff:", "CapBnd:", "CapAmb:"].map(field), ["0000000000000000"; 4]);
        assert_eq!(["Groups:", "NoNewPrivs:"].map(field), ["", "1"]);
    }
    // The files of a process that is not dumpable belong to root.
    assert_eq!(std::os::unix::fs::MetadataExt::uid(&process.join("mem").metadata().expect("proc has it")), 0);
    let visible: Vec<_> = std::fs::read_dir(process.join("root"))
        .expect("proc has it")
        .map(|it| it.expect("proc has it").file_name())
        .collect();
    assert_eq!(visible, ["access.log"]);
}

#[test]
fn every_node_serves_a_route_and_no_request_fails_during_an_update() {
    let cluster = cluster("routes");
    cluster.load_app(2);
    deploy(&cluster);
    let client = cluster.host(1).address;
    for host in 1..=3 {
        wait_served(&cluster, host, "app 1");
        let response = get(&cluster, host, "/cgi-bin/client").unwrap();
        assert!(response.contains(&format!("{client} via 10.0.0.1\n")), "{response}");
    }
    let response = fetch(&cluster.host(3).namespace, Ipv6Addr::LOCALHOST.into(), "/cgi-bin/client").unwrap();
    assert!(response.contains("::1 via"), "{response}");
    let log = cluster.host(3).data.join("proxy/access.log");
    wait_until("the request is logged", SOON, || {
        std::fs::read_to_string(&log).is_ok_and(|log| log.contains("/cgi-bin/client"))
    });
    assert_unprivileged(&cluster, 3);
    // The proxy's own warnings reach the daemon's log.
    std::os::unix::fs::chown(&log, Some(0), None).unwrap();
    get(&cluster, 3, "/").unwrap();
    wait_until("the daemon logs the proxy's warning", SOON, || {
        let log = cluster.host(3).log();
        log.contains("cannot write the access log")
    });
    std::fs::remove_file(log).unwrap();

    let route = "host=shop.test,path=/other,port=8080,tls=off";
    let taken = cluster.try_swarm(1, &["service", "create", "-d", "--no-resolve-image", "--route", route, "app:1"]);
    let error = String::from_utf8_lossy(&taken.stderr);
    assert!(!taken.status.success() && error.contains("shop.test") && error.contains("stack"), "{error}");

    // One request through the proxy of another node, then one through that of the task's own.
    for (host, image, page) in [(3, "app:2", "app 2"), (2, "app:1", "app 1")] {
        let old = cluster.wait_running(1, "shop_web", 2, SOON);
        let loads = [1, 2, 3].map(|host| load(&cluster, host));
        let slow = start_slow(&cluster, host);
        cluster.swarm(1, &["service", "update", "-d", "--no-resolve-image", "--image", image, "shop_web"]);
        wait_until("the task without a request has stopped, and the other is told to", SOON, || {
            let tasks = cluster.tasks(1, "shop_web").unwrap_or_default();
            let mut tasks = tasks.iter().filter(|task| old.iter().any(|old| old.id == task.id));
            tasks.all(|it| it.desired == "shutdown" && (it.state == "shutdown" || it.container.starts_with(&slow.1)))
        });
        wait_served(&cluster, host, page);
        finish_slow(&cluster, slow);
        // Long before the end of the grace period.
        wait_until("the drained task stops", SOON, || old.iter().all(|task| start_time(task.pid).is_none()));
        cluster.wait_update(1, "shop_web", "completed");
        loads.into_iter().for_each(assert_no_failures);
    }

    let canary = ["--canary", "1", "--canary-weight", "10", "--image", "app:2", "shop_web"];
    cluster.swarm(1, &[&["service", "update", "-d", "--no-resolve-image"], &canary[..]].concat());
    wait_served(&cluster, 3, "app 2");
    wait_until("the canary gets a tenth of the requests", SOON, || {
        (0..50).filter(|_| get(&cluster, 3, "/").unwrap().contains("app 2")).count() == 5
    });
}

#[test]
fn the_proxy_waits_for_its_ports_and_outlives_the_daemon() {
    let cluster = cluster("proxy");
    let process = listen(&cluster, 3, 80).unwrap();
    cluster.swarm(1, &["run", "-d", "--name", "legacy", "-p", "443:8080", "app:1"]);
    deploy(&cluster);
    let status = || String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).into_owned();
    wait_until("both conflicts are reported", SOON, || {
        let status = status();
        status.contains("port 80 is already in use") && status.contains("port 443 is already in use")
    });
    let routes = cluster.try_swarm(1, &["route", "ls"]);
    let routes = String::from_utf8_lossy(&[routes.stdout, routes.stderr].concat()).into_owned();
    assert!(routes.contains("port 80 is already in use"), "{routes}");
    wait_served(&cluster, 1, "app 1");
    let legacy = cluster.within(3, || crate::harness::http::get(cluster.host(1).address, 443, "/"));
    assert_eq!(legacy.unwrap().text(), "app 1\n");
    drop(process);
    cluster.swarm(1, &["rm", "-f", "legacy"]);
    wait_served(&cluster, 3, "app 1");
    wait_until("the conflicts are over", SOON, || !status().contains("already in use"));
    let late = cluster.try_swarm(3, &["run", "-d", "-p", "80:8080", "app:1"]);
    assert!(String::from_utf8_lossy(&late.stderr).contains("port is already allocated"), "{late:?}");

    // A daemon adopts the running proxy. It replaces one that another binary has started, and one that has crashed.
    // With the manager down, no task is taken from the node meanwhile.
    (2..=3).for_each(|host| wait_served(&cluster, host, "app 1"));
    cluster.dev(&["kill", "1"]);
    let (first, requests, slow) = (only_proxy(&cluster, 2), load(&cluster, 2), start_slow(&cluster, 2));
    let log = cluster.host(2).socket.with_file_name("daemon.log");
    cluster.dev(&["kill", "2"]);
    get(&cluster, 2, "/").unwrap();
    cluster.dev(&["start", "2"]);
    wait_until("the proxy is adopted", SOON, || {
        std::fs::read_to_string(&log).unwrap().contains("found the HTTP proxy")
    });
    get(&cluster, 2, "/").unwrap();
    assert_eq!(proxies(&cluster, 2), [first]);
    cluster.dev(&["kill", "2"]);
    std::fs::write(run_dir(&cluster, 2).join("identity"), "an older binary").unwrap();
    cluster.dev(&["start", "2"]);
    wait_until("a second proxy starts", SOON, || proxies(&cluster, 2).iter().any(|pid| *pid != first));
    finish_slow(&cluster, slow);
    wait_until("the first proxy exits", SOON, || start_time(first).is_none());
    assert_no_failures(requests);
    let oom_score = |pid| format!("/proc/{pid}/oom_score_adj");
    let second = only_proxy(&cluster, 2);
    let status = std::fs::read_to_string(format!("/proc/{second}/status")).unwrap();
    let daemon: u32 = status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok()).unwrap();
    // The unit's negative value would need a capability that a test machine may lack.
    std::fs::write(oom_score(daemon), "600").unwrap();
    kill_process(second);
    get(&cluster, 2, "/").unwrap();
    assert_ne!(std::fs::read_to_string(oom_score(only_proxy(&cluster, 2))).unwrap().trim(), "600");

    // A reboot while no manager is reachable.
    cluster.power_off(3);
    kill_process(only_proxy(&cluster, 3));
    cluster.dev(&["start", "3"]);
    wait_served(&cluster, 3, "app 1");

    let host = cluster.host(1);
    let (data, run) = (host.data.to_str().unwrap(), host.socket.parent().unwrap().to_str().unwrap());
    cluster.dev(&[
        "exec",
        "1",
        "--",
        crate::harness::SWARM,
        "daemon",
        "--config-file",
        "/dev/null",
        "--stop-containers",
        "--data-dir",
        data,
        "--run-dir",
        run,
    ]);
    wait_until("stopping the host ends its proxy", SOON, || proxies(&cluster, 1).is_empty());
    cluster.dev(&["start", "1"]);
    cluster.swarm(3, &["leave"]);
    wait_served(&cluster, 1, "app 1");
    wait_until("the manager accepts writes", SOON, || cluster.leader(1).is_some());
    cluster.swarm(1, &["service", "rm", "shop_web"]);
    for host in 1..=3 {
        wait_until(&format!("host {host} frees the ports"), SOON, || {
            proxies(&cluster, host).is_empty() && [80, 443].iter().all(|port| listen(&cluster, host, *port).is_ok())
        });
    }
}
