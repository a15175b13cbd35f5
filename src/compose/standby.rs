//! `x-standby` on a volume, or at the top level for all of them. It becomes part of the services that mount the volumes.

use super::accessors::{duration, flag, texts};
use super::context::Context;
use super::interpolate::join;
use super::stack::StackService;
use super::units;
use super::value::Node;
use std::collections::BTreeSet;
use swarm_model::model::{
    LABEL_PLACEMENT, MountSource, PLACEMENT_REPLACEABLE, ServiceSpec, StandbyPolicy, kept_volume_path,
};
use swarm_model::warning::{Warning, WarningCode};
use swarm_model::{database, spec};

const KEY: &str = "x-standby";

/// What the files ask for. Volumes have their names as in mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standbys {
    project: Option<StandbyPolicy>,
    except: BTreeSet<String>,
    volumes: Vec<(String, StandbyPolicy)>,
}

pub(crate) fn read(context: &mut Context<'_>) -> Standbys {
    let (root, mut found) = (context.root, Standbys::default());
    let name =
        |context: &Context<'_>, key: &str| context.full_name("volumes", key).replace(".SLOT-", ".{{.Task.Slot}}-");
    if let Some(node) = root.get(KEY) {
        found.project = policy(context, node, KEY);
        found.except = texts(node, "except").iter().map(|key| name(context, key)).collect();
    }
    for entry in root.get("volumes").map_or(&[][..], Node::entries) {
        let path = join(&join("volumes", &entry.key), KEY);
        let own = entry.node.get(KEY).and_then(|node| policy(context, node, &path));
        // A volume that only asks for other rounds must not keep the project from failing over.
        let failover_after = found.project.and_then(|project| project.failover_after);
        let own = own.map(|own| if own.is_automatic() { own } else { StandbyPolicy { failover_after, ..own } });
        found.volumes.extend(own.map(|policy| (name(context, &entry.key), policy)));
    }
    found
}

/// Removes a top-level `x-standby` that has no key of a policy. Files keep fragments for anchors under such keys, as for the
/// standby server of a database. Without an anchor it is probably a misspelt policy, and is refused.
pub(crate) fn remove_fragment(root: &mut Node, report: &mut super::report::Report) {
    let Some(node) = root.get(KEY).filter(|node| !node.is_reset()) else { return };
    let keys = ["every", "failover_after", "lossless", "auto_promote_within", "max_freeze", "max_rate", "except"];
    if keys.iter().any(|key| node.get(key).is_some()) {
        return;
    }
    let is_off = node.scalar_text().is_some_and(|text| text == "false");
    if report.anchored.contains(&node.pos) || is_off {
        let message = "it gives the project's volumes no standby, because it has no key such as failover_after";
        report.warn(WarningCode::Unprotected, node.pos, KEY, message);
    } else {
        report.error(
            node.pos,
            KEY,
            "expected settings such as {failover_after: 1m}; if it is for another tool, rename it",
        );
    }
    root.as_map_mut().and_then(|map| map.remove(KEY));
}

fn policy(context: &mut Context<'_>, node: &Node, path: &str) -> Option<StandbyPolicy> {
    let default = StandbyPolicy::default();
    let rate = |node: &Node| u64::try_from(units::bytes(&node.scalar_text()?)?).ok();
    let checked = node
        .get("max_rate")
        .map_or(Some(default.max_rate), rate)
        .ok_or("max_rate must be a size such as 50MB".to_owned())
        .and_then(|max_rate| {
            let policy = StandbyPolicy {
                every: duration(Some(node), "every").unwrap_or(default.every),
                auto_promote_within: duration(Some(node), "auto_promote_within"),
                max_freeze: duration(Some(node), "max_freeze").unwrap_or(default.max_freeze),
                max_rate,
                failover_after: duration(Some(node), "failover_after"),
                lossless: flag(node, "lossless"),
            };
            spec::standby_terms(policy).map(|()| policy)
        });
    checked.map_err(|why| context.report.error(node.pos, path, why)).ok()
}

impl Standbys {
    /// Gives each service its policy, once all volumes have their names. Returns the warnings.
    ///
    /// # Errors
    /// If a volume cannot have a standby, or a policy does not suit a service.
    pub fn attach(&self, services: &mut [StackService]) -> Result<Vec<Warning>, String> {
        let (mut specs, mut warnings): (Vec<&mut ServiceSpec>, _) =
            (services.iter_mut().map(|it| &mut it.spec).collect(), Vec::new());
        for (name, policy) in &self.volumes {
            let is_mounted =
                specs.iter().flat_map(|it| &it.task.container.mounts).any(|it| it.source.volume_name() == Some(name));
            match specs.iter_mut().find(|spec| owns(spec, name)) {
                Some(owner) => give(owner, *policy),
                None if is_mounted => {
                    return Err(format!(
                        "volume {name} has no single copy to keep a standby of; it must be a local volume without driver \
                         options or x-placement: any, and belong to one slot, or to a service whose replicas stay on one node"
                    ));
                }
                None => warnings.push(
                    WarningCode::Unprotected.with(format!("no service mounts volume {name}, so it has no standby")),
                ),
            }
        }
        let is_known = |name: &&String| {
            specs.iter().any(|spec| spec::is_opted_out(&spec.task.container, name).is_some() || owns(spec, name))
        };
        warnings.extend(self.except.iter().filter(|name| !is_known(name)).map(|name| {
            WarningCode::LikelyMistake.with(format!("except names the volume {name}, which no service mounts"))
        }));
        // A volume's own policy goes first, and holds for its whole group.
        spread(&mut specs);
        for spec in specs.iter_mut().filter(|spec| spec.task.standby.is_none() && self.is_covered(spec)) {
            spec.task.standby = self.project.filter(|_| unowned(spec).is_none());
        }
        spread(&mut specs);
        self.choose_lossless(&mut specs)?;
        for spec in specs.iter().filter(|it| self.project.is_some() && it.task.standby.is_none() && self.is_covered(it))
        {
            let service = &spec.name;
            warnings.extend(unowned(spec).map(|name| {
                WarningCode::Unprotected.with(format!(
                    "{service} has no standby, because each node of its replicas has its own volume {name}"
                ))
            }));
        }
        for spec in specs.iter().filter(|spec| spec.task.standby.is_some()) {
            let (service, container) = (&spec.name, &spec.task.container);
            spec::standby(spec)
                .and_then(|()| database::check_lossless(spec))
                .map_err(|why| format!("service {service}: {why}"))?;
            warnings.extend(spec::placed_sources(container).filter(|name| self.except.contains(*name)).map(|name| {
                WarningCode::SettingIgnored.with(format!("volume {name} is copied despite except, because {service} needs all its volumes; if it is a cache, give it x-placement: any"))
            }));
            warnings.extend(spec::host_paths(container).filter(|(mount, _)| !mount.read_only).map(|(_, path)| {
                WarningCode::Unprotected.with(format!(
                    "the host directory {path} of {service} has no standby; mount it with :ro, or use a volume"
                ))
            }));
        }
        Ok(warnings)
    }

