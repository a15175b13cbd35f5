//! Predicts what taking a node away does to the services on it.

use super::{replicas, serving};
use crate::model::*;
use crate::scheduler::{self, NodeTable};
use crate::standby::{self, switch_over};
use crate::store::View;
use crate::{NodeId, ServiceId, WallTime, volume};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The effect of a step on one node.
#[derive(Debug, Default)]
pub(crate) struct Forecast {
    pub services: Vec<ServiceBaseline>,
    /// Services that will have no replica that serves, each with a sentence for the operator.
    pub outages: Vec<(ServiceId, String)>,
    /// Why the node should not be drained; `force` overrides them.
    pub obstacles: Vec<Obstacle>,
}

/// A reason not to drain a node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the other nodes lack the resources that service {service} reserves")]
    NoCapacity { service: String },
    #[error("service {service} has restart condition none and would not start again")]
    NoRestart { service: String },
    #[error("job {service} is running and would not be restarted")]
    RunningJob { service: String },
    #[error("service {service} can run nowhere else, and its availability or constraints keep it from restarting here")]
    CannotReturn { service: String },
    #[error("service {service} is paused, so its tasks would not start again")]
    Paused { service: String },
    #[error("service {service} would have fewer than its minimum of {minimum} replicas up")]
    MinAvailable { service: String, minimum: u64, is_lasting: bool },
    #[error("volume {volume} is being moved")]
    VolumeMove { volume: String },
}

impl Obstacle {
    /// Whether it takes an operator to remove it.
    pub fn is_lasting(&self) -> bool {
        !matches!(
            self,
            Self::RunningJob { .. } | Self::VolumeMove { .. } | Self::MinAvailable { is_lasting: false, .. }
        )
    }
}

/// What becomes of a task when its node is drained.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Moves,
    /// It stops, and starts again when the node is back.
    Waits,
    Ends,
}

/// `table` is that of `view`. Without `drain`, all tasks are expected to stay.
pub(crate) fn forecast(view: &View, table: &NodeTable, node: &Node, drain: bool) -> Forecast {
    let (mut forecast, mut table) = (Forecast::default(), table.clone());
    let switched = switched_volumes(view, node);
    let live = || view.tasks_of_node(node.id).filter(|task| task.is_wanted() && volume::is_live(task));
    let services: BTreeSet<ServiceId> = live().map(|task| task.service).collect();
    for service in services.into_iter().filter_map(|id| view.service(id)).filter(|service| !service.removing) {
        let name = &service.spec.name;
        if drain && service.paused.is_some() {
            forecast.obstacles.push(Obstacle::Paused { service: name.clone() });
            continue;
        }
        if service.spec.mode.is_job() {
            if drain && service.spec.task.restart.condition == RestartCondition::None {
                forecast.obstacles.push(Obstacle::RunningJob { service: name.clone() });
            }
            continue;
        }
        // Its pods count, which are up only with it.
        if view.main_of(service).is_some() {
            continue;
        }
        let (mut here, others): (Vec<_>, Vec<_>) =
            serving(view, service.id).partition(|task| task.node == Some(node.id));
        // One task per slot, and none of a slot that is also served elsewhere.
        let mut slots: BTreeSet<u64> = others.iter().map(|task| task.slot).filter(|slot| *slot > 0).collect();
        here.retain(|task| slots.insert(task.slot));
        let others = replicas(others.into_iter());
        let is_switched = |task: &Task| volume::anchor(view, task).is_some_and(|claim| switched.contains(&claim.name));
        let mut fate = |task| match drain {
            true if is_switched(task) => Fate::Moves,
            true => fate(view, &mut table, node, task, &mut forecast.obstacles),
            false => Fate::Waits,
        };
        let fates: Vec<Fate> = here.iter().map(|task| fate(task)).collect();
        let count = |wanted: Fate| fates.iter().filter(|fate| **fate == wanted).count() as u64;
        let (elsewhere, total) = (others + count(Fate::Moves), others + count(Fate::Moves) + count(Fate::Waits));
        forecast.services.push(ServiceBaseline { service: service.id, elsewhere, total });
        // Tasks that move are held back one by one, which needs one replica to spare unless they start first.
        let least = if view.moves_start_first(service) { elsewhere } else { elsewhere.min(total.saturating_sub(1)) };
        if let Some(minimum) =
            service.spec.min_available.filter(|minimum| drain && !here.is_empty() && least < *minimum)
        {
            let is_lasting = service.wanted_replicas().is_some_and(|wanted| total >= wanted);
            forecast.obstacles.push(Obstacle::MinAvailable { service: name.clone(), minimum, is_lasting });
        }

        let Some(task) = here.first().filter(|_| drain && others == 0) else { continue };
        let host = node.display_name();
        let outage = match volume::anchor(view, task) {
            // Its requests are held for the few seconds that this takes.
            Some(_) if is_switched(task) => continue,
            Some(claim) => format!("while {host} is away, because volume {} is there", claim.name),
            None if elsewhere == 0 => format!("while {host} is away, because it can run nowhere else"),
            None if total > 1 || view.moves_start_first(service) => continue,
            None => "while its only replica moves, because its update order is stop-first".to_owned(),
        };
        forecast.outages.push((service.id, format!("service {name} will be down {outage}")));
    }
    let is_involved =
        |volume: &&Arc<Volume>| volume.moving.as_ref().is_some_and(|m| [m.to, volume.node].contains(&node.id));
    let moving = view.volumes().filter(is_involved);
    forecast.obstacles.extend(moving.map(|volume| Obstacle::VolumeMove { volume: volume.name.clone() }));
    forecast
}

/// The node's volumes that a drain would switch over to their standby.
fn switched_volumes(view: &View, node: &Node) -> Vec<String> {
    let here = standby::groups(view).into_iter().filter(|group| group.unit.node == node.id);
    // The time is only that of the transaction, which is not used.
    let switched = here.filter(|group| switch_over::start(view, group, WallTime::default()).is_ok());
    switched.flat_map(|group| group.unit.names).collect()
}

/// A task that moves takes its room in `table`.
fn fate(view: &View, table: &mut NodeTable, node: &Node, task: &Task, obstacles: &mut Vec<Obstacle>) -> Fate {
    let service = task.service_name.clone();
    if task.spec.restart.condition == RestartCondition::None {
        obstacles.push(Obstacle::NoRestart { service });
        return Fate::Ends;
    }
    // A task in another's network namespace follows that one, whose own service is checked.
    if task.network_of.is_some() {
        return Fate::Waits;
    }
    if task.slot > 0 && !volume::is_anchored(view, task) {
        let mut copy = Task { node: None, assigned_resources: Default::default(), ..task.clone() };
        if let Some(target) = first_fit(table, node.id, &copy) {
            table.add(target, &Arc::new(copy));
            return Fate::Moves;
        }
        Arc::make_mut(&mut copy.spec).resources.reservations = Resources::default();
        if first_fit(table, node.id, &copy).is_some() {
            obstacles.push(Obstacle::NoCapacity { service: service.clone() });
        }
    }
    if node.spec.availability == Availability::Active && crate::constraint::fits(&task.spec.placement, node) {
        return Fate::Waits;
    }
    obstacles.push(Obstacle::CannotReturn { service });
    Fate::Ends
}

/// The scheduler may choose differently. If a task then finds no room, the drain waits and the run pauses.
fn first_fit(table: &NodeTable, except: NodeId, task: &Task) -> Option<NodeId> {
    table.all().find(|info| info.node.id != except && scheduler::takes(info, task)).map(|info| info.node.id)
}
