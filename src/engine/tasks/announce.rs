//! The events that accompany a container's creation, start, health checks and exit, with Docker's attributes and in its
//! order.

use super::{Check, Events, LocalEngine, Notes, probe};
use runtime::spec::ContainerSpec;
use std::collections::BTreeMap;
use std::time::Duration;

impl Events {
    pub(crate) fn tell_volume(&self, action: &str, name: &str, more: &[(&str, &str)]) {
        self.tell("volume", action, name, attributes(&[&[("driver", "local")][..], more].concat()));
    }

    fn tell_networks(&self, action: &str, container: &str, notes: &Notes) {
        for network in &notes.networks {
            let driver = if notes.on_local_networks || network.name == "bridge" { "bridge" } else { "overlay" };
            let more = [("container", container), ("name", network.name.as_str()), ("type", driver)];
            self.tell("network", action, &network.id.to_string(), attributes(&more));
        }
    }

    /// `mount` and `connect`, which precede `start`.
    pub(super) fn tell_attached(&self, container: &str, spec: &ContainerSpec) {
        let notes = Notes::of(spec);
        for (target, name) in &notes.volumes {
            let read_only = spec.mounts.iter().any(|mount| mount.target == *target && mount.read_only);
            let (destination, writable) = (target.display().to_string(), (!read_only).to_string());
            let more = [
                ("container", container),
                ("destination", destination.as_str()),
                ("propagation", ""),
                ("read/write", writable.as_str()),
            ];
            self.tell_volume("mount", name, &more);
        }
        self.tell_networks("connect", container, &notes);
    }

    /// `disconnect` and `unmount`, which precede `die`.
    pub(super) fn tell_detached(&self, container: &str, spec: &ContainerSpec) {
        let notes = Notes::of(spec);
        self.tell_networks("disconnect", container, &notes);
        for name in notes.volumes.values() {
            self.tell_volume("unmount", name, &[("container", container)]);
        }
    }
}

impl LocalEngine {
    /// Runs a health check, which Docker reports as an exec.
    pub(super) async fn announced_check(&self, id: &str, test: &[String], limit: Duration) -> Check {
        let shell = || self.containers.spec(id).map(|spec| Notes::of(&spec).shell).unwrap_or_default();
        let (Ok(command), Some(mut attributes)) = (probe::words(test, shell), self.attributes(id)) else {
            return probe::check(&self.containers, id, test, limit).await;
        };
        attributes.insert("execID".to_owned(), hex::encode(rand::random::<[u8; 32]>()));
        attributes.insert(api::json::event::HEALTH_CHECK.to_owned(), "true".to_owned());
        for action in ["exec_create", "exec_start"] {
            self.events.tell("container", &format!("{action}: {}", command.join(" ")), id, attributes.clone());
        }
        let check = probe::check(&self.containers, id, test, limit).await;
        attributes.insert("exitCode".to_owned(), check.exit_code.to_string());
        self.events.tell("container", "exec_die", id, attributes);
        check
    }

    /// The volumes that creating a container with these notes will create.
    pub(crate) async fn missing_volumes(&self, notes: &Notes) -> Vec<String> {
        let mut missing = Vec::new();
        for name in notes.volumes.values() {
            if !missing.contains(name) && self.volumes.inspect(name).await.is_err() {
                missing.push(name.clone());
            }
        }
        missing
    }
}

fn attributes(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::NetworkNote;

    #[test]
    fn volumes_are_mounted_before_networks_connect_and_unmounted_after_they_disconnect() {
        let addr = [10, 0, 0, 2].into();
        let (id, name, aliases) = (swarm_core::NetworkId(7), "back".to_owned(), Vec::new());
        let network = NetworkNote {
            id,
            name,
            addr,
            prefix_len: 24,
            gateway: addr,
            aliases,
            addr6: None,
            interface: Default::default(),
        };
        let notes =
            Notes { volumes: [("/data".into(), "db".into())].into(), networks: vec![network], ..Notes::default() };
        let (mut spec, events) = (ContainerSpec::default(), Events::default());
        notes.put(&mut spec).expect("notes are JSON");
        let mut heard = events.listen();
        events.tell_attached("c1", &spec);
        events.tell_detached("c1", &spec);
        let all: Vec<_> = std::iter::from_fn(|| heard.try_recv().ok()).collect();
        let actions: Vec<_> = all.iter().map(|event| event.action.as_str()).collect();
        assert_eq!(actions, ["mount", "connect", "disconnect", "unmount"]);
        assert_eq!((all[0].id.as_str(), all[0].attributes["destination"].as_str()), ("db", "/data"));
        assert_eq!(all[1].attributes, attributes(&[("container", "c1"), ("name", "back"), ("type", "overlay")]));
    }
}
