//! A stack as the request that deploys it, for the CLI and for pasted files. References are by name.

use super::{write_policy, write_service_spec, write_subnet};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{Lookup, Stack, StackService, UnknownName};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_model::model::{Labels, NetworkDriver, NetworkSpec};
use swarm_model::{ConfigId, NetworkId, SecretId};

/// Networks, secrets, configs and services.
pub fn stack_request(stack: &Stack) -> Result<Value, UnknownName> {
    let names = Names::of(stack);
    let services = stack.services.iter().map(|service| names.spec(service)).collect::<Result<Vec<Value>, _>>()?;
    let secrets = stack
        .secrets
        .iter()
        .map(|secret| content(&secret.name, &secret.labels, STANDARD.encode(secret.data.expose()), secret.templated));
    let configs = stack
        .configs
        .iter()
        .map(|config| content(&config.name, &config.labels, STANDARD.encode(&config.data), config.templated));
    // Not `json!`: it copies each value, which would double the memory of a large stack.
    Ok(Value::from_iter([
        ("Networks", stack.networks.iter().map(network_request).collect()),
        ("Secrets", secrets.collect()),
        ("Configs", configs.collect()),
        ("Services", services),
    ]))
}

/// A secret or config as it is made and changed.
fn content(name: &str, labels: &Labels, data: String, templated: bool) -> Value {
    let mut request = json!({ "Name": name, "Labels": labels, "Data": data });
    if templated {
        request["Templating"] = json!({ "Name": "golang" });
    }
    request
}

/// API `NetworkCreateRequest`.
pub fn network_request(network: &NetworkSpec) -> Value {
    let config: Vec<Value> = network.ipam.iter().map(|ipam| write_subnet(ipam).into()).collect();
    let mut request = json!({
        "Name": network.name,
        "Driver": network.driver.name(),
        "Labels": network.labels,
        "Options": network.driver_options,
        "Internal": network.internal,
        "Attachable": network.attachable,
        "EnableIPv6": network.ipv6,
    });
    if matches!(network.driver, NetworkDriver::Macvlan | NetworkDriver::Ipvlan) {
        request["Scope"] = "swarm".into();
    }
    if network.ipv6_only {
        request["EnableIPv4"] = false.into();
    }
    if let Some(policy) = &network.policy {
        request["Swarm"] = json!({ "Policy": write_policy(policy) });
    }
    if !config.is_empty() {
        request["IPAM"] = json!({ "Driver": "default", "Config": config });
    }
    request
}

/// What services refer to. While a specification is made, each stands under an id that is its place here.
struct Names<'a>(Vec<&'a str>);

impl<'a> Names<'a> {
    fn of(stack: &'a Stack) -> Self {
        let own = stack.networks.iter().map(|network| &network.name);
        let own = own.chain(stack.secrets.iter().map(|secret| &secret.name));
        let own = own.chain(stack.configs.iter().map(|config| &config.name));
        let external = [&stack.external_networks, &stack.external_secrets, &stack.external_configs];
        let all: BTreeSet<&str> = own.chain(external.into_iter().flatten()).map(String::as_str).collect();
        Self(all.into_iter().collect())
    }

    fn place(&self, name: &str) -> Option<u128> {
        self.0.binary_search(&name).ok().map(|place| place as u128)
    }

    fn name(&self, id: &str) -> Option<&'a str> {
        let id: NetworkId = id.parse().ok()?;
        self.0.get(usize::try_from(id.0).ok()?).copied()
    }

    /// API `ServiceSpec`, with names alone.
    fn spec(&self, service: &StackService) -> Result<Value, UnknownName> {
        let mut spec = write_service_spec(&service.resolve(self)?);
        if let Some(replicated) = spec.pointer_mut("/Mode/Replicated").filter(|_| !service.has_replicas) {
            // The manager fills in the current count, in the same transaction.
            *replicated = json!({});
        }
        for network in items(&mut spec, "/TaskTemplate/Networks") {
            network["Target"] = self.name(network["Target"].as_str().unwrap_or_default()).into();
        }
        for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
            let path = format!("/TaskTemplate/ContainerSpec/{list}");
            for reference in items(&mut spec, &path).iter_mut().filter_map(Value::as_object_mut) {
                reference.remove(id);
            }
        }
        Ok(spec)
    }
}

fn items<'a>(value: &'a mut Value, path: &str) -> &'a mut [Value] {
    value.pointer_mut(path).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}

impl Lookup for Names<'_> {
    fn network(&self, name: &str) -> Option<NetworkId> {
        self.place(name).map(NetworkId)
    }

    fn secret(&self, name: &str) -> Option<SecretId> {
        self.place(name).map(SecretId)
    }

    fn config(&self, name: &str) -> Option<ConfigId> {
        self.place(name).map(ConfigId)
    }
}

/// An image reference with its digest, and the platforms that the image has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    pub image: String,
    platforms: Vec<Value>,
}

impl Pinned {
    /// `platforms` are pairs of operating system and architecture. A digest that `image` has already stays.
    pub fn new(image: &str, digest: &str, platforms: &[(&str, &str)]) -> Self {
        let image = match image.rsplit('/').next().unwrap_or_default() {
            _ if image.contains('@') => image.to_owned(),
            last if last.contains(':') => format!("{image}@{digest}"),
            _ => format!("{image}:latest@{digest}"),
        };
        let platforms = platforms.iter().map(|(os, architecture)| json!({ "Architecture": architecture, "OS": os }));
        Self { image, platforms: platforms.collect() }
    }

    /// Sets the image and platforms of an API `ServiceSpec`.
    pub fn put(&self, spec: &mut Value) {
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = self.image.as_str().into();
        spec["TaskTemplate"]["Placement"]["Platforms"] = self.platforms.clone().into();
    }

    /// As [`Self::put`], but platforms that the stack file names stay.
    pub fn put_in_stack(&self, spec: &mut Value) {
        let own = items(spec, "/TaskTemplate/Placement/Platforms").to_vec();
        self.put(spec);
        if !own.is_empty() {
            spec["TaskTemplate"]["Placement"]["Platforms"] = own.into();
        }
    }
}
