//! A container's specification -> the OCI runtime configuration that libcontainer reads.
//!
//! Carries only what libcontainer does right: namespaces, mounts, devices, rlimits, masked paths, sysctls. Never
//! put here, because the library drops or mishandles them: capabilities, the system call filter, no_new_privs,
//! limits, the OOM score, environment and working directory (see `executor` and `cgroup`).
//! Source: OCI runtime specification 1.0.2, Docker's defaults.

use std::collections::BTreeSet;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::cgroup::{Cgroup, DeviceKind, DeviceRule, default_rules, everything};
use crate::shim::late::Late;
use crate::shim::mounts::mounts;
use crate::shim::propagation;
use crate::shim::sysctl::sysctls;
use crate::shim::user::User;
use crate::spec::{
    ContainerSpec, Device, HookStage, Mount, MountKind, Network, ProcessSpec, Propagation, RuntimeHook, Ulimit,
};

/// Entries looked at below `/dev` for a privileged container; a host has a few hundred.
const HOST_DEVICES_MAX: usize = 4_096;

const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
const CPUS: &str = "/sys/devices/system/cpu";
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Why a specification cannot become a container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpecError {
    #[error("no command: give the container a command or an image with one")]
    NoCommand,
    #[error("root file system {0:?} is not a directory")]
    Rootfs(PathBuf),
    #[error("mount target {0:?} must be an absolute path other than /")]
    Target(PathBuf),
    #[error("two mounts have the same target {0:?}: give each its own")]
    Twice(PathBuf),
    #[error("mount target {0:?} is at or below /proc, which is not allowed (except for the files that lxcfs provides)")]
    Proc(PathBuf),
    #[error("mount target {0:?} has too many levels of symbolic links")]
    Links(PathBuf),
    #[error("cannot mount at {0:?}: not a directory: are you trying to mount a directory onto a file (or vice versa)?")]
    Mismatch(PathBuf),
    #[error("/dev in the container is a symbolic link: create the container again")]
    Dev,
    #[error("bind source path does not exist: {0}")]
    Source(PathBuf),
    #[error("{0}")]
    Absent(String),
    #[error("mount source {path} within {directory} {why}")]
    Within { directory: PathBuf, path: PathBuf, why: String },
    #[error("path {path} is mounted on {on} but it is not a shared mount")]
    Shared { path: PathBuf, on: PathBuf },
    #[error("{0} cannot use shared propagation together with a volume subpath: use rslave, or mount the whole volume")]
    SharedWithin(PathBuf),
    #[error("{0} is not a device on this host")]
    Device(PathBuf),
    #[error("unknown ulimit \"{0}\": use a name of getrlimit(2) such as nofile")]
    Ulimit(String),
    #[error("invalid device cgroup rule \"{0}\": write it as \"c 189:* rmw\"")]
    DeviceRule(String),
    #[error("sysctl {0} requires {1} namespace that is private to the container")]
    Sysctl(String, &'static str),
    #[error("sysctl {0} is not namespaced: set it on the host")]
    HostSysctl(String),
    #[error("cannot mount the shared memory of process {pid} to join its IPC namespace: {why}")]
    Joined { pid: i32, why: std::io::Error },
    #[error("namespace {0:?} does not exist")]
    Namespace(PathBuf),
}

/// A device to make inside, with the rule that lets it be opened.
pub(crate) struct DeviceNode {
    host: PathBuf,
    path: PathBuf,
    rule: DeviceRule,
    mode: u32,
    uid: u32,
    gid: u32,
}

/// The devices of the specification, read from the host.
pub(crate) fn devices(spec: &ContainerSpec) -> Result<Vec<DeviceNode>, SpecError> {
    let mut out = Vec::new();
    if spec.privileged {
        host_devices(Path::new("/dev"), &mut out);
    }
    for device in &spec.devices {
        let before = out.len();
        if device.host_path.is_dir() {
            devices_in(device, &device.host_path, &mut out);
        } else {
            let made = node(&device.host_path, &device.container_path, &device.permissions);
            out.extend(made.map(|made| DeviceNode {
                mode: device.mode.unwrap_or(made.mode),
                uid: device.uid.unwrap_or(made.uid),
                gid: device.gid.unwrap_or(made.gid),
                ..made
            }));
        }
        if out.len() == before {
            return Err(SpecError::Device(device.host_path.clone()));
        }
    }
    Ok(out)
}

/// libcontainer creates nodes only below `/dev`, so others are bind mounts. Read-only protects the host's node from
/// chmod and does not restrict I/O. With `all`, those below `/dev` are bind mounts too.
pub(crate) fn device_mounts(devices: &[DeviceNode], all: bool) -> impl Iterator<Item = Mount> {
    devices.iter().filter(move |device| all || !device.path.starts_with("/dev")).map(|device| Mount {
        target: device.path.clone(),
        kind: MountKind::Bind { source: device.host.clone(), propagation: Propagation::Rprivate },
        read_only: true,
    })
}

/// What the container may open.
pub(crate) fn device_rules(spec: &ContainerSpec, devices: &[DeviceNode]) -> Result<Vec<DeviceRule>, SpecError> {
    if spec.privileged {
        return Ok(everything());
    }
    let mut rules = default_rules();
    rules.extend(devices.iter().map(|device| device.rule));
    for written in &spec.device_rules {
        rules.extend(DeviceRule::parse(written).ok_or_else(|| SpecError::DeviceRule(written.clone()))?);
    }
    Ok(rules)
}

/// A directory such as `/dev/snd` stands for the devices in it, and below.
fn devices_in(device: &Device, dir: &Path, out: &mut Vec<DeviceNode>) {
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for entry in entries.flatten().take(HOST_DEVICES_MAX) {
        let path = entry.path();
        let Ok(below) = path.strip_prefix(&device.host_path) else { continue };
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            devices_in(device, &path, out);
        } else if out.len() < HOST_DEVICES_MAX {
            out.extend(node(&path, &device.container_path.join(below), &device.permissions));
        }
    }
}

