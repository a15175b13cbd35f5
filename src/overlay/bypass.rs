//! A way past the TUN devices for TCP over IPv4: they are handed no frame of more than 64 KiB, and a packet socket is.
//!
//! ```text
//! namespace of a network   ovl0 -rule-> big0 | n<id>   one namespace for all, with a socket of each shard
//! ```
//! The rule takes a packet as it is about to leave, so routes, filters and sizes are those of the TUN device. All networks
//! share the sockets because the kernel takes tens of milliseconds to close each, which the next daemon would wait for.
//!
//! It takes only what the network's own table has marked, and each daemon writes that anew: a bypass that was left behind,
//! or half made, is never used.

use crate::data_path::{DataPath, Request, Resource};
use crate::error::{FabricError, Result};
use crate::names::{BYPASS, Names};
use crate::netlink::{FarEnd, Netlink};
use crate::netns::Netns;
use crate::shard::{BIG_BYTES_MAX, MTU_MAX, PacketSocket};
use crate::{nft, rules};

/// Before it the kernel does not cut a big frame for a link that takes none, or not by the limit for IPv4.
const LINUX_MIN: [u32; 2] = [6, 12];
/// Bytes of the largest frame, as links count them.
pub(crate) const FRAME_BYTES_MAX: u32 = BIG_BYTES_MAX as u32;
/// And of the largest that a link takes unless it is told otherwise.
pub(crate) const FRAME_BYTES_USUAL: u32 = 1 << 16;

pub(crate) fn is_possible() -> bool {
    std::fs::read_to_string("/proc/sys/kernel/osrelease").is_ok_and(|release| is_recent(&release))
}

fn is_recent(release: &str) -> bool {
    release.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse::<u32>().ok()).ge(LINUX_MIN)
}

/// Where the links end.
pub(crate) struct Bypass {
    netlink: Netlink,
}

impl Bypass {
    /// Makes the namespace or takes it over, and has the shards read there.
    pub fn open(names: &Names, data_path: &mut DataPath) -> Result<Self> {
        let is_inherited = Netns::exists(&names.bypass_netns()) && !data_path.descriptors(&Resource::Bypass).is_empty();
        let place = Netns::ensure(names.bypass_netns())?;
        place.sysctl(&[("ipv6/conf/default/disable_ipv6".into(), "1")])?;
        nft::apply(&place, "the BIG TCP support check", &rules::bypass_trial())?;
        if !is_inherited {
            let failed = |source| FabricError::Socket { what: "open a packet socket".into(), source };
            let shards = 0..data_path.shards();
            let open = || shards.map(|_| PacketSocket::open().map(Into::into)).collect::<std::io::Result<_>>();
            data_path.hold(Resource::Bypass, place.enter(open)?.map_err(failed)?);
        }
        data_path.send(Request::Bypass);
        Ok(Self { netlink: Netlink::open(&place)? })
    }

    /// Leads the network `overlay_id`, whose namespace is `place`, here.
    pub async fn connect(&self, overlay_id: u32, place: &Netns, netlink: &Netlink) -> Result<()> {
        let name = format!("n{overlay_id}");
        let is_done = netlink.find(BYPASS).await?.is_some_and(|link| link.gso_max == Some(FRAME_BYTES_MAX));
        if is_done && self.netlink.find(&name).await?.is_some() {
            return Ok(());
        }
        // Half made, or with the other end in a namespace that the kernel has not cleared away yet.
        self.netlink.remove(&name).await?;
        netlink.remove(BYPASS).await?;
        let end = FarEnd { name: BYPASS, place: place.open()?, mac: Some(PacketSocket::mac_of(overlay_id)) };
        self.netlink.add_veth(&name, &end, MTU_MAX.into()).await?;
        self.netlink.set_up(&self.netlink.link(&name).await?, MTU_MAX.into()).await?;
        let link = netlink.link(BYPASS).await?;
        netlink.set_up_without_arp(&link).await?;
        nft::apply(place, "the BIG TCP bypass", &rules::bypass())?;
        // Last: it tells the next daemon that all is done.
        netlink.set_gso_ipv4_max(&link, FRAME_BYTES_MAX).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        assert_eq!(["6.12.0-55.el10", "6.12+deb13", "7.0.1\n", "10.1"].map(is_recent), [true; 4]);
        assert_eq!(["6.8.0-51-generic", "6.1.120", "5.15.0", ""].map(is_recent), [false; 4]);
    }
}
