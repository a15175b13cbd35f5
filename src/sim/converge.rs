//! The end of a run: faults stop, what can be healed is, and within a bound of virtual time everything is as wanted.

use crate::check::CONVERGES;
use crate::contents::is_fillable;
use crate::controllers::{backups, canaries, certificates, images, releases, volumes};
use crate::engine::Fate;
use crate::exemptions::Exemptions;
use crate::manager::state_hash;
use crate::net::HostId;
use crate::places::{has_room, may_have};
use crate::probing::Subject;
use crate::recovery::RECORD_FOLLOWS;
use crate::settings::{MS, SECOND};
use crate::world::{Event, World};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::audit::audit_settled;
use swarm_core::copies::{self, Discovery};
use swarm_core::dependency;
use swarm_core::leader::{Scope, step};
use swarm_core::model::*;
use swarm_core::plan::is_current;
use swarm_core::store::{ObjectRef, View};
use swarm_core::{NodeId, TaskId, volume};

/// Between looks at a cluster that is not there yet.
const LOOK_US: u64 = SECOND;
/// The longest update: as many slots as there may be, one at a time, each with its grace period and monitor time; and
/// what was begun before the faults stopped runs into its own deadlines first.
const BOUND_US: u64 = 400 * SECOND;
/// An update of a global service has a slot for each host, so a large cluster gets this much more for each.
const BOUND_PER_HOST_US: u64 = 5 * SECOND;
const HOSTS_IN_BOUND: u64 = 50;
/// From this long after the last fault, restart loops run in rounds. A round outlasts any container that exits by itself.
const ROUNDS_FROM_US: u64 = 300 * SECOND;
const ROUND_US: u64 = 20 * SECOND;

impl World {
    /// Faults stop, and all but a minority of managers and a few workers come back.
    pub fn heal(&mut self) {
        self.calm = true;
        self.healed_at = Some(self.now);
        self.note("faults stop");
        self.net.heal();
        let lost = self.choose_lost();
        for host in 0..self.hosts.len() {
            let here = &mut self.hosts[host];
            (here.disk_fails, here.sync_us, here.paused_until) = (false, (MS, 8 * MS), 0);
            (here.engine.slow, here.engine.offline, here.brittle) = (false, false, false);
            if lost.contains(&host) {
                here.stays_down = true;
                self.crash_host(host);
            } else {
                self.start_host(host);
                self.return_directories(host);
            }
        }
        self.push(LOOK_US, Event::Look);
    }

    /// Who does not come back: fewer than half of those that may have a vote, and some workers.
    fn choose_lost(&mut self) -> BTreeSet<HostId> {
        let mut lost = BTreeSet::new();
        if self.settings.scenario.is_some() || !self.chance(40) {
            return lost;
        }
        let voters = self.possible_voters();
        for _ in 0..self.voters_to_spare() {
            let chosen = voters[self.draw(0, voters.len() as u64) as usize];
            lost.insert(chosen);
        }
        for host in (0..self.hosts.len()).filter(|host| !voters.contains(host)) {
            if self.chance(15) {
                lost.insert(host);
            }
        }
        lost
    }

    /// Hosts that the store lists as managers or as members of the Raft group.
    pub fn possible_voters(&self) -> Vec<HostId> {
        let nodes =
            self.check.newest().nodes().filter(|node| node.raft.is_some() || node.spec.role == NodeRole::Manager);
        nodes.filter_map(|node| self.nodes.get(&node.id).copied()).collect()
    }

    /// The voters in this manager's Raft configuration.
    pub fn raft_voters(&mut self, host: HostId) -> BTreeSet<NodeId> {
        let members = self.manager(host).map(|manager| manager.consensus.status().members).unwrap_or_default();
        members.iter().filter(|member| member.voter).map(|member| member.node).collect()
    }

