//! The controller that carries out every restore that the store lists.
//!
//! Each step is decided on the store alone and requires the version of the cluster's record, so a new leader simply goes
//! on. Its requests read a target or add a copy of an image or a volume, so a late one is harmless.

use super::advance::{Stalls, abort, advance};
use super::{plan, rename, store};
use crate::backup::checkpoint::Capture;
use crate::backup::choice::Catalog;
use crate::backup::snapshot::Snapshot;
use crate::backup::{Location, find_target};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::model::{ImageRestore, Node, NodeState, RestoreRun, RestoreStep};
use crate::store::{Txn, View};
use crate::trash::Captured;
use crate::{Mono, NodeId, copies, image};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Of one run at a time. Each runs restic.
const CALLS_MAX: usize = 4;
/// Requests of one run that are repeated because a node was unavailable.
const RETRIES_MAX: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A host that has just died still counts as up. So a restore that finds nothing lost keeps looking for this long.
const DETECTION_TIME: Duration = Duration::from_secs(15);
/// Services become ready by the passing of time too.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub enum Request {
    List(Location),
    /// Load the image on this manager.
    LoadImage(Location, ImageRestore),
    /// Copy the volumes of a stack that is being renamed into the node's trash.
    Copy(NodeId, Capture),
}

#[derive(Debug)]
pub enum Response {
    Listed(Vec<Snapshot>),
    Loaded(NodeId),
    Copied(Captured),
}

#[derive(Debug, Default)]
pub struct Restorer {
    jobs: BTreeMap<u64, Job>,
    /// All runs are in one record, so there is one write at a time. With its run.
    writing: Option<(OpId, u64)>,
}

#[derive(Debug, Default)]
struct Job {
    calls: BTreeMap<OpId, Request>,
    catalog: Catalog,
    /// By name and ID: the node that has the image now.
    loaded: BTreeMap<(String, String), Result<NodeId, String>>,
    /// For a rename.
    copied: BTreeMap<NodeId, Result<Captured, String>>,
    stalls: Stalls,
    retries: u32,
    resume_at: Mono,
    /// Its plan does not fit into the store.
    is_too_large: bool,
}

impl Controller for Restorer {
    const NAME: &'static str = "restores";
    const INTERVAL: Duration = Duration::from_millis(100);
    type Request = Request;
    type Response = Result<Response, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        match input {
            Input::Response(op, response) => {
                if let Some(job) = self.jobs.values_mut().find(|job| job.calls.contains_key(&op)) {
                    job.accept(op, response, now.mono);
                }
            }
            Input::Written(_, outcome) => {
                let job = self.writing.take().and_then(|(_, id)| self.jobs.get_mut(&id));
                if let Some(job) = job.filter(|_| outcome != WriteOutcome::Applied) {
                    job.is_too_large = matches!(outcome, WriteOutcome::TooLarge { .. });
                    job.resume_at = now.mono + POLL_INTERVAL;
                }
            }
            Input::Wake | Input::Read(..) => {}
        }
        let active = || view.restores().iter().filter(|run| run.ended.is_none());
        let ended = self.jobs.extract_if(.., |id, _| active().all(|run| run.id != *id));
        ended.flat_map(|(_, job)| job.calls.into_keys()).for_each(|op| effects.cancel(op));
        for old in active() {
            effects.wake_at(now.mono + POLL_INTERVAL);
            let (job, mut run) = (self.jobs.entry(old.id).or_default(), RestoreRun::clone(old));
            if self.writing.is_some() || now.mono < job.resume_at {
                continue;
            }
            let mut txn = Txn { wall: now.leader, ..Txn::default() };
            if run.is_planned {
                job.load_images(view, &mut run, &mut txn, effects);
                if let Err(error) = job.copy_volumes(view, &mut run, effects) {
                    abort(view, &mut run, &error, &mut txn);
                }
                txn.append(advance(view, &mut run, &mut job.stalls, now.leader));
            } else {
                job.plan(view, &mut run, now, effects);
            }
            if run != **old {
                if run.ended.is_some() {
                    effects.succeeded();
                }
                self.writing = Some((effects.write(store(view, run, txn)), old.id));
            }
        }
    }
}

