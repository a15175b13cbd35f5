//! One service of a compose file as a core specification.
//!
//! Called by `stack` with trees in canonical form: shapes are checked already, meanings are checked here.

use super::accessors::{count, duration, pairs, text, texts, word};
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::stack::{FileUse, StackService};
use super::value::{Entry, Node};
use super::{container, depends, gpus, networks, stateful, units};
use std::time::Duration;
use swarm_model::constraint::Constraint;
use swarm_model::lease::LEASE_DEFAULT;
use swarm_model::model::{
    AUTOSCALE_DELAY_DEFAULT, AUTOSCALE_WINDOW_DEFAULT, Autoscale, Balance, ComposeService, EndpointMode, EndpointSpec,
    FailureAction, FileTarget, LABEL_IMAGE, LogDriver, Placement, Platform, PortConfig, Protocol, PublishMode,
    ResourceRequirements, Resources, RestartCondition, RestartPolicy, ServiceMode, ServiceRole, ServiceSpec, TaskSpec,
    UpdateConfig, UpdateOrder,
};
use swarm_model::spec::unheeded_log_options;
use swarm_model::warning::WarningCode;

/// Mode of a secret's or config's file when nothing is said (docker: 0444).
const FILE_MODE_DEFAULT: u32 = 0o444;

/// Docker restarts a container almost at once, and backs off while it keeps failing.
const COMPOSE_RESTART_DELAY: Duration = Duration::from_secs(1);
const COMPOSE_RESTART_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The service that `entry` describes; what is wrong goes to the report.
pub(crate) fn service(context: &mut Context<'_>, entry: &Entry) -> StackService {
    let path = join("services", &entry.key);
    let node = &entry.node;
    let name = context.service_name(&entry.key);
    let deploy = node.get("deploy");
    let at = join(&path, "deploy");
    let mut image = text(node, "image");
    if image.is_empty() && node.get("build").is_some() {
        image = super::builds::default_image(context.stack, &entry.key);
    } else if image.is_empty() {
        context.report.error(entry.pos, &path, "image is missing; add image: or build:");
    }
    let mut labels = context.labels(deploy.and_then(|deploy| deploy.get("labels")));
    labels.insert(LABEL_IMAGE.to_owned(), image.clone());
    let mode = mode(context, deploy, &at);
    let is_job = mode.is_job();
    let gpus = gpus::requests(context, node, &path);
    let mut container = container::container(context, &name, node, &path);
    if container.image.is_empty() {
        container.image = image;
    }
    container.host.devices.extend(gpus.devices);
    stateful::apply_placement(context, deploy, &at, &mut container.mounts);
    let mut resources = resources(context, node, &path);
    gpus::reserve(&mut resources.reservations.generic, gpus.count);
    let mut restart = restart(context, entry, &path, is_job);
    if is_job && restart.condition == RestartCondition::Any {
        let long = deploy.and_then(|deploy| deploy.get("restart_policy")?.get("condition"));
        let key = if long.is_some() { "deploy.restart_policy.condition" } else { "restart" };
        let pos = long.or(node.get("restart")).map_or(entry.pos, |written| written.pos);
        context.report.warn(
            WarningCode::OtherMeaning,
            pos,
            &join(&path, key),
            "a job's completed tasks are never restarted; on-failure is used",
        );
        restart.condition = RestartCondition::OnFailure;
    }
    let mut spec = ServiceSpec {
        name,
        labels,
        task: TaskSpec {
            container,
            resources,
            restart,
            placement: Placement {
                priority: priority(
                    context,
                    deploy.and_then(|deploy| deploy.get("x-priority")),
                    &join(&at, "x-priority"),
                ),
                replace_after: stateful::replace_after(context, deploy, &at),
                scheduler: deploy.map(|deploy| text(deploy, "x-scheduler")).unwrap_or_default(),
                platforms: platform(context, node.get("platform"), &join(&path, "platform")).into_iter().collect(),
                ..placement(context, deploy.and_then(|deploy| deploy.get("placement")), &join(&at, "placement"))
            },
            networks: Vec::new(),
            log_driver: log_driver(context, node.get("logging"), &join(&path, "logging")),
            force_update: 0,
            standby: None,
            at_most_one: lease(context, deploy, &join(&at, "x-at-most-one")),
            autonomous: deploy.is_some_and(|deploy| super::accessors::flag(deploy, "x-autonomous")),
            network_of: networks::lender(context, node, &path),
            one_off: None,
        },
        mode,
        update: update(context, deploy.and_then(|deploy| deploy.get("update_config")), &join(&at, "update_config")),
        rollback: update(
            context,
            deploy.and_then(|deploy| deploy.get("rollback_config")),
            &join(&at, "rollback_config"),
        ),
        endpoint: endpoint(context, node, &path),
        depends_on: depends::dependencies(context, node, &path),
        autoscale: deploy.and_then(|deploy| deploy.get("x-autoscale")).map(autoscale),
        schedule: super::schedule::schedule(context, deploy, &at),
        backups: Vec::new(),
        no_backup: Vec::new(),
        min_available: count(deploy, "x-min-available").filter(|count| *count > 0),
        deadline: duration(deploy, "x-deadline").filter(|time| !time.is_zero()),
        compose: compose_service(context, entry, &at).map(Into::into),
    };
    for key in ["update_config", "rollback_config"] {
        if let Some(node) = deploy.and_then(|deploy| deploy.get(key)).filter(|_| is_job) {
            let message = format!("jobs have no rolling updates; remove {key}");
            // Docker rejects the first and ignores the second.
            match key {
                "update_config" => context.report.error(node.pos, &join(&at, key), message),
                _ => context.report.warn(
                    WarningCode::SettingIgnored,
                    node.pos,
                    &join(&at, key),
                    format!("ignored: {message}"),
                ),
            }
            spec.rollback = None;
        }
    }
    super::routes::add(context, node, &path, &mut spec.endpoint);
    let networks = networks::attachments(context, entry, &path);
    let secrets = file_uses(context, node, "secrets", &path);
    spec.task.container.secret_env = super::secrets::variables(context, node, &path);
    let configs = file_uses(context, node, "configs", &path);
    let has_order = |key| deploy.and_then(|deploy| deploy.get(key)?.get("order")).is_some_and(|order| !order.is_zero());
    let (has_update_order, has_rollback_order) = (has_order("update_config"), has_order("rollback_config"));
    if let (Some(update), Some(rollback), false) = (&spec.update, &mut spec.rollback, has_rollback_order) {
        rollback.order = update.order;
    }
    let failure_action = deploy.and_then(|deploy| deploy.get("update_config")?.get("failure_action"));
    let condition = deploy.and_then(|deploy| deploy.get("restart_policy")?.get("condition"));
    StackService {
        spec,
        has_replicas: count(deploy, "replicas").is_some(),
        has_restart_condition: is_job || condition.or(node.get("restart")).is_some_and(|written| !written.is_zero()),
        has_failure_action: failure_action.is_some_and(|action| !action.is_zero()),
        has_update_order,
        has_rollback_order,
        networks,
        secrets,
        configs,
        build: None,
    }
}

