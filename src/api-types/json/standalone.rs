//! The body of `POST /containers/create`: API `ContainerConfig` with `HostConfig` and `NetworkingConfig`.
//!
//! Docker's command line sends every field it knows, most with a default: those pass. What says something and is not
//! honoured is refused by its path.

mod access;
mod joined;
mod limits;
mod mounts;
mod ports;

pub use access::check_log;
pub use limits::read_limits;

use super::container::{read_health, read_mount, read_ulimit};
use super::endpoint::read_networks;
use super::fields::says_nothing;
use super::object::Object;
use crate::error::ApiError;
use access::{check_access, read_access, read_cgroup_parent, read_device_requests, read_log, read_security};
use joined::{check_shared_network, read_links, read_other, read_volumes_from};
use mounts::{read_bind, read_tmpfs, volume};
use ports::read_ports;
use serde_json::Value;
use std::net::IpAddr;
use swarm_model::model::*;
use swarm_model::standalone::networks::{HOST, NONE};
use swarm_model::warning::{Warning, WarningCode};

type Read<T> = Result<T, ApiError>;

/// What is asked for, and warnings about what has no effect.
pub fn read_standalone(mut config: Object) -> Read<(StandaloneSpec, Vec<Warning>)> {
    let mut warnings = Vec::new();
    let mut host = match config.object("HostConfig")? {
        Some(host) => host,
        None => Object::root(Value::Null)?,
    };
    let networking = config.object("NetworkingConfig")?;
    let mut spec = StandaloneSpec {
        container: read_program(&mut config)?,
        exposed: names(&mut config, "ExposedPorts")?,
        attached: [config.bool("AttachStdin")?, config.bool("AttachStdout")?, config.bool("AttachStderr")?],
        stdin_once: config.bool("StdinOnce")?,
        ..StandaloneSpec::default()
    };
    spec.declared = names(&mut config, "Volumes")?;
    let no_network = config.bool("NetworkDisabled")?;
    let mac = config.string("MacAddress")?;
    spec.container.runtime = config.string("Runtime")?; // Where some clients put it.
    // Docker's clients for Windows send it, and it says nothing elsewhere.
    config.take("ArgsEscaped")?;
    config.finish()?;
    read_host(&mut host, &mut spec, &mut warnings)?;
    // A path may be declared and have something mounted there: clients of Docker say both.
    let mounts = &mut spec.container.mounts;
    let mounted: Vec<String> = mounts.iter().map(|mount| clean_path(&mount.target)).collect();
    let left = spec.declared.iter().filter(|path| !mounted.contains(&clean_path(path)));
    mounts.extend(left.map(|path| volume(String::new(), path.clone(), false)));
    if no_network {
        spec.network_mode = "none".to_owned();
    }
    spec.networks = read_networks(networking, &spec.network_mode, mac, &mut warnings)?;
    spec.links = read_links(&mut host, &spec, &mut warnings)?;
    host.finish()?;
    check_shared_network(&spec)?;
    access::check_userns(&spec)?;
    let publishes = !(spec.ports.is_empty() && spec.port_ranges.is_empty());
    if matches!(spec.network_mode.as_str(), "host" | "none") && publishes {
        warnings.push(
            WarningCode::SettingIgnored
                .with(format!("Published ports are discarded when using {} network mode", spec.network_mode)),
        );
        (spec.ports, spec.port_ranges) = (Vec::new(), Vec::new());
    }
    Ok((spec, warnings))
}

/// API `ContainerConfig`: what runs.
fn read_program(config: &mut Object) -> Read<ContainerSpec> {
    let entrypoint = words(config, "Entrypoint")?;
    Ok(ContainerSpec {
        image: config.string("Image")?,
        labels: config.map("Labels")?,
        command: entrypoint,
        args: words(config, "Cmd")?,
        hostname: config.string("Hostname")?,
        domainname: config.string("Domainname")?,
        env: config.exec_strings("Env")?,
        dir: config.string("WorkingDir")?,
        user: config.string("User")?,
        tty: config.bool("Tty")?,
        open_stdin: config.bool("OpenStdin")?,
        stop_signal: config.string("StopSignal")?,
        stop_grace_period: config
            .opt_i64("StopTimeout")?
            .map(|s| std::time::Duration::from_secs(u64::try_from(s).unwrap_or(NO_STOP_TIMEOUT_S))),
        health_check: read_health(config)?,
        ..ContainerSpec::default()
    })
}

