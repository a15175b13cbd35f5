//! Which handler answers which method and path.
//!
//! Matched by hand: names of images contain slashes in the middle of a path
//! (`/images/library/redis/json`), which no pattern router takes.

use crate::Server;
use crate::handlers::{
    configs, containers, dry_run, events, exec, images, networks, nodes, plugins, registry, secrets, services, stacks,
    swarm, system, tasks, tokens, volumes,
};
use crate::proxy::{Origin, is_carried};
use crate::server::auth::{self, Caller};
use crate::server::error::ApiError;
use crate::server::refused;
use crate::server::request::{Call, Outcome, Query, segments};
use crate::server::version::{self, ApiVersion};
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use swarm_core::access::Scope;

/// Answers one request: of a client, or, without a caller, of a manager.
pub async fn respond(server: &Server, request: Request, caller: Option<&Caller>) -> Response {
    let method = request.method().clone();
    let mut response = match answer(server, request, caller).await {
        Ok(response) => response,
        Err(error) => error.into_response(),
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        // Who has shown nothing that is worth anything does not keep a connection.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if method == Method::HEAD {
        *response.body_mut() = Body::empty();
    }
    let headers = response.headers_mut();
    headers.insert("Docker-Experimental", HeaderValue::from_static("false"));
    headers.insert("Ostype", HeaderValue::from_static("linux"));
    if let Ok(version) = HeaderValue::from_str(&ApiVersion::MAX.to_string()) {
        headers.insert("Api-Version", version);
    }
    headers.insert("Server", HeaderValue::from_static(concat!("swarm/", env!("CARGO_PKG_VERSION"), " (linux)")));
    response
}

async fn answer(server: &Server, request: Request, caller: Option<&Caller>) -> Outcome {
    let (mut parts, body) = request.into_parts();
    let (version, path) = version::split(parts.uri.path())?;
    let segments = segments(path)?;
    let path: Vec<&str> = segments.iter().map(String::as_str).collect();
    let (first, rest) = path.split_first().ok_or_else(ApiError::page_not_found)?;
    let method = parts.method.as_str();
    let whole = &server.ports;
    let (entry, origin) = match caller {
        Some(caller) => (auth::enter(server, caller, &parts.headers, method, &path).await?, Origin::Client),
        None => (auth::Entry { server: server.clone(), scope: Scope::default() }, Origin::Manager),
    };
    let server = &entry.server;
    let mut call = Call {
        ports: server.ports.clone(),
        scope: entry.scope,
        version,
        origin,
        query: Query::parse(&parts.uri)?,
        headers: parts.headers,
        body: body.into(),
        shutdown: server.shutdown.clone(),
        upgrade: parts.extensions.remove::<hyper::upgrade::OnUpgrade>(),
        uri: parts.uri.clone(),
    };
    if origin == Origin::Manager && !is_carried(method, &path) {
        let words = format!("{method} /{} is not asked of another node", path.join("/"));
        return Err(ApiError::new(StatusCode::FORBIDDEN, words));
    }
    auth::explain(&call, whole, &path).await?;
    auth::check_exec(&mut call, method, &path).await?;
    refused::parameters(method, &path, &call.query)?;
    match *first {
        "_ping" | "version" | "info" | "system" | "build" => system::route(call, method, first, rest).await,
        "auth" if method == "POST" && rest.is_empty() => registry::check(call).await,
        "commit" if method == "POST" && rest.is_empty() => containers::commit(call).await,
        "swarm" => swarm::route(call, method, rest).await,
        "nodes" => nodes::route(call, method, rest).await,
        "services" => services::route(call, method, rest).await,
        "rehearsal" => dry_run::route(call, method, rest).await,
        "stacks" => stacks::route(call, method, rest).await,
        "tasks" => tasks::route(call, method, rest).await,
        "networks" => networks::route(call, method, rest).await,
        "overlay" if origin == Origin::Manager => networks::overlay::route(call, &rest.concat()).await,
        "secrets" => secrets::route(call, method, rest).await,
        "configs" => configs::route(call, method, rest).await,
        "images" | "distribution" => images::route(call, method, first, rest).await,
        "volumes" => volumes::route(call, method, rest).await,
        "cluster-volumes" => volumes::cluster::route(call, method, rest).await,
        "volume-data" if origin == Origin::Manager => volumes::peer::route(call, method, rest).await,
        "containers" => containers::route(call, server, method, rest).await,
        "exec" => exec::route(call, server, method, rest).await,
        "events" => events::route(call, server, method, rest).await,
        "tokens" => tokens::route(call, method, rest).await,
        "plugins" => plugins::route(&call, method, rest),
        _ => Err(unknown(method, &path)),
    }
}

/// 501 for parts of the Engine API that will not be served, 404 for everything else.
pub fn unknown(method: &str, path: &[&str]) -> ApiError {
    refused::endpoint(method, path).unwrap_or_else(ApiError::page_not_found)
}

/// Whether a path is of a pattern, in which `*` is one segment and `**` one or more.
pub fn matches(pattern: &str, path: &[&str]) -> bool {
    let pattern: Vec<&str> = pattern.split('/').collect();
    let alike = |pattern: &[&str], path: &[&str]| {
        pattern.len() == path.len() && pattern.iter().zip(path).all(|(one, segment)| *one == "*" || one == segment)
    };
    match pattern.iter().position(|one| *one == "**") {
        None => alike(&pattern, path),
        Some(at) => {
            let (before, after) = (&pattern[..at], &pattern[at + 1..]);
            path.len() > before.len() + after.len()
                && alike(before, &path[..at])
                && alike(after, &path[path.len() - after.len()..])
        }
    }
}

/// `unknown` for a path below `first`.
pub fn unknown_below(method: &str, first: &str, rest: &[&str]) -> ApiError {
    let mut path = vec![first];
    path.extend(rest);
    unknown(method, &path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_takes_one_segment_or_as_many_as_a_name_has() {
        assert!(matches("containers/*/pause", &["containers", "web", "pause"]));
        assert!(!matches("containers/*/pause", &["containers", "a", "b", "pause"]));
        assert!(matches("images/**/push", &["images", "registry:5000", "a", "b", "push"]));
        assert!(matches("plugins/**", &["plugins", "x"]));
        assert!(!matches("images/**/push", &["images", "push"]) && !matches("plugins/**", &["plugins"]));
    }
}
