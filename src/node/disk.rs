//! Where a node keeps what must survive: one folder, one owner.
//!
//! ```text
//! lock            held by the daemon that owns the folder
//! node/identity   key, certificate, CA (0600)
//! node/state      addresses, managers, gossip keys (0600)
//! node/generation above all generations this node had in gossip
//! manager/log     the managers' log, sealed
//! manager/keys    the keys that open the log and the CA's key (0600; sealed while managers are locked)
//! manager/recall  after a restore: the nodes that have not rejoined yet
//! agent/          records of tasks and of the network
//! images/ containers/ volumes/ network/   of the runtime and the overlay
//! ```

use nix::fcntl::{Flock, FlockArg};
use pki::{SealError, TrustError, UnlockKey, random_bytes, write_private_file};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_core::model::GossipKey;
use swarm_core::{NodeId, Sensitive};

/// A daemon that ends hands over leadership and closes its log first: seconds at most.
const LOCK_WAIT: Duration = Duration::from_secs(8);
const LOCK_LOOK: Duration = Duration::from_millis(100);

/// What goes wrong with the folder.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// Nothing was changed.
    #[error(
        "{} is in use by another swarm daemon (stop it, or choose another --data-dir and --run-dir)",
        path.display()
    )]
    Locked { path: PathBuf },
    #[error("cannot {verb} {}", path.display())]
    Io {
        verb: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Left as it is.
    #[error("{} is damaged: {detail}", path.display())]
    Damaged { path: PathBuf, detail: String },
    #[error("the system's random number generator failed")]
    Random,
}

/// The folder of one node.
#[derive(Clone, Debug)]
pub struct DataDir {
    root: PathBuf,
}

/// Held while the daemon lives.
#[derive(Debug)]
pub struct DirLock(#[expect(dead_code, reason = "the lock is the open file")] Flock<File>);

impl DirLock {
    fn take(path: PathBuf) -> Result<Self, DiskError> {
        let file = File::create(&path).map_err(|source| DiskError::Io { verb: "open", path: path.clone(), source })?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| match error {
            nix::errno::Errno::EWOULDBLOCK => DiskError::Locked { path },
            other => DiskError::Io { verb: "lock", path, source: other.into() },
        })?;
        Ok(Self(lock))
    }

    /// Of a folder with the running state of a node, which another daemon would take for its own leftovers.
    pub async fn of_run_dir(dir: &Path) -> Result<Self, DiskError> {
        soon(|| Self::take(dir.join("run.lock"))).await
    }
}

/// Waits for a daemon that is just ending.
async fn soon<T>(open: impl Fn() -> Result<T, DiskError>) -> Result<T, DiskError> {
    let deadline = tokio::time::Instant::now() + LOCK_WAIT;
    loop {
        match open() {
            Err(DiskError::Locked { .. }) if tokio::time::Instant::now() < deadline => {
                tokio::time::sleep(LOCK_LOOK).await;
            }
            result => return result,
        }
    }
}

/// What a member remembers beside its identity.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq)]
pub struct MemberState {
    /// Where the daemon listens for other nodes (QUIC).
    pub listen: SocketAddr,
    /// Where others reach it.
    pub advertise: IpAddr,
    /// Where others reach its overlay.
    pub data_path: IpAddr,
    /// UDP port of the overlay: the same on all nodes of a cluster.
    #[serde(default = "data_path_port_default")]
    pub data_path_port: u16,
    pub managers: Vec<(NodeId, SocketAddr)>,
    pub gossip_keys: Vec<GossipKey>,
    /// The links of the host that its own addresses were last seen on, and the address that each stands in for.
    #[serde(default)]
    pub links: std::collections::BTreeMap<IpAddr, (String, IpAddr)>,
    /// The managers' further addresses.
    #[serde(default)]
    pub public: crate::transport::PublicAddresses,
    /// `advertise` is what a manager saw as this node's address, and changes with that.
    #[serde(default)]
    pub is_observed: bool,
    #[serde(default)]
    pub names: ManagerNames,
}

/// DNS names that lead to managers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, PartialEq)]
pub struct ManagerNames {
    pub joined_by: Vec<String>,
    /// Those that the leader last listed.
    pub public: Vec<String>,
}

fn data_path_port_default() -> u16 {
    swarm_core::fabric::PORT_DEFAULT
}

