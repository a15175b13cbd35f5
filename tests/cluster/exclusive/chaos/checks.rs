//! The invariants of a chaos run: no acknowledged row is lost, one server runs at most, and nothing leaks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::RECOVERY_LIMIT;
use super::postgres::Connection;
use crate::harness::background::Background;
use crate::harness::{Cluster, Probe as _, assert_success, inode, pids, wait_for, wait_until};

const WRITE_PAUSE: Duration = Duration::from_millis(20);
/// After this the writer tries the next host.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// An overlap of two servers that is shorter than this may go unseen.
const SCAN_PAUSE: Duration = Duration::from_millis(50);

/// A client that inserts numbered rows through the published port of any host.
pub struct Writer {
    address: Ipv4Addr,
    acknowledged: Arc<Mutex<Vec<u64>>>,
    _thread: Background<u64>,
}

impl Writer {
    pub fn start(cluster: &Cluster) -> Self {
        let addresses: Vec<Ipv4Addr> = cluster.hosts.iter().map(|host| host.address).collect();
        let address = addresses[0];
        query(address, "CREATE TABLE IF NOT EXISTS rows (id bigint PRIMARY KEY)");
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let (log, mut hosts, mut open) = (Arc::clone(&acknowledged), addresses.into_iter().cycle(), None);
        let thread = Background::repeat(WRITE_PAUSE, move |id: &mut u64| {
            let connect = || Connection::open(hosts.next()?, WRITE_TIMEOUT).ok();
            let Some(mut connection) = open.take().or_else(connect) else { return };
            // A failed insert may have committed, so its id is not used again.
            *id += 1;
            if connection.query(&format!("INSERT INTO rows VALUES ({id})")).is_ok() {
                log.lock().expect("not poisoned").push(*id);
                open = Some(connection);
            }
        });
        Self { address, acknowledged, _thread: thread }
    }

    pub fn acknowledged(&self) -> Vec<u64> {
        self.acknowledged.lock().expect("not poisoned").clone()
    }

    /// Waits until the database answers, checks that it has every acknowledged row, and waits for a new write.
    pub fn assert_no_row_lost(&self) {
        let acknowledged = self.acknowledged();
        let tables = query(self.address, "SELECT tablename FROM pg_tables WHERE tablename = 'rows'");
        assert!(!tables.is_empty(), "the database is empty: all {} acknowledged rows are lost", acknowledged.len());
        let stored = query(self.address, "SELECT id FROM rows");
        let stored: BTreeSet<u64> = stored.iter().map(|id| id.parse().expect("a number")).collect();
        let lost: Vec<u64> = acknowledged.iter().copied().filter(|id| !stored.contains(id)).collect();
        assert!(lost.is_empty(), "{} of {} acknowledged rows are lost: {lost:?}", lost.len(), acknowledged.len());
        wait_until("the database takes writes", RECOVERY_LIMIT, || self.acknowledged().len() > acknowledged.len());
    }
}

fn query(address: Ipv4Addr, sql: &str) -> Vec<String> {
    let mut last_error = String::new();
    wait_for(&format!("the database answers {sql}"), RECOVERY_LIMIT, || {
        let result = Connection::open(address, READ_TIMEOUT).and_then(|mut connection| connection.query(sql));
        let report = |error: std::io::Error| {
            if std::mem::replace(&mut last_error, error.to_string()) != last_error {
                println!("    waiting for the database: {last_error}");
            }
        };
        result.map_err(report).ok()
    })
}

/// Scans the process table for servers whose `cluster_name` is `name`, and panics if two run at once.
/// The result is the number of scans that saw a server.
pub fn watch_servers(name: &str) -> Background<usize> {
    let marker = format!("cluster_name={name}\0");
    // A child that has just been forked looks like its postmaster, so servers are told apart by PID namespace.
    let server = move |pid: u32| {
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        line.contains(&marker).then(|| inode(&format!("/proc/{pid}/ns/pid")))?
    };
    Background::repeat(SCAN_PAUSE, move |seen: &mut usize| {
        let mut servers: BTreeMap<u64, u32> = pids().into_iter().filter_map(|pid| Some((server(pid)?, pid))).collect();
        // A scan is not atomic. Those that are still there after it were all there when it ended.
        servers.retain(|namespace, pid| server(*pid) == Some(*namespace));
        assert!(servers.len() <= 1, "PostgreSQL servers run at the same time: processes {:?}", servers.values());
        *seen += servers.len();
    })
}

/// The containers, mounts and nftables rules of all hosts, one per line.
fn resources(cluster: &Cluster) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("proc is mounted");
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    found.extend(points.filter(|point| point.contains(&format!("/{}/", cluster.name))).map(|p| format!("mount {p}")));
    for host in &cluster.hosts {
        let index = host.index;
        for container in cluster.api(index, "/containers/json?all=1").as_array().expect("a list") {
            found.insert(format!("host {index}: container {}", container["Names"]));
        }
        let shims = std::fs::read_dir(host.socket.with_file_name("containers")).into_iter().flatten().flatten();
        found.extend(shims.map(|entry| format!("shim {}", entry.path().display())));
        let list = || Command::new(prereq::tool("nft")).args(["--stateless", "list", "ruleset"]).output();
        let rules = cluster.within(index, list).expect("nft runs");
        assert_success("nft list ruleset", &rules);
        let rules = String::from_utf8_lossy(&rules.stdout).into_owned();
        // The set `stamp` holds a checksum of the other elements.
        let blocks = rules.split("\n\t}\n").filter(|block| !block.contains("\tset stamp {"));
        found.extend(blocks.flat_map(str::lines).map(|rule| format!("host {index}: rule {}", rule.trim())));
    }
    found
}

/// What idle hosts have. A host creates its fixed rules with its first task, so each runs one first.
pub fn baseline(cluster: &Cluster) -> BTreeSet<String> {
    let service = "{image: 'postgres:test', command: [sleep, 1h], ports: ['9:9'], deploy: {mode: global}, init: true}";
    cluster.deploy(1, "first", &format!("services: {{idle: {service}}}"));
    cluster.wait_running(1, "first_idle", cluster.hosts.len(), RECOVERY_LIMIT);
    cluster.swarm(1, &["stack", "rm", "first"]);
    wait_for("the first tasks are removed", RECOVERY_LIMIT, || {
        Some(resources(cluster)).filter(|all| !all.iter().any(|line| line.contains("container")))
    })
}

/// Waits until the hosts have nothing that they did not have at `baseline`.
pub fn assert_nothing_leaked(cluster: &Cluster, baseline: &BTreeSet<String>) {
    let started = std::time::Instant::now();
    loop {
        let leaked: Vec<String> = resources(cluster).difference(baseline).cloned().collect();
        if leaked.is_empty() {
            return;
        }
        assert!(started.elapsed() < RECOVERY_LIMIT, "left after the stack was removed:\n{}", leaked.join("\n"));
        std::thread::sleep(Duration::from_millis(500));
    }
}
