//! Access rules: what a route requires of a scoped token.

use swarm_core::access::{Denied, Scope};

/// The access that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Open to read-only tokens. It must reveal no more than `inspect` does: no credential such as a join token, and no
    /// file of a container, since its secrets are files. [`super::redact`] hides variables, configs and arguments
    /// by the names of their fields.
    Read(Level),
    /// Closed to read-only tokens.
    Write(Level),
    /// Closed to every scoped token. A new route starts here until someone has checked what it gives away.
    Full,
}

/// What a route concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The objects of stacks. A stack's token sees those of its stacks only.
    Stacks,
    /// The hosts and the cluster. Closed to a stack's token.
    Cluster,
}

/// Checks that `scope` grants `access`. The method and path are for the error message.
pub fn check(scope: &Scope, access: Access, method: &str, path: &[&str]) -> Result<(), Denied> {
    if scope.is_everything() {
        return Ok(());
    }
    let method = if method == "HEAD" { "GET" } else { method };
    let asked = format!("{method} /{}", path.join("/"));
    if let Some(own) = scope.scheduler() {
        return match path {
            ["_ping" | "version"] => Ok(()),
            ["schedulers", name, ..] if *name == own => Ok(()),
            _ => Err(Denied(format!("token for scheduler {own}: {asked} is not allowed"))),
        };
    }
    let (Access::Read(level) | Access::Write(level)) = access else {
        return Err(Denied(format!("scoped token: {asked} requires full access")));
    };
    if scope.is_read_only() && matches!(access, Access::Write(_)) {
        return Err(Denied(format!("read-only token: {asked} is not allowed")));
    }
    if scope.stacks().is_some() && level == Level::Cluster {
        let stacks = scope.stacks_in_words();
        return Err(Denied(format!("token scoped to {stacks}: {asked} is not allowed")));
    }
    Ok(())
}
