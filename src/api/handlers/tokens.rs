//! Beyond the Engine API: `/tokens`, who may use it from elsewhere or for less than everything.
//!
//! `GET /tokens`, `POST /tokens/create`, `DELETE /tokens/{name}`, `POST /tokens/{name}/certificate`. Only for those who
//! may do everything: a token makes no others.

use crate::handlers::services::decide_and_submit;
use crate::json::{Fields, rfc3339_ms};
use crate::server::auth::commit;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, created, decode_base64, empty, ok};
use axum::http::StatusCode;
use std::time::Duration;
use swarm_core::AccessId;
use swarm_core::control;
use swarm_core::model::{AccessScope, AccessToken};
use swarm_core::store::View;
use swarm_core::trust::{AccessKey, TokenSecret};

fn find<'a>(view: &'a View, text: &str) -> Result<&'a AccessToken, ApiError> {
    let mut tokens = view.cluster().into_iter().flat_map(|cluster| &cluster.access_tokens);
    tokens
        .find(|token| token.name == text || text.parse() == Ok(token.id))
        .ok_or_else(|| ApiError::not_found(format!("access token {text} not found")))
}

fn write(token: &AccessToken) -> Fields {
    Fields::new()
        .set("ID", token.id.to_string())
        .set("Name", token.name.as_str())
        .set("ReadOnly", token.scope.read_only)
        .set("Stacks", token.scope.stacks.clone())
        .filled("Scheduler", token.scope.scheduler.as_str())
        .set("CreatedAt", rfc3339_ms(token.created))
        .opt("ExpiresAt", token.expires.map(rfc3339_ms))
}

pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let tokens = view.cluster().into_iter().flat_map(|cluster| &cluster.access_tokens);
    ok(tokens.map(write).collect::<Vec<_>>())
}

pub async fn create(mut call: Call) -> Outcome {
    let mut object = call.object().await?;
    let name = object.string("Name")?;
    let scope = AccessScope {
        read_only: object.bool("ReadOnly")?,
        stacks: object.strings("Stacks")?,
        scheduler: object.string("Scheduler")?,
    };
    // Nanoseconds, as the Engine API has its durations; 0 is for ever.
    let lifetime: u64 = object.number("ExpiresAfter", "a duration in nanoseconds")?;
    object.finish()?;
    let id = AccessId(call.ports.cluster.random());
    let secret = TokenSecret::from_random(call.ports.cluster.random().to_be_bytes());
    let key = AccessKey { id, secret };
    decide_and_submit(&call, |view, now| {
        let expires = (lifetime > 0).then(|| now + Duration::from_nanos(lifetime));
        Ok(control::create_access_token(view, name.clone(), scope.clone(), &key, expires, now)?)
    })
    .await?;
    created(Fields::new().set("ID", id.to_string()).set("Token", key.to_string()))
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    decide_and_submit(&call, |view, now| {
        let id = find(view, name)?.id;
        Ok(control::remove_access_token(view, id, now)?)
    })
    .await?;
    empty(StatusCode::NO_CONTENT)
}

/// A certificate that shows the token: for tools that know TLS and no tokens. The key stays with who asks.
pub async fn certificate(mut call: Call, name: &str) -> Outcome {
    let mut object = call.object().await?;
    let request = decode_base64(&object.string("Request")?)
        .ok_or_else(|| ApiError::bad("Request: must be a base64-encoded PKCS#10 request in DER format"))?;
    object.finish()?;
    let view = call.view().await?;
    commit::verify(&call).await?;
    let issued = call.ports.cluster.issue_client(find(&view, name)?.id, request).await?;
    let written = Fields::new().set("Certificate", issued.certificate).set("Authority", issued.authority);
    created(written.set("ExpiresAt", rfc3339_ms(issued.expires)))
}
