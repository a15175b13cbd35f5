//! What the engine remembers of a container beside its specification: kept with it, for the time after a restart of
//! the daemon and for the API. Not labels, which are the user's.

use super::{EngineError, line};
use node::agent::probing;
use overlay::AttachSpec;
use runtime::image::Image;
use runtime::spec::ContainerSpec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use swarm_core::NetworkId;
use swarm_core::fabric::FabricNetwork;
use swarm_core::model::{
    CurrentCopy, DnsConfig, HealthConfig, Hook, InterfaceConfig, MountSource, PortConfig, Subnet, Task, TaskAttachment,
    clean_path,
};

/// Name of the annotation.
const ANNOTATION: &str = "swarm.engine";

/// Whose a container is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A task's main container, or a standalone one.
    #[default]
    Workload,
    /// It runs before this task's container, with the same mounts.
    Init(swarm_core::TaskId),
    /// It runs one command for a backup or a system task. Its variables may be credentials.
    Helper,
}

/// The notes of one container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    pub role: Role,
    /// What people call it; empty for a task's, whose label has its name.
    pub name: String,
    pub aliases: swarm_core::model::ContainerAliases,
    /// As the task names it.
    pub image: String,
    /// `sha256:...` of the image's configuration.
    pub image_id: String,
    /// The image's health check.
    pub health: Option<HealthConfig>,
    /// What the image's commands in one line run in; empty is `/bin/sh -c`.
    pub shell: Vec<String>,
    pub networks: Vec<NetworkNote>,
    /// `networks` are of this host, not of the cluster.
    pub on_local_networks: bool,
    /// Names of the volumes mounted, by path in the container.
    pub volumes: BTreeMap<PathBuf, String>,
    /// The volumes whose stamp the task's start changes, each with the copy that it must be if it is recorded.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stamped: BTreeMap<String, Option<CurrentCopy>>,
    /// The volumes that get the task's project files when it starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub synced: Vec<super::project::SyncedVolume>,
    /// The input closes when a client closes its own, as for a one-off command without a terminal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stdin_once: bool,
    /// Ports of this node that lead to the container.
    pub ports: Vec<PortConfig>,
    /// How many of the program's words are the entrypoint; the rest is the command.
    pub entrypoint_words: usize,
    /// `80/tcp`, of the image.
    pub exposed: Vec<String>,
    /// Of a project's task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<swarm_core::model::RestartCondition>,
    /// Paths that the image declares a volume for.
    pub declared_volumes: Vec<String>,
    /// The health check that is made, of task and image together.
    pub checked: Option<HealthConfig>,
    /// Seconds to stop in; `None` is the default.
    pub stop_grace_s: Option<i64>,
    pub dns: DnsConfig,
    /// `name:address`, beside those of the network.
    pub extra_hosts: Vec<String>,
    pub post_start: Vec<Hook>,
    pub pre_stop: Vec<Hook>,
    /// Names of the environment variables that legacy links added at the last start.
    pub link_variables: BTreeSet<String>,
}

/// A container's place on a network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NetworkNote {
    pub id: NetworkId,
    pub name: String,
    pub addr: IpAddr,
    pub prefix_len: u8,
    pub gateway: IpAddr,
    /// Its further names there.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// On a network with both families: its address of IPv6, and the subnet of that.
    #[serde(default)]
    pub addr6: Option<(IpAddr, Subnet)>,
    #[serde(default)]
    pub interface: InterfaceConfig,
}

impl NetworkNote {
    pub(crate) fn of(
        place: &TaskAttachment,
        networks: &BTreeMap<NetworkId, FabricNetwork>,
        interfaces: &BTreeMap<NetworkId, InterfaceConfig>,
    ) -> Option<Self> {
        let network = networks.get(&place.network)?;
        let subnet = network.subnet_of(place.addr)?;
        Some(Self {
            id: place.network,
            name: network.name.clone(),
            addr: place.addr,
            prefix_len: subnet.net.prefix_len(),
            gateway: subnet.gateway,
            aliases: place.aliases.clone(),
            addr6: place.addr6.and_then(|addr| Some((addr, network.subnet_of(addr)?))),
            interface: interfaces.get(&place.network).cloned().unwrap_or_default(),
        })
    }
}

/// Those of the image, and then those of the Compose file.
fn exposed_ports(task: &Task, of_image: &[String]) -> Vec<String> {
    let own: std::collections::BTreeSet<&String> = task.compose.iter().flat_map(|compose| &compose.exposed).collect();
    of_image.iter().chain(own.into_iter().filter(|port| !of_image.contains(port))).cloned().collect()
}

impl Notes {
    /// Of a container that is being made.
    pub(crate) fn new(task: &Task, image: &Image, attached: &AttachSpec) -> Self {
        let networks = attached
            .attachments
            .iter()
            .filter_map(|place| NetworkNote::of(place, &attached.networks, &attached.interfaces));
        let named = task.spec.container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume { name, .. } => {
                let path = clean_path(&mount.target);
                Some((PathBuf::from(&path), super::spec::volume_name(task, name, &path)))
            }
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
        });
        let own = super::spec::image_volumes(&task.spec.container, &image.config.volumes).into_iter();
        let own = own.map(|path| (PathBuf::from(&path), super::spec::volume_name(task, "", &path)));
        Self {
            name: String::new(),
            role: Role::Workload,
            aliases: task.container_aliases(),
            restart: task.compose.as_ref().map(|_| task.spec.restart.condition),
            image: task.spec.container.image.clone(),
            image_id: image.id.as_str().to_owned(),
            health: image.config.healthcheck.clone(),
            shell: image.config.shell.clone(),
            networks: networks.collect(),
            on_local_networks: false,
            volumes: own.chain(named).collect(),
            stamped: swarm_core::spec::stamped_volumes(task),
            synced: Vec::new(),
            stdin_once: task.spec.one_off.is_some() && !task.spec.container.tty,
            ports: attached.host_ports.clone(),
            entrypoint_words: super::spec::entrypoint(task, image).len(),
            exposed: exposed_ports(task, &image.config.exposed_ports),
            declared_volumes: image.config.volumes.clone(),
            checked: probing::merge(task.spec.container.health_check.as_ref(), image.config.healthcheck.clone()),
            stop_grace_s: super::spec::own_stop_grace(task, image)
                .map(|time| i64::try_from(time.as_secs()).unwrap_or(i64::MAX)),
            dns: task.spec.container.dns.clone(),
            extra_hosts: task.spec.container.hosts.clone(),
            post_start: task.spec.container.post_start.clone(),
            pre_stop: task.spec.container.pre_stop.clone(),
            link_variables: BTreeSet::new(),
        }
    }

    /// The environment of `spec` without the variables of legacy links.
    pub(crate) fn configured_env(&self, spec: &ContainerSpec) -> Vec<String> {
        let is_of_link =
            |entry: &str| entry.split_once('=').is_some_and(|(name, _)| self.link_variables.contains(name));
        spec.process.env.iter().filter(|entry| !is_of_link(entry)).cloned().collect()
    }

    /// Those kept with a container; none for one that is not ours.
    pub fn of(spec: &ContainerSpec) -> Self {
        let text = spec.annotations.get(ANNOTATION);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub(crate) fn put(&self, spec: &mut ContainerSpec) -> Result<(), EngineError> {
        let text = serde_json::to_string(self).map_err(|error| line(&error))?;
        spec.annotations.insert(ANNOTATION.to_owned(), text);
        Ok(())
    }
}
