//! One record of the audit log, and the limits of its size.

use crate::WallTime;
use serde::{Deserialize, Serialize};

/// Bytes of a name or a detail.
const TEXT_BYTES_MAX: usize = 256;
/// Bytes of all field names of a record.
const FIELDS_BYTES_MAX: usize = 1024;
/// What a record counts against the limits besides its texts.
const FIXED_BYTES: usize = 64;
/// The prefixes of access tokens, join tokens and unlock keys, which users paste where a name belongs.
const CREDENTIAL_PREFIXES: [&str; 3] = ["SWMAPI-", "SWMTKN-", "SWMKEY-"];

/// Each class has limits of its own, so that frequent records do not evict important ones. Most important first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Class {
    /// A change to the cluster, or access to its keys.
    #[default]
    Cluster,
    /// A change to one host's containers, images, volumes or networks.
    Host,
    /// Access to the inside of a container, an image or a volume.
    Access,
    /// A request that was denied or failed.
    Rejected,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outcome {
    #[default]
    Success,
    Failure,
    /// Not authenticated, or not authorized.
    Denied,
    /// It may have taken effect: the client or the leader went away.
    Unknown,
}

/// How a user was identified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UserKind {
    #[default]
    Anonymous,
    /// By the peer credentials of a Unix socket.
    Unix,
    Token,
    Certificate,
    Node,
}

/// Who sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct User {
    pub kind: UserKind,
    pub name: String,
    /// The Unix account behind a token or `sudo`; may be empty.
    pub login: String,
}

/// One request, or one object that a request changed. It holds names, never values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The position in the log, from 1. Set when the record is appended.
    pub id: u64,
    /// Random. A record that is delivered twice is recognized by it.
    pub key: u64,
    pub class: Class,
    /// By the clock of `node`.
    pub time: WallTime,
    pub user: User,
    /// The client's IP address; empty on a Unix socket.
    pub address: String,
    pub dashboard: bool,
    /// The name of the node that took the request.
    pub node: String,
    /// `KIND.VERB`, such as `service.update`.
    pub action: String,
    pub object: String,
    pub stack: String,
    /// The names of the fields that changed.
    pub fields: Vec<String>,
    pub detail: String,
    pub outcome: Outcome,
    /// The HTTP status of a request that did not succeed, else 0.
    pub status: u16,
    /// How many requests it stands for.
    pub count: u64,
}

impl Record {
    /// Its size as the limits count it; a little more than its encoding.
    pub fn bytes(&self) -> usize {
        let Self { user, address, node, action, object, stack, fields, detail, .. } = self;
        let texts = [&user.name, &user.login, address, node, action, object, stack, detail];
        FIXED_BYTES + texts.into_iter().chain(fields).map(|text| text.len() + 2).sum::<usize>()
    }

    /// The record within the size limits, without control characters and without this cluster's kinds of credentials.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        let Self { user, address, node, action, object, stack, fields, detail, .. } = &mut self;
        let texts = [&mut user.name, &mut user.login, address, node, action, object, stack, detail];
        texts.into_iter().chain(fields.iter_mut()).for_each(sanitize);
        let mut bytes = 0;
        let too_many = fields.iter().position(|field| {
            bytes += field.len() + 2;
            bytes > FIELDS_BYTES_MAX
        });
        if let Some(kept) = too_many {
            // In place of the last one that fits, so that sanitizing again changes nothing.
            fields.truncate(kept - 1);
            fields.push("...".to_owned());
        }
        self
    }
}

fn sanitize(text: &mut String) {
    if let Some(at) = CREDENTIAL_PREFIXES.iter().filter_map(|prefix| text.find(prefix)).min() {
        text.replace_range(at.., "[redacted]");
    }
    if text.len() > TEXT_BYTES_MAX {
        let end = (0..=TEXT_BYTES_MAX - 3).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.replace_range(end.., "...");
    }
    // Also frees the capacity of a long text.
    *text = text.replace(char::is_control, "?");
}
