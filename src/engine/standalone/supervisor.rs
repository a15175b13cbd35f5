//! The one task that owns the containers: takes requests, has the machines decide, and lets jobs do what takes long.
//!
//! A container has one job at a time. What becomes due meanwhile waits for its end.

mod networks;
mod requests;

use super::bridge::Bridge;
use super::builder::Maker;
use super::cluster::{Places, Used};
use super::run::NotStarted;
use super::{Answer, Ask, Attaching, End, Record, Refused, Seen, StandaloneOptions, Until};
use node::agent::probing::Turns;
use node::clock::Clock;
use node::error::chain;
use runtime::container::Status;
use runtime::shim::Exit;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::NetworkWish;
use swarm_core::standalone::networks::Networks;
use swarm_core::standalone::{Effects, Input, Life, Phase};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Jobs whose end waits to be heard; they wait when there are more.
const DONE_MAX: usize = 256;
/// Clients that wait for one container, or are to be attached to it. Each is a connection that somebody holds.
const CLIENTS_MAX: usize = 128;

/// What a job has to say.
enum Done {
    Made(String, Box<Record>, Result<(), Refused>),
    Started(String, Result<(), NotStarted>),
    Ended(String, Exit),
    Removed(String, Result<(), Refused>),
    Rewired(String, Box<networks::Rewired>),
}

impl Done {
    fn container(&self) -> &str {
        let (Self::Made(id, ..)
        | Self::Started(id, _)
        | Self::Ended(id, _)
        | Self::Removed(id, _)
        | Self::Rewired(id, _)) = self;
        id
    }
}

struct Entry {
    record: Record,
    life: Life,
    /// A job has it.
    busy: bool,
    due: Effects,
    following: Option<JoinHandle<()>>,
    creating: Option<Answer<String>>,
    starting: Vec<Answer<()>>,
    removing: Vec<Answer<()>>,
    waiting: Vec<(Until, oneshot::Sender<End>)>,
    attaching: Vec<Attaching>,
    rewiring: VecDeque<networks::Due>,
    /// The networks that a job is putting it on.
    coming_to: Option<Vec<NetworkWish>>,
    /// Renames and updates that wait for the end of a job.
    put_off: VecDeque<Ask>,
}

impl Entry {
    fn new(record: Record, life: Life) -> Self {
        Self {
            record,
            life,
            busy: false,
            due: Effects::default(),
            following: None,
            creating: None,
            starting: Vec::new(),
            removing: Vec::new(),
            waiting: Vec::new(),
            attaching: Vec::new(),
            rewiring: VecDeque::new(),
            coming_to: None,
            put_off: VecDeque::new(),
        }
    }

    fn end(&self) -> End {
        let exit = self.record.exit.clone().unwrap_or_default();
        End { code: exit.code, error: exit.error.unwrap_or_default() }
    }

    /// It does not run, and will not by itself.
    fn rests(&self) -> bool {
        match self.life.phase() {
            Phase::Created | Phase::Exited | Phase::Removing => true,
            Phase::Starting | Phase::Running | Phase::Waiting(_) => false,
        }
    }

    /// A run is over, also one that never began.
    fn tell_end(&mut self) {
        let (end, rests) = (self.end(), self.rests());
        for (until, client) in std::mem::take(&mut self.waiting) {
            let over = match until {
                // Also where another run follows.
                Until::NextExit | Until::NotRunning => true,
                Until::Removed => false,
            };
            if over {
                let _ = client.send(end.clone()); // It may have gone.
            } else {
                self.waiting.push((until, client));
            }
        }
        if rests {
            self.attaching.clear();
        }
    }
}

/// See the module.
pub(super) struct Keeper {
    pub(super) maker: Maker,
    clock: Clock,
    turns: Turns,
    entries: BTreeMap<String, Entry>,
    show: watch::Sender<Arc<BTreeMap<String, Arc<Seen>>>>,
    /// Those of this host, and where each has its file.
    networks: watch::Sender<Arc<Networks>>,
    network_dir: PathBuf,
    done: mpsc::Sender<Done>,
    heard: mpsc::Receiver<Done>,
}

impl Keeper {
    pub async fn open(
        options: StandaloneOptions,
        show: watch::Sender<Arc<BTreeMap<String, Arc<Seen>>>>,
    ) -> std::io::Result<Self> {
        let StandaloneOptions { engine, node, clock, dir, network_dir, network_run_dir, instance } = options;
        std::fs::create_dir_all(&dir)?;
        let records = Record::load_all(&dir)?;
        let own_networks = dir.join("networks");
        let (networks, known) = watch::channel(Arc::new(super::networks::load_all(&own_networks)?));
        let bridge = Bridge::new(network_dir, network_run_dir, &instance);
        let (done, heard) = mpsc::channel(DONE_MAX);
        let maker = Maker { engine, bridge, networks: known, places: Places::new(node), dir, ports: Arc::default() };
        let (entries, turns, network_dir) = (BTreeMap::new(), Turns::new(), own_networks);
        let mut keeper = Self { maker, clock, turns, entries, show, networks, network_dir, done, heard };
        for record in records {
            keeper.take_up(record).await;
        }
        keeper.take_up_networks().await;
        Ok(keeper)
    }

