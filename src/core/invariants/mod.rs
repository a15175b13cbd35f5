//! Invariants of the store, which tests and the simulator check.

pub mod audit;
