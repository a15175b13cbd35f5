//! The hazards for which a change was refused, and how a request accepts them.

use serde::{Deserialize, Serialize};
use ts_rs::TS;

/// The query parameter with one code that the request accepts. It may be repeated.
pub const ACCEPT: &str = "accept";

/// An entry of `Hazards` in the body of an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RefusedHazard {
    /// Text, because a newer manager may know more codes than its client.
    pub code: String,
    /// The name of a service or a stack.
    pub object: String,
    /// What would happen.
    pub message: String,
    /// How to go on without that.
    pub remedy: String,
    /// Whether this caller may accept it.
    pub can_accept: bool,
}

impl RefusedHazard {
    /// The message, with the code.
    pub fn summary(&self) -> String {
        format!("{} ({})", self.message, self.code)
    }

    /// Both ways to go on.
    pub fn hint(&self) -> String {
        let Self { code, remedy, .. } = self;
        match self.can_accept {
            true => format!("{remedy}; or confirm with --accept {code}"),
            false => format!("{remedy}; or have an administrator confirm with --accept {code}"),
        }
    }
}
