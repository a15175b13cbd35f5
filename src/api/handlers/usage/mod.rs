//! Resource usage of nodes, services and containers: `GET /usage` for now, and `GET /KIND/{id}/usage` for the last hour.
//!
//! Each node samples itself. A manager asks all the nodes concerned at once, so that a silent one delays no other, and
//! lists those without a response as `Missing`.

mod history;
mod monitor;
mod peer;
mod rates;

pub use monitor::Monitor;
pub use peer::serve;
pub use rates::Report;

use self::history::{FRAMES, STEP, Series, Subject};
use super::containers;
use crate::peer::container_id;
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::usage::{ClusterUsage, ContainerUsage, MissingNode, NodeUsage, ServiceUsage};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use rates::{FIELDS, TRAFFIC_FIELDS, Usage};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::store::View;
use swarm_core::{NodeId, ServiceId};

/// Up to this cluster size, every node is asked for a service's history, since one may have run tasks that the store
/// has forgotten. In a larger cluster only the nodes of stored tasks are.
const ASK_ALL_MAX: usize = 64;

/// The sum over a service's running containers.
#[derive(Default)]
struct Total {
    name: String,
    tasks: usize,
    memory_limit: u64,
    is_unlimited: bool,
    usage: Usage,
}

fn missing(view: &View, node: NodeId, reason: &str) -> MissingNode {
    MissingNode { id: node.to_string(), name: view.node_name(node), reason: reason.to_owned() }
}

fn nodes_of(view: &View, service: ServiceId) -> impl Iterator<Item = NodeId> {
    view.tasks_of_service(service).filter_map(|task| task.node)
}

/// The nodes and services that the query selects. No service stands for all.
fn select(call: &Call, view: &View) -> Result<(BTreeSet<NodeId>, BTreeSet<ServiceId>), ApiError> {
    let (mut nodes, mut services) = (BTreeSet::new(), BTreeSet::new());
    for name in call.query.all("node") {
        nodes.insert(lookup::node(view, &name)?.id);
    }
    for name in call.query.all("service") {
        services.insert(lookup::service(view, &name)?.id);
    }
    if nodes.is_empty() {
        nodes.extend(view.nodes().map(|node| node.id));
    }
    if !services.is_empty() {
        let used: BTreeSet<NodeId> = services.iter().flat_map(|service| nodes_of(view, *service)).collect();
        nodes.retain(|node| used.contains(node));
    } else if call.scope.stacks().is_some() && view.routes().next().is_none() {
        nodes.retain(|node| view.tasks_of_node(*node).next().is_some());
    }
    Ok((nodes, services))
}

pub async fn current(call: Call, monitor: &Monitor) -> Outcome {
    let view = call.view().await?;
    let (asked, services) = select(&call, &view)?;
    let (is_scoped, with_containers) = (call.scope.stacks().is_some(), call.query.strict_flag("containers")?);
    let reports = join_all(asked.iter().map(|node| peer::report(&call, monitor, &view, *node, asked.len()))).await;
    let (mut nodes, mut containers, mut absent) = (Vec::new(), Vec::new(), Vec::new());
    let mut totals: BTreeMap<ServiceId, Total> = BTreeMap::new();
    // Requests enter at any node, so their sum needs all of them.
    let routed = view.routes().filter(|_| services.is_empty() && call.query.all("node").is_empty());
    let mut traffic: BTreeMap<ServiceId, Usage> = routed.map(|(service, _)| (service.id, Usage::default())).collect();
    for (&node, report) in asked.iter().zip(reports) {
        let Ok(report) = report.map_err(|reason| absent.push(missing(&view, node, &reason))) else { continue };
        let name = view.node_name(node);
        for (id, rates) in &report.routes {
            let Some((sum, service)) = traffic.get_mut(id).zip(view.service(*id)) else { continue };
            *sum += *rates;
            totals.entry(*id).or_insert_with(|| Total { name: service.spec.name.clone(), ..Total::default() });
        }
        for container in &report.containers {
            // A stack token's view has only its own tasks.
            let task = container.task.and_then(|id| view.task(id)).filter(|task| task.node == Some(node));
            let is_shown = match task {
                Some(task) => services.is_empty() || services.contains(&task.service),
                None => services.is_empty() && !is_scoped,
            };
            if let Some(task) = task.filter(|_| is_shown) {
                let new = || Total { name: task.service_name.clone(), ..Total::default() };
                let total = totals.entry(task.service).or_insert_with(new);
                total.tasks += 1;
                total.memory_limit = total.memory_limit.saturating_add(container.memory_limit);
                total.is_unlimited |= container.memory_limit == 0;
                total.usage += container.usage;
            }
            if is_shown && with_containers {
                containers.push(ContainerUsage {
                    id: container.id.clone(),
                    name: container.name.clone(),
                    node_id: node.to_string(),
                    node_name: name.clone(),
                    task_id: task.map(|task| task.id.to_string()).unwrap_or_default(),
                    service_id: task.map(|task| task.service.to_string()).unwrap_or_default(),
                    memory_limit: container.memory_limit,
                    usage: container.usage.named(),
                });
            }
        }
        if !is_scoped {
            nodes.push(NodeUsage {
                id: node.to_string(),
                name,
                cpus: report.cpus,
                memory_total: report.memory_total,
                disk_used: report.disk_used,
                disk_total: report.disk_total,
                containers: report.containers.len(),
                usage: report.usage.named(),
            });
        }
    }
    let services = totals.into_iter().map(|(id, total)| ServiceUsage {
        id: id.to_string(),
        name: total.name,
        tasks: total.tasks,
        memory_limit: if total.is_unlimited { 0 } else { total.memory_limit },
        usage: total.usage.named(),
        traffic: traffic.get(&id).map(Usage::traffic),
    });
    ok(json!(ClusterUsage { nodes, services: services.collect(), containers, missing: absent }))
}

