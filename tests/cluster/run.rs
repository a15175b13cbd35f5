//! `docker run` and what belongs to it, with the real command line and with ours, on a host that is in no cluster.

use crate::harness::http::get;
use crate::harness::terminal::Terminal;
use crate::harness::{Cluster, Probe as _, SOON, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::{Command, Output, Stdio};

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

/// Exit code, output, errors.
pub fn all(output: &Output) -> (i32, String, String) {
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

fn host(scenario: &str) -> Cluster {
    let cluster = Cluster::apart(scenario, 1);
    cluster.load_app(1);
    cluster
}

/// A command line against a host.
type Client = fn(&Cluster, u8) -> Command;

#[test]
fn a_container_runs_keeps_its_files_and_publishes_its_ports() {
    prereq::require!("docker");
    let cluster = host("run");
    for client in [Cluster::docker_command as Client, Cluster::swarm_command] {
        runs_and_gives_back(&cluster, client);
    }
    a_container_keeps_its_files_its_name_and_its_limits_until_it_is_removed(&cluster);
    a_container_reaches_the_outside_and_its_published_ports_lead_to_it(&cluster);
}

fn runs_and_gives_back(cluster: &Cluster, client: Client) {
    let docker = |args: &[&str]| cluster.docker(1, args).trim().to_owned();
    let run = |args: &[&str]| {
        let done = client(cluster, 1).args(["run", "--rm"]).args(args).stdin(Stdio::null()).output();
        all(&done.expect("the client starts"))
    };

    let script = "echo out; echo err >&2; exit 3";
    assert_eq!(run(&["app:1", "sh", "-c", script]), (3, "out".into(), "err".into()));
    let (code, _, error) = run(&["app:1", "nosuchprogram"]);
    assert!(code == 127 && error.contains("executable file not found in $PATH"), "{code} {error}");
    let (code, _, error) = run(&["nosuchimage"]);
    assert!(code == 125 && error.contains("Unable to find image 'nosuchimage:latest' locally"), "{code} {error}");
    assert_eq!(docker(&["ps", "-aq"]), "", "--rm leaves nothing");

    let asked = ["-e", "A=1", "-w", "/www", "-u", "5:6", "--hostname", "box", "--network", "none"];
    let (_, seen, _) =
        run(&[&asked[..], &["app:1", "sh", "-c", "echo $A $(pwd) $(id -u):$(id -g) $(hostname)"]].concat());
    assert_eq!(seen, "1 /www 5:6 box");
    assert_eq!(run(&["--entrypoint", "echo", "app:1", "hello"]).1, "hello");
    let (code, _, error) = run(&["--read-only", "app:1", "touch", "/file"]);
    assert!(code != 0 && error.contains("Read-only file system"), "{error}");
    let limits =
        run(&["--memory", "64m", "--init", "app:1", "sh", "-c", "cat /proc/1/comm; cat /proc/self/cgroup | wc -l"]);
    assert_ne!(limits.1.lines().next(), Some("sh"), "another program is the first: {limits:?}");

    let mut command = client(cluster, 1);
    command.args(["run", "--rm", "-i", "app:1", "tr", "a-z", "A-Z"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("docker runs");
    child.stdin.take().expect("piped").write_all(b"typed\n").expect("it reads");
    assert_eq!(
        text(&child.wait_with_output().expect("it ends").stdout),
        "TYPED",
        "the end of the input is the program's"
    );
    at_a_terminal(cluster, client);
}

fn at_a_terminal(cluster: &Cluster, client: Client) {
    let mut command = client(cluster, 1);
    command.args(["run", "-it", "--name", "term", "app:1", "sh"]);
    let mut terminal = Terminal::open(command, (30, 100));
    terminal.types("stty size\n");
    terminal.sees("30 100");
    wait_until("the new size arrives", SOON, || {
        // The client watches its window only from a moment after the start.
        terminal.resize((40, 120));
        terminal.types("stty size\n");
        terminal.screen().contains("40 120")
    });
    terminal.types("\u{10}\u{11}");
    let (status, screen) = terminal.end();
    assert!(status.success(), "{screen}");
    assert_eq!(
        cluster.docker(1, &["inspect", "-f", "{{.State.Running}}", "term"]).trim(),
        "true",
        "detached, not ended"
    );
    let mut command = client(cluster, 1);
    command.args(["attach", "term"]);
    let mut terminal = Terminal::open(command, (30, 100));
    terminal.types("exit 5\n");
    assert_eq!(terminal.end().0.code(), Some(5));
    cluster.docker(1, &["rm", "term"]);
}

fn a_container_keeps_its_files_its_name_and_its_limits_until_it_is_removed(cluster: &Cluster) {
    let docker = |args: &[&str]| cluster.docker(1, args).trim().to_owned();
    let refused = |args: &[&str]| all(&cluster.try_docker(1, args)).2;
    let state = |name: &str| docker(&["inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", name]);

    let script = "echo run >> /runs; wc -l < /runs; cat /copied";
    let id = docker(&["create", "--name", "keep", "-v", "/anon", "--label", "a=b", "app:1", "sh", "-c", script]);
    assert_eq!((id.len(), state("keep")), (64, "created 0".into()));
    std::fs::write(cluster.dir.path().join("copied"), "from outside\n").expect("writable");
    docker(&["cp", &cluster.dir.path().join("copied").display().to_string(), "keep:/copied"]);
    assert_eq!(docker(&["start", "-a", "keep"]), "1\nfrom outside");
    assert_eq!(docker(&["start", "-a", "keep"]), "2\nfrom outside", "what it wrote is there");
    assert_eq!(docker(&["logs", "keep"]), "1\nfrom outside\n2\nfrom outside");
    // kill -9 of the daemon.
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    assert_eq!(docker(&["start", "-a", "keep"]), "3\nfrom outside");
    assert!(docker(&["diff", "keep"]).contains("A /runs"));

    let conflict = refused(&["run", "--name", "keep", "app:1", "true"]);
    let words = format!("Conflict. The container name \"/keep\" is already in use by container \"{id}\"");
    assert!(conflict.contains(&words), "{conflict}");
    docker(&["rename", "keep", "kept"]);
    assert_eq!(docker(&["ps", "-a", "--filter", "label=a=b", "--format", "{{.Names}} {{.State}}"]), "kept exited");
    let volumes = || docker(&["volume", "ls", "-q"]).lines().count();
    assert_eq!(volumes(), 1);
    docker(&["rm", "-v", "kept"]);
    assert_eq!((volumes(), docker(&["ps", "-aq"])), (0, String::new()));

    docker(&["run", "-d", "--name", "web", "--memory", "64m", "app:1"]);
    assert_eq!(state("web"), "running 0");
    let limit = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null; true";
    assert_eq!(docker(&["exec", "web", "sh", "-c", limit]), (64 << 20).to_string());
    docker(&["update", "--memory", "128m", "--restart", "always", "web"]);
    assert_eq!(docker(&["exec", "web", "sh", "-c", limit]), (128 << 20).to_string());
    let shown = docker(&["inspect", "-f", "{{.HostConfig.Memory}} {{.HostConfig.RestartPolicy.Name}}", "web"]);
    assert_eq!(shown, format!("{} always", 128 << 20));
    assert!(refused(&["rm", "web"]).contains("container is running: stop the container"));
    docker(&["stop", "-t", "1", "web"]);
    assert_eq!(state("web").split(' ').next(), Some("exited"), "a policy does not start what a user stopped");
    docker(&["restart", "-t", "1", "web"]);
    assert_eq!(state("web"), "running 0");
    docker(&["kill", "web"]);
    wait_until("it is dead", SOON, || state("web") == "exited 137");
    assert_eq!(docker(&["container", "prune", "-f"]).lines().next(), Some("Deleted Containers:"));
    assert_eq!(docker(&["ps", "-aq"]), "");
}

#[test]
fn a_container_with_a_health_check_has_a_status_as_soon_as_it_has_started() {
    let cluster = host("runhealth");
    let post = |path: &str, body| cluster.try_api(1, "POST", path, body).expect("a response").status;
    let check = serde_json::json!({"Test": ["CMD", "false"], "Retries": 100});
    let body = serde_json::json!({"Image": "app:1", "Cmd": ["sleep", "100000"], "Healthcheck": check});
    // The inspect races with the start of the checks, so one container would show little.
    for number in 0..20 {
        assert_eq!(post(&format!("/containers/create?name=c{number}"), Some(&body)), 201);
        assert_eq!(post(&format!("/containers/c{number}/start"), None), 204);
        assert_eq!(cluster.api(1, &format!("/containers/c{number}/json"))["State"]["Health"]["Status"], "starting");
    }
}

#[test]
fn a_container_is_started_again_as_its_policy_says_and_tells_of_its_health() {
    prereq::require!("docker");
    let cluster = host("runagain");
    let docker = |args: &[&str]| cluster.docker(1, args).trim().to_owned();
    let count = |name: &str| docker(&["inspect", "-f", "{{.RestartCount}} {{.State.Status}}", name]);

    docker(&["run", "-d", "--name", "fails", "--restart", "on-failure:2", "app:1", "false"]);
    wait_until("it was tried three times", SOON, || count("fails") == "2 exited");
    docker(&["run", "-d", "--name", "always", "--restart", "always", "app:1", "sleep", "100000"]);
    docker(&["run", "-d", "--name", "never", "app:1", "sleep", "100000"]);
    let pid = |name: &str| docker(&["inspect", "-f", "{{.State.Pid}}", name]);
    let (always, never) = (pid("always"), pid("never"));
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    assert_eq!((pid("always"), pid("never")), (always.clone(), never), "they run on without a daemon");
    let status = std::process::Command::new("kill").args(["-9", &always]).status().expect("kill");
    assert!(status.success());
    wait_until("it runs anew", SOON, || count("always") == "1 running" && pid("always") != always);

    let health = ["--health-cmd", "test -e /well", "--health-interval", "100ms", "--health-retries", "2"];
    docker(&[&["run", "-d", "--name", "ill"][..], &health, &["app:1", "sleep", "100000"]].concat());
    let verdict = || docker(&["inspect", "-f", "{{.State.Health.Status}}", "ill"]);
    wait_until("it is found ill", SOON, || verdict() == "unhealthy");
    docker(&["exec", "ill", "touch", "/well"]);
    wait_until("it is found well", SOON, || verdict() == "healthy");

    docker(&["run", "--rm", "--name", "told", "app:1", "true"]);
    let events = ["events", "--since", "1m", "--until", "0s", "--filter", "container=told", "--format", "{{.Action}}"];
    // The client counts the time of `until` in whole seconds.
    wait_until("its life is told in docker's order", SOON, || {
        docker(&events).lines().eq(["create", "attach", "start", "die", "destroy"])
    });
    let checks = ["events", "--since", "10m", "--until", "0s", "--filter", "container=ill", "--format", "{{.Action}}"];
    wait_until("health checks are reported as execs", SOON, || docker(&checks).contains("exec_die"));
    let id = docker(&["create", "--rm", "--name", "mounts", "-v", "/data", "app:1", "true"]);
    let volume = docker(&["inspect", "-f", "{{range .Mounts}}{{.Name}}{{end}}", "mounts"]);
    docker(&["start", "mounts"]);
    let format = "{{.Type}} {{.Action}} {{.Actor.ID}} {{index .Actor.Attributes \"container\"}}";
    wait_until("its volume and network events are in docker's order", SOON, || {
        let all = docker(&["events", "--since", "10m", "--until", "0s", "--format", format]);
        let own = all.lines().filter(|line| line.contains(id.trim()) || line.contains(volume.trim()));
        let own: Vec<_> = own.flat_map(|line| line.split(' ').take(2)).collect();
        own.join(" ")
            == "volume create container create volume mount network connect container start network disconnect \
                volume unmount container die volume destroy container destroy"
    });
    docker(&["rm", "-f", "fails", "always", "never", "ill"]);
}

fn a_container_reaches_the_outside_and_its_published_ports_lead_to_it(cluster: &Cluster) {
    let docker = |args: &[&str]| cluster.docker(1, args).trim().to_owned();
    docker(&["run", "-d", "--name", "web", "-p", "8080:8080", "-p", "127.0.0.1::8080", "app:1"]);
    let ports = docker(&["port", "web"]);
    let local = ports.lines().find_map(|line| line.strip_prefix("8080/tcp -> 127.0.0.1:")).expect("a free port");
    let local: u16 = local.parse().expect("a port");
    let address = cluster.host(1).address;
    for (at, port) in [(address, 8080), (Ipv4Addr::LOCALHOST, 8080), (Ipv4Addr::LOCALHOST, local)] {
        let answers = || cluster.within(1, || get(at, port, "/")).is_ok_and(|answer| answer.text() == "app 1\n");
        wait_until(&format!("an answer at {at}:{port}"), SOON, answers);
    }
    let address = address.to_string();
    let other = docker(&["inspect", "-f", "{{.NetworkSettings.Networks.bridge.IPAddress}}", "web"]);
    let get = ["run", "--rm", "app:1", "timeout", "5", "wget", "-q", "-O", "-"];
    let fetch = |url: &str| all(&cluster.try_docker(1, &[&get[..], &[url]].concat()));
    assert_eq!(fetch(&format!("http://{other}:8080/")).1, "app 1", "from container to container");
    assert_eq!(fetch(&format!("http://{address}:8080/")).1, "app 1", "by the host");
    let taken = all(&cluster.try_docker(1, &["run", "-d", "-p", "8080:80", "app:1"]));
    assert!(taken.0 == 125 && taken.2.contains("port is already allocated"), "{taken:?}");
    let created = docker(&["ps", "-a", "--filter", "status=created", "--format", "{{.ID}} {{.Status}}"]);
    assert_eq!(created, format!("{} Created", &taken.1[..12]), "it never ran");
    let on_host = all(&cluster.try_docker(1, &["run", "--rm", "--network", "host", "app:1", "ip", "-4", "addr"]));
    assert!(on_host.1.contains(&address), "{on_host:?}");
    let alone = all(&cluster.try_docker(1, &["run", "--rm", "--network", "none", "app:1", "ip", "-4", "addr"]));
    assert!(alone.1.contains("127.0.0.1") && alone.1.matches("inet ").count() == 1, "{alone:?}");
    docker(&["rm", "-f", "web"]);
    let again = docker(&["run", "-d", "-p", "8080:8080", "app:1"]);
    docker(&["rm", "-f", &again]);
    docker(&["container", "prune", "-f"]);
}

#[test]
fn a_container_on_a_network_of_the_cluster_and_services_on_other_hosts_find_each_other() {
    prereq::require!("docker");
    let cluster = Cluster::up("runoverlay", 2);
    cluster.load_app(1);
    let docker = |host: u8, args: &[&str]| cluster.docker(host, args).trim().to_owned();
    docker(1, &["network", "create", "-d", "overlay", "--attachable", "shop"]);
    docker(1, &["network", "create", "-d", "overlay", "closed"]);
    let there = format!("node.id=={}", cluster.node_id(2));
    docker(1, &["service", "create", "-d", "--name", "web", "--network", "shop", "--constraint", &there, "app:1"]);
    cluster.wait_running(1, "web", 1, SOON);

    let refused = all(&cluster.try_docker(1, &["run", "--rm", "--network", "closed", "app:1", "true"]));
    assert!(refused.0 == 125 && refused.2.contains("network closed not manually attachable"), "{refused:?}");
    let on_shop = ["--network", "shop", "--network-alias", "also"];
    docker(1, &[&["run", "-d", "--name", "box"][..], &on_shop, &["app:1"]].concat());
    docker(1, &["exec", "box", "timeout", "10", "wget", "-q", "-O", "-", "http://web:8080/"]);
    for name in ["box", "also"] {
        let path = format!("http://{name}:8080/");
        let fetch = ["run", "--rm", "--network", "shop", "app:1", "timeout", "5", "wget", "-q", "-O", "-", &path];
        wait_until(&format!("{name} answers on another host"), SOON, || {
            all(&cluster.try_docker(2, &fetch)).1 == "app 1"
        });
    }
    let remove = || all(&cluster.try_docker(1, &["network", "rm", "shop"]));
    let in_use = remove();
    assert!(in_use.0 != 0 && in_use.2.contains("in use by service web"), "{in_use:?}");
    docker(1, &["service", "rm", "web"]);
    wait_until("the container alone keeps the network", SOON, || {
        remove().2.contains("network shop has active endpoints (name:\"box\"")
    });
    docker(1, &["rm", "-f", "box"]);
    wait_until("nothing is left on the network", SOON, || {
        cluster.try_docker(1, &["network", "rm", "shop"]).status.success()
    });
}

#[test]
fn a_container_on_a_network_is_found_by_its_new_name_and_starts_again_once_there_is_a_leader() {
    prereq::require!("docker");
    let cluster = Cluster::up("runleader", 2);
    cluster.load_app(1);
    let docker = |host: u8, args: &[&str]| cluster.docker(host, args).trim().to_owned();
    docker(1, &["network", "create", "-d", "overlay", "--attachable", "shop"]);
    docker(2, &["run", "-d", "--name", "old", "--restart", "always", "--network", "shop", "app:1"]);
    let addr = || docker(2, &["inspect", "-f", "{{.NetworkSettings.Networks.shop.IPAddress}}", "new"]);
    docker(2, &["rename", "old", "new"]);
    let (given, short) = (addr(), docker(2, &["ps", "-q", "--filter", "name=new"]));
    let client = ["run", "-d", "--name", "client", "--network", "shop", "app:1", "sleep", "100000"];
    docker(1, &client);
    let finds = |name: &str| {
        let url = format!("http://{name}:8080/");
        let fetch = ["exec", "client", "timeout", "5", "wget", "-q", "-O", "-", &url];
        all(&cluster.try_docker(1, &fetch)).1 == "app 1"
    };
    wait_until("it is found by its new name", SOON, || finds("new"));
    assert!(finds(&short) && finds(&given) && !finds("old"));
    let there = docker(2, &["network", "inspect", "-f", "{{range .Containers}}{{.Name}} {{end}}", "shop"]);
    assert_eq!(there, "new");

    let state = || docker(2, &["inspect", "-f", "{{.State.Status}}", "new"]);
    let pid = docker(2, &["inspect", "-f", "{{.State.Pid}}", "new"]);
    cluster.dev(&["kill", "1"]);
    kill(Pid::from_raw(pid.parse().expect("a number")), Signal::SIGKILL).expect("it runs");
    wait_until("it waits for a leader", SOON, || state() == "restarting");
    wait_until("a start has failed", SOON, || {
        !docker(2, &["inspect", "-f", "{{.State.Error}}", "new"]).is_empty() && state() == "restarting"
    });
    cluster.dev(&["start", "1"]);
    wait_until("it runs again", SOON, || state() == "running");
    wait_until("it is found again", SOON, || finds("new"));
    assert_eq!(addr(), given);
}

pub fn reboot(cluster: &Cluster) {
    cluster.power_off(1);
    cluster.dev(&["start", "1"]);
}

#[test]
fn after_a_reboot_containers_have_their_files_and_run_again_as_their_policies_say() {
    prereq::require!("docker");
    let cluster = host("runreboot");
    let docker = |args: &[&str]| cluster.docker(1, args).trim().to_owned();
    let script = "echo run >> /runs; exec sleep 100000";
    let run = |name: &str, policy: &str| {
        docker(&["run", "-d", "--name", name, "--restart", policy, "app:1", "sh", "-c", script]);
        let written = || cluster.try_docker(1, &["exec", name, "test", "-s", "/runs"]).status.success();
        wait_until("it has written its file", SOON, written);
    };
    run("always", "always");
    run("never", "no");
    run("stopped", "unless-stopped");
    docker(&["stop", "-t", "0", "stopped"]);
    let runs = |name: &str| {
        docker(&["cp", &format!("{name}:/runs"), &cluster.dir.path().join(name).display().to_string()]);
        std::fs::read_to_string(cluster.dir.path().join(name)).expect("copied").lines().count()
    };
    reboot(&cluster);
    let state = |name: &str| docker(&["inspect", "-f", "{{.State.Status}}", name]);
    wait_until("it runs again", SOON, || state("always") == "running" && runs("always") == 2);
    assert_eq!((state("never"), state("stopped")), ("exited".into(), "exited".into()));
    assert_eq!((runs("never"), runs("stopped")), (1, 1), "their files are there");
    docker(&["start", "never"]);
    wait_until("it runs by hand", SOON, || runs("never") == 2);
    docker(&["rm", "-f", "always", "never", "stopped"]);
}
