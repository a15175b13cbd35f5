//! The registry of controllers, and their binding to one term of this manager's leadership.

use super::leader::LeaderParts;
use crate::certificates::RunTask;
use controller::{Leader, Tasks};
use std::sync::Arc;
use swarm_core::certificate::issuer::Issuer;
use swarm_core::controller::{Controller, Now, WriteOutcome};
use swarm_core::maintenance::coordinator::Coordinator;
use swarm_core::store::{Txn, View};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Starts one controller, to run until the token is cancelled.
type Start = Box<dyn Fn(Term, &CancellationToken) + Send + Sync>;

/// The controllers that this node runs whenever it is the leader. Clones share their state.
#[derive(Clone)]
pub struct Controllers {
    pub(crate) tasks: Tasks,
    registered: watch::Sender<Vec<Start>>,
    pub(super) system_tasks: watch::Sender<Option<RunTask>>,
}

impl Controllers {
    /// With the controllers whose executors are in this crate.
    pub(crate) fn new() -> Self {
        let (tasks, registered, system_tasks) = Default::default();
        let controllers = Self { tasks, registered, system_tasks };
        controllers.add(Coordinator::default, |parts, request| super::maintenance::execute(parts.clone(), request));
        controllers.add(Issuer::default, |parts, request| super::certificates::execute(parts.clone(), request));
        controllers.add(swarm_core::releases::Releases::default, |_, never| async move { match never {} });
        controllers
    }

    /// Adds a duty, which starts at once if this node is the leader. `create` is called for each term, and again if the
    /// controller or its executor panics. `execute` gets a clone of `context` with each request.
    pub fn register<C, X, F>(&self, create: fn() -> C, context: X, execute: fn(X, C::Request) -> F)
    where
        C: Controller<Request: Send, Response: Send> + Send + 'static,
        X: Clone + Send + Sync + 'static,
        F: Future<Output = C::Response> + Send + 'static,
    {
        self.add(create, move |_, request| execute(context.clone(), request));
    }

    /// Sets how the controllers of this crate run containers on this host.
    pub fn set_system_tasks(&self, run: RunTask) {
        self.system_tasks.send_replace(Some(run));
    }

    fn add<C, F>(&self, create: fn() -> C, execute: impl Fn(&LeaderParts, C::Request) -> F + Send + Sync + 'static)
    where
        C: Controller<Request: Send, Response: Send> + Send + 'static,
        F: Future<Output = C::Response> + Send + 'static,
    {
        let (tasks, execute) = (self.tasks.clone(), Arc::new(execute));
        let start: Start = Box::new(move |term, stop| {
            let execute = Arc::clone(&execute);
            tasks.spawn(C::NAME, stop, move || {
                let (term, parts, execute) = (term.clone(), Arc::clone(&term.parts), Arc::clone(&execute));
                async move {
                    controller::run(create(), term, move |request| execute(&parts, request)).await;
                }
            });
        });
        self.registered.send_modify(|registered| registered.push(start));
    }

    /// Drops the executors, which may hold handles of the node that owns this registry.
    pub(crate) fn clear(&self) {
        self.registered.send_modify(Vec::clear);
        self.system_tasks.send_replace(None);
    }
}

/// Starts the registered controllers, and those that are registered later, until it is dropped. `stop` ends them.
pub(super) async fn start_all(number: u64, parts: LeaderParts, stop: CancellationToken) {
    let mut registered = parts.controllers.registered.subscribe();
    let (term, mut started) = (Term { number, parts: Arc::new(parts) }, 0);
    while let Ok(all) = registered.wait_for(|all| all.len() > started).await {
        all[started..].iter().for_each(|start| start(term.clone(), &stop));
        started = all.len();
    }
}

#[derive(Clone)]
struct Term {
    number: u64,
    parts: Arc<LeaderParts>,
}

impl Leader for Term {
    fn term(&self) -> Option<u64> {
        Some(self.number)
    }

    fn now(&self) -> Now {
        let clock = &self.parts.clock;
        Now { mono: clock.mono(), leader: clock.wall(), host: clock.host().wall() }
    }

    fn view(&self) -> View {
        self.parts.writer.feed.view()
    }

    async fn changed(&self, seen: u64) {
        let is_closed = self.parts.writer.feed.views.clone().wait_for(|view| view.index() != seen).await.is_err();
        if is_closed {
            // Raft has stopped, so the term is about to end.
            std::future::pending::<()>().await;
        }
    }

    async fn read(&self) -> Option<View> {
        self.parts.writer.read().await.ok()
    }

    async fn commit(&self, txn: Txn) -> WriteOutcome {
        super::orchestrate::write(&self.parts.writer, &txn).await
    }

    fn succeeded(&self, controller: &'static str) {
        self.parts.controllers.tasks.record_success(controller, self.parts.clock.host().wall());
    }
}
