//! What a service can ask for beyond the Engine API: the object `Swarm` in its specification.
//!
//! One object for all of it, so that one rule holds: where it is absent, as from a client that does not
//! know it, an update keeps what the service has; where it is there, it is the whole wish.

use super::host::{keep_host, read_host, write_host};
use super::schedule::{read_schedule, write_schedule};
use super::word_of;
use crate::error::ApiError;
use crate::json::backup;
use crate::json::container::nanos;
use crate::json::fields::Fields;
use crate::json::object::Object;
use crate::json::policy::{read_policy, write_policy};
use crate::json::replace_after::{read_replace_after, write_replace_after};
use crate::json::route::{read_route, write_route};
use serde_json::{Value, json};
use std::time::Duration;
use swarm_model::model::*;
use swarm_model::store::View;

type Read<T> = Result<T, ApiError>;

/// Compose's words.
const CONDITIONS: [(&str, DependencyCondition); 3] = [
    ("service_started", DependencyCondition::Started),
    ("service_healthy", DependencyCondition::Healthy),
    ("service_completed_successfully", DependencyCondition::Completed),
];

/// Reads `Swarm` into the parts of `spec` it is about, all of which have their defaults.
pub(super) fn read_extension(mut object: Object, view: &View, spec: &mut ServiceSpec) -> Read<()> {
    spec.task.placement.priority = object.number("Priority", "a priority, -2147483648 to 2147483647")?;
    spec.task.placement.replace_after = read_replace_after(&mut object)?;
    spec.task.at_most_one = object.duration("AtMostOne")?.filter(|lease| !lease.is_zero());
    spec.task.standby = object.object("Standby")?.map(read_standby).transpose()?;
    spec.task.autonomous = object.bool("Autonomous")?;
    spec.task.placement.scheduler = object.string("Scheduler")?;
    spec.task.network_of = object.string("NetworkOf")?;
    spec.task.restart.backoff_max = object.duration("RestartBackoffMax")?.unwrap_or_default();
    spec.task.container.readiness =
        object.object("Readiness")?.map(|probe| read_probe(probe, Probe::of)).transpose()?;
    spec.task.container.liveness = object.object("Liveness")?.map(|probe| read_probe(probe, Probe::of)).transpose()?;
    spec.task.container.endpoints = object.object("Endpoints")?.map(read_endpoints).transpose()?.unwrap_or_default();
    spec.task.container.files = object.objects("Files")?.into_iter().map(read_files).collect::<Read<_>>()?;
    spec.task.container.keep_data = object.bool("KeepData")?;
    spec.task.container.secret_env = object.map("SecretEnv")?;
    spec.min_available = object.opt_u64("MinAvailable")?.filter(|count| *count > 0);
    spec.compose = object.object("Compose")?.map(read_compose).transpose()?.map(Into::into);
    spec.deadline = object.duration("Deadline")?.filter(|time| !time.is_zero());
    spec.backups = object.objects("Backups")?.into_iter().map(backup::read_policy).collect::<Read<_>>()?;
    // Below level 5 no target is the default, and a file with an `except` list must stay deployable.
    let no_backup = object.strings("NoBackup")?;
    spec.no_backup = if swarm_model::feature::level(view) >= 5 { no_backup } else { Vec::new() };
    if let Some(canary) = object.object("Canary")? {
        read_canary(canary, spec.update.get_or_insert_default())?;
    }
    spec.depends_on = object.objects("DependsOn")?.into_iter().map(read_dependency).collect::<Read<_>>()?;
    spec.autoscale = object.object("Autoscale")?.map(read_autoscale).transpose()?;
    spec.schedule = object.object("Schedule")?.map(read_schedule).transpose()?;
    spec.endpoint.balance = object.word("Balance", &Balance::NAMES)?;
    spec.endpoint.policy = read_policy(&mut object)?;
    let routes = object.objects("Routes")?.into_iter().map(|route| read_route(route, view));
    spec.endpoint.routes = routes.collect::<Read<_>>()?;
    spec.endpoint.default_route_ports(&[]);
    read_host(&mut object, &mut spec.task)?;
    object.finish()
}