impl Job {
    fn accept(&mut self, op: OpId, response: Result<Response, CallError>, now: Mono) {
        match (self.calls.remove(&op), response) {
            (_, Err(error)) if error.kind == CallErrorKind::Unavailable && self.retries < RETRIES_MAX => {
                (self.retries, self.resume_at) = (self.retries + 1, now + RETRY_DELAY);
            }
            (Some(Request::List(location)), Ok(Response::Listed(all))) => self.catalog.insert(&location, Ok(all)),
            (Some(Request::List(location)), Err(error)) => self.catalog.insert(&location, Err(error.message)),
            (Some(Request::LoadImage(_, it)), Ok(Response::Loaded(node))) => {
                drop(self.loaded.insert((it.name, it.id), Ok(node)))
            }
            (Some(Request::LoadImage(_, it)), Err(error)) => {
                drop(self.loaded.insert((it.name, it.id), Err(error.message)))
            }
            (Some(Request::Copy(node, _)), Ok(Response::Copied(captured))) => {
                drop(self.copied.insert(node, Ok(captured)))
            }
            (Some(Request::Copy(node, _)), Err(error)) => drop(self.copied.insert(node, Err(error.message))),
            _ => {}
        }
    }

    /// The first step of a rename. An error ends it.
    fn copy_volumes(
        &mut self,
        view: &View,
        run: &mut RestoreRun,
        effects: &mut Effects<Request>,
    ) -> Result<(), String> {
        if run.order.is_rename && self.is_too_large {
            return Err("its services, secrets and history are too large for one write".to_owned());
        }
        let Some(stack) = run.stacks.iter_mut().find(|stack| run.order.is_rename && stack.step == RestoreStep::Queued)
        else {
            return Ok(());
        };
        for (node, capture) in rename::captures(view, stack)? {
            let is_called = self.calls.values().any(|call| matches!(call, Request::Copy(other, _) if *other == node));
            match self.copied.get(&node) {
                Some(Ok(captured)) => rename::note_copies(stack, captured),
                Some(Err(why)) => return Err(format!("{} cannot copy the volumes: {why}", view.node_name(node))),
                None if is_called => {}
                None => self.call(Request::Copy(node, capture), effects),
            }
        }
        Ok(())
    }

    fn plan(&mut self, view: &View, run: &mut RestoreRun, now: Now, effects: &mut Effects<Request>) {
        // The first may have the newest copy of any volume, and the second is about to be either back or lost.
        let is_undecided = |node: &Arc<Node>| matches!(node.status.state, NodeState::Unknown | NodeState::Disconnected);
        if copies::awaited(view).is_some() || view.volumes().any(|it| view.node(it.node).is_some_and(is_undecided)) {
            return;
        }
        let missing =
            plan::repositories(view, &run.order, &self.catalog).into_iter().filter(|it| !self.catalog.has(it));
        let missing: Vec<Location> = missing.collect();
        for location in &missing {
            let is_it = |call: &Request| matches!(call, Request::List(it) if it.path() == location.path());
            if self.calls.len() < CALLS_MAX && !self.calls.values().any(is_it) {
                self.call(Request::List(location.clone()), effects);
            }
        }
        let unplanned = run.clone();
        let error = match missing.is_empty() {
            true if self.is_too_large => {
                Some("it has too many volumes for one restore; restore single stacks first".to_owned())
            }
            true => plan::plan(view, run, &self.catalog).err().map(|refusal| refusal.to_string()),
            false => None,
        };
        if error.is_none() && run.stacks.is_empty() && now.leader.since(run.started) < DETECTION_TIME {
            *run = unplanned;
        }
        run.ended = error.as_ref().map(|_| now.leader);
        run.errors.extend(error);
    }

    fn load_images(&mut self, view: &View, run: &mut RestoreRun, txn: &mut Txn, effects: &mut Effects<Request>) {
        // Images that are only kept for rollbacks must not slow down the rest.
        let is_downloading = run.stacks.iter().any(|stack| stack.step <= RestoreStep::Downloading);
        for it in run.images.iter_mut().filter(|it| !it.has_ended) {
            let loaded = self.loaded.get(&(it.name.clone(), it.id.clone())).cloned();
            let is_called =
                self.calls.values().any(|call| matches!(call, Request::LoadImage(_, other) if other.id == it.id));
            let is_due = !is_downloading || run.stacks.iter().any(|stack| stack.images.contains(&it.id));
            match (loaded, find_target(view, &it.target).map_err(|refusal| refusal.to_string())) {
                // One at a time, because two may be in one record. The repair of images adds further copies.
                (Some(Ok(node)), _) if txn.changes.is_empty() => {
                    txn.append(image::add_holder(view, &it.name, &it.id, node, txn.wall));
                    it.has_ended = true;
                }
                (Some(Err(why)), _) | (None, Err(why)) => {
                    run.errors.push(format!("cluster image {} was not restored: {why}", it.name));
                    it.has_ended = true;
                }
                (None, Ok(target)) if is_due && !is_called && self.calls.len() < CALLS_MAX => {
                    self.call(Request::LoadImage(Location::of_volume(&target.access, ""), it.clone()), effects);
                }
                _ => {}
            }
        }
    }

    fn call(&mut self, request: Request, effects: &mut Effects<Request>) {
        self.calls.insert(effects.call(request.clone()), request);
    }
}
