//! A transaction on the nftables tables of one name.
//!
//! It has two forms with the same effect: netlink messages ([`Batch::encode`]) and, for the content of a table that `nft`
//! writes in the same transaction, the syntax of nft(8) (`Display`).

use super::{number, words};
use ipnet::IpNet;
use std::fmt::{self, Display, Formatter};
use std::net::{IpAddr, SocketAddr};
use swarm_model::model::{Family, Protocol};

/// A part of an element's key or data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Field {
    Addr(IpAddr),
    /// Only in the key of a set with `flags interval`.
    Net(IpNet),
    Protocol(Protocol),
    Port(u16),
    Mark(u32),
    Interface(String),
}

/// What a key maps to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Data {
    Fields(Vec<Field>),
    Accept,
    Jump(String),
}

/// Of a set, or with data of a map.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Element {
    pub key: Vec<Field>,
    pub data: Option<Data>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Source,
    Destination,
}

/// A match or an action. Addresses are of the table's family.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Statement {
    Address(Side, IpNet),
    DestinationAtLeast(IpAddr),
    InputIsNot(String),
    Mark(u32),
    Port(Protocol, Side, u16),
    DestinationPorts {
        protocol: Protocol,
        first: u16,
        last: u16,
    },
    /// Must follow a `Port` of the same protocol, which is TCP or UDP.
    SetPort(Protocol, Side, u16),
    SetMark(u32),
    /// Sets the mark to each of `count` numbers from `first` in turn.
    MarkInTurn {
        first: u32,
        count: u32,
    },
    /// Sets it to one of them by a hash of the source address, which is the same on every node.
    MarkBySource {
        first: u32,
        count: u32,
    },
    /// Sets it to each of these once, and then no longer matches.
    MarkFromList(Vec<u32>),
    Snat(IpAddr),
    Dnat(SocketAddr),
    Dup(IpAddr),
    Accept,
    Drop,
    Return,
    /// Must be last, and shorter than 128 bytes.
    Comment(String),
}

pub(super) type Rule = Vec<Statement>;

/// Of the hash of source addresses. Without one each node would pick its own.
pub(super) const SEED: u32 = 1;
/// The modulus of a counter that is not meant to wrap.
pub(super) const ENDLESS: u32 = i32::MAX as u32;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// Fails if the table exists.
    CreateTable,
    DeleteTable,
    AddChain(String),
    /// A base chain on the output hook that accepts by default.
    AddOutputChain {
        name: &'static str,
        kind: &'static str,
        priority: i32,
    },
    FlushChain(String),
    DeleteChain(String),
    AddRule(String, Rule),
    AddElements(&'static str, Vec<Element>),
    DeleteElements(&'static str, Vec<Element>),
}

/// Commands that the kernel applies in order, all or none.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(super) table: String,
    pub(super) commands: Vec<(Family, Command)>,
}

impl Batch {
    pub fn new(table: &str) -> Self {
        Self { table: table.to_owned(), commands: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(super) fn push(&mut self, family: Family, command: Command) {
        self.commands.push((family, command));
    }

    /// The command at `index` in the syntax of nft(8).
    pub fn command(&self, index: usize) -> Option<String> {
        let (family, command) = self.commands.get(index)?;
        let table = format!("{} {}", words(*family).0, self.table);
        Some(match command {
            Command::CreateTable => format!("create table {table}"),
            Command::DeleteTable => format!("delete table {table}"),
            Command::AddChain(chain) => format!("add chain {table} {chain}"),
            Command::AddOutputChain { name, kind, priority } => {
                format!("add chain {table} {name} {{ type {kind} hook output priority {priority}; policy accept; }}")
            }
            Command::FlushChain(chain) => format!("flush chain {table} {chain}"),
            Command::DeleteChain(chain) => format!("delete chain {table} {chain}"),
            Command::AddRule(chain, rule) => {
                format!("add rule {table} {chain} {}", join(rule.iter().map(|one| one.text(*family)), " "))
            }
            Command::AddElements(set, all) => format!("add element {table} {set} {{ {} }}", join(all, ", ")),
            Command::DeleteElements(set, all) => format!("delete element {table} {set} {{ {} }}", join(all, ", ")),
        })
    }
}

impl Display for Batch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        (0..).map_while(|index| self.command(index)).try_for_each(|line| writeln!(f, "{line}"))
    }
}

pub(super) fn join(parts: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(separator)
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Addr(addr) => addr.fmt(f),
            Self::Net(net) => net.fmt(f),
            Self::Protocol(protocol) => number(*protocol).fmt(f),
            Self::Port(port) => port.fmt(f),
            Self::Mark(mark) => mark.fmt(f),
            Self::Interface(name) => write!(f, "\"{name}\""),
        }
    }
}

impl Display for Element {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&join(&self.key, " . "))?;
        match &self.data {
            None => Ok(()),
            Some(Data::Fields(fields)) => write!(f, " : {}", join(fields, " . ")),
            Some(Data::Accept) => f.write_str(" : accept"),
            Some(Data::Jump(chain)) => write!(f, " : jump {chain}"),
        }
    }
}

impl Side {
    pub fn pick<T>(self, source: T, destination: T) -> T {
        if self == Self::Source { source } else { destination }
    }
}

impl Statement {
    fn text(&self, family: Family) -> String {
        let (ip, _) = words(family);
        match self {
            Self::Address(side, net) => format!("{ip} {} {net}", side.pick("saddr", "daddr")),
            Self::DestinationAtLeast(addr) => format!("{ip} daddr >= {addr}"),
            Self::InputIsNot(name) => format!("iifname != \"{name}\""),
            Self::Mark(mark) => format!("meta mark {mark}"),
            Self::Port(protocol, side, port) => format!("{protocol} {} {port}", side.pick("sport", "dport")),
            Self::DestinationPorts { protocol, first, last } => {
                format!("meta l4proto {} th dport >= {first} th dport <= {last}", number(*protocol))
            }
            Self::SetPort(protocol, side, port) => format!("{protocol} {} set {port}", side.pick("sport", "dport")),
            Self::SetMark(mark) => format!("meta mark set {mark}"),
            Self::MarkInTurn { first, count } => format!("meta mark set numgen inc mod {count} offset {first}"),
            Self::MarkBySource { first, count } => {
                format!("meta mark set jhash {ip} saddr mod {count} seed {SEED} offset {first}")
            }
            Self::MarkFromList(marks) => {
                let list = marks.iter().enumerate().map(|(turn, mark)| format!("{turn} : {mark}"));
                format!("meta mark set numgen inc mod {ENDLESS} map {{ {} }}", join(list, ", "))
            }
            Self::Snat(addr) => format!("snat to {addr}"),
            Self::Dnat(to) => format!("dnat to {to}"),
            Self::Dup(addr) => format!("dup to {addr}"),
            Self::Accept => "accept".to_owned(),
            Self::Drop => "drop".to_owned(),
            Self::Return => "return".to_owned(),
            Self::Comment(text) => format!("comment \"{text}\""),
        }
    }
}
