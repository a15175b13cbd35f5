//! Legacy links (`--link` on the network `bridge`): the environment variables and `/etc/hosts` lines that a container
//! gets for a container it links to.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// A running container that another links to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Linked {
    pub alias: String,
    pub name: String,
    pub hostname: String,
    /// On `bridge`, IPv4 first.
    pub addrs: Vec<IpAddr>,
    /// `80/tcp`.
    pub exposed: Vec<String>,
    /// `NAME=VALUE`.
    pub env: Vec<String>,
}

impl Linked {
    /// Lines for `/etc/hosts`.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        let name = if self.name == self.alias { String::new() } else { format!(" {}", self.name) };
        self.addrs.iter().map(move |addr| format!("{addr} {} {}{name}", self.alias, self.hostname))
    }

    /// Variables for the container named `parent`.
    pub fn environment(&self, parent: &str) -> Vec<String> {
        let prefix = self.alias.to_uppercase().replace('-', "_");
        let addr = self.addrs.first().map(IpAddr::to_string).unwrap_or_default();
        // TCP first.
        let ports: BTreeSet<(bool, &str, u16)> = (self.exposed.iter())
            .map(|text| text.split_once('/').unwrap_or((text, "tcp")))
            .filter_map(|(port, protocol)| Some((protocol != "tcp", protocol, port.parse().ok()?)))
            .collect();
        let ports: Vec<(&str, u16)> = ports.into_iter().map(|(_, protocol, port)| (protocol, port)).collect();
        let url = |(protocol, port): (&str, u16)| format!("{protocol}://{addr}:{port}");
        let key = |(protocol, port): (&str, u16)| format!("{prefix}_PORT_{port}_{}", protocol.to_uppercase());
        let mut env = Vec::from_iter(ports.first().map(|first| format!("{prefix}_PORT={}", url(*first))));
        for port in ports.iter().copied() {
            let key = key(port);
            env.extend([format!("{key}={}", url(port)), format!("{key}_ADDR={addr}")]);
            env.extend([format!("{key}_PORT={}", port.1), format!("{key}_PROTO={}", port.0)]);
        }
        for range in ports.chunk_by(|a, b| a.0 == b.0 && b.1 - a.1 == 1) {
            let [first, .., last] = *range else { continue };
            for (end, port) in [("START", first), ("END", last)] {
                let key = key(first);
                env.extend([format!("{key}_{end}={}", url(port)), format!("{key}_PORT_{end}={}", port.1)]);
            }
        }
        env.push(format!("{prefix}_NAME=/{parent}/{}", self.alias));
        let own = self
            .env
            .iter()
            .filter(|entry| entry.split_once('=').is_some_and(|(name, _)| !matches!(name, "HOME" | "PATH")));
        env.extend(own.map(|entry| format!("{prefix}_ENV_{entry}")));
        env
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_gives_the_variables_and_host_names_of_docker() {
        let linked = Linked {
            alias: "my-db".to_owned(),
            name: "db".to_owned(),
            hostname: "0123".to_owned(),
            addrs: vec![[172, 17, 0, 2].into()],
            exposed: ["53/udp", "81/tcp", "80"].map(str::to_owned).into(),
            env: ["A=b=c", "PATH=/bin", "UNSET"].map(str::to_owned).into(),
        };
        assert_eq!(Vec::from_iter(linked.hosts()), ["172.17.0.2 my-db 0123 db"]);
        let env = linked.environment("web");
        for entry in [
            "MY_DB_PORT=tcp://172.17.0.2:80",
            "MY_DB_PORT_53_UDP=udp://172.17.0.2:53",
            "MY_DB_PORT_81_TCP_ADDR=172.17.0.2",
            "MY_DB_PORT_81_TCP_PORT=81",
            "MY_DB_PORT_81_TCP_PROTO=tcp",
            "MY_DB_PORT_80_TCP_PORT_START=80",
            "MY_DB_PORT_80_TCP_END=tcp://172.17.0.2:81",
            "MY_DB_NAME=/web/my-db",
            "MY_DB_ENV_A=b=c",
        ] {
            assert!(env.iter().any(|one| one == entry), "{entry} in {env:?}");
        }
        assert_eq!(env.len(), 1 + 3 * 4 + 4 + 2, "{env:?}");
    }
}
