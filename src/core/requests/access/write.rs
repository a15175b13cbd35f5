//! What a scope may write.

use super::visible::{is_own, may_mount, may_use};
use super::{Denied, Scope, powers};
use crate::guard::{self, BackupLoss, Loss};
use crate::model::{ANY_HOST, BackupPolicy, Image, LABEL_NAMESPACE, Labels, Service, ServiceSpec, TaskSpec, stack_of};
use crate::store::{Change, Object, ObjectRef, Store, Txn, View};

/// Whether the caller may have this written. `view` is the whole state, not the part that the scope sees.
///
/// Looked at where a transaction leaves the API: whatever a handler made of a request, this is what would happen.
pub fn check(view: &View, scope: &Scope, txn: &Txn) -> Result<(), Denied> {
    let is_proposal = |change: &Change| matches!(change, Change::Replace(Object::Task(task)) if task.proposal.is_some() && scope.scheduler() == Some(&task.spec.placement.scheduler));
    if scope.is_read_only() && !txn.changes.iter().all(is_proposal) {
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
    check_backups_go_on(view, scope, txn)
}

/// Only an administrator can start a volume's backups, so only an administrator may end them. `scope` is that of a
/// stack token.
pub fn check_backups_go_on(view: &View, scope: &Scope, txn: &Txn) -> Result<(), Denied> {
    let denied = |what: String, remedy: &str| {
        Err(Denied(format!("{what}, which is not allowed for a token scoped to {}: {remedy}", scope.stacks_in_words())))
    };
    for found in guard::weakened(view, std::slice::from_ref(txn)) {
        match found.loss {
            Loss::Backup { volume, how: BackupLoss::Ended | BackupLoss::Target(_) } => {
                let remedy = "ask an administrator; a deploy or a rollback of the whole stack keeps them while a service \
                              mounts the volume";
                return denied(format!("this would end the backups of volume {volume}"), remedy);
            }
            // Any command's output would pass for a backup, and retention would then delete the real ones.
            Loss::Backup { volume, how: BackupLoss::Mode } => {
                return denied(
                    format!("this would change the backup mode or command of volume {volume}"),
                    "ask an administrator to deploy it",
                );
            }
            Loss::Backup { .. } | Loss::Route { .. } => {}
        }
    }
    for change in &txn.changes {
        let Change::Replace(Object::Stack(new)) = change else { continue };
        let is_earlier = new.expires.is_some() && new.expires < view.stack(new.id).and_then(|old| old.expires);
        let has_backups =
            |service: &Service| stack_of(&service.spec.labels) == Some(&new.name) && !service.spec.backups.is_empty();
        if is_earlier && view.services().any(|service| has_backups(service)) {
            return denied(format!("this would end the backups of stack {} earlier", new.name), "pass a longer --ttl");
        }
    }
    Ok(())
}

fn check_change(view: &View, scope: &Scope, change: &Change) -> Result<(), Denied> {
    match change {
        Change::Create(object) => {
            new(view, scope, object)?;
            leaves_names_free(view, scope, object)
        }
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
        // Added by the server, never taken from a request.
        Change::Audit(_) => Ok(()),
        Change::ServicePaused { service, .. } => own(view, scope, ObjectRef::Service(*service)),
        Change::TaskCancelled { task, .. } => {
            view.task(*task).map_or(Ok(()), |task| own(view, scope, ObjectRef::Service(task.service)))
        }
        // A job is run now.
        Change::ServiceRuns { service, .. } => own(view, scope, ObjectRef::Service(*service)),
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
        | Change::NodeVolumes { .. }
        | Change::NodeDisk { .. }
        | Change::HostDirectoryReleased { .. }
        | Change::CopyDisowned { .. }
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
        Object::Image(image) => format!("cluster image {}", image.name),
        Object::Certificate(certificate) => format!("renewing the certificate of {}", certificate.host),
        Object::BackupTarget(target) => format!("backup target {}", target.name),
        Object::Repository(_) => "running a backup".to_owned(),
        Object::Disk(_) => "a node's volume report".to_owned(),
        Object::Monitor(_) => "the record of problems".to_owned(),
        Object::Issuers(_) => "the cluster's ACME account".to_owned(),
        Object::Maintenance(_) => "node maintenance".to_owned(),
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

/// A name that another stack would choose would block that stack's deploy, or pass for it in a network policy.
fn leaves_names_free(view: &View, scope: &Scope, object: &Object) -> Result<(), Denied> {
    let wanted = match object {
        Object::Service(service) => &service.spec.name,
        Object::Network(network) => &network.spec.name,
        Object::Secret(secret) => &secret.spec.name,
        Object::Config(config) => &config.spec.name,
        _ => return Ok(()),
    };
    match powers::claimed_by(view, scope, wanted, true) {
        Some(_) => {
            Err(Denied(format!("the name of {} begins with that of another stack: choose another", name(object))))
        }
        None => Ok(()),
    }
}

/// With another retention or schedule, a token could have a volume's snapshots deleted.
fn keeps_backups(view: &View, scope: &Scope, spec: &ServiceSpec) -> Result<(), Denied> {
    if let Some(volume) = crate::backup::coverage::newly_declined(view, spec) {
        return Err(scope.outside(&format!("ending the backups of volume {volume}")));
    }
    let terms = |it: &BackupPolicy| (it.volume.clone(), it.target.clone(), it.schedule.clone(), it.keep);
    let is_given = |policy: &&BackupPolicy| {
        view.services().flat_map(|service| &service.spec.backups).any(|given| terms(given) == terms(policy))
    };
    // A top-level `x-backup` also covers the volumes that the project gets later.
    let is_of_project = |policy: &&BackupPolicy| {
        let own = view.services().filter(|service| stack_of(&service.spec.labels) == stack_of(&spec.labels));
        let mut defaults = own.flat_map(|service| &service.spec.backups).filter(|given| given.is_for_image_volumes());
        defaults.any(|given| *given == BackupPolicy { volume: given.volume.clone(), ..(*policy).clone() })
            && view.services().flat_map(|service| &service.spec.backups).all(|given| given.volume != policy.volume)
    };
    match spec.backups.iter().find(|policy| !is_given(policy) && !is_of_project(policy)) {
        Some(new) => {
            Err(scope.outside(&format!("setting the backup target, schedule or keep of volume {}", new.volume)))
        }
        None => Ok(()),
    }
}

/// An object as it would be.
fn new(view: &View, scope: &Scope, object: &Object) -> Result<(), Denied> {
    if let Object::Image(image) = object {
        return image_of_its_own(view, scope, image);
    }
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
            let certificates = service.spec.endpoint.route_secrets().map(|secret| ObjectRef::Secret(secret.id));
            for used in secrets.chain(certificates).chain(configs).chain(networks) {
                if !may_use(view, scope, used) {
                    let what = view
                        .object(used)
                        .map_or_else(|| "an object that the service references".to_owned(), |o| name(&o));
                    return Err(scope.outside(&what));
                }
            }
            if let Some(secret) = task.container.secrets.iter().find(|secret| !may_mount(view, scope, secret.id)) {
                return Err(scope.outside(&format!("the content of secret {}", secret.name)));
            }
            let takes_any = |service: &Service| service.spec.endpoint.routes.iter().any(|route| route.host == ANY_HOST);
            if takes_any(service) && !view.service(service.id).is_some_and(|before| takes_any(before)) {
                return Err(scope.outside("a route for any host"));
            }
            if view.service(service.id).is_some_and(|before| crate::group::gains_manager(&before.spec, &service.spec)) {
                return Err(scope.outside("a manager's Docker socket"));
            }
            let before = view.service(service.id).map(|service| &service.spec.task);
            crate::image::check_access(view, scope, service)?;
            named_as_its_own(view, scope, &service.spec, before)?;
            keeps_backups(view, scope, &service.spec)?;
            powers::check_kept_volumes(view, scope, &service.spec)?;
            powers::check(view, scope, task, before)
        }
        Object::Network(network) if network.spec.ingress || network.spec.driver.is_exposed() => {
            Err(scope.outside("an ingress, host, macvlan, ipvlan or cni network"))
        }
        Object::Network(network) if network.spec.wiring() == crate::model::Wiring::Routed => {
            Err(scope.outside("a routed network"))
        }
        Object::Image(_) | Object::Network(_) | Object::Secret(_) | Object::Config(_) | Object::Stack(_) => Ok(()),
        Object::Cluster(_)
        | Object::Node(_)
        | Object::Task(_)
        | Object::Attachment(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Volume(_) => Err(scope.outside(&name(object))),
    }
}

/// The name must not be one that another stack has uploaded or runs.
fn image_of_its_own(view: &View, scope: &Scope, image: &std::sync::Arc<Image>) -> Result<(), Denied> {
    let object = Object::Image(image.clone());
    if !is_own(scope, &object) {
        return Err(scope.outside(&name(&object)));
    }
    own(view, scope, object.object_ref())?;
    let mut others = view.services().filter(|service| !scope.has(stack_of(&service.spec.labels)));
    // Another stack that later takes the name for a registry's does not lock its owner out.
    let is_new = view.image(image.id).is_none();
    let is_pinned = |task: &TaskSpec| crate::image::pinned(view, &task.container.image).is_some();
    if others.any(|service| crate::image::has_name(service, &image.name) && (is_new || is_pinned(&service.spec.task))) {
        let stacks = scope.stacks_in_words();
        return Err(Denied(format!("a service outside {stacks} uses the image name {}: choose another", image.name)));
    }
    Ok(())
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
