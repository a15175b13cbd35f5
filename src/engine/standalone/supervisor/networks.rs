//! The networks of this host, and which containers are on what.
//!
//! What changes of a container that runs is a job like its start: the next change waits for its end.

use super::{CLIENTS_MAX, Done, Keeper};
use crate::standalone::networks::{NetworkAsk, Rewire, remove, save};
use crate::standalone::{Answer, Record, Refused};
use crate::tasks::{NetworkNote, Notes};
use node::error::chain;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::NetworkId;
use swarm_core::model::{InterfaceConfig, Network, NetworkSpec, NetworkWish, TaskAttachment};
use swarm_core::standalone::Phase;
use swarm_core::standalone::networks::{BRIDGE, Networks, Taken, create, find, place};

/// A change of a container's networks that waits for its turn.
pub(super) type Due = (Rewire, Option<Answer<()>>);

/// What a job did about one.
pub(super) struct Rewired {
    /// The container as it was to be.
    wanted: Record,
    /// Its places until then.
    before: Vec<TaskAttachment>,
    answer: Option<Answer<()>>,
    on: Result<Vec<NetworkNote>, Refused>,
}

fn answered(answer: Option<Answer<()>>, with: Result<(), Refused>) {
    // Whoever asked may have gone: it is done all the same.
    if let Some(answer) = answer {
        let _ = answer.send(with);
    }
}

/// Whether a wish is for this network, by name or id.
fn is_for(wish: &NetworkWish, text: &str, networks: &Networks) -> bool {
    let id = |text| find(networks, text).map(|network| network.id);
    wish.network == text || id(text).is_some_and(|one| id(&wish.network) == Some(one))
}

impl Keeper {
    fn networks(&self) -> Arc<Networks> {
        self.networks.borrow().clone()
    }

    pub(super) async fn ask_network(&mut self, ask: NetworkAsk) {
        match ask {
            NetworkAsk::Create { spec, taken, answer } => {
                drop(answer.send(self.create_network(*spec, &taken).await));
            }
            NetworkAsk::Remove { id, answer } => drop(answer.send(self.remove_network(id).await)),
            NetworkAsk::Rewire { id, change, answer } => match self.entries.get_mut(&id) {
                None => drop(answer.send(Err(Refused::NotFound(format!("No such container: {id}"))))),
                Some(entry) if entry.rewiring.len() >= CLIENTS_MAX => {
                    drop(answer.send(Err(Refused::NotNow(format!("too many pending requests for container {id}")))));
                }
                Some(entry) => {
                    entry.rewiring.push_back((change, Some(answer)));
                    self.rewire(&id).await;
                }
            },
        }
    }

    async fn create_network(&mut self, spec: NetworkSpec, taken: &Taken) -> Result<NetworkId, Refused> {
        let id = NetworkId::random(&mut rand::rng());
        let network = create(&self.networks(), spec, id, taken, self.clock.wall())?;
        let saved = save(&self.network_dir, &network).await;
        saved.map_err(|error| Refused::Failed(format!("cannot save the network: {error}")))?;
        self.tell_network("create", &network, None);
        self.networks.send_modify(|all| drop(Arc::make_mut(all).insert(id, Arc::new(network))));
        Ok(id)
    }

    async fn remove_network(&mut self, id: NetworkId) -> Result<(), Refused> {
        let networks = self.networks();
        let missing = || Refused::NotFound(format!("network {id} not found"));
        let network = networks.get(&id).ok_or_else(missing)?;
        let name = &network.spec.name;
        if id == BRIDGE {
            return Err(Refused::Forbidden(format!("{name} is a pre-defined network and cannot be removed")));
        }
        let records = self.entries.values().map(|entry| &entry.record);
        let on_it = records.filter(|record| record.places.iter().any(|place| place.network == id));
        let on_it: Vec<_> = on_it.map(|record| format!("name:{:?} id:\"{:.12}\"", record.name, record.id)).collect();
        if !on_it.is_empty() {
            let users = on_it.join(", ");
            return Err(Refused::Forbidden(format!(
                "error while removing network: network {name} has active endpoints ({users})"
            )));
        }
        let removed = remove(&self.network_dir, id).await;
        removed.map_err(|error| Refused::Failed(format!("cannot remove network {name}: {error}")))?;
        self.networks.send_modify(|all| drop(Arc::make_mut(all).remove(&id)));
        self.tell_network("destroy", network, None);
        Ok(())
    }

