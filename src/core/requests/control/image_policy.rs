//! Changes the cluster's image policy.

use super::cluster::replace;
use super::{Refusal, txn};
use crate::WallTime;
use crate::image_policy::PolicyError;
use crate::model::{Cluster, ImagePolicy};
use crate::store::{Txn, View};
use std::sync::Arc;

/// Applies `change` to the policy. The transaction is empty if that changes nothing.
pub fn change_image_policy(
    view: &View,
    now: WallTime,
    change: impl FnOnce(&mut ImagePolicy) -> Result<(), PolicyError>,
) -> Result<Txn, Refusal> {
    let old = view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))?;
    let mut policy = ImagePolicy::clone(&old.image_policy);
    change(&mut policy).map_err(|error| match error {
        PolicyError::NoSuchRule { .. } | PolicyError::NoHook => Refusal::NotFound(error.to_string()),
        invalid => Refusal::Invalid(invalid.to_string()),
    })?;
    if policy == *old.image_policy {
        return Ok(txn(now, Vec::new(), Vec::new()));
    }
    Ok(replace(old, Cluster { image_policy: Arc::new(policy), ..(**old).clone() }, now))
}
