//! One round of a chaos run: an operator's command, a fault, or both at once.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::Signal;
use rand::Rng;
use rand::seq::IndexedRandom as _;

use super::{DATABASE, HOSTS, MANAGERS, RECOVERY_LIMIT, VOLUME};
use crate::harness::{Cluster, Probe as _, wait_for, wait_until};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    ForceUpdate,
    /// Drains the database's host. The command reports that the task cannot leave, and fails.
    Drain,
    DrainAndMove,
    Move,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Pause,
    Kill,
    Stop,
    Partition,
    FullDisk,
}

/// The host that a fault hits.
#[derive(Debug, Clone, Copy)]
enum Victim {
    Database,
    Leader,
    /// The other host of the round: the destination, if a volume is moved to a named host.
    Other,
}

/// Everything random about a round. It is drawn without a look at the cluster, so a seed always gives the same rounds.
#[derive(Debug)]
pub struct Round {
    pub operation: Option<Operation>,
    pub fault: Option<Fault>,
    victim: Victim,
    /// The other host, counted from the database's.
    other: u8,
    /// From the start of the operation to the fault.
    delay: Duration,
    /// How long the fault lasts: from below to well above the time in which a host is declared down.
    length: Duration,
}

impl Round {
    pub fn draw(random: &mut impl Rng) -> Self {
        use {Fault::*, Operation::*};
        let (operates, fails) = *[(true, false), (false, true), (true, true)].choose(random).expect("not empty");
        let victims = [Victim::Database, Victim::Database, Victim::Leader, Victim::Other];
        Self {
            operation: [ForceUpdate, Drain, DrainAndMove, Move].choose(random).copied().filter(|_| operates),
            fault: [Pause, Kill, Stop, Partition, FullDisk].choose(random).copied().filter(|_| fails),
            victim: *victims.choose(random).expect("not empty"),
            other: random.random_range(1..HOSTS),
            delay: Duration::from_millis(random.random_range(0..2_000)),
            length: Duration::from_millis(random.random_range(500..10_000)),
        }
    }

    /// Plays the round on a healthy cluster, and undoes the fault and the drain.
    pub fn play(&self, cluster: &Cluster) {
        let node = cluster.wait_running(1, DATABASE, 1, RECOVERY_LIMIT).remove(0).node;
        let database = (1..=HOSTS).find(|host| cluster.node_id(*host) == node).expect("the task is on a host");
        let other = (database - 1 + self.other) % HOSTS + 1;
        let victim = match self.victim {
            Victim::Database => database,
            Victim::Leader => wait_for("a leader", RECOVERY_LIMIT, || cluster.leader(1)),
            Victim::Other => other,
        };
        println!("    the database is on host {database}, the other host is {other}, the victim {victim}");
        let manager = (1..=MANAGERS).find(|host| *host != victim).expect("several managers");

        let log = cluster.dir.path().join("operation.log");
        let command = self.operation.map(|operation| {
            let output = File::create(&log).expect("the directory is writable");
            let mut command = cluster.swarm_command(manager);
            command.args(operation.line(&node, &cluster.node_id(other)).split(' ')).stdin(Stdio::null());
            command.stdout(output.try_clone().expect("a descriptor")).stderr(output).spawn().expect("swarm runs")
        });
        if let Some(fault) = self.fault {
            std::thread::sleep(self.delay);
            fault.inject(cluster, victim);
            std::thread::sleep(self.length);
            fault.repair(cluster, victim);
        }
        if let Some(mut command) = command {
            let status = wait_for("the command exits", RECOVERY_LIMIT, || command.try_wait().expect("our child"));
            let output = std::fs::read_to_string(log).expect("the output is text");
            println!("    {status}: {}", output.lines().last().unwrap_or_default());
            // A fault may fail the command. It may not harm the data.
            let expected = status.success() == (self.operation != Some(Operation::Drain));
            assert!(expected || self.fault.is_some(), "{status} on a healthy cluster:\n{output}");
        }
        wait_until("every node is ready and the database's node is active", RECOVERY_LIMIT, || {
            cluster.nodes(manager).is_some_and(|nodes| nodes.iter().all(|node| node.state == "ready"))
                && cluster.try_swarm(manager, &["node", "update", "--availability", "active", &node]).status.success()
        });
        // The leader goes on with a move whose command has failed.
        wait_until("no move is in progress", RECOVERY_LIMIT, || {
            let volume = cluster.try_api(manager, "GET", &format!("/cluster-volumes/{VOLUME}"), None);
            volume.is_ok_and(|volume| volume.status == 200 && volume.json()["Move"].is_null())
        });
        if self.fault.is_none() && matches!(self.operation, Some(Operation::Move | Operation::DrainAndMove)) {
            let now = cluster.wait_running(manager, DATABASE, 1, RECOVERY_LIMIT).remove(0).node;
            assert_ne!(now, node, "the database has not moved");
        }
    }
}

impl Operation {
    fn line(self, node: &str, other_node: &str) -> String {
        match self {
            Self::ForceUpdate => format!("service update --force --no-resolve-image {DATABASE}"),
            Self::Drain => format!("node update --availability drain {node}"),
            Self::DrainAndMove => format!("node update --availability drain --move-volumes {node}"),
            Self::Move => format!("volume move {VOLUME} {other_node}"),
        }
    }
}

impl Fault {
    fn inject(self, cluster: &Cluster, host: u8) {
        match self {
            Self::Pause => {
                cluster.signal_daemon(host, Signal::SIGSTOP);
                cluster.signal_data_path(host, Signal::SIGSTOP);
            }
            Self::Kill => cluster.kill_with_data_path(host),
            // The data path goes on, with a state that becomes stale.
            Self::Stop => cluster.stop_daemon(host),
            Self::Partition => cluster.dev(&["partition", &host.to_string()]),
            Self::FullDisk => {
                let mut file = File::create(filler(cluster, host)).expect("the disk has room");
                let block = vec![0; 1 << 20];
                let error = std::iter::repeat_with(|| file.write_all(&block)).find_map(Result::err);
                assert_eq!(error.map(|error| error.kind()), Some(std::io::ErrorKind::StorageFull));
            }
        }
    }

    fn repair(self, cluster: &Cluster, host: u8) {
        match self {
            Self::Pause => {
                cluster.signal_data_path(host, Signal::SIGCONT);
                cluster.signal_daemon(host, Signal::SIGCONT);
            }
            Self::Kill | Self::Stop => cluster.dev(&["start", &host.to_string()]),
            Self::Partition => cluster.dev(&["heal"]),
            Self::FullDisk => std::fs::remove_file(filler(cluster, host)).expect("the filler exists"),
        }
    }
}

fn filler(cluster: &Cluster, host: u8) -> PathBuf {
    cluster.host(host).data.join("filler")
}
