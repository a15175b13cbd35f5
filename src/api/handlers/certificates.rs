//! Extensions for the certificates of routes: `GET /routes/ca` and `POST /routes/{host}/renew`.

use crate::handlers::services::decide_and_submit;
use crate::json::Fields;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::http::StatusCode;
use swarm_core::certificate;

/// The root certificate of the CA for private names.
pub async fn ca(call: Call) -> Outcome {
    let view = call.view().await?;
    let ca = view.issuers().and_then(|issuers| issuers.ca.as_ref()).ok_or_else(|| {
        ApiError::not_found(
            "the route CA does not exist yet: it is created with the first route that has tls: internal",
        )
    })?;
    ok(Fields::new().set("Certificate", ca.certificate.as_str()))
}

/// Returns once the request is stored; the leader carries it out.
pub async fn renew(call: Call, host: &str) -> Outcome {
    let (host, force) = (host.trim_end_matches('.').to_ascii_lowercase(), call.query.strict_flag("force")?);
    decide_and_submit(&call, |view, now| Ok(certificate::renew(view, &host, force, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}
