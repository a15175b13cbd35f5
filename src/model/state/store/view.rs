//! A read snapshot of everything: cloning one is O(1), and it never changes.

use super::index::get;
use super::{Object, ObjectRef};
use crate::model::*;
use crate::{
    CertificateId, ConfigId, ImageNameId, NetworkId, NodeId, RepositoryId, SecretId, ServiceId, StackId, TargetId,
    TaskId, VolumeId,
};
use imbl::{OrdMap, OrdSet};
use std::ops::Bound;
use std::sync::Arc;

/// Kinds of object whose names are unique among themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Named {
    Service,
    Network,
    Secret,
    Config,
    Stack,
}

/// All objects at one log index, with the indexes that decisions need.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub(super) index: u64,
    pub(super) cluster: Option<Arc<Cluster>>,
    pub(super) nodes: OrdMap<NodeId, Arc<Node>>,
    pub(super) services: OrdMap<ServiceId, Arc<Service>>,
    pub(super) tasks: OrdMap<TaskId, Arc<Task>>,
    pub(super) networks: OrdMap<NetworkId, Arc<Network>>,
    pub(super) secrets: OrdMap<SecretId, Arc<Secret>>,
    pub(super) configs: OrdMap<ConfigId, Arc<Config>>,
    pub(super) stacks: OrdMap<StackId, Arc<Stack>>,
    pub(super) attachments: OrdMap<TaskId, Arc<Attachment>>,
    pub(super) images: OrdMap<ImageNameId, Arc<Image>>,
    pub(super) volumes: OrdMap<VolumeId, Arc<Volume>>,
    pub(super) disks: OrdMap<NodeId, Arc<Disk>>,
    pub(super) backup_targets: OrdMap<TargetId, Arc<BackupTarget>>,
    pub(super) repositories: OrdMap<RepositoryId, Arc<Repository>>,
    pub(super) certificates: OrdMap<CertificateId, Arc<RouteCertificate>>,
    pub(super) issuers: Option<Arc<Issuers>>,
    pub(super) monitor: Option<Arc<MonitorRecord>>,
    pub(super) maintenance: Option<Arc<Maintenance>>,
    pub(super) audit: Arc<crate::audit_log::Log>,
    pub(super) names: OrdMap<(Named, String), u128>,
    pub(super) tasks_by_service: OrdMap<ServiceId, OrdSet<TaskId>>,
    pub(super) tasks_by_node: OrdMap<NodeId, OrdSet<TaskId>>,
    /// Tasks that have not ended, by the networks they have addresses of.
    pub(super) tasks_by_network: OrdMap<NetworkId, OrdSet<TaskId>>,
    /// Tasks, ended ones included, by the local named volumes they mount.
    pub(super) tasks_by_volume: OrdMap<VolumeId, OrdSet<TaskId>>,
    /// Nodes by the volumes that they have reported.
    pub(super) disks_by_volume: OrdMap<VolumeId, OrdSet<NodeId>>,
    /// Services that are not being removed, by what their specs name.
    pub(super) users: OrdMap<ObjectRef, OrdSet<ServiceId>>,
    /// By the ports they publish or are to publish.
    pub(super) services_by_port: OrdMap<(Protocol, u16), OrdSet<ServiceId>>,
    /// Services and jobs with a task on every node that fits.
    pub(super) global_services: OrdSet<ServiceId>,
    /// Services that run in another's network namespace, and are neither jobs nor being removed.
    pub(super) sidecars: OrdSet<ServiceId>,
    pub(super) ingress: OrdSet<NetworkId>,
    pub(super) routes: OrdSet<super::routes::Key>,
    /// Bytes of all secrets and configs, earlier versions included.
    pub(super) content_bytes: usize,
}

macro_rules! table {
    ($one:ident, $all:ident, $id:ty, $object:ty) => {
        /// The object, if it is there.
        pub fn $one(&self, id: $id) -> Option<&Arc<$object>> {
            self.$all.get(&id)
        }

        /// All of the kind, by id.
        pub fn $all(&self) -> impl DoubleEndedIterator<Item = &Arc<$object>> {
            self.$all.values()
        }
    };
}

impl View {
    /// See [`Task::addresses`].
    pub fn addresses(&self, task: &Task) -> impl Iterator<Item = crate::model::TaskAttachment> {
        task.addresses(|id| self.network(id).is_some_and(|it| it.spec.driver == crate::model::NetworkDriver::Cni))
    }

