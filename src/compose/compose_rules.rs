//! Rewrites the merged tree of [`super::Dialect::Compose`] into the keys that both dialects share, so that one builder
//! serves both.

use super::accessors::{count, flag, text};
use super::budget::{VALUE_BYTES, cost};
use super::interpolate::join;
use super::parse::brief;
use super::report::Report;
use super::value::{Entry, Map, Node, Value};
use super::{depends, literal, merge};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::clean_path;
use swarm_model::warning::WarningCode;

/// The kernel's default CFS period, in microseconds.
const CPU_PERIOD_DEFAULT: u64 = 100_000;
/// Longest chain of services that take each other's volumes.
const VOLUMES_FROM_DEPTH_MAX: usize = 16;

pub(crate) fn apply(root: &mut Node, report: &mut Report) {
    name_shared_volumes(root, report);
    let Some(services) = root.as_map_mut().and_then(|root| root.get_mut("services")?.as_map_mut()) else { return };
    volumes_from(services, report);
    for entry in &mut services.0 {
        deduplicate(&mut entry.node);
        cpu_limit(&mut entry.node);
        let Some(service) = entry.node.as_map_mut() else { continue };
        for key in ["attach", "develop", "use_api_socket"] {
            service.remove(key);
        }
        if let Some(annotations) = service.remove("annotations") {
            let labels = service.get("labels").map_or(&[][..], Node::entries);
            let all = Map::from_entries(annotations.entries().iter().chain(labels).cloned());
            service.put("labels", annotations.pos, Node::new(annotations.pos, Value::Map(all)));
        }
        // In a spec, an empty list selects the image's entrypoint, and one empty word selects none.
        if let Some(Node { value: Value::List(words), pos, .. }) = service.get_mut("entrypoint")
            && words.is_empty()
        {
            words.push(Node::text(*pos, ""));
        }
        let disabled = service.get_mut("healthcheck").filter(|check| flag(check, "disable"));
        if let Some(check) = disabled.and_then(Node::as_map_mut) {
            check.remove("test");
        }
        // The engine ignores the options of this driver, which an override file often leaves behind.
        let logging = service.get_mut("logging").filter(|logging| text(logging, "driver") == "none");
        if let Some(logging) = logging.and_then(Node::as_map_mut) {
            logging.remove("options");
        }
    }
    literal::escape_templates(root, report);
}

/// Of list items with the same identity, Compose keeps the position of the first and the value of the last.
fn deduplicate(service: &mut Node) {
    let Some(map) = service.as_map_mut() else { return };
    for entry in &mut map.0 {
        match entry.key.as_str() {
            "volumes" => unique(&mut entry.node, |mount| clean_path(&text(mount, "target"))),
            "ports" => {
                unique(&mut entry.node, |port| format!("{} {:?}", merge::port_key(port), count(Some(port), "target")))
            }
            "secrets" => unique(&mut entry.node, |secret| file_key("/run/secrets", secret)),
            "configs" => unique(&mut entry.node, |config| file_key("", config)),
            "devices" => unique(&mut entry.node, merge::device_key),
            "tmpfs" => unique(&mut entry.node, merge::tmpfs_key),
            "dns" | "dns_opt" | "dns_search" | "links" => unique(&mut entry.node, text_key),
            "networks" => {
                let networks = entry.node.as_map_mut().into_iter().flat_map(|networks| &mut networks.0);
                networks
                    .filter_map(|network| network.node.as_map_mut()?.get_mut("aliases"))
                    .for_each(|it| unique(it, text_key));
            }
            "build" => {
                let secrets = entry.node.as_map_mut().and_then(|build| build.get_mut("secrets"));
                secrets.into_iter().for_each(|secrets| unique(secrets, |secret| file_key("", secret)));
            }
            _ => {}
        }
    }
}

pub(crate) fn unique(list: &mut Node, identity: impl Fn(&Node) -> String) {
    let Value::List(items) = &mut list.value else { return };
    let keyed = std::mem::take(items).into_iter().map(|node| Entry { key: identity(&node), pos: node.pos, node });
    *items = Map::from_entries(keyed).0.into_iter().map(|entry| entry.node).collect();
}

fn text_key(item: &Node) -> String {
    item.as_text().unwrap_or_default().to_owned()
}

/// The path of a secret or config in the container.
fn file_key(directory: &str, reference: &Node) -> String {
    let name =
        Some(text(reference, "target")).filter(|name| !name.is_empty()).unwrap_or_else(|| text(reference, "source"));
    if name.starts_with('/') { name } else { format!("{directory}/{name}") }
}

/// `cpu_quota` with `cpu_period`, else `cpu_count`, becomes `cpus` unless the service has that limit already.
fn cpu_limit(service: &mut Node) {
    let positive = |key| count(Some(service), key).filter(|value| *value > 0);
    let period = positive("cpu_period").unwrap_or(CPU_PERIOD_DEFAULT);
    let cpus = positive("cpu_quota")
        .map(|quota| quota as f64 / period as f64)
        .or(positive("cpu_count").map(|count| count as f64));
    let limit = ["deploy", "resources", "limits", "cpus"].iter().try_fold(&*service, |node, key| node.get(key));
    let cpus = cpus.filter(|_| limit.is_none() && service.get("cpus").is_none());
    let Some(service) = service.as_map_mut() else { return };
    let written = ["cpu_quota", "cpu_count", "cpu_period"].map(|key| service.remove(key));
    if let Some((cpus, node)) = cpus.zip(written.iter().flatten().next()) {
        service.put("cpus", node.pos, Node::text(node.pos, cpus.to_string()));
    }
}

