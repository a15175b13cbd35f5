//! The transaction that renames a stack's objects. They keep their IDs, and so their addresses, certificates and earlier contents.

use super::names::{Names, named_by, named_by_policy};
use super::{cannot, has_completed};
use crate::backup::writer::Ancestry;
use crate::control::{self, Refusal};
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, Store, Txn, View};
use crate::unit::owner_of;
use crate::{VolumeId, spec};
use std::sync::Arc;

/// Fails if a new name is invalid or taken, or if something outside the stack depends on an old one.
pub fn switch(view: &View, stack: &StackRestore, to: &str) -> Result<Txn, Refusal> {
    let from = &stack.name;
    let names = Names::new(view, from, to);
    check_unshared(view, &names, stack).map_err(|why| cannot(from, &why))?;

    let mut txn = Txn::default();
    rename_parts(view, &names, &mut txn)?;
    rename_services(view, &names, &mut txn)?;
    rename_references(view, &names, &mut txn);
    if let Some(old) = view.cluster() {
        let epoch = Ancestry::of(old).writer().epoch;
        let volumes = stack.volumes.iter().map(|volume| volume.source.volume.clone()).collect();
        edit(&mut txn, old, Object::Cluster, |cluster| {
            rename_in_cluster(&names, cluster);
            cluster.renames.push(StackRename { epoch, index: view.index(), volumes, ..names.rename.clone() });
        });
    }
    // A conflict in the store would be tried again for ever, with the stack stopped.
    let applied = Store::from_view(view.clone()).apply(view.index() + 1, 0, &txn).map(drop);
    applied.map_err(|conflict| cannot(from, &conflict.to_string()))?;
    Ok(txn)
}

/// Another stack's file has the old names, so it would lose what it shares, at once or with its next deploy.
fn check_unshared(view: &View, names: &Names, stack: &StackRestore) -> Result<(), String> {
    let from = &stack.name;
    let [_, parts] = control::stack_parts(view, from);
    let parts = parts.into_iter().map(|part| (part.object, part.name));
    let volumes = stack.volumes.iter().map(|volume| volume.source.volume.clone());
    let volumes = volumes.map(|name| (ObjectRef::Volume(VolumeId::of(&name)), name));
    for (object, name) in parts.chain(volumes).filter(|(_, name)| names.rename.new_name(name) != *name) {
        if let Some(user) = view.users(object).find(|user| !user.removing && owner_of(user) != from) {
            return Err(format!("service {} uses its {name}; remove that from the service first", user.spec.name));
        }
    }
    for service in view.services().filter(|service| !service.removing) {
        let name = &service.spec.name;
        if let Some(one_off) = &service.spec.task.one_off {
            let is_running = view.tasks_of_service(service.id).any(|task| !task.status.state.is_terminal());
            if names.has_service(&one_off.service) && is_running {
                return Err(format!("the one-off job {name} is running; try again when it has ended"));
            }
        } else if owner_of(service) != from
            && let Some(named) = named_by(&mut ServiceSpec::clone(&service.spec)).find(|named| names.has_service(named))
        {
            return Err(format!("service {name} names its service {named}; remove that from the service first"));
        }
    }
    for network in view.networks().filter(|network| stack_of(&network.spec.labels) != Some(from)) {
        if let Some(named) = named_by_policy(&mut network.spec.policy.clone()).find(|named| names.has_service(named)) {
            return Err(format!(
                "the policy of network {} names its service {named}; remove that first",
                network.spec.name
            ));
        }
    }
    Ok(())
}

/// Adds the object's replacement to `txn`, if `change` makes a difference.
fn edit<T: Clone + PartialEq>(txn: &mut Txn, old: &Arc<T>, object: fn(Arc<T>) -> Object, change: impl FnOnce(&mut T)) {
    let mut new = T::clone(old);
    change(&mut new);
    if new != **old {
        let new = object(Arc::new(new));
        txn.preconditions.push(Precondition::Version(new.object_ref(), new.meta().version));
        txn.changes.push(Change::Replace(new));
    }
}

