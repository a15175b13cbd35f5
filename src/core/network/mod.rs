//! Each node's network state, DNS records and HTTP routes.

pub mod dns;
pub mod fabric;
pub mod route;
pub mod route_auth;
