//! Locked managers: putting the lock on and taking it off as the cluster says, and opening one with the key.

use super::{Member, MemberError};
use crate::disk::DataDir;
use crate::node::NodeContext;
use pki::{TrustError, UnlockKey};
use swarm_core::store::View;
use tokio::sync::watch;

/// Resolves when a manager's store has settings of the cluster other than those of version `seen`.
pub(super) async fn settings_after(seen: u64, views: &mut Option<watch::Receiver<View>>) {
    let other = |view: &View| view.cluster().is_some_and(|cluster| cluster.meta.version != seen);
    if let Some(views) = views
        && views.wait_for(other).await.is_ok()
    {
        return;
    }
    // No manager, or one that has ended: that is told otherwise.
    std::future::pending().await
}

impl Member {
    /// Opens this manager, and takes its place in the group. What does not start then is tried again, as after any start.
    pub async fn unlock(&mut self, options: &NodeContext, dir: &DataDir, key: UnlockKey) -> Result<(), MemberError> {
        self.vault.unlock(dir, key)?;
        let identity = self.vault.opened()?.identity.clone();
        self.endpoint.set_identity(identity)?;
        self.introduce();
        self.gossip.handle().set_absence(None).await;
        self.managers.moved(self.node(), *self.addresses.own.1.borrow());
        tracing::info!("this manager was unlocked");
        if let Err(error) = self.handle(options, dir, super::Event::Again).await {
            tracing::error!(error = %crate::error::chain(&error), "failed to start this node's manager; retrying");
        }
        Ok(())
    }

    /// Seals this manager's keys on disk as the settings in its store say.
    pub(super) fn follow_lock(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        let Some(manager) = &self.manager else { return Ok(()) };
        let view = manager.writer().feed.view();
        let Some(cluster) = view.cluster() else { return Ok(()) };
        // Whatever comes of it: what fails is tried again in its time, not at once.
        self.settings_seen = cluster.meta.version;
        let wanted = manager.issuer().unlock_key(cluster).map_err(TrustError::from)?;
        let locks = wanted.is_some();
        if self.vault.opened()?.follow(dir, wanted, cluster.meta.version)? {
            tracing::info!(autolock = locks, "this manager's autolock setting or unlock key changed");
        }
        Ok(())
    }
}
