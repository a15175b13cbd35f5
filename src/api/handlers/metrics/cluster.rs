//! The series of the cluster as a whole, computed from one view of the store.

use super::series::{Labelled, Series};
use crate::json::update_state;
use std::collections::BTreeMap;
use swarm_core::certificate::{self, State};
use swarm_core::dispatch::conditions;
use swarm_core::health::{self, WAITING_REASONS};
use swarm_core::model::*;
use swarm_core::store::View;
use swarm_core::trust::Validity;
use swarm_core::{WallTime, route, schedule};

const NODE_STATES: [(NodeState, &str); 4] = [
    (NodeState::Ready, "ready"),
    (NodeState::Down, "down"),
    (NodeState::Unknown, "unknown"),
    (NodeState::Disconnected, "disconnected"),
];

pub struct Reading {
    /// As far as the caller's scope goes.
    pub view: View,
    /// A quorum has confirmed that the view is current.
    pub is_confirmed: bool,
    /// The caller has a stack token, and gets no series of nodes.
    pub is_scoped: bool,
    pub ca: Option<Validity>,
    pub now: WallTime,
}

impl Reading {
    pub fn add_to(&self, series: &mut Series) {
        let mut of = series.with(&[]);
        let help = "Whether a quorum has confirmed the cluster series. If not, they are the last known state.";
        of.add("swarm_cluster_quorum", help, self.is_confirmed);
        self.problems(&mut of);
        self.services(&mut of);
        self.certificates(&mut of);
        self.volumes(&mut of);
        self.backups(&mut of);
        if !self.is_scoped {
            self.nodes(&mut of);
        }
    }

    /// The leader's record, which has the problems that have lasted. A scrape then needs no measurements.
    fn problems(&self, of: &mut Labelled) {
        let recorded = self.view.monitor().into_iter().flat_map(|record| record.problems());
        let lost = (!self.is_confirmed).then(|| health::no_quorum(self.now));
        let mut counts =
            BTreeMap::from([Severity::Unknown, Severity::Warning, Severity::Critical].map(|it| (it, 0_u64)));
        for problem in recorded.chain(&lost).filter(|problem| health::exists(&self.view, problem)) {
            let is_muted = self.view.cluster().is_some_and(|it| it.alerting.muted_until(problem, self.now).is_some());
            let object = [("kind", problem.kind.as_str()), ("name", &problem.name), ("stack", &problem.stack)];
            let state = [
                ("code", &*problem.code),
                ("severity", problem.severity.as_str()),
                ("muted", if is_muted { "true" } else { "" }),
            ];
            of.with(&object).with(&state).add(
                "swarm_problem_start_timestamp_seconds",
                "When a problem began.",
                problem.since,
            );
            *counts.entry(problem.severity).or_default() += u64::from(!is_muted);
        }
        for (severity, count) in counts {
            of.with(&[("severity", severity.as_str())]).add("swarm_problems", "Problems that are not muted.", count);
        }
    }

    fn services(&self, of: &mut Labelled) {
        let mut all_waiting = BTreeMap::from(WAITING_REASONS.map(|reason| (reason, 0)));
        for service in self.view.services().filter(|service| !service.removing) {
            let stack = stack_of(&service.spec.labels).unwrap_or_default();
            let mut of = of.with(&[("service", &service.spec.name), ("stack", stack)]);
            for (reason, count) in health::waiting_tasks(&self.view, service, self.now) {
                let help = "Tasks of the service that are wanted but not up.";
                of.with(&[("reason", reason)]).add("swarm_service_tasks_waiting", help, count);
                *all_waiting.entry(reason).or_default() += count;
            }
            self.tasks(&mut of, service);
            update(&mut of, service);
            if service.spec.schedule.is_some() {
                runs(&mut of, service, self.now);
            }
            for entry in route::stored(&self.view, service) {
                let mut of = of.with(&[("host", &entry.route.host), ("path", &entry.route.path)]);
                of.add("swarm_route_backends", "Tasks that are ready for requests.", entry.backends.len());
            }
        }
        for (reason, count) in all_waiting {
            of.with(&[("reason", reason)]).add("swarm_tasks_waiting", "Tasks that are wanted but not up.", count);
        }
    }

