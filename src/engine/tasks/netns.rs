//! The network of a task's container: namespaces of the overlay, or its node's own.

use super::{EngineError, LocalEngine, blocking, container_id, line};
use crate::standalone::ports;
use overlay::{AttachSpec, Attached, FabricError};
use runtime::container::Status;
use runtime::spec::{ContainerSpec, Network};
use runtime::userns::IdMap;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use swarm_core::TaskId;
use swarm_core::model::{DnsConfig, HOST_GATEWAY, InterfaceConfig, Task, Wiring};

/// Numbers tried for the ports of one task.
const PORT_TRIES: u32 = 5;
/// Where the host, and each container, has its names and name servers.
const HOSTS: &str = "/etc/hosts";
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The network, ready, with the texts of the two files that go with it.
pub(crate) struct Wired {
    pub network: Network,
    pub hosts: String,
    pub resolv_conf: String,
    /// Whose it is, where it is another container's.
    pub lender: Option<Box<ContainerSpec>>,
}

impl Wired {
    /// The network of another container, whose first process is `pid`.
    pub fn within(lender: ContainerSpec, pid: i32) -> Result<Self, EngineError> {
        let file = |name: &str| {
            let source = lender.mounts.iter().find(|mount| mount.target == Path::new(name));
            let source = source.and_then(|mount| mount.kind.source()).unwrap_or_default();
            std::fs::read_to_string(source).map_err(|error| EngineError(format!("cannot read its {name}: {error}")))
        };
        let (hosts, resolv_conf) = (file(HOSTS)?, file(RESOLV_CONF)?);
        let network = match &lender.network {
            Network::New => Network::Path(PathBuf::from(format!("/proc/{pid}/ns/net"))),
            Network::Host | Network::Path(_) => lender.network.clone(),
        };
        Ok(Self { network, hosts, resolv_conf, lender: Some(Box::new(lender)) })
    }

    /// Puts a container into the network, under the names of the one whose it is.
    pub fn put(self, spec: &mut ContainerSpec) {
        spec.network = self.network;
        let Some(lender) = self.lender else { return };
        let old = std::mem::replace(&mut spec.hostname, lender.hostname);
        spec.domainname = lender.domainname;
        for entry in &mut spec.process.env {
            if *entry == format!("HOSTNAME={old}") {
                *entry = format!("HOSTNAME={}", spec.hostname);
            }
        }
        spec.joined.network = lender.network != Network::Host;
    }
}

impl LocalEngine {
    /// Gives the task what it is to have of the network. Ports of the host that were asked for without a number have one
    /// then.
    pub(super) async fn wire(&self, task: &Task, attach: &mut AttachSpec, ids: IdMap) -> Result<Wired, EngineError> {
        if let Some(lender) = task.network_of {
            return self.network_of(lender).await;
        }
        if !task.on_host_network {
            let set = task.spec.networks.iter().filter(|to| !to.driver_options.is_empty());
            attach.interfaces = set.map(|to| (to.target, InterfaceConfig::of_options(&to.driver_options))).collect();
            let attached = self.attach(task.id, attach, ids).await?;
            let attached = self.add_cni(task.id, attach, attached).await?;
            let (hosts, resolv_conf) = (attached.hosts, attached.resolv_conf);
            return Ok(Wired { network: Network::Path(attached.netns), hosts, resolv_conf, lender: None });
        }
        host_network(&attach.extra_hosts, &attach.dns).await
    }

    async fn attach(&self, task: TaskId, spec: &mut AttachSpec, ids: IdMap) -> Result<Attached, EngineError> {
        let asked = spec.host_ports.clone();
        let mut tries = PORT_TRIES;
        loop {
            for (port, asked) in spec.host_ports.iter_mut().zip(&asked).filter(|(_, asked)| asked.published_port == 0) {
                *port = ports::bound(asked, &container_id(task)[..12]).map_err(|error| line(&error))?;
            }
            tries -= 1;
            let netns = super::userns::network(ids).await?;
            match self.net.fabric()?.attach(task, AttachSpec { netns, ..spec.clone() }).await {
                // Another got it in between.
                Err(FabricError::PortInUse { port, .. })
                    if tries > 0 && !asked.iter().any(|asked| asked.published_port == port) => {}
                attached => return attached.map_err(|error| line(&error)),
            }
        }
    }

