//! `GET /containers/{id}/json`: all of one container.

use super::{find, is_active, state_word, write_mounts, write_networks};
use crate::Server;
use crate::backend::{ContainerMount, ContainerRecord, ContainerState, HealthRun, HostSettings};
use crate::json::{Fields, rfc3339_ns, strings, write_endpoint_id, write_health, write_mac, write_ulimit};
use crate::server::request::{Call, Outcome, ok};
use crate::server::version::ApiVersion;
use serde_json::{Map, Value, json};
use swarm_core::logging::Kind;
use swarm_core::model::{DeviceRequest, Health, LogDriver, PortConfig, RateOf, StandaloneSpec};

/// First version without the fields of the default bridge among those of all networks.
const NO_DEFAULT_BRIDGE_SINCE: ApiVersion = ApiVersion { major: 1, minor: 52 };

fn write_health_run(run: &HealthRun) -> Value {
    json!({
        "Start": rfc3339_ns(run.started_ns),
        "End": rfc3339_ns(run.ended_ns),
        "ExitCode": run.exit_code,
        "Output": run.output,
    })
}

fn write_state(container: &ContainerRecord) -> Value {
    let health = (container.health != Health::None).then(|| {
        let log: Vec<Value> = container.health_log.iter().map(write_health_run).collect();
        json!({ "Status": container.health.as_str(), "FailingStreak": container.health_failures, "Log": log })
    });
    // A container that is paused runs, in Docker's words.
    // So does one that is to be started again.
    let running =
        matches!(container.state, ContainerState::Running | ContainerState::Paused | ContainerState::Restarting);
    Fields::new()
        .set("Status", state_word(container.state))
        .set("Running", running)
        .set("Paused", container.state == ContainerState::Paused)
        .set("Restarting", container.state == ContainerState::Restarting)
        .set("OOMKilled", container.oom_killed)
        .set("Dead", false)
        .set("Pid", container.pid)
        .set("ExitCode", container.exit_code)
        .set("Error", container.error.as_str())
        .set("StartedAt", rfc3339_ns(container.started_ns))
        .set("FinishedAt", rfc3339_ns(container.finished_ns))
        .opt("Health", health)
        .into()
}

/// `{"80/tcp": {}}`.
fn set_of<'a>(names: impl Iterator<Item = &'a String>) -> Value {
    Value::Object(names.map(|name| (name.clone(), json!({}))).collect())
}

fn write_config(container: &ContainerRecord) -> Value {
    let (entrypoint, command) = container.command.split_at(container.entrypoint_words.min(container.command.len()));
    let or_null = |words: &[String]| if words.is_empty() { Value::Null } else { Value::from(words.to_vec()) };
    let own = container.own.as_deref();
    let volumes: Vec<&String> =
        container.declared_volumes.iter().chain(own.map_or(&[][..], |own| &own.declared)).collect();
    // Whoever takes it over for another container would give that the name of this one.
    let hostname = format!("HOSTNAME={}", container.hostname);
    let is_added = |entry: &String| *entry == hostname && !own.is_some_and(|own| own.container.env.contains(entry));
    let [stdin, stdout, stderr] = own.map_or([false; 3], |own| own.attached);
    Fields::new()
        .set("Hostname", container.hostname.as_str())
        .set("Domainname", container.domainname.as_str())
        .set("User", container.user.as_str())
        .set("AttachStdin", stdin)
        .set("AttachStdout", stdout)
        .set("AttachStderr", stderr)
        .filled("ExposedPorts", set_of(container.exposed.iter()))
        .set("Tty", container.tty)
        .set("OpenStdin", container.open_stdin)
        .set("StdinOnce", own.is_some_and(|own| own.stdin_once))
        .set("Env", or_null(&container.env.iter().filter(|entry| !is_added(entry)).cloned().collect::<Vec<_>>()))
        .set("Cmd", or_null(command))
        .opt("Healthcheck", container.health_check.as_ref().map(write_health))
        .set("Image", container.image.as_str())
        .set("Volumes", if volumes.is_empty() { Value::Null } else { set_of(volumes.into_iter()) })
        .set("WorkingDir", container.working_dir.as_str())
        .set("Entrypoint", or_null(entrypoint))
        .filled(
            "MacAddress",
            own.and_then(|own| own.networks.first()).map_or("", |first| first.interface.mac_address.as_str()),
        )
        .set("OnBuild", Value::Null)
        .set("Labels", strings(&container.labels))
        .filled("StopSignal", container.stop_signal.as_str())
        .opt(
            "StopTimeout",
            container.stop_grace_s.map(|s| if s.unsigned_abs() == crate::json::NO_STOP_TIMEOUT_S { -1 } else { s }),
        )
        .into()
}

