//! Keeps [`Cluster::removed_projects`].

use super::View;
use crate::model::{Cluster, ContainerSpec, RemovedProject, RemovedService, Route, RouteOptions, Service, stack_of};
use crate::{database, feature, spec};
use std::sync::Arc;

/// The cluster is written as a whole, so the oldest records are dropped beyond these limits.
const PROJECTS_MAX: usize = 50;
const BYTES_MAX: usize = 256 << 10;

impl View {
    pub fn removed_project(&self, stack: &str) -> Option<&RemovedProject> {
        self.cluster()?.removed_projects.iter().map(|project| &**project).find(|project| project.stack == stack)
    }
}

/// The cluster once the service is removed. `None` if it stays as it is.
pub(super) fn remember(view: &View, service: &Service) -> Option<Cluster> {
    let spec = &service.spec;
    let stack = stack_of(&spec.labels).filter(|stack| spec.compose.is_some() && !view.is_preview(stack))?;
    let cluster = view.cluster().filter(|_| feature::level(view) >= 5)?;
    let old = view.removed_project(stack).cloned().unwrap_or_default();
    let mut new = RemovedProject { stack: stack.to_owned(), ..old.clone() };
    new.source = view.stack_by_name(stack).and_then(|stack| stack.source.clone()).or(new.source);
    if let Some(record) = view.stack_by_name(stack) {
        new.data_origin.clone_from(&record.data_origin);
    }
    let routes = &spec.endpoint.routes;
    // An address belongs to one service at a time, so what is remembered of another one there is outdated.
    let is_outdated = |earlier: &RemovedService| {
        let has_address = |old: &Route| routes.iter().any(|route| (&route.host, &route.path) == (&old.host, &old.path));
        earlier.name == spec.name || earlier.routes.iter().any(has_address)
    };
    new.services.retain(|earlier| !is_outdated(earlier));
    let container = storage_of(service.task_spec().container);
    if routes.iter().any(|route| route.options.protects()) || !container.mounts.is_empty() {
        new.services.push(RemovedService {
            name: spec.name.clone(),
            routes: routes.iter().map(access_of).collect(),
            container,
        });
    }
    // Sorted, so that the same services in another order cause no write.
    new.services.sort_by(|one, other| one.name.cmp(&other.name));
    if (&new.source, &new.services, &new.data_origin) == (&old.source, &old.services, &old.data_origin) {
        return None;
    }
    let others = cluster.removed_projects.iter().filter(|other| other.stack != stack).cloned();
    let mut projects: Vec<_> = others.chain([Arc::new(new)]).collect();
    let mut bytes = 0;
    let fits = |project: &&Arc<RemovedProject>| {
        bytes += serde_json::to_vec(project).map_or(BYTES_MAX, |json| json.len());
        bytes <= BYTES_MAX
    };
    let kept = projects.iter().rev().take(PROJECTS_MAX).take_while(fits).count();
    projects.drain(..projects.len() - kept);
    Some(Cluster { removed_projects: projects, ..(**cluster).clone() })
}

/// The route, with only the options that decide who reaches which path. Its headers may have tokens.
fn access_of(route: &Route) -> Route {
    let RouteOptions { basic_auth, forward_auth, allow, redirect, strip_prefix, .. } = route.options.clone();
    let options = RouteOptions { basic_auth, forward_auth, allow, redirect, strip_prefix, ..RouteOptions::default() };
    Route { options, ..route.clone() }
}

/// The container's writable local mounts, and what tells whether one holds a database. Other variables, arguments and
/// driver options may be passwords, and must go with the service.
fn storage_of(mut container: ContainerSpec) -> ContainerSpec {
    container
        .mounts
        .retain(|mount| !mount.read_only && (!mount.source.has_driver_options() || spec::host_path(mount).is_some()));
    let ContainerSpec { mounts, files, keep_data, .. } = &container;
    ContainerSpec {
        mounts: mounts.clone(),
        files: files.clone(),
        keep_data: *keep_data,
        ..database::outline(&container)
    }
}