    pub async fn run(mut self, mut asks: mpsc::Receiver<Ask>, stop: CancellationToken) {
        for id in self.entries.keys().cloned().collect::<Vec<_>>() {
            self.work(&id);
        }
        loop {
            let wake_at = self.entries.values().filter_map(|entry| entry.life.wake_at()).min();
            tokio::select! {
                () = stop.cancelled() => return,
                Some(done) = self.heard.recv() => {
                    let id = done.container().to_owned();
                    self.done(done).await;
                    self.rewire(&id).await;
                    self.ask_again(&id).await;
                }
                ask = asks.recv() => match ask {
                    Some(ask) => self.ask(ask).await,
                    None => return,
                },
                () = self.clock.sleep_until(wake_at) => {
                    for id in self.entries.keys().cloned().collect::<Vec<_>>() {
                        self.input(&id, Input::Tick);
                    }
                }
            }
        }
    }

    /// A container of an earlier daemon.
    async fn take_up(&mut self, mut record: Record) {
        let (restart, auto_remove) = (record.spec.restart, record.spec.auto_remove);
        let containers = &self.maker.engine.containers;
        let mut due = Effects::default();
        let id = record.id.clone();
        let status = if record.runs { containers.status_at_startup(&id).await } else { containers.status(&id).await };
        let life = match status {
            Err(runtime::container::Error::Timeout(_)) if record.runs => {
                tracing::warn!(container = id, "the container's shim does not respond; leaving it running");
                Life::running(restart, auto_remove, record.past)
            }
            Ok(Status::Running { .. } | Status::Paused { .. }) => {
                (record.runs, record.past.started) = (true, true);
                if record.places.is_empty() {
                    // Its start was not written down yet.
                    record.places = self.noted_places(&id);
                }
                Life::running(restart, auto_remove, record.past)
            }
            status => {
                // Nobody told how it ended, or a start was cut short.
                if record.runs || matches!(status, Ok(Status::Created { .. })) {
                    match containers.put_down(&id).await {
                        Ok(exit) if record.runs => record.exit = Some(exit),
                        Ok(_) => {}
                        Err(error) => {
                            tracing::error!(
                                container = id,
                                error = %chain(&error),
                                "cannot determine the container's state"
                            );
                        }
                    }
                }
                record.runs = false;
                record.places.clear();
                let code = record.exit.as_ref().map_or(0, |exit| exit.code);
                Life::ended(restart, auto_remove, record.past, code, &mut due)
            }
        };
        // A removal on a full disk is not recorded; it begins by deleting the container's directory.
        if !record.made || record.removing.is_some() || !containers.exists(&id) {
            due = Effects { start: false, remove: true };
        } else if due.remove {
            record.removing = Some(true);
        }
        if !due.remove {
            let (images, root) = (self.maker.engine.images.clone(), id.clone());
            // Files are copied to and from it, whether it runs or not.
            let mounted = super::builder::blocking(move || {
                images.remount(&root).map(drop).map_err(|error| Refused::Failed(error.one_line()))
            });
            if let Err(error) = mounted.await {
                tracing::error!(container = id, %error, "failed to mount the container's root file system");
            }
        }
        let mut entry = Entry::new(record, life);
        entry.due = due;
        if entry.life.phase() == Phase::Running && !due.remove {
            entry.following = Some(self.follow(&entry.record));
        }
        self.entries.insert(id, entry);
        self.publish();
    }

    fn follow(&self, record: &Record) -> JoinHandle<()> {
        let (maker, record, clock, turns) =
            (self.maker.clone(), record.clone(), self.clock.clone(), self.turns.clone());
        let (done, id) = (self.done.clone(), record.id.clone());
        tokio::spawn(async move {
            let exit = maker.follow(record, clock, turns).await;
            // The daemon ends when nobody hears.
            let _ = done.send(Done::Ended(id, exit)).await;
        })
    }

    /// It is on networks of the cluster, or about to be.
    fn has_places(&self, entry: &Entry) -> bool {
        !entry.rests() && !self.cluster_wishes(entry).is_empty()
    }

