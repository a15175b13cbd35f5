//! Would a cluster take this stack? It is made in an empty one, in memory, before anything is made in the real one:
//! what is refused for itself, or because two parts of the stack clash, is an error with a place in the file,
//! and nothing is left half made.
//!
//! Called by `stack` when every part is right by itself.

use super::context::Context;
use super::fields::locate;
use super::interpolate::join;
use super::stack::{Lookup, Stack};
use super::value::{Entry, Node, Pos, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_model::control::{Refusal, create_config, create_network, create_secret, predefined_networks};
use swarm_model::model::{ConfigSpec, InterfaceConfig, MountSource, NetworkDriver, NetworkSpec, SecretSpec};
use swarm_model::store::{Change, Object, Store, Txn, View};
use swarm_model::{ConfigId, NetworkId, SecretId, Sensitive, ServiceId, WallTime};

const NOW: WallTime = WallTime(0);

struct Rehearsal<'a, 'c> {
    context: &'a mut Context<'c>,
    store: Store,
    /// Ids and log indexes are drawn from it.
    next: u64,
}

struct Names(View);

impl Lookup for Names {
    fn network(&self, name: &str) -> Option<NetworkId> {
        self.0.network_by_name(name).map(|network| network.id)
    }

    fn secret(&self, name: &str) -> Option<SecretId> {
        self.0.secret_by_name(name).map(|secret| secret.id)
    }

    fn config(&self, name: &str) -> Option<ConfigId> {
        self.0.config_by_name(name).map(|config| config.id)
    }
}

/// Makes `stack` in an empty cluster and reports what is refused.
pub(crate) fn rehearse(context: &mut Context<'_>, stack: &Stack) {
    let mut rehearsal = Rehearsal { context, store: Store::new(), next: 0 };
    rehearsal.networks(stack);
    rehearsal.contents(stack);
    // One wrong object would make each of its users wrong too.
    if !rehearsal.context.report.failed() {
        rehearsal.services(stack);
    }
}

impl Rehearsal<'_, '_> {
    fn id(&mut self) -> u128 {
        self.next += 1;
        u128::from(self.next)
    }

    /// Why it is refused.
    fn refusal(&mut self, made: Result<Txn, Refusal>) -> Option<String> {
        self.next += 1;
        match made {
            Ok(txn) => self.store.apply(self.next, 1, &txn).err().map(|conflict| conflict.to_string()),
            // The ids are those of the rehearsal and mean nothing to anyone.
            Err(refusal) => {
                let ids = (1..=self.next).map(|id| format!(" ({})", ServiceId(u128::from(id))));
                Some(ids.fold(refusal.to_string(), |message, id| message.replace(&id, "")))
            }
        }
    }

    /// Reports a refusal at the key that it is about; `path` is that of the object.
    fn make(&mut self, made: Result<Txn, Refusal>, (pos, path): (Pos, String)) {
        let Some(failure) = self.refusal(made) else { return };
        let (section, key) = path.split_once('.').unwrap_or((&path, ""));
        let declared = self.context.root.get(section).and_then(|members| members.as_map()?.entry(key));
        let implied = Entry { key: key.to_owned(), pos, node: Node::new(pos, Value::Null) };
        let (pos, path, message) = locate(section, declared.unwrap_or(&implied), &failure);
        self.context.report.error(pos, &path, message);
    }

    /// Where each final name of a section is declared.
    fn places(&self, section: &str) -> BTreeMap<String, (Pos, String)> {
        let entries = self.context.root.get(section).map_or(&[][..], Node::entries).iter();
        let place = |key: &str, pos| (self.context.full_name(section, key), (pos, join(section, key)));
        entries.map(|entry| place(&entry.key, entry.pos)).collect()
    }

    fn networks(&mut self, stack: &Stack) {
        let places = self.places("networks");
        let existing = stack.external_networks.iter();
        let existing = existing.map(|name| NetworkSpec { name: name.clone(), ..NetworkSpec::default() });
        for spec in existing.chain(stack.networks.iter().cloned()) {
            let undeclared = || (self.context.root.pos, join("networks", &spec.name));
            let place = places.get(&spec.name).cloned().unwrap_or_else(undeclared);
            if stack.external_networks.contains(&spec.name) && spec.name == "bridge" {
                let message = "the bridge network is local to one host; use an overlay network for services";
                self.context.report.error(place.0, &place.1, message);
                continue;
            }
            let key = place.1.strip_prefix("networks.").unwrap_or_default();
            if let Some(entry) = self.context.root.get("networks").and_then(|networks| networks.as_map()?.entry(key)) {
                for warning in swarm_model::spec::ignored_in_network(&spec) {
                    let (pos, path, message) = locate("networks", entry, &warning.note.message);
                    self.context.report.warn(warning.code, pos, &path, message);
                }
            }
            let id = NetworkId(self.id());
            let made = match predefined_networks([id; 3]).into_iter().find(|network| network.spec.name == spec.name) {
                Some(there) if stack.external_networks.contains(&spec.name) => {
                    Ok(Txn { changes: vec![Change::Create(Object::Network(Arc::new(there)))], ..Txn::default() })
                }
                Some(_) | None => create_network(&self.store.view(), spec, id, NOW),
            };
            self.make(made, place);
        }
    }

    fn contents(&mut self, stack: &Stack) {
        let top = (self.context.root.pos, String::new());
        let places = self.places("secrets");
        // Contents of what exists already do not matter; this one is valid for every use.
        let content = format!("user:$apr1$${:.<22}", "").into_bytes();
        let existing = |name: &String| (name.clone(), Default::default(), content.clone());
        let external = stack.external_secrets.iter().map(existing);
        let external = external.map(|(name, labels, data)| SecretSpec {
            name,
            labels,
            data: Sensitive::new(data),
            templated: false,
        });
        for spec in external.chain(stack.secrets.iter().cloned()) {
            let place = places.get(&spec.name).unwrap_or(&top).clone();
            let id = SecretId(self.id());
            let made = create_secret(&self.store.view(), spec, id, NOW);
            self.make(made, place);
        }
        let places = self.places("configs");
        let external = stack.external_configs.iter().map(existing);
        let external = external.map(|(name, labels, data)| ConfigSpec { name, labels, data, templated: false });
        for spec in external.chain(stack.configs.iter().cloned()) {
            let place = places.get(&spec.name).unwrap_or(&top).clone();
            let id = ConfigId(self.id());
            let made = create_config(&self.store.view(), spec, id, NOW);
            self.make(made, place);
        }
    }

    fn services(&mut self, stack: &Stack) {
        let entries = self.context.root.get("services").map_or(&[][..], Node::entries).iter();
        let name = |key: &str| self.context.service_name(key);
        let places: BTreeMap<String, (Pos, String)> =
            entries.map(|entry| (name(&entry.key), (entry.pos, join("services", &entry.key)))).collect();
        for service in &stack.services {
            let place =
                places.get(&service.spec.name).cloned().unwrap_or((self.context.root.pos, "services".to_owned()));
            match service.resolve(&Names(self.store.view())) {
                Ok(mut spec) => {
                    // They have been checked, and their targets exist only in the real cluster.
                    spec.backups.clear();
                    // The caller replaces these mounts, and their paths may be Windows paths.
                    let local = stack.local_mounts.iter().filter(|local| local.service == spec.name);
                    let targets: BTreeSet<&String> = local.map(|local| &local.target).collect();
                    for mount in spec.task.container.mounts.iter_mut().filter(|mount| targets.contains(&mount.target)) {
                        if let MountSource::Bind { path, .. } = &mut mount.source {
                            "/local".clone_into(path);
                        }
                    }
                    let key = place.1.strip_prefix("services.").unwrap_or_default();
                    if let Some(entry) = self.context.root.get("services").and_then(|all| all.as_map()?.entry(key)) {
                        let mut warnings = swarm_model::spec::ignored_in_service(&spec);
                        for (at, to) in spec.task.networks.iter().enumerate() {
                            let interface = InterfaceConfig::of_options(&to.driver_options);
                            warnings.extend(
                                interface
                                    .warnings()
                                    .map(|warning| warning.code.with(format!("TaskTemplate.Networks[{at}].{warning}"))),
                            );
                        }
                        for warning in warnings {
                            let (pos, path, message) = locate("services", entry, &warning.note.message);
                            self.context.report.warn(warning.code, pos, &path, message);
                        }
                    }
                    // Only the cluster knows the ports of its proxy.
                    if stack.services.iter().any(|service| !service.spec.endpoint.routes.is_empty()) {
                        let contested = spec.endpoint.ports.iter_mut().filter(|port| port.is_http_port());
                        contested.for_each(|port| port.published_port = 0);
                    }
                    let id = ServiceId(self.id());
                    let view = self.store.view();
                    let alone = swarm_model::spec::service(&spec);
                    // What subnet a network has that exists already is for the cluster to know.
                    for (to, on) in spec.task.networks.iter_mut().zip(&service.networks) {
                        let is_overlay =
                            view.network(to.target).is_some_and(|n| n.spec.driver == NetworkDriver::Overlay);
                        if is_overlay && stack.external_networks.contains(&on.network) {
                            (to.address, to.address6) = (None, None);
                        }
                    }
                    let made = alone.and_then(|()| swarm_model::control::new_service::create(&view, spec, id, NOW));
                    self.make(made, place);
                }
                Err(unknown) => self.context.report.error(place.0, &place.1, unknown.to_string()),
            }
        }
    }
}
