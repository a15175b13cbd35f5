//! Takes each stack of a planned restore from one [`RestoreStep`] to the next.

use super::upgrade::FailedInstallation;
use super::{find, is_installed, is_moving, members, rename, store, undo, upgrade};
use crate::control::backup::{set_paused, start_held_restore};
use crate::control::volume::cancel_move;
use crate::copies::{self, Verdict};
use crate::health::progress::{self, State};
use crate::model::*;
use crate::spec::Refusal;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::volume_move::plan::{Move, kept_name};
use crate::{Cause, NodeId, WallTime, plan};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Stacks of one run that download at a time. Each runs restic, and the first ones should be back first.
const DOWNLOADS_MAX: usize = 4;
/// How long a stack may have no service on its way before the restore reports those that do not run.
const BLOCKED_TIME: Duration = Duration::from_secs(15);
/// The same if some are failing. A database may take a while to replay its log, and its clients crash until then.
const FAILING_TIME: Duration = Duration::from_secs(120);

/// An undo returns to code and data that have run together, so it watches only for a service that cannot start at all.
const UNDO_WATCH: Duration = Duration::from_secs(1);

/// For each stack that is starting: since when its most hopeful service has had this readiness.
pub type Stalls = BTreeMap<String, (Readiness, WallTime)>;

/// How long a restore waits for a service that does not run yet, from shortest to longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    Failed,
    Blocked,
    /// That may pass once another service is ready.
    Failing,
    Starting,
}

/// `None` if the restore need not wait for the service. Otherwise with the reason.
pub fn readiness(view: &View, stack: &StackRestore, service: &Service, now: WallTime) -> Option<(Readiness, String)> {
    let progress = progress::of_service(view, service, None, now);
    let reason = progress.reason.unwrap_or_else(|| "it has only just started".into());
    let readiness = match progress.state {
        State::Ready | State::Completed | State::Scheduled | State::Idle | State::Canary => return None,
        // A user wants it to stay stopped.
        State::Stopped if reason.cause == Cause::Stopped => return None,
        State::Failed | State::RolledBack => Readiness::Failed,
        State::Blocked | State::Paused | State::Stopped => Readiness::Blocked,
        State::Watching if progress.has_restarted => Readiness::Failing,
        State::Watching if stack.checkpoint.is_some() && has_run_for(view, service, UNDO_WATCH, now) => return None,
        State::Failing => Readiness::Failing,
        State::Working | State::Watching => Readiness::Starting,
    };
    Some((readiness, reason.text))
}

fn has_run_for(view: &View, service: &Service, time: Duration, now: WallTime) -> bool {
    let mut tasks = view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    tasks.all(|task| task.up_since.is_some_and(|since| now.since(since) >= time))
}

