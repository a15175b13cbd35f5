//! `x-backup` on a volume. It becomes part of the services that mount the volume.

use super::accessors::{count, duration, text, texts, word};
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::stack::StackService;
use super::value::Node;
use swarm_core::control::backup::check_schedules;
use swarm_core::model::{BackupMode, BackupPolicy, MountSource, Retention, ServiceSpec};

/// Gives each volume's policy to the service that it names, or else to all that write to the volume.
pub(crate) fn attach(context: &mut Context<'_>, services: &mut [StackService]) {
    for entry in context.root.get("volumes").map_or(&[][..], Node::entries) {
        let Some(node) = entry.node.get("x-backup") else { continue };
        let (path, name) = (join(&join("volumes", &entry.key), "x-backup"), context.full_name("volumes", &entry.key));
        let (policy, named) = (policy(context, node, &path, &name), text(node, "service"));
        let mut users: Vec<&mut ServiceSpec> = services.iter_mut().map(|service| &mut service.spec).collect();
        users.retain(|spec| mounts(spec, &name).next().is_some());
        if !named.is_empty() {
            users.retain(|spec| spec.name == context.service_name(&named));
        }
        // Readers and jobs cannot be relied on to run its commands.
        let is_writer =
            |spec: &ServiceSpec| !spec.mode.is_job() && mounts(spec, &name).any(|is_read_only| !is_read_only);
        if users.iter().any(|spec| is_writer(spec)) {
            users.retain(|spec| is_writer(spec));
        }
        let has_commands =
            [&policy.command, &policy.before, &policy.after, &policy.verify].iter().any(|it| !it.is_empty());
        let fault = users.iter().find_map(|spec| swarm_core::spec::backup_policy(spec, &policy).err());
        if let Some(why) = fault.or_else(|| Some(check_schedules(&policy).err()?.to_string())) {
            context.report.error(node.pos, &path, why);
        }
        match users.len() {
            0 if named.is_empty() => {
                context.report.warn(node.pos, &path, "no service mounts the volume, so it is not backed up")
            }
            0 => context.report.error(
                node.pos,
                &join(&path, "service"),
                format!("no service \"{}\" mounts the volume", brief(&named)),
            ),
            2.. if has_commands => context.report.error(
                node.pos,
                &path,
                "several services write to the volume; name the one that runs the commands with service:",
            ),
            _ => users.into_iter().for_each(|spec| spec.backups.push(policy.clone())),
        }
    }
}

/// Whether each of the service's mounts of the volume is read-only.
fn mounts<'a>(spec: &'a ServiceSpec, volume: &'a str) -> impl Iterator<Item = bool> + 'a {
    let all = spec.task.container.mounts.iter();
    all.filter(move |mount| matches!(&mount.source, MountSource::Volume { name, .. } if name == volume))
        .map(|mount| mount.read_only)
}

fn policy(context: &mut Context<'_>, node: &Node, path: &str, volume: &str) -> BackupPolicy {
    let default = BackupPolicy::new(volume, &node.as_text().map_or_else(|| text(node, "target"), str::to_owned));
    let or = |key: &str, default: String| Some(text(node, key)).filter(|it| !it.is_empty()).unwrap_or(default);
    let kept = |keep: &Node| {
        Retention::NAMES.map(|name| u32::try_from(count(Some(keep), name).unwrap_or(0)).unwrap_or(u32::MAX))
    };
    if let [line] = &texts(node, "command")[..]
        && line.replace("||", "").contains('|')
        && !line.contains("pipefail")
    {
        let message =
            "a pipeline hides the failure of its first command; leave it out, as backups are compressed anyway";
        context.report.warn(node.get("command").map_or(node.pos, |it| it.pos), &join(path, "command"), message);
    }
    let dump = command(node, "command");
    BackupPolicy {
        schedule: or("schedule", default.schedule),
        timezone: text(node, "timezone"),
        keep: node.get("keep").map_or(default.keep, |keep| Retention::of(kept(keep))),
        mode: match node.get("mode") {
            None if node.get("command").is_some() => BackupMode::Command,
            mode => word(context, mode, &join(path, "mode"), &BackupMode::NAMES),
        },
        command: dump,
        before: command(node, "before"),
        after: command(node, "after"),
        max_freeze: duration(Some(node), "max_freeze").unwrap_or(default.max_freeze),
        timeout: duration(Some(node), "timeout").unwrap_or(default.timeout),
        verify: command(node, "verify"),
        verify_schedule: or("verify_schedule", default.verify_schedule),
        ..default
    }
}

/// A string runs in a shell, which stops at the first command that fails. A list is run as it is.
fn command(node: &Node, key: &str) -> Vec<String> {
    match &texts(node, key)[..] {
        [line] if line.trim().is_empty() => Vec::new(),
        [line] => vec!["/bin/sh".to_owned(), "-ec".to_owned(), line.clone()],
        words => words.to_vec(),
    }
}
