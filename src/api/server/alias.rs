//! Finds a task's container by one of its [aliases](swarm_core::model::ContainerAliases). Names and IDs go first, so
//! that a stack cannot take over the requests for another container.

use crate::backend::{ContainerRecord, ContainerState, Selection};
use crate::server::error::ApiError;
use crate::server::request::Call;
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_core::model::Task;
use swarm_core::store::View;
use swarm_core::warning::{Warning, WarningCode};
use swarm_core::worker::has_run;

/// Whether an alias goes before the IDs that start with `text`. A name such as `db` starts some ID by chance.
pub fn beats_prefix(text: &str) -> bool {
    text.len() < swarm_core::model::HOSTNAME_DIGITS
}

/// Two stacks may have the same `container_name`, as a preview and production do.
fn check_one_service<'a>(alias: &str, services: impl Iterator<Item = &'a String>) -> Result<(), ApiError> {
    let services = Vec::from_iter(services.map(String::as_str).collect::<BTreeSet<_>>());
    if services.len() < 2 {
        return Ok(());
    }
    let services = services.join(", ");
    Err(ApiError::bad(format!(
        "container {alias} is ambiguous: services {services} use that name; pass the container's ID"
    )))
}

/// The newest container with this alias that runs, or else the newest.
pub fn on_node<'a>(containers: &'a [ContainerRecord], alias: &str) -> Result<Option<&'a ContainerRecord>, ApiError> {
    let found = || containers.iter().filter(|container| container.aliases.contains(alias));
    check_one_service(alias, found().filter_map(|it| it.labels.get("com.docker.swarm.service.name")))?;
    Ok(found().max_by_key(|it| (matches!(it.state, ContainerState::Running | ContainerState::Paused), it.created_ns)))
}

/// As [`on_node`], for the tasks of all nodes.
pub fn in_cluster<'a>(view: &'a View, alias: &str) -> Result<Option<&'a Arc<Task>>, ApiError> {
    let has_it =
        |task: &&Arc<Task>| !crate::peer::container_id(task).is_empty() && task.container_aliases().contains(alias);
    let found: Vec<_> = view.tasks().filter(has_it).collect();
    check_one_service(alias, found.iter().map(|task| &task.service_name))?;
    Ok(found.into_iter().max_by_key(|it| (has_run(&it.status) && it.occupies_node(), it.meta.created.index)))
}

/// The warning for a standalone container that gets a task's alias as its name. That is no conflict, or a stack could
/// keep others from using any name.
pub async fn takeover_warning(call: &Call, name: &str) -> Result<Option<Warning>, ApiError> {
    let is_in_cluster = call.ports.cluster.known().is_some_and(|view| !matches!(in_cluster(&view, name), Ok(None)));
    let is_alias =
        is_in_cluster || !call.select_containers(Selection::Where(&|it| it.aliases.contains(name))).await?.is_empty();
    Ok(is_alias.then(|| {
        WarningCode::LikelyMistake.with(format!(
            "a project's container is also called {name}; on this host, commands now reach the standalone container \
             by that name until you remove or rename it"
        ))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::model::ContainerAliases;

    #[test]
    fn an_alias_means_the_running_container_of_one_service() {
        let container = |service: &str, state, created_ns| ContainerRecord {
            labels: [("com.docker.swarm.service.name".to_owned(), service.to_owned())].into(),
            aliases: ContainerAliases { compose_name: Some("db".to_owned()), hostname: None },
            state,
            created_ns,
            ..ContainerRecord::default()
        };
        let all = [
            container("shop_db", ContainerState::Exited, 1),
            container("shop_db", ContainerState::Running, 2),
            container("shop_db", ContainerState::Created, 3),
            container("preview_db", ContainerState::Running, 4),
        ];
        assert_eq!(on_node(&all[..3], "/db").unwrap().unwrap().created_ns, 2);
        assert!(on_node(&all, "d").unwrap().is_none());
        assert!(on_node(&all, "db").unwrap_err().message.contains("services preview_db, shop_db use"));
    }
}
