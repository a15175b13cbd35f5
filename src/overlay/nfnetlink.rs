//! Messages to and from netfilter (include/uapi/linux/netfilter/nfnetlink.h in the kernel).

use rtnetlink::sys::{Socket, SocketAddr};
use std::io;

/// Bits of an attribute's type that are flags.
const NLA_TYPE_MASK: u16 = 0x3fff;
/// Bytes of nlmsghdr and of nfgenmsg.
const HEADER: usize = 16;
const GENMSG: usize = 4;
/// Offsets in nlmsghdr.
const FLAGS: usize = 6;
const SEQUENCE: usize = 8;
/// Messages of one listing before we give up: the kernel ends it itself long before.
const MESSAGES_MAX: usize = 4 << 20;

/// Must run in the namespace that it is for.
pub(crate) fn open() -> io::Result<Socket> {
    let socket = Socket::new(libc::NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    Ok(socket)
}

fn u16_at(b: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(b.get(at..at + 2)?.try_into().ok()?))
}

fn u32_at(b: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(b.get(at..at + 4)?.try_into().ok()?))
}

/// The attributes of `bytes`: type, whole attribute, payload.
pub(crate) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8], &[u8])> {
    std::iter::from_fn(move || {
        let length = usize::from(u16_at(bytes, 0)?);
        let kind = u16_at(bytes, 2)? & NLA_TYPE_MASK;
        let whole = bytes.get(..length).filter(|_| length >= 4)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or(&[]);
        Some((kind, whole, &whole[4..]))
    })
}

pub(crate) fn find(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(k, ..)| *k == kind).map(|(.., payload)| payload)
}

pub(crate) fn nested<const N: usize>(bytes: &[u8], kinds: &[u16]) -> Option<[u8; N]> {
    kinds.iter().try_fold(bytes, |bytes, kind| find(bytes, *kind))?.try_into().ok()
}

/// With its padding.
pub(crate) fn attribute(kind: u16, payload: &[u8]) -> Vec<u8> {
    let mut whole = [&(4 + payload.len() as u16).to_ne_bytes(), &kind.to_ne_bytes(), payload].concat();
    whole.resize(whole.len().next_multiple_of(4), 0);
    whole
}

/// A request about resource 0.
pub(crate) fn message(kind: u16, flags: libc::c_int, family: libc::c_int, body: &[u8]) -> Vec<u8> {
    let mut m = Vec::with_capacity(HEADER + GENMSG + body.len());
    m.extend(((HEADER + GENMSG + body.len()) as u32).to_ne_bytes());
    m.extend(kind.to_ne_bytes());
    m.extend(((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes());
    m.extend([0; 8]);
    m.extend([family as u8, 0, 0, 0]);
    m.extend(body);
    m
}

/// Makes one nftables transaction of `messages`, of which only the last is acknowledged. Their sequence numbers count from 1.
pub(crate) fn batch(mut messages: Vec<Vec<u8>>) -> Vec<u8> {
    for (sequence, message) in (1_u32..).zip(&mut messages) {
        message[SEQUENCE..SEQUENCE + 4].copy_from_slice(&sequence.to_ne_bytes());
    }
    if let Some(last) = messages.last_mut() {
        let flags = u16_at(last, FLAGS).unwrap_or(0) | libc::NLM_F_ACK as u16;
        last[FLAGS..FLAGS + 2].copy_from_slice(&flags.to_ne_bytes());
    }
    let [begin, end] = [libc::NFNL_MSG_BATCH_BEGIN, libc::NFNL_MSG_BATCH_END].map(|kind| {
        let mut marker = message(kind as u16, 0, libc::AF_UNSPEC, &[]);
        // Its resource is the subsystem.
        marker[HEADER + 2..].copy_from_slice(&(libc::NFNL_SUBSYS_NFTABLES as u16).to_be_bytes());
        marker
    });
    [begin, messages.concat(), end].concat()
}

/// Reads a response to a [`batch`]: the index of the message that it is about, if any, and that message's result.
pub(crate) fn acknowledgement(response: &[u8]) -> (Option<usize>, io::Result<()>) {
    let code = u32_at(response, HEADER).filter(|_| u16_at(response, 4) == Some(libc::NLMSG_ERROR as u16));
    let result = match code {
        Some(0) => Ok(()),
        Some(code) => Err(io::Error::from_raw_os_error(-(code as i32))),
        None => Err(io::ErrorKind::InvalidData.into()),
    };
    (u32_at(response, SEQUENCE).and_then(|sequence| (sequence as usize).checked_sub(1)), result)
}

/// Sends `request` and hands each answer to `each`, as [`receive`] does.
pub(crate) fn exchange(socket: &Socket, request: &[u8], mut each: impl FnMut(u16, &[u8])) -> io::Result<()> {
    socket.send(request, 0)?;
    for _ in 0..MESSAGES_MAX {
        if receive(socket, &mut each)? {
            return Ok(());
        }
    }
    Err(io::Error::other("the kernel's netlink response has too many messages"))
}

/// Hands each message of one datagram to `each`: its type and what follows nfgenmsg. True: an answer is complete.
pub(crate) fn receive(socket: &Socket, mut each: impl FnMut(u16, &[u8])) -> io::Result<bool> {
    let (bytes, _) = socket.recv_from_full()?;
    let mut rest = bytes.as_slice();
    while let (Some(length), Some(kind)) = (u32_at(rest, 0), u16_at(rest, 4)) {
        let length = length as usize;
        let Some(body) = rest.get(HEADER..length) else { return Err(io::ErrorKind::InvalidData.into()) };
        match i32::from(kind) {
            libc::NLMSG_DONE => return Ok(true),
            libc::NLMSG_ERROR => {
                return match u32_at(body, 0).unwrap_or(0) as i32 {
                    0 => Ok(true),
                    code => Err(io::Error::from_raw_os_error(-code)),
                };
            }
            _ => each(kind, body.get(GENMSG..).unwrap_or(&[])),
        }
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or(&[]);
    }
    Ok(false)
}
