//! Tracked connections that do not lead where they should. A sender of UDP that never pauses never gets a new one: a
//! port that is published, changed or taken back would pass it by for ever. Pure.
//!
//! A packet that is passing the old rules while they are replaced may add its entry after the table has been listed. So what
//! depends on the rules is checked twice: at once, and at the next tick.

use crate::conntrack::Tracked;
use crate::rules::host::HostContent;
use crate::share::{Backends, Front, Share};
use crate::uplink::End;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_model::model::{Family, Protocol};

/// What has happened on a network since its connections were looked through.
#[derive(Debug, Default)]
pub(crate) struct Stale {
    /// Of tasks that went: their connections end.
    pub addrs: BTreeSet<IpAddr>,
    /// Those that have come, gone (`None`) or lost a task: connections that can move go to another.
    fronts: BTreeMap<Front, Option<Backends>>,
    /// `fronts` have had their first check.
    is_checked: bool,
}

impl Stale {
    /// Whether there is something that has not been checked at all.
    pub fn is_due(&self) -> bool {
        !self.addrs.is_empty() || !(self.fronts.is_empty() || self.is_checked)
    }

    /// Ends the first check. Addresses get no second one, because they may be given to other tasks.
    pub fn checked(&mut self) {
        self.addrs.clear();
        self.is_checked = true;
    }

    /// What is due for its second check, if anything.
    pub fn take_checked(&mut self) -> Option<Self> {
        (!self.is_due() && !self.fronts.is_empty()).then(|| std::mem::take(self))
    }

    pub fn note(&mut self, old: &Share, new: &Share) {
        // An address that moved to another node is another task's.
        self.addrs.extend(old.routes.keys().filter(|addr| new.routes.get(addr) != old.routes.get(addr)));
        for front in old.fronts.keys().chain(new.fronts.keys()) {
            let (old, new) = (old.fronts.get(front), new.fronts.get(front));
            let only_gains = old.zip(new).is_some_and(|(old, new)| {
                !old.receiving.is_empty()
                    && (old.port, &old.earlier_ports) == (new.port, &new.earlier_ports)
                    && old.keeping.is_subset(&new.keeping)
            });
            self.is_checked &= only_gains;
            if !only_gains || self.fronts.contains_key(front) {
                self.fronts.insert(*front, new.cloned());
            }
        }
    }

    pub fn ends(&self, c: &Tracked, uplink: Option<End>) -> bool {
        let (asked, family) = (c.asked.ip(), Family::of(c.client));
        let front = match c.protocol.filter(|_| uplink.is_some_and(|end| end.addr(family) == asked)) {
            Some(protocol) => Front::Port((family, protocol, c.asked.port())),
            None => Front::Vip(asked),
        };
        let misleads = |now: &Option<Backends>| match now {
            Some(now) => {
                !now.keeping.contains(&c.answers.ip())
                    || now.port_of(c.answers.ip()).is_some_and(|port| port != c.answers.port())
            }
            None => c.answers.ip() != asked,
        };
        [c.client, asked, c.answers.ip()].iter().any(|addr| self.addrs.contains(addr))
            || (c.can_move() && self.fronts.get(&front).is_some_and(misleads))
    }
}

