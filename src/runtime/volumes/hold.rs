//! Volumes with options: the file system of each is mounted while somebody holds it.
//!
//! Who holds one is a file beside it, so that a daemon that starts again knows, and unmounts for the last.

use super::device::Device;
use super::{DATA, Result, Volume, VolumeError, Volumes, blocking, check, failed};
use crate::image::layer::overlay::{mounts_below, unmount};
use nix::mount::MsFlags;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Directory of a volume with a file for each that holds it.
pub(super) const HOLDERS: &str = "_holders";

impl Volumes {
    /// Makes the content of a volume be there for `holder` (a task, a container), until [`Volumes::let_go`]. Without
    /// options that is so anyway. May be called again.
    pub async fn hold(&self, name: &str, holder: &str) -> Result<Volume> {
        check(holder)?;
        self.watches.mark_used(name);
        check(name)?;
        self.clear_import_mark(name).await?;
        let volume = self.read(name)?;
        if volume.options.is_empty() {
            return Ok(volume);
        }
        if volume.plugin().is_some() {
            return self.hold_in_plugin(&volume, holder).await.map(|()| volume);
        }
        let turn = self.turns.of(name).lock_owned().await;
        let (held, holder) = (volume.clone(), holder.to_owned());
        let dir = self.dir.join(name);
        let mounted = blocking(&dir, move |dir| {
            // Should the caller give up, nobody else comes in between.
            let _turn = turn;
            let file = dir.join(HOLDERS).join(&holder);
            std::fs::create_dir_all(dir.join(HOLDERS))?;
            std::fs::write(&file, "")?;
            if is_mounted(&held.mountpoint)? {
                return Ok(Ok(()));
            }
            let mounted = Device::new(&held.options, resolve).and_then(|device| {
                if device.flags.contains(MsFlags::MS_BIND) {
                    crate::absent::check(Path::new(&device.source))?;
                }
                device.mount(&held.mountpoint)
            });
            if mounted.is_err() {
                std::fs::remove_file(&file)?;
            }
            Ok(mounted)
        });
        let mounted = mounted.await.map_err(failed("mount", &volume.mountpoint))?;
        let why = |why| VolumeError::Mount {
            name: volume.name.clone(),
            device: volume.options.get("device").cloned().unwrap_or_default(),
            why,
        };
        mounted.map_err(why)?;
        Ok(volume)
    }

    /// `holder` needs no volume any more: what nobody else holds is unmounted.
    pub async fn let_go(&self, holder: &str) -> Result<()> {
        check(holder)?;
        let of_plugins = self.let_go_of_plugins(holder).await;
        for (name, holders) in self.holders()? {
            if !holders.contains(holder) {
                continue;
            }
            let turn = self.turns.of(&name).lock_owned().await;
            let (dir, holder) = (self.dir.join(&name), holder.to_owned());
            let gone = blocking(&dir, move |dir| {
                let _turn = turn;
                match std::fs::remove_file(dir.join(HOLDERS).join(holder)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    Ok(()) | Err(_) => {}
                }
                match names_in(&dir.join(HOLDERS))?.is_empty() {
                    true => unmount_all(&dir.join(DATA)),
                    false => Ok(()),
                }
            });
            gone.await.map_err(failed("unmount", &dir))?;
        }
        of_plugins
    }

    /// As [`Self::let_go`], for the volumes of plugins alone. What a plugin is not told now, [`Self::drivers`] tells it.
    pub async fn let_go_of_plugins(&self, holder: &str) -> Result<()> {
        let mut result = Ok(());
        for (name, _) in self.holders()?.into_iter().filter(|(_, holders)| holders.contains(holder)) {
            let Some(volume) = self.read(&name).ok().filter(|volume| volume.plugin().is_some()) else { continue };
            let _turn = self.turns.of(&name).lock_owned().await;
            // It may be gone by now.
            let _ = std::fs::remove_file(self.dir.join(&name).join(HOLDERS).join(holder));
            result = result.and(self.release_unheld(&volume).await);
        }
        result
    }

    /// Returns the name of a plugin's volume of this holder once its FUSE server is gone. Such a mount never recovers.
    pub async fn disconnected(&self, holder: &str) -> Result<String> {
        const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);
        let mut mounts = Vec::new();
        for (name, _) in self.holders()?.into_iter().filter(|(_, holders)| holders.contains(holder)) {
            let volume = self.read(&name)?;
            if volume.plugin().is_some() {
                // A handle stays with the holder's mount, even if the next task has mounted the path again.
                let handle = std::fs::File::options().read(true).custom_flags(libc::O_PATH).open(&volume.mountpoint);
                mounts.push((name, std::sync::Arc::new(handle.map_err(failed("open", &volume.mountpoint))?)));
            }
        }
        for (name, handle) in mounts.into_iter().cycle() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let error = tokio::task::spawn_blocking(move || nix::sys::statfs::fstatfs(&*handle).err()).await;
            if matches!(error, Ok(Some(nix::errno::Errno::ENOTCONN))) {
                return Ok(name);
            }
        }
        std::future::pending().await
    }

    /// Every volume with options that is held, and by whom: also by who has no container yet.
    pub fn holders(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let mut held = BTreeMap::new();
        for name in names_in(&self.dir).map_err(failed("read", &self.dir))? {
            let dir = self.dir.join(&name).join(HOLDERS);
            let holders = names_in(&dir).map_err(failed("read", &dir))?;
            if !holders.is_empty() {
                held.insert(name, holders);
            }
        }
        Ok(held)
    }
}

