//! All peers of a shard, and whose a datagram claims to be.

use super::MTU_DEFAULT;
use super::peer::{Identity, Peer, kind, word};
use super::relay::Source;
use super::socket::{Outbox, Shield, Strays};
use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::{Packet, TunnResult};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, UdpSocket};
use std::time::Instant;
use swarm_model::NodeId;
use swarm_model::fabric::FabricPeer;

/// Paths that are probed at once: less than 1 MB a tick at worst, and 1,000 usual ones in half a minute.
const SEARCHES_MAX: usize = 16;
/// Initiations a tick that are looked at from addresses that no peer is known at. Too few to put the shard under load, so a
/// flood from there costs neither peers their handshakes nor us a cookie for each.
const STRANGERS_MAX: u32 = 16;
/// boringtun takes the lowest 8 of an index's 32 bits for itself.
const INDEXES: u32 = 1 << 24;

pub(super) struct Peers {
    pub by_slot: BTreeMap<u32, Box<Peer>>,
    slot_by_key: BTreeMap<[u8; 32], u32>,
    slot_by_node: BTreeMap<NodeId, u32>,
    /// Indexes are drawn at random: who does not see the wire cannot make us try a key on his datagrams.
    slot_by_index: BTreeMap<u32, u32>,
    /// Where peers were at the last tick, and those that have come since.
    addresses: BTreeSet<IpAddr>,
    /// Initiations from elsewhere in this tick.
    strangers: u32,
    strays: Strays,
    own: Identity,
    ceiling: u16,
}

impl Peers {
    pub fn new(own: Identity) -> Self {
        let (by_slot, slot_by_key, slot_by_index, addresses) = Default::default();
        Self {
            by_slot,
            slot_by_key,
            slot_by_node: BTreeMap::new(),
            slot_by_index,
            addresses,
            strangers: 0,
            strays: Strays::default(),
            own,
            ceiling: MTU_DEFAULT,
        }
    }

    pub fn set_key(&mut self, private: [u8; 32], outbox: &mut Outbox) {
        self.own = Identity::new(private, self.own.lane);
        self.by_slot.values_mut().for_each(|peer| peer.change_keys(&self.own, outbox));
    }

    pub fn put(&mut self, slot: u32, node: NodeId, known: FabricPeer, outbox: &mut Outbox) {
        let key = known.wireguard_key;
        self.addresses.insert(known.endpoint.ip());
        // Another port is of another daemon, which has none of the sessions; unless it has called from there already.
        let is_same = |peer: &Peer| [peer.known.endpoint.port(), peer.endpoint.port()].contains(&known.endpoint.port());
        if let Some(peer) = self.by_slot.get_mut(&slot).filter(|peer| is_same(peer)) {
            let has_other_key = peer.known.wireguard_key != key;
            peer.update(known);
            if has_other_key {
                self.slot_by_key.retain(|_, other| *other != slot);
                self.slot_by_key.insert(key, slot);
                peer.change_keys(&self.own, outbox);
            }
            return;
        }
        self.remove(slot);
        let drawn = rand::random_range(0..INDEXES);
        let index = (drawn..INDEXES).chain(0..drawn).find(|index| !self.slot_by_index.contains_key(index));
        let index = index.unwrap_or(drawn);
        let mut peer = Peer::new(node, known, index, self.ceiling, &self.own);
        // At once: the peer may hold a session of a daemon before this one, which nothing else ends.
        peer.initiate(outbox);
        self.by_slot.insert(slot, Box::new(peer));
        self.slot_by_key.insert(key, slot);
        self.slot_by_node.insert(node, slot);
        self.slot_by_index.insert(index, slot);
    }

    pub fn remove(&mut self, slot: u32) {
        if self.by_slot.remove(&slot).is_some() {
            self.slot_by_key.retain(|_, other| *other != slot);
            self.slot_by_node.retain(|_, other| *other != slot);
            self.slot_by_index.retain(|_, other| *other != slot);
        }
    }

    pub fn set_ceiling(&mut self, mtu: u16) {
        if std::mem::replace(&mut self.ceiling, mtu) != mtu {
            self.by_slot.values_mut().for_each(|peer| peer.set_ceiling(mtu));
        }
    }

