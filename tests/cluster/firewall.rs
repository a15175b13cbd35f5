//! The daemon on hosts that have firewalls and routes of their own, and `swarm dev up --egress`.

use crate::harness::http::get;
use crate::harness::{Cluster, Probe, SOON, SWARM, assert_success, wait_for, wait_until};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Runs a shell command in the calling thread's namespaces.
fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().expect("sh runs");
    assert_success(script, &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn swarm(cluster: &Cluster, line: &str) -> String {
    cluster.swarm(1, &line.split(' ').collect::<Vec<_>>()).trim().to_owned()
}

fn wait_answers(cluster: &Cluster, port: u16) {
    wait_until(&format!("port {port} answers"), SOON, || get(cluster.host(1).address, port, "/").is_ok());
}

/// An `nft` process on host 1. Only it can change the tables that it creates with `flags owner`, which end with it.
struct Owner(Child);

impl Owner {
    fn new(cluster: &Cluster, input: impl Into<Stdio>) -> Self {
        let mut nft = Command::new("nft");
        nft.arg("-i").stdin(input).stdout(Stdio::null());
        Self(cluster.within(1, || nft.spawn()).expect("nft runs"))
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_flush_is_repaired_and_rules_that_cannot_be_applied_are_reported() {
    let cluster = Cluster::up("rules", 1);
    cluster.load_app(1);
    swarm(&cluster, "service create -d --no-resolve-image --name web -p 8080:8080 app:1");
    swarm(&cluster, "run -d -p 8081:8080 app:1");
    let task = cluster.wait_running(1, "web", 1, SOON).remove(0);
    let tables = cluster.within(1, || sh("nft list tables ip"));
    cluster.within(1, || sh("nft flush ruleset; echo 0 > /proc/sys/net/ipv4/ip_forward"));
    wait_answers(&cluster, 8080);
    wait_answers(&cluster, 8081);
    wait_until("both repairs are logged", SOON, || {
        let log = cluster.host(1).log();
        log.contains("restoring it") && log.contains("turned it on again")
    });

    let mut owner = Owner::new(&cluster, Stdio::piped());
    let taken: String = tables.lines().flat_map(|table| ["; ", table, " { flags owner; }"]).collect();
    writeln!(owner.0.stdin.as_mut().expect("piped"), "flush ruleset{taken}").expect("written");
    let replicas = || swarm(&cluster, "service ls --format {{.Replicas}}");
    wait_until("the service is not counted as running", SOON, || replicas() == "0/1");
    let nodes = String::from_utf8_lossy(&cluster.try_swarm(1, &["node", "ls"]).stderr).into_owned();
    assert!(nodes.contains("NetworkRules: nft rejected the rules"), "{nodes}");
    let status = String::from_utf8_lossy(&cluster.try_swarm(1, &["status"]).stdout).into_owned();
    assert!(status.contains("0/1 replicas: published ports and egress fail"), "{status}");
    let error = swarm(&cluster, "service ps --no-trunc --format {{.Error}} web");
    assert!(error.contains("published ports and egress fail on node"), "{error}");
    let refused = cluster.try_swarm(1, &["run", "--rm", "-p", "8082:80", "app:1", "true"]);
    let refused = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.contains("network rules cannot be applied"), "{refused}");

    drop(owner);
    wait_until("the service is counted again", SOON, || replicas() == "1/1");
    wait_answers(&cluster, 8080);
    assert_eq!(cluster.running(1, "web"), [task], "the task was left alone");
}

/// firewalld is played by an owned table and a script that is slow at first. `make test-vm-systemd` has the real one.
#[test]
fn interfaces_join_a_zone_of_firewalld_again_after_its_restart() {
    let cluster = Cluster::up("firewalld", 1);
    cluster.load_app(1);
    let (dir, program) = (cluster.dir.path().display(), cluster.dir.path().join("firewall-cmd"));
    let script = format!(
        "#!/bin/sh\n[ -e {dir}/calls ] || sleep 3\necho \"$*\" >> {dir}/calls\nlinks=${{2#*=}}\n\
         printf 'insert rule inet firewalld forward %s \"%s*\" mark 0 accept; ' iifname ${{links%+}} oifname ${{links%+}} > {dir}/in\n\
         echo > {dir}/in\n"
    );
    std::fs::write(&program, script).expect("written");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("made executable");
    sh(&format!("mkfifo {dir}/in"));
    let mut input = std::fs::File::options().read(true).write(true).open(format!("{dir}/in")).expect("opened");
    let _owner = Owner::new(&cluster, input.try_clone().expect("duplicated"));
    cluster.dev(&["kill", "1"]);
    sh(&format!("PATH={dir}:$PATH {SWARM} dev start --name {} 1", cluster.name));
    let calls = || std::fs::read_to_string(format!("{dir}/calls")).unwrap_or_default();
    let table =
        "table inet firewalld { flags owner; chain forward { type filter hook forward priority 10; reject; }; }";
    writeln!(input, "{table}").expect("written");
    wait_until("the table exists", SOON, || cluster.within(1, || sh("nft list tables")).contains("firewalld"));
    swarm(&cluster, "run -d -p 8080:8080 app:1");
    assert_ne!(calls(), "", "the container did not wait for firewalld");
    wait_answers(&cluster, 8080);
    let before = calls();
    writeln!(input, "flush chain inet firewalld forward; add rule inet firewalld forward reject").expect("written");
    wait_until("firewalld is asked again", SOON, || calls() != before);
    wait_answers(&cluster, 8080);
    assert!(calls().starts_with("--zone=trusted --change-interface=sw"), "{}", calls());
}

#[test]
fn default_subnets_avoid_the_routes_of_the_host() {
    let cluster = Cluster::apart("subnets", 1);
    let bridge = || swarm(&cluster, "network inspect --format {{.IPAM.Config}} bridge");
    let route = |subnet: &str| cluster.within(1, || sh(&format!("ip route add {subnet} dev eth0")));
    route("172.17.0.0/16");
    route("10.0.1.0/24");
    cluster.dev(&["kill", "1"]);
    cluster.dev(&["start", "1"]);
    assert!(bridge().contains("172.17.0.0/16"), "an existing bridge keeps its subnet: {}", bridge());
    cluster.dev(&["kill", "1"]);
    sh(&format!("find {} -type d -name networks -prune -exec rm -r {{}} +", cluster.host(1).data.display()));
    cluster.dev(&["start", "1"]);
    assert!(bridge().contains("172.18.0.0/16"), "{}", bridge());

    // The host's own subnet is in 10.240.0.0/13.
    for (option, pool) in [("", "10.64.0.0/10"), (" --default-addr-pool 10.0.0.0/8", "10.0.0.0/8")] {
        swarm(&cluster, &format!("init --advertise-addr {}{option}", cluster.host(1).address));
        assert_eq!(cluster.api(1, "/swarm")["DefaultAddrPool"], serde_json::json!([pool]));
        swarm(&cluster, "leave --force");
    }
}

/// Answers every query for an IPv4 address with 192.0.2.2, and others with no record.
fn serve_dns(socket: &UdpSocket) {
    let mut buffer = [0; 512];
    while let Ok((_, client)) = socket.recv_from(&mut buffer) {
        let name_end = 12 + buffer[12..].iter().position(|byte| *byte == 0).expect("a name");
        let is_a = buffer[name_end + 2] == 1;
        let mut reply = buffer[..name_end + 5].to_vec();
        reply[2..12].copy_from_slice(&[0x81, 0x80, 0, 1, 0, is_a.into(), 0, 0, 0, 0]);
        if is_a {
            reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 2]);
        }
        let _ = socket.send_to(&reply, client);
    }
}

