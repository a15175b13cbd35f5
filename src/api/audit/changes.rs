//! Describes a transaction for the audit log: the objects that it changes, and the names of the changed fields.

use crate::backend::SwarmStatus;
use crate::json::{
    availability_name, role_name, strings, write_cluster_spec, write_network, write_node, write_service_spec,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_core::model::{Labels, Node, stack_of};
use swarm_core::store::{Change, Object, ObjectRef, View};

/// An object that a transaction changes.
pub(super) struct Changed {
    pub kind: &'static str,
    pub verb: &'static str,
    pub name: String,
    pub stack: String,
    pub fields: Vec<String>,
    /// The new values that say what kind of change it is, and that are never secret.
    pub detail: String,
}

/// What `change` does to `view`; `None` for state that users do not write themselves.
pub(super) fn describe(view: &View, change: &Change) -> Option<Changed> {
    let (verb, object, fields) = match change {
        Change::Create(new) => ("create", new.clone(), Vec::new()),
        Change::Delete(old) => ("remove", view.object(*old)?, Vec::new()),
        Change::Replace(new @ Object::Service(service)) if service.removing => ("remove", new.clone(), Vec::new()),
        Change::Replace(new @ Object::Network(network)) if network.removing => ("remove", new.clone(), Vec::new()),
        Change::Replace(new) => ("update", new.clone(), fields(view, &view.object(new.object_ref())?, new)),
        Change::SecretSpec { secret, spec } => {
            let old = &view.secret(*secret)?.spec;
            let fields = content_fields(&old.labels, &spec.labels, old.data != spec.data);
            ("update", view.object(ObjectRef::Secret(*secret))?, fields)
        }
        Change::ConfigSpec { config, spec } => {
            let old = &view.config(*config)?.spec;
            let fields = content_fields(&old.labels, &spec.labels, old.data != spec.data);
            ("update", view.object(ObjectRef::Config(*config))?, fields)
        }
        _internal => return None,
    };
    let (kind, name, stack) = match &object {
        Object::Cluster(_) => ("swarm", String::new(), None),
        Object::Node(o) => ("node", o.display_name(), None),
        Object::Service(o) => ("service", o.spec.name.clone(), stack_of(&o.spec.labels)),
        Object::Network(o) => ("network", o.spec.name.clone(), stack_of(&o.spec.labels)),
        Object::Secret(o) => ("secret", o.spec.name.clone(), stack_of(&o.spec.labels)),
        Object::Config(o) => ("config", o.spec.name.clone(), stack_of(&o.spec.labels)),
        Object::Image(o) => ("cluster-image", o.name.clone(), None),
        Object::BackupTarget(o) => ("backup-target", o.name.clone(), None),
        Object::Volume(o) => ("volume", o.name.clone(), None),
        Object::Maintenance(_) => return None,
        Object::Task(_)
        | Object::Stack(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Disk(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_) => {
            return None;
        }
    };
    let detail = match &object {
        Object::Node(new) if verb == "update" => node_detail(view, new),
        _ => String::new(),
    };
    Some(Changed { kind, verb, name, stack: stack.unwrap_or_default().to_owned(), fields, detail })
}

fn node_detail(view: &View, new: &Node) -> String {
    let Some(old) = view.node(new.id) else { return String::new() };
    let availability =
        (old.spec.availability != new.spec.availability).then(|| availability_name(new.spec.availability));
    let role = (old.spec.role != new.spec.role).then(|| role_name(new.spec.role));
    availability.into_iter().chain(role).collect::<Vec<_>>().join(", ")
}

fn content_fields(old: &Labels, new: &Labels, is_data_changed: bool) -> Vec<String> {
    let mut fields = Vec::from_iter(is_data_changed.then(|| "Data".to_owned()));
    differences("Labels", &strings(old).into(), &strings(new).into(), &mut fields);
    fields
}

fn fields(view: &View, old: &Object, new: &Object) -> Vec<String> {
    let spec = |object: &Object| match object {
        Object::Cluster(o) => write_cluster_spec(&o.spec),
        Object::Node(o) => Value::from(write_node(o, view, &SwarmStatus::default()))["Spec"].take(),
        Object::Service(o) => write_service_spec(&o.spec),
        Object::Network(o) => write_network(o, None).into(),
        _without_spec => json!({}),
    };
    let mut fields = Vec::new();
    differences("", &spec(old), &spec(new), &mut fields);
    if let (Object::Cluster(old), Object::Cluster(new)) = (old, new) {
        let keys = [
            ("JoinTokens.Worker", old.worker_secret != new.worker_secret),
            ("JoinTokens.Manager", old.manager_secret != new.manager_secret),
            ("UnlockKey", old.sealed_unlock_key != new.sealed_unlock_key),
            ("CA", old.ca != new.ca || old.ca_rotation != new.ca_rotation),
        ];
        fields.extend(keys.into_iter().filter(|(_, is_changed)| *is_changed).map(|(name, _)| name.to_owned()));
    }
    fields
}

/// Adds the paths at which the two differ. A list counts as one field, so the environment is just `Env`.
fn differences(path: &str, old: &Value, new: &Value, out: &mut Vec<String>) {
    if old == new {
        return;
    }
    let keys: BTreeSet<&String> = [old, new].into_iter().filter_map(Value::as_object).flat_map(|o| o.keys()).collect();
    if keys.is_empty() {
        out.push(path.to_owned());
    }
    for key in keys {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        differences(&path, &old[key], &new[key], out);
    }
}