fn compose_service(context: &mut Context<'_>, entry: &Entry, deploy_path: &str) -> Option<ComposeService> {
    let (role, path) = (entry.node.get("deploy").and_then(|deploy| deploy.get("x-role")), join(deploy_path, "x-role"));
    if !context.report.is_compose() {
        context.report.warn(WarningCode::SettingIgnored, role?.pos, &path, "ignored; only \"swarm deploy\" uses it");
        return None;
    }
    let sources = texts(&entry.node, "volumes_from");
    let sources = sources.iter().filter_map(|item| item.split(':').next()).take(ComposeService::LIST_MAX);
    Some(ComposeService {
        volumes_from: sources.map(|key| context.service_name(key)).collect(),
        exposed: exposed_ports(&entry.node),
        own_aliases: Vec::new(),
        may_be_script: false,
        rolls_back: false,
        awaits_port: false,
        follows_recipe: false,
        name: entry.key.clone(),
        mounts: Vec::new(),
        container_name: text(&entry.node, "container_name"),
        role: word(context, role, &path, &ServiceRole::NAMES[1..]),
    })
}

/// The first ports of `expose` and `ports`, as Docker lists them for a container.
fn exposed_ports(service: &Node) -> Vec<String> {
    let published = service.get("ports").map_or(&[][..], Node::items).iter();
    let published =
        published.filter_map(|port| Some(format!("{}/{}", count(Some(port), "target")?, text(port, "protocol"))));
    let mut all = Vec::new();
    for written in texts(service, "expose").into_iter().chain(published).take(ComposeService::LIST_MAX) {
        let (range, protocol) = written.split_once('/').unwrap_or((&written, ""));
        let protocol = ["udp", "sctp"].into_iter().find(|known| *known == protocol).unwrap_or("tcp");
        if let Ok((first, last)) = super::forms::range(range) {
            all.extend(
                (first..=last).take(ComposeService::LIST_MAX - all.len()).map(|port| format!("{port}/{protocol}")),
            );
        }
    }
    all
}

