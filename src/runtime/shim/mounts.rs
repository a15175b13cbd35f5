//! The `mounts` of the OCI configuration: Docker's defaults, then the container's own.

use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use serde_json::{Value, json};

use super::late::Late;
use super::oci::SpecError;
use super::targets::{Placed, placed};
use crate::caps::CapSet;
use crate::cgroup::Cgroup;
use crate::image::layer::overlay::mounts_below;
use crate::rootfs;
use crate::spec::{ContainerSpec, MountKind, Propagation};

/// Docker's size of `/dev/shm`, in bytes.
const SHM_BYTES: u64 = 64 << 20;
/// Mode of a tmpfs whose mount point is not in the image.
const TMPFS_MODE: u32 = 0o1777;
const CGROUPS: &str = "/sys/fs/cgroup";

/// The mounts of a container.
pub(super) struct Mounts {
    pub list: Vec<Value>,
    pub late: Late,
    /// The tmpfs that holds the read-only cgroup v1 mounts, which becomes read-only after them.
    pub read_only: Option<String>,
}

fn mount(target: &str, kind: &str, source: &str, options: &[&str]) -> Value {
    json!({ "destination": target, "type": kind, "source": source, "options": options })
}

/// Also creates the missing mount points of tmpfs mounts.
pub(super) fn mounts(spec: &ContainerSpec, cgroup: &Cgroup) -> Result<Mounts, SpecError> {
    // libcontainer would follow a symlink there on the host.
    if spec.rootfs.join("dev").is_symlink() {
        return Err(SpecError::Dev);
    }
    let (mut list, mut own, mut late) = (default_mounts(spec, cgroup), Vec::new(), Late::default());
    // Releases without the init layer created mount points with mode 0755 and gave each tmpfs 1777.
    // Their containers keep that.
    let is_older = rootfs::lookup(&spec.rootfs, Path::new("/.dockerenv")).is_none();
    for placed in placed(&spec.rootfs, &spec.mounts)? {
        let propagation = match &placed.mount.kind {
            MountKind::Bind { propagation, .. } => Some(*propagation),
            MountKind::Within { .. } | MountKind::Tmpfs { .. } => None,
        };
        let place = match spec.runtime {
            None => {
                late.destination(&placed.place, propagation.is_some(), propagation.unwrap_or(Propagation::Rprivate))
            }
            Some(_) => placed.place.clone(),
        };
        list.retain(|default| !default["destination"].as_str().is_some_and(|at| Path::new(at).starts_with(&place)));
        let mut one = own_mount(&place, &placed, is_older)?;
        // For the built-in runtime, the executor sets these.
        if let (Some(_), Some(options)) = (&spec.runtime, one["options"].as_array_mut()) {
            // gVisor rejects "rro". Where it makes a difference, that is better than a writable mount.
            options.retain(|option| {
                option != "rro" || placed.mount.kind.source().is_none_or(|it| may_have_submounts(&it))
            });
            options.extend(
                propagation.map(Propagation::as_str).or(placed.mount.read_only.then_some("ro")).map(Value::from),
            );
        }
        own.push(one);
        if propagation.is_none() && placed.in_rootfs && placed.covered.is_none() {
            // The tmpfs inherits this mode at the next start. libcontainer reports a mount point that cannot be created.
            let _ = rootfs::mount_point(&spec.rootfs, &placed.place, true).and_then(|dir| {
                std::fs::set_permissions(
                    format!("/proc/self/fd/{}", dir.as_raw_fd()),
                    PermissionsExt::from_mode(TMPFS_MODE),
                )
            });
        }
        if propagation.is_none() && placed.mount.read_only {
            late.read_only.push(placed.place);
        }
    }
    let has_v1 = list.iter().any(|default| default["destination"] == CGROUPS && default["type"] == "tmpfs");
    // With CAP_SYS_ADMIN, systemd mounts hierarchies of its own there.
    let caps = CapSet::resolve(&spec.cap_add, &spec.cap_drop, spec.privileged);
    let may_mount = caps.is_ok_and(|caps| caps.names().iter().any(|name| name == "CAP_SYS_ADMIN"));
    let read_only = (has_v1 && !may_mount && !has_writable_cgroups(spec)).then(|| CGROUPS.to_owned());
    list.extend(own);
    Ok(Mounts { list, late, read_only })
}

