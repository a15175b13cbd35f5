//! `x-backup` on a volume, or at the top level for all of them. It becomes part of the services that mount the volumes.

use super::accessors::{count, duration, text, texts, word};
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::report::Report;
use super::stack::StackService;
use super::value::Node;
use std::collections::BTreeSet;
use swarm_model::control::new_service::check_schedules;
use swarm_model::model::{BackupMode, BackupPolicy, MountSource, Retention, ServiceSpec, clean_path, kept_volume_path};
use swarm_model::spec;
use swarm_model::warning::WarningCode;

/// The `x-backup` of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeBackup {
    pub policy: BackupPolicy,
    /// The full name of the service that runs its commands, if the file names one.
    service: Option<String>,
    /// `FILE:LINE`.
    pub place: String,
}

impl VolumeBackup {
    pub const NOT_MOUNTED: &str = "no service mounts the volume, so it is not backed up";

    /// Gives the policy to the service that it names, or else to all that write to the volume. Returns whether there is one.
    ///
    /// # Errors
    /// If the policy does not suit those services.
    pub fn attach(&self, services: &mut [StackService]) -> Result<bool, String> {
        let (policy, name) = (&self.policy, &self.policy.volume);
        let mut users: Vec<&mut ServiceSpec> = services.iter_mut().map(|service| &mut service.spec).collect();
        users.retain(|spec| mounts(spec, name).next().is_some());
        users.retain(|spec| self.service.as_ref().is_none_or(|named| spec.name == *named));
        // Readers and jobs cannot be relied on to run its commands.
        let is_writer =
            |spec: &ServiceSpec| !spec.mode.is_job() && mounts(spec, name).any(|is_read_only| !is_read_only);
        if users.iter().any(|spec| is_writer(spec)) {
            users.retain(|spec| is_writer(spec));
        }
        users.iter().try_for_each(|spec| spec::backup_policy(spec, policy))?;
        check_schedules(policy).map_err(|refusal| refusal.to_string())?;
        let has_commands =
            [&policy.command, &policy.before, &policy.after, &policy.verify].iter().any(|it| !it.is_empty());
        if has_commands && users.len() > 1 {
            return Err(
                "several services write to the volume; name the one that runs the commands with service:".into()
            );
        }
        users.iter_mut().for_each(|spec| spec.backups.push(policy.clone()));
        Ok(!users.is_empty())
    }
}

/// The top-level `x-backup`, and the data that is to have no backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectBackup {
    /// Its policy names no volume.
    default: Option<VolumeBackup>,
    /// As in [`ServiceSpec::no_backup`].
    except: BTreeSet<String>,
}

impl ProjectBackup {
    /// Gives the policy to each volume that has none and has one copy to back up. With `has_image_volumes`, also to the
    /// volumes that images declare.
    pub fn attach(&self, services: &mut [StackService], has_image_volumes: bool) {
        for spec in services.iter_mut().map(|service| &mut service.spec) {
            spec.no_backup = self.except.iter().filter(|name| has_data(spec, name)).cloned().collect();
        }
        let Some(default) = &self.default else { return };
        let specs = || services.iter().map(|service| &service.spec);
        let is_written = |name: &&str| specs().any(|spec| mounts(spec, name).any(|is_read_only| !is_read_only));
        let has_policy = |name: &&str| specs().flat_map(|spec| &spec.backups).any(|policy| policy.volume == *name);
        // A project's volume is covered whatever the count of its replicas, which `service scale` may change.
        let of_project = specs().filter(|spec| spec.compose.is_some() && !spec.mode.is_global());
        let shared = of_project.flat_map(|spec| spec::written_sources(&spec.task.container));
        let owned =
            specs().flat_map(swarm_model::spec::owned_sources).chain(shared.filter(|name| !name.contains("{{")));
        let owned = owned.filter(|name| is_written(name) && !has_policy(name));
        let owned: BTreeSet<String> = owned.map(str::to_owned).collect();
        for volume in owned.difference(&self.except).cloned() {
            let backup = VolumeBackup { policy: BackupPolicy { volume, ..default.policy.clone() }, ..default.clone() };
            // Such as a volume that a global service writes to as well. The deploy lists it as data without a backup.
            drop(backup.attach(services));
        }
        for spec in services.iter_mut().map(|service| &mut service.spec).filter(|_| has_image_volumes) {
            let policy = BackupPolicy { volume: BackupPolicy::image_volumes(&spec.name), ..default.policy.clone() };
            if spec.schedule.is_none() && spec::backup_policy(spec, &policy).is_ok() {
                spec.backups.push(policy);
            }
        }
    }
}

/// Whether an entry of [`ServiceSpec::no_backup`] concerns the service.
fn has_data(spec: &ServiceSpec, name: &str) -> bool {
    name == ServiceSpec::ALL_DATA
        || mounts(spec, name).next().is_some()
        || kept_volume_path(&spec.name, &name.replace("{{.Task.Slot}}", "1")).is_some()
        || spec::host_paths(&spec.task.container).any(|(_, path)| path == name)
}