impl HostContent {
    /// Whether `c` came in at an address of the host, one of `local`, and a new connection would go
    /// elsewhere. `links` are the uplinks before this content: what leads there is of our making.
    pub fn misleads(&self, c: &Tracked, local: &BTreeSet<IpAddr>, links: &BTreeSet<IpAddr>) -> bool {
        let asked = c.asked.ip();
        if c.protocol != Some(Protocol::Udp) || !(asked.is_loopback() || local.contains(&asked)) {
            return false;
        }
        let at = |addr| self.ports.get(&(addr, Protocol::Udp, c.asked.port()));
        match at(asked).or_else(|| at(Family::of(asked).unspecified())) {
            Some(target) => c.answers != *target,
            None => links.contains(&c.answers.ip()) || self.links.contains(&c.answers.ip()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const UPLINK: End = End(Ipv4Addr::new(169, 254, 192, 2));
    const LINK: IpAddr = IpAddr::V4(UPLINK.0);
    const TASK: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 9, 11));
    const LEAVING: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 9, 12));
    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn tracked(asked: (IpAddr, u16), answers: (IpAddr, u16)) -> Tracked {
        let (client, protocol) = ([192, 0, 2, 100].into(), Some(Protocol::Udp));
        Tracked { id: 0, client, asked: asked.into(), answers: answers.into(), protocol, tcp_state: None }
    }

    #[test]
    fn a_connection_of_a_network_ends_when_its_port_leads_elsewhere() {
        let share = |keeping: &[IpAddr]| {
            let keeping = keeping.iter().copied().collect();
            let backends = Backends { receiving: vec![TASK], keeping, port: Some(80), ..Backends::default() };
            let fronts =
                [Protocol::Udp, Protocol::Tcp].map(|of| (Front::Port((Family::V4, of, 8080)), backends.clone()));
            Share { fronts: fronts.into(), ..Share::default() }
        };
        let (none, one, two) = (Share::default(), share(&[TASK]), share(&[TASK, LEAVING]));
        let ends = |old, new, c: Tracked| {
            let mut stale = Stale::default();
            stale.note(old, new);
            stale.ends(&c, Some(UPLINK))
        };
        let of = |answers| tracked((LINK, 8080), answers);
        assert!(ends(&one, &none, of((TASK, 80))), "the port was taken back");
        assert!(ends(&none, &one, of((LINK, 8080))), "the port came");
        assert!(ends(&none, &one, of((TASK, 81))), "the port of the task changed");
        assert!(!ends(&none, &two, of((LEAVING, 80))), "a task on its way out");
        assert!(ends(&two, &one, of((LEAVING, 80))) && !ends(&two, &one, of((TASK, 80))), "a task that is lost");
        assert!(!ends(&none, &one, tracked((TASK, 8080), (TASK, 8080))), "not by the uplink");
        let tcp = |state| Tracked { protocol: Some(Protocol::Tcp), tcp_state: Some(state), ..of((LEAVING, 80)) };
        assert!(ends(&two, &one, tcp(1)) && !ends(&two, &one, tcp(3)), "TCP, until it is answered");
    }

    #[test]
    fn a_port_is_checked_twice_and_an_address_once() {
        let front = (Front::Port((Family::V4, Protocol::Udp, 8080)), Backends::default());
        let (published, mut stale) = (Share { fronts: [front].into(), ..Share::default() }, Stale::default());
        stale.note(&published, &Share::default());
        stale.addrs.insert(LEAVING);
        assert!(stale.is_due() && stale.take_checked().is_none());
        stale.checked();
        assert!(!stale.is_due());
        let second = stale.take_checked().expect("the port");
        assert!(second.ends(&tracked((LINK, 8080), (TASK, 80)), Some(UPLINK)));
        assert!(!second.ends(&tracked((LEAVING, 80), (LEAVING, 80)), Some(UPLINK)));
        assert!(stale.take_checked().is_none());
        stale.checked();
        stale.note(&Share::default(), &published);
        assert!(stale.is_due());
    }

    #[test]
    fn a_connection_of_the_host_misleads_when_its_port_leads_elsewhere() {
        let mut content = HostContent::default();
        let (local, links) = (BTreeSet::from([HOST]), BTreeSet::from([LINK]));
        let misleads = |content: &HostContent, c: &Tracked| content.misleads(c, &local, &links);
        assert!(misleads(&content, &tracked((HOST, 53), (LINK, 53))), "the port was taken back");
        assert!(!misleads(&content, &tracked((HOST, 53), (HOST, 53))));
        content.ports.insert((Family::V4.unspecified(), Protocol::Udp, 53), (LINK, 53).into());
        assert!(misleads(&content, &tracked((HOST, 53), (HOST, 53))), "the port came");
        assert!(!misleads(&content, &tracked((HOST, 53), (LINK, 53))));
        let resolver = [198, 51, 100, 1].into();
        assert!(!misleads(&content, &tracked((resolver, 53), (resolver, 53))), "a question of this host to others");
        content.ports.insert((HOST, Protocol::Udp, 53), (LINK, 60000).into());
        assert!(misleads(&content, &tracked((HOST, 53), (LINK, 53))), "the address has a service of its own");
        assert!(!misleads(&content, &tracked((Ipv4Addr::LOCALHOST.into(), 53), (LINK, 53))));
    }
}
