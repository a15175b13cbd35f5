//! Users' requests: authorization, their transactions, dry runs, restores and the health summary.

pub mod access;
pub mod control;
pub mod health;
pub mod image_policy;
pub mod rehearsal;
pub mod restore;
