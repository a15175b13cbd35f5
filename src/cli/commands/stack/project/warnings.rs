//! Warnings that concern many mounts or services of a project, and are given once for all.

use compose::{LocalMount, Stack};
use swarm_model::warning::{Warning, WarningCode};

const PATHS_SHOWN: usize = 5;

pub fn abridged(paths: &[String]) -> String {
    match paths.split_at(paths.len().min(PATHS_SHOWN)) {
        (all, []) => all.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Takes each mount with the ignored paths that it lacks. Those are often secret or generated, and still needed.
pub fn omission(code: WarningCode, mounts: &[(&LocalMount, Vec<String>)]) -> Option<Warning> {
    let place = &mounts.first()?.0.place;
    let (facts, choices): (Vec<String>, Vec<String>) = mounts
        .iter()
        .map(|(LocalMount { name, .. }, missed)| {
            (format!("{name} is uploaded without {}", abridged(missed)), format!("{name}: files"))
        })
        .unzip();
    let (facts, choices) = (facts.join("; "), choices.join(", "));
    Some(code.with(format!(
        "{place}: {facts}; to include all that git ignores, secrets too, set \"x-mounts: {{{choices}}}\""
    )))
}

/// Takes the mounts that services would need in order to see what others write below their directories.
pub fn unshared_writes(lacking: &[&LocalMount]) -> Option<Warning> {
    let LocalMount { place, name, target, service, .. } = lacking.first()?;
    let paths = abridged(&lacking.iter().map(|mount| mount.name.clone()).collect::<Vec<_>>());
    Some(WarningCode::DataApart.with(format!(
        "{place}: writes to {paths} do not reach the services that mount a directory above; add :ro if nothing \
         writes there, or else a mount such as \"{name}:{target}\" in {service}"
    )))
}

/// A service on the host's network has no DNS for its siblings, so under Compose it uses their fixed addresses.
pub fn unreachable_addresses(stack: &Stack) -> Option<Warning> {
    let on_host = stack.services.iter().find(|service| service.networks.iter().any(|it| it.network == "host"))?;
    let address = stack.services.iter().flat_map(|service| &service.networks).find_map(|network| network.address)?;
    Some(WarningCode::OtherMeaning.with(format!(
        "{} is on the host's network, and cannot reach container addresses such as {address}; publish the ports that \
         it needs on 127.0.0.1",
        on_host.spec.name
    )))
}
