//! Decides whether an image may run under the cluster's [`ImagePolicy`].
//!
//! Managers decide when a service is written, and nodes again before each container starts. Both collect the facts (the
//! digest, its signatures, the hook's response) and pass them here.

mod key;
mod name;
mod signature;
mod validate;
mod verdict;

pub use key::{KEY_FILE_BYTES_MAX, KeyError, parse_keys};
pub use name::{PatternError, is_image, names_in_use, parse_pattern, repository};
pub use signature::{Finding, PAYLOAD_BYTES_MAX, SIGN_PREDICATE, Signature, examine};
pub use validate::{HOOK_TIMEOUT_DEFAULT, PolicyError};
pub use verdict::{HookRequest, HookResponse, Verdict, Violation, plain_text};

use crate::model::{AdmissionHook, ImagePolicy, ImageRule, ImageRuleMode, Service};
use crate::store::images::kept_specs;
use crate::store::{Change, Object, Txn, View};
use std::collections::BTreeMap;

impl ImageRuleMode {
    /// The modes by their names in the API and the CLI.
    pub const NAMED: [(&'static str, Self); 4] =
        [("enforce", Self::Enforce), ("warn", Self::Warn), ("allow", Self::Allow), ("reject", Self::Reject)];

    pub fn name(self) -> &'static str {
        Self::NAMED.iter().find(|(_, mode)| *mode == self).map_or("", |(name, _)| name)
    }

    pub fn checks_signatures(self) -> bool {
        matches!(self, Self::Enforce | Self::Warn)
    }
}

impl ImagePolicy {
    /// Whether it allows every image without looking at it.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.hook.is_none()
    }

    /// The most specific rule that matches the image. Only `*` matches an image ID.
    pub fn rule_for(&self, image: &str) -> Option<&ImageRule> {
        let repository = repository(image).unwrap_or_default();
        let matching = self.rules.iter().filter(|rule| name::matches(&rule.pattern, &repository));
        matching.max_by_key(|rule| name::specificity(&rule.pattern))
    }

    /// The rules that an image with all these names must satisfy. `*` counts only if no other rule matches any of them.
    pub fn rules_for(&self, names: &[String]) -> Vec<&ImageRule> {
        let mut rules: Vec<_> = names.iter().filter_map(|name| self.rule_for(name)).collect();
        rules.retain(|rule| rule.pattern != name::ANY);
        rules.sort_by_key(|rule| &rule.pattern);
        rules.dedup();
        if rules.is_empty() {
            rules.extend(self.rules.iter().find(|rule| rule.pattern == name::ANY));
        }
        rules
    }

    /// The hook, if it is to be asked about this image.
    pub fn hook_for(&self, image: &str) -> Option<&AdmissionHook> {
        let repository = repository(image).unwrap_or_default();
        self.hook.as_ref().filter(|hook| hook.patterns.iter().any(|pattern| name::matches(pattern, &repository)))
    }
}

/// The services whose tasks `txns` create or replace. A change that keeps the tasks, such as scaling, needs no check, so
/// it works while the registry is down.
pub fn services_to_check<'a>(view: &View, txns: &'a [Txn]) -> Vec<&'a Service> {
    let written = txns.iter().flat_map(|txn| &txn.changes).filter_map(|change| match change {
        Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new)) => Some((&new.spec.name, &**new)),
        _other => None,
    });
    let is_changed = |new: &&Service| view.service(new.id).is_none_or(|old| old.spec.task != new.spec.task);
    written.collect::<BTreeMap<_, _>>().into_values().filter(is_changed).collect()
}

/// Whether the service has this image now, or can be rolled back to it.
pub fn has_had(service: &Service, image: &str) -> bool {
    kept_specs(service).any(|spec| spec.task.container.image == image)
}

#[cfg(test)]
mod tests;
