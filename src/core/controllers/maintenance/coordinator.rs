//! The controller of maintenance runs: while one is active, observes the Raft group and acts on [`decide`].

use super::{Decision, Manager, Observed, POLL_INTERVAL, Report, active, decide};
use crate::NodeId;
use crate::controller::{Controller, Effects, Input, Now, WriteOutcome};
use crate::store::View;
use std::time::Duration;

/// Neither goes to another node.
#[derive(Clone, Copy, Debug)]
pub enum Request {
    Observe,
    TransferLeadership,
}

/// An owned [`Observed`].
#[derive(Debug)]
pub struct Observation {
    pub leader: NodeId,
    pub managers: Vec<Manager>,
    pub report: Option<Report>,
}

#[derive(Debug, Default)]
pub struct Coordinator {
    is_busy: bool,
}

impl Controller for Coordinator {
    const NAME: &'static str = "maintenance";
    const INTERVAL: Duration = POLL_INTERVAL;
    type Request = Request;
    /// `None` after a transfer, and if Raft does not respond.
    type Response = Option<Observation>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        let op = match input {
            Input::Wake if self.is_busy || active(view).is_none() => return,
            Input::Wake => Some(effects.call(Request::Observe)),
            Input::Response(_, Some(Observation { leader, managers, report })) => {
                match decide(view, Observed { leader, managers: &managers, report: report.as_ref() }, now.leader) {
                    Decision::Wait => None,
                    Decision::Write(txn) => Some(effects.write(txn)),
                    Decision::TransferLeadership => Some(effects.call(Request::TransferLeadership)),
                }
            }
            Input::Written(_, WriteOutcome::Applied) => {
                effects.succeeded();
                Some(effects.call(Request::Observe))
            }
            Input::Written(..) | Input::Response(_, None) | Input::Read(..) => None,
        };
        self.is_busy = op.is_some();
        if !self.is_busy {
            effects.wake_at(now.mono + POLL_INTERVAL);
        }
    }
}