fn rename_parts(view: &View, names: &Names, txn: &mut Txn) -> Result<(), Refusal> {
    let is_own = |labels: &Labels| stack_of(labels) == Some(&names.rename.from);
    for old in view.networks().filter(|network| is_own(&network.spec.labels) && !network.removing) {
        let mut new = old.spec.clone();
        names.network(&mut new);
        spec::network(&new)?;
        edit(txn, old, Object::Network, |network| network.spec = new);
    }
    for old in view.secrets().filter(|secret| is_own(&secret.spec.labels)) {
        let mut new = old.spec.clone();
        names.part(&mut new.name, &mut new.labels);
        spec::secret(&new)?;
        edit(txn, old, Object::Secret, |secret| secret.spec = new);
    }
    for old in view.configs().filter(|config| is_own(&config.spec.labels)) {
        let mut new = old.spec.clone();
        names.part(&mut new.name, &mut new.labels);
        spec::config(&new)?;
        edit(txn, old, Object::Config, |config| config.spec = new);
    }
    Ok(())
}

fn rename_services(view: &View, names: &Names, txn: &mut Txn) -> Result<(), Refusal> {
    let of_stack = view.services().filter(|service| stack_of(&service.spec.labels) == Some(&names.rename.from));
    for old in of_stack.filter(|service| !service.removing) {
        if old.spec.task.one_off.is_some() {
            // It has ended, and its container would keep an old volume out of the trash.
            edit(txn, old, Object::Service, |service| service.removing = true);
            continue;
        }
        let mut new = Arc::clone(&old.spec);
        names.spec(&mut new);
        spec::service(&new)?;
        edit(txn, old, Object::Service, |service| {
            service.spec = new;
            let history = service.history.iter_mut().map(|record| &mut record.spec);
            history.chain(&mut service.previous_spec).for_each(|spec| names.spec(spec));
            if has_completed(view, old) {
                service.one_shot.skipped = Some(old.spec_version);
            }
        });
        // The tasks that are left have ended, and have the old names.
        let tasks = view.tasks_of_service(old.id).filter(|task| task.desired < TaskState::Remove);
        txn.changes.extend(tasks.map(|task| Change::TaskDesired { task: task.id, desired: TaskState::Remove }));
    }
    Ok(())
}

/// In the stack's record, and in what other records say about it.
fn rename_references(view: &View, names: &Names, txn: &mut Txn) {
    let StackRename { from, to, .. } = &names.rename;
    for old in view.stacks() {
        edit(txn, old, Object::Stack, |record| {
            record.data_origin.iter_mut().for_each(|origin| names.stack(&mut origin.stack));
            if record.name == *from {
                names.record(record);
            }
        });
    }
    for old in view.images() {
        edit(txn, old, Object::Image, |image| {
            image
                .stacks
                .iter_mut()
                .chain(image.kept_for.iter_mut().map(|kept| &mut kept.stack))
                .for_each(|name| names.stack(name));
            if let Some(digest) = image.last_builds.remove(from) {
                image.last_builds.insert(to.clone(), digest);
            }
        });
    }
    // These two concern the data that stays where it is: volumes with a name of their own, and host directories.
    let stays = |volume: &str| names.volume(volume) == volume;
    for old in view.disks() {
        edit(txn, old, Object::Disk, |disk| {
            disk.owners.iter_mut().filter(|(volume, _)| stays(volume)).for_each(|(_, owner)| names.stack(owner));
            disk.removed_services.iter_mut().for_each(|name| names.service(name));
        });
    }
    for old in view.volumes().filter(|record| stays(&record.name)) {
        edit(txn, old, Object::Volume, |record| {
            names.service(&mut record.owner);
            for (mut service, node) in std::mem::take(&mut record.forks) {
                names.service(&mut service);
                record.forks.insert(service, node);
            }
        });
    }
}

fn rename_in_cluster(names: &Names, cluster: &mut Cluster) {
    let StackRename { from, to, .. } = &names.rename;
    for scope in
        cluster.access_tokens.iter_mut().map(|token| &mut token.scope).filter(|scope| scope.stacks.contains(from))
    {
        scope.stacks.retain(|name| name != to);
        scope.stacks.iter_mut().for_each(|name| names.stack(name));
    }
    if cluster.quotas.iter().any(|quota| quota.stack == *from) {
        cluster.quotas.retain(|quota| quota.stack != *to);
        cluster.quotas.iter_mut().for_each(|quota| names.stack(&mut quota.stack));
        cluster.quotas.sort_by(|one, other| one.stack.cmp(&other.stack));
    }
    cluster.removed_projects.retain(|project| project.stack != *to);
    for project in cluster.removed_projects.iter_mut().filter(|project| project.stack == *from) {
        names.removed_project(Arc::make_mut(project));
    }
}
