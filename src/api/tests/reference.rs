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

/// What clients can rely on, beyond the routes' parameters and JSON.
const CONTRACTS: &str = r#"## Requests
A request that sets an unsupported field is rejected with the field's name. A request without a bearer token is rejected if it
changes something and a browser marks it as coming from another origin (`Sec-Fetch-Site`). So a web page cannot use a client
certificate. The API returns text as it was given, so a client must escape control characters itself.

### Limits of requests
A request over a limit is rejected with a message that names the limit, and nothing is changed. Archives (`cp`, `load`,
`import`) are streamed, and have no size limit.

| Input | Limit | Response |
|---|---|---|
| JSON body | 8 MiB | 413, before the body is read if it has a `Content-Length` |
| JSON body of `POST /stacks/NAME/deploy` | 72 MiB | The same |
| Memory for a parsed body, beside its strings | 8 MiB (stacks: 32 MiB) + 6 times the body, at most 128 MiB | 413, before parsing |
| JSON nesting | 128 levels | 400 |
| One change to the cluster: a service, or the services of a stack | 3 MiB, encoded | 400 |
| One argument or environment variable of a service, container, exec, hook or probe | 131,071 bytes, the kernel's limit | 400 |
| Seccomp profile | 64 KiB, and 90 argument conditions (each entry of `args` counts once per name of its rule) | 400 |
| AppArmor profile name | 255 bytes | 400 |
| The binary of `swarm upgrade` | 256 MiB | 400, before it is read |
| Request line | 64 KiB | 414 |
| Request headers | 100 headers, about 400 KiB | 431 |

A token may have 256 open requests on a manager, and besides those 32 streams of `/watch` and 2,048 requests for metrics. A node
serves 1,024 log streams and 1,024 proxied requests for managers at once, and 256 copies to or from containers. Further ones are
rejected as busy, and do not wait.

### Stalled clients
| Client | What happens |
|---|---|
| Sends no complete first request | Closed after 30 s. If 256 connections are already waiting like this, after 1 s. |
| Idle or half-sent between requests | Closed after 100 s. |
| Pauses inside a JSON body | 408 after 30 s. |
| Pauses inside an uploaded archive | Only its own upload waits. It holds one thread until it disconnects. |
| Stops reading logs, an exec or an archive | Only its own stream waits, also when it is proxied to another node. It holds up to 2 MiB on the manager. |
| Stops reading events | Disconnected when it is 1,024 events behind. |
| Stops reading `attach` | Holds back that container's output for up to 10 s, then is disconnected. |
| Is still connected at shutdown | Gets 3 s to read its response. |

### Revoked tokens
Removing a token ends all its open requests. Uploads fail with 401, downloads end with an error, and its connections
close within a second, even if the client does not read. Expiry does the same within 5 s more. Streams of records, such
as logs and events, end without an error.

A write is checked again, atomically, at its first commit, and gets 403 if the token is gone. A request that has already
committed runs to its end. As after a disconnect, a process that `exec` started keeps running, and files that `cp` has
already unpacked stay.

