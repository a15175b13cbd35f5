//! Runs a container's processes in its user namespace, with what libcontainer does not do for one.
//!
//! The first process enters the namespace before its mounts are made, and from then on cannot pass the daemon's
//! directories. So the helper stages every mount source where it can, and ID-maps the volumes on the way. libcontainer
//! does not enter a user namespace for an exec: that process starts under its host IDs and enters it in the executor.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};

use super::ulimits;
use super::user::User;
use crate::spec::{ContainerSpec, Network, Ulimit};
use crate::userns::kernel::{self, Tree, descriptor_path};
use crate::userns::{Error, IdMap, IdRange, failed};

/// Covered with a tmpfs in the helper's own mount namespace. Every host has it, everyone may pass it, and nothing reads it
/// before the container has its own.
const STAGING: &str = "/dev/pts";

/// A container's user namespace, held for as long as its shim runs.
#[derive(Clone)]
pub(crate) struct Userns {
    fd: Rc<OwnedFd>,
    range: IdRange,
    ulimits: Vec<Ulimit>,
}

/// The mounts that wait for the helper.
pub(crate) struct Staging {
    userns: Userns,
    sources: Vec<Source>,
    /// Open while libcontainer names it by its descriptor.
    network: Option<File>,
    /// Names of the container's own network sysctls.
    sysctls: Vec<String>,
}

struct Source {
    path: PathBuf,
    is_volume: bool,
    read_only: bool,
}

impl Userns {
    /// The owner of the container's network namespace, or a new one if that is to be new as well. If the host's user
    /// namespace owns it, entering fails and so does the container.
    pub(super) fn open(spec: &ContainerSpec) -> Result<Option<Self>, Error> {
        let Some(range) = spec.id_map().0 else { return Ok(None) };
        let owner = |path: &Path| {
            let found = File::open(path).and_then(|network| kernel::owner_of(&network));
            found.map_err(failed("find the user namespace of the container's network"))
        };
        let fd = match &spec.network {
            Network::New => kernel::user_namespace(range)?,
            Network::Host => owner(Path::new("/proc/self/ns/net"))?,
            Network::Path(path) => owner(path)?,
        };
        Ok(Some(Self { fd: Rc::new(fd), range, ulimits: spec.ulimits.clone() }))
    }

    /// Changes the OCI configuration of `spec` to enter the namespace and to mount from the staging directory.
    pub(super) fn configure(&self, spec: &ContainerSpec, config: &mut Value) -> Result<Staging, Error> {
        let mut sources = vec![Source { path: spec.rootfs.clone(), is_volume: false, read_only: false }];
        config["root"]["path"] = json!(staged(0));
        for bind in config["mounts"].as_array_mut().into_iter().flatten().filter(|mount| mount["type"] == "bind") {
            let path = PathBuf::from(bind["source"].as_str().unwrap_or_default());
            let own: Vec<_> = spec.mounts.iter().filter(|mount| mount.kind.source().as_ref() == Some(&path)).collect();
            // The others are the container's cgroups, which everyone can reach, and some of which do not exist yet.
            if !own.is_empty() {
                let read_only = bind["options"].as_array().is_some_and(|all| all.contains(&json!("ro")));
                bind["source"] = json!(staged(sources.len()));
                sources.push(Source { path, is_volume: own.iter().any(|mount| spec.is_mapped(mount)), read_only });
            }
        }
        let network = match &spec.network {
            Network::Path(path) => Some(File::open(path).map_err(failed("open the network namespace"))?),
            Network::New | Network::Host => None,
        };
        if let Some(namespaces) = config["linux"]["namespaces"].as_array_mut() {
            for (entry, file) in namespaces.iter_mut().filter(|entry| entry["type"] == "network").zip(&network) {
                entry["path"] = json!(descriptor_path(file));
            }
            namespaces.push(json!({ "type": "user", "path": descriptor_path(&*self.fd) }));
        }
        let sysctls = spec.sysctls.keys().filter(|name| name.starts_with("net")).cloned().collect();
        Ok(Staging { userns: self.clone(), sources, network, sysctls })
    }

