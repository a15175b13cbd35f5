//! Flags about how a container is reached: its ports and networks.

use crate::commands::service::parse;
use crate::error::{CliError, Result};
use crate::json::{int, list_mut, object_mut, set, set_some, text};
use clap::Args;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Most ports that one flag names.
const RANGE_MAX: u16 = 1000;

#[derive(Debug, Args)]
pub struct NetworkOptions {
    /// Expose a port or port range without publishing it (repeatable)
    #[arg(long, value_name = "PORT")]
    expose: Vec<String>,
    /// IPv4 address on the container's first network
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// IPv6 address on the container's first network
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// Make another container resolvable by name, NAME[:ALIAS] (repeatable)
    #[arg(long = "link", value_name = "CONTAINER")]
    links: Vec<String>,
    /// Link-local IP address (repeatable)
    #[arg(long = "link-local-ip", value_name = "ADDRESS")]
    link_local: Vec<IpAddr>,
    /// MAC address
    #[arg(long, value_name = "ADDRESS")]
    mac_address: Option<String>,
    /// Network to connect to: NAME, host, none, or name=NAME,alias=ALIAS,ip=ADDRESS (repeatable)
    #[arg(long = "network", alias = "net", value_name = "NETWORK")]
    networks: Vec<String>,
    /// Additional DNS name for the container on the network (repeatable)
    #[arg(long = "network-alias", alias = "net-alias", value_name = "NAME")]
    aliases: Vec<String>,
    /// Publish a port on the host, [[IP:]PUBLISHED:]TARGET[/PROTOCOL] (repeatable)
    #[arg(short, long, value_name = "PORT")]
    publish: Vec<String>,
    /// Publish every exposed port on a free host port
    #[arg(short = 'P', long)]
    publish_all: bool,
}

/// A network that a person made, not a mode.
fn is_made(name: &str) -> bool {
    !matches!(name, "" | "default" | "bridge" | "host" | "none") && !name.starts_with("container:")
}

impl NetworkOptions {
    /// Sets what was given in API `ContainerConfig` and `HostConfig`. API `NetworkingConfig`.
    pub fn apply(&self, config: &mut Value, host: &mut Value) -> Result<Value> {
        self.ports(config, host)?;
        set_some(host, "/PublishAllPorts", self.publish_all.then_some(true));
        if !self.links.is_empty() {
            set(host, "/Links", self.links.clone());
        }
        let mut endpoints = json!({});
        let mut names: Vec<String> = Vec::new();
        let words: Vec<&str> = match self.networks.as_slice() {
            [] => vec!["default"],
            named => named.iter().map(String::as_str).collect(),
        };
        for (at, word) in words.iter().enumerate() {
            let (name, mut endpoint) = network(word)?;
            if at == 0 {
                self.first(&name, &mut endpoint)?;
                set(host, "/NetworkMode", name.as_str());
            }
            if names.contains(&name) {
                return Err(CliError::usage(format!("network \"{name}\" is specified multiple times")));
            }
            // One without anything said of it is made by the daemon.
            if words.len() > 1 || endpoint != json!({}) {
                object_mut(&mut endpoints, "").insert(name.clone(), endpoint);
            }
            names.push(name);
        }
        if names.iter().any(|name| is_made(name)) && !names.iter().all(|name| is_made(name)) {
            return Err(CliError::usage(
                "conflicting options: cannot attach both user-defined and non-user-defined network-modes",
            ));
        }
        Ok(json!({ "EndpointsConfig": endpoints }))
    }

    /// Flags that name no network mean the first.
    fn first(&self, name: &str, endpoint: &mut Value) -> Result<()> {
        if !is_made(name) && !self.aliases.is_empty() {
            return Err(CliError::usage("network-scoped aliases are only supported for user-defined networks"));
        }
        let mut once = |flag: &str, field: &str, value: Option<Value>| match value {
            Some(_) if endpoint.pointer(field).is_some() => Err(CliError::usage(format!(
                "conflicting options: cannot specify both --{flag} and the same setting in --network"
            ))),
            value => {
                set_some(endpoint, field, value);
                Ok(())
            }
        };
        let words = |words: &[String]| (!words.is_empty()).then(|| Value::from(words.to_vec()));
        let addresses: Vec<String> = self.link_local.iter().map(ToString::to_string).collect();
        once("network-alias", "/Aliases", words(&self.aliases))?;
        once("link", "/Links", words(&self.links).filter(|_| is_made(name)))?;
        once("ip", "/IPAMConfig/IPv4Address", self.ip.map(|ip| ip.to_string().into()))?;
        once("ip6", "/IPAMConfig/IPv6Address", self.ip6.map(|ip| ip.to_string().into()))?;
        once("link-local-ip", "/IPAMConfig/LinkLocalIPs", words(&addresses))?;
        once("mac-address", "/MacAddress", self.mac_address.clone().map(Value::from))
    }

