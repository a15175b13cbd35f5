//! Carries out a peer's [`Path`]: sends on its route, and exchanges its probes.

use super::control::Control;
use super::{Peer, kind};
use crate::shard::relay::{self, Relay, Source};
use crate::shard::socket::Outbox;
use std::net::SocketAddr;
use std::time::Instant;
use swarm_model::path::{Path, Probe, Route};
use swarm_model::{Mono, NodeId};

impl Peer {
    pub(super) fn mono(&self, now: Instant) -> Mono {
        Mono(0) + now.saturating_duration_since(self.created)
    }

    pub fn route(&self) -> Route {
        self.path.as_ref().map_or(Route::Direct(self.endpoint), Path::route)
    }

    pub fn needs_tunnel(&self) -> bool {
        self.path.as_ref().is_some_and(Path::needs_tunnel) && self.has_session()
    }

    /// Whether it takes part in relaying, and packets reach it without a relay.
    pub fn takes_relayed(&self) -> bool {
        self.path.is_some() && matches!(self.route(), Route::Direct(_)) && self.has_session()
    }

    pub fn as_relay(&self, now: Instant) -> Option<Relay> {
        self.path.as_ref()?.can_relay(self.mono(now)).then_some(Relay { node: self.node, sees: self.sees })
    }

    /// Sends the first `bytes` of the outbox's space on the route in use.
    pub(super) fn emit(&mut self, bytes: usize, outbox: &mut Outbox) {
        if self.path.is_some() && kind::of(outbox.written(bytes)) == kind::INITIATION {
            self.initiation = outbox.written(bytes).to_vec();
        }
        self.emit_on(self.route(), bytes, false, outbox);
    }

    pub(super) fn emit_on(&self, route: Route, bytes: usize, is_probe: bool, outbox: &mut Outbox) {
        match route {
            Route::Direct(to) if is_probe => outbox.probe(bytes, to),
            Route::Direct(to) => outbox.queue(bytes, to),
            Route::Relay(relay) => outbox.relay(bytes, relay, self.node, is_probe),
        }
    }

    /// Something authentic came from `source`. A peer without a path is answered there at once, as WireGuard does.
    pub(super) fn heard_from(&mut self, source: Source) {
        if self.path.is_none() {
            self.endpoint = source.address;
        }
        self.heard_on = Some(source.route());
    }

    /// Has the path probed with the next tick. False if the peer has none.
    pub(in crate::shard) fn check_path(&mut self, now: Instant) -> bool {
        let now = self.mono(now);
        self.path.as_mut().map(|path| path.check(now)).is_some()
    }

    /// Sends the probes that are due, and an unanswered initiation on the other routes.
    pub(super) fn tick_path(&mut self, now: Instant, relays: &[Relay], outbox: &mut Outbox) {
        let (now, has_session, own) = (self.mono(now), self.has_session(), self.node);
        let Some(path) = &mut self.path else { return };
        let others = || -> Vec<NodeId> { relays.iter().map(|relay| relay.node).filter(|node| *node != own).collect() };
        if !has_session {
            path.forget();
        }
        self.heard_on.into_iter().for_each(|route| path.learn(now, route));
        let (initiation, used) = (std::mem::take(&mut self.initiation), path.route());
        let routes = if initiation.is_empty() { Vec::new() } else { path.handshake_routes(now, &others) };
        let probes = if has_session { path.probes(now, &others) } else { Vec::new() };
        for route in routes.into_iter().filter(|route| *route != used) {
            outbox.space()[..initiation.len()].copy_from_slice(&initiation);
            self.emit_on(route, initiation.len(), true, outbox);
        }
        for Probe { id, route } in probes {
            let public = relays.iter().find(|relay| route == Route::Relay(relay.node)).and_then(|relay| relay.sees);
            self.tell_on(route, &Control::Ping { id, public }, outbox);
        }
        self.follow_route();
    }

    /// `public` is where a relay sees the peer. Both sides probe such addresses, which opens their NATs to each other.
    pub(super) fn pinged(&mut self, id: u32, public: Option<SocketAddr>, source: Source, outbox: &mut Outbox) {
        let now = self.mono(Instant::now());
        if let Some(path) = &mut self.path {
            [source.route()].into_iter().chain(public.map(Route::Direct)).for_each(|route| path.learn(now, route));
        }
        let seen = source.relayed.is_none().then_some(source.address);
        self.tell_on(source.route(), &Control::Pong { id, seen }, outbox);
    }

    pub(super) fn ponged(&mut self, id: u32, seen: Option<SocketAddr>) {
        let now = self.mono(Instant::now());
        self.sees = seen.or(self.sees);
        self.path.iter_mut().for_each(|path| path.reply(now, id));
        self.follow_route();
    }

    fn follow_route(&mut self) {
        let route = self.route();
        if self.path.is_none() || std::mem::replace(&mut self.measured, route) == route {
            return;
        }
        match route {
            Route::Direct(endpoint) => (self.endpoint, self.mtu) = (endpoint, self.mtu.anew(0)),
            Route::Relay(_) => self.mtu = self.mtu.anew(relay::OVERHEAD),
        }
    }
}
