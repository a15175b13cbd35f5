//! Which nodes may serve a query: authorization, and the meaning of a tag that no registry has resolved.

use super::inventory::Inventory;
use super::name::{self, Key};
use super::{Grant, Need, NodeImage, Query};
use crate::image::kept;
use crate::model::{PlatformImage, Task, TaskState};
use crate::store::View;
use crate::{NodeId, ServiceId, image};
use std::collections::{BTreeMap, BTreeSet};

/// Images or nodes named in one message.
const NAMED_MAX: usize = 4;

/// A node that could serve a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub node: NodeId,
    pub image: &'a str,
    pub public: bool,
    /// How many of the query's layers it has, from the lowest.
    pub layers: usize,
}

impl Candidate<'_> {
    pub(super) fn grant(&self, query: &Query) -> Grant {
        Grant { image: self.image.to_owned(), layers: query.layers[..self.layers].to_vec() }
    }
}

/// A query of a node that has a task for it.
pub(super) struct Search<'a> {
    view: &'a View,
    node: NodeId,
    query: &'a Query,
    service: ServiceId,
    pub key: Key,
    pub cluster_image: Option<&'a PlatformImage>,
}

/// Whether the task runs or mounts the image, or was asked to pull it ahead of an update.
fn needs(task: &Task, need: &Need) -> bool {
    let own = Need::of(task);
    let ahead = task.pull.iter().map(|pull| (&pull.image, pull.restricted));
    let init_ahead = task.pull.iter().flat_map(|pull| &pull.init_images);
    let files = task.spec.container.images().skip(1).chain(init_ahead).map(|image| (image, false));
    let mut wanted = ahead.chain([(&own.image, own.restricted)]).chain(files);
    !task.status.state.is_terminal() && own.stack == need.stack && wanted.any(|it| it == (&need.image, need.restricted))
}

/// Whether backups are verified in the task's image. That goes on after the task has ended, as in a stopped project.
fn verifies_in(view: &View, task: &Task, need: &Need) -> bool {
    let mut policies = view.service(task.service).into_iter().flat_map(|service| &service.spec.backups);
    let is_database = task.recipe().is_some();
    (is_database || policies.any(|policy| !policy.verify.is_empty())) && Need::of(task) == *need
}

impl<'a> Search<'a> {
    /// The error is the reason why the node gets nothing.
    pub(super) fn new(view: &'a View, node: NodeId, query: &'a Query) -> Result<Self, String> {
        // The target of a volume move gets the images before the tasks are stopped, and so does a standby's node.
        let arriving = view.volumes().filter(|volume| {
            volume.moving.as_ref().is_some_and(|moving| moving.to == node)
                || volume.standby_copy().is_some_and(|copy| copy.node == node)
        });
        let mut tasks = view.tasks_of_node(node).chain(arriving.flat_map(|volume| view.tasks_of_volume(volume.id)));
        let task = tasks
            .find(|task| needs(task, &query.need))
            .or_else(|| view.tasks_of_node(node).find(|task| verifies_in(view, task, &query.need)));
        let service = task.map(|task| task.service).or_else(|| kept::fetched_for(view, node, &query.need));
        let service = service.ok_or("no task of this node needs the image")?;
        let platform = view.node(node).and_then(|node| node.description.as_ref()).map(|it| &it.platform);
        let cluster_image = match image::pinned(view, &query.need.image) {
            Some(version) => {
                let found = platform.and_then(|platform| version.for_platform(platform));
                Some(found.ok_or_else(|| format!("the cluster image was not built for {}", query.architecture))?)
            }
            None => None,
        };
        let key = match cluster_image {
            Some(image) => Key::Id(image.id.clone()),
            None => Key::new(&query.need.image, query.digest.as_deref()),
        };
        Ok(Self { view, node, query, service, key, cluster_image })
    }

