//! The volumes that stand for a path of a project, such as `./data`. Under Compose no Docker command deletes such a
//! directory, so no prune takes its volume, and a removal must be confirmed. That outlasts the project.
//!
//! A volume that a task has created has the label. One that was imported or restored may not, and no label knows when a
//! preview expires, so the leader also tells the nodes.

use crate::WallTime;
use crate::model::{LABEL_PROJECT_PATH, Labels, MountSource, stack_of};
use crate::store::View;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// For how long such a volume is protected. A later value protects for longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Retention {
    /// It is a preview's.
    Until(WallTime),
    Forever,
}

/// By volume name.
pub type Retentions = BTreeMap<String, Retention>;

/// Records the retention, unless the volume has a longer one: a preview does not make earlier data disposable.
pub fn extend(all: &mut Retentions, name: String, retention: Retention) {
    let known = all.entry(name).or_insert(retention);
    *known = retention.max(*known);
}

/// The volumes of this kind that the services mount.
pub fn retentions(view: &View) -> Retentions {
    let mut all = Retentions::new();
    for service in view.services().filter(|service| !service.removing) {
        for mount in &service.spec.task.container.mounts {
            let MountSource::Volume { name, labels, .. } = &mount.source else { continue };
            if labels.contains_key(LABEL_PROJECT_PATH) {
                let stack = stack_of(&service.spec.labels).and_then(|stack| view.stack_by_name(stack));
                let expires = stack.and_then(|stack| stack.expires);
                extend(&mut all, name.clone(), expires.map_or(Retention::Forever, Retention::Until));
            }
        }
    }
    all
}

/// Whether a node protects a volume with these labels, for which the leader has sent this `retention`.
pub fn is_protected(labels: &Labels, retention: Option<Retention>, now: WallTime) -> bool {
    retention.map_or_else(|| labels.contains_key(LABEL_PROJECT_PATH), |retention| retention > Retention::Until(now))
}

#[cfg(test)]
mod tests {
    use super::super::{Expected, Reservations};
    use super::*;

    fn path_label() -> Labels {
        [(LABEL_PROJECT_PATH.to_owned(), "./data".to_owned())].into()
    }

    #[test]
    fn a_node_protects_them_after_the_project_is_gone_until_a_preview_expires() {
        let list = |entries: &[(&str, Retention)]| Expected {
            project_data: entries.iter().map(|(name, retention)| ((*name).to_owned(), *retention)).collect(),
            ..Expected::default()
        };
        let preview = Retention::Until(WallTime(10));
        let mut node = Reservations::default();
        node.update(list(&[("preview", preview), ("kept", preview), ("removed", Retention::Forever)]), |_| false);
        node.update(list(&[("kept", Retention::Forever), ("imported", Retention::Forever)]), |name| name != "removed");
        node.update(list(&[("imported", preview)]), |_| true);
        node.update(list(&[]), |_| true);
        let protects = |name: &str, labels: Labels, now| {
            is_protected(&labels, node.project_data.get(name).copied(), WallTime(now))
        };
        assert!(protects("preview", path_label(), 9) && !protects("preview", path_label(), 10));
        assert!(protects("kept", path_label(), 10) && protects("imported", Labels::new(), 10));
        assert!(protects("unlisted", path_label(), 10) && !protects("removed", Labels::new(), 10));
    }
}
