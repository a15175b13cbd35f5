//! `depends_on` of a service: a list of services, or a mapping that says how far each must be.
//!
//! Canonical is the list where it says all, else the mapping with what differs from the defaults.

use super::accessors::text;
use super::context::Context;
use super::interpolate::join;
use super::normal::Normal;
use super::parse::brief;
use super::report::Report;
use super::schema::{DEPENDENCY, Kind};
use super::value::{Entry, Map, Mark, Node, Pos, Value};
use super::{Dialect, merge, networks};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::{Dependency, DependencyCondition};
use swarm_model::spec;
use swarm_model::warning::WarningCode;

const CONDITIONS: [(&str, DependencyCondition); 3] = [
    ("service_started", DependencyCondition::Started),
    ("service_healthy", DependencyCondition::Healthy),
    ("service_completed_successfully", DependencyCondition::Completed),
];

/// Brings either form into the canonical one.
pub(super) fn normal(normal: &mut Normal<'_>, node: Node, path: &str) -> Option<Node> {
    match node.value {
        // In Compose, a later file's list resets the conditions of the services that it names.
        Value::List(_) if normal.report.is_compose() => {
            let mut all = mapping(normal.list(&Kind::Text, node, path)?);
            for Entry { pos, node, .. } in &mut all.as_map_mut()?.0 {
                node.as_map_mut()?.put("condition", *pos, Node::text(*pos, "service_started"));
                node.as_map_mut()?.put("required", *pos, Node::new(*pos, Value::Bool(true)));
            }
            Some(all)
        }
        Value::List(_) => normal.list(&Kind::Text, node, path),
        Value::Map(map) => {
            let mut out = Map::default();
            for entry in map.0 {
                let here = join(path, &entry.key);
                let mark = entry.node.mark;
                if entry.node.is_reset() {
                    out.put(&entry.key, entry.pos, entry.node);
                    continue;
                }
                // `web:` alone, as in a list.
                let mut member = match entry.node.is_null() {
                    true => Node::new(entry.node.pos, Value::Map(Map::default())),
                    false => normal.object(DEPENDENCY, entry.node, &here)?,
                };
                if let Some(restart) = member.get("restart").filter(|restart| restart.as_bool() == Some(true)) {
                    let words = "ignored; tasks are not restarted when a dependency restarts";
                    normal.report.warn_once(WarningCode::NoEffect, restart.pos, &join(&here, "restart"), words);
                }
                if !normal.report.is_compose() {
                    drop_defaults(&mut member);
                }
                out.put(&entry.key, entry.pos, member.marked(mark));
            }
            Some(shortest(Node::new(node.pos, Value::Map(out))))
        }
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Text { .. } => {
            normal.wrong(&node, path, "a list of services, or a mapping of them")
        }
    }
}

fn drop_defaults(dependency: &mut Node) {
    let is_default = |entry: &Entry| match entry.key.as_str() {
        "condition" => matches!(entry.node.as_text(), Some("" | "service_started")),
        "required" => entry.node.as_bool() == Some(true),
        _ => true,
    };
    if let Some(map) = dependency.as_map_mut() {
        map.0.retain(|entry| !is_default(entry));
    }
}

/// A list, unless something is said of one of them.
fn shortest(node: Node) -> Node {
    let Value::Map(map) = node.value else { return node };
    let bare = |entry: &Entry| entry.node.entries().is_empty() && entry.node.mark == Mark::Plain;
    let value = match map.0.iter().all(bare) {
        true => Value::List(map.0.into_iter().map(|entry| Node::text(entry.pos, entry.key)).collect()),
        false => Value::Map(map),
    };
    Node::new(node.pos, value).marked(node.mark)
}

fn mapping(node: Node) -> Node {
    let Value::List(items) = node.value else { return node };
    let mut map = Map::default();
    for item in items {
        let nothing = Node::new(item.pos, Value::Map(Map::default()));
        map.put(item.as_text().unwrap_or_default(), item.pos, nothing);
    }
    Node::new(node.pos, Value::Map(map))
}