    /// The nodes that have not failed yet. The error explains why there are none, and may be empty.
    pub(super) fn candidates(&self, inventory: &'a Inventory) -> Result<Vec<Candidate<'a>>, String> {
        let reported =
            if self.query.layers.is_empty() { self.with_image(inventory) } else { Ok(self.with_layers(inventory)) };
        let kept_copies = self.kept_copies(inventory);
        if !kept_copies.is_empty() && !reported.as_ref().is_ok_and(|found| !found.is_empty()) {
            return Ok(kept_copies);
        }
        let mut found = reported?;
        if let Some(image) = self.cluster_image {
            // The store may know of a new copy before its node has reported it. A holder that lacks only the name is its
            // own source, since there may be no other.
            let is_source = |node: &&NodeId| match **node == self.node {
                true => self.query.layers.is_empty() && !self.query.tried.contains(node),
                false => inventory.has_reported(**node) && self.is_fresh(**node),
            };
            let holders = image.holders.iter().filter(is_source);
            let layers = self.query.layers.len();
            found.extend(holders.map(|node| Candidate { node: *node, image: &image.id, public: false, layers }));
            if found.is_empty() {
                let holders: Vec<String> =
                    image.holders.iter().take(NAMED_MAX).map(|n| self.view.node_name(*n)).collect();
                if holders.is_empty() {
                    return Err("no node has a copy of the cluster image; build or upload it again".to_owned());
                }
                return Err(format!("no node can supply the cluster image, which is kept on: {}", holders.join(", ")));
            }
        }
        Ok(found)
    }

    /// The holders of the cluster's copy of a private image. Only the store knows who may use it, so a holder asks itself.
    fn kept_copies(&self, inventory: &Inventory) -> Vec<Candidate<'a>> {
        let (Query { need, tried, layers, .. }, view) = (self.query, self.view);
        let architecture = view.node(self.node).and_then(|node| kept::architecture(node)).unwrap_or_default();
        let Some(copy) = kept::copy_for(view, &need.image, &need.stack, &architecture) else { return Vec::new() };
        let holders = copy
            .holders
            .iter()
            .filter(|node| !tried.contains(node) && (**node == self.node || inventory.has_reported(**node)));
        holders.map(|node| Candidate { node: *node, image: &copy.id, public: false, layers: layers.len() }).collect()
    }

    /// What to wait for if a holder of the cluster image is unreachable. It may return, or a backup may replace it, and
    /// failing meanwhile would use up the task's restart attempts.
    pub(super) fn awaited(&self, inventory: &Inventory) -> Option<String> {
        let holders = self.cluster_image?.holders.iter().filter_map(|id| self.view.node(*id));
        let absent = holders.filter(|it| self.is_fresh(it.id) && !it.has_left() && !inventory.has_reported(it.id));
        let names: Vec<String> = absent.take(NAMED_MAX).map(|node| node.display_name()).collect();
        let remedy = "if it is lost, upload it again or run \"swarm backup restore\"";
        (!names.is_empty()).then(|| format!("waiting for a node that has the image ({}); {remedy}", names.join(", ")))
    }

    fn is_fresh(&self, node: NodeId) -> bool {
        node != self.node && !self.query.tried.contains(&node) && self.view.node(node).is_some()
    }

    fn may_use(&self, image: &NodeImage) -> bool {
        self.query.need.may_use(image.public, &image.stacks)
            || matches!(&self.key, Key::Tag(tag) if image.was_loaded_as(tag))
    }

    /// Whether the holder's own report ties its image to what the task names.
    fn is_named(&self, image: &NodeImage) -> bool {
        match &self.key {
            Key::Id(id) => image.id == *id,
            Key::Digest(name) | Key::Tag(name) => {
                image.names.iter().any(|other| name::repository(other) == name::repository(name))
            }
        }
    }

