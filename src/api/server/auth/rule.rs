//! Which routes a caller with a narrower scope has. One that is not here has none: a new route is denied to all tokens
//! but those for everything until it is written down what it gives away.

use crate::server::dispatch::matches;
use swarm_core::access::{Denied, Scope};

/// What a route does to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Does {
    /// Tells what is there. Never more than `inspect` does: nothing that opens a door, such as a join token, and no file
    /// of a container, since its secrets are files.
    Looks,
    /// Everything else.
    Acts,
}

/// Whose concern it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Of {
    /// What stacks are made of: for a stack's token it is narrowed to the stack.
    Stacks,
    /// The hosts and the cluster: not for a stack's token.
    Cluster,
}

use Does::{Acts, Looks};
use Of::{Cluster, Stacks};

/// Method, pattern as of [`matches`], and what it takes. `HEAD` is as `GET`.
pub const ROUTES: &[(&str, &str, Does, Of)] = &[
    // Every client asks who answers, and which nodes there are: docker waits for tasks by them. So the bearer of a
    // stack's token learns the names and addresses of the hosts, and how many containers run on the one he asks.
    ("GET", "_ping", Looks, Stacks),
    ("GET", "version", Looks, Stacks),
    ("GET", "info", Looks, Stacks),
    ("GET", "nodes", Looks, Stacks),
    ("GET", "nodes/*", Looks, Stacks),
    ("POST", "nodes/*/update", Acts, Cluster),
    ("DELETE", "nodes/*", Acts, Cluster),
    ("GET", "events", Looks, Stacks),
    ("GET", "system/df", Looks, Cluster),
    // Without the join tokens in it.
    ("GET", "swarm", Looks, Cluster),
    ("GET", "swarm/status", Looks, Cluster),
    ("GET", "swarm/rebalance", Looks, Cluster),
    ("POST", "swarm/rebalance", Acts, Cluster),
    ("GET", "services", Looks, Stacks),
    ("GET", "services/*", Looks, Stacks),
    ("GET", "services/*/logs", Looks, Stacks),
    ("GET", "services/*/history", Looks, Stacks),
    ("POST", "services/create", Acts, Stacks),
    ("POST", "services/*/update", Acts, Stacks),
    ("POST", "services/*/promote", Acts, Stacks),
    ("DELETE", "services/*", Acts, Stacks),
    ("POST", "rehearsal", Acts, Stacks),
    ("GET", "stacks/*", Looks, Stacks),
    ("POST", "stacks/*/deploy", Acts, Stacks),
    ("POST", "stacks/*/rollback", Acts, Stacks),
    ("DELETE", "stacks/*", Acts, Stacks),
    ("GET", "tasks", Looks, Stacks),
    ("GET", "tasks/*", Looks, Stacks),
    ("GET", "tasks/*/logs", Looks, Stacks),
    ("GET", "networks", Looks, Stacks),
    ("GET", "networks/*", Looks, Stacks),
    ("POST", "networks/create", Acts, Stacks),
    ("DELETE", "networks/*", Acts, Stacks),
    ("GET", "networks/*/denied", Looks, Cluster),
    ("POST", "networks/ping", Acts, Cluster),
    ("POST", "networks/trace", Acts, Cluster),
    ("POST", "networks/prune", Acts, Cluster),
    ("GET", "secrets", Looks, Stacks),
    ("GET", "secrets/*", Looks, Stacks),
    ("POST", "secrets/create", Acts, Stacks),
    ("POST", "secrets/*/update", Acts, Stacks),
    ("DELETE", "secrets/*", Acts, Stacks),
    ("GET", "configs", Looks, Stacks),
    ("GET", "configs/*", Looks, Stacks),
    ("POST", "configs/create", Acts, Stacks),
    ("POST", "configs/*/update", Acts, Stacks),
    ("DELETE", "configs/*", Acts, Stacks),
    ("GET", "containers/json", Looks, Stacks),
    ("GET", "containers/*/json", Looks, Stacks),
    ("GET", "containers/*/logs", Looks, Stacks),
    ("GET", "containers/*/top", Looks, Stacks),
    ("GET", "containers/*/stats", Looks, Stacks),
    ("GET", "containers/*/changes", Looks, Stacks),
    ("POST", "containers/*/wait", Looks, Stacks),
    ("GET", "containers/*/archive", Acts, Stacks),
    ("PUT", "containers/*/archive", Acts, Stacks),
    ("GET", "containers/*/export", Acts, Stacks),
    ("POST", "containers/*/attach", Acts, Stacks),
    ("POST", "containers/*/exec", Acts, Stacks),
    ("POST", "containers/*/kill", Acts, Stacks),
    ("POST", "containers/*/pause", Acts, Stacks),
    ("POST", "containers/*/resize", Acts, Stacks),
    ("POST", "containers/*/restart", Acts, Stacks),
    ("POST", "containers/*/stop", Acts, Stacks),
    ("POST", "containers/*/unpause", Acts, Stacks),
    ("DELETE", "containers/*", Acts, Stacks),
    // Half of an exec's id are random bits, told to who made it and, once it runs, in the inspection of its container:
    // whoever can start one has made it.
    ("GET", "exec/*/json", Acts, Stacks),
    ("POST", "exec/*/start", Acts, Stacks),
    ("POST", "exec/*/resize", Acts, Stacks),
    // As for what a name stands for: who deploys has a registry asked.
    ("POST", "auth", Acts, Stacks),
    // Files of a container go into the image, and files of an image into the archive.
    ("POST", "commit", Acts, Cluster),
    ("GET", "images/get", Acts, Cluster),
    ("GET", "images/**/get", Acts, Cluster),
    ("POST", "images/**/push", Acts, Cluster),
    ("POST", "images/prune", Acts, Cluster),
    ("GET", "images/json", Looks, Cluster),
    ("GET", "images/**/json", Looks, Cluster),
    ("GET", "images/**/history", Looks, Cluster),
    ("POST", "images/create", Acts, Cluster),
    ("POST", "images/load", Acts, Cluster),
    ("POST", "images/**/tag", Acts, Cluster),
    ("DELETE", "images/**", Acts, Cluster),
    // The manager asks a registry for it, as it does when it deploys: so it acts, by the address in the name.
    ("GET", "distribution/**/json", Acts, Stacks),
    ("GET", "volumes", Looks, Stacks),
    ("GET", "volumes/*", Looks, Stacks),
    ("POST", "volumes/create", Acts, Cluster),
    ("DELETE", "volumes/*", Acts, Cluster),
    ("POST", "volumes/prune", Acts, Cluster),
    // Archives of volumes, moves and releases are left out on purpose: they need full access.
    ("GET", "cluster-volumes", Looks, Cluster),
    ("GET", "cluster-volumes/*", Looks, Cluster),
    ("GET", "plugins", Looks, Cluster),
];

/// Whether the scope has the route.
pub fn check(scope: &Scope, method: &str, path: &[&str]) -> Result<(), Denied> {
    if scope.is_everything() {
        return Ok(());
    }
    let method = if method == "HEAD" { "GET" } else { method };
    let asked = format!("{method} /{}", path.join("/"));
    let route = ROUTES.iter().find(|(verb, pattern, _, _)| *verb == method && matches(pattern, path));
    let Some((_, _, does, of)) = route else {
        return Err(Denied(format!("{asked} is only for those who may do everything: this token is for less")));
    };
    if scope.is_read_only() && *does == Acts {
        return Err(Denied(format!("this token is read-only: it has not {asked}")));
    }
    if scope.stacks().is_some() && *of == Cluster {
        let stacks = scope.stacks_in_words();
        return Err(Denied(format!("this token is for {stacks} only: it has not {asked}")));
    }
    Ok(())
}