/// Keys of a manager.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ManagerKeys {
    /// Opens this manager's log; of this node alone.
    pub data: Sensitive<[u8; 32]>,
    /// Opens the CA's key in the store; the same on all managers.
    pub sealing: Sensitive<[u8; 32]>,
    /// Version of the cluster's settings that said whether, and by what key, these are sealed: settings of an earlier
    /// version, which a manager may read again after a crash, change nothing.
    #[serde(default)]
    pub since: u64,
}

/// What they are sealed for.
const KEYS_CONTEXT: &str = "keys of this manager";

/// Keys of a manager as they are on disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StoredKeys {
    Locked(LockedKeys),
    Open(ManagerKeys),
}

/// Those of a manager that waits for its unlock key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockedKeys {
    locked: Vec<u8>,
}

impl LockedKeys {
    fn lock(keys: &ManagerKeys, key: &UnlockKey) -> Result<Self, TrustError> {
        // Numbers and bytes: there is nothing in it that could not be written.
        let plain = serde_json::to_vec(keys).unwrap_or_default();
        Ok(Self { locked: key.sealing().seal(KEYS_CONTEXT, &plain)? })
    }

    /// The keys; refused when `key` is another one.
    pub fn open(&self, key: &UnlockKey) -> Result<ManagerKeys, SealError> {
        let plain = key.sealing().open(KEYS_CONTEXT, &self.locked)?;
        serde_json::from_slice(plain.expose()).map_err(|_| SealError::Form { what: KEYS_CONTEXT.to_owned() })
    }
}

impl DataDir {
    /// The folder at `root`, made if it is not there, and locked.
    pub fn open(root: &Path) -> Result<(Self, DirLock), DiskError> {
        for part in ["node", "manager", "agent"] {
            let path = root.join(part);
            std::fs::create_dir_all(&path).map_err(|source| DiskError::Io { verb: "create", path, source })?;
        }
        private(root)?;
        let lock = DirLock::take(root.join("lock"))?;
        Ok((Self { root: root.to_owned() }, lock))
    }

    /// The same, waiting for a daemon that is just ending.
    pub async fn open_soon(root: &Path) -> Result<(Self, DirLock), DiskError> {
        soon(|| Self::open(root)).await
    }

    pub fn identity(&self) -> PathBuf {
        self.root.join("node/identity")
    }

    pub fn log(&self) -> PathBuf {
        self.root.join("manager/log")
    }

    /// See [`crate::backup`].
    pub fn recall(&self) -> PathBuf {
        self.root.join("manager/recall")
    }

    pub fn generation(&self) -> PathBuf {
        self.root.join("node/generation")
    }

    pub fn agent(&self) -> PathBuf {
        self.root.join("agent")
    }

    fn state(&self) -> PathBuf {
        self.root.join("node/state")
    }

    fn keys(&self) -> PathBuf {
        self.root.join("manager/keys")
    }

    /// What the member remembers; `None`: not a member.
    pub fn load_state(&self) -> Result<Option<MemberState>, DiskError> {
        load(self.state())
    }

    /// As [`Self::load_state`], but an identity without a state, or the reverse, is an error.
    pub fn load_membership(&self) -> Result<Option<MemberState>, DiskError> {
        let missing = |path| DiskError::Damaged { path, detail: "the file is missing".to_owned() };
        match (self.load_state()?, fsutil::may_exist(&self.identity())) {
            (None, true) => Err(missing(self.state())),
            (Some(_), false) => Err(missing(self.identity())),
            (state, _) => Ok(state),
        }
    }

    pub fn save_state(&self, state: &MemberState) -> Result<(), DiskError> {
        save(self.state(), state)
    }

    /// Keys of a manager; `None`: this node is none.
    pub fn load_keys(&self) -> Result<Option<StoredKeys>, DiskError> {
        load(self.keys())
    }

    /// Writes them, sealed with `lock` if there is one.
    pub fn save_keys(&self, keys: &ManagerKeys, lock: Option<&UnlockKey>) -> Result<(), DiskError> {
        let stored = match lock {
            Some(lock) => StoredKeys::Locked(LockedKeys::lock(keys, lock).map_err(|_| DiskError::Random)?),
            None => StoredKeys::Open(keys.clone()),
        };
        save(self.keys(), &stored)
    }