    /// The MTU of each path that is narrower than our own link, by slot.
    pub fn narrow(&self) -> BTreeMap<u32, u16> {
        self.by_slot.iter().filter_map(|(slot, peer)| Some((*slot, peer.mtu.narrow()?))).collect()
    }

    pub fn of_node(&mut self, node: NodeId) -> Option<&mut Peer> {
        self.by_slot.get_mut(self.slot_by_node.get(&node)?).map(|peer| &mut **peer)
    }

    /// Seals what waits in the outbox for a relay, or for the end of a relayed path.
    pub fn send_relayed(&mut self, outbox: &mut Outbox) {
        if outbox.relayed.is_empty() {
            return;
        }
        let mut queue = std::mem::take(&mut outbox.relayed);
        queue.drain(|next, plain, is_probe| {
            if let Some(peer) = self.of_node(next).filter(|peer| peer.takes_relayed()) {
                peer.send_own(plain, is_probe, outbox);
            }
        });
        outbox.relayed = queue;
    }

    pub fn tick(&mut self, now: Instant, outbox: &mut Outbox) {
        // It knows itself when a second is over.
        self.own.limiter.reset_count();
        let relays: Vec<_> = self.by_slot.values().filter_map(|peer| peer.as_relay(now)).collect();
        self.by_slot.values_mut().for_each(|peer| peer.tick(now, &relays, outbox));
        self.addresses =
            self.by_slot.values().flat_map(|peer| [peer.known.endpoint.ip(), peer.endpoint.ip()]).collect();
        self.strangers = 0;
    }

    /// After each tick; see [`Shield::tick`].
    pub fn guard(&mut self, shield: &mut Shield, socket: &UdpSocket) -> u32 {
        shield.tick(socket, std::mem::take(&mut self.strays), &self.addresses, self.slot_by_index.keys().copied())
    }

    /// For the paths that have waited longest.
    pub fn begin_searches(&mut self, now: Instant) {
        let running = self.by_slot.values().filter(|peer| peer.mtu.searches()).count();
        let due = self.by_slot.values_mut().filter(|peer| peer.mtu.due(now).is_some() && peer.has_session());
        let mut due: Vec<_> = due.map(|peer| &mut peer.mtu).collect();
        due.sort_by_key(|mtu| mtu.due(now));
        due.into_iter().take(SEARCHES_MAX.saturating_sub(running)).for_each(|mtu| mtu.begin());
    }

    /// The peer a datagram is from and its slot, by what it claims; authentication comes after.
    pub fn sender(&mut self, datagram: &[u8], from: Source, outbox: &mut Outbox) -> Option<(u32, &mut Peer)> {
        let named = |number| self.slot_by_index.get(&(word(datagram, number)? >> 8)).copied();
        // WireGuard paper, section 5.4: all but the initiation name the receiver's index, which we chose.
        let slot = match kind::of(datagram) {
            kind::INITIATION => {
                self.initiator(datagram, from, outbox).and_then(|key| self.slot_by_key.get(&key).copied())
            }
            kind::RESPONSE => named(2),
            kind::COOKIE | kind::DATA | kind::GCM => named(1),
            _ => None,
        };
        let Some(slot) = slot else {
            if !self.addresses.contains(&from.address.ip()) {
                self.strays.all += 1;
                self.strays.initiations += u32::from(kind::of(datagram) == kind::INITIATION);
            }
            return None;
        };
        let peer = self.by_slot.get_mut(&slot)?;
        from.relayed.is_none_or(|(_, sender)| sender == peer.node).then_some((slot, peer))
    }

    /// The key in an initiation. Under load its sender is first asked to show that the address is its own.
    fn initiator(&mut self, datagram: &[u8], from: Source, outbox: &mut Outbox) -> Option<[u8; 32]> {
        if !self.addresses.contains(&from.address.ip()) {
            self.strangers = Some(self.strangers + 1).filter(|count| *count <= STRANGERS_MAX)?;
        }
        match self.own.limiter.verify_packet(Some(from.address.ip()), datagram, outbox.space()) {
            Ok(Packet::HandshakeInit(init)) => {
                Some(parse_handshake_anon(&self.own.private, &self.own.public, &init).ok()?.peer_static_public)
            }
            Err(TunnResult::WriteToNetwork(cookie)) => {
                let bytes = cookie.len();
                from.reply(bytes, outbox);
                None
            }
            Ok(_) | Err(_) => None,
        }
    }
}
