//! The state shared while a compose tree is converted into a stack.

use super::accessors;
use super::local_mounts::LocalMount;
use super::origin::Origins;
use super::report::{Report, closest};
use super::value::{Node, Pos};
use std::collections::BTreeSet;
use swarm_model::model::{LABEL_NAMESPACE, Labels};

/// Errors after which no similar name is suggested. Each suggestion reads every declaration.
const SUGGESTIONS_MAX: usize = 20;

/// What the conversion of a stack works with.
pub(crate) struct Context<'a> {
    pub root: &'a Node,
    pub stack: &'a str,
    pub origins: &'a Origins,
    /// Keys of the services whose completion another waits for.
    pub awaited: BTreeSet<&'a str>,
    pub local_mounts: Vec<LocalMount>,
    pub report: &'a mut Report,
    /// Keys of networks that services use.
    pub used_networks: BTreeSet<String>,
    pub used_secrets: BTreeSet<String>,
    pub used_configs: BTreeSet<String>,
}

/// Compose allows dots, any last character and any length in a service's key. A service's name does not; the key stays
/// its alias.
pub fn compose_service_name(stack: &str, key: &str) -> String {
    const NAME_BYTES_MAX: usize = 63;
    let name = format!("{stack}_{}", key.replace('.', "-").trim_end_matches(['-', '_']));
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    // A hash that no release changes.
    let suffix = format!("-{:08x}", swarm_model::VolumeId::of(&name).0 >> 96);
    format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
}

impl Context<'_> {
    /// The declaration `key` of `section`; an error at `at` when there is none.
    pub fn declared(&mut self, section: &str, key: &str, at: &Node, path: &str) -> Option<&Node> {
        let members = self.root.get(section).map_or(&[][..], Node::entries);
        if let Some(entry) = members.iter().find(|entry| entry.key == key) {
            return Some(&entry.node);
        }
        let candidates = if self.report.errors() < SUGGESTIONS_MAX { members } else { &[] };
        let hint = match closest(key, candidates.iter().map(|entry| entry.key.as_str())) {
            Some(meant) => format!("did you mean {meant}?"),
            // A service that is extended brings nothing of its file along but itself.
            None if at.pos.file != self.root.pos.file => {
                format!("add it under {section}: in {}", self.report.place(Pos { line: 0, ..self.root.pos }))
            }
            None => format!("add it under the top-level {section}: key"),
        };
        self.report.error(at.pos, path, format!("{key} is not declared in {section} ({hint})"));
        None
    }

    /// The full name of the service `key`.
    pub fn service_name(&self, key: &str) -> String {
        match self.report.is_compose() {
            true => compose_service_name(self.stack, key),
            false => format!("{}_{key}", self.stack),
        }
    }

    /// The final name of what is declared as `key`.
    pub fn full_name(&self, section: &str, key: &str) -> String {
        let declared = self.root.get(section).and_then(|members| members.get(key));
        let named = declared.and_then(|node| node.get("name")).and_then(Node::as_text).filter(|name| !name.is_empty());
        named.map_or_else(|| format!("{}_{key}", self.stack), str::to_owned)
    }

    /// [`Self::full_name`] for one use by a service, charged to the budget.
    pub fn reference(&mut self, section: &str, key: &str, pos: Pos, path: &str) -> Option<String> {
        self.report.spend(0, pos, path)?;
        let name = self.full_name(section, key);
        self.report.spend(name.len(), pos, path).map(|()| name)
    }

    /// Labels of `node`, and the stack's.
    pub fn labels(&self, node: Option<&Node>) -> Labels {
        let mut labels = accessors::pairs(node);
        labels.insert(LABEL_NAMESPACE.to_owned(), self.stack.to_owned());
        labels
    }
}
