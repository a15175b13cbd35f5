//! The responses about registries' images.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};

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
