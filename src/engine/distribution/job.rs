//! One download of an image: first its manifest and configuration, then the missing layers. Before each step the leader
//! names a source. A source that fails is reported with the next query, which ends at the registry.

use super::peer::{self, Offer};
use super::policy::{not_here, registry_failure};
use super::progress::{Pulling, megabytes, telling_silence};
use super::{Inner, blocking, lock};
use node::tracker::{NoTracker, TrackerClient, TrackerStream};
use runtime::image::{
    Digest, Expected, Image, ImageStore, Incoming, Naming, NewTag, Platform, PullProgress, PullState, Reference,
    RegistryAuth, TagSource,
};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use swarm_core::distribution::{Need, Query, STALL_TIMEOUT};
use swarm_core::{NodeId, Reason};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use wire::Wire;
use wire::pb::images::{self as pb, from_tracker::Message as Reply, to_tracker::Message as Request};

/// The agent may ask for an image a moment before the node's membership is published.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(5);
/// How long a task that has a usable copy waits for the leader to say whether there is a newer one.
const NEWER_COPY_WAIT: Duration = Duration::from_secs(2);
/// For the report of the new image to reach the leader, before the nodes that wait for it are released.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// Streams to the leader that may be lost during one query.
const STREAMS_MAX: usize = 4;

/// Where an image may come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Sources {
    /// Other nodes, and then the registry.
    Any,
    /// Only the registry. The leader is not asked.
    Registry,
    /// The registry must resolve the tag. Layers may still come from other nodes.
    RegistryTag,
    /// Other nodes, if the tag no longer means the image with this ID.
    NewerCopy(Digest),
    /// Other nodes, if it is a cluster image.
    ClusterImage,
}

/// What a download is for. Tasks with equal ones share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub need: Need,
    /// `None` for an image ID.
    pub reference: Option<Reference>,
    /// What the registry has resolved the tag to.
    pub digest: Option<Digest>,
    pub auth: Option<RegistryAuth>,
    pub sources: Sources,
}

impl Wanted {
    /// The repository and digest, if the digest is known.
    fn pinned(&self) -> Option<Reference> {
        let reference = self.reference.as_ref()?;
        Some(reference.pinned(reference.digest().or(self.digest.as_ref())?.clone()))
    }

    /// The image with that digest, if it is here.
    pub(super) fn local(&self, images: &ImageStore) -> Option<Image> {
        Some(images.usable(&self.pinned()?.to_string(), &self.need)?.image)
    }

    pub(super) fn registry(&self) -> TagSource {
        if self.auth.is_some() { TagSource::AuthenticatedRegistry } else { TagSource::AnonymousRegistry }
    }

    /// The tag to set, if the task names the image by one.
    pub(super) fn tag(&self, source: TagSource) -> Option<NewTag> {
        let tag = self.reference.clone().filter(|reference| reference.digest().is_none())?;
        Some(NewTag { tag, need: self.need.clone(), source })
    }
}

enum Step {
    Peer(Offer),
    Registry,
}

/// What a running transfer has done since the leader was last told.
#[derive(Default)]
struct Activity {
    moved: AtomicBool,
    /// Unpacking reports nothing until it ends.
    unpacking: AtomicBool,
}

pub(super) struct Job {
    inner: Arc<Inner>,
    wanted: Wanted,
    status: watch::Sender<String>,
    client: Option<TrackerClient>,
    stream: Option<TrackerStream>,
    activity: Arc<Activity>,
    /// Why each source that was tried has failed, and what the leader has said of others.
    failures: Vec<String>,
    is_cluster_image: bool,
    is_public: bool,
}

impl Job {
    pub(super) fn new(inner: Arc<Inner>, wanted: Wanted, status: watch::Sender<String>) -> Self {
        let (activity, failures) = (Arc::default(), Vec::new());
        Self {
            inner,
            wanted,
            status,
            client: None,
            stream: None,
            activity,
            failures,
            is_cluster_image: false,
            is_public: false,
        }
    }

