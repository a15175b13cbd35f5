//! Stops and starts the project under Docker, and notices if it has run in between.

use super::super::commands::services::stop_order;
use super::docker::{Container, Docker, LABEL_PROJECT, Source, Survey, SwarmService, containers, failed, is_live};
use super::journal::Rest;
use super::matching::service_of;
use crate::client::filter;
use crate::error::{CliError, Result};
use crate::json::{int, list, list_mut, set, text};
use crate::output::warnings::warn;
use compose::Stack;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use swarm_model::warning::WarningCode;

/// No node meets it, which stops a global service.
const NOWHERE: &str = "node.id==moved-to-swarm";
/// Requests at a time. sshd allows ten sessions on one login.
const CONNECTIONS_MAX: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// For Docker Swarm to stop or start a service, beyond its grace period.
const TASK_TIMEOUT: Duration = Duration::from_secs(120);
/// For a node on the same host to close its ports.
const PORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The keys of the services in groups, dependants first.
pub fn order(survey: &Survey, stack: &Stack) -> Vec<Vec<String>> {
    let keys: BTreeSet<&String> =
        survey.containers.iter().map(|it| &it.key).chain(survey.services.iter().map(|it| &it.key)).collect();
    let depends = |one: &String, other: &String| {
        let both = service_of(stack, one).zip(service_of(stack, other));
        both.is_some_and(|(one, other)| one.spec.depends_on.iter().any(|it| it.service == other.spec.name))
    };
    stop_order(keys.into_iter().collect(), depends)
        .into_iter()
        .map(|group| group.into_iter().cloned().collect())
        .collect()
}

impl Docker {
    pub async fn stop(&self, survey: &Survey, order: &[Vec<String>]) -> Result<()> {
        for group in order {
            eprintln!("Stopping {} under Docker", group.join(", "));
            let containers = survey.containers.iter().filter(|it| !it.is_task && group.contains(&it.key));
            let stops = stream::iter(containers).map(|container| self.stop_container(container));
            stops.buffer_unordered(CONNECTIONS_MAX).try_collect::<()>().await?;
            let services = survey.services.iter().filter(|it| group.contains(&it.key));
            let stops = stream::iter(services).map(|service| self.scale(service, false));
            stops.buffer_unordered(CONNECTIONS_MAX).try_collect::<()>().await?;
        }
        Ok(())
    }

    /// Starts all that it can, and then fails if something could not be started.
    pub async fn start(&self, survey: &Survey, order: &[Vec<String>]) -> Result<()> {
        let mut failures = Vec::new();
        for key in order.iter().rev().flatten() {
            for container in survey.containers.iter().filter(|it| !it.is_task && it.key == *key) {
                let failed = failed(&self.hosts[container.host], &format!("start {key}"));
                failures.extend(self.start_container(container).await.map_err(failed).err());
            }
        }
        // Not waited for in batches, since a service may need one of a later batch to become healthy.
        let services = futures_util::future::join_all(survey.services.iter().map(|service| self.scale(service, true)));
        failures.extend(services.await.into_iter().filter_map(Result::err));
        crate::commands::common::tell(failures)
    }

