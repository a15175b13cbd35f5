//! Logs of a service or task, gathered from the nodes that run it.

mod reading;

use api::backend::{Failure, LogOptions, LogRecord, LogRecords, LogSelector};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use node::agent::engine::LogQuery;
use node::logs::TaskLines;
use node::logs::merge::{Source, by_time, followed_sized, items};
use node::manager::{Addresses, StoreFeed, Writer};
use node::node::MemberStatus;
use node::transport::Endpoint;
use reading::{NodeLog, PATIENCE};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use swarm_core::logging::Pattern;
use swarm_core::model::{NodeState, Task, TaskState};
use swarm_core::store::View;
use swarm_core::{NodeId, ServiceId, TaskId};

/// How long a line waits for earlier ones of other nodes: longer than it takes through a LAN, and what a node holds
/// it back itself, and too short for a person to notice.
const HOLD_BACK: Duration = Duration::from_millis(150);

/// Up to this cluster size, every node is asked for the logs of removed tasks. Beyond it, only those of stored tasks are.
const ASK_ALL_MAX: usize = 64;

type Told = Result<LogRecord, Failure>;

/// Records of what `selector` names, in the order of their times. What is followed tells first all that was, and then
/// what comes, also of tasks that are started later.
pub async fn records(
    member: MemberStatus,
    writer: Writer,
    selector: LogSelector,
    mut options: LogOptions,
) -> Result<LogRecords, Failure> {
    let view = writer.read().await.map_err(|error| Failure::Unavailable(error.to_string()))?;
    let time = |record: &Told| record.as_ref().ok().map(|record| record.time_ns);
    // Lines are followed until that time, and a moment longer for those on their way.
    let left = options.until_ns.map(|until| u64::try_from(until.saturating_sub(engine::tasks::now_ns())).unwrap_or(0));
    options.follow &= left != Some(0);
    let follow = options.follow;
    Pattern::parse(&options.grep).map_err(Failure::Invalid)?;
    let mut gatherer = Gatherer { member, writer, selector, options, read: BTreeSet::new() };
    let first: Vec<Source<Told>> = gatherer.nodes(&view).into_iter().map(NodeLog::records).collect();
    if !follow {
        return Ok(by_time(first.into_iter().map(items).collect(), time));
    }
    let bytes = |record: &Told| record.as_ref().map_or(0, |record| record.line.len());
    let followed = items(followed_sized(first, gatherer.later(), time, bytes, HOLD_BACK));
    Ok(match left {
        Some(left) => followed.take_until(tokio::time::sleep(Duration::from_nanos(left) + HOLD_BACK * 10)).boxed(),
        None => followed,
    })
}

struct Gatherer {
    member: MemberStatus,
    writer: Writer,
    selector: LogSelector,
    options: LogOptions,
    /// Tasks that are read already.
    read: BTreeSet<TaskId>,
}

