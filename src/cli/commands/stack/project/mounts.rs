//! Decides what each path that a project mounts becomes: uploaded files, a volume, or a path of the node.
//!
//! `x-mounts` decides first. Otherwise a path stays what the cluster has for it, and only a new one is judged by what is
//! in the checkout.

mod upload;

use super::attributes::{Attributes, Baseline, Style};
use super::bundle::Bundle;
use super::checkout::{Checkout, Exceptions, Found, is_or_holds_database};
use super::deployed::Deployed;
use super::warnings::{self, abridged};
use crate::error::{CliError, Result};
use api_types::services;
use compose::{LocalMount, Stack};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::model::MountChoice;
use swarm_model::model::*;
use swarm_model::warning::{Warning, WarningCode};

const SLUG_BYTES_MAX: usize = 80;

/// One mounted path.
struct Source<'a> {
    first: &'a LocalMount,
    /// Where it is read from.
    path: PathBuf,
    found: Found,
    record: Option<ProjectMount>,
    /// It would be taken for data, but git tracks files in it. Those are uploaded, as from a fresh clone.
    is_partly_tracked: bool,
    is_mounted_writable: bool,
    /// Some service mounts it writable, or may write to it through a mount of a directory above it.
    is_written: bool,
    /// The two differ, so that a checkout's files never get among a database's.
    data_volume: String,
    files_volume: String,
}

/// `-src-app` for `./src/app`. It ends with a hash if another path could have the same.
fn slug(name: &str) -> String {
    let relative = name.strip_prefix("./").or(name.strip_prefix('.').filter(|rest| rest.is_empty()));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._/".contains(c);
    let readable = relative.unwrap_or(name).trim_start_matches(['~', '/']).chars().take(SLUG_BYTES_MAX);
    let readable: String = readable.map(|c| if is_plain(c) && c != '/' { c } else { '-' }).collect();
    match relative.filter(|relative| relative.len() <= SLUG_BYTES_MAX && relative.chars().all(is_plain)) {
        Some("") => String::new(),
        Some(_) => format!("-{readable}"),
        None => format!("-{readable}--{}", hex::encode(&Sha256::digest(name)[..4])),
    }
}

