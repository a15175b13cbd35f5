//! What a service's container has of its host, how it is confined, and its hooks.
//!
//! Called by `container` with trees in canonical form.

use super::accessors::{flag, text, texts, word};
use super::container::environment;
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::value::Node;
use swarm_model::model::{Device, Hook, HostAccess, IpcMode, Namespace, PullPolicy, Seccomp, UsernsMode};
use swarm_model::warning::WarningCode;

/// What `security_opt` says.
#[derive(Default)]
pub(crate) struct Security {
    pub no_new_privileges: bool,
    pub seccomp: Seccomp,
    pub seccomp_profile: String,
    pub apparmor_profile: String,
    pub unmasked: bool,
    pub writable_cgroups: bool,
}

pub(crate) fn access(
    context: &mut Context<'_>,
    node: &Node,
    path: &str,
    (unmasked, writable_cgroups): (bool, bool),
) -> HostAccess {
    HostAccess {
        devices: devices(context, node, path),
        device_rules: texts(node, "device_cgroup_rules"),
        pid: namespace(context, node, path, "pid"),
        ipc: ipc(context, node, path),
        uts: namespace(context, node, path, "uts"),
        cgroup: cgroup(context, node, path),
        unmasked,
        writable_cgroups,
        userns: userns(context, node, path),
        shares_pid: shares(node, "pid"),
        shares_ipc: shares(node, "ipc"),
    }
}

/// Other engines have further modes, such as `keep-id`. Files with them deploy, with a warning.
fn userns(context: &mut Context<'_>, node: &Node, path: &str) -> UsernsMode {
    let Some(node) = node.get("userns_mode") else { return UsernsMode::Host };
    let text = node.as_text().unwrap_or_default();
    let known = UsernsMode::NAMES.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
    if known.is_none() {
        let message = "ignored, so the container's root is the host's; use auto for a user namespace of its own";
        context.report.warn(WarningCode::SettingIgnored, node.pos, &join(path, "userns_mode"), message);
    }
    known.map_or(UsernsMode::Host, |(_, mode)| mode)
}

/// `host`, or nothing for one of its own.
fn namespace(context: &mut Context<'_>, node: &Node, path: &str, key: &str) -> Namespace {
    let words = [("", Namespace::Private), ("host", Namespace::Host)];
    match joined(context, node, path, key) {
        true => Namespace::Private,
        false => word(context, node.get(key), &join(path, key), &words),
    }
}

fn ipc(context: &mut Context<'_>, node: &Node, path: &str) -> IpcMode {
    let words = [
        ("private", IpcMode::Private),
        ("shareable", IpcMode::Shareable),
        ("none", IpcMode::None),
        ("host", IpcMode::Host),
    ];
    match joined(context, node, path, "ipc") {
        true => IpcMode::Private,
        false => word(context, node.get("ipc"), &join(path, "ipc"), &words),
    }
}

/// Whether `key` names the service whose network namespace this one joins.
fn shares(service: &Node, key: &str) -> bool {
    super::networks::lender_key(service).is_some() && text(service, key) == text(service, "network_mode")
}

/// Whether it asks for the namespace of another container, which is an error outside a pod.
fn joined(context: &mut Context<'_>, node: &Node, path: &str, key: &str) -> bool {
    if shares(node, key) {
        return true;
    }
    let Some(node) = node.get(key) else { return false };
    let mode = node.as_text().unwrap_or_default();
    let joins = mode.starts_with("service:") || mode.starts_with("container:");
    if joins {
        let message = "only the services of a pod run on one host: give network_mode the same service:NAME, use host, or remove it";
        context.report.error(node.pos, &join(path, key), message);
    }
    joins
}

/// `cgroup` of the specification is `cgroupns_mode` of docker's stack files.
fn cgroup(context: &mut Context<'_>, node: &Node, path: &str) -> Option<Namespace> {
    let words = [("private", Some(Namespace::Private)), ("host", Some(Namespace::Host))];
    let modes = ["cgroup", "cgroupns_mode"].map(|key| word(context, node.get(key), &join(path, key), &words));
    if let ([Some(one), Some(other)], Some(node)) = (modes, node.get("cgroupns_mode"))
        && one != other
    {
        context.report.error(node.pos, &join(path, "cgroupns_mode"), "conflicts with cgroup; remove one of them");
    }
    modes[0].or(modes[1])
}

/// `/dev/snd`, `/dev/a:/dev/b:rw`, or the same in parts; or `vendor.com/class=name`.
fn devices(context: &mut Context<'_>, node: &Node, path: &str) -> Vec<Device> {
    let mut out = Vec::new();
    for (index, item) in node.get("devices").map_or(&[][..], Node::items).iter().enumerate() {
        let at = format!("{path}.devices[{index}]");
        let device = match item.as_text() {
            Some(written) => {
                let mut parts = written.splitn(3, ':').map(str::to_owned);
                let (source, second) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
                match parts.next() {
                    // `/dev/fuse:rw`
                    None if !second.is_empty() && !second.starts_with('/') => {
                        Device { path: source, target: String::new(), permissions: second }
                    }
                    permissions => {
                        Device { path: source, target: second, permissions: permissions.unwrap_or_default() }
                    }
                }
            }
            None => Device {
                path: text(item, "source"),
                target: text(item, "target"),
                permissions: text(item, "permissions"),
            },
        };
        if device.is_described() && !device.path.contains('=') {
            let message = "must be a host device path such as /dev/fuse, or a CDI device name such as nvidia.com/gpu=0";
            context.report.error(item.pos, &at, message);
            continue;
        }
        out.push(device);
    }
    out
}