/// Changes the run as far as `view` allows. Returns the changes of other objects that go with it.
pub fn advance(view: &View, run: &mut RestoreRun, stalls: &mut Stalls, now: WallTime) -> Txn {
    let (mut txn, members) = (Txn { wall: now, ..Txn::default() }, members(view));
    let mut downloads = run.stacks.iter().filter(|stack| stack.step == RestoreStep::Downloading).count();
    for (place, stack) in (0..).zip(&mut run.stacks) {
        let mut step = Step { view, order: &run.order, id: run.id, stack, txn: &mut txn };
        let (before, name) = (step.stack.step, step.stack.name.clone());
        if run.order.scope.is_recovery() && before < RestoreStep::Installing {
            run.warnings.extend(step.leave_returned());
        }
        match before {
            _ if run.order.is_rename
                && let Some(why) = rename::obstacle(view, step.stack) =>
            {
                step.fail(why)
            }
            // Nobody would ask again for the migrations that a promotion repeats.
            RestoreStep::Queued if run.order.scope == RestoreScope::Volumes && step.rival().is_some() => {}
            RestoreStep::Queued if run.order.is_rename && !rename::has_copies(view, step.stack) => {}
            // The data is converted as the old version has left it.
            RestoreStep::Queued if run.order.is_upgrade && !has_stopped(view, step.stack) => {}
            // A replay runs in the database's own image.
            RestoreStep::Queued if is_replayed(step.stack) && !has_images(step.stack, &run.images) => {}
            RestoreStep::Queued if downloads < DOWNLOADS_MAX || step.stack.volumes.is_empty() => {
                downloads += usize::from(!step.stack.volumes.is_empty());
                // Below feature level 5, only their times tell the moves of two stacks apart.
                step.start(WallTime(now.0 + place)).unwrap_or_else(|refusal| step.fail(refusal.to_string()));
            }
            RestoreStep::Downloading | RestoreStep::Stopping | RestoreStep::Installing => {
                step.replace_data(&run.images)
            }
            RestoreStep::Starting => step.wait(members.get(name.as_str()).map_or(&[], Vec::as_slice), stalls, now),
            RestoreStep::Queued | RestoreStep::Done | RestoreStep::Failed => {}
        }
        if stack.step != before {
            tracing::info!(restore = run.id, stack = name, step = ?stack.step, errors = stack.errors.join("; "), "a restore goes on");
        }
    }
    if run.stacks.iter().all(|stack| stack.step.has_ended()) && run.images.iter().all(|image| image.has_ended) {
        run.ended = Some(now);
        if run.order.scope == RestoreScope::Cluster && !view.is_drill() {
            txn.changes.extend(set_paused(view, false));
        }
    }
    txn
}

fn is_replayed(stack: &StackRestore) -> bool {
    stack.volumes.iter().any(|volume| volume.source.replay_until.is_some())
}

fn has_images(stack: &StackRestore, images: &[ImageRestore]) -> bool {
    images.iter().all(|image| image.has_ended || !stack.images.contains(&image.id))
}

fn has_stopped(view: &View, stack: &StackRestore) -> bool {
    stack.held.iter().filter_map(|id| view.service(*id)).all(|service| plan::has_stopped(view, service))
}

/// Starts the downloads of a planned run at once, and fails if one of them cannot start.
pub fn begin(view: &View, run: &mut RestoreRun, now: WallTime) -> Result<Txn, Refusal> {
    let mut txn = Txn { wall: now, ..Txn::default() };
    for (place, stack) in (0..).zip(&mut run.stacks) {
        Step { view, order: &run.order, id: run.id, stack, txn: &mut txn }.start(WallTime(now.0 + place))?;
    }
    Ok(txn)
}

/// Ends a rename that has not switched to the new name. The old stack then starts again.
pub(super) fn abort(view: &View, run: &mut RestoreRun, error: &str, txn: &mut Txn) {
    for stack in run.stacks.iter_mut().filter(|stack| stack.step < RestoreStep::Starting) {
        Step { view, order: &run.order, id: run.id, stack, txn }.fail(error.to_owned());
    }
}

/// Ends a run before it replaces more data. For one that has ended, starts the services that it has left stopped.
pub fn cancel(view: &View, id: u64, now: WallTime) -> Result<Txn, Refusal> {
    let (mut run, mut txn) = (find(view, id)?.clone(), Txn { wall: now, ..Txn::default() });
    let is_installing = |stack: &&StackRestore| {
        stack.step == RestoreStep::Installing && upgrade::failed_installation(view, stack, now).is_none()
    };
    if let Some(stack) = run.stacks.iter().find(is_installing) {
        return Err(Refusal::NotNow(format!(
            "restore {id} is putting the volumes of {} in place, which cannot be undone halfway; try again in a moment",
            stack.name
        )));
    }
    if run.ended.is_some() && !run.stacks.iter().any(|stack| stack.is_holding) {
        return Err(Refusal::NotNow(format!("restore {id} has ended")));
    }
    for stack in &mut run.stacks {
        stack.is_holding &= run.ended.is_none();
        if !stack.step.has_ended() {
            let error =
                if stack.step == RestoreStep::Starting { "cancelled after its data was restored" } else { "cancelled" };
            Step { view, order: &run.order, id, stack, txn: &mut txn }.fail(error.to_owned());
        }
    }
    if run.ended.is_none() && (!run.is_planned || run.images.iter().any(|image| !image.has_ended)) {
        run.errors.push("cancelled".to_owned());
    }
    run.ended.get_or_insert(now);
    Ok(store(view, run, txn))
}