/// `true`, or for how long a task may go on without word of the managers.
fn lease(context: &mut Context<'_>, deploy: Option<&Node>, path: &str) -> Option<Duration> {
    let node = deploy?.get("x-at-most-one").filter(|node| !node.is_zero())?;
    if let Some(on) = node.as_bool() {
        return on.then_some(LEASE_DEFAULT);
    }
    let text = node.scalar_text().unwrap_or_default();
    let lease = units::duration(&text).filter(|lease| !lease.is_zero());
    if lease.is_none() {
        let message = format!("must be true, false or a duration such as 30s, got \"{}\"", brief(&text));
        context.report.error(node.pos, path, message);
    }
    lease
}

fn mode(context: &mut Context<'_>, deploy: Option<&Node>, at: &str) -> ServiceMode {
    let replicas = count(deploy, "replicas");
    let node = deploy.and_then(|deploy| deploy.get("mode"));
    let words = [("replicated", 0u8), ("global", 1), ("replicated-job", 2), ("global-job", 3)];
    let mode = word(context, node, &join(at, "mode"), &words);
    if matches!(mode, 1 | 3)
        && let Some(node) = deploy.and_then(|deploy| deploy.get("replicas"))
    {
        let message = "a global service runs one task on each node; remove replicas, or use mode: replicated";
        context.report.error(node.pos, &join(at, "replicas"), message);
    }
    let wanted = replicas.unwrap_or(1);
    match mode {
        1 => ServiceMode::Global,
        2 => ServiceMode::ReplicatedJob { max_concurrent: wanted, total_completions: wanted },
        3 => ServiceMode::GlobalJob,
        _ => ServiceMode::Replicated { replicas: wanted },
    }
}

