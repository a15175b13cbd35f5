//! A shard: one plain thread that owns a UDP socket, a WireGuard session per peer and a tunnel
//! descriptor per network. It holds no lock and waits between turns only.
//!
//! Called by the data path's server through [`Shards`]: a bounded channel and an eventfd to wake it.
//! It must never do anything that can wait for another thread, a file or the network's other end.

mod arrivals;
mod daemon;
mod flow;
mod handle;
mod lanes;
mod moderation;
mod offload;
mod packet;
mod path;
mod peer;
mod peers;
mod relay;
mod router;
mod socket;

pub use handle::{SHARDS_MAX, shards_default};
pub(crate) use handle::{Shards, bind};
pub(crate) use offload::{BIG_BYTES_MAX, FRAME_SEGMENTS_MAX};
pub use peer::has_aes;
pub(crate) use socket::{PacketSocket, enlarge};

use crate::error::{FabricError, Result};
use crate::tun::Tun;
use flow::Flows;
use nix::sys::eventfd::EventFd;
use path::Paths;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use swarm_model::fabric::{Drops, FabricPeer, Offloads, PeerStatus};
use swarm_model::model::Subnet;
use swarm_model::{NodeId, Sensitive};

/// Bytes WireGuard and our header take from each packet, with the underlay's IP and UDP headers.
pub(crate) const OVERHEAD_V4: u16 = 80;
pub(crate) const OVERHEAD_V6: u16 = 100;
/// What every host takes (RFC 791), and what our buffers take at most.
pub(crate) const MTU_MIN: u16 = 576;
pub(crate) const MTU_MAX: u16 = 8920;
/// When no peer says otherwise: Ethernet below.
pub(crate) const MTU_DEFAULT: u16 = 1500 - OVERHEAD_V4;
/// Of a slot, the number that shards know a peer by.
pub(crate) const SLOT_BITS: u32 = 20;

/// What a shard is told.
enum Command {
    /// Our private key from now on.
    Key(Sensitive<[u8; 32]>),
    /// A new peer, or a new endpoint of a known one; another key makes a new session.
    Peer {
        slot: u32,
        node: NodeId,
        peer: FabricPeer,
    },
    RemovePeer {
        slot: u32,
    },
    /// Bytes of the largest packet that fits this host's own link; paths are probed up to that.
    LinkMtu(u16),
    Network {
        overlay_id: u32,
        tun: Tun,
        subnets: Vec<Subnet>,
        flows: Option<Arc<Flows>>,
    },
    /// Replaces both, of a network that is known.
    UpdateNetwork {
        overlay_id: u32,
        subnets: Vec<Subnet>,
        routes: BTreeMap<IpAddr, u32>,
    },
    RemoveNetwork {
        overlay_id: u32,
    },
    /// Addresses and the slots of the peers that own them; `None` removes.
    Routes {
        overlay_id: u32,
        changes: Vec<(IpAddr, Option<u32>)>,
    },
    /// To read beside the devices, in place of the last.
    Bypass(PacketSocket, SyncSender<io::Result<()>>),
    /// To a further shard: its socket from now on. Answered when the last is closed.
    Socket(UdpSocket, SyncSender<io::Result<()>>),
    /// To the first: its socket to the daemon from now on.
    Daemon(std::os::unix::net::UnixDatagram),
    /// To the first: the ports of the others.
    LanePorts(Vec<u16>),
    Status(SyncSender<Counters>),
    Ping(SyncSender<()>),
    Stop,
}

/// Counters of a shard.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Counters {
    /// By slot.
    pub peers: BTreeMap<u32, PeerStatus>,
    /// By overlay id: packets received and sent.
    pub networks: BTreeMap<u32, (u64, u64)>,
    pub drops: Drops,
    pub offloads: Offloads,
}

/// The way to a running shard.
#[derive(Clone)]
struct Mailbox {
    commands: SyncSender<Command>,
    wake: Arc<EventFd>,
}

impl Mailbox {
    /// Waits for room; `Stopped` when the thread has ended.
    fn send(&self, command: Command) -> Result<()> {
        self.commands.send(command).map(|()| self.wake()).map_err(|_| FabricError::Stopped)
    }

    /// Says whether there was room.
    fn offer(&self, command: Command) -> bool {
        self.commands.try_send(command).map(|()| self.wake()).is_ok()
    }

    fn wake(&self) {
        // The counter can only be full if the shard has 2^64-2 wakes pending: it is awake then.
        let _ = self.wake.write(1);
    }
}

/// The thread. Ends on `Stop`, when the handle is gone, or when epoll itself fails.
fn run(mut paths: Paths, inbox: &Receiver<Command>) {
    loop {
        match paths.turn() {
            Ok(false) => continue,
            Ok(true) => {}
            Err(error) => {
                tracing::error!(%error, "the overlay's data path stopped: polling failed");
                return;
            }
        }
        loop {
            use std::sync::mpsc::TryRecvError;
            match inbox.try_recv() {
                Ok(Command::Stop) | Err(TryRecvError::Disconnected) => return,
                Ok(command) => paths.command(command),
                Err(TryRecvError::Empty) => break,
            }
        }
    }
}