fn read_compose(mut object: Object) -> Read<ComposeService> {
    let compose = ComposeService {
        name: object.string("Service")?,
        container_name: object.string("ContainerName")?,
        exposed: object.strings("ExposedPorts")?,
        volumes_from: object.strings("VolumesFrom")?,
        own_aliases: object.strings("OwnAliases")?,
        may_be_script: object.bool("MayBeScript")?,
        rolls_back: object.bool("RollsBack")?,
        awaits_port: object.bool("AwaitsPort")?,
        follows_recipe: object.bool("FollowsRecipe")?,
        role: object.word("Role", &ServiceRole::NAMES)?,
        mounts: object.objects("Mounts")?.into_iter().map(read_project_mount).collect::<Read<_>>()?,
    };
    object.finish().map(|()| compose)
}

/// An item of `Swarm.Compose.Mounts`.
pub fn read_project_mount(mut object: Object) -> Read<ProjectMount> {
    let mount = ProjectMount {
        source: object.string("Source")?,
        target: object.string("Target")?,
        choice: object.word("Choice", &MountChoice::NAMES)?,
        uid: object.number("UID", "a user ID")?,
        gid: object.number("GID", "a group ID")?,
        mode: object.number("Mode", "a file mode")?,
    };
    object.finish().map(|()| mount)
}

fn write_project_mount(ProjectMount { source, target, choice, uid, gid, mode }: &ProjectMount) -> Value {
    let fields =
        Fields::new().set("Source", source).set("Target", target).set("Choice", word_of(&MountChoice::NAMES, choice));
    fields.filled("UID", *uid).filled("GID", *gid).filled("Mode", *mode).into()
}

fn write_compose(compose: &ComposeService) -> Value {
    let ComposeService {
        name,
        container_name,
        role,
        mounts,
        exposed,
        volumes_from,
        own_aliases,
        may_be_script,
        rolls_back,
        awaits_port,
        follows_recipe,
    } = compose;
    let fields = Fields::new().set("Service", name).filled("ContainerName", container_name);
    let fields =
        fields.filled("ExposedPorts", exposed).filled("VolumesFrom", volumes_from).filled("OwnAliases", own_aliases);
    let mounts: Vec<Value> = mounts.iter().map(write_project_mount).collect();
    let fields = fields.set("Role", word_of(&ServiceRole::NAMES, role)).filled("MayBeScript", *may_be_script);
    let fields = fields.filled("RollsBack", *rolls_back).filled("AwaitsPort", *awaits_port);
    fields.filled("FollowsRecipe", *follows_recipe).filled("Mounts", mounts).into()
}

fn read_files(mut object: Object) -> Read<FilesMount> {
    let files = FilesMount {
        source: object.string("Source")?,
        target: object.string("Target")?,
        image: object.string("Image")?,
        file: object.string("File")?,
    };
    object.finish().map(|()| files)
}

fn write_files(FilesMount { source, target, image, file }: &FilesMount) -> Value {
    Fields::new().set("Source", source).set("Target", target).set("Image", image).filled("File", file).into()
}

fn read_canary(mut object: Object, update: &mut UpdateConfig) -> Read<()> {
    update.canary = object.u64("Tasks")?;
    update.canary_weight = object.number("Weight", "a percentage, 1 to 99")?;
    update.canary_promote_after = object.duration("PromoteAfter")?.filter(|after| !after.is_zero());
    update.canary_analysis =
        object.object("Analysis")?.map(crate::json::route::read_analysis).transpose()?.map(Into::into);
    object.finish()
}

/// Probes by name.
fn read_endpoints(mut object: Object) -> Read<Vec<EndpointProbe>> {
    let (mut names, mut endpoints) = (object.names(), Vec::new());
    names.sort();
    for name in names {
        let probe = object.object(&name)?.map(|probe| read_probe(probe, EndpointProbe::defaults)).transpose()?;
        endpoints.extend(probe.map(|probe| EndpointProbe { name, probe }));
    }
    Ok(endpoints)
}

