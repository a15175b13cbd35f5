//! Implements [`ImageData`] on this host's image store.

use super::images::{failure, reader};
use super::{BoundLocal, blocking, on_own_thread};
use api::backend::{Answer, Archive, Collected, Failure, ImageData, ImageIntake, Upload};
use runtime::image::{Digest, Image, ImageError, Intake, Reference, RegistryAuth, Removed};
use swarm_core::distribution::Need;
use swarm_core::image::protocol::{Garbage, Holdings, ImageReport};
use swarm_core::model::{Platform, PlatformImage};
use swarm_core::platform::ImagePlatform;
use swarm_core::volume_move::NeededImage;

fn describe(image: &Image) -> PlatformImage {
    let config = image.config.clone();
    let platform = ImagePlatform { os: config.os, architecture: config.architecture, variant: config.variant };
    let ImagePlatform { os, architecture, variant } = platform.normalised();
    PlatformImage {
        platform: Platform { os, architecture },
        variant,
        id: image.id.to_string(),
        size: image.size,
        layers: image.diff_ids.iter().map(ToString::to_string).collect(),
        holders: Vec::new(),
    }
}

/// A bad archive is the sender's fault.
fn rejection(error: ImageError) -> Failure {
    match error {
        ImageError::LayerLeftOut { .. } => Failure::Conflict(error.one_line()),
        ImageError::BadArchive { .. }
        | ImageError::BadLayer { .. }
        | ImageError::BadManifest { .. }
        | ImageError::DigestMismatch { .. }
        | ImageError::TooBig { .. } => Failure::Invalid(error.one_line()),
        other => failure(other),
    }
}

impl ImageData for BoundLocal {
    fn sync(&self, holdings: Holdings) -> Answer<'_, ImageReport> {
        let store = self.engine.images.clone();
        Box::pin(blocking(move || {
            let missing = store.set_held(&holdings.cluster, holdings.index, &holdings.held, &holdings.released);
            let images = if holdings.inventory { store.gc_report() } else { Vec::new() };
            Ok(ImageReport { missing, disk: store.disk().map_err(failure)?, policy: store.gc_policy(), images })
        }))
    }

    fn hold<'a>(&'a self, id: &'a str, only_as: Option<&'a str>) -> Answer<'a, PlatformImage> {
        let (store, id, name) = (self.engine.images.clone(), Digest::parse(id), only_as.map(Reference::parse));
        let hold = move || store.hold(&id?, name.transpose()?.as_ref());
        Box::pin(blocking(move || hold().map(|image| describe(&image)).map_err(failure)))
    }

    fn keep(&self, NeededImage { name, auth, stack, restricted, .. }: NeededImage) -> Answer<'_, PlatformImage> {
        Box::pin(async move {
            let auth =
                auth.map(|auth| RegistryAuth::from_auth_config(auth.expose())).transpose().map_err(failure)?.flatten();
            let fetch = self
                .engine
                .distribution
                .fetch_with_proof(Need { image: name.clone(), stack, restricted }, auth.clone());
            let image = fetch.await.map_err(Failure::Invalid)?;
            // This stores the signatures, which need the login too.
            if !self.engine.image_policy.policy().rules.is_empty() {
                self.engine
                    .image_policy
                    .check(&name, &image, auth.as_ref())
                    .await
                    .map_err(|it| Failure::Invalid(it.to_string()))?;
            }
            self.hold(image.id.as_str(), None).await
        })
    }

    fn reusable(&self, layers: Vec<String>) -> Answer<'_, Vec<String>> {
        let store = self.engine.images.clone();
        Box::pin(blocking(move || Ok(store.reusable(&layers))))
    }

    fn export<'a>(&'a self, id: &'a str, except: Vec<String>) -> Answer<'a, Archive> {
        let (store, id) = (self.engine.images.clone(), Digest::parse(id));
        Box::pin(on_own_thread("image-export", move || {
            id.and_then(|id| store.save_without(&id, &except)).map_err(failure)
        }))
    }

    fn receive(&self, intake: ImageIntake, archive: Upload) -> Answer<'_, Vec<PlatformImage>> {
        Box::pin(async move {
            let name = Reference::parse(&intake.name).map_err(failure)?;
            let id = intake.id.as_deref().map(Digest::parse).transpose().map_err(failure)?;
            let (store, archive) = (self.engine.images.clone(), reader(archive));
            let accepted = Intake { name, id, reusable: intake.reusable };
            let images = on_own_thread("image-receive", move || store.receive(archive, &accepted).map_err(rejection));
            let images = images.await?;
            for image in &images {
                self.engine.events.tell(
                    "image",
                    "load",
                    image.id.as_str(),
                    [("name".into(), intake.name.clone())].into(),
                );
            }
            Ok(images.iter().map(describe).collect())
        })
    }

    fn collect(&self, garbage: Garbage) -> Answer<'_, Collected> {
        let (store, events) = (self.engine.images.clone(), self.engine.events.clone());
        let reason = if garbage.for_space { "disk threshold" } else { "cluster prune" };
        let collect = move || {
            let (before, mut images) = (store.layer_bytes()?, Vec::new());
            for image in garbage.images {
                if garbage.for_space && store.gc_policy().stops(store.disk()?) {
                    break;
                }
                if store.collect(&image)?.iter().any(|removed| matches!(removed, Removed::Deleted(_))) {
                    let name = image.names.first().unwrap_or(&image.id).clone();
                    tracing::info!(image = image.id, names = image.names.join(", "), reason, "removed an unused image");
                    let attributes = [("name".to_owned(), name), ("reason".to_owned(), reason.to_owned())];
                    events.tell("image", "delete", &image.id, attributes.into());
                    images.push(image);
                }
            }
            Ok(Collected { images, bytes: before.saturating_sub(store.layer_bytes()?) })
        };
        Box::pin(on_own_thread("image-collect", move || collect().map_err(failure)))
    }
}
