//! Checks the images of services against the policy before they are written, and pins what was checked.

use crate::handlers::{images, registry};
use crate::server::error::ApiError;
use crate::server::request::Call;
use axum::http::StatusCode;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use std::collections::BTreeMap;
use swarm_core::Sensitive;
use swarm_core::control::Refusal;
use swarm_core::image_policy::{self, Finding, HookRequest, HookResponse, Violation, plain_text};
use swarm_core::model::{Service, ServiceSpec};
use swarm_core::store::{Txn, View};
use swarm_core::warning::Warning;

/// Services of one request that are checked at a time.
const CONCURRENT_CHECKS: usize = 8;

/// An image to check.
pub(super) struct Subject<'a> {
    pub image: &'a str,
    pub auth: Option<&'a Sensitive<String>>,
    /// The name of the service that is to run it, if any.
    pub service: &'a str,
    /// That service before the change. `None` also for a check that makes no allowance for what already runs.
    pub old: Option<&'a Service>,
}

/// An image that may run.
#[derive(Default)]
pub(super) struct Checked {
    /// The image with the digest that was verified or shown to the hook.
    pub pinned: Option<String>,
    /// The ID of the key that has signed it.
    pub key: Option<String>,
    pub warnings: Vec<Warning>,
}

/// The result of checking the services of a request.
#[derive(Default)]
pub struct Admitted {
    /// By service name, the images that had no digest.
    pins: BTreeMap<String, String>,
    pub warnings: Vec<Warning>,
}

impl Admitted {
    /// Whether the request has to be decided again, with [`Admitted::pin`].
    pub fn has_pins(&self) -> bool {
        !self.pins.is_empty()
    }

    /// Gives the service the digest that was checked, so that its tag cannot move afterwards.
    pub fn pin(&self, spec: &mut ServiceSpec) {
        if let Some(pinned) = self.pins.get(&spec.name) {
            spec.task.container.image.clone_from(pinned);
        }
    }
}

/// Whether a policy has any say.
pub fn is_active(view: &View) -> bool {
    view.cluster().is_some_and(|cluster| !cluster.image_policy.is_empty())
}

/// Checks the services whose tasks `txns` create or replace. A violation is a 403.
pub async fn admit(call: &Call, view: &View, txns: &[Txn]) -> Result<Admitted, ApiError> {
    admit_services(call, view, image_policy::services_to_check(view, txns)).await
}

/// [`admit`] for the one service that `decide` writes. Pins `spec` and returns the warnings.
pub async fn admit_spec(
    call: &Call,
    view: &View,
    spec: &mut ServiceSpec,
    decide: impl Fn(ServiceSpec) -> Result<Txn, Refusal>,
) -> Result<Vec<Warning>, ApiError> {
    if !is_active(view) {
        return Ok(Vec::new());
    }
    let mut admitted = admit(call, view, &[decide(spec.clone())?]).await?;
    // Not by name, which an update may leave out.
    if let Some((_, pinned)) = admitted.pins.pop_first() {
        spec.task.container.image = pinned;
    }
    Ok(admitted.warnings)
}

/// Checks a job that is to run again as it is. Returns the warnings.
pub async fn admit_run(call: &Call, view: &View, job: &Service) -> Result<Vec<Warning>, ApiError> {
    Ok(admit_services(call, view, vec![job]).await?.warnings)
}

async fn admit_services(call: &Call, view: &View, services: Vec<&Service>) -> Result<Admitted, ApiError> {
    let (mut admitted, mut checks) = (Admitted::default(), Vec::new());
    for new in services.into_iter().filter(|_| is_active(view)) {
        let (service, container) = (&new.spec.name, &new.spec.task.container);
        let old = view.service(new.id).map(|old| &**old);
        let subject = Subject { image: &container.image, auth: container.pull_auth.as_ref(), service, old };
        checks.push(async move { (service, &container.image, check(call, view, &subject).await) }.boxed());
    }
    let mut checks = stream::iter(checks).buffered(CONCURRENT_CHECKS);
    while let Some((service, image, checked)) = checks.next().await {
        let checked =
            checked.map_err(|why| ApiError::new(StatusCode::FORBIDDEN, format!("service {service}: {why}")))?;
        admitted
            .warnings
            .extend(checked.warnings.into_iter().map(|warning| warning.about(format_args!("service {service}"))));
        admitted.pins.extend(checked.pinned.filter(|pinned| pinned != image).map(|pinned| (service.clone(), pinned)));
    }
    Ok(admitted)
}

pub(super) async fn check(call: &Call, view: &View, subject: &Subject<'_>) -> Result<Checked, Violation> {
    let (image, mut checked) = (subject.image, Checked::default());
    let Some(policy) = view.cluster().map(|cluster| &cluster.image_policy) else { return Ok(checked) };
    let (rule, hook) = (policy.rule_for(image), policy.hook_for(image));
    if let Some(rule) = rule.filter(|rule| !rule.mode.checks_signatures()) {
        rule.verdict(image, Finding::Unsigned)?;
    }
    let rule = rule.filter(|rule| rule.mode.checks_signatures());
    if rule.is_none() && hook.is_none() {
        return Ok(checked);
    }
    let auth = subject.auth.and_then(registry::parse);
    let is_id = image_policy::repository(image).is_none();
    let pinned = match swarm_core::image::resolve(view, image) {
        _ if is_id || image.contains('@') => Ok(image.to_owned()),
        Some((name, version)) if !version.restricted => Ok(name.reference(version)),
        Some(_) | None => {
            let name = images::reference(image, "");
            let found = call.ports.local.distribution(&name, auth.clone()).await;
            found.map(|found| format!("{name}@{}", found.digest)).map_err(|error| plain_text(&error.to_string()))
        }
    };
    if let Some(rule) = rule {
        let finding = match &pinned {
            Ok(pinned) if is_id || swarm_core::image::pinned(view, pinned).is_some() => Finding::NotFromRegistry,
            Ok(pinned) => call.ports.local.check_signatures(pinned, rule, auth).await,
            Err(reason) => Finding::Unknown { reason: reason.clone() },
        };
        if let Finding::Signed { key } = &finding {
            (checked.key, checked.pinned) = (Some(key.clone()), pinned.clone().ok());
        }
        checked.warnings.extend(match subject.old.is_some_and(|old| image_policy::has_had(old, image)) {
            true => rule.verdict_on_earlier(image, finding)?,
            false => rule.verdict(image, finding)?,
        });
    }
    // The scanner has no say in what the service runs already, so its outage blocks only new images.
    let current = subject.old.map(|old| old.spec.task.container.image.as_str());
    if let Some(hook) = hook.filter(|_| current != Some(pinned.as_deref().unwrap_or(image))) {
        let response = match &pinned {
            Ok(pinned) => {
                let request = HookRequest::new(image, pinned.rsplit('@').next().unwrap_or(pinned), subject.service);
                call.ports.local.ask_hook(hook, &request).await
            }
            Err(reason) => HookResponse::Failed { reason: format!("there is no digest to ask it about: {reason}") },
        };
        checked.warnings.extend(hook.verdict(image, response)?);
        checked.pinned = pinned.ok();
    }
    Ok(checked)
}
