//! Users' requests: authorization, their transactions and hazards, dry runs, restores and the health summary.

pub mod access;
pub mod control;
pub mod hazard;
pub mod health;
pub mod rehearsal;
pub mod restore;