    /// All indexes, for tests to compare.
    pub fn indexes(&self) -> impl PartialEq + std::fmt::Debug {
        let tasks = (self.tasks_by_service.clone(), self.tasks_by_node.clone(), self.tasks_by_network.clone());
        (
            self.names.clone(),
            tasks,
            self.tasks_by_volume.clone(),
            self.disks_by_volume.clone(),
            self.users.clone(),
            self.services_by_port.clone(),
            (self.global_services.clone(), self.sidecars.clone()),
            self.ingress.clone(),
            self.routes.clone(),
        )
    }

    /// Log index of the newest write in here.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// `None` until a problem has lasted or a notification channel has been added.
    pub fn monitor(&self) -> Option<&Arc<MonitorRecord>> {
        self.monitor.as_ref()
    }

    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// A copy that lacks these services and their tasks.
    pub fn without_services(&self, is_hidden: impl Fn(&Service) -> bool) -> Self {
        let mut view = self.clone();
        for service in self.services().filter(|service| is_hidden(service)) {
            let tasks = self.tasks_of_service(service.id).cloned().map(Object::Task);
            tasks.chain([Object::Service(service.clone())]).for_each(|object| super::index::remove(&mut view, &object));
        }
        view
    }

    /// `None` before the cluster is made.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }

    table!(node, nodes, NodeId, Node);
    table!(service, services, ServiceId, Service);
    table!(task, tasks, TaskId, Task);
    table!(network, networks, NetworkId, Network);
    table!(secret, secrets, SecretId, Secret);
    table!(config, configs, ConfigId, Config);
    table!(stack, stacks, StackId, Stack);
    table!(image, images, ImageNameId, Image);
    table!(attachment, attachments, TaskId, Attachment);
    table!(certificate, certificates, CertificateId, RouteCertificate);
    table!(disk, disks, NodeId, Disk);
    table!(backup_target, backup_targets, TargetId, BackupTarget);
    table!(repository, repositories, RepositoryId, Repository);

    /// The reported copies of a volume, by node.
    pub fn copies<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (NodeId, &'a HeldCopy)> {
        let nodes = self.disks_by_volume.get(&VolumeId::of(name)).into_iter().flatten();
        nodes.filter_map(move |node| Some((*node, self.disks.get(node)?.copies.get(name)?)))
    }

    /// The audit log. A view that was narrowed to a scope has none.
    pub fn audit(&self) -> &crate::audit_log::Log {
        &self.audit
    }

    /// `None` until the first maintenance run.
    pub fn maintenance(&self) -> Option<&Arc<Maintenance>> {
        self.maintenance.as_ref()
    }

    /// `None` until a route has needed an ACME account or the route CA.
    pub fn issuers(&self) -> Option<&Arc<Issuers>> {
        self.issuers.as_ref()
    }

    /// Whether nothing that `certificate::plan` reads was written between the two views. O(1).
    pub fn has_same_certificate_inputs(&self, other: &View) -> bool {
        [ObjectRef::Cluster, ObjectRef::Issuers].iter().all(|object| self.meta(*object) == other.meta(*object))
            && self.services.ptr_eq(&other.services)
            && self.secrets.ptr_eq(&other.secrets)
            && self.certificates.ptr_eq(&other.certificates)
    }

    /// The record of a volume, unless its data was given up.
    pub fn volume(&self, id: VolumeId) -> Option<&Arc<Volume>> {
        self.volumes.get(&id).filter(|volume| !volume.is_released())
    }

    /// As [`View::volume`], by name.
    pub fn volume_by_name(&self, name: &str) -> Option<&Arc<Volume>> {
        self.volume(VolumeId::of(name))
    }

