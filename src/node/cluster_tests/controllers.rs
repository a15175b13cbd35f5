//! Registered controllers on a real leader.

use super::*;
use swarm_core::controller::{Controller, Effects, Input, Now};
use swarm_core::health::{Kind, Measurements, assess};
use tokio::sync::{mpsc, oneshot};

/// Makes one call when it starts.
#[derive(Default)]
struct Probe {
    has_called: bool,
}

impl Controller for Probe {
    const NAME: &'static str = "probe";
    const INTERVAL: Duration = Duration::from_secs(1);
    type Request = ();
    type Response = ();

    fn input(&mut self, _: Now, _: &View, _: Input<()>, effects: &mut Effects<()>) {
        if !std::mem::replace(&mut self.has_called, true) {
            effects.call(());
        }
    }
}

/// Hands the call to the test, and panics if the test drops it.
async fn execute(calls: mpsc::UnboundedSender<oneshot::Sender<()>>, (): ()) {
    let (call, response) = oneshot::channel();
    calls.send(call).unwrap();
    response.await.expect("the test responds");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_that_panics_is_reported_runs_again_alone_and_ends_with_the_term() {
    let mut host = Host::start(201, 1).await;
    host.init().await;
    host.until("the term has begun", |view| view.nodes().all(|node| node.status.state == NodeState::Ready)).await;
    let (sender, mut calls) = mpsc::unbounded_channel();
    host.node().controllers().register(Probe::default, sender, execute);
    drop(timeout(SOON, calls.recv()).await.expect("it starts during the term"));
    let mut call = timeout(SOON, calls.recv()).await.expect("it runs again").unwrap();

    host.until("the status names it", |view| {
        let problems = assess(view, true, &Measurements::default(), WallTime(0)).problems;
        let expected = "BackgroundTask: restarted after an internal error: probe (see the daemon's log there)";
        problems.iter().any(|problem| problem.kind == Kind::Node && problem.message == expected)
    })
    .await;
    let statuses = host.node().tasks().statuses();
    assert_eq!(["probe", "certificates", "maintenance"].map(|name| statuses[name].restarts), [1, 0, 0]);
    assert!(!call.is_closed(), "the term goes on");

    host.node().leave(true).await.unwrap();
    timeout(SOON, call.closed()).await.expect("its call is cancelled");
    host.stop().await;
}
