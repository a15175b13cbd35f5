//! Checks the leader's confirmations that tasks are out of load balancing against what the nodes really have.

use crate::net::HostId;
use crate::world::World;
use std::collections::BTreeSet;
use swarm_core::dispatch::LONG_DOWN;
use swarm_core::model::{Node, NodeState};
use swarm_core::store::View;
use swarm_core::{NetworkId, TaskId};

pub const REMOVED: &str = "no node sends new connections to a task whose removal is confirmed";

impl World {
    /// The leader at `leader`, with this view, confirms the removal of `tasks`.
    pub fn check_removed(&mut self, leader: HostId, view: &View, tasks: &[TaskId]) {
        let wall = self.leader_wall(leader);
        let is_gone = |node: &Node| node.status.state == NodeState::Down && wall.since(node.status.since) >= LONG_DOWN;
        self.note(&format!("h{leader} confirms the removal of {} tasks", tasks.len()));
        for host in 0..self.hosts.len() {
            let node = self.hosts[host].node;
            let Some(daemon) = &self.hosts[host].daemon else { continue };
            // A task that the node has not heard of is no client: its assignment comes with the newer network state.
            let clients = view
                .tasks_of_node(node)
                .filter(|task| !task.status.state.is_terminal() && daemon.agent.tasks.contains_key(&task.id));
            let mut used: BTreeSet<NetworkId> =
                clients.flat_map(|task| task.attachments.iter().map(|place| place.network)).collect();
            let containers = view.attachments().filter(|attachment| attachment.node == node);
            used.extend(containers.flat_map(|attachment| attachment.addresses.iter().map(|place| place.network)));
            used.extend(view.ingress_network().map(|network| network.id));
            let sends = |task| {
                daemon.agent.network.endpoints.get(task).is_some_and(|endpoint| {
                    let is_used =
                        endpoint.node == node || endpoint.attachments.iter().any(|place| used.contains(&place.network));
                    endpoint.receives && is_used
                })
            };
            let stale = tasks.iter().find(|task| sends(*task));
            if let Some(task) = stale.filter(|_| view.node(node).is_some_and(|node| !is_gone(node))) {
                self.check.fail(REMOVED, format!("h{host} still sends to task {task}"));
            }
        }
    }
}