    pub(super) async fn run(mut self) -> Result<Image, Reason> {
        if self.wanted.sources != Sources::Registry {
            let mut tracker = self.inner.tracker.subscribe();
            let member = async { tracker.wait_for(Option::is_some).await.ok()?.clone() };
            self.client = timeout(MEMBERSHIP_WAIT, member).await.ok().flatten();
        }
        let image = match self.download().await {
            Ok(image) => image,
            Err(error) => {
                tracing::warn!(image = self.wanted.need.image, error = error.text, "cannot pull an image");
                return Err(
                    error.reworded(|text| [text].into_iter().chain(self.failures).collect::<Vec<_>>().join("; "))
                );
            }
        };
        if let Some(stream) = self.stream {
            let (version, mut reported) = (*self.inner.images.changes().borrow(), self.inner.reported.subscribe());
            tokio::spawn(async move {
                // After a timeout another node pulls the image again.
                let _ = timeout(REPORT_WAIT, async { reported.wait_for(|at| *at >= version).await.is_ok() }).await;
                stream.done().await;
            });
        }
        Ok(image)
    }

    async fn download(&mut self) -> Result<Image, Reason> {
        let mut tried = Vec::new();
        let incoming = loop {
            let step = match self.wanted.sources.clone() {
                Sources::Registry | Sources::RegistryTag => Step::Registry,
                Sources::Any | Sources::ClusterImage => self.ask(&[], &tried).await?,
                Sources::NewerCopy(own) => match timeout(NEWER_COPY_WAIT, self.ask(&[], &tried)).await {
                    Ok(Ok(Step::Peer(offer))) if offer.source.grant.image != own.as_str() => Step::Peer(offer),
                    _ => return self.inner.images.inspect(own.as_str()).map_err(|error| error.one_line().into()),
                },
            };
            // Another download of this node may have brought it meanwhile.
            if let Some(image) = self.wanted.local(&self.inner.images) {
                return Ok(image);
            }
            let Step::Peer(offer) = step else { break self.describe_from_registry().await? };
            if self.wanted.sources == Sources::ClusterImage && !offer.source.cluster_image {
                return Err(not_here(&self.wanted.need.image).into());
            }
            (self.is_cluster_image, self.is_public) = (offer.source.cluster_image, offer.source.public);
            match self.describe_from(&offer).await {
                Ok(incoming) => break incoming,
                Err(reason) => self.failed(&offer, &reason, &mut tried),
            }
        };
        let (mut incoming, began) = (Arc::new(incoming), Instant::now());
        tracing::info!(image = self.wanted.need.image, "pulling an image");
        let result = match self.layers(&mut incoming).await {
            Ok(()) => self.commit(incoming.clone()).await.map_err(Reason::from),
            Err(error) => Err(error),
        };
        match &result {
            Ok(image) => {
                let (id, took) = (image.id.as_str(), began.elapsed());
                tracing::info!(image = self.wanted.need.image, id, took = %format_args!("{took:.1?}"), "pulled an image");
            }
            Err(_) => blocking(move || incoming.discard()).await?,
        }
        result
    }

    async fn layers(&mut self, incoming: &mut Arc<Incoming>) -> Result<(), Reason> {
        let mut tried = Vec::new();
        loop {
            let missing = incoming.missing(&self.wanted.need);
            if missing.is_empty() {
                return Ok(());
            }
            let step = self.ask(&missing, &tried).await?;
            if incoming.missing(&self.wanted.need) != missing {
                continue;
            }
            match step {
                Step::Peer(offer) => {
                    if let Err(reason) = self.layers_from(&offer, incoming, missing).await {
                        self.failed(&offer, &reason, &mut tried);
                    }
                }
                Step::Registry if incoming.digest().is_none() => {
                    *incoming = Arc::new(self.describe_from_registry().await?)
                }
                Step::Registry => return self.layers_from_registry(incoming, &missing).await,
            }
        }
    }

