//! Reads `docker save` and OCI archives and layouts on the client, to find their images and send single layers.

use crate::error::{CliError, Result};
use crate::json::{list, text, texts};
use crate::platform;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::path::Path;
use std::sync::Arc;
use swarm_model::platform::ImagePlatform;

const MEMBERS_MAX: usize = 20_000;
/// Manifests that are read, including indexes.
const MANIFESTS_MAX: usize = 1000;
const JSON_BYTES_MAX: u64 = 16 << 20;
/// Nested indexes, and links from one name to its file.
const DEPTH_MAX: usize = 8;
/// Bytes of the headers of one member, long names included.
const HEADER_BYTES_MAX: u64 = 1 << 20;
const BUFFER_BYTES: usize = 128 << 10;
const XZ_KIB_MAX: u32 = 256 << 10;

/// A file in an archive.
#[derive(Clone, Debug)]
pub struct Member {
    file: Arc<File>,
    offset: u64,
    /// Bytes that have not been read.
    pub size: u64,
}

impl Member {
    pub fn whole(file: &File) -> io::Result<Self> {
        Ok(Self { file: Arc::new(file.try_clone()?), offset: 0, size: file.metadata()?.len() })
    }
}

impl Read for Member {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer.len().min(usize::try_from(self.size).unwrap_or(usize::MAX));
        let count = platform::read_at(&self.file, &mut buffer[..wanted], self.offset)?;
        if count == 0 && wanted > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.offset += count as u64;
        self.size -= count as u64;
        Ok(count)
    }
}

/// An image of one platform, with every layer checked against its digest.
#[derive(Clone, Debug)]
pub struct Image {
    pub names: Vec<String>,
    pub platform: ImagePlatform,
    pub config: Vec<u8>,
    /// Lowest first.
    pub layers: Vec<Layer>,
}

#[derive(Clone, Debug)]
pub struct Layer {
    pub diff_id: String,
    /// Of its file, if that is named by one.
    pub digest: Option<String>,
    /// Compressed or not. `None` if a layout has only a placeholder for it.
    pub content: Option<Member>,
}

/// The image that a builder has written to an OCI layout. An empty blob stands for a layer that the cluster has.
pub fn read_layout(directory: &Path) -> Result<Vec<Image>> {
    let images = Archive::of_layout(directory).and_then(Archive::images);
    images.map_err(|error| CliError::usage(format!("cannot read the image that was built: {error}")))
}

/// The images in `file`, which may be a pipe and may be compressed. `shown` names it in errors.
pub fn read(file: File, shown: &str) -> Result<Vec<Image>> {
    let images = Archive::open(file).and_then(|archive| archive.images());
    images.map_err(|error| CliError::usage(format!("cannot read the image archive {shown}: {error}")))
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// The plain bytes of a stream, and whether it was compressed.
fn decompress<'a>(mut source: impl Read + 'a) -> io::Result<(Box<dyn Read + 'a>, bool)> {
    let mut magic = Vec::new();
    (&mut source).take(6).read_to_end(&mut magic)?;
    let whole = BufReader::with_capacity(BUFFER_BYTES, io::Cursor::new(magic.clone()).chain(source));
    Ok(match magic.as_slice() {
        [0x1f, 0x8b, ..] => (Box::new(flate2::bufread::MultiGzDecoder::new(whole)), true),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => (Box::new(zstd::stream::read::Decoder::with_buffer(whole)?), true),
        [0xfd, b'7', b'z', b'X', b'Z', 0] => {
            (Box::new(lzma_rust2::XzReader::new_mem_limit(whole, true, XZ_KIB_MAX)), true)
        }
        [b'B', b'Z', b'h', ..] => return Err(invalid("bzip2 compression is not supported, use gzip, zstd or xz")),
        _ => (Box::new(whole), false),
    })
}

fn digest_of(content: &mut dyn Read) -> io::Result<String> {
    let mut hasher = digest_io::IoWrapper(Sha256::new());
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, content), &mut hasher)?;
    Ok(format!("sha256:{}", hex::encode(hasher.0.finalize())))
}

fn check(name: &str, expected: &str, content: &mut dyn Read) -> io::Result<()> {
    match digest_of(content).map_err(|error| invalid(format!("{name:?} is corrupt: {error}")))? {
        actual if actual == expected => Ok(()),
        actual => Err(invalid(format!("{name:?} is corrupt: expected {}, got {actual}", expected.escape_debug()))),
    }
}

/// The digest that a file is named by, as a blob or as the configuration in an older archive.
fn digest_in_name(name: &str) -> Option<String> {
    let hex = name.strip_prefix("blobs/sha256/").or_else(|| name.strip_suffix(".json"))?;
    is_hex(hex).then(|| format!("sha256:{hex}"))
}

