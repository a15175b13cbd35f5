//! NAT through this machine for a subnet behind one of its interfaces: the egress of `swarm dev` hosts.
//!
//! Unlike a [`crate::Fabric`], nothing restores these rules after a firewall reload.

use crate::error::Result;
use crate::firewall::{Firewalls, ZONE_POLL};
use crate::forwarding::Uplinks;
use crate::names::Names;
use crate::netlink::Netlink;
use crate::netns::Netns;
use crate::{forwarding, nft, rules};
use ipnet::Ipv4Net;
use std::path::Path;
use swarm_model::model::Family;

/// Forwards and masquerades what `subnet` sends through `link`, and lets only replies back in. `run_dir` keeps what
/// [`close`] needs to know.
///
/// # Errors
/// Part of it may be in place; `close` removes that.
pub async fn open(link: &str, subnet: Ipv4Net, run_dir: &Path) -> Result<()> {
    let (host, names) = (Netns::Own, Names::new(link, run_dir));
    forwarding::turn_on(&host, &Netlink::open(&host)?, &names, Family::V4).await?;
    let mut apart = forwarding::apart(&names, Family::V4);
    apart.remove(link);
    nft::apply(&host, "egress", &rules::host::egress(&names.host_table(), link, subnet, &apart))?;
    host.sysctl(&[(format!("ipv4/conf/{link}/forwarding"), "1")])?;
    let mut firewalls = Firewalls::new(&host, link.to_owned());
    loop {
        let error = firewalls.open().pop();
        if !firewalls.is_awaited() {
            return error.map_or(Ok(()), Err);
        }
        tokio::time::sleep(ZONE_POLL).await;
    }
}

/// Undoes [`open`], however far that got. Call it once `link` is gone.
///
/// # Errors
/// Something is left; the call may be repeated.
pub async fn close(link: &str, run_dir: &Path) -> Result<()> {
    let (host, names) = (Netns::Own, Names::new(link, run_dir));
    forwarding::turn_off(&host, &Netlink::open(&host)?, &names, Family::V4, Uplinks::Respected).await?;
    nft::apply(&host, "egress", &rules::no_table(Family::V4, &names.host_table()))?;
    Firewalls::new(&host, link.to_owned()).close().pop().map_or(Ok(()), Err)
}
