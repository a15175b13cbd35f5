//! A project's deployed services, by their keys in the compose files.

use super::super::location::Location;
use crate::client::{Client, decode, filter};
use crate::commands::service::converge::{self, Waiting};
use crate::commands::stack::{list, of_stack, path};
use crate::commands::{service, tasks};
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::warnings::warn;
use api_types::ErrorCode;
use api_types::progress::ProgressQuery;
use api_types::services::Service;
use serde_json::Value;
use std::collections::BTreeSet;
use swarm_model::warning::WarningCode;

pub struct Services {
    pub client: Client,
    pub project: String,
    /// In the order of their names, without one-off jobs.
    pub all: Vec<Service>,
    pub one_offs: Vec<Service>,
}

/// A container that runs. One that is not healthy yet counts.
pub struct Running {
    pub id: String,
    /// As Compose would name it.
    pub name: String,
    pub task: Value,
}

pub fn name(service: &Service) -> &str {
    &service.spec.name
}

fn names(services: &[&Service]) -> Vec<String> {
    services.iter().map(|service| name(service).to_owned()).collect()
}

/// `swarm stack deploy` does not record it.
pub fn key(service: &Service) -> &str {
    let stack = service.stack().unwrap_or_default();
    let recorded = service.spec.swarm.compose.service.as_deref();
    recorded.or_else(|| name(service).strip_prefix(stack)?.strip_prefix('_')).unwrap_or(name(service))
}

pub fn dependencies(service: &Service) -> Vec<&str> {
    service.spec.swarm.depends_on.iter().map(|it| it.service.as_str()).collect()
}

/// Groups in which to stop services, so that each outlasts those that depend on it.
pub fn stop_order<T: Copy>(mut left: Vec<T>, depends: impl Fn(T, T) -> bool) -> Vec<Vec<T>> {
    let mut groups = Vec::new();
    while !left.is_empty() {
        let (needed, free): (Vec<T>, Vec<T>) =
            left.iter().partition(|it| left.iter().any(|other| depends(*other, **it)));
        // A cycle stops together.
        let (group, rest) = if free.is_empty() { (needed, free) } else { (free, needed) };
        groups.push(group);
        left = rest;
    }
    groups
}

/// `names` and all that they depend on.
pub fn with_dependencies<'a>(mut names: Vec<&'a str>, of: impl Fn(&str) -> Vec<&'a str>) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    while let Some(name) = names.pop() {
        if found.insert(name) {
            names.extend(of(name));
        }
    }
    found
}

pub fn nothing_runs() -> CliError {
    CliError::hinted("no container is running", "see \"swarm compose ps --all\"")
}

/// The tasks of a project by slot, the newest first.
pub async fn tasks_of(client: &Client, project: &str) -> Result<Vec<Value>> {
    let filters = filter::with(&[], &[("label", &of_stack(project))])?;
    let mut found = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    found
        .sort_by_key(|task| (tasks::slot(task), std::cmp::Reverse(crate::units::parse_time(text(task, "/CreatedAt")))));
    Ok(found)
}

impl Services {
    pub async fn fetch(client: &Client, project: &str) -> Result<Self> {
        let filters = filter::with(&[], &[("label", &of_stack(project))])?;
        let listed: Vec<Service> = decode(service::list::fetch(client, filters.as_deref()).await?.into())?;
        // The application may well be running, so an empty list would mislead.
        if listed.is_empty()
            && let Err(CliError::Daemon { code: Some(ErrorCode::StackRenamed), message, .. }) =
                client.get(&path(project, "")).await
        {
            warn(WarningCode::LikelyMistake, message);
        }
        Ok(Self::of(client, project, listed))
    }

    /// Of services that were listed with their status.
    pub fn of(client: &Client, project: &str, listed: Vec<Service>) -> Self {
        let (mut all, one_offs): (Vec<_>, _) = listed.into_iter().partition(|service| !service.is_one_off());
        all.sort_by(|one, other| name(one).cmp(name(other)));
        Self { client: client.clone(), project: project.to_owned(), all, one_offs }
    }

    pub fn get(&self, wanted: &str) -> Result<&Service> {
        self.all.iter().find(|service| key(service) == wanted).ok_or_else(|| {
            let hint = match Vec::from_iter(self.all.iter().map(key)).join(", ") {
                keys if keys.is_empty() => "nothing of it is deployed; run \"swarm compose up -d\"".to_owned(),
                keys => format!("its deployed services are {keys}"),
            };
            CliError::hinted(format!("no such service in project {}: {wanted}", self.project), hint)
        })
    }

    /// Those with these keys, or all if there are no keys.
    pub fn select(&self, keys: &[String]) -> Result<Vec<&Service>> {
        keys.iter().try_for_each(|key| self.get(key).map(drop))?;
        Ok(self.among(keys))
    }

