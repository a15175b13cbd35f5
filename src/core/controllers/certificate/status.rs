//! What users see of a host name's certificate.

use super::source::{Source, wanted};
use crate::model::RouteTls;
use crate::store::View;
use crate::{CertificateId, WallTime};
use std::time::Duration;

/// The longest notice before a certificate from a secret expires.
const NOTICE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// Whether a host name has a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Pending,
    Valid,
    Expired,
    /// There is none, and the last attempt failed.
    Failed,
}

impl State {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Valid => "valid",
            Self::Expired => "expired",
            Self::Failed => "failed",
        }
    }
}

/// The result of [`status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// See [`Source::name`].
    pub source: &'static str,
    pub state: State,
    /// Empty without a certificate.
    pub issuer: String,
    pub expires: Option<WallTime>,
    /// The last error with its remedy. A valid certificate has one if it could not be replaced.
    pub error: Option<String>,
    /// The next retry or renewal.
    pub next_attempt: Option<WallTime>,
}

/// `None` if the host needs no certificate.
pub fn status(view: &View, host: &str, tls: &RouteTls, now: WallTime) -> Option<Status> {
    Some(describe(view, host, &Source::of(view, host, tls)?, now))
}

fn describe(view: &View, host: &str, source: &Source, now: WallTime) -> Status {
    let record = view.certificate(CertificateId::of(host));
    let issued = record.and_then(|record| record.issued.as_ref());
    let own = record.and_then(|record| source.failed(&record.failure, now));
    let failure = view.issuers().and_then(|issuers| source.failed(&issuers.failure, now)).or(own);
    let renewal = issued.filter(|issued| issued.origin == source.origin()).and_then(|issued| issued.renew_at);
    Status {
        source: source.name(),
        state: match (issued, failure) {
            (Some(issued), _) if issued.certified.not_after <= now => State::Expired,
            (Some(_), _) => State::Valid,
            (None, Some(_)) => State::Failed,
            (None, None) => State::Pending,
        },
        issuer: issued.map(|issued| issued.certified.issuer.clone()).unwrap_or_default(),
        expires: issued.map(|issued| issued.certified.not_after),
        error: failure.map(|failure| failure.message.clone()),
        next_attempt: failure.map(|failure| failure.retry_at).or(renewal).map(|at| at.max(now)),
    }
}

/// Host names whose certificate fails or expires soon, each with a message.
pub fn problems(view: &View, now: WallTime) -> Vec<(String, String)> {
    let problem = |(host, source): (&str, Source)| {
        let error = describe(view, host, &source, now).error;
        let Some(issued) = &view.certificate(CertificateId::of(host)).and_then(|record| record.issued.as_ref()) else {
            return Some((host.to_owned(), format!("no certificate: {}", error?)));
        };
        let left = issued.certified.not_after.since(now);
        let life = issued.certified.not_after.since(issued.certified.not_before);
        let when = expires_in(left);
        let message = match (error, source) {
            (Some(error), _) => format!("its certificate {when} and could not be replaced: {error}"),
            (None, Source::Secrets { certificate, .. }) if left <= NOTICE_MAX.min(life / 4) => {
                format!("its certificate {when}; update the secret {}", certificate.spec.name)
            }
            // Every renewal is due before that.
            (None, Source::Acme(_) | Source::Internal) if left <= life / 12 => {
                format!("its certificate {when} and is not renewed yet; see the leader's log")
            }
            (None, _) => return None,
        };
        Some((host.to_owned(), message))
    };
    wanted(view).into_iter().filter_map(problem).collect()
}

pub(crate) fn expires_in(left: Duration) -> String {
    match left.as_secs() / 3600 {
        _ if left.is_zero() => "has expired".to_owned(),
        hours @ ..48 => format!("expires in less than {} h", hours + 1),
        hours => format!("expires in {} days", hours / 24),
    }
}
