//! The state that the list of volumes shows for a copy.

use serde::{Deserialize, Serialize};
use ts_rs::TS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
pub enum CopyState {
    #[serde(rename = "current")]
    Current,
    /// The recorded node has an earlier state of the data.
    #[serde(rename = "outdated")]
    Outdated,
    /// The recorded node has other data.
    #[serde(rename = "replaced")]
    Replaced,
    #[serde(rename = "missing")]
    Missing,
    #[serde(rename = "unreachable")]
    Unreachable,
    /// The volume has no record.
    #[serde(rename = "not placed")]
    NotPlaced,
    /// A candidate that tasks have written to later than to the recorded copy.
    #[serde(rename = "newer copy")]
    Newer,
    /// Any other candidate.
    #[serde(rename = "equal copy")]
    Equal,
    #[serde(rename = "incoming copy")]
    Incoming,
    #[serde(rename = "restored copy")]
    Restored,
    #[serde(rename = "old copy")]
    Old,
    #[serde(rename = "given-up copy")]
    GivenUp,
    #[serde(rename = "separate copy")]
    Separate,
    /// The copy has no stamp that its node can read.
    #[serde(rename = "unknown", other)]
    Unknown,
}

impl CopyState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Outdated => "outdated",
            Self::Replaced => "replaced",
            Self::Missing => "missing",
            Self::Unreachable => "unreachable",
            Self::NotPlaced => "not placed",
            Self::Newer => "newer copy",
            Self::Equal => "equal copy",
            Self::Incoming => "incoming copy",
            Self::Restored => "restored copy",
            Self::Old => "old copy",
            Self::GivenUp => "given-up copy",
            Self::Separate => "separate copy",
            Self::Unknown => "unknown",
        }
    }
}
