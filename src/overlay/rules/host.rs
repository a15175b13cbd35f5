//! The table on the host: its ports lead to ports of the uplinks, tasks have their way out, and nothing else goes to an
//! uplink.

use super::batch::Field;
use super::table::Value;
use super::{Elements, no_table, spare_hop, words};
use crate::names::fnv;
use crate::plan::HostPort;
use crate::uplink::End;
use ipnet::{IpNet, Ipv4Net};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use swarm_model::model::Family;

/// The set whose only element is [`HostContent::stamp`].
pub(crate) const STAMP: &str = "stamp";

/// What the table of one family holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostContent {
    /// What tasks see for clients on this host, whose own addresses (loopback, uplinks) mean nothing on another node.
    pub own: Option<IpAddr>,
    /// Ports of the host to addresses and ports of uplinks.
    pub ports: BTreeMap<HostPort, SocketAddr>,
    /// Addresses of all uplinks.
    pub links: BTreeSet<IpAddr>,
    /// The subnets behind each uplink. A client outside that has such an address is seen as this host too: an answer to
    /// its own would stay in the network.
    pub inside: BTreeSet<(IpAddr, IpNet)>,
    /// The subnets of routed networks, which other hosts may send to.
    pub routed: BTreeSet<IpNet>,
    /// Links of the host that nothing passes between.
    pub apart: BTreeSet<String>,
    /// Uplinks whose containers answer the outside, but cannot connect to it.
    pub isolated: BTreeSet<String>,
}

impl HostContent {
    /// No table is needed for it.
    pub fn is_void(&self) -> bool {
        self.links.is_empty() && self.apart.is_empty()
    }

    /// Tells the table from an older copy of it, which a firewall may load from a saved rule set.
    pub fn stamp(&self) -> u32 {
        fnv(format!("{self:?}").as_bytes()) as u32
    }

    pub fn elements(&self, family: Family) -> Elements {
        let mut all = Elements::default();
        let mut put = |set, key: &[Field], value| all.put(family, set, key, value);
        put(STAMP, &[Field::Mark(self.stamp())], Value::None);
        for (&(addr, protocol, port), to) in &self.ports {
            let key = [Field::Addr(addr), Field::Protocol(protocol), Field::Port(port)];
            let (map, key) = if addr.is_unspecified() { ("ports", &key[1..]) } else { ("ports_at", &key[..]) };
            put(map, key, Value::Data(vec![Field::Addr(to.ip()), Field::Port(to.port())]));
        }
        self.links.iter().for_each(|link| put("links", &[Field::Addr(*link)], Value::None));
        self.inside.iter().for_each(|(link, net)| put("inside", &[Field::Addr(*link), Field::Net(*net)], Value::None));
        self.routed.iter().for_each(|net| put("routed", &[Field::Net(*net)], Value::None));
        self.apart.iter().for_each(|name| put("apart", &[Field::Interface(name.clone())], Value::None));
        self.isolated.iter().for_each(|name| put("isolated", &[Field::Interface(name.clone())], Value::None));
        all
    }
}

