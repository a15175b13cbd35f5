//! What tasks need of other programs, and of each other: volume plugins, OCI runtimes, external schedulers and pods.
//! Feature level 3.

use super::{ContainerSpec, Hook, Mount, MountSource, Node, NodeDescription, Resources, Task, TaskSpec};
use crate::NodeId;
use serde::{Deserialize, Serialize};

/// Where Docker's volume plugins put their sockets.
pub const PLUGIN_DIRECTORY: &str = "/run/docker/plugins";
/// On a volume without a name: the tasks of a pod share those for which it has the same value.
pub const LABEL_SCRATCH: &str = "swarm.scratch";

/// What a node has besides resources. Each kind is an engine label with names separated by commas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Offer {
    Runtime,
    VolumeDriver,
}

impl Offer {
    const fn label(self) -> &'static str {
        match self {
            Self::Runtime => "swarm.runtimes",
            Self::VolumeDriver => "swarm.volume-drivers",
        }
    }

    pub const fn words(self) -> &'static str {
        match self {
            Self::Runtime => "runtime",
            Self::VolumeDriver => "volume driver",
        }
    }

    pub fn names(self, description: &NodeDescription) -> impl Iterator<Item = &str> {
        description.engine_labels.get(self.label()).into_iter().flat_map(|list| list.split(','))
    }

    pub fn is_on(self, node: &Node, name: &str) -> bool {
        node.description.iter().flat_map(|description| self.names(description)).any(|offered| offered == name)
    }

    /// Returns whether the description changed.
    pub fn set(self, description: &mut NodeDescription, names: &[String]) -> bool {
        let (labels, list) = (&mut description.engine_labels, names.join(","));
        if names.is_empty() {
            labels.remove(self.label()).is_some()
        } else {
            labels.insert(self.label().to_owned(), list.clone()) != Some(list)
        }
    }
}

/// Whether a node that has no runtime of this name uses the built-in one.
pub fn is_built_in_runtime(name: &str) -> bool {
    matches!(name, "" | "swarm" | "runc" | "io.containerd.runc.v2")
}

/// Whether a volume driver's name is that of a plugin.
pub fn is_plugin_driver(driver: &str) -> bool {
    !matches!(driver, "" | "local")
}

/// A container that must succeed before the task's own starts. It has the task's mounts, network and settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitContainer {
    /// Empty: the task's.
    pub image: String,
    /// Its command follows the image's entrypoint.
    pub process: Hook,
}

/// An external scheduler's choice of a node, which the leader has not judged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub node: NodeId,
    /// The tasks with the same number are placed together or not at all.
    pub group: u64,
    pub group_size: u32,
}

impl Mount {
    /// The volume plugin that provides it.
    pub fn plugin(&self) -> Option<&str> {
        match &self.source {
            MountSource::Volume { driver, .. } if is_plugin_driver(driver) => Some(driver),
            MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
        }
    }
}

impl ContainerSpec {
    /// What its node must have. The spec of a whole pod lists runtimes with commas.
    pub fn needs(&self) -> impl Iterator<Item = (Offer, &str)> {
        let runtimes = self.runtime.split(',').filter(|name| !is_built_in_runtime(name));
        let drivers = self.mounts.iter().filter_map(Mount::plugin).map(|driver| (Offer::VolumeDriver, driver));
        runtimes.map(|name| (Offer::Runtime, name)).chain(drivers)
    }

    pub fn uses_volume_plugin(&self) -> bool {
        self.mounts.iter().any(|mount| mount.plugin().is_some())
    }

    /// Whether it mounts a directory for plugins' sockets.
    pub fn is_plugin(&self) -> bool {
        self.mounts.iter().any(|mount| mount.target.trim_end_matches('/') == PLUGIN_DIRECTORY)
    }

    /// The images of its init containers, other than its own.
    pub fn init_images(&self) -> impl Iterator<Item = &String> {
        self.pre_start.iter().map(|init| &init.image).filter(|image| !image.is_empty())
    }
}

impl TaskSpec {
    /// The first setting of this module that it uses.
    pub fn plug_in_use(&self) -> Option<&'static str> {
        let container = &self.container;
        let is_scratch = |mount: &Mount| matches!(&mount.source, MountSource::Volume { labels, name, .. } if name.is_empty() && labels.contains_key(LABEL_SCRATCH));
        let uses = [
            (!container.runtime.is_empty(), "another runtime"),
            (container.uses_volume_plugin(), "a volume plugin"),
            (!container.pre_start.is_empty(), "an init container"),
            (container.host.shares_pid || container.host.shares_ipc, "a namespace of another service"),
            (container.mounts.iter().any(is_scratch), "a scratch volume"),
            (!self.placement.scheduler.is_empty(), "an external scheduler"),
        ];
        uses.into_iter().find_map(|(is_used, what)| is_used.then_some(what))
    }
}

impl Task {
    /// What it holds of its node. The first task of a pod holds its sidecars' CPU and memory for them.
    pub fn reservations(&self) -> &Resources {
        self.reserved.as_deref().unwrap_or(&self.spec.resources.reservations)
    }
}
