//! TUN devices: opened in a network's namespace, used from wherever the shard runs.
//!
//! Devices are persistent: while the daemon is away they keep their routes, and the next daemon takes
//! them over by name. (tuntap.rst in the kernel's documentation)

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use swarm_core::fabric::Offloads;

const TSO: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO_ECN;
/// Since Linux 6.2, which takes the two only together.
const USO: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_USO4 | libc::TUN_F_USO6;

/// An open device. Each read and write is one frame: a `virtio_net_hdr` and an IP packet. It does not block.
pub(crate) struct Tun {
    pub file: File,
    /// `tso` and `uso` are what it has.
    pub offloads: Offloads,
}

/// Opens or takes over the TUN device `name` in `place`, with those of the `allowed` offloads that the kernel has.
pub(crate) fn open(place: &Netns, name: &str, allowed: Offloads) -> Result<Tun> {
    let tun = place.enter(|| attach(name, allowed))??;
    // SAFETY: TUNSETPERSIST takes an integer and touches no memory of ours.
    cvt(unsafe { libc::ioctl(tun.file.as_raw_fd(), libc::TUNSETPERSIST as _, 1 as libc::c_ulong) })
        .map_err(|source| FabricError::Tun { name: name.into(), what: "keep it", source })?;
    Ok(tun)
}

fn attach(name: &str, allowed: Offloads) -> Result<Tun> {
    let err = |what, source| FabricError::Tun { name: name.into(), what, source };
    let file = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC)
        .open("/dev/net/tun")
        .map_err(|e| err("open /dev/net/tun", e))?;
    // SAFETY: ifreq is plain data for which all zeroes are a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().take(libc::IFNAMSIZ - 1).zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as libc::c_short;
    // SAFETY: the descriptor is open and the request outlives the call; TUNSETIFF reads and
    // writes one ifreq.
    cvt(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF as _, &raw mut request) })
        .map_err(|e| err("attach to it", e))?;
    // SAFETY: TUNSETOFFLOAD takes an integer and touches no memory of ours.
    let set = |mask| cvt(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD as _, libc::c_ulong::from(mask)) });
    // The mask belongs to the device and outlives its opener. One that is refused leaves the last as it is.
    set(0).map_err(|e| err("clear its offloads", e))?;
    let tso = allowed.tso && set(TSO).is_ok();
    let uso = allowed.uso && set(if tso { TSO | USO } else { USO }).is_ok();
    Ok(Tun { file, offloads: Offloads { tso, uso, ..allowed } })
}

fn cvt(code: libc::c_int) -> io::Result<()> {
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
