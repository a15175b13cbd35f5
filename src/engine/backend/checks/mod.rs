//! The checks that a node runs on its own host. Those that can block run in the background, and an observation only
//! reads their last results, so one that hangs delays nothing else.

mod containers;
mod disks;
mod gateway;

use super::BoundLocal;
use crate::lock;

#[derive(Default)]
pub(super) struct Checks {
    pub disks: disks::Disks,
    pub gateway: gateway::Gateway,
    pub containers: containers::Containers,
}

impl BoundLocal {
    /// Runs until it is dropped.
    pub async fn run_checks(self) {
        let Checks { disks, containers, .. } = &*self.checks;
        tokio::join!(
            disks.run(&self),
            disks.announce_failure(&self.engine),
            containers.ping_shims(&self.engine.containers),
            containers.list_listeners(&self)
        );
    }
}
