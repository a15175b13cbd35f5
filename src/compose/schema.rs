//! What each key of a compose file takes and what becomes of it: tables, no code.
//!
//! Read by `normal` (checks and canonical form), `merge` (how two files combine) and `emit` (what is left out).
//! Follows the Compose specification and, where that differs, what docker accepts in `docker stack`.

mod build;
mod objects;

pub(crate) use build::BUILD;

/// One key of a mapping.
pub(crate) struct Key {
    pub name: &'static str,
    pub kind: Kind,
    pub standing: Standing,
    /// Replaces `standing` in the Compose dialect.
    pub in_compose: Option<Standing>,
    pub merge: Merge,
    /// Zero, false and empty mean something of their own: the canonical form keeps them.
    pub keep: bool,
    /// Values of a key that is ignored or refused which ask for what is done anyway: taken without a word.
    pub fine: &'static [&'static str],
}

impl Key {
    const fn but_fine(mut self, values: &'static [&'static str]) -> Self {
        self.fine = values;
        self
    }

    /// The Compose dialect takes this key, which is a `kind`.
    const fn but_compose_takes(mut self, kind: Kind) -> Self {
        (self.kind, self.merge) = (kind, Merge::Deep);
        self.in_compose = Some(Standing::Honoured);
        self
    }

    const fn but_compose_ignores(mut self, code: WarningCode, why: &'static str) -> Self {
        self.in_compose = Some(Standing::Ignored(code, why));
        self
    }

    /// The Compose dialect takes these values of a key that is refused.
    const fn but_compose_allows(mut self, values: &'static [&'static str]) -> Self {
        self.in_compose = Some(self.standing);
        self.but_fine(values)
    }
}

