//! Images as the API shows them, and talking to registries for it.

mod push;

use super::{BoundLocal, blocking, on_own_thread};
use crate::tasks::LocalEngine;
use api::backend::{
    Answer, Archive, DistributionInfo, Failure, ImageContent, ImageManifest, ImageRecord, ImageRemoval, Images,
    ImportRequest, Progress, ProgressStream, PullRequest, PushRequest, Upload,
};
use futures_util::stream::{self, StreamExt};
use runtime::image::{
    Image, ImageError, ImageStore, ImportOptions, Platform, PullProgress, PullState, Reference, RegistryAuth, Removed,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use swarm_core::Sensitive;
use swarm_core::model::HealthConfig;
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Lines of progress ahead of a slow client; more are dropped, the end never is.
const PROGRESS_AHEAD: usize = 256;

/// The API's answer to a failed operation on images.
pub fn failure(error: ImageError) -> Failure {
    let words = error.one_line();
    match error {
        // Clients match on Docker's wording.
        ImageError::NotFound { name } => Failure::NotFound(format!("No such image: {name}")),
        ImageError::NotInRegistry { .. } | ImageError::PlatformMissing { .. } => Failure::NotFound(words),
        ImageError::Held { .. } | ImageError::InUse { .. } | ImageError::SeveralNames { .. } => {
            Failure::Conflict(words)
        }
        ImageError::BadReference { .. } | ImageError::BadChange { .. } | ImageError::NotFetched { .. } => {
            Failure::Invalid(words)
        }
        _other => Failure::Internal(words),
    }
}

/// Seconds since 1970; 0 for what is no time.
pub fn seconds(rfc3339: Option<&str>) -> i64 {
    let parsed =
        rfc3339.and_then(|text| time::OffsetDateTime::parse(text, &time::format_description::well_known::Rfc3339).ok());
    parsed.map_or(0, time::OffsetDateTime::unix_timestamp)
}

/// API `HealthConfig`; what is not set is left out.
fn shown_health(health: &HealthConfig) -> Value {
    let times = [
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ];
    let mut shown = json!({ "Test": health.test });
    for (name, time) in times {
        if let Some(time) = time {
            shown[name] = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX).into();
        }
    }
    if let Some(retries) = health.retries {
        shown["Retries"] = retries.into();
    }
    shown
}

/// As the API shows it; `containers` use it.
pub fn record(image: &Image, containers: i64) -> ImageRecord {
    let config = &image.config;
    let exposed: serde_json::Map<_, _> = config.exposed_ports.iter().map(|port| (port.clone(), json!({}))).collect();
    let volumes: serde_json::Map<_, _> = config.volumes.iter().map(|path| (path.clone(), json!({}))).collect();
    let history: Vec<_> = image.history.iter().map(|entry| serde_json::to_value(entry).unwrap_or_default()).collect();
    let mut configuration = json!({
        "created": image.created,
        "architecture": config.architecture,
        "variant": config.variant,
        "os": config.os,
        "author": config.author,
        "config": {
            "User": config.user,
            "ExposedPorts": exposed,
            "Env": config.env,
            "Entrypoint": config.entrypoint,
            "Cmd": config.cmd,
            "Volumes": volumes,
            "WorkingDir": config.working_dir,
            "Labels": config.labels,
            "StopSignal": config.stop_signal,
            "Shell": config.shell,
        },
        "rootfs": { "type": "layers", "diff_ids": image.diff_ids.iter().map(|d| d.as_str()).collect::<Vec<_>>() },
        "history": history,
    });
    if let Some(health) = &config.healthcheck {
        configuration["config"]["Healthcheck"] = shown_health(health);
    }
    ImageRecord {
        id: image.id.as_str().to_owned(),
        repo_tags: image.repo_tags.clone(),
        repo_digests: image.repo_digests.clone(),
        size_bytes: i64::try_from(image.size).unwrap_or(i64::MAX),
        created_s: seconds(image.created.as_deref()),
        configuration,
        containers,
        layer_bytes: Vec::new(),
    }
}

