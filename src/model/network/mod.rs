//! Each node's network state, paths to its peers, DNS records and HTTP routes.

pub mod dns;
pub mod fabric;
pub mod location;
pub mod path;
pub mod readiness;
pub mod route;
pub mod route_auth;
