//! Deploys a copy of another stack that cannot be taken for the original, or write to its data.

use super::{Deployed, Deployment, Refused, history};
use crate::backup::restore::copy::Original;
use crate::control::Refusal;
use crate::model::*;
use crate::store::{Change, Object, View};
use crate::{ConfigId, NetworkId, SecretId, StackId, feature, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Proxies that watch the Docker socket would send the original's requests to the copy.
const PROXY_LABELS: [&str; 2] = ["traefik.", "caddy"];
pub const STACK_LABELS: [&str; 2] = [LABEL_NAMESPACE, "com.docker.compose.project"];

/// The network of the services that would have none, and so would get a way to the outside.
const FALLBACK_NETWORK: &str = "isolated";

/// What the part `name` of the stack `from` is called in its copy `to`.
pub fn copied_name(from: &str, to: &str, name: &str) -> String {
    format!("{to}_{}", name.strip_prefix(from).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name))
}

struct Copier<'a> {
    from: &'a str,
    to: String,
    /// Their names in the original.
    services: BTreeSet<String>,
    /// By what they are in the original. Services that have other networks are taken off those.
    networks: BTreeMap<NetworkId, NetworkId>,
    secrets: BTreeMap<SecretId, SecretId>,
    configs: BTreeMap<ConfigId, ConfigId>,
    /// The volumes and host paths that get a volume of their own. The copy may read others.
    private: BTreeSet<String>,
    outbound: Outbound,
    warnings: &'a mut Vec<String>,
}

impl Deployment {
    /// Deploys the original without its routes, ports, scheduled jobs, backups and shared networks.
    pub fn copy(
        mut self,
        &Original { view, name: from, revision, services, restored, skipped }: &Original<'_>,
        outbound: Outbound,
        warnings: &mut Vec<String>,
        id: &mut dyn FnMut() -> u128,
    ) -> Result<Deployed, Refused> {
        if !self.before.services.is_empty() {
            return Err(Refusal::Exists(format!("stack {} exists; choose another name for --as", self.name)).into());
        }
        let original = revision.cloned().unwrap_or_else(|| history::present(view, from));
        let of_stack = services.iter().copied().filter(|service| stack_of(&service.spec.labels) == Some(from));
        let (jobs, services): (Vec<_>, Vec<_>) = of_stack.partition(|service| service.spec.schedule.is_some());
        if services.is_empty() {
            return Err(Refusal::NotNow(format!("{from} is not a stack with services, so it cannot be copied")).into());
        }
        warnings.extend(jobs.iter().map(|job| format!("the scheduled job {} is not copied", job.spec.name)));
        let mounts = services.iter().flat_map(|service| service.task_spec().container.mounts);
        let written = mounts.filter(|mount| !mount.read_only).filter_map(|mount| data_of(&mount));
        let mut copier = Copier {
            from,
            to: self.name.clone(),
            services: services.iter().map(|service| service.spec.name.clone()).collect(),
            networks: BTreeMap::new(),
            secrets: BTreeMap::new(),
            configs: BTreeMap::new(),
            private: written.chain(restored.iter().cloned()).collect(),
            outbound,
            warnings,
        };
        self.copy_parts(view, &original, &mut copier, id)?;
        let mut specs: Vec<ServiceSpec> = services.iter().map(|service| copier.service(service)).collect();
        for spec in &mut specs {
            spec.no_backup.extend((feature::level(view) >= 5).then(|| ServiceSpec::ALL_DATA.to_owned()));
            if outbound == Outbound::Blocked && spec.task.networks.is_empty() && spec.task.network_of.is_empty() {
                spec.task.networks.extend(self.fallback_network(id)?.map(NetworkTarget::on));
            }
        }
        self.services(specs, id)?;
        let mut deployed = self.finish("", StackId(id()))?;
        for change in deployed.txns.iter_mut().flat_map(|txn| &mut txn.changes) {
            let Change::Create(Object::Service(new)) = change else { continue };
            let Some(old) = services.iter().find(|old| copier.name(&old.spec.name) == new.spec.name) else { continue };
            let new = Arc::make_mut(new);
            new.one_shot.skipped = skipped.contains(&old.spec.name).then_some(new.spec_version);
        }
        Ok(deployed)
    }

