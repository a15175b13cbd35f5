//! The async loop that runs every controller.

use std::collections::BTreeMap;
use swarm_core::controller::{Controller, Driver, Effect, Input, Now, OpId, WriteOutcome};
use swarm_core::store::{Txn, View};
use tokio::task::{AbortHandle, JoinSet};
use tracing::Instrument as _;

/// What a controller needs of the manager that it runs on.
pub trait Leader: Clone + Send + Sync + 'static {
    /// The Raft term that fences writes; see [`Driver::new`].
    fn term(&self) -> Option<u64>;

    fn now(&self) -> Now;

    /// This manager's replica.
    fn view(&self) -> View;

    /// Resolves once the replica has changed since the log index `seen`.
    fn changed(&self, seen: u64) -> impl Future<Output = ()> + Send;

    /// A linearizable view; `None` without a quorum.
    fn read(&self) -> impl Future<Output = Option<View>> + Send;

    /// After [`WriteOutcome::Applied`], the replica has the write.
    fn commit(&self, txn: Txn) -> impl Future<Output = WriteOutcome> + Send;

    /// Records that the named controller has completed a unit of work.
    fn succeeded(&self, controller: &'static str);
}

/// Runs the controller until it is finished, which a leader's duty never is. Dropping the future cancels its operations.
///
/// `execute` performs one request and decides nothing. If it panics, so does this future.
pub async fn run<C, F>(controller: C, leader: impl Leader, execute: impl Fn(C::Request) -> F) -> C
where
    C: Controller<Response: Send + 'static>,
    F: Future<Output = C::Response> + Send + 'static,
{
    let mut driver = Driver::new(controller, leader.term());
    let mut operations: JoinSet<Input<C::Response>> = JoinSet::new();
    let mut handles: BTreeMap<OpId, AbortHandle> = BTreeMap::new();
    // The log index at the last wakeup, until the driver has been told of a change.
    let mut seen: Option<u64> = None;
    while !driver.is_finished() {
        let delay = driver.wake_at().map(|at| at.since(leader.now().mono));
        let input = tokio::select! {
            () = tokio::time::sleep(delay.unwrap_or_default()), if delay.is_some() => Input::Wake,
            () = leader.changed(seen.unwrap_or_default()), if seen.is_some() => {
                seen = None;
                driver.store_changed();
                continue;
            }
            Some(result) = operations.join_next() => match result {
                Ok(input) => input,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_cancelled) => continue,
            },
        };
        let view = leader.view();
        match input.op() {
            Some(op) => drop(handles.remove(&op)),
            None => seen = Some(view.index()),
        }
        for effect in driver.input(leader.now(), &view, input) {
            let leader = leader.clone();
            match effect {
                Effect::Read(op) => {
                    handles.insert(op, operations.spawn(async move { Input::Read(op, leader.read().await) }));
                }
                Effect::Write(op, txn) => {
                    let write = async move { Input::Written(op, leader.commit(txn).await) };
                    handles.insert(op, operations.spawn(write.in_current_span()));
                }
                Effect::Call(op, request) => {
                    let response = execute(request).in_current_span();
                    handles.insert(op, operations.spawn(async move { Input::Response(op, response.await) }));
                }
                Effect::Cancel(op) => handles.remove(&op).iter().for_each(AbortHandle::abort),
                Effect::Succeeded => leader.succeeded(C::NAME),
            }
        }
    }
    driver.into_controller()
}
