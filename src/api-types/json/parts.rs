//! Small objects that several of the API's types contain.

use super::fields::Fields;
use super::service::{PROTOCOLS, PUBLISH_MODES, word_of};
use serde_json::{Value, json};
use swarm_model::model::{Meta, PortConfig};

/// API `EndpointPortConfig`, with our `HostIP`.
pub fn write_port(port: &PortConfig) -> Value {
    port_fields(port).into()
}

pub fn port_fields(port: &PortConfig) -> Fields {
    Fields::new()
        .filled("Name", port.name.as_str())
        .set("Protocol", word_of(&PROTOCOLS, &port.protocol))
        .set("TargetPort", port.target_port)
        .filled("PublishedPort", port.published_port)
        .set("PublishMode", word_of(&PUBLISH_MODES, &port.mode))
        .opt("HostIP", port.host_ip.map(|ip| ip.to_string()))
        .filled("ProxyProtocol", port.proxy_protocol)
}

/// API `ObjectVersion`.
pub fn write_version(meta: Meta) -> Fields {
    Fields::new().set("Index", meta.version)
}

/// API `GenericResources`, an amount of a kind.
pub fn write_amount(kind: &str, value: i64) -> Value {
    json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": value } })
}
