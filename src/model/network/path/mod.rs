//! Chooses the route to one peer: one of its addresses, or a relay.
//!
//! The data path owns a [`Path`] for each peer and carries its probes inside their encrypted session. Only the reply to
//! a probe changes the route, so a captured packet that is sent on from elsewhere cannot redirect traffic. Each side
//! chooses for itself, and the two directions may differ.

#[cfg(test)]
mod tests;

use crate::location::Location;
use crate::{Mono, NodeId};
use std::collections::VecDeque;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

/// Between checks of the route in use. The second keeps the state of a NAT, and the third bounds the time to notice a
/// lost relay.
const CHECK_PLAIN: Duration = Duration::from_secs(30);
const CHECK_NAT: Duration = Duration::from_secs(5);
const CHECK_RELAY: Duration = Duration::from_secs(1);
/// Between checks that get no reply.
const RETRY: Duration = Duration::from_millis(500);
/// After this long without a reply, any route that replies takes over.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// Between searches for another route: the first [`URGENT_SEARCHES`] without a working one, then without a direct one,
/// and otherwise.
const SEARCH_URGENT: Duration = Duration::from_secs(1);
const SEARCH_DIRECT: Duration = Duration::from_secs(5);
const SEARCH_BETTER: Duration = Duration::from_secs(30);
const URGENT_SEARCHES: u32 = 15;
const RELAYS_PER_SEARCH: usize = 3;
const LEARNED_MAX: usize = 6;
const PENDING_MAX: usize = 64;
/// No interface has this index, so no real address is mistaken for a [`tunnel_address`].
const TUNNEL_SCOPE: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Direct(SocketAddr),
    /// This node forwards the sealed packets.
    Relay(NodeId),
}

/// A probe to send. The peer replies on the route by which it arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    pub id: u32,
    pub route: Route,
}

/// Kinds of route, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Local,
    Advertised,
    Other,
    Relayed,
}

#[derive(Clone, Debug)]
pub struct Path {
    advertised: SocketAddr,
    location: Location,
    /// Routes on which the peer was heard, and addresses that it named. The newest is last.
    learned: VecDeque<Route>,
    route: Route,
    /// Of the last reply on `route`; `None` until there is one.
    round_trip: Option<Duration>,
    /// The first check of `route` that has had no reply.
    unanswered_since: Option<Mono>,
    pending: VecDeque<(Probe, Mono)>,
    last_id: u32,
    next_check: Mono,
    next_search: Mono,
    /// Searches and handshakes since the last reply on `route`.
    attempts: u32,
    next_relay: usize,
}

impl Path {
    /// `seed` spreads the peers over the relays.
    pub fn new(advertised: SocketAddr, location: Location, seed: u32) -> Self {
        Self {
            advertised,
            location,
            learned: VecDeque::new(),
            route: Route::Direct(advertised),
            round_trip: None,
            unanswered_since: None,
            pending: VecDeque::new(),
            last_id: 0,
            next_check: Mono(0),
            next_search: Mono(0),
            attempts: 0,
            next_relay: seed as usize,
        }
    }

    /// Takes what the managers now say of the peer. A route that works stays until a better one replies.
    pub fn update(&mut self, advertised: SocketAddr, location: Location) {
        if (advertised, &location) != (self.advertised, &self.location) {
            (self.advertised, self.location) = (advertised, location);
            (self.next_check, self.next_search, self.attempts) = (Mono(0), Mono(0), 0);
        }
    }

    /// Where packets go.
    pub fn route(&self) -> Route {
        self.route
    }

    /// `None` while no route is known to work.
    pub fn round_trip(&self, now: Mono) -> Option<Duration> {
        self.round_trip.filter(|_| self.unanswered_since.is_none_or(|since| now.since(since) < LOST_AFTER))
    }

    /// Whether gossip and new connections must go through the tunnel, since the advertised address may not take them.
    pub fn needs_tunnel(&self) -> bool {
        self.location.is_outbound_only || self.route != Route::Direct(self.advertised)
    }

