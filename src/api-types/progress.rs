//! The query and the response of `GET /services/{id}/progress` and `GET /stacks/{id}/progress`.

use crate::ApiError;
use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use swarm_model::progress::Progress;

/// What a client waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Goal {
    #[default]
    Running,
    /// No task is left that runs or will run.
    Ended,
    Paused,
    Unpaused,
    /// The end of this run of a scheduled job.
    Run(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgressQuery {
    pub goal: Goal,
    /// An object version from before the client's change.
    pub since: Option<u64>,
    /// The revision of the stack that the client has deployed.
    pub revision: Option<u64>,
    /// The names of the stack's services that count. Empty: all.
    pub services: Vec<String>,
    pub keeps_conflicts: bool,
    /// The tag of the last response. The server holds the request while its answer is the same.
    pub seen: String,
    /// For how many seconds at most it holds the request.
    pub wait: Option<u64>,
}

impl ProgressQuery {
    /// For a change that was made after the object version `since`.
    pub fn since(since: u64) -> Self {
        Self { since: Some(since), ..Self::default() }
    }

    pub fn of(goal: Goal) -> Self {
        Self { goal, ..Self::default() }
    }

    /// Its query parameters. Those without a value are left out of a request.
    pub fn parameters(&self) -> Vec<(&'static str, Option<String>)> {
        let (goal, run) = match self.goal {
            Goal::Running => (None, None),
            Goal::Ended => (Some("ended"), None),
            Goal::Paused => (Some("paused"), None),
            Goal::Unpaused => (Some("unpaused"), None),
            Goal::Run(iteration) => (None, Some(iteration)),
        };
        let number = |value: Option<u64>| value.map(|number| number.to_string());
        let filled = |text: String| Some(text).filter(|text| !text.is_empty());
        vec![
            ("goal", goal.map(str::to_owned)),
            ("run", number(run)),
            ("since", number(self.since)),
            ("revision", number(self.revision)),
            ("services", filled(self.services.join(","))),
            ("keepConflicts", self.keeps_conflicts.then(|| "1".to_owned())),
            ("seen", filled(self.seen.clone())),
            ("wait", number(self.wait)),
        ]
    }

    /// The inverse of [`Self::parameters`]. `parameter` returns an empty text for one that is absent.
    pub fn read<'a>(parameter: impl Fn(&str) -> &'a str) -> Result<Self, ApiError> {
        let number = |name: &str| match parameter(name) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| ApiError::bad(format!("{name}: {text:?} is not a number"))),
        };
        let goal = match (parameter("goal"), number("run")?) {
            ("" | "running", None) => Goal::Running,
            ("", Some(iteration)) => Goal::Run(iteration),
            ("ended", None) => Goal::Ended,
            ("paused", None) => Goal::Paused,
            ("unpaused", None) => Goal::Unpaused,
            _ => return Err(ApiError::bad("goal: must be running, ended, paused or unpaused, and absent with run")),
        };
        Ok(Self {
            goal,
            since: number("since")?,
            revision: number("revision")?,
            services: parameter("services").split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect(),
            keeps_conflicts: matches!(parameter("keepConflicts"), "1" | "true"),
            seen: parameter("seen").to_owned(),
            wait: number("wait")?,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProgressResponse {
    #[serde(flatten)]
    pub progress: Progress,
    #[serde(flatten)]
    pub warnings: Warnings,
    /// For [`ProgressQuery::seen`].
    pub tag: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_reads_the_query_that_the_client_writes() {
        for goal in [Goal::Running, Goal::Ended, Goal::Paused, Goal::Unpaused, Goal::Run(0)] {
            let services = vec!["shop_web".to_owned(), "shop_db".to_owned()];
            let seen = "1f".to_owned();
            let full = ProgressQuery {
                goal,
                since: Some(0),
                revision: Some(3),
                services,
                keeps_conflicts: true,
                seen,
                wait: Some(5),
            };
            for query in [full, ProgressQuery::of(goal)] {
                let parameters = query.parameters();
                let value = |name: &str| parameters.iter().find(|(known, _)| *known == name)?.1.as_deref();
                assert_eq!(ProgressQuery::read(|name| value(name).unwrap_or_default()), Ok(query));
            }
        }
    }
}
