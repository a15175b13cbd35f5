//! What a scope may write.

use super::visible::{is_own, may_use};
use super::{Denied, Scope, powers};
use crate::model::{LABEL_NAMESPACE, Labels, ServiceSpec, TaskSpec, stack_of};
use crate::store::{Change, Object, ObjectRef, Store, Txn, View};

/// Whether the caller may have this written. `view` is the whole state, not the part that the scope sees.
///
/// Looked at where a transaction leaves the API: whatever a handler made of a request, this is what would happen.
pub fn check(view: &View, scope: &Scope, txn: &Txn) -> Result<(), Denied> {
    if scope.is_read_only() && !txn.changes.is_empty() {
        return Err(Denied("read-only token: changes are not allowed".to_owned()));
    }
    if scope.stacks().is_none() {
        return Ok(());
    }
    // What comes later may name what came before: a service the network that is made with it.
    let mut then = Store::from_view(view.clone());
    for change in &txn.changes {
        check_change(&then.view(), scope, change)?;
        let alone = Txn { changes: vec![change.clone()], ..Txn::default() };
        // One that the store refuses is not there for the others, and the whole transaction will be refused by it.
        let _ = then.apply(then.view().index() + 1, 0, &alone);
    }
    Ok(())
}

fn check_change(view: &View, scope: &Scope, change: &Change) -> Result<(), Denied> {
    match change {
        Change::Create(object) => new(view, scope, object),
        Change::Replace(object) => {
            own(view, scope, object.object_ref())?;
            new(view, scope, object)
        }
        Change::Delete(object) => own(view, scope, *object),
        Change::SecretSpec { secret, spec } => {
            own(view, scope, ObjectRef::Secret(*secret))?;
            stays(scope, "secret", &spec.name, &spec.labels)
        }
        Change::ConfigSpec { config, spec } => {
            own(view, scope, ObjectRef::Config(*config))?;
            stays(scope, "config", &spec.name, &spec.labels)
        }
        // A canary is promoted.
        Change::ServiceUpdateStatus { service, .. } => own(view, scope, ObjectRef::Service(*service)),
        Change::TaskStatus { .. }
        | Change::TaskDesired { .. }
        | Change::TaskAssigned { .. }
        | Change::TaskAllocated { .. }
        | Change::NodeStatus { .. }
        | Change::NodeDescription { .. }
        | Change::NodeRaft { .. }
        | Change::NodeCertificate { .. }
        | Change::ServiceEndpoint { .. }
        | Change::ServiceRollback { .. }
        | Change::ServiceScaled { .. }
        | Change::ServiceContents { .. }
        | Change::ContentDropped { .. }
        | Change::StackDropped { .. }
        | Change::NetworkAllocated { .. }
        | Change::AttachmentAllocated { .. }
        | Change::FeatureLevel { .. }
        | Change::TaskSuperseded { .. }
        | Change::TaskRevived { .. }
        | Change::TaskPull { .. } => Err(scope.outside("internal manager state")),
    }
}

fn name(object: &Object) -> String {
    match object {
        Object::Cluster(_) => "the cluster".to_owned(),
        Object::Node(node) => format!("node {}", node.display_name()),
        Object::Service(service) => format!("service {}", service.spec.name),
        Object::Task(task) => format!("task {}", task.id),
        Object::Network(network) => format!("network {}", network.spec.name),
        Object::Secret(secret) => format!("secret {}", secret.spec.name),
        Object::Config(config) => format!("config {}", config.spec.name),
        Object::Stack(stack) => format!("stack {}", stack.name),
        Object::Attachment(attachment) => format!("container {}", attachment.name),
        Object::Volume(volume) => format!("volume {}", volume.name),
    }
}

/// What is there and is to be changed. What is gone is the store's to tell.
fn own(view: &View, scope: &Scope, object: ObjectRef) -> Result<(), Denied> {
    match view.object(object) {
        Some(found) if !is_own(scope, &found) => Err(scope.outside(&name(&found))),
        Some(_) | None => Ok(()),
    }
}

fn stays(scope: &Scope, kind: &str, name: &str, labels: &Labels) -> Result<(), Denied> {
    match scope.has(stack_of(labels)) {
        true => Ok(()),
        false => Err(unlabelled(scope, &format!("{kind} {name}"))),
    }
}

fn unlabelled(scope: &Scope, what: &str) -> Denied {
    Denied(format!("{} (according to its {LABEL_NAMESPACE} label)", scope.outside(what)))
}

/// An object as it would be.
fn new(view: &View, scope: &Scope, object: &Object) -> Result<(), Denied> {
    if !is_own(scope, object) {
        return Err(unlabelled(scope, &name(object)));
    }
    match object {
        Object::Service(service) if service.removing => Ok(()),
        Object::Service(service) => {
            let task = &service.spec.task;
            let secrets = task.container.secrets.iter().map(|secret| ObjectRef::Secret(secret.id));
            let configs = task.container.configs.iter().map(|config| ObjectRef::Config(config.id));
            let networks = task.networks.iter().map(|network| ObjectRef::Network(network.target));
            for used in secrets.chain(configs).chain(networks) {
                if !may_use(view, scope, used) {
                    let what = view
                        .object(used)
                        .map_or_else(|| "an object that the service references".to_owned(), |o| name(&o));
                    return Err(scope.outside(&what));
                }
            }
            let before = view.service(service.id).map(|service| &service.spec.task);
            named_as_its_own(view, scope, &service.spec, before)?;
            powers::check(view, scope, task, before)
        }
        Object::Network(network) if network.spec.ingress || network.spec.driver.is_exposed() => {
            Err(scope.outside("an ingress, host or macvlan network"))
        }
        Object::Network(_) | Object::Secret(_) | Object::Config(_) | Object::Stack(_) => Ok(()),
        Object::Cluster(_) | Object::Node(_) | Object::Task(_) | Object::Attachment(_) | Object::Volume(_) => {
            Err(scope.outside(&name(object)))
        }
    }
}

/// Policies go by names: a service that comes among other stacks must not pass for one of theirs.
fn named_as_its_own(view: &View, scope: &Scope, spec: &ServiceSpec, before: Option<&TaskSpec>) -> Result<(), Denied> {
    let is_new = |id: &_| before.is_none_or(|task| task.networks.iter().all(|to| to.target != *id));
    let mut joined = spec.task.networks.iter().map(|to| to.target).filter(is_new).filter_map(|id| view.network(id));
    let shares = joined.any(|one| one.spec.driver.is_of_cluster() && !is_own(scope, &Object::Network(one.clone())));
    let prefix = format!("{}_", stack_of(&spec.labels).unwrap_or_default());
    match shares && !spec.name.starts_with(&prefix) {
        true => Err(Denied(format!("to attach to another stack's network, the service name must start with {prefix}"))),
        false => Ok(()),
    }
}
