//! Reasons: why something waits or has failed, as a typed cause and a text for people.
//!
//! Decisions match on the cause and never read the text, so a message can be reworded without changing behaviour.

use serde::{Deserialize, Serialize};
use std::fmt;
use ts_rs::TS;

crate::codes! {
    /// The kind of a reason. The names are stored and sent.
    #[derive(Default, Hash, Serialize, Deserialize)]
    #[serde(from = "String", into = "&'static str")]
    enum Cause {
        /// Unclassified, stored below feature level 5, or from a later release.
        #[default]
        Other = "other",

        /// It waits for another service.
        Dependency = "dependency",
        /// It waits for a volume or a host directory.
        Volume = "volume",
        /// No node has room for it. This and the next three are ordered by how close the task is to finding a node.
        Resources = "resources",
        /// Its host ports are taken on all nodes.
        Ports = "ports",
        /// No node matches its constraints, its platform or its limit per node.
        Constraints = "constraints",
        /// No node takes tasks.
        NoNode = "no-node",
        NodeDown = "node-down",
        /// Going on would leave fewer replicas than `min_available`.
        MinAvailable = "min-available",
        /// Its container runs, and has not passed its health check or readiness probe.
        NotReady = "not-ready",
        Paused = "paused",
        Stopped = "stopped",
        /// A restore holds it.
        Restore = "restore",

        /// The registry wants other credentials. Some registries also say that of an image that does not exist.
        ImageRefused = "image-refused",
        ImageMissing = "image-missing",
        /// Its command does not exist, or is not executable.
        CannotExec = "cannot-exec",
        /// Its command has exited by itself.
        Exited = "exited",
        OutOfMemory = "out-of-memory",
        /// It was stopped because a health check, a liveness probe or a hook has failed.
        Unhealthy = "unhealthy",
        /// Its container vanished with its host, as in a power cut.
        ContainerLost = "container-lost",
        LeaseExpired = "lease-expired",
        /// The kernel could not freeze or thaw its container.
        Freezer = "freezer",
        JobFailed = "job-failed",
        /// Nothing has happened for as long as the deploy allows.
        Timeout = "timeout",
        /// A container's version of a project file was kept.
        FileConflict = "file-conflict",
        /// No node serves the routes.
        NoProxy = "no-proxy",
        /// A route's host has no valid certificate.
        Certificate = "certificate",

        CanaryPromoted = "canary-promoted",
        CanaryRejected = "canary-rejected",
        /// The canary analysis has too few requests for a verdict.
        CanaryUndecided = "canary-undecided",
    }
}

impl Cause {
    pub fn with(self, text: impl Into<String>) -> Reason {
        Reason { cause: self, text: text.into() }
    }

    pub fn is_other(&self) -> bool {
        *self == Self::Other
    }
}

impl From<String> for Cause {
    fn from(name: String) -> Self {
        Self::named(&name).unwrap_or_default()
    }
}

impl From<Cause> for &'static str {
    fn from(cause: Cause) -> Self {
        cause.name()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Reason {
    #[ts(type = "string")]
    pub cause: Cause,
    pub text: String,
}

impl Reason {
    /// The same cause with another text, such as one that names the object.
    #[must_use]
    pub fn reworded(self, reword: impl FnOnce(String) -> String) -> Self {
        Self { cause: self.cause, text: reword(self.text) }
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Cause::Other.with(text)
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        Cause::Other.with(text)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_travels_by_its_name_and_an_unknown_one_is_other() {
        for cause in Cause::ALL {
            let json = serde_json::to_string(cause).unwrap();
            assert_eq!(json, format!("\"{}\"", cause.name()));
            assert_eq!(serde_json::from_str::<Cause>(&json).unwrap(), *cause);
        }
        assert_eq!(serde_json::from_str::<Cause>("\"from-a-later-release\"").unwrap(), Cause::Other);
    }
}
