//! Addresses of tasks: the first thing a task is given, and so the last before which one can be held back.

use super::books::Books;
use super::pool::{Draw, has_addresses};
use super::services::obstacle;
use crate::dependency::Gates;
use crate::dependency::network::Lenders;
use crate::model::{Attachment, NetworkTarget, Service, Task, TaskAttachment, TaskState, TaskStatus};
use crate::store::{Change, View};

/// Moves new tasks to pending with their addresses, at most `limit` changes; what has to wait gets the
/// reason, once. `books` are at `view`.
pub fn allocate_tasks(view: &View, books: &Books, limit: usize) -> Vec<Change> {
    let mut pools = Draw::of(view, &books.pools);
    let (mut gates, mut lenders) = (Gates::default(), Lenders::default());
    let mut changes = Vec::new();
    for task in books.tasks.values() {
        if changes.len() >= limit {
            break;
        }
        // A task whose service is gone is about to be removed.
        let Some(service) = view.service(task.service) else { continue };
        if service.one_shot.skipped == Some(task.spec_version) && service.spec.schedule.is_none() {
            // A completed task is what dependent services and clients wait for.
            let (state, message) = (TaskState::Complete, "skipped by a rollback".to_owned());
            let status = TaskStatus { state, message, timestamp: service.spec_written.wall, ..TaskStatus::default() };
            changes.push(Change::TaskStatus { task: task.id, status });
            continue;
        }
        let served = gates.pass(view, service, task).and_then(|()| match task.spec.network_of.is_empty() {
            true => Ok((serve(view, service, task, &mut pools)?, None)),
            false => Ok((Vec::new(), Some(lenders.take(view, service, task)?))),
        });
        let (attachments, network_of, reason) = match served {
            Ok((attachments, network_of)) => (Some(attachments), network_of, String::new()),
            Err(reason) if reason == task.status.err => continue,
            Err(reason) => (None, None, reason),
        };
        changes.push(Change::TaskAllocated { task: task.id, attachments, network_of, reason });
    }
    changes
}

/// Gives containers without a service their addresses, at most `limit` changes. `books` are at `view`.
pub fn allocate_attachments(view: &View, books: &Books, limit: usize) -> Vec<Change> {
    let mut pools = Draw::of(view, &books.pools);
    let mut changes = Vec::new();
    for attachment in books.attachments.iter().filter_map(|id| view.attachment(*id)) {
        if changes.len() >= limit {
            break;
        }
        let (addresses, reason) = match draw(attachment, &mut pools) {
            Ok(addresses) => (Some(addresses), String::new()),
            Err(reason) if reason == attachment.pending_reason => continue,
            Err(reason) => (None, reason),
        };
        changes.push(Change::AttachmentAllocated { attachment: attachment.id, addresses, reason });
    }
    changes
}

/// An address on each of its networks, where it has none yet; or none at all.
fn draw(attachment: &Attachment, pools: &mut Draw) -> Result<Vec<TaskAttachment>, String> {
    let mut places: Vec<TaskAttachment> = Vec::with_capacity(attachment.networks.len());
    let has = |network| attachment.addresses.iter().find(|place| place.network == network);
    for wish in &attachment.networks {
        let (network, aliases) = (wish.target, wish.aliases.clone());
        match has(network).map_or_else(|| pools.take(wish, None), |place| Ok((place.addr, place.addr6))) {
            Ok((addr, addr6)) => places.push(TaskAttachment { network, addr, addr6, aliases }),
            Err(reason) => {
                let new = places.iter().filter(|taken| has(taken.network).is_none());
                new.for_each(|taken| pools.give_back(taken.network, taken.addrs()));
                return Err(reason);
            }
        }
    }
    Ok(places)
}

/// All of its addresses or none.
fn serve(view: &View, service: &Service, task: &Task, pools: &mut Draw) -> Result<Vec<TaskAttachment>, String> {
    obstacle(view, service)?;
    // The host's rules do not see the traffic of such a network.
    let networks = task.spec.networks.iter().filter_map(|target| view.network(target.target));
    if let Some(open) = networks.filter(|_| view.is_isolated()).find(|network| network.spec.driver.is_exposed()) {
        return Err(format!(
            "this drill is cut off from the outside, which network {} would reach; to start it anyway, repeat the drill \
             with --allow-outbound",
            open.spec.name
        ));
    }
    let mut wanted: Vec<NetworkTarget> = Vec::new();
    for target in task.spec.networks.iter().filter(|target| has_addresses(view, target.target)) {
        if !wanted.iter().any(|other| other.target == target.target) {
            let aliases = target.aliases.iter().cloned().chain(task.numbered_name()).collect();
            wanted.push(NetworkTarget { aliases, ..target.clone() });
        }
    }
    if service.spec.endpoint.uses_ingress() {
        let ingress = view.ingress_network().ok_or("there is no ingress network to publish ports on")?.id;
        if !wanted.iter().any(|other| other.target == ingress) {
            wanted.push(NetworkTarget::on(ingress));
        }
    }
    if task.spec.networks.is_empty()
        && wanted.is_empty()
        && let Some(ingress) = view.ingress_network()
    {
        // Its way to the outside. Nobody reaches it there: it has no name, and tasks do not see each other.
        wanted.push(NetworkTarget::on(ingress.id));
    }
    for wish in &wanted {
        pools.check_share(wish.target, service.wanted_replicas().unwrap_or(0))?;
    }
    let mut attachments: Vec<TaskAttachment> = Vec::with_capacity(wanted.len());
    for wish in wanted {
        match pools.take(&wish, Some(task)) {
            Ok((addr, addr6)) => {
                attachments.push(TaskAttachment { network: wish.target, addr, addr6, aliases: wish.aliases })
            }
            Err(reason) => {
                for taken in attachments {
                    pools.give_back(taken.network, taken.addrs());
                }
                return Err(reason);
            }
        }
    }
    Ok(attachments)
}