/// API `HostConfig`: what is told by it that was not asked for is what Docker tells of a container it was not asked for.
fn write_host_config(container: &ContainerRecord, default_cgroupns: &str) -> Value {
    let host = &container.host;
    let own = container.own.as_deref();
    let restart = own.map(|own| own.restart).unwrap_or_default();
    let binds = own.map(|own| own.binds.clone()).filter(|binds| !binds.is_empty());
    let given = |name: &str, other: Value| own.and_then(|own| own.as_given.get(name).cloned()).unwrap_or(other);
    // Of a task nobody gave them in this form.
    let (tmpfs, mounts) = match own {
        Some(_) => (Value::Null, Value::Null),
        None => (strings(&host.tmpfs).into(), write_asked_mounts(container).into()),
    };
    let fields = Fields::new()
        .set("Binds", binds.clone().map_or(Value::Null, Value::from))
        .set("ContainerIDFile", "")
        .set("LogConfig", write_log(container))
        .set("NetworkMode", super::network_mode(container))
        .set("PortBindings", write_asked_ports(container))
        .set("RestartPolicy", json!({ "Name": restart.when.as_str(), "MaximumRetryCount": restart.retries_max }))
        .set("AutoRemove", own.is_some_and(|own| own.auto_remove))
        .set("VolumeDriver", given("VolumeDriver", "".into()))
        .set("VolumesFrom", given("VolumesFrom", Value::Null))
        .set("ConsoleSize", json!(own.map_or([0, 0], |own| own.terminal)))
        .filled("Annotations", given("Annotations", Value::Null))
        .set("CapAdd", host.cap_add.clone())
        .set("CapDrop", host.cap_drop.clone())
        .set("CgroupnsMode", if host.cgroup_mode.is_empty() { default_cgroupns } else { host.cgroup_mode.as_str() })
        .set("Dns", host.dns.nameservers.iter().map(ToString::to_string).collect::<Vec<_>>())
        .set("DnsOptions", host.dns.options.clone())
        .set("DnsSearch", host.dns.search.clone())
        .set("ExtraHosts", host.extra_hosts.clone())
        .set("GroupAdd", host.groups.clone())
        .set("IpcMode", host.ipc_mode.as_str())
        .set("Cgroup", "")
        .set("Links", Some(&host.links).filter(|links| !links.is_empty()))
        .set("OomScoreAdj", host.oom_score_adj)
        .set("PidMode", host.pid_mode.as_str())
        .set("Privileged", host.privileged)
        .set("PublishAllPorts", own.is_some_and(|own| own.publish_all))
        .set("ReadonlyRootfs", host.read_only)
        .set("SecurityOpt", given("SecurityOpt", host.security_options.clone().into()))
        .filled("Sysctls", strings(&host.sysctls))
        .filled("Tmpfs", given("Tmpfs", tmpfs))
        .set("UTSMode", host.uts_mode.as_str())
        .set("UsernsMode", given("UsernsMode", host.userns_mode.as_str().into()))
        .set("ShmSize", host.shm_bytes)
        .set("Runtime", given("Runtime", "swarm".into()))
        .set("Isolation", "")
        .filled("Mounts", given("Mounts", mounts))
        .set("Init", host.init)
        .opt("MaskedPaths", host.masked_paths.clone())
        .opt("ReadonlyPaths", host.readonly_paths.clone());
    let mut config = Value::from(write_resources(fields, host, own));
    for name in crate::json::HOST_CONFIG_LISTS {
        if config[name].as_array().is_none_or(Vec::is_empty) {
            config[name] = given(name, Value::Null);
        }
    }
    config
}

/// API `HostConfig.LogConfig`.
fn write_log(container: &ContainerRecord) -> Value {
    let host = &container.host;
    if host.log_off {
        return json!({ "Type": LogDriver::NONE, "Config": {} });
    }
    // Clients compare the options with those they sent. A task that ships no logs shows only the limits.
    let effective = Some(&host.log_driver).filter(|driver| container.own.is_some() || Kind::of(driver).is_some());
    let drivers = effective.into_iter().chain(container.own.as_ref().and_then(|own| own.log_driver.as_ref()));
    let asked = drivers.clone().map(|driver| driver.name.as_str()).find(|name| !name.is_empty()).unwrap_or_default();
    let mut config = match effective {
        Some(_) => json!({}),
        None => json!({ "max-size": host.log_bytes_max.to_string(), "max-file": host.log_files_max.to_string() }),
    };
    for (option, value) in drivers.flat_map(|driver| &driver.options) {
        config[option] = Value::from(value.as_str());
    }
    json!({ "Type": if asked.is_empty() { "json-file" } else { asked }, "Config": config })
}

