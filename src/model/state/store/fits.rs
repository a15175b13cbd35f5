//! What must hold of a specification against the rest of the state.
//!
//! Asked before a transaction is proposed, where the answer goes to the user, and again when it is applied: what two
//! managers wrote at once may not go together. Must stay as cheap as a write: nothing here walks all services or tasks
//! for the write of one service.

mod networks;
mod routes;

pub(super) use routes::routes;

use super::{Change, Object, View};
use crate::model::*;
use crate::spec::{self, Refusal, invalid};
use crate::warning::Warning;
use crate::{NetworkId, NodeId, ServiceId, feature};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Contents of all secrets and configs together, earlier ones included, in bytes. They are in the memory of every
/// manager and in each snapshot of the store, which has a bound: a store over it could take no more writes, not even
/// removals.
pub const CONTENTS_BYTES_MAX: usize = 48 * 1024 * 1024;

/// Whether users' specifications are in this change; what is only being removed needs no check.
pub fn writes_spec(change: &Change) -> bool {
    match change {
        Change::Create(object) | Change::Replace(object) => match object {
            Object::Service(service) => !service.removing,
            Object::Network(network) => !network.removing,
            Object::Cluster(_) | Object::Node(_) | Object::Secret(_) | Object::Config(_) => true,
            // What a stack was is checked when it is gone back to.
            Object::Task(_)
            | Object::Stack(_)
            | Object::Attachment(_)
            | Object::Certificate(_)
            | Object::Maintenance(_)
            | Object::Disk(_)
            | Object::BackupTarget(_)
            | Object::Repository(_)
            | Object::Monitor(_)
            | Object::Issuers(_)
            | Object::Image(_)
            | Object::Volume(_) => false,
        },
        Change::SecretSpec { .. } | Change::ConfigSpec { .. } => true,
        Change::Delete(_)
        | Change::TaskStatus { .. }
        | Change::TaskDesired { .. }
        | Change::TaskAssigned { .. }
        | Change::TaskAllocated { .. }
        | Change::NodeStatus { .. }
        | Change::NodeDescription { .. }
        | Change::NodeRaft { .. }
        | Change::NodeCertificate { .. }
        | Change::ServiceEndpoint { .. }
        | Change::ServiceUpdateStatus { .. }
        | Change::ServiceRollback { .. }
        | Change::ServiceScaled { .. }
        | Change::ServiceRuns { .. }
        | Change::ServicePaused { .. }
        | Change::ServiceContents { .. }
        | Change::ContentDropped { .. }
        | Change::StackDropped { .. }
        | Change::AttachmentAllocated { .. }
        | Change::FeatureLevel { .. }
        | Change::TaskSuperseded { .. }
        | Change::TaskRevived { .. }
        | Change::NodeVolumes { .. }
        | Change::NodeDisk { .. }
        | Change::HostDirectoryReleased { .. }
        | Change::CopyDisowned { .. }
        | Change::TaskPull { .. }
        | Change::TaskCancelled { .. }
        | Change::Audit(_)
        | Change::NetworkAllocated { .. } => false,
    }
}

/// Whether the write changes only the service's state, as a stop does. The stored spec may no longer pass: a config that
/// it follows may have become a template that it cannot fill in. Managers below feature level 4 check it all the same.
fn keeps_spec(view: &View, service: &Service) -> bool {
    feature::level(view) >= 4 && view.service(service.id).is_some_and(|old| !old.removing && old.spec == service.spec)
}

/// Everything that must hold of the specifications in `change`, on the state it is about to alter.
pub(super) fn change(view: &View, change: &Change, rules: u32) -> Result<(), Refusal> {
    if !writes_spec(change) {
        return Ok(());
    }
    match change {
        Change::Create(object) | Change::Replace(object) => match object {
            Object::Cluster(cluster) => {
                spec::cluster(&cluster.spec)?;
                self::cluster(view, &cluster.spec)
            }
            Object::Node(node) => {
                spec::node(&node.spec)?;
                self::node(view, &node.spec, node.id)
            }
            Object::Service(service) if keeps_spec(view, service) => Ok(()),
            Object::Service(service) => self::service(view, &service.spec, service.id),
            Object::Network(network) => {
                spec::network(&network.spec)?;
                self::network(view, &network.spec, network.id, rules)
            }
            Object::Secret(secret) => {
                spec::secret(&secret.spec)?;
                new_content(view, secret.spec.data.expose().len())
            }
            Object::Config(config) => {
                spec::config(&config.spec)?;
                new_content(view, config.spec.data.len())
            }
            Object::Task(_)
            | Object::Stack(_)
            | Object::Attachment(_)
            | Object::Certificate(_)
            | Object::Maintenance(_)
            | Object::Disk(_)
            | Object::BackupTarget(_)
            | Object::Repository(_)
            | Object::Monitor(_)
            | Object::Issuers(_)
            | Object::Image(_)
            | Object::Volume(_) => Ok(()),
        },
        Change::SecretSpec { secret, spec } => {
            spec::secret(spec)?;
            view.secret(*secret).map_or(Ok(()), |old| self::secret(view, old, spec))
        }
        Change::ConfigSpec { config, spec } => {
            spec::config(spec)?;
            view.config(*config).map_or(Ok(()), |old| self::config(view, old, spec))
        }
        _writes_none => Ok(()),
    }
}

