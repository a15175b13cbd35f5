//! Images from files and to them: `docker save` and OCI archives ([`ImageStore::load`], [`ImageStore::save`]), root file
//! systems ([`ImageStore::import`]).

mod changes;
mod commit;
mod import;
mod load;
mod partial;
mod proof;
mod save;
mod spool;

pub use commit::CommitOptions;
pub use import::ImportOptions;
pub use partial::Intake;

use super::digest::Digest;
use super::error::{ImageError, Result};
use super::platform::Platform;
use super::store::Image;

/// An image that was in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    pub image: Image,
    /// The names it has from the archive, as people write them; empty if it had none.
    pub names: Vec<String>,
}

/// Where an archive has content (image-layout.md, "Blobs").
fn blob_name(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm(), digest.hex())
}

/// Whether an image is for one of the platforms; when none is asked for, it is.
fn check_platform(of_image: &Platform, wanted: &[Platform], shown: &str) -> Result<()> {
    if wanted.is_empty() || wanted.iter().any(|wanted| wanted.distance(of_image).is_some()) {
        return Ok(());
    }
    let wanted = wanted.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Err(ImageError::PlatformMissing { reference: shown.to_owned(), wanted, available: vec![of_image.to_string()] })
}
