//! Dashboard sessions on the TLS listener. See [`crate::browser`] for why one has a cookie and a key.
//!
//! Both are signed with the stored hash of the access token that logged in. So they do not contain the token, every
//! manager can verify them without storing anything, and they become invalid when the token is removed.

use super::{Caller, bearer};
use crate::Server;
use crate::browser::{self, TLS_COOKIE};
use crate::server::error::ApiError;
use crate::server::role::require_manager;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use std::time::Duration;
use swarm_core::model::AccessToken;
use swarm_core::store::View;
use swarm_core::trust::Credential;
use swarm_core::{AccessId, WallTime};

/// The time from a login to the end of its session.
const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// One login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Login {
    pub token: AccessId,
    pub nonce: u128,
    pub expires: WallTime,
}

/// What a request is authenticated by. Without credentials, the connection itself grants full access.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    pub credentials: Vec<Credential>,
    pub login: Option<Login>,
}

impl Login {
    /// The cookie and the key of a new session, valid at `host` only.
    pub fn issue(token: &AccessToken, nonce: u128, now: WallTime, host: &str) -> (String, String) {
        let claims = format!("{}.{nonce}.{}", token.id, (now + LIFETIME).0);
        let sign = |part| URL_SAFE_NO_PAD.encode(hmac::sign(&secret(token), &signed(part, host, &claims)));
        (format!("{claims}.{}", sign("cookie")), sign("key"))
    }

    fn parse(claims: &str) -> Option<Self> {
        let mut fields = claims.splitn(3, '.');
        let (token, nonce) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self { token, nonce, expires: WallTime(fields.next()?.parse().ok()?) })
    }
}

fn secret(token: &AccessToken) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &token.digest)
}

fn signed(part: &str, host: &str, claims: &str) -> Vec<u8> {
    format!("swarm dashboard session\n{part}\n{host}\n{claims}").into_bytes()
}

pub fn find_token(view: &View, id: AccessId) -> Option<&AccessToken> {
    view.cluster()?.access_tokens.iter().find(|token| token.id == id)
}

pub fn not_logged_in() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "not logged in, or the session has ended: log in at /ui/")
}

/// The session of a request, if it has one that is valid.
pub async fn verify(server: &Server, headers: &HeaderMap) -> Result<Option<Login>, ApiError> {
    let Some((cookie, key)) = browser::session(headers, TLS_COOKIE) else { return Ok(None) };
    let Some((claims, signature)) = cookie.rsplit_once('.') else { return Ok(None) };
    let Some(login) = Login::parse(claims) else { return Ok(None) };
    let cluster = &server.ports.cluster;
    require_manager(&cluster.status())?;
    // A new token may not have reached this manager yet.
    let view = match cluster.known().filter(|view| find_token(view, login.token).is_some()) {
        Some(view) => view,
        None => cluster.read().await?,
    };
    let Some(token) = find_token(&view, login.token) else { return Ok(None) };
    let is_signed = |part, signature| {
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap_or_default();
        hmac::verify(&secret(token), &signed(part, browser::host(headers), claims), &signature).is_ok()
    };
    let is_current = cluster.now() < token.expires.unwrap_or(login.expires).min(login.expires);
    let is_valid = is_signed("cookie", signature) && is_signed("key", key) && is_current;
    Ok((is_valid && !server.sessions.has_ended(login)).then_some(login))
}

/// Collects the credentials of a request. A [`Caller::Browser`] without any is rejected.
pub async fn identify(
    server: &Server,
    caller: &Caller,
    headers: &HeaderMap,
    method: &str,
    path: &[&str],
) -> Result<Identity, ApiError> {
    let cross_origin =
        || ApiError::new(StatusCode::FORBIDDEN, "requests from a page of another origin are not allowed");
    if !matches!(caller, Caller::Browser { .. }) {
        let token = bearer(headers)?;
        // A browser that has a client certificate presents it for any page.
        let is_foreign = match browser::is_websocket(headers) {
            true => !browser::is_same_origin(headers, "https") && !browser::is_same_origin(headers, "http"),
            false => browser::is_cross_site(headers) && !matches!(method, "GET" | "HEAD"),
        };
        if is_foreign && token.is_none() {
            return Err(cross_origin());
        }
        let credentials = caller.credential().cloned().into_iter().chain(token).collect();
        return Ok(Identity { credentials, login: None });
    }
    if !browser::is_same_origin(headers, "https") {
        return Err(cross_origin());
    }
    if (method, path) == ("POST", &["ui", "session"]) {
        return Ok(Identity { credentials: vec![bearer(headers)?.ok_or_else(not_logged_in)?], login: None });
    }
    let login = verify(server, headers).await?.ok_or_else(not_logged_in)?;
    // Like a certificate, the session proves which token it was issued for.
    Ok(Identity { credentials: vec![Credential::Certificate(login.token)], login: Some(login) })
}
