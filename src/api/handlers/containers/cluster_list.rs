//! `GET /containers/json` on a manager: the containers of tasks on every node, in one list.
//!
//! Each node that has some is asked, all at the same time and not for long. What a node that does not answer runs
//! is told from the store instead, and said to be: nothing vanishes from the list because a cable was pulled.

use super::{Wanted, find, write_summary};
use crate::backend::{ContainerNetwork, ContainerRecord, ContainerState};
use crate::json::parse_timestamp_ns;
use crate::peer::fan_out::{DEADLINE, NODE_ID_LABEL, NODE_NAME_LABEL, absence, read};
use crate::peer::{self, Elsewhere, container_id};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::Call;
use futures_util::{StreamExt as _, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::model::{Task, TaskState};
use swarm_core::store::View;
use swarm_core::{NodeId, TaskId, WallTime};

/// Nodes asked at the same time; each answer may be large.
const AT_ONCE: usize = 64;

/// The value of the `node` filter that stands for the node that is asked.
pub const SELF: &str = "self";

/// What of the filters the manager looks at itself: only it knows the nodes by name.
pub struct ClusterList {
    own: NodeId,
    view: View,
    nodes: Vec<String>,
    names: Filters,
    /// Made after and before a container that may be on any node.
    since_ns: Option<i64>,
    before_ns: Option<i64>,
}

impl ClusterList {
    /// `None` where only this host is asked for: on a worker, outside a swarm, and for a manager's own request.
    /// Takes out of the filters what the nodes do not know.
    pub async fn new(call: &Call, filters: &mut Filters) -> Result<Option<Self>, ApiError> {
        let Some((own, view)) = peer::entered(call).zip(call.ports.cluster.known()) else { return Ok(None) };
        let of_name = |label: &str| label.split('=').next() == Some(NODE_NAME_LABEL);
        let labels = filters.take("label").into_iter();
        let (names, others): (Vec<String>, Vec<String>) = labels.partition(|label| of_name(label));
        filters.put("label", others);
        let mut kept = Filters::default();
        kept.put("label", names);
        let since_ns = made_at(call, "since", &filters.take("since")).await?;
        let before_ns = made_at(call, "before", &filters.take("before")).await?;
        Ok(Some(Self { own, view, nodes: filters.take("node"), names: kept, since_ns, before_ns }))
    }

    /// Tells what this host is asked for the times that were looked up.
    pub fn bound(&self, wanted: &mut Wanted) {
        wanted.made_between(self.since_ns, self.before_ns);
    }

    /// Rows tell the second only.
    fn made_between(&self, row: &Value) -> bool {
        let created_s = row["Created"].as_i64().unwrap_or(0);
        let second = |ns: i64| ns.div_euclid(1_000_000_000);
        self.since_ns.is_none_or(|since| created_s > second(since))
            && self.before_ns.is_none_or(|before| created_s < second(before))
    }

    fn wants(&self, node: NodeId) -> bool {
        if self.nodes.is_empty() {
            return true;
        }
        let (id, name) = (node.to_string(), self.view.node_name(node));
        self.nodes.iter().any(|wanted| *wanted == id || *wanted == name || (wanted == SELF && node == self.own))
    }

    /// The rows of this host with those of the others, the newest first. The filters as they are asked for, and what
    /// this host made of them.
    pub async fn all(
        self,
        call: &Call,
        here: Vec<Value>,
        (filters, wanted): (&Filters, &Wanted),
        now: WallTime,
    ) -> Vec<Value> {
        let mut rows = if self.wants(self.own) { here } else { Vec::new() };
        let tasks_wanted = filters.flag("is-task").ok().flatten() != Some(false);
        let mut missing = if tasks_wanted { self.tasks() } else { BTreeMap::new() };
        let mut asked = Vec::new();
        for node in missing.keys() {
            if self.view.node(*node).is_some_and(|node| absence(node.status.state).is_none()) {
                asked.push(Elsewhere::list(*node, self.view.node_name(*node)));
            }
        }
        let query = query(call, filters, wanted.all());
        let answers = stream::iter(asked).map(|there| ask(call, there, &query)).buffer_unordered(AT_ONCE);
        let mut answers = std::pin::pin!(answers.take_until(tokio::time::sleep(DEADLINE)));
        let mut by_node = BTreeMap::new();
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(listed) => {
                    missing.remove(&node);
                    by_node.insert(node, listed);
                }
                Err(error) => {
                    tracing::debug!(%node, error = error.message, "failed to list containers on node")
                }
            }
        }
        rows.extend(by_node.into_values().flatten().filter(|row| self.made_between(row)));
        for (node, tasks) in missing {
            rows.extend(self.stored_rows(node, &tasks, wanted, now));
        }
        if call.scope.is_read_only() {
            rows.retain(|row| row["Labels"][swarm_core::model::LABEL_ONE_OFF].is_null());
        }
        if call.scope.stacks().is_some() {
            // Nodes answer a manager with all they have.
            rows.retain(|row| task_of(row).is_some_and(|task| self.view.task(task).is_some()));
        }
        rows.iter_mut().for_each(|row| self.name_node(row));
        rows.retain(|row| self.names.labels("label", &labels(row)));
        // Rows have whole seconds. The sort is stable, so within a second each node's newest container stays first.
        rows.sort_by_key(|row| std::cmp::Reverse(row["Created"].as_i64().unwrap_or(0)));
        rows
    }

    /// What the store knows of containers elsewhere.
    fn tasks(&self) -> BTreeMap<NodeId, Vec<Arc<Task>>> {
        let mut by_node: BTreeMap<NodeId, Vec<Arc<Task>>> = BTreeMap::new();
        for task in self.view.tasks().filter(|task| !container_id(task).is_empty() || peer::is_unreported(task)) {
            if let Some(node) = task.node.filter(|node| *node != self.own && self.wants(*node)) {
                by_node.entry(node).or_default().push(task.clone());
            }
        }
        by_node
    }

    fn stored_rows(&self, node: NodeId, tasks: &[Arc<Task>], wanted: &Wanted, now: WallTime) -> Vec<Value> {
        let why = self.view.node(node).and_then(|node| absence(node.status.state)).unwrap_or("did not respond");
        let why = format!("node {} {why}", self.view.node_name(node));
        let records = tasks.iter().filter(|task| !peer::is_unreported(task)).map(|task| record(&self.view, node, task));
        let wanted = records.filter(|record| wanted.matches(record));
        let row = |record: ContainerRecord| {
            let mut row = write_summary(&record, now.0.saturating_mul(1_000_000));
            row["Status"] = format!("{} ({why})", row["Status"].as_str().unwrap_or_default()).into();
            row
        };
        wanted.map(row).collect()
    }

    fn name_node(&self, row: &mut Value) {
        let Some(labels) = row.get_mut("Labels").and_then(Value::as_object_mut) else { return };
        let node = labels.get(NODE_ID_LABEL).and_then(Value::as_str).and_then(|node| node.parse().ok());
        if let Some(node) = node {
            labels.insert(NODE_NAME_LABEL.to_owned(), self.view.node_name(node).into());
        }
    }
}