    /// What only the host's root may do for a process. Called in its helper.
    pub(super) fn prepare<'a>(
        &self,
        oom_score_adj: i32,
        stdio: impl Iterator<Item = BorrowedFd<'a>>,
    ) -> Result<(), Error> {
        stdio.for_each(|fd| self.give_to_root(fd));
        ulimits::raise_hard_limits(&self.ulimits).map_err(failed("raise a ulimit"))?;
        super::executor::set_oom_score_adj(oom_score_adj).map_err(failed("set oom_score_adj"))
    }

    /// Moves an exec's process into the namespace, where its host IDs are those of its user.
    pub(super) fn enter(&self) -> nix::Result<()> {
        setns(&*self.fd, CloneFlags::CLONE_NEWUSER)
    }

    /// So that the executor can pass a standard stream on to the process's user. The host's `/dev/null` stays as it is.
    pub(super) fn give_to_root(&self, fd: BorrowedFd<'_>) {
        if nix::sys::stat::fstat(fd).is_ok_and(|stat| stat.st_rdev != libc::makedev(1, 3)) {
            // A stream that keeps its owner still works; it only cannot be opened again by name.
            let _ = nix::unistd::fchown(fd, Some(self.range.first.into()), Some(self.range.first.into()));
        }
    }
}

impl Staging {
    /// Mounts the sources, in a mount namespace of this process's own.
    pub(super) fn place(&self) -> Result<(), Error> {
        self.check_sysctls()?;
        kernel::isolate_mounts()?;
        let trees = self.sources.iter().map(|source| self.copy(source)).collect::<Result<Vec<_>, _>>()?;
        mount(Some("tmpfs"), STAGING, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))
            .map_err(failed(format!("mount a tmpfs on {STAGING}")))?;
        for (number, tree) in trees.iter().enumerate() {
            let place = staged(number);
            let created = if tree.is_dir() { std::fs::create_dir(&place) } else { File::create(&place).map(drop) };
            created.map_err(failed("create a mount point"))?;
            tree.attach(&place)?;
        }
        Ok(())
    }

    /// Kernels hide some sysctls from a user namespace, and libcontainer's error would not name the one.
    fn check_sysctls(&self) -> Result<(), Error> {
        let Some(network) = self.network.as_ref().filter(|_| !self.sysctls.is_empty()) else { return Ok(()) };
        let enter = |file: &File| setns(file, CloneFlags::CLONE_NEWNET).map_err(failed("enter a network namespace"));
        let own = File::open("/proc/self/ns/net").map_err(failed("open the host's network namespace"))?;
        enter(network)?;
        let missing = self.sysctls.iter().find(|name| !Path::new("/proc/sys").join(name.replace('.', "/")).exists());
        enter(&own)?;
        missing.map_or(Ok(()), |name| Err(Error::Sysctl(name.clone())))
    }

    fn copy(&self, source: &Source) -> Result<Tree, Error> {
        let tree = Tree::copy(&source.path, true)?;
        if source.is_volume {
            tree.map_ids(&self.userns.fd)?;
        }
        // Set outside the namespace, the flag is locked even against CAP_SYS_ADMIN inside it.
        if source.read_only {
            tree.make_read_only()?;
        }
        Ok(tree)
    }
}

fn staged(number: usize) -> PathBuf {
    Path::new(STAGING).join(number.to_string())
}

/// The user under the host's IDs. Fails if the namespace lacks one of them.
pub(super) fn on_host(user: &User, ids: IdMap) -> Result<User, Error> {
    let groups = user.groups.iter().map(|group| ids.to_host(*group)).collect::<Result<_, _>>()?;
    Ok(User { uid: ids.to_host(user.uid)?, gid: ids.to_host(user.gid)?, groups })
}

/// The descriptors of a process's standard streams.
pub(super) fn descriptors(stdio: &super::create::Stdio) -> impl Iterator<Item = BorrowedFd<'_>> {
    stdio.iter().flatten().map(AsFd::as_fd)
}
