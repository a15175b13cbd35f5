//! The layers that a builder need not hand over, because the cluster has them.
//!
//! A builder hands an image over as an OCI layout, and skips each blob for which the layout has a file already. So the
//! layout starts with an empty file for each such layer. A builder names a layer by the digest of its compressed form, and the
//! cluster by its diff ID. `~/.swarm/builds` pairs the two for the last build of each image name. It is only a cache:
//! the cluster is asked before each build, and the image's own configuration says which layers it has.

use crate::client::Client;
use crate::commands::image::cluster::{self, BlobDigests};
use crate::commands::stack::project::memory;
use crate::error::Result;
use crate::platform;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

fn file(name: &str) -> Option<PathBuf> {
    let hash = memory::file_name_of(name);
    Some(platform::home()?.join(".swarm").join("builds").join(format!("{hash}.json")))
}

fn recall(name: &str) -> BlobDigests {
    file(name).and_then(|file| memory::read(&file).ok().flatten()).unwrap_or_default()
}

/// Notes the layers of an image that was uploaded. A failure only makes the next build hand over more.
pub fn remember(name: &str, blobs: &BlobDigests) {
    if let Some(file) = file(name).filter(|_| recall(name) != *blobs)
        && let Err(error) = memory::write(&file, blobs)
    {
        tracing::debug!(%error, "failed to note the layers of a build");
    }
}

/// Both digests of each layer of the last build of `name` that the cluster has. Fails if an upload under that name would be
/// refused.
pub async fn in_cluster(client: &Client, name: &str, stack: Option<&str>) -> Result<BTreeSet<String>> {
    let mut blobs = recall(name);
    let diff_ids = Vec::from_iter(blobs.values().cloned());
    let missing = cluster::missing_layers(client, name, stack, &diff_ids).await?;
    blobs.retain(|_, diff_id| !missing.contains(diff_id));
    Ok(blobs.into_iter().flat_map(|(blob, diff_id)| [blob, diff_id]).collect())
}

/// Where a layout keeps a blob. `None` unless `digest` is one.
pub fn blob_path(layout: &Path, digest: &str) -> Option<PathBuf> {
    let is_hash = |hash: &&str| hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = digest.strip_prefix("sha256:").filter(is_hash)?;
    Some(layout.join("blobs").join("sha256").join(hash))
}

/// Creates a layout that has a placeholder for each of `digests`.
pub fn create_layout(layout: &Path, digests: &BTreeSet<String>) -> io::Result<()> {
    std::fs::create_dir_all(layout.join("blobs").join("sha256"))?;
    digests.iter().filter_map(|digest| blob_path(layout, digest)).try_for_each(|path| std::fs::write(path, ""))
}
