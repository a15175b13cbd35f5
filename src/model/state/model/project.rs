//! What a service needs to behave as in a Compose project: files from the checkout, kept volumes and one-off tasks.
//! All of it is feature level 3.

use super::{ContainerSpec, Labels, Mount, MountSource, clean_path};
use crate::TaskId;
use serde::{Deserialize, Serialize};

/// Volume label: the path in the project that the volume stands for.
pub const LABEL_PROJECT_PATH: &str = "swarm.project-path";
/// Volume label of a mount that the cluster added to a task for a `VOLUME` of its image.
pub const LABEL_IMAGE_VOLUME: &str = "swarm.image-volume";
/// Label of a one-off job: the service that it was made from.
pub const LABEL_ONE_OFF: &str = "swarm.one-off";
/// Label of an image that holds project files. A node mounts no other image.
pub const LABEL_FILES_IMAGE: &str = "swarm.files";
/// On a service: the uploaded files that git ignores, as a JSON list of paths in the project.
pub const LABEL_IGNORED_FILES: &str = "swarm.ignored-files";
/// The directory of such an image that has the files.
pub const FILES_DIRECTORY: &str = "files";
/// Limits of one mounted path.
pub const FILES_BYTES_MAX: u64 = 256 << 20;
pub const FILES_ENTRIES_MAX: usize = 20_000;
pub const FILES_DEPTH_MAX: usize = 64;

const VOLUME_NAME_BYTES_MAX: usize = 255;

/// A file or directory of the project, held by a cluster image. If the container has a volume at the same target, the
/// files are synchronized into that volume. Otherwise the task gets a read-only copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesMount {
    /// The path in the project, such as `./conf`.
    pub source: String,
    pub target: String,
    /// With its digest.
    pub image: String,
    /// The name of the image's only file, if that is mounted and not the directory.
    pub file: String,
}

/// Marks a job that runs one command on behalf of a service, and is then removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOff {
    /// The service's name. Network policies treat the job's task as one of this service.
    pub service: String,
    /// The task whose PID and network namespaces it joins.
    pub beside: Option<TaskId>,
}

/// The name of the volume that keeps `path` for each slot of `service`; `None` if it would be too long.
pub fn kept_volume_name(service: &str, path: &str) -> Option<String> {
    let encode = |byte: u8| match byte {
        b'/' => "-".to_owned(),
        _ if byte == b'_' || byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!(".{byte:02x}"),
    };
    let encoded: String = clean_path(path).bytes().map(encode).collect();
    // The slot of a global task is a node's ID, which has 25 characters.
    let fits = encoded.len() > 1 && service.len() + 26 + encoded.len() <= VOLUME_NAME_BYTES_MAX;
    fits.then(|| format!("{service}.{{{{.Task.Slot}}}}{encoded}"))
}

/// The inverse of [`kept_volume_name`], for a volume of any numbered slot.
pub fn kept_volume_path(service: &str, volume: &str) -> Option<String> {
    let slot_and_path = volume.strip_prefix(service)?.strip_prefix('.')?;
    let encoded = slot_and_path.trim_start_matches(|c: char| c.is_ascii_digit());
    let (mut path, mut bytes) = (Vec::new(), encoded.bytes());
    while let Some(byte) = bytes.next() {
        path.push(match byte {
            b'-' => b'/',
            b'.' => u8::from_str_radix(std::str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16).ok()?,
            other => other,
        });
    }
    String::from_utf8(path).ok().filter(|path| encoded.len() < slot_and_path.len() && path.starts_with('/'))
}

impl Mount {
    /// Whether the cluster added it for a `VOLUME` of the image.
    pub fn is_image_volume(&self) -> bool {
        matches!(&self.source, MountSource::Volume { labels, .. } if labels.contains_key(LABEL_IMAGE_VOLUME))
    }
}

impl ContainerSpec {
    /// The project files that are mounted at `target`.
    pub fn files_at(&self, target: &str) -> Option<&FilesMount> {
        self.files.iter().find(|files| clean_path(&files.target) == clean_path(target))
    }

    /// Whether project files are synchronized into the volume that has this name in the spec.
    pub fn has_files_in(&self, volume: &str) -> bool {
        self.mounts.iter().any(|mount| {
            matches!(&mount.source, MountSource::Volume { name, .. } if name == volume)
                && self.files_at(&mount.target).is_some()
        })
    }

    /// Its own image and those of its project files.
    pub fn images(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.image).chain(self.files.iter().map(|files| &files.image)).chain(self.init_images())
    }

    /// With [`Self::keep_data`], mounts a volume of the slot at each of the image's `VOLUME` paths that has no mount.
    pub fn keep_image_volumes(&mut self, service: &str, paths: &[String]) {
        for path in paths {
            let is_taken =
                self.files_at(path).is_some() || self.mounts.iter().any(|it| clean_path(&it.target) == *path);
            let Some(name) = kept_volume_name(service, path).filter(|_| self.keep_data && !is_taken) else { continue };
            let mut source = MountSource::volume(&name);
            if let MountSource::Volume { labels, .. } = &mut source {
                *labels = Labels::from([(LABEL_IMAGE_VOLUME.to_owned(), String::new())]);
            }
            self.mounts.push(Mount { target: path.clone(), source, read_only: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_kept_volume_is_valid_and_tells_its_path() {
        let name = |path: &str| kept_volume_name("shop_db", path).map(|name| name.replace("{{.Task.Slot}}", "12"));
        assert_eq!(name("/var/lib/mysql/").as_deref(), Some("shop_db.12-var-lib-mysql"));
        for path in ["/a-b", "/a/b", "/app/node_modules", "/1/.cache", "/caf\u{e9} {{x}}"] {
            let name = name(path).expect("a name");
            assert_eq!(crate::spec::volume_name(&name), Ok(()));
            assert_eq!(kept_volume_path("shop_db", &name).as_deref(), Some(path));
            assert_eq!(kept_volume_path("shop", &name), None);
        }
        assert_eq!((name("/"), name(&"/x".repeat(200))), (None, None));
        assert_eq!(kept_volume_path("shop_db", "shop_db.-data"), None);
    }
}
