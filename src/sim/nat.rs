//! Hosts behind NAT, each with a [`Path`] to every other, as the data path has them.
//!
//! A router admits only replies, forgets a flow after 30 s, and maps ports in one of three ways. Sessions are taken as
//! given; the data path's own tests cover handshakes. This runs apart from the cluster simulation, whose hosts have no
//! data path.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use swarm_core::location::Location;
use swarm_core::path::{Path, Probe, Route};
use swarm_core::{Mono, NodeId};

const TICK: Duration = Duration::from_millis(250);
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);
const PORT: u16 = 4789;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nat {
    /// 1:1, and open to new flows.
    Cloud,
    /// One port for each host.
    Home,
    /// One port for each flow.
    Random,
}

struct Router {
    nat: Nat,
    public: IpAddr,
    /// By host and remote address: the public port, and when the flow ends.
    flows: BTreeMap<(usize, SocketAddr), (u16, Mono)>,
}

struct Host {
    router: usize,
    local: SocketAddr,
    is_up: bool,
    paths: BTreeMap<usize, Path>,
    /// Where each peer sees it.
    seen_by: BTreeMap<usize, SocketAddr>,
}

enum Message {
    Ping { id: u32, public: Option<SocketAddr> },
    Pong { id: u32, seen: Option<SocketAddr> },
}

struct Internet {
    now: Mono,
    rng: StdRng,
    loss: f64,
    routers: Vec<Router>,
    hosts: Vec<Host>,
}

impl Internet {
    /// `sites`: each router, with the number of hosts behind it.
    fn new(seed: u64, loss: f64, sites: &[(Nat, u8)]) -> Self {
        let (mut routers, mut hosts) = (Vec::new(), Vec::new());
        for (router, (nat, count)) in sites.iter().enumerate() {
            routers.push(Router { nat: *nat, public: [198, 51, 100, router as u8].into(), flows: BTreeMap::new() });
            // Every site uses the same private addresses.
            let locals = (0..*count).map(|last| SocketAddr::from(([192, 168, 1, last], PORT)));
            hosts.extend(locals.map(|local| Host {
                router,
                local,
                is_up: true,
                paths: BTreeMap::new(),
                seen_by: BTreeMap::new(),
            }));
        }
        let mut rng = StdRng::seed_from_u64(seed);
        for (own, peer) in pairs(hosts.len()) {
            let (router, local) = (&routers[hosts[peer].router], vec![hosts[peer].local.ip()]);
            let location = Location { is_outbound_only: router.nat != Nat::Cloud, local, ..Location::default() };
            hosts[own].paths.insert(peer, Path::new((router.public, PORT).into(), location, rng.random()));
        }
        Self { now: Mono(0), rng, loss, routers, hosts }
    }

    /// The host that gets a datagram, and the source that it sees.
    fn datagram(&mut self, from: usize, to: SocketAddr) -> Option<(usize, SocketAddr)> {
        let (site, now) = (self.hosts[from].router, self.now);
        if let Some(neighbour) = self.hosts.iter().position(|host| (host.router, host.local) == (site, to)) {
            return Some((neighbour, self.hosts[from].local));
        }
        let router = &mut self.routers[site];
        let known = router.flows.get(&(from, to)).filter(|(_, until)| now < *until).map(|(port, _)| *port);
        let port = known.unwrap_or_else(|| match router.nat {
            Nat::Cloud => PORT,
            Nat::Home => 5000 + from as u16,
            Nat::Random => self.rng.random_range(10_000..60_000),
        });
        router.flows.insert((from, to), (port, now + FLOW_TIMEOUT));
        let source = SocketAddr::new(router.public, port);
        // No router turns a packet back into its own network.
        let other = self.routers.iter().position(|router| router.public == to.ip()).filter(|other| *other != site)?;
        let admits = |host: usize| match self.routers[other].nat {
            Nat::Cloud => to.port() == PORT,
            Nat::Home | Nat::Random => self.routers[other]
                .flows
                .get(&(host, source))
                .is_some_and(|(port, until)| *port == to.port() && now < *until),
        };
        Some(((0..self.hosts.len()).find(|host| self.hosts[*host].router == other && admits(*host))?, source))
    }

    /// The route by which `to` sees the packet arrive, if it does. Others cannot open it.
    fn send(&mut self, from: usize, to: usize, route: Route) -> Option<Route> {
        match route {
            Route::Direct(address) => {
                let (receiver, source) = self.datagram(from, address)?;
                (receiver == to && self.hosts[to].is_up && !self.rng.random_bool(self.loss))
                    .then_some(Route::Direct(source))
            }
            Route::Relay(relay) => {
                let hops = [(from, relay.0 as usize), (relay.0 as usize, to)];
                hops.into_iter().try_fold(route, |_, (one, next)| {
                    let direct = Some(self.route(one, next)).filter(|route| matches!(route, Route::Direct(_)))?;
                    self.send(one, next, direct).map(|_| route)
                })
            }
        }
    }

