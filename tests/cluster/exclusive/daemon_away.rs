//! Traffic between hosts and DNS go on while a daemon is stopped, killed or upgraded.

use crate::harness::background::Background;
use crate::harness::{Cluster, Probe as _, SOON, SWARM, wait_for, wait_until};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The host whose daemon is away.
const AWAY: u8 = 2;
const PAUSE: Duration = Duration::from_millis(20);
/// Exchanges of each client that show that it works.
const EXCHANGES: u32 = 10;
/// TCP sends a lost SYN again after 1 s and after 3 s.
const GAP_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Default)]
struct Progress {
    exchanges: u32,
    longest: Duration,
}

/// Repeats one kind of exchange, none of which may fail.
struct Client {
    name: String,
    progress: Arc<Mutex<Progress>>,
    thread: Background<()>,
}

impl Client {
    /// In the network namespace of the process `pid`.
    fn start(name: String, pid: u32, mut exchange: impl FnMut() -> io::Result<()> + Send + 'static) -> Self {
        let progress = Arc::new(Mutex::new(Progress::default()));
        let (shared, label, mut namespace) = (progress.clone(), name.clone(), Some(namespace_of(pid)));
        let thread = Background::repeat(PAUSE, move |()| {
            namespace.take().into_iter().for_each(enter);
            let began = Instant::now();
            exchange().unwrap_or_else(|error| panic!("{label}: {error}"));
            let mut progress = shared.lock().expect("no panic");
            *progress = Progress { exchanges: progress.exchanges + 1, longest: progress.longest.max(began.elapsed()) };
        });
        Self { name, progress, thread }
    }

    fn progress(&self) -> Progress {
        assert!(!self.thread.has_failed(), "{} has failed", self.name);
        *self.progress.lock().expect("no panic")
    }
}

fn namespace_of(pid: u32) -> File {
    File::open(format!("/proc/{pid}/ns/net")).expect("it runs")
}

fn enter(namespace: File) {
    setns(namespace, CloneFlags::CLONE_NEWNET).expect("root may enter it");
}

fn inside<T: Send>(pid: u32, work: impl FnOnce() -> T + Send) -> T {
    let run = || {
        enter(namespace_of(pid));
        work()
    };
    std::thread::scope(|scope| scope.spawn(run).join().expect("no panic"))
}

fn echo(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(SOON))?;
    stream.write_all(b"x")?;
    stream.read_exact(&mut [0])
}

/// The one address of a single-label name. Asks again after a second without an answer, as resolvers do.
fn resolve(name: &str) -> io::Result<Ipv4Addr> {
    let query = [&[0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, name.len() as u8], name.as_bytes(), &[0, 0, 1, 0, 1]].concat();
    let (socket, mut answer, began) = (UdpSocket::bind("0.0.0.0:0")?, [0; 512], Instant::now());
    socket.connect("127.0.0.11:53").and(socket.set_read_timeout(Some(Duration::from_secs(1))))?;
    loop {
        match socket.send(&query).and_then(|_| socket.recv(&mut answer)).map(|bytes| &answer[..bytes]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && began.elapsed() < SOON => {}
            Err(error) => return Err(error),
            Ok(&[_, _, _, _, _, _, 0, 1, .., a, b, c, d]) => return Ok(Ipv4Addr::new(a, b, c, d)),
            Ok(other) => return Err(io::Error::other(format!("not one address: {other:?}"))),
        }
    }
}

/// An open connection and new ones to `to`.
fn tcp_clients(way: &str, pid: u32, to: SocketAddr) -> [Client; 2] {
    let connect = move || TcpStream::connect_timeout(&to, SOON).and_then(|stream| echo(&stream).map(|()| stream));
    let open = wait_for("the server is reached", SOON, || inside(pid, connect).ok());
    [
        Client::start(format!("open connection {way}"), pid, move || echo(&open)),
        Client::start(format!("new connections {way}"), pid, move || connect().map(drop)),
    ]
}

fn dns_client(place: &str, pid: u32, name: &'static str) -> (Client, Ipv4Addr) {
    let address = wait_for("the name is known", SOON, || inside(pid, || resolve(name)).ok());
    let lookup = move || resolve(name).map(|found| assert_eq!(found, address));
    (Client::start(format!("DNS {place}"), pid, lookup), address)
}

/// One task on host 1 and one on `AWAY`, with clients in both, outside, and in a standalone container.
fn start_clients(cluster: &Cluster) -> Vec<Client> {
    cluster.load_app(1);
    let service = |host: u8| {
        let place = format!("{{placement: {{constraints: ['node.id=={}']}}}}", cluster.node_id(host));
        format!("{{image: 'app:1', command: nc -ll -p 7 -e cat, init: true, ports: ['700{host}:7'], deploy: {place}}}")
    };
    cluster.deploy(1, "shop", &format!("services: {{here: {}, away: {}}}", service(1), service(AWAY)));
    cluster.swarm(AWAY, &["network", "create", "--driver", "bridge", "local"]);
    cluster.swarm(AWAY, &["run", "-d", "--name", "solo", "--network", "local", "--stop-timeout", "0", "app:1"]);
    let solo = cluster.swarm(AWAY, &["inspect", "--format", "{{.State.Pid}}", "solo"]).trim().parse().expect("a pid");
    let mut clients = vec![dns_client("on a bridge network", solo, "solo").0];
    for (from, to) in [("here", "away"), ("away", "here")] {
        let pid = cluster.wait_running(1, &format!("shop_{from}"), 1, SOON)[0].pid;
        let (dns, vip) = dns_client(from, pid, to);
        clients.extend(tcp_clients(&format!("from {from} to {to}"), pid, (vip, 7).into()).into_iter().chain([dns]));
    }
    clients.extend(tcp_clients(
        "through a published port",
        std::process::id(),
        (cluster.host(AWAY).address, 7001).into(),
    ));
    clients
}

