//! A fill: the restore that gives a stack a copy of another's present data, as part of its deploy.
//!
//! The nodes copy the source's volumes as for a [checkpoint], but it is not recorded: the source's next undo must not mean
//! it. The run is stored in the deploy's own transaction, and holds all services from then on. So nothing starts on the data
//! that is replaced, and the stack's migrations run on the new data.

use super::services::{has_completed, is_migration, members};
use super::{advance, new_run, store, undo};
use crate::backup::{checkpoint, coverage};
use crate::control::{Refusal, copied_name, data_origin};
use crate::hazard::{self, Harm, Hazard};
use crate::model::{Checkpoint, RestoreOrder, Service, StackRestore, clean_path};
use crate::store::{Change, Object, ObjectRef, Txn, View};
use crate::unit::owner_of;
use crate::warning::{Warning, WarningCode};
use crate::{NodeId, ServiceId, VolumeId, WallTime, constraint, copies};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Fill {
    from: String,
    to: String,
    /// The volumes that get data, by the names of the source's.
    pub volumes: BTreeMap<String, String>,
    /// What the nodes have to copy.
    pub source: checkpoint::Plan,
    held: Vec<ServiceId>,
    /// The one-shots that are no migrations, and whose work the data has already.
    skipped: BTreeSet<ServiceId>,
    pub warnings: Vec<Warning>,
}

/// Plans the fill of the stack `to`, which the transactions `deploy` create or update.
pub fn plan(view: &View, from: &str, to: &str, deploy: &[Txn]) -> Result<Fill, Refusal> {
    let cannot = |why: String| Refusal::NotNow(format!("cannot copy the data of {from}: {why}"));
    let originals = members(view).remove(from);
    let originals = originals.ok_or_else(|| {
        let advice = view.renamed_to(from).map(|to| format!("it was renamed, so pass --data-from {to}"));
        Refusal::NotFound(format!(
            "no such stack: {from}; {}",
            advice.as_deref().unwrap_or("\"swarm stack ls\" lists the stacks")
        ))
    })?;
    if originals.iter().any(|service| view.holder(service.id).is_some()) {
        return Err(cannot("a restore is replacing it, or has left it incomplete".to_owned()));
    }
    let source = checkpoint::plan(view, from, &[]).map_err(cannot)?;
    let mut source = source.ok_or_else(|| cannot("it has no volume with data".to_owned()))?;

    let after = state_after(view, deploy)?;
    let counterparts = |service: &&Service| {
        let original = originals.iter().find(|it| copied_name(from, to, &it.spec.name) == service.spec.name);
        // A new service learns the volumes of its image only from its first task.
        let mut service = Service::clone(service);
        service.image_volumes.extend(original.into_iter().flat_map(|it| it.image_volumes.clone()));
        (service, original.copied())
    };
    let services: Vec<(Service, Option<&Service>)> =
        members(&after).remove(to).unwrap_or_default().iter().map(counterparts).collect();
    let mut volumes = pair_volumes(view, (from, to), &source, &services);
    for (name, node) in source.volumes() {
        let Some(Err(why)) = volumes.get(name).map(|copy| check_placement(view, &services, copy, node)) else {
            continue;
        };
        // Project files are copied because an upload may have gone there a moment ago, but any node can get them again.
        if !view.volume_by_name(name).is_some_and(|record| copies::is_unwritten(view, record)) {
            return Err(cannot(why));
        }
        volumes.remove(name);
    }
    source.retain(|name| volumes.contains_key(name));
    if volumes.is_empty() {
        return Err(cannot(format!("none of its volumes has a counterpart of its own in {to}")));
    }

    let written: BTreeSet<ServiceId> = hazard::written_services(deploy).map(|service| service.id).collect();
    let is_script = |service: &Service| service.spec.can_complete() && !is_migration(&after, service);
    // One that has left the files cannot be told not to run again.
    let is_done = |service: &Service| !written.contains(&service.id) && has_completed(&after, service);
    let has_run = |(service, original): &&(Service, Option<&Service>)| {
        is_script(service) && original.is_some_and(|original| has_completed(view, original))
    };
    Ok(Fill {
        from: from.to_owned(),
        to: to.to_owned(),
        held: services.iter().filter(|(service, _)| !is_done(service)).map(|(service, _)| service.id).collect(),
        skipped: services.iter().filter(has_run).map(|(service, _)| service.id).collect(),
        warnings: unfilled(view, &services, &volumes).map(|name| not_filled(from, &name)).collect(),
        volumes,
        source,
    })
}

pub(super) fn state_after(view: &View, deploy: &[Txn]) -> Result<View, Refusal> {
    hazard::outcome(view, deploy).ok_or_else(|| {
        Refusal::NotNow("the deploy conflicts with another stack, or with a change since; try again".to_owned())
    })
}