    /// Whether this peer can be asked to relay.
    pub fn can_relay(&self, now: Mono) -> bool {
        !self.location.is_outbound_only && matches!(self.route, Route::Direct(_)) && self.round_trip(now).is_some()
    }

    /// An authentic packet came by `route`, or the peer named it.
    pub fn learn(&mut self, now: Mono, route: Route) {
        if route == self.route {
            return;
        }
        // The peer may have left the route in use because it has failed.
        self.next_check = self.next_check.min(now + CHECK_RELAY);
        if self.round_trip(now).is_none() {
            self.next_search = self.next_search.min(now + SEARCH_URGENT);
        }
        if !self.learned.contains(&route) {
            self.learned.push_back(route);
            self.learned.drain(..self.learned.len().saturating_sub(LEARNED_MAX));
            self.next_search = now;
        }
    }

    /// Has the route checked now, because the peer has been silent or a session has begun.
    pub fn check(&mut self, now: Mono) {
        self.next_check = now;
    }

    /// The peer's reply to the probe `id`.
    pub fn reply(&mut self, now: Mono, id: u32) {
        let found = self.pending.iter().position(|(probe, _)| probe.id == id);
        let Some((Probe { route, .. }, sent)) = found.and_then(|at| self.pending.remove(at)) else { return };
        if route != self.route && self.round_trip(now).is_some() && self.rank(route) >= self.rank(self.route) {
            return;
        }
        (self.route, self.round_trip, self.unanswered_since, self.attempts) = (route, Some(now.since(sent)), None, 0);
        let interval = match route {
            Route::Relay(_) => CHECK_RELAY,
            Route::Direct(_) if self.needs_tunnel() => CHECK_NAT,
            Route::Direct(_) => CHECK_PLAIN,
        };
        self.next_check = now + interval;
    }

    /// The probes that are due. To be called several times a second while there is a session. `relays` are the peers
    /// that [can relay](Self::can_relay), without this one.
    pub fn probes(&mut self, now: Mono, relays: &dyn Fn() -> Vec<NodeId>) -> Vec<Probe> {
        let mut routes = Vec::new();
        let is_lost = self.unanswered_since.is_some_and(|since| now.since(since) >= LOST_AFTER);
        if now >= self.next_check {
            self.unanswered_since.get_or_insert(now);
            self.next_check = now + if self.attempts < URGENT_SEARCHES { RETRY } else { SEARCH_DIRECT };
            routes.push(self.route);
        }
        if now >= self.next_search || is_lost && self.attempts == 0 {
            let works = self.round_trip(now).is_some();
            let is_wanted =
                |route: &Route| *route != self.route && (!works || self.rank(*route) < self.rank(self.route));
            routes.extend(self.candidates().into_iter().filter(is_wanted));
            let interval = match self.route {
                _ if !works && self.attempts < URGENT_SEARCHES => SEARCH_URGENT,
                Route::Direct(_) if works => SEARCH_BETTER,
                Route::Direct(_) | Route::Relay(_) => SEARCH_DIRECT,
            };
            self.next_search = now + interval;
            if is_lost {
                self.attempts += 1;
                routes.extend(self.some_relays(&relays()));
            }
        }
        routes.sort();
        routes.dedup();
        let probes: Vec<Probe> =
            (self.last_id.wrapping_add(1)..).zip(routes).map(|(id, route)| Probe { id, route }).collect();
        self.last_id = probes.last().map_or(self.last_id, |probe| probe.id % (1 << 31));
        self.pending.extend(probes.iter().map(|probe| (*probe, now)));
        self.pending.drain(..self.pending.len().saturating_sub(PENDING_MAX));
        probes
    }

