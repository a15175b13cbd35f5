//! Sets and removes the quotas of stacks.

use super::cluster::replace;
use super::{Refusal, invalid};
use crate::model::{Cluster, StackQuota};
use crate::store::{Txn, View};
use crate::{WallTime, spec};

const QUOTAS_MAX: usize = 1000;

/// The stack need not exist. A quota without any limit removes the stack's quota.
pub fn set_quota(view: &View, quota: StackQuota, now: WallTime) -> Result<Txn, Refusal> {
    let old = view.cluster().ok_or_else(|| Refusal::NotFound("cluster not found".to_owned()))?;
    spec::stack_name(&quota.stack)?;
    let mut quotas = old.quotas.clone();
    let is_removal = (quota.tasks, quota.nano_cpus, quota.memory_bytes) == (0, 0, 0);
    match quotas.binary_search_by(|other| other.stack.cmp(&quota.stack)) {
        Ok(at) if is_removal => drop(quotas.remove(at)),
        Ok(at) => quotas[at] = quota,
        Err(_) if is_removal => return Err(Refusal::NotFound(format!("stack {} has no quota", quota.stack))),
        Err(_) if quotas.len() >= QUOTAS_MAX => return invalid(format!("a cluster has at most {QUOTAS_MAX} quotas")),
        Err(at) => quotas.insert(at, quota),
    }
    Ok(replace(old, Cluster { quotas, ..(**old).clone() }, now))
}
