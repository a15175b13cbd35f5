//! The cluster: its settings, its certificate authority, its tokens and keys. One object.

use super::{AccessToken, AcmeSettings, Labels, Meta, ReplaceAfter};
use crate::{ClusterId, Sensitive, WallTime};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// `ClusterSpec::task_history_limit`. All tasks are held in the memory of every manager and travel in one snapshot: a
/// crash loop of a few slots with a longer history, or one without end, would take them down.
pub const TASK_HISTORY_LIMIT_MAX: u32 = 100;

/// What users may set (Engine API: `SwarmSpec`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Always "default" in the API.
    pub name: String,
    pub labels: Labels,
    /// Finished tasks kept per slot: API `TaskHistoryRetentionLimit`, default 5 as swarmkit's cluster has it. At most
    /// [`TASK_HISTORY_LIMIT_MAX`], and never without end, which the API means by a negative number.
    pub task_history_limit: u32,
    /// Entries between snapshots (API `Raft.SnapshotInterval`).
    pub snapshot_interval: u64,
    /// Entries kept after a snapshot for slow followers.
    pub log_entries_for_slow_followers: u64,
    /// API `Raft.KeepOldSnapshots`, `ElectionTick` and `HeartbeatTick`. Stored and shown, but without effect: see
    /// [`crate::spec::ignored_in_cluster`]. `None`: the API's default.
    #[serde(default)]
    pub keep_old_snapshots: Option<u64>,
    #[serde(default)]
    pub election_tick: Option<u64>,
    #[serde(default)]
    pub heartbeat_tick: Option<u64>,
    /// Period of node heartbeats (API `Dispatcher.HeartbeatPeriod`, there 5 s; here 1 s).
    pub heartbeat_period: Duration,
    /// Life of a node certificate (API `CAConfig.NodeCertExpiry`, default 90 days).
    pub node_cert_expiry: Duration,
    /// Raised by whoever wants a new certificate authority (API `CAConfig.ForceRotate`).
    pub force_rotate: u64,
    /// Managers keep their key-encrypting key off the disk.
    pub autolock: bool,
    /// Pools that networks without a subnet draw from.
    pub address_pools: Vec<Ipv4Net>,
    /// Prefix length of a subnet drawn from a pool.
    pub subnet_size: u8,
    /// UDP port of the encrypted overlay.
    pub data_path_port: u16,
    /// Hosts whose processors have AES seal the overlay's data with AES-256-GCM.
    pub aes_gcm: bool,
    /// Beyond the API: fill nodes before using emptier ones, instead of spreading.
    pub binpack: bool,
    /// Beyond the API: a waiting task may take the place of tasks of lower priority.
    pub preemption: bool,
    /// Beyond the API: tasks moved per minute to even nodes out; 0 moves none.
    pub rebalance_moves_per_minute: u32,
    /// Beyond the API: earlier specs kept per service, to go back to.
    pub spec_history_limit: u32,
    /// Extension: how long tasks stay on a node that is down, for services that do not say. `None`: not at all.
    #[serde(default)]
    pub replace_after: Option<ReplaceAfter>,
    /// Extension: see [`ClusterSpec::restart_grace`].
    #[serde(default)]
    pub restart_grace: Option<Duration>,
    /// Extension: where routes get their certificates.
    #[serde(default)]
    pub acme: Arc<AcmeSettings>,
    /// Extension: how the nodes serve routes. Feature level 3.
    #[serde(default)]
    pub proxy: Arc<super::ProxySettings>,
    /// Extension: elected managers.
    #[serde(default)]
    pub managers: super::ManagerPolicy,
}

/// Default of [`ClusterSpec::restart_grace`]: enough for a package upgrade, or for an operator to unlock a manager.
pub const RESTART_GRACE_DEFAULT: Duration = Duration::from_secs(60);

impl ClusterSpec {
    /// How long a node whose daemon announced its stop keeps its tasks before it counts as down.
    pub fn restart_grace(&self) -> Duration {
        self.restart_grace.unwrap_or(RESTART_GRACE_DEFAULT)
    }
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            labels: Labels::new(),
            task_history_limit: 5,
            snapshot_interval: 10_000,
            log_entries_for_slow_followers: 500,
            keep_old_snapshots: None,
            election_tick: None,
            heartbeat_tick: None,
            heartbeat_period: Duration::from_secs(1),
            node_cert_expiry: Duration::from_secs(90 * 24 * 3600),
            force_rotate: 0,
            autolock: false,
            address_pools: vec![Ipv4Net::new_assert(std::net::Ipv4Addr::new(10, 0, 0, 0), 8)],
            subnet_size: 24,
            data_path_port: 4789,
            aes_gcm: false,
            binpack: false,
            preemption: false,
            rebalance_moves_per_minute: 0,
            spec_history_limit: 10,
            replace_after: None,
            restart_grace: None,
            proxy: Arc::default(),
            acme: Arc::default(),
            managers: super::ManagerPolicy::default(),
        }
    }
}

