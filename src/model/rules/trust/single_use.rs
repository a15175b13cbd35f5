//! Single-use join tokens: each admits one host, for a short time. The store holds only a hash of the secret.
//!
//! The transaction that creates the node also marks the token as used, and requires the version of the cluster object
//! in which it was unused. So of two hosts that present one token to different managers, at most one joins.

use super::admission::{JoinRefusal, admit};
use super::token::TokenSecret;
use crate::WallTime;
use crate::model::{Cluster, NodeRole, SingleUseToken};
use crate::spec::{Refusal, invalid};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;

/// Lifetime of a token whose creator gives none.
pub const SINGLE_USE_LIFETIME_DEFAULT: Duration = Duration::from_secs(5 * 60);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// Stored tokens. They are part of the cluster object, which every join rewrites.
const TOKENS_MAX: usize = 256;

/// What a join token grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    pub role: NodeRole,
    /// This very request has already used the token: its node exists, and only the response was lost.
    pub is_retry: bool,
    /// To be committed together with the new node. Empty unless a single-use token is being used.
    pub txn: Txn,
}

/// Stores a token with the given secret, and drops the tokens that have expired.
pub fn create_single_use_token(
    view: &View,
    role: NodeRole,
    secret: &TokenSecret,
    lifetime: Duration,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let cluster = view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))?;
    if lifetime < Duration::from_secs(1) || lifetime > LIFETIME_MAX {
        return invalid("ExpiresAfter: a single-use join token must last between 1 second and 24 hours");
    }
    let mut tokens = cluster.single_use_tokens.clone();
    tokens.retain(|token| now < token.expires);
    if tokens.len() >= TOKENS_MAX {
        let oldest_used = tokens.iter().position(|token| token.used_by.is_some()).ok_or_else(|| {
            Refusal::NotNow(format!(
                "the limit of {TOKENS_MAX} unused single-use join tokens is reached: wait until some expire, or \
                 revoke them with \"swarm join-token --rotate ROLE\""
            ))
        })?;
        tokens.remove(oldest_used);
    }
    tokens.push(SingleUseToken { digest: secret.digest(), role, expires: now + lifetime, used_by: None });
    Ok(replace_tokens(cluster, tokens, now))
}

/// Checks the secret of any kind of join token. `csr` is the host's certificate signing request, which identifies one
/// attempt to join.
pub fn admit_join(
    cluster: &Cluster,
    secret: &TokenSecret,
    csr: &[u8],
    now: WallTime,
) -> Result<Admission, JoinRefusal> {
    // The time that comparing hashes takes reveals nothing about a secret.
    let digest = secret.digest();
    let Some(at) = cluster.single_use_tokens.iter().position(|token| token.digest == digest) else {
        return admit(cluster, secret, now).map(|role| Admission { role, is_retry: false, txn: Txn::default() });
    };
    let SingleUseToken { role, expires, used_by, .. } = cluster.single_use_tokens[at];
    let request: [u8; 32] = Sha256::digest(csr).into();
    match used_by {
        Some(other) if other != request => Err(JoinRefusal::Used),
        _ if now >= expires => Err(JoinRefusal::SingleUseExpired { ago: now.since(expires) }),
        Some(_) => Ok(Admission { role, is_retry: true, txn: Txn::default() }),
        None => {
            let mut tokens = cluster.single_use_tokens.clone();
            tokens[at].used_by = Some(request);
            Ok(Admission { role, is_retry: false, txn: replace_tokens(cluster, tokens, now) })
        }
    }
}

