//! Asks the kernel whether the host's rules have changed, without starting a process.
//!
//! Constants are from include/uapi/linux/netfilter/nf_tables.h and netfilter_ipv4/ip_tables.h.

use super::legacy;
use crate::netfilter::Netfilter;
use crate::nfnetlink::{attribute, attributes, find, message, nested};
use crate::rules::host::STAMP;
use socket2::{Domain, Socket, Type};
use std::io;
use std::os::fd::AsRawFd;
use swarm_model::model::Family;

const GET_RULES: u16 = 10 << 8 | 7;
const GET_ELEMENTS: u16 = 10 << 8 | 13;
const GET_GENERATION: u16 = 10 << 8 | 16;
/// `IPT_SO_GET_INFO`, and the size of `struct ipt_getinfo`. Both are the same for IPv6.
const GET_INFO: libc::c_int = 64;
const INFO_BYTES: usize = 84;

/// Differs after a change of the rules.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Counts the transactions of nftables.
    generation: Option<u32>,
    /// iptables-legacy has no such counter. These are the size of its filter tables and the offsets of their chains.
    legacy: [Option<[u8; INFO_BYTES]>; 2],
}

impl Version {
    /// Accounts for one transaction of ours, so that only those of others make a difference.
    pub fn advance(&mut self) {
        self.generation = self.generation.map(|generation| generation.wrapping_add(1));
    }
}

/// Of the calling thread's namespace, which must be that of `netfilter`. What cannot be read is left out.
pub(crate) fn version(netfilter: &Netfilter) -> Version {
    let mut generation = None;
    let request = message(GET_GENERATION, libc::NLM_F_ACK, libc::AF_UNSPEC, &[]);
    let _ = netfilter.exchange(&request, |_, body| generation = nested(body, &[1]).map(u32::from_be_bytes));
    Version { generation, legacy: Family::BOTH.map(legacy_info) }
}

fn legacy_info(family: Family) -> Option<[u8; INFO_BYTES]> {
    if !legacy::is_loaded(family) {
        return None;
    }
    let socket = Socket::new(family.pick(Domain::IPV4, Domain::IPV6), Type::DGRAM, None).ok()?;
    let (mut info, mut length) = ([0; INFO_BYTES], INFO_BYTES as libc::socklen_t);
    info[..6].copy_from_slice(b"filter");
    let level = family.pick(libc::IPPROTO_IP, libc::IPPROTO_IPV6);
    // SAFETY: the socket is open, and the kernel reads and writes at most `length` bytes of `info`.
    let result =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, GET_INFO, info.as_mut_ptr().cast(), &raw mut length) };
    (result == 0).then_some(info)
}

/// Whether a host table has at least `rules` rules, and `stamp` as its only stamp.
pub(crate) fn is_intact(
    netfilter: &Netfilter,
    family: Family,
    table: &str,
    rules: usize,
    stamp: u32,
) -> io::Result<bool> {
    let family = family.pick(libc::NFPROTO_IPV4, libc::NFPROTO_IPV6);
    let name = |kind, name: &str| attribute(kind, format!("{name}\0").as_bytes());
    let (mut found, mut stamps) = (0, Vec::new());
    netfilter.exchange(&message(GET_RULES, libc::NLM_F_DUMP, family, &name(1, table)), |_, _| found += 1)?;
    let request = message(GET_ELEMENTS, libc::NLM_F_DUMP, family, &[name(1, table), name(2, STAMP)].concat());
    let listed = netfilter.exchange(&request, |_, body| {
        let elements = find(body, 3).into_iter().flat_map(attributes);
        stamps.extend(elements.filter_map(|(.., element)| nested(element, &[1, 1])).map(u32::from_ne_bytes));
    });
    match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        listed => listed.map(|()| found >= rules && stamps == [stamp]),
    }
}
