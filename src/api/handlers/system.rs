//! `/_ping`, `/version`, `/info`.

use crate::backend::{ContainerState, HostInfo, SwarmState, SwarmStatus, Unavailable};
use crate::json::{Fields, cluster_info, rfc3339_ms, write_data_path};
use crate::server::compat::Answer;
use crate::server::request::{Call, Outcome, ok};
use crate::server::version::ApiVersion;
use axum::http::HeaderValue;
use axum::response::IntoResponse as _;
use serde_json::{Value, json};
use std::time::Duration;
use swarm_core::model::NodeRole;

/// How long `/info` waits for the cluster: it is what people ask when something is wrong.
const INFO_READ_MAX: Duration = Duration::from_secs(2);

/// The Docker Engine release that swarm is tested against. Clients such as Testcontainers refuse low engine versions, and
/// some accept nothing but three numbers. swarm's own version is the component `swarm` and `Swarm.Version`.
const ENGINE_VERSION: &str = "28.5.2";

/// Nothing is built here, so there is no build cache; `docker system prune` asks all the same.
pub async fn prune_build_cache() -> Outcome {
    ok(json!({ "CachesDeleted": [], "SpaceReclaimed": 0 }))
}

/// API `LocalNodeState`, with the role where there is one.
pub fn state_word(state: SwarmState) -> &'static str {
    match state {
        SwarmState::Inactive => "inactive",
        SwarmState::Pending => "pending",
        SwarmState::Active => "active",
        SwarmState::Locked => "locked",
        SwarmState::Error => "error",
    }
}