/// What a negative `StopTimeout`, which means never to kill, is stored as: 68 years.
pub const NO_STOP_TIMEOUT_S: u64 = i32::MAX as u64;

/// Fields of `HostConfig` that are shown as they were given: whoever compares the two would make the container anew.
const AS_GIVEN: [&str; 8] =
    ["Annotations", "Mounts", "Runtime", "SecurityOpt", "Tmpfs", "UsernsMode", "VolumeDriver", "VolumesFrom"];

/// Lists of `HostConfig` that Docker shows as null unless they were given.
pub const LISTS: [&str; 15] = [
    "BlkioDeviceReadBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceWriteIOps",
    "BlkioWeightDevice",
    "CapAdd",
    "CapDrop",
    "Devices",
    "Dns",
    "DnsOptions",
    "DnsSearch",
    "ExtraHosts",
    "GroupAdd",
    "SecurityOpt",
    "Ulimits",
];

/// API `HostConfig`: how the host treats it.
fn read_host(host: &mut Object, spec: &mut StandaloneSpec, warnings: &mut Vec<Warning>) -> Read<()> {
    let given = AS_GIVEN.into_iter().filter_map(|name| Some((name.to_owned(), host.peek(name)?.clone())));
    spec.as_given = given.filter(|(_, value)| !says_nothing(value)).collect();
    // An empty list stays a list, and null stays null.
    let lists = LISTS.into_iter().filter(|name| host.peek(name).and_then(Value::as_array).is_some_and(Vec::is_empty));
    spec.as_given.extend(lists.map(|name| (name.to_owned(), Value::Array(Vec::new()))));
    // The client writes it.
    host.take("ContainerIDFile")?;
    host.word("Isolation", &[("", ()), ("default", ())])?;
    let (runtime, volume_driver) = (host.string("Runtime")?, host.string("VolumeDriver")?);
    if !runtime.is_empty() {
        spec.container.runtime = runtime;
    }
    for (name, why) in [
        ("OomKillDisable", "discarded: the OOM killer cannot be disabled"),
        ("Annotations", "discarded: runtime annotations are not supported"),
    ] {
        if !says_nothing(&host.take(name)?) {
            warnings.push(WarningCode::SettingIgnored.with(format!("{name} {why}")));
        }
    }
    let binds = host.strings("Binds")?;
    for bind in &binds {
        let mut mount = read_bind(&host.path("Binds"), bind)?;
        if let MountSource::Volume { name, driver, .. } = &mut mount.source
            && !name.is_empty()
            && is_plugin_driver(&volume_driver)
        {
            driver.clone_from(&volume_driver);
        }
        spec.container.mounts.push(mount);
    }
    for mount in host.objects("Mounts")? {
        spec.container.mounts.push(read_mount(mount, warnings)?);
    }
    for (path, options) in host.map("Tmpfs")? {
        spec.container.mounts.push(read_tmpfs(&host.path("Tmpfs"), path, &options)?);
    }
    spec.binds = binds;
    spec.network_mode = read_network_mode(host)?;
    read_ports(host, spec)?;
    spec.publish_all = host.bool("PublishAllPorts")?;
    spec.restart = read_restart(host)?;
    spec.auto_remove = host.bool("AutoRemove")?;
    if spec.auto_remove && spec.restart.when != RestartWhen::Never {
        return Err(ApiError::bad("can't create 'AutoRemove' container with restart policy"));
    }
    ContainerLimits { resources: spec.resources, kernel: spec.kernel_limits } =
        read_limits(host, &ContainerLimits::default())?;
    spec.log_driver = read_log(host)?;
    spec.device_requests = read_device_requests(host)?;
    spec.terminal = read_terminal(host)?;
    (spec.pid_of, spec.ipc_of) = (read_other(host, "PidMode")?, read_other(host, "IpcMode")?);
    spec.volumes_from = read_volumes_from(host)?;
    spec.cgroup_parent = read_cgroup_parent(host)?;
    let container = &mut spec.container;
    read_security(host, container, &mut spec.writable_cgroups, warnings)?;
    container.host = read_access(host)?;
    container.cap_add = host.strings("CapAdd")?;
    container.cap_drop = host.strings("CapDrop")?;
    container.groups = host.strings("GroupAdd")?;
    container.dns = DnsConfig {
        nameservers: read_addresses(host, "Dns")?,
        search: host.strings("DnsSearch")?,
        options: host.strings("DnsOptions")?,
    };
    container.hosts = read_hosts(host)?;
    container.init = host.opt_bool("Init")?;
    container.oom_score_adj = host.number("OomScoreAdj", "-1000 to 1000")?;
    container.privileged = host.bool("Privileged")?;
    container.read_only = host.bool("ReadonlyRootfs")?;
    container.shm_size_bytes = host.u64("ShmSize")?;
    container.sysctls = host.map("Sysctls")?;
    container.ulimits = host.objects("Ulimits")?.into_iter().map(read_ulimit).collect::<Read<_>>()?;
    check_access(container)
}

