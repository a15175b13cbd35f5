//! Removes what an expired preview leaves: its volumes, and the images that only it has built.
//!
//! The stack's record stays until then, so the work survives a change of leader and waits for a node that is down. A deploy
//! in the meantime gives the stack a new time, and it keeps what is left.

use super::{Expected, ExpiredCopy};
use crate::control::{self, volume::give_up};
use crate::model::{CopyContent, GiveUpReason, Image, MountSource, Service, Stack, stack_of};
use crate::store::{ObjectRef, Txn, View};
use crate::trash::Disposal;
use crate::{NodeId, ServiceId, VolumeId, WallTime, feature, hazard, image, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Whether the stack's record has to stay although nothing else of it is left.
pub fn has_leftovers(view: &View, stack: &Stack, now: WallTime) -> bool {
    has_expired(view, stack, now) && (!volumes(view, stack).is_empty() || images(view, stack).next().is_some())
}

/// Adds the copies that the nodes are to remove to their lists.
pub(crate) fn add_expired(view: &View, now: WallTime, lists: &mut BTreeMap<NodeId, Expected>) {
    for stack in ended(view, now) {
        // Its user may have deployed it with 0.4.0, under which the volumes stay.
        let is_known_to_end = stack.revisions.iter().all(|revision| revision.release.is_some());
        for name in volumes(view, stack) {
            let record = view.volume_by_name(&name);
            if record.is_some_and(|record| record.moving.is_some()) {
                continue;
            }
            // Only a record tells that the data is no older than the preview.
            let disposal = if is_known_to_end && record.is_some() { Disposal::Delete } else { Disposal::Trash };
            for (node, copy) in view.copies(&name).filter(|(_, copy)| copy.content != CopyContent::Removed) {
                let expired = ExpiredCopy { lineage: copy.stamp.lineage, generation: copy.stamp.generation, disposal };
                lists.entry(node).or_default().expired.insert(name.clone(), expired);
            }
        }
    }
}

/// For each preview whose copies are gone: the write that forgets it, with its volumes' records and its images.
pub(crate) fn finished(view: &View, now: WallTime) -> impl Iterator<Item = Txn> {
    ended(view, now).filter_map(move |stack| {
        let names = volumes(view, stack);
        let records = || names.iter().filter_map(|name| view.volume_by_name(name));
        let mut copies = names.iter().flat_map(|name| view.copies(name));
        if copies.any(|(_, copy)| copy.content != CopyContent::Removed) || records().any(|it| it.moving.is_some()) {
            return None;
        }
        let mut txn = control::forget_stack(view, &stack.name, now).ok()?;
        // The stack's revisions would keep its images.
        let after = hazard::outcome(view, std::slice::from_ref(&txn))?;
        records().for_each(|record| txn.append(give_up(view, record, GiveUpReason::Released, now)));
        images(view, stack).flat_map(|it| image::remove(&after, &it.name, false, now)).for_each(|it| txn.append(it));
        Some(txn)
    })
}

fn has_expired(view: &View, stack: &Stack, now: WallTime) -> bool {
    stack.expires.is_some_and(|expires| expires <= now) && feature::level(view) >= 5
}

/// The expired previews whose services and other parts are gone.
fn ended(view: &View, now: WallTime) -> impl Iterator<Item = &Stack> {
    let is_empty = |stack: &Stack| {
        view.services().all(|service| stack_of(&service.spec.labels) != Some(&stack.name))
            && control::stack_parts(view, &stack.name).iter().all(Vec::is_empty)
    };
    view.stacks().map(|stack| &**stack).filter(move |stack| has_expired(view, stack, now) && is_empty(stack))
}

/// The volumes that the preview has created, and that nothing else uses. It does not make earlier data disposable.
fn volumes(view: &View, stack: &Stack) -> BTreeSet<String> {
    let owners = view.disks().flat_map(|disk| &disk.owners);
    let mut names: BTreeSet<String> =
        owners.filter(|(_, owner)| **owner == stack.name).map(|(name, _)| name.clone()).collect();
    let specs = || stack.revisions.iter().flat_map(|revision| &revision.services);
    // A volume that was filled has no owner before its first task.
    for spec in specs() {
        let mounted = spec::volumes_in_slot(&Service::new(ServiceId(0), Arc::clone(spec)), 1);
        names.extend(mounted.into_iter().map(|(name, _)| name));
    }
    // A stack labels the volumes that it declares, and not the external ones.
    for mount in specs().flat_map(|spec| &spec.task.container.mounts) {
        if let MountSource::Volume { name, labels, .. } = &mount.source
            && stack_of(labels).is_none()
        {
            let template_start = name.split_once("{{").map(|(start, _)| start);
            names.retain(|other| other != name && template_start.is_none_or(|start| !other.starts_with(start)));
        }
    }
    names.retain(|name| {
        let record = view.volume_by_name(name);
        let id = VolumeId::of(name);
        let users = view.users(ObjectRef::Volume(id)).map(|service| &service.spec.labels);
        let mut users = users.chain(view.tasks_of_volume(id).map(|task| &task.service_labels));
        (record.is_some() || view.copies(name).any(|(_, copy)| copy.content != CopyContent::Removed))
            && record.is_none_or(|record| record.meta.created.index >= stack.meta.created.index)
            && view.volume_owner(name).is_none_or(|owner| owner == stack.name)
            && users.all(|labels| stack_of(labels) == Some(&stack.name))
    });
    names
}

fn images<'a>(view: &'a View, stack: &'a Stack) -> impl Iterator<Item = &'a Arc<Image>> {
    view.images().filter(|image| !image.current.is_empty() && image.last_builds.keys().eq([&stack.name]))
}
