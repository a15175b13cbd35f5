//! The runtime with real containers. These tests need root.

mod confinement;
mod conformance;
mod exec;
mod exec_files;
mod files;
mod lifecycle;
mod limits;
mod of_host;
mod renewed;
mod rootfs;
mod support;
mod survival;
