//! Forgets tracked connections of addresses that are gone, so that what comes next is not sent to
//! them (ctnetlink: include/uapi/linux/netfilter/nfnetlink_conntrack.h in the kernel).
//!
//! The kernel can filter by whole tuples only; so the table is listed and each match is deleted by its
//! own tuple and id. One namespace holds the connections of one network on one node; the host's holds
//! those to its ports.

use crate::error::{FabricError, Result};
use crate::netfilter::Netfilter;
use crate::nfnetlink::{attributes, find, message, nested};
use crate::rules::numbered;
use std::net::{self, IpAddr};
use swarm_model::model::Protocol;

/// `NFNL_SUBSYS_CTNETLINK << 8` with `IPCTNL_MSG_CT_NEW`, `_GET`, `_DELETE`, `_GET_STATS`.
const CT_NEW: u16 = 0x0100;
const CT_GET: u16 = 0x0101;
const CT_DELETE: u16 = 0x0102;
const CT_GET_STATS: u16 = 0x0105;
const CTA_STATS_GLOBAL_ENTRIES: u16 = 1;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ID: u16 = 12;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_IP_V6_DST: u16 = 4;
/// `CTA_PROTOINFO`, in that `_TCP`, in that `_STATE`.
const TCP_STATE: [u16; 3] = [4, 1, 1];
const SYN_SENT: u8 = 1;
const ESTABLISHED: u8 = 3;

/// A tracked connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tracked {
    pub id: u32,
    pub client: IpAddr,
    /// Where it was sent to, and who answers. Ports are 0 where there are none.
    pub asked: net::SocketAddr,
    pub answers: net::SocketAddr,
    /// `None`: one without ports.
    pub protocol: Option<Protocol>,
    pub tcp_state: Option<u8>,
}

impl Tracked {
    /// Neither end has begun to close it, as far as that can be seen.
    pub fn is_open(&self) -> bool {
        self.protocol.is_some() && self.tcp_state.is_none_or(|state| state <= ESTABLISHED)
    }

    /// Its next packet may as well go to another task.
    pub fn can_move(&self) -> bool {
        self.protocol == Some(Protocol::Udp) || self.tcp_state == Some(SYN_SENT)
    }
}

/// One end of a tuple, by the kinds of its attributes.
fn end(tuple: &[u8], [v4, v6, port]: [u16; 3]) -> Option<net::SocketAddr> {
    let v6 = || nested::<16>(tuple, &[CTA_TUPLE_IP, v6]).map(IpAddr::from);
    let addr = nested::<4>(tuple, &[CTA_TUPLE_IP, v4]).map(IpAddr::from).or_else(v6)?;
    Some((addr, nested(tuple, &[CTA_TUPLE_PROTO, port]).map_or(0, u16::from_be_bytes)).into())
}

fn entry(attrs: &[u8]) -> Option<Tracked> {
    const SOURCE: [u16; 3] = [CTA_IP_V4_SRC, CTA_IP_V6_SRC, CTA_PROTO_SRC_PORT];
    let (orig, reply) = (find(attrs, CTA_TUPLE_ORIG)?, find(attrs, CTA_TUPLE_REPLY)?);
    Some(Tracked {
        id: u32::from_be_bytes(nested(attrs, &[CTA_ID])?),
        client: end(orig, SOURCE)?.ip(),
        asked: end(orig, [CTA_IP_V4_DST, CTA_IP_V6_DST, CTA_PROTO_DST_PORT])?,
        answers: end(reply, SOURCE)?,
        protocol: numbered(u8::from_be_bytes(nested(orig, &[CTA_TUPLE_PROTO, CTA_PROTO_NUM])?).into()),
        tcp_state: nested(attrs, &TCP_STATE).map(u8::from_be_bytes),
    })
}

/// The request that deletes an entry. It names the reply tuple: the client may have reused its port since the listing, and
/// the new connection then has the same original tuple and often the same ID, which is a hash of that and a memory address.
fn deletion(tracked: &Tracked, attrs: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    for (_, whole, _) in attributes(attrs).filter(|(k, ..)| [CTA_TUPLE_REPLY, CTA_ID].contains(k)) {
        name.extend_from_slice(whole);
        name.resize(name.len().next_multiple_of(4), 0);
    }
    let family = if tracked.client.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    message(CT_DELETE, libc::NLM_F_ACK, family, &name)
}

/// Whether the namespace is known to have no entry. The kernel's count includes those that are not in the table yet.
fn is_empty(netfilter: &Netfilter) -> bool {
    let (mut count, request) = (None, message(CT_GET_STATS, libc::NLM_F_ACK, libc::AF_UNSPEC, &[]));
    let counted = netfilter.exchange(&request, |_, stats| count = nested(stats, &[CTA_STATS_GLOBAL_ENTRIES]));
    counted.is_ok() && count == Some([0; 4])
}