    fn tell_network(&self, action: &str, network: &Network, container: Option<&str>) {
        let mut attributes =
            BTreeMap::from([("name".to_owned(), network.spec.name.clone()), ("type".to_owned(), "bridge".to_owned())]);
        attributes.extend(container.map(|id| ("container".to_owned(), id.to_owned())));
        self.maker.engine.events.tell("network", action, &network.id.to_string(), attributes);
    }

    /// A container has come to these places, or left them.
    pub(super) fn tell_places(&self, action: &str, container: &str, places: &[TaskAttachment]) {
        let networks = self.networks();
        for network in places.iter().filter_map(|place| networks.get(&place.network)) {
            self.tell_network(action, network, Some(container));
        }
    }

    /// Those of `wishes` that managers have to keep places for.
    pub(super) fn of_cluster(&self, wishes: &[NetworkWish]) -> Vec<NetworkWish> {
        let networks = self.networks.borrow();
        wishes.iter().filter(|wish| find(&networks, &wish.network).is_none()).cloned().collect()
    }

    /// The places of a container on networks of this host.
    pub(super) fn find_places(&self, record: &Record) -> Result<Vec<TaskAttachment>, Refused> {
        let networks = self.networks.borrow();
        let wishes = &record.spec.networks;
        let (own, others): (Vec<_>, Vec<_>) = wishes
            .iter()
            .map(|wish| (wish, find(&networks, &wish.network)))
            .partition(|(_, network)| network.is_some());
        if let Some((other, _)) = others.first().filter(|_| !own.is_empty() && !self.maker.places.are_there()) {
            return Err(Refused::NotFound(format!("network {} not found", other.network)));
        }
        let mut places: Vec<TaskAttachment> = Vec::new();
        for (wish, network) in own.into_iter().filter_map(|(wish, network)| Some((wish, network?))) {
            // What stays is not moved.
            let there = record.places.iter().find(|place| place.network == network.id);
            places.push(match there {
                Some(there) => TaskAttachment { aliases: wish.aliases.clone(), ..*there },
                None => {
                    let all = self.entries.values().flat_map(|entry| &entry.record.places);
                    let used: BTreeSet<_> =
                        all.filter(|at| at.network == network.id).flat_map(|at| at.addrs()).collect();
                    place(network, &used, wish)?
                }
            });
        }
        Ok(places)
    }

