//! Bounds what the files of a stack expand to.
//!
//! Aliases, `extends`, `include`, variables, environment files, port ranges and references to declarations each multiply
//! their input, and they multiply each other. So they all draw on one budget for the whole stack. The text of each file
//! is free once.

use super::value::{Node, Value};
use std::collections::BTreeSet;

/// Bytes that a stack may expand to. A deployment is limited to 3 MiB of specs, and the reader holds a few copies.
pub(crate) const EXPANDED_BYTES_MAX: usize = 8 << 20;
/// What one value counts beside its text.
pub(crate) const VALUE_BYTES: usize = 48;

#[derive(Debug, Default)]
pub(crate) struct Budget {
    spent: usize,
    files: BTreeSet<String>,
}

impl Budget {
    pub fn spend(&mut self, bytes: usize) {
        self.spent = self.spent.saturating_add(bytes);
    }

    pub fn is_exceeded(&self) -> bool {
        self.spent > EXPANDED_BYTES_MAX
    }

    /// The cost of reading `bytes` from `source`: nothing the first time.
    pub fn cost_of_reading(&mut self, source: &str, bytes: usize) -> usize {
        if self.files.insert(source.to_owned()) { 0 } else { bytes }
    }
}

/// The cost of one copy of `node`.
pub(crate) fn cost(node: &Node) -> usize {
    VALUE_BYTES
        + match &node.value {
            Value::Text { text, .. } => text.len(),
            Value::List(items) => items.iter().map(cost).sum(),
            Value::Map(map) => map.0.iter().map(|entry| entry.key.len() + cost(&entry.node)).sum(),
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => 0,
        }
}
