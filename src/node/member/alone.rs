//! Going on without managers that are lost for good.

use super::{Member, MemberError};
use crate::disk::DataDir;
use crate::manager::stand_alone;
use crate::node::NodeContext;
use crate::raft::RaftError;
use swarm_core::model::{Availability, NodeRole};

impl Member {
    /// Makes this manager the only one, with the state it has. Its containers and the workers notice nothing but a
    /// leader again. After an error it is as before.
    pub async fn stand_alone(
        &mut self,
        options: &NodeContext,
        dir: &DataDir,
        availability: Option<Availability>,
    ) -> Result<(), MemberError> {
        let opened = self.vault.opened()?;
        let key = opened.keys.as_ref().map(|keys| keys.data.clone()).filter(|_| fsutil::may_exist(&dir.log()));
        let key = key.ok_or(MemberError::NoState)?;
        self.removals = None;
        if let Some(manager) = self.manager.take() {
            manager.stop().await;
        }
        let (log, node, clock) = (dir.log(), self.node(), self.clock.clone());
        let made = tokio::task::spawn_blocking(move || stand_alone(&log, &key, node, availability, &clock)).await;
        let made = made.unwrap_or(Err(RaftError::DiskThread));
        if made.is_ok() {
            tracing::warn!("forced a new cluster: this node is now its only manager");
            self.wanted_role = NodeRole::Manager;
        }
        // Whatever came of it, it goes on with what is on disk.
        let followed = self.handle(options, dir, super::Event::Again).await;
        made?;
        followed?;
        self.settle().await
    }
}
