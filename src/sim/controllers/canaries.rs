//! Proxies that count requests for the canary analysis, and users who release with one.
//!
//! Each proxy sends [`RATE`] requests a second to either side. A label of the new container says how it answers.

use super::{Executor, Leader, Progress, rewritten, send};
use crate::check::Checks;
use crate::mutate::Mutation;
use crate::world::World;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::canary::{Analyst, Outcomes, Reading, Sample};
use swarm_core::controller::CallError;
use swarm_core::model::{CanaryAnalysis, Service, ServiceSpec};
use swarm_core::store::{Event, Object, View};
use swarm_core::{Cause, Mono, NodeId};

pub const JUDGED_RIGHTLY: &str = "the canary analysis promotes only good releases, and rolls back only bad ones";

const LABEL: &str = "release";
const RATE: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Good,
    /// A fifth of its requests fail.
    Bad,
    /// It gets no requests.
    Unused,
}

impl Release {
    pub const ALL: [Self; 3] = [Self::Good, Self::Bad, Self::Unused];

    fn of(service: &Service) -> Self {
        let label = service.spec.task.container.labels.get(LABEL);
        Self::ALL.into_iter().find(|release| label == Some(&format!("{release:?}"))).unwrap_or(Self::Good)
    }

    /// Makes `spec`, which has a route, this release.
    pub fn apply(self, spec: &mut ServiceSpec) {
        spec.task.container.labels.insert(LABEL.to_owned(), format!("{self:?}"));
        let update = spec.update.get_or_insert_default();
        (update.canary, update.canary_weight, update.canary_promote_after) = (1, 0, None);
        let analysis = CanaryAnalysis { interval: Duration::from_secs(5), ..CanaryAnalysis::default() };
        update.canary_analysis = Some(analysis.into());
    }
}

#[derive(Default)]
pub struct Proxies;

impl Executor for Proxies {
    type Controller = Analyst;

    fn execute(&mut self, world: &mut World, leader: Leader, node: NodeId) -> Progress<Reading> {
        let view = world.manager(leader.host).map(|manager| manager.store.view()).unwrap_or_default();
        send("a poll of the proxy's counters", node, move |world, host| {
            // The clock starts again with its host, as the counters do.
            let requests = world.mono(host).since(Mono::default()).as_secs() * RATE;
            let sample = |service: &Arc<Service>| {
                let stable = Outcomes { requests, ..Outcomes::default() };
                let canary = match Release::of(service) {
                    Release::Good => stable,
                    Release::Bad => Outcomes { errors: requests / 5, ..stable },
                    Release::Unused => Outcomes::default(),
                };
                (service.id, Sample { version: service.spec_version, stable, canary })
            };
            Some(view.services().filter(|service| service.canary_analysis().is_some()).map(sample).collect())
        })
    }

    fn lost(_: CallError) -> Reading {
        None
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        if mutation != Mutation::TolerateErrors {
            return view;
        }
        rewritten(&view, |mut object| {
            if let Object::Service(service) = &mut object
                && let Some(update) = &mut Arc::make_mut(&mut Arc::make_mut(service).spec).update
                && let Some(analysis) = &mut update.canary_analysis
            {
                Arc::make_mut(analysis).max_error_rate = 0.5;
            }
            Some(object)
        })
    }
}

impl Checks {
    pub fn canaries_judged(&mut self, events: &[Event]) {
        for event in events {
            let Event::Updated { old: Object::Service(old), new: Object::Service(new) } = event else { continue };
            let Some(status) = new.update_status.as_ref().filter(|_| old.canary_analysis().is_some()) else { continue };
            let (release, name) = (Release::of(old), &old.spec.name);
            let cause = status.verdict.as_ref().map(|verdict| verdict.cause);
            if cause == Some(Cause::CanaryPromoted) && release != Release::Good {
                self.fail(JUDGED_RIGHTLY, format!("{name}, {release:?}: {}", status.canary_note));
            } else if cause == Some(Cause::CanaryRejected) && release != Release::Bad {
                self.fail(JUDGED_RIGHTLY, format!("{name}, {release:?}: {}", status.message));
            }
        }
    }
}

/// The canaries that are up and get requests, and so will be judged.
pub fn unsettled(view: &View) -> impl Iterator<Item = String> {
    let is_up = |service: &Service| {
        let status = service.update_status.as_ref();
        status.is_some_and(|it| it.canary_since.is_some() && it.state == swarm_core::model::UpdateState::Updating)
    };
    let awaited = view.services().filter(move |service| {
        service.canary_analysis().is_some()
            && Release::of(service) != Release::Unused
            && !service.is_halted()
            && !service.removing
            && is_up(service)
    });
    awaited.map(|service| format!("the canaries of {} await their verdict", service.spec.name))
}
