//! The table in the namespace of a network.
//!
//! A new connection to a virtual address (`vips`) or to a port of the uplink (`ports`) jumps to a chain that draws a
//! number into the packet's mark, and is sent to the task that has this number (`vip_tasks`, `port_tasks`). The client's
//! address stays. Without any task it goes to the gateway, where nothing listens: the client is refused at once.
//! While a port's last task is being replaced, the SYN is dropped instead, and the client's TCP repeats it.
//! A task that is drawn for its own connection (`hairpin`) sees the gateway as the client.
//! An external client whose address lies in another network of the task (`lookalikes`) gets the uplink's address, so that
//! it does not pass for a neighbour.

use super::batch::{Field, Rule, Side, Statement, join};
use super::table::Value;
use super::{Elements, Table, no_table, policy, spare_hop, words};
use crate::api::Net;
use crate::balance::Pick;
use crate::names::{NETWORK_TABLE, TUN, UPLINK, fnv};
use crate::proxy;
use crate::routed::SEQUENCE;
use crate::share::{Front, Share};
use crate::slots::DOORS;
use crate::uplink::End;
use std::net::IpAddr;
use swarm_model::model::Family;

/// Mark, and routing table, of replies that go back through the tunnel.
pub(crate) const REPLY_MARK: u32 = 1;
pub(crate) const REPLY_TABLE: u32 = 100;
pub(crate) const TCP_REPLY_TABLE: u32 = 101;
/// The priority of what leaves by the bypass. Not a mark, which policies overwrite.
pub(super) const BYPASS_CLASS: &str = "1:1";
/// Logs the link that a packet has come by, once a second; and the set that it needs.
pub(super) const REPORT: &str = "iif != @reported add @reported { iif } log group 0";
pub(super) const REPORTED: &str = "set reported { type iface_index; flags dynamic, timeout; timeout 1s; }";
/// The set that counts new connections by port of the uplink.
pub(crate) const COUNTED: &str = "counted";
/// The number of the first task: a mark that means nothing else.
const FIRST: u32 = 0x100;
/// Counters that the fronts with one number of tasks share for their turns, so that chains do not become more with
/// services. Two on one counter are balanced unevenly only while they are called strictly by turns.
const COUNTERS: u64 = 64;

/// The tables of `net`, without content; they replace those that are there.
pub(crate) fn base(net: &Net, uplink: Option<End>, guarded: bool, bypass: bool) -> String {
    let mut s = String::new();
    for gateway in Family::BOTH.into_iter().filter_map(|family| net.gateway(family)) {
        let family = Family::of(gateway);
        let (ip, addr) = words(family);
        s += &no_table(family, NETWORK_TABLE);
        line!(s, "table {ip} {NETWORK_TABLE} {{");
        line!(s, "set subnets {{ type {addr}; flags interval; }}");
        line!(s, "set gateways {{ type {addr}; }}");
        line!(s, "set hairpin {{ type {addr} . {addr}; }}");
        line!(s, "map lookalikes {{ type {addr} : verdict; }}");
        if net.ingress {
            proxy_access(&mut s, family);
        }
        balancing(&mut s, gateway);
        let is_routed = net.is_routed() && family == Family::V4;
        if is_routed {
            line!(s, "map probe_source {{ type {addr} : {addr}; }}");
        }
        translation(&mut s, gateway, uplink, net.ingress, is_routed);
        if net.ingress {
            ways_back(&mut s, family);
        }
        if guarded {
            policy::base(&mut s, family);
        }
        filter(&mut s, family, net, guarded, bypass);
        line!(s, "}}");
    }
    s
}

/// The HTTP proxy is the only process in the namespace, and reaches only the tasks of services with routes.
fn proxy_access(s: &mut String, family: Family) {
    let (ip, addr) = words(family);
    line!(s, "set proxied {{ type {addr}; }}\nmap proxy_source {{ type {addr} : {addr}; }}");
    line!(s, "chain output {{\ntype filter hook output priority filter; policy accept;");
    line!(s, "ct state new {ip} daddr != @proxied drop\n}}");
}

