//! One run of a container, from its network to its end, and its removal.

use super::builder::{FILES, Maker, blocking};
use super::ports::{asked_ports, numbered, taken};
use super::wiring::Wiring;
use super::{Attaching, Record, Refused};
use crate::tasks::netns::host_network;
use crate::tasks::{NetworkNote, Notes, userns};
use node::agent::engine::Engine;
use node::agent::probing::{self, Turns};
use node::clock::Clock;
use node::error::chain;
use overlay::{AttachSpec, Attached, Fabric, FabricError};
use runtime::container::Status;
use runtime::shim::Exit;
use runtime::spec::{ContainerSpec, Network};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NetworkId;
use swarm_core::fabric::FabricNetwork;
use swarm_core::model::{InterfaceConfig, PortConfig, PortRange, TaskAttachment};
use swarm_core::standalone::links::Linked;
use swarm_core::standalone::networks::names;
use tokio::task::JoinHandle;

/// Tries to find a port of the host that nobody takes meanwhile.
const PORT_TRIES: u32 = 5;

/// Why a container does not run, and what it ended with.
#[derive(Debug)]
pub(super) struct NotStarted {
    pub refused: Refused,
    pub code: i32,
}

/// As Docker, for what fails before there is a program.
const NOT_MADE: i32 = 128;

impl From<Refused> for NotStarted {
    fn from(refused: Refused) -> Self {
        Self { refused, code: NOT_MADE }
    }
}

/// A container's places, and the overlay they are of.
pub(super) struct Place {
    pub fabric: Fabric,
    pub attachments: Vec<TaskAttachment>,
    pub networks: BTreeMap<NetworkId, FabricNetwork>,
    interfaces: BTreeMap<NetworkId, InterfaceConfig>,
    /// The containers of its legacy links.
    pub linked: Vec<Linked>,
}

impl Place {
    pub fn new(
        record: &Record,
        fabric: Fabric,
        attachments: Vec<TaskAttachment>,
        networks: BTreeMap<NetworkId, FabricNetwork>,
    ) -> Self {
        let set = record.spec.networks.iter().filter(|wish| wish.interface != InterfaceConfig::default());
        let interfaces = set.filter_map(|wish| {
            let ids = || attachments.iter().map(|place| place.network);
            let named = ids().find(|id| networks.get(id).is_some_and(|network| network.name == wish.network));
            let id = named.or_else(|| ids().find(|id| id.to_string().starts_with(&wish.network)))?;
            Some((id, wish.interface.clone()))
        });
        Self { interfaces: interfaces.collect(), fabric, attachments, networks, linked: Vec::new() }
    }

    /// What the overlay is told of a container there.
    pub fn spec(&self, record: &Record, hostname: &str, host_ports: Vec<PortConfig>) -> AttachSpec {
        let (container, id) = (&record.spec.container, &record.id);
        // Those of the cluster know their own names.
        let names = record
            .places
            .iter()
            .map(|place| (place.network, names(place.network, &record.name, id, &container.hostname, &place.aliases)));
        let on = |network: &NetworkId| self.attachments.iter().any(|place| place.network == *network);
        AttachSpec {
            attachments: self.attachments.clone(),
            networks: self.networks.iter().filter(|(id, _)| on(id)).map(|(id, one)| (*id, one.clone())).collect(),
            hostname: hostname.to_owned(),
            domainname: container.domainname.clone(),
            host_ports,
            dns: container.dns.clone(),
            extra_hosts: container.hosts.iter().cloned().chain(self.linked.iter().flat_map(Linked::hosts)).collect(),
            names: names.filter(|(id, _)| on(id)).collect(),
            interfaces: self.interfaces.clone(),
            ..AttachSpec::default()
        }
    }

    /// Whether one of the networks leads out: ports of the host lead to a container by such a one only.
    pub fn has_way_out(&self) -> bool {
        self.attachments.iter().any(|at| self.networks.get(&at.network).is_some_and(|network| !network.internal))
    }

