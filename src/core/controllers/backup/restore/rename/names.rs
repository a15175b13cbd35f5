//! Gives the specs of a stack, and its record, the names that a deploy under its new name would give them.

use crate::control::STACK_LABELS;
use crate::model::*;
use crate::store::View;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Names {
    /// Only its two names are set.
    pub rename: StackRename,
    /// The names of the stack's services, also of those that only a revision has.
    services: BTreeSet<String>,
    /// The volumes that it mounts and does not declare. They keep their names, even with the stack's prefix.
    external: BTreeSet<String>,
    /// The IDs of its secrets and configs.
    contents: BTreeSet<ContentId>,
}

impl Names {
    pub fn new(view: &View, from: &str, to: &str) -> Self {
        let is_own = |labels: &Labels| stack_of(labels) == Some(from);
        let revisions = view.stack_by_name(from).map_or(&[][..], |record| &record.revisions);
        let present = view.services().map(|service| &service.spec).filter(|spec| is_own(&spec.labels));
        let specs: Vec<&Arc<ServiceSpec>> =
            present.chain(revisions.iter().flat_map(|revision| &revision.services)).collect();
        let removed = view.removed_project(from).into_iter().flat_map(|project| &project.services);

        let secrets =
            view.secrets().filter(|secret| is_own(&secret.spec.labels)).map(|secret| ContentId::Secret(secret.id));
        let configs =
            view.configs().filter(|config| is_own(&config.spec.labels)).map(|config| ContentId::Config(config.id));

        // A volume that has been declared as external since counts as external in all revisions, and the reverse.
        let mut seen = BTreeSet::new();
        let mounts = specs.iter().flat_map(|spec| spec.task.container.mounts.iter().map(move |mount| (spec, mount)));
        let external = mounts.filter_map(|(spec, mount)| {
            let name = mount.source.volume_name().filter(|name| seen.insert(*name))?;
            (!is_declared(spec, mount)).then(|| name.to_owned())
        });
        Self {
            rename: StackRename { from: from.to_owned(), to: to.to_owned(), ..StackRename::default() },
            external: external.collect(),
            services: specs
                .iter()
                .map(|spec| spec.name.clone())
                .chain(removed.map(|service| service.name.clone()))
                .collect(),
            contents: secrets.chain(configs).collect(),
        }
    }

    /// `name` may be a template.
    pub fn volume(&self, name: &str) -> String {
        let is_it = |external: &String| {
            external.split_once("{{").map_or(external == name, |(start, _)| name.starts_with(start))
        };
        if self.external.iter().any(is_it) { name.to_owned() } else { self.rename.new_name(name) }
    }

    pub fn has_service(&self, name: &str) -> bool {
        self.services.contains(name)
    }

    /// Leaves the names of other stacks' services as they are.
    pub fn service(&self, name: &mut String) {
        if self.has_service(name) {
            *name = self.rename.new_name(name);
        }
    }

    pub fn stack(&self, name: &mut String) {
        if *name == self.rename.from {
            name.clone_from(&self.rename.to);
        }
    }

    /// For a network, a secret or a config of the stack.
    pub fn part(&self, name: &mut String, labels: &mut Labels) {
        *name = self.rename.new_name(name);
        self.labels(labels);
    }

    fn labels(&self, labels: &mut Labels) {
        labels
            .iter_mut()
            .filter(|(key, _)| STACK_LABELS.contains(&key.as_str()))
            .for_each(|(_, value)| self.stack(value));
    }

    pub fn network(&self, spec: &mut NetworkSpec) {
        self.part(&mut spec.name, &mut spec.labels);
        named_by_policy(&mut spec.policy).for_each(|name| self.service(name));
    }

    pub fn spec(&self, shared: &mut Arc<ServiceSpec>) {
        let spec = Arc::make_mut(shared);
        // Outside a project, clients are often configured with the full name. It works until the next deploy.
        for network in spec.task.networks.iter_mut().filter(|_| spec.compose.is_none()) {
            network.aliases.extend(Some(spec.name.clone()).filter(|name| !network.aliases.contains(name)));
        }
        self.service(&mut spec.name);
        self.labels(&mut spec.labels);
        named_by(spec).for_each(|name| self.service(name));
        for volume in spec.backups.iter_mut().map(|policy| &mut policy.volume).chain(&mut spec.no_backup) {
            *volume = self.volume(volume);
        }
        self.container(&mut spec.task.container);
    }

