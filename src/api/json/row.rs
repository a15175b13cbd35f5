//! Builds the rows of `GET /watch`.

use super::service::{schedule_status, update_status};
use super::{availability_name, role_name, state_name, write_policy, write_port, write_route, write_schedule};
use api_types::records::SwarmStatus;
use api_types::summary::{Address, route_origin};
use api_types::watch::{
    Autoscale, ContentRow, Named, NetworkRow, NodeCondition, NodeRow, ProblemRow, RouteRow, ServiceRow, StackRow,
    TaskRow,
};
use std::collections::BTreeSet;
use std::net::IpAddr;
use swarm_core::dispatch::conditions;
use swarm_core::health::progress::{ServiceProgress, State, Verdict};
use swarm_core::health::status::{self, Judge, Member, RolloutStep, Subjects};
use swarm_core::model::{
    Health, Labels, Meta, Network, Node, Problem, RouteTls, Service, ServiceMode, Task, TaskState, caution, stack_of,
};
use swarm_core::plan::{is_current, service_reason, waiting_reason};
use swarm_core::route::Entry;
use swarm_core::store::{ObjectRef, View};
use swarm_core::{WallTime, certificate};

/// What every row is made of, beside its own object.
#[derive(Clone, Copy)]
pub struct Rows<'a> {
    pub view: &'a View,
    pub judge: &'a Judge,
    pub status: &'a SwarmStatus,
    pub now: WallTime,
}

pub fn mode_name(mode: &ServiceMode) -> &'static str {
    match mode {
        ServiceMode::Replicated { .. } => "replicated",
        ServiceMode::Global => "global",
        ServiceMode::ReplicatedJob { .. } => "replicated-job",
        ServiceMode::GlobalJob => "global-job",
    }
}

