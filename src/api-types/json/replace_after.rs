//! `ReplaceAfter` of a service or the cluster: nanoseconds, or -1 for never.

use super::container::nanos;
use super::object::Object;
use crate::error::ApiError;
use serde_json::Value;
use std::time::Duration;
use swarm_model::model::ReplaceAfter;

const FIELD: &str = "ReplaceAfter";
const NEVER: i64 = -1;

pub(super) fn read_replace_after(object: &mut Object) -> Result<Option<ReplaceAfter>, ApiError> {
    let Some(number) = object.opt_i64(FIELD)? else { return Ok(None) };
    match u64::try_from(number) {
        Ok(nanos) => Ok(Some(ReplaceAfter::Delay(Duration::from_nanos(nanos)))),
        Err(_) if number == NEVER => Ok(Some(ReplaceAfter::Never)),
        Err(_) => Err(ApiError::bad(format!("{}: use nanoseconds, or {NEVER} for never", object.path(FIELD)))),
    }
}

pub(super) fn write_replace_after(after: ReplaceAfter) -> Value {
    match after {
        ReplaceAfter::Delay(delay) => nanos(delay).into(),
        ReplaceAfter::Never => NEVER.into(),
    }
}