impl Source<'_> {
    fn error(&self, problem: &str, remedy: &str) -> CliError {
        let LocalMount { place, name, .. } = self.first;
        CliError::hinted(format!("{place}: {name} {problem}; nothing was changed"), remedy.replace("PATH", name))
    }

    /// What an earlier deploy made of it.
    fn earlier(&self, deployed: &Deployed) -> Option<MountChoice> {
        // As `swarm stack deploy` leaves it. The node may have data there.
        let is_on_host = |mount: &services::Mount| mount.source == self.first.path && !mount.read_only;
        if let Some(record) = &self.record {
            Some(record.choice)
        } else if deployed.files(&self.first.name).is_some() {
            Some(MountChoice::Files)
        } else if deployed.mounts().any(|mount| mount.source == self.data_volume) {
            Some(MountChoice::Volume)
        } else if deployed.mounts().any(is_on_host) {
            Some(MountChoice::Host)
        } else if deployed.has_data(&self.files_volume) && !deployed.has_data(&self.data_volume) {
            Some(MountChoice::Files)
        } else {
            deployed.volumes.contains_key(&self.data_volume).then_some(MountChoice::Volume)
        }
    }

    /// What it becomes, and why.
    fn choose(&self, deployed: &Deployed, checkout: &Checkout) -> Result<(MountChoice, &'static str)> {
        let earlier = self.earlier(deployed).filter(|earlier| {
            // A file that was forgotten at the first deploy. Nothing can have used the directory in its place.
            *earlier != MountChoice::Volume || self.found != Found::File || deployed.has_data(&self.data_volume)
        });
        let (choice, reason) = match (self.first.choice, earlier, self.found) {
            (Some(choice), _, _) => (choice, "x-mounts"),
            (None, Some(choice), _) => (choice, "as deployed before"),
            // Files from here must not get among the live data: an old write-ahead log would corrupt a database.
            (None, None, Found::Directory)
                if checkout.is_moving_in && self.is_mounted_writable && !checkout.has_tracked_files(&self.path) =>
            {
                (MountChoice::Volume, "copied from Docker")
            }
            (None, None, Found::Absent) => (MountChoice::Volume, "absent here"),
            (None, None, Found::Empty) => (MountChoice::Volume, "empty here"),
            (None, None, Found::Database) => (MountChoice::Volume, "holds a database here"),
            (None, None, _) if self.first.name.starts_with('~') => {
                let remedy =
                    "to upload it, add \"x-mounts: {PATH: files}\"; or choose volume, or host for the node's own";
                return Err(self.error("is in your home directory, which is not uploaded by default", remedy));
            }
            (None, None, Found::Ignored) if self.is_written => (MountChoice::Volume, "ignored by git"),
            (None, None, Found::Ignored | Found::File | Found::Directory) => (MountChoice::Files, ""),
        };
        match (choice, self.found) {
            (MountChoice::Files, Found::Absent) if deployed.files(&self.first.name).is_none() => Err(self.error(
                "is to be uploaded, and does not exist here",
                "restore it, or create it empty; what containers have written there is kept",
            )),
            (MountChoice::Volume, Found::File) => Err(self.error(
                "is a file, and a volume is a directory",
                "add \"x-mounts: {PATH: files}\"; what containers write to the file is kept",
            )),
            (MountChoice::Host, _) if !self.first.path.starts_with('/') => {
                Err(self.error("is not a path of a Linux node", "write the node's absolute path in the mount"))
            }
            (MountChoice::Host, _)
                if self.first.choice.is_none() && !deployed.mounts().any(|it| it.source == self.first.path) =>
            {
                let problem =
                    format!("is a path of the node, and from this checkout it would be another: {}", self.first.path);
                Err(self.error(&problem, "write the absolute path that \"swarm service inspect\" shows in the mount"))
            }
            _ => Ok((choice, reason)),
        }
    }

    /// Warns if the checkout may lack tracked files here. Fails if that would make the path a volume, since later deploys
    /// keep that choice.
    fn check_tracked_files(
        &self,
        choice: MountChoice,
        checkout: &Checkout,
        deployed: &Deployed,
    ) -> Result<Option<Warning>> {
        let is_new_volume =
            choice == MountChoice::Volume && self.first.choice.is_none() && self.earlier(deployed).is_none();
        if let Some(error) = checkout.repository.failure().filter(|_| is_new_volume && self.found == Found::Ignored) {
            let problem = format!("is ignored, and git cannot tell whether it tracks files there: {error}");
            return Err(
                self.error(&problem, "make git work in this checkout, or add \"x-mounts: {PATH: volume}\", or files")
            );
        }
        let Some(module) = checkout.repository.empty_submodule(&self.path)? else { return Ok(None) };
        let problem = format!("lacks the files of submodule {module}");
        let remedy = "run \"git submodule update --init --recursive\", and then \"swarm deploy\"";
        if is_new_volume {
            return Err(self.error(&problem, remedy));
        }
        Ok((choice == MountChoice::Files).then(|| {
            WarningCode::NotUploaded.with(format!("{}: {} {problem}; {remedy}", self.first.place, self.first.name))
        }))
    }

    fn import_command(&self) -> String {
        let path = &self.first.name;
        let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "._-/~".contains(c));
        let path = if is_plain { path.clone() } else { format!("'{}'", path.replace('\'', "'\\''")) };
        format!("tar -C {path} -c . | swarm volume import {}", self.data_volume)
    }

    /// Fails if a database on the server itself would be passed over for a new, empty volume.
    fn check_local_database(&self, choice: MountChoice, checkout: &Checkout, deployed: &Deployed) -> Result<()> {
        let is_new = choice == MountChoice::Volume && self.first.choice.is_none() && self.earlier(deployed).is_none();
        let has_database = || match self.found {
            Found::Database => true,
            Found::Ignored => is_or_holds_database(&self.path),
            Found::Absent | Found::File | Found::Empty | Found::Directory => false,
        };
        if !is_new || !checkout.is_on_server || checkout.is_moving_in || !has_database() {
            return Ok(());
        }
        let remedy = format!(
            "to keep the data, stop what uses it and run \"{}\", or move a Docker project in with --from; to start \
             empty, add \"x-mounts: {{PATH: volume}}\"",
            self.import_command()
        );
        Err(self.error("holds a database on this server, and the service would start with an empty volume", &remedy))
    }

    fn warning(&self, choice: MountChoice, deployed: &Deployed) -> Option<Warning> {
        let LocalMount { place, name, target, .. } = self.first;
        let looks_like_a_file =
            || [name, target].iter().all(|it| Path::new(it).extension().is_some_and(|it| it != "d"));
        let problem = match self.found {
            Found::Absent if choice == MountChoice::Files => {
                return Some(
                    WarningCode::FileKept
                        .with(format!("{place}: {name} does not exist here, so the deployed version stays")),
                );
            }
            _ if choice != MountChoice::Volume || self.first.choice.is_some() => return None,
            Found::Absent if looks_like_a_file() => "does not exist, so the container gets an empty directory",
            Found::Directory | Found::Ignored | Found::Database if !deployed.has_data(&self.data_volume) => {
                let command = self.import_command();
                &format!("is a volume, so its content here is not uploaded; \"{command}\" fills it while it is unused")
            }
            Found::Directory | Found::Ignored | Found::Database => "is a volume, so its content here is not uploaded",
            Found::Absent | Found::Empty | Found::File => return None,
        };
        // Files that git does not ignore were probably added for the containers, so those are named each time.
        let is_settled = matches!(self.found, Found::Ignored | Found::Database) && self.earlier(deployed).is_some();
        let code = if is_settled { WarningCode::MountAsBefore } else { WarningCode::NotUploaded };
        Some(code.with(format!(
            "{place}: {name} {problem}; to choose, set \"x-mounts: {{{name}: volume}}\", or files, or host"
        )))
    }
}

