//! The cluster feature level: which log entries and fields every node understands.
//!
//! A manager stops on a log entry it does not know and drops fields it does not know, so nothing new may be written
//! while an older binary is a member. Each node advertises the highest level it supports. The leader raises the
//! cluster's level once all nodes do, and from then on older binaries cannot join. The level never falls.
//!
//! Level 1 is the first release. Level 2 adds volume records, revivable tasks, image pulls ahead of an update, the
//! settings `ReplaceAfter` and `RestartGrace`, and services' seccomp and AppArmor profiles. Level 3 adds a version to
//! the lists of reserved volumes, the nodes' reports of their volumes, backups, the record of problems, notification
//! channels, quotas, project files, one-off jobs, stacks that expire, the options of routes and of the proxy, DNS-01, the
//! canary analysis, paths through NAT, autonomous services, the balance `nearest`, routed, ipvlan and CNI networks,
//! volume plugins, other runtimes, pods and external schedulers. Level 4 adds the rule that an automatic rollback keeps
//! the stronger value of every guard, a volume record's note that its copy is empty, and Compose's meaning for tasks.
//! Level 5 adds a stack's source and kept guards, the records of removed projects,
//! a stack's last build of an image, replicas that stay with their
//! volume or host directory, scripts that are not repeated, the default backup target, changed passphrases, and the IDs
//! of volume imports.

use crate::model::{Node, NodeDescription, NodeRole};
use crate::spec::Refusal;
use crate::store::{Change, View};

/// The highest level this binary supports.
pub const LEVEL: u32 = 5;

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

/// The highest level that the node supported when it last opened a session.
pub fn supported_by(node: &Node) -> u32 {
    let advertised = node.description.as_ref().and_then(|description| description.engine_labels.get(LABEL));
    advertised.and_then(|level| level.parse().ok()).unwrap_or(1)
}

/// Whether the node would ignore a field that isolates the task or sets its password. A worker can be downgraded after
/// the level has risen.
pub fn would_ignore_isolation(node: &Node, task: &crate::model::Task) -> bool {
    !task.spec.container.host.userns.is_host() && supported_by(node) < 2
        || !task.spec.container.secret_env.is_empty() && supported_by(node) < 4
}

/// The cluster's level.
pub fn level(view: &View) -> u32 {
    view.cluster().map_or(1, |cluster| cluster.feature_level.max(1))
}

/// Whether the entries and fields of level 2 may be written.
pub fn active(view: &View) -> bool {
    level(view) >= 2
}

/// Nodes that keep the cluster below [`LEVEL`].
pub fn outdated(view: &View) -> impl Iterator<Item = &Node> {
    view.nodes().map(|node| &**node).filter(|node| supported_by(node) < LEVEL)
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
    let mut names: Vec<String> =
        outdated(view).filter(|node| supported_by(node) < needed).map(Node::display_name).collect();
    names.sort();
    let remedy = match names.len() {
        0 => "all nodes are upgraded and the feature level is about to be raised: try again".to_owned(),
        1..=NAMED_MAX => format!("upgrade or remove these nodes: {}", names.join(", ")),
        all => format!("upgrade or remove these nodes: {} and {} more", names[..NAMED_MAX].join(", "), all - NAMED_MAX),
    };
    Err(Refusal::NotNow(format!(
        "{what} needs cluster feature level {needed}, and the level is {}; {remedy}",
        level(view)
    )))
}

/// As [`require_level`], for a field that only managers act on and that an older one would drop without harm. A cluster
/// that was restored from an earlier release's backup stays at that level until its lost nodes are removed.
pub fn require_of_managers(view: &View, needed: u32, what: &str) -> Result<(), Refusal> {
    let mut managers = view.nodes().filter(|node| node.raft.is_some() || node.spec.role == NodeRole::Manager);
    if managers.all(|node| supported_by(node) >= needed) { Ok(()) } else { require_level(view, needed, what) }
}

/// Rejects a joining node whose binary supports only level `supported`; binaries of level 1 send 0.
pub fn admit(view: &View, supported: u32) -> Result<(), Refusal> {
    let (supported, needed) = (supported.max(1), level(view));
    if supported >= needed {
        return Ok(());
    }
    Err(Refusal::Forbidden(format!(
        "this host supports feature level {supported} and the cluster is at level {needed}: upgrade swarm on this host, \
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
