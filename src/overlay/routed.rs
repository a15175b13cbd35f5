//! A routed network: the host's routes to its tasks, and the probes that decide which peers need no tunnel.
//!
//! A probe is an echo request from a local task's address to a remote task's, sent the direct way. The network's rules on
//! both hosts keep it from the tasks themselves. So it is dropped wherever their packets would be, as by a cloud that
//! checks source addresses. Each host decides for its own direction.

use crate::api::Net;
use crate::error::{FabricError, Result};
use crate::names::UPLINK;
use crate::netlink::{Link, Netlink, Route};
use crate::netns::Netns;
use crate::network::Host;
use socket2::{Domain, Protocol, Socket, Type};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use swarm_model::model::Family;

/// The host's routing tables: for its own tasks, which a routing daemon can announce, and for those of its neighbours.
pub(crate) const TASK_TABLE: u32 = 4789;
pub(crate) const PEER_TABLE: u32 = 4790;
/// Tells probes from other echo requests.
pub(crate) const SEQUENCE: u16 = u16::MAX;
/// A path is used for this long after its last reply. Probes are a second apart.
const PROOF: Duration = Duration::from_secs(4);
/// ICMP type and code.
const ECHO_REQUEST: u16 = 0x0800;
/// Of an IPv4 header without options.
const IP_HEADER_BYTES: usize = 20;

/// A next hop of the host.
pub(crate) type Neighbour = (IpAddr, Link);

pub(crate) struct Routed {
    /// Bound to the uplink. Replies may come through the tunnel, so another socket reads them.
    sender: Socket,
    receiver: Socket,
    round: u16,
    /// When each peer last replied, by slot.
    replied: BTreeMap<u32, Instant>,
    /// The host's routes, by table and address. The next hop of those of an earlier daemon is unknown.
    routes: BTreeMap<(u32, IpAddr), Option<(IpAddr, u32)>>,
}

impl Routed {
    pub async fn open(host: &Host<'_>, net: &Net, place: &Netns) -> Result<Self> {
        let gateway = net.gateway(Family::V4).unwrap_or(Family::V4.unspecified());
        let open = || -> io::Result<(Socket, Socket)> {
            let raw = || Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4));
            let (sender, receiver) = (raw()?, raw()?);
            sender.bind(&SocketAddr::new(gateway, 0).into())?;
            sender.bind_device(Some(UPLINK.as_bytes()))?;
            Ok((sender, receiver))
        };
        let failed = |source| FabricError::Socket { what: "open the sockets that probe direct paths".into(), source };
        let (sender, receiver) = place.enter(open)?.map_err(failed)?;
        let mut routes = BTreeMap::new();
        for table in [TASK_TABLE, PEER_TABLE] {
            let found = host.netlink.marked_routes(Family::V4, table).await?.into_iter();
            routes.extend(found.filter(|(_, metric)| *metric == net.overlay_id).map(|(addr, _)| ((table, addr), None)));
        }
        Ok(Self { sender, receiver, round: rand::random(), replied: BTreeMap::new(), routes })
    }

    /// Whether the direct path to the peer in `slot` works.
    pub fn reaches(&self, slot: u32) -> bool {
        self.replied.contains_key(&slot)
    }

    /// Reads the replies to the last round, and sends the next with packets of `mtu` bytes. `remote` are the addresses on
    /// other nodes, with their slots. Returns whether [`Self::reaches`] has changed.
    pub fn probe(&mut self, now: Instant, remote: &BTreeMap<IpAddr, u32>, mtu: usize) -> bool {
        let before = Vec::from_iter(self.replied.keys().copied());
        let mut head = [0; IP_HEADER_BYTES + 8];
        while (&self.receiver).read(&mut head).is_ok() {
            let [.., a, b, c, d, _, _, _, _, kind, _, _, _, _, _, high, low] = head;
            if kind == 0 && u16::from_be_bytes([high, low]) == SEQUENCE {
                self.replied.extend(remote.get(&IpAddr::from([a, b, c, d])).map(|slot| (*slot, now)));
            }
        }
        self.replied.retain(|_, at| now < *at + PROOF);
        // A new ID each time, so that conntrack does not keep translating to the address of a task that has gone.
        self.round = self.round.wrapping_add(1);
        // The sequence number is all ones, which adds nothing to the checksum (RFC 1071).
        let (sum, carry) = ECHO_REQUEST.overflowing_add(self.round);
        let mut request =
            [ECHO_REQUEST, !(sum + u16::from(carry)), self.round, SEQUENCE].map(u16::to_be_bytes).concat();
        request.resize(mtu - IP_HEADER_BYTES, 0);
        let targets: BTreeMap<u32, IpAddr> =
            remote.iter().filter(|(at, _)| at.is_ipv4()).map(|(at, slot)| (*slot, *at)).collect();
        for target in targets.into_values() {
            // A probe that cannot be sent gets no reply.
            let _ = self.sender.send_to(&request, &SocketAddr::new(target, 0).into());
        }
        !self.replied.keys().eq(&before)
    }

    /// Brings the host's routes of the network `overlay_id` to `wanted`, by table and address.
    pub async fn sync(
        &mut self,
        host: &Netlink,
        overlay_id: u32,
        wanted: BTreeMap<(u32, IpAddr), &Neighbour>,
    ) -> Result<()> {
        for key @ (table, addr) in Vec::from_iter(self.routes.keys().filter(|key| !wanted.contains_key(key)).copied()) {
            host.unroute_marked(addr, table, overlay_id).await?;
            self.routes.remove(&key);
        }
        if wanted.keys().any(|key| self.routes.get(key).is_none_or(Option::is_none)) {
            host.rule_all(Family::V4, TASK_TABLE).await?;
            host.rule_all(Family::V4, PEER_TABLE).await?;
        }
        for (key @ (table, addr), (via, link)) in wanted {
            if self.routes.get(&key) != Some(&Some((*via, link.index))) {
                host.route(Route { table, metric: Some(overlay_id), ..Route::via(addr, *via, link) }).await?;
                self.routes.insert(key, Some((*via, link.index)));
            }
        }
        Ok(())
    }

    /// Has all routes written again by the next [`Self::sync`]: the kernel drops them when their link goes down.
    pub fn distrust_routes(&mut self) {
        self.routes.values_mut().for_each(|hop| *hop = None);
    }
}

/// Removes the host's routes of these networks, routed or not, and the rules of the tables once those are empty.
pub(crate) async fn purge(host: &Netlink, overlay_ids: &[u32]) -> Result<()> {
    let mut is_used = false;
    for table in [TASK_TABLE, PEER_TABLE] {
        for (addr, metric) in host.marked_routes(Family::V4, table).await? {
            match overlay_ids.contains(&metric) {
                true => host.unroute_marked(addr, table, metric).await?,
                false => is_used = true,
            }
        }
    }
    for table in [TASK_TABLE, PEER_TABLE].into_iter().filter(|_| !is_used) {
        host.unrule_all(Family::V4, table).await?;
    }
    Ok(())
}
