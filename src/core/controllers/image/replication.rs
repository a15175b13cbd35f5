//! Copies one cluster image until [`COPIES`] ready nodes have confirmed it, and records them as holders.
//!
//! The leader's [repair](super::repair) runs this, and so does the manager that receives an upload. Its requests only
//! add copies, so a late one is harmless.

use super::copies::{self, COPIES};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, WriteOutcome};
use crate::model::PlatformImage;
use crate::store::View;
use crate::{ImageNameId, NodeId};
use std::collections::VecDeque;
use std::time::Duration;

/// Nodes that are tried as new holders.
const TARGETS_MAX: usize = 16;
/// Consecutive conflicts with other writers of the image's record.
const CONFLICTS_MAX: usize = 8;

#[derive(Debug)]
pub enum Request {
    /// Keep the image if the node has it; `NotFound` otherwise.
    Hold { node: NodeId, id: String },
    /// Send `to` the layers that it lacks, and keep the image there.
    Copy { from: NodeId, to: NodeId, name: String, image: PlatformImage },
}

/// Why an image has too few copies. Those that were made stay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicationError {
    #[error("cluster image {name} was removed meanwhile")]
    Removed { name: String },
    #[error(
        "cannot record a copy of {name}: the managers have no quorum, or their store is full (see \"swarm status\")"
    )]
    Store { name: String },
    #[error("cluster image {name} is being changed by others")]
    Contended { name: String },
    #[error("cannot copy {name} to node {node}: {reason}")]
    Copy { name: String, node: String, reason: String },
}

#[derive(Debug)]
pub struct Replication {
    name: String,
    image: PlatformImage,
    /// Recorded holders that have not been asked yet.
    holders: VecDeque<NodeId>,
    targets: VecDeque<NodeId>,
    confirmed: Vec<NodeId>,
    is_kept: bool,
    last_failure: Option<ReplicationError>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    New,
    Reading,
    Confirming(NodeId),
    /// `source` is the position in `confirmed` of the node that sends; `None` while asking whether `target` has it.
    Adding {
        target: NodeId,
        source: Option<usize>,
    },
    Recording {
        holder: NodeId,
        conflicts: usize,
    },
    Finished,
}

impl Replication {
    /// For the image `id` of the cluster image `name`.
    pub fn new(name: &str, id: &str) -> Self {
        Self {
            name: name.to_owned(),
            image: PlatformImage { id: id.to_owned(), ..PlatformImage::default() },
            holders: VecDeque::new(),
            targets: VecDeque::new(),
            confirmed: Vec::new(),
            is_kept: false,
            last_failure: None,
            state: State::New,
        }
    }

    /// Why the last attempt at a copy failed, whether or not enough others exist.
    pub fn last_failure(&self) -> Option<&ReplicationError> {
        self.last_failure.as_ref()
    }

    /// Once finished: the number of confirmed copies. Too few are no error if there was no other node to try.
    pub fn into_result(self) -> Result<usize, ReplicationError> {
        self.last_failure.filter(|_| self.confirmed.len() < COPIES).map_or(Ok(self.confirmed.len()), Err)
    }