impl Gatherer {
    /// The logs of tasks that are started from now on.
    fn later(mut self) -> BoxStream<'static, Source<Told>> {
        if matches!(self.selector, LogSelector::Task(_)) {
            return stream::empty().boxed();
        }
        // All their lines are new, however few of the old ones are wanted.
        self.options = LogOptions { tail: None, kept: false, only_current: false, ..self.options };
        let views = self.writer.feed.views.clone();
        let next = |(mut gatherer, mut views, mut found): (
            Self,
            tokio::sync::watch::Receiver<View>,
            VecDeque<NodeLog>,
        )| async move {
            while found.is_empty() {
                views.changed().await.ok()?;
                let view = views.borrow_and_update().clone();
                if matches!(gatherer.selector, LogSelector::Stack { .. })
                    && gatherer.selector.services(&view).is_empty()
                {
                    return None;
                }
                found.extend(gatherer.nodes(&view));
            }
            let log = found.pop_front()?;
            Some((log.records(), (gatherer, views, found)))
        };
        stream::unfold((self, views, VecDeque::new()), next).boxed()
    }

    /// The nodes to ask about the tasks that are not read already.
    fn nodes(&mut self, view: &View) -> Vec<NodeLog> {
        let services = self.selector.services(view);
        if self.options.only_current {
            self.read.extend(services.iter().flat_map(|service| superseded(view, *service)));
        }
        let (read, is_of_one_task) = (&mut self.read, matches!(self.selector, LogSelector::Task(_)));
        let mut by_node: BTreeMap<NodeId, BTreeMap<TaskId, ServiceId>> = BTreeMap::new();
        let mut add = |task: &Task| {
            // Before a container exists there is no log to read.
            let begun = task.status.state >= TaskState::Starting;
            // The logs on a node that was removed or has left are gone for good, which is no failure of this request.
            let is_gone = |node: &NodeId| view.node(*node).is_none_or(|node| node.has_left());
            if let (Some(node), true) = (task.node.filter(|node| is_of_one_task || !is_gone(node)), begun)
                && read.insert(task.id)
            {
                by_node.entry(node).or_default().insert(task.id, task.service);
            }
        };
        match self.selector {
            LogSelector::Task(task) => view.task(task).into_iter().for_each(|task| add(task)),
            LogSelector::Service(_) | LogSelector::Stack { .. } => {
                services.iter().flat_map(|service| view.tasks_of_service(*service)).for_each(|task| add(task));
            }
        }
        let kept_of = if self.options.kept { services } else { Vec::new() };
        if !kept_of.is_empty() && view.nodes().nth(ASK_ALL_MAX).is_none() {
            let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
            for node in ready {
                by_node.entry(node.id).or_default();
            }
        }
        let query = LogQuery {
            grep: self.options.grep.clone(),
            kept_of,
            follow: self.options.follow,
            stdout: self.options.stdout,
            stderr: self.options.stderr,
            tail: self.options.tail,
            since_ns: self.options.since_ns,
            until_ns: self.options.until_ns,
        };
        let one = |(node, services): (NodeId, BTreeMap<TaskId, ServiceId>)| NodeLog {
            node,
            name: view.node_name(node),
            place: Box::new(Place {
                endpoint: self.member.endpoint.clone(),
                addresses: self.member.addresses.clone(),
                feed: self.writer.feed.clone(),
                node,
                tasks: services.keys().copied().collect(),
            }),
            services,
            query: query.clone(),
            patience: PATIENCE,
        };
        by_node.into_iter().map(one).collect()
    }
}

/// The service's tasks that have ended, except for the last of each slot that has had a container.
fn superseded(view: &View, service: ServiceId) -> Vec<TaskId> {
    let mut begun: Vec<_> =
        view.tasks_of_service(service).filter(|task| task.status.state >= TaskState::Starting).collect();
    begun.sort_by_key(|task| std::cmp::Reverse(task.meta.created.index));
    let mut slots = BTreeSet::new();
    // The tasks of a global service have no slot, and one place on each node.
    begun.retain(|task| {
        !slots.insert((task.slot, task.node.filter(|_| task.slot == 0))) && task.status.state.is_terminal()
    });
    begun.into_iter().map(|task| task.id).collect()
}

/// Where some tasks run, by the transport.
struct Place {
    endpoint: Endpoint,
    addresses: Addresses,
    feed: StoreFeed,
    node: NodeId,
    tasks: Vec<TaskId>,
}

impl reading::Place for Place {
    fn read(&self, query: LogQuery) -> BoxFuture<'static, Result<TaskLines, String>> {
        let (endpoint, node, tasks) = (self.endpoint.clone(), self.node, self.tasks.clone());
        let addresses = self.addresses.all_of(&self.feed.view(), node);
        Box::pin(async move { node::logs::fetch(&endpoint, node, &addresses, &tasks, &query).await })
    }

    fn is_known(&self) -> bool {
        let view = self.feed.view();
        self.tasks.iter().any(|task| view.task(*task).is_some())
    }
}