fn may_have_submounts(source: &Path) -> bool {
    let Ok(source) = source.canonicalize() else { return true };
    !mounts_below(&source).is_ok_and(|points| points.iter().all(|point| *point == source))
}

fn has_writable_cgroups(spec: &ContainerSpec) -> bool {
    spec.writable_cgroups.unwrap_or(spec.privileged)
}

fn default_mounts(spec: &ContainerSpec, cgroup: &Cgroup) -> Vec<Value> {
    let safe = ["nosuid", "noexec", "nodev"];
    let sealed: Vec<&str> = if spec.privileged { safe.to_vec() } else { [&safe[..], &["ro"]].concat() };
    let shm = if spec.shm_size == 0 { SHM_BYTES } else { spec.shm_size };
    let mut out = vec![
        mount("/proc", "proc", "proc", &safe),
        mount("/dev", "tmpfs", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount(
            "/dev/pts",
            "devpts",
            "devpts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        mount("/sys", "sysfs", "sysfs", &sealed),
    ];
    let cgroups = if has_writable_cgroups(spec) { safe.to_vec() } else { [&safe[..], &["ro"]].concat() };
    if cgroup.hierarchy().is_v2() || spec.runtime.is_some() {
        out.push(mount("/sys/fs/cgroup", "cgroup", "cgroup", &[&cgroups[..], &["relatime"]].concat()));
    } else {
        out.push(mount("/sys/fs/cgroup", "tmpfs", "tmpfs", &[&safe[..], &["mode=755"]].concat()));
        for (name, source) in cgroup.v1_views() {
            let options = [&["bind"], &cgroups[..]].concat();
            out.push(json!({
                "destination": format!("/sys/fs/cgroup/{name}"), "type": "bind", "source": source, "options": options,
            }));
        }
    }
    if spec.namespaces_of_host.ipc {
        // What the processes of one IPC namespace share is in these, too.
        let there = ["/dev/mqueue", "/dev/shm"].into_iter().filter(|path| Path::new(path).is_dir());
        out.extend(there.map(|path| mount(path, "bind", path, &[&safe[..], &["rbind"]].concat())));
        return out;
    }
    out.push(mount("/dev/mqueue", "mqueue", "mqueue", &safe));
    if !spec.no_shm {
        out.push(mount("/dev/shm", "tmpfs", "shm", &[&safe[..], &["mode=1777", &format!("size={shm}")]].concat()));
    }
    out
}

fn own_mount(place: &Path, Placed { mount, covered, .. }: &Placed, is_older: bool) -> Result<Value, SpecError> {
    match &mount.kind {
        MountKind::Bind { source, propagation: _ } => {
            crate::absent::check(source).map_err(SpecError::Absent)?;
            if !source.exists() {
                return Err(SpecError::Source(source.clone()));
            }
            // "rro" makes what is mounted below read-only too, as Docker does since 25.
            let options: &[&str] = if mount.read_only { &["rbind", "ro", "rro"] } else { &["rbind"] };
            Ok(json!({ "destination": place, "type": "bind", "source": source, "options": options }))
        }
        // Made a bind by now; by its path alone it would be looked for again.
        MountKind::Within { directory, .. } => Err(SpecError::Source(directory.clone())),
        MountKind::Tmpfs { size, mode, options } => {
            let mut all: Vec<String> = ["nosuid", "noexec", "nodev"].iter().map(|name| (*name).to_owned()).collect();
            let inherited = covered.as_ref().map(|covered| covered.mode() & 0o7777);
            let inherited = inherited.filter(|mode| !(is_older && *mode == 0o755));
            all.push(format!("mode={:o}", mode.or(inherited).unwrap_or(TMPFS_MODE)));
            all.extend(size.map(|size| format!("size={size}")));
            all.extend(options.iter().cloned());
            Ok(json!({ "destination": place, "type": "tmpfs", "source": "tmpfs", "options": all }))
        }
    }
}