fn read_probe(mut object: Object, defaults: fn(ProbeAction) -> Probe) -> Read<Probe> {
    let mut actions = Vec::new();
    if let Some(mut http) = object.object("HTTP")? {
        let port = http.number("Port", "a port, 1 to 65535")?;
        actions.push(ProbeAction::Http { port, path: http.string("Path")?, host: http.string("Host")? });
        http.finish()?;
    }
    if let Some(mut tcp) = object.object("TCP")? {
        actions.push(ProbeAction::Tcp { port: tcp.number("Port", "a port, 1 to 65535")? });
        tcp.finish()?;
    }
    if let Some(mut exec) = object.object("Exec")? {
        actions.push(ProbeAction::Exec { command: exec.exec_strings("Command")? });
        exec.finish()?;
    }
    let (Some(action), true) = (actions.pop(), actions.is_empty()) else {
        let place = object.path("HTTP");
        return Err(ApiError::bad(format!("{place}: a probe must have exactly one of HTTP, TCP and Exec")));
    };
    let default = defaults(action);
    let filled = |time: Option<Duration>, default| time.filter(|time| !time.is_zero()).unwrap_or(default);
    let counted = |count: u32, default| if count == 0 { default } else { count };
    let probe = Probe {
        interval: filled(object.duration("Interval")?, default.interval),
        timeout: filled(object.duration("Timeout")?, default.timeout),
        failures: counted(object.number("Failures", "a count")?, default.failures),
        successes: counted(object.number("Successes", "a count")?, default.successes),
        start_period: object.duration("StartPeriod")?.unwrap_or_default(),
        action: default.action,
    };
    object.finish()?;
    Ok(probe)
}

fn read_dependency(mut object: Object) -> Read<Dependency> {
    let dependency = Dependency {
        service: object.string("Service")?,
        condition: object.word("Condition", &CONDITIONS)?,
        optional: object.bool("Optional")?,
    };
    object.finish()?;
    Ok(dependency)
}

fn read_autoscale(mut object: Object) -> Read<Autoscale> {
    let autoscale = Autoscale {
        min: object.opt_u64("Min")?.unwrap_or(1),
        max: object.u64("Max")?,
        cpu_percent: object.number("CPUPercent", "a percentage")?,
        memory_percent: object.number("MemoryPercent", "a percentage")?,
        requests_per_second: object.number("RequestsPerSecond", "a count")?,
        window: object.duration("Window")?.unwrap_or(AUTOSCALE_WINDOW_DEFAULT),
        scale_down_delay: object.duration("ScaleDownDelay")?.unwrap_or(AUTOSCALE_DELAY_DEFAULT),
        idle: object.duration("Idle")?.unwrap_or_default(),
    };
    object.finish()?;
    Ok(autoscale)
}

/// `Swarm`; `None` when the service asks for nothing beyond the API.
pub(super) fn write_extension(spec: &ServiceSpec) -> Option<Value> {
    let container = &spec.task.container;
    let canary = spec
        .update
        .as_ref()
        .filter(|update| update.canary > 0 || update.canary_promote_after.is_some() || update.canary_weight > 0);
    let fields = Fields::new()
        .filled("Priority", spec.task.placement.priority)
        .opt("ReplaceAfter", spec.task.placement.replace_after.map(write_replace_after))
        .opt("AtMostOne", spec.task.at_most_one.map(nanos))
        .opt("Standby", spec.task.standby.map(write_standby))
        .filled("Autonomous", spec.task.autonomous)
        .filled("Scheduler", spec.task.placement.scheduler.as_str())
        .filled("NetworkOf", spec.task.network_of.as_str())
        .filled("RestartBackoffMax", nanos(spec.task.restart.backoff_max))
        .opt("Readiness", container.readiness.as_ref().map(write_probe))
        .opt("Liveness", container.liveness.as_ref().map(write_probe))
        .opt("Endpoints", Some(&container.endpoints).filter(|all| !all.is_empty()).map(|all| write_endpoints(all)))
        .filled("Files", container.files.iter().map(write_files).collect::<Vec<_>>())
        .filled("KeepData", container.keep_data)
        .opt("SecretEnv", Some(&container.secret_env).filter(|it| !it.is_empty()).map(|it| json!(it)))
        .opt("MinAvailable", spec.min_available)
        .opt("Deadline", spec.deadline.map(nanos))
        .opt("Compose", spec.compose.as_deref().map(write_compose))
        .filled("Backups", spec.backups.iter().map(backup::write_policy).collect::<Vec<_>>())
        .filled("NoBackup", &spec.no_backup)
        .opt("Canary", canary.map(write_canary))
        .filled("DependsOn", spec.depends_on.iter().map(write_dependency).collect::<Vec<_>>())
        .opt("Balance", Some(spec.endpoint.balance).filter(|balance| *balance != Balance::default()).map(Balance::name))
        .filled("Routes", spec.endpoint.routes.iter().map(write_route).collect::<Vec<_>>())
        .opt("Policy", spec.endpoint.policy.as_ref().map(write_policy))
        .opt("Schedule", spec.schedule.as_ref().map(write_schedule))
        .opt("Autoscale", spec.autoscale.as_ref().map(write_autoscale));
    let fields = write_host(fields, &spec.task);
    (!fields.is_empty() || has_own_fields(spec)).then(|| fields.into())
}

