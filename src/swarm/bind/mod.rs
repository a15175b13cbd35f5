//! Implements the API's [`Cluster`](api::ports::Cluster) backend on the node of this process.

mod addresses;
mod backup;
mod carry;
mod cluster;
mod logs;

pub use carry::connections;
pub use cluster::BoundCluster;
pub use engine::backend::BoundLocal;
