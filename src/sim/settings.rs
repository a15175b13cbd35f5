//! The shape of a run, drawn from its seed: how many of what, how bad the network, how often something breaks.

use crate::mutate::Mutation;
use crate::scenarios::{Scenario, controllers, secrets};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use swarm_core::dispatch::Pacing;

/// Microseconds of virtual time.
pub const MS: u64 = 1_000;
/// Microseconds of virtual time.
pub const SECOND: u64 = 1_000 * MS;

/// Nodes up to which gossip is the real state machine; above, its verdicts are modelled (see `gossip`).
pub const REAL_GOSSIP_NODES_MAX: usize = 10;

/// Where most faults strike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    Any,
    /// Votes are asked for again and again, by several at once.
    Elections,
    /// Leaders change all the time, and proposals wait long.
    Leaders,
    /// See [`crate::data`].
    Data,
}

/// Everything a run depends on.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub seed: u64,
    pub managers: usize,
    pub workers: usize,
    /// Bytes added to each log entry: many make snapshots frequent.
    pub padding: usize,
    /// The leader's transactions with more changes than this count as too large for a log entry.
    pub entry_changes_max: Option<usize>,
    /// One-way delay of a message, microseconds: at least, and at most in most cases.
    pub delay_us: (u64, u64),
    /// Of 1000 messages, how many are lost, come twice, or come seconds late.
    pub lost_permille: u32,
    pub doubled_permille: u32,
    pub late_permille: u32,
    /// Mean time between faults, and between wishes of users.
    pub fault_every_us: u64,
    pub wish_every_us: u64,
    /// Things broken at the same time, at most: with many the cluster is hardly ever up.
    pub faults_at_once: usize,
    /// When faults begin and end.
    pub calm_us: u64,
    pub faults_us: u64,
    /// Wall clocks differ by up to this, milliseconds.
    pub skew_ms: i64,
    /// A loop of the leader looks at a change after this at most.
    pub lag_us: u64,
    pub pacing: Pacing,
    /// What users ask for besides the usual.
    pub asks: Asks,
    pub trouble: Trouble,
    /// What is broken on purpose.
    pub mutation: Option<Mutation>,
    /// What happens, instead of wishes and faults that are drawn.
    pub scenario: Option<&'static Scenario>,
}

/// Kinds of wishes beside the usual ones. Each run has some of them: all at once hide one another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Asks {
    /// New contents of secrets and configs.
    pub contents: bool,
    /// In variables, names, mounts and contents.
    pub templates: bool,
    /// Nodes with generic resources, services that reserve them.
    pub generic: bool,
    /// Probes for readiness and liveness, and images that have trouble with them.
    pub probes: bool,
    /// Services that run once at most, on hosts whose clocks do not run at the same rate.
    pub once: bool,
    /// Services that follow their load.
    pub autoscale: bool,
    /// Services in the network of others.
    pub guests: bool,
    /// Services that keep data in volumes, and moves of these.
    pub volumes: bool,
    /// Services whose tasks stay for a while, or for good, on a node that is down.
    pub replace_after: bool,
    /// One node runs the last release, which keeps the cluster at its feature level until it is removed.
    pub old_node: bool,
    /// CA rotations.
    pub ca_rotation: bool,
    /// Services are paused and unpaused.
    pub pause: bool,
    /// The cluster elects its managers.
    pub elected: bool,
    /// Maintenance runs, whose commands restart daemons and reboot hosts.
    pub maintenance: bool,
    /// Cluster images, on full disks.
    pub images: bool,
    /// Routes with ACME certificates.
    pub certificates: bool,
    /// Recoveries, hosts that join again, and lost directories.
    pub recovery: bool,
    /// Services that an external scheduler places.
    pub binding: bool,
    /// The monitor runs, and a channel is notified.
    pub alerts: bool,
    /// A project is deployed again and again.
    pub releases: bool,
    /// Scheduled backups, and restores of them. Only in runs about data.
    pub backups: bool,
    /// A single volume that goes back and forth between two hosts, and is never pruned. Only in runs about data.
    pub shuttle: bool,
    /// Standby volumes, whose hosts are often lost for longer than a lease. Only in runs about data.
    pub standbys: bool,
    /// With `standbys`: one is lossless. Only a script asks for that.
    pub streams: bool,
    /// With `standbys`: the services are a project that has `failover_after`.
    pub failover: bool,
}

