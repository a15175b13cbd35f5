//! The name of each route in the audit log, and whether it is recorded. A new route that is not a plain read is
//! recorded without a line here, under a name made from its path.

use crate::server::auth::Access;
use crate::server::request::Query;
use crate::server::routes::{Proxy, Route};
use swarm_core::audit_log::Class;

/// Routes that need more than read access, or are not `GET`, but neither change anything nor reveal any content.
pub(crate) const EXEMPT: &[(&str, &str)] = &[
    ("GET", "tokens"),
    ("GET", "image-policy"),
    ("POST", "image-policy/check"),
    ("GET", "distribution/**/json"),
    ("GET", "exec/*/json"),
    ("HEAD", "containers/*/archive"),
    ("POST", "containers/*/wait"),
    ("POST", "containers/*/resize"),
    ("POST", "exec/*/resize"),
    ("POST", "rehearsal"),
    ("POST", "stacks/*/plan"),
    ("POST", "stacks/*/check-checkout"),
    ("GET", "trials/*/progress"),
    ("POST", "stacks/*/fetch-images"),
    ("POST", "cluster-images/missing"),
    ("POST", "swarm/doctor"),
    ("POST", "swarm/upgrade/plan"),
    ("POST", "maintenance/plan"),
    ("POST", "restores/plan"),
];

/// The routes that take `dryRun`, beside those of services.
const WITH_DRY_RUN: &[&str] = &[
    "stacks/*/deploy",
    "stacks/*/apply",
    "stacks/*/rollback",
    "stacks/*/remove",
    "stacks/*/stop",
    "stacks/*/start",
    "stacks/*/backup",
    "stacks/*/move",
    "nodes/*/update",
    "secrets/*",
    "configs/*",
    "cluster-volumes/*/copy",
    "cluster-volumes/*/move",
    "cluster-volumes/*/release",
    "trash/undelete",
    "restores/*",
];

/// Routes whose path gives the wrong name or class.
const NAMED: &[(&str, &str, &str, Class)] = &[
    ("POST", "containers/*/exec", "container.exec", Class::Access),
    ("POST", "exec/*/start", "exec.start", Class::Access),
    ("GET", "exec/*/ws", "exec.start", Class::Access),
    ("POST", "containers/*/attach", "container.attach", Class::Access),
    ("GET", "containers/*/attach/ws", "container.attach", Class::Access),
    ("POST", "containers/*/forward", "container.forward", Class::Access),
    ("GET", "containers/*/archive", "container.copy-from", Class::Access),
    ("PUT", "containers/*/archive", "container.copy-to", Class::Access),
    ("POST", "commit", "container.commit", Class::Host),
    ("POST", "ui/session", "dashboard.login", Class::Access),
    ("DELETE", "ui/session", "dashboard.logout", Class::Access),
    ("POST", "auth", "registry.login", Class::Access),
    ("POST", "images/create", "image.pull", Class::Host),
    ("GET", "images/get", "image.save", Class::Access),
    ("GET", "images/**/get", "image.save", Class::Access),
    ("GET", "volumes/*/archive", "volume.export", Class::Access),
    ("GET", "cluster-volumes/*/files", "volume.list-files", Class::Access),
    ("GET", "cluster-volumes/*/file", "volume.copy-from", Class::Access),
    ("PUT", "volumes/*/archive", "volume.import", Class::Host),
    ("DELETE", "cluster-volumes/*/move", "volume.cancel-move", Class::Cluster),
    ("POST", "swarm/backup/fetch", "swarm.fetch-backup", Class::Access),
    ("POST", "swarm/status/mute", "problem.mute", Class::Cluster),
    ("POST", "swarm/status/unmute", "problem.unmute", Class::Cluster),
    ("POST", "notification-settings", "notification.settings", Class::Cluster),
    ("POST", "swarm/join-tokens", "join-token.create", Class::Cluster),
    ("GET", "swarm/unlockkey", "swarm.unlock-key", Class::Cluster),
    ("POST", "networks/ping", "network.ping", Class::Access),
    ("POST", "networks/trace", "network.trace", Class::Access),
    ("POST", "image-policy/rules", "image-policy.set", Class::Cluster),
    ("POST", "image-policy/hook", "image-policy.set-hook", Class::Cluster),
    ("DELETE", "image-policy/hook", "image-policy.remove-hook", Class::Cluster),
    ("POST", "stacks/*/apply", "stack.deploy", Class::Cluster),
    ("POST", "rehearsal", "service.dry-run", Class::Cluster),
];

/// The first segments of the paths of a host's own objects.
const OF_A_HOST: [&str; 7] = ["containers", "exec", "images", "volumes", "networks", "build", "plugins"];

/// Whether a request for the route is recorded even if it is not denied.
pub(crate) fn is_recorded(route: &Route, method: &str, query: &Query) -> bool {
    let is_read =
        matches!(method, "GET" | "HEAD") && (matches!(route.access, Access::Read(_)) || route.method == "ANY");
    // Read as the route's handler reads it: where that ignores the parameter, it must not hide the request.
    let is_dry_run = match route.pattern {
        "cluster-images/prune" => query.strict_flag("dryRun").unwrap_or(false),
        pattern => (pattern.starts_with("services/") || WITH_DRY_RUN.contains(&pattern)) && query.flag("dryRun"),
    };
    let is_exempt = route.proxy == Proxy::Internal || EXEMPT.contains(&(route.method, route.pattern));
    !(is_read || is_exempt || is_dry_run)
}

/// The route's action, `KIND.VERB`, and the class of its records unless it writes to the store.
pub(crate) fn of(route: &Route) -> (String, Class) {
    if let Some((.., name, class)) = NAMED.iter().find(|row| (row.0, row.1) == (route.method, route.pattern)) {
        return ((*name).to_owned(), *class);
    }
    let (first, rest) = route.pattern.split_once('/').unwrap_or((route.pattern, ""));
    let kind = if first == "cluster-volumes" { "volume" } else { first.trim_end_matches('s') };
    let verb = match (route.method, rest.rsplit('/').next().unwrap_or_default()) {
        ("DELETE", _) => "remove",
        ("GET" | "HEAD", "" | "*" | "**" | "json") => "read",
        (_, "" | "*" | "**") => "request",
        (_, last) => last,
    };
    let class = match route.method {
        "GET" | "HEAD" => Class::Access,
        _ if OF_A_HOST.contains(&first) => Class::Host,
        _ => Class::Cluster,
    };
    (format!("{kind}.{verb}"), class)
}