/// API `Resources`, a part of `HostConfig`.
fn write_resources(fields: Fields, host: &HostSettings, own: Option<&StandaloneSpec>) -> Fields {
    let devices = host.devices.iter().map(|device| {
        json!({
            "PathOnHost": device.host_path,
            "PathInContainer": device.container_path,
            "CgroupPermissions": device.permissions,
        })
    });
    // By default a container may swap as much as its memory limit.
    let memory_swap = match host.memory_swap_bytes {
        0 => i64::try_from(host.memory_bytes.saturating_mul(2)).unwrap_or(i64::MAX),
        bytes => bytes,
    };
    let kernel = own.map(|own| own.kernel_limits.clone()).unwrap_or_default();
    let fields = RateOf::FIELDS.into_iter().fold(fields, |fields, (name, of)| {
        let rates = kernel.block_rates.iter().filter(|rate| rate.of == of);
        let rates: Vec<Value> = rates.map(|rate| json!({ "Path": rate.path, "Rate": rate.per_second })).collect();
        fields.set(name, Some(rates).filter(|rates| !rates.is_empty()))
    });
    fields
        .set("CpuShares", host.cpu_shares)
        .set("Memory", host.memory_bytes)
        .set("NanoCpus", host.nano_cpus)
        .set("CgroupParent", own.map_or("", |own| own.cgroup_parent.as_str()))
        .set("BlkioWeight", kernel.block_weight)
        .set("BlkioWeightDevice", Value::Null)
        .set("CpuPeriod", kernel.cpu_period_us)
        .set("CpuQuota", kernel.cpu_quota_us)
        .set("CpuRealtimePeriod", 0)
        .set("CpuRealtimeRuntime", 0)
        .set("CpusetCpus", host.cpuset_cpus.as_str())
        .set("CpusetMems", host.cpuset_mems.as_str())
        .set("Devices", devices.collect::<Vec<_>>())
        .set("DeviceCgroupRules", Some(&host.device_rules).filter(|rules| !rules.is_empty()))
        .set("DeviceRequests", write_device_requests(own))
        .set("MemoryReservation", host.memory_reservation_bytes)
        .set("MemorySwap", memory_swap)
        .set("MemorySwappiness", host.swappiness)
        .set("OomKillDisable", false)
        .set("PidsLimit", if host.pids_limit > 0 { Value::from(host.pids_limit) } else { Value::Null })
        .set("Ulimits", host.ulimits.iter().map(write_ulimit).collect::<Vec<_>>())
        .set("CpuCount", 0)
        .set("CpuPercent", 0)
        .set("IOMaximumIOps", 0)
        .set("IOMaximumBandwidth", 0)
}

/// API `DeviceRequest`; null for none.
fn write_device_requests(own: Option<&StandaloneSpec>) -> Value {
    let write = |request: &DeviceRequest| {
        json!({
            "Driver": request.driver,
            "Count": request.count,
            "DeviceIDs": request.ids,
            "Capabilities": request.capabilities,
            "Options": {},
        })
    };
    match own.map_or(&[][..], |own| &own.device_requests) {
        [] => Value::Null,
        all => all.iter().map(write).collect(),
    }
}

/// Those of a task, but for memory, of which `Tmpfs` tells.
fn write_asked_mounts(container: &ContainerRecord) -> Vec<Value> {
    container.mounts.iter().filter(|mount| mount.kind != "tmpfs").map(write_asked_mount).collect()
}

/// API `Mount`, as it was asked for.
fn write_asked_mount(mount: &ContainerMount) -> Value {
    let source = if mount.kind == "volume" { mount.name.as_str() } else { mount.source.as_str() };
    Fields::new()
        .set("Type", mount.kind)
        .filled("Source", source)
        .set("Target", mount.destination.as_str())
        .filled("ReadOnly", mount.read_only)
        .into()
}

/// API `PortMap` of the ports of this host that lead to the container.
fn write_bindings(ports: &[PortConfig], any_address: &str) -> Value {
    let mut map = Map::new();
    for port in ports {
        let name = format!("{}/{}", port.target_port, port.protocol.name());
        let host_ip = port.host_ip.map_or_else(|| any_address.to_owned(), |ip| ip.to_string());
        // One that was left to choose.
        let number = if port.published_port == 0 { String::new() } else { port.published_port.to_string() };
        let binding = json!({ "HostIp": host_ip, "HostPort": number });
        if let Value::Array(bindings) = map.entry(name).or_insert_with(|| json!([])) {
            bindings.push(binding);
        }
    }
    Value::Object(map)
}