/// What the mounts from the project have become.
#[derive(Debug, Default)]
pub struct Plan {
    /// To be uploaded.
    pub bundles: Vec<Bundle>,
    pub warnings: Vec<Warning>,
    /// What containers would see under Compose and do not here.
    pub left_out: BTreeSet<String>,
    /// The ignored paths that are left out of mounts which are deployed for the first time.
    pub undecided: BTreeSet<String>,
    /// By service and target: the path in the project, and what it is now.
    pub outcomes: BTreeMap<(String, String), (String, String)>,
}

fn container<'a>(stack: &'a mut Stack, service: &str) -> Option<&'a mut ContainerSpec> {
    stack.services.iter_mut().find(|it| it.spec.name == service).map(|it| &mut it.spec.task.container)
}

fn add_record(stack: &mut Stack, local: &LocalMount, record: &ProjectMount) {
    let service = stack.services.iter_mut().find(|it| it.spec.name == local.service);
    if let Some(compose) = service.and_then(|it| it.spec.compose.as_mut()) {
        let (source, target) = (local.name.clone(), local.target.clone());
        Arc::make_mut(compose).mounts.push(ProjectMount { source, target, ..*record });
    }
}

fn is_writable(stack: &Stack, local: &LocalMount) -> bool {
    let service = stack.services.iter().filter(|service| service.spec.name == local.service);
    service.flat_map(|it| &it.spec.task.container.mounts).any(|mount| mount.target == local.target && !mount.read_only)
}

/// A mount of a directory above another mounted path. Under Compose, its service sees that path through it.
struct Enclosing<'a> {
    outer: &'a LocalMount,
    is_writable: bool,
    /// The mount that gives that service the same path here.
    nested: LocalMount,
    /// The service has no mount at that target.
    is_free: bool,
}

fn enclosing<'a>(stack: &Stack, all: &'a [LocalMount], inner: &LocalMount) -> Vec<Enclosing<'a>> {
    let enclosing = |outer: &'a LocalMount| {
        let below = Path::new(&inner.path).strip_prefix(&outer.path).ok()?.to_str()?.replace('\\', "/");
        let target = clean_path(&format!("{}/{below}", outer.target));
        let mounts = &stack.services.iter().find(|it| it.spec.name == outer.service)?.spec.task.container.mounts;
        let is_free = mounts.iter().all(|mount| clean_path(&mount.target) != target);
        let nested = LocalMount { service: outer.service.clone(), target, ..inner.clone() };
        Some(Enclosing { outer, is_writable: is_writable(stack, outer), nested, is_free })
    };
    all.iter().filter(|outer| outer.name != inner.name).filter_map(enclosing).collect()
}

/// A path, what it becomes, and its mounts.
struct Decision<'a> {
    source: Source<'a>,
    choice: MountChoice,
    reason: &'static str,
    mounts: Vec<LocalMount>,
    enclosing: Vec<Enclosing<'a>>,
}

