//! What clients ask of the keeper.

use super::{CLIENTS_MAX, Done, Entry, Keeper};
use crate::standalone::networks::Rewire;
use crate::standalone::{Answer, Ask, Attaching, Change, End, Record, Refused, Until, names};
use crate::tasks::{Notes, container_id, host};
use node::error::chain;
use swarm_core::TaskId;
use swarm_core::model::StandaloneSpec;
use swarm_core::standalone::{Input, Life, Phase};

impl Keeper {
    pub(super) async fn ask(&mut self, ask: Ask) {
        let missing = |id: &str| Refused::NotFound(format!("No such container: {id}"));
        let Some(ask) = self.put_off(ask) else { return };
        match ask {
            Ask::Create { name, spec, answer } => self.create(name, *spec, answer),
            Ask::Network(ask) => self.ask_network(ask).await,
            Ask::Start { id, answer } => {
                let Some(entry) = self.entries.get_mut(&id) else { return drop(answer.send(Err(missing(&id)))) };
                match entry.life.phase() {
                    Phase::Running => drop(answer.send(Ok(()))),
                    Phase::Removing => {
                        let words = "container is marked for removal and cannot be started";
                        drop(answer.send(Err(Refused::Conflict(words.to_owned()))));
                    }
                    Phase::Created | Phase::Starting | Phase::Waiting(_) | Phase::Exited => {
                        entry.starting.push(answer);
                        self.input(&id, Input::Start);
                    }
                }
            }
            Ask::Halt { id, again, answer } => {
                let waited = self.is_waiting(&id);
                self.input(&id, Input::Halt { again });
                self.settled(&id, waited).await;
                let _ = answer.send(Ok(()));
            }
            Ask::Wait { id, until, answer } => {
                // Dropped where there is none: it has gone since the client looked.
                let Some(entry) = self.entries.get_mut(&id) else { return drop(answer.send(End::default())) };
                entry.waiting.retain(|(_, client)| !client.is_closed());
                if until == Until::NotRunning && entry.rests() {
                    let _ = answer.send(entry.end());
                } else if entry.waiting.len() < CLIENTS_MAX {
                    entry.waiting.push((until, answer));
                }
            }
            Ask::Attach { id, attaching } => self.attach(&id, attaching),
            Ask::Rename { id, name, answer } => {
                let renamed = self.rename(&id, name).await;
                match self.entries.get(&id).filter(|entry| renamed.is_ok() && self.has_places(entry)) {
                    Some(entry) => {
                        tokio::spawn(self.maker.places.clone().tell_name(entry.record.clone(), answer));
                    }
                    None => drop(answer.send(renamed)),
                }
            }
            Ask::Update { id, change, answer } => drop(answer.send(self.update(&id, *change).await)),
            Ask::Remove { id, volumes, answer } => {
                let Some(entry) = self.entries.get_mut(&id) else {
                    return match self.maker.engine.containers.exists(&id) {
                        true => self.remove_damaged(id, answer),
                        false => drop(answer.send(Err(missing(&id)))),
                    };
                };
                entry.removing.push(answer);
                // One that removes itself takes its volumes, whoever else asks.
                let volumes = volumes || entry.record.removing == Some(true);
                self.remove(&id, volumes);
            }
        }
    }

    /// Removes a container that has no readable record. Its volumes stay. It has no network here any more: unclaimed
    /// attachments are removed at start.
    fn remove_damaged(&self, id: String, answer: Answer<()>) {
        let record = Record::new(id, TaskId::random(&mut rand::rng()), String::new(), 0, StandaloneSpec::default());
        let maker = self.maker.clone();
        tokio::spawn(async move { answer.send(maker.remove(&record, None).await) });
    }