/// Where the steps of an operation are told.
type Lines = mpsc::Sender<Result<Progress, Failure>>;

/// Runs `work` beside the answer; its words and its end come as a stream.
pub fn in_background<F, Fut>(work: F) -> ProgressStream
where
    F: FnOnce(Lines) -> Fut + Send + 'static,
    Fut: Future<Output = Result<(), Failure>> + Send,
{
    let (lines, received) = mpsc::channel(PROGRESS_AHEAD);
    tokio::spawn(async move {
        if let Err(failure) = work(lines.clone()).await {
            let _ = lines.send(Err(failure)).await;
        }
    });
    stream::unfold(received, |mut received| async { received.recv().await.map(|line| (line, received)) }).boxed()
}

/// `None` for the end, which is told last.
fn pull_line(progress: &PullProgress) -> Option<Progress> {
    let id = progress.layer.clone().unwrap_or_default();
    let said = Progress { status: progress.state.to_string(), id, ..Progress::default() };
    match &progress.state {
        PullState::Pulling { tag, .. } => Some(Progress { id: tag.clone(), ..said }),
        PullState::Downloading { current, total } => {
            Some(Progress { current: i64::try_from(*current).ok(), total: i64::try_from(*total).ok(), ..said })
        }
        PullState::Waiting
        | PullState::AlreadyExists
        | PullState::Warning(_)
        | PullState::Retrying { .. }
        | PullState::DownloadComplete
        | PullState::Extracting
        | PullState::PullComplete
        | PullState::Digest(_) => Some(said),
        PullState::UpToDate { .. } | PullState::Downloaded { .. } => None,
    }
}

/// Credentials as the registry client takes them.
pub fn credentials(auth: Option<api::backend::RegistryAuth>) -> Option<RegistryAuth> {
    let auth = auth?;
    if !auth.registry_token.expose().is_empty() {
        return Some(RegistryAuth::Bearer(auth.registry_token));
    }
    if !auth.identity_token.expose().is_empty() {
        return Some(RegistryAuth::Identity(auth.identity_token));
    }
    (!auth.username.is_empty()).then(|| RegistryAuth::basic(auth.username, auth.password.expose().clone()))
}

/// `None` for this host's.
fn platform(text: &str) -> Result<Option<Platform>, Failure> {
    (!text.is_empty()).then(|| Platform::parse(text).map_err(failure)).transpose()
}

/// Pulls one tag or digest, or all tags of a name, telling each step on `lines` and the outcome last.
pub async fn pull(engine: LocalEngine, request: PullRequest, lines: Lines) -> Result<(), Failure> {
    let reference = Reference::parse(&request.reference).map_err(failure)?;
    let platform = platform(&request.platform)?;
    let auth = credentials(request.auth);
    if has_tag(&request.reference) {
        let status = pull_one(&engine, &reference, platform.as_ref(), auth.as_ref(), &lines).await?;
        let _ = lines.send(Ok(Progress { status, ..Progress::default() })).await;
        return Ok(());
    }
    for tag in engine.images.tags(&reference, auth.as_ref()).await.map_err(failure)? {
        let tagged = Reference::parse(&format!("{}:{tag}", reference.name())).map_err(failure)?;
        pull_one(&engine, &tagged, platform.as_ref(), auth.as_ref(), &lines).await?;
    }
    let status = PullState::Downloaded { name: reference.familiar_name() }.to_string();
    let _ = lines.send(Ok(Progress { status, ..Progress::default() })).await;
    Ok(())
}

fn has_tag(name: &str) -> bool {
    name.contains('@') || name.rsplit('/').next().is_some_and(|last| last.contains(':'))
}

