//! `/host-paths`: how a manager finds out which nodes have the paths that a project mounts. Not for clients.

use crate::peer::Elsewhere;
use crate::peer::fan_out::{self, DEADLINE};
use crate::server::request::{Call, Outcome, ok};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io::{self, ErrorKind};
use swarm_core::NodeId;
use swarm_core::control::{Deployed, PathContent, PathContents};
use swarm_core::hazard::HostPaths;
use swarm_core::store::View;

pub async fn serve(call: Call) -> Outcome {
    ok(serde_json::json!(contents(call.query.all("path")).await))
}

/// Records where the deploy's new host paths are, and returns what the gate must know of them.
pub(super) async fn locate(call: &Call, view: &View, deployed: &mut Deployed) -> HostPaths {
    // A stack token may not add a host path, and must not learn what the hosts have.
    if call.scope.stacks().is_some() {
        return HostPaths::default();
    }
    let paths = &Vec::from_iter(deployed.new_paths(view));
    let nodes = view.nodes().filter(|node| !paths.is_empty() && fan_out::absence(node.status.state).is_none());
    let answers = fan_out::each(nodes.map(|node| node.id).collect(), |node: NodeId| async move {
        Some((node, tokio::time::timeout(2 * DEADLINE, ask(call, view, node, paths)).await.ok()??))
    });
    let answers = answers.await.into_iter().flatten().collect();
    deployed.locate_paths(view, &answers)
}

async fn ask(call: &Call, view: &View, node: NodeId, paths: &[String]) -> Option<PathContents> {
    if call.ports.cluster.status().node == Some(node) {
        return Some(contents(paths.to_vec()).await);
    }
    let there = Elsewhere::host_paths(node, view.node_name(node));
    let query: Vec<_> =
        paths.iter().map(|path| format!("path={}", utf8_percent_encode(path, NON_ALPHANUMERIC))).collect();
    let answer = fan_out::read(call, &there, &format!("{}?{}", there.path(), query.join("&"))).await;
    serde_json::from_value(answer.ok()?).ok()
}

async fn contents(paths: Vec<String>) -> PathContents {
    let read = move || paths.into_iter().filter_map(|path| content(&path).ok().map(|found| (path, found))).collect();
    // A path's file system may hang for good.
    fsutil::on_own_thread("host-path", read).await.unwrap_or_default()
}

fn content(path: &str) -> io::Result<PathContent> {
    match std::fs::metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(PathContent::Absent),
        Ok(found) if found.is_dir() && std::fs::read_dir(path)?.next().is_none() => Ok(PathContent::EmptyDirectory),
        found => found.map(|_| PathContent::Data),
    }
}
