//! The controller that replaces the lost and retiring holders of cluster images, one image at a time.

use super::copies;
use super::replication::{Replication, Request};
use crate::Mono;
use crate::controller::{CallError, Controller, Effects, Input, Now};
use crate::store::View;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Before a copy that failed is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// For this long, the request that uploads an image makes its copies.
const UPLOAD_TIME: Duration = Duration::from_secs(600);

/// The name of a cluster image, and the ID of one of its images.
type Key = (String, String);

#[derive(Debug, Default)]
pub struct Repair {
    queue: BTreeSet<Key>,
    current: Option<(Key, Replication)>,
    retry_at: BTreeMap<Key, Mono>,
}

impl Controller for Repair {
    const NAME: &'static str = "image-repair";
    const INTERVAL: Duration = Duration::from_secs(1);
    type Request = Request;
    type Response = Result<(), CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        if let Some((_, replication)) = &mut self.current {
            replication.input(now, view, input, effects);
            let Some((key, replication)) = self.current.take_if(|(_, it)| it.is_finished()) else { return };
            // Retiring holders make a result good, but the image would be due again at once.
            if replication.last_failure().is_some() {
                self.retry_at.insert(key.clone(), now.mono + RETRY_DELAY);
            }
            match replication.into_result() {
                Ok(_) => effects.succeeded(),
                Err(error) => {
                    tracing::warn!(image = key.0, id = key.1, %error, "a cluster image has too few copies");
                }
            }
        } else {
            self.retry_at.retain(|_, at| *at > now.mono);
            self.queue = repairable(view, now).filter(|key| !self.retry_at.contains_key(key)).collect();
        }
        if let Some(key) = self.queue.pop_first() {
            let mut replication = Replication::new(&key.0, &key.1);
            replication.input(now, view, Input::Wake, effects);
            self.current = Some((key, replication));
        } else if view.images().next().is_some() {
            // A holder counts as lost after some time, without a change of the store.
            effects.wake_at(now.mono + Self::INTERVAL);
        }
    }
}

/// The images that have too few holders, and for which there is another node.
fn repairable(view: &View, now: Now) -> impl Iterator<Item = Key> {
    view.images().flat_map(move |record| {
        // A deploy publishes no name for its files, but their upload has ended once a service has them.
        let is_deployed = move |version| {
            let own = record.reference(version);
            super::users(view).any(|(it, _)| it == own)
        };
        let versions = record.versions.iter();
        let versions =
            versions.filter(move |it| it.published || now.host.since(it.uploaded) > UPLOAD_TIME || is_deployed(it));
        let images = versions.flat_map(|version| &version.platforms);
        let short = images.filter(move |image| copies::is_repairable(view, image, now.leader));
        short.map(|image| (record.name.clone(), image.id.clone()))
    })
}
