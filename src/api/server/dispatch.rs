//! Takes a request through authorization and proxying to its handler, as its row in [`routes`] says.

use super::auth::{self, Caller};
use super::cutoff;
use super::error::ApiError;
use super::request::{Call, Outcome, Query, segments};
use super::routes::{self, Proxy, Route};
use super::version::{self, ApiVersion};
use crate::Server;
use crate::audit;
use crate::peer::{self, Origin};
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use swarm_core::access::Scope;

/// Answers one request: of a client, or, without a caller, of a manager.
pub async fn respond(server: &Server, request: Request, caller: Option<&Caller>) -> Response {
    let method = request.method().clone();
    let audit = Arc::new(audit::Entry::new(&server.audit));
    let mut response = match answer(server, request, caller, &audit).await {
        Ok(response) => response,
        Err(error) => error.into_response(),
    };
    audit.finish(&mut response).await;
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
    headers.insert(api_types::FEATURE_LEVEL_HEADER, swarm_core::feature::LEVEL.into());
    headers.insert("Server", HeaderValue::from_static(concat!("swarm/", env!("CARGO_PKG_VERSION"), " (linux)")));
    response
}

async fn answer(server: &Server, request: Request, caller: Option<&Caller>, audit: &Arc<audit::Entry>) -> Outcome {
    let (mut parts, body) = request.into_parts();
    let (version, path) = version::split(parts.uri.path())?;
    let segments = segments(path)?;
    let path: Vec<&str> = segments.iter().map(String::as_str).collect();
    if path.is_empty() {
        return Err(ApiError::page_not_found());
    }
    let method = parts.method.as_str();
    let (whole, daemon) = (&server.ports, &server.shutdown);
    let access = routes::access(method, &path);
    let (found, query) = (routes::find(method, &path), Query::parse(&parts.uri));
    let (entry, origin) = match caller {
        Some(caller) => {
            let origin = if *caller == Caller::NodeTool { Origin::NodeTool } else { Origin::Client };
            audit.begin(method, found, query.as_ref().unwrap_or(&Query::default()), &parts.headers);
            let entry = auth::enter(server, caller, &parts.headers, access, method, &path, audit).await;
            audit.authenticated(entry.as_ref().ok().map(|entry| &entry.scope));
            (entry?, origin)
        }
        None => (
            auth::Entry {
                server: server.clone(),
                scope: Scope::default(),
                identity: Default::default(),
                held: Arc::default(),
            },
            Origin::Manager,
        ),
    };
    let server = &entry.server;
    let call = Call {
        ports: server.ports.clone(),
        unscoped: whole.clone(),
        scope: entry.scope,
        identity: entry.identity,
        version,
        origin,
        audit: audit.clone(),
        query: query?,
        headers: parts.headers,
        body: body.into(),
        shutdown: server.shutdown.clone(),
        has_committed: false.into(),
        upgrade: parts.extensions.remove::<hyper::upgrade::OnUpgrade>(),
        uri: parts.uri.clone(),
    };
    let is_read_only = call.scope.is_read_only();
    let response = cutoff::run(call, entry.held, found.map(|(route, _)| route), daemon, |call| {
        handle(call, server, method, &path, found)
    })
    .await?;
    Ok(if is_read_only { auth::redact::for_read_only(response) } else { response })
}

/// Passes an admitted request to its handler, or to another node.
async fn handle(
    mut call: Call,
    server: &Server,
    method: &str,
    path: &[&str],
    found: Option<(&Route, &[&str])>,
) -> Outcome {
    let origin = call.origin;
    if origin == Origin::Manager && found.is_none_or(|(route, _)| route.proxy == Proxy::Never) {
        let words = format!("{method} /{} cannot be proxied from another node", path.join("/"));
        return Err(ApiError::new(StatusCode::FORBIDDEN, words));
    }
    auth::explain(&call, &call.unscoped, path).await?;
    auth::check_exec(&mut call, method, path).await?;
    auth::hide_arguments(&mut call, path)?;
    let (route, name) = found.ok_or_else(ApiError::page_not_found)?;
    let name = name.join("/");
    let elsewhere = match route.proxy {
        Proxy::Container => peer::locate(&call, &name).await?,
        Proxy::Exec => {
            let there = peer::locate_exec(&call, &name);
            auth::check_exec_owner(&call, server, &name, there.as_ref()).await?;
            there
        }
        Proxy::Internal if origin != Origin::Manager => return Err(ApiError::page_not_found()),
        Proxy::Never | Proxy::FanOut | Proxy::Internal => None,
    };
    match elsewhere {
        Some(there) => {
            if call.audit.proxied(there.path()) {
                call.body = Body::from(call.value().await?.to_string()).into();
            }
            peer::pass(call, method, there).await
        }
        None => (route.handler)(call, server, &name).await,
    }
}
