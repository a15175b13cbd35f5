//! The responses about registries' images.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use swarm_core::image::outdated::{Lookup, Verdict};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TagStatus {
    Current,
    Outdated,
    Unknown,
}

/// Of `POST /stacks/{name}/fetch-images`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Fetched {
    #[serde(flatten)]
    pub warnings: Warnings,
}

/// In `GET /outdated-images`: one deployed version of a tag. A text that does not apply is empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckedTag {
    pub image: String,
    pub status: TagStatus,
    pub digest: String,
    pub new_digest: String,
    pub error: String,
    pub services: Vec<String>,
}

impl CheckedTag {
    pub fn new(Lookup { tag, digest, services, .. }: Lookup, verdict: Verdict) -> Self {
        let (status, new_digest, error) = match verdict {
            Verdict::Current => (TagStatus::Current, String::new(), String::new()),
            Verdict::Outdated(digest) => (TagStatus::Outdated, digest, String::new()),
            Verdict::Unknown(error) => (TagStatus::Unknown, String::new(), error),
        };
        Self { image: tag, status, digest: digest.unwrap_or_default(), new_digest, error, services }
    }
}