    /// As the container's notes show them.
    pub fn notes(&self) -> Vec<NetworkNote> {
        self.attachments.iter().filter_map(|place| NetworkNote::of(place, &self.networks, &self.interfaces)).collect()
    }
}

pub(super) fn failed(error: &dyn std::error::Error) -> Refused {
    Refused::Failed(chain(error))
}

impl Maker {
    /// Its program runs when this returns well; on an error nothing of it does. `attaching` hear it from its first byte.
    pub async fn start(&self, record: &Record, attaching: Vec<Attaching>) -> Result<(), NotStarted> {
        let started = self.try_start(record, attaching).await;
        if started.is_err() {
            self.release(record).await;
        }
        started
    }

    async fn try_start(&self, record: &Record, attaching: Vec<Attaching>) -> Result<(), NotStarted> {
        self.engine.check_container_image(&record.id).await.map_err(|error| Refused::Forbidden(error.0))?;
        let (images, containers, id) = (self.engine.images.clone(), &self.engine.containers, record.id.clone());
        blocking(move || images.remount(&id).map_err(|error| Refused::Failed(error.one_line()))).await?;
        let id = &record.id;
        let mut spec = containers.spec(id).map_err(|error| failed(&error))?;
        for volume in Notes::of(&spec).volumes.values() {
            // Some have to be mounted again after a reboot.
            self.engine.volumes.hold(volume, id).await.map_err(|error| failed(&error))?;
            self.engine.volumes.begin_other_use(volume).await.map_err(|error| failed(&error))?;
        }
        self.join_others(record, &mut spec).await?;
        self.engine.own_api.renew(&mut spec).map_err(|error| failed(&error))?;
        self.wire(record, &mut spec).await?;
        crate::shipping::restore_numbering(&mut spec);
        containers.describe(id, &spec).await.map_err(|error| failed(&error))?;
        containers.make_again(id).await.map_err(|error| failed(&error))?;
        for client in attaching {
            self.attach(id, client).await;
        }
        self.engine.start(record.task).await.map(drop).map_err(|error| match error.exit_code {
            Some(code) => NotStarted { refused: Refused::CannotRun { code, reason: error.reason }, code },
            None => Refused::Failed(error.reason).into(),
        })
    }

    /// Gives a client the streams of a container that was made. One that has gone is not attached: the end of its input
    /// might be the end of the program's.
    pub async fn attach(&self, id: &str, client: Attaching) {
        if client.answer.is_closed() {
            return;
        }
        match self.engine.containers.attach(id, client.options).await {
            Ok(attached) => drop(client.answer.send(attached)),
            Err(error) => {
                tracing::warn!(container = id, error = %chain(&error), "failed to attach a client to the container")
            }
        }
    }

    /// Its network, and the files that go with it.
    async fn wire(&self, record: &Record, spec: &mut ContainerSpec) -> Result<(), Refused> {
        let mut notes = Notes::of(spec);
        (notes.networks, notes.ports) = (Vec::new(), Vec::new());
        let (hosts, resolv_conf) = if record.spec.network_mode == "host" {
            let container = &record.spec.container;
            let wired = host_network(&container.hosts, &container.dns).await;
            let wired = wired.map_err(|error| Refused::Failed(error.0))?;
            spec.network = wired.network;
            (wired.hosts, wired.resolv_conf)
        } else if let Some(other) = record.spec.network_of() {
            self.join_network(other, spec).await?
        } else {
            let mut place = self.wiring(record, None).await?;
            place.owner.linked = self.linked(record).await.into_iter().collect::<Result<_, _>>()?;
            super::links::set_variables(&record.name, &place.owner.linked, &mut notes, spec);
            notes.networks = place.notes();
            notes.on_local_networks = !record.places.is_empty();
            let (attached, ports) = self.join(record, place, spec, &notes.exposed).await?;
            notes.ports = ports;
            spec.network = Network::Path(attached.netns);
            (attached.hosts, attached.resolv_conf)
        };
        notes.put(spec).map_err(|error| Refused::Failed(error.0))?;
        let (dir, hostname) = (self.engine.files(&record.id), format!("{}\n", spec.hostname));
        let ids = spec.id_map();
        blocking(move || {
            std::fs::create_dir_all(&dir).map_err(|error| failed(&error))?;
            let texts = [hosts, resolv_conf, hostname];
            let write = |(name, text): (&str, String)| write(&dir, name, &text);
            FILES.into_iter().zip(texts).try_for_each(write)?;
            FILES.iter().try_for_each(|name| ids.shift_owner(&dir.join(name))).map_err(|error| failed(&error))
        })
        .await
    }

