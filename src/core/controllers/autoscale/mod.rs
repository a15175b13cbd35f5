//! The autoscaler: from what tasks use to how many there should be.
//!
//! Owned by a task of the leader for one term. It keeps the latest figures of each task of an autoscaled service in
//! memory only: a new leader starts without any, decides nothing about a service before it has looked at it for a whole
//! window, and never wants fewer before it has done so for the whole scale-down delay. What it wants is written as
//! `Service::scaled`, which the orchestrator follows; it never makes or stops a task, and never changes a spec.
//!
//! Call order: `Look` first and then every [`LOOK_EVERY`], `Loads` whenever a node tells; what `Effects` say is written
//! under the term's fence before the next `Look`.

mod advice;
mod idle;
mod series;

pub use swarm_model::autoscale::*;

use advice::Figures;

use crate::model::{AUTOSCALE_WINDOW_MIN, Autoscale, NodeState, PublishMode, Scaled, Service, Task, TaskState};
use crate::model::{UpdateState, UpdateStatus};
use crate::store::{Change, View};
use crate::{Mono, NodeId, ServiceId, TaskId, WallTime};
use advice::{Advice, Standing, Verdict, advise, settle};
use idle::Idle;
use series::Series;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Between two decisions about a service.
pub const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Between two readings of a task's counters by its node.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// After a step up, before the next one: its tasks must have been seen by the orchestrator.
const STEP_EVERY: Duration = Duration::from_secs(15);
/// A reason without a change of the replicas is written this often at most: each write goes through the log.
const WORDS_EVERY: Duration = Duration::from_secs(60);

/// What can happen.
#[derive(Debug)]
pub enum Input {
    /// A node told.
    Loads { node: NodeId, loads: Loads },
    /// Time to decide, on the newest state.
    Look(View),
    /// Requests wait for these services. `view` is the newest state.
    Wake { view: View, services: Vec<ServiceId> },
}

/// What follows.
#[derive(Debug, Default)]
pub struct Effects {
    pub changes: Vec<Change>,
    /// Other services than before are to be told of.
    pub sampling: Option<Arc<Sampling>>,
    /// A line for the log: name of the service, and why it is scaled.
    pub decided: Vec<(String, String)>,
}

/// What is known of one service.
#[derive(Debug)]
struct Watched {
    /// Log index of the spec it is about: with another one, everything begins anew.
    written: u64,
    window: Duration,
    since: Mono,
    tasks: BTreeMap<TaskId, Series>,
    /// Since when its tasks were seen to have come up: what is stored of that is by the clock of an earlier leader.
    up: BTreeMap<TaskId, Mono>,
    connections: BTreeMap<NodeId, Series>,
    /// What was advised, of which only what nothing later outdid is kept: falling, and the first is the highest.
    peaks: VecDeque<(Mono, u64)>,
    stepped: Option<Mono>,
    /// What was written last, and when.
    told: Option<(Mono, Standing)>,
    idle: Idle,
}

/// The autoscaler of one term.
#[derive(Debug, Default)]
pub struct Autoscaler {
    view: View,
    services: BTreeMap<ServiceId, Watched>,
    sampling: Arc<Sampling>,
}

impl Autoscaler {
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes one input.
    pub fn input(&mut self, now: Mono, wall: WallTime, input: Input, out: &mut Effects) {
        match input {
            Input::Loads { node, loads } => self.hear(now, wall, node, loads, out),
            Input::Wake { view, services } => self.wake(wall, &view, services, out),
            Input::Look(view) => self.look(now, wall, view, out),
        }
    }

    fn wake(&mut self, wall: WallTime, view: &View, services: Vec<ServiceId>, out: &mut Effects) {
        for service in BTreeSet::from_iter(services).into_iter().filter_map(|id| view.service(id)) {
            if let Some(watched) = self.services.get_mut(&service.id) {
                watched.idle = Idle::default();
            }
            if service.is_asleep() && !service.is_halted() {
                let node = service.scaled.as_ref().and_then(|scaled| scaled.node);
                out.scale(
                    service,
                    Scaled { replicas: 1, at: wall, reason: "a request arrived: 0 -> 1".to_owned(), node },
                );
            }
        }
    }

    /// Scales a service to zero.
    fn sleep(&mut self, wall: WallTime, id: ServiceId, out: &mut Effects) {
        let Some(service) = self.view.service(id) else { return };
        let (Some(autoscale), Some(current)) = (&service.spec.autoscale, service.wanted_replicas()) else { return };
        let reason = format!("no request for {} s: {current} -> 0", autoscale.idle_time().as_secs());
        let node = self.view.tasks_of_service(id).filter(|task| task.is_up()).find_map(|task| task.node);
        out.scale(service, Scaled { replicas: 0, at: wall, reason, node });
        self.services.remove(&id);
    }

