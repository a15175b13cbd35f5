//! Certificates of HTTP routes, and the ACME account and CA that issue them.

use super::Meta;
use crate::{CertificateId, Sensitive, WallTime};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The default ACME directory.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The cluster's ACME settings. An empty field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeSettings {
    /// Read it with [`AcmeSettings::directory`].
    pub directory: String,
    pub email: String,
    /// Roots (PEM) to trust for the directory's TLS, besides the host's.
    pub ca: String,
    /// External account binding: the key's ID, and the key in base64url.
    pub eab_key_id: String,
    pub eab_key: Sensitive<String>,
    /// Feature level 3.
    #[serde(default)]
    pub dns: DnsSettings,
}

/// The default image of lego. Its version 5 takes other arguments.
pub const LEGO_IMAGE: &str = "goacme/lego:v4.35.2";

/// How lego proves control of a wildcard's zone (DNS-01). An empty field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsSettings {
    /// lego's code for it.
    pub provider: String,
    /// The name of a secret with the provider's variables, as `NAME=value` lines.
    pub secret: String,
    pub image: String,
    /// `HOST:PORT`, in place of the leader's own resolvers.
    pub resolver: String,
}

impl DnsSettings {
    /// The image of lego in effect.
    pub fn image(&self) -> &str {
        if self.image.is_empty() { LEGO_IMAGE } else { &self.image }
    }
}

impl AcmeSettings {
    /// The URL of the directory in effect.
    pub fn directory(&self) -> &str {
        if self.directory.is_empty() { LETS_ENCRYPT } else { &self.directory }
    }

    /// The bytes of the external account binding's key; `None` if it is not base64.
    pub fn eab_key_bytes(&self) -> Option<Vec<u8>> {
        use base64::Engine;
        let text = self.eab_key.expose().trim_end_matches('=').replace('+', "-").replace('/', "_");
        base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(text).ok()
    }
}

/// The cluster's account at an ACME CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    pub directory: String,
    /// PKCS#8. Stored before it is registered, so that a new leader finds the same account.
    pub key: Sensitive<Vec<u8>>,
    /// Empty until it is registered.
    pub url: String,
    /// The contact that the CA has.
    pub email: String,
}

/// The CA for private host names. Nodes and the API do not trust it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteCa {
    /// PEM, like the key.
    pub certificate: String,
    pub key: Sensitive<String>,
}

/// What issues route certificates. One object, created when a route first needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuers {
    pub meta: Meta,
    pub account: Option<AcmeAccount>,
    pub ca: Option<RouteCa>,
    pub failure: Option<IssueFailure>,
}

/// An HTTP-01 challenge (RFC 8555, section 8.3). Neither part is secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub token: String,
    pub key_authorization: String,
}

/// An open ACME order: all that a new leader needs to complete it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeOrder {
    /// The URL of the account that placed it.
    pub account: String,
    pub url: String,
    /// The key (PEM) of the certificate to come.
    pub key: Sensitive<String>,
    /// `None` if the CA has validated the name before.
    pub challenge: Option<Challenge>,
}

/// A certificate chain and its key, in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertifiedKey {
    pub chain: String,
    pub key: Sensitive<String>,
    pub issuer: String,
    pub not_before: WallTime,
    pub not_after: WallTime,
}

/// The certificate that is served, and when to replace it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    pub certified: CertifiedKey,
    /// See `certificate::Source::origin`.
    pub origin: String,
    pub obtained: WallTime,
    /// `None` for one from secrets.
    pub renew_at: Option<WallTime>,
    /// When to ask the CA for its renewal window (ARI, RFC 9773).
    pub advice_at: Option<WallTime>,
}

/// The last error, and the back-off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueFailure {
    /// What was tried with which settings. The failure is void once they change.
    pub attempt: String,
    pub message: String,
    /// Failures since the last certificate: those that cost nothing at the CA, and those that may count against its
    /// rate limits.
    pub outages: u32,
    pub rejections: u32,
    pub retry_at: WallTime,
    /// The CA's `Retry-After`, which users cannot override.
    pub not_before: Option<WallTime>,
    /// The validation of the open order has no result yet. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

/// The certificate of one host name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteCertificate {
    pub id: CertificateId,
    pub meta: Meta,
    pub host: String,
    pub issued: Option<IssuedCertificate>,
    pub order: Option<AcmeOrder>,
    pub failure: Option<IssueFailure>,
    /// A user asked to replace it before it is due.
    pub forced: bool,
    /// Since when no route needs it.
    pub unused_since: Option<WallTime>,
}

impl RouteCertificate {
    /// An empty record.
    pub fn new(host: &str) -> Self {
        Self {
            id: CertificateId::of(host),
            meta: Meta::default(),
            host: host.to_owned(),
            issued: None,
            order: None,
            failure: None,
            forced: false,
            unused_since: None,
        }
    }
}

impl CertificateId {
    /// The ID of the host name's record.
    pub fn of(host: &str) -> Self {
        Self(Sha256::digest(host).iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte)))
    }
}
