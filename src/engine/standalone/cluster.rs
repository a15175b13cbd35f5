//! The places of containers on networks of the cluster, which managers give and take back.
//!
//! A place is asked for at each start; asked again, it is the same. What a node no longer needs it does not give back
//! one by one: it says which containers are on networks, until a leader has heard it, so that nothing is left by a
//! request that was lost.

use super::{Answer, Record, Refused};
use node::error::chain;
use node::node::Node;
use node::{MemberError, ask_leader, unexpected};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::backoff::Backoff;
use swarm_core::fabric::FabricNetwork;
use swarm_core::model::{NetworkWish, TaskAttachment};
use swarm_core::standalone::networks::known_as;
use tokio::sync::{Mutex, MutexGuard, watch};
use wire::pb::control::{self, reply::Reply, request::Request};
use wire::{Wire, WireError};

/// Between two tries to reach a leader: at first, and at most.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// What is asked of the managers for these containers; clones are the same.
#[derive(Clone)]
pub(super) struct Places {
    node: Node,
    queue: Queue,
}

/// What managers know of a container on networks of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Used {
    pub name: String,
    /// Those that it is on, or is being put on.
    pub networks: Vec<NetworkWish>,
}

/// Who may ask for places; clones are the same.
#[derive(Clone, Default)]
struct Queue {
    /// The containers on networks of the cluster, or about to be.
    used: Arc<watch::Sender<BTreeMap<TaskId, Used>>>,
    /// One request at a time: what is said to be used must not overtake what is asked for after it.
    turn: Arc<Mutex<()>>,
}

impl Queue {
    /// Waits until a container may ask, and gives its name and networks as they are then: a request that was put off
    /// must not undo a later one. One that was removed meanwhile may not ask: the leader may have heard that already, and
    /// nobody would give its place back.
    async fn enter(&self, container: TaskId) -> Result<(MutexGuard<'_, ()>, Used), Refused> {
        let turn = self.turn.lock().await;
        let used = self.used.borrow().get(&container).cloned();
        let used =
            used.ok_or_else(|| Refused::Conflict("container is marked for removal and cannot be started".to_owned()))?;
        Ok((turn, used))
    }
}

/// What others on a network find a container by beside its name, which is said once for all networks.
fn other_names(record: &Record, name: &str, aliases: &[String]) -> Vec<String> {
    known_as(name, &record.id, &record.spec.container.hostname, aliases).split_off(1)
}

impl Places {
    pub fn new(node: Node) -> Self {
        Self { node, queue: Queue::default() }
    }

    /// Whether the host is in a cluster.
    pub fn are_there(&self) -> bool {
        self.node.status().member.is_some()
    }

    /// From now on these. To be called before a place is asked for.
    pub fn set_used(&self, used: BTreeMap<TaskId, Used>) {
        self.queue.used.send_if_modified(|known| std::mem::replace(known, used) != *known);
    }

    /// Its addresses, in the order of its links, and the networks they are on.
    pub async fn take(&self, record: &Record) -> Result<Vec<(TaskAttachment, FabricNetwork)>, Refused> {
        let missing = || {
            let name = record.spec.networks.first().map_or("", |wish| &wish.network);
            Refused::NotFound(format!("network {name} not found"))
        };
        let member = self.node.status().member.ok_or_else(missing)?;
        let (_turn, Used { name, networks: wishes }) = self.queue.enter(record.task).await?;
        let networks = wishes.iter().map(|wish| {
            let aliases = other_names(record, &name, &wish.aliases);
            let [address, address6] = [wish.address, wish.address6].map(|one| one.to_wire().unwrap_or_default());
            control::NetworkWish { network: wish.network.clone(), aliases, address, address6 }
        });
        let networks = networks.collect();
        let request = Request::AttachContainer(control::AttachContainer { id: record.task.to_wire(), name, networks });
        let reply = match ask_leader(&member.endpoint, &member.managers, request).await {
            Ok(Reply::ContainerAttached(reply)) => reply,
            Ok(other) => return Err(Refused::Failed(unexpected(other).to_string())),
            Err(MemberError::Refused(words)) => return Err(Refused::Invalid(words)),
            Err(error) => return Err(Refused::NotNow(chain(&error))),
        };
        let places = reply.networks.into_iter().map(|network| {
            let (place, network) = read(network)?;
            let asked = |wish: &&NetworkWish| [&network.name, &place.network.to_string()].contains(&&wish.network);
            // The other names are for those who look for it.
            let aliases = wishes.iter().find(asked).map(|wish| wish.aliases.clone()).unwrap_or_default();
            Ok::<_, WireError>((TaskAttachment { aliases, ..place }, network))
        });
        places.collect::<Result<_, _>>().map_err(|error| Refused::Failed(chain(&error)))
    }

