//! The policy of a service or a network.

use super::{Refusal, invalid};
use crate::model::Policy;

/// Combinations of source, destination and ports in one policy: each is a rule in the kernel that packets pass.
const COMBINATIONS_MAX: usize = 1024;

pub(super) fn policy(policy: Option<&Policy>, of_service: bool) -> Result<(), Refusal> {
    let mut combinations = 0usize;
    for (at, rule) in policy.iter().flat_map(|policy| &policy.allow).enumerate() {
        if of_service && !rule.to.is_empty() {
            return invalid(format!(
                "Swarm.Policy.Allow[{at}].To: is not allowed in a service's policy, which always applies to that \
                 service; remove it"
            ));
        }
        let lists = [rule.from.len(), rule.to.len(), rule.ports.len()];
        combinations = combinations.saturating_add(lists.iter().fold(1, |all, one| (*one).max(1).saturating_mul(all)));
    }
    if combinations > COMBINATIONS_MAX {
        return invalid(format!(
            "Swarm.Policy: expands to {combinations} combinations of peers and ports, and the limit is \
             {COMBINATIONS_MAX}; use subnets and port ranges"
        ));
    }
    Ok(())
}