    /// While it leaves its last one, that is kept.
    fn cluster_wishes(&self, entry: &Entry) -> Vec<swarm_core::model::NetworkWish> {
        let coming = entry.coming_to.as_deref().map(|wishes| self.of_cluster(wishes)).filter(|it| !it.is_empty());
        coming.unwrap_or_else(|| self.of_cluster(&entry.record.spec.networks))
    }

    /// Which containers managers have to keep places for.
    fn tell_used(&self) {
        let used = self.entries.values().filter(|entry| self.has_places(entry)).map(|entry| {
            let networks = self.cluster_wishes(entry);
            (entry.record.task, Used { name: entry.record.name.clone(), networks })
        });
        self.maker.places.set_used(used.collect());
    }

    fn publish(&self) {
        self.tell_used();
        let made = self.entries.iter().filter(|(_, entry)| entry.record.made);
        let seen = made.map(|(id, entry)| {
            let (record, phase) = (entry.record.clone(), entry.life.phase());
            (id.clone(), Arc::new(Seen { record, phase }))
        });
        self.show.send_replace(Arc::new(seen.collect()));
    }

    /// What changes is on disk before anybody is told.
    async fn save(&self, id: &str) {
        let Some(entry) = self.entries.get(id) else { return };
        if let Err(error) = entry.record.save(&self.maker.dir).await {
            tracing::error!(container = id, error = %chain(&error), "failed to save the container's state");
        }
    }