/// The table without content; replaces one that is there.
pub(crate) fn base(family: Family, table: &str, link_prefix: &str, own: Option<IpAddr>) -> String {
    let ((ip, addr), mut s) = (words(family), no_table(family, table));
    line!(s, "table {ip} {table} {{");
    line!(s, "map ports {{ type inet_proto . inet_service : {addr} . inet_service; }}");
    line!(s, "map ports_at {{ type {addr} . inet_proto . inet_service : {addr} . inet_service; }}");
    line!(s, "set links {{ type {addr}; }}");
    line!(s, "set inside {{ type {addr} . {addr}; flags interval; }}");
    line!(s, "set routed {{ type {addr}; flags interval; }}");
    line!(s, "set apart {{ type ifname; }}");
    line!(s, "set isolated {{ type ifname; }}");
    line!(s, "set {STAMP} {{ type mark; }}");
    line!(s, "chain publish {{");
    if family == Family::V6 {
        // Neither is forwarded. Whoever has asked for `localhost` is refused at once, and goes on to 127.0.0.1.
        line!(s, "ip6 daddr {{ ::1, fe80::/10 }} return");
    }
    line!(s, "dnat {ip} to {ip} daddr . meta l4proto . th dport map @ports_at");
    line!(s, "dnat {ip} to meta l4proto . th dport map @ports\n}}");
    // Just before the usual priorities of NAT (-100 and 100): ports are reserved, so nobody else's rule
    // for the same port can be meant.
    line!(s, "chain prerouting {{\ntype nat hook prerouting priority -105; policy accept;");
    if family == Family::V4 {
        // A neighbour can send to that address too, and NAT comes before the kernel would drop it.
        line!(s, "ip daddr 127.0.0.0/8 return");
    }
    line!(s, "fib daddr type local jump publish\n}}");
    line!(s, "chain output {{\ntype nat hook output priority -105; policy accept;");
    line!(s, "fib daddr type local jump publish\n}}");
    line!(s, "chain postrouting {{\ntype nat hook postrouting priority 95; policy accept;");
    let unknown = family.pick("masquerade", "snat to ct original ip6 daddr");
    let source = own.map_or_else(|| unknown.to_owned(), |own| format!("snat to {own}"));
    if family == Family::V4 {
        // The second is a relay.
        line!(s, "oifname \"{link_prefix}*\" ip saddr {{ 127.0.0.0/8, {} }} ip daddr @links {source}", End::HOST.0);
    }
    line!(s, "oifname \"{link_prefix}*\" {ip} saddr @links {source}");
    line!(s, "oifname \"{link_prefix}*\" {ip} daddr . {ip} saddr @inside {source}");
    line!(s, "oifname != \"{link_prefix}*\" {ip} saddr @links masquerade\n}}");
    // What goes to a network was sent to a port of the host or answers a task. An uplink's own address,
    // which neighbours and tasks of other networks can send to, would get around where a port is bound.
    line!(s, "chain forward {{\ntype filter hook forward priority filter; policy accept;");
    line!(s, "oifname \"{link_prefix}*\" {}", spare_hop(family));
    // Containers of other networks stay out of routed ones too.
    line!(s, "{ip} saddr @links {ip} daddr @routed drop\noifname \"{link_prefix}*\" {ip} daddr @routed accept");
    line!(s, "oifname \"{link_prefix}*\" ct state established,related accept");
    line!(s, "oifname \"{link_prefix}*\" ct status dnat accept");
    line!(s, "oifname \"{link_prefix}*\" drop");
    line!(s, "iifname @isolated ct direction original {ip} daddr != @routed drop");
    line!(s, "{KEEP_APART}\n}}\n}}");
    s
}

/// But for what another's rules send that way, which they mean to pass.
const KEEP_APART: &str = "iifname @apart oifname @apart ct state established,related accept\n\
                          iifname @apart oifname @apart ct status dnat accept\n\
                          iifname @apart oifname @apart drop";

/// The table of [`crate::egress`]; replaces one that is there.
pub(crate) fn egress(table: &str, link: &str, subnet: Ipv4Net, apart: &BTreeSet<String>) -> String {
    let mut s = no_table(Family::V4, table);
    line!(s, "table ip {table} {{\nset apart {{ type ifname; }}");
    line!(s, "chain postrouting {{\ntype nat hook postrouting priority 95; policy accept;");
    line!(s, "iifname \"{link}\" oifname != \"{link}\" masquerade\n}}");
    line!(s, "chain forward {{\ntype filter hook forward priority filter; policy accept;");
    line!(s, "iifname \"{link}\" ip saddr != {subnet} drop");
    line!(s, "oifname \"{link}\" ct state established,related accept\noifname \"{link}\" drop");
    line!(s, "{KEEP_APART}\n}}\n}}");
    apart.iter().for_each(|name| line!(s, "add element ip {table} apart {{ \"{name}\" }}"));
    s
}
