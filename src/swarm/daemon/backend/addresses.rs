//! Addresses as people write them: `IP`, `IP:port`, `interface`, `interface:port`, or nothing.

use api::backend::{Failure, InitRequest};
use nix::ifaddrs::getifaddrs;
use node::transport::QUIC_PORT;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// Where to listen: all IPv4 addresses unless said otherwise.
pub fn listen(text: &str, default_port: u16) -> Result<SocketAddr, Failure> {
    if text.is_empty() {
        return Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), default_port));
    }
    one(text, default_port, "listen address")
}

/// `listen`, widened to both families if it is every IPv4 address and the cluster uses one of IPv6.
pub fn listen_for(listen: SocketAddr, mut used: impl Iterator<Item = IpAddr>) -> SocketAddr {
    let widens = listen.ip() == Ipv4Addr::UNSPECIFIED && used.any(|address| address.is_ipv6());
    if widens { SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), listen.port()) } else { listen }
}

/// The address others reach this node at; `None` when nothing was said.
pub fn advertise(text: &str) -> Result<Option<IpAddr>, Failure> {
    if text.is_empty() {
        return Ok(None);
    }
    let addr = one(text, 0, "advertise address")?.ip();
    if addr.is_unspecified() {
        return Err(Failure::Invalid(
            "the advertise address must be one that other nodes can reach, not 0.0.0.0 - specify one with --advertise-addr".to_owned(),
        ));
    }
    Ok(Some(addr))
}

/// Logs a port in the advertise address that is not the one in use. The API's responses have no field for a warning.
pub fn warn_of_ignored_port(advertise_addr: &str, listen: SocketAddr) {
    if one(advertise_addr, listen.port(), "advertise address").is_ok_and(|given| given.port() != listen.port()) {
        tracing::warn!(
            advertise_addr,
            port = listen.port(),
            "the port of the advertise address is ignored; other nodes connect to the port of the listen address"
        );
    }
}

/// The listen, advertise and data path addresses of a node that has no manager to tell it its address.
pub fn of_first_manager(
    listen_addr: &str,
    advertise_addr: &str,
    data_path_addr: &str,
) -> Result<(SocketAddr, IpAddr, IpAddr), Failure> {
    let listen = listen(listen_addr, node::transport::QUIC_PORT)?;
    warn_of_ignored_port(advertise_addr, listen);
    let advertised = match advertise(advertise_addr)? {
        Some(addr) => addr,
        None if !listen.ip().is_unspecified() => listen.ip(),
        None => only_own()?,
    };
    let data_path = advertise(data_path_addr)?.unwrap_or(advertised);
    Ok((listen_for(listen, [advertised, data_path].into_iter()), advertised, data_path))
}

/// A manager to join through: `host[:port]`.
pub fn remote(text: &str, default_port: u16) -> Result<Vec<SocketAddr>, Failure> {
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return Ok(vec![addr]);
    }
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, default_port)]);
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| bad("manager address", text))?),
        None => (text, default_port),
    };
    let found = (host, port).to_socket_addrs();
    let found: Vec<_> =
        found.map_err(|error| Failure::Invalid(format!("cannot resolve host {host}: {error}")))?.collect();
    if found.is_empty() { Err(bad("manager address", text)) } else { Ok(found) }
}

/// The only address of this host that others could reach, or words on why there is no such choice.
pub fn only_own() -> Result<IpAddr, Failure> {
    let mut found: Vec<(String, IpAddr)> = Vec::new();
    let interfaces = getifaddrs().map_err(|error| Failure::Internal(format!("cannot list interfaces: {error}")))?;
    for interface in interfaces {
        let up = interface.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP);
        let loopback = interface.flags.contains(nix::net::if_::InterfaceFlags::IFF_LOOPBACK);
        let virtual_link = ["docker", "br-", "veth", "swarm", "virbr"];
        let ours = virtual_link.iter().any(|prefix| interface.interface_name.starts_with(prefix));
        let v4 =
            interface.address.and_then(|at| at.as_sockaddr_in().map(|v4| v4.ip())).filter(|ip| !ip.is_link_local());
        let v6 = interface
            .address
            .and_then(|at| at.as_sockaddr_in6().map(|v6| v6.ip()))
            .filter(|ip| !ip.is_unicast_link_local());
        if let Some(addr) = v4.map(IpAddr::V4).or(v6.map(IpAddr::V6)).filter(|_| up && !loopback && !ours) {
            found.push((interface.interface_name, addr));
        }
    }
    if found.iter().any(|(_, addr)| addr.is_ipv4()) {
        found.retain(|(_, addr)| addr.is_ipv4());
    }
    match &found[..] {
        [(_, only)] => Ok(*only),
        [] => Err(Failure::Invalid(
            "this host has no address that other nodes could reach - specify one with --advertise-addr".to_owned(),
        )),
        [(name, addr), (other, another), ..] => Err(Failure::Coded(
            api::backend::ErrorCode::SeveralAddresses,
            format!(
                "could not choose an IP address to advertise since this system has multiple addresses on different interfaces ({addr} on {name} and {another} on {other}) - specify one with --advertise-addr"
            ),
        )),
    }
}