/// Services of both files; what the later one says of a service holds.
pub(super) fn merge(dialect: Dialect, base: Node, over: Node) -> Node {
    shortest(merge::named(mapping(base), mapping(over), |old, new| merge::merge(dialect, DEPENDENCY, old, new)))
}

/// The shortest form, once marks are gone from it.
pub(super) fn tidy(service: &mut Node) {
    let node = service.as_map_mut().and_then(|service| service.get_mut("depends_on"));
    if let Some(node) = node {
        node.as_map_mut().into_iter().flat_map(|all| &mut all.0).for_each(|entry| drop_defaults(&mut entry.node));
        let before = std::mem::replace(node, Node::new(node.pos, Value::Null));
        *node = shortest(before);
    }
}

/// Makes `service` wait for the `others` to start, unless it waits for them already.
pub(super) fn imply(service: &mut Node, others: Vec<Node>) {
    let Some((service, pos)) = service.as_map_mut().zip(others.first().map(|other| other.pos)) else { return };
    let implied = mapping(Node::new(pos, Value::List(others)));
    let written = service.remove("depends_on").map(mapping);
    let all = implied.entries().iter().chain(written.iter().flat_map(Node::entries)).cloned();
    service.put("depends_on", pos, Node::new(pos, Value::Map(Map::from_entries(all))));
}

/// The services whose completion another service waits for.
pub(super) fn awaited(root: &Node) -> BTreeSet<&str> {
    let services = root.get("services").map_or(&[][..], Node::entries).iter();
    let dependencies = services.filter_map(|service| service.node.get("depends_on")).flat_map(Node::entries);
    let awaited = dependencies.filter(|entry| text(&entry.node, "condition") == "service_completed_successfully");
    awaited.map(|entry| entry.key.as_str()).collect()
}

/// The services that one can not do without, and where it says so.
pub(super) fn required(service: &Node) -> Vec<(String, Pos)> {
    let node = service.get("depends_on").map(|node| mapping(node.clone()));
    let needed = |entry: &&Entry| entry.node.get("required").and_then(Node::as_bool) != Some(false);
    let entries = node.iter().flat_map(Node::entries).filter(needed);
    entries.map(|entry| (entry.key.clone(), entry.pos)).collect()
}

/// The services that come before `key`, under their names in the cluster.
pub(super) fn dependencies(context: &mut Context<'_>, service: &Node, path: &str) -> Vec<Dependency> {
    let Some(node) = service.get("depends_on") else { return Vec::new() };
    let path = join(path, "depends_on");
    let mut found = Vec::new();
    for entry in mapping(node.clone()).entries() {
        let optional = entry.node.get("required").and_then(Node::as_bool) == Some(false);
        let Some(other) = context.root.get("services").and_then(|services| services.get(&entry.key)) else {
            if !optional {
                let message = format!("{} is not a service of the stack", brief(&entry.key));
                context.report.error(entry.pos, &path, message);
            }
            continue;
        };
        let word = text(&entry.node, "condition");
        let condition = CONDITIONS.iter().find(|(name, _)| *name == word).map(|(_, condition)| *condition);
        let condition = condition.unwrap_or_default();
        if condition == DependencyCondition::Completed && runs_for_ever(other, context.report.dialect) {
            let message = format!(
                "{} is restarted whenever it exits, so it never completes; set restart: \"no\" on it",
                entry.key
            );
            context.report.warn(WarningCode::LikelyMistake, entry.pos, &join(&path, &entry.key), message);
        }
        found.push(Dependency { service: context.service_name(&entry.key), condition, optional });
    }
    found
}