/// API `PortMap` of what was asked for.
fn write_asked_ports(container: &ContainerRecord) -> Value {
    let Some(own) = &container.own else { return write_bindings(&container.ports, "") };
    let mut ports = write_bindings(&own.ports, "");
    for range in &own.port_ranges {
        let numbers = format!("{}-{}", range.port.published_port, range.last);
        let Value::Object(one) = write_bindings(std::slice::from_ref(&range.port), "") else { continue };
        for (name, mut bindings) in one {
            bindings[0]["HostPort"] = numbers.as_str().into();
            if let (Value::Object(all), Value::Array(bindings)) = (&mut ports, bindings)
                && let Value::Array(known) = all.entry(name).or_insert_with(|| json!([]))
            {
                known.extend(bindings);
            }
        }
    }
    ports
}

/// As `write_bindings`, with the ports that nothing leads to.
fn write_ports(container: &ContainerRecord) -> Value {
    if !is_active(container) {
        return json!({});
    }
    let mut ports = write_bindings(&container.ports, "0.0.0.0");
    if let Value::Object(map) = &mut ports {
        for exposed in &container.exposed {
            map.entry(exposed.clone()).or_insert(Value::Null);
        }
    }
    ports
}

fn write_network_settings(container: &ContainerRecord, version: ApiVersion) -> Value {
    let fields = Fields::new()
        .set("SandboxID", container.id.as_str())
        .set("SandboxKey", container.files.network_namespace.as_str())
        .set("Ports", write_ports(container))
        .set("Networks", write_networks(container));
    if version >= NO_DEFAULT_BRIDGE_SINCE {
        return fields.into();
    }
    let bridge = container.networks.iter().find(|network| network.name == "bridge" && !network.addr.is_unspecified());
    let gateway = bridge.and_then(|network| network.gateway).map(|gateway| gateway.to_string()).unwrap_or_default();
    fields
        .set("Bridge", "")
        .set("HairpinMode", false)
        .set("LinkLocalIPv6Address", "")
        .set("LinkLocalIPv6PrefixLen", 0)
        .set("SecondaryIPAddresses", Value::Null)
        .set("SecondaryIPv6Addresses", Value::Null)
        .set("EndpointID", bridge.map(|network| write_endpoint_id(&container.id, network)).unwrap_or_default())
        .set("Gateway", gateway)
        .set("GlobalIPv6Address", "")
        .set("GlobalIPv6PrefixLen", 0)
        .set("IPAddress", bridge.map(|network| network.addr.to_string()).unwrap_or_default())
        .set("IPPrefixLen", bridge.map_or(0, |network| network.prefix_len))
        .set("IPv6Gateway", "")
        .set("MacAddress", bridge.map(write_mac).unwrap_or_default())
        .into()
}

fn write_graph_driver(container: &ContainerRecord) -> Value {
    let files = &container.files;
    let data = Fields::new()
        .filled("LowerDir", files.lower.join(":"))
        .filled("MergedDir", files.merged.as_str())
        .filled("UpperDir", files.upper.as_str())
        .filled("WorkDir", files.work.as_str());
    json!({ "Name": "overlayfs", "Data": Value::from(data) })
}

pub async fn inspect(call: Call, server: &Server, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    let execs = server.execs.of(&container.id).await?;
    let sizes = match call.query.flag("size") {
        true => Some(call.ports.local.sizes(&container.id).await?),
        false => None,
    };
    let default_cgroupns = if call.ports.local.cgroup_version().await? == 1 { "host" } else { "private" };
    let (path, args) = container.command.split_first().map_or(("", &[][..]), |(path, args)| (path.as_str(), args));
    let answer = Fields::new()
        .set("Id", container.id.as_str())
        .set("Created", rfc3339_ns(container.created_ns))
        .set("Path", path)
        .set("Args", args.to_vec())
        .set("State", write_state(&container))
        .set("Image", container.image_id.as_str())
        .set("ResolvConfPath", container.files.resolv_conf.as_str())
        .set("HostnamePath", container.files.hostname.as_str())
        .set("HostsPath", container.files.hosts.as_str())
        .set("LogPath", container.files.log.as_str())
        .set("Name", format!("/{}", container.name))
        .set("RestartCount", container.restarts)
        .set("Driver", "overlayfs")
        .set("Platform", "linux")
        .set("MountLabel", "")
        .set("ProcessLabel", "")
        .set("AppArmorProfile", container.host.apparmor_profile.as_str())
        .set("ExecIDs", if execs.is_empty() { Value::Null } else { Value::from(execs) })
        .set("HostConfig", write_host_config(&container, default_cgroupns))
        .set("GraphDriver", write_graph_driver(&container))
        .opt("SizeRw", sizes.map(|sizes| sizes.written_bytes))
        .opt("SizeRootFs", sizes.map(|sizes| sizes.root_bytes))
        .set("Mounts", write_mounts(&container))
        .set("Config", write_config(&container))
        .set("NetworkSettings", write_network_settings(&container, call.version));
    ok(answer)
}