    /// Has a container on networks found by the name it was given just now, and answers who gave it. While no leader can
    /// be asked, it is tried again.
    pub async fn tell_name(self, record: Record, client: Answer<()>) {
        let (mut client, mut backoff) = (Some(client), BACKOFF);
        loop {
            let told = self.take(&record).await;
            // It has its name, whatever the leader says. The client may have gone.
            let _ = client.take().map(|client| client.send(Ok(())));
            match told {
                // One that has ended tells it with its next start.
                Ok(_) | Err(Refused::Conflict(_)) => return,
                Err(Refused::NotNow(error)) => {
                    tracing::warn!(
                        container = record.id,
                        error,
                        "failed to register the container's new name in cluster DNS; retrying"
                    );
                }
                Err(refused) => {
                    tracing::error!(
                        container = record.id,
                        error = %refused,
                        "failed to register the container's new name in cluster DNS"
                    );
                    return;
                }
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Tells the leader which places are used, whenever that changes. Ends with the daemon.
    pub async fn keep(self) {
        let mut used = self.queue.used.subscribe();
        // What an earlier daemon had.
        used.mark_changed();
        while used.changed().await.is_ok() {
            let mut backoff = BACKOFF;
            while let Err(error) = self.tell().await {
                tracing::debug!(%error, "failed to report container network attachments to the leader; retrying");
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }

    async fn tell(&self) -> Result<(), String> {
        // Without a cluster there are no places.
        let Some(member) = self.node.status().member else { return Ok(()) };
        let _turn = self.queue.turn.lock().await;
        let ids = self.queue.used.borrow().keys().map(Wire::to_wire).collect();
        let request = Request::KeepContainers(control::KeepContainers { ids });
        match ask_leader(&member.endpoint, &member.managers, request).await {
            Ok(Reply::ContainersKept(control::ContainersKept {})) => Ok(()),
            Ok(other) => Err(unexpected(other).to_string()),
            Err(error) => Err(chain(&error)),
        }
    }
}

fn read(network: control::ContainerNetwork) -> Result<(TaskAttachment, FabricNetwork), WireError> {
    let place = network.place.ok_or(WireError::Missing("ContainerNetwork.place"))?;
    let known = FabricNetwork {
        name: network.name,
        subnet: Wire::from_wire(network.subnet)?,
        gateway: Wire::from_wire(network.gateway)?,
        overlay_id: network.overlay_id,
        internal: network.internal,
        ingress: false,
        mtu_max: network.mtu_max,
        further: Wire::from_wire(network.further)?,
        parent: network.parent,
        wiring: Option::from_wire(network.wiring)?.unwrap_or_default(),
        policy: Wire::from_wire(network.policy)?,
    };
    Ok((Wire::from_wire(place)?, known))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn a_container_that_was_removed_while_it_waited_for_its_turn_does_not_ask_for_a_place() {
        let queue = Queue::default();
        let (goes, stays) = (TaskId(1), TaskId(2));
        let used = |name: &str, network: &str| {
            let networks = vec![NetworkWish { network: network.to_owned(), ..NetworkWish::default() }];
            Used { name: name.to_owned(), networks }
        };
        queue.used.send_replace(BTreeMap::from([(goes, used("goes", "one")), (stays, used("stays", "one"))]));
        let turn = queue.turn.lock().await;
        let mut asking = [goes, stays].map(|task| Box::pin(queue.enter(task)));
        for asks in &mut asking {
            assert!(asks.as_mut().now_or_never().is_none(), "it is another's turn");
        }
        queue.used.send_replace(BTreeMap::from([(stays, used("renamed", "other"))]));
        drop(turn);
        let [goes, stays] = asking;
        assert!(matches!(goes.await, Err(Refused::Conflict(_))));
        assert_eq!(stays.await.map(|(_, now)| now), Ok(used("renamed", "other")), "as it is now");
    }

    #[test]
    fn a_container_is_known_by_its_short_id_and_its_hostname() {
        let id = "0123456789abcdef".repeat(4);
        let text = format!(r#"{{"id":"{id}","task":"{}","name":"web","created_ms":5,"spec":{{}}}}"#, TaskId(7));
        let mut record: Record = serde_json::from_str(&text).expect("a record");
        assert_eq!(other_names(&record, "web", &[]), ["0123456789ab"]);
        record.spec.container.hostname = "www".to_owned();
        assert_eq!(other_names(&record, "web", &[]), ["0123456789ab", "www"]);
    }
}
