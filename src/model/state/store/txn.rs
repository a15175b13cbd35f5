//! Write intents: what a writer wants changed, and what must still hold when it is applied.

use crate::model::*;
use crate::{
    CertificateId, ConfigId, ImageNameId, NetworkId, NodeId, RepositoryId, SecretId, ServiceId, StackId, TargetId,
    TaskId, VolumeId, WallTime,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Any stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    Cluster(Arc<Cluster>),
    Node(Arc<Node>),
    Service(Arc<Service>),
    Task(Arc<Task>),
    Network(Arc<Network>),
    Secret(Arc<Secret>),
    Config(Arc<Config>),
    Stack(Arc<Stack>),
    Attachment(Arc<Attachment>),
    Image(Arc<Image>),
    Volume(Arc<Volume>),
    Disk(Arc<Disk>),
    BackupTarget(Arc<BackupTarget>),
    Repository(Arc<Repository>),
    Certificate(Arc<RouteCertificate>),
    Issuers(Arc<Issuers>),
    Monitor(Arc<MonitorRecord>),
    Maintenance(Arc<Maintenance>),
}

/// Names a stored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectRef {
    Cluster,
    Node(NodeId),
    Service(ServiceId),
    Task(TaskId),
    Network(NetworkId),
    Secret(SecretId),
    Config(ConfigId),
    Stack(StackId),
    Attachment(TaskId),
    Image(ImageNameId),
    Volume(VolumeId),
    Disk(NodeId),
    BackupTarget(TargetId),
    Repository(RepositoryId),
    Certificate(CertificateId),
    Issuers,
    Monitor,
    Maintenance,
}

impl ObjectRef {
    /// Kind and id as people read them.
    pub fn words(self) -> (&'static str, String) {
        match self {
            ObjectRef::Cluster => ("cluster", String::new()),
            ObjectRef::Node(id) => ("node", id.to_string()),
            ObjectRef::Service(id) => ("service", id.to_string()),
            ObjectRef::Task(id) => ("task", id.to_string()),
            ObjectRef::Network(id) => ("network", id.to_string()),
            ObjectRef::Secret(id) => ("secret", id.to_string()),
            ObjectRef::Config(id) => ("config", id.to_string()),
            ObjectRef::Stack(id) => ("stack", id.to_string()),
            ObjectRef::Attachment(id) => ("container", id.to_string()),
            ObjectRef::Image(id) => ("cluster image", id.to_string()),
            ObjectRef::Volume(id) => ("volume", id.to_string()),
            ObjectRef::BackupTarget(id) => ("backup target", id.to_string()),
            ObjectRef::Repository(id) => ("backup repository", id.to_string()),
            ObjectRef::Disk(id) => ("volume report", id.to_string()),
            ObjectRef::Certificate(id) => ("certificate", id.to_string()),
            ObjectRef::Issuers => ("issuers", String::new()),
            ObjectRef::Monitor => ("monitor", String::new()),
            ObjectRef::Maintenance => ("maintenance run", String::new()),
        }
    }
}

impl Object {
    /// Names this object.
    pub fn object_ref(&self) -> ObjectRef {
        match self {
            Object::Cluster(_) => ObjectRef::Cluster,
            Object::Node(o) => ObjectRef::Node(o.id),
            Object::Service(o) => ObjectRef::Service(o.id),
            Object::Task(o) => ObjectRef::Task(o.id),
            Object::Network(o) => ObjectRef::Network(o.id),
            Object::Secret(o) => ObjectRef::Secret(o.id),
            Object::Config(o) => ObjectRef::Config(o.id),
            Object::Stack(o) => ObjectRef::Stack(o.id),
            Object::Attachment(o) => ObjectRef::Attachment(o.id),
            Object::Image(o) => ObjectRef::Image(o.id),
            Object::Volume(o) => ObjectRef::Volume(o.id),
            Object::Disk(o) => ObjectRef::Disk(o.node),
            Object::BackupTarget(o) => ObjectRef::BackupTarget(o.id),
            Object::Repository(o) => ObjectRef::Repository(o.id),
            Object::Certificate(o) => ObjectRef::Certificate(o.id),
            Object::Issuers(_) => ObjectRef::Issuers,
            Object::Monitor(_) => ObjectRef::Monitor,
            Object::Maintenance(_) => ObjectRef::Maintenance,
        }
    }