## Pasted stack files
A client can send one compose file as text, as the [dashboard](monitoring.md#deploy-a-pasted-file) does. `POST /stacks/NAME/plan`
returns its errors and warnings with line numbers, the dry run and a ticket. `POST /stacks/NAME/apply` with the same body and that
ticket deploys the planned image digests. It fails with 409 if the stack, its stored file, the new file or its variables have
changed in between.

```sh
jq -n --rawfile file stack.yml '{File: $file, Variables: {TAG: "2"}}' |
  curl --unix-socket /run/swarm/swarm.sock --json @- http://swarm/stacks/shop/plan
```

The manager reads none of its own files or environment variables. So `build`, `include`, `extends.file`, `env_file`,
`label_file`, `file:` sources, seccomp files and relative bind mounts are errors. Use `content:` for configs and
`environment:` for secrets. The file may have 1 MiB. Registry credentials cannot be sent: a service keeps those that it has, and its
tag is looked up with them. Differences in existing volumes are not reported.

With `"Dialect": "compose"`, the file has the meaning and the defaults of `swarm deploy`.

With `"Keep": true`, its text is stored with its revision, and `GET /stacks/NAME/file` returns it. A plan's `Replaces` has the
stored text that the deploy would replace. A paste without `Keep` deletes the files of all revisions, since its author may want to
be rid of a password in them. Of the variables, only the names are stored. The next paste must again set those that its file still
mentions.

## Sessions
A dashboard session is a cookie (`HttpOnly`, `SameSite=Strict`, and `Secure` on the TLS listener) together with a key that the
page sends in the header `X-Swarm-Session`. Browsers send cookies to every port of a host, so the cookie alone grants nothing.

On the TLS listener:

- A session does not contain the token. It survives a restart of the daemon, and is valid only for the host name and port
  at which it was created.
- It ends after 12 hours, at logout, or when its token is removed or expires. Its streams and shells end with it.
- Logout deletes the session from the browser, and that manager rejects it until its next restart. If a session may have
  been copied, remove its token.
- Logins, logouts and actions are in the [audit log](monitoring.md#audit-log).

API requests from a page of another origin are rejected, as is an unexpected `Host`.

| Limit, per manager | Value | Beyond it |
|---|---|---|
| Failed logins from one address or IPv6 /64 | 10 a minute | 429 |
| Sessions of one token | 1,000 in 12 hours | 429 |
| Connections that load the page or log in | 256, for 30 s each | Closed |
| A WebSocket message from a client | 1 MiB | Closed |

## Exec over a WebSocket
Create an exec with `POST /containers/{id}/exec`, then open `/exec/{id}/ws?h=ROWS&w=COLUMNS` instead of starting it.

| Message | From | Content |
|---|---|---|
| Binary | Both | Input; stdout and stderr, merged |
| Text | Client | `{"Height": 40, "Width": 120}` resizes the terminal. Any other text closes the connection. |
| Text | Server, before it closes | `{"ExitCode": 0}`, or `{"Error": "..."}` if the process did not start |

When the client goes, a process with a terminal gets SIGHUP. Docker's `GET /containers/{id}/attach/ws` works as well.

## Usage history
Every 15 s, each node samples the CPU, memory, network and disk I/O of its host and of each running container. It keeps the
samples for up to an hour, in memory. So a restart of the daemon clears them, and a node that is down takes its part with it. A
service's history includes its tasks that have ended.

## Access log entries
`GET /routes/logs` returns one entry for each request that has ended:

```json
{"time": "2026-03-01T12:00:00.123Z", "node": "host1", "client": "192.0.2.7", "scheme": "https", "protocol": "HTTP/2",
 "method": "GET", "host": "shop.example", "path": "/cart", "status": 200, "bytes": 5120, "duration_ms": 3.2,
 "service": "shop_web", "task": "k3x9w1b7q2m5c8d4f6h0j2l4n", "user_agent": "curl/8.14.1"}
```

`bytes` counts the response body. Status 499 means that the client left before the response. The query string is left out.
"#;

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
Docker's routes have additions too:

- Settings that Docker lacks are in an object named `Swarm` in the service, network and cluster specs. A service update without
  that object keeps them.
- `?dryRun=1` reports what would happen, and changes nothing. It works on a change to a service, a stack or a node's spec, and on
  the removal of a secret or config.
- A request that weakens a route's protection or a volume's backups gets warnings. If its response has no body or is an error,
  each warning is a percent-encoded `Swarm-Warning` header. The first ten are sent, and the rest are logged.
- In a manager's list of containers, the label `com.docker.swarm.node.name` names each task's node.

[openapi.yaml](openapi.yaml) describes all extensions, with their parameters and JSON.

## Version
Clients check the engine version, so `/version` and `/info` report the version of Docker Engine that swarm is tested against.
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

{CONTRACTS}",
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
