//! Enforces the cluster's image policy on this node.
//!
//! The node keeps the last policy that the leader sent in a file, so it applies from the daemon's start and without a
//! manager. Containers are checked when they are created and started, never while they run.

mod hook;
mod signatures;

pub use hook::ask_hook;
pub use signatures::check_in_registry;

use runtime::image::{Image, ImageStore, RegistryAuth};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_core::image_policy::{Finding, HookRequest, Violation, names_in_use, repository};
use swarm_core::model::{ImagePolicy, ImageRule, ImageRuleMode};
use swarm_core::warning::Warning;

/// This node's copy of the policy; clones share it.
#[derive(Clone)]
pub struct Enforcer(Arc<Inner>);

struct Inner {
    images: ImageStore,
    path: PathBuf,
    state: Mutex<State>,
    /// Tasks of one image take turns, so that the first asks the registry and the others find its result.
    turns: [tokio::sync::Mutex<()>; 16],
}

struct State {
    policy: Arc<ImagePolicy>,
    /// The file has this policy.
    is_saved: bool,
}

impl Enforcer {
    /// Reads the policy from `path`. If that is damaged, every image is rejected until the leader sends the policy.
    pub fn open(images: ImageStore, path: PathBuf) -> Self {
        let state = Mutex::new(State::read(&path));
        Self(Arc::new(Inner { images, path, state, turns: Default::default() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn policy(&self) -> Arc<ImagePolicy> {
        self.state().policy.clone()
    }

    /// Puts the policy in force and saves it. Blocks if it has changed.
    pub fn set(&self, policy: Arc<ImagePolicy>) {
        self.state().replace(&self.0.path, policy);
    }

    /// Checks `image`, which a container asks for as `name`. Returns the warnings.
    pub async fn check(
        &self,
        name: &str,
        image: &Image,
        auth: Option<&RegistryAuth>,
    ) -> Result<Vec<Warning>, Violation> {
        self.check_rules(name, image, auth, |_| true).await
    }

    /// The check before each start. It leaves out the rules that only warn, which could delay the start.
    pub async fn check_start(&self, name: &str, image_id: &str) -> Result<(), Violation> {
        match self.0.images.inspect(image_id) {
            Ok(image) => self.check_rules(name, &image, None, |rule| rule.mode != ImageRuleMode::Warn).await.map(drop),
            Err(error) => {
                let finding = Finding::Unknown { reason: error.one_line() };
                self.policy().rule_for(name).map_or(Ok(None), |rule| rule.verdict(name, finding)).map(drop)
            }
        }
    }

    /// [`Enforcer::check`] and the hook, for a new standalone container.
    pub async fn check_new_container(&self, name: &str, image: &Image) -> Result<Vec<Warning>, Violation> {
        let (mut warnings, policy) = (self.check(name, image, None).await?, self.policy());
        let names = names(name, image);
        if let Some(hook) = names.iter().chain([&image.id.to_string()]).find_map(|name| policy.hook_for(name)) {
            let name = names.first().map_or(image.id.as_str(), String::as_str);
            let request = HookRequest::new(name, digest_for_hook(name, image), "");
            warnings.extend(hook.verdict(name, ask_hook(hook, &request).await)?);
        }
        Ok(warnings)
    }

    async fn check_rules(
        &self,
        name: &str,
        image: &Image,
        auth: Option<&RegistryAuth>,
        applies: impl Fn(&ImageRule) -> bool,
    ) -> Result<Vec<Warning>, Violation> {
        let (policy, names, mut warnings) = (self.policy(), names(name, image), Vec::new());
        for rule in policy.rules_for(&names) {
            if !applies(rule) {
                continue;
            }
            let finding = match rule.mode.checks_signatures() {
                true => {
                    let turn = &self.0.turns[usize::from_str_radix(&image.id.hex()[..1], 16).unwrap_or_default()];
                    signatures::check_local(&self.0.images, image, &names, rule, auth, turn).await
                }
                false => Finding::Unsigned,
            };
            warnings.extend(rule.verdict(name, finding)?);
        }
        Ok(warnings)
    }
}

fn names(requested: &str, image: &Image) -> Vec<String> {
    names_in_use(requested, image.id.as_str(), image.repo_tags.iter().chain(&image.repo_digests).cloned())
}

/// The digest in `name`, else the one that the image has in that repository or in any other, else its ID.
fn digest_for_hook<'a>(name: &'a str, image: &'a Image) -> &'a str {
    let pulled = || image.repo_digests.iter().map(String::as_str);
    let same = pulled().filter(|other| repository(other) == repository(name));
    let mut all = [name].into_iter().chain(same).chain(pulled());
    all.find_map(|name| name.split_once('@')).map_or(image.id.as_str(), |(_, digest)| digest)
}

impl State {
    fn read(path: &Path) -> Self {
        match std::fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(policy) => Self { policy, is_saved: true },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self { policy: Arc::default(), is_saved: true },
            Err(error) => {
                // A parser's message may quote the file, which has the hook's token.
                tracing::error!(
                    path = %path.display(),
                    error = %error.kind(),
                    "cannot read the image policy; rejecting all images until a manager sends it (on a host that is in \
                     no cluster, delete the file and restart the daemon)"
                );
                let all = ImageRule { pattern: "*".to_owned(), mode: ImageRuleMode::Reject, keys: Vec::new() };
                Self { policy: Arc::new(ImagePolicy { rules: vec![all], hook: None }), is_saved: false }
            }
        }
    }

    fn replace(&mut self, path: &Path, policy: Arc<ImagePolicy>) {
        if self.is_saved && self.policy == policy {
            return;
        }
        let saved = match policy.is_empty() {
            true => fsutil::remove(path),
            false => serde_json::to_vec(&policy)
                .map_err(io::Error::other)
                .and_then(|bytes| pki::write_private_file(path, &bytes)),
        };
        match &saved {
            Ok(()) => tracing::info!(rules = policy.rules.len(), hook = policy.hook.is_some(), "new image policy"),
            Err(error) => tracing::error!(
                path = %path.display(),
                %error,
                "cannot save the image policy; after a restart, the earlier one applies until a manager is reached"
            ),
        }
        *self = Self { policy, is_saved: saved.is_ok() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_survives_a_restart_and_a_damaged_file_rejects_everything() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("image-policy.json");
        let rule = ImageRule { pattern: "docker.io/*".to_owned(), mode: ImageRuleMode::Allow, keys: Vec::new() };
        let policy = Arc::new(ImagePolicy { rules: vec![rule], hook: None });
        assert!(State::read(&path).policy.is_empty());
        State::read(&path).replace(&path, policy.clone());
        assert_eq!(State::read(&path).policy, policy);

        std::fs::write(&path, "{").unwrap();
        let mut damaged = State::read(&path);
        assert_eq!(damaged.policy.rule_for("redis").map(|rule| rule.mode), Some(ImageRuleMode::Reject));
        damaged.replace(&path, Arc::default());
        assert!(!path.exists());
    }
}
