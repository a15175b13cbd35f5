//! The forecast of what the loss of a host would mean.

use serde::{Deserialize, Serialize};
use ts_rs::TS;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "kebab-case")]
#[ts(rename = "LossOutcome")]
pub enum Outcome {
    NoQuorum,
    DataLost,
    Down,
    CutOff,
    Unknown,
    Degraded,
    Restarts,
    Survives,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
#[ts(rename = "LossKind")]
pub enum Kind {
    Cluster,
    Node,
    Service,
    Volume,
    Directory,
}

impl Kind {
    pub fn effect(self, name: &str, outcome: Outcome, message: impl Into<String>, remedy: impl Into<String>) -> Effect {
        Effect { outcome, kind: self, name: name.to_owned(), message: message.into(), remedy: remedy.into() }
    }
}

/// What happens to one object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "LossEffect")]
pub struct Effect {
    pub outcome: Outcome,
    pub kind: Kind,
    pub name: String,
    pub message: String,
    /// What to do beforehand. Empty if nothing is needed.
    pub remedy: String,
}

/// An item of the response to `GET /loss-plan`.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "LossForecast")]
pub struct Forecast {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub effects: Vec<Effect>,
}
