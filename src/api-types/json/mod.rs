//! The Engine API's JSON and what it means in `swarm_model::model`, both ways.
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
mod fields;
mod managers;
mod network;
mod object;
mod parts;
mod policy;
mod replace_after;
mod route;
mod service;
mod stack;
mod standalone;
mod time;

pub use backup::{backup_mode_name, merge_backup_target, merge_target_access, write_backup_target};
pub use cluster::{cluster_info, merge_cluster_spec, pem, write_cluster, write_cluster_spec, write_node_tls};
pub use container::{nanos, write_health, write_ulimit};
pub use content::{read_content, write_config, write_secret};
pub use data_path::{write_data_path, write_network_data_path};
pub use endpoint::{read_endpoint, write_asked, write_endpoint_id, write_mac};
pub use fields::says_nothing;
pub use fields::{Fields, Written, add_strings, strings};
pub use network::{read_network_spec, scope_name, with_prefix, write_network, write_network_of_task, write_subnet};
pub use object::Object;
pub use parts::{port_fields, write_amount, write_port, write_version};
pub use policy::write_policy;
pub use route::{write_proxy, write_route};
pub use service::{
    ServiceReading, keep_extension, read_project_mount, read_service_spec, spec_fields, write_endpoint_spec,
    write_schedule, write_service_spec, write_task_spec,
};
pub use stack::{Pinned, network_request, stack_request};
pub use standalone::{
    LISTS as HOST_CONFIG_LISTS, NO_STOP_TIMEOUT_S, check_log, read_limits, read_restart, read_standalone,
};
pub use time::{ZERO_TIME, parse_moment_ns, parse_timestamp_ns, rfc3339_ms, rfc3339_ns};
