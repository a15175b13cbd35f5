//! The CA as the store holds it, with its key sealed.

use super::{ClusterCa, SealingKey, TrustError};
use swarm_model::Sensitive;
use swarm_model::model::Cluster;

/// What the CA's key is sealed for.
const CA_KEY_CONTEXT: &str = "key of the cluster's certificate authority";

/// The cluster's issuing CA, with its key unsealed.
pub fn open_ca(cluster: &Cluster, sealing: &SealingKey) -> Result<ClusterCa, TrustError> {
    ClusterCa::load(&cluster.ca.certificate_der, &sealing.open(CA_KEY_CONTEXT, cluster.ca.sealed_key.expose())?)
}

/// Seals the key of an authority for the store.
pub fn seal_ca(ca: &ClusterCa, sealing: &SealingKey) -> Result<Sensitive<Vec<u8>>, TrustError> {
    sealing.seal(CA_KEY_CONTEXT, ca.key_pkcs8().expose()).map(Sensitive::new)
}