fn balancing(s: &mut String, gateway: IpAddr) {
    let ((ip, addr), icmp) = (words(Family::of(gateway)), Family::of(gateway).pick("icmp", "icmpv6"));
    // A change of the maps between the two look-ups may take a number away, but never the first.
    let send = |key: &str, map: &str| {
        let rule = format!("dnat {ip} to {key} . meta mark map @{map}");
        format!("{rule}\nmeta mark set {FIRST} {rule}")
    };
    line!(s, "map vips {{ type {addr} : verdict; }}");
    line!(s, "map vip_tasks {{ type {addr} . mark : {addr}; }}");
    line!(s, "chain vip {{\n{icmp} type echo-request dnat to {gateway}");
    line!(s, "{}\n}}", send(&format!("{ip} daddr"), "vip_tasks"));
    line!(s, "map ports {{ type inet_proto . inet_service : verdict; }}");
    line!(s, "map port_tasks {{ type inet_proto . inet_service . mark : {addr} . inet_service; }}");
    line!(s, "set {COUNTED} {{ type inet_proto . inet_service; counter; }}");
    // NAT chains see the first packet of a connection only.
    line!(s, "chain by_port {{\nmeta l4proto . th dport @{COUNTED} meta l4proto . th dport vmap @ports");
    line!(s, "{}\n}}", send("meta l4proto . th dport", "port_tasks"));
}

fn translation(s: &mut String, gateway: IpAddr, uplink: Option<End>, ingress: bool, is_routed: bool) {
    let family = Family::of(gateway);
    let ((ip, _), host) = (words(family), End::HOST.addr(family));
    line!(s, "chain prerouting {{\ntype nat hook prerouting priority dstnat; policy accept;");
    if let Some(end) = uplink {
        line!(s, "iifname {UPLINK} {ip} daddr {} goto by_port", end.addr(family));
    }
    if is_routed {
        line!(
            s,
            "iifname {UPLINK} ip daddr @subnets icmp type echo-request icmp sequence {SEQUENCE} dnat to {gateway}"
        );
    }
    line!(s, "iifname != {TUN} {ip} daddr vmap @vips\nmeta mark != 0 goto vip");
    if uplink.is_some() && !ingress {
        // As with a bridge of Docker: whoever asks its gateway for something means the host.
        line!(s, "iifname != {{ {TUN}, {UPLINK} }} {ip} daddr @gateways meta l4proto {{ tcp, udp }} dnat to {host}");
    }
    line!(s, "}}\nchain postrouting {{\ntype nat hook postrouting priority srcnat; policy accept;");
    line!(s, "{ip} saddr . {ip} daddr @hairpin snat to {gateway}");
    if ingress {
        line!(s, "oifname {TUN} meta l4proto tcp snat to {ip} saddr map @proxy_source");
        line!(s, "oifname {TUN} udp dport {} snat to {ip} saddr map @proxy_source", proxy::DRAINED_PORT);
        line!(s, "{ip} saddr {} snat to {gateway}", proxy::sources(family));
    }
    if is_routed {
        line!(s, "oifname {UPLINK} ip daddr @subnets icmp type echo-request snat to ip saddr map @probe_source");
        line!(s, "oifname {UPLINK} ip daddr @subnets accept");
    }
    if let Some(end) = uplink {
        line!(s, "oifname {UPLINK} {ip} saddr @subnets snat to {}", end.addr(family));
        line!(s, "{ip} daddr vmap @lookalikes");
    }
    line!(s, "}}");
}

