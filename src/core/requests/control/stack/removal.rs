//! Removes many objects of a stack in one transaction, with the checks that each gets when it is removed alone.

use super::joined;
use crate::WallTime;
use crate::control::{Refusal, remove_config, remove_network, remove_secret, remove_service};
use crate::model::{Labels, stack_of};
use crate::store::{ObjectRef, Txn, View};

/// An object that has a stack's label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackPart {
    pub object: ObjectRef,
    pub name: String,
}

/// The objects of a stack, in two groups that must be removed in this order: its services, and what services use.
pub fn stack_parts(view: &View, stack: &str) -> [Vec<StackPart>; 2] {
    let own = |object, name: &String, labels: &Labels| {
        (stack_of(labels) == Some(stack)).then(|| StackPart { object, name: name.clone() })
    };
    let services = view.services().filter(|service| !service.removing);
    let services = services.filter_map(|o| own(ObjectRef::Service(o.id), &o.spec.name, &o.spec.labels));
    let secrets = view.secrets().filter_map(|o| own(ObjectRef::Secret(o.id), &o.spec.name, &o.spec.labels));
    let configs = view.configs().filter_map(|o| own(ObjectRef::Config(o.id), &o.spec.name, &o.spec.labels));
    let networks = view.networks().filter(|network| !network.removing);
    let networks = networks.filter_map(|o| own(ObjectRef::Network(o.id), &o.spec.name, &o.spec.labels));
    [services.collect(), secrets.chain(configs).chain(networks).collect()]
}

/// Takes those of the stack's `services` that none of the others depends on, so that an application can still reach its
/// database while it stops. A pod goes as one. Only the services of a Compose project have an order.
pub fn next_to_remove(view: &View, services: &mut Vec<StackPart>) -> Vec<StackPart> {
    let pod = |name: &str| view.service_by_name(name).map(|service| view.main_of(service).unwrap_or(service).id);
    let specs = services.iter().filter_map(|part| Some(&view.service_by_name(&part.name)?.spec));
    let mut needed = std::collections::BTreeSet::new();
    for spec in specs.filter(|spec| spec.compose.is_some()) {
        needed.extend(spec.depends_on.iter().map(|it| pod(&it.service)).filter(|other| *other != pod(&spec.name)));
    }
    let free: Vec<StackPart> = services.extract_if(.., |part| !needed.contains(&pod(&part.name))).collect();
    // Two pods may depend on each other through their sidecars.
    if free.is_empty() { std::mem::take(services) } else { free }
}

/// The transaction that removes `parts`, which are of one group of [`stack_parts`], and those that it has to leave, with
/// the reason. A part that is gone already is in neither.
pub fn remove_stack_parts<'a>(
    view: &View,
    parts: &'a [StackPart],
    now: WallTime,
) -> (Txn, Vec<(&'a StackPart, Refusal)>) {
    let (mut txns, mut refused) = (Vec::new(), Vec::new());
    for part in parts {
        let removal = match part.object {
            ObjectRef::Service(id) => remove_service(view, id, now),
            ObjectRef::Secret(id) => remove_secret(view, id, now),
            ObjectRef::Config(id) => remove_config(view, id, now),
            ObjectRef::Network(id) => remove_network(view, id, now),
            other => Err(Refusal::Invalid(format!("a {} is not part of a stack", other.words().0))),
        };
        match removal {
            Ok(txn) => txns.push(txn),
            Err(Refusal::NotFound(_)) => {}
            Err(refusal) => refused.push((part, refusal)),
        }
    }
    (joined(now, txns), refused)
}