impl Rows<'_> {
    pub fn problem(self, id: String, problem: &Problem, rank: usize, muted_until: Option<WallTime>) -> ProblemRow {
        let subjects = Subjects::of(self.view, problem);
        ProblemRow {
            id,
            kind: problem.kind.as_str(),
            name: problem.name.clone(),
            code: problem.code.clone(),
            severity: problem.severity.as_str(),
            status: status::of_problem(problem),
            rank,
            // One that has just been found starts now, which would change its row each time.
            since: (problem.since != self.now).then_some(problem.since.0),
            message: problem.message.clone(),
            remedy: problem.remedy.clone(),
            caution: caution(&problem.commands),
            runbook: problem.runbook(),
            recovering: problem.is_recovering,
            muted_until: muted_until.map(|until| until.0),
            stacks: subjects.stacks.into_iter().collect(),
            service_id: subjects.service.map(|id| id.to_string()),
            node_id: subjects.node.map(|id| id.to_string()),
        }
    }

    pub fn node(self, node: &Node) -> NodeRow {
        let description = node.description.as_ref();
        let suspected = self.status.unreachable.contains(&node.id);
        let condition =
            |(kind, message): (&str, &str)| NodeCondition { kind: kind.to_owned(), message: message.to_owned() };
        NodeRow {
            id: node.id.to_string(),
            version: node.meta.version,
            name: node.display_name(),
            status: self.judge.node(node, suspected),
            role: role_name(node.spec.role),
            availability: availability_name(node.spec.availability),
            state: state_name(node.status.state),
            message: node.status.message.clone(),
            since: node.status.since.0,
            suspected,
            leader: self.status.leader == Some(node.id),
            addr: node.status.addr.map(|addr| addr.to_string()),
            labels: node.spec.labels.clone(),
            platform: description.map(|it| format!("{}/{}", it.platform.os, it.platform.architecture)),
            engine_version: description.map(|it| it.engine_version.clone()),
            nano_cpus: description.map(|it| it.resources.nano_cpus),
            memory_bytes: description.map(|it| it.resources.memory_bytes),
            conditions: description.into_iter().flat_map(conditions::of).map(condition).collect(),
        }
    }

    /// `members` are its services.
    pub fn stack(self, name: &str, members: &[&Member]) -> StackRow {
        // A stack that only Docker's CLI has deployed has no record.
        let record = self.view.stack_by_name(name);
        let newest = record.and_then(|stack| stack.revisions.first());
        let names = newest.into_iter().map(|revision| [&revision.author, &revision.caller]);
        let lasting = || members.iter().filter(|member| member.is_lasting);
        let services = members.iter().filter_map(|member| self.view.service_by_name(&member.name));
        StackRow {
            id: name.to_owned(),
            name: name.to_owned(),
            status: self.judge.stack(self.view, name, members),
            up: lasting().map(|member| member.up).sum(),
            desired: lasting().map(|member| member.wanted).sum(),
            addresses: services.flat_map(|service| self.addresses(service)).collect(),
            can_roll_back: record.is_some_and(|stack| stack.revisions.len() > 1),
            can_stop: lasting().any(|member| !member.is_stopped),
            can_start: members.iter().any(|member| member.is_stopped),
            can_undo: record.is_some_and(|stack| stack.checkpoints.iter().any(|it| !it.has_expired(self.now))),
            version: record.map(|stack| stack.meta.version),
            revision: newest.map(|revision| revision.number),
            outcome: newest.and_then(|revision| revision.outcome()),
            updated_at: newest.map(|revision| revision.written.0),
            author: names.flatten().find(|name| !name.is_empty()).cloned().unwrap_or_default(),
        }
    }

    /// Of its published ports, on this manager.
    fn addresses(self, service: &Service) -> impl Iterator<Item = Address> {
        let host = match self.status.addr {
            Some(IpAddr::V6(address)) => format!("[{address}]"),
            Some(IpAddr::V4(address)) => address.to_string(),
            None => "localhost".to_owned(),
        };
        let ports = service.endpoint.ports.iter().filter_map(|port| serde_json::from_value(write_port(port)).ok());
        ports.filter_map(move |port| Address::of(&service.spec.name, &port, &host))
    }

    pub fn service(self, service: &Service, progress: ServiceProgress) -> ServiceRow {
        let Self { view, now, .. } = self;
        let (spec, container) = (&service.spec, &service.spec.task.container);
        let (up, mut desired) = swarm_core::health::replicas(view, service);
        if let ServiceMode::ReplicatedJob { total_completions, .. } = spec.mode {
            desired = total_completions;
        }
        let completed = service.job.map(|job| {
            let tasks = view.tasks_of_service(service.id).filter(|task| task.job_iteration == Some(job.iteration));
            let complete = tasks.filter(|task| task.status.state == TaskState::Complete);
            complete.map(|task| (task.slot, task.node.filter(|_| task.slot == 0))).collect::<BTreeSet<_>>().len()
        });
        let autoscale = spec.autoscale.as_ref().map(|autoscale| Autoscale {
            min: autoscale.min,
            max: autoscale.max,
            reason: service.scaled.as_ref().map(|scaled| scaled.reason.clone()).unwrap_or_default(),
        });
        ServiceRow {
            named: named(service.id, &spec.name, &spec.labels, service.meta),
            status: self.judge.service(view, service, &progress, now),
            image: container.image.clone(),
            mode: mode_name(&spec.mode),
            job: spec.mode.is_job(),
            revision: service.revision,
            spec_version: service.spec_version,
            state: progress.state,
            suspect_id: self.judge.suspect(view, service, &progress),
            state_reason: progress.reason.filter(|_| progress.state.verdict() < Verdict::Live).map(|it| it.text),
            late: progress.is_late,
            route_fault: progress.route_fault.map(|fault| fault.text),
            stopped: service.stopped.is_some(),
            up,
            desired,
            completed,
            restarts: swarm_core::health::restarts(view, service),
            reason: service_reason(view, service),
            asleep: service.is_asleep(),
            autoscale,
            ports: service.endpoint.ports.iter().map(write_port).collect(),
            networks: spec.task.networks.iter().map(|used| used.target.to_string()).collect(),
            secrets: container.secrets.iter().map(|used| used.id.to_string()).collect(),
            configs: container.configs.iter().map(|used| used.id.to_string()).collect(),
            rollout: status::rollout(service, now).filter(|_| progress.state != State::Completed),
            update_status: service.update_status.as_ref().map(|status| update_status(service, status, now)),
            schedule: spec.schedule.as_ref().map(|schedule| write_schedule(schedule).into()),
            schedule_status: spec.schedule.as_ref().map(|_| schedule_status(service, now)),
        }
    }

    pub fn task(self, task: &Task, service: &Service, rollout: Option<RolloutStep>) -> TaskRow {
        let Self { view, now, .. } = self;
        let container = task.status.container.as_ref();
        let has_ended = task.status.state.is_terminal();
        let is_lost = task.node.is_some_and(|node| view.is_node_lost(node));
        let waiting = if has_ended { None } else { waiting_reason(view, task, now) };
        TaskRow {
            id: task.id.to_string(),
            service_id: service.id.to_string(),
            slot: Some(task.slot).filter(|slot| *slot > 0),
            node_id: task.node.map(|node| node.to_string()),
            status: self.judge.task(view, task),
            phase: status::phase(view, task),
            rollout,
            state: task.status.state.as_str(),
            desired: (task.desired != TaskState::Running).then(|| task.desired.as_str()),
            since: task.status.timestamp.0,
            created_at: task.meta.created.wall.0,
            up: task.is_up() && !is_lost,
            outdated: task.is_wanted() && !is_current(view, service, task),
            up_to_date: has_ended && is_current(view, service, task),
            spec_version: task.spec_version,
            reason: waiting.unwrap_or_else(|| task.status.err.clone()),
            health: container.map(|it| it.health).filter(|health| *health != Health::None).map(Health::as_str),
            ready: container.and_then(|container| container.ready),
            exit_code: container.and_then(|container| container.exit_code),
            oom_killed: container.is_some_and(|container| container.oom_killed),
            restarts: Some(task.restarts.total).filter(|total| *total > 0),
            iteration: task.job_iteration,
        }
    }

    pub fn route(self, service: &Service, entry: &Entry) -> RouteRow {
        let Self { view, now, .. } = self;
        let route = &entry.route;
        let settings = view.proxy_settings();
        let is_plain = route.tls == RouteTls::Off;
        let port = Some(if is_plain { settings.http_port } else { settings.https_port }).filter(|port| *port > 0);
        RouteRow {
            id: format!("{} {}{}", service.id, route.host, route.path),
            spec: write_route(route).into(),
            url: route_origin(&route.host, is_plain, port.map(u64::from)) + &route.path,
            status: self.judge.route(view, service, entry, now),
            service_id: service.id.to_string(),
            service: service.spec.name.clone(),
            stack: stack_of(&service.spec.labels).map(str::to_owned),
            scales_to_zero: entry.wake,
            backends: entry.backends.len(),
            certificate: certificate::status(view, &route.host, &route.tls, now).map(super::certificate_status),
        }
    }

    pub fn content(self, object: ObjectRef, named: Named, content_version: u64) -> ContentRow {
        let users = self.view.users(object).filter(|service| !service.removing);
        ContentRow { named, content_version, used_by: users.map(|service| service.id.to_string()).collect() }
    }
}

pub fn network(network: &Network) -> NetworkRow {
    let spec = &network.spec;
    NetworkRow {
        named: named(network.id, &spec.name, &spec.labels, network.meta),
        driver: spec.driver.name().to_owned(),
        subnets: network.subnets().map(|subnet| subnet.net.to_string()).collect(),
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        policy: spec.policy.as_ref().map(write_policy),
        reason: network.pending_reason.clone(),
    }
}

pub fn named(id: impl ToString, name: &str, labels: &Labels, meta: Meta) -> Named {
    Named {
        id: id.to_string(),
        version: meta.version,
        name: name.to_owned(),
        stack: stack_of(labels).map(str::to_owned),
        created_at: meta.created.wall.0,
        updated_at: meta.updated.wall.0,
    }
}
