//! Decides under which stack the history files a node's figures. Nodes know only IDs, and the store knows whose those are.

use ::history::{Contribution, Figures, NodeMinute, RouteKey, split_minute};
use std::collections::BTreeMap;
use swarm_core::model::{Service, stack_of};
use swarm_core::store::View;
use swarm_core::{NodeId, ServiceId};

/// Where the history has an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// See [`stack_key`]. A service without a stack has a key of its own.
    pub stack: String,
    /// The object's name without that of its stack.
    pub name: String,
}

impl Place {
    /// `None` for a one-off command and for a trial, whose names never come again.
    pub fn of_service(view: &View, service: &Service) -> Option<Self> {
        let name = &service.spec.name;
        match stack_of(&service.spec.labels) {
            _ if service.spec.task.one_off.is_some() => None,
            Some(stack) => Self::in_stack(view, stack, name),
            None => Some(Self { stack: format!("/{name}"), name: name.clone() }),
        }
    }

    pub fn of_volume(view: &View, volume: &str) -> Option<Self> {
        Self::in_stack(view, view.volume_owner(volume)?, volume)
    }

    pub fn in_stack(view: &View, stack: &str, name: &str) -> Option<Self> {
        let short = name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name);
        (!view.is_trial(stack)).then(|| Self { stack: stack_key(view, stack), name: short.to_owned() })
    }
}

/// The first name that the stack had, so that its history follows a rename. A stack that has taken up a name which another
/// had given up gets a number too, and so sees nothing of that one.
pub fn stack_key(view: &View, stack: &str) -> String {
    let first_rename = view.renames_of(stack).pop();
    let origin = first_rename.map_or(stack, |rename| &rename.from);
    let earlier = view.renames().iter().take_while(|rename| Some(*rename) != first_rename);
    match earlier.filter(|rename| rename.from == origin).count() {
        0 => origin.to_owned(),
        count => format!("{origin}/{count}"),
    }
}

/// The places of the services that a manager has seen lately. A service's last minute arrives after its removal.
#[derive(Default)]
pub struct Places {
    services: BTreeMap<ServiceId, (Place, i64)>,
}

impl Places {
    const KEPT_MINUTES: i64 = 10;

    pub fn learn(&mut self, view: &View, minute: i64) {
        self.services.retain(|_, (_, seen)| minute - *seen <= Self::KEPT_MINUTES);
        let placed =
            view.services().filter_map(|service| Some((service.id, (Place::of_service(view, service)?, minute))));
        self.services.extend(placed);
    }

    pub fn attribute(&self, view: &View, node: NodeId, record: NodeMinute) -> Contribution {
        let step = u32::from(split_minute(record.minute).1);
        let mut stacks = BTreeMap::<String, Figures>::new();
        for route in record.routes {
            let Some((place, _)) = self.services.get(&route.service) else { continue };
            let figures = stacks.entry(place.stack.clone()).or_default();
            let host = route.route.split('/').next().unwrap_or_default();
            for (path, slow) in route.slow {
                figures.paths.entry(step).or_default().entry(format!("{host}{path}")).or_default().add(slow);
            }
            let key = RouteKey { route: route.route, service: place.name.clone() };
            figures.routes.entry(key).or_default().entry(step).or_default().add(&route.traffic);
        }
        for (service, load) in record.services {
            let Some((place, _)) = self.services.get(&service) else { continue };
            let series = stacks.entry(place.stack.clone()).or_default().services.entry(place.name.clone());
            series.or_default().entry(step).or_default().add_beside(load);
        }
        // A copy that a move has left behind is not the volume.
        let is_current = |name: &str| view.volume_by_name(name).is_none_or(|volume| volume.node == node);
        for (name, kib) in record.volumes.into_iter().filter(|(name, _)| is_current(name)) {
            let Some(place) = Place::of_volume(view, &name) else { continue };
            stacks.entry(place.stack).or_default().volumes.insert(place.name, [(step, kib)].into());
        }
        Contribution { node: node.0, minute: record.minute, stacks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::model::StackRename;
    use swarm_core::store::{Object, Store};

    fn key(renames: &[(&str, &str)], stack: &str) -> String {
        let rename = |(index, (from, to)): (usize, &(&str, &str))| StackRename {
            from: (*from).to_owned(),
            to: (*to).to_owned(),
            index: index as u64,
            ..StackRename::default()
        };
        let cluster = crate::tests::fake::FakeCluster::default();
        cluster.found();
        let mut record = swarm_core::model::Cluster::clone(cluster.view().cluster().unwrap());
        record.renames = renames.iter().enumerate().map(rename).collect();
        stack_key(&Store::restore(1, [Object::Cluster(record.into())]).view(), stack)
    }

    #[test]
    fn the_history_follows_a_rename_and_the_next_owner_of_the_name_gets_none_of_it() {
        assert_eq!(key(&[], "shop"), "shop");
        assert_eq!(key(&[("shop", "store"), ("store", "market")], "market"), "shop");
        assert_eq!(key(&[("shop", "store")], "shop"), "shop/1");
        assert_eq!(key(&[("shop", "store"), ("shop", "outlet")], "outlet"), "shop/1");
        assert_eq!(key(&[("shop", "store"), ("store", "shop")], "shop"), "shop");
    }
}
