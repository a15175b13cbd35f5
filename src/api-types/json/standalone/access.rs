//! What a container is given of its host: devices, namespaces, confinement and log.

use super::Read;
use crate::error::ApiError;
use crate::json::container::warn_of_log;
use crate::json::object::Object;
use swarm_model::model::*;
use swarm_model::spec::{host_access, log_driver, log_values, security_profiles};
use swarm_model::standalone::{cgroup, devices};
use swarm_model::warning::{Warning, WarningCode};

/// Characters of a security option that a refusal repeats: it may be a whole profile.
const OPTION_CHARACTERS_MAX: usize = 60;

/// `no-new-privileges`, and the seccomp and AppArmor profiles. No SELinux label is ever applied, so configuring one
/// draws a warning.
pub(super) fn read_security(
    host: &mut Object,
    container: &mut ContainerSpec,
    writable_cgroups: &mut Option<bool>,
    warnings: &mut Vec<Warning>,
) -> Read<()> {
    let place = host.path("SecurityOpt");
    for option in host.strings("SecurityOpt")? {
        match option.split_once(['=', ':']) {
            None if option == "no-new-privileges" => container.no_new_privileges = true,
            Some(("no-new-privileges", value @ ("true" | "false"))) => container.no_new_privileges = value == "true",
            None if option == "writable-cgroups" => *writable_cgroups = Some(true),
            Some(("writable-cgroups", value @ ("true" | "false"))) => *writable_cgroups = Some(value == "true"),
            Some(("seccomp", value)) if !value.is_empty() => {
                (container.seccomp, container.seccomp_profile) = match value {
                    "unconfined" => (Seccomp::Unconfined, String::new()),
                    "builtin" => (Seccomp::Default, String::new()),
                    profile => (Seccomp::Default, profile.to_owned()),
                };
            }
            Some(("apparmor", name)) if !name.is_empty() => name.clone_into(&mut container.apparmor_profile),
            Some(("label", "disable")) => {}
            Some(("label", _)) => {
                let shown: String = option.chars().take(OPTION_CHARACTERS_MAX).collect();
                warnings.push(
                    WarningCode::SettingIgnored
                        .with(format!("security option {shown} is ignored: SELinux labels are not applied")),
                );
            }
            _ => {
                let shown: String = option.chars().take(OPTION_CHARACTERS_MAX).collect();
                return Err(ApiError::bad(format!("{place}: {shown} is not supported")));
            }
        }
    }
    Ok(security_profiles(&place, &place, container)?)
}

pub(super) fn read_cgroup_parent(host: &mut Object) -> Read<String> {
    let parent = host.string("CgroupParent")?;
    match cgroup::parent_path(&parent, "") {
        Ok(_) => Ok(parent),
        Err(error) => Err(ApiError::bad(format!("{}: {error}", host.path("CgroupParent")))),
    }
}

/// Devices and namespaces of the host.
pub(super) fn read_access(host: &mut Object) -> Read<HostAccess> {
    const OWN_OR_HOST: [(&str, Namespace); 2] = [("", Namespace::Private), ("host", Namespace::Host)];
    let devices = host.objects("Devices")?.into_iter().map(|mut device| {
        let read = Device {
            path: device.string("PathOnHost")?,
            target: device.string("PathInContainer")?,
            permissions: device.string("CgroupPermissions")?,
        };
        device.finish()?;
        // Clients that know paths alone fill in the rest, which a described device says itself.
        Ok(if read.is_described() { Device { path: read.path, ..Device::default() } } else { read })
    });
    let cgroup = [("", None), ("private", Some(Namespace::Private)), ("host", Some(Namespace::Host))];
    let ipc = [
        ("private", IpcMode::Private),
        ("shareable", IpcMode::Shareable),
        ("none", IpcMode::None),
        ("host", IpcMode::Host),
    ];
    let mut open = |name: &str| -> Read<bool> {
        let (place, paths) = (host.path(name), host.take(name)?);
        match paths.as_array().map(Vec::is_empty) {
            None => Ok(false),
            Some(true) => Ok(true),
            Some(false) => Err(ApiError::bad(format!("{place}: only the default and an empty list are supported"))),
        }
    };
    let (masked, read_only) = (open("MaskedPaths")?, open("ReadonlyPaths")?);
    if masked != read_only {
        return Err(ApiError::bad("HostConfig: MaskedPaths and ReadonlyPaths must be both empty or both default"));
    }
    Ok(HostAccess {
        devices: devices.collect::<Read<_>>()?,
        device_rules: host.strings("DeviceCgroupRules")?,
        pid: host.word("PidMode", &OWN_OR_HOST)?,
        ipc: host.word("IpcMode", &ipc)?,
        uts: host.word("UTSMode", &OWN_OR_HOST)?,
        cgroup: host.word("CgroupnsMode", &cgroup)?,
        unmasked: masked,
        userns: host.word("UsernsMode", &UsernsMode::NAMES)?,
        shares_ipc: false,
        writable_cgroups: false,
        shares_pid: false,
    })
}

