//! Cluster images: what a name stands for, and which nodes keep the content. The content is never in the store.

use super::{Meta, Platform};
use crate::platform::ImagePlatform;
use crate::{ImageNameId, NodeId, VolumeId, WallTime};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// A name with the content that was uploaded under it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// Derived from the name: see [`ImageNameId::of`].
    pub id: ImageNameId,
    pub meta: Meta,
    /// Repository and tag in the short form, as in `app:1`.
    pub name: String,
    /// The stacks whose tokens may use it. Empty: all may, and only an administrator may change it.
    pub stacks: Vec<String>,
    /// Digest of the version that the name stands for. Empty before the first is published and after the name is removed.
    pub current: String,
    /// Latest upload first.
    pub versions: Vec<ImageVersion>,
    /// Not empty if this is the cluster's copy of a private registry's image. Its name is then `REPOSITORY@DIGEST`, and it
    /// has a version for each platform. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_for: Vec<KeptFor>,
    /// By stack: the digest of its last build under this name. Empty once a version is published for no stack. Feature
    /// level 5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_builds: BTreeMap<String, String>,
}

/// A node of this architecture has fetched the image `id` with this stack's rights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptFor {
    /// Empty outside any stack.
    pub stack: String,
    pub architecture: String,
    pub id: String,
}

/// One upload: an image for each of its platforms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageVersion {
    /// What services are pinned to: see [`ImageVersion::digest_of`].
    pub digest: String,
    pub uploaded: WallTime,
    /// The name stands for it, or once did.
    pub published: bool,
    /// Uploaded with a stack's token. Not even an administrator's service runs it outside the image's stacks.
    pub restricted: bool,
    /// Sorted by platform and variant.
    pub platforms: Vec<PlatformImage>,
}

/// An image as a node stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlatformImage {
    pub platform: Platform,
    pub variant: String,
    /// Digest of its configuration.
    pub id: String,
    /// Bytes of the files of all layers.
    pub size: u64,
    /// Diff IDs, lowest first.
    pub layers: Vec<String>,
    /// Nodes that have confirmed a copy and keep it.
    pub holders: Vec<NodeId>,
}

impl ImageNameId {
    /// A hash of the name, so that a name is found without an index.
    pub fn of(name: &str) -> Self {
        Self(VolumeId::of(name).0)
    }
}

impl Image {
    /// See [`Self::kept_for`].
    pub fn is_kept(&self) -> bool {
        !self.kept_for.is_empty()
    }

    /// The version with this digest.
    pub fn version(&self, digest: &str) -> Option<&ImageVersion> {
        self.versions.iter().find(|version| version.digest == digest)
    }

    /// The images of all versions.
    pub fn contents(&self) -> impl Iterator<Item = &PlatformImage> {
        self.versions.iter().flat_map(|version| &version.platforms)
    }

    /// `app:1@sha256:...`
    pub fn reference(&self, version: &ImageVersion) -> String {
        if self.is_kept() { self.name.clone() } else { format!("{}@{}", self.name, version.digest) }
    }
}

impl ImageVersion {
    /// The digest of a version with these image IDs: the ID if there is one, else a hash of all.
    pub fn digest_of(mut ids: Vec<&str>) -> String {
        ids.sort_unstable();
        match ids.as_slice() {
            [id] => (*id).to_owned(),
            _ => format!("sha256:{}", hex::encode(Sha256::digest(ids.join("\n")))),
        }
    }

    /// The image that a node of `platform` runs. Of several variants it is the lowest, since nodes report none.
    pub fn for_platform(&self, platform: &Platform) -> Option<&PlatformImage> {
        self.platforms.iter().find(|image| image.runs_on(platform))
    }
}

impl PlatformImage {
    /// Whether it is for `platform`, where an empty part of either matches any.
    pub fn runs_on(&self, platform: &Platform) -> bool {
        let Platform { os, architecture } = platform.clone();
        let wanted = ImagePlatform { os, architecture, variant: String::new() }.normalised();
        let matches = |wanted: &str, own: &str| wanted.is_empty() || own.is_empty() || wanted == own;
        matches(&wanted.os, &self.platform.os) && matches(&wanted.architecture, &self.platform.architecture)
    }

    /// `linux/arm/v7`
    pub fn platform_name(&self) -> String {
        let Platform { os, architecture } = &self.platform;
        format!("{os}/{architecture}{}{}", if self.variant.is_empty() { "" } else { "/" }, self.variant)
    }
}
