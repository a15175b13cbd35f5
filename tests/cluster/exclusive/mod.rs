//! Scenarios that a busy machine would fail or weaken: they assert a latency, that no request fails, or that a
//! restarted daemon is back before its node is declared down. Each runs alone, except for the pairs that
//! `.config/nextest.toml` allows.

mod canary;
pub mod chaos;
mod daemon_away;
mod daemon_kill;
mod dashboard;
mod leader_kill;
mod lease;
mod machine;
mod nat;
mod partition;
mod postgres_ha;
mod ready;
mod removal;
mod route_options;
mod routes;
mod schedule;
mod stalled_disk;
mod update;
