//! The keys a member keeps to itself: that of its certificate and, on a manager, those of its log and of the cluster's
//! secrets. On disk a manager's are sealed with the unlock key while the cluster has one.
//!
//! The unlock key seals one file, `manager/keys`; the data key in there seals the key of the certificate. So one write
//! changes the lock, and whoever dies half-way leaves files that open together.

use super::MemberError;
use crate::disk::{DataDir, LockedKeys, ManagerKeys, StoredKeys};
use pki::{NodeIdentity, PeerIdentity, SealingKey, StoredIdentity, UnlockKey};

/// The only one who reads and writes these files while the member runs.
#[derive(Debug)]
pub(super) enum Vault {
    /// Nothing can be done for the cluster until a person gives the key.
    Locked {
        identity: Box<StoredIdentity>,
        keys: LockedKeys,
    },
    Open(Box<Opened>),
}

#[derive(Debug)]
pub(super) struct Opened {
    pub identity: NodeIdentity,
    /// Of a manager.
    pub keys: Option<ManagerKeys>,
    /// Seals the files; `None`: they are as they are.
    lock: Option<UnlockKey>,
}

fn sealing(keys: &ManagerKeys) -> SealingKey {
    SealingKey::new(&keys.data)
}

impl Vault {
    /// What is on disk.
    pub fn load(dir: &DataDir) -> Result<Self, MemberError> {
        let identity = NodeIdentity::load(&dir.identity())?;
        let identity = identity.ok_or(MemberError::Incomplete("the certificate is missing"))?;
        let (identity, keys) = match (identity, dir.load_keys()?) {
            (identity, Some(StoredKeys::Locked(keys))) => {
                return Ok(Self::Locked { identity: Box::new(identity), keys });
            }
            (StoredIdentity::Open(identity), None) => (identity, None),
            (StoredIdentity::Open(identity), Some(StoredKeys::Open(keys))) => (identity, Some(keys)),
            // The lock was being taken off.
            (identity @ StoredIdentity::Sealed(_), Some(StoredKeys::Open(keys))) => {
                let identity = identity.open(&sealing(&keys))?;
                identity.save(&dir.identity(), None)?;
                (identity, Some(keys))
            }
            (StoredIdentity::Sealed(_), None) => {
                return Err(MemberError::Incomplete("the keys that decrypt the node's private key are missing"));
            }
        };
        Ok(Self::Open(Box::new(Opened { identity, keys, lock: None })))
    }

    /// Writes those of a new member.
    pub fn create(
        dir: &DataDir,
        identity: NodeIdentity,
        manager: Option<(ManagerKeys, Option<UnlockKey>)>,
    ) -> Result<Self, MemberError> {
        let mut opened = Opened { identity, keys: None, lock: None };
        match manager {
            Some((keys, lock)) => opened.keep(dir, keys, lock)?,
            None => opened.identity.save(&dir.identity(), None)?,
        }
        Ok(Self::Open(Box::new(opened)))
    }

    /// Who this node is; known also while locked.
    pub fn peer(&self) -> PeerIdentity {
        match self {
            Self::Locked { identity, .. } => identity.peer(),
            Self::Open(opened) => opened.identity.peer(),
        }
    }

    pub fn is_locked(&self) -> bool {
        matches!(self, Self::Locked { .. })
    }

    /// What is in it; an error while it is locked.
    pub fn opened(&mut self) -> Result<&mut Opened, MemberError> {
        match self {
            Self::Locked { .. } => Err(MemberError::Locked),
            Self::Open(opened) => Ok(opened),
        }
    }

    /// The certificate with its key, unless locked.
    pub fn identity(&self) -> Option<&NodeIdentity> {
        match self {
            Self::Locked { .. } => None,
            Self::Open(opened) => Some(&opened.identity),
        }
    }

    /// Keys of a manager that has its log.
    pub fn manager_keys(&self, dir: &DataDir) -> Option<&ManagerKeys> {
        match self {
            Self::Locked { .. } => None,
            Self::Open(opened) => opened.keys.as_ref().filter(|_| fsutil::may_exist(&dir.log())),
        }
    }

    /// Opens it. With another key it stays as it is.
    pub fn unlock(&mut self, dir: &DataDir, key: UnlockKey) -> Result<(), MemberError> {
        let Self::Locked { identity, keys } = self else { return Err(MemberError::NotLocked) };
        let keys = keys.open(&key).map_err(|_| MemberError::WrongUnlockKey)?;
        let left_open = matches!(**identity, StoredIdentity::Open(_));
        let identity = identity.clone().open(&sealing(&keys))?;
        if left_open {
            identity.save(&dir.identity(), Some(&sealing(&keys)))?;
        }
        *self = Self::Open(Box::new(Opened { identity, keys: Some(keys), lock: Some(key) }));
        Ok(())
    }
}

impl Opened {
    /// A new certificate in place of the one before.
    pub fn renewed(&mut self, dir: &DataDir, identity: NodeIdentity) -> Result<(), MemberError> {
        let seals = self.keys.as_ref().filter(|_| self.lock.is_some()).map(sealing);
        identity.save(&dir.identity(), seals.as_ref())?;
        self.identity = identity;
        Ok(())
    }

    /// Keys of a manager, sealed with `lock` from now on. They are written before what they seal: it opens in any case.
    pub fn keep(&mut self, dir: &DataDir, keys: ManagerKeys, lock: Option<UnlockKey>) -> Result<(), MemberError> {
        dir.save_keys(&keys, lock.as_ref())?;
        self.identity.save(&dir.identity(), lock.as_ref().map(|_| sealing(&keys)).as_ref())?;
        (self.keys, self.lock) = (Some(keys), lock);
        Ok(())
    }

    /// Locks, or does no longer, as the settings of the cluster at `version` say. Whether anything was changed.
    pub fn follow(&mut self, dir: &DataDir, wanted: Option<UnlockKey>, version: u64) -> Result<bool, MemberError> {
        let Some(keys) = self.keys.as_ref().filter(|keys| keys.since < version && self.lock != wanted) else {
            return Ok(false);
        };
        let keys = ManagerKeys { since: version, ..keys.clone() };
        self.keep(dir, keys, wanted)?;
        Ok(true)
    }

    /// The node is no manager any more, and a worker's files are not sealed.
    pub fn forget_manager(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        if self.lock.is_some() {
            self.identity.save(&dir.identity(), None)?;
            self.lock = None;
        }
        self.keys = None;
        Ok(dir.forget_manager()?)
    }
}

#[cfg(test)]
#[path = "vault_tests.rs"]
mod tests;