/// Two services can share only a named volume, so an anonymous one that `volumes_from` takes is declared as
/// `SERVICE-TARGET`. It stays anonymous if that key is taken.
fn name_shared_volumes(root: &mut Node, report: &mut Report) -> Option<()> {
    let services = root.get("services")?.entries().iter();
    let from = services.filter_map(|service| service.node.get("volumes_from")).flat_map(Node::items);
    let lenders: BTreeSet<String> =
        from.filter_map(|item| Some(item.as_text()?.split(':').next()?.to_owned())).collect();
    let mut volumes = root.get("volumes").map_or(&[][..], Node::entries).to_vec();
    let mut keys: BTreeSet<String> = volumes.iter().map(|volume| volume.key.clone()).collect();
    let (pos, root) = (root.pos, root.as_map_mut()?);
    for service in root.get_mut("services")?.as_map_mut()?.0.iter_mut().filter(|service| lenders.contains(&service.key))
    {
        let Some(Node { value: Value::List(mounts), .. }) = service.node.as_map_mut()?.get_mut("volumes") else {
            continue;
        };
        for mount in
            mounts.iter_mut().filter(|mount| text(mount, "type") == "volume" && text(mount, "source").is_empty())
        {
            let target = clean_path(&text(mount, "target")).replace(|c: char| !c.is_ascii_alphanumeric(), "-");
            let (key, pos) = (format!("{}{}", service.key, target.trim_end_matches('-')), mount.pos);
            report.spend(3 * (VALUE_BYTES + key.len()), pos, "")?;
            if keys.insert(key.clone()) {
                mount.as_map_mut()?.put("source", pos, Node::text(pos, &key));
                volumes.push(Entry { key, pos, node: Node::new(pos, Value::Null) });
            }
        }
    }
    (!volumes.is_empty()).then(|| root.put("volumes", pos, Node::new(pos, Value::Map(Map(volumes)))))
}

/// Puts the mounts of the services in `volumes_from` before a service's own, which override them.
fn volumes_from(services: &mut Map, report: &mut Report) {
    let by_name: BTreeMap<&str, &Node> = services.0.iter().map(|entry| (entry.key.as_str(), &entry.node)).collect();
    let mounts = services.0.iter().map(|entry| {
        let from = entry.node.get("volumes_from")?;
        let path = join(&join("services", &entry.key), "volumes_from");
        Some((from.pos, mounts_of(&entry.node, &by_name, 0, &path, report)?))
    });
    let mounts: Vec<_> = mounts.collect();
    for (entry, mounts) in services.0.iter_mut().zip(mounts) {
        if let Some((service, (pos, mounts))) = entry.node.as_map_mut().zip(mounts) {
            service.put("volumes", pos, Node::new(pos, Value::List(mounts)));
        }
    }
}

fn mounts_of(
    service: &Node,
    all: &BTreeMap<&str, &Node>,
    depth: usize,
    path: &str,
    report: &mut Report,
) -> Option<Vec<Node>> {
    let mut mounts = Vec::new();
    for item in service.get("volumes_from").map_or(&[][..], Node::items) {
        let written = item.as_text().unwrap_or_default();
        let (name, mode) = written.split_once(':').unwrap_or((written, ""));
        let reject = |report: &mut Report, why: &str| {
            report.error(
                item.pos,
                path,
                format!("{} {why}; use a named volume that both services mount", brief(written)),
            );
            None
        };
        let Some(other) = all.get(name) else { return reject(report, "is not a service of the stack") };
        if depth == VOLUMES_FROM_DEPTH_MAX {
            return reject(report, &format!("is part of a cycle, or of a chain longer than {VOLUMES_FROM_DEPTH_MAX}"));
        }
        let mut taken = mounts_of(other, all, depth + 1, path, report)?;
        taken.retain(|mount| text(mount, "type") != "tmpfs");
        if taken.is_empty() || taken.iter().any(|mount| text(mount, "source").is_empty()) {
            return reject(report, "lists no volumes that can be shared");
        }
        let message =
            format!("only the volumes listed for {} are shared, not those that its image declares", brief(name));
        report.warn(WarningCode::DataApart, item.pos, path, message);
        for mount in taken.iter_mut().filter_map(Node::as_map_mut).filter(|_| mode == "ro") {
            mount.put("read_only", item.pos, Node::new(item.pos, Value::Bool(true)));
        }
        mounts.extend(taken);
    }
    let own = service.get("volumes").map_or(&[][..], Node::items);
    report.spend(cost(service), service.pos, path)?;
    mounts.extend_from_slice(own);
    Some(mounts)
}

/// Adds the start order that `links` and `volumes_from` imply.
pub(crate) fn add_implied_dependencies(root: &mut Node) {
    let services = root.as_map_mut().and_then(|root| root.get_mut("services")?.as_map_mut());
    for entry in services.into_iter().flat_map(|services| &mut services.0) {
        let named = ["links", "volumes_from"].into_iter().filter_map(|key| entry.node.get(key)).flat_map(Node::items);
        let named = named.filter_map(|item| Some(Node::text(item.pos, item.as_text()?.split(':').next()?))).collect();
        depends::imply(&mut entry.node, named);
    }
}
