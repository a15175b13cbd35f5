//! PostgreSQL on five hosts, under a writing client and seeded random faults.
//!
//! `SWARM_CHAOS_SEED` and `SWARM_CHAOS_SECONDS` set the seed and the duration; `make chaos` passes them on.

mod checks;
mod observer;
mod on_call;
pub mod postgres;
mod round;

use std::time::{Duration, Instant};

use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::harness::images::script;
use crate::harness::power::Disks;
use crate::harness::{Cluster, Probe as _, tool};
use checks::Writer;
use round::Round;

const HOSTS: u8 = 5;
/// Hosts 1 to this are managers, the others workers.
const MANAGERS: u8 = 3;
/// Of each host's file system, small enough to be filled.
const DISK_BYTES: u64 = 512 << 20;
/// How long the cluster may take to recover once a fault is over.
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
const DATABASE: &str = "shop_db";
const VOLUME: &str = "shop_pgdata";

/// Placement, updates and restarts are left at their defaults. `web` is there to be rescheduled.
const STACK: &str = "
services:
  db:
    image: postgres:test
    environment: {CLUSTER_NAME: '@NAME@'}
    stop_signal: SIGINT
    volumes: ['pgdata:/data']
    ports: ['5432:5432']
  web:
    image: postgres:test
    command: [httpd, -f, -p, '8080']
    stop_grace_period: 1s
    ports: ['8080:8080']
    deploy: {replicas: 3}
volumes: {pgdata: {}}
";

fn parameter(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name}={text}: not a number")))
}

#[test]
fn postgresql_keeps_every_acknowledged_row() {
    prereq::require!("postgres", "mkfs.ext4", "xfs_io");
    let seed = parameter("SWARM_CHAOS_SEED", 1);
    let duration = Duration::from_secs(parameter("SWARM_CHAOS_SECONDS", 60));
    println!("seed {seed} for {duration:?}");
    let disks = Disks::create("chaos", HOSTS, DISK_BYTES);
    let cluster = start_cluster();
    let baseline = checks::baseline(&cluster);
    let servers = checks::watch_servers(&cluster.name);
    cluster.deploy(1, "shop", &STACK.replace("@NAME@", &cluster.name));
    let writer = Writer::start(&cluster);
    writer.assert_no_row_lost();

    let (mut random, started, mut rounds) = (StdRng::seed_from_u64(seed), Instant::now(), 0);
    while started.elapsed() < duration && !servers.has_failed() {
        let round = Round::draw(&mut random);
        rounds += 1;
        println!("seed {seed}, round {rounds} at {:.0?}: {round:?}", started.elapsed());
        round.play(&cluster, &disks);
        writer.assert_no_row_lost();
    }
    cluster.wait_running(1, "shop_web", 3, RECOVERY_LIMIT);
    writer.assert_no_row_lost();
    let rows = writer.acknowledged().len();
    drop(writer);

    cluster.swarm(1, &["stack", "rm", "shop"]);
    assert!(servers.finish() > 0, "the scan of the process table never saw the server");
    checks::assert_nothing_leaked(&cluster, &baseline);
    println!("seed {seed}: {rounds} rounds, {rows} rows acknowledged, none lost");
}

fn start_cluster() -> Cluster {
    let cluster = Cluster::apart("chaos", HOSTS);
    cluster.form(HOSTS, MANAGERS);
    let archive = cluster.dir.path().join("postgres.tar").display().to_string();
    script("demo-images.sh", &["postgres", &tool("postgres").display().to_string(), &archive]);
    for host in &cluster.hosts {
        cluster.swarm(host.index, &["image", "load", "-i", &archive]);
    }
    cluster.wait_all_ready(1);
    cluster
}