/// The words for the outcome.
async fn pull_one(
    engine: &LocalEngine,
    reference: &Reference,
    platform: Option<&Platform>,
    auth: Option<&RegistryAuth>,
    lines: &Lines,
) -> Result<String, Failure> {
    let (telling, outcome) = (lines.clone(), Arc::new(OnceLock::new()));
    let ended = outcome.clone();
    let tell = move |progress: PullProgress| match pull_line(&progress) {
        // What a slow client does not take is left out.
        Some(line) => drop(telling.try_send(Ok(line))),
        None => drop(ended.set(progress.state)),
    };
    let pulled = engine.images.pull(reference, platform, auth, tell).await;
    if let Err(error) = &pulled {
        tracing::warn!(image = reference.familiar(), error = error.one_line(), "cannot pull an image");
    }
    let image = pulled.map_err(|error| match error {
        // Docker's status and wording, which clients match on.
        ImageError::Unauthorized { denied: true, .. } => Failure::NotFound(format!(
            "pull access denied for {}, repository does not exist or may require 'swarm login': {error}",
            reference.familiar_name()
        )),
        other => failure(other),
    })?;
    let name = reference.familiar();
    // This stores the signatures. Creating a container comes without credentials, so it could not fetch them.
    if let Err(violation) = engine.image_policy.check(&name, &image, auth).await {
        let _ = lines.send(Ok(Progress { status: format!("Warning: {violation}"), ..Progress::default() })).await;
    }
    if !matches!(outcome.get(), Some(PullState::UpToDate { .. })) {
        tracing::info!(image = name, "pulled an image");
        engine.events.tell("image", "pull", &name, [("name".to_owned(), name.clone())].into());
    }
    Ok(outcome.get().map_or_else(|| PullState::Downloaded { name }.to_string(), ToString::to_string))
}

/// For a registry to say what a name stands for: clients ask before each deployment and go on without an answer.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(5);
/// For a lookup that waits for its turn at a registry that limits its rate.
const QUEUED_TIME_MAX: Duration = Duration::from_secs(60);

/// What the registry says a name stands for.
pub async fn distribution(
    images: &ImageStore,
    reference: &str,
    auth: Option<api::backend::RegistryAuth>,
) -> Result<DistributionInfo, Failure> {
    let reference = Reference::parse(reference).map_err(failure)?;
    let auth = credentials(auth);
    let mut limit = RESOLVE_TIME_MAX;
    let mut resolving = tokio::time::timeout(limit, images.resolve(&reference, auth.as_ref())).await;
    if matches!(resolving, Ok(Err(ImageError::RateLimited { .. }))) {
        limit = QUEUED_TIME_MAX;
        resolving = tokio::time::timeout(limit, images.resolve_in_turn(&reference, auth.as_ref())).await;
    }
    let late = |_| {
        let (registry, limit) = (reference.registry(), limit.as_secs());
        Failure::Unavailable(format!(
            "registry {registry} did not respond for {} within {limit} s",
            reference.familiar()
        ))
    };
    let found = resolving.map_err(late)?.map_err(|error| match error {
        ImageError::Unauthorized { .. } => Failure::Forbidden(error.one_line()),
        other => failure(other),
    })?;
    Ok(DistributionInfo {
        media_type: found.media_type,
        digest: found.digest.as_str().to_owned(),
        size_bytes: i64::try_from(found.size).unwrap_or(i64::MAX),
        platforms: found.platforms.into_iter().map(|p| (p.os, p.architecture, p.variant)).collect(),
    })
}

/// The body as a blocking reader, for a thread.
pub fn reader(archive: Upload) -> SyncIoBridge<StreamReader<Upload, bytes::Bytes>> {
    SyncIoBridge::new(StreamReader::new(archive))
}

impl Images for BoundLocal {
    fn image_data(&self) -> Result<Arc<dyn api::backend::ImageData>, Failure> {
        Ok(Arc::new(self.clone()))
    }

