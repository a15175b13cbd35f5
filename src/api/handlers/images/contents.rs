//! What is told of images only when it is asked for: what they share, and their manifests.

use super::{ImageRecord, write_summary};
use crate::backend::{ContainerRecord, ImageContent, ImageManifest};
use crate::json::Fields;
use crate::server::error::ApiError;
use crate::server::request::Call;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// By the id of the image; empty when nothing of it is asked for.
pub struct Contents {
    images: BTreeMap<String, ImageContent>,
    shared: bool,
    /// Those that use images, where manifests are asked for: these tell them.
    users: Option<Vec<ContainerRecord>>,
}

impl Contents {
    pub async fn read(call: &Call, shared: bool, manifests: bool) -> Result<Self, ApiError> {
        let local = &call.ports.local;
        let images = if shared || manifests { local.image_contents().await? } else { BTreeMap::new() };
        let users = if manifests { Some(local.containers().await?) } else { None };
        Ok(Self { images, shared, users })
    }

    /// API `ImageSummary`.
    pub fn summary(&self, image: &ImageRecord) -> Fields {
        // One that came meanwhile was not counted.
        let shared = self.images.get(&image.id).filter(|_| self.shared).map(|content| content.shared_bytes);
        self.add(image, write_summary(image, shared))
    }

    /// With `Manifests`, where they are asked for.
    pub fn add(&self, image: &ImageRecord, fields: Fields) -> Fields {
        let Some(users) = &self.users else { return fields };
        let manifest = self.images.get(&image.id).and_then(|content| content.manifest.as_ref());
        let users = users.iter().filter(|container| container.image_id == image.id).map(|container| &container.id);
        let written = manifest.map(|manifest| write_manifest(image, manifest, users.collect()));
        fields.set("Manifests", written.into_iter().collect::<Vec<_>>())
    }
}

/// API `ImageManifestSummary`: of the one platform that an image has here.
fn write_manifest(image: &ImageRecord, manifest: &ImageManifest, users: Vec<&String>) -> Value {
    let text = |name: &str| image.configuration[name].as_str().unwrap_or_default();
    let platform = Fields::new()
        .set("architecture", text("architecture"))
        .set("os", text("os"))
        .filled("variant", text("variant"));
    let ImageManifest { digest, media_type, size_bytes, content_bytes } = manifest;
    json!({
        "ID": digest,
        "Descriptor": { "mediaType": media_type, "digest": digest, "size": size_bytes },
        "Available": true,
        "Size": { "Content": content_bytes, "Total": content_bytes.saturating_add(image.size_bytes) },
        "Kind": "image",
        "ImageData": {
            "Platform": Value::from(platform),
            "Containers": users,
            "Size": { "Unpacked": image.size_bytes },
        },
    })
}
