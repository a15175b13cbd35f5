//! Plans the restore of a stack's data into a copy of the stack.

use super::plan::{Chosen, volumes, whose};
use super::services::{Mounted, has_completed, is_migration, may_write_volume, members};
use super::{revision, undo};
use crate::backup::choice::Catalog;
use crate::backup::{checkpoint, coverage, recovery, revision_of};
use crate::control::{Deployment, Refused, copied_name};
use crate::model::{Outbound, RestoreRun, Service, ServiceSpec, StackRestore, StackRevision};
use crate::spec::Refusal;
use crate::store::{Store, Txn, View};
use crate::unit::owner_of;
use crate::{ServiceId, copies, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a copy is made of.
#[derive(Debug)]
pub struct Original<'a> {
    /// The state that has its networks, secrets and configs.
    pub view: &'a View,
    pub name: &'a str,
    /// `None`: the stack as it is now.
    pub revision: Option<&'a StackRevision>,
    /// Those of that revision.
    pub services: &'a [&'a Service],
    /// The volumes that are backed up, by their names in the specs.
    pub restored: &'a BTreeSet<String>,
    /// The one-shots that do not run.
    pub skipped: &'a [String],
}

fn mounted(view: &View, services: &[&Service]) -> Mounted {
    services.iter().map(|service| (service.id, coverage::volumes_of(view, service))).collect()
}

/// The revision whose code fits the data. Where volumes differ in age, those that a migration writes to decide.
fn revision_of_data(view: &View, run: &RestoreRun, services: &[&Service], chosen: &Chosen) -> Option<u64> {
    let whose = whose(view, &run.order).ok()?;
    let mounted = mounted(view, services);
    let migrations: Vec<_> = services.iter().filter(|service| is_migration(view, service)).collect();
    let has_schema = |name: &str| migrations.iter().any(|service| may_write_volume(services, &mounted, service, name));
    let revision = |name: &String| revision::of_snapshot(view, &run.order.stack, &whose, &chosen[name].1);
    let of_schema = chosen.keys().filter(|name| has_schema(name)).filter_map(revision).min();
    of_schema.or_else(|| chosen.keys().filter_map(revision).max())
}

/// The services as they were in `revision`.
fn services_at(view: &View, revision: &StackRevision, id: &mut dyn FnMut() -> u128) -> Vec<Service> {
    let service = |spec: &Arc<ServiceSpec>| Service {
        image_volumes: view.service_by_name(&spec.name).map(|now| now.image_volumes.clone()).unwrap_or_default(),
        ..Service::new(ServiceId(id()), Arc::clone(spec))
    };
    revision.services.iter().map(service).collect()
}

/// The one-shots that do not run in the copy, which is to show the data as it was saved. A migration runs only to set up a
/// volume that starts empty, and only if it `fits` the restored data that it could change too.
fn skipped(view: &View, services: &[&Service], chosen: &Chosen, fits: bool) -> Vec<String> {
    let mounted = mounted(view, services);
    let is_skipped = |service: &&&Service| {
        let written = mounted
            .values()
            .flat_map(BTreeMap::keys)
            .filter(|name| may_write_volume(services, &mounted, service, name));
        let (restored, empty): (Vec<_>, Vec<_>) = written.partition(|name| chosen.contains_key(*name));
        match is_migration(view, service) {
            true => empty.is_empty() || !fits && !restored.is_empty(),
            false => view.service_by_name(&service.spec.name).is_some_and(|now| has_completed(view, now)),
        }
    };
    services.iter().filter(is_skipped).map(|service| service.spec.name.clone()).collect()
}

