//! The daemon's own executable on one node, for `swarm upgrade`.

use super::{Answer, Archive, BinaryOffer, SelfCheck, Upload};
use serde::{Deserialize, Serialize};

/// A node's response to a [`BinaryOffer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BinaryVerdict {
    /// It runs that binary already.
    Current,
    Accepts,
    /// With the reason and the remedy.
    Declines(String),
}

/// Stages binaries on a node. Only an upgrade run in the store makes the node install one.
pub trait Binaries: Send + Sync + 'static {
    /// Changes nothing.
    fn consider<'a>(&'a self, offer: &'a BinaryOffer) -> Answer<'a, BinaryVerdict>;

    /// Keeps `content` if it matches the offer and passes its self-check. It replaces any other staged binary.
    fn stage<'a>(&'a self, offer: &'a BinaryOffer, content: Upload) -> Answer<'a, SelfCheck>;

    /// The content of a staged binary.
    fn export<'a>(&'a self, sha256: &'a str) -> Answer<'a, Archive>;

    /// Removes a staged binary, if it is there.
    fn discard<'a>(&'a self, sha256: &'a str) -> Answer<'a, ()>;
}
