//! Plans a restore: which snapshots and images it takes, where they go, and what it cannot bring back.

use super::services::{affected, affected_by, is_updating, members};
use super::{revision, undo};
use crate::backup::choice::{Catalog, Choice, Wanted};
use crate::backup::log::replay;
use crate::backup::snapshot::Snapshot;
use crate::backup::writer::Whose;
use crate::backup::{Location, Subject, checkpoint, coverage, find_target, recovery, revision_of, subjects};
use crate::image::kept;
use crate::model::*;
use crate::spec::Refusal;
use crate::store::View;
use crate::unit::{Unit, owner_of};
use crate::volume_move::plan::candidates;
use crate::{NodeId, WallTime, copies, volume};
use std::collections::{BTreeMap, BTreeSet};

/// Of one run. A last one says how many were left out.
const WARNINGS_MAX: usize = 100;

/// A snapshot for a volume, and the name of its target.
pub type Chosen = BTreeMap<String, (String, Snapshot)>;

/// The volumes that an order is about, by stack and target.
struct Survey<'a> {
    view: &'a View,
    order: &'a RestoreOrder,
    whose: Whose,
    volumes: BTreeMap<&'a str, BTreeMap<&'a str, BTreeSet<String>>>,
    frozen: BTreeMap<&'a str, Vec<BTreeSet<String>>>,
    targets: Vec<&'a BackupTarget>,
}

/// Fails if the order names a target that does not exist, or the cluster has none.
pub fn check(view: &View, order: &RestoreOrder) -> Result<(), Refusal> {
    Survey::new(view, order).map(drop)
}

/// The repositories that [`plan`] reads. More may show once these are in `catalog`.
pub fn repositories(view: &View, order: &RestoreOrder, catalog: &Catalog) -> Vec<Location> {
    if order.checkpoint.is_some() || order.is_rename {
        return Vec::new();
    }
    let Ok(survey) = Survey::new(view, order) else { return Vec::new() };
    let wanted = survey.volumes.keys().flat_map(|stack| survey.wanted(stack));
    let mut all: Vec<Location> = wanted.flat_map(|(_, wanted)| wanted.repositories(catalog)).collect();
    if order.scope.is_recovery() && !recovery::lost_images(view).is_empty() {
        all.extend(survey.targets.iter().map(|target| Location::of_volume(&target.access, "")));
    }
    all
}

/// Fills in the run's stacks and images. A recovery lists what it cannot restore, and any other restore is refused.
pub fn plan(view: &View, run: &mut RestoreRun, catalog: &Catalog) -> Result<(), Refusal> {
    let order = run.order.clone();
    if order.scope.is_recovery() {
        Survey::new(view, &order)?.recovery(&members(view), catalog, run);
    } else if let Some(number) = order.checkpoint {
        undo::plan(view, run, number)?;
    } else {
        let (name, (services, chosen)) = (&order.stack, of_stack(view, &order, catalog, &mut run.warnings)?);
        if let Some(service) = services.iter().find(|it| is_updating(view, it)) {
            return Err(Refusal::NotNow(format!(
                "service {} is in the middle of an update; wait for it, or run \"swarm stack rollback {name}\" first",
                service.spec.name
            )));
        }
        run.warnings.extend(recovery::check_standbys(view, &chosen, order.at.is_some())?);
        let unprotected = coverage::unprotected(view, |service| owner_of(service) == name);
        run.warnings
            .extend(unprotected.iter().map(|it| format!("{} has no backup and keeps its present data", it.describe())));
        run.stacks.push(stack(view, (name, &services), &order, &chosen, None, &mut run.warnings)?);
    }
    if let Some(more) = run.warnings.len().checked_sub(WARNINGS_MAX).filter(|more| *more > 0) {
        run.warnings.splice(WARNINGS_MAX.., [format!("{more} more warnings are left out")]);
    }
    run.is_planned = true;
    Ok(())
}