/// What is ours and stands outside `Swarm`. An empty one says then that its client knows these.
fn has_own_fields(spec: &ServiceSpec) -> bool {
    let container = &spec.task.container;
    container.privileged
        || container.shm_size_bytes > 0
        || spec.endpoint.ports.iter().any(|port| port.host_ip.is_some() || port.proxy_protocol)
        || spec.task.has_own_address()
}

fn read_standby(mut object: Object) -> Read<StandbyPolicy> {
    let default = StandbyPolicy::default();
    let policy = StandbyPolicy {
        every: object.duration("Every")?.unwrap_or(default.every),
        auto_promote_within: object.duration("AutoPromoteWithin")?,
        max_freeze: object.duration("MaxFreeze")?.unwrap_or(default.max_freeze),
        max_rate: object.opt_u64("MaxRate")?.unwrap_or(default.max_rate),
        failover_after: object.duration("FailoverAfter")?,
        lossless: object.bool("Lossless")?,
    };
    object.finish().map(|()| policy)
}

fn write_standby(policy: StandbyPolicy) -> Value {
    Fields::new()
        .set("Every", nanos(policy.every))
        .opt("FailoverAfter", policy.failover_after.map(nanos))
        .opt("Lossless", policy.lossless.then_some(true))
        .opt("AutoPromoteWithin", policy.auto_promote_within.map(nanos))
        .set("MaxFreeze", nanos(policy.max_freeze))
        .set("MaxRate", policy.max_rate)
        .into()
}

fn write_canary(update: &UpdateConfig) -> Value {
    Fields::new()
        .set("Tasks", update.canary)
        .opt("PromoteAfter", update.canary_promote_after.map(nanos))
        .filled("Weight", update.canary_weight)
        .opt("Analysis", update.canary_analysis.as_deref().map(crate::json::route::write_analysis))
        .into()
}

fn write_endpoints(endpoints: &[EndpointProbe]) -> Value {
    endpoints.iter().map(|endpoint| (endpoint.name.clone(), write_probe(&endpoint.probe))).collect()
}

fn write_probe(probe: &Probe) -> Value {
    let (kind, action) = match &probe.action {
        ProbeAction::Http { port, path, host } => ("HTTP", json!({ "Port": port, "Path": path, "Host": host })),
        ProbeAction::Tcp { port } => ("TCP", json!({ "Port": port })),
        ProbeAction::Exec { command } => ("Exec", json!({ "Command": command })),
    };
    Fields::new()
        .set(kind, action)
        .set("Interval", nanos(probe.interval))
        .set("Timeout", nanos(probe.timeout))
        .set("Failures", probe.failures)
        .set("Successes", probe.successes)
        .set("StartPeriod", nanos(probe.start_period))
        .into()
}