    /// As [`Self::select`], but a key may also be that of a service which is only in the files.
    pub fn select_declared(&self, keys: &[String], location: &Location) -> Result<Vec<&Service>> {
        self.select(keys).or_else(|error| {
            let Ok(stack) = location.open().and_then(|files| files.enabling(keys).outline()) else { return Err(error) };
            super::select::names(&stack, keys).map(|_| self.among(keys))
        })
    }

    fn among(&self, keys: &[String]) -> Vec<&Service> {
        self.all.iter().filter(|service| keys.is_empty() || keys.iter().any(|it| it == key(service))).collect()
    }

    /// The tasks of these services by slot, the newest first.
    pub async fn tasks(&self, services: &[&Service]) -> Result<Vec<Value>> {
        let mut found = tasks_of(&self.client, &self.project).await?;
        found.retain(|task| services.iter().any(|service| task["ServiceID"] == service.id));
        Ok(found)
    }

    /// `slot` is 0 for a global service.
    pub fn container_name(&self, service: &Service, slot: i64) -> String {
        let numbered = || format!("{}-{}-{}", self.project, key(service), slot.max(1));
        service.spec.swarm.compose.container_name.clone().unwrap_or_else(numbered)
    }

    /// The containers of these services, each service's by slot.
    pub async fn running(&self, services: &[&Service]) -> Result<Vec<Running>> {
        let mut found = self.tasks(services).await?;
        found.retain(|task| {
            text(task, "/DesiredState") == "running" && matches!(text(task, "/Status/State"), "starting" | "running")
        });
        let mut running = Vec::new();
        for service in services {
            for task in found.extract_if(.., |task| task["ServiceID"] == service.id) {
                let id = text(&task, "/Status/ContainerStatus/ContainerID").to_owned();
                let name = self.container_name(service, tasks::slot(&task));
                running.extend((!id.is_empty()).then_some(Running { id, name, task }));
            }
        }
        Ok(running)
    }

    /// The containers of a service, or that of its replica `index`; at least one.
    pub async fn replicas(&self, key: &str, index: Option<i64>) -> Result<Vec<Running>> {
        let mut running = self.running(&[self.get(key)?]).await?;
        running.retain(|container| index.is_none_or(|index| tasks::slot(&container.task) == index));
        if running.is_empty() {
            let replica = index.map(|index| format!("replica {index} of ")).unwrap_or_default();
            let message = format!("{replica}service {key} is not running");
            return Err(CliError::hinted(message, "see \"swarm compose ps --all\""));
        }
        Ok(running)
    }

    fn nothing_deployed(&self) -> CliError {
        CliError::hinted(format!("project {} has no deployed service", self.project), "run \"swarm compose up -d\"")
    }

    /// As [`Self::select`], for a command that would otherwise do nothing and not say so.
    pub fn select_some(&self, keys: &[String]) -> Result<Vec<&Service>> {
        Some(self.select(keys)?).filter(|chosen| !chosen.is_empty()).ok_or_else(|| self.nothing_deployed())
    }

    /// Whether its containers have ended by themselves, well or badly, and none is to follow.
    pub async fn has_exited(&self, service: &Service) -> Result<bool> {
        if service.is_stopped() || service.is_scheduled() {
            return Ok(false);
        }
        let tasks = self.tasks(&[service]).await?;
        Ok(!tasks.is_empty() && tasks.iter().all(service::one_off::has_ended))
    }

    /// Whether the service has run to its end, and has nothing left to do.
    pub async fn has_completed(&self, service: &Service) -> Result<bool> {
        let tasks = self.tasks(&[service]).await?;
        Ok(tasks.iter().all(service::one_off::has_ended)
            && tasks.first().is_some_and(|it| text(it, "/Status/State") == "complete"))
    }

    /// Waits until these services run, after a change to them since they were fetched. The cluster watches on.
    pub async fn wait_until_up(&self, services: &[&Service]) -> Result<()> {
        let Some(since) = services.iter().map(|it| it.version.index).max() else { return Ok(()) };
        let query = ProgressQuery { services: names(services), ..ProgressQuery::since(since) };
        converge::wait_stack(&self.client, &self.project, query, Waiting { skips_watch: true, ..Waiting::default() })
            .await
    }

    /// See [`list::wait_until_ended`].
    pub async fn wait_until_ended(&self, services: &[&Service]) -> Result<bool> {
        Ok(services.is_empty() || list::wait_until_ended(&self.client, &self.project, names(services)).await?)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_dependency_stops_after_its_dependants() {
        let edges = [("web", "api"), ("api", "db"), ("web", "db"), ("a", "b"), ("b", "a")];
        let order =
            super::stop_order(vec!["db", "api", "web", "cron", "a", "b"], |one, other| edges.contains(&(one, other)));
        assert_eq!(order, [vec!["web", "cron"], vec!["api"], vec!["db"], vec!["a", "b"]]);
    }
}
