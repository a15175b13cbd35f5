//! The layer that turns one tar of a project's files into another.

use crate::commands::build::process::scratch_file;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _};
use tar::{Archive, Builder, EntryType, Header};

/// Changes are sent by themselves while their tar is at most this fraction of the whole. Then the whole becomes the new base.
const FRACTION_MAX: u64 = 4;
/// In a layer, an empty file with this prefix removes the name that follows it.
const WHITEOUT: &str = ".wh.";

/// A digest of the kind, attributes and content of each entry, by its path.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Index(BTreeMap<String, String>);

struct Item {
    path: String,
    header: Header,
    /// Of a symbolic link, its target.
    content: Vec<u8>,
}

impl Item {
    fn digest(&self) -> io::Result<String> {
        let header = &self.header;
        let attributes = format!("{:?} {} {} {} ", header.entry_type(), header.mode()?, header.uid()?, header.gid()?);
        Ok(hex::encode(&Sha256::new_with_prefix(attributes).chain_update(&self.content).finalize()[..16]))
    }
}

/// Returns false at a name or a link that is not UTF-8, which an index cannot hold.
fn for_each(mut tar: &File, mut visit: impl FnMut(Item) -> io::Result<()>) -> io::Result<bool> {
    tar.rewind()?;
    for entry in Archive::new(BufReader::new(tar)).entries()? {
        let mut entry = entry?;
        let mut content = entry.link_name_bytes().unwrap_or_default().into_owned();
        let (Ok(path), Ok(_)) = (String::from_utf8(entry.path_bytes().into_owned()), str::from_utf8(&content)) else {
            return Ok(false);
        };
        entry.read_to_end(&mut content)?;
        visit(Item { path: path.trim_end_matches('/').to_owned(), header: entry.header().clone(), content })?;
    }
    Ok(true)
}

pub fn index(tar: &File) -> io::Result<Option<Index>> {
    let mut index = Index::default();
    let is_complete = for_each(tar, |item| item.digest().map(|digest| _ = index.0.insert(item.path, digest)))?;
    Ok(is_complete.then_some(index))
}

/// The layer that makes `tar` of the tar with the index `base`. `None` if too much has changed.
pub fn layer(tar: &File, base: &Index) -> io::Result<Option<File>> {
    let mut layer = Builder::new(BufWriter::new(scratch_file().map_err(io::Error::other)?));
    let mut is_directory = BTreeMap::new();
    let is_complete = for_each(tar, |mut item| {
        let kind = item.header.entry_type();
        is_directory.insert(item.path.clone(), kind.is_dir());
        if base.0.get(&item.path) == Some(&item.digest()?) {
            Ok(())
        } else if kind.is_symlink() {
            layer.append_link(&mut item.header, &item.path, &*String::from_utf8_lossy(&item.content))
        } else {
            layer.append_data(&mut item.header, &item.path, item.content.as_slice())
        }
    })?;
    let removed = base.0.keys().filter(|path| !is_directory.contains_key(*path));
    // What was below a removed or replaced directory goes with it.
    for (parent, name) in removed.filter_map(|path| path.rsplit_once('/')) {
        if is_directory.get(parent) == Some(&true) {
            let mut header = Header::new_gnu();
            header.set_entry_type(EntryType::Regular);
            header.set_mode(0);
            header.set_size(0);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(0);
            layer.append_data(&mut header, format!("{parent}/{WHITEOUT}{name}"), io::empty())?;
        }
    }
    let layer = layer.into_inner()?.into_inner()?;
    Ok((is_complete && layer.metadata()?.len() <= tar.metadata()?.len() / FRACTION_MAX).then_some(layer))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that ends in a slash is a directory. 100 further files never change.
    fn tar_of(entries: &[(&str, u32, &str)]) -> File {
        let mut tar = Builder::new(tempfile::tempfile().unwrap());
        let unchanged = Vec::from_iter((0..100).map(|number| format!("files/{number}")));
        let all = [("files/", 0o755, "")].into_iter().chain(entries.iter().copied());
        for (path, mode, content) in all.chain(unchanged.iter().map(|path| (path.as_str(), 0o644, "same"))) {
            let mut header = Header::new_gnu();
            header.set_entry_type(if path.ends_with('/') { EntryType::Directory } else { EntryType::Regular });
            header.set_mode(mode);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, content.as_bytes()).unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[test]
    fn the_layer_has_what_is_new_or_changed_and_one_whiteout_for_each_removed_tree() {
        let base = tar_of(&[
            ("files/edited", 0o644, "1"),
            ("files/gone/", 0o755, ""),
            ("files/gone/file", 0o644, "1"),
            ("files/script", 0o644, "1"),
            ("files/was-directory/", 0o755, ""),
            ("files/was-directory/file", 0o644, "1"),
        ]);
        let base = index(&base).unwrap().unwrap();
        let changed = [("files/edited", 0o644, "2"), ("files/script", 0o755, "1"), ("files/was-directory", 0o644, "")];
        let changes = index(&layer(&tar_of(&changed), &base).unwrap().unwrap()).unwrap().unwrap();
        assert_eq!(
            Vec::from_iter(changes.0.keys()),
            ["files/.wh.gone", "files/edited", "files/script", "files/was-directory"]
        );
        assert!(layer(&tar_of(&[("files/large", 0o644, &"x".repeat(100_000))]), &base).unwrap().is_none());
    }
}
