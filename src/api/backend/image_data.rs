//! The content of cluster images on one node, and its garbage collection. Managers reach it on every node.

use super::{Answer, Archive, Upload};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use swarm_core::image::Stored;
use swarm_core::image::protocol::{Garbage, Holdings, ImageReport};
use swarm_core::model::PlatformImage;
use swarm_core::volume_move::NeededImage;

/// What a node accepts as a cluster image.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageIntake {
    pub name: String,
    /// The only image that may arrive.
    pub id: Option<String>,
    /// The diff IDs that may be left out; `None`: any that the node has.
    pub reusable: Option<BTreeSet<String>>,
}

/// What was removed of [`Garbage`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Collected {
    pub images: Vec<Stored>,
    pub bytes: u64,
}

/// The cluster images of one node. Images are named by their IDs, and layers by their diff IDs.
pub trait ImageData: Send + Sync + 'static {
    /// Sets what the node holds, and reports.
    fn sync(&self, holdings: Holdings) -> Answer<'_, ImageReport>;

    /// Holds an image that the node has; `NotFound` otherwise. With `only_as`, it was made for that cluster image alone.
    fn hold<'a>(&'a self, id: &'a str, only_as: Option<&'a str>) -> Answer<'a, PlatformImage>;

    /// Fetches a pinned image as a task would, with its manifests and signatures, and holds it.
    fn keep(&self, _image: NeededImage) -> Answer<'_, PlatformImage> {
        Box::pin(async { Err(super::Failure::Unavailable("this host cannot keep images".to_owned())) })
    }

    /// Those of the layers that an archive may leave out.
    fn reusable(&self, layers: Vec<String>) -> Answer<'_, Vec<String>>;

    /// A compressed `docker save` archive of the image, without the layers `except`.
    fn export<'a>(&'a self, id: &'a str, except: Vec<String>) -> Answer<'a, Archive>;

    /// Stores and holds the images of such an archive; `Conflict` if a layer was left out that is needed.
    fn receive(&self, intake: ImageIntake, archive: Upload) -> Answer<'_, Vec<PlatformImage>>;

    /// Removes those of the images that have not been used since they were reported.
    fn collect(&self, garbage: Garbage) -> Answer<'_, Collected>;
}
