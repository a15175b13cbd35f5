//! The request handlers, one module per resource.

pub mod backup;
pub mod configs;
pub mod containers;
pub mod disk_usage;
pub mod doctor;
pub mod dry_run;
pub mod events;
pub mod exec;
pub mod images;
pub mod networks;
pub mod nodes;
pub mod plugins;
pub mod rebalance;
pub mod registry;
pub mod secrets;
pub mod service_history;
pub mod services;
pub mod stacks;
pub mod status;
pub mod swarm;
pub mod system;
pub mod tasks;
pub mod tokens;
pub mod unsupported;
pub mod volumes;
