//! Decides by a task's pull policy whether its image must be downloaded, and shares downloads among tasks.

use super::job::{Job, Sources, Wanted};
use super::progress::{PERIOD, telling_silence};
use super::{Distribution, Running, blocking, lock};
use futures_util::FutureExt as _;
use node::agent::engine::{EngineError, Progress};
use runtime::image::{Image, ImageError, Naming, Reference, RegistryAuth, Usable};
use swarm_core::distribution::{Need, is_image_id};
use swarm_core::model::{PullPolicy, Task};
use swarm_core::{Cause, Reason, Sensitive, TaskId};
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

/// It is added to every failure of a restricted task, so it does not reveal whether the cluster has the image.
const RESTRICTED_HINT: &str = "; a stack token can use only images that a registry serves to it, cluster images of its \
    stack, loaded images by their tag, and images that an administrator has deployed in its stack";

impl Distribution {
    /// Makes the task's image and its project files available on this node.
    pub async fn fetch(&self, task: &Task, progress: &Progress) -> Result<(), Reason> {
        let (container, name) = (&task.spec.container, &task.spec.container.image);
        let group = match container.pull_policy {
            PullPolicy::Always => task.id.to_string(),
            PullPolicy::Missing | PullPolicy::Never => format!("{}/{}", task.service, task.spec_version),
        };
        let resolve =
            self.resolve(Need::of(task), container.pull_policy, container.pull_auth.as_ref(), &group, &progress.words);
        // Dropping a download ends it; a registry that does not answer would hold it for minutes.
        let Some(result) = progress.given_up.run_until_cancelled(resolve).await else {
            return Err(format!("the pull of {name} was cancelled").into());
        };
        let hint = if task.restricted_image { RESTRICTED_HINT } else { "" };
        let image = result.map_err(|error| error.reworded(|text| text + hint))?;
        for files in &container.files {
            let need = Need { image: files.image.clone(), restricted: false, ..Need::of(task) };
            let fetch = self.resolve(need, PullPolicy::Never, None, "", &progress.words);
            let fetched = progress.given_up.run_until_cancelled(fetch).await.unwrap_or(Err("cancelled".into()));
            fetched
                .map_err(|error| format!("cannot get {}: {error}; \"swarm deploy\" uploads it again", files.source))?;
        }
        let mut resolved = lock(&self.0.resolved);
        let of_task = resolved.entry(task.id).or_default();
        of_task.retain(|(other, _)| other != name);
        of_task.push((name.clone(), image.id));
        Ok(())
    }

    /// The image that [`Distribution::fetch`] has found for the task.
    pub fn image_of(&self, task: &Task) -> Result<Image, EngineError> {
        let image = self.fetched(task);
        self.forget(task.id);
        image
    }

    /// The same, without forgetting it.
    pub(crate) fn fetched(&self, task: &Task) -> Result<Image, EngineError> {
        let name = &task.spec.container.image;
        let of_task = lock(&self.0.resolved).get(&task.id).cloned().unwrap_or_default();
        let id = of_task.into_iter().find(|(other, _)| other == name).map(|(_, id)| id);
        id.and_then(|id| self.0.images.inspect(id.as_str()).ok()).ok_or_else(|| EngineError(not_here(name)))
    }

    /// The task is gone.
    pub fn forget(&self, task: TaskId) {
        lock(&self.0.resolved).remove(&task);
    }

    /// Gets the image of a task that will follow its volume to this node, unless it is here.
    pub async fn ensure(&self, need: Need, policy: PullPolicy, auth: Option<Sensitive<String>>) -> Result<(), String> {
        if self.0.images.local_for(&need, policy).is_some() {
            return Ok(());
        }
        self.resolve(need, policy, auth.as_ref(), "", &mpsc::channel(1).0).await.map(drop).map_err(|error| error.text)
    }

    /// Pulls an image that belongs to no task, unless it is here. The leader would refuse to name a source for it.
    pub(crate) async fn ensure_from_registry(&self, name: &str) -> Result<(), String> {
        let need = Need { image: name.to_owned(), stack: String::new(), restricted: false };
        if self.0.images.local_for(&need, PullPolicy::Missing).is_some() {
            return Ok(());
        }
        let reference = Some(Reference::parse(name).map_err(|error| error.one_line())?);
        let wanted = Wanted { need, reference, digest: None, auth: None, sources: Sources::Registry };
        self.download(wanted, &mpsc::channel(1).0).await.map(drop).map_err(|error| error.text)
    }

    /// Gets a pinned image with the manifests that lead to it. An image that was pushed from this node may lack them.
    pub(crate) async fn fetch_with_proof(&self, need: Need, auth: Option<RegistryAuth>) -> Result<Image, String> {
        let (reference, images) = (Reference::parse(&need.image).map_err(|error| error.one_line())?, &self.0.images);
        let wanted = Wanted {
            need,
            reference: Some(reference.clone()),
            digest: None,
            auth: auth.clone(),
            sources: Sources::Any,
        };
        let image = match wanted.local(images) {
            Some(image) => image,
            None => self.download(wanted, &mpsc::channel(1).0).await.map_err(|error| error.text)?,
        };
        if reference.digest().is_some_and(|digest| images.has_proof(&image.id, digest)) {
            return Ok(image);
        }
        let incoming = images.pull_description(&reference, auth.as_ref()).await.map_err(|error| error.one_line())?;
        blocking(move || incoming.commit(Naming { tag: None, names: Vec::new(), public: false, stack: None })).await
    }

