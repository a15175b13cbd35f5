//! Forgets tracked connections of addresses that are gone, so that what comes next is not sent to
//! them (ctnetlink: include/uapi/linux/netfilter/nfnetlink_conntrack.h in the kernel).
//!
//! The kernel can filter by whole tuples only; so the table is listed and each match is deleted by its
//! own tuple and id. One namespace holds the connections of one network on one node; the host's holds
//! those to its ports.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::rules::numbered;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use rtnetlink::sys::{Socket, SocketAddr};
use std::io;
use std::net::{self, IpAddr};
use swarm_core::model::Protocol;

/// `NFNL_SUBSYS_CTNETLINK << 8` with `IPCTNL_MSG_CT_NEW`, `_GET`, `_DELETE`.
const CT_NEW: u16 = 0x0100;
const CT_GET: u16 = 0x0101;
const CT_DELETE: u16 = 0x0102;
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
/// Bits of an attribute's type that are flags.
const NLA_TYPE_MASK: u16 = 0x3fff;
/// Bytes of nlmsghdr and of nfgenmsg.
const HEADER: usize = 16;
const GENMSG: usize = 4;
/// Messages of one listing before we give up: the kernel ends it itself long before.
const MESSAGES_MAX: usize = 4 << 20;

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

fn u16_at(b: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(b.get(at..at + 2)?.try_into().ok()?))
}

fn u32_at(b: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(b.get(at..at + 4)?.try_into().ok()?))
}

/// The attributes of `bytes`: type, whole attribute, payload.
fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8], &[u8])> {
    std::iter::from_fn(move || {
        let length = usize::from(u16_at(bytes, 0)?);
        let kind = u16_at(bytes, 2)? & NLA_TYPE_MASK;
        let whole = bytes.get(..length).filter(|_| length >= 4)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or(&[]);
        Some((kind, whole, &whole[4..]))
    })
}

fn find(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(k, ..)| *k == kind).map(|(.., payload)| payload)
}

fn nested<const N: usize>(bytes: &[u8], kinds: &[u16]) -> Option<[u8; N]> {
    kinds.iter().try_fold(bytes, |bytes, kind| find(bytes, *kind))?.try_into().ok()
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

/// The request that deletes an entry.
fn deletion(tracked: &Tracked, attrs: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    for (_, whole, _) in attributes(attrs).filter(|(k, ..)| [CTA_TUPLE_ORIG, CTA_ID].contains(k)) {
        name.extend_from_slice(whole);
        name.resize(name.len().next_multiple_of(4), 0);
    }
    let family = if tracked.client.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    message(CT_DELETE, (libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16, family, &name)
}

fn message(kind: u16, flags: u16, family: libc::c_int, body: &[u8]) -> Vec<u8> {
    let mut m = Vec::with_capacity(HEADER + GENMSG + body.len());
    m.extend(((HEADER + GENMSG + body.len()) as u32).to_ne_bytes());
    m.extend(kind.to_ne_bytes());
    m.extend(flags.to_ne_bytes());
    m.extend([0; 8]);
    m.extend([family as u8, 0, 0, 0]);
    m.extend(body);
    m
}

/// Sends `request` and hands each answer to `each`: its type and what follows nfgenmsg.
fn exchange(socket: &Socket, request: &[u8], mut each: impl FnMut(u16, &[u8])) -> io::Result<()> {
    socket.send(request, 0)?;
    for _ in 0..MESSAGES_MAX {
        let (bytes, _) = socket.recv_from_full()?;
        let mut rest = bytes.as_slice();
        while let (Some(length), Some(kind)) = (u32_at(rest, 0), u16_at(rest, 4)) {
            let length = length as usize;
            let Some(body) = rest.get(HEADER..length) else { return Err(io::ErrorKind::InvalidData.into()) };
            match i32::from(kind) {
                libc::NLMSG_DONE => return Ok(()),
                libc::NLMSG_ERROR => {
                    return match u32_at(body, 0).unwrap_or(0) as i32 {
                        0 => Ok(()),
                        code => Err(io::Error::from_raw_os_error(-code)),
                    };
                }
                _ => each(kind, body.get(GENMSG..).unwrap_or(&[])),
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or(&[]);
        }
    }
    Err(io::Error::other("the listing of connections does not end"))
}

/// Shows `see` each connection of `place`.
pub(crate) fn list(place: &Netns, mut see: impl FnMut(&Tracked)) -> Result<()> {
    forget(place, |tracked| {
        see(tracked);
        false
    })
    .map(drop)
}

/// Deletes the connections of `place` that `gone` picks; returns how many.
pub(crate) fn forget(place: &Netns, mut gone: impl FnMut(&Tracked) -> bool) -> Result<usize> {
    let err = |source| FabricError::Socket { what: "go through the tracked connections".into(), source };
    let open = || {
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(socket)
    };
    let socket = place.enter(open)?.map_err(err)?;
    let mut deletions = Vec::new();
    let dump = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;
    exchange(&socket, &message(CT_GET, dump, libc::AF_UNSPEC, &[]), |kind, attrs| {
        if kind == CT_NEW
            && let Some(tracked) = entry(attrs)
            && gone(&tracked)
        {
            deletions.push(deletion(&tracked, attrs));
        }
    })
    .map_err(err)?;
    for deletion in &deletions {
        match exchange(&socket, deletion, |_, _| {}) {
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
    use crate::nft;
    use std::net::{Ipv4Addr, UdpSocket};

    #[test]
    fn connections_of_an_address_are_forgotten_and_others_stay() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("ns");
        let place = Netns::create(&path).expect("a namespace: these tests need root");
        nft::apply(
            &place,
            "a test",
            "table ip t { chain c { type filter hook output priority 0; ct state new accept; }; }",
        )
        .expect("rules");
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
        assert_eq!(forget(&place, |a| a.answers.ip() == gone).expect("forgotten"), 1);
        assert_eq!(forget(&place, |a| a.answers.ip() == gone).expect("forgotten"), 0);
        let other = |c: &Tracked| {
            c.asked == ([127, 0, 0, 3], 9).into() && c.answers.port() == 9 && c.protocol == Some(Protocol::Udp)
        };
        assert_eq!(forget(&place, other).expect("forgotten"), 1);
        Netns::remove(&path).expect("removed");
    }

    #[test]
    fn cut_off_entries_are_refused_without_panic() {
        for length in 0..64usize {
            assert!(entry(&vec![length as u8; length]).is_none());
        }
    }
}
