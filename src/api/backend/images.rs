//! Images of this host, and what registries say of them.

use super::{Answer, Archive, Failure, ImageData};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::Sensitive;

/// An image of this host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ImageRecord {
    /// `sha256:...` of its configuration.
    pub id: String,
    /// `docker.io/library/redis:7` in the short form people write: `redis:7`.
    pub repo_tags: Vec<String>,
    /// `redis@sha256:...`.
    pub repo_digests: Vec<String>,
    pub size_bytes: i64,
    /// Seconds since 1970 it was made, from its configuration; 0 when unknown.
    pub created_s: i64,
    /// The whole image configuration (OCI image-spec, config.md): `config`, `rootfs`, `history`, ...
    pub configuration: serde_json::Value,
    /// Containers of this host made from it.
    pub containers: i64,
    /// Bytes of its layers, lowest first; only of one that was asked for by name.
    pub layer_bytes: Vec<i64>,
}

/// What of an image is told only when it is asked for: it takes reading many files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageContent {
    /// Bytes of its layers that other images have, too.
    pub shared_bytes: i64,
    /// None of an image that never was in a registry.
    pub manifest: Option<ImageManifest>,
}

/// What an image is in a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageManifest {
    /// `sha256:...`
    pub digest: String,
    pub media_type: String,
    pub size_bytes: i64,
    /// With its configuration and its compressed layers.
    pub content_bytes: i64,
}

/// What to pull, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullRequest {
    /// Reference as the user wrote it, tag or digest included; without one, all tags are pulled.
    pub reference: String,
    pub auth: Option<RegistryAuth>,
    /// `os[/arch[/variant]]`; empty is this host's.
    pub platform: String,
}

/// What to push, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushRequest {
    /// With the registry it goes to, without a tag.
    pub name: String,
    /// None: all tags.
    pub tag: Option<String>,
    pub auth: Option<RegistryAuth>,
    /// `os[/arch[/variant]]`; an image that is for none of them is not pushed. Empty: any.
    pub platforms: Vec<String>,
}

/// What to make of the archive of a root file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportRequest {
    /// Its name; may be empty.
    pub reference: String,
    /// As of `docker import -c`.
    pub changes: Vec<String>,
    pub message: String,
    /// `os[/arch[/variant]]`; empty is this host's.
    pub platform: String,
}

/// API `AuthConfig`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistryAuth {
    pub username: String,
    pub password: Sensitive<String>,
    pub identity_token: Sensitive<String>,
    pub registry_token: Sensitive<String>,
}

/// One line of progress (API `CreateImageInfo`). The last item of a stream decides: an error is a failed operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// `Downloading`, `Pull complete`, `Status: Downloaded newer image for redis:7`, ...
    pub status: String,
    /// Short layer digest or tag; empty for the whole.
    pub id: String,
    /// Bytes done and in all, where known.
    pub current: Option<i64>,
    pub total: Option<i64>,
    /// Words for people (API `stream`), as of `load`: `Loaded image: x:1`.
    pub stream: String,
    /// What was pushed (API `aux`): tag, digest and bytes of the manifest.
    pub result: Option<(String, String, u64)>,
}

/// Progress of a long operation; ends with it.
pub type ProgressStream = BoxStream<'static, Result<Progress, Failure>>;

/// A body being uploaded.
pub type Upload = BoxStream<'static, std::io::Result<Bytes>>;

/// What a registry says of an image (API `DistributionInspect`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DistributionInfo {
    pub media_type: String,
    /// `sha256:...` of what the reference names: an index or a manifest.
    pub digest: String,
    pub size_bytes: i64,
    /// Its platforms: os, architecture, variant.
    pub platforms: Vec<(String, String, String)>,
}

/// What became of an image that was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageRemoval {
    Untagged(String),
    Deleted(String),
}

/// The images of this host. Names are looked up by the binder: full id, unique id prefix, or reference.
pub trait Images: Send + Sync + 'static {
    /// All images, untagged ones included.
    fn images(&self) -> Answer<'_, Vec<ImageRecord>>;

    /// Their number.
    fn image_count(&self) -> Answer<'_, usize> {
        Box::pin(async { Ok(self.images().await?.len()) })
    }

    /// One image by reference or id; `NotFound` otherwise.
    fn image<'a>(&'a self, name: &'a str) -> Answer<'a, ImageRecord>;

    /// More of all images, by id.
    fn image_contents(&self) -> Answer<'_, BTreeMap<String, ImageContent>>;

    /// Pulls an image.
    fn pull(&self, request: PullRequest) -> Answer<'_, ProgressStream>;

    /// Sends an image to its registry.
    fn push(&self, request: PushRequest) -> Answer<'_, ProgressStream>;

    /// Asks a registry whether it takes the credentials; the identity token it gives for them, or an empty one.
    fn log_in<'a>(&'a self, server: &'a str, auth: RegistryAuth) -> Answer<'a, Sensitive<String>>;

    /// Takes in the images of an archive of `docker save` or an OCI layout, for a platform; empty is this host's.
    fn load(&self, archive: Upload, platform: String) -> Answer<'_, ProgressStream>;

    /// Writes images as an archive that `load` takes; `NotFound` when one is for none of the platforms, if any are given.
    fn save(&self, names: Vec<String>, platforms: Vec<String>) -> Answer<'_, Archive>;

    /// What an http or https address has, to be imported. Ends with an error when it is too much or takes too long.
    fn fetch<'a>(&'a self, address: &'a str) -> Answer<'a, Upload>;

    /// Makes an image of a root file system tar.
    fn import(&self, archive: Upload, request: ImportRequest) -> Answer<'_, ProgressStream>;

    /// Gives an image another name.
    fn tag<'a>(&'a self, name: &'a str, reference: &'a str) -> Answer<'a, ()>;

    /// Removes a name, and the image when it was the last; `Conflict` when a container uses it, unless forced.
    fn remove_image<'a>(&'a self, name: &'a str, force: bool) -> Answer<'a, Vec<ImageRemoval>>;

    /// Removes those of the images `ids` that no container uses: without a tag, or with `all` every one. With the bytes
    /// that came free.
    fn prune_images(&self, all: bool, ids: BTreeSet<String>) -> Answer<'_, (Vec<ImageRemoval>, u64)>;

    /// The cluster images of this host.
    fn image_data(&self) -> Result<Arc<dyn ImageData>, Failure>;

    /// Asks the registry what a reference names.
    fn distribution<'a>(&'a self, reference: &'a str, auth: Option<RegistryAuth>) -> Answer<'a, DistributionInfo>;

    /// The digest that a tag has moved to in its registry, if that changes the image of one of these architectures.
    /// The login is as a service stores it.
    fn moved_tag<'a>(
        &'a self,
        _tag: &'a str,
        _pinned: &'a str,
        _architectures: &'a [String],
        _auth: Option<&'a swarm_core::Sensitive<String>>,
    ) -> Answer<'a, Option<String>> {
        Box::pin(async { Err(Failure::Unavailable("this host cannot look up tags".to_owned())) })
    }
}