pub async fn of_node(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let view = call.view().await?;
    let node = lookup::node(&view, name)?.id;
    merged(&call, monitor, &view, [node].into(), Subject::Node).await
}

pub async fn of_service(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let view = call.view().await?;
    let service = lookup::service(&view, name)?.id;
    let mut nodes: BTreeSet<NodeId> = nodes_of(&view, service).collect();
    if view.nodes().nth(ASK_ALL_MAX).is_none() {
        nodes.extend(view.nodes().map(|node| node.id).filter(|node| !view.is_node_down(*node)));
    }
    merged(&call, monitor, &view, nodes, Subject::service(service)).await
}

/// The requests to a service's routes, through all nodes.
pub async fn traffic(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let view = call.view().await?;
    let service = lookup::service(&view, name)?;
    let nodes = view.nodes().map(|node| node.id).filter(|_| !service.spec.endpoint.routes.is_empty());
    let nodes = nodes.filter(|node| !view.is_node_down(*node)).collect();
    merged(&call, monitor, &view, nodes, Subject::Routes(service.id.0 as u64)).await
}

pub async fn of_task(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let view = call.view().await?;
    let task = lookup::task(&view, name)?;
    let node = task.node.filter(|_| !container_id(task).is_empty());
    merged(&call, monitor, &view, node.into_iter().collect(), Subject::container(container_id(task))).await
}

/// Served by the container's own node.
pub async fn of_container(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let (series, _) = monitor.series(Subject::container(&containers::find(&call, name).await?.id)).await;
    ok(columns(&call, &series, Vec::new(), false))
}

async fn merged(call: &Call, monitor: &Monitor, view: &View, nodes: BTreeSet<NodeId>, subject: Subject) -> Outcome {
    let request = |node| async move { (node, peer::series(call, monitor, view, node, subject).await) };
    let mut responses: FuturesUnordered<_> = nodes.into_iter().map(request).collect();
    let (mut sum, mut absent, mut size): (Series, _, _) = (vec![None; FRAMES], Vec::new(), None);
    while let Some((node, response)) = responses.next().await {
        let Ok((series, bytes)) = response.map_err(|reason| absent.push(missing(view, node, &reason))) else {
            continue;
        };
        size = Some(bytes);
        for (sum, usage) in sum.iter_mut().rev().zip(series.into_iter().rev()) {
            if let Some(usage) = usage {
                *sum.get_or_insert_default() += usage;
            }
        }
    }
    let mut body = columns(call, &sum, absent, matches!(subject, Subject::Routes(_)));
    if let Some(bytes) = size.filter(|_| subject == Subject::Node) {
        body["HistoryBytes"] = bytes.into();
    }
    ok(body)
}

/// The newest entry gets the time of this node's last full step.
fn columns(call: &Call, series: &Series, absent: Vec<MissingNode>, is_traffic: bool) -> Value {
    let step = STEP.as_secs() as i64;
    let newest = call.ports.cluster.now().0 / 1000 / step;
    let times: Value = (0..FRAMES as i64).rev().map(|age| (newest - age) * step).collect();
    let mut body = json!({ "Step": step, "Time": times, "Missing": absent });
    let names = if is_traffic { &TRAFFIC_FIELDS[..] } else { &FIELDS };
    for (index, name) in names.iter().enumerate() {
        let value = |usage: &Option<Usage>| match is_traffic {
            true => Some(json!(usage.unwrap_or_default().traffic())[name].take()),
            false => usage.map(|usage| usage.field(index)),
        };
        body[*name] = series.iter().map(value).collect();
    }
    body
}
