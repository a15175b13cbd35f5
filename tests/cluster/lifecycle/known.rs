//! The failures that are known and not fixed yet. The list is empty at a release.

use super::journal::{Check, Failure};

/// In the default plan, it must occur in each of its events.
pub struct Known {
    /// A project with any of these fails. None stands for a failure of the cluster.
    pub traits: &'static [&'static str],
    pub events: &'static [&'static str],
    pub checks: &'static [Check],
    pub cause: &'static str,
}

pub const KNOWN: &[Known] = &[];

impl Known {
    pub fn covers(&self, traits: &[&str], event: &str, failure: &Failure) -> bool {
        let has_trait =
            self.traits.iter().any(|name| traits.contains(name)) || self.traits.is_empty() && traits.is_empty();
        has_trait && self.events.contains(&event) && self.checks.contains(&failure.check)
    }
}
