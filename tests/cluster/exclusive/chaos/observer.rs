//! A client outside the cluster is the judge of `swarm status` and of notifications, under one fault after another.
//!
//! With `SWARM_CHAOS_SECONDS` set, every kind of fault is tried, and otherwise the first two of the seed.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use serde_json::Value;

use crate::harness::background::Background;
use crate::harness::receiver::Receiver;
use crate::harness::{Cluster, Probe as _, SOON, assert_success, http, wait_for, wait_until, within};

/// Hosts 1 to 3 are managers. The worker runs `web`, and the last host is in no cluster.
const WORKER: u8 = 4;
const OUTSIDE: u8 = 5;
const REPORT_LIMIT: Duration = Duration::from_secs(30);
const GREEN_LIMIT: Duration = Duration::from_secs(120);
/// After this long without a failed request, the site counts as working.
const QUIET: Duration = Duration::from_secs(10);
const WEB: &str = "shop_web";

/// A page of `web` needs `db`. `FAULT` selects what is wrong with `web`.
const STACK: &str = r#"
services:
  web:
    image: app:1
    command:
      - sh
      - -c
      - |
        page='timeout 2 wget -q -O /dev/null http://db:8080/ || echo "Status: 500 Error"'
        port=8080
        case $$FAULT in
          errors) page='echo "Status: 500 Error"';;
          hangs) page='sleep 5';;
          port) port=8081;;
          crash) exit 3;;
          memory) exec tail /dev/zero;;
          sick) touch /sick;;
        esac
        printf '#!/bin/sh\n%s\nprintf "Content-Type: text/plain\\r\\n\\r\\nok"\n' "$$page" > /www/cgi-bin/page
        chmod +x /www/cgi-bin/page
        exec httpd -f -p 0.0.0.0:$$port -h /www
    healthcheck: {test: [CMD, test, '!', -e, /sick], interval: 2s, retries: 2}
    stop_signal: SIGKILL
    x-routes: [{host: shop.test, port: 8080, tls: "off"}]
    deploy:
      placement: {constraints: [node.role == worker]}
      resources: {limits: {memory: 32M}}
      update_config: {failure_action: continue, monitor: 100ms, order: start-first}
  db:
    image: app:1
    stop_signal: SIGKILL
    deploy: {placement: {constraints: [node.role == worker]}}
"#;