    /// Has CNI plugins make their links, and puts the addresses that they choose into `spec`.
    async fn add_cni(&self, task: TaskId, spec: &mut AttachSpec, attached: Attached) -> Result<Attached, EngineError> {
        let before = spec.clone();
        for place in &mut spec.attachments {
            let Some(network) = spec.networks.get_mut(&place.network).filter(|it| it.wiring == Wiring::Cni) else {
                continue;
            };
            let (name, link) = (network.parent.as_deref().unwrap_or_default(), &attached.links[&place.network]);
            let given = self.cni.add(task, name, link, &attached.netns).await?;
            let (first, subnet) = given[0];
            let second = given.into_iter().find(|(address, _)| first.is_ipv4() && address.is_ipv6());
            (place.addr, place.addr6) = (first, second.map(|(address, _)| address));
            (network.subnet, network.gateway) = (subnet.net, subnet.gateway);
            network.further = Vec::from_iter(second.map(|(_, subnet)| subnet));
        }
        if *spec == before {
            return Ok(attached);
        }
        self.net.fabric()?.change(task, spec.clone()).await.map_err(|error| line(&error))
    }

    /// That of another task of this node.
    async fn network_of(&self, lender: TaskId) -> Result<Wired, EngineError> {
        let id = container_id(lender);
        let of =
            |error: EngineError| EngineError(format!("cannot join the network of container {}: {error}", &id[..12]));
        match self.containers.status(&id).await {
            Ok(Status::Running { pid, .. } | Status::Paused { pid, .. }) => {
                let spec = self.containers.spec(&id).map_err(|error| of(line(&error)))?;
                blocking(move || Wired::within(spec, pid)).await.map_err(of)
            }
            Ok(Status::Created { .. } | Status::Exited(_)) => Err(of(EngineError("it is not running".to_owned()))),
            Err(error) => Err(of(line(&error))),
        }
    }
}

/// The host's own network.
pub(crate) async fn host_network(extra_hosts: &[String], dns: &DnsConfig) -> Result<Wired, EngineError> {
    // A host need not have them.
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let (hosts, resolv_conf) = blocking(move || Ok((read(HOSTS), read(RESOLV_CONF)))).await?;
    let (hosts, resolv_conf) = (host_names(&hosts, extra_hosts), name_servers(&resolv_conf, dns));
    Ok(Wired { network: Network::Host, hosts, resolv_conf, lender: None })
}

/// The task's names, and then the host's: the first line for a name wins.
fn host_names(host: &str, extra: &[String]) -> String {
    let mut text = String::new();
    for entry in extra {
        let mut words = entry.split_whitespace();
        let addr = words.next().unwrap_or_default();
        // The node is where the task is.
        let addr = if addr == HOST_GATEWAY { Ipv4Addr::LOCALHOST.to_string() } else { addr.to_owned() };
        let _ = writeln!(text, "{addr}\t{}", words.collect::<Vec<_>>().join(" "));
    }
    text.extend(host.lines().flat_map(|line| [line, "\n"]));
    text
}

/// The host's resolv.conf, with what the task has of its own in place of the host's.
fn name_servers(host: &str, own: &DnsConfig) -> String {
    let replaced = [
        ("nameserver", own.nameservers.iter().map(IpAddr::to_string).collect::<Vec<_>>()),
        ("search", own.search.clone()),
        ("options", own.options.clone()),
    ];
    let is_replaced = |text: &str| {
        let word = text.split_whitespace().next().unwrap_or_default();
        // The last of `domain` and `search` counts (resolv.conf(5)).
        let word = if word == "domain" { "search" } else { word };
        replaced.iter().any(|(name, values)| *name == word && !values.is_empty())
    };
    let mut text = String::new();
    for kept in host.lines().filter(|text| !is_replaced(text)) {
        let _ = writeln!(text, "{kept}");
    }
    for addr in &replaced[0].1 {
        let _ = writeln!(text, "nameserver {addr}");
    }
    // "." alone is the way to say: none at all.
    for (name, values) in replaced[1..].iter().filter(|(_, values)| !values.is_empty() && values[..] != ["."]) {
        let _ = writeln!(text, "{name} {}", values.join(" "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_on_its_host_s_network_has_the_host_s_names_and_its_own() {
        let own = ["192.0.2.9 db  db.example".to_owned(), "host-gateway node".to_owned()];
        assert_eq!(
            host_names("127.0.0.1 localhost", &own),
            "192.0.2.9\tdb db.example\n127.0.0.1\tnode\n127.0.0.1 localhost\n"
        );
    }

    #[test]
    fn name_servers_are_the_host_s_unless_the_task_has_others() {
        let host = "# by hand\ndomain a.example\nnameserver 192.0.2.1\noptions ndots:1\n";
        assert_eq!(name_servers(host, &DnsConfig::default()), host);
        let search = vec!["b.example".to_owned()];
        let nameservers = vec![[192, 0, 2, 2].into()];
        assert_eq!(
            name_servers(host, &DnsConfig { nameservers, search, ..DnsConfig::default() }),
            "# by hand\noptions ndots:1\nnameserver 192.0.2.2\nsearch b.example\n"
        );
        let none = DnsConfig { search: vec![".".to_owned()], ..DnsConfig::default() };
        assert_eq!(name_servers(host, &none), "# by hand\nnameserver 192.0.2.1\noptions ndots:1\n");
    }
}
