//! Standby volumes: what a service asks for, and what the store knows of each copy. Feature level 4.

use crate::{NodeId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Without `replace_after`. A reboot should take less.
pub const PROMOTION_DELAY: Duration = Duration::from_secs(300);

/// Asks for a copy of a task's volumes on another node. It covers all of them, because the task needs all to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyPolicy {
    /// From the start of one round to the start of the next.
    pub every: Duration,
    /// The cluster promotes a copy by itself if it is at most this old.
    pub auto_promote_within: Option<Duration>,
    pub max_freeze: Duration,
    /// In bytes per second.
    pub max_rate: u64,
    /// The cluster promotes the copy this long after the loss of the volumes. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_after: Option<Duration>,
    /// The task is a PostgreSQL server whose commits wait for the standby's node. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lossless: bool,
}

impl Default for StandbyPolicy {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(60),
            auto_promote_within: None,
            max_freeze: Duration::from_secs(5),
            max_rate: 50 << 20,
            failover_after: None,
            lossless: false,
        }
    }
}

impl StandbyPolicy {
    /// The policy of volumes that are copied together: the one that loses the least data.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            every: self.every.min(other.every),
            auto_promote_within: self.auto_promote_within.into_iter().chain(other.auto_promote_within).min(),
            max_freeze: self.max_freeze.max(other.max_freeze),
            max_rate: self.max_rate.max(other.max_rate),
            failover_after: self.failover_after.max(other.failover_after),
            lossless: self.lossless || other.lossless,
        }
    }

    /// Whether the cluster promotes the copy by itself.
    pub fn is_automatic(self) -> bool {
        self.failover_after.is_some() || self.auto_promote_within.is_some()
    }

    /// The same policy, with promotions left to a user.
    #[must_use]
    pub fn manual(self) -> Self {
        Self { auto_promote_within: None, failover_after: None, ..self }
    }
}

/// How a volume's standby is doing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// When the leader began to keep it.
    pub since: WallTime,
    /// From the last round that was recorded. Its node may have published a later one.
    pub copy: Option<StandbyCopy>,
    /// Of the rounds since then.
    pub failures: u32,
    pub error: String,
    /// Why the copy's node lacks an image of the volume's tasks.
    pub image_error: String,
    /// When the leader found the volume out of reach, if it still is. This and the rest need feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<WallTime>,
    /// When the last switch-over failed or was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch_failed: Option<WallTime>,
    /// A restore has replaced the data that `copy` was made of, and no round has copied the result yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub predates_restore: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<LogStream>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamState {
    /// Commits do not wait, or are about to stop waiting.
    Detached,
    CatchingUp,
    /// The copy and the received log together have every acknowledged commit.
    InSync,
}

/// The stream of a PostgreSQL server's log to the standby's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStream {
    pub state: StreamState,
    /// It grows whenever a stream begins or is detached.
    pub epoch: u64,
    /// The volume's node, the standby's node and the volume's lineage. They are 0 while it is detached.
    pub source: NodeId,
    pub node: NodeId,
    pub lineage: u64,
    /// When the receiver was first seen streaming. The log continues a copy from a later time.
    pub began: Option<WallTime>,
    /// When it was last in sync, or else was asked for.
    pub since: WallTime,
    /// Why the last stream has failed.
    pub error: String,
}

impl super::Volume {
    pub fn stream(&self) -> Option<&LogStream> {
        self.standby.as_ref()?.stream.as_ref()
    }

    /// Its stream, unless that is detached, or the volume or its standby has been moved or replaced since it began.
    pub fn attached_stream(&self) -> Option<&LogStream> {
        let copy = self.standby_copy()?;
        let is_current =
            |stream: &&LogStream| (stream.source, stream.node, stream.lineage) == (self.node, copy.node, copy.lineage);
        self.stream().filter(|stream| stream.state != StreamState::Detached).filter(is_current)
    }

    /// The stream with which a promotion loses no commit.
    pub fn synchronous_stream(&self) -> Option<&LogStream> {
        self.attached_stream().filter(|stream| stream.state == StreamState::InSync)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCopy {
    pub node: NodeId,
    /// Of the volume when it was copied.
    pub lineage: u64,
    /// It has every write that was acknowledged before this time.
    pub time: WallTime,
    pub cost: RoundCost,
}

/// Of one round, for all its volumes together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundCost {
    pub frozen: Duration,
    pub size_bytes: u64,
    pub sent_bytes: u64,
}

/// The decision to put a standby in its volume's place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Promotion {
    pub started: WallTime,
    /// The name of the node that had the volume, which may be removed since.
    pub from: String,
    /// Both as in the [`StandbyCopy`].
    pub lineage: u64,
    pub copied: WallTime,
    pub is_automatic: bool,
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<LossTimes>,
    /// The epoch of the stream whose log completes the copy, so that no commit is given up. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<u64>,
}

/// The end of the writes that a promotion gives up. They begin at [`Promotion::copied`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LossTimes {
    /// When the leader noticed the loss. A host that has died wrote nothing later.
    pub noticed: WallTime,
    /// A host that was only cut off may have written until then.
    pub fenced: WallTime,
}

/// A copy that a restore or a promotion finds on its target, and keeps there under another name. It is recorded before the
/// rename, so only the node's report says whether it exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedCopy {
    pub name: String,
    /// From before the rename, or 0 if the node had reported no copy.
    pub lineage: u64,
    /// A promotion on a node without a trash has kept it as a volume. No user chose to replace this data, so it is reported
    /// and never pruned.
    pub by_promotion: bool,
}
