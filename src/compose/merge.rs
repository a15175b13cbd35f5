//! Combines compose files, and services with those they extend: what comes later replaces or adds to what came
//! earlier, key by key (Compose specification, "Merge"). `docker stack` has some rules of its own.
//! `!override` takes the place of the earlier value, and `!reset` stays in the tree, for what else it may meet, until
//! `marks` takes it out.
//!
//! Works on trees in canonical form, so both sides have the same shape.

use super::Dialect;
use super::interpolate::join;
use super::report::Report;
use super::schema::{Key, Kind, Merge};
use super::value::{Map, Mark, Node, Value};
use swarm_model::warning::WarningCode;

/// Puts `over` on top of `base`; both have the shape of the mapping `keys`.
pub(crate) fn merge(dialect: Dialect, keys: &[Key], base: Node, over: Node) -> Node {
    match (base.value, over.value) {
        (Value::Map(base_map), Value::Map(over_map)) => {
            Node::new(base.pos, Value::Map(members(dialect, keys, base_map, over_map)))
        }
        (base_value, Value::Null) => Node::new(base.pos, base_value),
        (_, over_value) => Node::new(over.pos, over_value),
    }
}

/// The same for one service, network or other member of the top's `section`.
pub(super) fn member_of(dialect: Dialect, section: &str, base: Node, over: Node) -> Node {
    let kind = super::schema::TOP.iter().find(|key| key.name == section).map(|key| &key.kind);
    match kind {
        Some(Kind::Members(member)) if !apart(&base, &over) => value(dialect, member, Merge::Deep, base, over),
        Some(_) | None => over,
    }
}

fn members(dialect: Dialect, keys: &[Key], mut base: Map, over: Map) -> Map {
    for entry in over.0 {
        let key = keys.iter().find(|key| key.name == entry.key);
        match (base.get_mut(&entry.key), key) {
            (Some(old), Some(_)) if apart(old, &entry.node) => *old = entry.node,
            // Back to what the image says.
            (Some(old), Some(key)) if entry.node.is_null() && matches!(key.kind, Kind::Words) => *old = entry.node,
            (Some(old), Some(key)) => {
                let before = std::mem::replace(old, Node::new(entry.pos, Value::Null));
                *old = value(dialect, &key.kind, key.merge, before, entry.node);
            }
            (Some(old), None) => *old = entry.node,
            (None, _) => base.0.push(entry),
        }
    }
    base
}

/// Nothing of the earlier value is left: it is taken away, or was.
fn apart(base: &Node, over: &Node) -> bool {
    base.is_reset() || over.mark != Mark::Plain
}

/// An external object becomes one that the stack creates, or the reverse: nothing of the earlier definition applies.
fn changes_owner(base: &Node, over: &Node) -> bool {
    let has = |node: &Node, key: &str| node.get(key).is_some_and(|value| !value.is_zero());
    match has(base, "external") {
        true => !has(over, "external") && ["file", "content", "environment", "driver"].iter().any(|key| has(over, key)),
        false => has(over, "external") && !has(base, "x-placement") && !has(base, "x-policy"),
    }
}

/// Warns where the file `over` replaces an external volume of `base`: services would start without its data.
pub(super) fn warn_of_other_volumes(base: &Node, over: &Node, report: &mut Report) {
    for entry in over.get("volumes").map_or(&[][..], Node::entries) {
        let Some(old) = base.get("volumes").and_then(|volumes| volumes.get(&entry.key)) else { continue };
        if !report.is_compose()
            && old.get("external").is_some()
            && !apart(old, &entry.node)
            && changes_owner(old, &entry.node)
        {
            let message = "replaces the external volume of an earlier file, as with docker stack; to keep using \
                           that volume, remove this definition";
            report.warn(WarningCode::OtherMeaning, entry.pos, &join("volumes", &entry.key), message);
        }
    }
}

