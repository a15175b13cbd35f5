//! The host forwards packets for containers, and for nobody it did not forward for before.
//!
//! Forwarding is one switch for all links, for each family. Where it was off, the links the host had then are kept apart
//! by the host's table (`apart`), so that a host in two networks does not become a way between them.
//! What is made later, by another container system or a VPN, is the business of whoever made it; so are
//! bridges, whose own packets may pass the same hook. Remembered until the host boots.

use crate::error::{FabricError, Result};
use crate::files::replace;
use crate::names::{Names, is_uplink};
use crate::netlink::Netlink;
use crate::netns::Netns;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use swarm_model::model::Family;

/// Changes with each boot, which turns the switch back to what the host's own settings say.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// Precedes a remembered link that is not kept apart. No link's name has it, and no release takes it for `plain`.
const NOT_APART: &str = "/";

/// Whether uplinks that another instance has added since keep forwarding on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Uplinks {
    Respected,
    /// A cleanup removes the daemon's other instance next. Another daemon turns forwarding on again by itself.
    Ignored,
}

/// A path below `/proc/sys/net/`.
fn switch(family: Family) -> String {
    family.pick("ipv4/ip_forward", "ipv6/conf/all/forwarding").into()
}

fn is_one(setting: &str) -> bool {
    fs::read_to_string(Path::new("/proc/sys/net").join(setting)).is_ok_and(|now| now.trim() == "1")
}

fn boot_id() -> String {
    fs::read_to_string(BOOT_ID).unwrap_or_default().trim().to_owned()
}

/// Whether `name` can be written between quotes in a rule.
fn plain(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-@".contains(&b))
}

/// True also if the namespace cannot be entered.
pub(crate) fn is_on(place: &Netns, family: Family) -> bool {
    place.enter(|| is_one(&switch(family))).unwrap_or(true)
}

/// Turns forwarding on in `place`; the first time it is off, remembers the links. Returns whether it was off.
pub(crate) async fn turn_on(place: &Netns, netlink: &Netlink, names: &Names, family: Family) -> Result<bool> {
    if place.enter(|| is_one(&switch(family)))? {
        return Ok(false);
    }
    let links = netlink.links().await?;
    if remembered(names, family).is_none() {
        let lines = links.iter().map(|link| {
            let is_apart = !link.bridge && link.name != "lo" && !is_uplink(&link.name);
            format!("\n{}{}", if is_apart { "" } else { NOT_APART }, link.name)
        });
        let (path, text) = (names.forwarding(family), boot_id() + &lines.collect::<String>());
        replace(&path, text.as_bytes(), false).map_err(FabricError::file(&path, "write it"))?;
    }
    if family == Family::V6 {
        // A router listens to no other unless told so, and the host would lose its own default route.
        let theirs = links.iter().filter(|link| !is_uplink(&link.name));
        let settings = theirs.map(|link| (format!("ipv6/conf/{}/accept_ra", link.name), "2"));
        place.sysctl(&place.enter(|| settings.filter(|(setting, _)| is_one(setting)).collect::<Vec<_>>())?)?;
    }
    place.sysctl(&[(switch(family), "1")]).map(|()| true)
}

/// The links there were when this instance turned forwarding on; `None`: it did not, since boot.
fn remembered(names: &Names, family: Family) -> Option<BTreeSet<String>> {
    let text = fs::read_to_string(names.forwarding(family)).ok()?;
    let mut lines = text.lines();
    (lines.next() == Some(boot_id().as_str())).then(|| lines.map(str::to_owned).collect())
}

/// The links that are kept apart.
pub(crate) fn apart(names: &Names, family: Family) -> BTreeSet<String> {
    remembered(names, family).into_iter().flatten().filter(|name| plain(name)).collect()
}

/// Turns forwarding off again if this instance turned it on and no link has come since that may rely
/// on it; forgets all of it. To be called when our own links are gone.
pub(crate) async fn turn_off(
    place: &Netns,
    netlink: &Netlink,
    names: &Names,
    family: Family,
    uplinks: Uplinks,
) -> Result<()> {
    if let Some(lines) = remembered(names, family) {
        let known: BTreeSet<_> = lines.iter().map(|line| line.trim_start_matches(NOT_APART)).chain(["lo"]).collect();
        let is_new = |name: &str| !known.contains(name) && (uplinks == Uplinks::Respected || !is_uplink(name));
        if !netlink.links().await?.iter().any(|link| is_new(&link.name)) {
            place.sysctl(&[(switch(family), "0")])?;
        }
    }
    let path = names.forwarding(family);
    match fs::remove_file(&path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(FabricError::File { path: path.display().to_string(), what: "remove it", source: e })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}
