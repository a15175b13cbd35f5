//! Paused services: what must hold for their containers, and their unpausing at the end of a run.

use crate::net::HostId;
use crate::user::Action;
use crate::world::World;
use swarm_core::TaskId;
use swarm_core::model::{Health, PauseState, TaskStatus};
use swarm_core::store::View;

pub const FROZEN: &str = "a node reports a container as paused only if it is frozen, and never as unhealthy for that";

impl World {
    /// The agent of `host` reports this.
    pub fn check_pause(&mut self, host: HostId, task: TaskId, status: &TaskStatus) {
        let engine = &self.hosts[host].engine;
        let shim_stops_it = self.check.newest().task(task).is_none_or(|task| task.spec.lease().is_some());
        let is_unhealthy = status.container.as_ref().is_some_and(|container| container.health == Health::Unhealthy);
        let is_wrong = match engine.is_frozen(task) {
            true => is_unhealthy || status.pause == PauseState::Unpaused,
            false => status.pause == PauseState::Paused && !shim_stops_it && self.may_run(task),
        };
        if is_wrong && engine.running(task) {
            self.check.fail_for(&[task], FROZEN, format!("h{host} reports task {task} as {:?}", status.pause));
        }
    }

    /// A container is thawed in order to stop it.
    fn may_run(&self, task: TaskId) -> bool {
        self.check.newest().task(task).is_some_and(|task| task.is_wanted())
    }

    /// Containers are frozen exactly while their service is paused. Once that is so, a service is unpaused, so that the run
    /// can converge.
    pub fn pauses_settled(&mut self, view: &View, found: &mut Vec<String>) {
        let before = found.len();
        for host in self.hosts.iter().filter(|host| host.daemon.is_some()) {
            for task in host.engine.all_running().filter_map(|task| view.task(task)) {
                let paused = view.service(task.service).is_some_and(|service| service.paused.is_some());
                if host.engine.is_frozen(task.id) != paused || (task.status.pause == PauseState::Paused) != paused {
                    found.push(format!(
                        "task {:.8} is {:?}, and its service's pause is {paused}",
                        task.id, task.status.pause
                    ));
                }
            }
        }
        if found.len() == before && view.services().any(|service| service.paused.is_some() && !service.removing) {
            found.push("a service is still paused".to_owned());
            self.ask_for(Action::Unpause, 1);
        }
        let stopped = || view.services().filter(|service| service.stopped.is_some() && !service.removing);
        found.extend(stopped().map(|service| format!("service {} is still stopped", service.spec.name)));
        if stopped().next().is_some()
            && stopped()
                .all(|it| view.tasks_of_service(it.id).all(|task| !task.is_wanted() || task.status.state.is_terminal()))
        {
            self.ask_for(Action::Start, 1);
        }
    }
}
