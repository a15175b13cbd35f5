//! Kernel parameters that a container may have of its own: those that its namespaces hold. Any other is the host's, and
//! libcontainer would write it there.
//!
//! Source: namespaces(7), ipc_namespaces(7), network_namespaces(7), uts_namespaces(7).

use std::collections::BTreeMap;

use super::oci::SpecError;
use crate::spec::{ContainerSpec, Network};

const IPC: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shm_rmid_forced",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
];

/// Docker's two network defaults (any user may open low ports and ping) unless the network is the host's or another
/// container's, and what the user asks for.
pub(super) fn sysctls(spec: &ContainerSpec) -> Result<BTreeMap<String, String>, SpecError> {
    let mut out = BTreeMap::new();
    let of_host = spec.namespaces_of_host;
    let own_ipc = !of_host.ipc && spec.joined.ipc.is_none();
    let own_network = spec.network != Network::Host && !spec.joined.network;
    if own_network {
        out.insert("net.ipv4.ip_unprivileged_port_start".to_owned(), "0".to_owned());
        let last_group = if spec.userns.is_some() { crate::userns::RANGE_SIZE - 1 } else { i32::MAX as u32 };
        out.insert("net.ipv4.ping_group_range".to_owned(), format!("0 {last_group}"));
    }
    for (key, value) in &spec.sysctls {
        // sysctl(8) takes both; a name with a dot in it, as of a device, has slashes between its parts.
        let name = if key.contains('/') { key.replace('/', ".") } else { key.clone() };
        let (needed, there) = match name.as_str() {
            name if name.starts_with("net.") => ("a network", own_network),
            name if name.starts_with("fs.mqueue.") || IPC.contains(&name) => ("an IPC", own_ipc),
            "kernel.domainname" => ("a UTS", !of_host.uts),
            _ => return Err(SpecError::HostSysctl(key.clone())),
        };
        if !there {
            return Err(SpecError::Sysctl(key.clone(), needed));
        }
        out.insert(key.clone(), value.clone());
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(key: &str, change: fn(&mut ContainerSpec)) -> Result<BTreeMap<String, String>, String> {
        let mut spec = ContainerSpec { sysctls: [(key.to_owned(), "1".to_owned())].into(), ..Default::default() };
        change(&mut spec);
        sysctls(&spec).map_err(|error| error.to_string())
    }

    #[test]
    fn parameters_of_the_host_are_not_written_from_a_container() {
        for key in ["kernel.panic", "vm.overcommit_memory", "fs.file-max", "kernel.hostname"] {
            assert!(of(key, |_| ()).unwrap_err().contains(key), "{key}");
        }
        for key in ["net.core.somaxconn", "kernel.shmmax", "fs.mqueue.msg_max", "kernel.domainname"] {
            assert_eq!(of(key, |_| ()).unwrap()[key], "1");
        }
    }

    #[test]
    fn a_namespace_of_the_host_takes_none() {
        let said = of("kernel.shmmax", |spec| spec.namespaces_of_host.ipc = true).unwrap_err();
        assert_eq!(said, "sysctl kernel.shmmax requires an IPC namespace that is private to the container");
        assert!(of("net.core.somaxconn", |spec| spec.network = Network::Host).is_err());
    }
}
