//! Reads typed values from the nodes of a normalized compose tree.

use super::context::Context;
use super::parse::brief;
use super::units;
use super::value::Node;
use std::str::FromStr;
use std::time::Duration;
use swarm_model::model::Labels;

/// A mapping to strings; null counts as empty.
pub(crate) fn pairs(node: Option<&Node>) -> Labels {
    let entries = node.map_or(&[][..], |node| node.entries()).iter();
    entries.map(|entry| (entry.key.clone(), entry.node.as_text().unwrap_or_default().to_owned())).collect()
}

pub(crate) fn text(node: &Node, key: &str) -> String {
    node.get(key).and_then(Node::as_text).unwrap_or_default().to_owned()
}

pub(crate) fn texts(node: &Node, key: &str) -> Vec<String> {
    let items = node.get(key).map_or(&[][..], Node::items).iter();
    items.filter_map(|item| item.as_text().map(str::to_owned)).collect()
}

pub(crate) fn flag(node: &Node, key: &str) -> bool {
    node.get(key).and_then(Node::as_bool) == Some(true)
}

/// A count; `normal` refused negative ones.
pub(crate) fn count(node: Option<&Node>, key: &str) -> Option<u64> {
    node?.get(key)?.as_int().map(|value| u64::try_from(value).unwrap_or(0))
}

pub(crate) fn duration(node: Option<&Node>, key: &str) -> Option<Duration> {
    units::duration(node?.get(key)?.as_text()?)
}

/// The value of a text that must be `wanted`; absent or empty is `None` without an error.
pub(crate) fn parsed<T: FromStr>(
    context: &mut Context<'_>,
    node: Option<&Node>,
    path: &str,
    wanted: &str,
) -> Option<T> {
    let node = node.filter(|node| !node.is_zero())?;
    let text = node.as_text().unwrap_or_default();
    let value = text.parse().ok();
    if value.is_none() {
        context.report.error(node.pos, path, format!("must be {wanted}, got \"{}\"", brief(text)));
    }
    value
}

/// The meaning of a word; absent or empty is the default without an error.
pub(crate) fn word<T: Copy + Default>(
    context: &mut Context<'_>,
    node: Option<&Node>,
    path: &str,
    words: &[(&str, T)],
) -> T {
    let Some(node) = node.filter(|node| !node.is_zero()) else { return T::default() };
    let text = node.as_text().unwrap_or_default();
    if let Some((_, value)) = words.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
        return *value;
    }
    let names: Vec<_> = words.iter().map(|(name, _)| *name).collect();
    let message = format!("must be one of {}, got \"{}\"", names.join(", "), brief(text));
    context.report.error(node.pos, path, message);
    T::default()
}
