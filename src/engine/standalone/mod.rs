//! Containers of this node that belong to no task (`docker run`).
//!
//! One task, the keeper, owns all of them, and each is a file below the data directory. What may be done to one and
//! whether it is started again is for [`Life`](swarm_core::standalone::Life) to say; jobs make, start and remove them over
//! the engine that runs tasks, too. The agent leaves them alone: see [`crate::tasks::task_of`].

mod bridge;
mod builder;
mod cluster;
mod links;
mod names;
mod networks;
pub(crate) mod ports;
mod reconnect;
mod record;
mod run;
mod sharing;
mod supervisor;
mod wiring;

pub use bridge::bridge_instance;
pub use record::Record;

use crate::tasks::LocalEngine;
use node::clock::Clock;
use node::node::Node;
use runtime::container::{AttachOptions, Attached};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_core::model::{ContainerLimits, ContainerRestart, StandaloneSpec};
use swarm_core::standalone::Phase;
use swarm_core::standalone::networks::Networks;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Requests that may wait for the keeper, which takes milliseconds for each.
const ASKS_MAX: usize = 1024;

/// Why something was not done; nothing was changed. The words are Docker's where tools know them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("{0}")]
    NotFound(String),
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// Its program cannot be run, for which a shell would have this exit code.
    #[error("{reason}")]
    CannotRun { code: i32, reason: String },
    /// It contradicts what is there.
    #[error("{0}")]
    Conflict(String),
    /// It will never be done.
    #[error("{0}")]
    Forbidden(String),
    /// Our side broke.
    #[error("{0}")]
    Failed(String),
    /// The daemon ends, or too many ask.
    #[error("{0}")]
    NotNow(String),
}

/// A container as the keeper knows it.
#[derive(Clone, Debug)]
pub struct Seen {
    pub record: Record,
    pub phase: Phase,
}

/// What a client waits for (API `ContainerWait`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// It neither runs nor is about to.
    NotRunning,
    NextExit,
    Removed,
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct End {
    pub code: i32,
    /// Why it never ran, or why its end is not known.
    pub error: String,
}

/// Other limits and another policy; `None` leaves what there is.
#[derive(Clone, Debug, Default)]
pub struct Change {
    pub limits: Option<ContainerLimits>,
    pub restart: Option<ContainerRestart>,
}

type Answer<T> = oneshot::Sender<Result<T, Refused>>;

/// A client that attached to a container before it was started.
struct Attaching {
    options: AttachOptions,
    answer: oneshot::Sender<Attached>,
}

enum Ask {
    /// The name may be empty. Answered with the id.
    Create {
        name: String,
        spec: Box<StandaloneSpec>,
        answer: Answer<String>,
    },
    Start {
        id: String,
        answer: Answer<()>,
    },
    Halt {
        id: String,
        again: bool,
        answer: Answer<()>,
    },
    Wait {
        id: String,
        until: Until,
        answer: oneshot::Sender<End>,
    },
    Attach {
        id: String,
        attaching: Attaching,
    },
    Rename {
        id: String,
        name: String,
        answer: Answer<()>,
    },
    Update {
        id: String,
        change: Box<Change>,
        answer: Answer<()>,
    },
    Remove {
        id: String,
        volumes: bool,
        answer: Answer<()>,
    },
    Network(networks::NetworkAsk),
}

/// Handle to the containers that belong to no task; clones are the same.
#[derive(Clone)]
pub struct Standalone {
    asks: mpsc::Sender<Ask>,
    shown: watch::Receiver<Arc<BTreeMap<String, Arc<Seen>>>>,
    networks: watch::Receiver<Arc<Networks>>,
}

/// What the keeper needs.
pub struct StandaloneOptions {
    pub engine: LocalEngine,
    /// Whose managers give places on the networks of the cluster.
    pub node: Node,
    pub clock: Clock,
    /// One file per container, and a folder with one per network.
    pub dir: PathBuf,
    /// State and runtime files of the networks of this host, and what tells the daemons of one host apart.
    pub network_dir: PathBuf,
    pub network_run_dir: PathBuf,
    pub instance: String,
}

impl Standalone {
    /// Finds the containers of an earlier daemon and starts those again that their policy asks for. Ends with `stop`, and
    /// leaves them running.
    ///
    /// # Errors
    /// The folder of their files cannot be made or read.
    pub async fn start(options: StandaloneOptions, stop: CancellationToken) -> std::io::Result<Self> {
        let (asks, asked) = mpsc::channel(ASKS_MAX);
        let (show, shown) = watch::channel(Arc::default());
        let tasks = options.node.tasks().clone();
        let keeper = supervisor::Keeper::open(options, show).await?;
        let networks = keeper.maker.networks.clone();
        let attachments = stop.clone().run_until_cancelled_owned(keeper.maker.places.clone().keep());
        tokio::spawn(tasks.fatal_on_panic("container-attachments", attachments));
        tokio::spawn(tasks.fatal_on_panic("containers", keeper.run(asked, stop)));
        Ok(Self { asks, shown, networks })
    }