fn is_hex(hex: &str) -> bool {
    hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn blob(descriptor: &Value) -> String {
    format!("blobs/{}", text(descriptor, "/digest").replacen(':', "/", 1))
}

/// A path without `.`, `..` and empty parts. It is only ever a key.
fn clean(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// Attestations and signatures are listed as images of an unknown platform.
fn is_image(descriptor: &Value) -> bool {
    text(descriptor, "/annotations/vnd.docker.reference.type").is_empty()
        && text(descriptor, "/platform/os") != "unknown"
}

/// `ref.name` may be a bare tag, which names no repository.
fn name_of(descriptor: &Value) -> Option<String> {
    let full = Some(text(descriptor, "/annotations/io.containerd.image.name")).filter(|name| !name.is_empty());
    let reference = Some(text(descriptor, "/annotations/org.opencontainers.image.ref.name"));
    full.or(reference.filter(|name| name.contains([':', '/']))).filter(|name| !name.contains('@')).map(str::to_owned)
}

/// Limits what the tar reader buffers between two members.
struct Headers<'a> {
    file: &'a File,
    read: u64,
}

impl Read for Headers<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read += count as u64;
        if self.read > HEADER_BYTES_MAX { Err(invalid("a header is too long")) } else { Ok(count) }
    }
}

impl io::Seek for Headers<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.read = 0;
        self.file.seek(to)
    }
}

#[derive(Default)]
struct Archive {
    files: BTreeMap<String, Member>,
    links: BTreeMap<String, String>,
    /// Layers with their diff IDs that were found intact.
    checked: BTreeSet<(String, String)>,
    manifests_read: usize,
    /// The names of a layout's empty blobs.
    placeholders: BTreeSet<String>,
}

impl Archive {
    fn of_layout(directory: &Path) -> io::Result<Self> {
        let mut archive = Self::default();
        let mut names = vec!["index.json".to_owned()];
        for entry in std::fs::read_dir(directory.join("blobs/sha256"))? {
            let entry = entry?;
            let name = format!("blobs/sha256/{}", entry.file_name().display());
            if entry.metadata()?.len() == 0 {
                archive.placeholders.insert(name);
            } else {
                names.push(name);
            }
        }
        for name in names {
            let member = Member::whole(&File::open(directory.join(&name))?)?;
            archive.files.insert(name, member);
        }
        Ok(archive)
    }

    fn open(mut source: File) -> io::Result<Self> {
        let is_seekable = source.metadata()?.is_file() && source.stream_position()? == 0;
        let (mut plain, is_compressed) = decompress(&source)?;
        let mut file = if is_seekable && !is_compressed {
            source.try_clone()?
        } else {
            let no_room = |error| io::Error::other(format!("{error}: set TMPDIR to a directory with room for it"));
            let mut spooled = tempfile::tempfile().map_err(no_room)?;
            io::copy(&mut plain, &mut spooled).map_err(|error| match error.kind() {
                io::ErrorKind::StorageFull => no_room(error),
                _ => invalid(format!("it is corrupt or truncated: {error}")),
            })?;
            spooled
        };
        file.rewind()?;
        Self::index(&Arc::new(file))
    }

    fn index(file: &Arc<File>) -> io::Result<Self> {
        // The library's message quotes the bytes of the header.
        let damaged = |_| invalid("it is corrupt or truncated, or not a tar archive");
        let (mut archive, mut end) = (Self::default(), 0u64);
        let mut tar = tar::Archive::new(Headers { file, read: 0 });
        for (count, entry) in tar.entries_with_seek().map_err(damaged)?.enumerate() {
            let entry = entry.map_err(damaged)?;
            if count >= MEMBERS_MAX {
                return Err(invalid(format!("it has more than {MEMBERS_MAX} files")));
            }
            let (name, kind) = (clean(&String::from_utf8_lossy(&entry.path_bytes())), entry.header().entry_type());
            let (offset, size) = (entry.raw_file_position(), entry.size());
            end = offset.saturating_add(size);
            let target = String::from_utf8_lossy(&entry.link_name_bytes().unwrap_or_default()).into_owned();
            if kind.is_file() {
                archive.files.insert(name, Member { file: file.clone(), offset, size });
            } else if kind.is_symlink() && !target.starts_with('/') {
                archive.links.insert(name.clone(), clean(&format!("{name}/../{target}")));
            } else if kind.is_symlink() || kind.is_hard_link() {
                archive.links.insert(name, clean(&target));
            }
        }
        // An archive ends with a block of zeros.
        match file.metadata()?.len() {
            0 => Err(invalid("it is empty")),
            length if length < end.saturating_add(512) => Err(invalid("it is truncated")),
            _ => Ok(archive),
        }
    }

    fn file(&self, name: &str) -> io::Result<Member> {
        let mut path = clean(name);
        for _ in 0..DEPTH_MAX {
            let Some(target) = self.links.get(&path) else { break };
            path.clone_from(target);
        }
        self.files.get(&path).cloned().ok_or_else(|| invalid(format!("it does not contain {name:?}")))
    }

