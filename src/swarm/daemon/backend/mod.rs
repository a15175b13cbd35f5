//! Implements the API's [`Cluster`](api::backend::Cluster) backend on the node of this process.

mod addresses;
mod backup;
mod cluster;
mod logs;
mod metrics;
mod proxy;

pub(crate) use addresses::remote;
pub use cluster::BoundCluster;
pub use engine::backend::BoundLocal;
pub use proxy::connections;
