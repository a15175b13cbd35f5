//! What a user must know of a deploy, short enough to be read each time.

use super::super::of_stack;
use super::deployed::Deployed;
use super::mounts::Plan;
use crate::client::{Client, filter};
use crate::commands::tasks::Names;
use crate::error::Result;
use crate::json::{list, text};
use api_types::dry_run::Step;
use api_types::services;
use compose::Stack;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::{
    BackupPolicy, LABEL_PROJECT_PATH, Mount, MountSource, PortConfig, PublishMode, Service, ServiceMode, ServiceSpec,
    clean_path, kept_volume_path, stack_of,
};
use swarm_model::spec::{host_paths, is_opted_out, owned_sources, shared_sources};
use swarm_model::units::format_duration;
use swarm_model::{ServiceId, guard};

const COLUMNS: usize = 100;
const INDENT: usize = 14;

/// The items after a title, with as many on each line as fit. Nothing if there are none.
pub fn section(title: &str, items: impl IntoIterator<Item = String>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for item in items.into_iter().map(|item| item.replace(char::is_control, "?")) {
        match lines.last_mut() {
            Some(line) if line.len() + item.len() + 2 <= COLUMNS => line.extend([", ", &item]),
            Some(_) => lines.push(format!("{:INDENT$}{item}", "")),
            None => lines.push(format!("{:INDENT$}{item}", format!("{title}: "))),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

pub fn key(spec: &ServiceSpec) -> &str {
    spec.compose.as_ref().map_or(&spec.name, |compose| &compose.name)
}

fn public(spec: &ServiceSpec, deployed: &Deployed) -> Option<String> {
    let port = |port: &PortConfig| {
        let number = match port.published_port {
            0 => format!("a free port for {}", port.target_port),
            number => number.to_string(),
        };
        let place = match (port.host_ip.filter(|ip| !ip.is_unspecified()), port.mode) {
            (Some(ip), _) => format!(" at {ip}"),
            (None, PublishMode::Host) => " on its node".to_owned(),
            (None, PublishMode::Ingress) => String::new(),
        };
        format!("{number}/{}{place}", port.protocol.name())
    };
    // The manager keeps a sensitive port on loopback unless it is open already, and says so.
    let is_confined = |port: &PortConfig| guard::exposure(spec, port).is_some() && !deployed.is_open(&spec.name, port);
    let is_public = |port: &&PortConfig| port.host_ip.is_none_or(|ip| !ip.is_loopback()) && !is_confined(port);
    let ports = spec.endpoint.ports.iter().filter(is_public).map(port);
    let all: Vec<String> =
        spec.endpoint.routes.iter().map(|it| format!("{}{}", it.host, it.path)).chain(ports).collect();
    (!all.is_empty()).then(|| format!("{} ({})", key(spec), all.join(", ")))
}

/// A volume's name. One with a template stands for every replica, as in `data-{1..3}`.
fn with_slots(spec: &ServiceSpec, name: &str, deployed: &Deployed) -> String {
    let scaled = deployed.service(&spec.name).and_then(services::Service::replicas).unwrap_or(0);
    let wanted = if let ServiceMode::Replicated { replicas } = spec.mode { replicas } else { 1 };
    match wanted.max(scaled) {
        0 | 1 => name.replace("{{.Task.Slot}}", "1"),
        last => name.replace("{{.Task.Slot}}", &format!("{{1..{last}}}")),
    }
}

fn new_volume(stack: &Stack, mount: &Mount, deployed: &Deployed) -> Option<String> {
    let MountSource::Volume { name, labels, driver_options, .. } = &mount.source else { return None };
    let is_local = !name.is_empty() && driver_options.is_empty() && mount.plugin().is_none();
    let first = name.replace("{{.Task.Slot}}", "1");
    let exists = deployed.volumes.contains_key(&first) || deployed.mounts().any(|it| it.source == *name);
    (is_local && !exists && stack_of(labels).is_some()).then(|| match labels.get(LABEL_PROJECT_PATH) {
        Some(path) => format!("{first} for {path}"),
        // The stack's list has no volume that somebody else has created under another name.
        None if !name.starts_with(&format!("{}_", stack.name)) => format!("{first} unless it exists"),
        None => first,
    })
}

/// The volumes and host paths that the stack writes to and does not back up. An image's volumes show once they exist.
fn unprotected(stack: &Stack, deployed: &Deployed) -> BTreeSet<String> {
    let (specs, mut found) = (|| stack.services.iter().map(|service| &service.spec), BTreeSet::new());
    let is_covered = |name: &str| specs().flat_map(|spec| &spec.backups).any(|policy| policy.volume == name);
    for spec in specs() {
        let container = &spec.task.container;
        let has_data = |name: &str| !container.has_files_in(name) || deployed.volumes.get(name) == Some(&true);
        let written = container.mounts.iter().filter(|mount| !mount.read_only).filter_map(|it| it.source.volume_name());
        let has_default = deployed.has_default_target && !spec.mode.is_global();
        let is_scattered = |name: &str| {
            let is_owned =
                |other: &ServiceSpec| owned_sources(other).chain(shared_sources(other)).any(|own| own == name);
            !specs().any(is_owned)
        };
        let by_default = |name: &str| has_default && !spec.declines_backup(name) && !is_scattered(name);
        let local = written.filter(|name| is_opted_out(container, name).is_some() && has_data(name));
        let local = local.filter(|name| !is_covered(name) && !by_default(name));
        found.extend(local.map(|name| with_slots(spec, name, deployed)));
        found.extend(host_paths(container).filter(|(mount, _)| !mount.read_only).map(|(_, path)| path));
        let is_of_image = |name: &&String| {
            kept_volume_path(&spec.name, name)
                .is_some_and(|path| container.mounts.iter().all(|it| clean_path(&it.target) != path))
        };
        let is_exposed = container.keep_data
            && !spec.backups.iter().any(BackupPolicy::is_for_image_volumes)
            && (!has_default || spec.declines_backup(ServiceSpec::ALL_DATA));
        found.extend(deployed.volumes.keys().filter(|name| is_exposed && is_of_image(name)).cloned());
    }
    found
}

/// The services with a standby, grouped by what that costs them.
fn standbys(stack: &Stack, deployed: &Deployed) -> Vec<String> {
    let mut by_terms = std::collections::BTreeMap::<String, Vec<_>>::new();
    for spec in stack.services.iter().map(|service| &service.spec) {
        if let Some(terms) = standby_terms(spec, deployed) {
            by_terms.entry(terms).or_default().push(key(spec));
        }
    }
    by_terms.into_iter().map(|(terms, names)| format!("the volumes of {} ({terms})", names.join(", "))).collect()
}

fn standby_terms(spec: &ServiceSpec, deployed: &Deployed) -> Option<String> {
    // The image of a new service may declare one.
    let has_volumes = deployed.service(&spec.name).is_none()
        || swarm_model::spec::written_sources(&spec.task.container).next().is_some()
        || deployed.volumes.keys().any(|name| kept_volume_path(&spec.name, name).is_some());
    let every = format_duration(spec.task.standby.filter(|_| has_volumes)?.every);
    let lease = spec.task.standby_lease().map(|lease| format_duration(spec.task.at_most_one.unwrap_or(lease)));
    let (how, price) = match lease {
        Some(lease) => ("an automatic", format!("; their writers stop after {lease} without a quorum")),
        None => ("a manual", String::new()),
    };
    let loss = match spec.task.standby?.lossless {
        true => "keeps every commit while the log's stream is in sync",
        false => "gives up the writes since the last copy",
    };
    Some(format!("copied every {every}; {how} promotion {loss}{price}"))
}

/// As [`public`], for a service that keeps running although it has left the files.
fn public_orphan(service: &services::Service) -> Option<String> {
    let ports = service.endpoint.ports.iter().filter(|port| !port.host_ip.is_some_and(|ip| ip.is_loopback()));
    let ports = ports.map(|port| format!("{}/{}", port.published_port, port.protocol));
    let routes = service.spec.swarm.routes.iter().map(|route| format!("{}{}", route.host, route.path));
    let all: Vec<String> = routes.chain(ports).collect();
    (!all.is_empty()).then(|| format!("{} ({}; not in the files)", service.spec.name, all.join(", ")))
}

/// `files` are those that were read. `is_filled`: the deploy copies another stack's data into its volumes.
pub fn page(
    files: Vec<String>,
    stack: &Stack,
    plan: &Plan,
    deployed: &Deployed,
    orphans: &[&services::Service],
    is_filled: bool,
) -> String {
    let specs = || stack.services.iter().map(|service| &service.spec);
    let on_host = stack.services.iter().filter(|service| service.networks.iter().any(|it| it.network == "host"));
    let on_host = on_host.map(|service| format!("{} (all its ports, on its node)", key(&service.spec)));
    let orphans = orphans.iter().filter_map(|service| public_orphan(service));
    let containers = specs().map(|spec| &spec.task.container);
    let mounts = containers.flat_map(|it| it.mounts.iter().filter(|mount| it.files_at(&mount.target).is_none()));
    let mounts = mounts.filter(|_| !is_filled);
    let protection = match &deployed.data_from {
        Some(from) => section("Data", [format!("a copy from {from}, so there are no backups, standbys or schedules")]),
        None => section("No backup", unprotected(stack, deployed)) + &section("Standby", standbys(stack, deployed)),
    };
    [
        section("Files", files),
        section("Public", specs().filter_map(|spec| public(spec, deployed)).chain(on_host).chain(orphans)),
        section("Starts empty", mounts.filter_map(|mount| new_volume(stack, mount, deployed)).collect::<BTreeSet<_>>()),
        protection,
        section("Left out", plan.left_out.clone()),
    ]
    .concat()
}

/// The hosts of the services that keep data: where they run, or would after the `steps` of a dry run.
pub async fn hosts(client: &Client, stack: &Stack, steps: &[Step]) -> Result<String> {
    let filters = filter::with(&[], &[("label", of_stack(&stack.name).as_str()), ("desired-state", "running")])?;
    let query = [("filters", filters.as_deref())];
    let (tasks, names) = tokio::try_join!(client.list("/tasks", &query), Names::fetch(client))?;
    let running = tasks.iter().map(|task| (names.service(text(task, "/ServiceID")), names.node(text(task, "/NodeID"))));
    let planned = steps.iter().map(|step| (step.service.as_str(), step.to_hostname.as_str()));
    let host_of: BTreeMap<&str, &str> =
        running.clone().chain(planned.clone()).filter(|(_, host)| !host.is_empty()).collect();
    // Only a task has the volumes that its image declares.
    let has_volume = |task: &&Value| {
        list(task, "/Spec/ContainerSpec/Mounts")
            .iter()
            .any(|it| text(it, "/Type") == "volume" && text(it, "/Source").contains(".Task.Slot"))
    };
    let with_volumes: BTreeSet<&str> =
        tasks.iter().filter(has_volume).map(|it| names.service(text(it, "/ServiceID"))).collect();
    let mut by_host: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for spec in stack.services.iter().map(|service| &service.spec).filter(|spec| swarm_model::spec::is_singleton(spec))
    {
        let is_bound = with_volumes.contains(spec.name.as_str())
            || swarm_model::spec::is_bound(&Service::new(ServiceId(0), spec.clone()));
        if let Some(host) = host_of.get(spec.name.as_str()).filter(|_| is_bound) {
            by_host.entry(host).or_default().push(key(spec).to_owned());
        }
    }
    // Each replica has its own data.
    for spec in stack.services.iter().map(|service| &service.spec).filter(|spec| !swarm_model::spec::is_singleton(spec))
    {
        let container = &spec.task.container;
        let mut written = container.mounts.iter().filter(|it| !it.read_only).filter_map(|it| it.source.volume_name());
        let has_data = with_volumes.contains(spec.name.as_str())
            || written.any(|name| is_opted_out(container, name) == Some(false) && !container.has_files_in(name));
        let own = running
            .clone()
            .chain(planned.clone())
            .filter(|(name, host)| has_data && *name == spec.name && !host.is_empty());
        BTreeSet::from_iter(own)
            .into_iter()
            .for_each(|(_, host)| by_host.entry(host).or_default().push(key(spec).to_owned()));
    }
    Ok(by_host.into_iter().map(|(host, services)| section(&format!("Data on {host}"), services)).collect())
}