/// The label is written by the node, over what a specification or an image says.
fn task_of(row: &Value) -> Option<TaskId> {
    row["Labels"]["com.docker.swarm.task.id"].as_str()?.parse().ok()
}

fn labels(row: &Value) -> BTreeMap<String, String> {
    let labels = row["Labels"].as_object().into_iter().flatten();
    labels.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
}

/// The limit is the manager's: each node's newest need not be the newest of all.
fn query(call: &Call, filters: &Filters, every: bool) -> String {
    let mut filters = filters.clone();
    filters.put("is-task", vec!["true".to_owned()]);
    let filters = filters.to_json().to_string();
    let flag = |name: &str, on: bool| if on { format!("{name}=1&") } else { String::new() };
    format!(
        "{}{}filters={}",
        flag("all", every),
        flag("size", call.query.flag("size")),
        utf8_percent_encode(&filters, NON_ALPHANUMERIC)
    )
}

async fn ask(call: &Call, there: Elsewhere, query: &str) -> (NodeId, Result<Vec<Value>, ApiError>) {
    let rows = match read(call, &there, &format!("{}?{query}", there.path())).await {
        Ok(Value::Array(rows)) => Ok(rows),
        Ok(_) => Err(ApiError::unavailable("invalid response: expected a list")),
        Err(error) => Err(error),
    };
    (there.node, rows)
}