fn node(host: &Path, inside: &Path, access: &str) -> Option<DeviceNode> {
    let data = std::fs::metadata(host).ok()?;
    let kind = if data.file_type().is_block_device() {
        DeviceKind::Block
    } else if data.file_type().is_char_device() {
        DeviceKind::Char
    } else {
        return None;
    };
    let access = if access.is_empty() { "rwm" } else { access };
    let (major, minor) = (libc::major(data.rdev()), libc::minor(data.rdev()));
    Some(DeviceNode {
        host: host.to_owned(),
        path: inside.to_owned(),
        rule: DeviceRule::new(kind, Some(major), Some(minor), access),
        mode: data.mode() & 0o7777,
        uid: data.uid(),
        gid: data.gid(),
    })
}

/// Every device below `/dev`, without the directories a container has of its own.
fn host_devices(dir: &Path, out: &mut Vec<DeviceNode>) {
    const OWN: [&str; 7] = ["pts", "shm", "fd", "mqueue", "console", "ptmx", "tty"];
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for entry in entries.flatten().take(HOST_DEVICES_MAX) {
        let path = entry.path();
        let Ok(kind) = entry.file_type() else { continue };
        let own = path.file_name().is_some_and(|name| OWN.iter().any(|own| name == *own));
        if own || kind.is_symlink() || out.len() >= HOST_DEVICES_MAX {
            continue;
        }
        if kind.is_dir() {
            host_devices(&path, out);
        } else if let Some(node) = node(&path, &path, "rwm") {
            out.push(node);
        }
    }
}

/// The configuration of the container. `user` is resolved; the cgroup exists.
pub(crate) fn container(
    spec: &ContainerSpec,
    user: &User,
    cgroup: &Cgroup,
    cgroup_path: &str,
    devices: &[DeviceNode],
) -> Result<(Value, Late), SpecError> {
    if !spec.rootfs.is_dir() {
        return Err(SpecError::Rootfs(spec.rootfs.clone()));
    }
    propagation::check(spec)?;
    let mounts = mounts(spec, cgroup)?;
    let mut config = json!({
        "ociVersion": "1.0.2",
        "process": process(&spec.process, user, &spec.ulimits)?,
        "root": { "path": spec.rootfs, "readonly": spec.read_only_rootfs },
        "mounts": mounts.list,
        "linux": {
            "namespaces": namespaces(spec, cgroup)?,
            "cgroupsPath": cgroup_path,
            "sysctl": sysctls(spec)?,
            "devices": nodes(devices),
            "maskedPaths": masked(spec),
            "readonlyPaths": read_only(spec, mounts.read_only),
            "rootfsPropagation": propagation::of_tree(spec),
        }
    });
    // The host's names are not the container's to change.
    for (key, name) in [("hostname", &spec.hostname), ("domainname", &spec.domainname)] {
        if !spec.namespaces_of_host.uts && !name.is_empty() {
            config[key] = json!(name);
        }
    }
    if !spec.hooks.is_empty() {
        config["hooks"] = hooks(&spec.hooks);
    }
    Ok((config, mounts.late))
}