/// Names in a directory; none when it is not there.
pub(super) fn names_in(dir: &Path) -> io::Result<BTreeSet<String>> {
    let entries = fsutil::if_present(std::fs::read_dir(dir))?.into_iter().flatten();
    entries.filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose()).collect()
}

pub(crate) fn is_mounted(path: &Path) -> io::Result<bool> {
    Ok(mounts_below(path).map_err(io::Error::other)?.iter().any(|mount| mount == path))
}

/// Nothing is mounted at or below `path` any more: what is removed there is the volume's own and nobody else's.
pub fn unmount_all(path: &Path) -> io::Result<()> {
    let mounts = mounts_below(path).map_err(io::Error::other)?;
    // A recursive bind of a shared mount is its peer: unmounting a child here would unmount the host's disk too.
    for pair in mounts.windows(2).filter(|pair| pair[1].starts_with(&pair[0])) {
        nix::mount::mount(None::<&str>, &pair[0], None::<&str>, MsFlags::MS_SLAVE, None::<&str>)?;
    }
    for mount in mounts.iter().rev() {
        unmount(mount).map_err(io::Error::other)?;
    }
    match mounts_below(path).map_err(io::Error::other)?.first() {
        Some(left) => Err(io::Error::other(format!("something is still mounted at {}", left.display()))),
        None => Ok(()),
    }
}

fn resolve(host: &str) -> io::Result<IpAddr> {
    let mut found = (host, 0).to_socket_addrs()?;
    found.next().map(|addr| addr.ip()).ok_or_else(|| io::Error::other("no address found"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(kind: &str, device: &str, o: &str) -> BTreeMap<String, String> {
        [("type", kind), ("device", device), ("o", o)].map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    async fn volumes() -> (tempfile::TempDir, Volumes) {
        let dir = tempfile::tempdir().expect("temp dir");
        let volumes = Volumes::open(dir.path().join("volumes")).await.expect("open");
        (dir, volumes)
    }

    #[tokio::test]
    async fn a_file_system_is_there_from_the_first_holder_to_the_last() {
        let (dir, volumes) = volumes().await;
        let made = volumes.create("m", BTreeMap::new(), options("tmpfs", "tmpfs", "size=1m,mode=700")).await;
        let data = made.expect("create").mountpoint;
        assert!(!is_mounted(&data).expect("look"));
        for holder in ["one", "two", "one"] {
            volumes.hold("m", holder).await.expect("hold");
            std::fs::write(data.join(holder), "here").expect("write");
        }
        // Another daemon goes on with it.
        let volumes = Volumes::open(dir.path().join("volumes")).await.expect("open");
        volumes.let_go("one").await.expect("let go");
        assert!(data.join("one").exists(), "both see one file system");
        volumes.let_go("two").await.expect("let go");
        assert!(!is_mounted(&data).expect("look") && !data.join("one").exists());
        volumes.let_go("two").await.expect("again");
        volumes.remove("m").await.expect("remove");
    }

    #[tokio::test]
    async fn a_volume_goes_and_the_directory_that_it_showed_stays() {
        let (dir, volumes) = volumes().await;
        let shown = dir.path().join("shown");
        std::fs::create_dir(&shown).expect("mkdir");
        std::fs::write(shown.join("file"), "mine").expect("write");
        let device = shown.to_str().expect("a path in UTF-8");
        volumes.create("b", BTreeMap::new(), options("none", device, "bind,ro")).await.expect("create");
        let data = volumes.hold("b", "one").await.expect("hold").mountpoint;
        assert_eq!(std::fs::read_to_string(data.join("file")).expect("read"), "mine");
        assert!(std::fs::write(data.join("file"), "other").is_err(), "it is read-only");
        volumes.remove("b").await.expect("remove");
        assert_eq!(std::fs::read_to_string(shown.join("file")).expect("read"), "mine");
    }

    #[tokio::test]
    async fn releasing_a_recursive_bind_leaves_the_disks_mounted_below_its_source() {
        let (dir, volumes) = volumes().await;
        let (source, disk) = (dir.path().join("srv"), dir.path().join("srv/disk"));
        for point in [&source, &disk] {
            std::fs::create_dir(point).expect("mkdir");
            nix::mount::mount(Some("tmpfs"), point, Some("tmpfs"), MsFlags::empty(), None::<&str>).expect("mount");
            // As systemd mounts everything.
            nix::mount::mount(None::<&str>, point, None::<&str>, MsFlags::MS_SHARED, None::<&str>).expect("share");
        }
        let options = options("none", source.to_str().expect("a path in UTF-8"), "rbind");
        volumes.create("b", BTreeMap::new(), options).await.expect("create");
        let data = volumes.hold("b", "one").await.expect("hold").mountpoint;
        assert!(is_mounted(&data.join("disk")).expect("mountinfo"));
        volumes.let_go("one").await.expect("release");
        let mounted = [&data, &disk].map(|point| is_mounted(point).expect("mountinfo"));
        unmount_all(&source).expect("unmount");
        assert_eq!(mounted, [false, true]);
    }

    #[tokio::test]
    async fn what_cannot_be_mounted_is_held_by_nobody_and_says_why() {
        let (_dir, volumes) = volumes().await;
        let options = options("none", "/no/such/place", "bind");
        volumes.create("b", BTreeMap::new(), options).await.expect("create");
        let why = volumes.hold("b", "one").await.expect_err("nothing there").to_string();
        assert_eq!(why, "cannot mount /no/such/place as volume b: it does not exist on this host");
        assert!(volumes.holders().expect("look").is_empty());
    }
}