    async fn commit(&self, incoming: Arc<Incoming>) -> Result<Image, String> {
        let wanted = &self.wanted;
        let resolved =
            wanted.reference.as_ref().zip(incoming.digest()).map(|(name, digest)| name.pinned(digest.clone()));
        let naming = Naming {
            tag: wanted.tag(if resolved.is_some() { wanted.registry() } else { TagSource::Cluster }),
            names: resolved.or_else(|| wanted.pinned()).into_iter().collect(),
            public: self.is_public,
            // The store says who may use a cluster image, and that may change.
            stack: (!self.is_cluster_image).then(|| wanted.need.stack.clone()),
        };
        let image = blocking(move || incoming.commit(naming)).await?;
        let name = &wanted.need.image;
        self.inner.events.tell("image", "pull", name, [("name".to_owned(), name.clone())].into());
        Ok(image)
    }

    fn failed(&mut self, offer: &Offer, reason: &str, tried: &mut Vec<NodeId>) {
        let (image, node) = (&self.wanted.need.image, &offer.source.node_name);
        tracing::warn!(image, node, reason, "failed to fetch an image from a node; trying the next source");
        self.failures.push(format!("from node {node}: {reason}"));
        tried.push(offer.source.node);
    }

    /// Asks the leader for the source of these layers, or of the description if there are none.
    async fn ask(&mut self, layers: &[Digest], tried: &[NodeId]) -> Result<Step, String> {
        let query = Query {
            need: self.wanted.need.clone(),
            digest: self.wanted.digest.as_ref().map(Digest::to_string),
            architecture: Platform::host().architecture,
            layers: layers.iter().map(Digest::to_string).collect(),
            tried: tried.to_vec(),
        };
        for _ in 0..STREAMS_MAX {
            let mut reply = self.send(Request::Query(query.to_wire())).await;
            while let (Some(Reply::Wait(reason)), Some(stream)) = (&reply, &mut self.stream) {
                say(&self.status, format!("fetching image {}: {reason}", query.need.image));
                reply = stream.reply().await;
            }
            match reply {
                Some(Reply::Peer(pb::Peer { source: Some(source), address, ticket })) => {
                    let offer = Wire::from_wire(source)
                        .and_then(|source| Ok(Offer { source, address: Wire::from_wire(address)?, ticket }));
                    return offer.map(Step::Peer).map_err(|error| error.to_string());
                }
                Some(Reply::Registry(note)) => {
                    self.failures.extend(Some(note).filter(|note| !note.is_empty()));
                    break;
                }
                Some(Reply::Unavailable(reason)) => return Err(format!("{}; {reason}", not_here(&query.need.image))),
                _ => self.stream = None,
            }
        }
        Ok(Step::Registry)
    }

    /// Returns the first reply. Once no leader can be found, this download goes on without one.
    async fn send(&mut self, request: Request) -> Option<Reply> {
        if let Some(stream) = &mut self.stream {
            stream.send(request).await?;
            return stream.reply().await;
        }
        match self.client.as_ref()?.open(request).await {
            Ok((stream, reply)) => {
                self.stream = Some(stream);
                return Some(reply);
            }
            Err(NoTracker::Unsupported) => {}
            Err(error @ NoTracker::Unreachable) => self.failures.push(format!("other nodes were not tried: {error}")),
        }
        self.client = None;
        None
    }