    /// Makes the changes of a container's networks that are due, until a job has the container.
    pub(super) async fn rewire(&mut self, id: &str) {
        while let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.busy) {
            let Some((change, answer)) = entry.rewiring.pop_front() else { return };
            let (record, runs) = (entry.record.clone(), entry.life.phase() == Phase::Running);
            let wanted = match self.changed(record, &change, runs) {
                Ok(wanted) => wanted,
                Err(refused) => {
                    answered(answer, Err(refused));
                    continue;
                }
            };
            let Some(entry) = self.entries.get_mut(id) else { return };
            if !runs {
                entry.record = wanted;
                self.save(id).await;
                self.publish();
                answered(answer, Ok(()));
                continue;
            }
            (entry.busy, entry.coming_to) = (true, Some(wanted.spec.networks.clone()));
            let before = entry.record.places.clone();
            // Nobody else gets the new ones meanwhile.
            entry.record.places.extend(wanted.places.iter().filter(|place| !before.contains(place)).cloned());
            // Nor after a crash, which leaves it on the old ones or the new.
            self.save(id).await;
            self.tell_used();
            let (maker, done, id) = (self.maker.clone(), self.done.clone(), id.to_owned());
            tokio::spawn(async move {
                let on = maker.rewire(&wanted).await;
                let _ = done.send(Done::Rewired(id, Box::new(Rewired { wanted, before, answer, on }))).await;
            });
        }
    }

    /// Writes the address of a container that has started into `/etc/hosts` of those that link to it.
    pub(super) async fn refresh_links_to(&mut self, id: &str) {
        let mut parents = Vec::new();
        for (parent, entry) in &mut self.entries {
            if !entry.record.places.is_empty() && entry.record.links().any(|(linked, _)| linked == id) {
                entry.rewiring.push_back((Rewire::Rename, None));
                parents.push(parent.clone());
            }
        }
        for parent in parents {
            self.rewire(&parent).await;
        }
    }

    /// The container as it is to be.
    fn changed(&self, mut record: Record, change: &Rewire, runs: bool) -> Result<Record, Refused> {
        let (networks, id) = (self.networks(), record.id.clone());
        let mode = record.spec.network_mode.as_str();
        let is_alone = matches!(mode, "host" | "none") || record.spec.network_of().is_some();
        if is_alone && !matches!(change, Rewire::Rename) {
            let words = "cannot be disconnected from it or connected to another";
            return Err(Refused::Invalid(format!("container on the network {mode} {words}")));
        }
        let wishes = &mut record.spec.networks;
        match change {
            Rewire::Connect(wish) => match wishes.iter_mut().find(|known| is_for(known, &wish.network, &networks)) {
                Some(_) if runs => {
                    let (name, network) = (&record.name, &wish.network);
                    let words = format!("endpoint with name {name} already exists in network {network}");
                    return Err(Refused::Forbidden(words));
                }
                Some(known) => *known = wish.clone(),
                None => wishes.push(wish.clone()),
            },
            Rewire::Disconnect(text) => {
                let there = wishes.iter().position(|known| is_for(known, text, &networks));
                let words = || Refused::Failed(format!("container {id} is not connected to the network {text}"));
                wishes.remove(there.ok_or_else(words)?);
            }
            Rewire::Rename => {}
        }
        let checked = InterfaceConfig::check_all(wishes.iter().map(|wish| &wish.interface));
        checked.map_err(|(_, error)| Refused::Invalid(error.to_string()))?;
        let places = self.find_places(&record)?;
        if runs {
            record.places = places;
        }
        Ok(record)
    }

    pub(super) async fn rewired(&mut self, id: &str, done: Rewired) {
        let Rewired { wanted, before, answer, on } = done;
        let Some(entry) = self.entries.get_mut(id) else { return };
        (entry.busy, entry.coming_to) = (false, None);
        // One that has ended meanwhile is on them with its next start.
        let runs = entry.life.phase() == Phase::Running;
        let told = match on {
            Err(refused) if runs => {
                entry.record.places = before;
                self.save(id).await;
                Err(refused)
            }
            on => {
                entry.record.spec.networks = wanted.spec.networks;
                if runs {
                    entry.record.places = wanted.places.clone();
                    let of = |places: &[TaskAttachment], but: &[TaskAttachment]| -> Vec<_> {
                        places.iter().filter(|place| !but.contains(place)).cloned().collect()
                    };
                    self.tell_places("disconnect", id, &of(&before, &wanted.places));
                    self.tell_places("connect", id, &of(&wanted.places, &before));
                    self.note_networks(id, on.unwrap_or_default()).await;
                }
                self.save(id).await;
                Ok(())
            }
        };
        self.tell_used();
        self.publish();
        answered(answer, told);
        self.work(id);
    }

    /// Where it is, for those who look at the container.
    async fn note_networks(&self, id: &str, networks: Vec<NetworkNote>) {
        let containers = &self.maker.engine.containers;
        let noted = async {
            let mut spec = containers.spec(id).map_err(|error| chain(&error))?;
            let on_local_networks = networks.iter().any(|note| self.networks().contains_key(&note.id));
            let notes = Notes { networks, on_local_networks, ..Notes::of(&spec) };
            notes.put(&mut spec).map_err(|error| error.0)?;
            containers.describe(id, &spec).await.map_err(|error| chain(&error))
        };
        if let Err(error) = noted.await {
            tracing::error!(container = id, error, "failed to save the container's networks");
        }
    }

    /// The places of a container on networks of this host, as they were noted with its start.
    pub(super) fn noted_places(&self, id: &str) -> Vec<TaskAttachment> {
        let (networks, spec) = (self.networks.borrow(), self.maker.engine.containers.spec(id));
        let notes = spec.map(|spec| Notes::of(&spec).networks).unwrap_or_default();
        let own = notes.into_iter().filter(|note| networks.contains_key(&note.id));
        own.map(|NetworkNote { id, addr, addr6, aliases, .. }| TaskAttachment {
            network: id,
            addr,
            aliases,
            addr6: addr6.map(|(addr, _)| addr),
        })
        .collect()
    }

    /// The overlay serves the names and ports of containers that run still; of others nothing is left on it.
    pub(super) async fn take_up_networks(&self) {
        if !self.maker.bridge.was_left() {
            return;
        }
        let running = self.entries.values().filter(|entry| entry.life.phase() == Phase::Running);
        let running: BTreeSet<String> = running.map(|entry| entry.record.task.to_string()).collect();
        let cleaned = async {
            let fabric = self.maker.bridge.fabric().await?;
            for id in fabric.attached().await.map_err(|error| chain(&error))? {
                if !running.contains(&id) {
                    fabric.detach(id).await.map_err(|error| chain(&error))?;
                }
            }
            Ok::<_, String>(())
        };
        if let Err(error) = cleaned.await {
            tracing::error!(error, "failed to restore some local networks");
        }
    }
}
