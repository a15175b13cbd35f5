//! What a lost host means for each service.

use super::super::{Deed, Rehearsed};
use super::{Effect, Kind, Outcome, serving};
use crate::image::{self, kept};
use crate::model::{DependencyCondition, PlatformImage, Service, Task};
use crate::store::View;
use crate::units::rough_duration;
use crate::{NodeId, ServiceId, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn is_on(task: &Task, nodes: &BTreeSet<NodeId>) -> bool {
    task.node.is_some_and(|node| nodes.contains(&node))
}

fn is_server(service: &Service) -> bool {
    !service.removing && !service.spec.mode.is_job()
}

fn short(service: &Service, left: usize, before: usize, reason: &str, remedy: &str) -> Effect {
    let name = &service.spec.name;
    match left {
        0 => Kind::Service.effect(name, Outcome::Down, reason, remedy),
        _ => Kind::Service.effect(
            name,
            Outcome::Degraded,
            format!("{left} of {before} replicas remain: {reason}"),
            remedy,
        ),
    }
}

pub(super) fn without_quorum(view: &View, lost: &BTreeSet<NodeId>, affected: &BTreeSet<ServiceId>) -> Vec<Effect> {
    let effect = |service: &Service| {
        let before = serving(view, service.id).count();
        let (left, reason) = match service.task_spec().lease() {
            Some(_) if before > 0 => (0, "its lease cannot be renewed without a quorum"),
            _ if !affected.contains(&service.id) => return None,
            _ => (
                serving(view, service.id).filter(|task| !is_on(task, lost)).count(),
                "no task is replaced without a quorum",
            ),
        };
        Some(short(service, left, before, reason, "keep the quorum"))
    };
    view.services().filter(|it| is_server(it)).filter_map(|service| effect(service)).collect()
}

/// Also for services that give way to one of a higher priority.
pub(super) fn after(
    view: &View,
    lost: &BTreeSet<NodeId>,
    played: &Rehearsed,
    waits: &BTreeMap<ServiceId, Duration>,
) -> Vec<Effect> {
    let services = played.services.iter().filter_map(|outlook| view.service(outlook.service.id));
    services
        .filter(|it| is_server(it))
        .filter_map(|service| of_service(view, lost, played, service, waits.get(&service.id).copied()))
        .collect()
}

fn of_service(
    view: &View,
    lost: &BTreeSet<NodeId>,
    played: &Rehearsed,
    service: &Service,
    promotion: Option<Duration>,
) -> Option<Effect> {
    let (name, end) = (&service.spec.name, &played.view);
    let here: Vec<_> =
        view.tasks_of_service(service.id).filter(|task| task.is_wanted() && volume::is_live(task)).collect();
    let (stayed, new): (Vec<_>, Vec<_>) = serving(end, service.id).partition(|task| view.task(task.id).is_some());
    let (before, left) = (here.len(), stayed.len() + new.len());
    let actions = || played.actions.iter().filter(|action| action.service == service.id);
    if service.spec.mode.is_global() {
        return Some(match left {
            0 => short(service, 0, before, "it runs on no other node", "let its constraints match a second node"),
            _ => Kind::Service.effect(name, Outcome::Survives, format!("{left} of {before} replicas remain"), ""),
        });
    }
    if left < before {
        let is_bound = here.iter().any(|task| is_on(task, lost) && volume::is_anchored(view, task));
        let waits =
            actions().find_map(|action| if let Deed::Wait { reason, .. } = &action.deed { Some(reason) } else { None });
        let placement = &service.spec.task.placement;
        let mut records = here.iter().flat_map(|task| volume::claims(view, task)).filter_map(|it| view.volume(it.id));
        let has_standby = records.any(|record| record.standby_copy().is_some());
        let (reason, remedy) = match waits {
            _ if is_bound && promotion.is_none() => match has_standby {
                true => ("it waits until you promote its standby", "see its volume"),
                false if service.spec.task.standby.is_some() => {
                    ("it waits for its data, which has no usable standby", "see its volumes and host directories")
                }
                false => (
                    "it waits for its data",
                    "add x-standby with failover_after, or replicate the data in the application",
                ),
            },
            Some(reason) if placement.replace_after != Some(crate::model::ReplaceAfter::Never) => {
                (reason.as_str(), "add a host that fits, or relax its constraints and reservations")
            }
            _ => ("its task is not replaced", "change its restart policy, x-replace-after or x-autonomous"),
        };
        return Some(short(service, left, before, reason, remedy));
    }
    let nodes: BTreeSet<String> = new.iter().filter_map(|task| task.node).map(|node| view.node_name(node)).collect();
    nodes.first()?;
    if let Some(effect) = without_image(end, service, stayed.len(), before) {
        return Some(effect);
    }
    let delay = actions()
        .map(|action| action.after)
        .max()
        .map(|after| after + promotion.unwrap_or_default())
        .filter(|delay| *delay >= Duration::from_secs(10));
    let delay = delay.map(|delay| format!(" after {}", rough_duration(delay))).unwrap_or_default();
    let has_failover_after = service.spec.task.standby.is_some_and(|policy| policy.failover_after.is_some());
    let (meanwhile, remedy) = match stayed.len() {
        0 if promotion.is_some() && has_failover_after => {
            ("it is down".to_owned(), "shorten failover_after to shorten the gap")
        }
        0 if promotion.is_some() => ("it is down".to_owned(), "shorten x-replace-after to shorten the gap"),
        0 => ("it is down".to_owned(), "run a second replica on another host to avoid the gap"),
        count => (format!("{count} of {before} replicas remain"), ""),
    };
    let message = format!("on {}{delay}; {meanwhile} meanwhile", Vec::from_iter(nodes).join(", "));
    Some(Kind::Service.effect(name, Outcome::Restarts, message, remedy))
}

/// The dry run's agents always get their images.
fn without_image(end: &View, service: &Service, left: usize, before: usize) -> Option<Effect> {
    let is_held = |image: &PlatformImage| image.holders.iter().any(|node| image::copies::is_ready(end, *node));
    let container = &service.spec.task.container;
    let mut uploaded = container.images().filter_map(|reference| image::pinned(end, reference));
    if uploaded.any(|version| !version.platforms.iter().any(is_held)) {
        return Some(short(
            service,
            left,
            before,
            "no other node holds its image",
            "wait until \"swarm image ls --cluster\" shows two copies",
        ));
    }
    if let Some(image) = kept::unkeepable(end, service).next() {
        let message = format!("it restarts only if the registry still accepts its login for {image}");
        return Some(Kind::Service.effect(
            &service.spec.name,
            Outcome::Unknown,
            message,
            "upload that image with \"swarm load --cluster\"",
        ));
    }
    let is_kept = kept::find(end, &container.image).is_some_and(|record| record.contents().any(is_held));
    kept::private_image(end, service).filter(|_| !is_kept).map(|_| {
        let message = "it restarts only if the registry still accepts its login";
        Kind::Service.effect(&service.spec.name, Outcome::Unknown, message, "deploy it again with --with-registry-auth")
    })
}

/// The services that may keep running, but depend on one that is down.
pub(super) fn dependants(view: &View, effects: &[Effect]) -> Vec<Effect> {
    let down = effects.iter().filter(|it| (it.kind, it.outcome) == (Kind::Service, Outcome::Down));
    let down: BTreeSet<&String> = down.map(|it| &it.name).collect();
    let others = view.services().filter(|it| !down.is_empty() && is_server(it) && !down.contains(&it.spec.name));
    let effect = |service: &Service| {
        let lasting = service.spec.depends_on.iter().filter(|it| it.condition != DependencyCondition::Completed);
        let needed = lasting.map(|it| &it.service).find(|name| down.contains(name))?;
        Some(Kind::Service.effect(
            &service.spec.name,
            Outcome::Degraded,
            format!("it depends on {needed}, which is down"),
            format!("see {needed}"),
        ))
    };
    others.filter_map(|service| effect(service)).collect()
}
