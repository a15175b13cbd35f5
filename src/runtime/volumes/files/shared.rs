//! One read-only copy of a large directory for all the tasks that mount it, so that a task's start costs only what has changed.
//!
//! Each task gets an overlay on the copy, and has its version's changes in the upper directory. A task holds the copy by a
//! hard link to its file `users`, so the count survives a restart of the daemon. Only this process's own copies are given to
//! new tasks, because a copy does not outlast a power cut.

use super::changes::Changes;
use super::{Found, Pass, Source, copy};
use std::collections::{BTreeMap, HashMap};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

const USERS: &str = "users";
const TREE: &str = "tree";
/// The files' directory in the tree, whose own mode an overlay would hide.
const FILES: &str = "files";

/// The name of the files' image, and the owners that the copy has.
type Key = (String, (u32, u32), (u32, u32));
/// Locked while its copy is made.
type Slot = Arc<Mutex<Option<SharedCopy>>>;

#[derive(Clone, Debug)]
pub struct SharedCopies {
    directory: PathBuf,
    /// Also locked while a copy gains a user or is given up.
    newest: Arc<Mutex<HashMap<Key, Slot>>>,
}

#[derive(Debug)]
struct SharedCopy {
    base: PathBuf,
    directory: PathBuf,
    /// By all versions that have used it. A file that goes back to the base's content must get a new modification time too,
    /// or browsers would keep the content that they have.
    changed: Changes,
}

/// A task's hold on a copy.
#[derive(Debug)]
pub struct Share {
    /// The lower directory of the task's overlay.
    pub lower: PathBuf,
    changed: Changes,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedCopies {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, newest: Arc::default() }
    }

    /// The copy of the source's base layer, which is made if there is none. It stays until `link` is deleted. Blocks.
    pub fn take(&self, image_name: &str, source: &Source, link: &Path) -> io::Result<Share> {
        let base = source.layers.first().ok_or(io::ErrorKind::InvalidInput)?;
        let key = (image_name.to_owned(), source.owner, source.unprivileged_owner);
        let slot = lock(&self.newest).entry(key).or_default().clone();
        let mut slot = lock(&slot);
        let hold = |shared: &SharedCopy| {
            let _counting = lock(&self.newest);
            shared.base == *base && fs::hard_link(shared.directory.join(USERS), link).is_ok()
        };
        let shared = match slot.take().filter(hold) {
            Some(shared) => slot.insert(shared),
            None => slot.insert(self.create(base, source, link)?),
        };
        source.add_changes(&mut shared.changed)?;
        Ok(Share { lower: shared.directory.join(TREE), changed: shared.changed.clone() })
    }

    fn create(&self, base: &Path, source: &Source, link: &Path) -> io::Result<SharedCopy> {
        let directory = self.directory.join(format!("{:032x}", rand::random::<u128>()));
        {
            let _counting = lock(&self.newest);
            fs::create_dir_all(directory.join(TREE))?;
            fs::set_permissions(&directory, fs::Permissions::from_mode(0o700))?;
            fs::write(directory.join(USERS), "")?;
            fs::hard_link(directory.join(USERS), link)?;
        }
        copy(&Source { directory: base.to_owned(), ..source.clone() }, &directory.join(TREE).join(FILES))?;
        Ok(SharedCopy { base: base.to_owned(), directory, changed: Changes::default() })
    }

    /// Deletes the copies that no task has. The newest of each image stays for as long as its layer, for a service that is
    /// started again. Blocks.
    pub fn collect(&self) -> io::Result<()> {
        let mut unused = Vec::new();
        let mut newest = lock(&self.newest);
        let has_layer = |slot: &Option<SharedCopy>| slot.as_ref().is_some_and(|shared| shared.base.exists());
        newest.retain(|_, slot| Arc::strong_count(slot) > 1 || has_layer(&lock(slot)));
        // A slot that is locked is being taken. If its copy goes here, that task makes another.
        let of_slot = |slot: &Slot| Some(slot.try_lock().ok()?.as_ref()?.directory.clone());
        let kept: Vec<PathBuf> = newest.values().filter_map(of_slot).collect();
        for entry in fsutil::if_present(fs::read_dir(&self.directory))?.into_iter().flatten() {
            let directory = entry?.path();
            let users = fsutil::if_present(fs::metadata(directory.join(USERS)))?;
            if users.is_none_or(|users| users.nlink() == 1 && !kept.contains(&directory)) {
                fsutil::if_present(fs::remove_file(directory.join(USERS)))?;
                unused.push(directory);
            }
        }
        drop(newest);
        // Another task's removal may be deleting the same one.
        unused.iter().try_for_each(|directory| fsutil::if_present(fs::remove_dir_all(directory)).map(drop))
    }
}

