//! The cluster's own rollback of a release that has failed.
//!
//! Nobody is there to confirm anything, so it does less than a user's rollback. It keeps networks and guards, and
//! the newest content of each secret or config that something else than the returning services relies on.

use super::outcome::Purpose;
use super::restore::Renamed;
use super::{Deed, Deployed, Deployment, Refused, history};
use crate::backup::restore::upgrade;
use crate::control::RollbackGuards;
use crate::database::is_database;
use crate::dependency::{has_started, release};
use crate::model::*;
use crate::plan::is_current;
use crate::store::{ObjectRef, View};
use crate::{ServiceId, StackId};
use std::sync::Arc;

/// Services that one sentence names, and sentences about single services.
const NAMED_MAX: usize = 10;
/// The rollback must fit into one transaction. Beyond this, the services only hold the earlier contents.
const CONTENT_BYTES_MAX: usize = 1 << 20;

impl Deployment {
    /// Returns what the revision `failed` has changed to the revision `good`, and records the failure. `None` if it has
    /// changed nothing that can go back.
    pub fn revert(
        mut self,
        failed: &StackRevision,
        good: &StackRevision,
        mut failure: ReleaseFailure,
        id: &mut dyn FnMut() -> u128,
    ) -> Result<Option<Deployed>, Refused> {
        let view = self.view();
        let is_changed = |name: &str| match (failed.service(name), good.service(name)) {
            (Some(new), Some(old)) => !new.is_same_but_restarted(old),
            (new, old) => new.is_some() != old.is_some(),
        };
        let mut notes = Vec::new();
        let mut staying = Vec::new();
        for service in history::services(&view, &self.name).iter().filter(|service| is_changed(&service.spec.name)) {
            let name = &service.spec.name;
            let earlier = good.service(name);
            if let Some(why) = reason_to_stay(&view, service, good, &failure) {
                notes.push(format!("{name} stays on revision {}, because {why}.", failed.number));
                staying.push(name.clone());
                continue;
            }
            if service.spec.runs_with_release() && has_run(&view, service) {
                let remedy = data_remedy(&view, &self.name, failed);
                notes.push(format!("{name} had completed, and its changes to the data stay. {remedy}."));
            } else if service.spec.runs_with_release() && failure.service == *name {
                let remedy = checkpoint_remedy(&view, &self.name, failed);
                notes.extend(
                    remedy.map(|remedy| format!("Any changes that {name} has made to the data stay. {remedy}.")),
                );
            }
            notes.extend(kept_passwords(&service.spec, failed, good));
            if earlier.is_none() {
                self.remove(&view, service)?;
            }
        }
        let renamed = self.revert_contents(failed, good, &staying)?;
        let reverted =
            self.done.iter().filter(|done| done.deed == Deed::Update && matches!(done.object, ObjectRef::Secret(_)));
        notes.extend(reverted.map(|done| format!("Secret {} has its earlier value again.", done.name)));
        let view = self.view();
        let returning = good.services.iter().filter(|spec| is_changed(&spec.name) && !staying.contains(&spec.name));
        let specs: Vec<Arc<ServiceSpec>> = returning.map(|spec| renamed.apply(&view, spec)).collect();
        let returned: Vec<String> = specs.iter().map(|spec| short_name(spec).to_owned()).collect();
        self.services_again(specs, good, RollbackGuards::Keep, &mut || ServiceId(id()))?;

        let is_removed =
            |done: &&super::Done| done.deed == Deed::Remove && matches!(done.object, ObjectRef::Service(_));
        let removed = self.done.iter().filter(is_removed).filter_map(|done| failed.service(&done.name));
        let removed: Vec<String> = removed.map(|spec| short_name(spec).to_owned()).collect();
        if returned.is_empty() && removed.is_empty() {
            return Ok(None);
        }
        if !returned.is_empty() {
            let verb = if returned.len() == 1 { "runs" } else { "run" };
            failure.consequences.push(format!("{} {verb} revision {} again.", list(&returned), good.number));
        }
        if !removed.is_empty() {
            let verb = if removed.len() == 1 { "is" } else { "are" };
            failure.consequences.push(format!(
                "{} {verb} not in revision {}, and {verb} removed.",
                list(&removed),
                good.number
            ));
        }
        notes.extend(self.protection.notices.iter().map(|notice| format!("{notice}.")));
        notes.dedup();
        failure.consequences.extend(notes.into_iter().take(NAMED_MAX));
        failure.consequences.iter_mut().for_each(TaskStatus::cut);
        self.commit.clone_from(&good.commit);
        self.purpose = Purpose::Revert(failure);
        self.end("", Some(good.number), StackId(id())).map(Some)
    }

    /// Makes the good revision's contents the newest again, or the next restart of a service would get the failed ones.
    fn revert_contents(
        &mut self,
        failed: &StackRevision,
        good: &StackRevision,
        staying: &[String],
    ) -> Result<Renamed, Refused> {
        let view = self.view();
        let mut renamed = Renamed::default();
        let mut room = CONTENT_BYTES_MAX;
        for content in good.contents.iter().filter(|content| !failed.contents.contains(content)) {
            let ContentVersion { content: id, version } = content.content;
            let relies_on_it = |service: &Arc<Service>| {
                let spec = &service.spec;
                let stays = failed.service(&spec.name).is_none() || staying.contains(&spec.name);
                let is_password =
                    |route: &Route| route.options.basic_auth.as_ref().is_some_and(|it| it.name == content.name);
                stays && spec.task.container.contents().any(|(used, _)| used == id)
                    || spec.endpoint.routes.iter().any(is_password)
            };
            let bytes = match id {
                ContentId::Secret(id) => {
                    view.secret(id).and_then(|it| it.at(version)).map(|it| it.spec.data.expose().len())
                }
                ContentId::Config(id) => view.config(id).and_then(|it| it.at(version)).map(|it| it.spec.data.len()),
            };
            // A content that somebody has set since the deploy is theirs.
            let is_deployed =
                |it: &StackContent| it.content.content == id && view.newest_content(id) == Some(it.content.version);
            let is_free = failed.contents.iter().any(is_deployed) && !view.services().any(relies_on_it);
            if let Some(left) = bytes.and_then(|bytes| room.checked_sub(bytes)).filter(|_| is_free) {
                room = left;
                renamed.contents.insert((id, version), self.content_again(content)?);
            }
        }
        Ok(renamed)
    }
}

