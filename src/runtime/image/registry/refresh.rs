//! Checks whether a tag has moved before a task uses the local image. A registry that fails never fails the task.

use super::progress::Reporter;
use super::pull::Pull;
use super::retry::RetryPolicy;
use crate::image::auth::RegistryAuth;
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::ImageStore;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long after its start a check is waited for.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The wait is this many times shorter for a registry that has timed out and not responded since.
const SILENT_DIVISOR: u32 = 10;
/// How long a finished check serves further tasks of the same group.
const REUSE_MAX: Duration = Duration::from_secs(3);
const SILENT_MAX: usize = 1000;

/// When a check ended, and the tag's digest if the registry named one.
type Outcome = Option<(Instant, Result<Option<Digest>>)>;

struct Check {
    started: Instant,
    groups: HashSet<String>,
    outcome: watch::Receiver<Outcome>,
}

#[derive(Default)]
pub(super) struct Checks {
    recent: HashMap<(Reference, [u8; 32]), Check>,
    silent: HashSet<String>,
}

impl ImageStore {
    /// The digest that a tag has in its registry now: `None` if the registry fails or is slow, and `Some(None)` if it
    /// names none. Concurrent calls share one HEAD request, as do calls with the same `group` within a few seconds.
    pub async fn current_digest(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        group: &str,
    ) -> Option<Option<Digest>> {
        self.check_tag(reference, auth, group, WAIT_MAX).await
    }

    /// `None` if the registry failed or was too slow.
    pub(super) async fn check_tag(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        group: &str,
        wait: Duration,
    ) -> Option<Option<Digest>> {
        let (deadline, mut outcome) = {
            let mut checks = super::lock(&self.inner.registries.checks);
            let wait = if checks.silent.contains(reference.registry()) { wait / SILENT_DIVISOR } else { wait };
            let ended = |check: &Check| check.outcome.borrow().as_ref().map(|(at, _)| *at);
            checks.recent.retain(|_, check| ended(check).is_none_or(|at| at.elapsed() < REUSE_MAX));
            let key = (reference.clone(), RegistryAuth::fingerprint(auth));
            let known = checks.recent.remove(&key);
            let known = known.filter(|check| ended(check).is_none() || check.groups.contains(group));
            let mut check = known.unwrap_or_else(|| self.start_check(reference, auth));
            check.groups.insert(group.to_owned());
            let waiting = (check.started + wait, check.outcome.clone());
            checks.recent.insert(key, check);
            waiting
        };
        if let Ok(ended) = timeout_at(deadline, outcome.wait_for(Option::is_some)).await {
            return ended.ok()?.clone()?.1.ok();
        }
        let mut checks = super::lock(&self.inner.registries.checks);
        if checks.silent.len() < SILENT_MAX && checks.silent.insert(reference.registry().to_owned()) {
            tracing::warn!(registry = reference.registry(), "the registry does not respond; using local images");
        }
        None
    }

    /// The check outlives its waiters, so that a slow registry is noticed to work.
    fn start_check(&self, reference: &Reference, auth: Option<&RegistryAuth>) -> Check {
        let (sender, outcome) = watch::channel(None);
        let (inner, reference, auth) = (self.inner.clone(), reference.clone(), auth.cloned());
        tokio::spawn(async move {
            let (platform, reporter) = (Platform::host(), Reporter::default());
            let pull = &Pull { inner, reference, platform, reporter, must_run: false };
            let once = &RetryPolicy { attempts_max: 1, ..pull.inner.registries.policy().clone() };
            let head = |client: std::sync::Arc<_>| async move { pull.head(&client, once).await };
            let result = pull.at_first_endpoint(auth.as_ref(), head).await;
            if let Err(error) = &result {
                let (image, error) = (pull.reference.familiar(), error.one_line());
                tracing::info!(image, error, "cannot check the tag; using a copy if there is one");
            }
            if !matches!(result, Err(ImageError::Unreachable { .. })) {
                super::lock(&pull.inner.registries.checks).silent.remove(pull.reference.registry());
            }
            sender.send_replace(Some((Instant::now(), result)));
        });
        Check { started: Instant::now(), groups: HashSet::new(), outcome }
    }
}
