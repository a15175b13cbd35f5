//! Basic authentication (RFC 7617) against the hashes that `htpasswd` writes.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine as _;
use hyper::header::{AUTHORIZATION, HeaderMap};
use md5::{Digest as _, Md5};
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;

use crate::protocol::Passwords;
use crate::rejection::Rejection;

/// Hashes are slow on purpose, so guessing gets at most one core.
static HASHING: Semaphore = Semaphore::const_new(1);
/// Requests of one route that may wait for their turn.
const WAITING_MAX: usize = 64;
/// Bytes of a user name and password. The time of an MD5 hash grows with them.
const CREDENTIALS_MAX: usize = 512;

pub(crate) struct Users {
    pub hashes: BTreeMap<String, String>,
    /// A digest of each user's last correct credentials, so that later requests need no hash.
    verified: Mutex<HashMap<String, Vec<u8>>>,
    waiting: Semaphore,
}

impl Users {
    pub fn new(passwords: Passwords) -> Self {
        Self { hashes: passwords.0, verified: Mutex::default(), waiting: Semaphore::new(WAITING_MAX) }
    }

    pub async fn check(self: Arc<Self>, headers: &HeaderMap) -> Result<(), Rejection> {
        let credentials = credentials(headers).ok_or(Rejection::Unauthorized)?;
        let colon = credentials.iter().position(|byte| *byte == b':').ok_or(Rejection::Unauthorized)?;
        let (user, password) = (String::from_utf8_lossy(&credentials[..colon]), credentials[colon + 1..].to_vec());
        let fingerprint = digest(&SHA256, &credentials).as_ref().to_vec();
        let verified = || self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        let is_verified = || verified().get(&*user) == Some(&fingerprint);
        if is_verified() {
            return Ok(());
        }
        let _waiting = self.waiting.try_acquire().map_err(|_| Rejection::Overloaded)?;
        let turn = HASHING.acquire().await.map_err(|_| Rejection::Overloaded)?;
        if is_verified() {
            return Ok(());
        }
        // An unknown user takes as long as a known one.
        let own = self.hashes.get(&*user);
        let hash = own.or(self.hashes.values().next()).cloned().unwrap_or_default();
        let hashing = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            matches(&password, &hash)
        });
        if !hashing.await.unwrap_or(false) || own.is_none() {
            return Err(Rejection::Unauthorized);
        }
        verified().insert(user.to_string(), fingerprint);
        Ok(())
    }
}

fn credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    // With two, the task might read the other.
    let [value] = headers.get_all(AUTHORIZATION).iter().collect::<Vec<_>>()[..] else { return None };
    let (scheme, encoded) = value.to_str().ok()?.split_once(' ')?;
    let decoded = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
    (scheme.eq_ignore_ascii_case("basic") && decoded.len() <= CREDENTIALS_MAX).then_some(decoded)
}

fn matches(password: &[u8], hash: &str) -> bool {
    match hash.strip_prefix("$apr1$").and_then(|rest| rest.split_once('$')) {
        Some((salt, expected)) => apr1(password, salt.as_bytes()) == expected.as_bytes(),
        None => bcrypt::verify(password, hash).unwrap_or(false),
    }
}

/// Apache's variant of the MD5-based crypt, which is the default of `htpasswd`. Returns the part after the salt.
fn apr1(password: &[u8], salt: &[u8]) -> Vec<u8> {
    const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    /// The bytes of the digest in the order of their encoding, least significant first.
    const ORDER: [usize; 16] = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11];
    let md5 = |parts: &[&[u8]]| Md5::digest(parts.concat());
    let filler: Vec<u8> =
        md5(&[password, salt, password]).into_iter().collect::<Vec<_>>().repeat(password.len() / 16 + 1);
    let halves =
        std::iter::successors(Some(password.len()), |length| Some(length / 2)).take_while(|length| *length > 0);
    let bits: Vec<u8> = halves.map(|length| if length % 2 == 1 { 0 } else { password[0] }).collect();
    let mut sum = md5(&[password, b"$apr1$", salt, &filler[..password.len()], &bits]);
    for round in 0..1000 {
        let (first, last) = if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        sum = md5(&[first, if round % 3 == 0 { &[] } else { salt }, if round % 7 == 0 { &[] } else { password }, last]);
    }
    let number = u128::from_le_bytes(ORDER.map(|at| sum[at]));
    (0..22).map(|digit| ALPHABET[(number >> (6 * digit)) as usize % 64]).collect()
}
