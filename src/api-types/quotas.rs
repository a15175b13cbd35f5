//! The bodies of the routes for quotas.

use serde::{Deserialize, Serialize};

/// An entry of `GET /quotas`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Quota {
    pub stack: String,
    /// 0 is no limit.
    #[serde(flatten)]
    pub limits: Amounts<u64>,
    pub used: Amounts<u64>,
}

/// The body of `POST /quotas/{stack}/set`. A limit that is `None` stays as it is.
pub type QuotaChange = Amounts<Option<u64>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Amounts<T> {
    pub tasks: T,
    #[serde(rename = "NanoCPUs")]
    pub nano_cpus: T,
    pub memory_bytes: T,
}