/// Everything that must hold of a service's specification; `id` is the service itself, whose own ports do not count as
/// taken.
pub fn service(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    spec::service(spec)?;
    let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period).unwrap_or_default();
    spec::outlasts_heartbeats(spec, period)?;
    if spec.task.placement.replace_after.is_some() {
        feature::require(view, "Swarm.ReplaceAfter")?;
    }
    if !(spec.task.container.seccomp_profile.is_empty() && spec.task.container.apparmor_profile.is_empty()) {
        feature::require(view, "a seccomp or AppArmor profile")?;
    }
    if !spec.task.container.host.userns.is_host() {
        feature::require(view, "userns_mode auto")?;
    }
    if spec.mode.is_job() && spec.task.restart.condition == RestartCondition::Any {
        feature::require(view, "a job with the restart condition \"any\"")?;
    }
    spec.task.plug_in_use().map_or(Ok(()), |what| feature::require_level(view, 3, what))?;
    if spec.task.autonomous || spec.endpoint.balance == crate::model::Balance::Nearest {
        feature::require_level(view, 3, "Swarm.Autonomous or the balance \"nearest\"")?;
    }
    if spec.task.container.host.writable_cgroups {
        feature::require_level(view, 4, "Swarm.Host.WritableCgroups")?;
    }
    if spec.endpoint.routes.iter().any(|route| !route.options.check.is_empty()) {
        feature::require_level(view, 4, "a route's check")?;
    }
    if !spec.task.container.secret_env.is_empty() {
        feature::require_level(view, 4, "Swarm.SecretEnv")?;
    }
    if spec.task.standby.is_some() {
        feature::require_level(view, 4, "Swarm.Standby")?;
    }
    if spec.task.standby.is_some_and(|policy| policy.failover_after.is_some()) {
        feature::require_level(view, 5, "\"failover_after\"")?;
    }
    if spec.task.standby.is_some_and(|policy| policy.lossless) {
        feature::require_level(view, 5, "\"lossless\"")?;
        crate::database::check_lossless(spec).map_err(Refusal::Invalid)?;
    }
    if spec.deadline.is_some() {
        feature::require_level(view, 4, "Swarm.Deadline")?;
    }
    if spec.compose.is_some() {
        feature::require_level(view, 4, "Swarm.Compose")?;
    }
    if spec.min_available.is_some() {
        feature::require_level(view, 3, "Swarm.MinAvailable")?;
    }
    if !spec.task.container.endpoints.is_empty() {
        feature::require_level(view, 3, "Swarm.Endpoints")?;
    }
    if spec.task.container.keep_data || !spec.task.container.files.is_empty() {
        feature::require_level(view, 3, "\"swarm deploy\"")?;
    }
    if !spec.no_backup.is_empty() {
        feature::require_level(view, 5, "\"x-backup: false\"")?;
    }
    if spec.compose.as_ref().is_some_and(|compose| compose.needs_level_5()) {
        feature::require_level(view, 5, "Swarm.Compose.MayBeScript, RollsBack or AwaitsPort")?;
    }
    if spec.schedule.as_ref().is_some_and(|schedule| schedule.in_previews) {
        feature::require_level(view, 5, "a schedule that runs in previews")?;
    }
    for policy in &spec.backups {
        feature::require_level(view, if policy.is_for_image_volumes() { 4 } else { 3 }, "Swarm.Backups")?;
        if view.backup_target(crate::TargetId::of(&policy.target)).is_none() {
            let target = &policy.target;
            return invalid(format!(
                "Swarm.Backups: no such backup target: {target}; create it with \"swarm backup target create\""
            ));
        }
    }
    if spec.schedule.is_some() {
        feature::require(view, "Swarm.Schedule")?;
    }
    if let Some(kind) = spec.task.log_driver.as_ref().and_then(crate::logging::Kind::of) {
        feature::require(view, &format!("the log driver {}", kind.name()))?;
    }
    admit_ignored(view, &spec::ignored_in_service(spec))?;
    super::quota::check(view, spec, id)?;
    no_cycle(view, spec)?;
    networks::networks(view, spec, id)?;
    port_conflicts(view, spec, id)?;
    routes(view, spec, id)?;
    contents(view, spec)
}