    /// A start reads what the runtime knows of a container and writes it again: a new name or limit in between would be
    /// lost, or spoil the start. Gives back what can be done now.
    fn put_off(&mut self, ask: Ask) -> Option<Ask> {
        let (Ask::Rename { id, .. } | Ask::Update { id, .. }) = &ask else { return Some(ask) };
        let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.busy) else { return Some(ask) };
        if entry.put_off.len() < CLIENTS_MAX {
            entry.put_off.push_back(ask);
        } else if let Ask::Rename { id, answer, .. } | Ask::Update { id, answer, .. } = ask {
            drop(answer.send(Err(Refused::NotNow(format!("too many pending requests for container {id}")))));
        }
        None
    }

    /// Does what was put off, unless the container has its next job.
    pub(super) async fn ask_again(&mut self, id: &str) {
        let due = self.entries.get_mut(id).map(|entry| std::mem::take(&mut entry.put_off));
        for ask in due.unwrap_or_default() {
            self.ask(ask).await;
        }
    }

    fn attach(&mut self, id: &str, client: Attaching) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        match entry.life.phase() {
            Phase::Running => {
                let (maker, id) = (self.maker.clone(), id.to_owned());
                tokio::spawn(async move { maker.attach(&id, client).await });
            }
            Phase::Removing => {}
            Phase::Created | Phase::Starting | Phase::Waiting(_) | Phase::Exited => {
                entry.attaching.retain(|client| !client.answer.is_closed());
                if entry.attaching.len() < CLIENTS_MAX {
                    entry.attaching.push(client);
                }
            }
        }
    }

    /// Who has this name.
    fn named(&self, name: &str) -> Option<&str> {
        let named = |entry: &&Entry| entry.record.name == name;
        self.entries.values().find(named).map(|entry| entry.record.id.as_str())
    }

    fn check_name(&self, name: &str) -> Result<(), Refused> {
        names::check(name)?;
        match self.named(name) {
            None => Ok(()),
            Some(id) => Err(Refused::Conflict(format!(
                "Conflict. The container name \"/{name}\" is already in use by container \"{id}\". You have to remove (or rename) that container to be able to reuse that name."
            ))),
        }
    }

    fn create(&mut self, name: String, spec: StandaloneSpec, answer: Answer<String>) {
        let name = match name.as_str() {
            "" => names::make_up(&mut rand::rng(), |name| self.named(name).is_none()),
            _ => name,
        };
        if let Err(refused) = self.check_name(&name) {
            return drop(answer.send(Err(refused)));
        }
        let task = TaskId::random(&mut rand::rng());
        let id = container_id(task);
        let life = Life::new(spec.restart, spec.auto_remove);
        let mut record = Record { past: life.past(), ..Record::new(id.clone(), task, name, self.clock.wall().0, spec) };
        let mut entry = Entry::new(record.clone(), life);
        (entry.busy, entry.creating) = (true, Some(answer));
        self.entries.insert(id.clone(), entry);
        let (maker, done) = (self.maker.clone(), self.done.clone());
        tokio::spawn(async move {
            let made = maker.make(&mut record).await;
            let _ = done.send(Done::Made(id, Box::new(record), made)).await;
        });
    }

    async fn rename(&mut self, id: &str, name: String) -> Result<(), Refused> {
        let name = name.trim_start_matches('/').to_owned();
        let Some(entry) = self.entries.get(id) else {
            return Err(Refused::NotFound(format!("No such container: {id}")));
        };
        if entry.record.name == name {
            let words = "Renaming a container with the same name as its current name";
            return Err(Refused::Invalid(words.to_owned()));
        }
        self.check_name(&name)?;
        let containers = &self.maker.engine.containers;
        let mut spec = containers.spec(id).map_err(|error| Refused::Failed(chain(&error)))?;
        let mut notes = Notes::of(&spec);
        notes.name = name.clone();
        notes.put(&mut spec).map_err(|error| Refused::Failed(error.0))?;
        containers.describe(id, &spec).await.map_err(|error| Refused::Failed(chain(&error)))?;
        let Some(entry) = self.entries.get_mut(id) else { return Ok(()) };
        let old = std::mem::replace(&mut entry.record.name, name);
        self.save(id).await;
        self.publish();
        self.maker.engine.tell("rename", id, &[("oldName", format!("/{old}"))]);
        // Others on networks of this host find it by the new one; those of the cluster are told by the managers.
        if let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.record.places.is_empty()) {
            entry.rewiring.push_back((Rewire::Rename, None));
            self.rewire(id).await;
        }
        Ok(())
    }

    async fn update(&mut self, id: &str, change: Change) -> Result<(), Refused> {
        let waited = self.is_waiting(id);
        let Some(entry) = self.entries.get_mut(id) else {
            return Err(Refused::NotFound(format!("No such container: {id}")));
        };
        if let Some(limits) = change.limits {
            let containers = &self.maker.engine.containers;
            let resources = host::all_limits(&limits).map_err(|error| Refused::Invalid(error.0))?;
            let changed = containers.change_limits(id, resources).await;
            changed.map_err(|error| Refused::Failed(format!("Cannot update container {id}: {}", chain(&error))))?;
            (entry.record.spec.resources, entry.record.spec.kernel_limits) = (limits.resources, limits.kernel);
        }
        if let Some(restart) = change.restart {
            entry.record.spec.restart = restart;
            entry.life.set_restart(restart);
        }
        self.publish();
        self.settled(id, waited).await;
        self.maker.engine.tell("update", id, &[]);
        Ok(())
    }

    pub(super) fn is_waiting(&self, id: &str) -> bool {
        self.entries.get(id).is_some_and(|entry| matches!(entry.life.phase(), Phase::Waiting(_)))
    }

    /// Writes down what a user has decided. A container that waited for its restart may have got its end by it.
    async fn settled(&mut self, id: &str, waited: bool) {
        match waited && self.entries.get(id).is_some_and(Entry::rests) {
            true => self.over(id).await,
            false => self.save(id).await,
        }
    }
}