    /// Leaves `lossless` on the servers that it is meant for. [`database::check_lossless`] then refuses those of other engines.
    fn choose_lossless(&self, specs: &mut [&mut ServiceSpec]) -> Result<(), String> {
        let is_for_project = self.project.is_some_and(|policy| policy.lossless);
        let mut named: BTreeSet<String> = BTreeSet::new();
        for (name, _) in self.volumes.iter().filter(|(_, policy)| policy.lossless) {
            let has_data = |spec: &&&mut ServiceSpec| {
                database::directories(&spec.task.container).any(|(mount, _)| mount.source.volume_name() == Some(name))
            };
            let server = specs.iter().filter(has_data).find(|spec| database::is_database(&spec.task.container));
            let server = server.ok_or_else(|| {
                format!("lossless works only for PostgreSQL, and volume {name} is no database's data directory")
            })?;
            named.insert(server.name.clone());
        }
        let mut is_used = false;
        for spec in specs {
            let has_lasting_data =
                database::server_of(&spec.task.container).is_some_and(|engine| !engine.may_be_cache());
            if let Some(policy) = &mut spec.task.standby {
                policy.lossless = named.contains(&spec.name) || is_for_project && has_lasting_data;
                is_used |= policy.lossless;
            }
        }
        if is_for_project && !is_used {
            return Err(
                "lossless works only for PostgreSQL, and no PostgreSQL service has a standby; remove it".to_owned()
            );
        }
        Ok(())
    }

    /// Whether the project's policy is for this service. Which volumes an image declares is not known yet.
    fn is_covered(&self, spec: &ServiceSpec) -> bool {
        let container = &spec.task.container;
        let is_replaceable = container.mounts.iter().any(|mount| {
            matches!(&mount.source, MountSource::Volume { labels, .. } if labels.get(LABEL_PLACEMENT).is_some_and(|it| it == PLACEMENT_REPLACEABLE))
        });
        let has_wanted = spec::written_sources(container).any(|name| !self.except.contains(name));
        let has_excepted =
            self.except.iter().any(|name| spec::is_opted_out(container, name).is_some() || owns(spec, name));
        !spec.mode.is_global()
            && !is_replaceable
            && (has_wanted || container.keep_data && !has_excepted && !spec.task.autonomous)
    }
}

fn owns(spec: &ServiceSpec, name: &str) -> bool {
    let is_stopped = spec.mode == swarm_model::model::ServiceMode::Replicated { replicas: 0 };
    swarm_model::spec::owned_sources(spec).chain(swarm_model::spec::shared_sources(spec)).any(|own| own == name)
        || is_stopped && spec::is_opted_out(&spec.task.container, name) == Some(false)
        || spec.task.container.keep_data && kept_volume_path(&spec.name, &name.replace("{{.Task.Slot}}", "1")).is_some()
}

/// A volume that the service writes to, if it owns none. A lease would stop such a service, and protect nothing.
fn unowned(spec: &ServiceSpec) -> Option<&str> {
    let container = &spec.task.container;
    spec::written_sources(container).next().filter(|_| !spec::placed_sources(container).any(|name| owns(spec, name)))
}

fn give(spec: &mut ServiceSpec, policy: StandbyPolicy) {
    spec.task.standby = Some(spec.task.standby.map_or(policy, |own| own.merge(policy)));
}

/// Services that share a volume or a pod are promoted together, so each of them needs the lease.
fn spread(specs: &mut [&mut ServiceSpec]) {
    let mut left: Vec<usize> = (0..specs.len()).collect();
    while let Some(from) = left.pop() {
        let Some(policy) = specs[from].task.standby else { continue };
        for to in 0..specs.len() {
            let before = specs[to].task.standby;
            if !specs[to].mode.is_global() && are_linked(specs[from], specs[to]) {
                give(specs[to], policy);
            }
            left.extend((specs[to].task.standby != before).then_some(to));
        }
    }
}

fn are_linked(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one.task.network_of == other.name
        || other.task.network_of == one.name
        || spec::placed_sources(&one.task.container)
            .any(|name| spec::is_opted_out(&other.task.container, name) == Some(false))
}