/// Settings without effect need level 2. Each warning begins with the path of its field.
fn admit_ignored(view: &View, warnings: &[Warning]) -> Result<(), Refusal> {
    let field = warnings.first().and_then(|warning| warning.note.message.split([':', ' ']).next());
    field.map_or(Ok(()), |field| feature::require(view, &format!("this value of {field}")))
}

fn no_cycle(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let of = |name: &str| {
        let other = view.service_by_name(name).map(|service| &*service.spec);
        let Some(spec) = Some(spec).filter(|spec| name == spec.name).or(other) else { return Vec::new() };
        let lender = Some(&spec.task.network_of).filter(|name| !name.is_empty());
        spec.depends_on.iter().map(|dependency| &dependency.service).chain(lender).cloned().collect()
    };
    let place = if spec.depends_on.is_empty() { "Swarm.NetworkOf" } else { "Swarm.DependsOn" };
    match spec::cycle(&spec.name, of) {
        Some(path) => invalid(format!("{place}: dependency cycle: {} -> {}", path.join(" -> "), spec.name)),
        None => Ok(()),
    }
}

fn port_conflicts(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let wanted = || spec.endpoint.ports.iter().enumerate().filter(|(_, port)| port.published_port != 0);
    let others: BTreeMap<ServiceId, &Arc<Service>> = wanted()
        .flat_map(|(_, port)| view.publishers(port.protocol, port.published_port))
        .filter(|other| other.id != id && !other.removing)
        .map(|other| (other.id, other))
        .collect();
    for other in others.into_values() {
        let taken = other.spec.endpoint.ports.iter().chain(&other.endpoint.ports);
        for theirs in taken {
            if let Some((at, ours)) = wanted().find(|(_, ours)| ours.excludes(theirs)) {
                return invalid(format!(
                    "EndpointSpec.Ports[{at}].PublishedPort: port '{}' is already in use by service '{}' ({})",
                    ours.published_port, other.spec.name, other.id
                ));
            }
        }
    }
    Ok(())
}

/// The secrets and configs are there, and templates among them can be filled in for this service.
fn contents(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let container = &spec.task.container;
    for (at, reference) in container.secrets.iter().enumerate() {
        let Some(content) = view.secret(reference.id).and_then(|secret| secret.at(reference.version)) else {
            return invalid(format!("TaskTemplate.ContainerSpec.Secrets[{at}]: secret not found: {}", reference.name));
        };
        spec::secret_of(spec, at, &content.spec)?;
        for (name, _) in container.secret_env.iter().filter(|(_, file)| **file == reference.file.name) {
            spec::secret_variable(name, content.spec.data.expose())?;
        }
    }
    for (at, reference) in container.configs.iter().enumerate() {
        let Some(content) = view.config(reference.id).and_then(|config| config.at(reference.version)) else {
            return invalid(format!("TaskTemplate.ContainerSpec.Configs[{at}]: config not found: {}", reference.name));
        };
        spec::config_of(spec, at, &content.spec)?;
    }
    Ok(())
}

/// The rules from which on two networks may have the same subnet.
const SHARED_SUBNETS_SINCE: u32 = 4;

