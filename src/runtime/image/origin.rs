//! Where images and tags came from. That decides which stacks may use an image, and which node's tag counts.

use super::catalog::Catalog;
use super::digest::Digest;
use super::error::Result;
use super::platform::Platform;
use super::reference::Reference;
use super::store::{Image, ImageStore};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use swarm_model::distribution::{Need, NodeImage, is_image_id};
use swarm_model::model::PullPolicy;
use tokio::sync::watch;

/// Indexes and manifests kept for one image, the newest.
pub(super) const DOCUMENTS_MAX: usize = 16;

/// How an image was obtained. One that was loaded, imported or committed has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// A registry served it without credentials.
    pub public: bool,
    /// The stacks for whose tasks it was downloaded.
    pub stacks: Vec<String>,
    /// The indexes and manifests that lead to it. With them another node verifies a digest without the registry.
    pub documents: Vec<Digest>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub signatures: super::StoredSignatures,
}

impl Origin {
    pub fn add_documents(&mut self, new: &[Digest]) {
        self.documents.retain(|old| !new.contains(old));
        self.documents.splice(..0, new.iter().cloned());
        self.documents.truncate(DOCUMENTS_MAX);
    }
}

/// The part of the catalog that records origins. Older versions drop it, which makes all images private.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origins {
    pub images: BTreeMap<Digest, Origin>,
    /// Tags that were copied from another node. They follow that node's.
    pub copied_tags: BTreeMap<Reference, Digest>,
    /// By stack: tags that its restricted tasks have resolved, which must not affect anybody else.
    pub stack_tags: BTreeMap<String, BTreeMap<Reference, Digest>>,
}

/// A tag that is set for a task.
#[derive(Clone, Debug)]
pub struct NewTag {
    pub tag: Reference,
    pub need: Need,
    pub source: TagSource,
}

/// Who said which image a tag stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagSource {
    AnonymousRegistry,
    AuthenticatedRegistry,
    Cluster,
}

/// An image that a task may use.
#[derive(Clone, Debug)]
pub struct Usable {
    pub image: Image,
    /// It was found by a tag that was copied from another node.
    pub is_copied: bool,
}

impl Origins {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Catalog {
    /// Drops the origins of images and tags that are gone.
    pub(super) fn trim_origins(&mut self) {
        let Self { origins, images, tags, .. } = self;
        origins.images.retain(|id, _| images.contains_key(id));
        origins.copied_tags.retain(|tag, id| tags.get(tag) == Some(id));
        origins.stack_tags.retain(|_, tags| {
            tags.retain(|_, id| images.contains_key(id));
            !tags.is_empty()
        });
    }

    fn is_open(&self, id: &Digest, need: &Need) -> bool {
        self.origins.images.get(id).is_some_and(|origin| need.is_open(origin.public, &origin.stacks))
    }

    /// Whether an administrator gave this tag to an image that came from no registry. Every stack may use it by that tag.
    fn was_loaded_as(&self, tag: &Reference) -> bool {
        // An upload to the cluster names an image by its own ID.
        let is_loaded = |id: &Digest| self.digests_of(id).iter().all(|name| name.digest() == Some(id));
        !self.origins.copied_tags.contains_key(tag) && self.tags.get(tag).is_some_and(is_loaded)
    }

    /// The layers of the images that are public or the stack's own.
    pub(super) fn open_layers(&self, need: &Need) -> HashSet<Digest> {
        let open = self.images.values().filter(|record| self.is_open(&record.id, need));
        open.flat_map(|record| record.chain_ids.iter().cloned()).collect()
    }

