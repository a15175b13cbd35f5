//! The layer in front of the route table that serves the dashboard's files and protects responses to browsers.

use super::auth::{Caller, login};
use super::error::ApiError;
use crate::Server;
use crate::browser::{self, SESSION_PATH, SUBPROTOCOL};
use axum::Json;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONNECTION, RETRY_AFTER, SEC_WEBSOCKET_PROTOCOL};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;
use std::net::IpAddr;
use tokio::time::Instant;

/// Answers the request of a client, or has `api` answer it.
pub async fn respond<F>(server: &Server, request: Request, caller: &Caller, api: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    let (parts, body) = request.into_parts();
    let (headers, path) = (&parts.headers, parts.uri.path());
    let wants_subprotocol = browser::subprotocols(headers).any(|offered| offered == SUBPROTOCOL);
    let (is_browser, is_session) = (matches!(caller, Caller::Browser { .. }), path == SESSION_PATH);
    // A browser with a client certificate is an ordinary caller, but its responses need the same headers.
    let is_from_browser = is_browser || headers.contains_key("sec-fetch-site");
    let is_login = headers.contains_key(AUTHORIZATION);

    let own = if let Caller::Browser { host, .. } = caller
        && host != browser::host(headers)
    {
        Some(ApiError::new(StatusCode::FORBIDDEN, "the Host header has changed on this connection").into_response())
    } else if is_browser && is_session && parts.method == Method::GET {
        // Not an error, because the page asks this first of all.
        let anonymous = || Json(json!({ "Authenticated": false, "Login": "token" })).into_response();
        match login::verify(server, headers).await {
            Ok(login) => login.is_none().then(anonymous),
            Err(error) => Some(error.into_response()),
        }
    } else {
        server.page.respond(&parts.method, path, headers).map(|response| response.map(Body::from))
    };

    let is_own = own.is_some();
    let request = Request::from_parts(parts, body);
    let mut response = match (own, caller) {
        (Some(response), _) => response,
        (None, Caller::Browser { address, .. }) if is_login => limit(server, *address, api(request)).await,
        (None, _) => api(request).await,
    };
    let status = response.status();
    let headers = response.headers_mut();
    if status == StatusCode::SWITCHING_PROTOCOLS {
        if wants_subprotocol {
            headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(SUBPROTOCOL));
        }
    } else if is_own || is_from_browser {
        browser::protect(headers);
        // Only a client that is known to be logged in keeps its connection.
        if is_own || is_session || !status.is_success() {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
    response
}

async fn limit(server: &Server, address: IpAddr, login: impl Future<Output = Response>) -> Response {
    if let Err(wait) = server.attempts.begin(address, Instant::now()) {
        server.audit.rejected("too many failed logins to the dashboard");
        let seconds = wait.as_secs() + 1;
        let message = format!("too many failed logins from this address: try again in {seconds} s");
        return ([(RETRY_AFTER, seconds)], ApiError::new(StatusCode::TOO_MANY_REQUESTS, message)).into_response();
    }
    let response = login.await;
    if response.status() != StatusCode::UNAUTHORIZED {
        server.attempts.forgive(address);
    }
    response
}