fn hooks(hooks: &[RuntimeHook]) -> Value {
    let mut stages = serde_json::Map::new();
    for hook in hooks {
        let stage = match hook.stage {
            HookStage::Prestart => "prestart",
            HookStage::CreateRuntime => "createRuntime",
            HookStage::CreateContainer => "createContainer",
            HookStage::StartContainer => "startContainer",
        };
        let mut one = json!({ "path": hook.path, "args": hook.args, "env": hook.env });
        if let Some(timeout) = hook.timeout_s {
            one["timeout"] = json!(timeout);
        }
        if let Value::Array(all) = stages.entry(stage).or_insert_with(|| json!([])) {
            all.push(one);
        }
    }
    Value::Object(stages)
}

/// The `process` object, also the file of an exec.
pub(crate) fn process(process: &ProcessSpec, user: &User, ulimits: &[Ulimit]) -> Result<Value, SpecError> {
    if process.args.is_empty() {
        return Err(SpecError::NoCommand);
    }
    let rlimits = ulimits.iter().map(rlimit).collect::<Result<Vec<_>, _>>()?;
    Ok(json!({
        "terminal": process.tty,
        "user": { "uid": user.uid, "gid": user.gid, "additionalGids": user.groups },
        "args": process.args,
        "cwd": "/",
        // Without it libcontainer calls getpwuid(3), which loads NSS modules from the container's files before the
        // process is confined. The executor sets the real environment.
        "env": ["HOME=/"],
        "rlimits": rlimits,
    }))
}

fn rlimit(limit: &Ulimit) -> Result<Value, SpecError> {
    const NAMES: [&str; 16] = [
        "as",
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];
    let name = limit.name.to_ascii_lowercase();
    if !NAMES.contains(&name.as_str()) {
        return Err(SpecError::Ulimit(limit.name.clone()));
    }
    let value = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    let kind = format!("RLIMIT_{}", name.to_ascii_uppercase());
    Ok(json!({ "type": kind, "soft": value(limit.soft), "hard": value(limit.hard) }))
}

/// One at each path: the first, as runc leaves a node that is there. Its rules hold all the same.
fn nodes(devices: &[DeviceNode]) -> Vec<Value> {
    let mut paths = BTreeSet::new();
    devices
        .iter()
        .filter(|device| device.path.starts_with("/dev") && paths.insert(device.path.as_path()))
        .map(device_json)
        .collect()
}

fn device_json(device: &DeviceNode) -> Value {
    json!({
        "path": device.path,
        "type": if device.rule.kind == DeviceKind::Block { "b" } else { "c" },
        "major": device.rule.major,
        "minor": device.rule.minor,
        "fileMode": device.mode,
        "uid": device.uid,
        "gid": device.gid,
    })
}

fn namespaces(spec: &ContainerSpec, cgroup: &Cgroup) -> Result<Vec<Value>, SpecError> {
    let of_host = spec.namespaces_of_host;
    let own_cgroup = !of_host.cgroup.unwrap_or(!cgroup.hierarchy().is_v2());
    let joined = [("pid", spec.joined.pid), ("ipc", spec.joined.ipc)];
    let joined: Vec<(&str, i32)> = joined.into_iter().filter_map(|(kind, of)| Some((kind, of?))).collect();
    let kinds =
        [("pid", !of_host.pid), ("ipc", !of_host.ipc), ("uts", !of_host.uts), ("mount", true), ("cgroup", own_cgroup)];
    let own = kinds.iter().filter(|(kind, own)| *own && joined.iter().all(|(other, _)| other != kind));
    let mut out: Vec<Value> = own.map(|(kind, _)| json!({ "type": kind })).collect();
    for (kind, pid) in joined {
        let path = PathBuf::from(format!("/proc/{pid}/ns/{kind}"));
        if !path.exists() {
            return Err(SpecError::Namespace(path));
        }
        out.push(json!({ "type": kind, "path": path }));
    }
    match &spec.network {
        Network::New => out.push(json!({ "type": "network" })),
        Network::Host => {}
        Network::Path(path) if path.exists() => out.push(json!({ "type": "network", "path": path })),
        Network::Path(path) => return Err(SpecError::Namespace(path.clone())),
    }
    Ok(out)
}

fn masked(spec: &ContainerSpec) -> Vec<String> {
    match &spec.masked_paths {
        _ if spec.privileged => Vec::new(),
        Some(paths) => paths.clone(),
        None => MASKED.iter().map(|path| (*path).to_owned()).chain(thermal_throttles(Path::new(CPUS))).collect(),
    }
}