    fn with_image(&self, inventory: &'a Inventory) -> Result<Vec<Candidate<'a>>, String> {
        let usable =
            |(node, image): &(NodeId, &NodeImage)| *node != self.node && self.is_named(image) && self.may_use(image);
        let runs =
            |image: &NodeImage| self.cluster_image.is_some() || image.architectures.contains(&self.query.architecture);
        let (mut copies, foreign): (Vec<_>, Vec<_>) =
            inventory.copies(self.key.text()).filter(usable).partition(|(_, image)| runs(image));
        if let (None, Some((node, _))) = (copies.first(), foreign.first()) {
            return Err(format!(
                "node {} has the image, but not for {}",
                self.view.node_name(*node),
                self.query.architecture
            ));
        }
        if let Key::Tag(tag) = &self.key {
            let own = inventory.copies(tag).find(|(node, image)| *node == self.node && self.may_use(image));
            let id = self.meaning(tag, &copies, own.map(|(_, image)| image))?;
            copies.retain(|(_, image)| Some(image.id.as_str()) == id);
        }
        let fresh = copies.into_iter().filter(|(node, _)| self.is_fresh(*node));
        Ok(fresh.map(|(node, image)| Candidate { node, image: &image.id, public: image.public, layers: 0 }).collect())
    }

    /// The image ID that a tag stands for. Nodes that copied the tag count only if no other has it, and never against the
    /// node's `own` image, which may be newer. If nodes disagree, the image that the service already runs is taken;
    /// failing that, none is.
    fn meaning(
        &self,
        tag: &String,
        copies: &[(NodeId, &'a NodeImage)],
        own: Option<&'a NodeImage>,
    ) -> Result<Option<&'a str>, String> {
        let ids = |counts: &dyn Fn(NodeId, &NodeImage) -> bool| -> BTreeMap<&'a str, NodeId> {
            let counted = copies.iter().filter(|(node, image)| counts(*node, image));
            counted.map(|(node, image)| (image.id.as_str(), *node)).collect()
        };
        let mut claimed = ids(&|_, image| !image.copied_tags.contains(tag));
        if claimed.is_empty() {
            if let Some(own) = own {
                return Ok(Some(&own.id));
            }
            claimed = ids(&|_, _| true);
        }
        if claimed.len() <= 1 {
            return Ok(claimed.into_keys().next());
        }
        let runs = |task: &&std::sync::Arc<Task>| {
            task.status.state == TaskState::Running && task.spec.container.image == self.query.need.image
        };
        let nodes: BTreeSet<NodeId> =
            self.view.tasks_of_service(self.service).filter(runs).filter_map(|t| t.node).collect();
        let running = ids(&|node, _| nodes.contains(&node));
        if running.len() == 1 {
            return Ok(running.into_keys().next());
        }
        let show = |(id, node): (&str, NodeId)| {
            let short: String = id.trim_start_matches("sha256:").chars().take(12).collect();
            format!("{short} on {}", self.view.node_name(node))
        };
        let shown: Vec<String> = claimed.into_iter().take(NAMED_MAX).map(show).collect();
        Err(format!(
            "nodes have different images named {tag} ({}): use the image ID, or run \"swarm image push --cluster\" on \
             the node that has the right one",
            shown.join(", ")
        ))
    }

    /// The nodes that have the most of the missing layers. A layer of an unrelated image is shared only if that image
    /// is public or the stack's own, because knowing a chain ID proves nothing.
    fn with_layers(&self, inventory: &'a Inventory) -> Vec<Candidate<'a>> {
        let need = &self.query.need;
        let shared = |image: &NodeImage| {
            need.is_open(image.public, &image.stacks) || (self.is_named(image) && self.may_use(image))
        };
        for (at, layer) in self.query.layers.iter().enumerate().rev() {
            let copies = inventory.copies(layer).filter(|(node, image)| self.is_fresh(*node) && shared(image));
            let found: Vec<_> = copies
                .map(|(node, image)| Candidate { node, image: &image.id, public: image.public, layers: at + 1 })
                .collect();
            if !found.is_empty() {
                return found;
            }
        }
        Vec::new()
    }
}
