//! Runs about data: a few hosts with services that stay up, and users who do little but move, prune, stop and restore.
//! Other runs have too much else going on to reach the states in which a rule about data matters.

use crate::check::Checks;
use crate::controllers::backups;
use crate::user::Action;
use crate::volumes::mount;
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::control::{self, Refusal};
use swarm_core::model::*;
use swarm_core::store::{Change, Event, Object, Txn, View};

pub const GIVEN_UP_RIGHTLY: &str = "the leader gives up a volume only if it is unwritten, or lost and replaceable";

/// With the weight of each.
pub const ACTIONS: [(Action, u32); 7] = [
    (Action::Create, 14),
    (Action::Scale, 16),
    (Action::Force, 2),
    (Action::Remove, 1),
    (Action::Availability, 3),
    (Action::Volume, 40),
    (Action::PruneVolumes, 24),
];

/// For [`Asks::shuttle`](crate::settings::Asks::shuttle). A late request of a move then meets later moves of its volume.
pub const SHUTTLE_ACTIONS: [(Action, u32); 3] = [(Action::Create, 5), (Action::Scale, 20), (Action::Volume, 75)];

/// With a backup target, `db` and `queue` are a stack that is backed up, and `db` has a second volume.
pub fn service(rng: &mut StdRng, view: &View, is_shuttle: bool) -> ServiceSpec {
    let name = if is_shuttle { "queue" } else { ["db", "queue", "ring", "site"][rng.random_range(0..4)] };
    let container = ContainerSpec { image: "runs:1".to_owned(), ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new(name, ServiceMode::Replicated { replicas: 1 }, container);
    spec.task.restart.delay = Duration::from_millis(200);
    let mut data = mount(&if name == "ring" { "ring-{{.Task.Slot}}".to_owned() } else { format!("{name}-data") });
    match (name, &mut data.source) {
        ("ring", MountSource::Volume { labels, .. }) => {
            labels.insert(LABEL_PLACEMENT.to_owned(), PLACEMENT_REPLACEABLE.to_owned());
            spec.mode = ServiceMode::Replicated { replicas: 2 };
            spec.task.placement.replace_after = Some(ReplaceAfter::Delay(Duration::from_secs(2)));
        }
        ("site", MountSource::Volume { no_copy, .. }) => {
            *no_copy = true;
            let (source, image) = ("./site".to_owned(), format!("files@sha256:{}", "0".repeat(64)));
            spec.task.container.files.push(FilesMount {
                source,
                target: data.target.clone(),
                image,
                file: String::new(),
            });
        }
        _ => {}
    }
    spec.task.container.mounts.push(data);
    if view.backup_targets().any(|target| target.access.is_directory()) && matches!(name, "db" | "queue") {
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
        spec.backups.push(backups::policy(&format!("{name}-data"), 1));
        if name == "db" {
            spec.task.container.mounts.push(Mount { target: "/log".to_owned(), ..mount("db-log") });
            spec.backups.push(backups::policy("db-log", 2));
        }
    }
    spec
}

/// Stops a service, or starts it again.
pub fn scale(spec: &mut ServiceSpec) {
    let most = if spec.name == "ring" { 2 } else { 1 };
    if let ServiceMode::Replicated { replicas } = &mut spec.mode {
        *replicas = if *replicas == 0 { most } else { 0 };
    }
}

/// Moves the volume to the other of two nodes, or cancels its move at the cutover.
pub fn shuttle(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    let volume = view.volumes().next()?;
    if volume.cutover().is_some() {
        return rng.random_bool(0.7).then(|| control::volume::cancel_move(view, &volume.name, "cancelled", now));
    }
    let to = view.nodes().find(|node| node.id != volume.node)?.id;
    Some(control::volume::start_move(view, &volume.name, to, now))
}

/// Most tasks leave their project files as they are.
pub fn writes(task: &Task) -> bool {
    task.spec.container.files.is_empty() || task.id.0.is_multiple_of(3)
}

impl Checks {
    /// Follows a decision that the leader has made on `view`. The other replicas may fail at any time after it.
    pub fn release_decided(&mut self, view: &View, change: &Change) {
        let Change::Replace(Object::Volume(new)) = change else { return };
        let old = view.volume(new.id).filter(|_| new.is_released() && new.name.starts_with("ring"));
        let Some(old) = old else { return };
        let Some(ring) = view.service_by_name(&old.owner) else {
            if !old.is_released() {
                self.fail(GIVEN_UP_RIGHTLY, format!("{} has no service", new.name));
            }
            return;
        };
        let mut up = view.tasks_of_service(ring.id).filter(|task| task.is_wanted() && task.is_up());
        if !up.any(|task| task.node.is_some_and(|node| !view.is_node_lost(node))) {
            self.fail(GIVEN_UP_RIGHTLY, format!("{} has no replica to copy from", new.name));
        }
    }

    /// Follows an entry that no user has written.
    pub fn released_by_leader(&mut self, before: &View, events: &[Event]) {
        for event in events {
            let Event::Updated { old: Object::Volume(old), new: Object::Volume(new) } = event else { continue };
            if old.is_released() || !new.is_released() {
                continue;
            }
            let name = &old.name;
            // A user may remove the service while the decision is on its way.
            let is_right = if name.starts_with("ring") {
                before.is_node_lost(old.node)
            } else {
                name.starts_with("site")
                    && !old.current.as_ref().is_some_and(|it| self.volumes.was_reported(name, it.lineage))
            };
            if !is_right {
                self.fail(GIVEN_UP_RIGHTLY, format!("{name} on node {:.8}", old.node));
            }
            self.exemptions.excuse([
                ("a replaceable volume was given up", name.starts_with("ring")),
                ("project files were given up before a write to them was reported", self.volumes.newest(name) > 0),
                ("unwritten project files were given up", true),
            ]);
            self.volumes.release(name);
            self.recovery.checkpoints.clear();
        }
    }
}
