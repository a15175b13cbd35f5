//! `x-policy` of a service or a network.

use super::context::Context;
use super::interpolate::join;
use super::value::Node;
use std::str::FromStr;
use swarm_model::model::{Party, Policy, PolicyRule};
use swarm_model::warning::WarningCode;

/// That of `owner`, which is at `path`.
pub(crate) fn policy(context: &mut Context<'_>, owner: &Node, path: &str) -> Option<Policy> {
    let rules = owner.get("x-policy")?.get("allow").map_or(&[][..], Node::items).iter().enumerate();
    let rules = rules.map(|(index, rule)| {
        let at = join(path, &format!("x-policy.allow[{index}]"));
        let [from, to] = ["from", "to"].map(|key| {
            let parties = list(context, rule, &at, key).into_iter();
            parties.map(|party| in_full(context, party, rule, &join(&at, key))).collect()
        });
        PolicyRule { from, to, ports: list(context, rule, &at, "ports") }
    });
    Some(Policy { allow: rules.collect() })
}

fn list<T: FromStr<Err = String>>(context: &mut Context<'_>, rule: &Node, at: &str, key: &str) -> Vec<T> {
    let Some(node) = rule.get(key) else { return Vec::new() };
    if node.items().is_empty() {
        // It reads as "nobody" and would mean "anybody".
        context.report.error(node.pos, &join(at, key), "is empty; omit it to match any, or remove the rule");
    }
    let read = |item: &Node| {
        let read = item.as_text().unwrap_or_default().parse();
        read.map_err(|why: String| context.report.error(item.pos, &join(at, key), why)).ok()
    };
    node.items().iter().filter_map(read).collect()
}

/// Services of the stack go by their keys, others by their names in the cluster.
fn in_full(context: &mut Context<'_>, party: Party, rule: &Node, at: &str) -> Party {
    let Party::Service(name) = &party else { return party };
    if context.root.get("services").is_some_and(|services| services.get(name).is_some()) {
        return Party::Service(context.service_name(name));
    }
    if !name.contains('_') {
        let message =
            format!("{name} is not a service of the stack; it is treated as the full name of an external service");
        context.report.warn(WarningCode::LikelyMistake, rule.pos, at, message);
    }
    party
}