/// Lets a one-shot run that a rollback has marked as skipped.
fn end_skip(old: &Service) -> Option<Txn> {
    old.one_shot.skipped?;
    let new = Service { one_shot: OneShotRecord { skipped: None, ..old.one_shot.clone() }, ..old.clone() };
    Some(Txn {
        preconditions: vec![Precondition::Version(ObjectRef::Service(old.id), old.meta.version)],
        changes: vec![Change::Replace(Object::Service(Arc::new(new)))],
        ..Txn::default()
    })
}

struct Step<'a> {
    view: &'a View,
    order: &'a RestoreOrder,
    id: u64,
    stack: &'a mut StackRestore,
    txn: &'a mut Txn,
}

impl Step<'_> {
    /// The ID of another run that is replacing this stack's data.
    fn rival(&self) -> Option<u64> {
        let is_at_work = |other: &StackRestore| {
            other.name == self.stack.name && (RestoreStep::Downloading..RestoreStep::Starting).contains(&other.step)
        };
        let mut others = self.view.restores().iter().filter(|run| run.id != self.id);
        others.find(|run| run.stacks.iter().any(is_at_work)).map(|run| run.id)
    }

    fn start(&mut self, started: WallTime) -> Result<(), Refusal> {
        let (view, name) = (self.view, self.stack.name.clone());
        if let Some(id) = self.rival() {
            return Err(Refusal::NotNow(format!(
                "restore {id} is at work on {name}; wait, or run \"swarm backup cancel {id}\""
            )));
        }
        let others = view.restores().iter().filter(|run| run.id != self.id);
        let mut inherited = Vec::new();
        for (id, other) in others.flat_map(|run| run.stacks.iter().filter(|it| it.name == name).map(|it| (run.id, it)))
        {
            let is_holding = other.is_holding && other.held.iter().any(|id| view.service(*id).is_some());
            if is_holding && self.order.scope != RestoreScope::Stack {
                return Err(Refusal::NotNow(format!(
                    "restore {id} has left {name} incomplete; run \"swarm stack restore {name}\""
                )));
            }
            inherited.extend(other.held.iter().filter(|id| is_holding && !self.stack.held.contains(id)));
            self.stack.is_incomplete |= is_holding;
        }
        self.stack.held.append(&mut inherited);
        let mut by_node: BTreeMap<NodeId, Vec<(String, RestoreSource)>> = BTreeMap::new();
        self.stack
            .volumes
            .iter()
            .for_each(|it| by_node.entry(it.node).or_default().push((it.name.clone(), it.source.clone())));
        let starts =
            by_node.iter().map(|(to, volumes)| start_held_restore(view, volumes, *to, &self.stack.held, started));
        starts.collect::<Result<Vec<Txn>, Refusal>>()?.into_iter().for_each(|txn| self.txn.append(txn));
        for volume in &mut self.stack.volumes {
            let (name, to) = (&volume.name, volume.node);
            let from = view.volume_by_name(name).map_or(to, |record| record.node);
            volume.lineage = Move { from, to, started, id: 0, names: Vec::new() }.restored(view, name).lineage;
            if view.copies(name).any(|(node, copy)| node == to && copy.content != CopyContent::Removed) {
                volume.kept_as = kept_name(name, started);
            }
            volume.kept_on = Some(from).filter(|node| *node != to && !view.is_node_lost(*node));
        }
        // An upgrade's deploy has taken a checkpoint, which has the old image too.
        if self.order.scope == RestoreScope::Stack && !self.order.is_upgrade {
            self.stack.kept = undo::kept(view, self.stack, started);
        }
        (self.stack.step, self.stack.is_holding) =
            (RestoreStep::Downloading, self.stack.is_incomplete || self.order.is_rename || self.order.is_upgrade);
        Ok(())
    }

    /// Drops the volumes whose node is back with their data, which is newer than any snapshot. Returns a notice for each.
    fn leave_returned(&mut self) -> Vec<String> {
        let view = self.view;
        let is_back = |it: &mut VolumeRestore| {
            let record = view.volume_by_name(&it.name).filter(|record| !view.is_node_lost(record.node));
            record.is_some_and(|record| copies::judge(view, record) == Verdict::Use)
        };
        let mut notices = Vec::new();
        for volume in self.stack.volumes.extract_if(.., is_back) {
            if is_moving(view, &volume) {
                self.txn.append(cancel_move(view, &volume.name, "", self.txn.wall).unwrap_or_default());
            }
            tracing::info!(volume = volume.name, "its data is back, so it is not restored");
            notices.push(format!("volume {} is back with its data, and is not restored", volume.name));
        }
        notices
    }

    fn replace_data(&mut self, images: &[ImageRestore]) {
        let view = self.view;
        match upgrade::failed_installation(view, self.stack, self.txn.wall) {
            Some(FailedInstallation::Undecided) => return,
            // The deploy is taken back once the store shows that the data is unchanged.
            Some(FailedInstallation::NotInstalled) => {
                self.stack.step = RestoreStep::Stopping;
                self.stack.is_incomplete = false;
                return;
            }
            None => {}
        }
        let has_failed = |it: &mut VolumeRestore| !is_moving(view, it) && !is_installed(view, it);
        for failed in self.stack.volumes.extract_if(.., has_failed).collect::<Vec<_>>() {
            let record = view.volume_by_name(&failed.name);
            let why = record.map(|it| it.error.as_str()).filter(|why| !why.is_empty()).unwrap_or("it was cancelled");
            let error = match self.order.is_upgrade {
                true => why.to_owned(),
                false => format!("volume {} was not restored: {why}", failed.name),
            };
            if self.order.is_rename {
                self.txn.append(rename::forget(view, &failed, self.txn.wall));
            }
            if self.order.scope.is_recovery() {
                self.stack.errors.push(error);
            } else {
                self.fail(error);
            }
        }
        let stack = &mut *self.stack;
        if stack.checkpoint.is_some() && stack.step < RestoreStep::Installing {
            undo::hold_running(view, stack);
        }
        match stack.step {
            RestoreStep::Downloading
                if has_images(stack, images) && stack.volumes.iter().all(|it| it.is_downloaded) =>
            {
                (stack.step, stack.is_holding) = (RestoreStep::Stopping, true);
            }
            RestoreStep::Stopping if has_stopped(view, stack) => {
                match undo::switch(view, stack, self.txn.wall) {
                    Ok(txn) => self.txn.append(txn),
                    Err(refused) => return self.fail(refused.to_string()),
                }
                // A rename leaves the volumes that the services mount as they are.
                stack.is_incomplete |= stack.volumes.len() > 1 && !self.order.is_rename;
                // If the installation fails, only the node knows which version the data has.
                stack.is_incomplete |= self.order.is_upgrade;
                stack.step = RestoreStep::Installing;
                // A lost node that is back before this is committed has its tasks and its data.
                let tasks = stack.held.iter().flat_map(|id| view.tasks_of_service(*id)).filter_map(|task| task.node);
                let homes = stack.volumes.iter().filter_map(|it| Some(view.volume_by_name(&it.name)?.node));
                let lost: BTreeSet<NodeId> = tasks.chain(homes).filter(|node| view.is_node_lost(*node)).collect();
                let is_unchanged =
                    |node: &Arc<Node>| Precondition::Version(ObjectRef::Node(node.id), node.meta.version);
                self.txn.preconditions.extend(lost.into_iter().filter_map(|node| view.node(node)).map(is_unchanged));
            }
            RestoreStep::Installing if !stack.volumes.iter().any(|it| is_moving(view, it)) => {
                if self.order.is_rename {
                    match rename::switch(view, stack, &self.order.copy) {
                        Ok(txn) => self.txn.append(txn),
                        Err(refusal) => return self.fail(refusal.to_string()),
                    }
                    stack.name.clone_from(&self.order.copy);
                }
                (stack.step, stack.is_holding, stack.is_incomplete) = (RestoreStep::Starting, false, false);
                // Not earlier: a restore that fails leaves the data of the release that was rolled back.
                let reruns = stack.reruns.iter().filter(|_| !stack.volumes.is_empty());
                reruns.filter_map(|name| end_skip(view.service_by_name(name)?)).for_each(|txn| self.txn.append(txn));
            }
            _ => {}
        }
    }

    fn wait(&mut self, services: &[&Service], stalls: &mut Stalls, now: WallTime) {
        // An upgrade's release judges the services, and may roll some back.
        let judged = if self.order.is_upgrade { &[] } else { services };
        let unready: Vec<_> =
            judged.iter().filter_map(|it| Some((&it.spec.name, readiness(self.view, self.stack, it, now)?))).collect();
        let old_copies: Vec<String> = rename::old_copies(self.view, self.stack)
            .filter(|_| self.order.is_rename)
            .map(|(volume, _)| volume.source.volume.clone())
            .collect();
        let of_copies = old_copies.iter().map(|_| Readiness::Failing);
        if let Some(best) = unready.iter().map(|(_, (readiness, _))| *readiness).chain(of_copies).max() {
            let (last, since) = stalls.entry(self.stack.name.clone()).or_insert((best, now));
            if *last != best && (best == Readiness::Starting || *last == Readiness::Starting) {
                *since = now;
            }
            // Between two attempts, a failing task waits for a node for a moment.
            *last = if *last == Readiness::Failing && best == Readiness::Blocked { *last } else { best };
            let limit = match *last {
                Readiness::Failed => Duration::ZERO,
                Readiness::Blocked => BLOCKED_TIME,
                Readiness::Failing => FAILING_TIME,
                Readiness::Starting => return,
            };
            if now.since(*since) < limit {
                return;
            }
        }
        // A trial is removed as soon as its migrations have ended.
        if services.is_empty() && !self.order.is_fill {
            self.stack.errors.push(format!("{} was removed during the restore", self.stack.name));
        }
        self.stack.errors.extend(old_copies.iter().map(|name| {
            format!(
                "the stack is renamed, but its old volume {name} is left; \"swarm volume rm {name}\" deletes its data"
            )
        }));
        for (name, (_, why)) in unready {
            let mut error = format!("service {name} does not run: {why}");
            TaskStatus::cut(&mut error);
            self.stack.errors.push(error);
        }
        self.stack.step = if self.stack.errors.is_empty() { RestoreStep::Done } else { RestoreStep::Failed };
    }

    /// Cancels the stack's moves, unless one may have replaced its volume already.
    fn fail(&mut self, error: String) {
        if self.order.is_rename && self.stack.step < RestoreStep::Starting {
            for volume in std::mem::take(&mut self.stack.volumes) {
                self.txn.append(rename::forget(self.view, &volume, self.txn.wall));
            }
        } else if matches!(self.stack.step, RestoreStep::Downloading | RestoreStep::Stopping) {
            let cancel = |it: &VolumeRestore| cancel_move(self.view, &it.name, "", self.txn.wall).ok();
            let moving = self.stack.volumes.iter().filter(|it| is_moving(self.view, it));
            let all: Vec<Txn> = moving.filter_map(cancel).collect();
            all.into_iter().for_each(|txn| self.txn.append(txn));
        }
        if self.stack.step < RestoreStep::Installing {
            self.stack.volumes.clear();
            self.stack.kept = None;
            match upgrade::revert(self.view, self.stack, &error, self.txn.wall) {
                Ok(txn) => self.txn.append(txn),
                Err(why) => {
                    self.stack.errors.push(format!("the earlier revision cannot be restored: {why}"));
                    self.stack.is_incomplete = true;
                }
            }
        }
        self.stack.errors.push(error);
        (self.stack.step, self.stack.is_holding) =
            (RestoreStep::Failed, self.stack.is_holding && self.stack.is_incomplete);
    }
}
