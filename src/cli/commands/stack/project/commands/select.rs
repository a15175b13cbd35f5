//! The part of a project that a command names.

use super::services;
use crate::error::{CliError, Result};
use compose::{Stack, compose_service_name};
use std::collections::BTreeSet;

/// The names in the cluster of the services with these keys, or of all if there are no keys.
pub fn names(stack: &Stack, keys: &[String]) -> Result<BTreeSet<String>> {
    let all: BTreeSet<String> = stack.services.iter().map(|service| service.spec.name.clone()).collect();
    let find = |key: &String| {
        let unknown =
            || CliError::hinted(format!("no such service: {key}"), "\"swarm compose config --services\" lists them");
        all.get(&compose_service_name(&stack.name, key)).cloned().ok_or_else(unknown)
    };
    if keys.is_empty() { Ok(all) } else { keys.iter().map(find).collect() }
}

pub fn with_dependencies(stack: &Stack, names: &BTreeSet<String>) -> BTreeSet<String> {
    let of = |name: &str| {
        let service = stack.services.iter().filter(|it| it.spec.name == name);
        service.flat_map(|it| &it.spec.depends_on).map(|it| it.service.as_str()).collect()
    };
    services::with_dependencies(names.iter().map(String::as_str).collect(), of).into_iter().map(str::to_owned).collect()
}

/// These services and what they use. A new content of any other secret would restart services that were not named.
pub fn part(whole: &Stack, names: &BTreeSet<String>) -> Stack {
    let mut stack = whole.clone();
    stack.services.retain(|service| names.contains(&service.spec.name));
    let services = || stack.services.iter();
    let has_network = |name: &String| services().flat_map(|it| &it.networks).any(|it| it.network == *name);
    let has_config = |name: &String| services().flat_map(|it| &it.configs).any(|it| it.name == *name);
    let has_secret = |name: &String| {
        services().flat_map(|it| &it.secrets).any(|it| it.name == *name)
            || services().flat_map(|it| it.spec.endpoint.route_secrets()).any(|it| it.name == *name)
    };
    stack.networks.retain(|it| has_network(&it.name));
    stack.external_networks.retain(has_network);
    stack.configs.retain(|it| has_config(&it.name));
    stack.external_configs.retain(has_config);
    stack.secrets.retain(|it| has_secret(&it.name));
    stack.external_secrets.retain(has_secret);
    stack
}
