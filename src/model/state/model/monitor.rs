//! Problems, and the leader's record of those that have lasted and of the notices about them. Feature level 3.

use super::{Meta, Remedy, RemedyCommand};
use crate::WallTime;
use serde::{Deserialize, Serialize};

/// What a problem is about. Lists of problems are sorted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ProblemKind {
    Quorum,
    Manager,
    Maintenance,
    Node,
    Volume,
    Image,
    Backup,
    Service,
    Route,
    Stack,
    Certificate,
    Store,
    Notification,
}

impl ProblemKind {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Manager => "manager",
            Self::Maintenance => "maintenance",
            Self::Node => "node",
            Self::Volume => "volume",
            Self::Image => "image",
            Self::Backup => "backup",
            Self::Service => "service",
            Self::Route => "route",
            Self::Stack => "stack",
            Self::Certificate => "certificate",
            Self::Store => "store",
            Self::Notification => "notification",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// The object's state could not be determined.
    Unknown,
    /// Degraded, or about to fail.
    Warning,
    /// Requests fail, or data is out of reach.
    Critical,
}

impl Severity {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// Of the node, service or host name; `cluster` for the cluster as a whole.
    pub name: String,
    /// Tells the problems of one object apart, and stays the same while the message changes.
    pub code: String,
    pub severity: Severity,
    pub since: WallTime,
    /// The cause.
    pub message: String,
    pub remedy: String,
    /// Those that the message and the remedy name. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<RemedyCommand>,
    /// The route or the task of a service that has to succeed for the problem to end. Feature level 4.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub part: String,
    /// The object's stack, if it has one.
    pub stack: String,
    /// Problems with one cause have the same group: `KIND/NAME` of the object that is at fault.
    pub group: String,
    /// It comes from the nodes' observations, so only the leader can find it.
    pub is_observed: bool,
    /// The cause is gone, but not for long enough.
    pub is_recovering: bool,
}

impl Problem {
    /// A warning in a group of its own.
    pub fn new(kind: ProblemKind, name: &str, code: &str, since: WallTime, message: String, remedy: String) -> Self {
        Self::advised(kind, name, code, since, message, remedy)
    }

    /// As [`Self::new`], with a remedy that may have commands.
    pub fn advised(
        kind: ProblemKind,
        name: &str,
        code: &str,
        since: WallTime,
        message: String,
        remedy: impl Into<Remedy>,
    ) -> Self {
        let Remedy { text: remedy, commands } = remedy.into();
        Self {
            kind,
            name: name.to_owned(),
            code: code.to_owned(),
            severity: Severity::Warning,
            since,
            message,
            remedy,
            commands,
            part: String::new(),
            stack: String::new(),
            group: format!("{}/{name}", kind.as_str()),
            is_observed: false,
            is_recovering: false,
        }
    }

    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<Remedy>) -> Self {
        let Remedy { text: remedy, commands } = remedy.into();
        Self { remedy, commands, ..self }
    }

    #[must_use]
    pub fn critical_if(self, is_critical: bool) -> Self {
        Self { severity: if is_critical { Severity::Critical } else { self.severity }, ..self }
    }

    /// Puts it into the group of the node with this name.
    #[must_use]
    pub fn caused_by(self, node: Option<&str>) -> Self {
        Self { group: node.map_or(self.group, |node| format!("node/{node}")), ..self }
    }

    /// `KIND/NAME/CODE`.
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.kind.as_str(), self.name, self.code)
    }

    /// Its section of the runbook: `KIND/CODE`.
    pub fn runbook(&self) -> String {
        format!("{}/{}", self.kind.as_str(), self.code)
    }

    /// Whether `target` is its ID, its object as `KIND/NAME`, or its object's name.
    pub fn matches(&self, target: &str) -> bool {
        let id = self.id();
        target == self.name
            || target == id
            || id.strip_suffix(&self.code).and_then(|it| it.strip_suffix('/')) == Some(target)
    }
}

/// Related problems, which are announced together and resolved together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub number: u64,
    pub opened: WallTime,
    /// The most urgent problem when it opened. It names the incident.
    pub first: Problem,
    /// Those that have not cleared.
    pub problems: Vec<Problem>,
    /// False while all of its problems have been muted.
    pub is_announced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoticeEvent {
    Opened,
    Resolved,
    Deployed,
    Test,
    /// An update failed and was rolled back. Feature level 4.
    Failed,
    /// An image is outdated, or cannot be checked. Feature level 4.
    Image,
}

impl NoticeEvent {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Opened => "opened",
            Self::Resolved => "resolved",
            Self::Deployed => "deployed",
            Self::Test => "test",
            Self::Failed => "failed",
            Self::Image => "image",
        }
    }
}

/// One thing to tell. A message to a channel has one or several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub number: u64,
    pub time: WallTime,
    pub event: NoticeEvent,
    /// The number of its incident, or 0.
    pub incident: u64,
    pub title: String,
    /// The one that names the incident comes first.
    pub problems: Vec<Problem>,
    /// Further problems of the incident.
    pub omitted: u64,
}

/// How far one channel has been served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub channel: String,
    /// Tells the channel from an earlier one of its name.
    pub created: WallTime,
    /// The last notice that it has received or did not want. `None` before it has been told of the open incidents.
    pub sent: Option<u64>,
    pub failing_since: Option<WallTime>,
    pub error: String,
}

/// The stored record. Only the leader writes it, and only once there is something to record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorRecord {
    pub meta: Meta,
    pub incidents: Vec<Incident>,
    pub last_incident: u64,
    /// Those that some channel has yet to receive, oldest first.
    pub notices: Vec<Notice>,
    pub last_notice: u64,
    pub deliveries: Vec<Delivery>,
    /// Deploys up to this log index and updates that ended up to this time have their notices.
    pub deployed_index: u64,
    pub deployed_time: WallTime,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_check: Option<ImageCheck>,
}

/// The last daily check for outdated images. All that it lists has been announced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageCheck {
    pub time: WallTime,
    /// The digest that each outdated tag has moved to.
    pub moved: std::collections::BTreeMap<String, String>,
    /// The tags that could not be checked.
    pub failed: Vec<String>,
}

impl MonitorRecord {
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.incidents.iter().flat_map(|incident| &incident.problems)
    }

    /// For a store that has gone back in time. Channels have heard of a future that it does not know, so they are told
    /// again what is open, and numbers go on from above any that they have seen.
    #[must_use]
    pub fn after_recovery(&self, now: WallTime) -> Self {
        let unseen = self.last_notice.max(now.0.unsigned_abs() / 1000);
        let (notices, deliveries) = Default::default();
        Self { notices, deliveries, last_notice: unseen, last_incident: unseen, deployed_time: now, ..self.clone() }
    }

    pub fn delivery(&self, channel: &super::Channel) -> Option<&Delivery> {
        self.deliveries.iter().find(|it| it.channel == channel.name && it.created == channel.created)
    }
}