    fn route(&self, from: usize, to: usize) -> Route {
        self.hosts[from].paths[&to].route()
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + TICK;
            let probes = pairs(self.hosts.len()).flat_map(|(from, to)| self.probes(from, to));
            let mut queue: VecDeque<_> = probes.collect();
            while let Some((from, to, route, message)) = queue.pop_front() {
                let Some(arrived) = self.send(from, to, route) else { continue };
                let (now, host) = (self.now, &mut self.hosts[to]);
                let Some(path) = host.paths.get_mut(&from) else { continue };
                path.learn(now, arrived);
                match message {
                    Message::Ping { id, public } => {
                        public.into_iter().for_each(|address| path.learn(now, Route::Direct(address)));
                        let seen = if let Route::Direct(source) = arrived { Some(source) } else { None };
                        queue.push_back((to, from, arrived, Message::Pong { id, seen }));
                    }
                    Message::Pong { id, seen } => {
                        path.reply(now, id);
                        host.seen_by.extend(seen.map(|address| (from, address)));
                    }
                }
            }
        }
    }

    fn probes(&mut self, from: usize, to: usize) -> Vec<(usize, usize, Route, Message)> {
        let (now, host) = (self.now, &mut self.hosts[from]);
        let relays = host.paths.iter().filter(|(peer, path)| **peer != to && path.can_relay(now));
        let relays: Vec<NodeId> = relays.map(|(peer, _)| NodeId(*peer as u128)).collect();
        let Some(path) = host.paths.get_mut(&to).filter(|_| host.is_up) else { return Vec::new() };
        let ping = |Probe { id, route }| {
            let public =
                if let Route::Relay(relay) = route { host.seen_by.get(&(relay.0 as usize)).copied() } else { None };
            (from, to, route, Message::Ping { id, public })
        };
        path.probes(now, &|| relays.clone()).into_iter().map(ping).collect()
    }

    /// The pairs of running hosts whose packets do not arrive.
    fn broken(&mut self) -> Vec<(usize, usize)> {
        let loss = std::mem::take(&mut self.loss);
        let is_broken = |(from, to): &(usize, usize)| {
            self.hosts[*from].is_up && self.hosts[*to].is_up && self.send(*from, *to, self.route(*from, *to)).is_none()
        };
        let broken = pairs(SITES.iter().map(|(_, count)| usize::from(*count)).sum()).filter(is_broken).collect();
        self.loss = loss;
        broken
    }
}

fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |one| (0..count).filter(move |other| *other != one).map(move |other| (one, other)))
}

/// Hosts 0 to 2 are reachable, 3 and 4 share a router, 5 has one of its own, and 6 gets a new port for each flow.
const SITES: [(Nat, u8); 6] =
    [(Nat::Cloud, 1), (Nat::Cloud, 1), (Nat::Cloud, 1), (Nat::Home, 2), (Nat::Home, 1), (Nat::Random, 1)];

fn settled(seed: u64) -> Internet {
    let mut internet = Internet::new(seed, if seed.is_multiple_of(2) { 0.0 } else { 0.02 }, &SITES);
    internet.run(Duration::from_secs(30));
    assert_eq!(internet.broken(), [], "seed {seed}");
    internet
}

#[test]
fn every_pair_finds_its_best_path_and_keeps_it() {
    for seed in 0..50 {
        let mut internet = settled(seed);
        internet.run(Duration::from_secs(120));
        assert_eq!(internet.broken(), [], "seed {seed}");
        assert_eq!(internet.route(3, 4), Route::Direct(internet.hosts[4].local), "seed {seed}");
        let is_relayed = |(from, to): &(usize, usize)| matches!(internet.route(*from, *to), Route::Relay(_));
        let relayed: Vec<_> = pairs(7).filter(is_relayed).collect();
        assert_eq!(relayed, [(3, 6), (4, 6), (5, 6), (6, 3), (6, 4), (6, 5)], "seed {seed}");
    }
}

#[test]
fn traffic_resumes_within_ten_seconds_of_losing_a_relay() {
    for seed in 0..50 {
        let mut internet = settled(seed);
        for _ in 0..2 {
            let Route::Relay(relay) = internet.route(6, 3) else { panic!("seed {seed}: not relayed") };
            internet.hosts[relay.0 as usize].is_up = false;
            internet.run(Duration::from_secs(10));
            assert_eq!(internet.broken(), [], "seed {seed}");
        }
    }
}

#[test]
fn paths_follow_a_new_public_address_and_a_nat_that_becomes_passable() {
    for seed in 0..50 {
        let mut internet = settled(seed);
        internet.routers[3].public = [203, 0, 113, 9].into();
        internet.routers[5].nat = Nat::Home;
        [3, 5].into_iter().for_each(|router| internet.routers[router].flows.clear());
        internet.run(Duration::from_secs(60));
        assert_eq!(internet.broken(), [], "seed {seed}");
        assert!(pairs(7).all(|(from, to)| matches!(internet.route(from, to), Route::Direct(_))), "seed {seed}");
    }
}
