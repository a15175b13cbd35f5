//! Supervision of long-lived tasks: a panic or an early return is logged, counted and reported.

use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::backoff::Backoff;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
/// A task counts as failing for this long after a failure. Its backoff starts over once it has run for as long.
const STABLE_AFTER: Duration = Duration::from_secs(300);

/// The long-lived tasks of one daemon, by name. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    statuses: watch::Sender<BTreeMap<&'static str, TaskStatus>>,
    fatal: watch::Sender<Option<&'static str>>,
}

/// What has happened to the tasks of one name since the daemon started.
#[derive(Clone, Copy, Debug, Default)]
pub struct TaskStatus {
    pub restarts: u64,
    /// Only controllers report this.
    pub last_success: Option<WallTime>,
    last_failure: Option<Instant>,
}

impl TaskStatus {
    fn is_failing(&self, now: Instant) -> bool {
        self.last_failure.is_some_and(|at| now < at + STABLE_AFTER)
    }
}

/// Tokio's task code is compiled again for each type of future, so long-lived tasks share this one.
type Boxed<T> = futures_util::future::BoxFuture<'static, T>;

impl Tasks {
    /// Runs `start()` until `stop` is cancelled, and runs it again with backoff whenever it panics or returns.
    pub fn spawn<F>(&self, name: &'static str, stop: &CancellationToken, mut start: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, stop, Box::new(move || Box::pin(start())));
    }

    fn spawn_boxed(
        &self,
        name: &'static str,
        stop: &CancellationToken,
        mut start: Box<dyn FnMut() -> Boxed<()> + Send>,
    ) {
        self.update(name, |_| ());
        let (tasks, stop) = (self.clone(), stop.clone());
        tokio::spawn(async move {
            let mut backoff = RESTART_BACKOFF;
            while !stop.is_cancelled() {
                let began = Instant::now();
                let ended = spawn_in_span(name, stop.clone().run_until_cancelled_owned(start())).await;
                let Some(cause) = failure(ended, &stop) else { return };
                if began.elapsed() >= STABLE_AFTER {
                    backoff.reset();
                }
                let delay = backoff.next_delay();
                tracing::error!(task = name, cause, ?delay, "a background task failed; restarting it");
                tasks.record_restart(name);
                stop.run_until_cancelled(sleep(delay)).await;
            }
        });
    }

    /// As [`Self::spawn`], for a task that owns something which cannot be created again, such as the receiver of its
    /// queue. Each run gets `state` as the previous one left it.
    pub fn spawn_with_state<S, F>(
        &self,
        name: &'static str,
        stop: &CancellationToken,
        state: S,
        run: fn(OwnedMutexGuard<S>) -> F,
    ) where
        S: Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let state = Arc::new(Mutex::new(state));
        self.spawn(name, stop, move || {
            let state = Arc::clone(&state);
            async move { run(state.lock_owned().await).await }
        });
    }

    /// For a task that cannot be recreated, and that shuts down by itself after `stop`. If it panics or returns before
    /// that, [`Self::fatal`] resolves.
    pub fn spawn_essential(
        &self,
        name: &'static str,
        stop: &CancellationToken,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let (task, fatal, stop) = (spawn_in_span(name, work), self.fatal.clone(), stop.clone());
        tokio::spawn(async move {
            if let Some(cause) = failure(task.await, &stop) {
                tracing::error!(task = name, cause, "an essential task failed");
                fatal.send_replace(Some(name));
            }
        })
    }

    /// For work that cannot be recreated but may end, and that the caller spawns. If it panics, [`Self::fatal`] resolves.
    pub fn fatal_on_panic<F: Future>(&self, name: &'static str, work: F) -> impl Future<Output = F::Output> + use<F> {
        let fatal = self.fatal.clone();
        AssertUnwindSafe(work).catch_unwind().map(move |ended| {
            ended.unwrap_or_else(|panic| {
                tracing::error!(task = name, "an essential task panicked");
                fatal.send_replace(Some(name));
                std::panic::resume_unwind(panic)
            })
        })
    }

    /// Resolves with the name of an essential task that has failed. The daemon must then exit.
    pub async fn fatal(&self) -> &'static str {
        // `self` keeps the channel open.
        self.fatal.subscribe().wait_for(Option::is_some).await.ok().and_then(|name| *name).unwrap_or_default()
    }

    /// Reports a failure. Public for tasks that are restarted by other means.
    pub fn record_restart(&self, name: &'static str) {
        self.update(name, |status| {
            status.restarts += 1;
            status.last_failure = Some(Instant::now());
        });
    }

    pub fn record_success(&self, name: &'static str, at: WallTime) {
        self.update(name, |status| status.last_success = Some(at));
    }

    pub fn statuses(&self) -> BTreeMap<&'static str, TaskStatus> {
        self.statuses.borrow().clone()
    }

    /// The tasks that have failed recently.
    pub fn failing(&self) -> Vec<&'static str> {
        let now = Instant::now();
        self.statuses.borrow().iter().filter(|(_, status)| status.is_failing(now)).map(|(name, _)| *name).collect()
    }

    fn update(&self, name: &'static str, change: impl FnOnce(&mut TaskStatus)) {
        self.statuses.send_modify(|statuses| change(statuses.entry(name).or_default()));
    }
}