/// Neither a job nor told to stay down (docker's default in a stack is to restart).
fn runs_for_ever(service: &Node, dialect: Dialect) -> bool {
    let deploy = service.get("deploy");
    let is_job = deploy.is_some_and(|deploy| text(deploy, "mode").ends_with("-job"));
    let policy = deploy.and_then(|deploy| deploy.get("restart_policy"));
    let condition = policy.map_or_else(|| text(service, "restart"), |policy| text(policy, "condition"));
    let stays_down = match condition.as_str() {
        "" => dialect == Dialect::Compose,
        condition => !matches!(condition, "any" | "always" | "unless-stopped"),
    };
    !is_job && !stays_down
}

/// Services, each with those that it does not wait for although it names them.
pub(super) type Dropped = BTreeMap<String, BTreeSet<String>>;

/// Docker ignores `depends_on`, so its stacks can have cycles. Drops the dependencies of a cycle in which none has a
/// condition, with a warning.
fn drop_cycles(services: &[Entry], report: &mut Report) -> Dropped {
    let index: BTreeMap<&str, usize> = services.iter().zip(0..).map(|(entry, at)| (entry.key.as_str(), at)).collect();
    let plain = |service: &Entry| {
        let mut named = mapping(service.node.get("depends_on")?.clone());
        named.as_map_mut()?.0.retain(|entry| entry.node.get("condition").is_none());
        Some(named)
    };
    let named: Vec<Option<Node>> = services.iter().map(plain).collect();
    let mut dependents = vec![Vec::new(); services.len()];
    for (at, service) in services.iter().enumerate() {
        let keys = named[at].iter().flat_map(Node::entries).map(|entry| entry.key.as_str());
        for other in keys.chain(networks::lender_key(&service.node)).filter_map(|key| index.get(key)) {
            dependents[*other].push(at);
        }
    }
    let mut dropped = Dropped::new();
    for (at, service) in services.iter().enumerate() {
        let Some(named) = &named[at] else { continue };
        let (mut waits, mut left) = (vec![false; services.len()], vec![at]);
        while let Some(next) = left.pop() {
            left.extend(dependents[next].iter().filter(|other| !std::mem::replace(&mut waits[**other], true)));
        }
        for entry in named.entries() {
            if index.get(entry.key.as_str()).is_some_and(|other| waits[*other]) {
                let message = format!("{} is not waited for, because of a dependency cycle", brief(&entry.key));
                report.warn(
                    WarningCode::LikelyMistake,
                    entry.pos,
                    &join(&join("services", &service.key), "depends_on"),
                    message,
                );
                dropped.entry(service.key.clone()).or_default().insert(entry.key.clone());
            }
        }
    }
    dropped
}

/// Services that wait for each other in a cycle never start. A cycle that cannot be dropped is an error.
pub(super) fn break_cycles(root: &Node, report: &mut Report) -> Dropped {
    let services = root.get("services").map_or(&[][..], Node::entries);
    let dropped = drop_cycles(services, report);
    let by_name: BTreeMap<&str, &Node> = services.iter().map(|entry| (entry.key.as_str(), &entry.node)).collect();
    let of = |name: &str| -> Vec<String> {
        let Some(service) = by_name.get(name) else { return Vec::new() };
        let node = service.get("depends_on").map(|node| mapping(node.clone()));
        let named = node.iter().flat_map(Node::entries).map(|entry| entry.key.clone());
        let named = named.filter(|other| dropped.get(name).is_none_or(|dropped| !dropped.contains(other)));
        named.chain(networks::lender_key(service).map(str::to_owned)).collect()
    };
    // Told once, at the first service of the file that is in one.
    let found = services.iter().find_map(|entry| Some((entry, spec::cycle(&entry.key, of)?)));
    if let Some((entry, path)) = found {
        let key = if entry.node.get("depends_on").is_some() { "depends_on" } else { "network_mode" };
        let pos = entry.node.get(key).map_or(entry.pos, |node| node.pos);
        let message = format!("dependency cycle: {} -> {}", path.join(" -> "), entry.key);
        report.error(pos, &join(&join("services", &entry.key), key), message);
    }
    dropped
}
