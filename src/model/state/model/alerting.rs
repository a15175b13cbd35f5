//! Who is notified, and which problems are muted. Part of the cluster object, from feature level 3.

use super::{Notice, NoticeEvent, Problem, Severity};
use crate::{Sensitive, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerting {
    /// Sorted by name.
    pub channels: Vec<Channel>,
    pub mutes: Vec<Mute>,
    /// What messages call the cluster, and a URL that they end with. Empty if not set. Feature level 4.
    #[serde(default)]
    pub cluster_name: String,
    #[serde(default)]
    pub link: String,
    /// The leader looks for outdated images daily. Feature level 4.
    #[serde(default)]
    pub outdated_images: bool,
}

impl Alerting {
    pub fn channel(&self, name: &str) -> Option<&Channel> {
        self.channels.iter().find(|channel| channel.name == name)
    }

    /// When the problem stops being muted, if it is.
    pub fn muted_until(&self, problem: &Problem, now: WallTime) -> Option<WallTime> {
        self.mutes.iter().filter(|mute| mute.until > now && problem.matches(&mute.target)).map(|mute| mute.until).max()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    /// See [`Problem::matches`].
    pub target: String,
    pub until: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChannelKind {
    Webhook,
    Slack,
    Discord,
    Ntfy,
    Alertmanager,
    Email,
    /// Gets a request at regular intervals, and no notices.
    Heartbeat,
}

impl ChannelKind {
    pub const ALL: [Self; 7] =
        [Self::Webhook, Self::Slack, Self::Discord, Self::Ntfy, Self::Alertmanager, Self::Email, Self::Heartbeat];

    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::Alertmanager => "alertmanager",
            Self::Email => "email",
            Self::Heartbeat => "heartbeat",
        }
    }
}

/// A receiver of notifications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    pub name: String,
    pub kind: ChannelKind,
    pub address: Sensitive<String>,
    /// The signing key of a webhook; for other HTTP channels a bearer token, or empty.
    pub secret: Sensitive<String>,
    /// The sender and the recipients of e-mail.
    pub from: String,
    pub to: Vec<String>,
    pub critical_only: bool,
    pub deploys: bool,
    /// Between two heartbeats.
    pub interval: Duration,
    pub created: WallTime,
}

impl Channel {
    /// One that gets every problem and no deploys.
    pub fn new(name: &str, kind: ChannelKind, address: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            address: Sensitive::new(address.to_owned()),
            secret: Sensitive::default(),
            from: String::new(),
            to: Vec::new(),
            critical_only: false,
            deploys: false,
            interval: Duration::from_secs(60),
            created: WallTime(0),
        }
    }

    pub fn wants_images(&self) -> bool {
        !self.critical_only && !matches!(self.kind, ChannelKind::Heartbeat | ChannelKind::Alertmanager)
    }

    pub fn wants(&self, notice: &Notice) -> bool {
        match notice.event {
            _ if self.kind == ChannelKind::Heartbeat => false,
            NoticeEvent::Test => true,
            NoticeEvent::Image => self.wants_images(),
            NoticeEvent::Deployed => self.deploys,
            NoticeEvent::Failed => self.deploys || !self.critical_only,
            NoticeEvent::Opened | NoticeEvent::Resolved => {
                !self.critical_only || notice.problems.iter().any(|problem| problem.severity == Severity::Critical)
            }
        }
    }
}