    /// Wires it where it is to be; and the ports of the host that lead to it.
    async fn join(
        &self,
        record: &Record,
        place: Wiring,
        container: &ContainerSpec,
        exposed: &[String],
    ) -> Result<(Attached, Vec<PortConfig>), Refused> {
        // Of a run that a crash cut short.
        self.release(record).await;
        let asked = if place.has_way_out() { self.asked_ports(record, exposed) } else { Vec::new() };
        // The overlay would have two of its own share a port: who looks first has it.
        let _turn = self.ports.lock().await;
        let (mut tries, mut refused) = (PORT_TRIES, BTreeSet::new());
        loop {
            let host_ports =
                asked.iter().map(|port| numbered(port, &refused, &record.name)).collect::<Result<Vec<_>, _>>()?;
            let netns = userns::network(container.id_map()).await.map_err(|error| Refused::Failed(error.0))?;
            let spec = AttachSpec { netns, ..place.owner_spec(record, &container.hostname, &host_ports) };
            tries -= 1;
            let attached = async {
                let attached = place.owner.fabric.attach(record.task, spec).await?;
                place.wire_guest(record, &container.hostname, &host_ports, &attached.netns).await.map(|()| attached)
            };
            match attached.await {
                Ok(attached) => return Ok((attached, host_ports)),
                Err(FabricError::PortInUse { port, addr, .. }) => {
                    self.release(record).await;
                    let was_asked_for =
                        asked.iter().any(|asked| asked.port.published_port == port && asked.last == port);
                    if was_asked_for || tries == 0 {
                        return Err(taken(&record.name, addr, port));
                    }
                    refused.insert(port);
                }
                Err(error) => return Err(failed(&error)),
            }
        }
    }

    /// Gives back what a run has of the network.
    async fn release(&self, record: &Record) {
        if record.spec.network_mode == "host" || record.spec.network_of().is_some() {
            return;
        }
        let own = match self.bridge.started() {
            // An earlier daemon's containers hold their addresses and ports until it has begun.
            None if self.bridge.was_left() => match self.bridge.fabric().await {
                Ok(fabric) => Some(fabric),
                Err(error) => {
                    tracing::warn!(container = record.id, error, "failed to remove the container's network");
                    None
                }
            },
            started => started,
        };
        // It may be on both. A node that left its cluster has nothing of its networks any more.
        let fabrics = [own.cloned(), self.engine.net.fabric().ok()];
        for fabric in fabrics.into_iter().flatten() {
            if let Err(error) = fabric.detach(record.task).await {
                let error = chain(&error);
                tracing::warn!(container = record.id, error, "failed to remove the container's network");
            }
        }
    }

    /// With the address of the host that the network publishes at, where none is named.
    fn asked_ports(&self, record: &Record, exposed: &[String]) -> Vec<PortRange> {
        let networks = self.networks.borrow();
        let mut on = record.places.iter().filter_map(|place| networks.get(&place.network));
        let binding = on.find(|network| !network.spec.internal).and_then(|network| network.spec.host_binding());
        let mut ports = asked_ports(record, exposed);
        for range in ports.iter_mut().filter(|range| range.port.host_ip.is_none()) {
            range.port.host_ip = binding.map(IpAddr::V4);
        }
        ports
    }

