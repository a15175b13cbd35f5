//! Stacks of which nothing is left: docker's command line takes away what they are made of, and knows of nothing else.

use super::Plan;
use crate::model::{Labels, Network, Service, Stack, stack_of};
use crate::store::{Change, Changed, Delta, View};
use crate::volume_move::previews::has_leftovers;
use crate::{WallTime, control};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Names of the stacks that have less than before `delta`, and of those that are new with it.
pub fn bereft_stacks(delta: &Delta) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = BTreeSet::new();
    names.extend(less(&delta.services, labels_of_service));
    names.extend(less(&delta.networks, labels_of_network));
    names.extend(less(&delta.secrets, |secret| Some(&secret.spec.labels)));
    names.extend(less(&delta.configs, |config| Some(&config.spec.labels)));
    let new = delta.stacks.iter().filter(|stack| stack.old.is_none()).flat_map(|stack| &stack.new);
    names.extend(new.map(|stack| stack.name.clone()));
    names
}

/// Forgets those of the stacks that have nothing any more, with all they were. One that has expired and lost its services
/// loses the rest too.
pub fn reap_stacks(view: &View, names: &mut BTreeSet<String>, now: WallTime) -> Plan {
    let mut plan = Plan::default();
    let known: Vec<_> = std::mem::take(names).iter().filter_map(|name| view.stack_by_name(name)).collect();
    if known.is_empty() {
        return plan;
    }
    for stack in known.iter().filter(|stack| stack.expires.is_some_and(|expires| expires <= now)) {
        let [services, rest] = control::stack_parts(view, &stack.name);
        if services.is_empty() {
            plan.add(control::remove_stack_parts(view, &rest, now).0.changes);
        }
    }
    let services = view.services().filter_map(|service| labels_of_service(service));
    let networks = view.networks().filter_map(|network| labels_of_network(network));
    let secrets = view.secrets().map(|secret| &secret.spec.labels);
    let configs = view.configs().map(|config| &config.spec.labels);
    let there: BTreeSet<&str> = services.chain(networks).chain(secrets).chain(configs).filter_map(stack_of).collect();
    let is_empty = |stack: &&Arc<Stack>| !there.contains(stack.name.as_str()) && !has_leftovers(view, stack, now);
    for stack in known.into_iter().filter(is_empty) {
        if plan.is_full() {
            names.insert(stack.name.clone());
        } else {
            plan.add(vec![Change::StackDropped { stack: stack.id, version: stack.meta.version }]);
        }
    }
    plan
}

fn labels_of_service(service: &Service) -> Option<&Labels> {
    (!service.removing).then_some(&service.spec.labels)
}

fn labels_of_network(network: &Network) -> Option<&Labels> {
    (!network.removing).then_some(&network.spec.labels)
}

/// Names of the stacks that objects of one kind have left.
fn less<'a, T>(changed: &'a [Changed<T>], labels: fn(&T) -> Option<&Labels>) -> impl Iterator<Item = String> + 'a {
    let stack = move |object: &'a Option<Arc<T>>| object.as_ref().and_then(|object| labels(object)).and_then(stack_of);
    changed
        .iter()
        .filter_map(move |object| stack(&object.old).filter(|old| stack(&object.new) != Some(*old)))
        .map(str::to_owned)
}
