//! Generates `docs/api.md` from the route table and `docs/openapi.yaml`, and checks that the three agree.

use crate::ApiVersion;
use crate::server::auth::{Access, Level};
use crate::server::routes::{Proxy, ROUTES, Route};
use schema::extensions;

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

fn path(route: &Route) -> String {
    format!("/{}", route.pattern.replace("**", "{name}").replace('*', "{id}"))
}

fn name(route: &Route) -> String {
    format!("`{} {}`", route.method, path(route))
}

fn public() -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().filter(|route| route.method != "ANY" && route.proxy != Proxy::Internal)
}

/// The summary of a route that Docker's Engine API does not have.
fn extension(route: &Route) -> Option<String> {
    let operation = extensions::operation(route.method, &path(route))?;
    (operation["x-docker"] != true).then(|| operation["summary"].as_str().expect("it has a summary").to_owned())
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
    let (ours, docker): (Vec<_>, Vec<_>) = public().partition(|route| extension(route).is_some());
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
`/v{newest}` uses the newest; a version outside the range gets 400. See [the guide](ci.md) for how to
connect.

{ACCESS}
## Extensions
These routes are not in Docker's API.

| Route | Access | Purpose |
|---|---|---|
{}
Docker's routes have additions too. Settings that Docker lacks are in an object named `Swarm` in the service, network and
cluster specs; a service update without that object keeps them. `?dryRun=1` on a change to a service, a stack or
a node's spec, or on the removal of a secret or config, reports what would happen and changes nothing. When a request weakens a route's protection or a volume's backups and its response has
no body or is an error, each warning is a percent-encoded `Swarm-Warning` header. The first ten are sent, and the rest are logged.

[openapi.yaml](openapi.yaml) describes all extensions, with their parameters and JSON.

## Version
Clients check the engine version, so `/version` and `/info` report the Docker Engine release that swarm is tested against.
swarm's own version is the component `swarm` in `/version`, `Swarm.Version` in `/info`, and each node's `EngineVersion`.

## Docker's routes
A manager forwards a request for a task's container, or for an exec in it, to the node that runs it. It merges the
results of all nodes for {}. The [node socket](daemon.md#per-node-tools) does neither.
`/plugins` lists nothing, because swarm installs no plugins. [Volume plugins](extend.md#volume-plugins) that run on a node are in `/info`.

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

#[test]
fn the_openapi_description_matches_the_route_table() {
    for described in extensions::operations() {
        let route = public().find(|route| name(route) == format!("`{described}`"));
        let route = route.unwrap_or_else(|| panic!("docs/openapi.yaml has {described}, which is no route"));
        let operation = extensions::operation(route.method, &path(route)).unwrap();
        assert_eq!(operation["x-access"], rule(route.access), "{described}");
    }
    for route in public().filter(|route| !route.handler_source.starts_with("unsupported::")) {
        if let Some(is_dockers) = extensions::is_dockers(route.method, &path(route)) {
            assert_eq!(extension(route).is_none(), is_dockers, "{} in docs/openapi.yaml", name(route));
        }
    }
}
