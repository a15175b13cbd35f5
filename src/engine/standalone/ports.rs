//! Ports of the host that lead to a container: which it gets of those that were asked for.

use super::{Record, Refused};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use swarm_core::model::{PortConfig, PortRange, Protocol, PublishMode};

/// What was asked for, with every exposed port when all are to be published.
pub(super) fn asked_ports(record: &Record, exposed: &[String]) -> Vec<PortRange> {
    let one = |port: &PortConfig| PortRange { port: port.clone(), last: port.published_port };
    let mut ports: Vec<PortRange> = record.spec.ports.iter().map(one).collect();
    ports.extend(record.spec.port_ranges.iter().cloned());
    if record.spec.publish_all {
        for text in exposed {
            let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
            let protocol = Protocol::named(protocol).unwrap_or_default();
            let Ok(target_port) = port.parse() else { continue };
            if !ports.iter().any(|known| (known.port.target_port, known.port.protocol) == (target_port, protocol)) {
                let port = PortConfig { protocol, target_port, mode: PublishMode::Host, ..PortConfig::default() };
                ports.push(PortRange { port, last: 0 });
            }
        }
    }
    ports
}

/// In Docker's words.
pub(super) fn taken(container: &str, addr: IpAddr, port: u16) -> Refused {
    Refused::Failed(format!(
        "driver failed programming external connectivity on endpoint {container}: Bind for {addr}:{port} failed: port is already allocated"
    ))
}

/// The port at the first number of its range that nobody has; `refused` are those that turned out to be taken.
pub(super) fn numbered(range: &PortRange, refused: &BTreeSet<u16>, container: &str) -> Result<PortConfig, Refused> {
    let first = range.port.published_port;
    let free = (first..=range.last.max(first)).filter(|number| !refused.contains(number)).map(|published_port| {
        let port = PortConfig { published_port, ..range.port.clone() };
        bound(&port, container)
    });
    let addr = range.port.host_ip.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let mut last = Err(taken(container, addr, first));
    for tried in free {
        if tried.is_ok() {
            return tried;
        }
        last = tried;
    }
    last
}

/// The port with a number that nobody on this host has: a free one where none was given.
pub(crate) fn bound(port: &PortConfig, container: &str) -> Result<PortConfig, Refused> {
    let addr = port.host_ip.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let at = (addr, port.published_port);
    let bound = match port.protocol {
        // Whether it is free shows when the overlay takes it.
        Protocol::Sctp if port.published_port != 0 => Ok(at.into()),
        Protocol::Tcp | Protocol::Sctp => TcpListener::bind(at).and_then(|socket| socket.local_addr()),
        Protocol::Udp => UdpSocket::bind(at).and_then(|socket| socket.local_addr()),
    };
    match bound {
        Ok(bound) => Ok(PortConfig { published_port: bound.port(), ..port.clone() }),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Err(taken(container, addr, port.published_port)),
        Err(error) => Err(Refused::Failed(format!("cannot publish at {addr}:{}: {error}", port.published_port))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u16, last: u16) -> PortRange {
        let host_ip = Some(Ipv4Addr::LOCALHOST.into());
        PortRange {
            port: PortConfig { published_port: first, target_port: 80, host_ip, ..PortConfig::default() },
            last,
        }
    }

    #[test]
    fn a_port_without_a_number_gets_a_free_one() {
        let none = BTreeSet::new();
        let got = numbered(&range(0, 0), &none, "web").expect("a port is free");
        assert!(got.published_port != 0 && got.target_port == 80);
        let one = range(got.published_port, got.published_port);
        assert_eq!(numbered(&one, &none, "web"), Ok(got.clone()), "as it is");
        let _holder = TcpListener::bind((Ipv4Addr::LOCALHOST, got.published_port)).expect("free");
        let refused = numbered(&one, &none, "web").expect_err("taken").to_string();
        assert!(refused.ends_with("failed: port is already allocated"), "{refused}");
    }

    #[test]
    fn a_range_gives_its_first_port_that_is_free() {
        // Two neighbours that nobody has just now.
        let free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let first = (20_000..60_000).step_by(2).find(|port| free(*port) && free(port + 1)).expect("two free ports");
        let held = TcpListener::bind((Ipv4Addr::LOCALHOST, first)).expect("free");
        let got = numbered(&range(first, first + 1), &BTreeSet::new(), "web").expect("the second");
        assert_eq!(got.published_port, first + 1);
        assert!(numbered(&range(first, first + 1), &BTreeSet::from([first + 1]), "web").is_err());
        drop(held);
    }
}
