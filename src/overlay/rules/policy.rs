//! Policies in the table of a network. Packets between containers pass these rules on the host of either end.
//!
//! `senders` has the number of each address's service, `guards` the rules by which each is reached. An address that is
//! not there yet is not reached. Every packet of a client is checked, so that what is no longer allowed ends.

use super::batch::{Field, Rule, Side, Statement};
use super::table::Value;
use super::{Elements, Table, words};
use crate::share::Guard;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::time::Duration;
use swarm_model::model::{Family, Party, PolicyRule, PortSpan};

/// The counter of all that was refused.
pub(crate) const DENIED: &str = "denied";
/// The sets of refused flows: of protocols with ports, and of others.
pub(crate) const DENIED_FLOWS: [&str; 2] = ["denied_ports", "denied_others"];
/// How long a flow stays there after its last packet.
pub(crate) const REMEMBERED: Duration = Duration::from_secs(3600);
/// In each set; more, as of a scan, are only counted.
const FLOWS_MAX: usize = 1024;

/// The chain `guard`, which accepts or drops.
pub(super) fn base(s: &mut String, family: Family) {
    let ((ip, addr), [ports, others]) = (words(family), DENIED_FLOWS);
    let kept = format!("size {FLOWS_MAX}; flags dynamic, timeout; timeout {}s;", REMEMBERED.as_secs());
    let flow = format!("{ip} saddr . {ip} daddr . meta l4proto");
    line!(s, "map senders {{ type {addr} : mark; }}\nmap guards {{ type {addr} : verdict; }}\ncounter {DENIED} {{ }}");
    line!(s, "set {ports} {{ type {addr} . {addr} . inet_proto . inet_service; {kept} }}");
    line!(s, "set {others} {{ type {addr} . {addr} . inet_proto; {kept} }}");
    line!(s, "chain guard {{\nct direction reply accept\nct state related accept");
    line!(s, "{ip} saddr . {ip} daddr @hairpin accept");
    line!(s, "{}", check(family, &format!("{ip} daddr")));
    // The late end of a connection that was allowed is nothing to list.
    line!(s, "ct state invalid drop\ncounter name {DENIED}");
    line!(s, "meta l4proto {{ tcp, udp, sctp }} update @{ports} {{ {flow} . th dport counter }} drop");
    // Dropped and not rejected: a task that starts may be faster than the word of it, and TCP tries again.
    line!(s, "update @{others} {{ {flow} counter }}\ndrop\n}}");
}

/// Rules that accept a packet if its sender may reach the address in the expression `receiver`.
pub(super) fn check(family: Family, receiver: &str) -> String {
    format!("meta mark set 0 meta mark set {} saddr map @senders\n{receiver} vmap @guards", words(family).0)
}

/// Never 0, which is the mark of an address that nobody has.
fn mark(table: &Table, service: &str) -> u32 {
    (table.hasher.hash_one(service) as u32).max(1)
}

pub(super) fn put(all: &mut Elements, addr: IpAddr, guard: &Guard, table: &Table) {
    let (family, key) = (Family::of(addr), [Field::Addr(addr)]);
    let chain =
        |rules: &Vec<PolicyRule>| Value::Chain(rules.iter().flat_map(|rule| accepting(rule, family, table)).collect());
    all.put(family, "senders", &key, Value::Data(vec![Field::Mark(mark(table, &guard.service))]));
    all.put(family, "guards", &key, guard.rules.as_ref().map_or(Value::Accept, chain));
}

fn accepting(rule: &PolicyRule, family: Family, table: &Table) -> Vec<Rule> {
    let from = rule.from.iter().filter_map(|party| match party {
        Party::Service(name) => Some(Statement::Mark(mark(table, name))),
        Party::Subnet(net) => (Family::of(net.addr()) == family).then_some(Statement::Address(Side::Source, *net)),
    });
    let ports = rule.ports.iter().map(|&PortSpan { protocol, first, last }| Statement::DestinationPorts {
        protocol,
        first,
        last,
    });
    // An empty list matches everything.
    let ports = ports.map(Some).chain(rule.ports.is_empty().then_some(None));
    let from = from.map(Some).chain(rule.from.is_empty().then_some(None));
    let accept = |from, ports| [from, ports, Some(Statement::Accept)].into_iter().flatten().collect();
    from.flat_map(|from| ports.clone().map(move |ports| accept(from.clone(), ports))).collect()
}