    fn images(&self) -> Answer<'_, Vec<ImageRecord>> {
        Box::pin(async {
            let engine = self.engine.clone();
            blocking(move || {
                let image_users = engine.images.image_users();
                let users = |image: &Image| image_users.get(&image.id).copied().unwrap_or(0);
                let images = engine.images.list().map_err(failure)?;
                Ok(images.iter().map(|image| record(image, i64::try_from(users(image)).unwrap_or(0))).collect())
            })
            .await
        })
    }

    fn image_count(&self) -> Answer<'_, usize> {
        let images = self.engine.images.clone();
        Box::pin(blocking(move || Ok(images.count())))
    }

    fn image<'a>(&'a self, name: &'a str) -> Answer<'a, ImageRecord> {
        Box::pin(async move {
            let (images, name) = (self.engine.images.clone(), name.to_owned());
            blocking(move || {
                let image = images.inspect(&name).map_err(failure)?;
                let sizes = images.layer_sizes(&image).into_iter();
                let layer_bytes = sizes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)).collect();
                Ok(ImageRecord { layer_bytes, ..record(&image, 0) })
            })
            .await
        })
    }

    fn image_contents(&self) -> Answer<'_, BTreeMap<String, ImageContent>> {
        Box::pin(async {
            let images = self.engine.images.clone();
            blocking(move || {
                let contents = images.contents().into_iter();
                Ok(contents.map(|(id, content)| (id.as_str().to_owned(), shown_content(content))).collect())
            })
            .await
        })
    }

    fn pull(&self, request: PullRequest) -> Answer<'_, ProgressStream> {
        Box::pin(async move {
            let engine = self.engine.clone();
            Ok(in_background(move |lines| pull(engine, request, lines)))
        })
    }

    fn push(&self, request: PushRequest) -> Answer<'_, ProgressStream> {
        Box::pin(async move {
            let engine = self.engine.clone();
            Ok(in_background(move |lines| push::push(engine, request, lines)))
        })
    }

    fn log_in<'a>(&'a self, server: &'a str, auth: api::backend::RegistryAuth) -> Answer<'a, Sensitive<String>> {
        Box::pin(push::log_in(&self.engine.images, server, auth))
    }

    fn load(&self, archive: Upload, platform: String) -> Answer<'_, ProgressStream> {
        Box::pin(async move {
            let platform = self::platform(&platform)?;
            let (images, events) = (self.engine.images.clone(), self.engine.events.clone());
            Ok(in_background(move |lines| async move {
                let reader = reader(archive);
                let load = move || images.load_for(reader, platform.as_ref()).map_err(failure);
                let loaded = on_own_thread("image-load", load).await?;
                for image in loaded {
                    events.tell("image", "load", image.image.id.as_str(), named(image.image.id.as_str()));
                    let names = match image.names.is_empty() {
                        true => vec![format!("Loaded image ID: {}\n", image.image.id.as_str())],
                        false => image.names.iter().map(|name| format!("Loaded image: {name}\n")).collect(),
                    };
                    for stream in names {
                        let _ = lines.send(Ok(Progress { stream, ..Progress::default() })).await;
                    }
                }
                Ok(())
            }))
        })
    }

    fn save(&self, names: Vec<String>, platforms: Vec<String>) -> Answer<'_, Archive> {
        Box::pin(async move {
            let platforms = platforms.iter().map(|text| Platform::parse(text)).collect::<Result<Vec<_>, _>>();
            let (platforms, images) = (platforms.map_err(failure)?, self.engine.images.clone());
            let asked = names.clone();
            let archive = blocking(move || images.save(&names, &platforms).map_err(failure)).await?;
            for (name, image) in asked.iter().filter_map(|name| Some((name, self.engine.images.inspect(name).ok()?))) {
                self.engine.events.tell("image", "save", image.id.as_str(), named(name));
            }
            Ok(archive)
        })
    }

    fn fetch<'a>(&'a self, address: &'a str) -> Answer<'a, Upload> {
        Box::pin(async move { self.engine.images.fetch(address).await.map_err(failure) })
    }

    fn import(&self, archive: Upload, request: ImportRequest) -> Answer<'_, ProgressStream> {
        Box::pin(async move {
            let ImportRequest { reference, changes, message, platform } = request;
            let platform = self::platform(&platform)?;
            let name = match reference.as_str() {
                "" => None,
                text => Some(Reference::parse(text).map_err(failure)?),
            };
            let (images, events) = (self.engine.images.clone(), self.engine.events.clone());
            Ok(in_background(move |lines| async move {
                let reader = reader(archive);
                let options = ImportOptions { changes, message, platform };
                let import = move || images.import(reader, name.as_ref(), &options).map_err(failure);
                let image = on_own_thread("image-import", import).await?;
                let status = image.id.as_str().to_owned();
                events.tell("image", "import", &status, named(&reference));
                let _ = lines.send(Ok(Progress { status, ..Progress::default() })).await;
                Ok(())
            }))
        })
    }

    fn tag<'a>(&'a self, name: &'a str, reference: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            let reference = Reference::parse(reference).map_err(failure)?;
            let (images, name) = (self.engine.images.clone(), name.to_owned());
            let target = reference.familiar();
            let id = blocking(move || {
                images.tag(&name, &reference).map_err(failure)?;
                Ok(images.inspect(&reference.familiar()).map_err(failure)?.id)
            });
            self.engine.events.tell("image", "tag", id.await?.as_str(), named(&target));
            Ok(())
        })
    }

    fn remove_image<'a>(&'a self, name: &'a str, force: bool) -> Answer<'a, Vec<ImageRemoval>> {
        Box::pin(async move {
            let id = self.engine.images.inspect(name).ok().map(|image| image.id.as_str().to_owned());
            let (images, name) = (self.engine.images.clone(), name.to_owned());
            let removed: Vec<ImageRemoval> =
                blocking(move || Ok(images.remove(&name, force).map_err(failure)?.into_iter().map(removal).collect()))
                    .await?;
            self.tell_removed(&removed, id.as_deref());
            Ok(removed)
        })
    }

    fn prune_images(&self, all: bool, ids: BTreeSet<String>) -> Answer<'_, (Vec<ImageRemoval>, u64)> {
        Box::pin(async move {
            let images = self.engine.images.clone();
            let pruned = blocking(move || images.prune(all, |image| ids.contains(image.id.as_str())).map_err(failure));
            let pruned = pruned.await?;
            let removed: Vec<ImageRemoval> = pruned.removed.into_iter().map(removal).collect();
            self.tell_removed(&removed, None);
            let reclaimed = [("reclaimed".to_owned(), pruned.reclaimed.to_string())];
            self.engine.events.tell("image", "prune", "", reclaimed.into());
            Ok((removed, pruned.reclaimed))
        })
    }

    fn distribution<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<api::backend::RegistryAuth>,
    ) -> Answer<'a, DistributionInfo> {
        Box::pin(distribution(&self.engine.images, reference, auth))
    }

    fn moved_tag<'a>(
        &'a self,
        tag: &'a str,
        pinned: &'a str,
        architectures: &'a [String],
        auth: Option<&'a swarm_core::Sensitive<String>>,
    ) -> Answer<'a, Option<String>> {
        Box::pin(async move {
            let (tag, pinned) =
                (Reference::parse(tag).map_err(failure)?, runtime::image::Digest::parse(pinned).map_err(failure)?);
            let auth = auth
                .map(|it| runtime::image::RegistryAuth::from_auth_config(it.expose()))
                .transpose()
                .map_err(failure)?
                .flatten();
            let moved = self.engine.images.moved_to(&tag, &pinned, architectures, auth.as_ref()).await;
            Ok(moved.map_err(failure)?.map(|digest| digest.to_string()))
        })
    }
}

