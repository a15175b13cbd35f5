//! Records which images of a service were chosen with a stack token. Their tasks are restricted: see
//! [`crate::distribution::Need`].

use super::{Scope, stack_of_service};
use crate::image;
use crate::model::Service;
use crate::store::{Change, Object, Txn, View};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Sets [`Service::token_images`] of the services that a caller with this scope writes. `view` is the whole state.
pub fn mark_images(view: &View, scope: &Scope, txn: &mut Txn) {
    if scope.stacks().is_none() {
        return;
    }
    for change in &mut txn.changes {
        if let Change::Create(Object::Service(service)) | Change::Replace(Object::Service(service)) = change {
            let marked = token_images(view, service);
            Arc::make_mut(service).token_images = marked;
        }
    }
}

/// The images of the service's current and earlier specs.
fn images(service: &Service) -> impl Iterator<Item = &String> {
    let history = service.history.iter().map(|record| &record.spec);
    [&service.spec].into_iter().chain(&service.previous_spec).chain(history).map(|spec| &spec.task.container.image)
}

fn token_images(view: &View, new: &Service) -> Vec<String> {
    let image = &new.spec.task.container.image;
    let of_tasks = view.tasks_of_service(new.id).map(|task| &task.spec.container.image);
    let named: BTreeSet<&String> = images(new).chain(of_tasks).collect();
    let before = view.service(new.id).into_iter().flat_map(|old| &old.token_images);
    let mut marked: Vec<String> = before.filter(|old| *old != image && named.contains(old)).cloned().collect();
    let mut stack = view.services().filter(|other| stack_of_service(other) == stack_of_service(new));
    let is_given = stack.any(|other| !other.token_images.contains(image) && images(other).any(|used| used == image));
    // Access to a cluster image is checked when the service is written.
    if !is_given && image::pinned(view, image).is_none() {
        marked.push(image.clone());
    }
    marked
}