/// Waits until every client has completed more exchanges, and for `at_least`.
fn assert_progress(clients: &[Client], at_least: Duration) {
    let (began, before) = (Instant::now(), clients.iter().map(|it| it.progress().exchanges).collect::<Vec<_>>());
    wait_until("all clients make progress", SOON + at_least, || {
        let done = clients.iter().zip(&before).filter(|(it, before)| it.progress().exchanges >= *before + EXCHANGES);
        done.count() == clients.len() && began.elapsed() >= at_least
    });
}

/// Prints the longest exchange of each kind from the start of `disturb` until all works again.
fn measure(what: &str, clients: &[Client], disturb: impl FnOnce()) {
    clients.iter().for_each(|client| client.progress.lock().expect("no panic").longest = Duration::ZERO);
    disturb();
    assert_progress(clients, Duration::from_secs(1));
    let gaps = ["open", "new", "DNS"].map(|kind| {
        let of_kind = clients.iter().filter(|client| client.name.starts_with(kind));
        of_kind.map(|client| client.progress().longest).max().expect("there are such clients")
    });
    println!("{what}: longest exchange on open connections, new connections and DNS: {gaps:.0?}");
    assert!(gaps.iter().all(|gap| *gap < GAP_LIMIT), "{what}: {gaps:?}");
}

fn scenario(name: &str, away: Duration) {
    // The daemons are started through a link, so that they can be given another binary.
    let bin = tempfile::tempdir().expect("a temporary directory");
    let (link, copy) = (bin.path().join("link"), bin.path().join("swarm"));
    let install = |binary: &Path| {
        let _ = std::fs::remove_file(&link);
        std::os::unix::fs::symlink(binary, &link).expect("the directory is writable");
    };
    install(SWARM.as_ref());
    assert!(std::process::Command::new("cp").arg(SWARM).arg(&copy).status().expect("cp runs").success());
    let options = ["--swarm", link.to_str().expect("text"), "--", "--data-path-shards=2"];
    let cluster = Cluster::make(Cluster::name_of(name), 3, &options);
    // Or the tasks of a killed daemon would be replaced after 2.5 s.
    cluster.swarm(1, &["update", "--dispatcher-heartbeat", "30s"]);
    let clients = start_clients(&cluster);
    let start = || {
        cluster.dev(&["start", &AWAY.to_string()]);
        cluster.wait_all_ready(1);
    };
    measure("undisturbed", &clients, || {});

    let first = cluster.data_paths(AWAY);
    assert_eq!(first.len(), 2, "one for the overlay and one for bridge networks");
    measure("stopped daemon", &clients, || {
        cluster.stop_daemon(AWAY);
        assert_progress(&clients, away);
        start();
    });
    measure("killed daemon", &clients, || {
        cluster.dev(&["kill", &AWAY.to_string()]);
        assert_progress(&clients, away);
        start();
    });
    assert_eq!(cluster.data_paths(AWAY), first, "they were adopted");

    measure("killed data path", &clients, || cluster.signal_data_path(AWAY, Signal::SIGKILL));
    for (what, binary) in [("upgrade", copy.as_path()), ("rollback", SWARM.as_ref())] {
        measure(what, &clients, || {
            install(binary);
            cluster.stop_daemon(AWAY);
            start();
            let binary = binary.canonicalize().expect("it exists");
            wait_until("both run the new binary", SOON, || {
                let programs =
                    cluster.data_paths(AWAY).into_iter().map(|pid| std::fs::read_link(format!("/proc/{pid}/exe")));
                programs.map(Result::ok).eq([Some(binary.clone()), Some(binary.clone())])
            });
        });
    }
    clients.into_iter().for_each(|client| client.thread.finish());

    cluster.swarm(AWAY, &["rm", "--force", "solo"]);
    cluster.swarm(AWAY, &["leave", "--force"]);
    wait_until("none is left", SOON, || cluster.data_paths(AWAY).is_empty());
}

#[test]
fn connections_and_dns_outlast_a_stop_a_kill_and_an_upgrade() {
    scenario("absent", Duration::from_secs(3));
}

mod long {
    #[test]
    #[ignore = "takes over a minute"]
    fn connections_and_dns_outlast_a_daemon_that_is_away_for_30_s() {
        super::scenario("longaway", std::time::Duration::from_secs(30));
    }
}