impl BoundLocal {
    /// The actor is the image's ID: `known`, or else that of the next image deleted.
    fn tell_removed(&self, removed: &[ImageRemoval], known: Option<&str>) {
        for (at, removal) in removed.iter().enumerate() {
            match removal {
                // A digest goes with the last tag, and has no event of its own.
                ImageRemoval::Untagged(name) if at > 0 && name.contains('@') => {}
                ImageRemoval::Untagged(name) => {
                    let deleted = removed[at..].iter().find_map(|later| match later {
                        ImageRemoval::Deleted(id) => Some(id.as_str()),
                        ImageRemoval::Untagged(_) => None,
                    });
                    self.engine.events.tell("image", "untag", known.or(deleted).unwrap_or(name), named(name));
                }
                ImageRemoval::Deleted(id) => self.engine.events.tell("image", "delete", id, named(id)),
            }
        }
    }
}

fn shown_content(content: runtime::image::ImageContent) -> ImageContent {
    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let manifest = content.manifest.map(|manifest| ImageManifest {
        digest: manifest.digest.as_str().to_owned(),
        media_type: manifest.media_type,
        size_bytes: bytes(manifest.size),
        content_bytes: bytes(manifest.content),
    });
    ImageContent { shared_bytes: bytes(content.shared), manifest }
}

