//! Update the cluster's settings, its join secrets and the key that opens locked managers.

use super::{Refusal, check_version, invalid, txn};
use crate::model::*;
use crate::spec;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View, fits};
use crate::trust::begin_ca_rotation;
use crate::{Sensitive, WallTime};
use std::sync::Arc;

/// New join secrets and unlock key; `None` keeps the one there is.
#[derive(Clone, Debug, Default)]
pub struct KeyRotation {
    pub worker: Option<Sensitive<String>>,
    pub manager: Option<Sensitive<String>>,
    /// Sealed, as [`Cluster::sealed_unlock_key`]. Needed when `autolock` is turned on.
    pub unlock: Option<Sensitive<Vec<u8>>>,
    /// The next certificate authority.
    pub authority: Option<ClusterCa>,
}

fn find(view: &View, version: u64) -> Result<&Arc<Cluster>, Refusal> {
    let cluster = view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))?;
    check_version(version, cluster.meta.version)?;
    Ok(cluster)
}

pub(super) fn replace(old: &Cluster, new: Cluster, now: WallTime) -> Txn {
    let preconditions = vec![Precondition::Version(ObjectRef::Cluster, old.meta.version)];
    txn(now, preconditions, vec![Change::Replace(Object::Cluster(Arc::new(new)))])
}

/// Replaces the settings of the cluster and, in the same write, the keys given.
pub fn update_cluster(
    view: &View,
    version: u64,
    mut spec: ClusterSpec,
    rotation: KeyRotation,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view, version)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&old.spec.name);
    }
    spec::cluster(&spec)?;
    fits::cluster(view, &spec)?;
    if spec.name != old.spec.name {
        return invalid("Name: a swarm cannot be renamed");
    }
    let fixed = |spec: &ClusterSpec| (spec.address_pools.clone(), spec.subnet_size, spec.data_path_port);
    if fixed(&spec) != fixed(&old.spec) {
        return invalid("DefaultAddrPool, SubnetSize and DataPathPort can only be set when the swarm is created");
    }
    if old.ca_rotation.is_some() && rotation.authority.is_some() {
        return Err(Refusal::NotNow(
            "a CA rotation is already in progress: it waits for every node, so remove nodes that are permanently \
             gone (docker node rm)"
                .to_owned(),
        ));
    }
    let new = rotated(Cluster { spec, ..(**old).clone() }, rotation);
    if new.spec.autolock && new.sealed_unlock_key.expose().is_empty() {
        return invalid("EncryptionConfig.AutoLockManagers: autolock cannot be enabled without an unlock key");
    }
    let eligible = crate::managers::on_policy(view, &new.spec.managers);
    let mut txn = replace(old, new, now);
    for (precondition, change) in eligible {
        txn.preconditions.push(precondition);
        txn.changes.push(change);
    }
    Ok(txn)
}

/// Replaces join secrets: tokens handed out before no longer let anyone in.
pub fn rotate_join_secrets(view: &View, version: u64, rotation: KeyRotation, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view, version)?;
    Ok(replace(old, rotated((**old).clone(), rotation), now))
}

fn rotated(mut cluster: Cluster, rotation: KeyRotation) -> Cluster {
    if let Some(secret) = rotation.worker {
        cluster.worker_secret = JoinSecret { secret, expires: None };
        cluster.single_use_tokens.retain(|token| token.role != NodeRole::Worker);
    }
    if let Some(secret) = rotation.manager {
        cluster.manager_secret = JoinSecret { secret, expires: None };
        cluster.single_use_tokens.retain(|token| token.role != NodeRole::Manager);
    }
    if !cluster.spec.autolock {
        cluster.sealed_unlock_key = Sensitive::default();
    } else if let Some(sealed) = rotation.unlock {
        cluster.sealed_unlock_key = sealed;
    }
    match rotation.authority {
        Some(next) => begin_ca_rotation(cluster, next),
        None => cluster,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sensitive;
    use crate::model::NodeRole;
    use crate::store::Store;
    use crate::trust::{Admission, JoinRefusal, TokenSecret, admit_join, create_single_use_token};
    use std::time::Duration;

    #[test]
    fn rotating_the_token_of_a_role_revokes_its_single_use_tokens() {
        const NOW: WallTime = WallTime(1_000_000);
        let secret = |number: u128| TokenSecret::from_random(number.to_be_bytes());
        let commit = |store: &mut Store, txn: Txn| drop(store.apply(store.view().index() + 1, 1, &txn).unwrap());
        let mut store = swarm_model::store::testing::cluster([]);
        for (number, role) in [(1, NodeRole::Worker), (2, NodeRole::Manager)] {
            let txn = create_single_use_token(&store.view(), role, &secret(number), Duration::from_secs(60), NOW);
            commit(&mut store, txn.unwrap());
        }
        let rotation = KeyRotation { manager: Some(Sensitive::new(secret(9).reveal())), ..KeyRotation::default() };
        let view = store.view();
        commit(&mut store, rotate_join_secrets(&view, view.cluster().unwrap().meta.version, rotation, NOW).unwrap());
        let present = |number| admit_join(store.view().cluster().unwrap(), &secret(number), b"a", NOW);
        assert!(present(1).is_ok());
        assert_eq!(present(2), Err(JoinRefusal::Unknown));
        assert_eq!(present(9), Ok(Admission { role: NodeRole::Manager, is_retry: false, txn: Txn::default() }));
    }
}
