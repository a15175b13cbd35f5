//! Relates a problem to the objects that it is about.

use super::super::{Kind, Problem};
use crate::model::{Service, stack_of};
use crate::spec::host_paths;
use crate::store::View;
use crate::{NodeId, ServiceId};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subjects {
    /// The stacks that suffer from it. A node's problem concerns a stack only through those of its services and volumes.
    pub stacks: BTreeSet<String>,
    pub service: Option<ServiceId>,
    pub node: Option<NodeId>,
}

impl Subjects {
    pub fn of(view: &View, problem: &Problem) -> Self {
        let name = problem.name.as_str();
        let node = || view.nodes().find(|node| node.display_name() == name).map(|node| node.id);
        let stack = |service: &Service| stack_of(&service.spec.labels).map(str::to_owned);
        let mut subjects = Self::default();
        subjects.stacks.extend(Some(problem.stack.clone()).filter(|stack| !stack.is_empty()));
        match (problem.kind, problem.code.as_str()) {
            (Kind::Route, "nodes") => subjects.stacks.extend(view.routes().filter_map(|(service, _)| stack(service))),
            (Kind::Service | Kind::Route, _) => subjects.service = view.service_by_name(name).map(|service| service.id),
            (Kind::Certificate, "route") => {
                subjects.stacks.extend(view.routes_of_host(name).filter_map(|(service, _)| stack(service)));
            }
            (Kind::Node | Kind::Manager | Kind::Certificate, _) => subjects.node = node(),
            (Kind::Stack, _) => subjects.stacks.extend([name.to_owned()]),
            (Kind::Volume | Kind::Backup, _) => {
                let has_path =
                    |service: &Service| host_paths(&service.spec.task.container).any(|(_, path)| path == name);
                let writers = view.services().filter(|service| has_path(service));
                subjects.stacks.extend(writers.filter_map(|service| stack(service)));
                subjects.stacks.extend(view.volume_owner(name).map(str::to_owned));
            }
            (Kind::Quorum | Kind::Maintenance | Kind::Image | Kind::Store | Kind::Notification, _) => {}
        }
        subjects
    }
}
