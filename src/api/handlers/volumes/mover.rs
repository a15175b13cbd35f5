//! The mover: on the Raft leader, drives every move that the store lists.
//!
//! All that must survive a crash is in the store (the phase) or on the target's disk (the staged copy), so every
//! attempt starts by reading the store, and a new leader simply makes the next attempt.
//!
//! A deposed leader may still be running an attempt. It is harmless: passes write to a staging directory only, store
//! writes carry version preconditions, and [`Mover::cut_over`] explains why it cannot install a copy.

use super::peer::volumes_of;
use super::reserve;
use crate::Ports;
use crate::backend::{Arrival, Failure, Pass, VolumeData};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::control::{Refusal, volume as control};
use swarm_core::model::{MovePhase, NodeState};
use swarm_core::store::{Txn, View};
use swarm_core::volume_move::plan::{self, Move, Patience};
use swarm_core::{NodeId, WallTime, feature, volume};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How soon a change of leadership, or a new or cancelled move, is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// While tasks are stopping, when every wait adds to their downtime.
const CUTOVER_POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs until it is dropped, on every node, and acts while this node is the leader.
pub async fn run(ports: Ports) {
    let mut movers: BTreeMap<Move, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut reserver = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let status = ports.cluster.status();
        let leads = status.leader.is_some() && status.leader == status.node;
        let Some(view) = ports.cluster.known().filter(|view| leads && feature::active(view)) else {
            movers.clear();
            reserver = None;
            continue;
        };
        reserver.get_or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(reserve::run(ports.clone()))));
        let moves = plan::moves(&view);
        movers.retain(|key, task| moves.contains(key) && !task.is_finished());
        for key in moves {
            let mover = Mover { ports: ports.clone(), plan: key.clone() };
            movers.entry(key).or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(mover.drive())));
        }
    }
}

struct Mover {
    ports: Ports,
    plan: Move,
}

/// Why an attempt ended early.
enum Setback {
    /// The move was finished or cancelled by somebody else.
    Over,
    Retry(String),
    GiveUp(String),
    /// The target has a volume of this name that must not be replaced. The move is given up.
    Occupied(String),
}

impl Mover {
    async fn drive(self) {
        let volumes = self.plan.names.join(", ");
        let mut patience = Patience::default();
        let (reason, occupied) = loop {
            let began = Instant::now();
            match self.attempt().await {
                Ok(()) => return tracing::info!(volumes, to = %self.plan.to, "moved volumes"),
                Err(Setback::Over) => return,
                Err(Setback::GiveUp(reason)) => break (reason, false),
                Err(Setback::Occupied(reason)) => break (reason, true),
                Err(Setback::Retry(reason)) => {
                    let view = self.ports.cluster.known().unwrap_or_default();
                    if patience.is_exhausted(&view, &self.plan, began.elapsed() + RETRY_DELAY) {
                        break (reason, false);
                    }
                    tracing::info!(volumes, reason, "a volume move was interrupted; retrying");
                    sleep(RETRY_DELAY).await;
                }
            }
        };
        tracing::warn!(volumes, reason, "cancelling a volume move");
        let cancel = |view: &View, name: &str, now| {
            let txn = control::cancel_move(view, name, &reason, now)?;
            Ok(if occupied { plan::without_stale(txn, self.plan.to) } else { txn })
        };
        while let Err(Setback::Retry(_)) = self.commit(cancel).await {
            sleep(RETRY_DELAY).await;
        }
    }

    async fn attempt(&self) -> Result<(), Setback> {
        let (view, phase) = self.read().await?;
        self.check_nodes(&view)?;
        // From its installation on, the copy must be safe from a prune on the target.
        let (to, target) = (self.plan.to, self.node(self.plan.to)?);
        target.expect(plan::expected(&view).remove(&to).unwrap_or_default()).await.map_err(self.on(to))?;
        if phase == MovePhase::Copy {
            for image in plan::images(&view, &self.plan.names) {
                target.fetch_image(image).await.map_err(self.on(to))?;
            }
            self.copy_live(&view).await?;
            // Nothing is stopped for a move that is already known to fail.
            self.source_is_unused().await?;
            let (view, _) = self.read().await?;
            self.check_nodes(&view)?;
            plan::check_target(&view, &self.plan.names, to).map_err(Setback::GiveUp)?;
            self.commit(control::begin_cutover).await?;
        }
        self.wait_until_unused().await?;
        self.cut_over(&view).await
    }

    /// Copies while the tasks run, until another pass would not shorten the last one.
    async fn copy_live(&self, view: &View) -> Result<(), Setback> {
        let mut costs = Vec::new();
        while !plan::has_converged(&costs) {
            let mut cost = 0;
            for name in &self.plan.names {
                cost += self.pass(name, &self.plan.arrival(view, name), false).await?.as_ref().map_or(0, plan::cost);
            }
            costs.push(cost);
        }
        Ok(())
    }