    fn tasks(&self, of: &mut Labelled, service: &Service) {
        let mode = match service.spec.mode {
            ServiceMode::Replicated { .. } => "replicated",
            ServiceMode::Global => "global",
            ServiceMode::ReplicatedJob { .. } => "replicated-job",
            ServiceMode::GlobalJob => "global-job",
        };
        let (id, image) = (service.id.to_string(), &service.spec.task.container.image);
        of.with(&[("service_id", &id), ("mode", mode), ("image", image)]).add("swarm_service_info", "A service.", true);
        if !service.spec.mode.is_job() {
            let (up, wanted) = health::replicas(&self.view, service);
            of.add("swarm_service_tasks_wanted", "Replicas that should run.", wanted);
            of.add("swarm_service_tasks_running", "Replicas that run and are healthy and ready.", up);
        }
        let tasks = || self.view.tasks_of_service(service.id);
        let restarts = health::restarts(&self.view, service);
        of.add("swarm_service_restarts", "Restarts of the current replicas since their last update.", restarts);
        let failed = || tasks().filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
        if let Some(ended) = failed().filter_map(|task| task.ended).max() {
            of.add("swarm_service_last_failure_timestamp_seconds", "When a task last failed.", ended);
        }
        let killed = failed().filter(|task| task.status.container.as_ref().is_some_and(|it| it.oom_killed));
        if let Some(ended) = killed.filter_map(|task| task.ended).max() {
            of.add("swarm_service_last_oom_timestamp_seconds", "When a task last ran out of memory.", ended);
        }
    }

    fn certificates(&self, of: &mut Labelled) {
        let with_tls = self.view.routes().filter(|(_, route)| route.tls != RouteTls::Off);
        let hosts: BTreeMap<_, _> = with_tls.map(|(_, route)| (&route.host, &route.tls)).collect();
        let troubled: Vec<String> =
            certificate::problems(&self.view, self.now).into_iter().map(|(host, _)| host).collect();
        for (host, tls) in hosts {
            let Some(status) = certificate::status(&self.view, host, tls, self.now) else { continue };
            let mut of = of.with(&[("host", host), ("source", status.source)]);
            of.add("swarm_route_certificate_valid", "Whether a valid one exists.", status.state == State::Valid);
            of.add("swarm_route_certificate_failing", "Whether the last order failed.", status.error.is_some());
            if let Some(expires) = status.expires {
                of.add("swarm_route_certificate_expiry_timestamp_seconds", "When the certificate expires.", expires);
            }
            let help = "Whether \"swarm status\" reports the certificate. That allows for its lifetime.";
            of.add("swarm_route_certificate_problem", help, troubled.contains(host));
        }
    }

    fn volumes(&self, of: &mut Labelled) {
        for volume in self.view.volumes() {
            let mut of = of.with(&[("volume", &volume.name), ("node", &self.view.node_name(volume.node))]);
            let is_available = self.view.node(volume.node).is_some_and(|node| node.status.state != NodeState::Down);
            of.add("swarm_volume_available", "Whether the node with the data is up.", is_available);
            of.add("swarm_volume_moving", "Whether a move is in progress.", volume.moving.is_some());
            of.add("swarm_volume_move_failed", "Whether the last move failed.", !volume.error.is_empty());
            of.add("swarm_volume_stale_copies", "Copies that moves left on other nodes.", volume.stale.len());
            if volume.standby.is_some() {
                let time = volume.standby_copy().map_or(swarm_core::WallTime(0), |copy| copy.time);
                of.add(
                    "swarm_volume_standby_timestamp_seconds",
                    "When its standby was copied; 0 if it has none.",
                    time,
                );
            }
        }
    }

    fn backups(&self, of: &mut Labelled) {
        for subject in swarm_core::backup::subjects(&self.view).values() {
            let Some(record) = subject.record(&self.view) else { continue };
            let mut of = of.with(&[("target", &record.target), ("volume", &record.volume)]);
            let has_problem = subject.target.paused || subject.problem(&self.view, self.now).is_some();
            of.add("swarm_backup_failing", "Whether backups fail, are overdue or are paused.", has_problem);
            of.add(
                "swarm_backup_freeze_seconds",
                "How long the last good backup froze containers.",
                record.frozen.as_secs_f64(),
            );
            if let Some(time) = record.backup.succeeded {
                of.add("swarm_backup_last_success_timestamp_seconds", "When the last good backup started.", time);
            }
            if let Some(time) = record.verification.succeeded {
                of.add(
                    "swarm_backup_last_verified_timestamp_seconds",
                    "When the last good verification started.",
                    time,
                );
            }
        }
    }

