//! The Engine API's JSON and what it means in `swarm_core::model`, both ways.
//!
//! Reading refuses, by its path, whatever would be dropped; writing never shows a secret. Both
//! directions are checked against the published types and against each other in tests.

mod acme;
mod backup;
mod cluster;
mod container;
mod content;
mod data_path;
mod endpoint;
pub mod event;
mod fields;
mod maintenance;
mod managers;
mod network;
mod node;
mod object;
mod policy;
mod replace_after;
mod route;
pub mod row;
mod service;
mod stack;
mod standalone;
mod task;
mod time;

pub use backup::{merge_backup_target, merge_target_access, write_backup, write_backup_target, write_snapshot};
pub use cluster::{cluster_info, merge_cluster_spec, pem, write_cluster, write_cluster_spec};
pub use container::{write_health, write_ulimit};
pub use content::{read_content, write_config, write_secret};
pub use data_path::{write_data_path, write_network_data_path};
pub use endpoint::{read_endpoint, write_asked, write_endpoint_id, write_mac};
pub use fields::says_nothing;
pub use fields::{Fields, Written, strings};
pub use maintenance::{maintenance_state_name, write_maintenance};
pub use network::{read_network_spec, scope_name, write_network, write_subnet};
pub use node::{merge_node_spec, parse_availability, role_name, state_name, write_node};
pub use object::Object;
pub use policy::write_policy;
pub use route::{write_proxy, write_route};
pub use service::{
    ServiceReading, keep_extension, read_project_mount, read_service_spec, update_state, write_service,
    write_service_spec, write_spec_contents,
};
pub use stack::{Pinned, network_request, stack_request};
pub use standalone::{
    LISTS as HOST_CONFIG_LISTS, NO_STOP_TIMEOUT_S, check_log, read_limits, read_restart, read_standalone,
};
pub use task::{Shared, desired_word, write_port, write_task};
pub use time::{ZERO_TIME, parse_moment_ns, parse_timestamp_ns, rfc3339_ms, rfc3339_ns};