impl Decision<'_> {
    fn volume(&self, deployed: &Deployed) -> Option<&String> {
        match self.choice {
            MountChoice::Host => None,
            MountChoice::Volume => Some(&self.source.data_volume),
            MountChoice::Files => {
                Some(&self.source.files_volume).filter(|it| self.source.is_written || deployed.has_data(it))
            }
        }
    }

    /// What to record of it, but for the source and the target.
    fn record(&self, stack: &Stack, checkout: &Checkout, deployed: &Deployed) -> std::io::Result<ProjectMount> {
        let Self { source, choice, mounts, .. } = self;
        if let Some(record) = source.record.clone().filter(|record| record.choice == *choice) {
            return Ok(record);
        }
        // Root needs a capability to write to another user's files.
        let mut users = stack.services.iter().filter(|it| mounts.iter().any(|local| local.service == it.spec.name));
        let needs_root = users.any(|it| {
            let overrides = |caps: &[String]| caps.iter().any(|cap| cap == "ALL" || cap.ends_with("DAC_OVERRIDE"));
            overrides(&it.spec.task.container.cap_drop) && !overrides(&it.spec.task.container.cap_add)
        });
        // Files that are deployed already keep the owner that their containers know.
        let is_new = source.found != Found::Absent
            && (*choice == MountChoice::Volume || deployed.files(&source.first.name).is_none());
        let baseline = Baseline::of(&checkout.repository)?;
        let Attributes { mode, uid, gid } = match (choice, baseline.owner()) {
            (MountChoice::Volume, _) if is_new && !needs_root => baseline.of_volume(&source.path)?,
            (MountChoice::Files, (uid, gid)) if is_new && !needs_root => Attributes { mode: 0, uid, gid },
            (MountChoice::Volume | MountChoice::Files | MountChoice::Host, _) => Attributes::default(),
        };
        Ok(ProjectMount { choice: *choice, uid, gid, mode, ..ProjectMount::default() })
    }

    /// If these are writable files, the mount that another service lacks to see the writes through an uploaded directory.
    fn unshared(&self, all: &[Self]) -> Option<&LocalMount> {
        let is_uploaded = |outer: &LocalMount| {
            all.iter().any(|it| it.source.first.name == outer.name && it.choice == MountChoice::Files)
        };
        let is_other = |outer: &LocalMount| self.mounts.iter().all(|own| own.service != outer.service);
        let above = self.enclosing.iter().find(|it| it.is_free && is_uploaded(it.outer) && is_other(it.outer))?;
        (self.choice == MountChoice::Files && self.source.is_mounted_writable).then_some(&above.nested)
    }

    /// Returns the mounts that share this directory with the services that mount one above it, and the writes that it
    /// leaves out.
    /// Fails if a new mount would hide what containers have written.
    fn nest(
        &self,
        all: &[Self],
        deployed: &Deployed,
        warnings: &mut Vec<Warning>,
    ) -> Result<(Vec<LocalMount>, Option<String>)> {
        let (mut added, mut unseen) = (Vec::new(), None);
        let (LocalMount { place, name, .. }, is_volume) = (self.source.first, self.choice == MountChoice::Volume);
        for Enclosing { outer, is_writable, nested, is_free } in &self.enclosing {
            let Some(above) = all.iter().find(|it| it.source.first.name == outer.name) else { continue };
            let (Some(volume), false) = (above.volume(deployed), self.source.found == Found::File) else { continue };
            // A database's volume would bind every service that mounts the source tree to its node.
            let is_wanted = !self.source.is_mounted_writable || above.choice == MountChoice::Volume;
            let is_shared = *is_free && *is_writable && is_volume && is_wanted;
            let is_new = match deployed.has_target(&nested.service, &nested.target) {
                Some(has_target) => !has_target,
                None => is_volume && self.source.earlier(deployed).is_none(),
            };
            if (is_shared || !is_free) && is_new && deployed.has_data(volume) {
                let problem = format!("would hide what containers may have written to it in volume {volume}");
                if self.source.first.choice.is_none() {
                    let choice = if is_volume { "volume" } else { "files" };
                    let remedy = format!(
                        "save {} of {} with \"swarm cp\" if it has data, then add \"x-mounts: {{PATH: {choice}}}\"",
                        nested.target, nested.service
                    );
                    return Err(self.source.error(&problem, &remedy));
                }
                warnings.push(
                    WarningCode::DataApart.with(format!("{place}: {name} {}", problem.replace("would hide", "hides"))),
                );
            }
            if is_shared {
                added.push(nested.clone());
            } else if *is_free && above.choice == MountChoice::Volume {
                let (service, outer) = (&outer.service, &outer.name);
                warnings.push(
                    WarningCode::DataApart
                        .with(format!("{place}: {name} is apart from {outer}, so {service} does not see it there")),
                );
            } else if *is_free && *is_writable && !self.source.is_mounted_writable {
                unseen = Some(format!("what {} writes to {}", outer.service, nested.target));
            }
        }
        Ok((added, unseen))
    }
}

