//! On each manager: collects the nodes' minutes and the store's events into its own archive, and exchanges hours with the
//! other copies. It needs no leader and no quorum.

use super::attribution::Places;
use super::peer::Remote;
use super::{History, events, until_next_minute};
use crate::Ports;
use crate::backend::Failure;
use crate::peer::fan_out::absence;
use ::history::{Events, Extent, NodeMinute, SPOOL_MINUTES, Wanted, minute_of, split_minute};
use futures_util::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::{Node, NodeRole};
use swarm_core::store::View;
use swarm_core::{NodeId, feature};
use tokio::time::{Instant, sleep};

/// After the end of a minute, by when the nodes have written it.
const ROUND_DELAY: Duration = Duration::from_secs(4);
/// The store keeps only the last few tasks of a slot, so a crash loop has to be watched this often.
const EVENT_INTERVAL: Duration = Duration::from_secs(5);
/// Workers keep a copy too while there are fewer managers than this.
const COPIES: usize = 3;
/// Nodes whose responses are held in memory together.
const CONCURRENT_NODES: usize = 32;

struct Collector {
    history: Arc<History>,
    ports: Ports,
    places: Places,
    /// The events that the store had at the last look, and the new ones that are not written yet.
    seen: BTreeMap<String, Events>,
    unwritten: BTreeMap<String, Events>,
}

pub async fn run(history: Arc<History>, ports: Ports) {
    let (places, seen, unwritten) = Default::default();
    let mut collector = Collector { history, ports, places, seen, unwritten };
    let mut round_due = Instant::now();
    let mut seen_index = None;
    loop {
        if let Some(view) = collector.ports.cluster.known() {
            if seen_index.replace(view.index()) != Some(view.index()) {
                collector.note_events(&view);
            }
            if round_due <= Instant::now() {
                collector.round(&view).await;
                round_due = Instant::now() + until_next_minute(collector.ports.cluster.now(), ROUND_DELAY);
            }
            sleep(EVENT_INTERVAL.min(round_due.saturating_duration_since(Instant::now()))).await;
        } else {
            collector.history.gaps.send_replace(None);
            sleep(Duration::from_secs(1)).await;
            round_due = Instant::now();
        }
    }
}

impl Collector {
    fn note_events(&mut self, view: &View) {
        self.places.learn(view, minute_of(self.ports.cluster.now()));
        let present = events::in_store(view);
        for (stack, events) in &present {
            let new = self.seen.get(stack).map_or_else(|| events.clone(), |seen| events.beyond(seen));
            if !new.is_empty() {
                self.unwritten.entry(stack.clone()).or_default().add(new);
            }
        }
        self.seen = present;
    }

    async fn round(&mut self, view: &View) {
        let mut gaps = Vec::new();
        // Before this manager writes an hour of its own, which a worker's copy would not replace.
        if self.history.gaps.borrow().is_none() {
            self.exchange(view).await;
        }
        let events = std::mem::take(&mut self.unwritten);
        let written = self.history.with_files(move |files| files.archive.add_events(events)).await;
        if let Err(error) = written.and(self.collect(view, &mut gaps).await) {
            tracing::warn!(%error, "failed to collect the history");
            gaps.push(format!("the latest minutes are missing: {error}"));
            // The next look at the store finds the events again.
            self.seen.clear();
        }
        self.exchange(view).await;
        self.history.gaps.send_replace(Some(gaps));
    }

    /// Adds the minutes that the nodes have and the archive lacks. A node that does not respond adds a line to `gaps`.
    async fn collect(&self, view: &View, gaps: &mut Vec<String>) -> Result<(), Failure> {
        let mut gap = |node: NodeId, why: &str| {
            gaps.push(format!("the latest figures of node {} are missing, because it {why}", view.node_name(node)));
        };
        let mut asked = Vec::new();
        for node in view.nodes().filter(|node| !node.has_left()) {
            match obstacle(node) {
                Some(why) => gap(node.id, why),
                None => asked.push(node.id),
            }
        }
        // A node responds with a part of a long backlog. The bound is for one that always claims to have more.
        for _ in 0..SPOOL_MINUTES / 10 {
            let wanted = self.wanted(std::mem::take(&mut asked)).await?;
            let responses =
                stream::iter(wanted).map(|(node, wanted)| async move { (node, self.minutes_of(node, wanted).await) });
            let mut batches = responses.buffer_unordered(CONCURRENT_NODES).chunks(CONCURRENT_NODES);
            while let Some(batch) = batches.next().await {
                let mut contributions = Vec::new();
                for (node, response) in batch {
                    match response {
                        Ok((records, has_more)) => {
                            contributions
                                .extend(records.into_iter().map(|record| self.places.attribute(view, node, record)));
                            asked.extend(has_more.then_some(node));
                        }
                        Err(error) => gap(node, &format!("has not sent them: {error}")),
                    }
                }
                self.history.with_files(move |files| files.archive.add(contributions)).await?;
            }
            if asked.is_empty() {
                break;
            }
        }
        Ok(())
    }