    /// Lets the machine decide, and has a job do it.
    fn input(&mut self, id: &str, input: Input) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let before = entry.life.phase();
        let mut out = Effects::default();
        entry.life.input(self.clock.mono(), input, &mut out);
        entry.record.past = entry.life.past();
        entry.due.start |= out.start;
        entry.due.remove |= out.remove;
        if out.remove && entry.record.removing.is_none() {
            entry.record.removing = Some(true); // It removes itself.
        }
        if before != entry.life.phase() {
            self.publish();
        }
        self.work(id);
    }

    /// Begins the job that is due, unless there is one.
    fn work(&mut self, id: &str) {
        let starts = self.entries.get(id).filter(|entry| entry.due.start && !entry.busy);
        let places = starts.map_or_else(|| Ok(Vec::new()), |entry| self.find_places(&entry.record));
        let (maker, done) = (self.maker.clone(), self.done.clone());
        let waits = self.waits_for_another(id);
        let Some(entry) = self.entries.get_mut(id) else { return };
        if entry.busy || (waits && !entry.due.remove) {
            return;
        }
        let id = id.to_owned();
        if std::mem::take(&mut entry.due.remove) {
            (entry.busy, entry.due) = (true, Effects::default());
            let (record, following) = (entry.record.clone(), entry.following.take());
            tokio::spawn(async move {
                // Recorded so that the next daemon finishes it. Removing is how a full disk is freed, so it goes ahead.
                if let Err(error) = record.save(&maker.dir).await {
                    tracing::warn!(container = id, error = %chain(&error), "cannot record the container's removal");
                }
                let removed = maker.remove(&record, following).await;
                let _ = done.send(Done::Removed(id, removed)).await;
            });
        } else if std::mem::take(&mut entry.due.start) {
            entry.busy = true;
            entry.record.places = places.as_ref().cloned().unwrap_or_default();
            let (record, attaching) = (entry.record.clone(), std::mem::take(&mut entry.attaching));
            tokio::spawn(async move {
                let started = match places {
                    Err(refused) => Err(refused.into()),
                    Ok(_) => maker.start(&record, attaching).await,
                };
                let _ = done.send(Done::Started(id, started)).await;
            });
        }
    }

    /// Whether a container whose namespaces it joins, or that it links to, is about to run, as after a restart of the
    /// host. Nobody who asks for its start is kept waiting for that.
    fn waits_for_another(&self, id: &str) -> bool {
        let Some(entry) = self.entries.get(id).filter(|entry| entry.starting.is_empty()) else { return false };
        let spec = &entry.record.spec;
        let joined = [spec.network_of().unwrap_or_default(), &spec.pid_of, &spec.ipc_of];
        let is_coming = |other: &Entry| matches!(other.life.phase(), Phase::Starting | Phase::Waiting(_));
        let linked = entry.record.links().map(|(id, _)| id);
        joined.into_iter().chain(linked).filter_map(|other| self.entries.get(other)).any(is_coming)
    }

    async fn done(&mut self, done: Done) {
        self.carry_out(done).await;
        let due = self.entries.iter().filter(|(_, entry)| entry.due.start && !entry.busy);
        for id in due.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.work(&id); // It may have waited for the one that this was about.
        }
    }

    async fn carry_out(&mut self, done: Done) {
        match done {
            Done::Made(id, record, made) => self.made(&id, *record, made).await,
            Done::Started(id, started) => self.started(&id, started).await,
            Done::Ended(id, exit) => self.ended(&id, exit).await,
            Done::Rewired(id, rewired) => self.rewired(&id, *rewired).await,
            Done::Removed(id, Ok(())) => {
                let Some(entry) = self.entries.remove(&id) else { return };
                self.publish();
                let end = entry.end();
                entry.waiting.into_iter().for_each(|(_, client)| drop(client.send(end.clone())));
                entry.removing.into_iter().for_each(|client| drop(client.send(Ok(()))));
                let missing = || Refused::NotFound(format!("No such container: {id}"));
                entry.rewiring.into_iter().filter_map(|due| due.1).for_each(|client| drop(client.send(Err(missing()))));
                for ask in entry.put_off {
                    self.ask(ask).await; // They hear that it has gone.
                }
            }
            Done::Removed(id, Err(refused)) => {
                tracing::error!(container = id, error = %refused, "failed to remove the container");
                let Some(entry) = self.entries.get_mut(&id) else { return };
                entry.busy = false;
                entry.record.removing = None;
                std::mem::take(&mut entry.removing).into_iter().for_each(|c| drop(c.send(Err(refused.clone()))));
                let end = End { error: format!("cannot remove the container: {refused}"), ..entry.end() };
                let waiting = entry.waiting.extract_if(.., |(until, _)| *until == Until::Removed);
                waiting.for_each(|(_, client)| drop(client.send(end.clone())));
                self.input(&id, Input::NotRemoved);
            }
        }
    }

    async fn made(&mut self, id: &str, record: Record, made: Result<(), Refused>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.busy = false;
        let answer = entry.creating.take();
        let told = match made {
            Ok(()) => {
                entry.record = record;
                self.save(id).await;
                self.publish();
                self.maker.engine.tell("create", id, &[]);
                Ok(id.to_owned())
            }
            Err(refused) => {
                entry.record.volumes = record.volumes;
                self.remove(id, true);
                Err(refused)
            }
        };
        // Whoever asked may have gone: the container is there all the same, as with Docker.
        if let Some(answer) = answer {
            let _ = answer.send(told);
        }
    }

    async fn started(&mut self, id: &str, started: Result<(), NotStarted>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.busy = false;
        let asked = std::mem::take(&mut entry.starting);
        match started {
            Ok(()) => {
                (entry.record.runs, entry.record.exit) = (true, None);
                for client in std::mem::take(&mut entry.attaching) {
                    // They came while it was started.
                    let (maker, id) = (self.maker.clone(), id.to_owned());
                    tokio::spawn(async move { maker.attach(&id, client).await });
                }
                self.input(id, Input::Started);
                self.save(id).await;
                if let Some(entry) = self.entries.get(id)
                    && entry.life.phase() == Phase::Running
                {
                    let following = self.follow(&entry.record);
                    self.entries.entry(id.to_owned()).and_modify(|entry| entry.following = Some(following));
                }
                self.refresh_links_to(id).await;
                asked.into_iter().for_each(|client| drop(client.send(Ok(()))));
            }
            Err(NotStarted { refused, code }) => {
                let finished_at_ms = u64::try_from(self.clock.wall().0).unwrap_or(0);
                let error = Some(refused.to_string());
                entry.record.exit = Some(Exit { code, error, finished_at_ms, ..Exit::default() });
                entry.record.places.clear();
                // Somebody who waits is told, and decides.
                let alone = asked.iter().all(oneshot::Sender::is_closed);
                let may_come = matches!(refused, Refused::NotNow(_));
                self.input(id, if alone && may_come { Input::NotYet } else { Input::NotStarted });
                self.over(id).await;
                if alone {
                    let again = self.is_waiting(id);
                    tracing::warn!(container = id, error = %refused, again, "failed to restart the container");
                }
                asked.into_iter().for_each(|client| drop(client.send(Err(refused.clone()))));
            }
        }
    }

    async fn ended(&mut self, id: &str, exit: Exit) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let ran = Duration::from_millis(exit.finished_at_ms.saturating_sub(exit.started_at_ms));
        let code = exit.code;
        (entry.record.runs, entry.record.exit) = (false, Some(exit));
        entry.record.places.clear();
        self.input(id, Input::Ended { code, ran });
        self.over(id).await;
    }

    /// After the end of a run.
    async fn over(&mut self, id: &str) {
        // Removing it writes the record, too.
        if self.entries.get(id).is_some_and(|entry| entry.life.phase() != Phase::Removing) {
            self.save(id).await;
        }
        self.publish();
        if let Some(entry) = self.entries.get_mut(id) {
            entry.tell_end();
        }
    }

    fn remove(&mut self, id: &str, volumes: bool) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.record.removing = Some(volumes);
        }
        self.input(id, Input::Remove);
    }
}