    /// The volumes whose data was not given up, by id.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values().filter(|volume| !volume.is_released())
    }

    /// What is left of the record of a volume whose data was given up.
    pub fn released_volume(&self, id: VolumeId) -> Option<&Arc<Volume>> {
        self.volumes.get(&id).filter(|volume| volume.is_released())
    }

    /// All [`View::released_volume`] records, by id.
    pub fn released_volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values().filter(|volume| volume.is_released())
    }

    /// Tasks that mount the local named volume, on any node, by id; ended ones included.
    pub fn tasks_of_volume(&self, volume: VolumeId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_by_volume.get(&volume).into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// Whether the node is Down. A removed node is not.
    pub fn is_node_down(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.status.state == NodeState::Down)
    }

    /// Whether the node is Down or was removed.
    pub fn is_node_lost(&self, id: NodeId) -> bool {
        self.node(id).is_none_or(|node| node.status.state == NodeState::Down)
    }

    /// The name people know a node by; its id if it is gone.
    pub fn node_name(&self, id: NodeId) -> String {
        self.node(id).map_or_else(|| id.to_string(), |node| node.display_name())
    }

    /// The service of this name.
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.service(ServiceId(*self.names.get(&(Named::Service, name.to_owned()))?))
    }

    /// The network of this name.
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.network(NetworkId(*self.names.get(&(Named::Network, name.to_owned()))?))
    }

    /// The secret of this name.
    pub fn secret_by_name(&self, name: &str) -> Option<&Arc<Secret>> {
        self.secret(SecretId(*self.names.get(&(Named::Secret, name.to_owned()))?))
    }

    /// The config of this name.
    pub fn config_by_name(&self, name: &str) -> Option<&Arc<Config>> {
        self.config(ConfigId(*self.names.get(&(Named::Config, name.to_owned()))?))
    }

    /// The stack of this name, when it was deployed through our API.
    pub fn stack_by_name(&self, name: &str) -> Option<&Arc<Stack>> {
        self.stack(StackId(*self.names.get(&(Named::Stack, name.to_owned()))?))
    }

    /// See [`Cluster::restores`].
    pub fn restores(&self) -> &[Arc<RestoreRun>] {
        self.cluster().map_or(&[], |cluster| &cluster.restores)
    }

    /// Whether a user or a restore keeps the service from having tasks.
    pub fn is_kept_down(&self, service: &Service) -> bool {
        service.stopped.is_some() || self.holder(service.id).is_some()
    }

    /// The restore that keeps the service from having tasks, and its part for the service's stack.
    pub fn holder(&self, service: ServiceId) -> Option<(&RestoreRun, &StackRestore)> {
        self.cluster()?.held.binary_search(&service).ok()?;
        let mut stacks = self.restores().iter().flat_map(|run| run.stacks.iter().map(move |stack| (&**run, stack)));
        stacks.find(|(_, stack)| stack.is_holding && stack.held.contains(&service))
    }

    /// Whether the stack expires.
    pub fn is_preview(&self, stack: &str) -> bool {
        self.stack_by_name(stack).is_some_and(|stack| stack.expires.is_some())
    }

    pub fn data_origin(&self, stack: &str) -> Option<&DataOrigin> {
        self.stack_by_name(stack)?.data_origin.as_ref()
    }

    /// Whether the stack is a preview, or has a copy of another's data.
    pub fn is_disposable(&self, stack: &str) -> bool {
        self.is_preview(stack) || self.data_origin(stack).is_some()
    }

    /// See [`DataOrigin::is_trial`].
    pub fn is_trial(&self, stack: &str) -> bool {
        self.data_origin(stack).is_some_and(|origin| origin.is_trial)
    }

    /// See [`Cluster::is_isolated`].
    pub fn is_isolated(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.is_isolated)
    }

    /// See [`Cluster::drill`].
    pub fn is_drill(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.drill.is_some())
    }

    /// Earlier specs of a service that are kept.
    pub fn spec_history_limit(&self) -> u32 {
        self.cluster().map_or(ClusterSpec::default().spec_history_limit, |cluster| cluster.spec.spec_history_limit)
    }

    /// What a task would need and is no more, in words: `secret "tls"`.
    pub fn missing(&self, task: &TaskSpec) -> Option<String> {
        let container = &task.container;
        let secret =
            container.secrets.iter().find(|secret| !self.has_content(ContentId::Secret(secret.id), secret.version));
        let config =
            container.configs.iter().find(|config| !self.has_content(ContentId::Config(config.id), config.version));
        let is_there = |id| self.network(id).is_some_and(|network| !network.removing);
        let network = task.networks.iter().find(|network| !is_there(network.target));
        let secret = secret.map(|secret| format!("secret \"{}\"", secret.name));
        let config = config.map(|config| format!("config \"{}\"", config.name));
        let network = network.map(|network| format!("network {}", network.target));
        secret.or(config).or(network)
    }

    /// The network that carries published ports.
    pub fn ingress_network(&self) -> Option<&Arc<Network>> {
        self.network(*self.ingress.get_min()?)
    }

    /// Tasks of a service, by id, ended ones included.
    pub fn tasks_of_service(&self, service: ServiceId) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        self.tasks_by_service.get(&service).into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// Tasks bound to a node, by id, ended ones included.
    pub fn tasks_of_node(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_by_node.get(&node).into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// Tasks that have not ended and have an address of the network, by id.
    pub fn tasks_on_network(&self, network: NetworkId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_by_network.get(&network).into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// Containers without a service that are on the network, by id. There are few: all are looked at.
    pub fn attachments_to(&self, network: NetworkId) -> impl Iterator<Item = &Arc<Attachment>> {
        self.attachments().filter(move |one| one.networks.iter().any(|target| target.target == network))
    }

    /// Services that are not being removed and name the network, secret, config or volume in their spec, by id.
    pub fn users(&self, object: ObjectRef) -> impl Iterator<Item = &Arc<Service>> {
        self.users.get(&object).into_iter().flatten().filter_map(|id| self.services.get(id))
    }

    /// Services with a task on every node that fits, by id.
    pub fn global_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.global_services.iter().filter_map(|id| self.services.get(id))
    }

    pub fn sidecars(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.sidecars.iter().filter_map(|id| self.services.get(id))
    }

    /// Services that publish the port, or are to, by id; also those that are being removed.
    pub fn publishers(&self, protocol: Protocol, published_port: u16) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.services_by_port.get(&(protocol, published_port));
        ids.into_iter().flatten().filter_map(|id| self.services.get(id))
    }

    /// Services with a larger id, by id; all of them after `None`.
    pub fn services_after(&self, after: Option<ServiceId>) -> impl Iterator<Item = &Arc<Service>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.services.range((from, Bound::Unbounded)).map(|(_, service)| service)
    }

    /// How many tasks the service has, ended ones included.
    pub fn count_tasks(&self, service: ServiceId) -> usize {
        self.tasks_by_service.get(&service).map_or(0, OrdSet::len)
    }

    /// There are tasks of the service, ended ones included.
    pub fn has_tasks(&self, service: ServiceId) -> bool {
        self.tasks_by_service.contains_key(&service)
    }

    /// An O(1) check that no node differs. It may return false for equal nodes.
    pub fn shares_nodes(&self, other: &Self) -> bool {
        self.nodes.ptr_eq(&other.nodes)
    }

    /// How many objects there are, for audits and figures: nodes, services, tasks, networks.
    pub fn counts(&self) -> [usize; 4] {
        [self.nodes.len(), self.services.len(), self.tasks.len(), self.networks.len()]
    }

    /// The object of any kind, if it is there.
    pub fn object(&self, object: ObjectRef) -> Option<Object> {
        get(self, object)
    }

    /// Version and stamps of an object, if it is there.
    pub fn meta(&self, object: ObjectRef) -> Option<Meta> {
        match object {
            ObjectRef::Cluster => self.cluster.as_ref().map(|o| o.meta),
            ObjectRef::Node(id) => self.node(id).map(|o| o.meta),
            ObjectRef::Service(id) => self.service(id).map(|o| o.meta),
            ObjectRef::Task(id) => self.task(id).map(|o| o.meta),
            ObjectRef::Network(id) => self.network(id).map(|o| o.meta),
            ObjectRef::Secret(id) => self.secret(id).map(|o| o.meta),
            ObjectRef::Config(id) => self.config(id).map(|o| o.meta),
            ObjectRef::Stack(id) => self.stack(id).map(|o| o.meta),
            ObjectRef::Attachment(id) => self.attachment(id).map(|o| o.meta),
            ObjectRef::Image(id) => self.image(id).map(|o| o.meta),
            ObjectRef::Volume(id) => self.volumes.get(&id).map(|o| o.meta),
            ObjectRef::Disk(id) => self.disk(id).map(|o| o.meta),
            ObjectRef::BackupTarget(id) => self.backup_target(id).map(|o| o.meta),
            ObjectRef::Repository(id) => self.repository(id).map(|o| o.meta),
            ObjectRef::Certificate(id) => self.certificate(id).map(|o| o.meta),
            ObjectRef::Issuers => self.issuers().map(|o| o.meta),
            ObjectRef::Monitor => self.monitor().map(|o| o.meta),
            ObjectRef::Maintenance => self.maintenance().map(|o| o.meta),
        }
    }
}
