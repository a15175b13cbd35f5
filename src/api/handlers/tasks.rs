//! `/tasks`.

use crate::backend::LogSelector;
use crate::json::{Fields, Shared, desired_word, write_task};
use crate::server::compat::Answer;
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, ok};
use crate::server::{list, logs, lookup};
use std::collections::BTreeSet;
use swarm_core::model::{Task, TaskState};
use swarm_core::plan::is_current;
use swarm_core::store::View;
use swarm_core::{NodeId, ServiceId};

const FILTERS: [&str; 8] = ["id", "label", "name", "node", "service", "desired-state", "runtime", "_up-to-date"];

/// Services and nodes a list is narrowed to; `None` is all.
struct Narrowed {
    services: Option<BTreeSet<ServiceId>>,
    nodes: Option<BTreeSet<NodeId>>,
}

fn narrow(call: &Call, view: &View, filters: &Filters) -> Result<Narrowed, ApiError> {
    let services = filters.values("service").iter().map(|name| lookup::service(view, name).map(|s| s.id));
    let services = services.collect::<Result<BTreeSet<_>, _>>()?;
    let mut nodes = BTreeSet::new();
    for name in filters.values("node") {
        let own = call.ports.cluster.status().node.filter(|_| name == "self");
        nodes.insert(match own {
            Some(id) => id,
            None => lookup::node(view, name)?.id,
        });
    }
    let some = |empty: bool| !empty;
    Ok(Narrowed {
        services: some(services.is_empty()).then_some(services),
        nodes: some(nodes.is_empty()).then_some(nodes),
    })
}

fn up_to_date(task: &Task, view: &View) -> bool {
    view.service(task.service).is_some_and(|service| {
        is_current(view, service, task) && task.job_iteration == service.job.map(|job| job.iteration)
    })
}

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    filters.words("desired-state", &["running", "shutdown", "accepted", "ready", "complete", "remove"])?;
    let wanted_up_to_date = filters.flag("_up-to-date")?;
    let view = call.view().await?;
    let narrowed = narrow(&call, &view, &filters)?;
    let of_services = narrowed.services.iter().flatten().flat_map(|service| view.tasks_of_service(*service));
    let all = narrowed.services.is_none().then(|| view.tasks()).into_iter().flatten();
    let tasks = of_services.chain(all).filter(|task| {
        narrowed.nodes.as_ref().is_none_or(|nodes| task.node.is_some_and(|node| nodes.contains(&node)))
            && filters.any("id", |id| task.id.to_string().starts_with(id))
            && filters.any("name", |name| task.name().starts_with(name))
            && filters.any("desired-state", |state| desired_is(task, state))
            && filters.any("runtime", |runtime| runtime == "container")
            && filters.labels("label", &task.service_labels)
            && wanted_up_to_date.is_none_or(|wanted| up_to_date(task, &view) == wanted)
    });
    let (now, version) = (call.ports.cluster.now(), call.version);
    let mut tasks = tasks.cloned().collect::<Vec<_>>();
    // Tasks of one service have much in common, which is written once for neighbours.
    tasks.sort_by_cached_key(|task| (task.service, task.id));
    list::answer(tasks, move |tasks, piece| {
        let mut shared = Shared::default();
        for task in tasks {
            piece.push(version, Answer::Task, |fields| write_task(task, &view, now, &mut shared, fields));
        }
    })
}

/// A task that waits for its restart delay (`ready`) is one that is wanted to run; `running` also finds a job's.
fn desired_is(task: &Task, state: &str) -> bool {
    desired_word(task) == state || (state == "running" && matches!(task.desired, TaskState::Ready | TaskState::Running))
}

pub async fn inspect(call: Call, id: &str) -> Outcome {
    let view = call.view().await?;
    let (task, now) = (lookup::task(&view, id)?, call.ports.cluster.now());
    let task = write_task(task, &view, now, &mut Shared::default(), Fields::new());
    ok(call.write(Answer::Task, task))
}

pub async fn task_logs(call: Call, id: &str) -> Outcome {
    let view = call.view().await?;
    let task = lookup::task(&view, id)?;
    logs::answer(&call, LogSelector::Task(task.id), &task.spec).await
}
