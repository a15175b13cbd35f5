//! Hazards that last for as long as the services are as they are. A change is refused for those that it adds, and the
//! status reports those that exist.

use super::data::{is_external, may_have_data};
use super::left_behind::anonymous_volumes;
use super::{Data, Harm, Hazard, ProjectDeploy, Proposal, data_of};
use crate::database::{self, Engine};
use crate::guard::{self, Exposure};
use crate::model::*;
use crate::store::{ObjectRef, View};
use crate::{VolumeId, WallTime, spec};
use std::collections::{BTreeMap, BTreeSet};

/// One state, indexed to examine some of its services.
struct Survey<'a> {
    view: &'a View,
    examined: Vec<&'a Service>,
    /// All mounts that can write to the data that the examined services can write to.
    writers: BTreeMap<Data, Vec<(&'a Service, &'a Mount)>>,
    /// Its report takes the place of the stack's record, which a cluster below feature level 5 does not have.
    deploy: Option<&'a ProjectDeploy>,
}

fn written_data(service: &Service) -> impl Iterator<Item = (&Mount, Data)> {
    let mounts = service.spec.task.container.mounts.iter().filter(|mount| !mount.read_only);
    mounts.flat_map(|mount| data_of(mount).into_iter().map(move |data| (mount, data)))
}

impl<'a> Survey<'a> {
    fn new(view: &'a View, examined: Vec<&'a Service>, deploy: Option<&'a ProjectDeploy>) -> Self {
        let all_data = examined.iter().flat_map(|service| written_data(service));
        let mut writers: BTreeMap<_, _> = all_data.map(|(_, data)| (data, Vec::new())).collect();
        if !writers.is_empty() {
            for service in view.services().filter(|service| !service.removing) {
                for (mount, data) in written_data(service) {
                    writers.entry(data).and_modify(|mounts: &mut Vec<_>| mounts.push((&**service, mount)));
                }
            }
        }
        Self { view, examined, writers, deploy }
    }

    fn hazards(&self) -> Vec<Hazard> {
        let mut found = Vec::new();
        for service in &self.examined {
            let mut harms = self.second_servers(service);
            harms.extend(self.shared_data(service));
            harms.extend(exposed_ports(&service.spec));
            harms.extend(open_route(&service.spec));
            found.extend(harms.into_iter().map(|harm| Hazard::of(&service.spec, harm)));
        }
        found
    }

    fn others(&self, service: &Service, data: &Data) -> impl Iterator<Item = (&'a Service, &'a Mount)> {
        let id = service.id;
        self.writers.get(data).into_iter().flatten().copied().filter(move |(other, _)| other.id != id)
    }

    fn second_servers(&self, service: &Service) -> Vec<Harm> {
        let mut harms = Vec::new();
        for (mount, engine) in database::directories(&service.spec.task.container) {
            if !may_serve(&service.spec, engine) {
                continue;
            }
            let second = |data: Data| {
                if self.has_replicas_on(service, mount, &data) {
                    return Some(Harm::SecondServer { engine, data, other: None });
                }
                let is_rival = |(other, its_mount): &(&Service, &Mount)| {
                    database::engine_at(&other.spec.task.container, its_mount) == Some(engine)
                        && are_rivals(service, other, engine)
                        && self.can_meet(service, other, mount)
                        && !self.reports_instead(other, service)
                };
                let (other, _) = self.others(service, &data).find(is_rival)?;
                Some(Harm::SecondServer { engine, data, other: Some(other.spec.name.clone()) })
            };
            harms.extend(data_of(mount).into_iter().find_map(second));
        }
        harms
    }

    /// A pair is reported once, by the younger service.
    fn reports_instead(&self, other: &Service, service: &Service) -> bool {
        let age = |service: &Service| (service.meta.created.index, service.spec.name.clone());
        age(other) > age(service) && self.examined.iter().any(|examined| examined.id == other.id)
    }