/// The span is at debug level, so that it does not change the lines of the default log.
fn spawn_in_span<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let work: Boxed<T> = Box::pin(work);
    tokio::spawn(work.instrument(tracing::debug_span!(parent: None, "task", name)))
}

/// `None` if the task ended because it or the runtime was stopped.
fn failure<T>(ended: Result<T, JoinError>, stop: &CancellationToken) -> Option<String> {
    match ended {
        Ok(_) => (!stop.is_cancelled()).then(|| "it returned unexpectedly".to_owned()),
        Err(error) => error.is_panic().then(|| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_or_returns_is_reported_and_runs_again() {
        let (tasks, stop, began) = (Tasks::default(), CancellationToken::new(), Instant::now());
        let (running, mut seen) = tokio::sync::mpsc::unbounded_channel();
        let mut runs = 0;
        tasks.spawn("steady", &stop, pending);
        tasks.spawn("faulty", &stop, move || {
            runs += 1;
            let (run, running) = (runs, running.clone());
            async move {
                assert_ne!(run, 1, "the first run panics");
                if run > 2 {
                    running.send(run).unwrap();
                    pending::<()>().await;
                }
            }
        });
        assert_eq!(seen.recv().await, Some(3));
        assert!(began.elapsed() >= Duration::from_millis(1500));
        stop.cancel();
        assert_eq!(seen.recv().await, None, "the task and its supervisor have ended");
        let status = tasks.statuses()["faulty"];
        assert_eq!((tasks.failing(), status.restarts), (vec!["faulty"], 2));
        assert!(!status.is_failing(Instant::now() + STABLE_AFTER));
    }

    #[tokio::test]
    async fn the_end_of_an_essential_task_is_fatal_unless_it_was_stopped() {
        let (tasks, stop) = (Tasks::default(), CancellationToken::new());
        let stopped = tasks.spawn_essential("stopped", &stop, stop.clone().cancelled_owned());
        stop.cancel();
        stopped.await.unwrap();
        assert_eq!(*tasks.fatal.borrow(), None);
        tasks.spawn_essential("api", &CancellationToken::new(), async {});
        assert_eq!(tasks.fatal().await, "api");
    }

    #[tokio::test(start_paused = true)]
    async fn a_queue_outlives_the_panic_of_its_task() {
        let (tasks, stop) = (Tasks::default(), CancellationToken::new());
        let (jobs, queue) = tokio::sync::mpsc::unbounded_channel::<Option<tokio::sync::oneshot::Sender<()>>>();
        let (reply, replied) = tokio::sync::oneshot::channel();
        for job in [None, Some(reply)] {
            jobs.send(job).unwrap();
        }
        tasks.spawn_with_state("worker", &stop, queue, |mut queue| async move {
            while let Some(job) = queue.recv().await {
                job.expect("the first job panics").send(()).unwrap();
            }
        });
        replied.await.unwrap();
        assert_eq!(tasks.failing(), ["worker"]);
    }

    #[tokio::test]
    async fn guarded_work_may_return_but_not_panic() {
        let tasks = Tasks::default();
        tasks.fatal_on_panic("done", async {}).await;
        assert_eq!(*tasks.fatal.borrow(), None);
        assert!(tokio::spawn(tasks.fatal_on_panic("agent", async { panic!("a bug") })).await.is_err());
        assert_eq!(*tasks.fatal.borrow(), Some("agent"));
    }
}