/// Whether this `x-backup` asks for no backup. A variable gives the word as text.
pub(crate) fn is_off(node: &Node) -> bool {
    node.as_bool() == Some(false) || node.as_text() == Some("false")
}

/// Removes a top-level `x-backup` that is not a project's policy. Files keep fragments for anchors under such keys.
pub(crate) fn remove_fragment(root: &mut Node, report: &mut Report) {
    let Some(node) = root.get("x-backup").filter(|node| !node.is_reset() && !is_off(node)) else { return };
    let is_key = |name: &str| super::schema::PROJECT_BACKUP.iter().any(|key| key.name == name);
    let has_only_settings = !node.entries().is_empty() && node.entries().iter().all(|entry| is_key(&entry.key));
    // It is meant as a policy, and is rejected later if it names no target.
    if has_only_settings || node.as_bool() == Some(true) {
        return;
    }
    let of_one_volume =
        ["service", "command", "before", "after", "verify"].into_iter().find(|key| node.get(key).is_some());
    let is_name = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    let why = match of_one_volume {
        _ if node.get("target").is_none() && !node.as_text().is_some_and(is_name) => "it names no target".to_owned(),
        Some(key) => format!("{key} belongs in the x-backup of one volume"),
        None => return,
    };
    report.warn(
        WarningCode::Unprotected,
        node.pos,
        "x-backup",
        format!("it does not back up the project, because {why}"),
    );
    root.as_map_mut().and_then(|map| map.remove("x-backup"));
}

pub(crate) fn of_project(context: &mut Context<'_>) -> Option<ProjectBackup> {
    let root = context.root;
    let name = |key: &str| match key.starts_with('/') {
        true => clean_path(key),
        false => context.full_name("volumes", key).replace(".SLOT-", ".{{.Task.Slot}}-"),
    };
    let volumes = root.get("volumes").map_or(&[][..], Node::entries).iter();
    let declined = volumes.filter(|entry| entry.node.get("x-backup").is_some_and(is_off));
    let mut except: BTreeSet<String> = declined.map(|entry| name(&entry.key)).collect();
    let node = root.get("x-backup");
    except.extend(node.filter(|node| is_off(node)).map(|_| ServiceSpec::ALL_DATA.to_owned()));
    let Some(node) = node.filter(|node| !is_off(node)) else {
        return (!except.is_empty()).then_some(ProjectBackup { default: None, except });
    };
    except.extend(texts(node, "except").iter().map(|key| name(key)));
    let policy = policy(context, node, "x-backup", "");
    let checked = spec::backup_terms(&policy).and(check_schedules(&policy).map_err(|refusal| refusal.to_string()));
    checked.map_err(|why| context.report.error(node.pos, "x-backup", why)).ok()?;
    let default = VolumeBackup { policy, service: None, place: context.report.place(node.pos) };
    Some(ProjectBackup { default: Some(default), except })
}

/// Attaches each volume's policy. Returns those that may be meant for a volume that `swarm deploy` creates.
pub(crate) fn attach(context: &mut Context<'_>, services: &mut [StackService]) -> Vec<VolumeBackup> {
    let mut unattached = Vec::new();
    for entry in context.root.get("volumes").map_or(&[][..], Node::entries) {
        let Some(node) = entry.node.get("x-backup").filter(|node| !is_off(node)) else { continue };
        let (path, name) = (join(&join("volumes", &entry.key), "x-backup"), context.full_name("volumes", &entry.key));
        let named = text(node, "service");
        let backup = VolumeBackup {
            policy: policy(context, node, &path, &name),
            service: (!named.is_empty()).then(|| context.service_name(&named)),
            place: format!("{}:{}", context.report.files.get(node.pos.file).map_or("", String::as_str), node.pos.line),
        };
        let is_mounted = services.iter().any(|service| mounts(&service.spec, &name).next().is_some());
        match backup.attach(services) {
            Ok(true) => {}
            Ok(false) if !is_mounted && context.report.is_compose() => unattached.push(backup),
            Ok(false) if named.is_empty() => {
                context.report.warn(WarningCode::Unprotected, node.pos, &path, VolumeBackup::NOT_MOUNTED)
            }
            Ok(false) => {
                let message = format!("no service \"{}\" mounts the volume", brief(&named));
                context.report.error(node.pos, &join(&path, "service"), message);
            }
            Err(why) => context.report.error(node.pos, &path, why),
        }
    }
    unattached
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
    let dump = command(node, "command");
    BackupPolicy {
        schedule: or("schedule", default.schedule),
        timezone: text(node, "timezone"),
        keep: match node.get("keep") {
            None => default.keep,
            Some(keep) if keep.as_text().is_none() => Retention::of(kept(keep)),
            Some(keep) if keep.as_text() == Some("all") => Retention::ALL,
            Some(keep) => {
                context.report.error(keep.pos, &join(path, "keep"), "must be all, or counts such as {daily: 14}");
                default.keep
            }
        },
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