    /// Version, creation and last write.
    pub fn meta(&self) -> Meta {
        match self {
            Object::Cluster(o) => o.meta,
            Object::Node(o) => o.meta,
            Object::Service(o) => o.meta,
            Object::Task(o) => o.meta,
            Object::Network(o) => o.meta,
            Object::Secret(o) => o.meta,
            Object::Config(o) => o.meta,
            Object::Stack(o) => o.meta,
            Object::Attachment(o) => o.meta,
            Object::Image(o) => o.meta,
            Object::Volume(o) => o.meta,
            Object::Disk(o) => o.meta,
            Object::BackupTarget(o) => o.meta,
            Object::Repository(o) => o.meta,
            Object::Certificate(o) => o.meta,
            Object::Issuers(o) => o.meta,
            Object::Monitor(o) => o.meta,
            Object::Maintenance(o) => o.meta,
        }
    }
}

/// What must hold when a transaction is applied; otherwise none of it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Precondition {
    /// The object is there and was last written at this index.
    Version(ObjectRef, u64),
    /// The object is there.
    Present(ObjectRef),
    /// The object is not there.
    Absent(ObjectRef),
    /// The specifications written hold by the rules of this number (`spec::RULES`), by themselves and on the state that
    /// there is when they are applied.
    Rules(u32),
}

/// One change. The partial ones touch only what their writer owns, so that writers do not undo each
/// other's work. The partial changes of a task, node or service that is gone do nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Refused when the id exists or the name is taken. `meta` is set by the store.
    Create(Object),
    /// Refused when there is nothing to replace or the name is taken by another.
    Replace(Object),
    /// Deleting what is gone does nothing; what is still used is refused.
    Delete(ObjectRef),
    /// By the agent of the task's node, through the leader. Ignored when it would lower the state.
    TaskStatus { task: TaskId, status: TaskStatus },
    /// By the leader: desired state only rises.
    TaskDesired { task: TaskId, desired: TaskState },
    /// By the scheduler: pending to assigned, with these units of named resources; `None` only explains why it still
    /// waits. Ignored when the node no longer takes tasks.
    TaskAssigned {
        task: TaskId,
        node: Option<NodeId>,
        message: String,
        reason: crate::Reason,
        resources: BTreeMap<String, ResourceNames>,
        /// See `Task::reservations`. Feature level 3.
        reserved: Option<Arc<Resources>>,
    },
    /// By the allocator: new to pending; `None` only explains why it still waits. With the task whose network it is to be
    /// in, and the node of that one; ignored when that one has gone.
    TaskAllocated { task: TaskId, attachments: Option<Vec<TaskAttachment>>, network_of: Option<TaskId>, reason: String },
    /// By the leader.
    NodeStatus { node: NodeId, status: NodeStatus },
    /// By the node, when its session starts.
    NodeDescription { node: NodeId, description: NodeDescription },
    /// By the leader, as Raft membership changes are carried out.
    NodeRaft { node: NodeId, raft: Option<RaftMember> },
    /// By whoever issued a certificate.
    NodeCertificate { node: NodeId, role: NodeRole },
    /// By the allocator.
    ServiceEndpoint { service: ServiceId, endpoint: Endpoint },
    /// By the updater; ignored unless `spec_version` inside is the service's.
    ServiceUpdateStatus { service: ServiceId, status: UpdateStatus },
    /// By the updater, when an update failed: back to the previous spec, with `reason` as its status.
    /// Ignored unless `failed_version` is still the service's spec version and there is a previous spec; refused when
    /// what that one refers to is gone.
    ServiceRollback { service: ServiceId, failed_version: u64, reason: crate::Reason },
    /// By the autoscaler; ignored unless the spec is still the one written at log index `spec_written`.
    ServiceScaled { service: ServiceId, spec_written: u64, scaled: Scaled },
    /// By the leader: takes the contents the service should have, as an update of it would. Ignored unless
    /// `spec_version` is still the service's, and when it has them.
    ServiceContents { service: ServiceId, spec_version: u64 },
    /// By users. Where the content is another, the present one is kept as an older one.
    SecretSpec { secret: SecretId, spec: SecretSpec },
    /// By users; as for secrets.
    ConfigSpec { config: ConfigId, spec: ConfigSpec },
    /// By the leader: nothing refers to this older content any more. Ignored when a service has come to meanwhile.
    ContentDropped { content: ContentId, version: u64 },
    /// By the leader: nothing is left of what belonged to the stack. Ignored unless it was last written at `version`.
    StackDropped { stack: StackId, version: u64 },
    /// By the allocator; `None` only explains why it still waits.
    NetworkAllocated { network: NetworkId, allocation: Option<NetworkAllocation>, reason: String },
    /// By the allocator; `None` only explains why it still waits.
    AttachmentAllocated { attachment: TaskId, addresses: Option<Vec<TaskAttachment>>, reason: String },
    /// By the leader. Ignored unless every node supports the level; it never falls.
    FeatureLevel { level: u32 },
    /// By the leader: shuts a wanted task down, but leaves it [`Task::revivable`] until its desired state is set again.
    TaskSuperseded { task: TaskId },
    /// By the leader: a revivable task that still runs is wanted again. The one case in which a desired state falls.
    TaskRevived { task: TaskId },
    /// By the leader, and by a user who starts a run; both require the service's version.
    ServiceRuns { service: ServiceId, job: JobStatus, runs: Box<Runs> },
    /// By users: sets [`Service::paused`], and [`Task::paused`] of its tasks.
    ServicePaused { service: ServiceId, paused: bool },
    /// By the updater: sets [`Task::pull`].
    TaskPull { task: TaskId, pull: Arc<ImagePull> },
    /// By users and the orchestrator: stops a task that has not ended, and sets [`Task::cancelled`]. Feature level 4.
    TaskCancelled { task: TaskId, reason: String },
    /// By the node, through the leader: its [`Disk`] differs by these copies, and is up to date.
    NodeVolumes { node: NodeId, changed: Copies, gone: Vec<String> },
    /// By the node, with or after [`Change::NodeVolumes`]: sets [`Disk::id`] and [`Disk::unreadable`]. Feature level 4.
    NodeDisk { node: NodeId, id: Option<crate::DiskId>, unreadable: Vec<String> },
    /// By users: the service no longer waits for what it has in host directories of this node. Feature level 4.
    HostDirectoryReleased { service: ServiceId, node: NodeId },
    /// Sets [`HeldCopy::disowned`] for as long as the node's copy has this lineage.
    CopyDisowned { node: NodeId, name: String, lineage: u64 },
    /// Appends to the audit log. It changes no object, and so causes no event.
    Audit(Vec<crate::audit_log::Record>),
}

