//! Guards that were set outside a stack's files, as by `service update`. The files cannot mean to remove what they
//! never had, so a deploy keeps these.
//!
//! A guard is the files' own if a deployed revision has it. A revision also holds the guards that its deploy kept, so
//! [`Stack::kept_guards`] tells those apart.

use crate::model::{BackupPolicy, Guard, GuardKind, RouteOptions, ServiceSpec, Stack, StandbyPolicy};
use crate::store::View;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, PartialEq)]
enum Setting<'a> {
    /// With no other guard.
    Route(RouteOptions),
    Backup(&'a BackupPolicy),
    Standby(StandbyPolicy),
}

const ROUTE_GUARDS: [GuardKind; 4] =
    [GuardKind::Password, GuardKind::AllowList, GuardKind::ForwardAuth, GuardKind::RateLimit];

/// Removes one guard from `options`, and returns it.
fn take(kind: GuardKind, options: &mut RouteOptions) -> RouteOptions {
    let mut taken = RouteOptions::default();
    match kind {
        GuardKind::Password => taken.basic_auth = options.basic_auth.take(),
        GuardKind::AllowList => taken.allow = std::mem::take(&mut options.allow),
        GuardKind::ForwardAuth => taken.forward_auth = options.forward_auth.take(),
        GuardKind::RateLimit => taken.rate_limit = options.rate_limit.take(),
        GuardKind::Backup | GuardKind::Standby => {}
    }
    taken
}

fn guard(service: &str, kind: GuardKind, object: String) -> Guard {
    Guard { service: service.to_owned(), kind, object }
}

fn settings(spec: &ServiceSpec) -> BTreeMap<Guard, Setting<'_>> {
    let mut found = BTreeMap::new();
    for route in &spec.endpoint.routes {
        let mut options = route.options.clone();
        for kind in ROUTE_GUARDS {
            let setting = take(kind, &mut options);
            if !setting.is_empty() {
                found.insert(guard(&spec.name, kind, route.to_string()), Setting::Route(setting));
            }
        }
    }
    for policy in &spec.backups {
        found.insert(guard(&spec.name, GuardKind::Backup, policy.volume.clone()), Setting::Backup(policy));
    }
    if let Some(policy) = spec.task.standby {
        found.insert(guard(&spec.name, GuardKind::Standby, String::new()), Setting::Standby(policy));
    }
    found
}

/// The guards of `spec` that `other` lacks or sets differently.
pub fn differing(spec: &ServiceSpec, other: &ServiceSpec) -> BTreeSet<Guard> {
    let others = settings(other);
    settings(spec).into_iter().filter(|(guard, own)| others.get(guard) != Some(own)).map(|(guard, _)| guard).collect()
}

/// The guards of a stack's running service that did not come from its files.
pub fn set_outside(stack: Option<&Stack>, running: &ServiceSpec) -> BTreeSet<Guard> {
    let all: BTreeSet<Guard> = settings(running).into_keys().collect();
    let Some(stack) = stack else { return all };
    let mut outside = all.clone();
    for revision in stack.revisions.iter().filter(|revision| !revision.found) {
        if let Some(deployed) = revision.service(&running.name).filter(|_| !outside.is_empty()) {
            let differing = differing(running, deployed);
            outside.retain(|guard| differing.contains(guard));
        }
    }
    outside.extend(stack.kept_guards.iter().filter(|guard| all.contains(guard)).cloned());
    outside
}

/// `wanted`, with each of these guards of `running` that it would weaken.
pub fn keep(view: &View, running: &ServiceSpec, guards: &BTreeSet<Guard>, wanted: &ServiceSpec) -> ServiceSpec {
    let is_kept = |kind, object| guards.contains(&guard(&running.name, kind, object));
    let mut guarded = running.clone();
    for route in &mut guarded.endpoint.routes {
        for kind in ROUTE_GUARDS {
            if !is_kept(kind, route.to_string()) {
                take(kind, &mut route.options);
            }
        }
    }
    guarded.backups.retain(|policy| is_kept(GuardKind::Backup, policy.volume.clone()));
    // Files that decline a backup have said what they want.
    guarded.backups.retain(|policy| !wanted.declines_backup(&policy.volume));
    guarded.no_backup.clone_from(&wanted.no_backup);
    guarded.task.standby.take_if(|_| !is_kept(GuardKind::Standby, String::new()));
    super::keep_stronger(view, &guarded, wanted)
}
