//! The scope of a caller.

use crate::model::AccessScope;
use std::collections::BTreeSet;
use swarm_model::control::Denied;

/// What a caller may do. By default everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    read_only: bool,
    /// `None`: all there is.
    stacks: Option<BTreeSet<String>>,
    /// Only the routes of this external scheduler.
    scheduler: Option<String>,
}

/// A name that ends in `*` is a pattern. The star matches no underscore, so the name of a service or a volume still tells
/// where that of its stack ends.
fn covers(names: &BTreeSet<String>, stack: &str) -> bool {
    let mut rests = names.iter().filter_map(|name| stack.strip_prefix(name.strip_suffix('*')?));
    names.contains(stack) || rests.any(|rest| !rest.is_empty() && !rest.contains('_'))
}

impl Scope {
    /// What a token lets its bearer do.
    pub fn of(token: &AccessScope) -> Self {
        let stacks = (!token.stacks.is_empty()).then(|| token.stacks.iter().cloned().collect());
        Self {
            read_only: token.read_only,
            stacks,
            scheduler: Some(token.scheduler.clone()).filter(|it| !it.is_empty()),
        }
    }

    /// What both allow: of a caller that has shown two things.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        if self.is_everything() || self == other {
            return other;
        }
        if other.is_everything() {
            return self;
        }
        // No scheduler has the empty name.
        let scheduler = self.scheduler.or(other.scheduler).map(|_| String::new());
        let stacks = match (self.stacks, other.stacks) {
            (Some(one), Some(two)) => {
                Some(one.union(&two).filter(|it| covers(&one, it) && covers(&two, it)).cloned().collect())
            }
            (one, two) => one.or(two),
        };
        Self { read_only: self.read_only || other.read_only, stacks, scheduler }
    }

    pub fn is_everything(&self) -> bool {
        *self == Self::default()
    }

    /// Its stack, unless it has several or a pattern.
    pub fn only_stack(&self) -> Option<&str> {
        self.stacks.as_ref().filter(|all| all.len() == 1)?.first().map(String::as_str).filter(|it| !it.ends_with('*'))
    }

    pub fn scheduler(&self) -> Option<&str> {
        self.scheduler.as_deref()
    }

    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// The stacks and patterns it is for; `None`: all there is.
    pub fn stacks(&self) -> Option<&BTreeSet<String>> {
        self.stacks.as_ref()
    }

    /// Whether something of this stack, or of none, is within.
    pub fn has(&self, stack: Option<&str>) -> bool {
        match &self.stacks {
            None => true,
            Some(stacks) => stack.is_some_and(|stack| covers(stacks, stack)),
        }
    }

    /// Denies something because it is of no stack of this scope: `service db` becomes "service db is outside this
    /// token's scope (stack shop)".
    pub fn outside(&self, what: &str) -> Denied {
        Denied(format!("{what} is outside this token's scope ({})", self.stacks_in_words()))
    }

    /// `stack shop`, `stacks blog and shop`.
    pub fn stacks_in_words(&self) -> String {
        let names: Vec<&str> = self.stacks.iter().flatten().map(String::as_str).collect();
        match names.as_slice() {
            [] => "no stack".to_owned(),
            [one] => format!("stack {one}"),
            [all @ .., last] => format!("stacks {} and {last}", all.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_the_names_that_extend_it_without_an_underscore() {
        let scope = |names: &[&str]| Scope {
            stacks: Some(names.iter().map(|it| it.to_string()).collect()),
            ..Scope::default()
        };
        let previews = scope(&["shop-pr-*"]);
        let names = ["shop-pr-1", "shop-pr-fix-cart", "shop", "shop-pr-", "shop-pr-1_eu", "my-shop-pr-1"];
        assert_eq!(names.map(|name| previews.has(Some(name))), [true, true, false, false, false, false]);
        assert_eq!(previews.clone().and(scope(&["shop", "shop-pr-1"])), scope(&["shop-pr-1"]));
        assert_eq!(previews.clone().and(scope(&["shop-*"])), previews);
    }
}
