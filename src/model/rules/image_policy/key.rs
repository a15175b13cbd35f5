//! Public keys in PEM format, as `cosign generate-key-pair` and `cosign public-key` write them.

use crate::model::SigningKey;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};

/// Bytes of a key file. One key takes 178.
pub const KEY_FILE_BYTES_MAX: usize = 64 << 10;

const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const END: &str = "-----END PUBLIC KEY-----";
/// The DER of a `SubjectPublicKeyInfo` for `id-ecPublicKey` on `prime256v1` (RFC 5480), up to the point.
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
/// An uncompressed point: the byte 4 and two coordinates.
const POINT_BYTES: usize = 65;

/// Why a key file cannot be used. No variant repeats its content, which may be a private key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("it is larger than {KEY_FILE_BYTES_MAX} bytes, which no public key is")]
    TooLarge,
    #[error("it contains a private key; pass the public key (cosign.pub)")]
    Private,
    #[error("it has no \"{BEGIN}\" line; pass the file that \"cosign public-key\" writes")]
    Missing,
    #[error("key {number} in it is damaged or incomplete; export it again with \"cosign public-key\"")]
    Damaged { number: usize },
    #[error("key {number} in it is not an ECDSA P-256 key, which is cosign's default and the only supported type")]
    Unsupported { number: usize },
}

/// All keys in a file, of which there is at least one. Text around them is ignored.
pub fn parse_keys(file: &[u8]) -> Result<Vec<SigningKey>, KeyError> {
    if file.len() > KEY_FILE_BYTES_MAX {
        return Err(KeyError::TooLarge);
    }
    let text = crate::text::decode_lossy(file);
    if text.contains("PRIVATE KEY-----") {
        return Err(KeyError::Private);
    }
    let parse = |(block, number): (&str, usize)| {
        let (body, _) = block.split_once(END).ok_or(KeyError::Damaged { number })?;
        let der = STANDARD.decode(body.split_whitespace().collect::<String>());
        let der = der.map_err(|_| KeyError::Damaged { number })?;
        match der.strip_prefix(P256_PREFIX) {
            Some(point @ [4, ..]) if point.len() == POINT_BYTES => Ok(SigningKey { der }),
            None if der.starts_with(b"\x30") => Err(KeyError::Unsupported { number }),
            Some(_) | None => Err(KeyError::Damaged { number }),
        }
    };
    let keys = text.split(BEGIN).skip(1).zip(1..).map(parse).collect::<Result<Vec<_>, _>>()?;
    // A key whose first line is lost must not be dropped in silence.
    match (keys.len(), text.matches(END).count()) {
        (0, _) => Err(KeyError::Missing),
        (found, ends) if found < ends => Err(KeyError::Damaged { number: found + 1 }),
        _ => Ok(keys),
    }
}

impl SigningKey {
    /// The uncompressed curve point.
    pub fn point(&self) -> &[u8] {
        self.der.strip_prefix(P256_PREFIX).unwrap_or_default()
    }

    /// The SHA-256 of the DER form, in hex.
    pub fn id(&self) -> String {
        hex::encode(Sha256::digest(&self.der))
    }

    pub fn to_pem(&self) -> String {
        let body = STANDARD.encode(&self.der);
        let (first, second) = body.split_at(body.len().min(64));
        format!("{BEGIN}\n{first}\n{second}\n{END}\n")
    }
}