/// Replaces the stack's mounts from the project. It changes nothing in the cluster.
pub fn plan(stack: &mut Stack, checkout: &Checkout, deployed: &Deployed) -> Result<Plan> {
    let (all, mut plan) = (stack.local_mounts.clone(), Plan::default());
    let mut by_name: BTreeMap<&str, Vec<LocalMount>> = BTreeMap::new();
    all.iter().for_each(|local| by_name.entry(&local.name).or_default().push(local.clone()));
    let mut decided = Vec::new();
    for (name, mounts) in by_name {
        let Some(first) = all.iter().find(|local| local.name == name) else { continue };
        let volume = |kind: &str| {
            let key = format!("{kind}{}", slug(name));
            stack.volume_names.get(&key).cloned().unwrap_or_else(|| format!("{}_{key}", stack.name))
        };
        let is_mounted_writable = mounts.iter().any(|local| is_writable(stack, local));
        let mut source = Source {
            first,
            path: PathBuf::from(&first.path),
            found: Found::Absent,
            record: deployed.record(name)?,
            is_partly_tracked: false,
            is_mounted_writable,
            is_written: is_mounted_writable,
            data_volume: volume("dir"),
            files_volume: volume("files"),
        };
        if first.choice != Some(MountChoice::Host) {
            let remedy = "to mount the node's own path instead, add \"x-mounts: {PATH: host}\"";
            let located = checkout.locate(&source.path);
            (source.path, source.found) =
                located.map_err(|error| source.error(&format!("cannot be read: {error}"), remedy))?;
        }
        let enclosing = enclosing(stack, &all, first);
        source.is_written |= source.found == Found::Ignored && enclosing.iter().any(|it| it.is_free && it.is_writable);
        let is_data = source.found == Found::Database || source.found == Found::Ignored && source.is_written;
        if is_data && checkout.has_tracked_files(&source.path) {
            (source.found, source.is_partly_tracked) = (Found::Directory, true);
        }
        let (choice, reason) = source.choose(deployed, checkout)?;
        plan.warnings.extend(source.check_tracked_files(choice, checkout, deployed)?);
        source.check_local_database(choice, checkout, deployed)?;
        plan.warnings.extend(source.warning(choice, deployed).filter(|_| !checkout.is_moving_in));
        decided.push(Decision { source, choice, reason, mounts, enclosing });
    }
    let apart = decided.iter().filter(|decision| decision.choice != MountChoice::Files);
    let apart: Vec<&Path> = apart.map(|decision| Path::new(&decision.source.first.path)).collect();
    let mut incomplete = Vec::new();
    let mut ignored: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for decision @ Decision { source, choice, reason, mounts, .. } in &decided {
        let ((added, unseen), volume) =
            (decision.nest(&decided, deployed, &mut plan.warnings)?, decision.volume(deployed));
        // Files that an earlier release has uploaded get no record until they change.
        let mut is_recorded = true;
        let (outcome, files) = match (choice, deployed.files(&source.first.name)) {
            (MountChoice::Host, _) => (format!("{} on the node ({reason})", source.first.path), None),
            (MountChoice::Volume, _) => (format!("volume {} ({reason})", source.data_volume), None),
            (MountChoice::Files, Some(files)) if source.found == Found::Absent => {
                is_recorded = source.record.is_some();
                let files = [files.image.clone(), files.file.clone()];
                ("the files that were uploaded before".to_owned(), Some(files))
            }
            (MountChoice::Files, files) => {
                let prefix = format!("{}/", source.first.name);
                let accepted = deployed.ignored_files().chain(checkout.accepted.clone());
                let included =
                    accepted.filter_map(|name| Some(source.path.join(name.strip_prefix(&prefix)?))).collect();
                let exceptions = Exceptions { apart: &apart, included, with_journals: false };
                let packing = upload::Packing { checkout, source, stack: &stack.name, exceptions };
                let (mut bundle, style) =
                    packing.bundle(files.map(|files| files.image.as_str()), deployed, &mut plan.warnings)?;
                is_recorded = style == Style::Current;
                // What containers have written stays, and moving in brings the data from the old host.
                let is_replaced = volume.is_some_and(|name| checkout.is_moving_in || deployed.has_data(name));
                if !is_replaced && files.is_none_or(|files| files.image != bundle.reference()) {
                    upload::check_databases(source, &bundle)?;
                }
                let is_new = files.is_none() && !is_replaced && source.first.choice.is_none();
                if is_new && checkout.is_on_server && source.is_mounted_writable {
                    upload::check_left_out(source, &bundle)?;
                }
                // They come from the old host.
                if checkout.is_moving_in && source.is_mounted_writable {
                    (bundle.contents.missed, bundle.contents.optional) = Default::default();
                }
                let missed = &bundle.contents.missed;
                let paths: Vec<String> = missed.iter().map(|name| format!("{prefix}{name}")).collect();
                let kept =
                    if volume.is_some_and(|it| deployed.has_data(it)) { " (a copy in the cluster stays)" } else { "" };
                plan.left_out.extend((!paths.is_empty()).then(|| abridged(&paths) + kept));
                let optional = bundle.contents.optional.iter().filter(|_| files.is_none());
                plan.undecided.extend(optional.map(|name| format!("{prefix}{name}")));
                incomplete.extend(
                    (source.first.choice.is_none() && !missed.is_empty()).then(|| (source.first, missed.clone())),
                );
                let own = upload::ignored_files(source, &bundle, deployed)?;
                mounts.iter().for_each(|local| ignored.entry(&local.service).or_default().extend(own.clone()));
                let described = (upload::describe(&bundle, volume), Some([bundle.reference(), bundle.file.clone()]));
                plan.bundles.push(bundle);
                described
            }
        };
        let note = unseen.as_ref().map(|writes| format!("; not {writes}")).unwrap_or_default();
        plan.left_out.extend(unseen.map(|writes| format!("{writes}, in {}", source.first.name)));
        let record =
            decision.record(stack, checkout, deployed).map_err(|error| CliError::file("read", &source.path, &error))?;
        for local in mounts.iter().chain(&added) {
            if is_recorded {
                add_record(stack, local, &record);
            }
            let row = (local.name.clone(), format!("{outcome}{note}"));
            plan.outcomes.insert((local.service.clone(), local.target.clone()), row);
            if *choice != MountChoice::Host {
                replace(stack, local, volume, files.clone());
            }
        }
    }
    for spec in stack.services.iter_mut().map(|service| &mut service.spec) {
        let names = ignored.get(spec.name.as_str()).filter(|names| !names.is_empty());
        spec.labels.extend(names.map(|names| (LABEL_IGNORED_FILES.to_owned(), json!(names).to_string())));
    }
    // The summary's "Left out" names them at every deploy.
    let is_settled = incomplete.iter().all(|(mount, _)| deployed.files(&mount.name).is_some());
    let code = if is_settled { WarningCode::MountAsBefore } else { WarningCode::NotUploaded };
    plan.warnings.extend(warnings::omission(code, &incomplete));
    plan.warnings
        .extend(warnings::unshared_writes(&decided.iter().filter_map(|it| it.unshared(&decided)).collect::<Vec<_>>()));
    plan.warnings.extend(checkout.repository.failure().map(|error| {
        WarningCode::NotUploaded.with(format!(
            "committed files keep this checkout's modes, and are left out if they match a .gitignore pattern, because \
             git cannot list them: {error}"
        ))
    }));
    Ok(plan)
}

/// `files` are the image and the file of a [`FilesMount`].
fn replace(stack: &mut Stack, local: &LocalMount, volume: Option<&String>, files: Option<[String; 2]>) {
    let labels = [(LABEL_NAMESPACE, &stack.name), (LABEL_PROJECT_PATH, &local.name.replace("{{", "{ {"))];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.clone())).into();
    let Some(container) = container(stack, &local.service) else { return };
    let old = container.mounts.extract_if(.., |mount| mount.target == local.target).last();
    let (target, file) = (local.target.clone(), files.as_ref().map(|[_, file]| file.clone()).unwrap_or_default());
    if let Some(name) = volume.cloned() {
        let (driver, driver_options) = Default::default();
        let source = MountSource::Volume { name, driver, driver_options, labels, no_copy: true, subpath: file };
        container.mounts.push(Mount {
            target: target.clone(),
            source,
            read_only: old.is_some_and(|old| old.read_only),
        });
    }
    if let Some([image, file]) = files {
        container.files.push(FilesMount { source: local.name.clone(), target, image, file });
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
