//! Who asks, and for what: between a request and its handler, once for all of them.
//!
//! A listener says who is at the other end ([`Caller`]); the request may show an access token besides. Whoever has shown
//! one is held to its scope, also at the unix socket, which would let him do everything without. Then
//! - [`rule`] checks the scope against the route's access rule: a request without a route needs full access,
//! - [`scoped`] puts a cluster before the handler that has only what is of the scope and takes only what is,
//! - [`redact`] removes passwords from the responses to a read-only token, and
//! - open requests end with the token ([`sessions`], [`super::cutoff`]), and [`commit`] checks it again.
//!
//! All this happens at the manager that was asked. What it carries to other nodes is asked in its own name, and they
//! answer what managers ask of them: so what is carried must be found to be within the scope before.

mod attempts;
mod caller;
pub mod commit;
mod limits;
pub mod login;
pub mod redact;
mod rule;
mod scoped;
mod sessions;

pub use attempts::Attempts;
pub use caller::Caller;
pub use limits::{Held, Limits};
pub use rule::{Access, Level};
pub use sessions::Sessions;

use crate::json::Object;
use crate::peer::{Elsewhere, fan_out};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Query};
use crate::server::role::{recent_view, require_manager};
use crate::{Ports, Server};
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use limits::Use;
use login::Identity;
use scoped::Narrowed;
use std::sync::Arc;
use swarm_core::access::{Denied, Scope};
use swarm_core::model::Cluster;
use swarm_core::store::View;
use swarm_core::trust::{AccessRefusal, Credential, admit_client};

/// The token of `Authorization: Bearer ...` (RFC 6750 section 2.1), in any case of letters. Other schemes are for others
/// on the way: docker's daemon ignores them too.
fn bearer(headers: &HeaderMap) -> Result<Option<Credential>, ApiError> {
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(None) };
    let unknown = || ApiError::from(AccessRefusal::Unknown);
    let text = value.to_str().map_err(|_| unknown())?;
    match text.split_once(' ') {
        // A token that is not valid must not leave its bearer with more than he asked for.
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(Some(Credential::Key(token.parse()?))),
        Some(_) | None => Ok(None),
    }
}

/// The server as one caller has it, and his scope.
pub struct Entry {
    pub server: Server,
    pub scope: Scope,
    pub identity: Identity,
    /// Its share of the limits of its tokens.
    pub held: Arc<Held>,
}

/// Lets a request in, or says why not.
pub async fn enter(
    server: &Server,
    caller: &Caller,
    headers: &HeaderMap,
    access: Access,
    method: &str,
    path: &[&str],
    audit: &crate::audit::Entry,
) -> Result<Entry, ApiError> {
    let identity = login::identify(server, caller, headers, method, path).await?;
    let shown = identity.credentials.clone();
    audit.shows(&shown);
    // What a client asks first of all, and whoever is at the door may know.
    if shown.is_empty() || path == ["_ping"] {
        return Ok(Entry { server: server.clone(), scope: Scope::default(), identity, held: Arc::default() });
    }
    let cluster = &server.ports.cluster;
    require_manager(&cluster.status())?;
    // From all that was acknowledged anywhere: a token that was removed is void at every manager.
    // Metrics and the dashboard's state are needed most when there is no quorum. They are then shown to the tokens that
    // are valid in this manager's last known state.
    let is_for_dashboard =
        matches!((method, path), ("GET", ["watch"] | ["stacks" | "services", _, "report"]) | (_, ["ui", "session"]));
    let view = match is_scrape(path) || is_for_dashboard {
        true => recent_view(&**cluster).await?.0,
        false => cluster.read().await?,
    };
    let scope = admit(&view, &shown, cluster.now())?;
    let mut server = server.clone();
    server.shutdown = server.sessions.begin(&shown, &server.shutdown);
    if let Some(login) = identity.login {
        server.shutdown = server.sessions.resume(login, &server.shutdown)?;
    }
    // One that was removed between the two would not be heard of again.
    if let Some(view) = cluster.known() {
        admit(&view, &shown, cluster.now())?;
    }
    rule::check(&scope, access, method, path)?;
    if !scope.is_everything() {
        let narrowed = Narrowed { whole: server.ports.cluster.clone(), scope: scope.clone() };
        server.ports = Ports { cluster: Arc::new(narrowed), local: server.ports.local.clone() };
    }
    let used = if is_scrape(path) {
        Use::Scrape
    } else if path == ["watch"] {
        Use::Watch
    } else {
        Use::Other
    };
    let held = server.limits.hold(shown.iter().map(Credential::id), used)?;
    Ok(Entry { server, scope, identity, held })
}

