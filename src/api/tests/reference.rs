//! Generates `docs/api.md` from the route table, and fails when the page is stale.

use crate::ApiVersion;
use crate::server::auth::{Access, Level};
use crate::server::routes::{Proxy, ROUTES, Route};

/// The routes that Docker's Engine API does not have. A route that is missing here is listed as Docker's.
const EXTENSIONS: &[(&str, &str)] = &[
    ("GET swarm/status", "Reports [cluster health](status.md). Works without quorum."),
    ("POST swarm/doctor", "[Checks this host](doctor.md#api) and its ports to other nodes."),
    ("GET swarm/rebalance", "Lists the task moves that a [rebalance](scheduling.md#rebalancing) would make."),
    ("POST swarm/rebalance", "Runs one round of rebalancing and returns its moves."),
    ("POST swarm/backup", "Returns an unencrypted [backup](backup.md) of the cluster state; the client encrypts it."),
    ("POST swarm/restore", "Restores a cluster from an unencrypted backup, on a node that is not in a swarm."),
    ("GET tokens", "Lists [access tokens](remote-access.md)."),
    ("POST tokens/create", "Creates an access token (`Name`, `ReadOnly`, `Stacks`, `ExpiresAfter`) and returns it."),
    ("DELETE tokens/*", "Revokes an access token."),
    ("POST tokens/*/certificate", "Signs a TLS client certificate for a token, from a PKCS#10 `Request`."),
    ("GET services/*/history", "Lists the versions that a service can [roll back to](updates.md#rolling-back)."),
    ("POST services/*/promote", "Continues an update that is waiting at its [canaries](updates.md#canaries)."),
    ("POST rehearsal", "[Dry run](updates.md#dry-runs) of changes to several services, networks, secrets and configs."),
    ("GET stacks/*", "Returns a [stack](stacks.md) and its revisions."),
    ("POST stacks/*/deploy", "Deploys a whole stack and records a revision."),
    ("POST stacks/*/rollback", "Rolls a stack back to the previous revision, or to `?to=REVISION`."),
    ("DELETE stacks/*", "Deletes a stack's history. Its services and other objects stay."),
    (
        "POST networks/ping",
        "[Tests connectivity](networks.md#diagnosing-connections) between two services or tasks: `?from=&to=&port=`.",
    ),
    ("POST networks/trace", "Tests the paths to `?service=`, including its published ports."),
    ("GET networks/*/denied", "Lists the connections that [policies](networks.md#policies) have denied."),
    (
        "GET cluster-volumes",
        "Lists [which node holds each volume](moving-volumes.md#api). `?copies=1` queries every node.",
    ),
    ("GET cluster-volumes/*", "Returns a volume's node and the progress of its move."),
    ("GET volumes/*/archive", "Exports a volume as a tar archive."),
    ("PUT volumes/*/archive", "Imports a tar archive as a volume."),
    ("POST cluster-volumes/*/move", "Starts moving a volume to `?node=`, or to a suitable node."),
    ("DELETE cluster-volumes/*/move", "Cancels a volume move."),
    ("POST cluster-volumes/*/release", "Unpins a volume from its node, so that its tasks can start elsewhere."),
];

const ACCESS: &str = "\
## Access rules
Every route has one rule. A client with full access can use all routes; a [scoped token](security.md#access-tokens)
gets 403 where this table says no.

| Rule | `--read-only` token | `--stack` token |
|---|---|---|
| stack read | Yes | Yes, limited to its stacks |
| stack write | No | Yes, limited to its stacks |
| cluster read | Yes | No |
| cluster write | No | No |
| full | No | No |
";

fn rule(access: Access) -> &'static str {
    match access {
        Access::Read(Level::Stacks) => "stack read",
        Access::Write(Level::Stacks) => "stack write",
        Access::Read(Level::Cluster) => "cluster read",
        Access::Write(Level::Cluster) => "cluster write",
        Access::Full => "full",
    }
}