/// What older data in some volumes means for the completed services of their stacks.
#[derive(Debug, Default)]
pub struct Reruns {
    /// Repeats the migrations that are newer than the data.
    pub run: Option<RestoreRun>,
    /// About the services that are newer than the data and do not run again.
    pub warnings: Vec<String>,
}

/// For volumes that a user has named. Without a run, a move is enough, and it stops only the volumes' own tasks.
pub fn with_reruns(view: &View, chosen: &Chosen, node: NodeId, now: WallTime) -> Result<Reruns, Refusal> {
    let order = RestoreOrder { scope: RestoreScope::Volumes, ..RestoreOrder::default() };
    let mut found = Reruns::default();
    for (name, services) in stacks_using(view, |name| chosen.contains_key(name)) {
        let part = stack(view, (name, &services), &order, chosen, Some(node), &mut found.warnings)?;
        if found.run.is_none() && !part.reruns.is_empty() {
            let run = super::new_run(view, order.clone(), now)?;
            found.run = Some(RestoreRun { stacks: vec![part], is_planned: true, ..run });
        }
    }
    Ok(found)
}

/// The stacks that mount one of the selected volumes, with their services.
fn stacks_using(view: &View, is_selected: impl Fn(&String) -> bool) -> impl Iterator<Item = (&str, Vec<&Service>)> {
    let uses = move |service: &&Service| coverage::volumes_of(view, service).keys().any(&is_selected);
    members(view).into_iter().filter(move |(_, services)| services.iter().any(&uses))
}

/// For volumes whose standby from the time `copied` is promoted. The run has no volumes of its own: the services that it
/// starts again wait for the promotion.
pub(crate) fn reruns_since(view: &View, names: &[String], copied: WallTime, now: WallTime) -> Reruns {
    let (scope, volumes) = (RestoreScope::Volumes, names.iter().map(|name| (name.as_str(), copied)).collect());
    let is_later = |service: &Service, copied: &WallTime| {
        view.tasks_of_service(service.id)
            .any(|task| task.status.state == TaskState::Complete && task.ended >= Some(*copied))
    };
    // The stack's other volumes may have been promoted a moment ago.
    let is_planned = |service: &String| {
        let mut stacks = view.restores().iter().flat_map(|run| &run.stacks);
        stacks.any(|stack| stack.step < RestoreStep::Starting && stack.reruns.contains(service))
    };
    let mut warnings = Vec::new();
    let stacks = stacks_using(view, |name| names.contains(name)).map(|(name, services)| {
        let found = affected_by(view, &services, scope, &volumes, is_later, |_, _| false);
        warnings.extend(found.warnings());
        StackRestore { name: name.to_owned(), held: found.held, reruns: found.reruns, ..StackRestore::default() }
    });
    let stacks: Vec<_> = stacks.filter(|stack| !stack.reruns.iter().all(is_planned)).collect();
    let run = (!stacks.is_empty()).then(|| RestoreRun {
        stacks,
        is_planned: true,
        ..super::next_run(view, RestoreOrder { scope, ..RestoreOrder::default() }, now)
    });
    Reruns { run, warnings }
}

/// The services of the order's stack, and the snapshots of all its volumes.
pub(super) fn of_stack<'a>(
    view: &'a View,
    order: &RestoreOrder,
    catalog: &Catalog,
    warnings: &mut Vec<String>,
) -> Result<(Vec<&'a Service>, Chosen), Refusal> {
    let name = &order.stack;
    let services = members(view)
        .remove(name.as_str())
        .ok_or_else(|| super::no_such_stack(view, name, "if it was removed, deploy it again and then restore it"))?;
    let chosen = match order.checkpoint {
        Some(number) => undo::chosen(view, name, checkpoint::find(view, name, number)?),
        None => Survey::new(view, order)?.whole_stack(catalog, warnings)?,
    };
    Ok((services, chosen))
}

