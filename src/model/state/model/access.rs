//! Access tokens: who beside the users of a manager's socket may use the API, and for what. Part of the cluster object.

use crate::{AccessId, WallTime};
use serde::{Deserialize, Serialize};

/// Tokens of a cluster: all of them are written with each change of one.
pub const ACCESS_TOKENS_MAX: usize = 1000;

/// What a token is for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessScope {
    /// Its bearer looks, and changes nothing.
    pub read_only: bool,
    /// Only what is of these stacks; empty is everything.
    pub stacks: Vec<String>,
    /// Only the routes of this external scheduler. Feature level 3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub scheduler: String,
}

/// A token. What its bearer shows is not kept: a digest of the secret, or a certificate made out to the id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    pub id: AccessId,
    /// Unique among them.
    pub name: String,
    pub scope: AccessScope,
    /// SHA-256 of the secret.
    pub digest: [u8; 32],
    pub created: WallTime,
    /// Not valid from here on; `None`: until it is removed.
    pub expires: Option<WallTime>,
}
