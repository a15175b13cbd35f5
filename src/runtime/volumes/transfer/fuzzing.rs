//! Entry point of the fuzz target for the volume stream, its index and volume archives.

use super::format::digest;
use super::index::Index;
use super::inode::Inode;
use super::{archive, receive};
use crate::image::layer::in_root::open_host_dir;
use crate::image::tree::{children, os, remove_path};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::AtomicU64;

/// Feeds `input` to every reader, working in the empty directory `dir`. Returns whether it was a valid stream.
///
/// # Panics
/// If anything outside the staging directory was changed, or if an accepted stream's index differs from its files.
pub fn feed(input: &[u8], dir: &Path) -> io::Result<bool> {
    let (staging, canary) = (dir.join("staging"), dir.join("canary"));
    std::fs::write(&canary, "canary")?;
    let outside = open_host_dir(dir)?;
    let before = Inode::open(&outside, b"canary")?.attributes()?;
    let fresh =
        || remove_path(&staging).and_then(|()| std::fs::create_dir(&staging)).and_then(|()| open_host_dir(&staging));

    let _ = Index::read(input);
    let _ = archive::import(input, fresh()?);

    let root = fresh()?;
    let apply = |mut rest: &mut &[u8], base| {
        let header = receive::read_header(&mut rest)?;
        receive::apply_pass(rest, &header, &root, base, &AtomicU64::default())
    };
    let mut rest = input;
    let first = apply(&mut rest, Index::default());
    let valid = first.is_ok();
    if let Ok(first) = first {
        for (path, indexed) in &first.index.files {
            // A path longer than PATH_MAX cannot be opened in one call.
            let Ok(file) = std::fs::File::open(staging.join(os(path))) else { continue };
            for chunk in &indexed.chunks {
                let mut bytes = vec![0; chunk.length as usize];
                file.read_exact_at(&mut bytes, chunk.offset)?;
                assert_eq!(digest(&bytes), chunk.digest, "the index does not describe the file");
            }
        }
        // What follows is the next pass.
        let _ = apply(&mut rest, first.index);
    }

    remove_path(&staging)?;
    assert_eq!(children(&outside)?, [b"canary"]);
    assert_eq!(Inode::open(&outside, b"canary")?.attributes()?, before);
    Ok(valid)
}
