//! What docker's `local` driver mounts for the options `type`, `device` and `o` of a volume: the arguments of mount(2),
//! and its errors in words.

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::Path;

/// Words of `o` that are flags of mount(2), each with whether it sets or clears them (mount(8)); all others are for the
/// file system.
const FLAGS: [(&str, MsFlags, bool); 23] = [
    ("ro", MsFlags::MS_RDONLY, true),
    ("rw", MsFlags::MS_RDONLY, false),
    ("nosuid", MsFlags::MS_NOSUID, true),
    ("suid", MsFlags::MS_NOSUID, false),
    ("nodev", MsFlags::MS_NODEV, true),
    ("dev", MsFlags::MS_NODEV, false),
    ("noexec", MsFlags::MS_NOEXEC, true),
    ("exec", MsFlags::MS_NOEXEC, false),
    ("sync", MsFlags::MS_SYNCHRONOUS, true),
    ("async", MsFlags::MS_SYNCHRONOUS, false),
    ("dirsync", MsFlags::MS_DIRSYNC, true),
    ("noatime", MsFlags::MS_NOATIME, true),
    ("atime", MsFlags::MS_NOATIME, false),
    ("nodiratime", MsFlags::MS_NODIRATIME, true),
    ("diratime", MsFlags::MS_NODIRATIME, false),
    ("relatime", MsFlags::MS_RELATIME, true),
    ("norelatime", MsFlags::MS_RELATIME, false),
    ("strictatime", MsFlags::MS_STRICTATIME, true),
    ("nostrictatime", MsFlags::MS_STRICTATIME, false),
    ("bind", MsFlags::MS_BIND, true),
    ("rbind", MsFlags::MS_BIND.union(MsFlags::MS_REC), true),
    ("defaults", MsFlags::empty(), true),
    ("_netdev", MsFlags::empty(), true),
];

/// Those that say whether mounts show elsewhere; they take a call of their own (mount(2)).
const PROPAGATION: [(&str, MsFlags); 8] = [
    ("private", MsFlags::MS_PRIVATE),
    ("rprivate", MsFlags::MS_PRIVATE.union(MsFlags::MS_REC)),
    ("shared", MsFlags::MS_SHARED),
    ("rshared", MsFlags::MS_SHARED.union(MsFlags::MS_REC)),
    ("slave", MsFlags::MS_SLAVE),
    ("rslave", MsFlags::MS_SLAVE.union(MsFlags::MS_REC)),
    ("unbindable", MsFlags::MS_UNBINDABLE),
    ("runbindable", MsFlags::MS_UNBINDABLE.union(MsFlags::MS_REC)),
];

/// The arguments of one mount.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Device {
    pub source: String,
    pub kind: String,
    pub flags: MsFlags,
    pub propagation: MsFlags,
    /// For the file system; may hold a password.
    data: String,
}

impl Device {
    /// From the options of a volume. The kernel wants addresses where people write names of servers: `resolve` gives
    /// them. The error is in words.
    pub fn new(
        options: &BTreeMap<String, String>,
        resolve: impl Fn(&str) -> io::Result<IpAddr>,
    ) -> Result<Self, String> {
        let option = |name: &str| options.get(name).cloned().unwrap_or_default();
        let mut device = Self {
            source: option("device"),
            kind: option("type"),
            flags: MsFlags::empty(),
            propagation: MsFlags::empty(),
            data: String::new(),
        };
        let mut data = Vec::new();
        for word in option("o").split(',').map(str::trim).filter(|word| !word.is_empty()) {
            if let Some((_, flags, is_set)) = FLAGS.iter().find(|(name, ..)| *name == word) {
                device.flags.set(*flags, *is_set);
            } else if let Some((_, flags)) = PROPAGATION.iter().find(|(name, _)| *name == word) {
                device.propagation = *flags;
            } else {
                data.push(word.to_owned());
            }
        }
        let address = |host: &str| match host.parse::<IpAddr>() {
            Ok(addr) => Ok(addr),
            Err(_) => resolve(host).map_err(|error| format!("cannot resolve {host}: {error}")),
        };
        if device.is_remote() {
            let named = data.iter_mut().find_map(|word| Some((word.strip_prefix("addr=")?.to_owned(), word)));
            match (named, device.kind.as_str()) {
                (Some((host, word)), _) => *word = format!("addr={}", address(&host)?),
                (None, "cifs") => {
                    let host = device.source.trim_start_matches('/').split('/').next().unwrap_or_default();
                    data.push(format!("ip={}", address(host)?));
                }
                (None, _) => return Err("the option \"o\" needs addr=, the address of the server".to_owned()),
            }
        }
        device.data = data.join(",");
        Ok(device)
    }

    fn is_remote(&self) -> bool {
        matches!(self.kind.as_str(), "nfs" | "nfs4" | "cifs")
    }