/// A write: all of it or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// Fence: the Raft term of the leader that decided this; `None` for what users ask for.
    pub term: Option<u64>,
    /// Of a leader, the leaders' time; else the wall clock of the proposer, for display.
    pub wall: WallTime,
    pub preconditions: Vec<Precondition>,
    pub changes: Vec<Change>,
}

/// Why a transaction was refused. Nothing of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// The leader that decided this is no longer the leader.
    #[error("leadership changed: the write was prepared in term {decided} and arrived in term {current}")]
    Fenced { decided: u64, current: u64 },
    /// Someone else wrote the object in between.
    #[error("update out of sequence")]
    OutOfSequence { object: ObjectRef, expected: u64, found: u64 },
    /// It is not there (any more).
    #[error("{kind} {id} not found")]
    NotFound { kind: &'static str, id: String },
    /// The id is taken.
    #[error("{kind} {id} already exists")]
    Exists { kind: &'static str, id: String },
    /// The name is taken.
    #[error("name conflicts with an existing object: {kind} {name} already exists")]
    NameTaken { kind: &'static str, name: String },
    /// It is still used.
    #[error("{kind} {name} is in use by {user}")]
    InUse { kind: &'static str, name: String, user: String },
    /// A specification in it does not hold (any more).
    #[error(transparent)]
    Refused(crate::spec::Refusal),
}

impl Txn {
    /// Adds a transaction that was decided on the same view, and changes other objects.
    pub fn append(&mut self, other: Self) {
        self.preconditions.extend(other.preconditions);
        self.changes.extend(other.changes);
    }
}
