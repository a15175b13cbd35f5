//! Rewrites validation errors, which name API fields, so that they name the key of the compose file and its line.

use super::context::compose_service_name;
use super::interpolate::join;
use super::report::Note;
use super::value::{Entry, Node, Pos};

/// Fields of a service and their keys; the longest match counts. After a key that ends in a dot, the rest of the field
/// follows in snake case. `TaskTemplate.` and `ContainerSpec.` are left out.
const SERVICE: &[(&str, &str)] = &[
    ("Configs", "configs"),
    ("DNSConfig", "dns"),
    ("Dir", "working_dir"),
    ("Args", "command"),
    ("Command", "entrypoint"),
    ("EndpointSpec.Mode", "deploy.endpoint_mode"),
    ("EndpointSpec.Ports", "ports"),
    ("Env", "environment"),
    ("CapabilityAdd", "cap_add"),
    ("CapabilityDrop", "cap_drop"),
    ("Healthcheck", "healthcheck."),
    ("Hostname", "hostname"),
    ("Hosts", "extra_hosts"),
    ("Image", "image"),
    ("Labels", "labels"),
    ("LogDriver", "logging"),
    ("LogDriver.Name", "logging.driver"),
    ("LogDriver.Options", "logging.options."),
    ("Mode", "deploy.mode"),
    ("Mode.Replicated", "deploy.replicas"),
    ("Mode.ReplicatedJob", "deploy.replicas"),
    ("Mounts", "volumes"),
    ("Networks", "networks"),
    ("OomScoreAdj", "oom_score_adj"),
    ("Placement", "deploy.placement."),
    ("Placement.MaxReplicas", "deploy.placement.max_replicas_per_node"),
    ("Privileges", "security_opt"),
    ("Resources", "deploy.resources."),
    ("Resources.MemorySwappiness", "mem_swappiness"),
    ("Resources.SwapBytes", "memswap_limit"),
    ("RestartPolicy", "deploy.restart_policy."),
    ("RollbackConfig", "deploy.rollback_config."),
    ("Secrets", "secrets"),
    ("StopSignal", "stop_signal"),
    ("Swarm.AtMostOne", "deploy.x-at-most-one"),
    ("Swarm.Autonomous", "deploy.x-autonomous"),
    ("Swarm.Autoscale", "deploy.x-autoscale."),
    ("Swarm.Backups", "volumes"),
    ("Swarm.Balance", "deploy.x-balance"),
    ("Swarm.Canary", "deploy.update_config.x-canary"),
    ("Swarm.Canary.Analysis", "deploy.update_config.x-canary-analysis."),
    ("Swarm.Canary.PromoteAfter", "deploy.update_config.x-canary-promote-after"),
    ("Swarm.Canary.Weight", "deploy.update_config.x-canary-weight"),
    ("Swarm.DependsOn", "depends_on"),
    ("Swarm.Endpoints", "deploy.x-endpoints"),
    ("Swarm.Host.AppArmorProfile", "security_opt"),
    ("Swarm.Host.CpuShares", "cpu_shares"),
    ("Swarm.Host.CpusetCpus", "cpuset"),
    ("Swarm.Host.DeviceCgroupRules", "device_cgroup_rules"),
    ("Swarm.Host.Devices", "devices"),
    ("Swarm.Host.UTSMode", "uts"),
    ("Swarm.Host.UsernsMode", "userns_mode"),
    ("Swarm.Liveness", "deploy.x-liveness."),
    ("Swarm.MinAvailable", "deploy.x-min-available"),
    ("Swarm.Deadline", "deploy.x-deadline"),
    ("Swarm.Compose.ContainerName", "container_name"),
    ("Swarm.Compose.Role", "deploy.x-role"),
    ("Swarm.NetworkOf", "network_mode"),
    ("Swarm.Policy", "x-policy"),
    ("Swarm.PostStart", "post_start"),
    ("Swarm.PreStart", "pre_start"),
    ("Swarm.Runtime", "runtime"),
    ("Swarm.Scheduler", "deploy.x-scheduler"),
    ("Swarm.PreStop", "pre_stop"),
    ("Swarm.Readiness", "deploy.x-readiness."),
    ("Swarm.ReplaceAfter", "deploy.x-replace-after"),
    ("Swarm.RestartBackoffMax", "deploy.restart_policy.x-backoff-max"),
    ("Swarm.Routes", "x-routes"),
    ("Swarm.Schedule", "deploy.x-schedule"),
    ("Sysctls", "sysctls"),
    ("Ulimits", "ulimits"),
    ("UpdateConfig", "deploy.update_config."),
    ("User", "user"),
];

/// The same for networks, secrets and configs.
const OBJECT: &[(&str, &str)] = &[
    ("Driver", "driver"),
    ("EnableIPv4", "enable_ipv4"),
    ("IPAM", "ipam"),
    ("Labels", "labels"),
    ("Options", "driver_opts."),
    ("Swarm.Policy", "x-policy"),
];

/// Last parts of fields that messages mention alone, or whose key is not their snake case.
const PARTS: &[(&str, &str)] = &[
    ("AuxiliaryAddresses", "aux_addresses"),
    ("CPUPercent", "cpu_percent"),
    ("EnableIPv4", "enable_ipv4"),
    ("EnableIPv6", "enable_ipv6"),
    ("Failures", "retries"),
    ("Gateway", "gateway"),
    ("Healthcheck", "healthcheck"),
    ("Interval", "interval"),
    ("MemoryBytes", "memory"),
    ("MemoryPercent", "memory_percent"),
    ("Min", "min"),
    ("NanoCPUs", "cpus"),
    ("RequestsPerSecond", "requests_per_second"),
    ("StartInterval", "start_interval"),
    ("StartPeriod", "start_period"),
    ("Timeout", "timeout"),
    ("Window", "window"),
];