    /// The routes on which to send a handshake initiation. Between two reachable hosts, the first one takes no relay.
    pub fn handshake_routes(&mut self, now: Mono, relays: &dyn Fn() -> Vec<NodeId>) -> Vec<Route> {
        let mut routes = vec![self.route];
        if self.round_trip(now).is_none() {
            routes.extend(self.candidates());
            if self.attempts > 0 || self.location.is_outbound_only {
                routes.extend(self.some_relays(&relays()));
            }
            self.attempts += 1;
        }
        routes.sort();
        routes.dedup();
        routes
    }

    /// The session has expired, so nothing is known of any route.
    pub fn forget(&mut self) {
        (self.route, self.round_trip, self.unanswered_since) = (Route::Direct(self.advertised), None, None);
        (self.next_check, self.next_search) = (Mono(0), Mono(0));
    }

    fn candidates(&self) -> Vec<Route> {
        let Location { local, public, .. } = &self.location;
        let stated = local.iter().chain(public).map(|ip| SocketAddr::new(*ip, self.advertised.port()));
        stated.chain([self.advertised]).map(Route::Direct).chain(self.learned.iter().copied()).collect()
    }

    fn some_relays(&mut self, relays: &[NodeId]) -> Vec<Route> {
        let first = self.next_relay.checked_rem(relays.len()).unwrap_or(0);
        self.next_relay = first + RELAYS_PER_SEARCH;
        relays.iter().cycle().skip(first).take(RELAYS_PER_SEARCH).map(|relay| Route::Relay(*relay)).collect()
    }

    fn rank(&self, route: Route) -> Rank {
        match route {
            Route::Direct(at) if self.location.local.contains(&at.ip()) => Rank::Local,
            Route::Direct(at) if at == self.advertised => Rank::Advertised,
            Route::Direct(_) => Rank::Other,
            Route::Relay(_) => Rank::Relayed,
        }
    }
}

/// Stands for "`node`, through the overlay's tunnel" where gossip and QUIC need a socket address. It is never sent.
pub fn tunnel_address(node: NodeId) -> SocketAddr {
    SocketAddrV6::new(Ipv6Addr::from(node.0), 1, 0, TUNNEL_SCOPE).into()
}

/// The node of a [`tunnel_address`].
pub fn tunnel_node(address: SocketAddr) -> Option<NodeId> {
    match address {
        SocketAddr::V6(at) if at.scope_id() == TUNNEL_SCOPE => Some(NodeId(at.ip().to_bits())),
        SocketAddr::V4(_) | SocketAddr::V6(_) => None,
    }
}

/// What the daemon and the data path exchange, one message in each datagram of a Unix socket. Both run the same binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TunnelMessage<'a> {
    /// A datagram for this node or from it. Its first byte names the protocol, and means nothing to the data path.
    Datagram(NodeId, &'a [u8]),
    /// The peers whose path [needs the tunnel](Path::needs_tunnel). Repeated every second while there are any.
    Peers(Vec<NodeId>),
    /// The daemon has lost a connection to this node, so the route to it is to be [checked](Path::check).
    Check(NodeId),
}

impl<'a> TunnelMessage<'a> {
    /// Enough for the IDs of 4,000 peers.
    pub const BYTES_MAX: usize = 1 << 16;

    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Datagram(node, bytes) => [&[0][..], &node.to_bytes(), bytes].concat(),
            Self::Peers(nodes) => [1].into_iter().chain(nodes.iter().flat_map(|node| node.to_bytes())).collect(),
            Self::Check(node) => [&[2][..], &node.to_bytes()].concat(),
        }
    }

    pub fn decode(message: &'a [u8]) -> Option<Self> {
        let node = |bytes: &[u8; 16]| NodeId(u128::from_be_bytes(*bytes));
        match message.split_first()? {
            (0, rest) => rest.split_first_chunk().map(|(id, bytes)| Self::Datagram(node(id), bytes)),
            (1, rest) => Some(Self::Peers(rest.as_chunks().0.iter().map(node).collect())),
            (2, rest) => rest.first_chunk().map(|id| Self::Check(node(id))),
            _ => None,
        }
    }
}
