//! What a service whose tasks are in the network of another's may ask for (beyond the API: `Swarm.NetworkOf`).

use super::{Refusal, invalid, start_first};
use crate::model::{DnsConfig, ServiceSpec};

/// What belongs to a network, and where it is, is said of the service whose network it is.
pub(super) fn network_of(spec: &ServiceSpec) -> Result<(), Refusal> {
    let (name, container, placement) = (&spec.task.network_of, &spec.task.container, &spec.task.placement);
    if name.is_empty() {
        return Ok(());
    }
    if *name == spec.name {
        return invalid(
            "Swarm.NetworkOf: a service cannot join its own network namespace: name another service, or remove it",
        );
    }
    super::userns_excludes("Swarm.Host", container, true, "another service's network namespace")?;
    let own = [
        ("TaskTemplate.Networks[0]", !spec.task.networks.is_empty()),
        ("EndpointSpec.Ports[0]", !spec.endpoint.ports.is_empty()),
        ("TaskTemplate.ContainerSpec.Hostname", !container.hostname.is_empty() || !container.domainname.is_empty()),
        ("TaskTemplate.ContainerSpec.Hosts", !container.hosts.is_empty()),
        ("TaskTemplate.ContainerSpec.DNSConfig", container.dns != DnsConfig::default()),
        ("TaskTemplate.Placement.Constraints[0]", !placement.constraints.is_empty()),
        ("TaskTemplate.Placement.Preferences[0]", !placement.spread.is_empty()),
        ("TaskTemplate.Placement.MaxReplicas", placement.max_replicas_per_node > 0),
    ];
    if let Some((place, _)) = own.iter().find(|(_, given)| *given) {
        return invalid(format!(
            "{place}: the service shares the network namespace of {name} (Swarm.NetworkOf): set this on {name} instead"
        ));
    }
    if let Some(place) = start_first(spec) {
        return invalid(format!(
            "{place}.Order: start-first would run two tasks in one network namespace (Swarm.NetworkOf), use stop-first"
        ));
    }
    Ok(())
}
