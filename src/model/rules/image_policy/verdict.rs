//! Turns findings and the hook's responses into verdicts.

use super::{Finding, repository};
use crate::model::{AdmissionHook, ImageRule, ImageRuleMode};
use crate::warning::{Warning, WarningCode};
use serde::Serialize;
use serde_json::Value;

/// Characters of a scanner's or registry's text that users are shown.
const TEXT_CHARS_MAX: usize = 500;

/// Why an image is rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("image {image} is rejected by the image policy (rule {pattern}): an administrator must add a rule for it")]
    Forbidden { image: String, pattern: String },
    #[error("image {image} is rejected by the image policy (rule {pattern}): {finding}")]
    NotVerified { image: String, pattern: String, finding: Finding },
    #[error("image {image} is rejected by the admission hook: {message:?}")]
    Vetoed { image: String, message: String },
    #[error("image {image} is rejected because the admission hook failed: {reason}")]
    HookFailed { image: String, reason: String },
}

/// The image may run, possibly with a warning for the user, or it may not.
pub type Verdict = Result<Option<Warning>, Violation>;

/// The JSON body that the hook gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HookRequest {
    /// As the user wrote it.
    pub image: String,
    /// Normalised; empty for an image ID.
    pub repository: String,
    pub digest: String,
    /// Empty for a standalone container.
    pub service: String,
}

impl HookRequest {
    pub fn new(image: &str, digest: &str, service: &str) -> Self {
        let repository = repository(image).unwrap_or_default();
        Self { image: image.to_owned(), repository, digest: digest.to_owned(), service: service.to_owned() }
    }
}

/// What came of asking the hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookResponse {
    Decided { allowed: bool, message: String },
    Failed { reason: String },
}

impl HookResponse {
    /// Reads the body of a 200 response.
    pub fn parse(body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        match body["Allowed"].as_bool() {
            Some(allowed) => Self::Decided { allowed, message: body["Message"].as_str().unwrap_or("").to_owned() },
            None => Self::Failed { reason: "its response is not a JSON object with the boolean Allowed".to_owned() },
        }
    }
}

/// Somebody else's text as one bounded line, without the characters that control a terminal or reorder text.
pub fn plain_text(text: &str) -> String {
    let is_bidi = |c| matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = text.split(|c: char| c.is_control() || c.is_whitespace() || is_bidi(c)).filter(|word| !word.is_empty());
    let line = words.collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}

impl ImageRule {
    /// `finding` matters only if the mode checks signatures.
    pub fn verdict(&self, image: &str, finding: Finding) -> Verdict {
        let (image, pattern) = (image.to_owned(), self.pattern.clone());
        match (self.mode, finding) {
            (ImageRuleMode::Reject, _) => Err(Violation::Forbidden { image, pattern }),
            (ImageRuleMode::Allow, _) | (_, Finding::Signed { .. }) => Ok(None),
            (ImageRuleMode::Warn, finding) => Ok(Some(
                WarningCode::ImagePolicy
                    .with(format!("image {image} violates the image policy (rule {pattern}, in warn mode): {finding}")),
            )),
            (ImageRuleMode::Enforce, finding) => Err(Violation::NotVerified { image, pattern, finding }),
        }
    }

    /// For an image that its service has or has had. An outage of the registry must not block an update or a rollback,
    /// and need not, since each node checks the signatures that it has stored.
    pub fn verdict_on_earlier(&self, image: &str, finding: Finding) -> Verdict {
        match self.verdict(image, finding) {
            Err(Violation::NotVerified { finding: Finding::Unknown { reason }, .. }) => Ok(Some(
                WarningCode::ImagePolicy
                    .with(format!("image {image} will run only on nodes that have or can get its signature: {reason}")),
            )),
            verdict => verdict,
        }
    }
}

impl AdmissionHook {
    pub fn verdict(&self, image: &str, response: HookResponse) -> Verdict {
        let image = image.to_owned();
        match response {
            HookResponse::Decided { allowed, message } => match (allowed, plain_text(&message)) {
                (true, message) if message.is_empty() => Ok(None),
                (true, message) => Ok(Some(
                    WarningCode::ImagePolicy.with(format!("the admission hook warns of image {image}: {message:?}")),
                )),
                (false, message) => Err(Violation::Vetoed { image, message }),
            },
            HookResponse::Failed { reason } if self.fail_open => Ok(Some(WarningCode::ImagePolicy.with(format!(
                "image {image} is allowed although the admission hook failed: {}",
                plain_text(&reason)
            )))),
            HookResponse::Failed { reason } => Err(Violation::HookFailed { image, reason: plain_text(&reason) }),
        }
    }
}