    /// How many voters can be lost with the quorum intact: none while the membership is changing.
    pub fn voters_to_spare(&mut self) -> usize {
        let view = self.check.newest().clone();
        let listed = |node: &Node| node.raft.is_some_and(|raft| raft.voter);
        if view.nodes().any(|node| (node.spec.role == NodeRole::Manager) != listed(node)) {
            return 0;
        }
        let voters: BTreeSet<NodeId> = view.nodes().filter(|node| listed(node)).map(|node| node.id).collect();
        // The store lags behind the Raft configuration: it may list a voter that has been removed.
        let managers: Vec<HostId> = (0..self.hosts.len()).filter(|host| self.has_manager(*host)).collect();
        if managers.into_iter().any(|host| self.raft_voters(host) != voters) {
            return 0;
        }
        voters.len().saturating_sub(1) / 2
    }

    /// How much longer it takes to prepare a task that will not stay up.
    ///
    /// Convergence is checked at an idle moment, which many replicas that restart forever may never leave. Late in a run
    /// they therefore all restart together. They still fail, and any other endless activity still fails the check.
    pub fn restart_loop_delay(&self, task: &Task) -> u64 {
        let is_late = self.healed_at.is_some_and(|at| self.now - at >= ROUNDS_FROM_US);
        if is_late && !stays_up(self.check.newest(), &task.spec) { ROUND_US - self.now % ROUND_US } else { 0 }
    }