/// Replies to clients that other nodes have passed on go back the way they came: by the tunnel, and by their door (`slots`).
fn ways_back(s: &mut String, family: Family) {
    let (ip, _) = words(family);
    // `ip ttl set` takes no map. So the header's checksum is left to the shard, which writes the field once more.
    let (read, written) = family.pick(("ip ttl", "@nh,64,8"), ("ip6 hoplimit", "ip6 hoplimit"));
    let same = DOORS.map(|door| format!("{door} : {door}")).collect::<Vec<_>>().join(", ");
    line!(s, "chain doors_in {{\ntype filter hook prerouting priority raw; policy accept;");
    line!(s, "iifname {TUN} {ip} daddr @subnets ct original zone set {read} map {{ {same} }}\n}}");
    line!(s, "chain replies {{\ntype filter hook prerouting priority mangle; policy accept;");
    line!(s, "iifname {TUN} {ip} saddr != @subnets ct mark set {REPLY_MARK}");
    line!(s, "iifname != {TUN} ct direction reply ct mark {REPLY_MARK} meta mark set {REPLY_MARK}\n}}");
    line!(s, "chain doors_out {{\ntype filter hook postrouting priority mangle; policy accept;");
    line!(s, "oifname {TUN} ct mark {REPLY_MARK} {written} set ct original zone map {{ {same} }}\n}}");
}

fn filter(s: &mut String, family: Family, net: &Net, guarded: bool, bypass: bool) {
    let (ingress, is_routed) = (net.ingress, net.is_routed() && family == Family::V4);
    let ((ip, _), host) = (words(family), End::HOST.addr(family));
    if family == Family::V6 {
        // What `rp_filter` is to IPv4: a container sends from its own address only.
        line!(s, "chain sources {{\ntype filter hook prerouting priority raw; policy accept;");
        line!(s, "iifname \"c*\" ip6 saddr != {{ ::, fe80::/10 }} fib saddr . iif oif missing drop\n}}");
    }
    let bypass = bypass && family == Family::V4;
    if bypass {
        line!(s, "{REPORTED}");
    }
    line!(s, "chain forward {{\ntype filter hook forward priority filter; policy accept;");
    // The narrower of the routes there and back: neither end has to learn it from ICMP, which clients often never get.
    line!(s, "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu");
    line!(s, "iifname {TUN} oifname {TUN} drop");
    if ingress {
        // An external client must not pass for a proxy, whose forwarded headers the tasks trust.
        line!(s, "iifname {UPLINK} {ip} saddr {} drop", proxy::sources(family));
    }
    // Not for what came from the host, which spares a hop too: a routing loop must end.
    line!(s, "oifname {UPLINK} iifname != {UPLINK} {}", spare_hop(family));
    if bypass {
        // Of containers that send big frames the small ones too: a flow on two ways would lose its order.
        line!(s, "ip protocol {} iifgroup != 0 meta priority set {BYPASS_CLASS}", libc::IPPROTO_TCP);
        // For `outbound`. Those to the host too, which may pass them on.
        line!(s, "oifname {UPLINK} meta length > {} {REPORT}", u16::MAX);
    }
    if is_routed {
        // Only for tasks of this host: nobody outside gets into the tunnel, and nothing loops.
        line!(s, "iifname {UPLINK} oifname {{ {TUN}, {UPLINK} }} ip daddr @subnets drop");
        line!(s, "iifname {TUN} oifname {UPLINK} drop");
        line!(s, "iifname {UPLINK} ct status dnat accept");
        line!(s, "ip daddr @subnets {}", if guarded { "goto guard" } else { "accept" });
    }
    if guarded {
        line!(s, "iifname != {UPLINK} oifname != {UPLINK} goto guard");
    }
    line!(s, "ct state established,related accept");
    line!(s, "iifname {TUN} oifname {UPLINK} drop");
    line!(s, "iifname {UPLINK} ct status dnat accept");
    // Of the host itself, where it has a way here: nobody else comes by its end of the link.
    line!(s, "iifname {UPLINK} {ip} saddr {host} accept\niifname {UPLINK} drop");
    if ingress {
        // Tasks of unrelated services: they reach the outside and published ports, not each other.
        line!(s, "iifname != {TUN} oifname != {UPLINK} drop");
    }
    line!(s, "}}");
}