    /// Checks the health of a container that runs, and returns when it has ended and its network is free.
    pub async fn follow(self, record: Record, clock: Clock, turns: Turns) -> Exit {
        let (id, task) = (&record.id, record.task);
        let spec = self.engine.containers.spec(id).ok();
        let check = spec.and_then(|spec| Notes::of(&spec).checked).filter(|check| probing::is_on(Some(check)));
        let age = match self.engine.containers.known_status(id).await {
            Ok(Status::Running { started_at_ms, .. } | Status::Paused { started_at_ms, .. }) => {
                let now = u64::try_from(clock.wall().0).unwrap_or(0);
                Duration::from_millis(now.saturating_sub(started_at_ms))
            }
            Ok(Status::Created { .. } | Status::Exited(_)) | Err(_) => Duration::ZERO,
        };
        let checks = check.map(|check| {
            let engine = Arc::new(self.engine.clone());
            tokio::spawn(probing::watch_health(engine, clock, turns, (task, check), age)).abort_handle()
        });
        let ended = self.engine.wait(task).await;
        if let Some(checks) = checks {
            checks.abort();
        }
        self.engine.events.forget(task);
        self.release(&record).await;
        let told = Exit { code: ended.code, oom_killed: ended.oom_killed, ..Exit::default() };
        self.engine.containers.exit(id).ok().flatten().unwrap_or(told)
    }

    /// Removes all of a container, its record last. `following`: who waits for its end, and is to see it.
    pub async fn remove(&self, record: &Record, following: Option<JoinHandle<()>>) -> Result<(), Refused> {
        let (containers, id) = (&self.engine.containers, &record.id);
        let known = self.engine.attributes(id);
        if containers.may_run(id).await {
            self.engine.tell("kill", id, &[("signal", libc::SIGKILL.to_string())]);
            containers.kill(id).await.map_err(|error| failed(&error))?;
        }
        if let Some(following) = following {
            // It has ended, so this is soon.
            let _ = following.await;
        }
        self.engine.shipping.keep(id).await;
        containers.delete(id).await.map_err(|error| failed(&error))?;
        if record.past.started || record.runs {
            // What a daemon that was killed may have left of its last run, or a first start that this waited for.
            self.release(record).await;
        }
        self.engine.volumes.let_go(id).await.map_err(|error| failed(&error))?;
        if record.removing == Some(true) {
            self.remove_volumes(record).await;
        }
        let (images, files, name) = (self.engine.images.clone(), self.engine.files(id), id.clone());
        let path = super::record::path(&self.dir, id);
        blocking(move || {
            images.release(&name).map_err(|error| Refused::Failed(error.one_line()))?;
            for removed in [std::fs::remove_dir_all(&files), fsutil::remove(&path)] {
                match removed {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(&error)),
                    Ok(()) | Err(_) => {}
                }
            }
            Ok(())
        })
        .await?;
        if let Some(attributes) = known.filter(|_| record.made) {
            self.engine.events.tell("container", "destroy", id, attributes);
        }
        Ok(())
    }

    /// Those that nobody named, unless another container mounts them.
    async fn remove_volumes(&self, record: &Record) {
        for name in &record.volumes {
            let Ok(volume) = self.engine.volumes.inspect(name).await else { continue };
            let users = self.engine.containers.binding(&volume.mountpoint);
            if users.map_or(true, |users| !users.is_empty()) {
                continue;
            }
            match self.engine.volumes.remove(name).await {
                Ok(_) => self.engine.events.tell_volume("destroy", name, &[]),
                Err(error) => {
                    tracing::warn!(volume = name, error = %chain(&error), "failed to remove a volume of the container");
                }
            }
        }
    }
}

pub(super) fn write(dir: &Path, name: &str, text: &str) -> Result<(), Refused> {
    std::fs::write(dir.join(name), text).map_err(|error| Refused::Failed(format!("cannot write {name}: {error}")))
}
