//! One other host: where it is, the keys with it, what fits the path to it. Knows nothing of networks.

mod control;
mod gcm;
mod mtu;
mod route;
mod window;
mod wireguard;

pub use gcm::has_aes;
pub(super) use wireguard::Identity;

use super::packet::{HEADER_BYTES, Header};
use super::relay::{self, Relay, Source};
use super::socket::{DATAGRAM_BYTES_MAX, Outbox};
use control::Control;
use gcm::Gcm;
use mtu::PathMtu;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use swarm_model::NodeId;
use swarm_model::fabric::{Drops, FabricPeer, PeerStatus};
use swarm_model::path::{Path, Route};
use wireguard::WireGuard;

/// Bytes that sealing adds, with either cipher.
const SEAL_BYTES: usize = 32;

/// Times that the peer is told of our lanes with each session: a tick apart, and not acknowledged.
const LANES_TOLD: u8 = 3;
/// How long an answer proves that a lane works both ways. In the second half of that the next is asked for, each tick.
const PROOF: Duration = Duration::from_secs(6);

/// A peer sends a keepalive every 10 s. After this much silence it is probed, so that a broken path is noticed.
const SILENCE: Duration = Duration::from_secs(11);
const SILENCE_PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The first four bytes of a datagram (WireGuard paper, section 5.4).
pub(super) mod kind {
    pub const INITIATION: u32 = 1;
    pub const RESPONSE: u32 = 2;
    pub const COOKIE: u32 = 3;
    pub const DATA: u32 = 4;
    /// Ours: as `DATA`, sealed with AES-256-GCM.
    pub const GCM: u32 = 0x84;

    /// 0, which is none, for a datagram that is too short.
    pub fn of(datagram: &[u8]) -> u32 {
        super::word(datagram, 0).unwrap_or(0)
    }
}

/// A datagram begins with words of four bytes: its kind, then one or two indexes.
pub(super) fn word(datagram: &[u8], number: usize) -> Option<u32> {
    datagram.as_chunks().0.get(number).copied().map(u32::from_le_bytes)
}

/// A way to protect data on the wire. `out` has room for the input and `SEAL_BYTES`.
trait Seal {
    /// Writes a datagram to `out` and returns its length; `None` without a key.
    fn seal(&mut self, plain: &[u8], out: &mut [u8]) -> Option<usize>;

    /// What the peer has sealed, once; empty for a keepalive. It is in `out` or in the datagram, which is used up.
    fn open<'a>(&mut self, datagram: &'a mut [u8], out: &'a mut [u8]) -> Result<&'a [u8], Refusal>;
}

/// Why a datagram was not taken. Nothing has changed by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    /// Its counter was seen before, or is too old to tell.
    Replayed,
    /// No key opens it.
    Undecryptable,
}

/// What a peer has sent for others than its own state.
pub(super) enum Received<'a> {
    /// `partial`: its checksum is.
    Packet {
        overlay_id: u32,
        packet: &'a [u8],
        partial: bool,
    },
    Daemon(&'a [u8]),
    /// See [`relay::Queue::push`].
    Relay {
        other: NodeId,
        datagram: &'a [u8],
        is_forwarded: bool,
        is_probe: bool,
    },
}

pub(super) struct Peer {
    pub node: NodeId,
    /// What the managers say of it.
    pub known: FabricPeer,
    pub drops: Drops,
    pub mtu: PathMtu,
    /// Its last direct address.
    pub endpoint: SocketAddr,
    pub relayed_bytes: u64,
    /// `None` for a peer of an earlier release, and in a further shard.
    path: Option<Path>,
    /// The route that `mtu` is of.
    measured: Route,
    /// The address at which it sees this node.
    sees: Option<SocketAddr>,
    /// The last one, until it has been answered or sent on the other routes too.
    initiation: Vec<u8>,
    created: Instant,
    /// The ports of its shards after the first.
    pub lanes: Vec<u16>,
    lanes_to_tell: u8,
    /// When it has last answered a probe, if that is less than `PROOF` ago.
    answered: Option<Instant>,
    /// How something authentic has arrived since the last tick. The data path reads no clock for each packet.
    heard_on: Option<Route>,
    heard: Instant,
    probe_at: Instant,
    wireguard: WireGuard,
    gcm: Gcm,
    rx_bytes: u64,
    tx_bytes: u64,
}

impl Peer {
    /// `index`: the 24 bits that its datagrams will name. `mtu`: see `set_ceiling`.
    pub fn new(node: NodeId, known: FabricPeer, index: u32, mtu: u16, own: &Identity) -> Self {
        let mut peer = Self {
            node,
            endpoint: known.endpoint,
            relayed_bytes: 0,
            path: None,
            measured: Route::Direct(known.endpoint),
            sees: None,
            initiation: Vec::new(),
            created: Instant::now(),
            wireguard: WireGuard::new(own, known.wireguard_key, index),
            lanes: Vec::new(),
            lanes_to_tell: 0,
            answered: None,
            heard_on: None,
            heard: Instant::now(),
            probe_at: Instant::now(),
            gcm: Gcm::new(index),
            mtu: PathMtu::new(mtu, Instant::now()),
            known: known.clone(),
            drops: Drops::default(),
            rx_bytes: 0,
            tx_bytes: 0,
        };
        peer.update(known);
        peer
    }

