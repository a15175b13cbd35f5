//! The image policy's checks of tasks and containers.

use super::{EngineError, LocalEngine, Notes, line};
use runtime::image::RegistryAuth;
use swarm_core::model::Task;

impl LocalEngine {
    /// Checks the image that was just fetched. Only now does the node have the credentials for its signatures.
    pub(super) async fn check_task_image(&self, task: &Task) -> Result<(), EngineError> {
        if self.image_policy.policy().rules.is_empty() {
            return Ok(());
        }
        let (container, image) = (&task.spec.container, self.distribution.fetched(task)?);
        let auth = container.pull_auth.as_ref().and_then(|auth| RegistryAuth::from_auth_config(auth.expose()).ok()?);
        let warnings = self.image_policy.check(&container.image, &image, auth.as_ref()).await;
        for warning in warnings.map_err(|violation| line(&violation))? {
            tracing::warn!(task = %task.id, "{warning}");
        }
        Ok(())
    }

    /// Checks the image of a container that is about to start.
    pub(crate) async fn check_container_image(&self, id: &str) -> Result<(), EngineError> {
        if self.image_policy.policy().rules.is_empty() {
            return Ok(());
        }
        let notes = Notes::of(&self.containers.spec(id).map_err(|error| line(&error))?);
        self.image_policy.check_start(&notes.image, &notes.image_id).await.map_err(|violation| line(&violation))
    }
}