/// A volume goes to the one of the same key, or else to the one that the same service mounts at the same path. Never to one
/// that is another stack's.
fn pair_volumes(
    view: &View,
    (from, to): (&str, &str),
    source: &checkpoint::Plan,
    services: &[(Service, Option<&Service>)],
) -> BTreeMap<String, String> {
    let is_own = |name: &String| {
        view.volume_owner(name).is_none_or(|owner| owner == to)
            && view.users(ObjectRef::Volume(VolumeId::of(name))).all(|user| user.removing || owner_of(user) == to)
    };
    let mounted = services.iter().flat_map(|(service, _)| coverage::volumes_of(view, service).into_keys());
    let mut free: BTreeSet<String> = mounted.filter(is_own).collect();
    let mut pairs = BTreeMap::new();
    for (name, _) in source.volumes() {
        pairs.extend(free.take(&copied_name(from, to, name)).map(|copy| (name.clone(), copy)));
    }
    for (service, original) in services {
        let own = volumes_by_path(service);
        for (path, name) in original.map(volumes_by_path).unwrap_or_default() {
            if source.volumes().any(|(other, _)| *other == name) && !pairs.contains_key(&name) {
                pairs.extend(own.get(&path).and_then(|copy| free.take(copy)).map(|copy| (name, copy)));
            }
        }
    }
    pairs
}

fn volumes_by_path(service: &Service) -> BTreeMap<String, String> {
    let mounts = service.spec.task.container.mounts.iter();
    mounts.filter_map(|mount| Some((clean_path(&mount.target), mount.source.volume_name()?.to_owned()))).collect()
}

/// The copy is made on the node that has the original.
fn check_placement(
    view: &View,
    services: &[(Service, Option<&Service>)],
    volume: &str,
    node: NodeId,
) -> Result<(), String> {
    let mut users = services.iter().map(|(service, _)| service);
    let misfit = users.find(|service| {
        coverage::volumes_of(view, service).contains_key(volume)
            && view.node(node).is_some_and(|node| !constraint::fits(&service.spec.task.placement, node))
    });
    misfit.map_or(Ok(()), |service| {
        let (name, node) = (&service.spec.name, view.node_name(node));
        Err(format!("it is on {node}, where service {name} may not run; allow that node in its constraints"))
    })
}

/// The stack's own volumes that it writes to and that get no data.
fn unfilled(
    view: &View,
    services: &[(Service, Option<&Service>)],
    volumes: &BTreeMap<String, String>,
) -> impl Iterator<Item = String> {
    let mut found = BTreeSet::new();
    for (service, _) in services {
        for (name, source) in coverage::volumes_of(view, service) {
            let is_own = view.volume_owner(&name).is_none_or(|owner| owner == owner_of(service));
            let is_data = coverage::writes(service, &source) && !service.spec.task.container.has_files_in(&source);
            if is_own && is_data && volumes.values().all(|filled| *filled != name) {
                found.insert(name);
            }
        }
    }
    found.into_iter()
}

fn not_filled(from: &str, volume: &str) -> Warning {
    WarningCode::Restore.with(format!("volume {volume} gets no data, because a checkpoint of {from} has none for it"))
}

impl Fill {
    /// A hazard if the stack's data exists nowhere else, as when a user has swapped the two names.
    pub fn hazards(&self, view: &View) -> Vec<Hazard> {
        let has_data = |name: &String| {
            copies::with_data(view, name).next().is_some()
                || view.volume_by_name(name).is_some_and(|record| !copies::is_removed(view, record))
        };
        let is_disposable = view.is_preview(&self.to) || data_origin(view, &self.to).is_some();
        let is_at_stake = self.volumes.values().any(has_data) || !hazard::volumes_with_data(view, &self.to).is_empty();
        let harm = Harm::DataReplaced { from: self.from.clone() };
        Vec::from_iter((is_at_stake && !is_disposable).then(|| Hazard {
            stack: self.to.clone(),
            service: String::new(),
            harm,
        }))
    }

    /// Adds the run to the deploy's last transaction. `copies` are those that the nodes have made.
    pub fn start(&self, view: &View, copies: &Checkpoint, mut deploy: Txn, now: WallTime) -> Result<Txn, Refusal> {
        let mut volumes = undo::restores_of(view, &self.from, copies)?;
        volumes.retain_mut(|volume| self.volumes.get(&volume.name).map(|name| volume.name.clone_from(name)).is_some());
        if volumes.len() < self.volumes.len() {
            return Err(Refusal::Overtaken(format!(
                "stack {} changed while its data was copied; nothing was applied, try again",
                self.from
            )));
        }
        for change in &mut deploy.changes {
            if let Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new)) = change
                && self.skipped.contains(&new.id)
            {
                Arc::make_mut(new).one_shot.skipped = Some(new.spec_version);
            }
        }

        let order =
            RestoreOrder { stack: self.from.clone(), copy: self.to.clone(), is_fill: true, ..RestoreOrder::default() };
        let mut run = new_run(view, order, now)?;
        let held = self.held.clone();
        run.stacks.push(StackRestore {
            name: self.to.clone(),
            volumes,
            held,
            is_incomplete: true,
            ..StackRestore::default()
        });
        run.is_planned = true;
        // The volumes come first, because the store tells a new service of those of its image.
        let mut txn = advance::begin(view, &mut run, now)?;
        txn.append(deploy);
        Ok(store(view, run, txn))
    }
}
