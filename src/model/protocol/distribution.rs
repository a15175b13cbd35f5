//! What nodes report to the image tracker and ask of it.

use crate::NodeId;
use crate::model::{Task, stack_of};

/// Whether `name` is a full image ID, which no reference can be.
pub fn is_image_id(name: &str) -> bool {
    let digits = name.strip_prefix("sha256:").unwrap_or(name);
    digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// An image on a node, as that node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeImage {
    pub id: String,
    /// The architectures of hosts that are known to run it.
    pub architectures: Vec<String>,
    /// `web:2` and `web@sha256:...`, in the familiar form.
    pub names: Vec<String>,
    /// The tags among `names` that were copied from another node.
    pub copied_tags: Vec<String>,
    /// Chain IDs, lowest first.
    pub layers: Vec<String>,
    /// A registry served it without credentials.
    pub public: bool,
    /// The stacks for whose tasks it was downloaded. The empty name stands for services outside any stack.
    pub stacks: Vec<String>,
}

impl NodeImage {
    /// Whether an administrator gave this tag to an image that came from no registry. Every stack may use it by that tag.
    pub fn was_loaded_as(&self, tag: &String) -> bool {
        // An upload to the cluster names an image by its own ID.
        let is_pulled = |name: &String| name.split_once('@').is_some_and(|(_, digest)| digest != self.id);
        self.names.contains(tag) && !self.copied_tags.contains(tag) && !self.names.iter().any(is_pulled)
    }
}

/// The image that a task needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Need {
    /// As in the task's spec.
    pub image: String,
    /// Empty outside any stack.
    pub stack: String,
    /// A stack token chose the image, so only images that are open to the stack may be used.
    pub restricted: bool,
}

impl Need {
    pub fn of(task: &Task) -> Self {
        let stack = stack_of(&task.service_labels).unwrap_or_default().to_owned();
        Self { image: task.spec.container.image.clone(), stack, restricted: task.restricted_image }
    }

    /// Whether an image with this origin is public or the stack's own.
    pub fn is_open(&self, public: bool, stacks: &[String]) -> bool {
        public || stacks.contains(&self.stack)
    }

    /// Whether the task may use an image with this origin without proving access to a registry.
    pub fn may_use(&self, public: bool, stacks: &[String]) -> bool {
        !self.restricted || self.is_open(public, stacks)
    }
}

/// A node asks where to get the next part of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    pub need: Need,
    /// The digest that the registry gave for the tag, if it answered.
    pub digest: Option<String>,
    pub architecture: String,
    /// Chain IDs of the missing layers, lowest first. Empty: the node asks for the manifest and configuration.
    pub layers: Vec<String>,
    /// Sources that have failed at this step.
    pub tried: Vec<NodeId>,
}

/// The tracker's answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Peer(Source),
    /// Pull from the registry. The text, if any, says why no node is a source.
    Registry(String),
    /// Ask again; the text says what is awaited.
    Wait(String),
    /// Neither a node nor a registry can supply the image.
    Unavailable(String),
}

/// A node to fetch from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub node: NodeId,
    pub node_name: String,
    pub grant: Grant,
    /// [`NodeImage::public`] of the source's image.
    pub public: bool,
    /// The task is pinned to a cluster image, whose ID is that of the grant.
    pub cluster_image: bool,
}

/// What a source may send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// The ID of an image on the source.
    pub image: String,
    /// Chain IDs of layers of that image. Empty: its manifests and configuration.
    pub layers: Vec<String>,
}
