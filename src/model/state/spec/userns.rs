//! What a container in a user namespace of its own (`userns_mode: auto`) cannot have.

use super::{Refusal, invalid};
use crate::model::*;

/// Rejects the container's options that need the host's user namespace. `at` is the parent of `UsernsMode` in the API.
pub(super) fn userns(at: &str, container: &ContainerSpec) -> Result<(), Refusal> {
    let access = &container.host;
    let binds = || {
        container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Bind { path, propagation, .. } => Some((path, propagation)),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } => None,
        })
    };
    let conflicts = [
        (container.privileged, "privileged mode"),
        (access.writable_cgroups, "writable cgroups"),
        (access.pid == Namespace::Host, "the host's PID namespace"),
        (access.ipc == IpcMode::Host, "the host's IPC namespace"),
        (access.uts == Namespace::Host, "the host's UTS namespace"),
        (access.devices.iter().any(Device::is_described), "a GPU or other CDI device"),
        (container.sysctls.contains_key("kernel.domainname"), "the sysctl kernel.domainname (set domainname instead)"),
        (binds().any(|(_, propagation)| propagation.ends_with("shared")), "shared mount propagation"),
        (binds().any(|(path, _)| is_docker_socket(path) || is_node_socket(path)), "a mount of the API socket"),
    ];
    conflicts.into_iter().try_for_each(|(is_set, what)| userns_excludes(at, container, is_set, what))
}

/// Rejects `what` if it `is_set` for a container with a user namespace.
pub fn userns_excludes(at: &str, container: &ContainerSpec, is_set: bool, what: &str) -> Result<(), Refusal> {
    if container.host.userns == UsernsMode::Auto && is_set {
        return invalid(format!(
            "{at}.UsernsMode: auto cannot be combined with {what}, which needs rights outside the container's user \
             namespace: remove one of the two"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(path: &str, propagation: &str) -> Vec<Mount> {
        let source = MountSource::Bind { path: path.into(), propagation: propagation.into(), create: false };
        vec![Mount { target: "/mnt".into(), source, read_only: false }]
    }

    #[test]
    fn options_that_need_the_host_are_rejected_by_name_and_only_with_auto() {
        type Change = fn(&mut ContainerSpec);
        let cases: [(Change, &str); 8] = [
            (|it| it.privileged = true, "privileged"),
            (|it| it.host.pid = Namespace::Host, "PID"),
            (|it| it.host.ipc = IpcMode::Host, "IPC"),
            (|it| it.host.uts = Namespace::Host, "UTS"),
            (|it| it.host.devices = vec![Device { path: "nvidia.com/gpu=0".into(), ..Device::default() }], "CDI"),
            (|it| it.sysctls = [("kernel.domainname".into(), "a".into())].into(), "kernel.domainname"),
            (|it| it.mounts = bind("/srv", "rshared"), "propagation"),
            (|it| it.mounts = bind("/var/run/docker.sock", ""), "API socket"),
        ];
        for (change, named) in cases {
            let mut container = ContainerSpec { mounts: bind("/srv", "rslave"), ..ContainerSpec::default() };
            container.host.userns = UsernsMode::Auto;
            assert_eq!(userns("HostConfig", &container), Ok(()));
            change(&mut container);
            let message = userns("HostConfig", &container).expect_err(named).to_string();
            assert!(message.starts_with("HostConfig.UsernsMode: ") && message.contains(named), "{message}");
            container.host.userns = UsernsMode::Host;
            assert_eq!(userns("HostConfig", &container), Ok(()));
        }
    }
}
