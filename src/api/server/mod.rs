//! The HTTP server: connections, routing, authorization, and the helpers that handlers share.

pub(crate) mod alias;
pub mod auth;
pub mod body;
pub mod compat;
pub mod connection;
pub mod cutoff;
pub mod dashboard;
pub mod dispatch;
pub mod drain;
pub mod error;
pub mod filters;
pub mod list;
pub mod logs;
pub mod request;
pub mod role;
pub mod routes;
pub mod socket;
pub mod stream;
pub mod version;
pub mod websocket;

pub use api_types::lookup;