fn name(route: &Route) -> String {
    format!("`{} /{}`", route.method, route.pattern.replace("**", "{name}").replace('*', "{id}"))
}

fn extension(route: &Route) -> Option<&'static str> {
    let key = format!("{} {}", route.method, route.pattern);
    EXTENSIONS.iter().find(|(own, _)| *own == key).map(|(_, text)| *text)
}

fn list(routes: &[&Route]) -> String {
    routes.iter().map(|route| name(route)).collect::<Vec<_>>().join(", ")
}

/// One row per resource and access rule, in the order of the route table.
fn docker_rows(routes: &[&Route]) -> String {
    let mut groups: Vec<(&str, Access, Vec<&Route>)> = Vec::new();
    for route in routes {
        let resource = route.pattern.split('/').next().filter(|first| {
            routes.iter().any(|other| other.pattern.strip_prefix(first).is_some_and(|rest| rest.starts_with("/*")))
                || *first == "swarm"
        });
        let resource = resource.unwrap_or("other");
        match groups.iter_mut().find(|(own, access, _)| (*own, *access) == (resource, route.access)) {
            Some((_, _, members)) => members.push(route),
            None => groups.push((resource, route.access, vec![route])),
        }
    }
    groups.sort_by_key(|(resource, ..)| (*resource == "other", *resource));
    let rows = groups.iter().map(|(name, access, all)| format!("| {name} | {} | {} |\n", rule(*access), list(all)));
    rows.collect()
}

fn page() -> String {
    let public = ROUTES.iter().filter(|route| route.method != "ANY" && route.proxy != Proxy::Internal);
    let (ours, docker): (Vec<_>, Vec<_>) = public.partition(|route| extension(route).is_some());
    assert_eq!(ours.len(), EXTENSIONS.len(), "EXTENSIONS names a route that is not in the table");
    let (unsupported, docker): (Vec<_>, Vec<_>) =
        docker.into_iter().partition(|route| route.handler_source.starts_with("unsupported::"));
    let row =
        |route: &&Route| format!("| {} | {} | {} |\n", name(route), rule(route.access), extension(route).unwrap());
    let (oldest, newest) = (ApiVersion::MIN, ApiVersion::MAX);
    let merged: Vec<_> = docker.iter().copied().filter(|route| route.proxy == Proxy::FanOut).collect();
    format!(
        "\
# API reference
<!-- Generated from src/api/server/routes.rs: REGENERATE=1 cargo test -p api reference -->

The daemon serves the Docker Engine API, versions {oldest} to {newest}. A path without a version prefix such as
`/v{newest}` uses the newest; a version outside the range gets 400. See [Remote access](remote-access.md) for how to
connect.

{ACCESS}
## Extensions
These routes are not in Docker's API.

| Route | Access | Purpose |
|---|---|---|
{}
Docker's routes have these additions:

- Settings that Docker lacks are in an object named `Swarm` in the service, network and cluster specs. A service update
  without that object keeps them.
- `?dryRun=1` on a service's create, update, promote and delete, or a stack's deploy and rollback, reports what would
  happen and changes nothing.
- `?rollback=previous&to=REVISION` on a service update rolls back to a version from its history.

## Docker's routes
A manager forwards a request for a task's container, or for an exec in it, to the node that runs it. It merges the
results of all nodes for {}.
There are no plugins: the list is empty, and a named plugin is not found.

| Resource | Access | Routes |
|---|---|---|
{}
## Not supported
These routes return 501: {}.
",
        ours.iter().map(row).collect::<String>(),
        list(&merged),
        docker_rows(&docker),
        list(&unsupported),
    )
}

#[test]
fn the_api_reference_is_up_to_date() {
    let (path, page) = (concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/api.md"), page());
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(path, &page).expect("the page is written");
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    assert!(stored == page, "docs/api.md is stale: run this test with REGENERATE=1");
}