/// API `RestartPolicy` of a container.
pub fn read_restart(host: &mut Object) -> Read<ContainerRestart> {
    let Some(mut policy) = host.object("RestartPolicy")? else { return Ok(ContainerRestart::default()) };
    let name = policy.string("Name")?;
    let retries_max: u32 = policy.number("MaximumRetryCount", "0 or more")?;
    policy.finish()?;
    let when = match name.as_str() {
        "" | "no" => RestartWhen::Never,
        "on-failure" => RestartWhen::OnFailure,
        "always" => RestartWhen::Always,
        "unless-stopped" => RestartWhen::UnlessStopped,
        _ => {
            let known = "use one of 'no', 'always', 'on-failure', or 'unless-stopped'";
            return Err(ApiError::bad(format!("invalid restart policy: unknown policy '{name}'; {known}")));
        }
    };
    if retries_max > 0 && when != RestartWhen::OnFailure {
        let words = "invalid restart policy: maximum retry count can only be used with 'on-failure'";
        return Err(ApiError::bad(words));
    }
    Ok(ContainerRestart { when, retries_max })
}

/// One string is one word.
fn words(object: &mut Object, name: &str) -> Read<Vec<String>> {
    match object.take(name)? {
        Value::String(word) => object.check_exec_strings(name, vec![word]),
        Value::Null => Ok(Vec::new()),
        list => {
            let wrong = || ApiError::bad(format!("{}: must be a list of strings", object.path(name)));
            object.check_exec_strings(name, serde_json::from_value(list).map_err(|_| wrong())?)
        }
    }
}

/// The names of an object that stands for a set.
fn names(object: &mut Object, name: &str) -> Read<Vec<String>> {
    match object.take(name)? {
        Value::Null => Ok(Vec::new()),
        Value::Object(set) => Ok(set.into_iter().map(|(name, _)| name).collect()),
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            Err(ApiError::bad(format!("{}: must be a JSON object", object.path(name))))
        }
    }
}

fn read_network_mode(host: &mut Object) -> Read<String> {
    let mode = host.string("NetworkMode")?;
    match mode.as_str() {
        "" => Ok("default".to_owned()),
        id if id == HOST.to_string() => Ok("host".to_owned()),
        id if id == NONE.to_string() => Ok("none".to_owned()),
        "container:" => Err(ApiError::bad("Invalid network mode: invalid container format container:<name|id>")),
        _ => Ok(mode),
    }
}

fn read_terminal(host: &mut Object) -> Read<[u16; 2]> {
    match host.take("ConsoleSize")? {
        Value::Null => Ok([0, 0]),
        size => {
            let wrong = || ApiError::bad(format!("{}: must be two numbers", host.path("ConsoleSize")));
            serde_json::from_value(size).map_err(|_| wrong())
        }
    }
}

fn read_addresses(host: &mut Object, name: &str) -> Read<Vec<IpAddr>> {
    let place = host.path(name);
    let one =
        |text: String| text.parse().map_err(|_| ApiError::bad(format!("{place}: \"{text}\" is not an IP address")));
    host.strings(name)?.into_iter().map(one).collect()
}

/// `name:address` to a line of /etc/hosts.
fn read_hosts(host: &mut Object) -> Read<Vec<String>> {
    let place = host.path("ExtraHosts");
    let line = |text: String| match text.split_once([':', '=']) {
        Some((name, HOST_GATEWAY)) if !name.is_empty() => Ok(format!("{HOST_GATEWAY} {name}")),
        Some((name, addr)) if !name.is_empty() => {
            let addr: IpAddr = addr
                .trim_matches(['[', ']'])
                .parse()
                .map_err(|_| ApiError::bad(format!("{place}: invalid IP address in add-host: \"{addr}\"")))?;
            Ok(format!("{addr} {name}"))
        }
        Some(_) | None => Err(ApiError::bad(format!("{place}: bad format for add-host: \"{text}\""))),
    };
    host.strings("ExtraHosts")?.into_iter().map(line).collect()
}