    /// Runs a transfer, and tells the leader while it makes progress.
    async fn transfer<T>(stream: &mut Option<TrackerStream>, activity: &Activity, work: impl Future<Output = T>) -> T {
        let renew = async {
            while let Some(stream) = stream.as_mut() {
                sleep(STALL_TIMEOUT / 6).await;
                let is_active = activity.moved.swap(false, Relaxed) || activity.unpacking.load(Relaxed);
                if is_active && stream.send(Request::Progress(pb::Empty {})).await.is_none() {
                    break;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            result = work => result,
            never = renew => never,
        }
    }

    async fn describe_from(&self, offer: &Offer) -> Result<Incoming, String> {
        let expected = match self.wanted.pinned().as_ref().and_then(Reference::digest) {
            Some(digest) if !offer.source.cluster_image => Expected::Digest(digest.clone()),
            // The task's own, that of its cluster image, or what the leader takes the tag to mean.
            _ => Expected::Id(Digest::parse(&offer.source.grant.image).map_err(|error| error.one_line())?),
        };
        say(&self.status, format!("fetching image {} from node {}", self.wanted.need.image, offer.source.node_name));
        let (images, client) = (self.inner.images.clone(), self.client.as_ref().ok_or("the leader is lost")?);
        peer::fetch(&client.endpoint, offer, &|_| (), move |pieces| images.receive_description(expected, pieces)).await
    }

    async fn layers_from(
        &mut self,
        offer: &Offer,
        incoming: &Arc<Incoming>,
        mut layers: Vec<Digest>,
    ) -> Result<(), String> {
        layers.truncate(offer.source.grant.layers.len().max(1));
        let (image, node, total) = (&self.wanted.need.image, &offer.source.node_name, AtomicU64::new(0));
        let (status, activity) = (&self.status, &self.activity);
        let received = |bytes: usize| {
            let total = total.fetch_add(bytes as u64, Relaxed) + bytes as u64;
            activity.moved.store(true, Relaxed);
            say(status, format!("fetching image {image} from node {node}: {} MB", megabytes(total)));
        };
        received(0);
        let (incoming, client) = (incoming.clone(), self.client.as_ref().ok_or("the leader is lost")?);
        let work =
            peer::fetch(&client.endpoint, offer, &received, move |pieces| incoming.receive_layers(&layers, pieces));
        Self::transfer(&mut self.stream, activity, work).await?;
        tracing::info!(image, node, bytes = total.load(Relaxed), "fetched layers from a node");
        Ok(())
    }

    /// What to ask the registry for; an error if it must not be asked.
    fn in_registry(&self) -> Result<Reference, String> {
        let is_allowed = matches!(self.wanted.sources, Sources::Any | Sources::Registry | Sources::RegistryTag)
            && !self.is_cluster_image;
        let reference = self.wanted.pinned().or_else(|| self.wanted.reference.clone());
        reference.filter(|_| is_allowed).ok_or_else(|| not_here(&self.wanted.need.image))
    }

    async fn describe_from_registry(&mut self) -> Result<Incoming, Reason> {
        let (reference, name) = (self.in_registry()?, &self.wanted.need.image);
        self.is_public = self.wanted.auth.is_none();
        let pull = self.inner.images.pull_description(&reference, self.wanted.auth.as_ref());
        let described = telling_silence(pull, name, reference.registry(), |text| say(&self.status, text)).await;
        described.map_err(|error| registry_failure(&error))
    }

    async fn layers_from_registry(&mut self, incoming: &Arc<Incoming>, layers: &[Digest]) -> Result<(), Reason> {
        let reference = self.in_registry()?;
        let (status, activity) = (self.status.clone(), self.activity.clone());
        let pulling = Mutex::new(Pulling::new(&self.wanted.need.image));
        let progress = move |step: PullProgress| {
            match step.state {
                PullState::Extracting => activity.unpacking.store(true, Relaxed),
                PullState::PullComplete => activity.unpacking.store(false, Relaxed),
                PullState::Downloading { .. } => activity.moved.store(true, Relaxed),
                _ => {}
            }
            if let Some(text) = lock(&pulling).step(&step, Instant::now()) {
                say(&status, text);
            }
        };
        let Wanted { auth, need, .. } = &self.wanted;
        let work = self.inner.images.pull_layers(&reference, auth.as_ref(), (incoming, layers), need, progress);
        Self::transfer(&mut self.stream, &self.activity, work).await.map_err(|error| registry_failure(&error))
    }
}

/// Sets the status text of the waiting tasks. Each change is a write in the cluster's store.
fn say(status: &watch::Sender<String>, text: String) {
    status.send_if_modified(|old| std::mem::replace(old, text.clone()) != text);
}