    fn json(&self, name: &str) -> io::Result<(Value, Vec<u8>)> {
        let (mut member, mut bytes) = (self.file(name)?, Vec::new());
        if member.size > JSON_BYTES_MAX {
            return Err(invalid(format!("{name:?} is larger than {JSON_BYTES_MAX} bytes")));
        }
        member.read_to_end(&mut bytes)?;
        digest_in_name(name).map_or(Ok(()), |digest| check(name, &digest, &mut bytes.as_slice()))?;
        let value =
            serde_json::from_slice(&bytes).map_err(|error| invalid(format!("cannot parse {name:?}: {error}")))?;
        Ok((value, bytes))
    }

    fn images(mut self) -> io::Result<Vec<Image>> {
        let [saved, index] = ["manifest.json", "index.json"].map(|name| self.file(name).ok().map(|_| self.json(name)));
        let (saved, index) = (saved.transpose()?, index.transpose()?);
        let entries = index.as_ref().map_or(&[][..], |(index, _)| list(index, "/manifests"));
        // Where there are both, manifest.json has one platform of each image.
        let is_nested = |entry: &Value| ["index", "list"].iter().any(|kind| text(entry, "/mediaType").contains(kind));
        let mut images = Vec::new();
        match saved.filter(|_| !entries.iter().any(is_nested)) {
            Some((saved, _)) => {
                for entry in list(&saved, "") {
                    images.push(self.image(
                        text(entry, "/Config"),
                        &texts(entry, "/Layers"),
                        texts(entry, "/RepoTags"),
                    )?);
                }
            }
            None if index.is_none() => {
                return Err(invalid(
                    "it has neither manifest.json nor index.json; is it a root file system to import?",
                ));
            }
            None => {
                for entry in entries.iter().filter(|entry| is_image(entry)) {
                    self.follow(entry, name_of(entry).as_slice(), 0, &mut images)?;
                }
            }
        }
        if images.is_empty() { Err(invalid("it contains no image")) } else { Ok(images) }
    }

    fn follow(&mut self, descriptor: &Value, names: &[String], depth: usize, out: &mut Vec<Image>) -> io::Result<()> {
        self.manifests_read += 1;
        if depth > DEPTH_MAX || self.manifests_read > MANIFESTS_MAX {
            return Err(invalid(format!("it has more than {MANIFESTS_MAX} manifests or {DEPTH_MAX} nested indexes")));
        }
        let (manifest, _) = self.json(&blob(descriptor))?;
        if manifest.get("manifests").is_none() {
            let layers: Vec<String> = list(&manifest, "/layers").iter().map(blob).collect();
            out.push(self.image(&blob(&manifest["config"]), &layers, names.to_vec())?);
        }
        for entry in list(&manifest, "/manifests").iter().filter(|entry| is_image(entry)) {
            // `docker save` keeps a registry's whole index, and only the platforms that were pulled.
            if self.file(&blob(entry)).is_ok() {
                self.follow(entry, names, depth + 1, out)?;
            }
        }
        Ok(())
    }

    fn image(&mut self, config_name: &str, files: &[String], names: Vec<String>) -> io::Result<Image> {
        let (parsed, config) = self.json(config_name)?;
        let diff_ids = texts(&parsed, "/rootfs/diff_ids");
        let parts = [text(&parsed, "/os"), text(&parsed, "/architecture"), text(&parsed, "/variant")];
        let platform = ImagePlatform::parse(parts.join("/").trim_matches('/')).ok().filter(|_| !parts[1].is_empty());
        let is_digest = |id: &String| id.strip_prefix("sha256:").is_some_and(is_hex);
        let platform = platform.filter(|_| diff_ids.len() == files.len() && diff_ids.iter().all(is_digest));
        let platform = platform.ok_or_else(|| {
            invalid(format!("{config_name:?} is not the configuration of an image with {} layers", files.len()))
        })?;
        let mut layers = Vec::new();
        for (diff_id, name) in diff_ids.into_iter().zip(files) {
            if self.placeholders.contains(name) {
                layers.push(Layer { diff_id, digest: digest_in_name(name), content: None });
                continue;
            }
            let member = self.file(name)?;
            // Also a layer that will not be sent. The daemon checks the diff ID of those that are.
            if self.checked.insert((name.clone(), diff_id.clone())) {
                match digest_in_name(name) {
                    Some(digest) => check(name, &digest, &mut member.clone())?,
                    None => check(name, &diff_id, &mut decompress(member.clone())?.0)?,
                }
            }
            layers.push(Layer { diff_id, digest: digest_in_name(name), content: Some(member) });
        }
        Ok(Image { names, platform, config, layers })
    }
}

#[cfg(test)]
#[path = "archive_tests.rs"]
mod tests;
