//! Rule sets as text for `nft`, and the least change from one content to the next. Pure.
//!
//! Each family has a table of its own, of fixed rules and of maps. What comes and goes with services is elements of those
//! maps: `nft` reads all chains and sets from the kernel before any change, but not their elements.

/// Adds a line.
macro_rules! line {
    ($out:expr, $($arg:tt)*) => {{ $out.push_str(&format!($($arg)*)); $out.push('\n'); }};
}

pub(crate) mod broadcast;
pub(crate) mod host;
pub(crate) mod network;
pub(crate) mod policy;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use table::{Elements, Table};

use crate::names::{BYPASS, NETWORK_TABLE, TUN};
use crate::uplink::End;
use swarm_core::model::{Family, Protocol};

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

/// A container's table: questions to 127.0.0.11:53 go to the resolver's own ports, so that port 53
/// stays free for a name server in the container. Ports are rewritten as packets pass, without
/// connection tracking, which would cost every packet of the container.
pub(crate) fn resolver(table: &str, udp: u16, tcp: u16) -> String {
    let mut s = no_table(Family::V4, table);
    line!(s, "table ip {table} {{");
    line!(s, "chain output {{\ntype filter hook output priority raw; policy accept;");
    for (transport, port) in [("udp", udp), ("tcp", tcp)] {
        line!(s, "ip daddr 127.0.0.11 {transport} dport 53 {transport} dport set {port}");
        line!(s, "ip saddr 127.0.0.11 {transport} sport {port} {transport} sport set 53");
    }
    line!(s, "}}\n}}");
    s
}

/// As [`resolver`], by NAT: recent kernels let no rule rewrite a header in a namespace that a user namespace owns.
pub(crate) fn resolver_by_nat(table: &str, udp: u16, tcp: u16) -> String {
    let mut s = no_table(Family::V4, table);
    line!(s, "table ip {table} {{");
    line!(s, "chain output {{\ntype nat hook output priority -100; policy accept;");
    for (transport, port) in [("udp", udp), ("tcp", tcp)] {
        line!(s, "ip daddr 127.0.0.11 {transport} dport 53 dnat to 127.0.0.11:{port}");
    }
    line!(s, "}}\n}}");
    s
}
