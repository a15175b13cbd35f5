//! What a user must know of a deploy, short enough to be read each time. The CLI and a pasted file's plan both show it.

use crate::services::{self, Mount as DeployedMount};
use compose::Stack;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::{
    BackupPolicy, LABEL_PROJECT_PATH, Mount, MountSource, PortConfig, PublishMode, Service, ServiceMode, ServiceSpec,
    clean_path, is_docker_socket, is_node_socket, kept_volume_path, stack_of,
};
use swarm_model::spec::{host_paths, is_opted_out, is_singleton, owned_sources, shared_sources};
use swarm_model::units::format_duration;
use swarm_model::{ServiceId, guard};
use ts_rs::TS;

/// Ports of well-known servers that do not speak HTTP.
const NOT_HTTP: [u16; 12] = [22, 25, 53, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 11211, 27017];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Section {
    pub title: String,
    pub items: Vec<String>,
    /// It names something that would be deleted for good.
    pub is_loss: bool,
}

impl Section {
    /// `None` without items.
    pub fn of(title: &str, items: impl IntoIterator<Item = String>) -> Option<Self> {
        let items = Vec::from_iter(items);
        (!items.is_empty()).then(|| Self { title: title.to_owned(), items, is_loss: false })
    }

    pub fn of_loss(title: &str, items: impl IntoIterator<Item = String>) -> Option<Self> {
        Self::of(title, items).map(|section| Self { is_loss: true, ..section })
    }
}

/// Where a published port can be reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Address {
    pub service: String,
    pub text: String,
    /// The text is a URL that a browser can open.
    pub is_link: bool,
}

impl Address {
    /// `host` is the address of any node. `None` until the port has a number.
    pub fn of(service: &str, port: &services::Port, host: &str) -> Option<Self> {
        let published = Some(port.published_port).filter(|number| *number > 0)?;
        let (scheme, is_web) = match (port.protocol.as_str(), port.target_port) {
            ("tcp", 443 | 8443) => ("https", true),
            ("tcp", target) if !NOT_HTTP.contains(&target) => ("http", true),
            (protocol, _) => (protocol, false),
        };
        let (text, is_link) = match port.host_ip.filter(|address| !address.is_unspecified()) {
            None if port.is_host_mode() => (format!("port {published} of each node that runs it"), false),
            None => (format!("{scheme}://{host}:{published}"), is_web),
            Some(address) => (format!("port {published} at {address} on the nodes"), false),
        };
        Some(Self { service: service.to_owned(), text, is_link })
    }
}

/// The scheme, host and port of a route's URL. `port` is that of the proxy for the scheme, if it is set.
pub fn route_origin(host: &str, is_plain: bool, port: Option<u64>) -> String {
    let (scheme, usual) = if is_plain { ("http", 80) } else { ("https", 443) };
    let port = port.filter(|port| *port != usual).map(|port| format!(":{port}"));
    format!("{scheme}://{host}{}", port.unwrap_or_default())
}

/// What the cluster has of a stack before a deploy.
#[derive(Clone, Copy, Debug)]
pub struct Existing<'a> {
    /// Without one-off jobs.
    pub services: &'a [services::Service],
    /// Also those that no service mounts any more. True if one has data.
    pub volumes: &'a BTreeMap<String, bool>,
    /// A target backs up the stack's volumes that have no policy.
    pub has_default_target: bool,
    /// The stack whose data it has a copy of.
    pub data_from: Option<&'a str>,
}

impl<'a> Existing<'a> {
    /// The services that are no longer in the files.
    pub fn orphans(self, stack: &Stack, untouched: &[String]) -> Vec<&'a services::Service> {
        let names = || stack.services.iter().map(|service| &service.spec.name).chain(untouched);
        self.services.iter().filter(|service| names().all(|name| *name != service.spec.name)).collect()
    }

    pub fn service(self, name: &str) -> Option<&'a services::Service> {
        self.services.iter().find(|it| it.spec.name == name)
    }

    /// Whether the service publishes this port without an address.
    fn is_open(self, service: &str, port: &PortConfig) -> bool {
        let mut ports = self.service(service).into_iter().flat_map(|service| &service.spec.endpoint_spec.ports);
        ports.any(|other| {
            (other.target_port, other.published_port) == (port.target_port, port.published_port)
                && other.host_ip.is_none()
        })
    }

    pub fn mounts(self) -> impl Iterator<Item = &'a DeployedMount> {
        self.services.iter().flat_map(|service| &service.container().mounts)
    }
}

pub fn key(spec: &ServiceSpec) -> &str {
    spec.compose.as_ref().map_or(&spec.name, |compose| &compose.name)
}