    /// Takes what the managers say now. An address that it has left is not gone back to.
    pub fn update(&mut self, known: FabricPeer) {
        if known.endpoint != self.known.endpoint {
            self.endpoint = known.endpoint;
        }
        self.path = known.location.clone().map(|location| {
            let mut path =
                self.path.take().unwrap_or_else(|| Path::new(self.endpoint, location.clone(), rand::random()));
            path.update(known.endpoint, location);
            path
        });
        self.gcm.want(known.aes_gcm && has_aes());
        self.known = known;
    }

    /// After our static key has changed, or its.
    pub fn change_keys(&mut self, own: &Identity, outbox: &mut Outbox) {
        self.wireguard.change_keys(own, self.known.wireguard_key);
        self.initiate(outbox);
    }

    /// Of a lane: packets get there and back.
    pub fn is_proven(&self) -> bool {
        self.answered.is_some()
    }

    pub fn tell_lanes_again(&mut self) {
        self.lanes_to_tell = LANES_TOLD;
    }

    /// What the first shard does with each tick.
    pub fn tell_lanes(&mut self, ports: &[u16], outbox: &mut Outbox) {
        if self.lanes_to_tell > 0 && self.has_session() {
            self.lanes_to_tell -= 1;
            self.tell(&Control::Lanes { ports: ports.to_vec() }, outbox);
        }
    }

    /// What the others do.
    pub fn prove(&mut self, now: Instant, outbox: &mut Outbox) {
        self.answered.take_if(|at| now >= *at + PROOF);
        if self.answered.is_none_or(|at| now >= at + PROOF / 2) && self.has_session() {
            self.tell(&Control::Probe { bytes: 1 }, outbox);
        }
    }

    /// Probes the path anew, up to packets of `mtu` bytes.
    pub fn set_ceiling(&mut self, mtu: u16) {
        self.mtu = self.mtu.below(mtu);
    }

    pub fn has_session(&self) -> bool {
        self.wireguard.age().is_some()
    }

    pub fn initiate(&mut self, outbox: &mut Outbox) {
        if let Some(bytes) = self.wireguard.initiate(outbox.space()) {
            self.emit(bytes, outbox);
        }
    }

    /// Sends a packet that has our header before it.
    pub fn send(&mut self, plain: &[u8], outbox: &mut Outbox) {
        self.tx_bytes += (plain.len() - HEADER_BYTES) as u64;
        self.send_own(plain, false, outbox);
    }

    /// The same for what is no container's. A probe is not fragmented.
    pub fn send_own(&mut self, plain: &[u8], is_probe: bool, outbox: &mut Outbox) {
        if plain.len() + SEAL_BYTES > DATAGRAM_BYTES_MAX {
            self.drops.malformed += 1;
            return;
        }
        let cipher: &mut dyn Seal = if self.gcm.seals() { &mut self.gcm } else { &mut self.wireguard };
        match cipher.seal(plain, outbox.space()) {
            Some(bytes) if is_probe => self.emit_on(self.route(), bytes, true, outbox),
            Some(bytes) => self.emit(bytes, outbox),
            None => {}
        }
    }

