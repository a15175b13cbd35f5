//! The API's JSON. The forms that a client shares are in `api-types`; those here need the orchestrator's judgement.

mod backup;
pub mod event;
mod maintenance;
mod node;
pub mod row;
mod service;
mod task;

pub use api_types::json::*;
pub use backup::{write_backup, write_snapshot};
pub use maintenance::{maintenance_state_name, write_maintenance};
pub use node::{availability_name, merge_node_spec, parse_availability, role_name, state_name, write_node};
pub use service::{certificate_status, update_state, write_service, write_spec_contents};
pub use task::{Shared, desired_word, write_task};
