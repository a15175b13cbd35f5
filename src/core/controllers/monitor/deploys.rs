//! Queues notices of deploys and of failed updates, while a channel wants them.

use crate::model::*;
use crate::notify::queue;
use crate::store::View;
use crate::{WallTime, health};

/// A paused update is a problem, and is announced as one.
pub(super) fn announce(record: &mut MonitorRecord, view: &View, now: WallTime) {
    let Some(channels) = view.cluster().map(|it| &it.alerting.channels).filter(|all| !all.is_empty()) else { return };
    let (index, seen) = (record.deployed_index, record.deployed_time);
    // Each has the time at which it happened, until it is queued.
    let mut notices = Vec::new();
    let mut time = seen;
    for stack in view.stacks().filter(|stack| !view.is_trial(&stack.name)) {
        let is_deploy =
            |revision: &&StackRevision| revision.release.as_ref().is_none_or(|release| !release.is_automatic);
        let newest = stack.revisions.first().filter(|_| stack.deployed_version() > index).filter(is_deploy);
        notices.extend(newest.map(|revision| {
            let by = if revision.author.is_empty() { String::new() } else { format!(" by {}", revision.author) };
            deployed(
                stack.meta.updated.wall,
                format!("stack {}: revision {} was deployed{by}", stack.name, revision.number),
            )
        }));
        for notice in stack.revisions.iter().rev().filter_map(|revision| failed_release(stack, revision, seen)) {
            time = time.max(notice.time);
            notices.push(notice);
        }
    }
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

/// The services of Docker's stacks fail and roll back one by one, and are announced so.
fn failed_release(stack: &Stack, revision: &StackRevision, after: WallTime) -> Option<Notice> {
    let release = revision.release.as_ref().filter(|_| revision.is_project())?;
    let failure = release.failure.as_ref()?;
    let ended = release.ended.filter(|ended| *ended > after)?;
    let mut sentences = failure.consequences.iter().map(String::as_str);
    let runs_now = sentences.next().unwrap_or("It stays deployed.");
    let what = if release.is_automatic { "the rollback in revision" } else { "revision" };
    let title = format!("stack {}: {what} {} failed. {runs_now}", stack.name, revision.number);
    let message = [failure.reason.text.as_str()].into_iter().chain(sentences).collect::<Vec<_>>().join(". ");
    let remedy = advise!("see {}", Advice::service_logs(&failure.service));
    let problem = Problem::advised(ProblemKind::Service, &failure.service, "rollback", ended, message, remedy);
    let problems = vec![super::incidents::stored(&Problem { stack: stack.name.clone(), ..problem }, ended)];
    Some(Notice { event: NoticeEvent::Failed, problems, ..deployed(ended, title) })
}

/// Whether the service's own rollback has failed a release, which has a notice of its own.
fn has_failed_release(view: &View, service: &Service, status: &UpdateStatus) -> bool {
    let stack = stack_of(&service.spec.labels).and_then(|name| view.stack_by_name(name));
    let releases = stack.into_iter().flat_map(|stack| &stack.revisions).filter(|revision| revision.is_project());
    releases.filter_map(|revision| revision.release.as_ref()).any(|release| {
        release.ended >= Some(status.started)
            && release.failure.as_ref().is_some_and(|it| it.service == service.spec.name)
    })
}

fn ended_update(view: &View, service: &Service, after: WallTime) -> Option<Notice> {
    let (status, name) = (service.update_status.as_ref()?, &service.spec.name);
    let ended = status.completed.filter(|ended| *ended > after)?;
    let image = service.spec.task.container.image.split('@').next().unwrap_or_default();
    Some(match status.state {
        UpdateState::Completed => deployed(ended, format!("service {name} was updated, and runs {image}")),
        UpdateState::RollbackCompleted if status.is_automatic && has_failed_release(view, service, status) => {
            return None;
        }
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
