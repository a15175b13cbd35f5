//! The cluster feature level: which log entries and fields every node understands.
//!
//! A manager stops on a log entry it does not know and drops fields it does not know, so nothing new may be written
//! while an older binary is a member. Each node advertises the highest level it supports. The leader raises the
//! cluster's level once all nodes do, and from then on older binaries cannot join. The level never falls.
//!
//! This binary runs a cluster only at [`LEVEL_MIN`] or above, so code outside the store tests for no lower level. The data
//! of an earlier release still opens: its cluster [is paused](is_paused) until every node is upgraded or removed, and a
//! restore raises the level at once. The store keeps the rules of all levels, because it replays old logs.
//!
//! `docs/internals/formats.md` says what each level adds.

use crate::model::{Node, NodeDescription};
use crate::spec::Refusal;
use crate::store::{Change, Object, ObjectRef, Txn, View};

/// The highest level this binary supports.
pub const LEVEL: u32 = 5;

/// The level of the last release. Nodes that support less are refused.
pub const LEVEL_MIN: u32 = 4;

/// The release that introduced [`LEVEL_MIN`].
pub const RELEASE_MIN: &str = "0.4.0";

/// The engine label in which a node advertises its level. A new field would not do: older managers would drop it, and
/// their stores would then differ from the others'.
pub const LABEL: &str = "swarm.feature-level";

/// Nodes named in one error at most.
const NAMED_MAX: usize = 10;

/// The description with this binary's level, unless it has a lower one already, as that of a binary on trial has.
pub fn advertise(mut description: NodeDescription) -> NodeDescription {
    let limit = description.engine_labels.get(LABEL).and_then(|level| level.parse().ok());
    description.engine_labels.insert(LABEL.to_owned(), limit.unwrap_or(LEVEL).clamp(1, LEVEL).to_string());
    description
}

fn advertised(description: &NodeDescription) -> u32 {
    description.engine_labels.get(LABEL).and_then(|level| level.parse().ok()).unwrap_or(1)
}

/// The highest level that the node supported when it last asked for a session.
pub fn supported_by(node: &Node) -> u32 {
    node.description.as_ref().map_or(1, advertised)
}

/// Whether the node was last seen with a release that is refused.
pub fn is_too_old(node: &Node) -> bool {
    node.description.as_ref().is_some_and(|description| advertised(description) < LEVEL_MIN)
}

/// The cluster's level.
pub fn level(view: &View) -> u32 {
    view.cluster().map_or(1, |cluster| cluster.feature_level.max(1))
}

/// Whether the entries and fields of level 2 may be written.
pub fn active(view: &View) -> bool {
    level(view) >= 2
}

/// Whether the cluster is below [`LEVEL_MIN`]. Its leader then opens no session and decides nothing, so the containers stay
/// as they are, and managers of an earlier release can still read the log.
pub fn is_paused(view: &View) -> bool {
    view.cluster().is_some() && level(view) < LEVEL_MIN
}

/// The nodes that keep the cluster below the level `needed`, as a list for a message. `None` if there are none.
fn names_below(view: &View, needed: u32) -> Option<String> {
    let outdated = view.nodes().filter(|node| supported_by(node) < needed);
    let mut names: Vec<String> = outdated.map(|node| node.display_name()).collect();
    names.sort();
    match names.len() {
        0 => None,
        1..=NAMED_MAX => Some(names.join(", ")),
        all => Some(format!("{} and {} more", names[..NAMED_MAX].join(", "), all - NAMED_MAX)),
    }
}

/// Why the cluster [is paused](is_paused), with the nodes that it waits for. `None` if it is not.
pub fn pause_reason(view: &View) -> Option<String> {
    if !is_paused(view) {
        return None;
    }
    Some(match names_below(view, LEVEL_MIN) {
        Some(names) => {
            format!("the cluster is paused, because these nodes last ran a release before {RELEASE_MIN}: {names}")
        }
        None => "the cluster is paused for a moment, while its feature level is raised".to_owned(),
    })
}

/// Rejects a user's write while the cluster is paused, unless it changes or removes a node, which may end the pause.
pub fn admit_write(view: &View, txn: &Txn) -> Result<(), Refusal> {
    let concerns_node =
        |change: &Change| matches!(change, Change::Replace(Object::Node(_)) | Change::Delete(ObjectRef::Node(_)));
    match pause_reason(view) {
        Some(reason) if !txn.changes.is_empty() && !txn.changes.iter().any(concerns_node) => Err(Refusal::NotNow(
            format!("{reason}; upgrade swarm on those hosts, or remove the lost ones with \"swarm node rm --force\""),
        )),
        Some(_) | None => Ok(()),
    }
}

/// Rejects the session of a node that is too old, and every session while the cluster is paused.
pub fn admit_session(view: &View, description: &NodeDescription) -> Result<(), Refusal> {
    if advertised(description) < LEVEL_MIN {
        return Err(Refusal::Forbidden(format!(
            "node {} runs a release before {RELEASE_MIN}: install the leader's release on it, and reboot it",
            description.hostname
        )));
    }
    pause_reason(view).map_or(Ok(()), |reason| Err(Refusal::NotNow(reason)))
}

/// Rejects the request for `what` unless level 2 is [`active`], and names the nodes to upgrade.
pub fn require(view: &View, what: &str) -> Result<(), Refusal> {
    require_level(view, 2, what)
}

/// As [`require`], for any level.
pub fn require_level(view: &View, needed: u32, what: &str) -> Result<(), Refusal> {
    // The request that creates the cluster also sets its level.
    if level(view) >= needed || view.cluster().is_none() {
        return Ok(());
    }
    let remedy = match names_below(view, needed) {
        Some(names) => format!("upgrade or remove these nodes: {names}"),
        None => "all nodes are upgraded and the feature level is about to be raised: try again".to_owned(),
    };
    Err(Refusal::NotNow(format!(
        "{what} needs cluster feature level {needed}, and the level is {}; {remedy}",
        level(view)
    )))
}

/// Rejects a joining node whose binary supports only level `supported`; binaries of level 1 send 0.
pub fn admit(view: &View, supported: u32) -> Result<(), Refusal> {
    let (supported, needed) = (supported.max(1), level(view).max(LEVEL_MIN));
    if supported >= needed {
        return Ok(());
    }
    Err(Refusal::Forbidden(format!(
        "this host supports feature level {supported} and the cluster needs level {needed}: upgrade swarm on this host, \
         then join again"
    )))
}

/// The change that raises the cluster to the highest level that every node supports.
pub fn raise(view: &View) -> Option<Change> {
    view.cluster().filter(|_| level(view) < LEVEL)?;
    let common = view.nodes().map(|node| supported_by(node)).min()?.min(LEVEL);
    (common > level(view)).then_some(Change::FeatureLevel { level: common })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_can_advertise_a_lower_level_than_its_binary_supports_but_no_higher_one() {
        for (set, advertised) in [("1", 1), ("99", LEVEL), ("nonsense", LEVEL)] {
            let engine_labels = [(LABEL.to_owned(), set.to_owned())].into();
            let description = advertise(NodeDescription { engine_labels, ..NodeDescription::default() });
            assert_eq!(description.engine_labels[LABEL], advertised.to_string());
        }
    }
}
