//! The whole proxy, on loopback sockets. Most tests play both the client and the backend, byte by byte.
#![allow(clippy::unwrap_used)]

mod backends;
mod framing;
mod harness;
mod health;
mod http1;
mod http2;
mod lifecycle;
mod options;
mod real_apps;
mod tls;