fn part(name: &str) -> Option<&'static str> {
    PARTS.iter().find(|(field, _)| *field == name).map(|(_, key)| *key)
}

fn snake(name: &str) -> String {
    let letters = name.char_indices().flat_map(|(at, c)| [(at > 0 && c.is_ascii_uppercase()).then_some('_'), Some(c)]);
    part(name).map_or_else(|| letters.flatten().collect::<String>().to_ascii_lowercase(), str::to_owned)
}

/// The key of `field`, relative to its service or other object.
fn key_of(section: &str, field: &str) -> Option<String> {
    let is_service = section == "services";
    if is_service && field == "Labels" {
        return Some("deploy.labels".to_owned());
    }
    let field = field.trim_start_matches("TaskTemplate.").trim_start_matches("ContainerSpec.");
    let matches = (if is_service { SERVICE } else { OBJECT }).iter().filter_map(|(prefix, key)| {
        let rest = field.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
        Some((*key, rest))
    });
    let (key, rest) = matches.min_by_key(|(_, rest)| rest.len())?;
    let Some(key) = key.strip_suffix('.') else { return Some(key.to_owned()) };
    let names = rest.split('[').next().unwrap_or_default().split('.').skip(1);
    if [".HTTP", ".TCP", ".Exec"].iter().any(|action| rest.starts_with(action)) {
        return Some(join(key, "test"));
    }
    Some(names.fold(key.to_owned(), |key, name| join(&key, &snake(name))))
}

/// The position, key path and message for a validation `failure` of `entry`, a member of `section`.
pub(crate) fn locate(section: &str, entry: &Entry, failure: &str) -> (Pos, String, String) {
    let failure = failure.strip_prefix("Name: ").or_else(|| failure.strip_prefix("Data: ")).unwrap_or(failure);
    let (field, rest) = failure.split_once(": ").unwrap_or(("", failure));
    let key = key_of(section, field).map(|key| match key.as_str() {
        "networks" if entry.node.get("network_mode").is_some() => "network_mode".to_owned(),
        "volumes" if entry.node.get("volumes").is_none() => "tmpfs".to_owned(),
        _ => key,
    });
    let reword = |word: &str| {
        let bare = word.trim_matches(['(', ')', ',', ':', ';']);
        let key = part(bare).map(str::to_owned).or_else(|| key_of(section, bare).filter(|_| bare.contains('.')));
        key.map_or_else(|| word.to_owned(), |key| word.replacen(bare, &key, 1))
    };
    // A driver option has no key of its own in the table.
    let option = field.split_once(".DriverOpts.").map(|(_, name)| format!("driver_opts.{name}:"));
    let words: Vec<String> =
        option.into_iter().chain((if key.is_some() { rest } else { failure }).split(' ').map(reword)).collect();
    let (mut pos, mut node, mut path) = (entry.pos, Some(&entry.node), join(section, &entry.key));
    for name in key.iter().flat_map(|key| key.split('.')) {
        node = node.and_then(|node| node.get(name));
        pos = node.map_or(pos, |node| node.pos);
        path = join(&path, name);
    }
    (pos, path, words.join(" "))
}

/// Where the objects of a stack are written, to explain what the cluster rejects.
#[derive(Clone, Debug)]
pub struct Places {
    pub(crate) stack: String,
    pub(crate) root: Node,
    pub(crate) files: Vec<String>,
}

impl Places {
    /// Adds the file, line and key to an error such as `failed to update service shop_web: FIELD: REASON`. `None` for
    /// an error about anything else.
    pub fn explain(&self, error: &str) -> Option<String> {
        Some(format!("{}: {}", error.split_once(": ")?.0, self.note(error)?))
    }

    /// The position and reason of such an error.
    pub fn note(&self, error: &str) -> Option<Note> {
        let (what, failure) = error.split_once(": ")?;
        let mut words = what.rsplit(' ');
        let (name, section) = (words.next()?, format!("{}s", words.next()?));
        let (pos, path, message) = locate(&section, self.entry(&section, name)?, failure);
        self.at(pos, path, message)
    }

    /// A note about the member of `section` whose final name is `name`, or about its `key` if it has that.
    pub fn about(&self, section: &str, name: &str, key: &str, message: String) -> Option<Note> {
        let entry = self.entry(section, name)?;
        let path = join(section, &entry.key);
        match entry.node.entries().iter().find(|inner| inner.key == key) {
            Some(inner) => self.at(inner.pos, join(&path, key), message),
            None => self.at(entry.pos, path, message),
        }
    }

    fn entry(&self, section: &str, name: &str) -> Option<&Entry> {
        self.root.get(section)?.entries().iter().find(|entry| match entry.node.get("name").and_then(Node::as_text) {
            Some(own) => own == name,
            None if section == "services" && compose_service_name(&self.stack, &entry.key) == name => true,
            None => format!("{}_{}", self.stack, entry.key) == name,
        })
    }

    fn at(&self, pos: Pos, path: String, message: String) -> Option<Note> {
        Some(Note { file: self.files.get(pos.file)?.clone(), line: pos.line, column: pos.column, path, message })
    }
}