fn public(spec: &ServiceSpec, deployed: Existing<'_>) -> Option<String> {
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
fn with_slots(spec: &ServiceSpec, name: &str, deployed: Existing<'_>) -> String {
    let scaled = deployed.service(&spec.name).and_then(services::Service::replicas).unwrap_or(0);
    let wanted = if let ServiceMode::Replicated { replicas } = spec.mode { replicas } else { 1 };
    match wanted.max(scaled) {
        0 | 1 => name.replace("{{.Task.Slot}}", "1"),
        last => name.replace("{{.Task.Slot}}", &format!("{{1..{last}}}")),
    }
}

fn new_volume(stack: &Stack, mount: &Mount, deployed: Existing<'_>) -> Option<String> {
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
fn unprotected(stack: &Stack, deployed: Existing<'_>) -> BTreeSet<String> {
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
fn standbys(stack: &Stack, deployed: Existing<'_>) -> Vec<String> {
    let mut by_terms = std::collections::BTreeMap::<String, Vec<_>>::new();
    for spec in stack.services.iter().map(|service| &service.spec) {
        if let Some(terms) = standby_terms(spec, deployed) {
            by_terms.entry(terms).or_default().push(key(spec));
        }
    }
    by_terms.into_iter().map(|(terms, names)| format!("the volumes of {} ({terms})", names.join(", "))).collect()
}

fn standby_terms(spec: &ServiceSpec, deployed: Existing<'_>) -> Option<String> {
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

/// What would be public, start empty and be unprotected. `is_filled`: the deploy copies another stack's data into its volumes.
pub fn sections(
    stack: &Stack,
    deployed: Existing<'_>,
    orphans: &[&services::Service],
    is_filled: bool,
) -> Vec<Section> {
    let specs = || stack.services.iter().map(|service| &service.spec);
    let on_host = stack.services.iter().filter(|service| service.networks.iter().any(|it| it.network == "host"));
    let on_host = on_host.map(|service| format!("{} (all its ports, on its node)", key(&service.spec)));
    let orphans = orphans.iter().filter_map(|service| public_orphan(service));
    let containers = specs().map(|spec| &spec.task.container);
    let mounts = containers.flat_map(|it| it.mounts.iter().filter(|mount| it.files_at(&mount.target).is_none()));
    let new_volumes = mounts.filter(|_| !is_filled).filter_map(|mount| new_volume(stack, mount, deployed));
    let mut sections = vec![
        Section::of("Public", specs().filter_map(|spec| public(spec, deployed)).chain(on_host).chain(orphans)),
        Section::of("Full access", specs().filter_map(api_access)),
        Section::of("Starts empty", new_volumes.collect::<BTreeSet<_>>()),
    ];
    if let Some(from) = deployed.data_from {
        sections
            .push(Section::of("Data", [format!("a copy from {from}, so there are no backups, standbys or schedules")]));
    } else {
        sections.push(Section::of("No backup", unprotected(stack, deployed)));
        sections.push(Section::of("Standby", standbys(stack, deployed)));
    }
    sections.into_iter().flatten().collect()
}

/// A read-only mount of a socket does not limit the requests through it.
fn api_access(spec: &ServiceSpec) -> Option<String> {
    spec.task.container.mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Bind { path, .. } if is_docker_socket(path) || is_node_socket(path) => {
            Some(format!("{} ({path} controls its host, and on a manager the cluster)", key(spec)))
        }
        MountSource::Bind { .. } | MountSource::Volume { .. } | MountSource::Tmpfs { .. } => None,
    })
}

/// The warning about a service that a deploy leaves as it is.
pub fn orphan_notice(service: &services::Service) -> String {
    format!("service {} is not in the files and keeps running; --prune removes it", service.spec.name)
}

/// The hosts of the services that keep data. `placed` has the service and the host of each task, the planned ones last.
/// `with_volumes` are the services whose tasks have a volume that their image declares.
pub fn hosts(stack: &Stack, placed: &[(&str, &str)], with_volumes: &BTreeSet<&str>) -> Vec<Section> {
    let mut by_host: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let specs = || stack.services.iter().map(|service| &service.spec);
    let hosts_of = |spec: &ServiceSpec| -> Vec<&str> {
        placed.iter().filter(|(name, host)| *name == spec.name && !host.is_empty()).map(|(_, host)| *host).collect()
    };
    for spec in specs().filter(|spec| is_singleton(spec)) {
        let is_bound = with_volumes.contains(spec.name.as_str())
            || swarm_model::spec::is_bound(&Service::new(ServiceId(0), spec.clone()));
        if let Some(host) = hosts_of(spec).pop().filter(|_| is_bound) {
            by_host.entry(host).or_default().push(key(spec).to_owned());
        }
    }
    // Each replica has its own data.
    for spec in specs().filter(|spec| !is_singleton(spec)) {
        let container = &spec.task.container;
        let mut written = container.mounts.iter().filter(|it| !it.read_only).filter_map(|it| it.source.volume_name());
        let has_data = with_volumes.contains(spec.name.as_str())
            || written.any(|name| is_opted_out(container, name) == Some(false) && !container.has_files_in(name));
        for host in BTreeSet::from_iter(hosts_of(spec)).into_iter().filter(|_| has_data) {
            by_host.entry(host).or_default().push(key(spec).to_owned());
        }
    }
    by_host.into_iter().filter_map(|(host, services)| Section::of(&format!("Data on {host}"), services)).collect()
}