#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerOff,
    KillDaemon,
    Freeze,
    LoseLeader,
    LoseQuorum,
    Drain,
    Partition,
    /// Drops this UDP port on the worker.
    Block(u16),
    FlushRules,
    /// A value of `FAULT`.
    App(&'static str),
    /// Scales this service to 0.
    Stop(&'static str),
    Pause,
}

const FAULTS: [Fault; 20] = [
    Fault::PowerOff,
    Fault::KillDaemon,
    Fault::Freeze,
    Fault::LoseLeader,
    Fault::LoseQuorum,
    Fault::Drain,
    Fault::Partition,
    Fault::Block(2377),
    Fault::Block(4789),
    Fault::Block(7946),
    Fault::FlushRules,
    Fault::App("errors"),
    Fault::App("hangs"),
    Fault::App("port"),
    Fault::App("crash"),
    Fault::App("memory"),
    Fault::App("sick"),
    Fault::Stop("shop_db"),
    Fault::Stop(WEB),
    Fault::Pause,
];

impl Fault {
    /// Returns the name of the object that is at fault, and the hosts that have lost power.
    fn inject(self, cluster: &Cluster) -> (String, Vec<u8>) {
        let node = |host: u8| format!("{}-{host}", cluster.name);
        let mut halted = Vec::new();
        match self {
            Self::PowerOff => halted.push(WORKER),
            Self::LoseLeader => halted.push(wait_for("a leader", SOON, || cluster.leader(1))),
            Self::LoseQuorum => halted.extend([2, 3]),
            Self::KillDaemon => cluster.kill_with_data_path(WORKER),
            Self::Freeze => freeze(cluster, Signal::SIGSTOP),
            Self::Drain => run(cluster, &format!("node update --availability drain {}", node(WORKER))),
            Self::Partition => cluster.dev(&["partition", &WORKER.to_string()]),
            Self::Block(port) => {
                let chain = |hook| {
                    let drop = format!("udp dport {port} drop; udp sport {port} drop;");
                    format!("chain {hook} {{ type filter hook {hook} priority -300; {drop} }};")
                };
                nft(cluster, &format!("table inet fault {{ {} {} }}", chain("input"), chain("output")));
            }
            Self::FlushRules => nft(cluster, "flush ruleset"),
            Self::App(fault) => set_fault(cluster, fault),
            Self::Stop(service) => run(cluster, &format!("service scale -d {service}=0")),
            Self::Pause => run(cluster, &format!("service pause {WEB}")),
        }
        halted.iter().for_each(|host| cluster.halt(*host));
        let object = match self {
            Self::LoseQuorum => "cluster".to_owned(),
            Self::LoseLeader => node(halted[0]),
            Self::Drain | Self::App(_) | Self::Stop(_) | Self::Pause => WEB.to_owned(),
            _ => node(WORKER),
        };
        (object, halted)
    }

    fn repair(self, cluster: &Cluster) {
        match self {
            Self::PowerOff | Self::LoseLeader | Self::LoseQuorum | Self::FlushRules => {}
            Self::KillDaemon => cluster.dev(&["start", &WORKER.to_string()]),
            Self::Freeze => freeze(cluster, Signal::SIGCONT),
            Self::Drain => run(cluster, &format!("node update --availability active {}-{WORKER}", cluster.name)),
            Self::Partition => cluster.dev(&["heal"]),
            Self::Block(_) => nft(cluster, "delete table inet fault"),
            Self::App(_) => set_fault(cluster, "none"),
            Self::Stop(service) => run(cluster, &format!("service scale -d {service}=1")),
            Self::Pause => run(cluster, &format!("service unpause {WEB}")),
        }
    }
}

fn run(cluster: &Cluster, line: &str) {
    cluster.swarm(1, &line.split(' ').collect::<Vec<_>>());
}

fn set_fault(cluster: &Cluster, fault: &str) {
    run(cluster, &format!("service update -d --update-order stop-first --env-add FAULT={fault} {WEB}"));
}

fn freeze(cluster: &Cluster, signal: Signal) {
    cluster.signal_daemon(WORKER, signal);
    cluster.signal_data_path(WORKER, signal);
}

fn nft(cluster: &Cluster, script: &str) {
    assert_success(script, &cluster.within(WORKER, || Command::new("nft").arg(script).output()).expect("nft runs"));
}

/// Requests the page through every node, and keeps the times of the requests that failed.
struct Observer {
    failures: Arc<Mutex<Vec<Instant>>>,
    _clients: Vec<Background<()>>,
}

impl Observer {
    fn start(cluster: &Cluster, pause: Duration) -> Self {
        let failures = Arc::new(Mutex::new(Vec::new()));
        let client = |host: u8| {
            let (namespace, to) = (cluster.host(OUTSIDE).namespace.clone(), cluster.host(host).address);
            let failures = Arc::clone(&failures);
            Background::repeat(pause, move |()| {
                let sent = Instant::now();
                let has_failed = !within(&namespace, || fetch(to)).is_ok_and(|it| it.starts_with("HTTP/1.1 200"));
                failures.lock().expect("not poisoned").extend(has_failed.then_some(sent));
            })
        };
        Self { _clients: (1..=WORKER).map(client).collect(), failures }
    }

    /// The first and the last failure from `since` on.
    fn failures(&self, since: Instant) -> Option<(Instant, Instant)> {
        let failures = self.failures.lock().expect("not poisoned");
        let recent = || failures.iter().copied().filter(|at| *at >= since);
        recent().min().zip(recent().max())
    }

    fn is_quiet(&self, since: Instant) -> bool {
        self.failures(since).map_or(since, |(_, last)| last).elapsed() >= QUIET
    }
}

fn fetch(to: Ipv4Addr) -> io::Result<String> {
    let timeout = Duration::from_secs(3);
    let mut stream = TcpStream::connect_timeout(&(to, 80).into(), timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(b"GET /cgi-bin/page HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")?;
    io::read_to_string(stream)
}

/// From the first manager that responds. Without a quorum, that takes 6 s.
fn status(cluster: &Cluster) -> Value {
    let ask = |host| http::api_within(QUIET, &cluster.host(host).socket, "GET", "/swarm/status", None).ok();
    (1..WORKER).filter_map(ask).find(|it| it.status == 200).map(|response| response.json()).unwrap_or_default()
}

fn names(list: &Value, object: &str) -> bool {
    let mut problems = list["Problems"].as_array().into_iter().flatten();
    problems.any(|problem| problem["Name"] == object && problem["Recovering"] == false)
}

pub(super) fn is_all_resolved(receiver: &Receiver) -> bool {
    let notices = receiver.notices();
    let ends = |one: &Value| notices.iter().any(|it| it["Incident"] == one["Incident"] && it["Event"] == "resolved");
    notices.iter().filter(|it| it["Event"] == "opened").all(ends)
}

mod long {
    #[test]
    #[ignore = "takes minutes: `make test-long` and `make chaos` run it"]
    fn status_and_notifications_agree_with_an_outside_client() {
        super::observe();
    }
}

fn observe() {
    let cluster = Cluster::apart("observer", OUTSIDE);
    cluster.form(WORKER, WORKER - 1);
    cluster.load_app(1);
    let receiver = Receiver::start(&cluster, OUTSIDE, 8000);
    run(&cluster, &format!("notify add hook {}/hook", receiver.url));
    cluster.deploy(1, "shop", STACK);
    wait_until("the site works", SOON, || {
        let works = |host| cluster.within(OUTSIDE, || fetch(cluster.host(host).address));
        (1..=WORKER).all(|host| works(host).is_ok_and(|response| response.starts_with("HTTP/1.1 200")))
    });
    let is_full = std::env::var("SWARM_CHAOS_SECONDS").is_ok();
    nothing_is_raised_by_deploys_under_load(&cluster, Duration::from_secs(if is_full { 120 } else { 20 }));
    assert_eq!(receiver.notices(), [Value::Null; 0]);

    let (seed, mut faults) = (super::parameter("SWARM_CHAOS_SEED", 1), FAULTS);
    faults.shuffle(&mut StdRng::seed_from_u64(seed));
    let observer = Observer::start(&cluster, Duration::from_millis(500));
    let mut missed = Vec::new();
    for fault in faults.into_iter().take(if is_full { FAULTS.len() } else { 2 }) {
        let (began, told) = (Instant::now(), receiver.notices().len());
        let (object, halted) = fault.inject(&cluster);
        let verdict = wait_for("a verdict", GREEN_LIMIT, || {
            let is_named = names(&status(&cluster), &object);
            let is_told = receiver.notices()[told..].iter().any(|it| it["Event"] == "opened" && names(it, &object));
            match observer.failures(began).map(|(first, _)| first.elapsed()) {
                Some(failing) if failing <= REPORT_LIMIT && is_named && is_told => {
                    Some(format!("reported {failing:.0?} after the first failed request"))
                }
                _ if began.elapsed() > REPORT_LIMIT && observer.is_quiet(began) => {
                    Some(format!("requests succeed; named: {is_named}"))
                }
                Some(failing) if failing > REPORT_LIMIT && !observer.is_quiet(began) => {
                    missed.push(fault);
                    Some(format!("MISSED; named: {is_named}, notified: {is_told}, {}", status(&cluster)["Problems"]))
                }
                _ => None,
            }
        });
        println!("seed {seed}, {fault:?}: {verdict}");
        let repaired = Instant::now();
        halted.iter().for_each(|host| cluster.dev(&["start", &host.to_string()]));
        fault.repair(&cluster);
        let mut last = Value::Null;
        while !(last["Healthy"] == true && is_all_resolved(&receiver) && observer.is_quiet(repaired)) {
            assert!(repaired.elapsed() < GREEN_LIMIT, "not green after {fault:?}: {last}\n{:?}", receiver.notices());
            std::thread::sleep(Duration::from_secs(1));
            last = status(&cluster);
        }
        println!("    green {:.0?} after the repair; {} notices", repaired.elapsed(), receiver.notices().len() - told);
    }
    assert!(missed.is_empty(), "requests failed for {REPORT_LIMIT:?} without a report: {missed:?}");
}

fn nothing_is_raised_by_deploys_under_load(cluster: &Cluster, duration: Duration) {
    let _load = Observer::start(cluster, Duration::from_millis(50));
    let socket = cluster.host(2).socket.clone();
    let watcher = Background::repeat(Duration::from_millis(200), move |()| {
        let status = http::api(&socket, "GET", "/swarm/status", None).expect("a response").json();
        assert_eq!(status["Problems"], Value::Array(Vec::new()));
    });
    let started = Instant::now();
    for round in (1..).take_while(|_| started.elapsed() < duration) {
        run(cluster, &format!("service update --env-add ROUND={round} {WEB}"));
        run(cluster, &format!("service scale {WEB}=3"));
        cluster.deploy(1, "other", "services: {web: {image: 'app:1', stop_signal: SIGKILL, deploy: {mode: global}}}");
        run(cluster, &format!("service scale {WEB}=1"));
        run(cluster, "stack rm other");
    }
    watcher.finish();
}
