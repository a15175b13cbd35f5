//! `deploy.x-schedule`. The expression and the zone are checked with the rest of the service.

use super::accessors::{text, word};
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::units;
use super::value::Node;
use std::time::Duration;
use swarm_model::model::{Overlap, Schedule};

/// `at` is the path of `deploy`.
pub(crate) fn schedule(context: &mut Context<'_>, deploy: Option<&Node>, at: &str) -> Option<Schedule> {
    let (node, path) = (deploy?.get("x-schedule")?, join(at, "x-schedule"));
    Some(Schedule {
        cron: node.as_text().map_or_else(|| text(node, "cron"), str::to_owned),
        timezone: text(node, "timezone"),
        overlap: word(context, node.get("overlap"), &join(&path, "overlap"), &Overlap::NAMES),
        catch_up: node.get("catch_up").and_then(|node| catch_up(context, node, &join(&path, "catch_up"))),
        in_previews: node.get("in_previews").and_then(Node::as_bool) == Some(true),
    })
}

fn catch_up(context: &mut Context<'_>, node: &Node, path: &str) -> Option<Duration> {
    let text = node.scalar_text().unwrap_or_default();
    if let Some(on) = node.as_bool().or_else(|| text.parse().ok()) {
        return (!on).then_some(Duration::ZERO);
    }
    let limit = units::duration(&text);
    if limit.is_none() {
        let message = format!("must be true, false or a duration such as 6h, got \"{}\"", brief(&text));
        context.report.error(node.pos, path, message);
    }
    limit
}
