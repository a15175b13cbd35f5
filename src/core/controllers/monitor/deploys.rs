//! Queues notices of deploys and of failed updates, while a channel wants them.

use crate::model::{MonitorRecord, Notice, NoticeEvent, Service, TaskState, TaskStatus, UpdateState, stack_of};
use crate::notify::queue;
use crate::store::View;
use crate::{WallTime, health};

/// A paused update is a problem, and is announced as one.
pub(super) fn announce(record: &mut MonitorRecord, view: &View, now: WallTime) {
    let Some(channels) = view.cluster().map(|it| &it.alerting.channels).filter(|all| !all.is_empty()) else { return };
    let (index, seen) = (record.deployed_index, record.deployed_time);
    // Each has the time at which it happened, until it is queued.
    let mut notices = Vec::new();
    for stack in view.stacks().filter(|it| it.meta.updated.index > index) {
        notices.extend(stack.revisions.first().map(|revision| {
            let by = if revision.author.is_empty() { String::new() } else { format!(" by {}", revision.author) };
            deployed(
                stack.meta.updated.wall,
                format!("stack {}: revision {} was deployed{by}", stack.name, revision.number),
            )
        }));
    }
    let mut time = seen;
    for service in view.services().filter(|service| !service.removing) {
        let created = service.meta.created;
        if created.index > index && stack_of(&service.spec.labels).is_none() {
            notices.push(deployed(created.wall, format!("service {} was created", service.spec.name)));
        }
        if let Some(notice) = ended_update(view, service, seen) {
            time = time.max(notice.time);
            notices.push(notice);
        }
    }
    notices.retain(|notice| channels.iter().any(|channel| channel.created <= notice.time && channel.wants(notice)));
    if !notices.is_empty() {
        (record.deployed_index, record.deployed_time) = (view.index(), time);
    }
    notices.into_iter().for_each(|notice| queue(record, Notice { time: now, ..notice }));
}

fn deployed(time: WallTime, mut title: String) -> Notice {
    TaskStatus::cut(&mut title);
    Notice { number: 0, time, event: NoticeEvent::Deployed, incident: 0, title, problems: Vec::new(), omitted: 0 }
}

fn ended_update(view: &View, service: &Service, after: WallTime) -> Option<Notice> {
    let (status, name) = (service.update_status.as_ref()?, &service.spec.name);
    let ended = status.completed.filter(|ended| *ended > after)?;
    let image = service.spec.task.container.image.split('@').next().unwrap_or_default();
    Some(match status.state {
        UpdateState::Completed => deployed(ended, format!("service {name} was updated, and runs {image}")),
        UpdateState::RollbackCompleted if status.is_automatic => {
            let failed = view
                .tasks_of_service(service.id)
                .filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
            let last = failed
                .filter(|task| task.spec_version == service.previous_spec_version)
                .max_by_key(|task| task.ended_index);
            let cause = last.map(|task| format!("; last failure: {}", task.status.err)).unwrap_or_default();
            let problem = health::of_service(
                view,
                service,
                "rollback",
                status.started,
                format!("{}{cause}", status.message),
                health::see_tasks(service),
            );
            let title = format!("the update of service {name} failed, and was rolled back to {image}");
            let problems = vec![super::incidents::stored(&problem, status.started)];
            Notice { event: NoticeEvent::Failed, problems, ..deployed(ended, title) }
        }
        UpdateState::RollbackCompleted => {
            deployed(ended, format!("service {name} was rolled back to {image}: {}", status.message))
        }
        _ => return None,
    })
}