    fn container(&self, container: &mut ContainerSpec) {
        self.labels(&mut container.labels);
        for mount in &mut container.mounts {
            if let MountSource::Volume { name, labels, .. } = &mut mount.source {
                *name = self.volume(name);
                self.labels(labels);
            }
        }
        for secret in
            container.secrets.iter_mut().filter(|secret| self.contents.contains(&ContentId::Secret(secret.id)))
        {
            secret.name = self.rename.new_name(&secret.name);
        }
        for config in
            container.configs.iter_mut().filter(|config| self.contents.contains(&ContentId::Config(config.id)))
        {
            config.name = self.rename.new_name(&config.name);
        }
    }

    pub fn record(&self, record: &mut Stack) {
        self.stack(&mut record.name);
        record.outcome_only_since = None;
        record.revisions.iter_mut().for_each(|revision| self.revision(revision));
        for guard in &mut record.kept_guards {
            self.service(&mut guard.service);
            if matches!(guard.kind, GuardKind::Backup | GuardKind::Standby) {
                guard.object = self.volume(&guard.object);
            }
        }
        for checkpoint in &mut record.checkpoints {
            checkpoint.completed.iter_mut().for_each(|name| self.service(name));
            checkpoint.volumes.iter_mut().for_each(|volume| volume.name = self.volume(&volume.name));
        }
        for name in record.source.iter_mut().flat_map(|source| &mut source.internal_networks) {
            *name = self.rename.new_name(name);
        }
    }

    /// Names without the prefix stay, so each list is sorted again.
    fn revision(&self, revision: &mut StackRevision) {
        revision.services.iter_mut().for_each(|spec| self.spec(spec));
        revision.services.sort_by(|one, other| one.name.cmp(&other.name));
        for network in &mut revision.networks {
            if let Some(own) = &mut network.own {
                self.network(own);
                network.name.clone_from(&own.name);
            }
        }
        revision.networks.sort_by(|one, other| one.name.cmp(&other.name));
        revision.contents.iter_mut().for_each(|content| self.part(&mut content.name, &mut content.labels));
        revision.contents.sort_by(|one, other| one.name.cmp(&other.name));
        self.sorted_services(&mut revision.free_replicas);
        if let Some(release) = &mut revision.release {
            self.sorted_services(&mut release.services);
            release.failure.iter_mut().for_each(|failure| self.service(&mut failure.service));
        }
    }

    fn sorted_services(&self, names: &mut [String]) {
        names.iter_mut().for_each(|name| self.service(name));
        names.sort();
    }

    pub fn removed_project(&self, project: &mut RemovedProject) {
        self.stack(&mut project.stack);
        for service in &mut project.services {
            self.service(&mut service.name);
            self.container(&mut service.container);
            named_by_routes(&mut service.routes).for_each(|name| self.service(name));
        }
        project.services.sort_by(|one, other| one.name.cmp(&other.name));
    }
}

/// Whether the stack has named the mount's volume itself: for a key of its file, a directory of its project, or its image.
fn is_declared(spec: &ServiceSpec, mount: &Mount) -> bool {
    let MountSource::Volume { name, labels, .. } = &mount.source else { return false };
    let of_project = spec.compose.iter().flat_map(|compose| &compose.mounts).any(|own| own.target == mount.target);
    stack_of(labels).is_some() || of_project || kept_volume_name(&spec.name, &mount.target).as_ref() == Some(name)
}

/// The services that a spec names.
pub(super) fn named_by(spec: &mut ServiceSpec) -> impl Iterator<Item = &mut String> {
    let dependencies = spec.depends_on.iter_mut().map(|dependency| &mut dependency.service);
    let lenders = spec.compose.iter_mut().flat_map(|compose| &mut Arc::make_mut(compose).volumes_from);
    let of_endpoint = named_by_policy(&mut spec.endpoint.policy).chain(named_by_routes(&mut spec.endpoint.routes));
    dependencies.chain(lenders).chain(of_endpoint).chain([&mut spec.task.network_of])
}

fn named_by_routes(routes: &mut [Route]) -> impl Iterator<Item = &mut String> {
    routes.iter_mut().flat_map(|route| &mut route.options.forward_auth).map(|auth| &mut auth.service)
}

pub(super) fn named_by_policy(policy: &mut Option<Policy>) -> impl Iterator<Item = &mut String> {
    let rules = policy.iter_mut().flat_map(|policy| &mut policy.allow);
    rules.flat_map(|rule| rule.from.iter_mut().chain(&mut rule.to)).filter_map(|party| match party {
        Party::Service(name) => Some(name),
        Party::Subnet(_) => None,
    })
}