    /// The container with this id.
    pub fn get(&self, id: &str) -> Option<Arc<Seen>> {
        self.shown.borrow().get(id).cloned()
    }

    /// All of them, by id.
    pub fn all(&self) -> Arc<BTreeMap<String, Arc<Seen>>> {
        self.shown.borrow().clone()
    }

    /// Waits while the container is being started, and says where it is then; `None` when there is none.
    pub async fn settled(&self, id: &str) -> Option<Phase> {
        let mut shown = self.shown.clone();
        let is_settled =
            |all: &Arc<BTreeMap<String, Arc<Seen>>>| all.get(id).is_none_or(|seen| seen.phase != Phase::Starting);
        let all = shown.wait_for(is_settled).await.ok()?;
        all.get(id).map(|seen| seen.phase)
    }

    async fn ask<T>(&self, ask: impl FnOnce(Answer<T>) -> Ask) -> Result<T, Refused> {
        let ending = || Refused::NotNow("the daemon is shutting down".to_owned());
        let (answer, answered) = oneshot::channel();
        self.asks.send(ask(answer)).await.map_err(|_| ending())?;
        answered.await.map_err(|_| ending())?
    }

    /// Makes a container and gives back its id; an empty name is made up.
    pub async fn create(&self, name: String, spec: StandaloneSpec) -> Result<String, Refused> {
        self.ask(|answer| Ask::Create { name, spec: Box::new(spec), answer }).await
    }

    /// Returns when its program runs; at once when it does.
    pub async fn start_one(&self, id: &str) -> Result<(), Refused> {
        self.ask(|answer| Ask::Start { id: id.to_owned(), answer }).await
    }

    /// To be told before a user ends a container: it is not started again but for `again`, and then at once. One that only
    /// waits for its restart has ended with this.
    pub async fn halt(&self, id: &str, again: bool) -> Result<(), Refused> {
        self.ask(|answer| Ask::Halt { id: id.to_owned(), again, answer }).await
    }

    /// Waits; what is waited for counts from the call.
    pub fn wait(&self, id: &str, until: Until) -> impl Future<Output = Result<End, Refused>> + Send + 'static {
        let (answer, answered) = oneshot::channel();
        let asked = self.asks.try_send(Ask::Wait { id: id.to_owned(), until, answer });
        async move {
            let ending = "the daemon is shutting down or overloaded";
            asked.map_err(|_| Refused::NotNow(ending.to_owned()))?;
            answered.await.map_err(|_| Refused::NotNow(ending.to_owned()))
        }
    }

    /// The streams of its next run, from the first byte. Dropped when it is not to run any more.
    pub async fn attach(&self, id: &str, options: AttachOptions) -> Result<oneshot::Receiver<Attached>, Refused> {
        let (answer, attached) = oneshot::channel();
        let ask = Ask::Attach { id: id.to_owned(), attaching: Attaching { options, answer } };
        let sent = self.asks.send(ask).await;
        sent.map(|()| attached).map_err(|_| Refused::NotNow("the daemon is shutting down".to_owned()))
    }

    pub async fn rename(&self, id: &str, name: String) -> Result<(), Refused> {
        self.ask(|answer| Ask::Rename { id: id.to_owned(), name, answer }).await
    }

    pub async fn update(&self, id: &str, change: Change) -> Result<(), Refused> {
        self.ask(|answer| Ask::Update { id: id.to_owned(), change: Box::new(change), answer }).await
    }

    /// Kills it if it runs and removes all of it; `volumes`: those without a name, too, unless another container has them.
    pub async fn remove(&self, id: &str, volumes: bool) -> Result<(), Refused> {
        self.ask(|answer| Ask::Remove { id: id.to_owned(), volumes, answer }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn whoever_ends_a_container_that_is_being_started_waits_for_what_becomes_of_it() {
        let text =
            format!(r#"{{"id":"a","task":"{}","name":"web","created_ms":5,"spec":{{}}}}"#, swarm_core::TaskId(7));
        let record: Record = serde_json::from_str(&text).expect("a record");
        let (asks, _asked) = mpsc::channel(1);
        let (show, shown) = watch::channel(Arc::default());
        let standalone = Standalone { asks, shown, networks: watch::channel(Arc::default()).1 };
        assert_eq!(standalone.settled("a").await, None);
        let put = |phase| {
            let seen = Arc::new(Seen { record: record.clone(), phase });
            show.send_replace(Arc::new(BTreeMap::from([("a".to_owned(), seen)])));
        };
        put(Phase::Starting);
        let mut settled = std::pin::pin!(standalone.settled("a"));
        assert!(settled.as_mut().now_or_never().is_none());
        put(Phase::Running);
        assert_eq!(settled.await, Some(Phase::Running));
    }
}
