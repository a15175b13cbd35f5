//! The image policy: which images must be signed by which keys, and the scanner that may veto one.

use crate::Sensitive;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The default allows every image. The decisions are in [`crate::image_policy`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePolicy {
    /// Sorted by pattern, and no two have the same.
    pub rules: Vec<ImageRule>,
    pub hook: Option<AdmissionHook>,
}

/// What is required of the images that a pattern matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRule {
    /// Normalised: a repository, a prefix that ends in `/*`, or `*`.
    pub pattern: String,
    pub mode: ImageRuleMode,
    /// A signature by any one of them is enough. Empty unless the mode checks signatures.
    pub keys: Vec<SigningKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageRuleMode {
    /// An image without a valid signature is rejected.
    Enforce,
    /// An image without a valid signature runs, with a warning.
    Warn,
    /// No signature is needed.
    Allow,
    /// No image runs.
    Reject,
}

/// An ECDSA P-256 public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey {
    /// A `SubjectPublicKeyInfo`.
    pub der: Vec<u8>,
}

/// An HTTP endpoint that is asked before an image is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionHook {
    pub url: String,
    /// A bearer token; may be empty.
    pub token: Sensitive<String>,
    /// The images that it is asked about, as in [`ImageRule::pattern`].
    pub patterns: Vec<String>,
    pub timeout: Duration,
    /// Allow the image, with a warning, if the hook gives no valid response.
    pub fail_open: bool,
}