/// API `DeviceRequest`. Which devices it means is known on the host.
pub(super) fn read_device_requests(host: &mut Object) -> Read<Vec<DeviceRequest>> {
    let place = host.path("DeviceRequests");
    let read = |mut object: Object| {
        let capabilities = object.take("Capabilities")?;
        let capabilities: Option<Vec<Vec<String>>> = serde_json::from_value(capabilities).unwrap_or_default();
        let request = DeviceRequest {
            driver: object.string("Driver")?,
            count: object.i64("Count")?,
            ids: object.strings("DeviceIDs")?,
            capabilities: capabilities.unwrap_or_default(),
        };
        if !object.map("Options")?.is_empty() {
            return Err(ApiError::bad(format!("{place}: Options are not supported")));
        }
        object.finish()?;
        devices::check(&request).map_err(|words| ApiError::bad(format!("{place}: {words}")))?;
        Ok(request)
    };
    host.objects("DeviceRequests")?.into_iter().map(read).collect()
}

/// What holds of a service's container, too.
pub(super) fn check_access(container: &ContainerSpec) -> Read<()> {
    let part = container.host.devices.iter().find(|device| device.is_described() && !device.path.contains('='));
    if let Some(Device { path, .. }) = part.filter(|device| device.path.contains('/')) {
        let words = format!("HostConfig.Devices: {path} has no device name: use {path}=NAME, or request GPUs by count");
        return Err(ApiError::bad(words));
    }
    Ok(host_access("HostConfig", container)?)
}

/// The driver is checked by [`check_log`], which needs the default of the node.
pub(super) fn read_log(host: &mut Object) -> Read<Option<LogDriver>> {
    let Some(mut log) = host.object("LogConfig")? else { return Ok(None) };
    let driver = LogDriver { name: log.string("Type")?, options: log.map("Config")? };
    log.finish()?;
    Ok((driver != LogDriver::default()).then_some(driver))
}

/// Checks a container's log driver together with what it inherits from `default`.
pub fn check_log(own: &LogDriver, default: &LogDriver, warnings: &mut Vec<Warning>) -> Read<()> {
    let driver = swarm_model::logging::effective(Some(own), default);
    log_driver("HostConfig.LogConfig.Type", "HostConfig.LogConfig.Config", &driver)?;
    log_values("HostConfig.LogConfig.Config", &driver)?;
    let name = if driver.name.is_empty() { "json-file".to_owned() } else { driver.name };
    warn_of_log(&LogDriver { name, options: own.options.clone() }, warnings);
    Ok(())
}

/// Rejects the options of a standalone container that its own user namespace rules out.
pub(super) fn check_userns(spec: &StandaloneSpec) -> Read<()> {
    let conflicts = [
        (spec.network_mode == "host", "the host's network"),
        (spec.network_of().is_some(), "another container's network namespace"),
        (!spec.pid_of.is_empty(), "another container's PID namespace"),
        (!spec.ipc_of.is_empty(), "another container's IPC namespace"),
        (spec.container.host.ipc == IpcMode::Shareable, "a shareable IPC namespace"),
        (spec.writable_cgroups == Some(true), "writable cgroups"),
    ];
    let check = |(is_set, what)| swarm_model::spec::userns_excludes("HostConfig", &spec.container, is_set, what);
    Ok(conflicts.into_iter().try_for_each(check)?)
}
