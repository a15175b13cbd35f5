//! The access token of the API, `SWMAPI-1-<id>-<secret>`, and what shows that somebody has one.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::model::{AccessToken, Cluster};
use crate::{AccessId, WallTime};

use super::token::TokenSecret;

/// What every access token starts with; the `1` is the version of the format.
const PREFIX: &str = "SWMAPI-1-";
/// Organisational unit of a certificate that is bound to an access token. A node's says its role instead.
pub const CLIENT_UNIT: &str = "swarm-client";

/// A parsed access token. `Display` prints the secret, because printing the token is its purpose; `Debug` does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKey {
    pub id: AccessId,
    pub secret: TokenSecret,
}

impl fmt::Display for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}-{}", self.id, self.secret.reveal())
    }
}

impl FromStr for AccessKey {
    type Err = AccessRefusal;

    fn from_str(text: &str) -> Result<Self, AccessRefusal> {
        let parts = text.trim().strip_prefix(PREFIX).and_then(|rest| rest.split_once('-'));
        let (id, secret) = parts.ok_or(AccessRefusal::Unknown)?;
        let id = id.parse().map_err(|_| AccessRefusal::Unknown)?;
        Ok(Self { id, secret: secret.parse().map_err(|_| AccessRefusal::Unknown)? })
    }
}

/// What somebody has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The token itself.
    Key(AccessKey),
    /// A certificate of the cluster's authority, made out to the token.
    Certificate(AccessId),
}

impl Credential {
    /// Which token it is of.
    #[must_use]
    pub fn id(&self) -> AccessId {
        match self {
            Self::Key(key) => key.id,
            Self::Certificate(id) => *id,
        }
    }
}

/// Why somebody with a credential is not let in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessRefusal {
    /// Mistyped, or removed. Which of the two is nobody's business.
    #[error(
        "the access token is not valid: it was mistyped or removed (create a new one on a manager with: swarm token \
         create)"
    )]
    Unknown,
    /// It was right once.
    #[error(
        "the access token {name} expired {} s ago (create a new one on a manager with: swarm token create)",
        ago.as_secs()
    )]
    Expired { name: String, ago: Duration },
}

/// The token that `shown` is of, when it is valid at `now`.
pub fn admit_client<'a>(
    cluster: &'a Cluster,
    shown: &Credential,
    now: WallTime,
) -> Result<&'a AccessToken, AccessRefusal> {
    let token = cluster.access_tokens.iter().find(|token| token.id == shown.id()).ok_or(AccessRefusal::Unknown)?;
    match shown {
        // Digests of random bits may be compared as they are: nobody can choose what theirs begins with.
        Credential::Key(key) if key.secret.digest() != token.digest => return Err(AccessRefusal::Unknown),
        Credential::Key(_) | Credential::Certificate(_) => {}
    }
    match token.expires {
        Some(expires) if now >= expires => {
            Err(AccessRefusal::Expired { name: token.name.clone(), ago: now.since(expires) })
        }
        Some(_) | None => Ok(token),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::model::{AccessScope, ClusterCa, ClusterSpec};

    fn key(id: u128, byte: u8) -> AccessKey {
        AccessKey { id: AccessId(id), secret: TokenSecret::from_random([byte; 16]) }
    }

    fn cluster() -> Cluster {
        let token = |key: AccessKey, expires| AccessToken {
            id: key.id,
            name: format!("token{}", key.id.0),
            scope: AccessScope::default(),
            digest: key.secret.digest(),
            created: WallTime(0),
            expires,
        };
        let mut cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
        cluster.access_tokens = vec![token(key(1, 1), None), token(key(2, 2), Some(WallTime(5_000)))];
        cluster
    }

    #[test]
    fn a_token_is_known_by_its_secret_until_it_expires() {
        let admit = |key, now| admit_client(&cluster(), &Credential::Key(key), WallTime(now)).map(|t| t.name.clone());
        assert_eq!(admit(key(1, 1), i64::MAX), Ok("token1".to_owned()));
        assert_eq!(admit(key(2, 2), 4_999), Ok("token2".to_owned()));
        let expired = AccessRefusal::Expired { name: "token2".to_owned(), ago: Duration::from_secs(2) };
        assert_eq!(admit(key(2, 2), 7_000), Err(expired));
        for wrong in [key(1, 2), key(2, 1), key(3, 3)] {
            assert_eq!(admit(wrong, 0), Err(AccessRefusal::Unknown));
        }
    }

    #[test]
    fn a_certificate_ends_with_the_token_it_is_made_out_to() {
        let mut cluster = cluster();
        let shown = Credential::Certificate(AccessId(1));
        assert!(admit_client(&cluster, &shown, WallTime(0)).is_ok());
        cluster.access_tokens.remove(0);
        assert_eq!(admit_client(&cluster, &shown, WallTime(0)), Err(AccessRefusal::Unknown));
    }

    #[test]
    fn the_text_of_a_token_reads_back_and_its_debug_form_hides_the_secret() {
        let key = key(7, 9);
        assert_eq!(key.to_string().parse(), Ok(key.clone()));
        assert!(!format!("{key:?}").contains(&key.secret.reveal()));
        for wrong in ["", "SWMAPI-1-", "SWMTKN-1-a-b", &key.to_string()[..40]] {
            assert_eq!(wrong.parse::<AccessKey>(), Err(AccessRefusal::Unknown), "{wrong}");
        }
    }
}