/// Shows `see` each connection of a namespace.
pub(crate) fn list(netfilter: &Netfilter, mut see: impl FnMut(&Tracked)) -> Result<()> {
    forget(netfilter, |tracked| {
        see(tracked);
        false
    })
    .map(drop)
}

/// Deletes the connections of a namespace that `gone` picks; returns how many.
pub(crate) fn forget(netfilter: &Netfilter, mut gone: impl FnMut(&Tracked) -> bool) -> Result<usize> {
    let err = |source| FabricError::Socket { what: "list conntrack entries".into(), source };
    // A listing walks the hash table that all namespaces share, which takes milliseconds even if it finds nothing.
    if is_empty(netfilter) {
        return Ok(0);
    }
    let mut deletions = Vec::new();
    netfilter
        .exchange(&message(CT_GET, libc::NLM_F_DUMP, libc::AF_UNSPEC, &[]), |kind, attrs| {
            if kind == CT_NEW
                && let Some(tracked) = entry(attrs)
                && gone(&tracked)
            {
                deletions.push(deletion(&tracked, attrs));
            }
        })
        .map_err(err)?;
    for deletion in &deletions {
        match netfilter.exchange(deletion, |_, _| {}) {
            // It ended by itself in the meantime.
            Err(e) if e.raw_os_error() == Some(libc::ENOENT) => {}
            other => other.map_err(err)?,
        }
    }
    Ok(deletions.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netns::Netns;
    use crate::nfnetlink::{self, exchange};
    use crate::nft;
    use std::net::{Ipv4Addr, UdpSocket};

    #[test]
    fn connections_of_an_address_are_forgotten_and_others_stay() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("ns");
        let place = Netns::create(&path).expect("a namespace: these tests need root");
        let netfilter = Netfilter::open(&place).expect("a socket");
        nft::apply(
            &place,
            "a test",
            "table ip t { chain c { type filter hook output priority 0; ct state new accept; }; }",
        )
        .expect("rules");
        assert!(is_empty(&netfilter));
        place
            .enter(|| {
                std::process::Command::new("ip").args(["link", "set", "lo", "up"]).status().expect("ip");
                let socket = UdpSocket::bind("127.0.0.1:0").expect("bind");
                for to in ["127.0.0.2:9", "127.0.0.3:9"] {
                    socket.send_to(b"x", to).expect("sent");
                }
            })
            .expect("entered");
        let gone = Ipv4Addr::new(127, 0, 0, 2);
        assert_eq!(forget(&netfilter, |a| a.answers.ip() == gone).expect("forgotten"), 1);
        assert_eq!(forget(&netfilter, |a| a.answers.ip() == gone).expect("forgotten"), 0);
        let other = |c: &Tracked| {
            c.asked == ([127, 0, 0, 3], 9).into() && c.answers.port() == 9 && c.protocol == Some(Protocol::Udp)
        };
        assert_eq!(forget(&netfilter, other).expect("forgotten"), 1);
        Netns::remove(&path).expect("removed");
    }

    #[test]
    fn a_late_deletion_spares_a_new_connection_from_the_same_port_to_another_task() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("ns");
        let place = Netns::create(&path).expect("a namespace: these tests need root");
        let netfilter = Netfilter::open(&place).expect("a socket");
        let up = || std::process::Command::new("ip").args(["link", "set", "lo", "up"]).status().expect("ip");
        place.enter(up).expect("entered");
        let client = place.enter(|| UdpSocket::bind("127.0.0.1:0")).expect("entered").expect("bind");
        let connect = |task: &str| {
            forget(&netfilter, |_| true).expect("forgotten");
            let chain = format!("chain c {{ type nat hook output priority -100; udp dport 9 dnat to {task}; }}");
            nft::apply(&place, "a test", &format!("flush ruleset\ntable ip t {{ {chain}; }}")).expect("rules");
            client.send_to(b"x", "127.0.0.2:9").expect("sent");
        };
        connect("127.0.0.3");
        let (socket, mut late) = (place.enter(nfnetlink::open).expect("entered").expect("a socket"), Vec::new());
        exchange(&socket, &message(CT_GET, libc::NLM_F_DUMP, libc::AF_UNSPEC, &[]), |_, attrs| {
            // Without the ID, as if the kernel had given the same one again.
            let tuples = attributes(attrs).filter(|(kind, ..)| *kind != CTA_ID);
            let tuples: Vec<u8> = tuples.flat_map(|(kind, _, payload)| nfnetlink::attribute(kind, payload)).collect();
            late = deletion(&entry(attrs).expect("an entry"), &tuples);
        })
        .expect("listed");
        connect("127.0.0.4");
        let result = exchange(&socket, &late, |_, _| {}).map_err(|error| error.raw_os_error());
        Netns::remove(&path).expect("removed");
        assert_eq!(result, Err(Some(libc::ENOENT)));
    }

    #[test]
    fn cut_off_entries_are_refused_without_panic() {
        for length in 0..64usize {
            assert!(entry(&vec![length as u8; length]).is_none());
        }
    }
}