/// Refuses other addresses for a node that goes on at its own, `advertised`, as a new cluster.
pub fn check_kept(request: &InitRequest, advertised: IpAddr) -> Result<(), Failure> {
    let refused = |field: &str, given: &str| {
        Err(Failure::Invalid(format!(
            "{field}: cannot use {given}: with --force-new-cluster the node keeps its current address ({advertised})"
        )))
    };
    if advertise(&request.advertise_addr)?.is_some_and(|given| given != advertised) {
        return refused("AdvertiseAddr", &request.advertise_addr);
    }
    if listen(&request.listen_addr, QUIC_PORT)? != listen("", QUIC_PORT)? {
        return refused("ListenAddr", &request.listen_addr);
    }
    if !request.data_path_addr.is_empty() {
        return refused("DataPathAddr", &request.data_path_addr);
    }
    Ok(())
}

fn one(text: &str, default_port: u16, what: &str) -> Result<SocketAddr, Failure> {
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return Ok(addr);
    }
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, default_port));
    }
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) => (name, port.parse().map_err(|_| bad(what, text))?),
        None => (text, default_port),
    };
    let interfaces = getifaddrs().map_err(|error| Failure::Internal(format!("cannot list interfaces: {error}")))?;
    let named = interfaces.filter(|interface| interface.interface_name == name);
    let mut addresses = named.filter_map(|i| i.address.and_then(|address| address.as_sockaddr_in().map(|v4| v4.ip())));
    match addresses.next() {
        Some(ip) => Ok(SocketAddr::new(ip.into(), port)),
        None => Err(bad(what, text)),
    }
}

fn bad(what: &str, text: &str) -> Failure {
    Failure::Invalid(format!(
        "invalid {what} \"{text}\": use an IP address, IP:port, or the name of an interface with an IPv4 address"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::model::{Availability, ClusterSpec};

    #[test]
    fn addresses_are_read_with_and_without_a_port() {
        assert_eq!(listen("", 2377).unwrap().to_string(), "0.0.0.0:2377");
        assert_eq!(listen("10.0.0.1", 2377).unwrap().to_string(), "10.0.0.1:2377");
        assert_eq!(listen("10.0.0.1:99", 2377).unwrap().to_string(), "10.0.0.1:99");
        assert_eq!(listen("lo:5", 2377).unwrap().to_string(), "127.0.0.1:5");
        assert_eq!(remote("10.0.0.1", 2377).unwrap()[0].to_string(), "10.0.0.1:2377");
        assert_eq!(advertise("").unwrap(), None);
    }

    #[test]
    fn what_is_no_address_is_named() {
        let error = listen("no-such-link", 1).unwrap_err();
        assert!(error.to_string().contains("no-such-link"), "{error}");
        assert!(advertise("0.0.0.0").is_err());
    }

    #[test]
    fn a_node_that_goes_on_as_a_new_cluster_takes_no_other_addresses() {
        let check = |listen: &str, advertise: &str, data_path: &str| {
            let request = InitRequest {
                listen_addr: listen.to_owned(),
                advertise_addr: advertise.to_owned(),
                data_path_addr: data_path.to_owned(),
                availability: Availability::Active,
                force_new_cluster: true,
                spec: ClusterSpec::default(),
                choose_pool: false,
            };
            check_kept(&request, Ipv4Addr::new(10, 0, 0, 1).into())
        };
        check("", "", "").unwrap();
        check("0.0.0.0:2377", "10.0.0.1", "").unwrap();
        for (listen, advertise, data_path, field) in [
            ("10.0.0.1", "", "", "ListenAddr"),
            ("0.0.0.0:99", "", "", "ListenAddr"),
            ("", "10.0.0.2", "", "AdvertiseAddr"),
            ("", "", "10.0.0.1", "DataPathAddr"),
        ] {
            let error = check(listen, advertise, data_path).unwrap_err().to_string();
            assert!(error.contains(field), "{error}");
        }
    }
}
