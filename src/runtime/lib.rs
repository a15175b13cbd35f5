//! runtime: containers of one host.

pub mod absent;
pub mod apparmor;
pub mod caps;
pub mod cdi;
pub mod cgroup;
pub mod clock;
pub mod container;
pub mod file_systems;
pub mod image;
mod pieces;
pub mod renewed;
pub mod rootfs;
pub mod seccomp;
pub mod shim;
pub mod signals;
pub mod spec;
pub mod userns;
pub mod volumes;

pub use container::{Containers, ContainersOptions};
pub use pieces::Archive;
pub use signals::signal_number;
pub use volumes::{Volume, VolumeError, Volumes};
