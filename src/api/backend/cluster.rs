//! The swarm this node is (or is not) part of.

pub use controller::{TaskStatus as BackgroundTask, Tasks as BackgroundTasks};

use super::Failure;
use super::{
    Answer, Dialled, JoinTokens, LogOptions, LogRecords, LogSelector, MemberCounters, RestoreReport, RestoreRequest,
    SwarmStatus,
};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_core::audit_log::Record;
use swarm_core::health::Measurements;
use swarm_core::model::{self, Availability, ClusterSpec};
use swarm_core::store::{Conflict, Event, Txn, View};
use swarm_core::{AccessId, NodeId, Sensitive, WallTime};

/// A read that could not be made linearizable: no leader, or this node is no manager.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Unavailable {
    pub message: String,
    pub code: Option<api_types::ErrorCode>,
}

impl From<Failure> for Unavailable {
    fn from(failure: Failure) -> Self {
        let code = if let Failure::Coded(code, _) = failure { Some(code) } else { None };
        Self { message: failure.to_string(), code }
    }
}

/// Why a transaction was not committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// It was committed as an entry and refused by the store: nothing changed.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// No leader, or lost on the way; it may still be committed.
    #[error(transparent)]
    Unavailable(Unavailable),
}

/// API `SwarmInitRequest`. Addresses as the user wrote them (`IP`, `IP:port`, `interface[:port]`; empty: choose).
#[derive(Clone, Debug)]
pub struct InitRequest {
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    pub availability: Availability,
    /// Start anew as the only manager, with the state this node has.
    pub force_new_cluster: bool,
    /// Pools, subnet size, data path port, autolock and the rest, defaults filled in.
    pub spec: ClusterSpec,
    /// No pool was given: the daemon may replace the default one with one that avoids the host's routes.
    pub choose_pool: bool,
}

/// API `SwarmJoinRequest`.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    pub availability: Availability,
    /// Managers to ask, as the user wrote them (`host[:port]`, port 2377 by default); not empty.
    pub remote_addrs: Vec<String>,
    pub token: Sensitive<String>,
}

/// What `swarm doctor` checks.
#[derive(Clone, Debug, Default)]
pub struct DoctorRequest {
    /// Only the checks of `init` and `join`. On a member, that is the check of subnets.
    pub quick: bool,
    /// The address pools of a cluster that is about to be created; empty: the default.
    pub pools: Vec<Ipv4Net>,
    /// Further control ports to test, as `HOST[:PORT]`.
    pub peers: Vec<String>,
    /// The subnets of this host's bridge networks, with their names.
    pub bridges: Vec<(String, IpNet)>,
}

/// A certificate authority of the operator's own. Both in PEM.
#[derive(Clone, Debug)]
pub struct SigningCa {
    pub certificate: String,
    pub key: Sensitive<String>,
}

/// A certificate for a client of the API, and that of the authority it is of. Both in PEM.
#[derive(Clone, Debug)]
pub struct IssuedClient {
    pub certificate: String,
    pub authority: String,
    pub expires: WallTime,
}

/// What a watcher of the store gets.
#[derive(Clone, Debug)]
pub enum Watched {
    /// One applied transaction.
    Committed { index: u64, wall: WallTime, events: Vec<Event> },
    /// The watcher was too slow: events are missing, read the state again.
    Resync,
}