    /// Callers with the same `group` share a recent check of the tag.
    async fn resolve(
        &self,
        need: Need,
        policy: PullPolicy,
        auth: Option<&Sensitive<String>>,
        group: &str,
        words: &mpsc::Sender<String>,
    ) -> Result<Image, Reason> {
        let (name, images) = (&need.image.clone(), &self.0.images);
        images.touch(name);
        let local = images.local_for(&need, policy);
        let reference = (!is_image_id(name)).then(|| Reference::parse(name)).transpose().map_err(|e| e.one_line())?;
        let tag = reference.clone().filter(|reference| reference.digest().is_none());
        match (&local, policy) {
            // What an ID or a digest names does not change.
            (Some(local), _) if tag.is_none() || policy == PullPolicy::Never => return Ok(local.image.clone()),
            // Only a digest can name a cluster image, which is fetched whatever the policy.
            (None, PullPolicy::Never) if tag.is_some() || reference.is_none() => return Err(not_here(name).into()),
            _ => {}
        }
        let auth = auth.map(|auth| RegistryAuth::from_auth_config(auth.expose()));
        let auth = auth.transpose().map_err(|error| error.one_line())?.flatten();
        let sources = if policy == PullPolicy::Never { Sources::ClusterImage } else { Sources::Any };
        let mut wanted = Wanted { need, reference, digest: None, auth, sources };
        let Some(tag) = tag else { return self.download(wanted, words).await };

        let check = images.current_digest(&tag, wanted.auth.as_ref(), group);
        match (telling_silence(check, name, tag.registry(), |text| drop(words.try_send(text))).await, &local) {
            (Some(Some(digest)), _) => wanted.digest = Some(digest),
            (Some(None), _) => wanted.sources = Sources::RegistryTag,
            (None, _) if policy == PullPolicy::Always => wanted.sources = Sources::RegistryTag,
            (None, Some(Usable { image, is_copied: false })) => return Ok(image.clone()),
            (None, Some(Usable { image, is_copied: true })) => wanted.sources = Sources::NewerCopy(image.id.clone()),
            (None, None) => {}
        }
        let result = match wanted.local(images) {
            Some(image) => self.retag(&wanted, image).await.map_err(Reason::from),
            None => self.download(wanted, words).await,
        };
        match (result, local) {
            (Err(error), Some(local)) if policy == PullPolicy::Missing => {
                tracing::warn!(image = name, error = error.text, "failed to get the newer image; using the local one");
                Ok(local.image)
            }
            (result, _) => result,
        }
    }

    /// Points the tag at the image that the registry has named, which is here already.
    async fn retag(&self, wanted: &Wanted, image: Image) -> Result<Image, String> {
        let current = self.0.images.usable(&wanted.need.image, &wanted.need);
        let is_set = current.is_some_and(|current| current.image.id == image.id && !current.is_copied);
        if let Some(tag) = wanted.tag(wanted.registry()).filter(|_| !is_set) {
            let (images, id) = (self.0.images.clone(), image.id.clone());
            blocking(move || images.set_tag(tag, &id)).await?;
        }
        Ok(image)
    }

    /// Starts the download or joins an equal one, and passes its status on.
    async fn download(&self, wanted: Wanted, words: &mpsc::Sender<String>) -> Result<Image, Reason> {
        let (outcome, mut status) = {
            let mut running = lock(&self.0.running);
            running.retain(|other| other.outcome.upgrade().is_some_and(|outcome| outcome.peek().is_none()));
            let equal = running.iter().find(|other| other.wanted == wanted);
            equal.and_then(|other| Some((other.outcome.upgrade()?, other.status.clone()))).unwrap_or_else(|| {
                let (sender, status) = watch::channel(String::new());
                let job = AbortOnDropHandle::new(tokio::spawn(Job::new(self.0.clone(), wanted.clone(), sender).run()));
                let outcome = job
                    .map(|ended| ended.unwrap_or_else(|e| Err(format!("internal error: {e}").into())))
                    .boxed()
                    .shared();
                running.extend(outcome.downgrade().map(|outcome| Running { wanted, outcome, status: status.clone() }));
                (outcome, status)
            })
        };
        let forward = async {
            while status.changed().await.is_ok() {
                // If it does not fit, the next one says more.
                let _ = words.try_send(status.borrow_and_update().clone());
                tokio::time::sleep(PERIOD).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            result = outcome => result,
            never = forward => never,
        }
    }
}

/// Of an error of a registry. One that cannot be reached may come back, so it has no cause that ends a wait.
pub(super) fn registry_failure(error: &ImageError) -> Reason {
    let cause = match error {
        ImageError::Unauthorized { .. } => Cause::ImageRefused,
        ImageError::NotInRegistry { .. } => Cause::ImageMissing,
        _ => Cause::Other,
    };
    cause.with(error.one_line())
}

pub(super) fn not_here(name: &str) -> String {
    ImageError::NotFound { name: name.to_owned() }.one_line()
}
