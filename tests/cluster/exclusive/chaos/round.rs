//! One round of a chaos run: an operator's command, a fault, or both at once.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::Signal;
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use super::{DATABASE, HOSTS, MANAGERS, RECOVERY_LIMIT, VOLUME};
use crate::harness::power::Disks;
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
    PowerCut,
    /// A power cut of all hosts.
    Blackout,
    /// The host leaves the cluster, and joins it again as a new node.
    Rejoin,
    /// The other managers are stopped, one forces a new cluster, and they are promoted again.
    ForcedRecovery,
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
            fault: [Pause, Kill, Stop, Partition, FullDisk, PowerCut, PowerCut, Blackout, Rejoin, ForcedRecovery]
                .choose(random)
                .copied()
                .filter(|_| fails),
            victim: *victims.choose(random).expect("not empty"),
            other: random.random_range(1..HOSTS),
            delay: Duration::from_millis(random.random_range(0..2_000)),
            length: Duration::from_millis(random.random_range(500..10_000)),
        }
    }

    /// Plays the round on a healthy cluster, and undoes the fault and the drain.
    pub fn play(&self, cluster: &Cluster, disks: &Disks) {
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
            let former = cluster.node_id(victim);
            fault.inject(cluster, disks, victim, manager);
            std::thread::sleep(self.length);
            fault.repair(cluster, disks, victim, manager, &former);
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
                && cluster
                    .try_swarm(manager, &["node", "update", "--availability", "active", &cluster.node_id(database)])
                    .status
                    .success()
        });
        wait_until("all managers vote", RECOVERY_LIMIT, || {
            let status = cluster.try_api(manager, "GET", "/swarm/status", None);
            status.is_ok_and(|status| status.status == 200 && status.json()["Managers"]["Reachable"] == MANAGERS)
                && (1..=MANAGERS).all(|host| is_manager(cluster, host))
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
    /// `manager` is another host than `host`.
    fn inject(self, cluster: &Cluster, disks: &Disks, host: u8, manager: u8) {
        match self {
            Self::PowerCut => disks.cut_power(cluster, &[host]),
            Self::Blackout => disks.cut_power(cluster, &Vec::from_iter(1..=HOSTS)),
            Self::Rejoin => {
                if host <= MANAGERS {
                    cluster.swarm(manager, &["node", "demote", &cluster.node_id(host)]);
                    wait_until("it is a worker", RECOVERY_LIMIT, || !is_manager(cluster, host));
                }
                cluster.swarm(host, &["leave", "--force"]);
            }
            Self::ForcedRecovery => {
                (1..=MANAGERS).filter(|other| *other != manager).for_each(|other| cluster.kill_with_data_path(other));
                cluster.swarm(manager, &["init", "--force-new-cluster"]);
            }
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

    /// `former` is the ID that the host's node had before the fault.
    fn repair(self, cluster: &Cluster, disks: &Disks, host: u8, manager: u8, former: &str) {
        match self {
            Self::PowerCut => disks.power_on(cluster, host),
            Self::Blackout => (1..=HOSTS).for_each(|host| disks.power_on(cluster, host)),
            Self::Rejoin => {
                cluster.join(host, manager, if host <= MANAGERS { "manager" } else { "worker" });
                wait_until("the former node is removed", RECOVERY_LIMIT, || {
                    cluster.try_swarm(manager, &["node", "rm", former]).status.success()
                });
            }
            Self::ForcedRecovery => {
                for other in (1..=MANAGERS).filter(|other| *other != manager) {
                    cluster.dev(&["start", &other.to_string()]);
                    wait_until("it is a worker", RECOVERY_LIMIT, || !is_manager(cluster, other));
                    cluster.swarm(manager, &["node", "promote", &cluster.node_id(other)]);
                }
            }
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

fn is_manager(cluster: &Cluster, host: u8) -> bool {
    cluster.try_api(host, "GET", "/info", None).is_ok_and(|info| info.json()["Swarm"]["ControlAvailable"] == true)
}