    fn fallback_network(&mut self, id: &mut dyn FnMut() -> u128) -> Result<Option<NetworkId>, Refused> {
        let name = format!("{}_{FALLBACK_NETWORK}", self.name);
        let labels = Labels::from([(LABEL_NAMESPACE.to_owned(), self.name.clone())]);
        self.copied_network(NetworkSpec { name, labels, internal: true, ..NetworkSpec::default() }, NetworkId(id()))
    }

    fn copied_network(&mut self, spec: NetworkSpec, id: NetworkId) -> Result<Option<NetworkId>, Refused> {
        let name = spec.name.clone();
        // One that an earlier copy has left would stay as it is.
        if self.view().network_by_name(&name).is_some_and(|left| left.spec.internal != spec.internal) {
            return Err(
                Refusal::Exists(format!("network {name} exists; remove it, or choose another name for --as")).into()
            );
        }
        self.network(spec, id)?;
        Ok(self.view().network_by_name(&name).map(|network| network.id))
    }

    fn copy_parts(
        &mut self,
        view: &View,
        original: &StackRevision,
        copier: &mut Copier<'_>,
        id: &mut dyn FnMut() -> u128,
    ) -> Result<(), Refused> {
        for network in &original.networks {
            // Any other kind puts the copy on the original's LAN.
            let is_private =
                |spec: &&NetworkSpec| matches!(spec.driver, NetworkDriver::Overlay | NetworkDriver::Bridge);
            let Some(old) = network.own.as_ref().filter(is_private) else {
                copier.warnings.push(format!("the copy is not on the network {}", network.name));
                continue;
            };
            let (name, labels, policy) =
                (copier.name(&old.name), copier.labels(&old.labels), copier.policy(old.policy.clone()));
            let mut new = NetworkSpec { name, labels, policy, ipam: Vec::new(), ..old.clone() };
            if copier.outbound == Outbound::Blocked {
                new.internal = true;
                new.driver_options.remove(ROUTED_OPTION);
            }
            copier.networks.extend(self.copied_network(new, NetworkId(id()))?.map(|new| (network.id, new)));
        }
        for content in &original.contents {
            let (name, labels) = (copier.name(&content.name), copier.labels(&content.labels));
            match content.content.content {
                ContentId::Secret(old) => {
                    let Some(secret) = view.secret(old) else { continue };
                    // The data expects the password of its time.
                    let secret = secret.at(content.content.version).unwrap_or_else(|| Arc::clone(secret));
                    self.secret(SecretSpec { name: name.clone(), labels, ..secret.spec.clone() }, SecretId(id()))?;
                    copier.secrets.extend(self.view().secret_by_name(&name).map(|new| (old, new.id)));
                }
                ContentId::Config(old) => {
                    let Some(config) = view.config(old) else { continue };
                    let config = config.at(content.content.version).unwrap_or_else(|| Arc::clone(config));
                    self.config(ConfigSpec { name: name.clone(), labels, ..config.spec.clone() }, ConfigId(id()))?;
                    copier.configs.extend(self.view().config_by_name(&name).map(|new| (old, new.id)));
                }
            }
        }
        Ok(())
    }
}

/// The volume or the host path that has the mount's data.
fn data_of(mount: &Mount) -> Option<String> {
    mount.source.volume_name().map(str::to_owned).or_else(|| spec::host_path(mount))
}

