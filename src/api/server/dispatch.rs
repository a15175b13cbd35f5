//! Takes a request through authorization and proxying to its handler, as its row in [`routes`] says.

use super::auth::{self, Caller};
use super::error::ApiError;
use super::request::{Call, Outcome, Query, segments};
use super::routes::{self, Proxy};
use super::version::{self, ApiVersion};
use crate::Server;
use crate::proxy::{self, Origin};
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
    if path.is_empty() {
        return Err(ApiError::page_not_found());
    }
    let method = parts.method.as_str();
    let whole = &server.ports;
    let access = routes::access(method, &path);
    let (entry, origin) = match caller {
        Some(caller) => {
            let origin = if *caller == Caller::NodeTool { Origin::NodeTool } else { Origin::Client };
            (auth::enter(server, caller, &parts.headers, access, method, &path).await?, origin)
        }
        None => (auth::Entry { server: server.clone(), scope: Scope::default() }, Origin::Manager),
    };
    let server = &entry.server;
    let mut call = Call {
        ports: server.ports.clone(),
        unscoped: whole.clone(),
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
    let found = routes::find(method, &path);
    if origin == Origin::Manager && found.is_none_or(|(route, _)| route.proxy == Proxy::Never) {
        let words = format!("{method} /{} cannot be proxied from another node", path.join("/"));
        return Err(ApiError::new(StatusCode::FORBIDDEN, words));
    }
    auth::explain(&call, whole, &path).await?;
    auth::check_exec(&mut call, method, &path).await?;
    let (route, name) = found.ok_or_else(ApiError::page_not_found)?;
    let name = name.join("/");
    let elsewhere = match route.proxy {
        Proxy::Container => proxy::locate(&call, &name).await?,
        Proxy::Exec => proxy::locate_exec(&call, &name),
        Proxy::Internal if origin != Origin::Manager => return Err(ApiError::page_not_found()),
        Proxy::Never | Proxy::FanOut | Proxy::Internal => None,
    };
    match elsewhere {
        Some(there) => proxy::pass(call, method, there).await,
        None => (route.handler)(call, server, &name).await,
    }
}
