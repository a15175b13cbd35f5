//! The container engine of one host, built on the crates `runtime` and `overlay`.
//!
//! - [`tasks`] runs the containers of cluster tasks for the agent in the crate `node`.
//! - [`standalone`] runs the containers of `docker run`, which belong to no task.
//! - [`backend`] serves both kinds, and the host's images, volumes and networks, to the crate `api`.

pub mod backend;
pub mod standalone;
pub mod tasks;
