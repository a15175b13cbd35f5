//! Pushing images, and logging in to where they go.

use super::{Lines, blocking, credentials, failure, named, platform};
use crate::tasks::LocalEngine;
use api::backend::{Failure, Progress, PushRequest, RegistryAuth};
use runtime::image::{ImageError, ImageStore, Platform, PushProgress, PushState, Reference};
use std::time::Duration;
use swarm_core::Sensitive;

/// For a registry to check credentials: somebody waits at a prompt.
const LOG_IN_TIME_MAX: Duration = Duration::from_secs(30);

/// Pushes one tag of a name or all, telling each step on `lines`. Ends when nobody listens any more.
pub async fn push(engine: LocalEngine, request: PushRequest, lines: Lines) -> Result<(), Failure> {
    let (name, tag) = (request.name.clone(), request.tag.clone());
    let first = Reference::parse(&name).map_err(failure)?;
    if first.digest().is_some() {
        return Err(Failure::Invalid("cannot push a digest reference".to_owned()));
    }
    let told = format!("The push refers to repository [{}]", first.name());
    let _ = lines.send(Ok(Progress { status: told, ..Progress::default() })).await;
    let platforms = request.platforms.iter().map(|text| platform(text)).collect::<Result<Vec<_>, _>>()?;
    let platforms: Vec<Platform> = platforms.into_iter().flatten().collect();
    let images = engine.images.clone();
    let found = blocking(move || tags(&images, &first, tag.as_deref(), &platforms)).await?;
    if found.is_empty() {
        return Err(Failure::NotFound(match request.tag {
            Some(tag) => format!("An image does not exist locally with the tag: {name}:{tag}"),
            None => format!("An image does not exist locally with the tag: {name}"),
        }));
    }
    let auth = credentials(request.auth);
    for reference in found {
        let telling = lines.clone();
        // What a slow client does not take is left out.
        let tell = move |progress: PushProgress| drop(telling.try_send(Ok(line(&progress))));
        let pushed = tokio::select! {
            pushed = engine.images.push(&reference, auth.as_ref(), tell) => pushed.map_err(failure)?,
            () = lines.closed() => return Ok(()),
        };
        engine.events.tell("image", "push", &reference.familiar(), named(&reference.familiar_name()));
        let tag = reference.tag().unwrap_or_default().to_owned();
        let digest = pushed.digest.as_str().to_owned();
        let status = format!("{tag}: digest: {digest} size: {}", pushed.size);
        let _ = lines.send(Ok(Progress { status, ..Progress::default() })).await;
        let _ = lines.send(Ok(Progress { result: Some((tag, digest, pushed.size)), ..Progress::default() })).await;
    }
    Ok(())
}

/// The tags of a name that are here: `tag`, or all.
fn tags(
    images: &ImageStore,
    name: &Reference,
    tag: Option<&str>,
    platforms: &[Platform],
) -> Result<Vec<Reference>, Failure> {
    let mut found = Vec::new();
    for image in images.list().map_err(failure)? {
        let tags = image.repo_tags.iter().filter_map(|tag| Reference::parse(tag).ok());
        let tags = tags.filter(|known| known.name() == name.name() && tag.is_none_or(|tag| known.tag() == Some(tag)));
        let before = found.len();
        found.extend(tags);
        let own = image.config.platform();
        if found.len() > before && !platforms.is_empty() && !platforms.contains(&own) {
            let wanted = platforms.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let reference = found[before].familiar();
            return Err(failure(ImageError::PlatformMissing { reference, wanted, available: vec![own.to_string()] }));
        }
    }
    found.sort();
    Ok(found)
}

fn line(progress: &PushProgress) -> Progress {
    let said = Progress { status: progress.state.to_string(), id: progress.layer.clone(), ..Progress::default() };
    match &progress.state {
        PushState::Pushing { current, total } => {
            Progress { current: i64::try_from(*current).ok(), total: i64::try_from(*total).ok(), ..said }
        }
        PushState::Preparing
        | PushState::Exists
        | PushState::Mounted { .. }
        | PushState::Retrying { .. }
        | PushState::Pushed => said,
    }
}

/// Has a registry check credentials; the identity token it gives in place of the password, or an empty one.
pub async fn log_in(images: &ImageStore, server: &str, auth: RegistryAuth) -> Result<Sensitive<String>, Failure> {
    let none = || Failure::Unauthorized("no basic auth credentials".to_owned());
    let auth = credentials(Some(auth)).ok_or_else(none)?;
    let asked = tokio::time::timeout(LOG_IN_TIME_MAX, images.log_in(server, &auth)).await;
    let late = |_| Failure::Unavailable(format!("{server} did not respond within {} s", LOG_IN_TIME_MAX.as_secs()));
    match asked.map_err(late)? {
        Ok(identity) => Ok(identity.unwrap_or_else(|| Sensitive::new(String::new()))),
        Err(error @ ImageError::Unauthorized { .. }) => Err(Failure::Unauthorized(error.one_line())),
        Err(error) => Err(failure(error)),
    }
}