    /// Whether two tasks of the service can have this directory at once.
    fn has_replicas_on(&self, service: &Service, mount: &Mount, data: &Data) -> bool {
        let spec = &service.spec;
        let has_host_port = |port: &PortConfig| port.mode == PublishMode::Host && port.published_port != 0;
        let is_one_per_node = spec.mode.is_global()
            || spec.task.placement.max_replicas_per_node == 1
            || spec.endpoint.ports.iter().any(has_host_port);
        spec::most_tasks(spec) > 1 && !data.name().contains(".Task.") && (is_remote(mount) || !is_one_per_node)
    }

    /// Whether the mount is the same directory for both. Each host has its own paths.
    fn can_meet(&self, one: &Service, other: &Service, mount: &Mount) -> bool {
        let fits = |service: &Service, node: &Node| crate::constraint::fits(&service.spec.task.placement, node);
        let is_of_node = spec::host_path(mount).is_some() || !is_remote(mount) && one.spec.compose.is_none();
        !is_of_node || self.view.nodes().any(|node| fits(one, node) && fits(other, node))
    }

    /// Staging is deployed from the same files as production, so what they name without the project's prefix is
    /// production's data. `stack deploy` shares as Docker does.
    fn shared_data(&self, service: &Service) -> Vec<Harm> {
        let own_stack = stack_of(&service.spec.labels);
        let shared = |(mount, data): (&Mount, Data)| {
            if self.is_shared_on_purpose(service, mount, &data) {
                return None;
            }
            let is_owner = |(other, its_mount): &(&Service, &Mount)| {
                !self.is_shared_on_purpose(other, its_mount, &data) && self.can_meet(service, other, mount)
            };
            let mut stacks =
                self.others(service, &data).filter(is_owner).filter_map(|(other, _)| stack_of(&other.spec.labels));
            let stack = stacks.find(|stack| Some(*stack) != own_stack)?.to_owned();
            Some(Harm::DataShared { data: data.clone(), stack })
        };
        // `compose run` takes its mounts from the files, which may never have been deployed under this name.
        let is_undeployed = |data: &Data| {
            let parent = service.spec.task.one_off.as_ref().map(|one_off| self.view.service_by_name(&one_off.service));
            parent.is_some_and(|parent| parent.is_none_or(|parent| written_data(parent).all(|(_, own)| own != *data)))
        };
        let of_project =
            written_data(service).filter(|(_, data)| service.spec.compose.is_some() || is_undeployed(data));
        of_project.filter_map(shared).collect()
    }

    fn is_shared_on_purpose(&self, service: &Service, mount: &Mount, data: &Data) -> bool {
        let Data::Path(path) = data else { return is_external(mount) };
        let stack = stack_of(&service.spec.labels).unwrap_or_default();
        let reported = self.deploy.filter(|deploy| deploy.stack == stack).map(|deploy| &deploy.report.source);
        let source = reported.or_else(|| self.view.stack_by_name(stack)?.source.as_ref());
        spec::belongs_to_host(path) || source.is_some_and(|source| source.shared_paths.contains(path))
    }
}

/// Whether all nodes see the same directory, as with NFS.
fn is_remote(mount: &Mount) -> bool {
    let MountSource::Volume { driver_options, .. } = &mount.source else { return false };
    let is_on_server = driver_options.get("type").is_some_and(|kind| ["nfs", "nfs4", "cifs"].contains(&kind.as_str()));
    is_on_server || mount.plugin().is_some()
}

/// A one-off task runs any command in its service's image, so only the server's own counts there.
fn may_serve(spec: &ServiceSpec, engine: Engine) -> bool {
    match spec.task.one_off {
        Some(_) => engine.is_started_by(&spec.task.container),
        None => !spec.mode.is_job() && spec.role() != Some(ServiceRole::OneShot) && spec::most_tasks(spec) > 0,
    }
}

/// Backup tools and scripts mount a database's directory too, and start no server.
fn are_rivals(one: &Service, other: &Service, engine: Engine) -> bool {
    let own = &one.spec.task.container;
    let others = &other.spec.task.container;
    let is_same_command = (&own.command, &own.args) == (&others.command, &others.args);
    // Running the server by hand is how a stopped database is repaired.
    let is_repair = one.spec.task.one_off.is_some() && other.stopped.is_some();
    may_serve(&other.spec, engine)
        && !is_repair
        && (is_same_command || engine.is_started_by(own) && engine.is_started_by(others))
}

