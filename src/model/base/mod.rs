//! Basic types that know nothing of a cluster.

pub mod backoff;
mod codes;
pub mod database_files;
pub mod error;
pub mod ids;
pub mod platform;
pub mod reason;
pub mod sensitive;
pub mod text;
pub mod time;
pub mod units;
pub mod warning;