/// The certificate authority; its key is sealed with a key that is not in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCa {
    /// The CA certificate, DER.
    pub certificate_der: Vec<u8>,
    /// The CA's private key, sealed.
    pub sealed_key: Sensitive<Vec<u8>>,
}

/// How far a change of the certificate authority is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaStep {
    /// All nodes are to trust the next authority beside the present one.
    #[default]
    Learn,
    /// The next one has taken over, and all nodes are to have a certificate of it.
    Renew,
}

/// A change of the certificate authority that is under way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaRotation {
    /// The one that does not issue: the next one while nodes learn of it, then the one before.
    pub other: ClusterCa,
    pub step: CaStep,
}

/// One role's join token secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecret {
    /// The last part of the token.
    pub secret: Sensitive<String>,
    /// Not valid from here on; `None`: until rotated.
    pub expires: Option<WallTime>,
}

/// A join token that admits one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SingleUseToken {
    /// SHA-256 of the secret.
    pub digest: [u8; 32],
    pub role: super::NodeRole,
    pub expires: WallTime,
    /// SHA-256 of the certificate signing request that used it.
    pub used_by: Option<[u8; 32]>,
}

/// A key of the gossip key ring; the first of the ring seals, all open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipKey {
    /// Tells keys apart on the wire.
    pub id: u8,
    /// 32 bytes.
    pub key: Sensitive<[u8; 32]>,
}

/// The stored cluster object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub meta: Meta,
    pub spec: ClusterSpec,
    pub ca: ClusterCa,
    pub ca_rotation: Option<CaRotation>,
    pub worker_secret: JoinSecret,
    pub manager_secret: JoinSecret,
    #[serde(default)]
    pub single_use_tokens: Vec<SingleUseToken>,
    pub gossip_keys: Vec<GossipKey>,
    /// Who may use the API from elsewhere, or for less than everything.
    pub access_tokens: Vec<AccessToken>,
    /// The key that opens locked managers, sealed as the CA's; empty while `spec.autolock` is off.
    pub sealed_unlock_key: Sensitive<Vec<u8>>,
    /// Read it with `feature::level`: it is 0 in a cluster that has been at level 1 since it was created.
    #[serde(default)]
    pub feature_level: u32,
    /// Not part of the spec, which Docker's clients replace as a whole.
    #[serde(default)]
    pub image_policy: Arc<super::ImagePolicy>,
    #[serde(default)]
    pub alerting: Arc<super::Alerting>,
    /// Sorted by stack.
    #[serde(default)]
    pub quotas: Vec<super::StackQuota>,
    /// When it was restored from a backup, oldest first. See `backup::writer`. Format version 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub epochs: Vec<crate::WallTime>,
    /// Since when it is a copy for practice, which writes no backup, sends no notification and starts no scheduled run.
    /// Format version 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<crate::WallTime>,
    /// It is a drill whose containers cannot connect to the outside. Format version 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// Those under way and the latest that have ended, oldest first. Format version 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<Arc<super::RestoreRun>>,
    /// The services that those hold, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<crate::ServiceId>,
    /// Oldest first. Format version 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_projects: Vec<Arc<super::RemovedProject>>,
    /// Oldest first. Format version 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renames: Vec<super::StackRename>,
    /// When it was last recovered with `--force-new-cluster`. Format version 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<crate::WallTime>,
}

impl Cluster {
    /// When a restore or a recovery may last have set the Raft log's index back.
    pub fn rewound(&self) -> Option<crate::WallTime> {
        self.recovered.max(self.epochs.last().copied())
    }

    /// A value for [`Self::rewound`] that is later than the present one, even if the clock is behind.
    pub fn next_rewind(&self, now: crate::WallTime) -> crate::WallTime {
        self.rewound().map_or(now, |last| now.max(crate::WallTime(last.0.saturating_add(1))))
    }

    /// One that nobody can join yet: without join secrets and gossip keys.
    pub fn new(id: ClusterId, spec: ClusterSpec, ca: ClusterCa) -> Self {
        let secret = || JoinSecret { secret: Sensitive::new(String::new()), expires: None };
        let (worker_secret, manager_secret) = (secret(), secret());
        Self {
            id,
            meta: Meta::default(),
            spec,
            ca,
            ca_rotation: None,
            worker_secret,
            manager_secret,
            gossip_keys: Vec::new(),
            access_tokens: Vec::new(),
            single_use_tokens: Vec::new(),
            sealed_unlock_key: Sensitive::default(),
            feature_level: 0,
            epochs: Vec::new(),
            drill: None,
            is_isolated: false,
            recovered: None,
            restores: Vec::new(),
            held: Vec::new(),
            removed_projects: Vec::new(),
            renames: Vec::new(),
            image_policy: Arc::default(),
            alerting: Arc::default(),
            quotas: Vec::new(),
        }
    }
}