    /// Takes a datagram that claims to be this peer's, no longer than `out`.
    pub fn receive<'a>(
        &mut self,
        datagram: &'a mut [u8],
        from: Source,
        out: &'a mut [u8],
        outbox: &mut Outbox,
    ) -> Option<Received<'a>> {
        let kind = kind::of(datagram);
        let opened = match kind {
            kind::DATA => self.wireguard.open(datagram, out),
            kind::GCM => self.gcm.open(datagram, out),
            _ => {
                self.handshake(datagram, from, outbox);
                return None;
            }
        };
        let plain = opened.map_err(|refusal| self.count(refusal)).ok()?;
        self.heard_from(from);
        if kind == kind::DATA {
            self.send_backlog(outbox);
        }
        match Header::split(plain) {
            Some((Header::Packet { overlay_id, partial }, packet)) => {
                self.rx_bytes += packet.len() as u64;
                return Some(Received::Packet { overlay_id, packet, partial });
            }
            Some((Header::Daemon, datagram)) => return Some(Received::Daemon(datagram)),
            // One hop only.
            Some((Header::Relay { is_forwarded, is_probe }, body)) if from.relayed.is_none() => {
                let (other, datagram) = relay::split(body)?;
                return Some(Received::Relay { other, datagram, is_forwarded, is_probe });
            }
            // Whoever has one key of AES-GCM must not get to choose the next.
            Some((Header::Control, message)) if kind == kind::DATA => self.told(message, from, outbox),
            None if plain.is_empty() => {}
            Some((Header::Control | Header::Relay { .. }, _)) | None => self.drops.malformed += 1,
        }
        None
    }

    fn count(&mut self, refusal: Refusal) {
        match refusal {
            Refusal::Replayed => self.drops.replayed += 1,
            Refusal::Undecryptable => self.drops.undecryptable += 1,
        }
    }

    fn handshake(&mut self, datagram: &[u8], from: Source, outbox: &mut Outbox) {
        let space = outbox.space();
        let bytes = match self.wireguard.handshake(datagram, from.address.ip(), space) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return,
            Err(refusal) => return self.count(refusal),
        };
        let answer = kind::of(space);
        from.reply(bytes, outbox);
        if answer != kind::COOKIE {
            // A new session has new keys; and the peer may be a new daemon that knows none of the old.
            self.gcm.retire();
            self.tell_lanes_again();
            self.check_path(Instant::now());
        }
        // Only a response proves where the peer is now: to a daemon that has just started, any old initiation looks new.
        if answer == kind::DATA {
            self.heard_from(from);
            self.initiation.clear();
            self.send_backlog(outbox);
        }
    }

    fn send_backlog(&mut self, outbox: &mut Outbox) {
        while self.wireguard.has_backlog()
            && let Some(bytes) = self.wireguard.backlog(outbox.space())
        {
            self.emit(bytes, outbox);
        }
    }

    fn told(&mut self, message: &[u8], from: Source, outbox: &mut Outbox) {
        match Control::decode(message) {
            Some(Control::Probe { bytes }) => self.tell(&Control::Arrived { bytes: self.mtu.answer(bytes) }, outbox),
            Some(Control::Arrived { bytes }) => {
                self.answered = Some(Instant::now());
                self.mtu.arrived(bytes);
            }
            Some(Control::Lanes { ports }) => self.lanes = ports,
            Some(Control::Offer { id, key }) => {
                if let Some(answer) = self.gcm.offered(id, &key, Instant::now()) {
                    self.tell(&answer, outbox);
                }
            }
            Some(Control::Accept { id, index }) => self.gcm.accepted(id, index),
            Some(Control::Ping { id, public }) => self.pinged(id, public, from, outbox),
            Some(Control::Pong { id, seen }) => self.ponged(id, seen),
            None => self.drops.malformed += 1,
        }
    }

    fn tell(&mut self, message: &Control, outbox: &mut Outbox) {
        self.tell_on(self.route(), message, outbox);
    }

    fn tell_on(&mut self, route: Route, message: &Control, outbox: &mut Outbox) {
        let mut plain = [&[0; HEADER_BYTES][..], &message.encode()].concat();
        Header::Control.write(&mut plain);
        let Some(bytes) = self.wireguard.seal(&plain, outbox.space()) else { return };
        self.emit_on(route, bytes, matches!(message, Control::Probe { .. } | Control::Ping { .. }), outbox);
    }

    /// Does what is due. To be called four times a second.
    pub fn tick(&mut self, now: Instant, relays: &[Relay], outbox: &mut Outbox) {
        let timed = self.wireguard.tick(now, outbox.space());
        let has_session = self.has_session();
        if !has_session {
            // Long silent where it was last heard: the managers may know better.
            self.endpoint = self.known.endpoint;
            self.mtu.forget();
        }
        if let Some(bytes) = timed {
            self.emit(bytes, outbox);
        }
        self.gcm.expire(now);
        self.tick_path(now, relays, outbox);
        if self.heard_on.take().is_some() {
            self.heard = now;
        } else if has_session && now >= self.probe_at.max(self.heard + SILENCE) {
            self.probe_at = now + SILENCE_PROBE_INTERVAL;
            if !self.check_path(now) {
                self.tell(&Control::Probe { bytes: 1 }, outbox);
            }
        }
        if has_session {
            let probes = self.mtu.round(now).into_iter().map(|bytes| Control::Probe { bytes });
            for message in probes.chain(self.gcm.offer(now)) {
                self.tell(&message, outbox);
            }
        }
    }

    pub fn status(&self) -> PeerStatus {
        let relay = match self.route() {
            Route::Relay(relay) => Some(relay),
            Route::Direct(_) => None,
        };
        PeerStatus {
            relay,
            round_trip: self.path.as_ref().and_then(|path| path.round_trip(self.mono(Instant::now()))),
            relayed_bytes: self.relayed_bytes,
            name: self.known.name.clone(),
            endpoint: match self.route() {
                Route::Direct(endpoint) => endpoint,
                Route::Relay(_) => self.endpoint,
            },
            last_handshake: self.wireguard.age(),
            silence: self.heard.elapsed(),
            aes_gcm: self.gcm.seals(),
            lanes: self.has_session().into(),
            path_mtu: self.mtu.found,
            rx_bytes: self.rx_bytes,
            tx_bytes: self.tx_bytes,
            drops: self.drops,
        }
    }
}