/// The part of a run that restores these volumes of one stack, on `node` or else where their tasks can run.
fn stack(
    view: &View,
    (name, services): (&str, &[&Service]),
    order: &RestoreOrder,
    chosen: &Chosen,
    node: Option<NodeId>,
    warnings: &mut Vec<String>,
) -> Result<StackRestore, Refusal> {
    let snapshots = chosen.iter().map(|(volume, (_, snapshot))| (volume.as_str(), Some(snapshot))).collect();
    let found = affected(view, services, order.scope, &whose(view, order)?, &snapshots);
    warnings.extend(found.warnings());
    let volumes = volumes(view, chosen, |group| node.or_else(|| recovery::destination(view, group)))?;
    Ok(StackRestore {
        name: name.to_owned(),
        volumes,
        held: found.held,
        reruns: found.reruns,
        ..StackRestore::default()
    })
}

pub(super) fn whose(view: &View, order: &RestoreOrder) -> Result<Whose, Refusal> {
    let cluster = view.cluster().ok_or_else(|| Refusal::NotNow("the cluster is being created".to_owned()))?;
    Ok(Whose::of(cluster, &order.from))
}

/// Volumes that a task mounts together go to one node: the `preferred` one for them, or else any that takes tasks.
pub(super) fn volumes(
    view: &View,
    chosen: &Chosen,
    preferred: impl Fn(&[String]) -> Option<NodeId>,
) -> Result<Vec<VolumeRestore>, Refusal> {
    let restore = |(name, (target, snapshot)): (&String, &(String, Snapshot))| {
        let group =
            view.volume_by_name(name).map_or_else(|| vec![name.clone()], |record| Unit::tied_to(view, record).names);
        let any = || view.nodes().map(|node| node.id).find(|node| volume::obstacle(view, *node).is_none());
        let node = preferred(&group).or_else(|| candidates(view, &group).first().copied()).or_else(any);
        Ok(VolumeRestore {
            name: name.clone(),
            node: node.ok_or_else(|| {
                Refusal::NotNow(format!("no node can take volume {name}: all are down, paused or drained"))
            })?,
            source: RestoreSource {
                target: target.clone(),
                volume: snapshot.repository(name).to_owned(),
                snapshot: snapshot.id.clone(),
                replay_until: snapshot.replay_until(),
                ..RestoreSource::default()
            },
            time: snapshot.time,
            size_bytes: snapshot.size_bytes,
            lineage: 0,
            kept_as: String::new(),
            kept_on: None,
            is_downloaded: false,
        })
    };
    chosen.iter().map(restore).collect()
}

/// For a volume whose snapshots are the output of a command.
pub fn dump_remedy(volume: &str) -> String {
    format!(
        "the backup of volume {volume} is the output of its command; run \"swarm volume restore --as {volume}-dump \
         {volume}\" first, then \"swarm volume release {volume}\" if its disk is lost, which starts its tasks without \
         its data, and load the file dump from there"
    )
}

impl<'a> Survey<'a> {
    fn new(view: &'a View, order: &'a RestoreOrder) -> Result<Self, Refusal> {
        let named =
            Some(&order.target).filter(|name| !name.is_empty()).map(|name| find_target(view, name)).transpose()?;
        let mut targets: Vec<&BackupTarget> = view.backup_targets().map(|target| &**target).collect();
        targets.retain(|target| order.scope == RestoreScope::Cluster || named.is_none_or(|it| it.id == target.id));
        targets.sort_by_key(|target| target.name != order.target);
        if targets.is_empty() {
            return Err(Refusal::NotFound(
                "the cluster has no backup target; see \"swarm backup target create\"".to_owned(),
            ));
        }
        let (all, mut volumes, mut seen) =
            (subjects(view), BTreeMap::<_, BTreeMap<_, BTreeSet<_>>>::new(), BTreeSet::new());
        for subject in targets.iter().flat_map(|target| all.values().filter(|it| it.target.id == target.id)) {
            let Some(stack) = subject.unit() else { continue };
            let is_wanted = match order.scope.is_recovery() {
                true => view
                    .volume_by_name(&subject.volume)
                    .is_some_and(|it| recovery::is_lost(view, it) && !copies::has_newer_standby(view, it)),
                false => stack == order.stack,
            };
            if is_wanted && seen.insert(&subject.volume) {
                volumes
                    .entry(stack)
                    .or_default()
                    .entry(subject.target.name.as_str())
                    .or_default()
                    .insert(subject.volume.clone());
            }
        }
        let frozen = targets.iter().map(|it| (it.name.as_str(), recovery::frozen_together(view, it.id))).collect();
        Ok(Self { view, order, whose: whose(view, order)?, volumes, frozen, targets })
    }

