//! `/plugins`: there are none.
//!
//! Told as Docker tells it: `docker inspect NAME` asks for a plugin on its way to secrets and configs, and goes on at
//! "not found" alone.

use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, ok};
use serde_json::json;

const FILTERS: [&str; 2] = ["capability", "enable"];

pub async fn list(call: Call) -> Outcome {
    Filters::read(&call.query, &FILTERS)?;
    ok(json!([]))
}

pub async fn not_found(name: &str) -> Outcome {
    Err(ApiError::not_found(format!("plugin \"{name}\" not found")))
}
