//! Extension: `/image-policy`, the signature rules and the admission hook.

mod admit;

pub use admit::{Admitted, admit, admit_run, admit_spec, is_active};

use crate::handlers::services::decide_and_submit;
use crate::json::Fields;
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, empty, ok};
use crate::server::role::require_manager;
use admit::Subject;
use api_types::warnings::texts;
use axum::http::StatusCode;
use swarm_core::image_policy::{HOOK_TIMEOUT_DEFAULT, PolicyError, parse_keys, parse_pattern};
use swarm_core::model::{AdmissionHook, ImagePolicy, ImageRule, ImageRuleMode, SigningKey};
use swarm_core::{Sensitive, control};

fn write_rule(rule: &ImageRule) -> Fields {
    let key = |key: &SigningKey| Fields::new().set("ID", key.id()).set("PEM", key.to_pem());
    let fields = Fields::new().set("Pattern", rule.pattern.as_str()).set("Mode", rule.mode.name());
    fields.set("Keys", rule.keys.iter().map(key).collect::<Vec<_>>())
}

/// Without the token.
fn write_hook(hook: &AdmissionHook) -> Fields {
    Fields::new()
        .set("URL", hook.url.as_str())
        .set("HasToken", !hook.token.expose().is_empty())
        .set("Patterns", hook.patterns.clone())
        .set("Timeout", u64::try_from(hook.timeout.as_nanos()).unwrap_or(u64::MAX))
        .set("FailOpen", hook.fail_open)
}

/// The cluster's policy on a manager, and the node's own copy elsewhere.
pub async fn inspect(call: Call) -> Outcome {
    let policy = match require_manager(&call.ports.cluster.status()) {
        Ok(()) => call.view().await?.cluster().map(|cluster| cluster.image_policy.clone()).unwrap_or_default(),
        Err(_) => call.ports.local.image_policy(),
    };
    let rules: Vec<_> = policy.rules.iter().map(write_rule).collect();
    ok(Fields::new().set("Rules", rules).opt("Hook", policy.hook.as_ref().map(write_hook)))
}

async fn change(call: &Call, change: impl Fn(&mut ImagePolicy) -> Result<(), PolicyError>) -> Result<(), ApiError> {
    decide_and_submit(call, |view, now| Ok(control::change_image_policy(view, now, &change)?)).await
}

pub async fn set_rule(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let pattern = parse_pattern(&body.string("Pattern")?).map_err(|error| ApiError::bad(error.to_string()))?;
    let (mode, mut keys) = (body.word("Mode", &ImageRuleMode::NAMED)?, Vec::new());
    for (at, pem) in body.strings("Keys")?.iter().enumerate() {
        keys.extend(parse_keys(pem.as_bytes()).map_err(|error| ApiError::bad(format!("Keys[{at}]: {error}")))?);
    }
    body.finish()?;
    let rule = ImageRule { pattern, mode, keys };
    change(&call, |policy| policy.set_rule(rule.clone())).await?;
    ok(Fields::new().set("Pattern", rule.pattern))
}

pub async fn remove_rule(call: Call) -> Outcome {
    change(&call, |policy| policy.remove_rule(call.query.text("pattern"))).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn set_hook(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let hook = AdmissionHook {
        url: body.string("URL")?,
        token: Sensitive::new(body.string("Token")?),
        patterns: body.strings("Patterns")?,
        timeout: body.duration("Timeout")?.filter(|timeout| !timeout.is_zero()).unwrap_or(HOOK_TIMEOUT_DEFAULT),
        fail_open: body.bool("FailOpen")?,
    };
    body.finish()?;
    change(&call, |policy| policy.set_hook(hook.clone())).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn remove_hook(call: Call) -> Outcome {
    change(&call, ImagePolicy::remove_hook).await?;
    empty(StatusCode::NO_CONTENT)
}

/// What a new service with this image, or with that of an existing service, would be told.
pub async fn check(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let (image, service, auth) = (body.string("Image")?, body.string("Service")?, call.registry_auth());
    body.finish()?;
    let view = call.view().await?;
    let subject = match (image.as_str(), service.as_str()) {
        (image, "") if swarm_core::image_policy::is_image(image) => {
            Subject { image, auth: auth.as_ref(), service: "", old: None }
        }
        ("", service) if !service.is_empty() => {
            let spec = &lookup::service(&view, service)?.spec;
            let container = &spec.task.container;
            Subject { image: &container.image, auth: container.pull_auth.as_ref(), service: &spec.name, old: None }
        }
        _ => return Err(ApiError::bad("either Image, which must be a valid image name, or Service is required")),
    };
    let rule = view.cluster().and_then(|cluster| cluster.image_policy.rule_for(subject.image));
    let fields = Fields::new().set("Image", subject.image).opt("Rule", rule.map(|rule| rule.pattern.as_str()));
    ok(match admit::check(&call, &view, &subject).await {
        Ok(checked) => fields
            .set("Allowed", true)
            .opt("Pinned", checked.pinned)
            .opt("SignedBy", checked.key)
            .set("Messages", texts(&checked.warnings)),
        Err(violation) => fields.set("Allowed", false).set("Messages", vec![violation.to_string()]),
    })
}