    fn wanted(&self, stack: &str) -> Vec<(&'a str, Wanted<'_>)> {
        let of_target = |target: &&'a BackupTarget| {
            let (name, access) = (target.name.as_str(), &target.access);
            let volumes = self.volumes.get(stack)?.get(name)?.clone();
            let frozen = self.frozen.get(name)?.iter().filter(|set| !set.is_disjoint(&volumes)).cloned().collect();
            Some((name, Wanted { access, volumes, frozen, whose: &self.whose, at: self.order.at }))
        };
        self.targets.iter().filter_map(of_target).collect()
    }

    /// Such a volume needs no snapshot, because any node can get its project files again.
    fn is_unwritten(&self, name: &str) -> bool {
        self.view.volume_by_name(name).is_some_and(|record| copies::is_unwritten(self.view, record))
    }

    /// The snapshots, and why each of the other volumes has none. None is taken without those that were frozen with it.
    fn choose(
        &self,
        stack: &str,
        catalog: &Catalog,
        warnings: &mut Vec<String>,
    ) -> Result<(Chosen, BTreeMap<String, String>), String> {
        let (mut chosen, mut left) = (Chosen::new(), BTreeMap::new());
        for (target, wanted) in self.wanted(stack) {
            let mut choice = wanted.choose(catalog)?;
            replay::extend(self.view, &wanted, catalog, &mut choice)?;
            let Choice { mut snapshots, mut missing, warnings: notes, doubts, others } = choice;
            if !self.order.scope.is_recovery() {
                doubts.into_iter().next().map_or(Ok(()), Err)?;
                warnings.extend(
                    others
                        .iter()
                        .map(|name| format!("volume {name} is in the backup but not in use, and is not restored")),
                );
            }
            missing.extend(
                snapshots.extract_if(.., |_, one| one.is_dump()).map(|(name, _)| (name.clone(), dump_remedy(&name))),
            );
            let at = self.order.at.map(|at| format!("--at {} ", at.rfc3339())).unwrap_or_default();
            let restorable = Vec::from_iter(snapshots.keys().map(String::as_str)).join(" ");
            for set in &wanted.frozen {
                let Some(other) = set.iter().find(|name| !snapshots.contains_key(*name) && !self.is_unwritten(name))
                else {
                    continue;
                };
                let is_intact = !wanted.volumes.contains(other);
                for (name, _) in snapshots.extract_if(.., |name, _| set.contains(name)) {
                    let remedy = match is_intact {
                        true => format!("which is not lost; \"swarm stack restore {stack}\" restores both"),
                        false => format!(
                            "which has no such backup; \"swarm volume restore {at}{restorable}\" restores the rest without it"
                        ),
                    };
                    missing.insert(name.clone(), format!("volume {name} belongs together with {other}, {remedy}"));
                }
            }
            warnings.extend(notes);
            left.append(&mut missing);
            chosen.extend(snapshots.into_iter().map(|(name, snapshot)| (name, (target.to_owned(), snapshot))));
        }
        let revisions =
            chosen.values().filter_map(|(_, one)| revision::of_snapshot(self.view, stack, &self.whose, one));
        warnings.extend(self.other_revision(stack, &revisions.collect()));
        Ok((chosen, left))
    }

    /// `revisions` are those of the stack's volumes.
    fn other_revision(&self, stack: &str, revisions: &BTreeSet<u64>) -> Option<String> {
        let oldest = *revisions.first()?;
        let of_data = *revisions.last()?;
        let (present, record) = (revision_of(self.view, stack), self.view.stack_by_name(stack)?);
        let is_back = record.revisions.first()?.restores == Some(of_data);
        if of_data > present {
            return Some(format!(
                "the data of {stack} is from revision {of_data}, which is newer than its services; deploy it again"
            ));
        }
        if oldest < of_data {
            return Some(format!(
                "the volumes of {stack} were backed up at different times: the oldest data is from revision {oldest}, and the \
                 newest from revision {of_data}"
            ));
        }
        (of_data < present && !is_back && !self.order.scope.is_recovery() && self.order.copy.is_empty()).then(|| {
            format!(
                "the data of {stack} is from revision {of_data}, and its services stay at revision {present}; for that revision's \
                 code, run \"swarm stack rollback --to {of_data} {stack}\" before the restore"
            )
        })
    }

    fn whole_stack(&self, catalog: &Catalog, warnings: &mut Vec<String>) -> Result<Chosen, Refusal> {
        let name = &self.order.stack;
        let (chosen, missing) = self.choose(name, catalog, warnings).map_err(Refusal::NotNow)?;
        let is_dump = |it: &Subject<'_>| it.owner.is_some_and(|(_, policy)| policy.mode == BackupMode::Command);
        if let Some(dump) = subjects(self.view).values().find(|it| is_dump(it) && missing.contains_key(&it.volume)) {
            let others = Vec::from_iter(chosen.keys().map(String::as_str)).join(" ");
            let others =
                (!chosen.is_empty()).then(|| format!("; \"swarm volume restore {others}\" restores its other volumes"));
            let (others, why) = (others.unwrap_or_default(), &missing[&dump.volume]);
            return Err(Refusal::NotNow(format!("stack {name} cannot be restored as a whole: {why}{others}")));
        }
        // A volume may be younger than the time that is asked for. Anything else would mix old data with new.
        let first_use = |volume: &str| self.view.volume_by_name(volume).map(|record| record.meta.created.wall);
        let is_younger = |volume: &str| first_use(volume) > chosen.values().map(|(_, one)| one.time).max();
        if let Some((_, why)) =
            missing.iter().find(|(volume, _)| chosen.is_empty() || self.order.at.is_none() || !is_younger(volume))
        {
            return Err(Refusal::NotFound(why.clone()));
        }
        if chosen.is_empty() {
            return Err(Refusal::NotFound(format!(
                "stack {name} has no volume with a backup; see \"swarm backup ls\""
            )));
        }
        warnings.extend(
            missing.keys().map(|volume| format!("volume {volume} is newer than that backup and is not restored")),
        );
        Ok(chosen)
    }

    fn recovery(&self, members: &BTreeMap<&str, Vec<&Service>>, catalog: &Catalog, run: &mut RestoreRun) {
        let (view, lost_images) = (self.view, recovery::lost_images(self.view));
        let mut parts = Vec::new();
        for (name, services) in members {
            let (images, losses) = (images_of(view, services, &lost_images), self.losses(name, services));
            let is_concerned = self.volumes.contains_key(name) || !images.is_empty() || !losses.is_empty();
            if !is_concerned && self.order.scope != RestoreScope::Cluster {
                continue;
            }
            run.warnings.extend(losses);
            let planned = self.choose(name, catalog, &mut run.warnings).and_then(|(chosen, missing)| {
                let part = stack(view, (name, services), self.order, &chosen, None, &mut run.warnings);
                let errors =
                    missing.into_iter().filter(|(name, _)| !self.is_unwritten(name)).map(|(_, why)| why).collect();
                Ok(StackRestore { images, errors, ..part.map_err(|refusal| refusal.to_string())? })
            });
            let failed = |error| StackRestore {
                name: (*name).to_owned(),
                step: RestoreStep::Failed,
                errors: vec![error],
                ..StackRestore::default()
            };
            let is_public =
                services.iter().any(|it| !it.spec.endpoint.routes.is_empty() || !it.spec.endpoint.ports.is_empty());
            parts.push((is_public, planned.unwrap_or_else(failed)));
        }
        // What serves the outside comes first, and of that what is back soonest.
        parts.sort_by_cached_key(|(is_public, it)| {
            (!is_public, it.volumes.iter().map(|it| u128::from(it.size_bytes)).sum::<u128>())
        });
        run.stacks = parts.into_iter().map(|(_, part)| part).collect();
        for (name, image) in lost_images {
            match self.image(&name, &image.id, catalog) {
                Ok((target, snapshot)) => {
                    run.images.push(ImageRestore { name, id: image.id, target, snapshot, has_ended: false })
                }
                // Its registry may still have it. If not, its tasks say so.
                Err(why) if kept::find(view, &name).is_some() => {
                    tracing::warn!(name, why, "a private image is not restored")
                }
                Err(why) => run.errors.push(format!("cluster image {name} was not restored: {why}")),
            }
        }
        let first_user = |image: &ImageRestore| run.stacks.iter().position(|stack| stack.images.contains(&image.id));
        run.images.sort_by_cached_key(|image| first_user(image).unwrap_or(usize::MAX));
    }

    /// The target and the snapshot that have the image.
    fn image(&self, name: &str, id: &str, catalog: &Catalog) -> Result<(String, String), String> {
        let mut why = "it is not in the backup; upload it again".to_owned();
        for target in &self.targets {
            match catalog
                .get(&Location::of_volume(&target.access, ""))
                .map(|all| all.iter().find(|it| it.has_image(name, id)))
            {
                Ok(Some(snapshot)) => return Ok((target.name.clone(), snapshot.id.clone())),
                Ok(None) => {}
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// The stack's lost data that this restore does not bring back.
    fn losses(&self, stack: &str, services: &[&Service]) -> BTreeSet<String> {
        let view = self.view;
        let is_wanted = |name: &str| self.volumes.values().flat_map(BTreeMap::values).any(|set| set.contains(name));
        let mounted = services.iter().flat_map(|service| coverage::volumes_of(view, service).into_keys());
        let lost = mounted.filter(|name| {
            view.volume_by_name(name).is_some_and(|it| recovery::is_lost(view, it) && !copies::is_unwritten(view, it))
        });
        let place = if self.order.scope == RestoreScope::Lost && !self.order.target.is_empty() {
            format!("is not backed up to {}", self.order.target)
        } else {
            "has no backup".to_owned()
        };
        let volumes = lost.filter(|name| !is_wanted(name)).map(|name| {
            if view.volume_by_name(&name).is_some_and(|record| copies::has_newer_standby(view, record)) {
                return format!(
                    "volume {name} is not restored, because its standby is newer; run \"swarm volume promote {name}\""
                );
            }
            format!(
                "volume {name} is lost and {place}; \"swarm volume release {name}\" starts its tasks without its data"
            )
        });
        let directories = services.iter().filter_map(|service| {
            let (name, node) = (&service.spec.name, view.node_name(volume::lost_host(view, service)?));
            Some(format!(
                "service {name} of {stack} has a host directory on {node}, which has no backup; {}",
                volume::host_remedy(name)
            ))
        });
        volumes.chain(directories).collect()
    }
}

/// The IDs of the `lost` images that the present versions of these services use.
fn images_of(view: &View, services: &[&Service], lost: &[(String, PlatformImage)]) -> Vec<String> {
    let used = services.iter().flat_map(|service| service.spec.task.container.images());
    let platforms =
        used.filter_map(|reference| crate::image::resolve(view, reference)).flat_map(|(_, it)| &it.platforms);
    let private = services.iter().filter_map(|service| kept::find(view, &service.spec.task.container.image));
    let ids: BTreeSet<&String> =
        platforms.chain(private.flat_map(|record| record.contents())).map(|image| &image.id).collect();
    lost.iter().map(|(_, image)| &image.id).filter(|id| ids.contains(id)).cloned().collect()
}
