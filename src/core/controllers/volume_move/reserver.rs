//! The controller that sends each node its list of volumes: those that must not be pruned, and the staged copies that
//! are still wanted. It also removes from the store the stale copies that no longer exist, and ends expired [previews].
//!
//! A list that arrives late [releases nothing](super::Reservations).

use super::{Expected, Inventory, plan, previews};
use crate::control::volume::forget_stale;
use crate::controller::{CallError, Controller, Effects, Input, Now, OpId};
use crate::dispatch::overload_grace;
use crate::model::{Node, NodeState};
use crate::store::View;
use crate::{Mono, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// An unchanged list is sent again this often, in case the node lost it.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct SendList {
    pub node: NodeId,
    pub expected: Expected,
    /// Whether to respond with the node's inventory.
    pub inventory: bool,
}

#[derive(Debug, Default)]
pub struct Reserver {
    is_reading: bool,
    /// An empty list only releases volumes, so a new leader sends the first ones after the nodes' sessions.
    empty_from: Option<Mono>,
    sent: BTreeMap<NodeId, Sent>,
    calls: BTreeMap<NodeId, Call>,
}

/// What was last sent to a node, and when to send it again. Nodes that have no volumes need no refresh.
#[derive(Debug)]
struct Sent {
    list: Option<Expected>,
    again: Option<Mono>,
}

#[derive(Debug)]
struct Call {
    op: OpId,
    list: Option<Expected>,
    view: View,
}

impl Controller for Reserver {
    const NAME: &'static str = "volume-reservations";
    const INTERVAL: Duration = Duration::from_millis(500);
    type Request = SendList;
    type Response = Result<Option<Inventory>, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<SendList>) {
        self.empty_from.get_or_insert_with(|| now.mono + overload_grace(view.nodes().count()));
        if input.op().is_some() {
            effects.wake_at(now.mono + Self::INTERVAL);
        }
        match input {
            Input::Wake => {
                // A node that returns gets its list anew.
                self.sent.retain(|node, _| view.node(*node).is_some_and(|node| node.status.state == NodeState::Ready));
                previews::finished(view, now.leader).for_each(|txn| _ = effects.write(txn));
                if !self.is_reading && !self.due(now, view, effects).is_empty() {
                    self.is_reading = true;
                    effects.read();
                }
            }
            Input::Read(_, view) => {
                self.is_reading = false;
                let Some(view) = view else { return };
                for (node, list) in self.due(now, &view, effects) {
                    let expected = list.clone().unwrap_or_default().read_from(&view);
                    let op = effects.call(SendList { node, expected, inventory: stale(&view, node).next().is_some() });
                    self.calls.insert(node, Call { op, list, view: view.clone() });
                }
            }
            Input::Response(op, response) => {
                let Some((node, call)) = self.calls.extract_if(.., |_, call| call.op == op).next() else { return };
                let previous = self.sent.get(&node).and_then(|sent| sent.list.as_ref());
                // A move that has just ended may begin one more pass before it notices.
                let mut repeat = previous.is_some_and(|list| !list.incoming.is_empty());
                repeat |= call.list.as_ref().is_some_and(|list| !list.expired.is_empty());
                match response {
                    Ok(inventory) => {
                        effects.succeeded();
                        let is_gone = |name: &&str| inventory.as_ref().is_some_and(|it| !it.copies.contains_key(*name));
                        // The view is older than the inventory, so the write conflicts if a move began in between.
                        let gone = stale(&call.view, node).filter(is_gone);
                        for txn in gone.flat_map(|name| forget_stale(&call.view, name, node, now.leader)) {
                            effects.write(txn);
                            repeat = true;
                        }
                    }
                    Err(error) => {
                        tracing::debug!(%node, %error, "failed to send a node its list of volumes");
                        repeat = true;
                    }
                }
                let delay = if repeat { Some(RETRY_DELAY) } else { call.list.is_some().then_some(REFRESH_INTERVAL) };
                self.sent.insert(node, Sent { list: call.list, again: delay.map(|delay| now.mono + delay) });
            }
            Input::Written(..) => {}
        }
    }
}

impl Reserver {
    /// The lists to send now. Sets the timer for the others.
    fn due(&self, now: Now, view: &View, effects: &mut Effects<SendList>) -> Vec<(NodeId, Option<Expected>)> {
        let mut lists = plan::expected(view);
        previews::add_expired(view, now.leader, &mut lists);
        crate::backup::restore::rename::add_old_copies(view, &mut lists);
        let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
        // After a recovery or a rejoin, a node keeps its earlier list until the store knows what it has.
        let is_known = |node: &Node| view.disk(node.id).is_some_and(|disk| !disk.is_outdated);
        let idle = ready.filter(|node| is_known(node) && !self.calls.contains_key(&node.id));
        let is_due = |(node, list): &(NodeId, Option<Expected>)| match self.sent.get(node) {
            Some(sent) => sent.list != *list || sent.again.is_some_and(|at| effects.is_due(at, now)),
            None => list.is_some() || self.empty_from.is_some_and(|at| effects.is_due(at, now)),
        };
        idle.map(|node| (node.id, lists.remove(&node.id))).filter(is_due).collect()
    }
}

/// The volumes at rest of which the store lists an old copy on `node`.
fn stale(view: &View, node: NodeId) -> impl Iterator<Item = &str> {
    let volumes = view.volumes().filter(move |volume| volume.moving.is_none() && volume.stale.contains(&node));
    volumes.map(|volume| volume.name.as_str())
}