fn value(dialect: Dialect, kind: &Kind, how: Merge, mut base: Node, over: Node) -> Node {
    if over.is_null() {
        return base;
    }
    let is_compose = dialect == Dialect::Compose;
    match how {
        // `compose_rules` removes duplicates after the last file.
        Merge::Ports | Merge::Devices | Merge::Tmpfs | Merge::By(_) | Merge::ReplaceInStack if is_compose => {
            let (Value::List(items), Value::List(_)) = (&mut base.value, &over.value) else { return over };
            items.extend_from_slice(over.items());
            return base;
        }
        Merge::Subnets if is_compose => return subnets(&base, over),
        Merge::Replace | Merge::ReplaceInStack | Merge::Subnets => return over,
        Merge::Ports => return lists(base, over, Some(port_key)),
        Merge::Devices => return lists(base, over, Some(device_key)),
        Merge::Tmpfs => return lists(base, over, Some(tmpfs_key)),
        Merge::By(member) => return lists(base, over, Some(|node: &Node| identity(node, member))),
        Merge::Logging => {
            let driver =
                |node: &Node| node.get("driver").filter(|n| !n.is_zero()).and_then(Node::as_text).map(str::to_owned);
            if let (Some(old), Some(new)) = (driver(&base), driver(&over))
                && old != new
            {
                return over;
            }
        }
        Merge::HealthCheck => {
            if over.get("disable").and_then(Node::as_bool) == Some(true)
                && let Some(old) = base.as_map_mut()
            {
                old.remove("test");
            }
        }
        Merge::Deep => {}
    }
    match kind {
        Kind::Object(keys) | Kind::ObjectOrNull(keys) => merge(dialect, keys, base, over),
        Kind::Members(member) => named(base, over, |old, new| {
            if !is_compose && changes_owner(&old, &new) { new } else { value(dialect, member, Merge::Deep, old, new) }
        }),
        Kind::ServiceNetworks => {
            named(
                base,
                over,
                |old, new| if new.is_null() { old } else { merge(dialect, super::schema::ATTACHMENT, old, new) },
            )
        }
        Kind::Pairs { .. } | Kind::Options | Kind::Ulimits | Kind::MountChoices => named(base, over, |_, new| new),
        Kind::Texts
        | Kind::TextOrTexts
        | Kind::Scalars
        | Kind::Hosts
        | Kind::List(_)
        | Kind::EnvFile
        | Kind::FileReferences
        | Kind::Ports
        | Kind::Volumes => lists(base, over, None::<fn(&Node) -> String>),
        Kind::DependsOn => super::depends::merge(dialect, base, over),
        Kind::Build => merge(dialect, super::schema::BUILD, base, over),
        Kind::Text
        | Kind::TextOrNull
        | Kind::Scalar
        | Kind::Bool
        | Kind::Int
        | Kind::Count
        | Kind::Number
        | Kind::Duration
        | Kind::Bytes
        | Kind::Size
        | Kind::Choice(_)
        | Kind::Words
        | Kind::Test
        | Kind::External
        | Kind::FileMode
        | Kind::Tls
        | Kind::Switch
        | Kind::TextOr(_)
        | Kind::Backup(_)
        | Kind::TextOrList(_)
        | Kind::Anything => over,
    }
}

/// The subnets of `over`, each with what `base` says of the same subnet.
fn subnets(base: &Node, mut over: Node) -> Node {
    let Value::List(items) = &mut over.value else { return over };
    let mut earlier: std::collections::BTreeMap<_, _> =
        base.items().iter().map(|old| (identity(old, "subnet"), old)).collect();
    for item in items {
        if let Some(old) = earlier.remove(&identity(item, "subnet")) {
            *item = merge(Dialect::Compose, &[], old.clone(), item.clone());
        }
    }
    over
}

pub(super) fn named(base: Node, over: Node, combine: impl Fn(Node, Node) -> Node) -> Node {
    let (Value::Map(mut base_map), Value::Map(over_map)) = (base.value, over.value) else {
        return Node::new(over.pos, Value::Map(Map::default()));
    };
    for entry in over_map.0 {
        match base_map.get_mut(&entry.key) {
            Some(old) if apart(old, &entry.node) => *old = entry.node,
            Some(old) => {
                let before = std::mem::replace(old, Node::new(entry.pos, Value::Null));
                *old = combine(before, entry.node);
            }
            None => base_map.0.push(entry),
        }
    }
    Node::new(base.pos, Value::Map(base_map))
}

/// Appends; with `identity`, items of the later list take the place of those with the same one, and all are sorted by it.
fn lists<F: Fn(&Node) -> String>(base: Node, over: Node, identity: Option<F>) -> Node {
    let pos = base.pos;
    let (Value::List(mut items), Value::List(more)) = (base.value, over.value) else {
        return Node::new(pos, Value::List(Vec::new()));
    };
    match identity {
        None => {
            for item in more {
                if !items.iter().any(|old| old.value == item.value) {
                    items.push(item);
                }
            }
        }
        Some(identity) => {
            items.retain(|old| !more.iter().any(|new| identity(new) == identity(old)));
            items.extend(more);
            items.sort_by_key(|item| identity(item));
        }
    }
    Node::new(pos, Value::List(items))
}

fn identity(node: &Node, member: &str) -> String {
    node.get(member).and_then(Node::as_text).unwrap_or_default().to_owned()
}

/// Two entries are one when they listen at the same place; those that do not publish are told apart by their target.
pub(super) fn port_key(node: &Node) -> String {
    let number = |key| node.get(key).and_then(Node::as_int).unwrap_or(0);
    let published = number("published");
    let target = if published == 0 { number("target") } else { 0 };
    let protocol = node.get("protocol").and_then(Node::as_text).unwrap_or("tcp");
    format!("{published:05} {target:05} {protocol} {}", identity(node, "host_ip"))
}

/// `SOURCE[:TARGET][:PERMISSIONS]`, or a mapping of them.
pub(super) fn device_key(node: &Node) -> String {
    match node.as_text() {
        Some(text) => text.rsplit(':').find(|part| part.starts_with('/')).unwrap_or(text).to_owned(),
        None => identity(node, if node.get("target").is_some() { "target" } else { "source" }),
    }
}

/// `PATH[:OPTIONS]`.
pub(super) fn tmpfs_key(node: &Node) -> String {
    node.as_text().and_then(|text| text.split(':').next()).unwrap_or_default().to_owned()
}
