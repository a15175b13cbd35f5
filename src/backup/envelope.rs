//! The encryption of a backup file: Argon2id (RFC 9106) and ChaCha20-Poly1305 (RFC 8439).
//!
//! ```text
//! "SWARMBAK" | version (2, big-endian) | salt (16) | key check (16) | ciphertext | tag (16)
//! ```
//! Argon2id derives the key and the key check from the passphrase and the salt. The key check tells a wrong passphrase
//! from a damaged file. Each file has its own salt and so its own key, which is used once, with a zero nonce; the
//! header is the associated data. The version fixes the cost parameters, so a file cannot ask for more memory or time.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

const MAGIC: &[u8; 8] = b"SWARMBAK";
/// Rises whenever an older binary would lose something by restoring the file.
const VERSION: u16 = 1;
const SALT_BYTES: usize = 16;
const CHECK_BYTES: usize = 16;
const KEY_BYTES: usize = 32;
const HEADER_BYTES: usize = MAGIC.len() + 2 + SALT_BYTES + CHECK_BYTES;

const ARGON2_MEMORY_KIB: u32 = 32 * 1024;
const ARGON2_PASSES: u32 = 8;

/// The largest backup file: several times the store's quota.
pub const FILE_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Why a file cannot be encrypted or decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    #[error("it is not a swarm backup")]
    NotABackup,
    #[error("it has format version {found} and this binary supports version {VERSION}; use a newer swarm")]
    Version { found: u16 },
    #[error("the passphrase is wrong")]
    WrongPassphrase,
    #[error("it is damaged or incomplete; use another copy")]
    Damaged,
    #[error("it is larger than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("cannot derive a key from the passphrase: {0}")]
    Derivation(argon2::Error),
}

/// The key of one file.
pub struct FileKey {
    salt: [u8; SALT_BYTES],
    check: [u8; CHECK_BYTES],
    key: LessSafeKey,
}

impl FileKey {
    /// Takes 32 MiB and a fraction of a second. For a new file, `salt` must be random.
    pub fn derive(passphrase: &[u8], salt: [u8; SALT_BYTES]) -> Result<Self, EnvelopeError> {
        let mut derived = [0; KEY_BYTES + CHECK_BYTES];
        let params = Params::new(ARGON2_MEMORY_KIB, ARGON2_PASSES, 1, Some(derived.len()));
        let params = params.map_err(EnvelopeError::Derivation)?;
        let mut memory = vec![Block::default(); params.block_count()];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into_with_memory(passphrase, &salt, &mut derived, &mut memory)
            .map_err(EnvelopeError::Derivation)?;
        let mut check = [0; CHECK_BYTES];
        check.copy_from_slice(&derived[KEY_BYTES..]);
        #[expect(clippy::expect_used, reason = "32 bytes are the key length of this algorithm")]
        let key = UnboundKey::new(&CHACHA20_POLY1305, &derived[..KEY_BYTES]).expect("a 256-bit key");
        Ok(Self { salt, check, key: LessSafeKey::new(key) })
    }

    fn header(&self) -> Vec<u8> {
        [&MAGIC[..], &VERSION.to_be_bytes(), &self.salt, &self.check].concat()
    }

    /// Encrypts `plain` in place. Consumes the key, because its nonce must not be used twice.
    pub fn seal(self, mut plain: Vec<u8>) -> Result<Vec<u8>, EnvelopeError> {
        if HEADER_BYTES + plain.len() + CHACHA20_POLY1305.tag_len() > FILE_BYTES_MAX {
            return Err(EnvelopeError::TooLarge);
        }
        let header = self.header();
        let sealed = self.key.seal_in_place_append_tag(nonce(), Aad::from(&header), &mut plain);
        sealed.map_err(|_| EnvelopeError::TooLarge)?;
        plain.splice(..0, header);
        Ok(plain)
    }

    /// Authenticates the whole file and decrypts it in place.
    pub fn open(&self, mut file: Vec<u8>) -> Result<Vec<u8>, EnvelopeError> {
        salt_of(&file)?;
        let header = self.header();
        if !file.starts_with(&header) {
            return Err(EnvelopeError::WrongPassphrase);
        }
        let opened = self.key.open_within(nonce(), Aad::from(&header), &mut file, HEADER_BYTES..);
        let length = opened.map_err(|_| EnvelopeError::Damaged)?.len();
        file.truncate(length);
        Ok(file)
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Checks the header of a file and returns the salt to derive its key with.
pub fn salt_of(file: &[u8]) -> Result<[u8; SALT_BYTES], EnvelopeError> {
    let rest = file.strip_prefix(MAGIC).ok_or(EnvelopeError::NotABackup)?;
    let (version, rest) = rest.split_first_chunk().ok_or(EnvelopeError::Damaged)?;
    match (u16::from_be_bytes(*version), rest.split_first_chunk()) {
        (VERSION, _) if file.len() > FILE_BYTES_MAX => Err(EnvelopeError::TooLarge),
        (VERSION, Some((salt, rest))) if rest.len() >= CHECK_BYTES => Ok(*salt),
        (VERSION, _) => Err(EnvelopeError::Damaged),
        (found, _) => Err(EnvelopeError::Version { found }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(passphrase: &str) -> FileKey {
        FileKey::derive(passphrase.as_bytes(), [7; SALT_BYTES]).unwrap()
    }

    #[test]
    fn only_the_unchanged_file_opens_and_only_with_its_passphrase() {
        let file = key("correct horse").seal(b"the cluster's state".to_vec()).unwrap();
        assert!(!file.windows(7).any(|part| part == b"cluster"));
        assert_eq!(key("battery staple").open(file.clone()), Err(EnvelopeError::WrongPassphrase));
        let key = key("correct horse");
        assert_eq!(key.open(file.clone()).unwrap(), b"the cluster's state");
        for at in 0..file.len() {
            let mut flipped = file.clone();
            flipped[at] ^= 2;
            let expected = match at {
                0..8 => EnvelopeError::NotABackup,
                8 => EnvelopeError::Version { found: 0x201 },
                9 => EnvelopeError::Version { found: 3 },
                10..HEADER_BYTES => EnvelopeError::WrongPassphrase,
                _ => EnvelopeError::Damaged,
            };
            assert_eq!(key.open(flipped), Err(expected), "byte {at}");
            let expected = if at < MAGIC.len() { EnvelopeError::NotABackup } else { EnvelopeError::Damaged };
            assert_eq!(key.open(file[..at].to_vec()), Err(expected), "cut at {at}");
        }
        assert_eq!(key.open([&file[..], b"x"].concat()), Err(EnvelopeError::Damaged));
    }
}