/// `deploy.resources`, and what the specification has for it in the service itself.
fn resources(context: &mut Context<'_>, service: &Node, path: &str) -> ResourceRequirements {
    let (node, at) = (service.get("deploy").and_then(|deploy| deploy.get("resources")), join(path, "deploy.resources"));
    let at = &at;
    let limits = node.and_then(|node| node.get("limits"));
    let reservations = node.and_then(|node| node.get("reservations"));
    let generic = reservations.and_then(|node| node.get("generic_resources")).map_or(&[][..], Node::items).iter();
    let generic = generic.filter_map(|item| item.get("discrete_resource_spec"));
    let generic = generic.map(|item| (text(item, "kind"), item.get("value").and_then(Node::as_int).unwrap_or(0)));
    ResourceRequirements {
        limit_nano_cpus: cpus(context, limits, &join(at, "limits")),
        limit_memory_bytes: memory(limits),
        limit_pids: limits.and_then(|node| node.get("pids")).and_then(Node::as_int).unwrap_or(0).max(0),
        reservations: Resources {
            nano_cpus: cpus(context, reservations, &join(at, "reservations")),
            memory_bytes: memory(reservations),
            generic: generic.collect(),
            ..Resources::default()
        },
        swap_bytes: swap(context, service, path, memory(limits)),
        swappiness: count(Some(service), "mem_swappiness").map(|value| u32::try_from(value).unwrap_or(u32::MAX)),
        cpu_shares: count(Some(service), "cpu_shares").unwrap_or(0),
        cpuset_cpus: text(service, "cpuset"),
        cpuset_mems: String::new(),
    }
}

/// `memswap_limit` is of memory and swap together; a service has what is beyond its memory.
fn swap(context: &mut Context<'_>, service: &Node, path: &str, memory: i64) -> Option<i64> {
    let node = service.get("memswap_limit").filter(|node| !node.is_zero())?;
    let text = node.as_text().unwrap_or_default();
    let wrong = match (text, units::bytes(text)) {
        ("-1", _) if memory > 0 => return Some(-1),
        ("-1", _) if context.report.is_compose() => return None,
        (_, Some(0)) => return None,
        (_, Some(all)) if memory > 0 && all >= memory => return Some(all - memory),
        (_, Some(_)) if memory > 0 => {
            "counts memory and swap together, and must be at least the memory limit".to_owned()
        }
        ("-1", _) | (_, Some(_)) => "needs a memory limit: set deploy.resources.limits.memory".to_owned(),
        (_, None) => format!("must be a size such as 1g, or -1, got \"{}\"", brief(text)),
    };
    context.report.error(node.pos, &join(path, "memswap_limit"), wrong);
    None
}

