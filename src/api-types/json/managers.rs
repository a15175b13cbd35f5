//! The extension `SwarmSpec.Swarm.Managers`, both ways.

use super::container::nanos;
use super::fields::Fields;
use super::object::Object;
use crate::error::ApiError;
use swarm_model::model::ManagerPolicy;

/// An absent field keeps its value.
pub fn merge_managers(mut object: Object, policy: &mut ManagerPolicy) -> Result<(), ApiError> {
    if let Some(count) = object.opt_u64("Count")? {
        let place = object.path("Count");
        policy.count = u32::try_from(count).map_err(|_| ApiError::bad(format!("{place}: too large")))?;
    }
    policy.lost_after = object.duration("LostAfter")?.or(policy.lost_after);
    policy.stable_after = object.duration("StableAfter")?.or(policy.stable_after);
    object.finish()
}

/// `None` while nothing is set. The waits are the ones in effect.
pub fn write_managers(policy: &ManagerPolicy) -> Option<Fields> {
    (*policy != ManagerPolicy::default()).then(|| {
        Fields::new()
            .set("Count", policy.count)
            .set("LostAfter", nanos(policy.lost_after()))
            .set("StableAfter", nanos(policy.stable_after()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn an_update_that_does_not_name_a_setting_keeps_it() {
        let object = |value: Value| Object::root(value).unwrap();
        let mut policy = ManagerPolicy::default();
        assert!(write_managers(&policy).is_none());
        merge_managers(object(json!({ "Count": 3 })), &mut policy).unwrap();
        merge_managers(object(json!({ "LostAfter": 4_000_000_000u64 })), &mut policy).unwrap();
        let written = Value::from(write_managers(&policy).unwrap());
        assert_eq!(written, json!({ "Count": 3, "LostAfter": 4_000_000_000u64, "StableAfter": 120_000_000_000u64 }));
    }
}
