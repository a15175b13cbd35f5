//! The interface of a leader duty: a pure state machine that reads the store, writes to it, and sends requests.
//!
//! The daemon and the simulator both run a [`Controller`] through a [`Driver`]. A controller is created anew for each
//! term and after a panic, so whatever must survive is in the store or on a node.
//!
//! The term fences writes to the store. It does **not** fence requests: one may reach its node at any later time, even
//! if it was cancelled or has failed. Each controller explains why that is harmless.

mod driver;
#[cfg(test)]
pub(crate) mod testing;

pub use driver::Driver;

use crate::store::{Txn, View};
use crate::{Mono, NodeId, WallTime};
use std::time::Duration;

/// One duty of the leader.
pub trait Controller {
    /// In logs, metrics and `swarm status`.
    const NAME: &'static str;
    /// Changes of the store wake the controller at most this often.
    const INTERVAL: Duration;
    /// Requests in flight. Further ones wait their turn.
    const CALLS_MAX: usize = 32;

    /// Work outside the store, such as one copy pass.
    type Request;
    type Response;

    /// `view` is this manager's replica. It is behind if the manager has been deposed and does not know yet.
    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Self::Request>);

    /// Whether a controller that was created for a single job has its result.
    fn is_finished(&self) -> bool {
        false
    }
}

/// The clocks at one input.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    pub mono: Mono,
    /// The [leaders' time](crate::leader::Clock), for comparison with what leaders have written.
    pub leader: WallTime,
    /// The host's wall clock, for comparison with upload times and certificate dates.
    pub host: WallTime,
}

/// Identifies a read, write or call. Each gets exactly one result, unless it is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(u64);

/// What happened.
#[derive(Debug)]
pub enum Input<R> {
    /// The controller was started, the store has changed, or the timer has expired. This clears the timer.
    Wake,
    /// A linearizable view; `None` without a quorum.
    Read(OpId, Option<View>),
    Written(OpId, WriteOutcome),
    Response(OpId, R),
}

impl<R> Input<R> {
    /// The operation whose result this is.
    pub fn op(&self) -> Option<OpId> {
        match self {
            Self::Wake => None,
            Self::Read(op, _) | Self::Written(op, _) | Self::Response(op, _) => Some(*op),
        }
    }

    /// The same input, for a part of a controller that has responses of its own.
    pub fn map<S>(self, convert: impl FnOnce(R) -> S) -> Input<S> {
        match self {
            Self::Wake => Input::Wake,
            Self::Read(op, view) => Input::Read(op, view),
            Self::Written(op, outcome) => Input::Written(op, outcome),
            Self::Response(op, response) => Input::Response(op, convert(response)),
        }
    }
}

/// How a proposed transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Applied,
    /// The store rejected it. Nothing changed.
    Conflict,
    /// It exceeds the size of a Raft log entry. Nothing changed.
    TooLarge {
        bytes: usize,
        limit: usize,
    },
    /// It needs `needed` bytes, and the store uses `used` of its quota `limit`. Nothing changed.
    StoreFull {
        needed: u64,
        used: u64,
        limit: u64,
    },
    /// It was dropped or timed out, and may still be applied.
    Failed,
}

/// What the caller of a [`Driver`] must do. The methods of [`Effects`] describe each.
#[derive(Debug)]
pub enum Effect<Q> {
    Read(OpId),
    Write(OpId, Txn),
    Call(OpId, Q),
    Cancel(OpId),
    Succeeded,
}

/// Collects a controller's effects.
#[derive(Debug)]
pub struct Effects<Q> {
    queue: Vec<Effect<Q>>,
    last_op: OpId,
    timer: Option<Mono>,
}

impl<Q> Effects<Q> {
    /// Sets the timer, unless it is set to an earlier time.
    pub fn wake_at(&mut self, at: Mono) {
        self.timer = Some(self.timer.map_or(at, |timer| timer.min(at)));
    }

    /// Whether `at` has come. If not, sets the timer.
    pub fn is_due(&mut self, at: Mono, now: Now) -> bool {
        if at > now.mono {
            self.wake_at(at);
        }
        at <= now.mono
    }

    /// Requests a view that has every write acknowledged so far.
    pub fn read(&mut self) -> OpId {
        self.start(Effect::Read)
    }

    /// Commits under the leader's term. Such a write bypasses the store's quota, so its growth must be bounded.
    pub fn write(&mut self, txn: Txn) -> OpId {
        self.start(|op| Effect::Write(op, txn))
    }

    /// Hands a request to the controller's executor.
    pub fn call(&mut self, request: Q) -> OpId {
        self.start(|op| Effect::Call(op, request))
    }

    /// Stops waiting for an operation, which may still take effect.
    pub fn cancel(&mut self, op: OpId) {
        self.queue.push(Effect::Cancel(op));
    }

    /// Reports a completed unit of work, for the metrics.
    pub fn succeeded(&mut self) {
        self.queue.push(Effect::Succeeded);
    }

    fn start(&mut self, effect: impl FnOnce(OpId) -> Effect<Q>) -> OpId {
        self.last_op.0 += 1;
        self.queue.push(effect(self.last_op));
        self.last_op
    }
}

/// A request to a node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CallError {
    pub node: NodeId,
    pub kind: CallErrorKind,
    pub message: String,
}

/// What a [`CallError`] means for the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallErrorKind {
    /// The request may or may not have taken effect, and can succeed if it is repeated.
    Unavailable,
    NotFound,
    /// It contradicts what the node has. Nothing changed.
    Conflict,
    /// It will not succeed without an operator's help.
    Failed,
}