    async fn wanted(&self, nodes: Vec<NodeId>) -> Result<Vec<(NodeId, Wanted)>, Failure> {
        let now = minute_of(self.ports.cluster.now());
        let minutes = now - SPOOL_MINUTES..now;
        let hours = split_minute(minutes.start).0..=split_minute(now).0;
        let mut all: Vec<_> =
            nodes.into_iter().map(|node| (node, Wanted { minutes: minutes.clone(), ..Wanted::default() })).collect();
        self.history
            .with_files(move |files| {
                for number in hours {
                    let Some(hour) = files.archive.read(number, |_| false, Ok)? else { continue };
                    for (node, wanted) in &mut all {
                        wanted.known.insert(number, hour.settled_minutes(node.0));
                    }
                }
                Ok(all)
            })
            .await
    }

    async fn minutes_of(&self, node: NodeId, wanted: Wanted) -> Result<(Vec<NodeMinute>, bool), Failure> {
        if self.ports.cluster.status().node == Some(node) {
            return self.history.with_files(move |files| files.spool.read(&wanted)).await;
        }
        let (mut records, has_more) = Remote::new(&self.ports, node).minutes(&wanted).await?;
        records.retain(|record| wanted.contains(record.minute));
        Ok((records, has_more))
    }

    /// Takes what the other copies have beyond this one, and keeps those on workers current.
    async fn exchange(&self, view: &View) {
        let own = self.ports.cluster.status().node;
        for node in keepers(view).filter(|node| Some(node.id) != own) {
            if let Err(error) = self.exchange_with(node).await {
                tracing::debug!(%error, node = node.display_name(), "failed to exchange hours of the history");
            }
        }
    }

    async fn exchange_with(&self, node: &Node) -> Result<(), Failure> {
        let remote = Remote::new(&self.ports, node.id);
        let is_manager = node.spec.role == NodeRole::Manager;
        let theirs = remote.extents().await?;
        let this_hour = split_minute(minute_of(self.ports.cluster.now())).0;
        let offered: Vec<(i64, Extent)> =
            theirs.range(..=this_hour).rev().map(|(hour, extent)| (*hour, *extent)).collect();
        let (fetched, ours) = self
            .history
            .with_files(move |files| {
                let ours = files.archive.extents();
                // A worker is trusted less, so its copy only fills holes, as after the loss of the only manager.
                let is_wanted = |(hour, extent): &(i64, Extent)| {
                    files.archive.wants(*hour, *extent) && (is_manager || !ours.contains_key(hour))
                };
                Ok((offered.into_iter().filter(is_wanted).map(|(hour, _)| hour).collect::<Vec<_>>(), ours))
            })
            .await?;

        // One damaged hour must not keep the others from being copied.
        let mut outcome = Ok(());
        for hour in fetched {
            let merged = match remote.hour(hour).await {
                Err(error @ Failure::Unavailable(_)) => return Err(error),
                Err(error) => Err(error),
                Ok(file) => self.history.with_files(move |files| files.archive.merge(hour, &file)).await,
            };
            outcome = outcome.and(merged);
        }
        let is_behind = |(hour, extent): &(i64, Extent)| theirs.get(hour).is_none_or(|known| extent.exceeds(*known));
        for (hour, _) in ours.into_iter().rev().filter(|entry| !is_manager && is_behind(entry)) {
            if let Some(file) = self.history.with_files(move |files| files.archive.file(hour)).await? {
                remote.send_hour(hour, file).await?;
            }
        }
        outcome
    }
}

/// Why the node is not asked, as a phrase that follows its name.
fn obstacle(node: &Node) -> Option<&'static str> {
    absence(node.status.state).or((feature::supported_by(node) < 5).then_some("runs an earlier release"))
}

/// The nodes that keep a copy of the history and respond: all managers, and the oldest workers as far as those are needed.
fn keepers(view: &View) -> impl Iterator<Item = &Node> {
    let mut nodes: Vec<&Node> = view.nodes().map(AsRef::as_ref).filter(|node| obstacle(node).is_none()).collect();
    nodes.sort_by_key(|node| (node.spec.role != NodeRole::Manager, node.meta.created.index));
    let managers = nodes.iter().filter(|node| node.spec.role == NodeRole::Manager).count();
    nodes.into_iter().take(managers.max(COPIES))
}
