//! All shards of a host as one: started, told, counted and stopped together.

use super::flow::Flows;
use super::lanes::{Lanes, Role};
use super::path::Paths;
use super::peer::Identity;
use super::{Command, Counters, Mailbox, run, socket};
use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::tun::Tun;
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::Duration;
use swarm_model::fabric::{FabricPeer, Offloads};
use swarm_model::model::Subnet;
use swarm_model::{NodeId, Sensitive};
use tokio::sync::watch;

/// Each has a session with every peer and two descriptors for every network.
pub const SHARDS_MAX: u8 = 16;
/// Commands that may wait; the sender waits when there are more. A whole state fits: one command per
/// changed peer or network.
const COMMANDS_MAX: usize = 1024;
/// How long a status may take: a shard answers between two batches of packets.
const STATUS_WAIT: Duration = Duration::from_secs(2);

/// One for every two cores, since packets cost their containers as much again; 8 at most. Two cores have two: with one they
/// are idle for a part of the time while several flows wait.
pub fn shards_default() -> u8 {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2).clamp(2, 8).min(cores.get()) as u8)
}

/// Methods fail with `Stopped` when a thread has ended. Dropping it stops them.
pub(crate) struct Shards {
    /// By number.
    threads: Vec<(Mailbox, JoinHandle<()>)>,
    /// Of all but the first.
    lane_ports: Vec<u16>,
    /// The MTU of each path that is narrower than this host's own link, by slot.
    pub narrow: watch::Receiver<BTreeMap<u32, u16>>,
}

impl Shards {
    /// One for each socket, which an earlier process may have used.
    ///
    /// # Errors
    /// `Socket`.
    pub fn start(sockets: Vec<UdpSocket>, key: &Sensitive<[u8; 32]>, offloads: Offloads) -> Result<Self> {
        Self::start_on(sockets, key, offloads)
            .map_err(|source| FabricError::Socket { what: "start the overlay's data path".into(), source })
    }

    fn start_on(sockets: Vec<UdpSocket>, key: &Sensitive<[u8; 32]>, offloads: Offloads) -> io::Result<Self> {
        // An inherited flood filter would never be removed. This fails where there is none.
        sockets.iter().for_each(|socket| drop(socket2::SockRef::from(socket).detach_filter()));
        let mut further = sockets.into_iter();
        let (first, options) = (further.next().ok_or(io::ErrorKind::InvalidInput)?, (key, offloads));
        let (pass, passed) = UnixDatagram::pair()?;
        pass.set_nonblocking(true).and(passed.set_nonblocking(true)).and(socket::enlarge(&pass))?;
        let (mut shards, mut lanes) = (
            Self { threads: Vec::new(), lane_ports: Vec::new(), narrow: watch::channel(BTreeMap::new()).1 },
            Lanes::new(passed),
        );
        for (lane, socket) in (1..).zip(further) {
            lanes.add(
                socket.local_addr()?.port(),
                shards.spawn(lane, socket, Role::Further(pass.try_clone()?), options)?,
            );
        }
        shards.lane_ports.clone_from(&lanes.ports);
        shards.spawn(0, first, Role::First(lanes), options)?;
        shards.threads.rotate_right(1);
        Ok(shards)
    }