/// What becomes of a key. Some that are honoured are not in every value: see `unserved`.
#[derive(Clone, Copy)]
pub(crate) enum Standing {
    Honoured,
    /// Accepted with a warning: the text says what to do instead.
    Ignored(WarningCode, &'static str),
    /// An error: the text says what to do instead.
    Refused(&'static str),
}

/// How the value of a later file combines with that of an earlier one.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Merge {
    /// Scalars are replaced, lists appended, mappings merged key by key.
    Deep,
    Replace,
    /// Compose appends instead.
    ReplaceInStack,
    /// Replaced, but Compose merges items with the same subnet.
    Subnets,
    /// By published port, protocol and address.
    Ports,
    /// Items of a list are mappings, told apart by this member; the later replaces the earlier.
    By(&'static str),
    /// By the path in the container.
    Devices,
    /// By the path, whatever the options.
    Tmpfs,
    /// Options merge when the driver stays.
    Logging,
    /// One that is turned off has no test.
    HealthCheck,
}

/// The shape of a value.
pub(crate) enum Kind {
    /// A string.
    Text,
    /// A string or null.
    TextOrNull,
    /// A string or a number; becomes a string.
    Scalar,
    Bool,
    /// An integer.
    Int,
    /// An integer of at least 0.
    Count,
    Number,
    /// `1m30s`.
    Duration,
    /// `64m` or a number of bytes; becomes the number as a string.
    Bytes,
    /// `64m` or a number of bytes; becomes an integer.
    Size,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A command line: one string is split into words.
    Words,
    /// `healthcheck.test`.
    Test,
    Texts,
    TextOrTexts,
    /// Strings or numbers; become strings.
    Scalars,
    /// `KEY=value` items or a mapping; becomes a mapping. `nulls`: a key without a value stays null.
    Pairs {
        nulls: bool,
    },
    /// A mapping to strings, numbers and null; becomes a mapping to strings.
    Options,
    /// `host:address` items or a mapping; becomes items.
    Hosts,
    Object(&'static [Key]),
    /// A string, or a mapping that says the same in parts.
    TextOr(&'static [Key]),
    /// As `TextOr`, or `false`.
    Backup(&'static [Key]),
    ObjectOrNull(&'static [Key]),
    /// A string, or a list of these mappings.
    TextOrList(&'static [Key]),
    List(&'static Kind),
    /// A mapping of names to this.
    Members(&'static Kind),
    DependsOn,
    EnvFile,
    Ports,
    Volumes,
    ServiceNetworks,
    FileReferences,
    Ulimits,
    /// true, or the deprecated `{name: …}`.
    External,
    /// A string (the context) or a mapping.
    Build,
    /// An octal number.
    FileMode,
    /// A word, or the secrets of a certificate.
    Tls,
    /// A boolean, or a string that is more specific than `true`.
    Switch,
    /// `x-mounts`: a mapping of paths to words.
    MountChoices,
    Anything,
}

use Kind::*;
use objects::{CONFIG, NETWORK, SECRET, VOLUME};
pub(crate) use objects::{PROJECT_BACKUP, TLS_SECRETS};
use swarm_model::warning::WarningCode;

const fn merged(name: &'static str, kind: Kind, merge: Merge) -> Key {
    Key { name, kind, standing: Standing::Honoured, in_compose: None, merge, keep: false, fine: &[] }
}

const fn key(name: &'static str, kind: Kind) -> Key {
    merged(name, kind, Merge::Deep)
}

pub(crate) const fn kept(name: &'static str, kind: Kind) -> Key {
    let mut key = key(name, kind);
    key.keep = true;
    key
}

const fn ignored(name: &'static str, kind: Kind, instead: &'static str) -> Key {
    let mut key = key(name, kind);
    key.standing = Standing::Ignored(WarningCode::SettingIgnored, instead);
    key
}

/// As [`ignored`], for a key that nobody misses.
const fn no_effect(name: &'static str, kind: Kind, why: &'static str) -> Key {
    let mut key = key(name, kind);
    key.standing = Standing::Ignored(WarningCode::NoEffect, why);
    key
}

const fn refused(name: &'static str, instead: &'static str) -> Key {
    let mut key = merged(name, Anything, Merge::Replace);
    key.standing = Standing::Refused(instead);
    key
}

/// Whether Docker's schema leaves a mapping open: it matches its keys in any case and ignores unknown ones.
pub(crate) fn is_open(keys: &[Key]) -> bool {
    [FILE_REFERENCE, MOUNT_BIND, MOUNT_VOLUME, MOUNT_TMPFS, EXTERNAL].iter().any(|open| std::ptr::eq(*open, keys))
}

/// The file.
pub(crate) static TOP: &[Key] = &[
    key("version", Text),
    key("name", Text),
    kept("services", Members(&Object(SERVICE))),
    key("networks", Members(&ObjectOrNull(NETWORK))),
    key("volumes", Members(&ObjectOrNull(VOLUME))),
    key("secrets", Members(&Object(SECRET))),
    key("configs", Members(&Object(CONFIG))),
    key("include", Anything),
    key("x-mounts", MountChoices),
    kept("x-backup", Backup(PROJECT_BACKUP)),
    kept("x-standby", Object(objects::PROJECT_STANDBY)),
    refused("models", "remove it"),
];

pub(crate) static SERVICE: &[Key] = &[
    key("build", Build),
    key("cap_add", Texts),
    key("cap_drop", Texts),
    key("cgroupns_mode", Text),
    ignored("cgroup_parent", Text, "ignored; set limits with deploy.resources.limits"),
    merged("command", Words, Merge::Replace),
    merged("configs", FileReferences, Merge::By("source")),
    key("container_name", Text),
    no_effect("credential_spec", Anything, "ignored; applies only to Windows containers"),
    key("depends_on", DependsOn),
    key("deploy", ObjectOrNull(DEPLOY)),
    key("cpus", Scalar),
    merged("devices", List(&TextOr(DEVICE)), Merge::Devices),
    key("dns", TextOrTexts),
    key("dns_opt", TextOrTexts),
    key("dns_search", TextOrTexts),
    key("domainname", Text),
    merged("entrypoint", Words, Merge::Replace),
    key("env_file", EnvFile),
    key("environment", Pairs { nulls: true }),
    // Services on one network reach all ports of each other.
    key("expose", Scalars),
    key("external_links", Texts),
    key("extends", Anything),
    key("extra_hosts", Hosts),
    key("group_add", Scalars),
    merged("healthcheck", Object(HEALTHCHECK), Merge::HealthCheck),
    key("hostname", Text),
    key("image", Text),
    kept("init", Bool),
    key("ipc", Text),
    no_effect("isolation", Text, "ignored; applies only to Windows containers").but_fine(&["default"]),
    key("label_file", TextOrTexts),
    key("labels", Pairs { nulls: false }),
    key("links", Texts),
    merged("logging", Object(LOGGING), Merge::Logging),
    ignored("mac_address", Text, "ignored; set mac_address under one of the service's networks")
        .but_compose_takes(Text),
    key("mem_limit", Bytes),
    key("mem_reservation", Bytes),
    key("network_mode", Text),
    key("networks", ServiceNetworks),
    objects::POLICY,
    // Appending would leave an override file no way to change a host name.
    merged("x-routes", List(&Object(objects::ROUTE)), Merge::Replace),
    refused("x-proxy-protocol", "set it on a port, in the long syntax"),
    refused("x-balance", "set it under deploy"),
    key("oom_score_adj", Int),
    key("pid", TextOrNull),
    key("pids_limit", Int),
    key("platform", Text),
    merged("ports", Ports, Merge::Ports),
    key("privileged", Bool),
    key("profiles", Texts),
    key("read_only", Bool),
    key("restart", Text),
    kept("scale", Count),
    merged("secrets", FileReferences, Merge::By("source")),
    key("security_opt", Texts),
    key("shm_size", Scalar),
    key("stdin_open", Bool),
    kept("stop_grace_period", Duration),
    key("stop_signal", Text),
    key("sysctls", Pairs { nulls: false }),
    merged("tmpfs", TextOrTexts, Merge::Tmpfs),
    key("tty", Bool),
    key("ulimits", Ulimits),
    key("user", Text),
    key("userns_mode", Text),
    merged("volumes", Volumes, Merge::By("target")),
    key("working_dir", Text),
    refused("annotations", "use labels").but_compose_takes(Pairs { nulls: false }),
    refused("attach", "remove it").but_compose_takes(Bool),
    refused("blkio_config", "remove it"),
    key("cgroup", Text),
    refused("cpu_count", "use deploy.resources.limits.cpus").but_compose_takes(Int),
    refused("cpu_percent", "use deploy.resources.limits.cpus")
        .but_compose_ignores(WarningCode::NoEffect, "ignored; applies only to Windows containers"),
    refused("cpu_period", "use deploy.resources.limits.cpus").but_compose_takes(Int),
    refused("cpu_quota", "use deploy.resources.limits.cpus").but_compose_takes(Int),
    refused("cpu_rt_period", "remove it"),
    refused("cpu_rt_runtime", "remove it"),
    key("cpu_shares", Count),
    key("cpuset", Scalar),
    refused("x-placement", "set it under deploy, or on the volume"),
    refused("x-replace-after", "set it under deploy"),
    refused("develop", "remove it").but_compose_takes(Anything),
    key("device_cgroup_rules", Texts),
    merged("gpus", TextOrList(REQUEST), Merge::ReplaceInStack),
    refused("log_driver", "use logging.driver"),
    refused("log_opt", "use logging.options"),
    kept("mem_swappiness", Count),
    key("memswap_limit", Scalar),
    refused("models", "remove it"),
    refused("net", "use networks"),
    refused("oom_kill_disable", "remove it")
        .but_compose_ignores(WarningCode::SettingIgnored, "ignored; cgroup v2 cannot disable the OOM killer"),
    key("post_start", List(&Object(HOOK))),
    key("pre_start", List(&Object(INIT_CONTAINER))),
    key("pre_stop", List(&Object(HOOK))),
    refused("provider", "remove it"),
    key("pull_policy", Text),
    refused("pull_refresh_after", "use pull_policy: always"),
    key("runtime", Text),
    refused("storage_opt", "remove it"),
    refused("use_api_socket", "remove it").but_compose_allows(&["false"]),
    key("uts", Text),
    refused("volume_driver", "set driver on the volume under the top-level volumes:"),
    refused("volumes_from", "use a named volume that both services mount").but_compose_takes(Texts),
];

/// `extends`, long form.
pub(crate) static EXTENDS: &[Key] = &[key("service", Text), key("file", Text)];

/// One item of `include`, long form.
pub(crate) static INCLUDE: &[Key] =
    &[key("path", TextOrTexts), key("project_directory", Text), key("env_file", TextOrTexts)];

static HEALTHCHECK: &[Key] = &[
    merged("test", Test, Merge::Replace),
    kept("timeout", Duration),
    kept("interval", Duration),
    kept("retries", Count),
    kept("start_period", Duration),
    kept("start_interval", Duration),
    key("disable", Bool),
];

/// One service of `depends_on`, long form.
pub(crate) static DEPENDENCY: &[Key] = &[
    key("condition", Choice(&["service_started", "service_healthy", "service_completed_successfully"])),
    key("required", Bool),
    key("restart", Bool),
];

static LOGGING: &[Key] = &[key("driver", Text), key("options", Options)];

static DEPLOY: &[Key] = &[
    key("mode", Text),
    kept("replicas", Count),
    key("labels", Pairs { nulls: false }),
    kept("update_config", Object(UPDATE)),
    kept("rollback_config", Object(ROLLBACK)),
    key("resources", Object(RESOURCES)),
    kept("restart_policy", Object(RESTART)),
    key("placement", Object(PLACEMENT)),
    key("endpoint_mode", Text),
    key("x-at-most-one", Anything),
    key("x-autonomous", Bool),
    key("x-scheduler", Text),
    key("x-role", Text),
    key("x-deadline", Duration),
    key("x-readiness", Object(PROBE)),
    key("x-liveness", Object(PROBE)),
    key("x-autoscale", Object(AUTOSCALE)),
    kept("x-schedule", TextOr(SCHEDULE)),
    kept("x-min-available", Count),
    key("x-endpoints", Members(&TextOr(PROBE))),
    key("x-priority", Int),
    key("x-balance", Text),
    key("x-placement", Text),
    key("x-replace-after", Scalar),
    refused("x-policy", "set it on the service, not under deploy"),
    refused("x-routes", "set it on the service, not under deploy"),
];

/// Ours: a check that needs no tool in the image.
static PROBE: &[Key] = &[
    merged("test", TextOrTexts, Merge::Replace),
    kept("interval", Duration),
    kept("timeout", Duration),
    kept("retries", Count),
    kept("successes", Count),
    kept("start_period", Duration),
];

static AUTOSCALE: &[Key] = &[
    kept("min", Count),
    kept("max", Count),
    kept("cpu_percent", Count),
    kept("memory_percent", Count),
    kept("requests_per_second", Count),
    kept("window", Duration),
    kept("scale_down_delay", Duration),
    key("idle", Duration),
];

static SCHEDULE: &[Key] = &[
    kept("cron", Text),
    key("timezone", Text),
    key("overlap", Text),
    kept("catch_up", Anything),
    key("in_previews", Bool),
];

static UPDATE: &[Key] = &[
    kept("parallelism", Count),
    key("delay", Duration),
    key("failure_action", Text),
    key("monitor", Duration),
    key("max_failure_ratio", Number),
    key("order", Choice(&["start-first", "stop-first"])),
    key("x-canary", Count),
    key("x-canary-promote-after", Duration),
    kept("x-canary-weight", Count),
    kept("x-canary-analysis", Object(objects::CANARY_ANALYSIS)),
];

static ROLLBACK: &[Key] = &[
    kept("parallelism", Count),
    key("delay", Duration),
    key("failure_action", Text),
    key("monitor", Duration),
    key("max_failure_ratio", Number),
    key("order", Choice(&["start-first", "stop-first"])),
    refused("x-canary", "a rollback has no canaries; set it in update_config"),
    refused("x-canary-promote-after", "a rollback has no canaries; set it in update_config"),
    refused("x-canary-analysis", "a rollback has no canaries; set it in update_config"),
    refused("x-canary-weight", "a rollback has no canaries; set it in update_config"),
];

static RESOURCES: &[Key] = &[kept("limits", Object(LIMITS)), kept("reservations", Object(RESERVATIONS))];

static LIMITS: &[Key] = &[key("cpus", Scalar), key("memory", Bytes), key("pids", Int)];

static RESERVATIONS: &[Key] = &[
    key("cpus", Scalar),
    key("memory", Bytes),
    key("generic_resources", List(&Object(GENERIC))),
    key("devices", List(&Object(REQUEST))),
];

/// Devices by what they can do.
static REQUEST: &[Key] = &[
    key("capabilities", Texts),
    key("driver", Text),
    key("count", Scalar),
    key("device_ids", Scalars),
    key("options", Options),
];

static GENERIC: &[Key] = &[kept("discrete_resource_spec", Object(DISCRETE))];

static DISCRETE: &[Key] = &[kept("kind", Text), kept("value", Count)];

static RESTART: &[Key] = &[
    key("condition", Text),
    kept("delay", Duration),
    kept("max_attempts", Count),
    kept("window", Duration),
    key("x-backoff-max", Duration),
];

static PLACEMENT: &[Key] =
    &[key("constraints", Texts), key("preferences", List(&Object(PREFERENCE))), key("max_replicas_per_node", Count)];

static PREFERENCE: &[Key] = &[key("spread", Text)];

const NO_NETWORK_ORDER: &str = "ignored; networks are attached in the order of their names";

/// One network of a service.
pub(crate) static ATTACHMENT: &[Key] = &[
    merged("aliases", Texts, Merge::ReplaceInStack),
    key("driver_opts", Options),
    key("interface_name", Text),
    key("ipv4_address", Text),
    key("ipv6_address", Text),
    key("mac_address", Text),
    refused("x-policy", "set it on the service, or on the network's top-level definition"),
    refused("gw_priority", "remove it").but_compose_ignores(WarningCode::SettingIgnored, NO_NETWORK_ORDER),
    refused("link_local_ips", "remove it"),
    refused("priority", "remove it").but_compose_ignores(WarningCode::SettingIgnored, NO_NETWORK_ORDER),
];

/// One secret or config of a service, long form.
pub(crate) static FILE_REFERENCE: &[Key] = &[
    key("source", Text),
    key("target", Text),
    key("uid", Scalar),
    key("gid", Scalar),
    kept("mode", FileMode),
    key("x-env", Text),
];

/// One port of a service, long form.
pub(crate) static PORT: &[Key] = &[
    key("name", Text),
    key("mode", Choice(&["ingress", "host"])),
    key("host_ip", Text),
    key("target", Count),
    key("published", Count),
    key("protocol", Choice(&["tcp", "udp", "sctp"])),
    key("x-proxy-protocol", Bool),
    no_effect("app_protocol", Text, "ignored; ports are forwarded regardless of the application protocol"),
];

/// One mount of a service, long form.
pub(crate) static MOUNT: &[Key] = &[
    key("type", Text),
    key("source", Text),
    key("target", Text),
    key("read_only", Bool),
    no_effect("consistency", Text, "ignored; mounts are always consistent"),
    kept("bind", Object(MOUNT_BIND)),
    kept("volume", Object(MOUNT_VOLUME)),
    kept("tmpfs", Object(MOUNT_TMPFS)),
    refused("image", "remove it"),
];

static MOUNT_BIND: &[Key] = &[
    key("propagation", Choice(&["private", "rprivate", "shared", "rshared", "slave", "rslave"])),
    kept("create_host_path", Bool),
    no_effect("selinux", Text, "ignored; SELinux labels are not changed"),
    ignored("recursive", Anything, "ignored; mounts below the source are always included").but_fine(&["enabled"]),
];

static MOUNT_VOLUME: &[Key] = &[
    key("nocopy", Bool),
    key("subpath", Text),
    ignored("labels", Anything, "ignored; set labels on the volume under the top-level volumes:"),
];

static MOUNT_TMPFS: &[Key] = &[key("size", Size), key("mode", FileMode)];

/// A command of `post_start` or `pre_stop`.
static HOOK: &[Key] = &[
    key("command", Words),
    key("user", Scalar),
    key("privileged", Bool),
    key("working_dir", Text),
    key("environment", Pairs { nulls: true }),
];

static INIT_CONTAINER: &[Key] = &[
    key("image", Text),
    key("command", Words),
    key("user", Scalar),
    key("privileged", Bool),
    key("working_dir", Text),
    key("environment", Pairs { nulls: true }),
    key("per_replica", Bool),
];

static DEVICE: &[Key] = &[key("source", Text), key("target", Text), key("permissions", Text)];

/// One environment file, long form.
pub(crate) static ENV_FILE: &[Key] = &[kept("path", Text), kept("required", Bool), key("format", Choice(&["raw"]))];

/// The deprecated form of external.
pub(crate) static EXTERNAL: &[Key] = &[kept("name", Text)];

/// A limit with two values.
pub(crate) static ULIMIT: &[Key] = &[kept("soft", Int), kept("hard", Int)];
