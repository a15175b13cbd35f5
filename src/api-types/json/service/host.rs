//! What a service's container has of its host, and its hooks: part of `Swarm`. Names are those of `HostConfig`, where
//! the API has them for a container.

use super::word_of;
use crate::error::ApiError;
use crate::json::fields::Fields;
use crate::json::object::Object;
use swarm_model::model::*;

type Read<T> = Result<T, ApiError>;

const NAMESPACES: [(&str, Namespace); 2] = [("private", Namespace::Private), ("host", Namespace::Host)];
const CGROUPS: [(&str, Option<Namespace>); 3] =
    [("", None), ("private", Some(Namespace::Private)), ("host", Some(Namespace::Host))];
const IPC_MODES: [(&str, IpcMode); 4] = [
    ("private", IpcMode::Private),
    ("shareable", IpcMode::Shareable),
    ("none", IpcMode::None),
    ("host", IpcMode::Host),
];
const PULL_POLICIES: [(&str, PullPolicy); 3] =
    [("missing", PullPolicy::Missing), ("always", PullPolicy::Always), ("never", PullPolicy::Never)];

/// Reads what `object`, which is `Swarm`, has of it.
pub(super) fn read_host(object: &mut Object, task: &mut TaskSpec) -> Read<()> {
    let container = &mut task.container;
    container.domainname = object.string("Domainname")?;
    container.pull_policy = object.word("PullPolicy", &PULL_POLICIES)?;
    container.post_start = object.objects("PostStart")?.into_iter().map(read_hook).collect::<Read<_>>()?;
    container.pre_stop = object.objects("PreStop")?.into_iter().map(read_hook).collect::<Read<_>>()?;
    container.runtime = object.string("Runtime")?;
    container.pre_start = object.objects("PreStart")?.into_iter().map(read_init).collect::<Read<_>>()?;
    let Some(mut host) = object.object("Host")? else { return Ok(()) };
    container.host = HostAccess {
        devices: host.objects("Devices")?.into_iter().map(read_device).collect::<Read<_>>()?,
        device_rules: host.strings("DeviceCgroupRules")?,
        pid: host.word("PidMode", &NAMESPACES)?,
        ipc: host.word("IpcMode", &IPC_MODES)?,
        uts: host.word("UTSMode", &NAMESPACES)?,
        cgroup: host.word("CgroupnsMode", &CGROUPS)?,
        unmasked: host.bool("Unmasked")?,
        writable_cgroups: host.bool("WritableCgroups")?,
        userns: host.word("UsernsMode", &UsernsMode::NAMES)?,
        shares_pid: host.bool("SharesPid")?,
        shares_ipc: host.bool("SharesIpc")?,
    };
    let profile = host.string("AppArmorProfile")?;
    if !profile.is_empty() {
        if container.apparmor_profile == APPARMOR_UNCONFINED {
            let place = host.path("AppArmorProfile");
            return Err(ApiError::bad(format!("{place}: cannot be combined with the AppArmor mode \"disabled\"")));
        }
        container.apparmor_profile = profile;
    }
    task.resources.cpu_shares = host.u64("CpuShares")?;
    task.resources.cpuset_cpus = host.string("CpusetCpus")?;
    task.resources.cpuset_mems = host.string("CpusetMems")?;
    host.finish()
}

fn read_device(mut object: Object) -> Read<Device> {
    let device = Device {
        path: object.string("PathOnHost")?,
        target: object.string("PathInContainer")?,
        permissions: object.string("CgroupPermissions")?,
    };
    object.finish()?;
    Ok(device)
}

fn read_init(mut object: Object) -> Read<InitContainer> {
    Ok(InitContainer { image: object.string("Image")?, process: read_hook(object)? })
}

fn read_hook(mut object: Object) -> Read<Hook> {
    let hook = Hook {
        command: object.exec_strings("Command")?,
        user: object.string("User")?,
        privileged: object.bool("Privileged")?,
        dir: object.string("WorkingDir")?,
        env: object.exec_strings("Env")?,
    };
    object.finish()?;
    Ok(hook)
}

