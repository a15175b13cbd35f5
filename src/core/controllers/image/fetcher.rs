//! The controller that has a node fetch each private image, and records it as [kept].
//!
//! A late request only pulls an image that a service had. Its hold ends unless the store lists it.

use super::kept::{self, Missing};
use crate::backoff::Backoff;
use crate::controller::{CallError, Controller, Effects, Input, Now, OpId};
use crate::model::PlatformImage;
use crate::store::View;
use crate::volume_move::NeededImage;
use crate::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Registries lock an account after many wrong passwords.
const RETRY: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(1800));
/// A holder counts as lost after some time, without a change of the store.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Fetch {
    pub node: NodeId,
    pub image: NeededImage,
}

/// The version of the service is part of it, so that a deploy with a new login is tried at once.
type Key = ([String; 3], u64);

#[derive(Debug, Default)]
pub struct Fetcher {
    calls: BTreeMap<OpId, (Missing, NodeId)>,
    /// The number of attempts so far, and the earliest time of the next.
    attempts: BTreeMap<Key, (u32, Mono)>,
}

impl Controller for Fetcher {
    const NAME: &'static str = "private-images";
    const INTERVAL: Duration = Duration::from_secs(1);
    const CALLS_MAX: usize = 8;
    type Request = Fetch;
    type Response = Result<PlatformImage, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Fetch>) {
        let is_wake = matches!(input, Input::Wake);
        if let Input::Response(op, result) = input
            && let Some((missing, node)) = self.calls.remove(&op)
        {
            let (image, host) = (&missing.image.name, view.node_name(node));
            match result {
                Ok(content) => {
                    tracing::info!(image, host, "keeping a copy of a private image");
                    effects.write(kept::record(view, &missing, node, content, now.leader));
                    effects.succeeded();
                }
                Err(error) => tracing::warn!(image, host, %error, "cannot keep a copy of a private image"),
            }
        }
        effects.wake_at(now.mono + if is_wake { POLL_INTERVAL } else { Self::INTERVAL });
        if is_wake {
            self.start(now, view, effects);
        }
    }
}

impl Fetcher {
    fn start(&mut self, now: Now, view: &View, effects: &mut Effects<Fetch>) {
        let mut busy: BTreeSet<_> = self.calls.values().map(|(missing, _)| missing.key()).collect();
        let earlier = std::mem::take(&mut self.attempts);
        for missing in kept::missing(view, now.leader) {
            let key = (missing.key(), view.service(missing.service).map_or(0, |service| service.meta.version));
            let known = earlier.get(&key).copied().unwrap_or_default();
            let (count, next) = self.attempts.entry(key).or_insert(known);
            if effects.is_due(*next, now) && busy.insert(missing.key()) {
                let node = missing.nodes[*count as usize % missing.nodes.len()];
                (*count, *next) = (*count + 1, now.mono + RETRY.delay(*count));
                self.calls.insert(effects.call(Fetch { node, image: missing.image.clone() }), (missing, node));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{content, id, spec};
    use super::*;
    use crate::controller::CallErrorKind;
    use crate::controller::testing::Harness;
    use crate::model::Service;
    use crate::store::{Change, ObjectRef, Txn};
    use crate::{Sensitive, ServiceId, WallTime, image};

    #[test]
    fn an_image_is_kept_for_the_stacks_that_could_fetch_it_while_one_names_it() {
        let reference = format!("registry.example/app:1@{}", id(9));
        let services = [(1, "shop"), (2, "guess"), (3, "public")].map(|(number, stack)| {
            let mut spec = spec(&reference, Some(stack));
            spec.name = stack.into();
            spec.task.container.pull_auth = (stack != "public").then(|| Sensitive::new("login".into()));
            crate::store::Object::Service(Service::new(ServiceId(number), spec).into())
        });
        let (mut harness, mut asked) = (Harness::new(Fetcher::default(), services), Vec::new());
        harness.run(30, |Fetch { node, image }| {
            asked.push(format!("{} {}", image.stack, node.0));
            let denied = CallError { node, kind: CallErrorKind::Failed, message: "denied".into() };
            (image.stack == "shop").then(|| content(1, "amd64", &[])).ok_or(denied)
        });
        assert_eq!(asked, ["shop 1", "guess 1", "guess 2", "guess 1"]);
        let view = harness.store.view();
        assert_eq!(kept::copy_for(&view, &reference, "shop", "").unwrap().holders, [NodeId(1)]);
        assert_eq!([1, 2].map(|node| image::copies::last_held_by(&view, NodeId(node)).len()), [1, 0]);
        assert!(kept::copy_for(&view, &reference, "guess", "").is_none());
        assert!(
            image::resolve(&view, &reference).is_none()
                && image::resolve(&view, &format!("registry.example/app@{}", id(1))).is_none()
        );
        assert_eq!(crate::backup::plan::needed_images(&view).len(), 1);
        let problems = crate::health::find(&view, true, &Default::default(), WallTime(601_000)).problems;
        assert_eq!(
            Vec::from_iter(problems.iter().filter(|it| it.code == "private-image").map(|it| &it.name)),
            ["guess"]
        );
        assert!(image::drop_unused(&view, true, WallTime(0)).is_empty());

        let changes = (1..=3).map(|number| Change::Delete(ObjectRef::Service(ServiceId(number)))).collect();
        harness.commit(&Txn { changes, ..Txn::default() });
        harness.commit(&image::drop_unused(&harness.store.view(), false, WallTime(0))[0]);
        assert_eq!(harness.store.view().images().count(), 0);
    }
}