impl Copier<'_> {
    fn name(&self, name: &str) -> String {
        copied_name(self.from, &self.to, name)
    }

    /// Leaves the names of other stacks' services as they are.
    fn rename_service(&self, name: &mut String) {
        if self.services.contains(name) {
            *name = self.name(name);
        }
    }

    fn labels(&self, labels: &Labels) -> Labels {
        let kept = labels.iter().filter(|(key, _)| !PROXY_LABELS.iter().any(|start| key.starts_with(start)));
        kept.map(|(key, value)| {
            (key.clone(), if STACK_LABELS.contains(&key.as_str()) { &self.to } else { value }.clone())
        })
        .collect()
    }

    fn policy(&self, mut policy: Option<Policy>) -> Option<Policy> {
        let rules = policy.iter_mut().flat_map(|policy| &mut policy.allow);
        for party in rules.flat_map(|rule| rule.from.iter_mut().chain(&mut rule.to)) {
            if let Party::Service(name) = party {
                self.rename_service(name);
            }
        }
        policy
    }

    fn service(&mut self, service: &Service) -> ServiceSpec {
        let old = &*service.spec;
        let mut new = ServiceSpec {
            labels: self.labels(&old.labels),
            task: service.task_spec(),
            endpoint: EndpointSpec {
                ports: Vec::new(),
                routes: Vec::new(),
                policy: self.policy(old.endpoint.policy.clone()),
                ..old.endpoint.clone()
            },
            depends_on: old.depends_on.iter().filter(|it| self.services.contains(&it.service)).cloned().collect(),
            compose: old.compose.clone(),
            deadline: old.deadline,
            ..ServiceSpec::new(self.name(&old.name), old.mode.clone(), ContainerSpec::default())
        };
        if let (ServiceMode::Replicated { replicas }, Some(wanted)) = (&mut new.mode, service.wanted_replicas()) {
            *replicas = wanted.max(u64::from(service.wakes()));
        }
        new.depends_on.iter_mut().for_each(|dependency| self.rename_service(&mut dependency.service));
        if let Some(compose) = new.compose.as_mut().map(Arc::make_mut) {
            compose.container_name.clear();
            compose.volumes_from.iter_mut().for_each(|name| self.rename_service(name));
        }
        let task = &mut new.task;
        task.standby = None;
        task.network_of =
            if self.services.contains(&task.network_of) { self.name(&task.network_of) } else { String::new() };
        task.networks.retain_mut(|network| {
            let Some(target) = self.networks.get(&network.target) else { return false };
            (network.target, network.address, network.address6) = (*target, None, None);
            // Its clients may be configured with its full name.
            network.aliases.extend(Some(old.name.clone()).filter(|name| !network.aliases.contains(name)));
            true
        });
        let container = &mut task.container;
        container.labels = self.labels(&container.labels);
        container.mounts = std::mem::take(&mut container.mounts).into_iter().filter_map(|it| self.mount(it)).collect();
        for secret in container.secrets.iter_mut().filter(|it| self.secrets.contains_key(&it.id)) {
            (secret.id, secret.name, secret.version) = (self.secrets[&secret.id], self.name(&secret.name), 0);
        }
        for config in container.configs.iter_mut().filter(|it| self.configs.contains_key(&it.id)) {
            (config.id, config.name, config.version) = (self.configs[&config.id], self.name(&config.name), 0);
        }
        new
    }

    fn mount(&mut self, mut mount: Mount) -> Option<Mount> {
        let data = data_of(&mount).filter(|data| self.private.contains(data));
        let mut warn = |warning: String| self.warnings.extend(Some(warning).filter(|it| !self.warnings.contains(it)));
        match (&mut mount.source, data) {
            (MountSource::Bind { path, .. }, _) if is_docker_socket(path) || is_node_socket(path) => {
                warn(format!("the copy does not get the socket {path}"));
                return None;
            }
            (MountSource::Bind { .. }, None) => mount.read_only = true,
            (MountSource::Bind { .. }, Some(path)) => {
                warn(format!("the copy gets an empty volume in place of the host path {path}"));
                let name = kept_volume_name("host", &path).unwrap_or_default().replace(".{{.Task.Slot}}", "");
                mount.source = MountSource::volume(&if name.is_empty() { name } else { self.name(&name) });
            }
            (MountSource::Volume { name, driver, driver_options, labels, .. }, Some(_)) => {
                if !driver_options.is_empty() || !matches!(driver.as_str(), "" | "local") {
                    warn(format!("the copy gets an empty local volume in place of the storage of volume {name}"));
                }
                (*name, *labels) = (self.name(name), self.labels(labels));
                labels.insert(LABEL_NAMESPACE.to_owned(), self.to.clone());
                (*driver, *driver_options) = Default::default();
            }
            // An anonymous volume may stand for a path or a share too.
            (MountSource::Volume { driver_options, .. }, None) => mount.read_only |= !driver_options.is_empty(),
            (MountSource::Tmpfs { .. }, _) => {}
        }
        Some(mount)
    }
}
