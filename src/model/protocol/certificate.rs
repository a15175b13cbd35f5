//! The certificates and passwords of routes, as nodes get them.

use crate::model::{Challenge, RouteCertificate};
use crate::store::View;
use crate::{SecretId, Sensitive};
use std::collections::BTreeSet;

/// What nodes get for one host name, or for one secret with passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostTls {
    pub host: String,
    /// PEM, like the key. Both are empty until there is a certificate.
    pub chain: String,
    pub key: Sensitive<String>,
    pub challenge: Option<Challenge>,
    /// If it is set, nothing else is. Feature level 3.
    pub passwords: Option<Passwords>,
}

impl HostTls {
    /// `None` if there is nothing to serve. The key of an open order stays with the managers.
    pub fn of(certificate: &RouteCertificate) -> Option<Self> {
        let certified = certificate.issued.as_ref().map(|issued| &issued.certified);
        let challenge = certificate.order.as_ref().and_then(|order| order.challenge.clone());
        if certificate.unused_since.is_some() || (certified.is_none() && challenge.is_none()) {
            return None;
        }
        let (chain, key) = certified.map(|one| (one.chain.clone(), one.key.clone())).unwrap_or_default();
        Some(Self { host: certificate.host.clone(), chain, key, challenge, passwords: None })
    }

    /// One for each secret that a route takes its passwords from.
    pub fn of_passwords(view: &View) -> impl Iterator<Item = Self> {
        let used: BTreeSet<_> =
            view.routes().filter_map(|(_, route)| Some(route.options.basic_auth.as_ref()?.id)).collect();
        used.into_iter().filter_map(|id| view.secret(id)).map(|secret| Self {
            passwords: Some(Passwords { secret: secret.id, file: secret.spec.data.clone() }),
            ..Self::default()
        })
    }
}

/// The content of a route's `basic_auth` secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passwords {
    pub secret: SecretId,
    pub file: Sensitive<Vec<u8>>,
}