    /// Whether it is there; if not, looks again, or gives up.
    pub fn look(&mut self) {
        let used = self.check.exemptions.used();
        let mut reasons: Vec<(&'static str, String)> = Vec::new();
        if !self.check.exemptions.excuse([("a recovery has left no quorum", self.has_lost_quorum())]) {
            if self.check.recovery.has_happened {
                reasons.extend(self.disagreements().into_iter().map(|reason| (RECORD_FOLLOWS, reason)));
            }
            reasons.extend(self.missing().into_iter().map(|reason| (CONVERGES, reason)));
            reasons.extend(
                self.untold(self.check.newest()).into_iter().map(|reason| (crate::controllers::alerts::TOLD, reason)),
            );
        }
        if reasons.is_empty() {
            self.converged = true;
            self.note("converged");
            return;
        }
        self.check.exemptions.reset(used);
        let since = self.now - self.healed_at.unwrap_or(self.now);
        if since < BOUND_US + BOUND_PER_HOST_US * (self.hosts.len() as u64).saturating_sub(HOSTS_IN_BOUND) {
            self.push(LOOK_US, Event::Look);
            return;
        }
        for (invariant, reason) in reasons.into_iter().take(20) {
            self.check.fail(invariant, reason);
        }
    }

    /// What is not as it should be.
    fn missing(&mut self) -> Vec<String> {
        let mut found = Vec::new();
        let Some((leader, view)) = self.agreed(&mut found) else { return found };
        let wall = self.leader_wall(leader);
        // On its own generator: looking must not change the run.
        let mut rng = <rand::rngs::StdRng as rand::SeedableRng>::seed_from_u64(1);
        let left: usize = step(&view, wall, &Scope::All, &mut rng).txns.iter().map(|txn| txn.changes.len()).sum();
        if left > 0 {
            found.push(format!("the leader has {left} changes to make"));
        }
        found.extend(audit_settled(&view).into_iter().map(|violation| violation.to_string()));
        self.nodes_settled(&view, &mut found);
        self.rotation_settled(&view, &mut found);
        found.extend(swarm_core::maintenance::active(&view).map(|run| format!("maintenance goes on: {:?}", run.step)));
        found.extend(volumes::unsettled(&view).chain(images::unsettled(&view)).chain(backups::unsettled(&view)));
        found.extend(certificates::unsettled(&view, self.wall(leader)));
        found.extend(canaries::unsettled(&view).chain(releases::unsettled(&view)));
        found.extend(self.standbys_unsettled(&view));
        self.election_settled(&view, &mut found);
        for service in view.services() {
            self.service_settled(&view, service, &mut found);
        }
        self.pauses_settled(&view, &mut found);
        self.containers_settled(&view, &mut found);
        self.traffic_settled(&view, &mut found);
        found
    }

    /// The leader and its state, when every manager that lives has the same.
    fn agreed(&mut self, found: &mut Vec<String>) -> Option<(HostId, View)> {
        let managers: Vec<HostId> = (0..self.hosts.len()).filter(|host| self.has_manager(*host)).collect();
        let leader = managers.iter().copied().find(|host| self.manager(*host).is_some_and(|m| m.term.is_some()));
        let Some(leader) = leader else {
            found.push("nobody leads".to_owned());
            return None;
        };
        let (applied, hash, view) = self.manager(leader).map(|m| (m.applied, m.hash, m.store.view()))?;
        for host in managers {
            let member = view.node(self.hosts[host].node).is_some_and(|node| node.raft.is_some());
            let Some(manager) = self.manager(host) else { continue };
            if member && (manager.applied != applied || manager.hash != hash) {
                found.push(format!("h{host} has applied {} of {applied}", manager.applied));
            } else if member && state_hash(&manager.store) != hash {
                found.push(format!("h{host}: its events do not tell all that changed"));
            }
        }
        Some((leader, view))
    }

    pub fn has_manager(&self, host: HostId) -> bool {
        self.hosts[host].daemon.as_ref().is_some_and(|daemon| daemon.manager.is_some())
    }

    fn nodes_settled(&self, view: &View, found: &mut Vec<String>) {
        for node in view.nodes() {
            let Some(host) = self.nodes.get(&node.id).copied() else { continue };
            let wanted = if self.hosts[host].daemon.is_some() { NodeState::Ready } else { NodeState::Down };
            if node.status.state != wanted {
                found.push(format!("h{host} is {:?} in the store", node.status.state));
            }
            let manager = node.spec.role == NodeRole::Manager;
            let is_voter = node.raft.is_some_and(|raft| raft.voter);
            let lives = self.hosts[host].daemon.is_some();
            // The hosts that stay off were chosen before a demotion that was still on its way.
            let others = view.nodes().filter(|other| other.id != node.id && other.raft.is_some_and(|raft| raft.voter));
            let is_alive: Vec<bool> = others
                .map(|other| self.nodes.get(&other.id).is_some_and(|host| self.hosts[*host].daemon.is_some()))
                .collect();
            let is_needed =
                lives && is_voter && !manager && 2 * is_alive.iter().filter(|alive| **alive).count() <= is_alive.len();
            if self
                .check
                .exemptions
                .excuse([("a demoted manager is needed for the quorum", is_needed && !is_alive.is_empty())])
            {
                continue;
            }
            if lives && (manager != is_voter || manager != self.has_manager(host)) {
                found.push(format!("h{host} is to be {:?}, it is {:?}", node.spec.role, node.raft));
            }
            if !manager && node.raft.is_some() {
                found.push(format!("h{host} was demoted and is still in the group"));
            }
        }
    }

    fn service_settled(&self, view: &View, service: &Service, found: &mut Vec<String>) {
        let name = &service.spec.name;
        if service.removing {
            found.push(format!("service {name} is still being removed"));
            return;
        }
        if self
            .check
            .exemptions
            .excuse([("a restore that has lost a node or failed holds a service", view.holder(service.id).is_some())])
        {
            return;
        }
        let going_on = service.update_status.as_ref().filter(|status| match status.state {
            UpdateState::Updating | UpdateState::RollbackStarted => true,
            UpdateState::Paused
            | UpdateState::Completed
            | UpdateState::RollbackPaused
            | UpdateState::RollbackCompleted => false,
        });
        let steady = |task: &Task| stays_up(view, &task.spec);
        let wanted: Vec<_> = view.tasks_of_service(service.id).filter(|task| task.is_wanted()).collect();
        let fails = wanted.iter().any(|task| !steady(task)) || !stays_up(view, &service.spec.task);
        // A failing version may be tried for ever by a policy that says so, and one without a place waits. A task of an
        // earlier version is no reason to wait: the update has to replace it.
        let is_new_and_down = |task: &&Arc<Task>| is_current(view, service, task) && !task.is_up();
        let new_version_waits = !stays_up(view, &service.spec.task) || wanted.iter().any(is_new_and_down);
        // The update leaves a task alone whose node is away, or could not take a replacement that needs its volume.
        let is_blocked = wanted.iter().any(|task| {
            let node = task.node.and_then(|id| view.node(id));
            let next = Task { spec: Arc::new(service.spec.task.clone()), ..Task::clone(task) };
            let has_volume = !task.spec.container.mounts.is_empty();
            node.is_some_and(|node| node.status.state != NodeState::Ready || has_volume && !may_have(node, &next))
                || has_volume && waits_for_other_volume(view, &next).iter().any(|(_, waits)| *waits)
        });
        let exemptions = &self.check.exemptions;
        let cases = || {
            [
                ("an update has new tasks that fail or wait", new_version_waits),
                ("an update waits for its promotion", service.canaries().is_some()),
                ("an update waits for a dependency", dependency::release::awaited(view, service).is_some()),
                ("an update cannot replace a task where its node or volume is", is_blocked),
                ("an update waits for its pod", waits_for_its_pod(view, service)),
            ]
        };
        if let Some(status) = going_on.filter(|_| !exemptions.excuse(cases())) {
            found.push(format!("service {name} is {:?}", status.state));
        }
        for task in &wanted {
            // `disagreements` judges whether it should be.
            let has_problem = |it: &Arc<Volume>| copies::problem(view, it).is_some();
            let is_in_doubt = self.check.recovery.has_happened
                && volume::placed_volumes(task).any(|it| view.volume(it.id).is_some_and(has_problem));
            if steady(task)
                && !is_running_or_told(view, task, exemptions)
                && !exemptions.excuse([("a task waits for a copy that is in doubt", is_in_doubt)])
            {
                let status = &task.status;
                let on = task.node.and_then(|node| self.nodes.get(&node));
                found.push(format!(
                    "task {:.8} of {name} on {on:?}: {} ({})",
                    task.id,
                    status.state.as_str(),
                    status.err
                ));
            }
        }
        let has_policy =
            service.spec.task.restart.condition == RestartCondition::Any && service.spec.task.restart.max_attempts == 0;
        self.scaled_settled(view, service, found);
        // One that waits, for a person or for room, has not come to the nodes that it may be on only now.
        let waits = service.update_status.as_ref().is_some_and(|status| status.completed.is_none());
        if has_policy && !fails && !waits && view.main_of(service).is_none() {
            every_node_settled(view, service, found);
        }
        job_settled(view, service, exemptions, found);
        let fills_its_slots = has_policy && !fails && view.main_of(service).is_none();
        if let Some(replicas) = service.wanted_replicas().filter(|_| fills_its_slots) {
            let mut slots: BTreeSet<u64> = wanted.iter().map(|task| task.slot).collect();
            // A task of an earlier version that limits restarts can leave its slot empty until the update reaches it.
            let is_final = |task: &&Arc<Task>| {
                task.spec_version != service.spec_version
                    && task.desired == TaskState::Shutdown
                    && (task.spec.restart.condition == RestartCondition::None || task.spec.restart.max_attempts != 0)
            };
            if waits && slots.len() as u64 != replicas {
                exemptions.excuse([(
                    "an earlier version has used up its attempts",
                    view.tasks_of_service(service.id).any(|it| is_final(&it)),
                )]);
                slots.extend(view.tasks_of_service(service.id).filter(is_final).map(|task| task.slot));
            }
            if slots.len() as u64 != replicas {
                found.push(format!("service {name} has {} slots of {replicas}", slots.len()));
            }
        }
    }

    /// On hosts that live there runs what the store says, and nothing else.
    fn containers_settled(&self, view: &View, found: &mut Vec<String>) {
        for (host, here) in self.hosts.iter().enumerate().filter(|(_, here)| here.daemon.is_some()) {
            let runs: BTreeSet<TaskId> = here.engine.all_running().collect();
            let there: BTreeMap<TaskId, bool> = view
                .tasks_of_node(here.node)
                .map(|task| {
                    (task.id, task.status.state == TaskState::Running || task.status.state == TaskState::Starting)
                })
                .collect();
            for task in &runs {
                if there.get(task) != Some(&true) {
                    found.push(format!("h{host} runs {task:.8}, which the store does not say"));
                }
            }
            for (task, _) in there.iter().filter(|(id, running)| **running && !runs.contains(id)) {
                let steady = view.task(*task).is_some_and(|task| stays_up(view, &task.spec));
                if steady {
                    found.push(format!("h{host} does not run {task:.8}, which the store says"));
                }
            }
        }
    }
}

impl World {
    /// On hosts that live, new connections go to what runs and answers, and to nothing else.
    fn traffic_settled(&self, view: &View, found: &mut Vec<String>) {
        for (host, here) in self.hosts.iter().enumerate() {
            let Some(daemon) = here.daemon.as_ref().filter(|_| view.node(here.node).is_some()) else { continue };
            for (id, endpoint) in &daemon.agent.network.endpoints {
                let (Some(task), Some(on)) = (view.task(*id), self.nodes.get(&endpoint.node).copied()) else {
                    continue;
                };
                let asked = Subject::ALL.into_iter().filter(|subject| subject.is_waited_for(&task.spec.container));
                let is_alone = || view.tasks_of_service(task.service).filter(|it| it.is_wanted()).count() == 1;
                let is_exempt = |subject| subject == Subject::Health && task.can_serve_unchecked() && is_alone();
                let answers = |subject| is_exempt(subject) || self.hosts[on].engine.answers(*id, subject, self.now);
                let runs = self.hosts[on].engine.running(*id) && task.desired == TaskState::Running;
                // What fails by itself may be about to.
                let wanted = runs && asked.into_iter().all(answers) && view.sidecars_admit(task);
                if endpoint.receives != wanted && stays_up(view, &task.spec) {
                    found.push(format!(
                        "h{host} sends to {id:.8} on h{on}: {}, it answers: {wanted}",
                        endpoint.receives
                    ));
                }
            }
        }
    }
}

/// A global service is on every node that it may be on.
fn every_node_settled(view: &View, service: &Service, found: &mut Vec<String>) {
    if service.spec.mode != ServiceMode::Global || dependency::gate(view, service).is_err() {
        return;
    }
    let like = Task::new(TaskId(0), service.id, 0, Arc::new(service.spec.task.clone()));
    for node in view.nodes().filter(|node| may_have(node, &like)) {
        let is_there = |task: &Arc<Task>| task.is_wanted() && task.node == Some(node.id);
        if !view.tasks_of_service(service.id).any(is_there) {
            found.push(format!("service {} has no task on node {:.8}", service.spec.name, node.id));
        }
    }
}

/// A job that can complete has, but for what waits and says why.
fn job_settled(view: &View, service: &Service, exemptions: &Exemptions, found: &mut Vec<String>) {
    let ServiceMode::ReplicatedJob { total_completions, .. } = service.spec.mode else { return };
    let restart = &service.spec.task.restart;
    let goes_on = restart.condition == RestartCondition::OnFailure && restart.max_attempts == 0;
    let completes = Fate::of(&service.spec.task.container.image) == Fate::Completes;
    if !goes_on || !completes || !is_fillable(view, &service.spec.task.container) {
        return;
    }
    let iteration = service.job.map(|job| job.iteration);
    let tasks = || view.tasks_of_service(service.id).filter(|task| task.job_iteration == iteration);
    let done: BTreeSet<u64> =
        tasks().filter(|task| task.status.state == TaskState::Complete).map(|task| task.slot).collect();
    let waits = tasks().any(|task| task.is_wanted() && is_running_or_told(view, task, exemptions));
    if (done.len() as u64) < total_completions && !waits {
        found.push(format!("job {}: {} of {total_completions} completed", service.spec.name, done.len()));
    }
}

/// A task that is made of this comes up and stays.
fn stays_up(view: &View, spec: &TaskSpec) -> bool {
    Fate::of(&spec.container.image).stays_up() && is_fillable(view, &spec.container)
}

/// The task bound to the node of its volume, if it has one with data.
fn at_its_volume(view: &View, task: &Task) -> Task {
    let home = volume::claims(view, task).iter().find_map(|claim| volume::home(view, task, claim));
    Task { node: home.or(task.node), ..task.clone() }
}

/// Room on one node does not help: its volume is being moved, or what it needs is on several nodes, or the node has
/// to suit other services too.
fn waits_for_other_volume(view: &View, task: &Task) -> [(&'static str, bool); 5] {
    let claims = volume::claims(view, task);
    let homes: BTreeSet<NodeId> = claims.iter().filter_map(|claim| volume::home(view, task, claim)).collect();
    let is_shared = |claim: &volume::Claim| view.users(ObjectRef::Volume(claim.id)).count() > 1;
    let is_ambiguous = |one| matches!(copies::discover(view, task, &one), Some(Discovery::Ambiguous(_)));
    // The record has followed the old report of a node that was down. Only a user may give up that copy too.
    let has_lost_again = |record: &Arc<Volume>| {
        let is_missing = |fault: &copies::Fault| fault.mismatch == Some(CopyMismatch::Missing);
        !record.given_up.is_empty()
            && matches!(copies::judge(view, record), copies::Verdict::Lost(fault) if is_missing(&fault))
    };
    let mut records = claims.iter().filter_map(|claim| view.volume(claim.id));
    [
        ("a release has fallen back on a copy that was pruned", records.any(has_lost_again)),
        ("a task waits for a cutover", volume::in_cutover(view, task).is_some()),
        ("a task waits for a user to choose a copy", volume::placed_volumes(task).any(is_ambiguous)),
        ("a task's volumes are on several nodes", homes.iter().chain(&task.node).collect::<BTreeSet<_>>().len() > 1),
        ("a new volume's node must suit several services", homes.is_empty() && claims.iter().any(is_shared)),
    ]
}

/// It runs, or says what it waits for; on a node that is down nobody can tell.
fn is_running_or_told(view: &View, task: &Task, exemptions: &Exemptions) -> bool {
    let down = task.node.and_then(|id| view.node(id)).is_some_and(|node| node.status.state == NodeState::Down);
    // What it says has to be so.
    let wrongly = task.status.state == TaskState::Pending && has_room(view, &at_its_volume(view, task));
    let wrongly = wrongly && !exemptions.excuse(waits_for_other_volume(view, task));
    let pod = swarm_core::pod::members(view, task);
    let has_room_on = |node| {
        has_room(view, &Task { node: Some(node), ..task.clone() })
            && at_its_volume(view, task).node.is_none_or(|own| own == node)
    };
    let bound: BTreeSet<NodeId> = pod.iter().chain([task]).filter_map(|it| volume::host_node(view, it)).collect();
    let homes_of = |sidecar| {
        volume::claims(view, sidecar).into_iter().filter_map(move |claim| volume::home(view, sidecar, &claim))
    };
    let sidecar_homes: BTreeSet<NodeId> = pod.iter().flat_map(homes_of).collect();
    // The rest of its group may have taken a node that has no room for it.
    let group =
        view.service(task.service).map(|service| swarm_core::unit::services_with(view, service)).unwrap_or_default();
    let mut taken =
        group.iter().filter(|_| group.len() > 1).flat_map(|it| view.tasks_of_service(it.id)).filter_map(|it| it.node);
    let wrongly = wrongly
        && !exemptions.excuse([
            ("the node of a host directory has no room", !bound.iter().copied().all(has_room_on)),
            ("the node of a task's group has no room", !taken.all(has_room_on)),
            ("the node of a sidecar's volume has no room", !sidecar_homes.iter().copied().all(has_room_on)),
            ("a pod's data is on several nodes", bound.union(&sidecar_homes).count() > 1),
        ]);
    let wrongly = match task.spec.placement.scheduler.is_empty() {
        true => wrongly,
        false => {
            task.proposal.is_some()
                || wrongly && !exemptions.excuse([("an external scheduler has not proposed a node", true)])
        }
    };
    let told = task.status.state < TaskState::Assigned && !task.status.err.is_empty() && !wrongly;
    task.status.state == TaskState::Running || told || down
}

/// Whether another service of its pod has a lasting reason to hold back the service's update.
fn waits_for_its_pod(view: &View, service: &Service) -> bool {
    let main = view.main_of(service).map_or(service, |main| main);
    let is_stuck = |task: &Arc<Task>| {
        task.is_wanted() && (!task.is_up() || task.node.is_some_and(|node| volume::obstacle(view, node).is_some()))
    };
    let mut others = view.sidecars_of(main).chain(view.main_of(service)).filter(|other| other.id != service.id);
    others.any(|other| {
        let unfinished = other.update_status.as_ref().filter(|status| status.completed.is_none());
        // An update of the main service that hangs is reported for that service.
        unfinished.is_some_and(|it| {
            other.id == main.id || matches!(it.state, UpdateState::Paused | UpdateState::RollbackPaused)
        }) || !stays_up(view, &other.spec.task)
            || view.tasks_of_service(other.id).any(is_stuck)
    })
}