    fn nodes(&self, of: &mut Labelled) {
        let nodes = || self.view.nodes();
        if let Some(ca) = self.ca {
            of.add("swarm_ca_certificate_expiry_timestamp_seconds", "When the cluster CA expires.", ca.not_after);
        }
        for (state, voter) in [("voter", true), ("learner", false)] {
            let count = nodes().filter(|node| node.raft.is_some_and(|raft| raft.voter == voter)).count();
            of.with(&[("state", state)]).add("swarm_managers", "Members of the Raft group.", count);
        }
        for (state, name) in NODE_STATES {
            let in_state = || nodes().filter(move |node| node.status.state == state);
            of.with(&[("state", name)]).add("swarm_nodes", "Nodes by state.", in_state().count());
            in_state().for_each(|node| self.node(of, node, name));
        }
    }

    fn node(&self, of: &mut Labelled, node: &Node, state: &str) {
        let mut of = of.with(&[("node", &node.display_name()), ("node_id", &node.id.to_string())]);
        let availability = match node.spec.availability {
            Availability::Active => "active",
            Availability::Pause => "pause",
            Availability::Drain => "drain",
        };
        let version = node.description.as_ref().map_or("", |description| &description.engine_version);
        let info = [("role", role(node)), ("availability", availability), ("state", state), ("version", version)];
        of.with(&info).add("swarm_node_info", "A node.", true);
        of.add("swarm_node_ready", "Whether the node is ready.", node.status.state == NodeState::Ready);
        let tasks = || self.view.tasks_of_node(node.id).filter(|task| task.occupies_node());
        let running = tasks().filter(|task| task.status.state == TaskState::Running).count();
        of.add("swarm_node_tasks_running", "Tasks that the node last reported as running.", running);
        let reserved = || tasks().map(|task| &task.spec.resources.reservations);
        let cores: f64 = reserved().map(|resources| resources.nano_cpus as f64).sum::<f64>() / 1e9;
        of.add("swarm_node_reserved_cpu_cores", "CPUs that tasks have reserved.", cores);
        let bytes: f64 = reserved().map(|resources| resources.memory_bytes as f64).sum();
        of.add("swarm_node_reserved_memory_bytes", "Memory that tasks have reserved.", bytes);
        let Some(description) = &node.description else { return };
        of.add("swarm_node_cpu_cores", "CPUs that tasks can reserve.", description.resources.nano_cpus as f64 / 1e9);
        of.add("swarm_node_memory_bytes", "Memory that tasks can reserve.", description.resources.memory_bytes as f64);
        for (condition, _) in conditions::of(description) {
            of.with(&[("condition", condition)]).add("swarm_node_condition", "A problem that the node reports.", true);
        }
    }
}

pub fn role(node: &Node) -> &'static str {
    match node.spec.role {
        NodeRole::Manager => "manager",
        NodeRole::Worker => "worker",
    }
}

fn update(of: &mut Labelled, service: &Service) {
    let Some(status) = &service.update_status else { return };
    let state = match status.state {
        UpdateState::Updating if service.canaries().is_some() => "canary",
        state => update_state(state),
    };
    of.with(&[("state", state)]).add("swarm_service_update_state", "The state of the last update.", true);
    of.add("swarm_service_update_start_timestamp_seconds", "When the last update started.", status.started);
    of.add("swarm_service_update_failures", "Tasks that failed in the last update.", status.failures);
}

fn runs(of: &mut Labelled, job: &Service, now: WallTime) {
    let runs = &job.runs;
    of.add("swarm_job_runs_active", "Runs in progress.", runs.active.len());
    of.add("swarm_job_runs_skipped_total", "Due times at which no run started.", runs.skipped);
    if let Some(due) = schedule::next_run(job, now) {
        of.add("swarm_job_next_run_timestamp_seconds", "When the next run is due.", due);
    }
    if let Some(last) = runs.ended.first() {
        of.add("swarm_job_last_run_success", "Whether the last run succeeded.", last.state == RunState::Succeeded);
        of.add("swarm_job_last_run_timestamp_seconds", "When the last run started.", last.started);
        let duration = last.ended.unwrap_or(last.started).since(last.started);
        of.add("swarm_job_last_run_duration_seconds", "How long the last run took.", duration.as_secs_f64());
    }
    if let Some(ended) = runs.ended.iter().find(|run| run.state == RunState::Succeeded).and_then(|run| run.ended) {
        of.add("swarm_job_last_success_timestamp_seconds", "When a run last succeeded.", ended);
    }
}