/// The thermal interrupt counters of each CPU, which are a side channel like `/proc/interrupts`.
fn thermal_throttles(cpus: &Path) -> Vec<String> {
    let paths = std::fs::read_dir(cpus).into_iter().flatten().flatten().map(|cpu| cpu.path().join("thermal_throttle"));
    paths.filter(|path| path.exists()).map(|path| path.display().to_string()).collect()
}

fn read_only(spec: &ContainerSpec, cgroups: Option<String>) -> Vec<String> {
    if spec.privileged {
        return Vec::new();
    }
    let mut out = match &spec.readonly_paths {
        Some(paths) => paths.clone(),
        None => READ_ONLY.iter().map(|path| (*path).to_owned()).collect(),
    };
    out.extend(cgroups);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cgroup::Hierarchy;

    fn cgroup() -> Cgroup {
        Cgroup::new(Hierarchy::V2 { root: "/sys/fs/cgroup".into() }, "/swarm/a").expect("path")
    }

    fn spec() -> ContainerSpec {
        let process = ProcessSpec { args: vec!["true".into()], env: vec!["TOKEN=x".into()], ..Default::default() };
        ContainerSpec { rootfs: "/".into(), process, ..Default::default() }
    }

    fn config(spec: &ContainerSpec) -> Result<Value, SpecError> {
        let user = User { uid: 0, gid: 0, groups: vec![0] };
        container(spec, &user, &cgroup(), "/swarm/a", &[]).map(|(config, _)| config)
    }

    #[test]
    fn secrets_of_the_environment_stay_out_of_the_file() {
        assert!(!config(&spec()).expect("valid").to_string().contains("TOKEN"));
    }

    #[test]
    fn libcontainer_has_no_reason_to_look_up_the_user_inside_the_container() {
        assert_eq!(config(&spec()).expect("valid")["process"]["env"], json!(["HOME=/"]));
    }

    #[test]
    fn thermal_counters_are_found_for_the_cpus_that_have_them() {
        let cpus = tempfile::tempdir().expect("temp dir");
        for dir in ["cpu0", "cpu1/thermal_throttle", "cpufreq"] {
            std::fs::create_dir_all(cpus.path().join(dir)).expect("mkdir");
        }
        assert_eq!(thermal_throttles(cpus.path()), [format!("{}/cpu1/thermal_throttle", cpus.path().display())]);
    }

    #[test]
    fn the_cgroup_mount_is_read_only_on_v2() {
        let config = config(&spec()).expect("valid");
        let mounts = config["mounts"].as_array().expect("array");
        let cgroup = mounts.iter().find(|mount| mount["type"] == "cgroup").expect("a cgroup mount");
        assert!(cgroup["options"].as_array().expect("array").contains(&json!("ro")));
    }

    #[test]
    fn an_own_mount_replaces_a_default_one() {
        let mut spec = spec();
        spec.mounts.push(Mount {
            target: "/dev/shm".into(),
            kind: MountKind::Tmpfs { size: Some(1), mode: None, options: vec![] },
            read_only: false,
        });
        let config = config(&spec).expect("valid");
        let mounts = config["mounts"].as_array().expect("array");
        assert_eq!(mounts.iter().filter(|mount| mount["destination"] == "/dev/shm").count(), 1);
    }

    #[test]
    fn a_path_has_one_device_and_what_was_asked_for_may_be_opened() {
        let mut spec = spec();
        for host in ["/dev/null", "/dev/zero"] {
            let (host_path, container_path) = (host.into(), "/dev/x".into());
            let permissions = String::new();
            spec.devices.push(Device { host_path, container_path, permissions, mode: None, uid: None, gid: None });
        }
        let found = devices(&spec).expect("both are there");
        let made = nodes(&found);
        assert_eq!(made.len(), 1);
        assert_eq!((&made[0]["path"], &made[0]["minor"]), (&json!("/dev/x"), &json!(3)), "that of /dev/null");
        let rules = |devices| device_rules(&spec, devices).expect("rules").len();
        assert_eq!(rules(&found), rules(&[]) + 2);
    }

    #[test]
    fn what_cannot_be_done_is_named() {
        let mut wrong = spec();
        wrong.process.args.clear();
        assert!(matches!(config(&wrong), Err(SpecError::NoCommand)));
        let mut wrong = spec();
        wrong.ulimits.push(Ulimit { name: "nofiles".into(), soft: 1, hard: 1 });
        assert!(matches!(config(&wrong), Err(SpecError::Ulimit(_))));
        let mut wrong = spec();
        let kind = MountKind::Bind { source: "/no/such/path".into(), propagation: Propagation::Rprivate };
        wrong.mounts.push(Mount { target: "/x".into(), kind, read_only: false });
        assert!(config(&wrong).expect_err("missing").to_string().contains("/no/such/path"));
    }
}