/// Of a network, by the `rules` of this number: see [`NetworkSpec::may_overlap`].
pub fn network(view: &View, spec: &NetworkSpec, id: NetworkId, rules: u32) -> Result<(), Refusal> {
    admit_ignored(view, &spec::ignored_in_network(spec))?;
    if spec.wiring() != crate::model::Wiring::Plain {
        feature::require_level(view, 3, "a routed, ipvlan or cni network")?;
    }
    let present = view.ingress_network().filter(|present| spec.ingress && present.id != id);
    if let Some(present) = present {
        let until = if present.removing { " until its last tasks have stopped; try again then" } else { "" };
        return Err(Refusal::Exists(format!("ingress network ({}) is already present{until}", present.id)));
    }
    for (at, IpamSubnet { subnet, .. }) in spec.ipam.iter().enumerate() {
        let hosts =
            view.nodes().filter(|_| spec.wiring() == crate::model::Wiring::Routed && view.network(id).is_none());
        if let Some(node) = hosts.into_iter().find(|node| node.status.addr.is_some_and(|addr| subnet.contains(&addr))) {
            return Err(Refusal::Forbidden(format!(
                "IPAM.Config[{at}].Subnet: {subnet} contains the address of node {}: a routed network needs a subnet \
                 that nothing else uses",
                node.display_name()
            )));
        }
        // The subnet of one that is on its way out is waited for by the allocator.
        let mut others = view.networks().filter(|other| !other.removing && other.id != id && other.overlaps(subnet));
        if let Some(other) = others.find(|other| rules < SHARED_SUBNETS_SINCE || !spec.may_overlap(&other.spec)) {
            return Err(Refusal::Forbidden(format!(
                "IPAM.Config[{at}].Subnet: Pool overlaps with other one on this address space: {subnet} with network {}",
                other.spec.name
            )));
        }
    }
    Ok(())
}

/// Of a node: its name is its own.
pub fn node(view: &View, spec: &NodeSpec, id: NodeId) -> Result<(), Refusal> {
    if spec.manager_eligible {
        feature::require(view, "Swarm.ManagerEligible")?;
    }
    let Some(name) = spec.name.as_deref().filter(|name| !name.is_empty()) else { return Ok(()) };
    let taken = |node: &&Arc<Node>| node.id != id && node.spec.name.as_deref() == Some(name);
    match view.nodes().find(taken) {
        Some(other) => Err(Refusal::Exists(format!("Name: node {} is already named \"{name}\"", other.id))),
        None => Ok(()),
    }
}

/// Of the cluster's settings: slower heartbeats than its services can do with would stop these again and again.
pub fn cluster(view: &View, spec: &ClusterSpec) -> Result<(), Refusal> {
    if spec.replace_after.is_some() {
        feature::require(view, "Swarm.ReplaceAfter")?;
    }
    if *spec.acme != AcmeSettings::default() {
        feature::require(view, "Swarm.ACME")?;
    }
    routes::settings(view, spec)?;
    if spec.managers != ManagerPolicy::default() {
        feature::require(view, "Swarm.Managers")?;
    }
    if spec.restart_grace.is_some() {
        feature::require(view, "Swarm.RestartGrace")?;
    }
    admit_ignored(view, &spec::ignored_in_cluster(spec))?;
    let fits = |service: &&Arc<Service>| spec::outlasts_heartbeats(&service.spec, spec.heartbeat_period).is_ok();
    match view.services().find(|service| !fits(service)) {
        Some(service) => invalid(format!(
            "Dispatcher.HeartbeatPeriod: the lease of service {} (Swarm.AtMostOne) is too short for a heartbeat \
             period of {:?}: increase the lease first",
            service.spec.name, spec.heartbeat_period
        )),
        None => Ok(()),
    }
}

/// Of another content of a secret.
pub fn secret(view: &View, old: &Secret, spec: &SecretSpec) -> Result<(), Refusal> {
    routes::secret_content(view, old, spec)?;
    let same = spec.data == old.spec.data && spec.templated == old.spec.templated;
    if same { Ok(()) } else { new_content(view, spec.data.expose().len()) }
}

/// Of another content of a config.
pub fn config(view: &View, old: &Config, spec: &ConfigSpec) -> Result<(), Refusal> {
    let same = spec.data == old.spec.data && spec.templated == old.spec.templated;
    if same { Ok(()) } else { new_content(view, spec.data.len()) }
}

/// Whether there is room for so many bytes beside the secrets and configs there are.
pub fn new_content(view: &View, more: usize) -> Result<(), Refusal> {
    let held = view.content_bytes;
    if held + more <= CONTENTS_BYTES_MAX {
        return Ok(());
    }
    invalid(format!(
        "Data: secrets and configs use {held} bytes, and {more} more would exceed the cluster's limit of \
         {CONTENTS_BYTES_MAX}: remove unused ones (earlier versions count while a service or stack can roll back to \
         them)"
    ))
}
