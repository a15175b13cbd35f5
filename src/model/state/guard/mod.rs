//! Guards: the settings that protect an application or its data. They are a route's password, allow list, forward auth
//! and rate limit, and a volume's backups and standby.
//!
//! A guard is an ordinary field of a spec, so any older spec or other file can drop it. This module has the one
//! comparison that hazards, the audit log, token checks, deploys and rollbacks use to notice that. A change that cannot be
//! shown to be at least as strong, such as another auth service, counts as weaker.

mod backups;
mod outside;
mod ports;
mod routes;

use crate::model::{Guard, GuardKind, Route, ServiceSpec, stack_of};
use crate::store::{Change, Object, ObjectRef, Txn, View};
use crate::{SecretId, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use backups::BackupLoss;
pub use outside::{differing, keep, set_outside};
pub use ports::{Exposure, confine, exposure};
pub use routes::{RouteLoss, way_around};

/// A guard that a change weakens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weakening {
    /// The service that had the guard.
    pub service: String,
    /// Empty if the service belongs to none.
    pub stack: String,
    pub loss: Loss,
    /// The guard, if it is gone and not only weaker.
    pub removed: Option<Guard>,
}

/// What is weaker, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// `address` is a host and a path, as in `shop.example/admin`.
    Route {
        address: String,
        how: RouteLoss,
    },
    Backup {
        volume: String,
        how: BackupLoss,
    },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route { address, how } => write!(f, "{address} {how}"),
            Self::Backup { volume, how } => write!(f, "volume {volume} {how}"),
        }
    }
}

/// The state that some transactions would leave, as far as guards depend on it.
struct Pending<'a> {
    view: &'a View,
    /// `None` for a service that is removed.
    specs: BTreeMap<ServiceId, Option<&'a ServiceSpec>>,
    secrets: BTreeMap<SecretId, &'a [u8]>,
}

impl<'a> Pending<'a> {
    fn new(view: &'a View, txns: &'a [Txn]) -> Self {
        let (mut specs, mut secrets) = (BTreeMap::new(), BTreeMap::new());
        for change in txns.iter().flat_map(|txn| &txn.changes) {
            match change {
                Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new)) => {
                    specs.insert(new.id, (!new.removing).then_some(&*new.spec));
                }
                Change::Delete(ObjectRef::Service(id)) => {
                    specs.insert(*id, None);
                }
                Change::Create(Object::Secret(new)) | Change::Replace(Object::Secret(new)) => {
                    secrets.insert(new.id, &new.spec.data.expose()[..]);
                }
                Change::SecretSpec { secret, spec } => {
                    secrets.insert(*secret, &spec.data.expose()[..]);
                }
                _unrelated => {}
            }
        }
        Self { view, specs, secrets }
    }

    fn specs(&self) -> impl Iterator<Item = &'a ServiceSpec> {
        let unchanged = self.view.services().filter(|it| !it.removing && !self.specs.contains_key(&it.id));
        unchanged.map(|service| &*service.spec).chain(self.specs.values().flatten().copied())
    }

    fn secret(&self, id: SecretId) -> Option<&'a [u8]> {
        self.secrets.get(&id).copied().or_else(|| Some(self.view.secret(id)?.spec.data.expose()))
    }

    /// The stacks with a service that is written, or that uses a secret that is. `None` stands for services of no stack.
    fn changed_stacks(&self) -> BTreeSet<Option<&'a str>> {
        let users = self.secrets.keys().flat_map(|id| self.view.users(ObjectRef::Secret(*id)));
        let stored =
            self.specs.keys().filter_map(|id| self.view.service(*id)).chain(users).map(|service| &*service.spec);
        stored.chain(self.specs.values().flatten().copied()).map(|spec| stack_of(&spec.labels)).collect()
    }

    fn routes(&self, stack: Option<&str>) -> Vec<&'a Route> {
        self.specs().filter(|spec| stack_of(&spec.labels) == stack).flat_map(|spec| &spec.endpoint.routes).collect()
    }
}

/// The guards that `txns` would weaken. Whole stacks are compared, since a route or a volume may pass to another service.
pub fn weakened(view: &View, txns: &[Txn]) -> Vec<Weakening> {
    let (before, after) = (Pending::new(view, &[]), Pending::new(view, txns));
    let mut found = Vec::new();
    for stack in after.changed_stacks() {
        let (old_routes, new_routes) = (before.routes(stack), after.routes(stack));
        let policies: Vec<_> = after.specs().flat_map(|spec| &spec.backups).collect();
        for spec in before.specs().filter(|spec| stack_of(&spec.labels) == stack) {
            let mut add = |loss: Loss, removed: Option<GuardKind>| {
                let (Loss::Route { address: object, .. } | Loss::Backup { volume: object, .. }) = &loss;
                let removed = removed.map(|kind| Guard { service: spec.name.clone(), kind, object: object.clone() });
                let stack = stack.unwrap_or_default().to_owned();
                found.push(Weakening { service: spec.name.clone(), stack, loss, removed });
            };
            for old in &spec.endpoint.routes {
                for new in routes::successors(old, &old_routes, &new_routes) {
                    for how in routes::losses((&old.options, &before), (&new.options, &after)) {
                        let removed = how.removed(&new.options);
                        add(Loss::Route { address: new.to_string(), how }, removed);
                    }
                }
            }
            if spec.task.standby.is_some()
                && after.specs().any(|new| new.name == spec.name && new.task.standby.is_none())
            {
                for record in view.volumes().filter(|it| it.owner == spec.name && it.standby_copy().is_some()) {
                    add(
                        Loss::Backup { volume: record.name.clone(), how: BackupLoss::Standby },
                        Some(GuardKind::Standby),
                    );
                }
            }
            let has_image_volumes = view.service_by_name(&spec.name).is_some_and(|it| !it.image_volumes.is_empty());
            for old in spec.backups.iter().filter(|old| has_image_volumes || !old.is_for_image_volumes()) {
                for how in backups::losses(old, backups::successor(old, policies.iter().copied())) {
                    let removed = (how == BackupLoss::Ended).then_some(GuardKind::Backup);
                    add(Loss::Backup { volume: old.volume.clone(), how }, removed);
                }
            }
        }
    }
    found
}

/// `previous`, with each guard of `failed` that going back would weaken. A rollback is meant to bring back code, so it
/// must not open a path or end a backup.
///
/// Every manager computes this when it applies a rollback, so a change of the result needs a new feature level.
pub fn keep_stronger(view: &View, failed: &ServiceSpec, previous: &ServiceSpec) -> ServiceSpec {
    let mut spec = previous.clone();
    spec.endpoint.routes =
        routes::keep_stronger(&Pending::new(view, &[]), &failed.endpoint.routes, &previous.endpoint.routes);
    backups::keep_stronger(failed, &mut spec);
    spec
}

#[cfg(test)]
mod tests;
