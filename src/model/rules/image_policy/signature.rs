//! Cosign's two signature formats, and what a set of signatures proves about a digest.
//!
//! Everything that the decision rests on is inside the signed bytes. Tags, annotations and media types only help to find a
//! signature, so it does not matter who supplied it.

use crate::model::SigningKey;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Bytes of a signed payload. Cosign's are about 250, plus the signer's annotations.
pub const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The predicate type of `cosign sign`. A statement with any other is an attestation.
pub const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

const SIMPLE_SIGNING_TYPE: &str = "cosign container image signature";
const IN_TOTO: &str = "application/vnd.in-toto+json";
/// Base64 of a DER signature: that of P-256 takes 96 characters, and that of RSA-4096 684.
const SIGNATURE_CHARS_MAX: usize = 1024;
/// Signatures of one DSSE envelope that are read. Cosign writes one.
const ENVELOPE_SIGNATURES_MAX: usize = 4;

/// A signature that has not been verified. Nodes store it with the image and send it to each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// An in-toto statement if `dsse`, else a simple signing payload.
    payload: String,
    dsse: bool,
    /// Base64.
    signature: String,
}

/// What is known about the signatures of an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    /// With the [`SigningKey::id`].
    #[error("it is signed by key {key}")]
    Signed { key: String },
    #[error("it has no signature; sign it with \"cosign sign --key\"")]
    Unsigned,
    #[error("it is not signed by any of the rule's keys; sign it with one of them")]
    OtherKey,
    #[error("its signature was made for another image; sign this one with \"cosign sign --key\"")]
    OtherImage,
    #[error("it does not come from a registry, so it has no signature; push it, sign it and use it by that name")]
    NotFromRegistry,
    /// The registry gave no answer.
    #[error("its signatures cannot be checked: {reason}")]
    Unknown { reason: String },
}

impl Signature {
    fn new(payload: Vec<u8>, dsse: bool, signature: &str) -> Option<Self> {
        let new = Self { payload: String::from_utf8(payload).ok()?, dsse, signature: signature.to_owned() };
        new.is_within_limits().then_some(new)
    }

    /// From a layer of a `.sig` image and its signature annotation. `None` if it exceeds the limits.
    pub fn simple(payload: Vec<u8>, signature: &str) -> Option<Self> {
        Self::new(payload, false, signature)
    }

    /// Those of a Sigstore bundle with a DSSE envelope; none of anything else.
    pub fn of_bundle(bundle: &[u8]) -> Vec<Self> {
        let bundle: Value = serde_json::from_slice(bundle).unwrap_or_default();
        let envelope = &bundle["dsseEnvelope"];
        let payload = envelope["payload"].as_str().and_then(|text| STANDARD.decode(text).ok());
        let signatures = envelope["signatures"].as_array().into_iter().flatten().take(ENVELOPE_SIGNATURES_MAX);
        signatures.filter_map(|one| Self::new(payload.clone()?, true, one["sig"].as_str()?)).collect()
    }

    pub fn is_within_limits(&self) -> bool {
        self.payload.len() <= PAYLOAD_BYTES_MAX && self.signature.len() <= SIGNATURE_CHARS_MAX
    }

    /// The signed bytes. DSSE signs its "pre-authentication encoding" of type and payload.
    fn message(&self) -> String {
        match self.dsse {
            true => format!("DSSEv1 {} {IN_TOTO} {} {}", IN_TOTO.len(), self.payload.len(), self.payload),
            false => self.payload.clone(),
        }
    }

    /// Whether the payload is about `digest`; `None` if it is not an image signature at all.
    fn is_about(&self, digest: &str) -> Option<bool> {
        let payload: Value = serde_json::from_str(&self.payload).ok()?;
        if !self.dsse {
            let critical = &payload["critical"];
            let is_about = critical["image"]["docker-manifest-digest"] == digest;
            return (critical["type"] == SIMPLE_SIGNING_TYPE).then_some(is_about);
        }
        let (algorithm, hex) = digest.split_once(':')?;
        let is_about = payload["subject"].as_array()?.iter().any(|subject| subject["digest"][algorithm] == hex);
        (payload["predicateType"] == SIGN_PREDICATE).then_some(is_about)
    }
}

/// Whether one of `keys` has signed `digest`. `verify(key, message, signature)` checks ECDSA with SHA-256.
pub fn examine(
    digest: &str,
    signatures: &[Signature],
    keys: &[SigningKey],
    verify: impl Fn(&SigningKey, &[u8], &[u8]) -> bool,
) -> Finding {
    let mut finding = Finding::Unsigned;
    for signature in signatures {
        let Some(is_about) = signature.is_about(digest) else { continue };
        let (message, bytes) = (signature.message(), STANDARD.decode(&signature.signature).unwrap_or_default());
        match keys.iter().find(|key| verify(key, message.as_bytes(), &bytes)) {
            Some(key) if is_about => return Finding::Signed { key: key.id() },
            Some(_) => finding = Finding::OtherImage,
            None if finding == Finding::Unsigned => finding = Finding::OtherKey,
            None => {}
        }
    }
    finding
}