fn is_scrape(path: &[&str]) -> bool {
    matches!(path, ["metrics", ..] | ["nodes", _, "metrics"])
}

fn admit(view: &View, shown: &[Credential], now: swarm_core::WallTime) -> Result<Scope, ApiError> {
    let cluster: &Cluster = view.cluster().ok_or(AccessRefusal::Unknown)?;
    let mut scope = Scope::default();
    for credential in shown {
        scope = scope.and(Scope::of(&admit_client(cluster, credential, now)?.scope));
    }
    Ok(scope)
}

/// Says what is there and outside of the scope, by its name: the handler, who does not see it, would say that there is
/// no such thing. `whole` is the cluster without the scope.
pub async fn explain(call: &Call, whole: &Ports, path: &[&str]) -> Result<(), ApiError> {
    let scope = &call.scope;
    let (Some(_), [kind, name, ..]) = (scope.stacks(), path) else { return Ok(()) };
    if is_scrape(path) || matches!(path, [_, _, "report"]) || matches!(*name, "create" | "prune" | "json") {
        return Ok(());
    }
    let found: fn(&View, &str) -> bool = match *kind {
        "services" => |view, name| lookup::service(view, name).is_ok(),
        "tasks" => |view, name| lookup::task(view, name).is_ok(),
        "networks" => |view, name| lookup::network(view, name).is_ok(),
        "secrets" => |view, name| lookup::secret(view, name).is_ok(),
        "configs" => |view, name| lookup::config(view, name).is_ok(),
        "stacks" => |view, name| view.stack_by_name(name).is_some(),
        "containers" => |view, name| crate::peer::exactly(view, name).is_some(),
        // Some of the other routes answer without a quorum.
        _ => return Ok(()),
    };
    let (all, seen) = (whole.cluster.read().await?, call.ports.cluster.read().await?);
    let outside = found(&all, name) && !found(&seen, name);
    match outside {
        true => Err(scope.outside(&format!("{} {name}", kind.trim_end_matches('s'))).into()),
        false => Ok(()),
    }
}

/// A process with `Privileged` has the host, whatever its container has: refused for a stack's token. The body is read
/// for it here, since the request may be carried to another node, which asks nothing.
pub async fn check_exec(call: &mut Call, method: &str, path: &[&str]) -> Result<(), ApiError> {
    if call.scope.stacks().is_none() || !matches!((method, path), ("POST", ["containers", _, "exec"])) {
        return Ok(());
    }
    let body = call.value().await?;
    if Object::root(body.clone())?.bool("Privileged")? {
        let stacks = call.scope.stacks_in_words();
        return Err(
            Denied(format!("Privileged: a privileged exec is not allowed for a token scoped to {stacks}")).into()
        );
    }
    call.body = Body::from(body.to_string()).into();
    Ok(())
}

/// The query parameter with which `top` shows only the names of commands.
pub const HIDE_ARGUMENTS: &str = "namesOnly";

/// Hides the arguments of processes from a read-only token. This goes by the query, since another node may respond.
pub fn hide_arguments(call: &mut Call, path: &[&str]) -> Result<(), ApiError> {
    if call.scope.is_read_only() && matches!(path, ["containers", _, "top"]) {
        let uri = format!("{}?{}&{HIDE_ARGUMENTS}=1", call.uri.path(), call.uri.query().unwrap_or_default());
        call.uri = uri.parse().map_err(|_| ApiError::bad("the query is too long"))?;
        call.query = Query::parse(&call.uri)?;
    }
    Ok(())
}

/// Rejects a stack's token for an exec in another stack's container. `there` is the exec's node, unless it is this one.
pub async fn check_exec_owner(
    call: &Call,
    server: &Server,
    id: &str,
    there: Option<&Elsewhere>,
) -> Result<(), ApiError> {
    if call.scope.stacks().is_none() {
        return Ok(());
    }
    let exec = match there {
        Some(there) => fan_out::read(call, there, &format!("/exec/{id}/json")).await?,
        None => server.execs.describe(id).await?,
    };
    let (container, view) = (exec["ContainerID"].as_str().unwrap_or_default(), call.view().await?);
    match view.tasks().any(|task| task.id.container_id() == container) {
        true => Ok(()),
        false => Err(call.scope.outside(&format!("exec {id}")).into()),
    }
}