pub async fn ping(call: Call) -> Outcome {
    let status = call.ports.cluster.status();
    let swarm = match (status.state, status.manager) {
        (SwarmState::Active, true) => "active/manager",
        (SwarmState::Active, false) => "active/worker",
        (SwarmState::Inactive | SwarmState::Pending | SwarmState::Locked | SwarmState::Error, _) => {
            state_word(status.state)
        }
    };
    let mut response = "OK".into_response();
    let headers = response.headers_mut();
    headers.insert("Swarm", HeaderValue::from_static(swarm));
    headers.insert("Cache-Control", HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert("Pragma", HeaderValue::from_static("no-cache"));
    Ok(response)
}

pub async fn version(call: Call) -> Outcome {
    let info = call.ports.local.info().await?;
    let (newest, oldest) = (ApiVersion::MAX.to_string(), ApiVersion::MIN.to_string());
    let details = Fields::new()
        .set("ApiVersion", newest.as_str())
        .set("Arch", info.architecture.as_str())
        .set("Experimental", "false")
        .set("BuildTime", "")
        .set("GitCommit", info.revision.as_str())
        .set("GoVersion", "")
        .set("KernelVersion", info.kernel_version.as_str())
        .set("MinAPIVersion", oldest.as_str())
        .set("Os", "linux");
    let level = swarm_core::feature::LEVEL.to_string();
    let own = json!({ "Name": "swarm", "Version": info.version, "Details": { "FeatureLevel": level } });
    let engine = Fields::new().set("Name", "Engine").set("Version", ENGINE_VERSION).set("Details", details);
    let answer = Fields::new()
        .set("Platform", json!({ "Name": "swarm" }))
        .set("Components", json!([Value::from(engine), own]))
        .set("Version", ENGINE_VERSION)
        .set("ApiVersion", newest)
        .set("MinAPIVersion", oldest)
        .set("GitCommit", info.revision.as_str())
        .set("GoVersion", "")
        .set("Os", "linux")
        .set("Arch", info.architecture.as_str())
        .set("KernelVersion", info.kernel_version.as_str())
        .set("Experimental", false)
        .set("BuildTime", "");
    ok(call.write(Answer::Version, answer))
}

pub async fn info(call: Call) -> Outcome {
    let mut host = call.ports.local.info().await?;
    // A cluster update has no field for warnings.
    if let Some(cluster) = call.ports.cluster.known().and_then(|view| view.cluster().cloned()) {
        let mut ignored = swarm_core::spec::ignored_in_cluster(&cluster.spec);
        ignored.extend(swarm_core::model::autolock_warning(&cluster.spec));
        host.warnings.extend(ignored.iter().map(|warning| format!("WARNING: {warning}")));
    }
    let images = call.ports.local.image_count().await?;
    let containers = call.container_states().await?;
    let count = |state| containers.iter().filter(|found| **found == state).count();
    let now = rfc3339_ms(call.ports.cluster.now());
    let stopped = count(ContainerState::Exited) + count(ContainerState::Created);
    let (swarm, data_path) = tokio::join!(swarm_info(&call), call.data_path());
    let answer = write_host(&host, &call.ports.local.volume_drivers().await?)
        .set("Containers", containers.len())
        .set("ContainersRunning", count(ContainerState::Running))
        .set("ContainersPaused", count(ContainerState::Paused))
        .set("ContainersStopped", stopped)
        .set("Images", images)
        .set("SystemTime", now)
        .set(
            "Swarm",
            swarm.set("Version", host.version.as_str()).opt("DataPath", data_path?.as_ref().map(write_data_path)),
        );
    ok(call.write(Answer::Info, answer))
}

fn runtimes(host: &HostInfo) -> serde_json::Value {
    let all = host.runtimes.iter().map(|(name, path)| (name.as_str(), path.as_str())).chain([("swarm", "swarm")]);
    all.map(|(name, path)| (name.to_owned(), json!({ "path": path, "status": {} }))).collect()
}

fn write_host(host: &HostInfo, volume_drivers: &[String]) -> Fields {
    let labels: Vec<_> = host.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let drivers = [&["local".to_owned()], volume_drivers].concat();
    let plugins = json!({
        "Volume": drivers, "Network": ["bridge", "cni", "host", "ipvlan", "macvlan", "null", "overlay"], "Authorization": [],
        "Log": ["fluentd", "gelf", "journald", "json-file", "local", "loki", "syslog"],
    });
    let registry = json!({
        "InsecureRegistryCIDRs": [], "IndexConfigs": {}, "Mirrors": [],
    });
    Fields::new()
        .set("ID", host.daemon_id.as_str())
        .set("Name", host.hostname.as_str())
        .set("ServerVersion", ENGINE_VERSION)
        .set("Driver", host.storage_driver.as_str())
        .set("DriverStatus", json!([]))
        .set("Plugins", plugins)
        .set("RegistryConfig", with_registries(registry, host))
        .set("LoggingDriver", if host.log_driver.name.is_empty() { "json-file" } else { &host.log_driver.name })
        .set("CgroupDriver", host.cgroup_driver.as_str())
        .set("CgroupVersion", host.cgroup_version.to_string())
        .set("KernelVersion", host.kernel_version.as_str())
        .set("OperatingSystem", host.operating_system.as_str())
        .set("OSVersion", host.os_version.as_str())
        .set("OSType", "linux")
        .set("Architecture", host.machine.as_str())
        .set("NCPU", host.cpus)
        .set("MemTotal", host.memory_bytes)
        .set("DockerRootDir", host.data_dir.as_str())
        .set("Labels", labels)
        .set("SecurityOptions", host.security_options.clone())
        .set("Warnings", host.warnings.clone())
        .set("MemoryLimit", !host.lacks_memory_controller)
        .set("SwapLimit", !host.lacks_memory_controller)
        .set("CpuCfsPeriod", true)
        .set("CpuCfsQuota", true)
        .set("CPUShares", true)
        .set("CPUSet", true)
        .set("PidsLimit", true)
        .set("IPv4Forwarding", !host.forwarding_is_off)
        .set("OomKillDisable", false)
        .set("Debug", false)
        .set("ExperimentalBuild", false)
        .set("LiveRestoreEnabled", true)
        .set("DefaultRuntime", "swarm")
        .set("Runtimes", runtimes(host))
        // Containers are run by this binary: there is no containerd, runc or docker-init to tell the revision of.
        .set("ContainerdCommit", json!({ "ID": "" }))
        .set("RuncCommit", json!({ "ID": "" }))
        .set("InitCommit", json!({ "ID": "" }))
        .set("InitBinary", "")
        .set("Isolation", "")
        .set("CDISpecDirs", json!([]))
        .set("FirewallBackend", json!({ "Driver": "nftables" }))
        .set("HttpProxy", "")
        .set("HttpsProxy", "")
        .set("NoProxy", "")
        .set("IndexServerAddress", "https://index.docker.io/v1/")
}

fn with_registries(mut registry: Value, host: &HostInfo) -> Value {
    let (subnets, hosts): (Vec<_>, Vec<_>) = host.insecure_registries.iter().partition(|name| name.contains('/'));
    registry["InsecureRegistryCIDRs"] = json!(subnets);
    registry["Mirrors"] = json!(host.registry_mirrors);
    for name in hosts {
        registry["IndexConfigs"][name] = json!({ "Name": name, "Mirrors": [], "Secure": false, "Official": false });
    }
    registry["IndexConfigs"]["docker.io"] =
        json!({ "Name": "docker.io", "Mirrors": host.registry_mirrors, "Secure": true, "Official": true });
    registry
}

/// API `SwarmInfo`. Asks the store where this node can; says why where it can't.
async fn swarm_info(call: &Call) -> Fields {
    let status = call.ports.cluster.status();
    let mut fields = Fields::new()
        .set("NodeID", status.node.map(|node| node.to_string()).unwrap_or_default())
        .set("NodeAddr", status.addr.map(|addr| addr.to_string()).unwrap_or_default())
        .set("LocalNodeState", state_word(status.state))
        .set("ControlAvailable", status.manager)
        .set("RemoteManagers", remote_managers(&status));
    let mut error = status.error.clone();
    if status.manager {
        let read = tokio::time::timeout(INFO_READ_MAX, call.ports.cluster.read());
        let timed_out = || {
            Unavailable { message: "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.".to_owned(), code: Some(api_types::ErrorCode::NoLeader) }
        };
        match read.await.unwrap_or_else(|_| Err(timed_out())) {
            Ok(view) => {
                let managers = view.nodes().filter(|node| node.spec.role == NodeRole::Manager).count();
                fields = fields.set("Nodes", view.counts()[0]).set("Managers", managers);
                fields = fields.opt("Cluster", view.cluster().map(|cluster| cluster_info(cluster)));
            }
            Err(unavailable) => error = unavailable.message,
        }
    }
    fields.set("Error", error)
}

fn remote_managers(status: &SwarmStatus) -> Value {
    if status.managers.is_empty() {
        return Value::Null;
    }
    let managers = status.managers.iter();
    managers.map(|peer| json!({ "NodeID": peer.node.to_string(), "Addr": peer.addr.to_string() })).collect()
}
