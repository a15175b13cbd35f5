//! Rule sets as text for `nft`, and the least change from one content to the next as a [`Batch`]. Pure.
//!
//! Each family has a table of its own, of fixed rules and of maps. What comes and goes with services is elements of those
//! maps, and the small chains that they lead to.

/// Adds a line.
macro_rules! line {
    ($out:expr, $($arg:tt)*) => {{ $out.push_str(&format!($($arg)*)); $out.push('\n'); }};
}

mod batch;
pub(crate) mod broadcast;
mod encode;
pub(crate) mod host;
pub(crate) mod network;
pub(crate) mod policy;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use batch::Batch;
pub(crate) use encode::get_table;
pub(crate) use table::{Elements, Table};

use crate::names::{BYPASS, NETWORK_TABLE, TUN};
use crate::uplink::End;
use batch::{Command, Side, Statement};
use std::net::IpAddr;
use swarm_model::model::{Family, Protocol};

/// The words of nft(8) for a family: of its tables and headers, and the type of its addresses.
pub(crate) fn words(family: Family) -> (&'static str, &'static str) {
    family.pick(("ip", "ipv4_addr"), ("ip6", "ipv6_addr"))
}

/// In place of a name, which `nft` would look for in a file that a host need not have.
pub(crate) fn number(protocol: Protocol) -> libc::c_int {
    match protocol {
        Protocol::Tcp => libc::IPPROTO_TCP,
        Protocol::Udp => libc::IPPROTO_UDP,
        Protocol::Sctp => libc::IPPROTO_SCTP,
    }
}

/// The reverse of [`number`]; `None` for a protocol without ports.
pub(crate) fn numbered(wanted: libc::c_int) -> Option<Protocol> {
    [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter().find(|protocol| number(*protocol) == wanted)
}

/// A rule that lets a packet at the end of its TTL take one more hop. The host and a network's namespace are two routers,
/// and with this rule in the first of them they pass every packet that one would. `nft` cannot add to a field.
fn spare_hop(family: Family) -> &'static str {
    family.pick("ip ttl 1 ip ttl set 2", "ip6 hoplimit 1 ip6 hoplimit set 2")
}

/// The number of rules in a table as this module writes it: one on each line of a chain, after its hook.
pub(crate) fn count(table: &str) -> usize {
    let bodies = table.split("\nchain ").skip(1).map(|chain| chain.lines().skip(1).take_while(|line| *line != "}"));
    bodies.flatten().filter(|line| !line.starts_with("type ")).count()
}

/// Removes `table`, there or not.
pub(crate) fn no_table(family: Family, table: &str) -> String {
    let (ip, _) = words(family);
    format!("add table {ip} {table}\ndelete table {ip} {table}\n")
}

/// A network's table that sends what is marked for it by its bypass.
pub(crate) fn bypass() -> String {
    let mut s = format!("add table netdev {NETWORK_TABLE}\ndelete table netdev {NETWORK_TABLE}\n");
    line!(s, "table netdev {NETWORK_TABLE} {{");
    line!(s, "chain egress {{\ntype filter hook egress device \"{TUN}\" priority filter; policy accept;");
    // Towards a neighbour, whichever, for a packet to get the header of a link. That counts as a hop.
    line!(s, "meta priority {} ip ttl > 1 fwd ip to {} device \"{BYPASS}\"", network::BYPASS_CLASS, End::HOST.0);
    line!(s, "}}\n}}");
    s
}

/// Changes nothing, and is refused by a kernel that could not take the table of a network with a bypass.
pub(crate) fn bypass_trial() -> String {
    let mut s = String::new();
    line!(s, "table ip {NETWORK_TABLE} {{\n{}\nchain trial {{\n{}\n}}\n}}", network::REPORTED, network::REPORT);
    s + &no_table(Family::V4, NETWORK_TABLE)
}

/// A container's table: queries to port 53 of `addr` go to the resolver's own ports, so that port 53 stays free for a name
/// server in the container. `replaces`: the table exists.
///
/// Ports are rewritten as packets pass, without connection tracking, which would cost every packet of the container. Recent
/// kernels let no rule rewrite a header in a namespace that a user namespace owns; there it is done `by_nat`.
pub(crate) fn resolver(table: &str, addr: IpAddr, ports: [(Protocol, u16); 2], by_nat: bool, replaces: bool) -> Batch {
    const CHAIN: &str = "output";
    let (kind, priority) = if by_nat { ("nat", libc::NF_IP_PRI_NAT_DST) } else { ("filter", libc::NF_IP_PRI_RAW) };
    let mut commands = Vec::from_iter(replaces.then_some(Command::DeleteTable));
    commands.extend([Command::CreateTable, Command::AddOutputChain { name: CHAIN, kind, priority }]);
    for (protocol, port) in ports {
        let mut add = |side, from, action| {
            let rule = vec![Statement::Address(side, addr.into()), Statement::Port(protocol, side, from), action];
            commands.push(Command::AddRule(CHAIN.into(), rule));
        };
        if by_nat {
            add(Side::Destination, 53, Statement::Dnat((addr, port).into()));
        } else {
            add(Side::Destination, 53, Statement::SetPort(protocol, Side::Destination, port));
            add(Side::Source, port, Statement::SetPort(protocol, Side::Source, 53));
        }
    }
    let mut batch = Batch::new(table);
    commands.into_iter().for_each(|command| batch.push(Family::of(addr), command));
    batch
}
