//! TUN devices: opened in a network's namespace, used from wherever the shard runs.
//!
//! Devices are persistent: while the daemon is away they keep their routes, and the next daemon takes
//! them over by name. (tuntap.rst in the kernel's documentation)

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use swarm_model::fabric::Offloads;

const TSO: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 | libc::TUN_F_TSO_ECN;
/// Since Linux 6.2, which takes the two only together.
const USO: libc::c_uint = libc::TUN_F_CSUM | libc::TUN_F_USO4 | libc::TUN_F_USO6;

/// One queue of a device. Each read and write is one frame: a `virtio_net_hdr` and an IP packet. It does not block.
pub(crate) struct Tun {
    pub file: File,
    /// To write to, where there are several queues. The kernel moves a flow to the queue that its last answer was written
    /// to, past its packets that wait in another; not so when that one is detached.
    pub detached: Option<File>,
    /// `tso`, `uso` and `big_tcp` are what it has.
    pub offloads: Offloads,
}

impl Tun {
    pub fn writer(&self) -> &File {
        self.detached.as_ref().unwrap_or(&self.file)
    }
}

/// Opens or takes over the TUN device `name` in `place`, with so many `queues` and those of the `allowed` offloads that the
/// kernel has.
///
/// # Errors
/// `Tun`; with EINVAL when the device was made for one queue and now is to have more, or the other way round.
pub(crate) fn open(place: &Netns, name: &str, queues: usize, allowed: Offloads) -> Result<Vec<Tun>> {
    let several = queues > 1;
    let queue = |_| {
        let mut tun = attach(name, several, allowed)?;
        if several {
            let file = attach(name, several, allowed)?.file;
            request(&file, libc::TUNSETQUEUE as _, name, libc::IFF_DETACH_QUEUE)
                .map_err(|source| FabricError::Tun { name: name.into(), what: "detach a queue", source })?;
            tun.detached = Some(file);
        }
        Ok(tun)
    };
    place.enter(|| (0..queues).map(queue).collect())?
}

/// Each queue's `file`, followed by its `detached` if it has one.
pub(crate) fn into_descriptors(queues: Vec<Tun>) -> Vec<OwnedFd> {
    queues.into_iter().flat_map(|tun| [Some(tun.file), tun.detached]).flatten().map(Into::into).collect()
}

/// The reverse, for a device with so many `queues`.
pub(crate) fn from_descriptors(descriptors: Vec<OwnedFd>, queues: usize, offloads: Offloads) -> Vec<Tun> {
    let mut files = descriptors.into_iter().map(File::from);
    let next = || Some(Tun { file: files.next()?, detached: if queues > 1 { files.next() } else { None }, offloads });
    std::iter::from_fn(next).collect()
}

/// Sets the offloads of a device that an earlier daemon opened. `None` without descriptors, or if their device is gone.
pub(crate) fn reuse(descriptors: &[OwnedFd], allowed: Offloads) -> Option<Offloads> {
    set_offloads(descriptors.first()?, allowed).ok()
}

/// One of the requests that take an `ifreq`.
fn request(file: &File, code: u64, name: &str, flags: libc::c_int) -> io::Result<()> {
    // SAFETY: ifreq is plain data for which all zeroes are a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().take(libc::IFNAMSIZ - 1).zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = flags as libc::c_short;
    // SAFETY: the descriptor is open and the request outlives the call, which reads and writes one ifreq.
    cvt(unsafe { libc::ioctl(file.as_raw_fd(), code as _, &raw mut request) })
}

fn attach(name: &str, several: bool, allowed: Offloads) -> Result<Tun> {
    let err = |what, source| FabricError::Tun { name: name.into(), what, source };
    let file = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC)
        .open("/dev/net/tun")
        .map_err(|e| err("open /dev/net/tun", e))?;
    let flags = libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR | if several { libc::IFF_MULTI_QUEUE } else { 0 };
    request(&file, libc::TUNSETIFF as _, name, flags).map_err(|e| err("attach to it", e))?;
    // SAFETY: TUNSETPERSIST takes an integer and touches no memory of ours.
    cvt(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETPERSIST as _, 1 as libc::c_ulong) })
        .map_err(|e| err("make it persistent", e))?;
    let offloads = set_offloads(&file, allowed).map_err(|e| err("clear its offloads", e))?;
    Ok(Tun { file, detached: None, offloads })
}

fn set_offloads(file: &impl AsRawFd, allowed: Offloads) -> io::Result<Offloads> {
    // SAFETY: TUNSETOFFLOAD takes an integer and touches no memory of ours.
    let set = |mask| cvt(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD as _, libc::c_ulong::from(mask)) });
    // The mask belongs to the device and outlives its opener. One that is refused leaves the last as it is.
    set(0)?;
    let tso = allowed.tso && set(TSO).is_ok();
    let uso = allowed.uso && set(if tso { TSO | USO } else { USO }).is_ok();
    Ok(Offloads { tso, uso, ..allowed })
}

fn cvt(code: libc::c_int) -> io::Result<()> {
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