/// Of a host's clock at most, in millionths: half of what leases allow one clock to go ahead of another.
const CLOCK_RATE_PPM: i64 = 4_900;

/// Draws of the shape come from their own stream, so that the run's do not depend on how many there are.
const SHAPE_STREAM: u64 = 0x5eed_5ba9_e000_0000;
/// And so do those of what is asked for, so that a new kind of wish leaves shapes as they are.
const ASKS_STREAM: u64 = 0x5eed_a5c5_0000_0000;

impl Asks {
    fn draw(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed ^ ASKS_STREAM);
        let mut some = || rng.random_bool(0.5);
        let asks = Self {
            contents: some(),
            templates: some(),
            generic: some(),
            probes: some(),
            once: some(),
            autoscale: some(),
            guests: some(),
            volumes: some(),
            replace_after: some(),
            old_node: some() && some(),
            ca_rotation: some(),
            pause: some(),
            elected: some() && some(),
            maintenance: some(),
            images: some(),
            certificates: some(),
            recovery: some() && some(),
            binding: some() && some(),
            alerts: some() && some(),
            releases: some(),
            backups: false,
            shuttle: false,
            standbys: false,
            streams: false,
            failover: false,
        };
        // Without records a volume does not outlive its service.
        let old_node = asks.old_node && !asks.volumes;
        let recovery = asks.recovery && asks.volumes;
        // A recovery does not model the CAs that hosts trust, or the roles that an election gives.
        let (ca_rotation, elected) = (asks.ca_rotation && !recovery, asks.elected && !old_node && !recovery);
        let releases = asks.releases && !old_node && !recovery;
        // After a recovery, the incidents that it has dropped are never resolved.
        Self { old_node, elected, ca_rotation, recovery, releases, alerts: asks.alerts && !recovery, ..asks }
    }
}

impl Settings {
    /// The run of this seed.
    pub fn draw(seed: u64) -> Self {
        match seed % 8 {
            7 => Self::about_data(seed),
            3 => Self::about_standbys(seed),
            _ => Self::general(seed),
        }
    }

    fn about_standbys(seed: u64) -> Self {
        let drawn = Self::about_data(seed);
        let asks = Asks { standbys: true, failover: (seed / 8).is_multiple_of(2), shuttle: false, ..drawn.asks };
        Self { asks, fault_every_us: 8 * SECOND, faults_us: 180 * SECOND, ..drawn }
    }

