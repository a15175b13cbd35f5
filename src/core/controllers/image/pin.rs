//! Pins a service to a cluster image, and decides who may name one.

use super::{Parts, has_prefix, id_prefix, is_usable, kept_specs, resolve};
use crate::access::{Denied, Scope};
use crate::model::{Image, Platform, PullPolicy, Service, ServiceSpec, TaskSpec, stack_of};
use crate::spec::Refusal;
use crate::store::View;

/// If `spec` names a cluster image, adds its digest and platforms. `old` is the spec that it replaces.
pub(crate) fn pin(view: &View, spec: &mut ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Refusal> {
    for init in &mut spec.task.container.pre_start {
        let is_own =
            |stacks: &[String]| stack_of(&spec.labels).is_some_and(|stack| stacks.iter().any(|it| it == stack));
        let found = resolve(view, &init.image).filter(|(image, version)| !version.restricted || is_own(&image.stacks));
        if let Some((image, version)) = found.filter(|_| !init.image.contains('@')) {
            init.image = image.reference(version);
        }
    }
    let Some((image, version)) = resolve(view, &spec.task.container.image) else { return Ok(()) };
    // Scaling a service that is older than the cluster image must not replace its tasks.
    if old.is_some_and(|old| is_unchanged(&old.task, &spec.task)) {
        return Ok(());
    }
    let task = &mut spec.task;
    let is_own = stack_of(&spec.labels).is_some_and(|stack| image.stacks.iter().any(|owner| owner == stack));
    let is_pinned = task.container.image.contains('@');
    if version.restricted && !is_own {
        // Otherwise a stack's token could plant an image under a name that others take for a registry's.
        return match is_pinned {
            false => Ok(()),
            true => Err(Refusal::Forbidden(format!(
                "cluster image {0} was uploaded with a token of stack {1} and runs only there; to use a registry's \
                 image, pass its digest or run \"swarm image rm --cluster {0}\"",
                image.name,
                image.stacks.join(", ")
            ))),
        };
    }
    if !is_pinned {
        task.container.image = image.reference(version);
    }
    let mut available: Vec<Platform> = version.platforms.iter().map(|image| image.platform.clone()).collect();
    available.dedup();
    let wanted = &mut task.placement.platforms;
    let is_left_over = old
        .is_some_and(|old| old.task.container.image != task.container.image && old.task.placement.platforms == *wanted);
    let was_automatic = |old: &ServiceSpec| {
        let earlier = super::pinned(view, &old.task.container.image);
        earlier.is_none_or(|earlier| earlier.platforms.iter().all(|image| wanted.contains(&image.platform)))
    };
    // Clients send back the platforms of the image before. A client that has looked up the new ones does not need this.
    if wanted.is_empty() || (!is_pinned && is_left_over && old.is_some_and(was_automatic)) {
        *wanted = available;
        return Ok(());
    }
    wanted.retain(|platform| version.for_platform(platform).is_some());
    if wanted.is_empty() {
        let has: Vec<String> = version.platforms.iter().map(|image| image.platform_name()).collect();
        return Err(Refusal::Invalid(format!(
            "cluster image {} is for {} only, and the service asks for another platform: upload it for that one",
            image.name,
            has.join(", ")
        )));
    }
    Ok(())
}

/// Clients do not send the versions of secrets and configs.
fn is_unchanged(old: &TaskSpec, new: &TaskSpec) -> bool {
    let without_versions = |task: &TaskSpec| {
        let mut task = task.clone();
        task.container.contents_mut().for_each(|(_, version)| *version = 0);
        task
    };
    without_versions(old) == without_versions(new)
}

/// Denies a stack's token a service that names another stack's cluster image by digest or ID, unless the service was
/// given that image before.
pub(crate) fn check_access(view: &View, scope: &Scope, service: &Service) -> Result<(), Denied> {
    service.spec.task.container.images().try_for_each(|reference| check_reference(view, scope, service, reference))
}

fn check_reference(view: &View, scope: &Scope, service: &Service, reference: &String) -> Result<(), Denied> {
    let Some(digits) = id_prefix(Parts::of(reference).digest.unwrap_or(reference)) else { return Ok(()) };
    // A name such as `db` is taken for the start of an ID only if no registry is asked for it.
    if digits.len() < 64 && service.spec.task.container.pull_policy != PullPolicy::Never {
        return Ok(());
    }
    let matches = |image: &Image| {
        image.versions.iter().any(|version| has_prefix(&version.digest, digits))
            || image.contents().any(|content| has_prefix(&content.id, digits))
    };
    let (usable, foreign): (Vec<_>, Vec<_>) =
        view.images().filter(|image| matches(image)).partition(|image| is_usable(scope, image));
    // The start of an ID may match an image of its own and still resolve to another on a node.
    let is_own = !usable.is_empty() && digits.len() == 64;
    let mut earlier = view.service(service.id).into_iter().flat_map(|old| kept_specs(old));
    match foreign.is_empty()
        || is_own
        || earlier.any(|spec| spec.task.container.images().any(|other| other == reference))
    {
        true => Ok(()),
        false => Err(scope.outside(&format!("image {reference}"))),
    }
}
