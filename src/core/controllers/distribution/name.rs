//! Image names in the familiar form that nodes report.

use super::is_image_id;

/// The repository and the tag of a reference.
fn split(reference: &str) -> (&str, &str) {
    let name = reference.split_once('@').map_or(reference, |(name, _)| name);
    let (name, tag) = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, "latest"));
    let name = ["docker.io/", "index.docker.io/"].iter().find_map(|hub| name.strip_prefix(hub)).unwrap_or(name);
    (name.strip_prefix("library/").filter(|short| !short.contains('/')).unwrap_or(name), tag)
}

pub(super) fn repository(reference: &str) -> &str {
    split(reference).0
}

/// What an image is looked up by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Id(String),
    Digest(String),
    Tag(String),
}

impl Key {
    /// `resolved` replaces the tag, but never a digest in `image`.
    pub(super) fn new(image: &str, resolved: Option<&str>) -> Self {
        if is_image_id(image) {
            return Self::Id(format!("sha256:{}", image.trim_start_matches("sha256:")));
        }
        let (repository, tag) = split(image);
        match image.split_once('@').map(|(_, digest)| digest).or(resolved) {
            Some(digest) => Self::Digest(format!("{repository}@{digest}")),
            None => Self::Tag(format!("{repository}:{tag}")),
        }
    }

    pub(super) fn text(&self) -> &str {
        match self {
            Self::Id(text) | Self::Digest(text) | Self::Tag(text) => text,
        }
    }
}
