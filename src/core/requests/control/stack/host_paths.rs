//! Finds the node that already has the host paths of a project, such as the `/srv/postgres` of its time under Compose.

use super::Deployed;
use crate::hazard::{Harm, Hazard, HostPaths, PathDoubt};
use crate::model::{PathNodes, Service, ServiceSpec};
use crate::store::{Change, Object, View};
use crate::{NodeId, group, spec};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many sets of paths a service remembers.
const PATH_SETS_MAX: usize = 10;

/// What a node has at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PathContent {
    Absent,
    EmptyDirectory,
    Data,
}

/// One node's answer. A path that it could not read is missing.
pub type PathContents = BTreeMap<String, PathContent>;

/// With whether each is read-only, so that the written ones come first.
fn paths(spec: &ServiceSpec) -> BTreeSet<(bool, String)> {
    spec::host_paths(&spec.task.container).map(|(mount, path)| (mount.read_only, path)).collect()
}

/// Asking again later would find what the service itself has left on the nodes that it happened to run on.
fn has_new_paths(view: &View, service: &Service) -> bool {
    group::can_join(service) && view.service(service.id).is_none_or(|old| paths(&old.spec) != paths(&service.spec))
}

impl Deployed {
    fn with_new_paths(&mut self, view: &View) -> impl Iterator<Item = &mut Arc<Service>> {
        let written = self.txns.iter_mut().flat_map(|txn| &mut txn.changes).filter_map(|change| match change {
            Change::Create(Object::Service(service)) | Change::Replace(Object::Service(service)) => Some(service),
            _other => None,
        });
        written.filter(|service| has_new_paths(view, service))
    }

    /// The paths to ask the nodes about for [`Self::locate_paths`].
    pub fn new_paths(&mut self, view: &View) -> BTreeSet<String> {
        self.with_new_paths(view).flat_map(|service| paths(&service.spec)).map(|(_, path)| path).collect()
    }

    /// Records [`Service::path_nodes`], and returns what the gate must know of the answers.
    pub fn locate_paths(&mut self, view: &View, answers: &BTreeMap<NodeId, PathContents>) -> HostPaths {
        let mut hazards = Vec::new();
        for service in self.with_new_paths(view) {
            let nodes = locate(view, &service.spec, answers, &mut hazards);
            let stays = |id: &NodeId| {
                view.node(*id).is_some_and(|it| crate::constraint::fits(&service.spec.task.placement, it))
            };
            let paths: Vec<String> = paths(&service.spec).into_iter().map(|(_, path)| path).collect();
            if let Some(home) = service.host_node.filter(|home| !nodes.contains(home) && stays(home))
                && let Some(there) = nodes.first().filter(|_| spec::writes_host_directory(&service.spec.task.container))
            {
                let doubt =
                    PathDoubt::ApartFromService { path_on: view.node_name(*there), service_on: view.node_name(home) };
                hazards.push(Hazard::of(&service.spec, Harm::HostPathUnclear { path: paths.join(", "), doubt }));
            }
            if !paths.is_empty() {
                let known = &mut Arc::make_mut(service).path_nodes;
                known.retain(|it| it.paths != paths);
                known.push(PathNodes { paths, nodes });
                known.drain(..known.len().saturating_sub(PATH_SETS_MAX));
            }
        }
        let answered = answers.values().flat_map(|contents| contents.keys());
        let has_data = |path: &String| answers.values().any(|contents| contents.get(path) == Some(&PathContent::Data));
        HostPaths { hazards, empty: answered.filter(|path| !has_data(path)).cloned().collect() }
    }
}

fn locate(
    view: &View,
    spec: &ServiceSpec,
    answers: &BTreeMap<NodeId, PathContents>,
    hazards: &mut Vec<Hazard>,
) -> Vec<NodeId> {
    let all: Vec<NodeId> =
        view.nodes().filter(|it| crate::constraint::fits(&spec.task.placement, it)).map(|it| it.id).collect();
    let mut chosen: Vec<NodeId> = Vec::new();
    for (is_read_only, path) in paths(spec).into_iter().filter(|_| all.len() > 1) {
        let content = |node: &NodeId| answers.get(node)?.get(&path).copied();
        let best = all.iter().filter_map(content).max();
        let silent = all.iter().find(|node| content(node).is_none() && best != Some(PathContent::Data));
        let unclear = |doubt| Hazard::of(spec, Harm::HostPathUnclear { path: path.clone(), doubt });
        hazards.extend(silent.map(|node| unclear(PathDoubt::Unanswered(view.node_name(*node)))));
        // What every host has of its own is no doubt about where the project's data is.
        let is_contested = !is_read_only && best == Some(PathContent::Data) && !spec::belongs_to_host(&path);
        let is_everywhere = all.iter().filter_map(content).min() == best;
        if is_everywhere && !is_contested {
            continue;
        }
        let having: Vec<NodeId> = all.iter().copied().filter(|node| content(node) == best).collect();
        let names = having.iter().take(3).map(|node| view.node_name(*node)).collect::<Vec<_>>().join(" and ");
        let both: Vec<NodeId> = having.into_iter().filter(|node| chosen.is_empty() || chosen.contains(node)).collect();
        if both.is_empty() {
            hazards.push(unclear(PathDoubt::ApartFromOtherPath(names)));
            continue;
        }
        if both.len() > 1 && is_contested {
            hazards.push(unclear(PathDoubt::SeveralCopies(names.clone())));
        }
        if is_everywhere {
            continue;
        }
        tracing::info!(service = spec.name, path, nodes = names, "only some nodes have a host path");
        chosen = both;
    }
    chosen
}