/// Splits an entry of `security_opt`. Docker accepts a colon in place of the equals sign.
pub(crate) fn security_option(written: &str) -> (&str, &str) {
    written.split_once(['=', ':']).unwrap_or((written, ""))
}

/// `no-new-privileges`, `seccomp=unconfined` and the like. `resolve` has replaced seccomp files by their content.
pub(crate) fn security(context: &mut Context<'_>, node: &Node, path: &str) -> Security {
    let mut out = Security::default();
    for (index, item) in node.get("security_opt").map_or(&[][..], Node::items).iter().enumerate() {
        let written = item.as_text().unwrap_or_default();
        let (name, value) = security_option(written);
        let refusal = match (name, value) {
            ("no-new-privileges", "" | "true" | "false") => {
                out.no_new_privileges = value != "false";
                continue;
            }
            ("writable-cgroups", "" | "true" | "false") => {
                out.writable_cgroups = value != "false";
                continue;
            }
            ("seccomp" | "apparmor", "") => "the profile is missing",
            ("seccomp", _) => {
                out.seccomp = if value == "unconfined" { Seccomp::Unconfined } else { Seccomp::Default };
                out.seccomp_profile = if value.starts_with('{') { value.to_owned() } else { String::new() };
                continue;
            }
            ("apparmor", _) => {
                value.clone_into(&mut out.apparmor_profile);
                continue;
            }
            ("systempaths", "unconfined") => {
                out.unmasked = true;
                continue;
            }
            // No SELinux label is ever applied.
            ("label", "disable") => continue,
            ("label", _) => "SELinux labels are not supported; remove it",
            _ => "unknown option; use no-new-privileges, seccomp=FILE, apparmor=NAME or systempaths=unconfined",
        };
        let message = format!("\"{}\": {refusal}", brief(written));
        context.report.error(item.pos, &format!("{path}.security_opt[{index}]"), message);
    }
    out
}

fn hook(item: &Node) -> Hook {
    Hook {
        command: texts(item, "command"),
        user: text(item, "user"),
        privileged: flag(item, "privileged"),
        dir: text(item, "working_dir"),
        env: environment(item),
    }
}

/// `pre_start`. Compose runs a step once for all replicas unless it is told otherwise, which no node can do.
pub(crate) fn init_containers(
    context: &mut Context<'_>,
    node: &Node,
    path: &str,
) -> Vec<swarm_model::model::InitContainer> {
    let deploy = node.get("deploy");
    let has_many = deploy
        .is_some_and(|deploy| deploy.get("x-autoscale").is_some() || text(deploy, "mode").starts_with("global"))
        || super::accessors::count(deploy, "replicas") > Some(1);
    let items = node.get("pre_start").map_or(&[][..], Node::items);
    if let Some((index, item)) = items.iter().enumerate().find(|(_, item)| has_many && !flag(item, "per_replica")) {
        let message = "it would run before each replica; confirm that with per_replica: true, or make it a job and wait for it with depends_on";
        context.report.error(item.pos, &format!("{path}.pre_start[{index}]"), message);
    }
    items
        .iter()
        .map(|item| swarm_model::model::InitContainer { image: text(item, "image"), process: hook(item) })
        .collect()
}

/// `post_start` or `pre_stop`.
pub(crate) fn hooks(context: &mut Context<'_>, node: &Node, path: &str, key: &str) -> Vec<Hook> {
    let mut out = Vec::new();
    for (index, item) in node.get(key).map_or(&[][..], Node::items).iter().enumerate() {
        let hook = hook(item);
        if hook.command.is_empty() {
            context.report.error(item.pos, &format!("{path}.{key}[{index}]"), "command is missing");
        }
        out.push(hook);
    }
    out
}

pub(crate) fn pull_policy(context: &mut Context<'_>, node: &Node, path: &str) -> PullPolicy {
    let has_build = node.get("build").is_some();
    let Some(node) = node.get("pull_policy") else { return PullPolicy::Missing };
    let written = node.as_text().unwrap_or_default();
    let refusal = match written {
        "" | "missing" | "if_not_present" => return PullPolicy::Missing,
        "always" => return PullPolicy::Always,
        "never" => return PullPolicy::Never,
        "build" if has_build => return PullPolicy::Missing,
        "build" => "the service has nothing to build; add build:".to_owned(),
        periodic if matches!(periodic, "daily" | "weekly") || periodic.starts_with("every_") => {
            if context.report.is_compose() {
                context.report.warn(
                    WarningCode::OtherMeaning,
                    node.pos,
                    &join(path, "pull_policy"),
                    "pulls are not periodic; always is used",
                );
                return PullPolicy::Always;
            }
            "is not supported; use always".to_owned()
        }
        other => format!("must be one of missing, always, never, got \"{}\"", brief(other)),
    };
    context.report.error(node.pos, &join(path, "pull_policy"), refusal);
    PullPolicy::Missing
}
