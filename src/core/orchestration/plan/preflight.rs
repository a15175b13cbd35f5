//! Checks before an update stops a running task: its replacement must be able to start.
//!
//! The task's node pulls the new image first, and a task that is bound to a volume is stopped only while its node
//! would take the replacement. Nothing here stops a task.

use super::{Plan, sidecars};
use crate::model::{ImagePull, Node, NodeState, PullPolicy, Service, Task, TaskState};
use crate::store::{Change, View};
use crate::{Reason, group, spec, volume};
use std::sync::Arc;

/// Slots beyond the next batch whose nodes pull already. Enough to hide a pull behind the slots before it, and few
/// enough that a large cluster does not ask the registry all at once.
pub(super) const PULL_AHEAD: usize = 16;

/// How far the node of an outdated task is with the new image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Pull {
    NotNeeded,
    Pending,
    Done,
    Failed(Reason),
}

/// Why the update must leave `old` alone for now, though other slots may go on.
pub(super) fn blocker(view: &View, service: &Service, old: &Task) -> Option<String> {
    if let Some(reason) = sidecars::blocker(view, service, old) {
        return Some(reason);
    }
    let node = view.node(old.node?).filter(|_| old.slot != 0 && volume::is_live(old))?;
    let is_kept = |claim: &volume::Claim| {
        let mounted = spec::local_volumes(old).into_iter().find(|mounted| mounted.id == claim.id);
        mounted.is_some_and(|mounted| spec::is_opted_out(&service.spec.task.container, mounted.source).is_some())
    };
    if let Some(claim) = volume::anchor(view, old).filter(is_kept) {
        let obstacle = volume::obstacle(view, node.id).or_else(|| misfit(view, service, old, node))?;
        return Some(volume::waiting_for(view, &claim.name, node.id, obstacle));
    }
    let is_still_bound = |_: &crate::NodeId| {
        spec::writes_host_directory(&service.spec.task.container)
            || group::writers(view, service).next().is_some()
            || !group::path_nodes(service).is_empty()
    };
    if let Some(host) =
        volume::host_anchor(view, old).filter(is_still_bound).or_else(|| volume::sidecar_anchor(view, old))
        && let Some(obstacle) = volume::obstacle(view, host)
    {
        return Some(format!("waiting for its host directory on {}, which {obstacle}", view.node_name(host)));
    }
    // The task could not be stopped, and would run beside its replacement.
    match node.status.state {
        NodeState::Down | NodeState::Disconnected => {
            Some(format!("waiting for node {}, which {}", node.display_name(), volume::obstacle(view, node.id)?))
        }
        NodeState::Ready | NodeState::Unknown => None,
    }
}

/// Why the replacement of `old` could never run on `node`, whatever else stops there.
fn misfit(view: &View, service: &Service, old: &Task, node: &Node) -> Option<&'static str> {
    let new = Task { spec: Arc::new(service.spec.task.clone()), ..old.clone() };
    let (wants, has) = (&new.spec.resources.reservations, &node.description.as_ref()?.resources);
    let is_elsewhere =
        |claim: &volume::Claim| view.volume(claim.id).is_some() && volume::home(view, &new, claim) != old.node;
    if !crate::constraint::fits(&new.spec.placement, node) {
        Some("does not meet the new constraints")
    } else if wants.nano_cpus > has.nano_cpus || wants.memory_bytes > has.memory_bytes {
        Some("is too small for the new reservations")
    } else {
        volume::claims(view, &new).iter().any(is_elsewhere).then_some("does not have the service's other volume")
    }
}

/// The state of the pull on the node of `old`; asks for it if nobody has yet.
pub(super) fn pull(view: &View, service: &Service, old: &Task, plan: &mut Plan) -> Pull {
    let new = &service.spec.task;
    let is_new = |image: &&String| !old.spec.container.init_images().any(|it| it == *image);
    let init_images: Vec<String> = new.container.init_images().filter(is_new).cloned().collect();
    let may_be_missing = !init_images.is_empty()
        || new.container.image != old.spec.container.image
        || new.container.pull_policy == PullPolicy::Always;
    let node = old.node.and_then(|id| view.node(id)).filter(|node| {
        // A node that the replacement cannot run on may have no image for its platform.
        crate::constraint::fits(&new.placement, node)
    });
    let Some(node) = node.filter(|_| may_be_missing && old.status.state == TaskState::Running) else {
        return Pull::NotNeeded;
    };
    let request = service.spec_written.index;
    match old.status.pulled.as_ref().filter(|result| result.request == request) {
        Some(result) if result.error.is_empty() => return Pull::Done,
        Some(result) => {
            let image = init_images.iter().fold(new.container.image.clone(), |all, init| format!("{all} or {init}"));
            let name = node.display_name();
            return Pull::Failed(result.cause.with(format!("cannot pull {image} on node {name}: {}", result.error)));
        }
        None => {}
    }
    if old.pull.as_ref().is_none_or(|asked| asked.request != request) && !plan.is_full() {
        let (image, policy, auth) =
            (new.container.image.clone(), new.container.pull_policy, new.container.pull_auth.clone());
        let restricted = service.token_images.contains(&image);
        let pull = Arc::new(ImagePull { request, image, policy, auth, restricted, init_images });
        plan.add(vec![Change::TaskPull { task: old.id, pull }]);
    }
    Pull::Pending
}

/// What an update under way is waiting for at `old`, if it is one of these checks.
pub(super) fn waiting_for(view: &View, service: &Service, old: &Task) -> Option<String> {
    blocker(view, service, old)
        .or_else(|| Some(format!("pulling {} on node {}", open_pull(service, old)?.image, view.node_name(old.node?))))
}

fn open_pull<'a>(service: &Service, old: &'a Task) -> Option<&'a Arc<ImagePull>> {
    let asked = old.pull.as_ref().filter(|asked| asked.request == service.spec_written.index)?;
    old.status.pulled.as_ref().is_none_or(|result| result.request != asked.request).then_some(asked)
}

/// Whether a node that is up is pulling the image for the service's update.
pub fn is_pulling(view: &View, service: &Service) -> bool {
    let is_pulled_for = |old: &Task| {
        old.is_wanted() && open_pull(service, old).is_some() && old.node.is_some_and(|node| !view.is_node_lost(node))
    };
    super::update::is_under_way(service) && view.tasks_of_service(service.id).any(|old| is_pulled_for(old))
}
