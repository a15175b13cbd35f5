//! Who may connect to whom on a network. Beyond the API.
//!
//! Whatever neither has a policy nor is on a network with one is open. All else takes the connections that a rule of
//! either policy allows, and no others. Published ports are for everybody, whatever a policy says.

use super::Protocol;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// Of a service or a network. One without rules allows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub allow: Vec<PolicyRule>,
}

/// Connections that are allowed. An empty list is "any".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRule {
    pub from: Vec<Party>,
    /// Only in the policy of a network.
    pub to: Vec<Party>,
    /// With any, what has no ports (ICMP) is not allowed by this rule.
    pub ports: Vec<PortSpan>,
}

/// One end of a connection. As text: the name of a service, an address, or a subnet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Party {
    /// The tasks of this service, which need not be there yet.
    Service(String),
    Subnet(IpNet),
}

/// As text: `80`, `53/udp`, `8000-8100/tcp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortSpan {
    pub protocol: Protocol,
    pub first: u16,
    pub last: u16,
}

/// A container as policies see it: the name of its service (empty: it has none), and its address.
pub type Known<'a> = (&'a str, IpAddr);

/// The rules by which `to` is reached, of its network's policy and its service's; `None`: it is open.
pub fn rules_for<'a>(policies: [Option<&'a Policy>; 2], to: Known<'_>) -> Option<Vec<&'a PolicyRule>> {
    let rules = policies.into_iter().flatten().flat_map(|policy| &policy.allow);
    policies.iter().any(Option::is_some).then(|| rules.filter(|rule| is_among(to, &rule.to)).collect())
}

fn is_among((service, addr): Known<'_>, parties: &[Party]) -> bool {
    let is = |party: &Party| match party {
        Party::Service(name) => name == service,
        Party::Subnet(subnet) => subnet.contains(&addr),
    };
    parties.is_empty() || parties.iter().any(is)
}

impl PolicyRule {
    /// Whether it lets `from` reach `port`; `None` is a ping.
    pub fn admits(&self, from: Known<'_>, port: Option<(Protocol, u16)>) -> bool {
        let has = |span: &PortSpan| {
            port.is_some_and(|(protocol, port)| span.protocol == protocol && (span.first..=span.last).contains(&port))
        };
        is_among(from, &self.from) && (self.ports.is_empty() || self.ports.iter().any(has))
    }
}

impl FromStr for Party {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(subnet) = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Party::Subnet(subnet.trunc()));
        }
        let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        match is_name && (1..=u8::MAX.into()).contains(&text.len()) {
            true => Ok(Party::Service(text.to_owned())),
            false => Err(format!("\"{text:.64}\" is not a service name or a subnet such as 10.1.0.0/24")),
        }
    }
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Party::Service(name) => name.fmt(f),
            Party::Subnet(subnet) => subnet.fmt(f),
        }
    }
}

impl FromStr for PortSpan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        match (Protocol::named(protocol), first.parse(), last.parse()) {
            (Some(protocol), Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self { protocol, first, last }),
            _ => Err(format!("\"{text:.64}\" is not a valid port: use a form such as 80, 53/udp or 8000-8100/tcp")),
        }
    }
}

impl fmt::Display for PortSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol, first, last } = self;
        if first == last { write!(f, "{first}/{protocol}") } else { write!(f, "{first}-{last}/{protocol}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(from: &str, to: &str, ports: &str) -> Policy {
        fn all<T: FromStr<Err = String>>(text: &str) -> Vec<T> {
            text.split_whitespace().map(|word| word.parse().unwrap()).collect()
        }
        Policy { allow: vec![PolicyRule { from: all(from), to: all(to), ports: all(ports) }] }
    }

    #[test]
    fn a_connection_passes_without_any_policy_or_by_a_rule_of_either() {
        let (web, db) = (("web", [10, 0, 0, 2].into()), ("db", [10, 0, 0, 3].into()));
        let passes = |policies, port| {
            rules_for(policies, db).is_none_or(|rules| rules.iter().any(|rule| rule.admits(web, port)))
        };
        let (closed, own, tcp) = (Policy::default(), policy("web", "", "80-81"), |port| Some((Protocol::Tcp, port)));
        let (by_address, other) = (policy("10.0.0.2", "db", ""), policy("", "cache", ""));
        assert!(passes([None, None], None) && !passes([Some(&closed), None], None));
        assert!(passes([Some(&closed), Some(&own)], tcp(81)));
        for port in [tcp(82), Some((Protocol::Udp, 80)), None] {
            assert!(!passes([Some(&other), Some(&own)], port) && passes([Some(&by_address), Some(&own)], port));
        }
    }

    #[test]
    fn ports_and_parties_are_read_as_they_are_written() {
        for text in ["80/tcp", "1-65535/sctp"] {
            assert_eq!(text.parse::<PortSpan>().unwrap().to_string(), text);
        }
        assert!(["", "0", "9-8", "65536", "80/icmp"].iter().all(|text| text.parse::<PortSpan>().is_err()));
        assert!(["", "*", "10.0.0.0/33", "a b"].iter().all(|text| text.parse::<Party>().is_err()));
    }
}