    fn ports(&self, config: &mut Value, host: &mut Value) -> Result<()> {
        for word in &self.publish {
            let (word, range) = one_of(word).unwrap_or_else(|| (word.clone(), String::new()));
            for port in parse::publish(&word)? {
                let name = format!("{}/{}", int(&port, "/TargetPort"), text(&port, "/Protocol"));
                let published = match int(&port, "/PublishedPort") {
                    _ if !range.is_empty() => range.clone(),
                    0 => String::new(),
                    published => published.to_string(),
                };
                let binding = json!({ "HostIp": text(&port, "/HostIP"), "HostPort": published });
                object_mut(config, "/ExposedPorts").insert(name.clone(), json!({}));
                let bindings = object_mut(host, "/PortBindings").entry(name).or_insert_with(|| json!([]));
                list_mut(bindings, "").push(binding);
            }
        }
        for word in &self.expose {
            let wrong = || CliError::usage(format!("invalid range format for --expose: {word}"));
            let (ports, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
            let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
            let number = |text: &str| text.parse::<u16>().map_err(|_| wrong());
            let (first, last) = (number(first)?, number(last)?);
            if last < first || last - first >= RANGE_MAX || !matches!(protocol, "tcp" | "udp" | "sctp") {
                return Err(wrong());
            }
            for port in first..=last {
                object_mut(config, "/ExposedPorts").insert(format!("{port}/{protocol}"), json!({}));
            }
        }
        Ok(())
    }
}

/// `8000-8010:80` asks for whichever is free: the same with the first of them, and all of them.
fn one_of(word: &str) -> Option<(String, String)> {
    let (left, target) = word.rsplit_once(':').filter(|(_, target)| !target.contains('-'))?;
    let at = left.rfind(':').map_or(0, |colon| colon + 1);
    let (first, last) = left[at..].split_once('-')?;
    let is_range = first.parse::<u16>().ok()? < last.parse::<u16>().ok()?;
    is_range.then(|| (format!("{}{first}:{target}", &left[..at]), left[at..].to_owned()))
}

/// `NAME` or `name=..,alias=..,ip=..`: its name, and API `EndpointSettings`.
fn network(word: &str) -> Result<(String, Value)> {
    if !word.contains('=') {
        return Ok((word.to_owned(), json!({})));
    }
    let wrong = |why: &str| CliError::usage(format!("invalid network \"{word}\": {why}"));
    let (mut name, mut endpoint) = (String::new(), json!({}));
    for (key, value) in parse::fields(word) {
        let value = value.ok_or_else(|| wrong(&format!("{key} has no value")))?;
        match key.as_str() {
            "name" => name = value,
            "alias" => list_mut(&mut endpoint, "/Aliases").push(value.into()),
            "ip" => set(&mut endpoint, "/IPAMConfig/IPv4Address", value),
            "ip6" => set(&mut endpoint, "/IPAMConfig/IPv6Address", value),
            "link-local-ip" => list_mut(&mut endpoint, "/IPAMConfig/LinkLocalIPs").push(value.into()),
            "mac-address" => set(&mut endpoint, "/MacAddress", value),
            "driver-opt" => {
                let (key, value) = value.split_once('=').ok_or_else(|| wrong("driver-opt must be KEY=VALUE"))?;
                object_mut(&mut endpoint, "/DriverOpts").insert(key.to_owned(), value.into());
            }
            "gw-priority" => {
                let priority: i64 = value.parse().map_err(|_| wrong("gw-priority must be a number"))?;
                set(&mut endpoint, "/GwPriority", priority);
            }
            other => return Err(wrong(&format!("unexpected key {other}"))),
        }
    }
    if name.is_empty() { Err(wrong("name is missing")) } else { Ok((name, endpoint)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_before_one_port_asks_for_one_of_it() {
        let read = |word| one_of(word).map(|(word, range)| format!("{word} {range}"));
        assert_eq!(read("8000-8010:80").as_deref(), Some("8000:80 8000-8010"));
        assert_eq!(read("127.0.0.1:8000-8010:80/udp").as_deref(), Some("127.0.0.1:8000:80/udp 8000-8010"));
        assert_eq!((read("80"), read("8000:80"), read("8000-8001:80-81"), read("9-8:80")), (None, None, None, None));
    }
}
