//! Primitives for the processes that outlive the daemon: the data path, the HTTP proxy, the relay and the shims.
//!
//! Each has its own lifecycle, file names and handover format. A daemon also meets processes of earlier releases, so
//! what this crate sends and how it locks must not change.

pub mod descriptors;
pub mod lock;
pub mod process;
pub mod socket;
pub mod stderr;
