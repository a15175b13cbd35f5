//! Images of this node: pulled from registries, loaded from archives, unpacked into layers, and mounted as
//! the root file systems of containers.
//!
//! The agent calls it to get the root of a task's container; the daemon's API to pull, load, import, list
//! and remove. It owns one directory and everything in it, starts no container, and knows nothing of
//! services and tasks. Whatever it does, a process killed at any moment leaves a store that opens again,
//! with every image whose call had returned.
//!
//! Downloading is async. Everything else works on the disk and blocks: call it from a blocking thread.

mod archive;
mod auth;
mod blobs;
mod catalog;
mod config;
mod contents;
mod digest;
mod disk;
mod error;
mod incoming;
#[cfg(test)]
mod kill_tests;
pub(crate) mod layer;
mod manifest;
mod origin;
mod peer;
mod platform;
mod prune;
mod reference;
mod registry;
mod signatures;
mod snapshot;
mod store;
#[cfg(test)]
mod testing;
pub(crate) mod tree;
mod usage;

pub use archive::{CommitOptions, ImportOptions, Intake, Loaded};
pub use auth::RegistryAuth;
pub use config::{History, ImageConfig};
pub use contents::{ImageContent, ImageManifest};
pub use digest::Digest;
pub use error::{ImageError, Result};
pub use incoming::{Incoming, Naming};
pub use origin::{NewTag, TagSource, Usable};
pub use peer::{Expected, Piece, Pieces};
pub use platform::Platform;
pub use prune::Pruned;
pub use reference::{DEFAULT_REGISTRY, DEFAULT_TAG, Reference};
pub use registry::{
    CERTS_DIRS, Fetched, FoundSignatures, PullProgress, PullState, PushProgress, PushState, Pushed, RegistrySettings,
    Resolved, RetryPolicy, client_tls,
};
pub use signatures::StoredSignatures;
pub use snapshot::{RootParts, Rootfs};
pub use store::{Image, ImageStore, Removed, StoreOptions};