    /// A node speaks for its own tasks, and for itself.
    fn hear(&mut self, now: Mono, wall: WallTime, node: NodeId, loads: Loads, out: &mut Effects) {
        for load in loads.tasks.into_iter().filter(|load| !load.over.is_zero()) {
            let Some(task) = self.view.task(load.task).filter(|task| task.node == Some(node)) else { continue };
            let Some(watched) = self.services.get_mut(&task.service) else { continue };
            let series = watched.tasks.entry(load.task).or_default();
            series.add(now, watched.window, load.over, [load.nano_cpus, load.memory_bytes]);
        }
        if self.view.node(node).is_none() {
            return;
        }
        for load in loads.services.into_iter().filter(|load| !load.over.is_zero()) {
            let Some(watched) = self.services.get_mut(&load.service) else { continue };
            let over_ms = load.over.as_millis().max(1);
            let in_1000_s = u128::from(load.connections) * 1_000_000 / over_ms;
            let figure = u64::try_from(in_1000_s).unwrap_or(u64::MAX);
            watched.connections.entry(node).or_default().add(now, watched.window, load.over, [figure, 0]);
            if self.sampling.routed.contains(&load.service) && watched.idle.hear(now, node, &load, loads.round) {
                self.sleep(wall, load.service, out);
            }
        }
    }

    fn look(&mut self, now: Mono, wall: WallTime, view: View, out: &mut Effects) {
        self.view = view;
        let view = self.view.clone();
        let mut sampling = Sampling { round: self.sampling.round, ..Sampling::default() };
        let round = sampling.round + 1;
        for (service, autoscale) in view.services().filter_map(scales) {
            sampling.services.insert(service.id);
            if autoscale.requests_per_second > 0 || service.wakes() {
                sampling.counted.insert(service.id);
                sampling.routed.extend((!service.spec.endpoint.routes.is_empty()).then_some(service.id));
            }
            let watched = self.services.entry(service.id).or_insert_with(|| Watched::new(now, service, autoscale));
            if watched.written != service.spec_written.index {
                *watched = Watched::new(now, service, autoscale);
            }
            watched.keep_to(now, &view, service);
            watched.decide(now, wall, &view, service, autoscale, out);
            if may_sleep(&view, service) && watched.idle.begin_check(now, &view, autoscale.idle_time(), round) {
                sampling.round = round;
            }
        }
        self.services.retain(|id, _| sampling.services.contains(id));
        if *self.sampling != sampling {
            self.sampling = Arc::new(sampling);
            out.sampling = Some(Arc::clone(&self.sampling));
        }
    }
}

impl Effects {
    fn scale(&mut self, service: &Service, scaled: Scaled) {
        self.decided.push((service.spec.name.clone(), scaled.reason.clone()));
        let spec_written = service.spec_written.index;
        self.changes.push(Change::ServiceScaled { service: service.id, spec_written, scaled });
    }
}

/// Not while it starts, fails or is updated: without tasks, nobody would see how that ends.
fn may_sleep(view: &View, service: &Service) -> bool {
    let is_updating =
        |status: &UpdateStatus| matches!(status.state, UpdateState::Updating | UpdateState::RollbackStarted);
    service.wakes()
        && !service.update_status.as_ref().is_some_and(is_updating)
        && view.tasks_of_service(service.id).any(|task| task.is_wanted() && task.is_up())
}

/// A service that is scaled by its load now.
fn scales(service: &Arc<Service>) -> Option<(&Arc<Service>, &Autoscale)> {
    let autoscale = service.spec.autoscale.as_ref().filter(|_| !service.removing && !service.is_halted())?;
    (service.wanted_replicas()? > 0).then_some((service, autoscale))
}

impl Watched {
    fn new(now: Mono, service: &Service, autoscale: &Autoscale) -> Self {
        Self {
            written: service.spec_written.index,
            window: autoscale.window.max(AUTOSCALE_WINDOW_MIN),
            since: now,
            tasks: BTreeMap::new(),
            up: BTreeMap::new(),
            connections: BTreeMap::new(),
            peaks: VecDeque::new(),
            stepped: None,
            told: None,
            idle: Idle::default(),
        }
    }