/// The machine is a thread with namespaces of its own: it has Docker's policy, does not forward, and resolves names on
/// a loopback address. Its only neighbour is the registry.
#[test]
fn hosts_with_egress_reach_a_registry_by_name_and_down_restores_the_machine() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let machine = || {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("new namespaces");
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).expect("private");
        // Copies of other tests' mounts would keep them in use.
        sh(
            "grep -oE ' /(run/netns|run/swarm-dev|var/lib/swarm-dev)/[^ ]+' /proc/self/mounts | xargs -r umount -l || true",
        );
        for (name, text) in [("resolv.conf", "nameserver 127.0.0.53\n"), ("nsswitch.conf", "hosts: dns\n")] {
            let file = dir.path().join(name);
            std::fs::write(&file, text).expect("written");
            sh(&format!("[ ! -e /etc/{name} ] || mount --bind {} /etc/{name}", file.display()));
        }
        sh("mkdir -p /run/netns /run/swarm-dev; mount -t tmpfs none /run/netns; mount -t tmpfs none /run/swarm-dev
            ip netns add registry; ip link add wire type veth peer name wire netns registry
            ip addr add 192.0.2.1/24 dev wire; ip -n registry addr add 192.0.2.2/24 dev wire
            ip link set lo up; ip link set wire up; ip -n registry link set wire up
            echo 0 > /proc/sys/net/ipv4/ip_forward; iptables-nft -P FORWARD DROP");
        let dns = UdpSocket::bind("127.0.0.53:53").expect("bound");
        std::thread::spawn(move || serve_dns(&dns));
        let registry = crate::harness::within("registry", || TcpListener::bind("192.0.2.2:5000")).expect("bound");
        registry.set_nonblocking(true).expect("set");
        let settings = || sh("nft --stateless list ruleset; cat /proc/sys/net/ipv4/ip_forward; ip route");
        let before = settings();

        let name = Cluster::name_of("egress");
        let cluster = Cluster::make(name.clone(), 1, &["--egress", "--no-join"]);
        let mut request = Command::new(SWARM);
        request.args([
            "dev",
            "exec",
            "--name",
            &name,
            "1",
            "--",
            "bash",
            "-c",
            "echo hello > /dev/tcp/registry.test/5000",
        ]);
        assert_success("a connection by name", &request.output().expect("it runs"));
        let (stream, client) = wait_for("the connection arrives", SOON, || registry.accept().ok());
        assert_eq!(client.ip().to_string(), "192.0.2.1");
        assert_eq!(BufReader::new(stream).lines().next().expect("a line").expect("read"), "hello");
        let program = std::fs::canonicalize(SWARM).expect("it exists").display().to_string();
        let relays = || crate::harness::processes_running(&[&program, "dev", "relay-dns", "--name", &name]).len();
        assert_eq!(relays(), 1);

        drop(cluster);
        assert_eq!((settings(), relays()), (before, 0));
        assert!(!Path::new("/run/swarm-dev").join(&name).exists());
    };
    std::thread::scope(|scope| scope.spawn(machine).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}
