//! `/ui/session`: who the caller is, and the dashboard's login and logout.

use crate::Server;
use crate::browser::{self, TLS_COOKIE};
use crate::server::auth::login::{Login, find_token};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use crate::server::role::{recent_view, require_manager};
use api_types::session::{Session, SessionManager};
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::IntoResponse as _;
use serde_json::json;
use swarm_core::trust::Credential;

/// Needs no quorum, so that the page can show that there is none.
pub async fn inspect(call: Call) -> Outcome {
    let status = call.ports.cluster.status();
    require_manager(&status)?;
    let view = call.unscoped.cluster.known().unwrap_or_default();
    let token = call.identity.credentials.last().and_then(|credential| find_token(&view, credential.id()));
    let managers = status.managers.iter().map(|manager| SessionManager {
        name: view.node_name(manager.node),
        address: manager.addr.ip(),
        is_self: Some(manager.node) == status.node,
    });
    ok(json!(Session {
        authenticated: true,
        login: if call.identity.login.is_some() { "token" } else { "none" },
        name: token.map(|token| token.name.clone()).unwrap_or_default(),
        read_only: call.scope.is_read_only(),
        stacks: call.scope.stacks().map(|stacks| stacks.iter().cloned().collect()),
        node: status.node.map(|node| view.node_name(node)),
        version: env!("CARGO_PKG_VERSION"),
        has_leader: status.leader.is_some(),
        feature_level: swarm_core::feature::LEVEL,
        managers: managers.collect(),
    }))
}

/// Exchanges the request's access token, which has been verified, for a session. Without a quorum, that session can only
/// see the last known state.
pub async fn log_in(call: Call) -> Outcome {
    let no_token = || ApiError::bad("a login needs an access token (Authorization: Bearer SWMAPI-...)");
    let Some(Credential::Key(key)) = call.identity.credentials.last() else { return Err(no_token()) };
    let cluster = &call.unscoped.cluster;
    let (view, _) = recent_view(&**cluster).await?;
    let token = find_token(&view, key.id).ok_or_else(no_token)?;
    let (cookie, key) = Login::issue(token, cluster.random(), cluster.now(), browser::host(&call.headers));
    let cookie = browser::set_cookie(&call.headers, TLS_COOKIE, &cookie);
    Ok(([(SET_COOKIE, cookie)], ok(json!({ "Key": key }))?).into_response())
}

pub async fn log_out(call: Call, server: &Server) -> Outcome {
    if let Some(login) = call.identity.login {
        server.sessions.end(login);
    }
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, browser::set_cookie(&call.headers, TLS_COOKIE, ""))]).into_response())
}