/// Why a service that the failed release has changed does not go back to the revision `good`.
fn reason_to_stay(
    view: &View,
    service: &Service,
    good: &StackRevision,
    failure: &ReleaseFailure,
) -> Option<&'static str> {
    if upgrade::has_converted(view, service, good.number) {
        return Some("its data was upgraded; \"swarm undo\" returns to the old version");
    }
    // An upgrade that has not replaced the data yet has let none of the new versions start.
    let upgrade = view.holder(service.id).and_then(|(_, stack)| Some((stack.upgrade.as_ref()?, stack.is_incomplete)));
    if upgrade.is_some_and(|(_, may_have_replaced)| !may_have_replaced) {
        return None;
    }
    if upgrade.is_some_and(|(upgrade, _)| upgrade.service == service.spec.name) {
        return Some("its data may have been upgraded");
    }
    let earlier = good.service(&service.spec.name);
    let is_back = service.update_status.as_ref().is_some_and(|status| status.is_automatic)
        && earlier.is_some_and(|earlier| earlier.task.container.image == service.spec.task.container.image);
    if !service.spec.rolls_back_with_release() && !is_back {
        return Some("its failure_action says so");
    }
    let mut tasks =
        view.tasks_of_service(service.id).filter(|task| task.is_wanted() && is_current(view, service, task));
    let is_running = |task: &Task| has_started(task) && !task.status.state.is_terminal();
    if service.spec.runs_with_release() {
        // Stopping a migration halfway may leave the data in neither state.
        return tasks.any(|task| is_running(task)).then_some("it is still running");
    }
    // A newer server converts its files at its start, and the older one may refuse or damage them.
    let container = &service.spec.task.container;
    let is_upgraded =
        is_database(container) && earlier.is_some_and(|earlier| earlier.task.container.image != container.image);
    let has_opened_data = failure.service != service.spec.name && tasks.any(|task| is_running(task));
    (is_upgraded && has_opened_data).then_some("its new image may have converted the database")
}

/// How to get the data from before the revision `failed` back.
fn data_remedy(view: &View, stack: &str, failed: &StackRevision) -> String {
    checkpoint_remedy(view, stack, failed).unwrap_or_else(|| {
        format!(
            "To restore the data from a backup, run \"swarm stack restore --at {} {stack}\"",
            failed.written.rfc3339()
        )
    })
}

/// It names the checkpoint, because a notification may be read after later deploys.
fn checkpoint_remedy(view: &View, stack: &str, failed: &StackRevision) -> Option<String> {
    let record = view.stack_by_name(stack)?;
    let own = record.checkpoints.iter().find(|checkpoint| checkpoint.release == Some(failed.number))?;
    let number = own.number;
    if let Some(first) = crate::backup::checkpoint::first_attempt(record, own) {
        return Some(format!(
            "To return to the data from before the first failed attempt, run \"swarm stack restore --checkpoint {} {stack}\". \
             Checkpoint {number} is from just before this one",
            first.number
        ));
    }
    Some(format!("To return to the data from before it, run \"swarm stack restore --checkpoint {number} {stack}\""))
}

/// Whether the present version of a one-shot has really run to its end.
fn has_run(view: &View, service: &Service) -> bool {
    let has_exited =
        |task: &Arc<Task>| task.status.state == TaskState::Complete && task.spec_version == service.spec_version;
    release::has_completed(view, service)
        && service.one_shot.skipped != Some(service.spec_version)
        && view.tasks_of_service(service.id).any(has_exited)
}

/// A route always has the newest content of its password file.
fn kept_passwords(spec: &ServiceSpec, failed: &StackRevision, good: &StackRevision) -> Vec<String> {
    let secrets = spec.endpoint.routes.iter().filter_map(|route| route.options.basic_auth.as_ref());
    let is_new = |name: &String| failed.contents.iter().any(|it| it.name == *name && !good.contents.contains(it));
    let changed = secrets.filter(|secret| is_new(&secret.name));
    changed.map(|secret| format!("The passwords in secret {} are not rolled back.", secret.name)).collect()
}

/// Its key in the compose file.
fn short_name(spec: &ServiceSpec) -> &str {
    spec.compose.as_ref().map(|compose| &compose.name).filter(|name| !name.is_empty()).unwrap_or(&spec.name)
}

/// `web, worker and nightly`.
fn list(names: &[String]) -> String {
    match names {
        [others @ .., last] if (1..NAMED_MAX).contains(&others.len()) => format!("{} and {last}", others.join(", ")),
        _ if names.len() > NAMED_MAX => {
            format!("{} and {} more", names[..NAMED_MAX].join(", "), names.len() - NAMED_MAX)
        }
        _ => names.join(", "),
    }
}
