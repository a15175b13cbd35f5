//! The replicated state: its objects, their validation, and the store.

pub mod audit_log;
pub mod calendar;
pub mod constraint;
pub mod database;
pub mod feature;
pub mod guard;
pub mod lease;
pub mod logging;
pub mod model;
pub mod seccomp;
pub mod spec;
pub mod store;
pub mod template;
