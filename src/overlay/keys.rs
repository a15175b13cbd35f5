//! The node's WireGuard key pair: Curve25519, kept as WireGuard's tools keep it (base64, one line).

use crate::error::{FabricError, Result};
use crate::files::replace;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use swarm_model::Sensitive;
use x25519_dalek::{PublicKey, StaticSecret};

/// The key in use, and during a rotation the next one.
///
/// The next is announced first, and used only once the managers name it: that is when the peers go over to it. So a node
/// that loses its managers or is restarted in between is never left with a key that nobody knows.
#[derive(Debug)]
pub struct Keys {
    dir: PathBuf,
    current: Sensitive<[u8; 32]>,
    next: Option<Sensitive<[u8; 32]>>,
}

/// All fail as [`load_or_create`] does, and nothing has changed then.
impl Keys {
    const CURRENT: &str = "wireguard.key";
    const NEXT: &str = "wireguard.next.key";

    /// Those in `dir`; the first is made when there is none.
    pub fn open(dir: &Path) -> Result<Self> {
        let next = dir.join(Self::NEXT);
        let next = fsutil::may_exist(&next).then(|| load_or_create(&next)).transpose()?;
        Ok(Self { dir: dir.to_owned(), current: load_or_create(&dir.join(Self::CURRENT))?, next })
    }

    pub fn private(&self) -> Sensitive<[u8; 32]> {
        self.current.clone()
    }

    /// The public key that the managers are to be told.
    pub fn announced(&self) -> [u8; 32] {
        public_key(self.next.as_ref().unwrap_or(&self.current))
    }

    /// Begins a rotation, unless one is under way.
    pub fn rotate(&mut self) -> Result<()> {
        self.next = Some(load_or_create(&self.dir.join(Self::NEXT))?);
        Ok(())
    }

    /// The managers name `public`. If that ends a rotation: the key to use from now on.
    pub fn confirm(&mut self, public: [u8; 32]) -> Result<Option<Sensitive<[u8; 32]>>> {
        let Some(next) = self.next.clone().filter(|next| public_key(next) == public) else { return Ok(None) };
        let path = self.dir.join(Self::CURRENT);
        let renamed = fs::rename(self.dir.join(Self::NEXT), &path);
        renamed.map_err(FabricError::file(&path, "replace it"))?;
        self.current = next;
        Ok(self.next.take())
    }
}

/// The public key that belongs to `private`; what peers are told (`FabricPeer::wireguard_key`).
pub fn public_key(private: &Sensitive<[u8; 32]>) -> [u8; 32] {
    PublicKey::from(&StaticSecret::from(*private.expose())).to_bytes()
}

/// A new private key from the system's random source.
pub fn generate() -> Sensitive<[u8; 32]> {
    use rand::TryRng;
    let mut bytes = [0u8; 32];
    // The system's source fails only before the kernel has seeded it, which is before any daemon runs.
    if let Err(error) = rand::rngs::SysRng.try_fill_bytes(&mut bytes) {
        panic!("the system's random number generator failed: {error}");
    }
    Sensitive::new(StaticSecret::from(bytes).to_bytes())
}

/// The private key in `path`; made, with mode 0600, when there is none.
///
/// # Errors
/// `File` when it cannot be read or written, `Corrupt` when it holds no key.
pub fn load_or_create(path: &Path) -> Result<Sensitive<[u8; 32]>> {
    let err = |what| move |source| FabricError::File { path: path.display().to_string(), what, source };
    match fs::read_to_string(path) {
        Ok(text) => {
            let bytes = STANDARD.decode(text.trim()).ok().and_then(|b| <[u8; 32]>::try_from(b).ok());
            bytes.map(Sensitive::new).ok_or_else(|| FabricError::Corrupt {
                path: path.display().to_string(),
                what: "not a valid WireGuard key (44 characters of base64); remove the file to generate a new key"
                    .into(),
            })
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let key = generate();
            let text = STANDARD.encode(key.expose()) + "\n";
            replace(path, text.as_bytes(), true).map_err(err("write it"))?;
            Ok(key)
        }
        Err(e) => Err(err("read it")(e)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_key_is_made_once_and_readable_by_its_owner_only() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("key");
        let key = load_or_create(&path).expect("made");
        assert_eq!(load_or_create(&path).expect("read"), key);
        assert_eq!(fs::metadata(&path).expect("file").permissions().mode() & 0o777, 0o600);
        assert_ne!(generate(), key);
    }

    #[test]
    fn the_next_key_is_used_once_it_is_named_whenever_the_daemon_is_restarted() {
        let dir = tempfile::tempdir().expect("directory");
        let keys = || Keys::open(dir.path()).expect("opened");
        let first = keys().announced();
        keys().rotate().expect("begun");
        let second = keys().announced();
        keys().rotate().expect("under way");
        assert!(keys().confirm(first).expect("no change").is_none());
        assert_eq!((public_key(&keys().private()), keys().announced()), (first, second));
        assert_eq!(keys().confirm(second).expect("ended"), Some(keys().private()));
        assert!(public_key(&keys().private()) == second && second != first);
    }

    #[test]
    fn a_file_without_a_key_is_refused() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("key");
        fs::write(&path, "nonsense").expect("written");
        assert!(matches!(load_or_create(&path), Err(FabricError::Corrupt { .. })));
    }
}
