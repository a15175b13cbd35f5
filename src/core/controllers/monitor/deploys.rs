//! Queues notices of deploys, while a channel wants them.

use crate::WallTime;
use crate::model::{MonitorRecord, Notice, NoticeEvent, Service, UpdateState, stack_of};
use crate::notify::queue;
use crate::store::View;

/// A paused update is a problem, and is announced as one.
pub(super) fn announce(record: &mut MonitorRecord, view: &View, now: WallTime) {
    let channels = view.cluster().into_iter().flat_map(|cluster| &cluster.alerting.channels);
    let Some(wanted_since) = channels.filter(|channel| channel.deploys).map(|channel| channel.created).min() else {
        return;
    };
    let (index, mut time) = (record.deployed_index, record.deployed_time.max(wanted_since));
    let mut titles = Vec::new();
    for stack in view.stacks().filter(|it| it.meta.updated.index > index && it.meta.updated.wall >= wanted_since) {
        titles.extend(stack.revisions.first().map(|revision| {
            let by = if revision.author.is_empty() { String::new() } else { format!(" by {}", revision.author) };
            format!("stack {}: revision {} was deployed{by}", stack.name, revision.number)
        }));
    }
    let seen = time;
    for service in view.services().filter(|service| !service.removing) {
        let created = service.meta.created;
        if created.index > index && created.wall >= wanted_since && stack_of(&service.spec.labels).is_none() {
            titles.push(format!("service {} was created", service.spec.name));
        }
        if let Some((ended, title)) = ended_update(service).filter(|(ended, _)| *ended > seen) {
            time = time.max(ended);
            titles.push(title);
        }
    }
    if !titles.is_empty() {
        (record.deployed_index, record.deployed_time) = (view.index(), time);
    }
    for mut title in titles {
        crate::model::TaskStatus::cut(&mut title);
        let event = NoticeEvent::Deployed;
        queue(record, Notice { number: 0, time: now, event, incident: 0, title, problems: Vec::new(), omitted: 0 });
    }
}

fn ended_update(service: &Service) -> Option<(WallTime, String)> {
    let (status, name) = (service.update_status.as_ref()?, &service.spec.name);
    let image = service.spec.task.container.image.split('@').next().unwrap_or_default();
    let title = match status.state {
        UpdateState::Completed => format!("service {name} was updated, and runs {image}"),
        UpdateState::RollbackCompleted => format!("service {name} was rolled back to {image}: {}", status.message),
        _ => return None,
    };
    Some((status.completed?, title))
}
