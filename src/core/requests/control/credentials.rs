//! Registry credentials belong to a service's repository, not to one of its versions.
//!
//! Many registries issue a new password for each deploy, and the old one expires. So a new password is no update, and a
//! rollback does not undo it.

use crate::image_policy::repository;
use crate::model::{Service, ServiceSpec};
use std::sync::Arc;

/// Gives `spec` the credentials of `newest`, if that has any and both pull from the same repository.
pub(super) fn renew(spec: &mut Arc<ServiceSpec>, newest: &ServiceSpec) {
    let (old, new) = (&spec.task.container, &newest.task.container);
    if new.pull_auth.is_some() && new.pull_auth != old.pull_auth && repository(&new.image) == repository(&old.image) {
        Arc::make_mut(spec).task.container.pull_auth.clone_from(&new.pull_auth);
    }
}

/// The service with [`renew`] applied to all its versions.
pub(super) fn renewed(service: &Service, newest: &ServiceSpec) -> Service {
    let mut service = service.clone();
    let earlier = service.previous_spec.iter_mut().chain(service.history.iter_mut().map(|record| &mut record.spec));
    earlier.chain([&mut service.spec]).for_each(|spec| renew(spec, newest));
    service
}