    /// Mounts it at `target`, all of it or nothing. The error is in words.
    pub fn mount(&self, target: &Path) -> Result<(), String> {
        let kind = (!self.flags.contains(MsFlags::MS_BIND)).then_some(self.kind.as_str());
        let data = (!self.data.is_empty()).then_some(self.data.as_str());
        let first = mount(Some(self.source.as_str()), target, kind, self.flags, data);
        first.map_err(|error| self.words(error))?;
        let again = |flags| mount(None::<&str>, target, None::<&str>, flags, None::<&str>);
        // A bind mount takes its own flags only when it is there (mount(2)).
        let own = self.flags - MsFlags::MS_BIND - MsFlags::MS_REC;
        let narrow = || match self.flags.contains(MsFlags::MS_BIND) && !own.is_empty() {
            true => again(own | MsFlags::MS_BIND | MsFlags::MS_REMOUNT),
            false => Ok(()),
        };
        let spread = || if self.propagation.is_empty() { Ok(()) } else { again(self.propagation) };
        narrow().and_then(|()| spread()).map_err(|error| {
            let _ = umount2(target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
            self.words(error)
        })
    }

    fn words(&self, error: Errno) -> String {
        let kind = &self.kind;
        match error {
            Errno::ENODEV => format!("this host's kernel does not support the file system type \"{kind}\""),
            Errno::ENOENT => "it does not exist on this host".to_owned(),
            Errno::ENOTDIR => "it is not a directory".to_owned(),
            Errno::ENOTBLK => format!("it is not a block device, which the file system type \"{kind}\" requires"),
            Errno::EACCES | Errno::EPERM if self.is_remote() => "the server denied access to this host".to_owned(),
            Errno::ECONNREFUSED | Errno::EHOSTUNREACH | Errno::ENETUNREACH | Errno::EHOSTDOWN | Errno::ETIMEDOUT => {
                format!("the server is unreachable ({})", error.desc().to_lowercase())
            }
            Errno::EINVAL => format!("invalid mount options in \"o\", or the device has no \"{kind}\" file system"),
            error => error.desc().to_lowercase(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(kind: &str, source: &str, o: &str) -> Result<Device, String> {
        let options = [("type", kind), ("device", source), ("o", o)];
        let options = options.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Device::new(&options, |host| match host {
            "files.example" => Ok([192, 0, 2, 7].into()),
            _ => Err(io::Error::other("not known")),
        })
    }

    fn data(kind: &str, source: &str, o: &str) -> String {
        device(kind, source, o).map_or_else(|why| why, |device| device.data)
    }

    #[test]
    fn flags_are_told_from_what_the_file_system_reads() {
        let made = device("nfs", ":/data", "addr=192.0.2.7, nfsvers=4,ro,nosuid,rw,soft").expect("a device");
        assert_eq!((made.flags, made.data.as_str()), (MsFlags::MS_NOSUID, "addr=192.0.2.7,nfsvers=4,soft"));
        let bind = device("none", "/srv", "rbind,ro,rslave").expect("a device");
        assert_eq!(bind.flags, MsFlags::MS_BIND | MsFlags::MS_REC | MsFlags::MS_RDONLY);
        assert_eq!((bind.propagation, bind.data.as_str()), (MsFlags::MS_SLAVE | MsFlags::MS_REC, ""));
    }

    #[test]
    fn the_kernel_is_given_the_address_of_a_server_that_has_a_name() {
        assert_eq!(data("nfs", ":/data", "rw,addr=files.example"), "addr=192.0.2.7");
        assert_eq!(data("nfs", ":/data", "addr=2001:db8::1"), "addr=2001:db8::1");
        assert_eq!(data("cifs", "//files.example/share", "username=a"), "username=a,ip=192.0.2.7");
        assert_eq!(data("nfs", ":/data", "addr=gone.example"), "cannot resolve gone.example: not known");
        assert!(data("nfs", "files.example:/data", "rw").contains("needs addr="));
        assert_eq!(data("tmpfs", "tmpfs", "size=1m,addr=x"), "size=1m,addr=x", "only servers have addresses");
    }

    #[test]
    fn what_goes_wrong_is_said_in_words() {
        let dir = tempfile::tempdir().expect("temp dir");
        let why = |kind, source, o| device(kind, source, o).and_then(|device| device.mount(dir.path())).err();
        assert_eq!(why("none", "/no/such/place", "bind").as_deref(), Some("it does not exist on this host"));
        let unknown = "this host's kernel does not support the file system type \"nosuchfs\"";
        assert_eq!(why("nosuchfs", "x", "").as_deref(), Some(unknown));
        assert!(why("tmpfs", "tmpfs", "size=many").is_some_and(|why| why.contains("invalid mount options")));
    }
}
