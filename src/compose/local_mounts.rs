//! Bind mounts whose source is on the client, and the `x-mounts` key that says what each becomes.

use super::accessors::{flag, text, word};
use super::context::Context;
use super::parse::brief;
use super::paths;
use super::value::Node;
use swarm_model::model::{Mount, MountChoice, MountSource};
use swarm_model::warning::WarningCode;

pub(crate) const KEY: &str = "x-mounts";

/// A mount of a path on the client. The service's spec has it as a bind mount, which the caller replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMount {
    /// The service's full name.
    pub service: String,
    /// Equal to the mount's target in the spec.
    pub target: String,
    /// Absolute on the client, with forward slashes.
    pub path: String,
    /// Relative to the project directory (`.`, `./data`, `../x`), or `~/x`. Absolute only on another Windows drive.
    pub name: String,
    pub choice: Option<MountChoice>,
    /// `FILE:LINE`.
    pub place: String,
}

/// How the source of a bind mount was written, if it was not absolute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Base {
    Directory,
    Home,
}

impl Base {
    pub fn of(written: &str) -> Option<Self> {
        let is_home = written == "~" || written.starts_with("~/") || written.starts_with("~\\");
        if is_home { Some(Self::Home) } else { (!paths::is_absolute(written)).then_some(Self::Directory) }
    }
}

/// The directory that a volume with `driver_opts: {o: bind, device: PATH}` mounts.
pub(crate) fn device(volume: &Node) -> Option<&Node> {
    let options = volume.get("driver_opts").filter(|_| matches!(text(volume, "driver").as_str(), "" | "local"))?;
    let is_bind = text(options, "o").split(',').any(|option| matches!(option, "bind" | "rbind"));
    options.get("device").filter(|device| is_bind && !device.is_zero() && !flag(volume, "external"))
}

/// The name of the absolute `path` if it belongs to the client, and not to the nodes.
fn name(context: &Context<'_>, path: &str, base: Option<Base>) -> Option<String> {
    let project = &context.origins.first;
    let relative = paths::relative(&project.directory, path);
    let is_inside = |name: &String| name == "." || name.starts_with("./");
    // Every path is below the root directory.
    if relative.as_ref().is_some_and(is_inside) && project.directory.len() > 1 {
        return relative;
    }
    let is_on_drive = paths::is_windows(&project.directory) && !path.starts_with('/');
    let in_home = paths::relative(&project.path("~"), path).filter(|name| base == Some(Base::Home) && is_inside(name));
    match in_home {
        Some(name) => Some(name.replacen('.', "~", 1)),
        None => (base.is_some() || is_on_drive).then(|| relative.unwrap_or_else(|| path.to_owned())),
    }
}

/// Records `mount`, read from `item`, if its source is on the client. `docker stack` leaves such a source to the nodes.
pub(crate) fn record(context: &mut Context<'_>, service: &str, item: &Node, mount: &mut Mount, at: &str) -> Option<()> {
    let root = context.root;
    let (source, subpath) = match &mount.source {
        MountSource::Bind { .. } => (item.get("source")?, ""),
        MountSource::Volume { subpath, .. } => {
            (device(root.get("volumes")?.get(item.get("source")?.as_text()?)?)?, subpath.as_str())
        }
        _ => return None,
    };
    let base = context.report.relative_sources.get(&source.pos).copied();
    if !context.report.is_compose() {
        let message = "nodes look for this relative path on their own disk; swarm deploy uploads it";
        let message = format!("{}: {message}", shown(context, source));
        return base.map(|_| context.report.warn(WarningCode::NotUploaded, item.pos, at, message));
    }
    let path = paths::join(&super::literal::unescape(source.as_text()?), subpath);
    let name = name(context, &path, base)?;
    let place = format!("{}:{}", context.report.files.get(item.pos.file)?, item.pos.line);
    context.report.spend(path.len() + name.len() + place.len(), item.pos, at)?;
    let choice = choice(context, root.get(KEY).and_then(|choices| choices.get(&path)));
    if choice == Some(MountChoice::Host) && !path.starts_with('/') {
        let message = format!("{} is a Windows path, which no node has; choose files or volume in {KEY}", brief(&name));
        context.report.error(item.pos, at, message);
    }
    if matches!(mount.source, MountSource::Volume { .. }) {
        mount.source = MountSource::Bind { path: path.clone(), propagation: String::new(), create: false };
    }
    let (service, target) = (service.to_owned(), mount.target.clone());
    context.local_mounts.push(LocalMount { service, target, path, name, choice, place });
    Some(())
}

fn shown(context: &Context<'_>, source: &Node) -> String {
    let path = source.as_text().unwrap_or_default();
    let base = context.report.relative_sources.get(&source.pos).copied();
    brief(&name(context, path, base).filter(|_| paths::is_absolute(path)).unwrap_or_else(|| path.to_owned()))
}

fn choice(context: &mut Context<'_>, node: Option<&Node>) -> Option<MountChoice> {
    let words =
        [("files", Some(MountChoice::Files)), ("volume", Some(MountChoice::Volume)), ("host", Some(MountChoice::Host))];
    word(context, node, KEY, &words)
}

/// Checks the entries of `x-mounts` once all mounts are recorded.
pub(crate) fn check_choices(context: &mut Context<'_>) {
    let Some(choices) = context.root.as_map().and_then(|root| root.entry(KEY)) else { return };
    if !context.report.is_compose() {
        return context.report.warn(
            WarningCode::SettingIgnored,
            choices.pos,
            KEY,
            "ignored; it applies only to swarm deploy",
        );
    }
    let mounted: std::collections::BTreeSet<_> = context.local_mounts.iter().map(|mount| mount.path.clone()).collect();
    for entry in choices.node.entries() {
        if entry.node.is_zero() {
            context.report.error(entry.pos, KEY, "the value is missing; use files, volume or host");
            continue;
        }
        let chosen = choice(context, Some(&entry.node));
        if chosen == Some(MountChoice::Host) {
            // For an absolute path, which is the node's anyway, this says that other projects may write to it.
            context.report.inputs.shared_paths.insert(entry.key.clone());
        }
        let is_on_node = chosen == Some(MountChoice::Host) && name(context, &entry.key, None).is_none();
        if chosen.is_some() && !is_on_node && !mounted.contains(&entry.key) {
            let name = name(context, &entry.key, None).unwrap_or_else(|| entry.key.clone());
            context.report.warn(
                WarningCode::LikelyMistake,
                entry.pos,
                KEY,
                format!("ignored; no service mounts {} from the client", brief(&name)),
            );
        }
    }
}