fn replace_tokens(old: &Cluster, single_use_tokens: Vec<SingleUseToken>, now: WallTime) -> Txn {
    Txn {
        term: None,
        wall: now,
        preconditions: vec![Precondition::Version(ObjectRef::Cluster, old.meta.version)],
        changes: vec![Change::Replace(Object::Cluster(Arc::new(Cluster { single_use_tokens, ..old.clone() })))],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::model::{ClusterCa, ClusterSpec};
    use crate::store::{Conflict, Store};

    const NOW: WallTime = WallTime(1_000_000);
    const MINUTE: Duration = Duration::from_secs(60);

    fn secret(number: u128) -> TokenSecret {
        TokenSecret::from_random(number.to_be_bytes())
    }

    fn store_at(feature_level: u32) -> Store {
        let cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
        Store::restore(1, [Object::Cluster(Arc::new(Cluster { feature_level, ..cluster }))])
    }

    fn commit(store: &mut Store, txn: &Txn) -> Result<(), Conflict> {
        store.apply(store.view().index() + 1, 1, txn).map(drop)
    }

    fn create(store: &mut Store, number: u128, role: NodeRole, now: WallTime) -> Result<(), Refusal> {
        let txn = create_single_use_token(&store.view(), role, &secret(number), MINUTE, now)?;
        commit(store, &txn).unwrap();
        Ok(())
    }

    fn present(store: &Store, number: u128, csr: &str, now: WallTime) -> Result<Admission, JoinRefusal> {
        admit_join(store.view().cluster().unwrap(), &secret(number), csr.as_bytes(), now)
    }

    #[test]
    fn of_two_hosts_with_one_token_only_the_first_to_commit_joins_and_may_retry() {
        let mut store = store_at(2);
        create(&mut store, 1, NodeRole::Manager, NOW).unwrap();
        let (a, b) = (present(&store, 1, "a", NOW).unwrap(), present(&store, 1, "b", NOW).unwrap());
        assert_eq!((a.role, a.is_retry), (NodeRole::Manager, false));
        commit(&mut store, &a.txn).unwrap();
        assert!(matches!(commit(&mut store, &b.txn), Err(Conflict::OutOfSequence { .. })));
        assert_eq!(present(&store, 1, "b", NOW), Err(JoinRefusal::Used));
        let retry = Admission { role: NodeRole::Manager, is_retry: true, txn: Txn::default() };
        assert_eq!(present(&store, 1, "a", NOW), Ok(retry));
        assert_eq!(present(&store, 2, "a", NOW), Err(JoinRefusal::Unknown));
    }

    #[test]
    fn an_expired_token_admits_neither_a_join_nor_a_retry() {
        let mut store = store_at(2);
        create(&mut store, 1, NodeRole::Worker, NOW).unwrap();
        let expired = Err(JoinRefusal::SingleUseExpired { ago: Duration::ZERO });
        assert_eq!(present(&store, 1, "a", NOW + MINUTE), expired);
        let join = present(&store, 1, "a", NOW + (MINUTE - Duration::from_millis(1))).unwrap();
        commit(&mut store, &join.txn).unwrap();
        assert_eq!(present(&store, 1, "a", NOW + MINUTE), expired);
    }

    #[test]
    fn at_the_limit_only_used_and_expired_tokens_make_room() {
        let mut store = store_at(2);
        (0..TOKENS_MAX as u128).for_each(|number| create(&mut store, number, NodeRole::Worker, NOW).unwrap());
        assert!(matches!(create(&mut store, 1000, NodeRole::Worker, NOW), Err(Refusal::NotNow(_))));
        let join = present(&store, 7, "a", NOW).unwrap();
        commit(&mut store, &join.txn).unwrap();
        create(&mut store, 1000, NodeRole::Worker, NOW).unwrap();
        assert_eq!(present(&store, 7, "b", NOW), Err(JoinRefusal::Unknown));
        assert!(present(&store, 0, "b", NOW).is_ok());
        create(&mut store, 1001, NodeRole::Worker, NOW + MINUTE).unwrap();
        assert_eq!(store.view().cluster().unwrap().single_use_tokens.len(), 1);
    }

    #[test]
    fn a_token_needs_a_bounded_lifetime() {
        for lifetime in [Duration::ZERO, LIFETIME_MAX + MINUTE] {
            let created = create_single_use_token(&store_at(2).view(), NodeRole::Worker, &secret(1), lifetime, NOW);
            assert!(matches!(created, Err(Refusal::Invalid(_))), "{lifetime:?}");
        }
    }
}