/// The swarm, as seen from this node.
pub trait Cluster: Send + Sync + 'static {
    /// This node's place in the swarm, now.
    fn status(&self) -> SwarmStatus;

    /// The managers that answer when they are asked now.
    fn answering(&self) -> BoxFuture<'_, BTreeSet<NodeId>>;

    /// The managers whose Raft log keeps up with the leader's.
    fn replicating(&self) -> BoxFuture<'_, BTreeSet<NodeId>>;

    /// A linearizable snapshot: everything acknowledged before the call is in it.
    fn read(&self) -> BoxFuture<'_, Result<View, Unavailable>>;

    /// The store as this manager has it now: it may be behind. `None` on nodes that have none.
    fn known(&self) -> Option<View>;

    /// A connection to another node's API, `within` a time. `Unavailable` when it is not reached, with the reason.
    fn dial(&self, node: NodeId, within: Duration) -> Answer<'_, Dialled>;

    /// Where other nodes may reach the node, the likeliest address first. Empty on a node that is no manager.
    fn addresses_of(&self, _node: NodeId) -> Vec<std::net::SocketAddr> {
        Vec::new()
    }

    /// Commits a transaction; forwarded to the leader. `Ok` once it is applied here.
    fn submit(&self, txn: Txn) -> BoxFuture<'_, Result<(), SubmitError>>;

    /// Committed events from now on, for as long as the daemon lives: silent while this node is no
    /// manager, and `Resync` when it becomes one.
    fn watch(&self) -> BoxStream<'static, Watched>;

    /// Commits audit records through the leader, on any member. After a failure it may be repeated.
    fn deliver_audit(&self, records: Vec<Record>) -> Answer<'_, ()>;

    /// Resolves with the ID of the newest audit record once that is not `seen`. Pending on a node that is no manager.
    fn audit_changed(&self, seen: u64) -> BoxFuture<'_, u64>;

    /// Makes a new swarm with this node as its first manager. The id of this node.
    fn init(&self, request: InitRequest) -> Answer<'_, NodeId>;

    /// Joins a swarm; `Ok` when the node is in.
    fn join(&self, request: JoinRequest) -> Answer<'_, ()>;

    /// Leaves; a manager only with `force`, or when it can be demoted without losing quorum.
    fn leave(&self, force: bool) -> Answer<'_, ()>;

    /// The tokens of this cluster object: digest of its CA and its secrets.
    fn join_tokens(&self, cluster: &model::Cluster) -> JoinTokens;

    /// Logs of tasks on whatever node they are.
    fn logs(&self, selector: LogSelector, options: LogOptions) -> Answer<'_, LogRecords>;

    /// A certificate that shows an access token, for the key that a PKCS#10 request (DER) proves.
    fn issue_client(&self, token: AccessId, request: Vec<u8>) -> Answer<'_, IssuedClient>;

    /// The key that unlocks managers; empty text when autolock is off.
    fn unlock_key(&self) -> Answer<'_, Sensitive<String>>;

    /// A new one, sealed as `model::Cluster::sealed_unlock_key` is: it counts once it is written there.
    fn new_unlock_key(&self) -> Answer<'_, Sensitive<Vec<u8>>>;

    /// Another certificate authority, `given` or new, as `model::Cluster::ca` is: it counts once it is written.
    fn next_authority(&self, given: Option<SigningCa>) -> Answer<'_, model::ClusterCa>;

    /// Opens a locked manager. `Unauthorized` with another key.
    fn unlock(&self, key: Sensitive<String>) -> Answer<'_, ()>;

    /// What the cluster's health depends on besides the store.
    fn measure(&self) -> Answer<'_, Measurements>;

    /// This node's certificate, gossip and Raft state. `None` outside a swarm.
    fn member_counters(&self) -> BoxFuture<'_, Option<MemberCounters>>;

    /// The daemon's supervisor. Tasks that run under the default are restarted too, but reported nowhere.
    fn background_tasks(&self) -> BackgroundTasks {
        BackgroundTasks::default()
    }

    /// Checks this host and its ports to other nodes, and returns the report as JSON. Works outside a swarm too.
    fn doctor(&self, request: DoctorRequest) -> Answer<'_, serde_json::Value>;

    /// This node's own executable, for upgrades.
    fn binaries(&self) -> Result<std::sync::Arc<dyn super::Binaries>, super::Failure>;

    /// The plaintext of a backup, taken at a linearizable view.
    fn backup(&self) -> Answer<'_, Sensitive<Vec<u8>>>;

    /// Rebuilds a cluster from a backup, with this node as its only manager.
    fn restore(&self, request: RestoreRequest) -> Answer<'_, RestoreReport>;

    /// 128 bits from the system's secure source: ids and secrets.
    fn random(&self) -> u128;

    /// The wall clock.
    fn now(&self) -> WallTime;
}
