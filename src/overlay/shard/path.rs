//! The loop of a shard: waits for packets, commands and time, and hands each to whom it concerns.

use super::daemon::Daemon;
use super::lanes::Role;
use super::moderation::Moderation;
use super::peer::{Identity, Peer};
use super::peers::Peers;
use super::router::{Network, Router};
use super::socket::{Inbox, Outbox, PacketSocket, Shield};
use super::{Command, Counters};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::EventFd;
use std::collections::BTreeMap;
use std::io;
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::fabric::{Drops, Offloads, PeerStatus};
use tokio::sync::watch;

/// Between two looks at WireGuard's timers, which count in seconds (WireGuard paper, section 6).
const TICK: Duration = Duration::from_millis(250);
/// Events taken from one wait.
const EVENTS: usize = 64;

/// The token of a device is the id of its network.
const TOKEN_SOCKET: u64 = u64::MAX;
const TOKEN_WAKE: u64 = u64::MAX - 1;
const TOKEN_PASSED: u64 = u64::MAX - 2;
const TOKEN_BYPASS: u64 = u64::MAX - 3;
const TOKEN_DAEMON: u64 = u64::MAX - 4;

/// All state of a shard.
pub(super) struct Paths {
    epoll: Epoll,
    wake: Arc<EventFd>,
    inbox: Inbox,
    shield: Shield,
    bypass: Option<PacketSocket>,
    moderation: Moderation,
    router: Router,
    next_tick: Instant,
    /// See `Peers::narrow`.
    pub narrow: watch::Sender<BTreeMap<u32, u16>>,
}

