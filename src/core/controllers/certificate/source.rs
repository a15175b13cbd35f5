//! Where a host name's certificate comes from.

use super::record::RETRY_AFTER_MAX;
use crate::WallTime;
use crate::model::{AcmeSettings, DnsSettings, IssueFailure, RouteTls, Secret};
use crate::store::View;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// Domains that are reserved, or that ICANN does not delegate because they are in wide private use.
const PRIVATE_DOMAINS: [&str; 11] =
    ["corp", "example", "home", "home.arpa", "internal", "invalid", "lan", "local", "localdomain", "localhost", "test"];

/// The start of every ACME [`Source::origin`].
pub(super) const ACME: &str = "acme ";

/// Where a certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Acme(Arc<AcmeSettings>),
    Internal,
    Secrets { certificate: Arc<Secret>, key: Arc<Secret> },
}

impl Source {
    /// `None` if the host needs no certificate.
    pub fn of(view: &View, host: &str, tls: &RouteTls) -> Option<Self> {
        Some(match tls {
            RouteTls::Off => return None,
            RouteTls::Internal => Self::Internal,
            RouteTls::Acme => {
                let settings = &view.cluster()?.spec.acme;
                // Another directory may be a private CA, which is there for such names.
                match is_private(host) && settings.directory().contains(".api.letsencrypt.org/") {
                    true => Self::Internal,
                    false => Self::Acme(Arc::clone(settings)),
                }
            }
            RouteTls::Secrets(secrets) => Self::Secrets {
                certificate: Arc::clone(view.secret(secrets.certificate.id)?),
                key: Arc::clone(view.secret(secrets.key.id)?),
            },
        })
    }

    /// The API's word.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Acme(_) => "acme",
            Self::Internal => "internal",
            Self::Secrets { .. } => "secret",
        }
    }

    /// Stored with a certificate, which is replaced when its host's source has another origin.
    pub fn origin(&self) -> String {
        match self {
            Self::Acme(settings) => format!("{ACME}{}", settings.directory()),
            Self::Internal => "internal".to_owned(),
            Self::Secrets { certificate, key } => {
                format!("secret {}@{} {}@{}", certificate.id, certificate.content_version, key.id, key.content_version)
            }
        }
    }

    /// The origin, and a digest of the other settings that could make an attempt succeed.
    pub(super) fn attempt(&self) -> String {
        let Self::Acme(settings) = self else { return self.origin() };
        let mut digest = Sha256::new();
        for setting in [&settings.email, &settings.ca, &settings.eab_key_id, settings.eab_key.expose()] {
            digest.update(setting);
            digest.update([0]);
        }
        if settings.dns != DnsSettings::default() {
            let DnsSettings { provider, secret, image, resolver } = &settings.dns;
            digest.update([provider, secret, image, resolver].map(String::as_str).join(" "));
        }
        format!("{} {:.16}", self.origin(), hex::encode(digest.finalize()))
    }

    /// The failure, unless it was of another source or other settings, or was dated by a clock that was ahead.
    pub(super) fn failed<'a>(&self, failure: &'a Option<IssueFailure>, now: WallTime) -> Option<&'a IssueFailure> {
        let failure = failure.as_ref().filter(|failure| failure.retry_at.since(now) <= RETRY_AFTER_MAX);
        failure.filter(|failure| failure.attempt == self.attempt())
    }
}

/// The host names that need a certificate.
pub(super) fn wanted(view: &View) -> BTreeMap<&str, Source> {
    let sourced = view.routes().filter_map(|(_, route)| {
        let host = route.host.as_str();
        Some((host, Source::of(view, host, &route.tls)?))
    });
    sourced.collect()
}

/// Whether no public CA issues a certificate for the name.
pub(super) fn is_private(host: &str) -> bool {
    let is_under = |domain: &&str| host.strip_suffix(*domain).is_some_and(|rest| rest.ends_with('.'));
    !host.contains('.') || host.parse::<IpAddr>().is_ok() || PRIVATE_DOMAINS.iter().any(is_under)
}