    async fn wait_until_unused(&self) -> Result<(), Setback> {
        loop {
            let view = self.ports.cluster.known().unwrap_or_default();
            self.plan.phase(&view).ok_or(Setback::Over)?;
            self.check_nodes(&view)?;
            let idle = self.plan.names.iter().all(|name| volume::is_idle(&view, name));
            if idle && self.source_is_unused().await? {
                return Ok(());
            }
            sleep(CUTOVER_POLL_INTERVAL).await;
        }
    }

    /// Asks the source, which also knows the containers that the store does not.
    async fn source_is_unused(&self) -> Result<bool, Setback> {
        let (source, mut unused) = (self.node(self.plan.from)?, true);
        for name in &self.plan.names {
            let inventory = source.inventory(Some(name), false).await.map_err(self.on(self.plan.from))?;
            let copy = plan::check_source(name, &self.name(self.plan.from), &inventory).map_err(Setback::GiveUp)?;
            unused &= !copy.in_use;
        }
        Ok(unused)
    }

    /// The store is read *after* the tickets were issued. If it still lists this move, the target's copy was not live
    /// at that moment, and whatever could make it live later expires the tickets.
    async fn cut_over(&self, view: &View) -> Result<(), Setback> {
        let mut tickets = Vec::new();
        for name in &self.plan.names {
            tickets
                .extend(self.pass(name, &self.plan.arrival(view, name), true).await?.map(|pass| (name, pass.ticket)));
        }
        let (view, _) = self.read().await?;
        // A target that is only restarting is retried; one that was drained meanwhile would leave the tasks waiting.
        if view.node(self.plan.to).is_some_and(|node| node.spec.availability != swarm_core::model::Availability::Active)
        {
            return Err(Setback::GiveUp(format!("{} no longer takes tasks", self.name(self.plan.to))));
        }
        let target = self.node(self.plan.to)?;
        for (name, ticket) in tickets {
            target.install(name, &self.plan.arrival(&view, name), &ticket).await.map_err(self.on(self.plan.to))?;
        }
        self.commit(control::finish_move).await
    }

    /// `None` if an earlier attempt has already installed the volume.
    async fn pass(&self, name: &str, arrival: &Arrival, last: bool) -> Result<Option<Pass>, Setback> {
        let (from, to, began) = (self.plan.from, self.plan.to, Instant::now());
        let (source, target) = (self.node(from)?, self.node(to)?);
        let Some(index) = target.begin_pass(name, arrival).await.map_err(self.on(to))? else { return Ok(None) };
        let stream = source.send(name, index, last).await.map_err(self.on(from))?;
        let pass = target.receive(name, stream).await.map_err(self.on(to))?;
        let (bytes, changes, took) = (pass.data_bytes, pass.changes, began.elapsed());
        tracing::info!(volume = name, last, bytes, changes, ?took, "copied a pass of a volume move");
        Ok(Some(pass))
    }

    /// A linearizable view in which this move is still under way.
    async fn read(&self) -> Result<(View, MovePhase), Setback> {
        let view = self.ports.cluster.read().await.map_err(|error| Setback::Retry(error.0))?;
        let phase = self.plan.phase(&view).ok_or(Setback::Over)?;
        Ok((view, phase))
    }

    /// Takes one step for all volumes of the move, in one transaction.
    async fn commit(&self, step: impl Fn(&View, &str, WallTime) -> Result<Txn, Refusal>) -> Result<(), Setback> {
        let (view, now) = (self.read().await?.0, self.ports.cluster.now());
        let txn = plan::for_each(&self.plan.names, |name| step(&view, name, now));
        let txn = txn.map_err(|refusal| Setback::GiveUp(refusal.to_string()))?;
        self.ports.cluster.submit(txn).await.map_err(|error| Setback::Retry(error.to_string()))
    }

    fn check_nodes(&self, view: &View) -> Result<(), Setback> {
        for id in [self.plan.from, self.plan.to] {
            let node = view.node(id).ok_or_else(|| Setback::GiveUp(format!("node {id} was removed")))?;
            if node.status.state != NodeState::Ready {
                let obstacle = volume::obstacle(view, id).unwrap_or_default();
                return Err(Setback::Retry(format!("{} {obstacle}", view.node_name(id))));
            }
        }
        Ok(())
    }

    fn node(&self, node: NodeId) -> Result<Arc<dyn VolumeData>, Setback> {
        volumes_of(&self.ports, node).map_err(self.on(node))
    }

    fn name(&self, node: NodeId) -> String {
        self.ports.cluster.known().unwrap_or_default().node_name(node)
    }

    /// Classifies the failure of a request to `node`.
    fn on(&self, node: NodeId) -> impl FnOnce(Failure) -> Setback {
        move |failure| {
            let reason = format!("{}: {failure}", self.name(node));
            match failure {
                Failure::Unavailable(_) => Setback::Retry(reason),
                Failure::Conflict(_) if node == self.plan.to => Setback::Occupied(reason),
                _ => Setback::GiveUp(reason),
            }
        }
    }
}
