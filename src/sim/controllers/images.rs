//! The nodes' side of cluster images (`runtime::image::usage`), and users who upload them. Every disk is full.

use super::{Executor, Leader, Progress, ResponseOf, rewritten, send};
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::settings::SECOND;
use crate::world::World;
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::control::Refusal;
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::image::copies::{COPIES, is_ready};
use swarm_core::image::protocol::{Garbage, Holdings, ImageReport};
use swarm_core::image::{self, Disk, Policy, Stored, repair, replication, survey};
use swarm_core::model::PlatformImage;
use swarm_core::store::{Object, Txn, View};
use swarm_core::{NodeId, WallTime};

pub const LAST_COPY_KEPT: &str = "collection keeps the last copy of a needed image";

/// A node's is ten minutes, which would keep everything until the end of a run.
const HOLD_GRACE_US: u64 = 30 * SECOND;

/// By host and image ID.
pub type Images = BTreeMap<(HostId, String), ImageCopy>;

#[derive(Debug, Default)]
pub struct ImageCopy {
    last_used: i64,
    /// When the hold was last renewed.
    held: Option<u64>,
}

#[derive(Default)]
pub struct Copies;

impl Executor for Copies {
    type Controller = repair::Repair;

    fn execute(&mut self, _: &mut World, _: Leader, request: replication::Request) -> Progress<ResponseOf<Self>> {
        let (kind, from, to, id) = match request {
            replication::Request::Hold { node, id } => ("a hold", node, node, id),
            replication::Request::Copy { from, to, image, .. } => ("an image", from, to, image.id),
        };
        send(kind, to, move |world, host| {
            let source = world.check.hosts[&from];
            if world.hosts[source].daemon.is_none() || !world.images.contains_key(&(source, id.clone())) {
                return Err(CallError { node: to, kind: CallErrorKind::NotFound, message: "no such image".into() });
            }
            world.store_image(host, &id, true);
            Ok(())
        })
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }
}

#[derive(Default)]
pub struct Collection;

impl Executor for Collection {
    type Controller = survey::Survey;

    fn execute(&mut self, _: &mut World, _: Leader, request: survey::Request) -> Progress<ResponseOf<Self>> {
        match request {
            survey::Request::Sync(node, holdings) => {
                send("its holdings", node, |world, host| Ok(Some(world.sync_images(host, holdings))))
            }
            survey::Request::Collect(node, garbage) => send("its garbage", node, |world, host| {
                world.collect_images(host, garbage);
                Ok(None)
            }),
        }
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        match mutation {
            Mutation::IgnoreHolders => {
                rewritten(&view, |object| (!matches!(object, Object::Image(_))).then_some(object))
            }
            _ => view,
        }
    }
}

/// Records an upload of the image `id` to `node`.
pub fn stage(view: &View, name: &str, id: &str, node: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    let platforms = vec![PlatformImage { id: id.to_owned(), holders: vec![node], ..PlatformImage::default() }];
    image::stage(view, image::Upload { name: name.to_owned(), stack: None, restricted: false, platforms }, now)
}

impl World {
    pub fn store_image(&mut self, host: HostId, id: &str, hold: bool) {
        let last_used = self.number().cast_signed();
        let copy = self.images.entry((host, id.to_owned())).or_default();
        *copy = ImageCopy { last_used, held: hold.then_some(self.now).or(copy.held) };
    }

    fn sync_images(&mut self, host: HostId, mut holdings: Holdings) -> ImageReport {
        let (now, mut images) = (self.now, Vec::new());
        for ((_, id), copy) in self.images.iter_mut().filter(|((on, _), _)| *on == host) {
            let renewed = holdings.held.remove(id).then_some(now);
            copy.held = renewed.or(copy.held.filter(|since| now - since < HOLD_GRACE_US));
            let (last_used, held) = (copy.last_used, copy.held.is_some());
            let stored = Stored { id: id.clone(), last_used, held, fetched: true, ..Stored::default() };
            images.extend(holdings.inventory.then_some(stored));
        }
        let policy = Policy { min_age: Duration::ZERO, ..Policy::default() };
        ImageReport {
            missing: holdings.held.into_iter().collect(),
            disk: Disk { used: 1, available: 0 },
            policy,
            images,
        }
    }

    fn collect_images(&mut self, host: HostId, garbage: Garbage) {
        for Stored { id, last_used, .. } in garbage.images {
            let key = (host, id.clone());
            if !self.images.get(&key).is_some_and(|copy| copy.held.is_none() && copy.last_used == last_used) {
                continue;
            }
            self.images.remove(&key);
            self.note(&format!("h{host} collects image {id}"));
            let is_needed = self.check.newest().images().flat_map(|record| record.contents()).any(|it| it.id == id);
            if is_needed && !self.images.keys().any(|(_, other)| *other == id) {
                self.check.fail(LAST_COPY_KEPT, format!("image {id} on h{host}"));
            }
        }
    }

    /// A user at `host` uploads, publishes or removes an image, or some node downloads one.
    pub fn change_image(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let (now, choice) = (self.wall(host), self.draw(0, 10));
        let Some(record) = view.images().choose(&mut self.rng).filter(|_| choice > 1) else {
            let (name, id) = (format!("app:{}", self.draw(0, 2)), format!("sha256:{}", self.number()));
            self.store_image(host, &id, true);
            return Some(stage(view, &name, &id, self.hosts[host].node, now));
        };
        let version = record.versions.first()?;
        if !version.published {
            return Some(image::publish(view, &record.name, &version.digest, None, now));
        }
        let downloader = (0..self.hosts.len()).choose(&mut self.rng)?;
        self.store_image(downloader, &version.platforms.first()?.id, false);
        (choice == 2).then(|| image::remove(view, &record.name, false, now))
    }
}

/// The published images that have a ready holder and too few others.
pub fn unsettled(view: &View) -> impl Iterator<Item = String> {
    let wanted = view.nodes().filter(|node| is_ready(view, node.id)).take(COPIES).count();
    let versions = view.images().flat_map(|record| &record.versions).filter(|version| version.published);
    let short = versions.flat_map(|version| &version.platforms).filter(move |image| {
        let holders = || image.holders.iter().filter(|node| view.node(**node).is_some());
        holders().any(|node| is_ready(view, *node)) && holders().count() < wanted
    });
    short.map(|image| format!("image {} has too few holders", image.id))
}