impl Paths {
    pub fn new(
        socket: UdpSocket,
        own: Identity,
        role: Role,
        allowed: Offloads,
        wake: Arc<EventFd>,
    ) -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll.add(&socket, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_SOCKET))?;
        epoll.add(&wake, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_WAKE))?;
        if let Role::First(lanes) = &role {
            epoll.add(&lanes.passed, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_PASSED))?;
        }
        let router = Router::new(role, Peers::new(own), Outbox::new(socket.try_clone()?, allowed.gso)?);
        let inbox = Inbox::new(socket, allowed.gro);
        Ok(Self {
            epoll,
            wake,
            inbox,
            shield: Shield::new(),
            bypass: None,
            moderation: Moderation::default(),
            router,
            next_tick: Instant::now() + TICK,
            narrow: watch::Sender::default(),
        })
    }

    /// Waits for packets or commands and handles the packets. True: there are commands.
    pub fn turn(&mut self) -> io::Result<bool> {
        let mut events = [EpollEvent::empty(); EVENTS];
        if let Some(pause) = self.moderation.pause() {
            self.inbox.wait(pause);
        }
        let before = Instant::now();
        let wait = self.next_tick.saturating_duration_since(before);
        // Rounded up, so that the tick is due after the wait.
        let wait = EpollTimeout::from(wait.as_millis() as u16 + 1);
        let count = match self.epoll.wait(&mut events, wait) {
            Ok(count) => count,
            Err(nix::errno::Errno::EINTR) => 0,
            Err(error) => return Err(error.into()),
        };
        let now = Instant::now();
        // Before the packets: a process that was stopped must not use keys whose time is over.
        self.tick(now);
        let mut commands = false;
        for event in &events[..count] {
            match event.data() {
                TOKEN_SOCKET => {
                    self.inbox.receive(|datagram, from| _ = self.router.receive(datagram, from));
                    self.router.deliver();
                    self.moderation.received();
                }
                TOKEN_WAKE => {
                    // An empty counter is a spurious wake: there is nothing to lose.
                    let _ = self.wake.read();
                    commands = true;
                }
                TOKEN_PASSED => {
                    self.router.read_passed();
                    self.moderation.received();
                }
                TOKEN_DAEMON => {
                    let Router { daemon, peers, outbox, .. } = &mut self.router;
                    daemon.iter_mut().for_each(|daemon| daemon.read(peers, outbox));
                }
                TOKEN_BYPASS => {
                    let packets = self.bypass.as_ref().map_or(0, |socket| self.router.read_bypass(socket));
                    self.moderation.sent(now - before, packets);
                }
                overlay_id => {
                    let packets = self.read_device(overlay_id as u32);
                    self.moderation.sent(now - before, packets);
                }
            }
            self.router.flush();
        }
        Ok(commands)
    }

    fn read_device(&mut self, overlay_id: u32) -> usize {
        self.router.read_device(overlay_id).unwrap_or_else(|error| {
            tracing::debug!(overlay_id, %error, "the network's tunnel device is gone");
            // It would be ready for ever. Mostly the command to remove its network is on the way.
            unpoll(&self.epoll, self.router.networks.remove(&overlay_id).map(|old| old.tun.file));
            0
        })
    }

    fn tick(&mut self, now: Instant) {
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        self.router.drops.not_sent += self.bypass.as_ref().map_or(0, |socket| socket.take_drops().into());
        self.router.tick(now);
        self.router.flush();
        self.router.drops.foreign += u64::from(self.router.peers.guard(&mut self.shield, &self.inbox.socket));
        self.narrow.send_replace(self.router.peers.narrow());
    }

    pub fn command(&mut self, command: Command) {
        let Router { role, peers, networks, outbox, drops, daemon, .. } = &mut self.router;
        match command {
            Command::Peer { slot, node, peer } => {
                // It is called at once, and its answer must come in.
                drops.foreign += u64::from(self.shield.lower(&self.inbox.socket));
                peers.put(slot, node, peer, outbox);
            }
            Command::RemovePeer { slot } => peers.remove(slot),
            Command::Key(private) => peers.set_key(*private.expose(), outbox),
            Command::UpdateNetwork { overlay_id, subnets, routes } => {
                if let Some(network) = networks.get_mut(&overlay_id) {
                    (network.subnets, network.routes) = (subnets, routes);
                }
            }
            Command::LinkMtu(mtu) => peers.set_ceiling(mtu),
            Command::Network { overlay_id, tun, subnets, flows } => {
                unpoll(&self.epoll, networks.remove(&overlay_id).map(|old| old.tun.file));
                match self.epoll.add(&tun.file, EpollEvent::new(EpollFlags::EPOLLIN, overlay_id.into())) {
                    Ok(()) => drop(networks.insert(overlay_id, Network::new(tun, subnets, flows))),
                    Err(error) => tracing::error!(overlay_id, %error, "failed to poll the network's tunnel device"),
                }
            }
            Command::RemoveNetwork { overlay_id } => {
                unpoll(&self.epoll, networks.remove(&overlay_id).map(|old| old.tun.file));
            }
            Command::Routes { overlay_id, changes } => {
                let Some(network) = networks.get_mut(&overlay_id) else { return };
                for (addr, slot) in changes {
                    match slot {
                        Some(slot) => network.routes.insert(addr, slot),
                        None => network.routes.remove(&addr),
                    };
                }
            }
            Command::Bypass(socket, answer) => {
                unpoll(&self.epoll, self.bypass.take());
                let added = self.epoll.add(&socket, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_BYPASS));
                self.bypass = added.ok().map(|()| socket);
                drop(answer.try_send(added.map_err(Into::into)));
            }
            Command::Daemon(socket) => {
                unpoll(&self.epoll, daemon.take().map(|old| old.socket));
                match self.epoll.add(&socket, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_DAEMON)) {
                    Ok(()) => *daemon = Some(Daemon::new(socket)),
                    Err(error) => tracing::error!(%error, "failed to poll the daemon's socket"),
                }
            }
            Command::Socket(socket, answer) => drop(answer.try_send(self.move_to(socket))),
            Command::LanePorts(ports) => {
                if let Role::First(lanes) = role {
                    lanes.ports = ports;
                    peers.by_slot.values_mut().for_each(|peer| peer.tell_lanes_again());
                }
            }
            // Nobody waits for it any more: nothing to do.
            Command::Status(answer) => drop(answer.try_send(self.counters())),
            Command::Ping(answer) => drop(answer.try_send(())),
            Command::Stop => {}
        }
        self.router.flush();
    }

    fn move_to(&mut self, socket: UdpSocket) -> io::Result<()> {
        let outbox = Outbox::new(socket.try_clone()?, self.router.outbox.gso)?;
        self.epoll.add(&socket, EpollEvent::new(EpollFlags::EPOLLIN, TOKEN_SOCKET))?;
        unpoll(&self.epoll, Some(&self.inbox.socket));
        self.router.drops.not_sent += std::mem::replace(&mut self.router.outbox, outbox).refused;
        (self.inbox, self.shield) = (Inbox::new(socket, self.inbox.gro), Shield::new());
        Ok(())
    }

    fn counters(&self) -> Counters {
        let Router { role, peers, networks, outbox, drops, .. } = &self.router;
        let status = |peer: &Peer| match role {
            Role::First(_) => peer.status(),
            Role::Further(_) => PeerStatus { lanes: peer.is_proven().into(), ..peer.status() },
        };
        let devices = networks.values().next().map(|network| network.tun.offloads).unwrap_or_default();
        Counters {
            peers: peers.by_slot.iter().map(|(slot, peer)| (*slot, status(peer))).collect(),
            networks: networks.iter().map(|(id, network)| (*id, (network.rx_packets, network.tx_packets))).collect(),
            drops: Drops { not_sent: drops.not_sent + outbox.refused, ..*drops },
            offloads: Offloads { gso: outbox.gso, gro: self.inbox.gro, ..devices },
        }
    }
}

/// Closing it is not enough: epoll keeps a descriptor for as long as any process has a copy.
fn unpoll(epoll: &Epoll, source: Option<impl std::os::fd::AsFd>) {
    let _ = source.map(|source| epoll.delete(source));
}

#[cfg(test)]
#[path = "path_tests.rs"]
mod tests;