impl Share {
    /// Where an overlay on [`Self::lower`] has the files.
    pub fn files_in(overlay: &Path) -> PathBuf {
        overlay.join(FILES)
    }

    /// Brings an overlay on [`Self::lower`], which no container has seen yet, to the source's version.
    pub fn apply(&self, source: &Source, overlay: &Path) -> io::Result<()> {
        apply(&self.changed, source, &source.directory, &Self::files_in(overlay), "")
    }
}

/// It descends only where both sides have a directory, and so follows no link.
fn apply(changes: &Changes, source: &Source, from: &Path, to: &Path, key: &str) -> io::Result<()> {
    let no_manifest = BTreeMap::new();
    let mut pass = Pass::of_copy(source, &no_manifest);
    let wanted = Found::at(from)?;
    let present = Found::at(to)?;
    match (&wanted, &present) {
        (Some(wanted), Some(present)) if wanted.meta.is_dir() && present.meta.is_dir() && !changes.is_replaced => {
            let (uid, gid) = pass.owner(&wanted.meta);
            std::os::unix::fs::chown(to, Some(uid), Some(gid))?;
            fs::set_permissions(to, fs::Permissions::from_mode(wanted.meta.mode() & 0o777))?;
            return changes.below.iter().try_for_each(|(name, below)| {
                apply(below, source, &from.join(name), &to.join(name), &format!("{key}/{}", name.to_string_lossy()))
            });
        }
        (_, Some(present)) if present.meta.is_dir() => fs::remove_dir_all(to)?,
        (_, Some(_)) => fs::remove_file(to)?,
        (_, None) => {}
    }
    pass.entry(Some(from), to, key, key.matches('/').count(), &Default::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(root: &Path, name: &str, files: &[(&str, &str)]) -> PathBuf {
        let directory = root.join(name);
        for (path, text) in files {
            fs::create_dir_all(directory.join(path).parent().unwrap()).unwrap();
            fs::write(directory.join(path), text).unwrap();
        }
        directory
    }

    #[test]
    fn a_copy_is_shared_until_its_last_task_is_gone_and_never_with_a_later_daemon() {
        let root = tempfile::tempdir().unwrap();
        let base = source(root.path(), "base", &[("file", "1")]);
        let source = Source { directory: base.clone(), layers: vec![base], ..Source::default() };
        let [first, second] = [(); 2].map(|()| SharedCopies::new(root.path().join("shared")));
        let take =
            |copies: &SharedCopies, link: &str| copies.take("app", &source, &root.path().join(link)).unwrap().lower;
        let lower = take(&first, "a");
        assert_eq!(take(&first, "b"), lower);
        assert_ne!(take(&second, "c"), lower);
        for (link, stays) in [("a", true), ("b", false)] {
            fs::remove_file(root.path().join(link)).unwrap();
            second.collect().unwrap();
            assert_eq!(lower.join("files/file").exists(), stays);
        }
        let newest = take(&first, "d");
        fs::remove_file(root.path().join("d")).unwrap();
        first.collect().unwrap();
        assert!(newest.join("files/file").exists(), "the newest stays with its layer");
        fs::remove_dir_all(&source.directory).unwrap();
        first.collect().unwrap();
        assert!(!newest.exists());
    }

    #[test]
    fn what_an_earlier_version_has_changed_is_written_anew_and_no_link_is_followed() {
        let root = tempfile::tempdir().unwrap();
        let outside = source(root.path(), "outside", &[("file", "not ours")]);
        let base = source(root.path(), "base", &[("page", "1"), ("other", "1")]);
        std::os::unix::fs::symlink(&outside, base.join("link")).unwrap();
        let upper = source(root.path(), "upper", &[("page", "2"), ("link/file", "2")]);
        let copies = SharedCopies::new(root.path().join("shared"));
        let changed = Source { directory: upper.clone(), layers: vec![base.clone(), upper], ..Source::default() };
        copies.take("app", &changed, &root.path().join("a")).unwrap();

        let rolled_back = Source { directory: base.clone(), layers: vec![base], ..Source::default() };
        let share = copies.take("app", &rolled_back, &root.path().join("b")).unwrap();
        let files = Share::files_in(&share.lower);
        ["page", "other"].iter().for_each(|name| fs::write(files.join(name), "as it was").unwrap());
        share.apply(&rolled_back, &share.lower).unwrap();
        let read = |name: &str| fs::read_to_string(files.join(name)).unwrap();
        assert_eq!(["page", "other", "link/file"].map(read), ["1", "as it was", "not ours"]);
    }
}