/// `stack deploy` and Docker's clients publish a database as Docker does.
fn exposed_ports(spec: &ServiceSpec) -> impl Iterator<Item = Harm> {
    spec.endpoint.ports.iter().filter_map(|port| {
        let exposure = guard::exposure(spec, port)?;
        let counts = spec.compose.is_some() || matches!(exposure, Exposure::Route(_));
        counts.then_some(Harm::PortExposed { port: port.target_port, exposure })
    })
}

/// A route without a guard, of a service whose labels ask Traefik for one.
fn open_route(spec: &ServiceSpec) -> Option<Harm> {
    const GUARDS: [&str; 7] =
        ["basicauth", "digestauth", "forwardauth", "ipallowlist", "ipwhitelist", ".auth.", ".whitelist."];
    let route = spec.endpoint.routes.iter().find(|route| !route.options.protects())?;
    let is_guard = |label: &&String| {
        let label = label.to_ascii_lowercase();
        label.starts_with("traefik.")
            && (label.ends_with(".middlewares") || GUARDS.iter().any(|word| label.contains(word)))
    };
    let label = spec.labels.keys().chain(spec.task.container.labels.keys()).find(is_guard)?;
    Some(Harm::RouteOpen { route: route.to_string(), label: label.clone() })
}

/// The networks that a project declares as internal, and that were created otherwise.
pub(super) fn open_networks<'a>(view: &'a View, source: &'a ProjectSource) -> impl Iterator<Item = &'a String> {
    let is_open = |name: &&String| view.network_by_name(name).is_some_and(|network| !network.spec.internal);
    source.internal_networks.iter().filter(is_open)
}

pub(super) fn added(proposal: &Proposal<'_>, deploy: Option<&ProjectDeploy>) -> Vec<Hazard> {
    let written = proposal.written.iter().map(|service| &**service).collect();
    let mut found = Survey::new(&proposal.after, written, deploy).hazards();
    if !found.is_empty() {
        let known = Survey::new(proposal.before, proposal.updates().map(|(old, _)| old).collect(), None).hazards();
        found.retain(|hazard| !known.contains(hazard) && !was_exposed(proposal.before, hazard));
    }
    for (old, new) in proposal.updates().filter(|(old, new)| old.spec.compose.is_some() && new.spec.compose.is_none()) {
        found.extend(reopened_ports(&old.spec, &new.spec).map(|harm| Hazard::of(&new.spec, harm)));
    }
    for new in proposal.written.iter().filter(|new| new.spec.compose.is_some()) {
        let taken = taken_volumes(proposal.before, new).map(|harm| Hazard::of(&new.spec, harm));
        found.extend(taken.filter(|hazard| !found.contains(hazard)).collect::<Vec<_>>());
    }
    found
}

/// Whether it is about a port that is open already, as `stack deploy` leaves a database's.
fn was_exposed(view: &View, hazard: &Hazard) -> bool {
    let Harm::PortExposed { port: number, exposure } = &hazard.harm else { return false };
    view.service_by_name(&hazard.service).is_some_and(|old| {
        let mut ports = old.spec.endpoint.ports.iter().filter(|port| port.target_port == *number);
        ports.any(|port| guard::exposure(&old.spec, port).as_ref() == Some(exposure))
    })
}

/// The database ports that a project keeps on loopback, and that `stack deploy` of the same file would open.
fn reopened_ports(old: &ServiceSpec, new: &ServiceSpec) -> impl Iterator<Item = Harm> {
    new.endpoint.ports.iter().filter_map(|port| {
        let exposure = guard::exposure(new, port).filter(|exposure| matches!(exposure, Exposure::Database(_)))?;
        let is_confined =
            |own: &PortConfig| own.target_port == port.target_port && own.host_ip.is_some_and(|ip| ip.is_loopback());
        old.endpoint.ports.iter().any(is_confined).then_some(Harm::PortExposed { port: port.target_port, exposure })
    })
}