    fn about_data(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed ^ ASKS_STREAM);
        let drawn = Self {
            managers: 3,
            workers: rng.random_range(1..=2),
            padding: 0,
            entry_changes_max: None,
            fault_every_us: rng.random_range(2 * SECOND..6 * SECOND),
            wish_every_us: rng.random_range(SECOND / 5..SECOND),
            faults_at_once: rng.random_range(1..=2),
            faults_us: 120 * SECOND,
            trouble: Trouble::Data,
            asks: Asks {
                volumes: true,
                recovery: rng.random_bool(0.5),
                backups: rng.random_bool(0.6),
                ..Asks::default()
            },
            ..Self::general(seed)
        };
        if rng.random_bool(0.15) { drawn.shuttle() } else { drawn }
    }

    /// See [`Asks::shuttle`]. Few other faults hold up its moves.
    fn shuttle(self) -> Self {
        let asks = Asks { volumes: true, shuttle: true, ..Asks::default() };
        Self { asks, fault_every_us: 10 * self.fault_every_us, ..self }
    }

    fn general(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed ^ SHAPE_STREAM);
        let managers = [3, 3, 3, 3, 3, 3, 5, 5, 5, 7][rng.random_range(0..10)];
        let workers = match rng.random_range(0..1000) {
            0..800 => rng.random_range(1..=6),
            800..970 => rng.random_range(7..=15),
            970..995 => rng.random_range(16..=50),
            _ => rng.random_range(51..=200),
        };
        let bad = rng.random_range(0..3);
        let large = managers + workers > 20;
        Self {
            seed,
            managers,
            workers,
            padding: [0, 0, 0, 16 * 1024, 64 * 1024][rng.random_range(0..5)],
            delay_us: (rng.random_range(100..2 * MS), rng.random_range(3 * MS..30 * MS)),
            lost_permille: [0, 10, 80][bad],
            doubled_permille: [0, 10, 50][rng.random_range(0..3)],
            late_permille: [0, 5, 20][rng.random_range(0..3)],
            fault_every_us: rng.random_range(SECOND..6 * SECOND),
            wish_every_us: rng.random_range(SECOND / 4..2 * SECOND) * if large { 2 } else { 1 },
            faults_at_once: rng.random_range(1..=5),
            calm_us: 8 * SECOND,
            faults_us: rng.random_range(20 * SECOND..120 * SECOND),
            skew_ms: [0, 50, 5_000, 90_000][rng.random_range(0..4)],
            lag_us: if large { 40 * MS } else { [MS, 5 * MS, 20 * MS][rng.random_range(0..3)] },
            asks: Asks::draw(seed),
            trouble: match rng.random_range(0..20) {
                0..5 => Trouble::Elections,
                5 => Trouble::Leaders,
                _ => Trouble::Any,
            },
            entry_changes_max: [None, None, None, Some(6), Some(16)][rng.random_range(0..5)],
            pacing: match rng.random_range(0..4) {
                // An update to all nodes causes the pause that it would with 1,000 of them.
                0 => Pacing { from_nodes: 2, pause_per_node: Duration::from_millis(500 / (managers + workers) as u64) },
                _ => Pacing::default(),
            },
            mutation: None,
            scenario: None,
        }
    }

    /// A quiet cluster for a script.
    pub fn scripted(scenario: &'static Scenario) -> Self {
        let fails_over = crate::scenarios::failover::ALL.contains(scenario);
        let streams = *scenario == crate::scenarios::streams::LOSSES;
        Self {
            managers: scenario.managers,
            workers: scenario.workers,
            padding: 0,
            entry_changes_max: None,
            delay_us: (100, 3 * MS),
            lost_permille: 0,
            doubled_permille: 0,
            late_permille: 0,
            skew_ms: 0,
            lag_us: MS,
            pacing: if *scenario == secrets::RECONNECT_DURING_PAUSE { secrets::SLOW_PACING } else { Pacing::default() },
            scenario: Some(scenario),
            asks: Asks {
                old_node: false,
                elected: false,
                alerts: false,
                releases: *scenario == crate::scenarios::releases::LEADER_LOST,
                maintenance: *scenario == crate::scenarios::maintenance::LEADER_LOST,
                volumes: true,
                images: true,
                certificates: true,
                standbys: fails_over || streams,
                streams,
                failover: fails_over,
                backups: fails_over || *scenario == crate::scenarios::disks::UNREADABLE_DISK,
                ..Asks::draw(1)
            },
            ..Self::draw(1)
        }
    }

    /// The run of this seed with something broken; of a kind that gives it a chance to show.
    pub fn broken(seed: u64, mutation: Option<Mutation>) -> Self {
        let mut drawn = Self { mutation, ..if mutation.is_some() { Self::general(seed) } else { Self::draw(seed) } };
        drawn.asks.elected &= mutation.is_none();
        drawn.asks.maintenance &= mutation.is_none();
        drawn.asks.recovery &= mutation.is_none();
        drawn.asks.binding &= mutation.is_none();
        drawn.asks.alerts &= mutation.is_none();
        drawn.asks.releases &= mutation.is_none();
        let scripted = |scenario: &'static Scenario| Self { seed, mutation, ..Self::scripted(scenario) };
        let data = |recovery: bool, backups: bool| {
            let drawn = Self::about_data(seed);
            Self { mutation, asks: Asks { recovery, backups, shuttle: false, ..drawn.asks }, ..drawn }
        };
        match mutation {
            Some(Mutation::SkipReservation | Mutation::DropListVersion | Mutation::ForgetWrites) => data(false, false),
            Some(
                Mutation::TakeNewestPieces | Mutation::ExpirePieces | Mutation::InstallEarly | Mutation::KeepNewCode,
            ) => data(false, true),
            Some(Mutation::UnreadableIsAbsent) => scripted(&crate::scenarios::disks::UNREADABLE_DISK),
            Some(
                Mutation::SkipSeal | Mutation::SkipCopyCheck | Mutation::HideCopies | Mutation::ReserveRecordedOnly,
            ) => data(true, false),
            Some(Mutation::SkipReadAfterTickets) => data(false, false).shuttle(),
            Some(Mutation::PromoteEarly) => Self { mutation, ..Self::about_standbys(seed) },
            Some(Mutation::IgnoreEpoch) => scripted(&crate::scenarios::streams::LOSSES),
            Some(Mutation::IgnoreHolders) => scripted(&controllers::LOST_HOLDER),
            Some(Mutation::SkipWatch | Mutation::HalfRollback) => scripted(&crate::scenarios::releases::LEADER_LOST),
            Some(Mutation::ForgetOrder) => scripted(&controllers::OPEN_ORDER),
            Some(Mutation::TolerateErrors) => scripted(&controllers::ANALYSED_RELEASES),
            Some(Mutation::ElectAnyone | Mutation::DemoteFirst) => drawn.elected(true),
            Some(Mutation::IgnoreRefusal | Mutation::HideFailedWrite) => {
                Self { asks: Asks { alerts: true, ..Asks::default() }, ..drawn }
            }
            Some(Mutation::VoteTwice) => Self { trouble: Trouble::Elections, ..drawn },
            Some(Mutation::SkipFence) => Self {
                trouble: Trouble::Leaders,
                managers: 3,
                workers: 2,
                delay_us: (20 * MS, 300 * MS),
                fault_every_us: 400 * MS,
                wish_every_us: 300 * MS,
                ..drawn
            },
            Some(Mutation::ForgetLease) => Self {
                asks: Asks { once: true, ..drawn.asks },
                fault_every_us: drawn.fault_every_us / 2,
                wish_every_us: drawn.wish_every_us / 2,
                faults_us: 120 * SECOND,
                ..drawn
            },
            Some(Mutation::ForgetRuns | Mutation::DropLateRuns) => scripted(&crate::scenarios::schedules::FAILOVER),
            Some(Mutation::IgnoreVolumes) => {
                Self { asks: Asks { volumes: true, old_node: false, ..drawn.asks }, ..drawn }
            }
            Some(
                Mutation::SkipFsync
                | Mutation::OneMoreAttempt
                | Mutation::IgnoreParallelism
                | Mutation::ReuseAddress
                | Mutation::ForgetRestarts
                | Mutation::LeakSecret
                | Mutation::ForgetRecords
                | Mutation::ReadAlone,
            )
            | None => drawn,
        }
    }

    /// The run of this seed, small enough for an unoptimised test.
    pub fn small(seed: u64) -> Self {
        let drawn = Self::general(seed);
        Self {
            managers: 3,
            workers: drawn.workers.min(2),
            padding: 0,
            faults_us: 12 * SECOND,
            wish_every_us: SECOND / 2,
            ..drawn
        }
    }

    /// With `force`, the same run with elected managers.
    pub fn elected(self, force: bool) -> Self {
        if force { Self { asks: Asks { elected: true, old_node: false, ..self.asks }, ..self } } else { self }
    }

    /// By how many millionths the clock of some host is fast; wall clocks, which are set, may be off by any time.
    pub fn clock_rate_ppm(&self, rng: &mut StdRng) -> i64 {
        if self.asks.once { rng.random_range(-CLOCK_RATE_PPM..=CLOCK_RATE_PPM) } else { 0 }
    }

    pub fn hosts(&self) -> usize {
        self.managers + self.workers
    }
}