    fn spawn(
        &mut self,
        lane: u8,
        socket: UdpSocket,
        role: Role,
        (key, offloads): (&Sensitive<[u8; 32]>, Offloads),
    ) -> io::Result<Mailbox> {
        let wake = Arc::new(EventFd::from_value_and_flags(0, EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?);
        let own = Identity::new(*key.expose(), lane);
        let paths = Paths::new(socket, own, role, offloads, wake.clone())?;
        if lane == 0 {
            self.narrow = paths.narrow.subscribe();
        }
        let (commands, inbox) = sync_channel(COMMANDS_MAX);
        let thread = std::thread::Builder::new().name(format!("overlay-{lane}")).spawn(move || run(paths, &inbox))?;
        let mailbox = Mailbox { commands, wake };
        self.threads.push((mailbox.clone(), thread));
        Ok(mailbox)
    }

    /// Takes a socket for each shard, or none. Further shards move to theirs if it has another port.
    ///
    /// # Errors
    /// `Socket`.
    pub fn move_lanes(&mut self, sockets: Vec<UdpSocket>) -> Result<()> {
        let failed = |source| FabricError::Socket { what: "move a shard to another port".into(), source };
        for (index, socket) in sockets.into_iter().skip(1).take(self.lane_ports.len()).enumerate() {
            let (port, (answer, moved)) = (socket.local_addr().map_err(failed)?.port(), sync_channel(1));
            if port == self.lane_ports[index] {
                continue;
            }
            self.threads[index + 1].0.send(Command::Socket(socket, answer))?;
            // Without a limit, as for room in its mailbox: it would move all the same, and the peers not be told.
            moved.recv().map_err(|_| FabricError::Stopped)?.map_err(failed)?;
            self.lane_ports[index] = port;
            self.threads[0].0.send(Command::LanePorts(self.lane_ports.clone()))?;
        }
        Ok(())
    }

    /// Takes a packet socket for each shard, or none.
    ///
    /// # Errors
    /// `Socket`.
    pub fn read_bypass(&self, sockets: Vec<OwnedFd>) -> Result<()> {
        let failed = |source| FabricError::Socket { what: "poll a packet socket".into(), source };
        self.threads.iter().zip(sockets).try_for_each(|((mailbox, _), socket)| {
            let (answer, taken) = sync_channel(1);
            mailbox.send(Command::Bypass(socket.into(), answer))?;
            taken.recv().map_err(|_| FabricError::Stopped)?.map_err(failed)
        })
    }

    /// Waits until each shard has taken its commands, for `timeout` at most.
    pub fn ping(&self, timeout: Duration) -> Result<()> {
        let (answer, answers) = sync_channel(self.count());
        self.tell_all(|| Command::Ping(answer.clone()))?;
        self.threads.iter().try_for_each(|_| answers.recv_timeout(timeout).map_err(|_| FabricError::Stopped))
    }

    pub fn count(&self) -> usize {
        self.threads.len()
    }

    fn tell_all(&self, command: impl Fn() -> Command) -> Result<()> {
        self.threads.iter().try_for_each(|(mailbox, _)| mailbox.send(command()))
    }

    pub fn set_key(&self, private: &Sensitive<[u8; 32]>) -> Result<()> {
        self.tell_all(|| Command::Key(private.clone()))
    }

    /// `None` removes. The first shard tells the others, a tick later: a slot must not be another peer's so soon.
    pub fn set_peer(&self, slot: u32, peer: Option<(NodeId, FabricPeer)>) -> Result<()> {
        self.threads[0].0.send(peer.map_or(Command::RemovePeer { slot }, |(node, peer)| Command::Peer {
            slot,
            node,
            peer,
        }))
    }

    pub fn set_daemon(&self, socket: OwnedFd) -> Result<()> {
        self.threads[0].0.send(Command::Daemon(socket.into()))
    }

    pub fn set_link_mtu(&self, bytes: u16) -> Result<()> {
        self.threads[0].0.send(Command::LinkMtu(bytes))
    }

    /// With a queue of its device for each shard. Without any it does nothing.
    pub fn add_network(&self, overlay_id: u32, ingress: bool, queues: Vec<Tun>, subnets: &[Subnet]) -> Result<()> {
        let flows = (ingress && !queues.is_empty()).then(|| Arc::new(Flows::new()));
        self.threads.iter().zip(queues).try_for_each(|((mailbox, _), tun)| {
            mailbox.send(Command::Network { overlay_id, tun, subnets: subnets.to_vec(), flows: flows.clone() })
        })
    }

    pub fn update_network(&self, overlay_id: u32, subnets: &[Subnet], routes: &BTreeMap<IpAddr, u32>) -> Result<()> {
        self.tell_all(|| Command::UpdateNetwork { overlay_id, subnets: subnets.to_vec(), routes: routes.clone() })
    }

    pub fn remove_network(&self, overlay_id: u32) -> Result<()> {
        self.tell_all(|| Command::RemoveNetwork { overlay_id })
    }

    pub fn route(&self, overlay_id: u32, changes: &[(IpAddr, Option<u32>)]) -> Result<()> {
        self.tell_all(|| Command::Routes { overlay_id, changes: changes.to_vec() })
    }

    /// The sums of all, with the sessions and offloads of the first.
    pub fn counters(&self) -> Result<Counters> {
        let of = |(mailbox, _): &(Mailbox, _)| {
            let (answer, counters) = sync_channel(1);
            mailbox.send(Command::Status(answer))?;
            counters.recv_timeout(STATUS_WAIT).map_err(|_| FabricError::Stopped)
        };
        let mut all = of(&self.threads[0])?;
        for thread in &self.threads[1..] {
            let one = of(thread)?;
            all.drops += one.drops;
            for (overlay_id, (rx, tx)) in one.networks {
                all.networks.entry(overlay_id).and_modify(|sum| *sum = (sum.0 + rx, sum.1 + tx));
            }
            for (slot, lane) in one.peers {
                let Some(peer) = all.peers.get_mut(&slot) else { continue };
                peer.lanes += lane.lanes;
                peer.aes_gcm &= lane.aes_gcm || lane.lanes == 0;
                peer.rx_bytes += lane.rx_bytes;
                peer.tx_bytes += lane.tx_bytes;
                peer.drops += lane.drops;
            }
        }
        Ok(all)
    }
}

/// A socket for a shard.
pub(crate) fn bind(host: &Netns, at: SocketAddr) -> Result<OwnedFd> {
    let what = format!("bind the overlay's port {at}/udp");
    host.enter(|| socket::bind(at))?.map(Into::into).map_err(|source| FabricError::Socket { what, source })
}

impl Drop for Shards {
    fn drop(&mut self) {
        for (mailbox, thread) in self.threads.drain(..) {
            let _ = mailbox.send(Command::Stop);
            if thread.join().is_err() {
                tracing::error!("the overlay's data path panicked");
            }
        }
    }
}