fn cpus(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> i64 {
    let Some(node) = node.and_then(|node| node.get("cpus")).filter(|node| !node.is_zero()) else { return 0 };
    let text = node.as_text().unwrap_or_default();
    units::nano_cpus(text).unwrap_or_else(|| {
        let message = format!("must be a number of CPUs such as 0.5, got \"{}\"", brief(text));
        context.report.error(node.pos, &join(at, "cpus"), message);
        0
    })
}

fn memory(node: Option<&Node>) -> i64 {
    node.and_then(|node| node.get("memory")).and_then(Node::as_text).and_then(units::bytes).unwrap_or(0)
}

/// `deploy.restart_policy`, else what `restart` says, as docker takes it.
fn restart(context: &mut Context<'_>, service: &Entry, path: &str, is_job: bool) -> RestartPolicy {
    let (node, deploy, is_compose) = (&service.node, service.node.get("deploy"), context.report.is_compose());
    let short = node.get("restart").filter(|restart| !restart.is_zero());
    let unless_said = match is_compose {
        true if context.awaited.contains(service.key.as_str()) => RestartCondition::None,
        false if !is_job => RestartCondition::Any,
        true | false => RestartCondition::OnFailure,
    };
    let mut default = RestartPolicy { condition: unless_said, ..RestartPolicy::default() };
    if is_compose && deploy.and_then(|deploy| deploy.get("restart_policy")?.get("delay")).is_none() {
        (default.delay, default.backoff_max) = (COMPOSE_RESTART_DELAY, COMPOSE_RESTART_BACKOFF_MAX);
    }
    if let Some(policy) = deploy.and_then(|deploy| deploy.get("restart_policy")) {
        let at = join(path, "deploy.restart_policy");
        if let Some(short) = short {
            context.report.warn(
                WarningCode::NoEffect,
                short.pos,
                &join(path, "restart"),
                "ignored; deploy.restart_policy takes precedence",
            );
        }
        let words = [
            ("any", RestartCondition::Any),
            ("on-failure", RestartCondition::OnFailure),
            ("none", RestartCondition::None),
            ("no", RestartCondition::None),
            ("always", RestartCondition::Any),
            ("unless-stopped", RestartCondition::Any),
        ];
        let words = if is_compose { &words[..] } else { &words[..3] };
        return RestartPolicy {
            condition: match policy.get("condition").filter(|condition| !condition.is_zero()) {
                Some(condition) => word(context, Some(condition), &join(&at, "condition"), words),
                None => unless_said,
            },
            delay: duration(Some(policy), "delay").unwrap_or(default.delay),
            max_attempts: count(Some(policy), "max_attempts").unwrap_or(default.max_attempts),
            window: duration(Some(policy), "window").unwrap_or(default.window),
            backoff_max: duration(Some(policy), "x-backoff-max").unwrap_or(default.backoff_max),
        };
    }
    let Some(short) = short else { return default };
    let text = short.as_text().unwrap_or_default();
    let (name, attempts) = text.split_once(':').unwrap_or((text, ""));
    let name = match name {
        "none" if is_compose => "no",
        "any" if is_compose => "always",
        name => name,
    };
    let attempts = if attempts.is_empty() { Some(0) } else { attempts.parse().ok() };
    match (name, attempts) {
        ("no", Some(0)) => RestartPolicy { condition: RestartCondition::None, ..default },
        ("always" | "unless-stopped", Some(0)) => RestartPolicy { condition: RestartCondition::Any, ..default },
        ("on-failure", Some(max_attempts)) => {
            RestartPolicy { condition: RestartCondition::OnFailure, max_attempts, ..default }
        }
        _ => {
            let message =
                "must be no, always, unless-stopped, on-failure or on-failure:N; prefer deploy.restart_policy";
            context.report.error(short.pos, &join(path, "restart"), message);
            default
        }
    }
}

fn placement(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> Placement {
    let Some(node) = node else { return Placement::default() };
    for (index, item) in node.get("constraints").map_or(&[][..], Node::items).iter().enumerate() {
        if let Err(bad) = Constraint::parse(item.as_text().unwrap_or_default()) {
            context.report.error(item.pos, &format!("{at}.constraints[{index}]"), bad.to_string());
        }
    }
    let preferences = node.get("preferences").map_or(&[][..], Node::items).iter();
    if let Some(spread) =
        preferences.clone().filter_map(|item| item.get("spread")).find(|n| n.as_text() == Some("node.id"))
    {
        let message = "node.id has no effect: tasks are spread over the nodes anyway";
        context.report.warn(WarningCode::NoEffect, spread.pos, &join(at, "preferences"), message);
    }
    Placement {
        constraints: texts(node, "constraints"),
        spread: preferences.map(|item| spread(&text(item, "spread"))).filter(|spread| !spread.is_empty()).collect(),
        max_replicas_per_node: count(Some(node), "max_replicas_per_node").unwrap_or(0),
        platforms: Vec::new(),
        priority: 0,
        replace_after: None,
        scheduler: String::new(),
    }
}

/// The words before the label may be in any case.
fn spread(written: &str) -> String {
    let parts = written.splitn(3, '.').zip(0..);
    parts
        .map(|(part, at)| if at < 2 { part.to_ascii_lowercase() } else { part.to_owned() })
        .collect::<Vec<_>>()
        .join(".")
}

/// `linux/arm64`, `linux/arm/v7`, `linux` or `arm64`: the nodes a service may run on. An image of the node's own kind is
/// taken there, so a variant decides nothing.
fn platform(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> Option<Platform> {
    let node = node.filter(|node| !node.is_zero())?;
    let text = node.as_text().unwrap_or_default().to_ascii_lowercase();
    let parts: Vec<&str> = text.split('/').collect();
    let word = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
    let (os, architecture, variant) = match parts[..] {
        [os @ ("linux" | "windows")] => (os, "", None),
        [architecture] => ("", architecture, None),
        [os, architecture] => (os, architecture, None),
        [os, architecture, variant] => (os, architecture, Some(variant)),
        _ => ("", "", None),
    };
    if parts.len() > 3 || !parts.iter().all(word) {
        context.report.error(node.pos, at, format!("must be a platform such as linux/arm64, got \"{}\"", brief(&text)));
        return None;
    }
    if let Some(variant) = variant.filter(|variant| (architecture, *variant) != ("arm64", "v8")) {
        context.report.warn(
            WarningCode::SettingIgnored,
            node.pos,
            at,
            format!("the variant {} is ignored for scheduling", brief(variant)),
        );
    }
    Some(Platform { os: os.to_owned(), architecture: architecture.to_owned() })
}

/// Ours: who goes first when there is not room for all.
fn priority(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> i32 {
    let Some((node, number)) = node.and_then(|node| Some((node, node.as_int()?))) else { return 0 };
    i32::try_from(number).unwrap_or_else(|_| {
        context.report.error(node.pos, at, format!("must be {} to {}, got {number}", i32::MIN, i32::MAX));
        0
    })
}

fn log_driver(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> Option<LogDriver> {
    let node = node.filter(|node| !node.is_zero())?;
    let name = text(node, "driver");
    let driver = LogDriver { name, options: pairs(node.get("options")) };
    for (key, words) in unheeded_log_options(&driver) {
        let pos = node.get("options").and_then(|options| options.get(key)).map_or(node.pos, |option| option.pos);
        context.report.warn(WarningCode::SettingIgnored, pos, &join(at, &format!("options.{key}")), words);
    }
    Some(driver)
}

fn update(context: &mut Context<'_>, node: Option<&Node>, at: &str) -> Option<UpdateConfig> {
    let node = node?;
    let default = UpdateConfig::default();
    let actions =
        [("pause", FailureAction::Pause), ("continue", FailureAction::Continue), ("rollback", FailureAction::Rollback)];
    let ratio = node.get("max_failure_ratio");
    let max_failure_ratio = ratio.and_then(Node::as_float).unwrap_or(0.0);
    if let Some(ratio) = ratio.filter(|_| !(0.0..=1.0).contains(&max_failure_ratio)) {
        context.report.error(ratio.pos, &join(at, "max_failure_ratio"), "must be between 0 and 1");
    }
    let analysis =
        node.get("x-canary-analysis").map(|it| super::routes::analysis(context, it, &join(at, "x-canary-analysis")));
    let canary = count(Some(node), "x-canary").unwrap_or(analysis.is_some().into());
    let canary_promote_after = duration(Some(node), "x-canary-promote-after").filter(|after| !after.is_zero());
    if let Some(after) = node.get("x-canary-promote-after").filter(|_| canary == 0 && canary_promote_after.is_some()) {
        context.report.error(after.pos, &join(at, "x-canary-promote-after"), "requires x-canary to be at least 1");
    }
    // In a spec 0 means no weight, but here it would be read as no requests.
    let weight = node.get("x-canary-weight");
    let percent =
        weight.and_then(Node::as_int).and_then(|it| u32::try_from(it).ok()).filter(|it| (1..=99).contains(it));
    if let Some(weight) = weight.filter(|_| percent.is_none()) {
        context.report.error(weight.pos, &join(at, "x-canary-weight"), "must be a percentage from 1 to 99");
    }
    Some(UpdateConfig {
        parallelism: count(Some(node), "parallelism").unwrap_or(default.parallelism),
        delay: duration(Some(node), "delay").unwrap_or(default.delay),
        failure_action: word(context, node.get("failure_action"), &join(at, "failure_action"), &actions),
        monitor: duration(Some(node), "monitor").filter(|monitor| !monitor.is_zero()).unwrap_or(default.monitor),
        max_failure_ratio: max_failure_ratio as f32,
        order: match text(node, "order").as_str() {
            "start-first" => UpdateOrder::StartFirst,
            _ => UpdateOrder::StopFirst,
        },
        canary,
        canary_promote_after,
        canary_weight: percent.unwrap_or(0),
        canary_analysis: analysis.map(Into::into),
    })
}

fn endpoint(context: &mut Context<'_>, node: &Node, path: &str) -> EndpointSpec {
    let of_deploy = |key| node.get("deploy").and_then(|deploy| deploy.get(key));
    let modes = [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)];
    EndpointSpec {
        mode: word(context, of_deploy("endpoint_mode"), &join(path, "deploy.endpoint_mode"), &modes),
        ports: ports(node),
        balance: word(context, of_deploy("x-balance"), &join(path, "deploy.x-balance"), &Balance::NAMES),
        policy: super::policy::policy(context, node, path),
        routes: Vec::new(),
    }
}

fn ports(node: &Node) -> Vec<PortConfig> {
    let port = |node: &Node, key| node.get(key).and_then(Node::as_int).and_then(|port| u16::try_from(port).ok());
    let items = node.get("ports").map_or(&[][..], Node::items).iter();
    items
        .map(|item| PortConfig {
            name: text(item, "name"),
            protocol: Protocol::named(&text(item, "protocol")).unwrap_or_default(),
            target_port: port(item, "target").unwrap_or(0),
            published_port: port(item, "published").unwrap_or(0),
            mode: if text(item, "mode") == "host" { PublishMode::Host } else { PublishMode::Ingress },
            host_ip: text(item, "host_ip").parse().ok(),
            proxy_protocol: item.get("x-proxy-protocol").and_then(Node::as_bool) == Some(true),
        })
        .collect()
}

/// The API's defaults. What is missing or too much is told by the checks every service goes through.
fn autoscale(node: &Node) -> Autoscale {
    let number = |key| count(Some(node), key);
    let small = |key| number(key).map_or(0, |number| u32::try_from(number).unwrap_or(u32::MAX));
    Autoscale {
        min: number("min").unwrap_or(1),
        max: number("max").unwrap_or(0),
        cpu_percent: small("cpu_percent"),
        memory_percent: small("memory_percent"),
        requests_per_second: small("requests_per_second"),
        window: duration(Some(node), "window").unwrap_or(AUTOSCALE_WINDOW_DEFAULT),
        scale_down_delay: duration(Some(node), "scale_down_delay").unwrap_or(AUTOSCALE_DELAY_DEFAULT),
        idle: duration(Some(node), "idle").unwrap_or_default(),
    }
}

fn file_uses(context: &mut Context<'_>, node: &Node, section: &'static str, path: &str) -> Vec<FileUse> {
    let mut out = Vec::new();
    for (index, item) in node.get(section).map_or(&[][..], Node::items).iter().enumerate() {
        let source = text(item, "source");
        let at = format!("{path}.{section}[{index}]");
        if context.declared(section, &source, item, &at).is_none() {
            continue;
        }
        let used = if section == "secrets" { &mut context.used_secrets } else { &mut context.used_configs };
        used.insert(source.clone());
        let or =
            |key: &str, default: &str| Some(text(item, key)).filter(|t| !t.is_empty()).unwrap_or(default.to_owned());
        let mode = count(Some(item), "mode").and_then(|mode| u32::try_from(mode).ok());
        let file = FileTarget {
            name: or("target", &source),
            uid: or("uid", "0"),
            gid: or("gid", "0"),
            mode: mode.unwrap_or(FILE_MODE_DEFAULT),
        };
        out.extend(context.reference(section, &source, item.pos, &at).map(|name| FileUse { name, file }));
    }
    out.sort_by(|a, b| a.name.cmp(&b.name));
    out
}
