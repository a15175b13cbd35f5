//! The failures that are known and not fixed yet. The list is empty at a release.

use super::journal::{Check, Failure};

pub struct Known {
    /// A project with any of these fails.
    traits: &'static [&'static str],
    /// The default plan fails unless it occurs in each of these.
    pub events: &'static [&'static str],
    /// It occurs in these only by chance, with other traits, or after other events.
    other_events: &'static [&'static str],
    checks: &'static [Check],
    /// A part of the failure's message, where the other fields would hide unrelated failures.
    text: &'static str,
    pub cause: &'static str,
}

pub const KNOWN: &[Known] = &[];

impl Known {
    pub fn covers(&self, traits: &[&str], event: &str, failure: &Failure) -> bool {
        self.traits.iter().any(|name| traits.contains(name))
            && (self.events.contains(&event) || self.other_events.contains(&event))
            && self.checks.contains(&failure.check)
            && failure.text.contains(self.text)
    }
}