    /// Notes what came up, and forgets what is gone.
    fn keep_to(&mut self, now: Mono, view: &View, service: &Service) {
        let wanted = |id: &TaskId| view.task(*id).is_some_and(|task| task.is_wanted() && task.service == service.id);
        self.tasks.retain(|id, _| wanted(id));
        self.up.retain(|id, _| wanted(id));
        for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted() && task.up_since.is_some()) {
            self.up.entry(task.id).or_insert(now);
        }
        self.connections.retain(|id, _| view.node(*id).is_some());
    }

    fn decide(
        &mut self,
        now: Mono,
        wall: WallTime,
        view: &View,
        service: &Service,
        autoscale: &Autoscale,
        out: &mut Effects,
    ) {
        let watched_for = now.since(self.since);
        let Some(current) = service.wanted_replicas().filter(|_| watched_for >= self.window) else { return };
        let figures = self.figures(now, view, service, autoscale);
        let advice = advise(&service.spec, autoscale, current, &figures);
        // A step down moves load to the tasks that stay, which is seen in full only after a window.
        let quiet = autoscale.scale_down_delay.max(self.window);
        let lowest = self.peak(now, &advice, quiet);
        let may_step = self.stepped.is_none_or(|at| now.since(at) >= STEP_EVERY);
        let lowest = lowest.filter(|_| watched_for >= quiet);
        let verdict = settle(autoscale, current, &advice, lowest, quiet, may_step);
        // There is nothing to say before the first task has been up for a window.
        if verdict.standing == Standing::Blind && figures.silent == 0 && figures.deaf_nodes == 0 {
            return;
        }
        self.tell(now, wall, service, current, verdict, out);
    }

    /// Remembers what is advised now; the most that was within `quiet`.
    fn peak(&mut self, now: Mono, advice: &Advice, quiet: Duration) -> Option<u64> {
        while self.peaks.front().is_some_and(|(at, _)| now.since(*at) >= quiet) {
            self.peaks.pop_front();
        }
        while self.peaks.back().is_some_and(|(_, wanted)| *wanted <= advice.wanted) {
            self.peaks.pop_back();
        }
        self.peaks.push_back((now, advice.wanted));
        self.peaks.front().map(|(_, wanted)| *wanted)
    }

    fn tell(
        &mut self,
        now: Mono,
        wall: WallTime,
        service: &Service,
        current: u64,
        verdict: Verdict,
        out: &mut Effects,
    ) {
        let Verdict { replicas, standing, reason } = verdict;
        let news = match self.told {
            None => true,
            Some((at, before)) => before != standing && now.since(at) >= WORDS_EVERY,
        };
        if replicas == current && !news {
            return;
        }
        if replicas > current {
            self.stepped = Some(now);
        }
        self.told = Some((now, standing));
        if replicas != current {
            out.decided.push((service.spec.name.clone(), reason.clone()));
        }
        let scaled = Scaled { replicas, at: wall, reason, node: None };
        out.changes.push(Change::ServiceScaled { service: service.id, spec_written: self.written, scaled });
    }

    fn figures(&self, now: Mono, view: &View, service: &Service, autoscale: &Autoscale) -> Figures {
        let mut figures = Figures::default();
        for task in view.tasks_of_service(service.id).filter(|task| carries(task)) {
            let old = self.up.get(&task.id).is_some_and(|since| now.since(*since) >= self.window);
            match self.tasks.get(&task.id).and_then(|series| series.means(now, self.window)) {
                _ if !old || !view.is_serving(task) => figures.fresh += 1,
                None => figures.silent += 1,
                Some([nano_cpus, memory_bytes]) => {
                    figures.measured += 1;
                    figures.nano_cpus = figures.nano_cpus.saturating_add(nano_cpus);
                    figures.memory_bytes = figures.memory_bytes.saturating_add(memory_bytes);
                }
            }
        }
        let published = service.endpoint.ports.iter().any(|port| port.mode == PublishMode::Ingress);
        if autoscale.requests_per_second > 0 {
            // Nobody counts before the ports are published.
            figures.deaf_nodes = u64::from(!published && service.spec.endpoint.routes.is_empty());
            for node in view.nodes().filter(|node| node.status.state == NodeState::Ready) {
                match self.connections.get(&node.id).and_then(|series| series.means(now, self.window)) {
                    Some([connections, _]) => figures.connections = figures.connections.saturating_add(connections),
                    None => figures.deaf_nodes += 1,
                }
            }
        }
        figures
    }
}

/// Has load, or may have some soon. A task without a node has none.
fn carries(task: &Task) -> bool {
    task.is_wanted() && task.status.state >= TaskState::Assigned && !task.status.state.is_terminal()
}

#[cfg(test)]
mod tests;
