//! One event, and what of the cluster's changes is one.

use crate::json::{Fields, role_name, state_name, strings, update_state};
use api_types::records::LocalEvent;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_core::WallTime;
use swarm_core::model::{LABEL_NAMESPACE, Labels, Node, Service, ServiceMode};
use swarm_core::store::{Event, Object};

/// Scope of what one node keeps.
pub const LOCAL: &str = "local";

/// One event as clients see it.
#[derive(Clone, Debug)]
pub struct Record {
    pub kind: String,
    pub action: String,
    pub scope: &'static str,
    pub id: String,
    pub attributes: BTreeMap<String, String>,
    pub time_ns: i64,
    /// The stack of the object, by the label that it has itself.
    pub stack: Option<String>,
}

/// An attribute of the exec events that a health check causes.
pub const HEALTH_CHECK: &str = "swarm.healthcheck";

impl Record {
    /// Of what this node keeps.
    pub fn local(event: LocalEvent) -> Self {
        let LocalEvent { kind, action, id, attributes, time_ns } = event;
        Self::of_node(kind.to_owned(), action, id, attributes, time_ns)
    }

    fn of_node(kind: String, action: String, id: String, attributes: BTreeMap<String, String>, time_ns: i64) -> Self {
        let stack = attributes.get(LABEL_NAMESPACE).filter(|_| kind == "container").cloned();
        Self { kind, action, scope: LOCAL, id, attributes, time_ns, stack }
    }

    /// What another node tells of its own, as [`Self::fields`] are written.
    pub fn read(event: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let actor = &event["Actor"];
        let attributes = actor["Attributes"].as_object().into_iter().flatten();
        let attributes = attributes.filter_map(|(name, value)| Some((name.clone(), text(value)?))).collect();
        let (kind, action) = (text(&event["Type"])?, text(&event["Action"])?);
        Some(Self::of_node(kind, action, text(&actor["ID"])?, attributes, event["timeNano"].as_i64()?))
    }

    /// API `EventMessage`, without what only older clients look at.
    pub fn fields(&self, fields: Fields) -> Fields {
        fields
            .set("Type", self.kind.as_str())
            .set("Action", self.action.as_str())
            .set("Actor", json!({ "ID": self.id, "Attributes": strings(&self.attributes) }))
            .set("scope", self.scope)
            .set("time", self.time_ns / 1_000_000_000)
            .set("timeNano", self.time_ns)
    }
}

pub fn describe(event: &Event, wall: WallTime) -> Option<Record> {
    let action = match event {
        Event::Created(_) => "create",
        // Removed by its user; that its last tasks have ended later is bookkeeping of ours.
        Event::Updated { old, new } if !is_removing(old) && is_removing(new) => "remove",
        Event::Updated { new: object, .. } | Event::Removed(object) if is_removing(object) => return None,
        Event::Updated { .. } => "update",
        Event::Removed(_) => "remove",
    };
    let named = |name: &str| BTreeMap::from([("name".to_owned(), name.to_owned())]);
    let none = Labels::new();
    let (kind, id, mut attributes, labels) = match event.object() {
        Object::Service(o) => ("service", o.id.to_string(), named(&o.spec.name), &o.spec.labels),
        // The labels of a node are about something else.
        Object::Node(o) => ("node", o.id.to_string(), named(&o.display_name()), &none),
        Object::Network(o) => ("network", o.id.to_string(), named(&o.spec.name), &o.spec.labels),
        Object::Secret(o) => ("secret", o.id.to_string(), named(&o.spec.name), &o.spec.labels),
        Object::Config(o) => ("config", o.id.to_string(), named(&o.spec.name), &o.spec.labels),
        Object::Cluster(_)
        | Object::Task(_)
        | Object::Stack(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Image(_)
        | Object::Volume(_) => {
            return None;
        }
    };
    if let Event::Updated { old, new } = event
        && action == "update"
    {
        match (old, new) {
            (Object::Service(old), Object::Service(new)) => service_changes(old, new, &mut attributes)?,
            (Object::Node(old), Object::Node(new)) => node_changes(old, new, &mut attributes)?,
            (Object::Network(old), Object::Network(new)) if old.spec == new.spec => return None,
            _ => {}
        }
    }
    let time_ns = wall.0.saturating_mul(1_000_000);
    let stack = labels.get(LABEL_NAMESPACE).cloned();
    Some(Record { kind: kind.to_owned(), action: action.to_owned(), scope: "swarm", id, attributes, time_ns, stack })
}

fn is_removing(object: &Object) -> bool {
    match object {
        Object::Service(service) => service.removing,
        Object::Network(network) => network.removing,
        Object::Cluster(_)
        | Object::Node(_)
        | Object::Task(_)
        | Object::Secret(_)
        | Object::Config(_)
        | Object::Stack(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Image(_)
        | Object::Volume(_) => false,
    }
}

fn changed(attributes: &mut BTreeMap<String, String>, name: &str, old: String, new: String) {
    if old != new {
        attributes.insert(format!("{name}.old"), old);
        attributes.insert(format!("{name}.new"), new);
    }
}

/// `None` when nothing a user asked for or waits for has changed.
fn service_changes(old: &Service, new: &Service, attributes: &mut BTreeMap<String, String>) -> Option<()> {
    let state = |service: &Service| service.update_status.as_ref().map(|status| update_state(status.state).to_owned());
    let is_as_before = old.spec == new.spec && state(old) == state(new) && old.paused == new.paused;
    if is_as_before && old.wanted_replicas() == new.wanted_replicas() {
        return None;
    }
    let replicas = |service: &Service| match &service.spec.mode {
        ServiceMode::Replicated { .. } => service.wanted_replicas().unwrap_or_default().to_string(),
        ServiceMode::ReplicatedJob { total_completions, .. } => total_completions.to_string(),
        ServiceMode::Global | ServiceMode::GlobalJob => String::new(),
    };
    let image = |service: &Service| service.spec.task.container.image.clone();
    changed(attributes, "replicas", replicas(old), replicas(new));
    changed(attributes, "paused", old.paused.is_some().to_string(), new.paused.is_some().to_string());
    changed(attributes, "image", image(old), image(new));
    changed(attributes, "updatestate", state(old).unwrap_or_default(), state(new).unwrap_or_default());
    Some(())
}

fn node_changes(old: &Node, new: &Node, attributes: &mut BTreeMap<String, String>) -> Option<()> {
    if old.spec == new.spec && old.status.state == new.status.state {
        return None;
    }
    let availability = |node: &Node| format!("{:?}", node.spec.availability).to_lowercase();
    changed(attributes, "state", state_name(old.status.state).to_owned(), state_name(new.status.state).to_owned());
    changed(attributes, "role", role_name(old.spec.role).to_owned(), role_name(new.spec.role).to_owned());
    changed(attributes, "availability", availability(old), availability(new));
    let eligible = |node: &Node| node.spec.manager_eligible.to_string();
    changed(attributes, "managereligible", eligible(old), eligible(new));
    Some(())
}