    /// A restricted task sets the node's tag only to what anybody would pull or copy, and never over a loaded image.
    pub(super) fn put_tag(&mut self, NewTag { tag, need, source }: NewTag, id: &Digest) {
        let was_pulled = |old: &Digest| self.digests_of(old).iter().any(|pinned| pinned.name() == tag.name());
        let is_harmless = match source {
            TagSource::AnonymousRegistry => self.tags.get(&tag).is_none_or(was_pulled),
            TagSource::AuthenticatedRegistry => false,
            TagSource::Cluster => !self.tags.contains_key(&tag) || self.origins.copied_tags.contains_key(&tag),
        };
        let of_stack = self.origins.stack_tags.entry(need.stack).or_default();
        if need.restricted && !is_harmless {
            of_stack.insert(tag, id.clone());
            return;
        }
        of_stack.remove(&tag);
        match source {
            TagSource::Cluster => self.origins.copied_tags.insert(tag.clone(), id.clone()),
            TagSource::AnonymousRegistry | TagSource::AuthenticatedRegistry => self.origins.copied_tags.remove(&tag),
        };
        self.tags.insert(tag, id.clone());
    }
}

impl ImageStore {
    /// The image called `name`, unless it is missing or the task may not use it: the two look the same.
    pub fn usable(&self, name: &str, need: &Need) -> Option<Usable> {
        let state = self.inner.state();
        let (catalog, reference) = (&state.catalog, Reference::parse(name).ok());
        let of_stack = catalog.origins.stack_tags.get(&need.stack).filter(|_| need.restricted);
        let of_stack = of_stack.and_then(|tags| tags.get(reference.as_ref()?));
        let id = of_stack.or_else(|| Some(&catalog.find(name).ok()?.id))?;
        let shared_tag = reference.filter(|_| of_stack.is_none());
        let is_copied = shared_tag.as_ref().is_some_and(|tag| catalog.origins.copied_tags.contains_key(tag));
        let is_loaded = || shared_tag.is_some_and(|tag| catalog.was_loaded_as(&tag));
        (!need.restricted || catalog.is_open(id, need) || is_loaded())
            .then_some(Usable { image: state.image(id).ok()?, is_copied })
    }

    /// [`ImageStore::usable`] for the task's own image. A name such as `db` is taken for the start of an image ID only if
    /// the task pulls nothing.
    pub fn local_for(&self, need: &Need, policy: PullPolicy) -> Option<Usable> {
        let is_name = |name: Reference| {
            let catalog = &self.inner.state().catalog;
            let of_stack = catalog.origins.stack_tags.get(&need.stack).filter(|_| need.restricted);
            catalog.id_of(&name).is_some() || of_stack.is_some_and(|tags| tags.contains_key(&name))
        };
        let is_exact = is_image_id(&need.image) || Reference::parse(&need.image).is_ok_and(is_name);
        self.usable(&need.image, need).filter(|_| is_exact || policy == PullPolicy::Never)
    }

    /// Points a tag at an image that is here. Blocks.
    pub fn set_tag(&self, tag: NewTag, id: &Digest) -> Result<()> {
        let mut state = self.inner.state();
        state.image(id)?;
        self.inner.change(&mut state, |catalog| {
            catalog.put_tag(tag, id);
            Ok(())
        })
    }

    /// Counts the changes of images and their names.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.inner.changes.subscribe()
    }

    /// All images, as the leader's tracker takes them. Blocks.
    pub fn node_images(&self) -> Vec<NodeImage> {
        let (catalog, configs) = {
            let state = self.inner.state();
            (state.catalog.clone(), state.configs.clone())
        };
        let mut names: BTreeMap<&Digest, Vec<&Reference>> = BTreeMap::new();
        catalog.tags.iter().chain(&catalog.digests).for_each(|(name, id)| names.entry(id).or_default().push(name));
        let host = Platform::host();
        let report = |(id, config): (&Digest, &std::sync::Arc<super::config::ConfigFile>)| {
            let (platform, names) = (config.to_public().platform().normalised(), names.get(id).into_iter().flatten());
            let runs_here = platform.architecture != host.architecture && platform.runs_on_host();
            let Origin { public, stacks, .. } = catalog.origins.images.get(id).cloned().unwrap_or_default();
            let copied = names.clone().filter(|name| catalog.origins.copied_tags.contains_key(name));
            Some(NodeImage {
                id: id.to_string(),
                architectures: runs_here
                    .then(|| host.architecture.clone())
                    .into_iter()
                    .chain([platform.architecture])
                    .collect(),
                names: names.map(|name| name.familiar()).collect(),
                copied_tags: copied.map(|name| name.familiar()).collect(),
                layers: catalog.images.get(id)?.chain_ids.iter().map(Digest::to_string).collect(),
                public,
                stacks,
            })
        };
        configs.iter().filter_map(report).collect()
    }
}
