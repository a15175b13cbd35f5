//! A node whose host gets another address goes on at that one.
//!
//! It remembers which link has each address that it is known by. When that is gone from the host and the link has another,
//! this takes its place until it is back. An address that no link ever had, as behind NAT, stays what it is.

use super::{Member, MemberError};
use crate::disk::{DataDir, MemberState};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// Between two looks at the host's addresses: less than it takes the others to give a node up.
const LOOK: Duration = Duration::from_secs(2);

/// The addresses that other hosts could reach, each with the name of its link.
pub(super) fn host_addresses() -> Vec<(IpAddr, String)> {
    let links = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let all = links.filter_map(|link| {
        let at = link.address?;
        let v4 = at.as_sockaddr_in().map(|at| at.ip()).filter(|ip| !ip.is_link_local()).map(IpAddr::V4);
        let v6 = at.as_sockaddr_in6().map(|at| at.ip()).filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6);
        Some((v4.or(v6).filter(|ip| !ip.is_loopback())?, link.interface_name))
    });
    all.collect()
}

/// `state` on a host that has these addresses.
pub(super) fn moved(state: &MemberState, host: &[(IpAddr, String)]) -> MemberState {
    let mut links = std::collections::BTreeMap::new();
    let [advertise, data_path, listen] = [state.advertise, state.data_path, state.listen.ip()].map(|old| {
        let known = state.links.get(&old);
        let first = known.map_or(old, |(_, first)| *first);
        let has = |wanted| host.iter().find(|(addr, _)| *addr == wanted);
        let mut on_link = host.iter().filter(|(_, link)| known.is_some_and(|(own, _)| own == link));
        let now = has(first).or(has(old)).or(on_link.find(|(addr, _)| addr.is_ipv4() == old.is_ipv4()));
        links
            .extend(now.map(|(addr, link)| (*addr, (link.clone(), first))).or(known.map(|known| (old, known.clone()))));
        now.map_or(old, |(addr, _)| *addr)
    });
    MemberState { advertise, data_path, listen: SocketAddr::new(listen, state.listen.port()), links, ..state.clone() }
}

/// Resolves when `state` no longer fits the host. May be cancelled: `due` is the next look.
pub(super) async fn changed(state: &MemberState, due: &mut Instant) -> MemberState {
    loop {
        tokio::time::sleep_until(*due).await;
        *due = Instant::now() + LOOK;
        let now = moved(state, &host_addresses());
        // Sockets that are bound to one address follow with the next start.
        if now != *state && now.listen == state.listen {
            return now;
        }
    }
}

/// `state` at the address that managers now see, if it has the one that they saw before.
pub(super) fn observed(state: &MemberState, source: IpAddr) -> Option<MemberState> {
    let is_own = host_addresses().iter().any(|(address, _)| *address == state.advertise);
    let data_path = if state.data_path == state.advertise { source } else { state.data_path };
    (state.is_observed && !is_own && source != state.advertise).then(|| MemberState {
        advertise: source,
        data_path,
        ..state.clone()
    })
}

impl Member {
    pub(super) async fn follow_address(&mut self, dir: &DataDir, state: MemberState) -> Result<(), MemberError> {
        dir.save_state(&state)?;
        let MemberState { advertise, data_path, listen, .. } = state;
        let old = std::mem::replace(&mut self.state, state);
        if (old.advertise, old.data_path) == (advertise, data_path) {
            return Ok(());
        }
        tracing::warn!(
            from = %old.advertise,
            to = %advertise,
            %data_path,
            "this host's address changed; the node now uses the new address"
        );
        self.addresses.own.1.send_replace(SocketAddr::new(advertise, listen.port()));
        self.introduction.send_modify(|told| told.addr = Some(data_path));
        self.gossip
            .tell(|own| {
                own.gossip.set_ip(advertise);
                own.overlay.set_ip(data_path);
            })
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_is_gone_gives_way_to_another_of_its_link_and_to_no_other() {
        let ip = |last| IpAddr::from([192, 0, 2, last]);
        let (listen, (managers, gossip_keys, links)) = (([0; 4], 2377).into(), Default::default());
        let mut state = MemberState {
            names: Default::default(),
            listen,
            advertise: ip(1),
            data_path: ip(99),
            data_path_port: 4789,
            managers,
            gossip_keys,
            links,
            public: Default::default(),
            is_observed: false,
        };
        for (host, wanted) in [
            (&[(2, "eth0"), (1, "eth0")][..], 1),
            (&[(7, "eth1")], 1),
            (&[(7, "eth1"), (3, "eth0")], 3),
            (&[(4, "eth0"), (3, "bond0")], 3),
            (&[(3, "bond0"), (1, "bond0")], 1),
        ] {
            state = moved(&state, &host.iter().map(|(last, link)| (ip(*last), (*link).to_owned())).collect::<Vec<_>>());
            assert_eq!((state.advertise, state.data_path, state.listen), (ip(wanted), ip(99), listen));
        }
    }
}
