//! The leader's record of downloads in progress. Each has a ticket, and holds claims that make other nodes wait: on an
//! image or on layers that it pulls from the registry, or on an upload slot of its source.

use super::inventory::Inventory;
use super::name::Key;
use super::sources::{Candidate, Search};
use super::{Answer, Grant, NodeImage, Query, Source};
use crate::model::NodeState;
use crate::store::View;
use crate::{Mono, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Downloads of layers that one node serves at a time.
pub const UPLOADS_MAX: usize = 3;
/// Nodes tried for one step before the registry is.
pub const SOURCES_MAX: usize = 8;
/// A download without progress for this long loses its claims.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// So does one that takes longer than this, whatever it reports.
pub(super) const CLAIM_TIME_MAX: Duration = Duration::from_secs(600);
/// How long a new leader waits for the reports of all ready nodes.
pub(super) const WARM_UP: Duration = Duration::from_secs(5);
/// How long failed pulls are remembered.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);
/// Layers in one query: more than an image can have.
const LAYERS_MAX: usize = 128;
/// Downloads with claims for each node.
const DOWNLOADS_MAX: usize = 256;

#[derive(Debug)]
struct Download {
    node: NodeId,
    /// The stack of a restricted task. Its claims delay only that stack, since a token can name a slow registry.
    only_for: Option<String>,
    started: Mono,
    progressed: Mono,
    /// The name and architecture that it pulls.
    image: Option<String>,
    /// The chain IDs that it pulls.
    layers: Vec<String>,
    source: Option<(NodeId, Grant)>,
}

/// Tracks images and downloads for one leader term.
#[derive(Debug)]
pub struct Tracker {
    started: Mono,
    inventory: Inventory,
    downloads: BTreeMap<u64, Download>,
    /// By claim: how many pulls have failed, and when the last did.
    failures: BTreeMap<String, (u32, Mono)>,
}

impl Tracker {
    pub fn new(now: Mono) -> Self {
        Self { started: now, inventory: Inventory::default(), downloads: BTreeMap::new(), failures: BTreeMap::new() }
    }

    /// Replaces the list of a node's images.
    pub fn report(&mut self, node: NodeId, images: Vec<NodeImage>) {
        self.inventory.report(node, images);
    }

    /// The node is unreachable, and no source until it reports again.
    pub fn forget(&mut self, node: NodeId) {
        self.inventory.forget(node);
    }

    /// Decides the next step of the download `ticket` of `node`. This ends its previous step.
    pub fn query(&mut self, now: Mono, view: &View, ticket: u64, node: NodeId, query: &Query) -> Answer {
        self.expire(now);
        let previous = self.downloads.remove(&ticket);
        let (started, image) = previous.map_or((now, None), |previous| (previous.started, previous.image));
        let only_for = query.need.restricted.then(|| query.need.stack.clone());
        let mut download =
            Download { node, only_for, started, progressed: now, image, layers: Vec::new(), source: None };
        if download.image.is_none() {
            download.started = now;
        }
        let answer = self.decide(now, view, ticket, query, &mut download).unwrap_or_else(Answer::Unavailable);
        if download.image.is_some() || download.source.is_some() || !download.layers.is_empty() {
            self.downloads.insert(ticket, download);
        }
        answer
    }

    fn decide(
        &self,
        now: Mono,
        view: &View,
        ticket: u64,
        query: &Query,
        download: &mut Download,
    ) -> Result<Answer, String> {
        if query.layers.len() > LAYERS_MAX {
            return Err(format!("an image cannot have more than {LAYERS_MAX} layers"));
        }
        // Nodes spread their reconnects over the overload grace, and may need a second attempt.
        let [nodes, ..] = view.counts();
        let is_new = now.since(self.started) < WARM_UP + crate::dispatch::overload_grace(nodes) * 2;
        let search = match Search::new(view, download.node, query) {
            // A new leader may not have applied the log up to the task yet.
            Err(_) if is_new => return Ok(Answer::Wait("waiting for the new leader".to_owned())),
            search => search?,
        };
        let mut ready = view.nodes().filter(|node| node.status.state == NodeState::Ready && node.id != download.node);
        if is_new && ready.any(|node| !self.inventory.has_reported(node.id)) {
            return Ok(Answer::Wait("waiting for the nodes to report their images to the new leader".to_owned()));
        }
        if self.downloads.values().filter(|other| other.node == download.node).count() >= DOWNLOADS_MAX {
            return Ok(Answer::Wait("waiting for other downloads of this node".to_owned()));
        }
        let candidates = match query.tried.len() < SOURCES_MAX {
            true => search.candidates(&self.inventory),
            false => Err(format!("gave up after {SOURCES_MAX} nodes")),
        };
        let note = match candidates {
            Ok(candidates) if !candidates.is_empty() => {
                let Some(best) = self.least_busy(&candidates, ticket) else {
                    return Ok(Answer::Wait("waiting for a node with a free upload slot".to_owned()));
                };
                let (node, grant) = (best.node, best.grant(query));
                download.source = Some((node, grant.clone()));
                let (node_name, cluster_image) = (view.node_name(node), search.cluster_image.is_some());
                return Ok(Answer::Peer(Source { node, node_name, grant, public: best.public, cluster_image }));
            }
            Ok(_) => String::new(),
            Err(note) => note,
        };
        if let Some(reason) = search.awaited(&self.inventory) {
            return Ok(Answer::Wait(reason));
        }
        if let Key::Id(_) = search.key {
            return Err(if note.is_empty() { "no other node can supply it".to_owned() } else { note });
        }
        let image = format!("{} {}", search.key.text(), query.architecture);
        if let Some(puller) = self.puller(query.layers.first().unwrap_or(&image), &query.need.stack) {
            return Ok(Answer::Wait(format!("waiting for node {} to pull it", view.node_name(puller))));
        }
        match query.layers.is_empty() {
            true => download.image = Some(image),
            false => download.layers.clone_from(&query.layers),
        }
        Ok(Answer::Registry(note))
    }

    /// `None` if all have [`UPLOADS_MAX`] uploads. Manifests are small and need no slot. The ticket breaks ties.
    fn least_busy<'a>(&self, candidates: &[Candidate<'a>], ticket: u64) -> Option<Candidate<'a>> {
        let mut uploads: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (node, grant) in self.downloads.values().filter_map(|download| download.source.as_ref()) {
            *uploads.entry(*node).or_default() += usize::from(!grant.layers.is_empty());
        }
        let load = |candidate: &Candidate| uploads.get(&candidate.node).copied().unwrap_or(0);
        let (before, after) = candidates.split_at((ticket % candidates.len() as u64) as usize);
        let best = after.iter().chain(before).min_by_key(|candidate| load(candidate))?;
        (best.layers == 0 || load(best) < UPLOADS_MAX).then_some(*best)
    }

    /// The node to wait for. One node pulls at a time. From the second failure on, each doubles that number, so that a
    /// thousand nodes do not take turns to find out that a registry is down.
    fn puller(&self, claim: &String, stack: &String) -> Option<NodeId> {
        let failures = self.failures.get(claim).map_or(0, |(count, _)| *count);
        let allowed = 1usize << failures.saturating_sub(1).min(16);
        let counts = |other: &&Download| other.only_for.as_ref().is_none_or(|only| only == stack);
        let claims = |other: &&Download| other.image.as_ref() == Some(claim) || other.layers.contains(claim);
        self.downloads.values().filter(counts).filter(claims).nth(allowed - 1).map(|other| other.node)
    }

    /// The download is making progress.
    pub fn progress(&mut self, now: Mono, ticket: u64) {
        if let Some(download) = self.downloads.get_mut(&ticket) {
            download.progressed = now;
        }
    }

    /// Releases the claims of a download.
    pub fn finish(&mut self, now: Mono, ticket: u64, succeeded: bool) {
        let Some(download) = self.downloads.remove(&ticket) else { return };
        for claim in download.image.into_iter().chain(download.layers) {
            if succeeded {
                self.failures.remove(&claim);
            } else if download.only_for.is_none() || !claim.starts_with("sha256:") {
                let (count, at) = self.failures.entry(claim).or_default();
                (*count, *at) = (count.saturating_add(1), now);
            }
        }
    }

    /// What `source` may send to `requester`, which has presented `ticket`.
    pub fn grant(&self, ticket: u64, requester: NodeId, source: NodeId) -> Option<Grant> {
        let (named, grant) =
            self.downloads.get(&ticket).filter(|download| download.node == requester)?.source.as_ref()?;
        (*named == source).then(|| grant.clone())
    }

    fn expire(&mut self, now: Mono) {
        let is_stuck =
            |it: &Download| now.since(it.progressed) >= STALL_TIMEOUT || now.since(it.started) >= CLAIM_TIME_MAX;
        let stuck: Vec<u64> = self.downloads.iter().filter(|(_, it)| is_stuck(it)).map(|(ticket, _)| *ticket).collect();
        stuck.into_iter().for_each(|ticket| self.finish(now, ticket, false));
        self.failures.retain(|_, (_, at)| now.since(*at) < FAILURE_MEMORY);
    }
}
