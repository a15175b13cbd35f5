//! The HTTP reverse proxy that serves routes on ports 80 and 443 of every node.
//!
//! It knows nothing about the cluster. The daemon gives it sockets and configures it through [`protocol`].
#![forbid(unsafe_code)]

pub mod protocol;