/// Adds to `Swarm` what the task has of it.
pub(super) fn write_host(fields: Fields, task: &TaskSpec) -> Fields {
    let (container, resources) = (&task.container, &task.resources);
    let access = &container.host;
    // The first word of each list is left out: it stands for what is absent.
    let other = |word: &'static str, usual: bool| if usual { "" } else { word };
    let host = Fields::new()
        .filled("Devices", access.devices.iter().map(write_device).collect::<Vec<_>>())
        .filled("DeviceCgroupRules", &access.device_rules)
        .filled("SharesPid", access.shares_pid)
        .filled("SharesIpc", access.shares_ipc)
        .filled("PidMode", other(word_of(&NAMESPACES, &access.pid), access.pid == Namespace::Private))
        .filled("IpcMode", other(word_of(&IPC_MODES, &access.ipc), access.ipc == IpcMode::Private))
        .filled("UTSMode", other(word_of(&NAMESPACES, &access.uts), access.uts == Namespace::Private))
        .filled("CgroupnsMode", word_of(&CGROUPS, &access.cgroup))
        .filled("Unmasked", access.unmasked)
        .filled("WritableCgroups", access.writable_cgroups)
        .filled("UsernsMode", word_of(&UsernsMode::NAMES, &access.userns))
        .filled("AppArmorProfile", named_profile(container))
        .filled("CpuShares", resources.cpu_shares)
        .filled("CpusetCpus", resources.cpuset_cpus.as_str())
        .filled("CpusetMems", resources.cpuset_mems.as_str());
    let policy = container.pull_policy;
    fields
        .filled("Domainname", container.domainname.as_str())
        .filled("PullPolicy", other(word_of(&PULL_POLICIES, &policy), policy == PullPolicy::Missing))
        .filled("Runtime", container.runtime.as_str())
        .filled(
            "PreStart",
            container
                .pre_start
                .iter()
                .map(|init| write_hook(&init.process).filled("Image", init.image.as_str()))
                .collect::<Vec<_>>(),
        )
        .filled("PostStart", container.post_start.iter().map(write_hook).collect::<Vec<_>>())
        .filled("PreStop", container.pre_stop.iter().map(write_hook).collect::<Vec<_>>())
        .filled("Host", host)
}

/// The AppArmor profile, unless it is one of the two that `Privileges.AppArmor.Mode` can express.
fn named_profile(container: &ContainerSpec) -> &str {
    if container.apparmor_profile == APPARMOR_UNCONFINED { "" } else { &container.apparmor_profile }
}

fn write_device(device: &Device) -> Fields {
    Fields::new()
        .set("PathOnHost", device.path.as_str())
        .set("PathInContainer", device.target.as_str())
        .set("CgroupPermissions", device.permissions.as_str())
}

fn write_hook(hook: &Hook) -> Fields {
    Fields::new()
        .set("Command", &hook.command)
        .filled("User", hook.user.as_str())
        .filled("Privileged", hook.privileged)
        .filled("WorkingDir", hook.dir.as_str())
        .filled("Env", &hook.env)
}

/// As `keep_extension`.
pub(super) fn keep_host(old: &TaskSpec, new: &mut TaskSpec) {
    let (container, kept) = (&mut new.container, &old.container);
    container.domainname.clone_from(&kept.domainname);
    container.pull_policy = kept.pull_policy;
    container.post_start.clone_from(&kept.post_start);
    container.pre_stop.clone_from(&kept.pre_stop);
    container.runtime.clone_from(&kept.runtime);
    container.pre_start.clone_from(&kept.pre_start);
    container.host.clone_from(&kept.host);
    if container.apparmor_profile.is_empty() {
        named_profile(kept).clone_into(&mut container.apparmor_profile);
    }
    new.resources.cpu_shares = old.resources.cpu_shares;
    new.resources.cpuset_cpus.clone_from(&old.resources.cpuset_cpus);
    new.resources.cpuset_mems.clone_from(&old.resources.cpuset_mems);
}
