//! Validates a service's identity in its Compose project.

use super::{Refusal, invalid};
use crate::model::{ComposeService, ServiceRole, ServiceSpec};

/// Of a DNS name.
const NAME_BYTES_MAX: usize = 253;
/// Every task carries them.
const MOUNTS_BYTES_MAX: usize = 64 << 10;

pub(super) fn check(spec: &ServiceSpec) -> Result<(), Refusal> {
    let Some(compose) = &spec.compose else { return Ok(()) };
    for (field, name) in [("Service", &compose.name), ("ContainerName", &compose.container_name)] {
        // They are written to /etc/hosts.
        if name.len() > NAME_BYTES_MAX || name.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return invalid(format!("Swarm.Compose.{field}: must be at most {NAME_BYTES_MAX} bytes, without spaces"));
        }
    }
    if compose.own_aliases.iter().any(|alias| !alias.bytes().all(|byte| byte.is_ascii_graphic())) {
        return invalid("Swarm.Compose.OwnAliases: only ASCII names without spaces are allowed".to_owned());
    }
    let ComposeService { exposed, volumes_from, own_aliases, .. } = &**compose;
    for (field, list) in [("ExposedPorts", exposed), ("VolumesFrom", volumes_from), ("OwnAliases", own_aliases)] {
        let most = ComposeService::LIST_MAX;
        if list.len() > most || list.iter().any(|entry| entry.len() > NAME_BYTES_MAX) {
            return invalid(format!("Swarm.Compose.{field}: at most {most} entries of {NAME_BYTES_MAX} bytes"));
        }
    }
    let mounts = || compose.mounts.iter();
    if mounts().map(|it| it.source.len() + it.target.len() + 1).sum::<usize>() > MOUNTS_BYTES_MAX {
        return invalid(format!("Swarm.Compose.Mounts: the paths must have at most {MOUNTS_BYTES_MAX} bytes together"));
    }
    if mounts().any(|mount| mount.mode > 0o777) {
        return invalid("Swarm.Compose.Mounts: a mode must be at most 0777");
    }
    if compose.role == ServiceRole::Server && spec.mode.is_job() {
        return invalid("Swarm.Compose.Role: a job cannot be a server; remove the role or the mode");
    }
    Ok(())
}