    fn advance(
        &mut self,
        now: Now,
        replica: &View,
        input: Input<Result<(), CallError>>,
        effects: &mut Effects<Request>,
    ) -> Result<State, ReplicationError> {
        let name = self.name.clone();
        match (self.state, input) {
            (State::New, _) => {
                effects.read();
                return Ok(State::Reading);
            }
            (state, Input::Wake) => return Ok(state),
            (State::Reading, Input::Read(_, Some(view))) => {
                let record = view.image(ImageNameId::of(&name));
                let image = record.and_then(|record| record.contents().find(|image| image.id == self.image.id));
                let (record, image) = record.zip(image).ok_or(ReplicationError::Removed { name })?;
                self.holders = image.holders.iter().copied().filter(|node| copies::is_ready(&view, *node)).collect();
                self.targets = copies::candidates(&view, record, image).into_iter().take(TARGETS_MAX).collect();
                (self.image, self.is_kept) = (image.clone(), record.is_kept());
            }
            // The target has the image, but perhaps not the registry's manifests. A copy sends only what it lacks.
            (State::Adding { target, source: None }, Input::Response(_, Ok(())))
                if self.is_kept
                    && let Some(from) = self.confirmed.first() =>
            {
                effects.call(Request::Copy { from: *from, to: target, name, image: self.image.clone() });
                return Ok(State::Adding { target, source: Some(0) });
            }
            // A known holder is recorded too: another version may have the same image, and not yet its holders.
            (State::Confirming(holder) | State::Adding { target: holder, .. }, Input::Response(_, Ok(()))) => {
                effects.read();
                return Ok(State::Recording { holder, conflicts: 0 });
            }
            (State::Confirming(holder), Input::Response(_, Err(_))) => self.targets.push_front(holder),
            (State::Adding { target, source }, Input::Response(_, Err(error))) => {
                let is_missing = source.is_some() || error.kind == CallErrorKind::NotFound;
                let next = source.map_or(0, |source| source + 1);
                if let Some(from) = self.confirmed.get(next).filter(|_| is_missing) {
                    effects.call(Request::Copy { from: *from, to: target, name, image: self.image.clone() });
                    return Ok(State::Adding { target, source: Some(next) });
                }
                let has_no_source = is_missing && self.confirmed.is_empty();
                let reason = if has_no_source { "no ready node has a copy".to_owned() } else { error.message };
                self.last_failure = Some(ReplicationError::Copy { name, node: replica.node_name(target), reason });
            }
            (State::Recording { holder, .. }, Input::Read(_, Some(view))) => {
                let txn = super::add_holder(&view, &name, &self.image.id, holder, now.leader);
                if !txn.changes.is_empty() {
                    effects.write(txn);
                    return Ok(self.state);
                }
                self.confirmed.push(holder);
            }
            (State::Recording { holder, .. }, Input::Written(_, WriteOutcome::Applied)) => {
                let node = replica.node_name(holder);
                tracing::info!(image = name, id = self.image.id, node, "added a copy of a cluster image");
                self.confirmed.push(holder);
            }
            (State::Recording { holder, conflicts }, Input::Written(_, WriteOutcome::Conflict)) => {
                if conflicts + 1 == CONFLICTS_MAX {
                    return Err(ReplicationError::Contended { name });
                }
                effects.read();
                return Ok(State::Recording { holder, conflicts: conflicts + 1 });
            }
            // A read or a write has failed.
            _ => return Err(ReplicationError::Store { name }),
        }
        Ok(self.ask_next_node(replica, effects))
    }

    fn ask_next_node(&mut self, view: &View, effects: &mut Effects<Request>) -> State {
        let (node, state) = if let Some(holder) = self.holders.pop_front() {
            (holder, State::Confirming(holder))
        } else if let Some(target) = self.targets.pop_front().filter(|it| copies::is_useful(view, &self.confirmed, *it))
        {
            (target, State::Adding { target, source: None })
        } else {
            return State::Finished;
        };
        effects.call(Request::Hold { node, id: self.image.id.clone() });
        state
    }
}

impl Controller for Replication {
    const NAME: &'static str = "image-replication";
    const INTERVAL: Duration = Duration::MAX;
    type Request = Request;
    type Response = Result<(), CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        self.state = self.advance(now, view, input, effects).unwrap_or_else(|error| {
            self.last_failure = Some(error);
            State::Finished
        });
    }

    fn is_finished(&self) -> bool {
        self.state == State::Finished
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WallTime;
    use crate::controller::testing::Harness;
    use crate::image::{Upload, stage};

    /// Replicates an image that node 1 is recorded to hold and `has`. Returns the result and the holders.
    fn replicate(has: bool, full_disks: &[u128]) -> (Result<usize, String>, Vec<u128>) {
        let mut harness = Harness::new(Replication::new("app:1", "id"), []);
        let platforms = vec![PlatformImage { id: "id".into(), holders: vec![NodeId(1)], ..Default::default() }];
        let upload = Upload { name: "app:1".into(), stack: None, restricted: false, platforms };
        harness.commit(&stage(&harness.store.view(), upload, WallTime(0)).unwrap());
        harness.run(0, |request| match request {
            Request::Hold { node: NodeId(1), .. } if has => Ok(()),
            Request::Hold { node, .. } => Err(CallError { node, kind: CallErrorKind::NotFound, message: "".into() }),
            Request::Copy { from: NodeId(1), to, .. } if !full_disks.contains(&to.0) => Ok(()),
            Request::Copy { to, .. } => {
                Err(CallError { node: to, kind: CallErrorKind::Failed, message: "full".into() })
            }
        });
        assert!(harness.driver.is_finished());
        let holders = copies::held(&harness.store.view()).into_keys().map(|node| node.0).collect();
        let reason = |error: ReplicationError| error.to_string().rsplit(": ").next().unwrap().to_owned();
        (harness.driver.into_controller().into_result().map_err(reason), holders)
    }

    #[test]
    fn targets_are_tried_until_one_takes_the_copy() {
        assert_eq!(replicate(true, &[]).1.len(), 2);
        assert_eq!(replicate(true, &[2]), (Ok(2), vec![1, 3]));
        assert_eq!(replicate(true, &[3]), (Ok(2), vec![1, 2]));
        assert_eq!(replicate(true, &[2, 3]), (Err("full".into()), vec![1]));
        assert_eq!(replicate(false, &[]), (Err("no ready node has a copy".into()), vec![1]));
    }
}
