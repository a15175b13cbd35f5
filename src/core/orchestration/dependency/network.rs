//! Tasks in the network of another service, `network_mode: service:`: each in that of one of its tasks, where no other of
//! its own service is, on the same node, for as long as that one is wanted.

use crate::model::{Dependency, DependencyCondition, LABEL_NAMESPACE, Service, Task, TaskState};
use crate::store::View;
use crate::{NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tasks of another service whose networks are free, for each service whose tasks wait for one, by the name of the other.
/// Looked up once for all tasks of one view.
#[derive(Debug, Default)]
pub struct Lenders<'a> {
    known: BTreeMap<(ServiceId, String), Result<Free<'a>, String>>,
}

/// What tasks of two services have in common that belong together: the slot, or the node of global ones.
type Place = (u64, Option<NodeId>);

fn place(task: &Task) -> Place {
    (task.slot, task.node.filter(|_| task.slot == 0))
}

/// What of one service is free for the tasks of another.
#[derive(Debug)]
struct Free<'a> {
    name: String,
    /// With each, whether it runs.
    tasks: BTreeMap<Place, (bool, &'a Arc<Task>)>,
    /// Of the tasks that wait: each has the one of its own place left to it.
    waiting: BTreeSet<Place>,
}

impl<'a> Lenders<'a> {
    /// The task whose network a new one goes into, and no other after it; else what it waits for. Of the same slot where
    /// there is one: the numbers differ once the services were scaled at different times.
    pub fn take(&mut self, view: &'a View, service: &Service, task: &Task) -> Result<TaskId, String> {
        if let Some(id) = task.spec.one_off.as_ref().and_then(|one_off| one_off.beside) {
            let target = view.task(id).filter(|target| is_there(target) && runs(view, target));
            return target.map(|_| id).ok_or_else(|| "the task to debug is no longer running".to_owned());
        }
        if let Some(main) = task.network_of {
            return join_pod(view, service, main).map(|()| main);
        }
        // Of the task: one that is what an earlier spec asked for stays it.
        let name = &task.spec.network_of;
        let free = self.known.entry((service.id, name.clone())).or_insert_with(|| Free::of(view, service, name));
        free.as_mut().map_err(|reason| reason.clone())?.take(task)
    }
}

/// A sidecar starts with its main process, whose health check may need it. With `depends_on` it can wait for that check,
/// as for a VPN, but never for the readiness probe, whose port it may serve itself.
fn join_pod(view: &View, service: &Service, main: TaskId) -> Result<(), String> {
    let main = view.task(main).filter(|main| is_there(main)).ok_or("its pod has ended")?;
    let is_asked = |it: &Dependency| it.service == main.service_name && it.condition == DependencyCondition::Healthy;
    if !super::has_started(main) || main.node.is_none_or(|node| view.is_node_lost(node)) {
        Err(format!("waiting for {} to run, to join its network namespace", main.name()))
    } else if service.spec.depends_on.iter().any(is_asked) && (!runs(view, main) || main.status.is_overdue()) {
        Err(format!("waiting for {} to be healthy", main.name()))
    } else {
        Ok(())
    }
}

/// Whether [`Lenders::take`] judges this dependency for each pod, so that the gates must not.
pub(super) fn is_on_main(view: &View, service: &Service, dependency: &Dependency) -> bool {
    view.main_of(service).is_some_and(|main| main.spec.name == dependency.service)
}

impl<'a> Free<'a> {
    fn of(view: &'a View, service: &Service, name: &str) -> Result<Self, String> {
        let Some(other) = view.service_by_name(name) else {
            return Err(format!("cannot join the network namespace of service {name}: it does not exist"));
        };
        // Who may write to one stack is not to listen to another's traffic.
        let stack = |service: &Service| service.spec.labels.get(LABEL_NAMESPACE).cloned();
        if stack(other) != stack(service) {
            return Err(format!("cannot join the network namespace of service {name}: it is not in the same stack"));
        }
        let next = &other.spec.task.network_of;
        if !next.is_empty() {
            return Err(format!(
                "cannot join the network namespace of service {name}: it uses that of {next}; name {next} instead"
            ));
        }
        if service.spec.mode.is_global() && !other.spec.mode.is_global() {
            return Err(format!(
                "cannot join the network namespace of service {name}: this service is global, so {name} must be too"
            ));
        }
        let own = || view.tasks_of_service(service.id).filter(|task| is_there(task));
        let taken: BTreeSet<TaskId> = own().filter_map(|task| task.network_of).collect();
        let lenders = view.tasks_of_service(other.id).filter(|task| is_there(task) && !taken.contains(&task.id));
        let mut lenders: Vec<_> = lenders.map(|lender| (runs(view, lender), lender)).collect();
        // Of two in one slot the newer, unless only the older runs.
        lenders.sort_by_key(|(runs, lender)| (*runs, lender.meta.created.index, lender.id));
        Ok(Self {
            name: name.to_owned(),
            tasks: lenders.into_iter().map(|lender| (place(lender.1), lender)).collect(),
            waiting: own().filter(|task| task.network_of.is_none()).map(|task| place(task)).collect(),
        })
    }

    fn take(&mut self, task: &Task) -> Result<TaskId, String> {
        let (name, own) = (&self.name, place(task));
        let left_over = |(at, (runs, _)): &(&Place, &(bool, _))| task.slot > 0 && *runs && !self.waiting.contains(at);
        let found = match self.tasks.get(&own) {
            Some((true, _)) => own,
            Some((false, lender)) => {
                return Err(format!("waiting for {} to run, to join its network namespace", lender.name()));
            }
            None => match self.tasks.iter().find(left_over) {
                Some((at, _)) => *at,
                None if task.slot == 0 => {
                    return Err(format!("waiting for {name} to run on this node, to join its network namespace"));
                }
                None => {
                    return Err(format!(
                        "waiting for another task of {name}: each shares its network namespace with one task of \
                         this service"
                    ));
                }
            },
        };
        self.waiting.remove(&own);
        self.tasks.remove(&found).map(|(_, lender)| lender.id).ok_or_else(|| format!("waiting for {name} to run"))
    }
}

/// Of a node that is lost nobody knows, and nothing new goes there.
fn runs(view: &View, task: &Task) -> bool {
    let is_lost = |id| view.is_node_lost(id);
    task.status.state == TaskState::Running && !task.node.is_none_or(is_lost)
}

/// It is to run, now or later, and has not ended: its network is there for others.
pub fn is_there(task: &Task) -> bool {
    task.is_wanted() && !task.status.state.is_terminal()
}

/// The task in whose network this one is has ended or is about to.
pub fn has_lost_network(view: &View, task: &Task) -> bool {
    task.network_of.is_some_and(|lender| !view.task(lender).is_some_and(|lender| is_there(lender)))
}
