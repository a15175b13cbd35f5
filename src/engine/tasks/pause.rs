//! Freezes and thaws the containers of paused services.

use super::{EngineError, LocalEngine, container_line};
use std::io;
use std::path::PathBuf;

impl LocalEngine {
    /// Exists while the container is frozen for its service. It is gone after a reboot, like the container.
    fn pause_marker(&self, id: &str) -> PathBuf {
        self.files(id).join("service-paused")
    }

    /// Whether only `swarm service unpause` may thaw the container.
    pub(crate) fn is_paused_with_service(&self, id: &str) -> bool {
        self.pause_marker(id).exists()
    }

    pub(super) async fn set_frozen(&self, id: &str, frozen: bool) -> Result<(), EngineError> {
        let marker = self.pause_marker(id);
        let failed = |error: io::Error| EngineError(format!("cannot update {}: {error}", marker.display()));
        if frozen {
            std::fs::write(&marker, b"").map_err(failed)?;
        }
        if self.containers.set_frozen(id, frozen).await.map_err(container_line)? {
            self.tell(if frozen { "pause" } else { "unpause" }, id, &[]);
        }
        if !frozen && marker.exists() {
            std::fs::remove_file(&marker).map_err(failed)?;
        }
        Ok(())
    }

    /// A frozen container could neither finish its requests nor run its `pre_stop` hooks.
    pub(super) async fn thaw_for_stop(&self, id: &str) {
        if (self.is_paused_with_service(id) || self.containers.is_paused(id))
            && let Err(error) = self.set_frozen(id, false).await
        {
            tracing::warn!(container = id, %error, "failed to unpause the container before stopping it");
        }
    }
}
