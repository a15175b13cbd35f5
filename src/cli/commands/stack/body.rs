//! A stack as the request that deploys it: all of it by name, for the cluster knows the ids.

use crate::error::{CliError, Result};
use crate::json::{drop_empty, list_mut, object_mut, set, set_some, text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{Lookup, Stack, StackService};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_core::model::{Labels, NetworkDriver, NetworkSpec};
use swarm_core::{ConfigId, NetworkId, SecretId};

/// Networks, secrets, configs and services.
pub fn of(stack: &Stack) -> Result<Value> {
    let names = Names::of(stack);
    let services = stack.services.iter().map(|service| names.spec(service)).collect::<Result<Vec<Value>>>()?;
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
        ("Networks", stack.networks.iter().map(network).collect()),
        ("Secrets", secrets.collect()),
        ("Configs", configs.collect()),
        ("Services", services),
    ]))
}

/// A secret or config as it is made and changed.
fn content(name: &str, labels: &Labels, data: String, templated: bool) -> Value {
    let mut request = json!({ "Name": name, "Labels": labels, "Data": data });
    if templated {
        set(&mut request, "/Templating/Name", "golang");
    }
    request
}

/// API `NetworkCreateRequest`.
pub fn network(network: &NetworkSpec) -> Value {
    let config: Vec<Value> = network.ipam.iter().map(|ipam| api::json::write_subnet(ipam).into()).collect();
    let mut request = json!({
        "Name": network.name,
        "Driver": network.driver.name(),
        "Labels": network.labels,
        "Options": network.driver_options,
        "Internal": network.internal,
        "Attachable": network.attachable,
        "EnableIPv6": network.ipv6,
    });
    set_some(&mut request, "/Scope", (network.driver == NetworkDriver::Macvlan).then_some("swarm"));
    set_some(&mut request, "/EnableIPv4", network.ipv6_only.then_some(false));
    set_some(&mut request, "/Swarm/Policy", network.policy.as_ref().map(api::json::write_policy));
    if !config.is_empty() {
        set(&mut request, "/IPAM", json!({ "Driver": "default", "Config": config }));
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
    fn spec(&self, service: &StackService) -> Result<Value> {
        let spec = service.resolve(self).map_err(|error| CliError::usage(error.to_string()))?;
        let mut spec = api::json::write_service_spec(&spec);
        if !service.has_replicas && spec.pointer("/Mode/Replicated").is_some() {
            // The manager fills in the current count, in the same transaction.
            set(&mut spec, "/Mode/Replicated", json!({}));
        }
        for network in list_mut(&mut spec, "/TaskTemplate/Networks") {
            let name = self.name(text(network, "/Target")).map(str::to_owned);
            set(network, "/Target", name);
        }
        drop_empty(&mut spec, "/TaskTemplate/Networks");
        for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
            let path = format!("/TaskTemplate/ContainerSpec/{list}");
            for reference in list_mut(&mut spec, &path) {
                object_mut(reference, "").remove(id);
            }
            drop_empty(&mut spec, &path);
        }
        Ok(spec)
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::stack::load_of;
    use std::collections::BTreeMap;

    #[test]
    fn what_a_service_refers_to_is_asked_for_by_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("stack.yml");
        let yaml = "services:\n  web: {image: 'web:1', networks: [back, far], secrets: [key]}\n\
            networks: {back: {}, far: {external: true}}\nsecrets: {key: {file: ./key}}\n";
        std::fs::write(&file, yaml).expect("a file");
        std::fs::write(directory.path().join("key"), "abc").expect("a file");
        let body = of(&load_of("shop", &[file], &BTreeMap::new()).expect("a stack").stack).expect("a body");
        let spec = &body["Services"][0]["TaskTemplate"];
        let targets: Vec<&str> =
            spec["Networks"].as_array().into_iter().flatten().map(|n| text(n, "/Target")).collect();
        assert_eq!(body["Services"][0]["Mode"], json!({"Replicated": {}}), "no count was given");
        assert_eq!(targets, ["far", "shop_back"]);
        let secret = &spec["ContainerSpec"]["Secrets"][0];
        assert_eq!((text(secret, "/SecretName"), secret.get("SecretID")), ("shop_key", None));
        assert_eq!(body["Secrets"][0]["Data"], STANDARD.encode("abc"));
        assert_eq!(body["Networks"].as_array().map(Vec::len), Some(1), "the other is there");
    }
}