fn removal(removed: Removed) -> ImageRemoval {
    match removed {
        Removed::Untagged(name) => ImageRemoval::Untagged(name),
        Removed::Deleted(id) => ImageRemoval::Deleted(id.as_str().to_owned()),
    }
}

fn named(name: &str) -> BTreeMap<String, String> {
    [("name".to_owned(), name.to_owned())].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_a_pull_is_said_in_docker_s_words() {
        let layer = |state| PullProgress { layer: Some("0123456789ab".to_owned()), state };
        let line = pull_line(&layer(PullState::Downloading { current: 1, total: 2 })).expect("a line");
        assert_eq!((line.status.as_str(), line.id.as_str()), ("Downloading", "0123456789ab"));
        assert_eq!((line.current, line.total), (Some(1), Some(2)));
        let top = PullState::Pulling { name: "library/web".to_owned(), tag: "1".to_owned() };
        let line = pull_line(&PullProgress { layer: None, state: top }).expect("a line");
        assert_eq!((line.status.as_str(), line.id.as_str()), ("Pulling from library/web", "1"));
        assert_eq!(pull_line(&layer(PullState::UpToDate { name: "web:1".to_owned() })), None);
    }

    #[test]
    fn a_health_check_is_shown_with_what_is_set_of_it() {
        let check = HealthConfig {
            test: vec!["CMD".to_owned(), "/ok".to_owned()],
            interval: Some(Duration::from_secs(5)),
            retries: Some(3),
            ..HealthConfig::default()
        };
        assert_eq!(shown_health(&check), json!({ "Test": ["CMD", "/ok"], "Interval": 5_000_000_000i64, "Retries": 3 }));
    }

    #[test]
    fn tokens_count_more_than_a_password() {
        let with = |identity: &str, token: &str| api::backend::RegistryAuth {
            username: "u".to_owned(),
            identity_token: Sensitive::new(identity.to_owned()),
            registry_token: Sensitive::new(token.to_owned()),
            ..api::backend::RegistryAuth::default()
        };
        assert_eq!(credentials(None), None);
        assert_eq!(credentials(Some(api::backend::RegistryAuth::default())), None);
        assert_eq!(credentials(Some(with("", ""))), Some(RegistryAuth::basic("u", "")));
        assert!(matches!(credentials(Some(with("i", "t"))), Some(RegistryAuth::Bearer(_))));
        assert!(matches!(credentials(Some(with("i", ""))), Some(RegistryAuth::Identity(_))));
    }
}