/// Fills in the run, and returns the transactions that create the copy. The run must be stored with the last of them,
/// so that no task starts before its data is there.
pub fn plan(
    view: &View,
    run: &mut RestoreRun,
    catalog: &Catalog,
    outbound: Outbound,
    id: &mut dyn FnMut() -> u128,
) -> Result<Vec<Txn>, Refused> {
    let (from, to) = (run.order.stack.clone(), run.order.copy.clone());
    let deployment = Deployment::begin(view, &to, None, run.started)?;
    let (present, chosen) = super::plan::of_stack(view, &run.order, catalog, &mut run.warnings)?;
    let of_data = revision_of_data(view, run, &present, &chosen);
    let is_present = of_data == Some(revision_of(view, &from));
    let revision = of_data.filter(|_| !is_present).and_then(|number| revision::deployable(view, &from, number));
    let earlier = revision.map(|revision| services_at(view, revision, id));
    let services: Vec<&Service> = earlier.as_ref().map_or(present, |earlier| earlier.iter().collect());
    let fits = is_present || revision.is_some();
    let skipped = skipped(view, &services, &chosen, fits);
    run.warnings
        .extend(revision.map(|revision| format!("the copy runs revision {}, as its data did", revision.number)));
    let held_back = services.iter().filter(|service| !fits && is_migration(view, service));
    for service in held_back.filter(|service| skipped.contains(&service.spec.name)) {
        let name = copied_name(&from, &to, &service.spec.name);
        run.warnings.push(format!(
            "the copy has the present code, because the history lacks that of its data; its migration does not run, but \
             \"swarm service update --force {name}\" runs it"
        ));
    }
    let sources: BTreeMap<String, String> = mounted(view, &services).into_values().flatten().collect();
    let restored: BTreeSet<String> = chosen.keys().filter_map(|name| sources.get(name)).cloned().collect();
    let original =
        Original { view, name: &from, revision, services: &services, restored: &restored, skipped: &skipped };
    let txns = deployment.copy(&original, outbound, &mut run.warnings, id)?.txns;
    let checkpoint = run.order.checkpoint.map(|number| checkpoint::find(view, &from, number)).transpose()?;
    if checkpoint.is_some() {
        let written = services.iter().flat_map(|service| {
            coverage::volumes_of(view, service).into_iter().filter(|(_, source)| coverage::writes(service, source))
        });
        let empty: BTreeSet<String> = written.map(|(name, _)| name).filter(|name| !chosen.contains_key(name)).collect();
        run.warnings.extend(
            empty.iter().map(|name| format!("volume {name} is not in the checkpoint, so its copy starts empty")),
        );
    } else {
        let empty = coverage::unprotected(view, |service| owner_of(service) == from)
            .into_iter()
            .filter(|it| !it.is_host_directory);
        run.warnings.extend(empty.map(|it| format!("{} has no backup, so its copy starts empty", it.describe())));
    }

    let mut store = Store::from_view(view.clone());
    for txn in &txns {
        store.apply(store.view().index() + 1, 0, txn).map_err(|conflict| Refusal::NotNow(conflict.to_string()))?;
    }
    let after = store.view();
    let copied = members(&after).remove(to.as_str()).unwrap_or_default();
    let mut names = BTreeMap::new();
    for (old, new) in
        services.iter().filter_map(|old| Some((old, after.service_by_name(&copied_name(&from, &to, &old.spec.name))?)))
    {
        for slot in 1..=old.wanted_replicas().unwrap_or(1).max(1) {
            let of_copy = crate::spec::volumes_in_slot(new, slot);
            let pair = |(name, source): (String, String)| {
                let source = copied_name(&from, &to, &source);
                Some((name, of_copy.iter().find(|(_, it)| *it == source)?.0.clone()))
            };
            names.extend(crate::spec::volumes_in_slot(old, slot).into_iter().filter_map(pair));
        }
    }
    let is_used = |name: &&String| {
        view.volume_by_name(name).is_some_and(|it| !copies::is_removed(view, it))
            || copies::with_data(view, name).next().is_some()
    };
    if let Some(name) = names.values().find(is_used) {
        return Err(Refusal::Exists(format!("volume {name} exists; remove it, or choose another name for --as")).into());
    }
    // The original's node is known to meet the constraints.
    let mut volumes = volumes(view, &chosen, |group| {
        recovery::destination(view, group).filter(|it| volume::obstacle(view, *it).is_none())
    })?;
    if let Some(checkpoint) = checkpoint {
        undo::locate(&mut volumes, checkpoint);
    }
    volumes.retain_mut(|volume| names.get(&volume.name).map(|name| volume.name.clone_from(name)).is_some());
    let held = copied.iter().map(|service| service.id).collect();
    run.stacks.push(StackRestore { name: to, volumes, held, is_incomplete: true, ..StackRestore::default() });
    run.is_planned = true;
    Ok(txns)
}
