//! The images of a host in memory.

use super::fake::{FakeLocal, image};
use crate::backend::*;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::image_policy::{Finding, HookRequest, HookResponse};
use swarm_core::warning::Warning;
use swarm_core::{Sensitive, model};

fn progress(status: &str) -> Progress {
    Progress { status: status.to_owned(), ..Progress::default() }
}

impl FakeLocal {
    fn take_in(&self, archive: Upload, reference: String) -> Answer<'_, ProgressStream> {
        let uploaded = Arc::clone(&self.uploaded);
        self.images.lock().unwrap().push(image(&reference));
        Box::pin(async move {
            let chunks: Vec<Bytes> = archive.try_collect().await.map_err(|e| Failure::Internal(e.to_string()))?;
            *uploaded.lock().unwrap() = chunks.concat();
            let line = Progress { stream: format!("Loaded image: {reference}\n"), ..Progress::default() };
            Ok(stream::iter([Ok(line)]).boxed())
        })
    }
}

impl Images for FakeLocal {
    fn images(&self) -> Answer<'_, Vec<ImageRecord>> {
        let images = self.images.lock().unwrap().clone();
        Box::pin(async { Ok(images) })
    }

    fn image<'a>(&'a self, name: &'a str) -> Answer<'a, ImageRecord> {
        let images = self.images.lock().unwrap();
        let found =
            images.iter().find(|image| image.id == name || image.repo_tags.iter().any(|tag| tag == name)).cloned();
        Box::pin(async move { found.ok_or_else(|| Failure::NotFound(format!("No such image: {name}"))) })
    }

    /// Each has a tenth in common with others. Those with a digest have a manifest.
    fn image_contents(&self) -> Answer<'_, BTreeMap<String, ImageContent>> {
        let content = |image: &ImageRecord| {
            let manifest =
                image.repo_digests.first().and_then(|name| name.split_once('@')).map(|(_, digest)| ImageManifest {
                    digest: digest.to_owned(),
                    media_type: "m".to_owned(),
                    size_bytes: 7,
                    content_bytes: 500,
                });
            (image.id.clone(), ImageContent { shared_bytes: image.size_bytes / 10, manifest })
        };
        let contents = self.images.lock().unwrap().iter().map(content).collect();
        Box::pin(async { Ok(contents) })
    }

    fn fetch<'a>(&'a self, address: &'a str) -> Answer<'a, Upload> {
        let found = address.strip_prefix("http://files/").map(|name| Bytes::from(name.to_owned()));
        let found = found.ok_or_else(|| Failure::Invalid(format!("cannot download {address}: 404 Not Found")));
        Box::pin(async move { Ok(stream::iter([Ok(found?)]).boxed()) })
    }

    fn pull(&self, request: PullRequest) -> Answer<'_, ProgressStream> {
        *self.pulled_with.lock().unwrap() = request.auth;
        let reference = request.reference;
        let lines = match reference.as_str() {
            "redis:7" => {
                self.images.lock().unwrap().push(image("redis:7"));
                let layer = Progress { id: "11".into(), current: Some(1), total: Some(2), ..progress("Downloading") };
                vec![Ok(layer), Ok(progress("Status: Downloaded newer image for redis:7"))]
            }
            "broken:1" => vec![Ok(progress("Downloading")), Err(Failure::Internal("layer is corrupt".into()))],
            _ => vec![Err(Failure::NotFound(format!("manifest for {reference} not found")))],
        };
        Box::pin(async { Ok(stream::iter(lines).boxed()) })
    }

    /// Has what `image` has; the registry wants the password "right".
    fn push(&self, request: PushRequest) -> Answer<'_, ProgressStream> {
        let tag = request.tag.unwrap_or_else(|| "all".to_owned());
        let password = request.auth.map(|auth| auth.password.expose().clone()).unwrap_or_default();
        let lines = match password.as_str() {
            "right" => vec![
                Ok(progress(&format!("The push refers to repository [{}]", request.name))),
                Ok(Progress { id: "11".into(), ..progress("Preparing") }),
                Ok(Progress { result: Some((tag, "sha256:11".into(), 7)), ..Progress::default() }),
            ],
            _ => vec![Ok(progress("The push refers")), Err(Failure::Forbidden("denied".into()))],
        };
        Box::pin(async { Ok(stream::iter(lines).boxed()) })
    }

    fn log_in<'a>(&'a self, server: &'a str, auth: RegistryAuth) -> Answer<'a, Sensitive<String>> {
        let right = auth.password.expose() == "right";
        let token = Sensitive::new(if server == "host:5000" { String::new() } else { "identity".to_owned() });
        Box::pin(async move { right.then_some(token).ok_or_else(|| Failure::Unauthorized("wrong credentials".into())) })
    }

    fn load(&self, archive: Upload, _: String) -> Answer<'_, ProgressStream> {
        self.take_in(archive, "loaded:1".into())
    }

    fn save(&self, names: Vec<String>, platforms: Vec<String>) -> Answer<'_, Archive> {
        let text = format!("{} for {}", names.join(" "), platforms.join(" "));
        Box::pin(async { Ok(stream::iter([Ok(text.into())]).boxed()) })
    }

    fn import(&self, archive: Upload, request: ImportRequest) -> Answer<'_, ProgressStream> {
        self.take_in(archive, request.reference)
    }

    fn prune_images(&self, all: bool, ids: BTreeSet<String>) -> Answer<'_, (Vec<ImageRemoval>, u64)> {
        let mut images = self.images.lock().unwrap();
        let goes = |image: &mut ImageRecord| ids.contains(&image.id) && (all || image.repo_tags.is_empty());
        let removed: Vec<ImageRemoval> =
            images.extract_if(.., goes).map(|image| ImageRemoval::Deleted(image.id)).collect();
        Box::pin(async { Ok((removed, 5)) })
    }

    fn tag<'a>(&'a self, name: &'a str, reference: &'a str) -> Answer<'a, ()> {
        let mut images = self.images.lock().unwrap();
        let found = images.iter_mut().find(|image| image.repo_tags.iter().any(|tag| tag == name));
        let tagged = found.map(|image| image.repo_tags.push(reference.to_owned()));
        Box::pin(async move { tagged.ok_or_else(|| Failure::NotFound(format!("No such image: {name}"))) })
    }

    fn remove_image<'a>(&'a self, name: &'a str, _: bool) -> Answer<'a, Vec<ImageRemoval>> {
        let mut images = self.images.lock().unwrap();
        let at = images.iter().position(|image| image.repo_tags.iter().any(|tag| tag == name));
        let removed = at.map(|at| ImageRemoval::Deleted(images.remove(at).id));
        Box::pin(
            async move { removed.map(|r| vec![r]).ok_or_else(|| Failure::NotFound(format!("No such image: {name}"))) },
        )
    }

    /// The registry has what is here.
    fn image_data(&self) -> Result<Arc<dyn ImageData>, Failure> {
        Err(Failure::NotImplemented("storing cluster images"))
    }

    fn distribution<'a>(&'a self, reference: &'a str, _: Option<RegistryAuth>) -> Answer<'a, DistributionInfo> {
        let known = self.images.lock().unwrap().iter().any(|image| image.repo_tags.iter().any(|tag| tag == reference));
        let info = DistributionInfo { digest: format!("sha256:{}", "d".repeat(64)), ..DistributionInfo::default() };
        Box::pin(
            async move { known.then_some(info).ok_or(Failure::NotImplemented("asking a registry about an image")) },
        )
    }
}

/// A registry in which the repositories whose names end in `signed` are, and a scanner that vetoes the tag `bad`.
impl ImageTrust for FakeLocal {
    fn image_policy(&self) -> Arc<model::ImagePolicy> {
        Arc::default()
    }

    fn check_signatures<'a>(
        &'a self,
        pinned: &'a str,
        rule: &'a model::ImageRule,
        _: Option<RegistryAuth>,
    ) -> BoxFuture<'a, Finding> {
        let is_signed = pinned.contains("signed:");
        Box::pin(async move { if is_signed { Finding::Signed { key: rule.keys[0].id() } } else { Finding::Unsigned } })
    }

    fn ask_hook<'a>(&'a self, _: &'a model::AdmissionHook, request: &'a HookRequest) -> BoxFuture<'a, HookResponse> {
        self.done.lock().unwrap().push(format!("hook {} {}", request.service, request.digest));
        Box::pin(async { HookResponse::Decided { allowed: !request.image.contains(":bad"), message: String::new() } })
    }

    fn admit_container<'a>(&'a self, _: &'a str) -> Answer<'a, Vec<Warning>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}
