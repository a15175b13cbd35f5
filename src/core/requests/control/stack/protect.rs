//! Keeps a stack protected through a deploy or a rollback: guards stay, and sensitive ports stay on loopback.

use super::Deployment;
use crate::control::{Refusal, RollbackGuards};
use crate::guard::{self, Exposure};
use crate::model::{Guard, ProjectSource, ServiceSpec, Stack};
use crate::warning::{Warning, WarningCode};
use crate::{feature, hazard, spec};
use std::collections::BTreeSet;

/// It is part of each write of the stack.
const SOURCE_BYTES_MAX: usize = 256 << 10;

/// What a deployment records with its stack, and tells its user.
#[derive(Debug, Default)]
pub(super) struct Protection {
    /// See [`Stack::kept_guards`].
    pub kept_guards: BTreeSet<Guard>,
    /// `None` leaves the stack's record as it is.
    pub source: Option<ProjectSource>,
    pub notices: Vec<Warning>,
}

impl Protection {
    pub fn begin(stack: Option<&Stack>, running: &[std::sync::Arc<ServiceSpec>]) -> Self {
        let kept_guards = running.iter().flat_map(|spec| guard::set_outside(stack, spec)).collect();
        Self { kept_guards, ..Self::default() }
    }
}

impl Deployment {
    /// Refuses a project's deploy that does not say what it is deployed from, once an earlier one has. The gate could not
    /// tell that it lacks a file or a variable.
    pub fn require_source(&self, specs: &[ServiceSpec]) -> Result<(), Refusal> {
        let recorded = hazard::last_source(&self.start, &self.name);
        let is_project = specs.iter().any(|spec| spec.compose.is_some());
        if is_project && recorded.is_some() && self.protection.source.is_none() {
            return spec::invalid(format!(
                "stack {} was last deployed by a newer client, and this one cannot show that it has the same files and \
                 variables; upgrade swarm on this machine",
                self.name
            ));
        }
        Ok(())
    }

    /// Records what the project is deployed from. Older managers would drop the record.
    pub fn record_source(&mut self, source: &ProjectSource) -> Result<(), Refusal> {
        if serde_json::to_vec(source).is_ok_and(|json| json.len() > SOURCE_BYTES_MAX) {
            return spec::invalid(format!(
                "Source: the names of the project's files and variables have more than {} KiB; use fewer variables",
                SOURCE_BYTES_MAX >> 10
            ));
        }
        if feature::level(&self.start) >= 5 {
            let mut source = source.clone();
            // A deploy from an unpacked archive does not make the stack anybody's.
            let recorded = self.start.stack_by_name(&self.name).and_then(|stack| stack.source.as_ref());
            source.origin = source.origin.or_else(|| recorded?.origin.clone());
            self.protection.source = Some(source);
        }
        Ok(())
    }

    /// Adds to a service of the files the guards that were set outside them.
    pub(super) fn protect(&mut self, wanted: &mut ServiceSpec) {
        let running = self.before.service(&wanted.name).cloned();
        let outside = self.protection.kept_guards.extract_if(.., |guard| guard.service == wanted.name);
        let outside: BTreeSet<Guard> = outside.collect();
        if let Some(running) = running.as_ref().filter(|_| !outside.is_empty()) {
            let guarded = guard::keep(&self.view(), running, &outside, wanted);
            let kept = guard::differing(&guarded, wanted);
            let known = self.start.stack_by_name(&self.name).map_or(&[][..], |stack| &stack.kept_guards);
            for guard in kept.iter().filter(|guard| !known.contains(guard)) {
                let notice = WarningCode::GuardKept
                    .with(format!("service {}: keeps {guard}, which was set outside the files", guard.service));
                self.protection.notices.push(notice);
            }
            self.protection.kept_guards.extend(kept);
            *wanted = guarded;
        }
        self.confine(running.as_deref(), wanted);
    }

    /// Adds to an earlier version of a service the guards that it has now.
    pub(super) fn protect_earlier(&mut self, earlier: &mut ServiceSpec, guards: RollbackGuards) {
        let running = self.before.service(&earlier.name).cloned();
        if let Some(running) = &running {
            let guarded = guards.apply(&self.view(), running, earlier);
            for guard in guard::differing(&guarded, earlier) {
                let notice = WarningCode::GuardKept
                    .with(format!("service {}: keeps {guard}, which that revision lacks", guard.service));
                self.protection.notices.push(notice);
            }
            *earlier = guarded;
        }
        self.confine(running.as_deref(), earlier);
    }

    fn confine(&mut self, running: Option<&ServiceSpec>, wanted: &mut ServiceSpec) {
        for (port, exposure) in guard::confine(running, wanted) {
            let reason = match exposure {
                Exposure::Database(engine) => format!("it leads to {engine}"),
                Exposure::Route(route) => format!("it would bypass the protection of {route}"),
            };
            self.protection.notices.push(WarningCode::GuardKept.with(format!(
                "service {}: port {} is published on 127.0.0.1 only, because {reason}; to open it to other hosts, give \
                 it an address such as 0.0.0.0",
                wanted.name, port.target_port
            )));
        }
    }
}