fn write_dependency(dependency: &Dependency) -> Value {
    Fields::new()
        .set("Service", dependency.service.as_str())
        .set("Condition", word_of(&CONDITIONS, &dependency.condition))
        .filled("Optional", dependency.optional)
        .into()
}

fn write_autoscale(autoscale: &Autoscale) -> Value {
    Fields::new()
        .set("Min", autoscale.min)
        .set("Max", autoscale.max)
        .set("CPUPercent", autoscale.cpu_percent)
        .set("MemoryPercent", autoscale.memory_percent)
        .set("RequestsPerSecond", autoscale.requests_per_second)
        .set("Window", nanos(autoscale.window))
        .set("ScaleDownDelay", nanos(autoscale.scale_down_delay))
        .filled("Idle", nanos(autoscale.idle))
        .into()
}

/// Carries over from `old` what `new` could not say because its client did not know of it. Not its canaries: they are
/// of the update they were given with.
pub fn keep_extension(old: &ServiceSpec, new: &mut ServiceSpec) {
    new.task.placement.priority = old.task.placement.priority;
    new.task.placement.replace_after = old.task.placement.replace_after;
    new.task.at_most_one = old.task.at_most_one;
    new.task.standby = old.task.standby;
    new.task.autonomous = old.task.autonomous;
    new.task.placement.scheduler.clone_from(&old.task.placement.scheduler);
    new.task.network_of.clone_from(&old.task.network_of);
    new.task.restart.backoff_max = old.task.restart.backoff_max;
    new.task.container.readiness.clone_from(&old.task.container.readiness);
    new.task.container.liveness.clone_from(&old.task.container.liveness);
    new.task.container.endpoints.clone_from(&old.task.container.endpoints);
    new.task.container.files.clone_from(&old.task.container.files);
    new.task.container.keep_data = old.task.container.keep_data;
    let ContainerSpec { secrets, secret_env, .. } = &mut new.task.container;
    secret_env.clone_from(&old.task.container.secret_env);
    secret_env.retain(|_, file| secrets.iter().any(|secret| secret.file.name == *file));
    new.min_available = old.min_available;
    new.deadline = old.deadline;
    new.compose.clone_from(&old.compose);
    new.backups.clone_from(&old.backups);
    new.no_backup.clone_from(&old.no_backup);
    // Such a client could not otherwise remove a mount.
    let container = &new.task.container;
    new.backups
        .retain(|it| it.is_for_image_volumes() || swarm_model::spec::is_opted_out(container, &it.volume).is_some());
    new.depends_on.clone_from(&old.depends_on);
    new.autoscale.clone_from(&old.autoscale);
    new.schedule.clone_from(&old.schedule);
    new.endpoint.balance = old.endpoint.balance;
    new.endpoint.policy.clone_from(&old.endpoint.policy);
    new.endpoint.routes.clone_from(&old.endpoint.routes);
    keep_host(&old.task, &mut new.task);
    let (container, kept) = (&mut new.task.container, &old.task.container);
    container.privileged |= kept.privileged;
    if container.shm_size_bytes == 0 {
        container.shm_size_bytes = kept.shm_size_bytes;
    }
    keep_host_ips(&old.endpoint.ports, &mut new.endpoint.ports);
    for network in &mut new.task.networks {
        let same = old.task.networks.iter().find(|old| old.target == network.target);
        network.address = network.address.or(same.and_then(|old| old.address));
        network.address6 = network.address6.or(same.and_then(|old| old.address6));
    }
}

/// A port that is still asked for does not open on addresses it was kept from.
fn keep_host_ips(old: &[PortConfig], new: &mut [PortConfig]) {
    let told = |port: &PortConfig| (port.protocol, port.target_port, port.published_port, port.mode);
    let mut left: Vec<&PortConfig> = old.iter().collect();
    for port in new {
        let same = left.iter().position(|old| told(old) == told(port)).map(|at| left.remove(at));
        port.host_ip = port.host_ip.or(same.and_then(|old| old.host_ip));
        port.proxy_protocol |= same.is_some_and(|old| old.proxy_protocol);
    }
}
