//! What a scope sees of the cluster.

use super::Scope;
use crate::SecretId;
use crate::model::{MonitorRecord, NetworkDriver, Service, Task, stack_of};
use crate::store::{Object, ObjectRef, Store, View};

/// The stack a service is of. The label is docker's; only who may write the service can set it.
pub fn stack_of_service(service: &Service) -> Option<&str> {
    stack_of(&service.spec.labels)
}

/// The stack a task is of, also when its service is gone.
pub fn stack_of_task(task: &Task) -> Option<&str> {
    stack_of(&task.service_labels)
}

/// Whether an object is of a stack of the scope.
pub(super) fn is_own(scope: &Scope, object: &Object) -> bool {
    match object {
        Object::Service(service) => scope.has(stack_of_service(service)),
        Object::Task(task) => scope.has(stack_of_task(task)),
        Object::Network(network) => scope.has(stack_of(&network.spec.labels)),
        Object::Secret(secret) => scope.has(stack_of(&secret.spec.labels)),
        Object::Config(config) => scope.has(stack_of(&config.spec.labels)),
        Object::Image(image) => !image.stacks.is_empty() && image.stacks.iter().all(|stack| scope.has(Some(stack))),
        Object::Stack(stack) => scope.has(Some(&stack.name)),
        // Containers that people run are of no stack.
        Object::Cluster(_)
        | Object::Node(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Volume(_) => false,
    }
}

/// Whether the services of the scope may use an object: one of their own, or one that some of them was given.
pub(super) fn may_use(view: &View, scope: &Scope, object: ObjectRef) -> bool {
    let given = || view.users(object).any(|service| scope.has(stack_of_service(service)));
    let is_for_all = |found: &Object| matches!(found, Object::Network(it) if it.spec.driver == NetworkDriver::None);
    view.object(object).is_some_and(|found| is_own(scope, &found) || is_for_all(&found)) || given()
}

/// Whether the scope's containers may read a secret. A key that an administrator gave to a route is only for the proxy.
pub(super) fn may_mount(view: &View, scope: &Scope, secret: SecretId) -> bool {
    let object = ObjectRef::Secret(secret);
    let mounts = |service: &Service| service.spec.task.container.secrets.iter().any(|used| used.id == secret);
    view.object(object).is_some_and(|found| is_own(scope, &found))
        || view.users(object).any(|service| scope.has(stack_of_service(service)) && mounts(service))
}

/// The view with what the scope has to do with, and nothing else. Cluster and nodes stay: tasks are told with the names
/// of their nodes, and routes to the rest of them are another matter.
///
/// Takes time by the number of all objects, which only callers with a narrower scope pay.
pub fn visible(view: &View, scope: &Scope) -> View {
    let view = &without_one_offs(view, scope);
    if scope.stacks().is_none() {
        return view.clone();
    }
    let seen = |object: &Object| match object {
        Object::Cluster(_) | Object::Node(_) => true,
        Object::Service(_) | Object::Task(_) | Object::Stack(_) | Object::Attachment(_) => is_own(scope, object),
        Object::Image(image) => crate::image::is_usable(scope, image),
        // The API shows only their status.
        Object::Issuers(_) => true,
        // A deploy is checked against the targets. The API never shows them to a stack's token.
        Object::BackupTarget(_) => true,
        Object::Repository(repository) => {
            let mut users = view.tasks_of_volume(crate::VolumeId::of(&repository.volume));
            users.any(|task| view.service(task.service).is_some_and(|it| scope.has(stack_of_service(it))))
        }
        Object::Maintenance(_) | Object::Disk(_) | Object::Monitor(_) => false,
        Object::Certificate(certificate) => {
            view.routes_of_host(&certificate.host).any(|(service, _)| scope.has(stack_of_service(service)))
        }
        Object::Volume(volume) => view.tasks_of_volume(volume.id).any(|task| scope.has(stack_of_task(task))),
        Object::Network(_) | Object::Secret(_) | Object::Config(_) => may_use(view, scope, object.object_ref()),
    };
    let objects = Store::from_view(view.clone()).objects().into_iter().filter(seen);
    let problems = view.monitor().map(|record| problems_of(record, scope).into());
    Store::restore(view.index(), objects.chain(problems)).view()
}

/// The arguments, variables and output of a one-off command often hold passwords, so a read-only scope sees no more of it
/// than of an exec. A scheduler still sees those that it has to place.
fn without_one_offs(view: &View, scope: &Scope) -> View {
    if !scope.is_read_only() {
        return view.clone();
    }
    view.without_services(|service| {
        let task = &service.spec.task;
        task.one_off.is_some() && scope.scheduler() != Some(&task.placement.scheduler)
    })
}

/// The record with the problems of the scope's stacks, and without notices.
fn problems_of(record: &MonitorRecord, scope: &Scope) -> MonitorRecord {
    let mut incidents = record.incidents.clone();
    incidents.retain_mut(|incident| {
        incident.problems.retain(|problem| scope.has(Some(&problem.stack)));
        incident.problems.first().map(|own| incident.first = own.clone()).is_some()
    });
    MonitorRecord { meta: record.meta, incidents, ..MonitorRecord::default() }
}
