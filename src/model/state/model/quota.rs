//! Quotas of stacks. Part of the cluster object, from feature level 3.

use serde::{Deserialize, Serialize};

/// The most that the services of one stack may ask for together. 0 is no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackQuota {
    pub stack: String,
    pub tasks: u64,
    /// Of the tasks' limits.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
}