/// The rules that draw one of so many numbers for the front `key`. Comments keep apart what must count by itself.
fn draw(pick: &Pick, count: u32, key: &str) -> Vec<Rule> {
    let in_turn = Statement::MarkInTurn { first: FIRST, count };
    match pick {
        Pick::InTurn if count == 1 => vec![vec![Statement::SetMark(FIRST)]],
        Pick::InTurn => vec![vec![in_turn, Statement::Comment(format!("counter {}", fnv(key.as_bytes()) % COUNTERS))]],
        Pick::BySource => vec![vec![Statement::MarkBySource { first: FIRST, count }]],
        Pick::Steered { first, stamp } => {
            let list = Statement::MarkFromList(first.iter().map(|task| FIRST + *task as u32).collect());
            vec![vec![list, Statement::Return, Statement::Comment(format!("{key} at {stamp}"))], vec![in_turn]]
        }
    }
}

/// What `share` is in the tables of `net`.
pub(crate) fn elements(net: &Net, uplink: Option<End>, share: &Share, table: &Table) -> Elements {
    let mut all = Elements::default();
    for (front, backends) in &share.fronts {
        let family = front.family();
        let Some(gateway) = net.gateway(family) else { continue };
        let (fronts, tasks, key) = match *front {
            Front::Vip(vip) => ("vips", "vip_tasks", vec![Field::Addr(vip)]),
            Front::Port((_, protocol, port)) => {
                let key = vec![Field::Protocol(protocol), Field::Port(port)];
                all.put(family, COUNTED, &key, Value::None);
                ("ports", "port_tasks", key)
            }
        };
        let list = if backends.receiving.is_empty() { vec![gateway] } else { backends.pick.list(&backends.receiving) };
        let rules = match backends.is_held {
            true => vec![vec![Statement::Drop]],
            false => draw(&backends.pick, list.len() as u32, &join(&key, " . ")),
        };
        all.put(family, fronts, &key, Value::Chain(rules));
        for (number, task) in (FIRST..).zip(list) {
            let to = std::iter::once(Field::Addr(task)).chain(backends.port_of(task).map(Field::Port)).collect();
            all.put(family, tasks, &[&key[..], &[Field::Mark(number)]].concat(), Value::Data(to));
        }
    }
    for addr in &share.local {
        all.put(Family::of(*addr), "hairpin", &[Field::Addr(*addr), Field::Addr(*addr)], Value::None);
    }
    for (addr, subnets) in &share.other_subnets {
        let (family, Some(end)) = (Family::of(*addr), uplink) else { continue };
        let snat = Statement::Snat(end.addr(family));
        let rules = subnets.iter().map(|net| vec![Statement::Address(Side::Source, *net), snat.clone()]);
        all.put(family, "lookalikes", &[Field::Addr(*addr)], Value::Chain(rules.collect()));
    }
    for subnet in &share.subnets {
        let (family, gateway) = (subnet.family(), [Field::Addr(subnet.gateway)]);
        all.put(family, "subnets", &[Field::Net(subnet.net)], Value::None);
        all.put(family, "gateways", &gateway, Value::None);
        if let Some(source) = share.proxy_source {
            all.put(family, "proxy_source", &gateway, Value::Data(vec![Field::Addr(source.addr(family))]));
        }
    }
    if let Some((gateway, task)) = net.gateway(Family::V4).zip(share.local.first().filter(|_| net.is_routed()))
        && task.is_ipv4()
    {
        all.put(Family::V4, "probe_source", &[Field::Addr(gateway)], Value::Data(vec![Field::Addr(*task)]));
    }
    share.proxied.iter().for_each(|addr| all.put(Family::of(*addr), "proxied", &[Field::Addr(*addr)], Value::None));
    share.guards.iter().for_each(|(addr, guard)| policy::put(&mut all, *addr, guard, table));
    all
}
