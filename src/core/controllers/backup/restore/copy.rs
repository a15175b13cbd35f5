//! Plans the restore of a stack's data into a copy of the stack.

use super::plan::{volumes, whose};
use super::services::{affected, members};
use crate::backup::choice::Catalog;
use crate::backup::{coverage, recovery, unit_of};
use crate::control::{Deployment, Refused, copied_name};
use crate::model::{RestoreRun, StackRestore};
use crate::spec::Refusal;
use crate::store::{Store, Txn, View};
use crate::{copies, volume};
use std::collections::{BTreeMap, BTreeSet};

/// Fills in the run, and returns the transactions that create the copy. The run must be stored with the last of them,
/// so that no task starts before its data is there.
pub fn plan(
    view: &View,
    run: &mut RestoreRun,
    catalog: &Catalog,
    id: &mut dyn FnMut() -> u128,
) -> Result<Vec<Txn>, Refused> {
    let (from, to) = (run.order.stack.clone(), run.order.copy.clone());
    let deployment = Deployment::begin(view, &to, None, run.started)?;
    let (services, chosen) = super::plan::of_stack(view, &run.order, catalog, &mut run.warnings)?;
    let sources: BTreeMap<String, String> = services.iter().flat_map(|it| coverage::volumes_of(view, it)).collect();
    let snapshots =
        sources.keys().map(|name| (name.as_str(), chosen.get(name).map(|(_, snapshot)| snapshot))).collect();
    let found = affected(view, &services, run.order.scope, &whose(view, &run.order)?, &snapshots);
    let restored: BTreeSet<String> = chosen.keys().filter_map(|name| sources.get(name)).cloned().collect();
    let txns = deployment.copy(&from, &restored, &found.completed, &mut run.warnings, id)?.txns;
    run.warnings.extend(found.warnings(|name| copied_name(&from, &to, name)));
    let empty =
        coverage::unprotected(view, |service| unit_of(service) == from).into_iter().filter(|it| !it.is_host_directory);
    run.warnings.extend(empty.map(|it| format!("{} has no backup, so its copy starts empty", it.describe())));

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
            let of_copy = coverage::volumes_in_slot(new, slot);
            let pair = |(name, source): (String, String)| {
                let source = copied_name(&from, &to, &source);
                Some((name, of_copy.iter().find(|(_, it)| *it == source)?.0.clone()))
            };
            names.extend(coverage::volumes_in_slot(old, slot).into_iter().filter_map(pair));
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
    volumes.retain_mut(|volume| names.get(&volume.name).map(|name| volume.name.clone_from(name)).is_some());
    let held = copied.iter().map(|service| service.id).collect();
    run.stacks.push(StackRestore { name: to, volumes, held, is_incomplete: true, ..StackRestore::default() });
    run.is_planned = true;
    Ok(txns)
}