    /// Forgets that this node was a manager.
    pub fn forget_manager(&self) -> Result<(), DiskError> {
        remove(&self.recall())?;
        remove(&self.keys())?;
        remove(&self.log())
    }

    /// Forgets the cluster.
    pub fn forget_cluster(&self) -> Result<(), DiskError> {
        remove(&self.recall())?;
        remove(&self.log())?;
        // Until the state is gone the node still knows that it has to leave. For that it needs its identity, and that
        // of a manager may be sealed with its keys.
        remove(&self.state())?;
        remove(&self.identity())?;
        remove(&self.keys())
    }
}

/// 32 random bytes.
pub fn random_key() -> Result<Sensitive<[u8; 32]>, DiskError> {
    random_bytes().map(Sensitive::new).map_err(|_| DiskError::Random)
}

/// Volumes and images hold what users other than root may open, even set-user-id programs, but must not find from
/// outside of a container. A container passes none of the folders above what is mounted into it.
fn private(root: &Path) -> Result<(), DiskError> {
    use std::os::unix::fs::PermissionsExt;
    let only_owner = std::fs::Permissions::from_mode(0o700);
    std::fs::set_permissions(root, only_owner).map_err(|source| DiskError::Io {
        verb: "set the mode of",
        path: root.to_owned(),
        source,
    })
}

fn load<T: serde::de::DeserializeOwned>(path: PathBuf) -> Result<Option<T>, DiskError> {
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DiskError::Io { verb: "read", path, source }),
    };
    // The text may hold keys: the error says where, not what.
    let damaged = |error: serde_json::Error| DiskError::Damaged {
        path: path.clone(),
        detail: format!("parse error at line {} column {}", error.line(), error.column()),
    };
    serde_json::from_slice(&bytes).map(Some).map_err(damaged)
}

fn save<T: Serialize>(path: PathBuf, value: &T) -> Result<(), DiskError> {
    let text = serde_json::to_vec(value)
        .map_err(|error| DiskError::Damaged { path: path.clone(), detail: error.to_string() })?;
    write_private_file(&path, &text).map_err(|source| DiskError::Io { verb: "write", path, source })
}

fn remove(path: &Path) -> Result<(), DiskError> {
    fsutil::remove(path).map_err(|source| DiskError::Io { verb: "remove", path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_root_passes_into_the_data_directory() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("data");
        drop(DataDir::open(&root).unwrap());
        assert_eq!(std::fs::metadata(&root).unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn locked_keys_open_with_their_key_alone_and_those_of_an_earlier_version_are_read() {
        let root = tempfile::tempdir().unwrap();
        let (dir, _lock) = DataDir::open(root.path()).unwrap();
        let keys = ManagerKeys { data: Sensitive::new([1; 32]), sealing: Sensitive::new([2; 32]), since: 7 };
        let (right, wrong) = (UnlockKey::generate().unwrap(), UnlockKey::generate().unwrap());
        dir.save_keys(&keys, Some(&right)).unwrap();
        let Some(StoredKeys::Locked(locked)) = dir.load_keys().unwrap() else { panic!("not locked") };
        assert!(matches!(locked.open(&wrong), Err(SealError::Closed { .. })));
        let opened = locked.open(&right).unwrap();
        assert_eq!((opened.data, opened.sealing, opened.since), (keys.data.clone(), keys.sealing.clone(), 7));
        let earlier = serde_json::json!({ "data": keys.data, "sealing": keys.sealing });
        std::fs::write(dir.keys(), earlier.to_string()).unwrap();
        assert!(matches!(dir.load_keys().unwrap(), Some(StoredKeys::Open(keys)) if keys.since == 0));
    }

    #[tokio::test]
    async fn one_daemon_at_a_time_has_a_data_and_a_run_directory() {
        let (data, run) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let first = (DataDir::open(data.path()).unwrap(), DirLock::of_run_dir(run.path()).await.unwrap());
        assert!(matches!(DataDir::open(data.path()), Err(DiskError::Locked { .. })));
        assert!(matches!(DirLock::take(run.path().join("run.lock")), Err(DiskError::Locked { .. })));
        // One folder may be both.
        DirLock::of_run_dir(data.path()).await.unwrap();
        drop(first);
        DataDir::open(data.path()).unwrap();
        DirLock::of_run_dir(run.path()).await.unwrap();
    }
}
