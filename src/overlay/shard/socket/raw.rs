//! What the kernel's socket calls take and give, as values on the stack.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::AsRawFd;

/// Sets an option that is a number.
pub(super) fn set(
    socket: &impl AsRawFd,
    level: libc::c_int,
    option: libc::c_int,
    value: libc::c_int,
) -> io::Result<()> {
    let bytes = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the address and the size are those of `value`, which outlives the call.
    let code = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), bytes) };
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// What the kernel has dropped for the socket's filter or full buffer. It wraps; 0 when it cannot be had.
pub(super) fn drops(socket: &impl AsRawFd) -> u32 {
    let [.., drops] = get::<{ libc::SK_MEMINFO_DROPS as usize + 1 }>(socket, libc::SOL_SOCKET, libc::SO_MEMINFO);
    drops
}

/// The first counters of an option that is a row of them; zeros when it cannot be had.
pub(super) fn get<const N: usize>(socket: &impl AsRawFd, level: libc::c_int, option: libc::c_int) -> [u32; N] {
    let mut counters = [0; N];
    let mut bytes = size_of_val(&counters) as libc::socklen_t;
    // SAFETY: the address and the size are those of `counters`, which outlives the call.
    unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, counters.as_mut_ptr().cast(), &raw mut bytes) };
    counters
}

/// One control message with a number in it (cmsg(3)), as the kernel lays it out.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub(super) struct Ancillary<T> {
    bytes: usize,
    level: libc::c_int,
    kind: libc::c_int,
    value: T,
}

impl<T> Ancillary<T> {
    pub fn udp(kind: libc::c_int, value: T) -> Self {
        Self { bytes: std::mem::offset_of!(Self, value) + size_of::<T>(), level: libc::SOL_UDP, kind, value }
    }

    pub fn value_of_udp(self, kind: libc::c_int) -> Option<T> {
        (self.level == libc::SOL_UDP && self.kind == kind).then_some(self.value)
    }
}

/// All that the header of one message points to.
#[derive(Clone, Copy)]
pub(super) struct Parts<T> {
    pub addr: (RawAddr, libc::socklen_t),
    pub data: libc::iovec,
    pub ancillary: Option<Ancillary<T>>,
}

impl<T> Parts<T> {
    pub const EMPTY: Self = Self {
        addr: (NO_ADDR, size_of::<RawAddr>() as libc::socklen_t),
        data: libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 },
        ancillary: None,
    };

    /// Good for as long as `self` stays where it is.
    pub fn header(&mut self) -> libc::mmsghdr {
        // SAFETY: mmsghdr is plain data for which all zeroes are a valid value.
        let mut header: libc::mmsghdr = unsafe { std::mem::zeroed() };
        let message = &mut header.msg_hdr;
        (message.msg_name, message.msg_namelen) = ((&raw mut self.addr.0).cast(), self.addr.1);
        (message.msg_iov, message.msg_iovlen) = (&raw mut self.data, 1);
        if let Some(ancillary) = &mut self.ancillary {
            message.msg_controllen = size_of_val(ancillary) as _;
            message.msg_control = std::ptr::from_mut(ancillary).cast();
        }
        header
    }
}

/// A socket address as the kernel wants it.
#[derive(Clone, Copy)]
#[repr(C)]
pub(super) union RawAddr {
    v4: libc::sockaddr_in,
    v6: libc::sockaddr_in6,
}

const NO_ADDR: RawAddr = RawAddr {
    v6: libc::sockaddr_in6 {
        sin6_family: 0,
        sin6_port: 0,
        sin6_flowinfo: 0,
        sin6_addr: libc::in6_addr { s6_addr: [0; 16] },
        sin6_scope_id: 0,
    },
};

pub(super) fn to_raw(addr: SocketAddr, v6_socket: bool) -> (RawAddr, libc::socklen_t) {
    let v6 = match addr {
        SocketAddr::V4(a) if !v6_socket => {
            let v4 = libc::sockaddr_in {
                sin_family: libc::AF_INET as libc::sa_family_t,
                sin_port: a.port().to_be(),
                sin_addr: libc::in_addr { s_addr: u32::from(*a.ip()).to_be() },
                sin_zero: [0; 8],
            };
            return (RawAddr { v4 }, size_of::<libc::sockaddr_in>() as libc::socklen_t);
        }
        SocketAddr::V4(a) => SocketAddrV6::new(a.ip().to_ipv6_mapped(), a.port(), 0, 0),
        SocketAddr::V6(a) => a,
    };
    let v6 = libc::sockaddr_in6 {
        sin6_family: libc::AF_INET6 as libc::sa_family_t,
        sin6_port: v6.port().to_be(),
        sin6_flowinfo: 0,
        sin6_addr: libc::in6_addr { s6_addr: v6.ip().octets() },
        sin6_scope_id: v6.scope_id(),
    };
    (RawAddr { v6 }, size_of::<libc::sockaddr_in6>() as libc::socklen_t)
}

pub(super) fn from_raw(raw: &RawAddr) -> Option<SocketAddr> {
    // SAFETY: the family is at the same place in both forms, and all bytes are initialised.
    let family = libc::c_int::from(unsafe { raw.v4.sin_family });
    match family {
        libc::AF_INET => {
            // SAFETY: the family says that the kernel wrote a sockaddr_in.
            let v4 = unsafe { raw.v4 };
            let ip = Ipv4Addr::from(u32::from_be(v4.sin_addr.s_addr));
            Some(SocketAddr::V4(SocketAddrV4::new(ip, u16::from_be(v4.sin_port))))
        }
        libc::AF_INET6 => {
            // SAFETY: the family says that the kernel wrote a sockaddr_in6.
            let v6 = unsafe { raw.v6 };
            let ip = Ipv6Addr::from(v6.sin6_addr.s6_addr);
            let port = u16::from_be(v6.sin6_port);
            Some(match ip.to_canonical() {
                IpAddr::V4(ip) => SocketAddr::V4(SocketAddrV4::new(ip, port)),
                IpAddr::V6(ip) => SocketAddr::V6(SocketAddrV6::new(ip, port, 0, v6.sin6_scope_id)),
            })
        }
        _ => None,
    }
}
