//! `docker restart` of a project's container, as a certificate hook does to its web server.
//!
//! A task runs once, so the container is stopped and its restart policy has to bring the next.

use super::{LocalEngine, Notes};
use api::backend::Failure;
use std::path::PathBuf;
use swarm_core::model::RestartCondition;

impl LocalEngine {
    fn restart_marker(&self, id: &str) -> PathBuf {
        self.run_dir.join(format!("restart-{id}"))
    }

    /// To be called before the stop. Fails if the container would not come back.
    pub(crate) fn expect_restart(&self, id: &str) -> Result<(), Failure> {
        let failed =
            |error: &dyn std::fmt::Display| Failure::Internal(format!("cannot restart container {id}: {error}"));
        match Notes::of(&self.containers.spec(id).map_err(|error| failed(&error))?).restart {
            Some(RestartCondition::None) => Err(Failure::Conflict(format!(
                "cannot restart container {id}: its service is never restarted; use \"swarm service update --force\""
            ))),
            Some(RestartCondition::OnFailure) => {
                std::fs::write(self.restart_marker(id), "").map_err(|error| failed(&error))
            }
            Some(RestartCondition::Any) | None => Ok(()),
        }
    }

    /// The error that makes `on-failure` restart a container which has exited with 0 when it was asked to restart.
    pub(super) fn take_restart(&self, id: &str) -> Option<String> {
        std::fs::remove_file(self.restart_marker(id)).ok().map(|()| "it was restarted through the API".to_owned())
    }
}