/// When the container that a filter names was made, wherever it is.
async fn made_at(call: &Call, key: &str, names: &[String]) -> Result<Option<i64>, ApiError> {
    let name = match names {
        [] => return Ok(None),
        [name] => name,
        _ => return Err(ApiError::bad(format!("invalid filter '{key}': expected one container"))),
    };
    match peer::locate(call, name).await? {
        None => Ok(Some(find(call, name).await?.created_ns)),
        Some(there) => {
            let shown = read(call, &there, &format!("{}/json", there.path())).await?;
            parse_timestamp_ns("Created", shown["Created"].as_str().unwrap_or_default())
        }
    }
}

/// A container as the store knows it.
fn record(view: &View, node: NodeId, task: &Task) -> ContainerRecord {
    let spec = &task.spec.container;
    let status = task.status.container.clone().unwrap_or_default();
    let ns = |wall: WallTime| wall.0.saturating_mul(1_000_000);
    let mut labels = task.compose_labels();
    labels.extend(spec.labels.clone());
    labels.extend([
        ("com.docker.swarm.task".to_owned(), String::new()),
        ("com.docker.swarm.task.id".to_owned(), task.id.to_string()),
        ("com.docker.swarm.task.name".to_owned(), task.name()),
        ("com.docker.swarm.service.id".to_owned(), task.service.to_string()),
        ("com.docker.swarm.service.name".to_owned(), task.service_name.clone()),
        (NODE_ID_LABEL.to_owned(), node.to_string()),
    ]);
    let networks = view.addresses(task).filter_map(|attachment| {
        let network = view.network(attachment.network)?;
        Some(ContainerNetwork {
            name: network.spec.name.clone(),
            id: network.id.to_string(),
            addr: attachment.addr,
            prefix_len: 0,
            gateway: None,
            addr6: attachment.addr6.and_then(|addr| Some((addr, network.subnet_of(addr)?))),
            aliases: attachment.aliases.clone(),
            interface: (task.spec.networks.iter().find(|to| to.target == network.id))
                .map(|to| swarm_core::model::InterfaceConfig::of_options(&to.driver_options))
                .unwrap_or_default(),
        })
    });
    ContainerRecord {
        id: status.container_id.clone(),
        name: task.name(),
        aliases: task.container_aliases(),
        image: spec.image.clone(),
        task: Some(task.id),
        labels,
        state: state(task.status.state),
        exit_code: status.exit_code.map_or(0, i64::from),
        oom_killed: status.oom_killed,
        health: status.health,
        created_ns: ns(task.meta.created.wall),
        started_ns: ns(task.up_since.unwrap_or(task.status.timestamp)),
        finished_ns: task.ended.map_or(0, ns),
        command: spec.command.iter().chain(&spec.args).cloned().collect(),
        networks: networks.collect(),
        ports: task.host_ports.clone(),
        ..ContainerRecord::default()
    }
}

fn state(state: TaskState) -> ContainerState {
    match state {
        TaskState::New
        | TaskState::Pending
        | TaskState::Assigned
        | TaskState::Accepted
        | TaskState::Preparing
        | TaskState::Ready
        | TaskState::Starting => ContainerState::Created,
        TaskState::Running => ContainerState::Running,
        TaskState::Complete
        | TaskState::Shutdown
        | TaskState::Failed
        | TaskState::Rejected
        | TaskState::Remove
        | TaskState::Orphaned => ContainerState::Exited,
    }
}