/// The volumes of another stack that the service begins to write to. That stack may be down, and have no service.
fn taken_volumes<'a>(view: &'a View, new: &'a Service) -> impl Iterator<Item = Harm> {
    written_data(new).filter(|(mount, _)| !is_external(mount)).filter_map(move |(_, data)| {
        let Data::Volume(name) = &data else { return None };
        let own_stack = stack_of(&new.spec.labels);
        let owner = view.volume_owner(name).filter(|owner| Some(*owner) != own_stack && may_have_data(view, name))?;
        let mut users = view.users(ObjectRef::Volume(VolumeId::of(name)));
        let is_known = users.any(|user| stack_of(&user.spec.labels) == own_stack);
        (!is_known).then(|| Harm::DataShared { data: data.clone(), stack: owner.to_owned() })
    })
}

/// The hazards that exist, because they were accepted or an earlier release allowed them.
pub(crate) fn problems(view: &View, now: WallTime) -> Vec<Problem> {
    let services = view.services().filter(|service| !service.removing && service.spec.task.one_off.is_none());
    let mut hazards = Survey::new(view, services.map(|service| &**service).collect(), None).hazards();
    for stack in view.stacks() {
        let networks = stack.source.iter().flat_map(|source| open_networks(view, source));
        hazards.extend(
            networks.map(|network| Hazard::of_stack(&stack.name, Harm::NetworkOpen { network: network.clone() })),
        );
    }
    for task in view.services().flat_map(|service| view.tasks_of_service(service.id)) {
        hazards.extend(anonymous_database(view, task));
    }
    // A problem is identified by its object and its code.
    let mut reported = BTreeSet::new();
    hazards.retain(|hazard| reported.insert((hazard.object().to_owned(), hazard.code())));
    hazards.into_iter().filter_map(|hazard| problem(hazard, now)).collect()
}

/// Creating such a service is no hazard, because Docker's users run throwaway databases that way.
fn anonymous_database(view: &View, task: &Task) -> Option<Hazard> {
    if task.status.state != TaskState::Running || task.job_iteration.is_some() {
        return None;
    }
    let (target, engine) = anonymous_volumes(task).find(|(_, engine)| engine.is_some())?;
    let harm = Harm::AnonymousDataLeftBehind { target: target.clone(), engine };
    Some(Hazard::of(&view.service(task.service)?.spec, harm))
}

fn problem(hazard: Hazard, now: WallTime) -> Option<Problem> {
    let message = match &hazard.harm {
        Harm::SecondServer { engine, data, other: None } => {
            format!("its replicas can run several {engine} servers on {data}, which corrupts the database")
        }
        Harm::SecondServer { engine, data, other: Some(other) } => {
            format!("it runs a second {engine} server on {data} beside {other}, which corrupts the database")
        }
        Harm::DataShared { data, stack } => format!("it writes to {data}, as stack {stack} does"),
        Harm::PortExposed { port, exposure: Exposure::Database(engine) } => {
            format!("its published port {port} opens {engine} to other hosts")
        }
        Harm::PortExposed { port, exposure: Exposure::Route(route) } => {
            format!("its published port {port} bypasses the protection of route {route}")
        }
        Harm::RouteOpen { route, label } => {
            format!("route {route} is open to everyone, because the label {label:?} has no effect on it")
        }
        Harm::NetworkOpen { network } => format!("its files declare network {network} as internal, and it is not"),
        Harm::AnonymousDataLeftBehind { target, engine: Some(engine) } => {
            format!("{engine} keeps its data in an anonymous volume at {target}, which is deleted with its task")
        }
        _of_a_change => return None,
    };
    let kind = if hazard.service.is_empty() { ProblemKind::Stack } else { ProblemKind::Service };
    let problem = Problem::new(kind, hazard.object(), hazard.code().name(), now, message, hazard.harm.remedy());
    let is_critical = matches!(hazard.harm, Harm::SecondServer { .. });
    Some(Problem { stack: hazard.stack, ..problem }.critical_if(is_critical))
}