    async fn stop_container(&self, container: &Container) -> Result<()> {
        let (client, path) = (&self.hosts[container.host], format!("/containers/{}", container.id));
        let stop = async {
            // With `restart: always`, the host's next boot would start it beside the cluster's.
            client.post(&format!("{path}/update"), &[], Some(&json!({ "RestartPolicy": { "Name": "no" } }))).await?;
            client.post(&format!("{path}/stop"), &[], None).await?;
            client.get(&format!("{path}/json")).await
        };
        match stop.await {
            Ok(found)
                if container.is_running && !container.mounts.is_empty() && int(&found, "/State/ExitCode") == 137 =>
            {
                warn(
                    WarningCode::Interruption,
                    format!("{} did not stop in time and was killed, so its data is as after a crash", container.key),
                );
            }
            Err(error) if !error.is_not_found() => {
                return Err(failed(client, &format!("stop {}", container.key))(error));
            }
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    async fn start_container(&self, container: &Container) -> Result<()> {
        let (client, path) = (&self.hosts[container.host], format!("/containers/{}", container.id));
        client
            .post(&format!("{path}/update"), &[], Some(&json!({ "RestartPolicy": container.restart_policy })))
            .await?;
        if !container.is_running {
            return Ok(());
        }
        eprintln!("Starting {} under Docker", container.key);
        let began = Instant::now();
        while let Err(error) = client.post(&format!("{path}/start"), &[], None).await {
            if began.elapsed() > PORT_TIMEOUT || !error.to_string().contains("address already in use") {
                return Err(error);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // Its dependants may need it to be healthy.
        while began.elapsed() < TASK_TIMEOUT
            && text(&client.get(&format!("{path}/json")).await?, "/State/Health/Status") == "starting"
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Gives a service of Docker Swarm its tasks or takes them away, and waits for that.
    async fn scale(&self, service: &SwarmService, runs: bool) -> Result<()> {
        let manager =
            self.manager.as_ref().ok_or_else(|| CliError::usage("none of Docker's hosts is a manager any more"))?;
        let (path, doing) =
            (format!("/services/{}", service.id), format!("{} {}", if runs { "start" } else { "stop" }, service.key));
        let scale = async {
            let found = manager.get(&path).await?;
            let mut spec = found["Spec"].clone();
            if let Some(replicas) = service.replicas {
                set(&mut spec, "/Mode/Replicated/Replicas", if runs { replicas } else { 0 });
            } else {
                let constraints = list_mut(&mut spec, "/TaskTemplate/Placement/Constraints");
                constraints.retain(|it| it != NOWHERE);
                constraints.extend((!runs).then(|| NOWHERE.into()));
            }
            if spec != found["Spec"] {
                let version = int(&found, "/Version/Index").to_string();
                manager.post(&format!("{path}/update"), &[("version", Some(&version))], Some(&spec)).await?;
            }
            let grace = Duration::from_nanos(int(&spec, "/TaskTemplate/ContainerSpec/StopGracePeriod").unsigned_abs());
            let (filters, deadline) =
                (filter::with(&[], &[("service", &service.id)])?, Instant::now() + TASK_TIMEOUT + grace);
            while Instant::now() < deadline {
                let tasks = manager.list("/tasks", &[("filters", filters.as_deref())]).await?;
                let has = |states: [&str; 2]| tasks.iter().any(|task| states.contains(&text(task, "/Status/State")));
                if if runs {
                    service.replicas == Some(0) || has(["running", "complete"])
                } else {
                    !has(["starting", "running"])
                } {
                    return Ok(());
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Err(CliError::usage(format!(
                "Docker Swarm did not {doing} in time; see \"docker stack ps {}\"",
                self.project
            )))
        };
        scale.await.map_err(failed(manager, &doing))
    }

    /// The listed containers that are the project's or can write to one of `sources`, each with its host.
    async fn writers(&self, sources: &[Source]) -> Result<Vec<(usize, Value)>> {
        let mut found = Vec::new();
        for (host, client) in self.hosts.iter().enumerate() {
            // A monitoring agent that mounts `/` is no writer, so directories above a source do not count.
            let is_copied = |it: Source| {
                sources.iter().any(|source| source.host == host && Path::new(&it.name).starts_with(&source.name))
            };
            let writes = |it: &Value| {
                list(it, "/Mounts")
                    .iter()
                    .any(|mount| mount["RW"] == true && Source::of(host, mount).is_some_and(is_copied))
            };
            let all = containers(client, "").await?.into_iter();
            found.extend(all.filter(|it| self.identify(it).is_some() || writes(it)).map(|it| (host, it)));
        }
        Ok(found)
    }

    /// Fails if a container runs that could change the data. The project's own count only `with_own`.
    pub async fn check_no_writer(&self, sources: &[Source], with_own: bool) -> Result<()> {
        let writers = self.writers(sources).await?;
        let Some((host, writer)) =
            writers.iter().find(|(_, it)| is_live(it) && (with_own || self.identify(it).is_none()))
        else {
            return Ok(());
        };
        let (name, host) = (text(writer, "/Names/0").trim_start_matches('/'), self.hosts[*host].host());
        Err(CliError::usage(format!(
            "container {name} runs at {host} and can change the project's data; stop it first"
        )))
    }

    pub async fn rest(&self, sources: &[Source]) -> Result<Rest> {
        let mut rest = Rest::default();
        for client in &self.hosts {
            let now = time::OffsetDateTime::now_utc();
            rest.since.push(crate::units::parse_moment(text(&client.get("/info").await?, "/SystemTime"), now)?);
        }
        self.check_no_writer(sources, true).await?;
        // Docker Swarm removes the containers of tasks at its own pace, so their services stand for them.
        for (host, listed) in
            self.writers(sources).await?.iter().filter(|(_, it)| self.identify(it).is_none_or(|it| !it.2))
        {
            let found = self.hosts[*host].get(&format!("/containers/{}/json", text(listed, "/Id"))).await?;
            rest.marks.insert(format!("{} {}", text(&found, "/Id"), text(&found, "/State/StartedAt")));
        }
        rest.marks.extend(
            self.swarm_services().await?.iter().map(|it| format!("{} {}", text(it, "/ID"), int(it, "/Version/Index"))),
        );
        Ok(rest)
    }

    /// Whether nothing has run between the two.
    pub async fn has_rested(&self, then: &Rest, now: &Rest) -> Result<bool> {
        // `docker compose run --rm` leaves only an event.
        let label = format!("{LABEL_PROJECT}={}", self.project);
        let filters = filter::with(&[], &[("type", "container"), ("event", "start"), ("label", &label)])?;
        for ((client, since), until) in self.hosts.iter().zip(&then.since).zip(&now.since) {
            let query = [("since", Some(since.as_str())), ("until", Some(until)), ("filters", filters.as_deref())];
            if client.objects(Method::GET, "/events", &query, &[], None).await?.try_next().await?.is_some() {
                return Ok(false);
            }
        }
        Ok(then.marks == now.marks)
    }
}
