//! A service's identity in its Compose project. A task that has one runs with Compose's meaning. Feature level 4.

use serde::{Deserialize, Serialize};

/// Whether a service is meant to exit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceRole {
    /// The file does not tell a queue's worker from a script that fills a database.
    #[default]
    Undeclared,
    Server,
    OneShot,
}

impl ServiceRole {
    pub const NAMES: [(&'static str, Self); 3] =
        [("undeclared", Self::Undeclared), ("server", Self::Server), ("one-shot", Self::OneShot)];
}

/// It is no part of the task template, so a change restarts nothing and reaches each slot with its next task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeService {
    /// Its key under `services`.
    pub name: String,
    /// Empty if the file has none.
    pub container_name: String,
    pub role: ServiceRole,
}

impl ComposeService {
    /// For a deploy that goes on without it.
    pub const UNSUPPORTED: &'static str = "warning: some nodes run an earlier release, so hostnames, health checks and \
        depends_on behave as under \"swarm stack deploy\"; upgrade all nodes and deploy again";
}

impl super::ServiceSpec {
    /// Whether its tasks stay stopped once they have exited with 0.
    pub fn can_complete(&self) -> bool {
        self.mode.is_job() || self.task.restart.condition != super::RestartCondition::Any
    }

    /// `None` unless `swarm deploy` has deployed it. What is always restarted is a server, whatever was recorded.
    pub fn role(&self) -> Option<ServiceRole> {
        self.compose.as_ref().map(|compose| if self.can_complete() { compose.role } else { ServiceRole::Server })
    }
}
