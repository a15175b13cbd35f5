//! Data sealed with AES-256-GCM, under keys that travel inside the WireGuard session. docs/internals/data-path.md has
//! the threats.
//!
//! Each direction has its own key, drawn by its sender. Two things must hold:
//! - No nonce twice: a key and its counter are made together, by the only one who seals with it, and never stored.
//! - No replay: a key is offered in one message only, which WireGuard delivers at most once, so its window never begins
//!   anew. An offer without an answer is not repeated; the next has another key.

use super::control::Control;
use super::window::Window;
use super::{Refusal, SEAL_BYTES, Seal, kind};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::time::{Duration, Instant};
use swarm_model::Sensitive;

/// Bytes before the ciphertext: kind, receiver's index and counter, as in WireGuard's data message.
const FRONT_BYTES: usize = 16;
/// How long a key seals and how long it opens: WireGuard's Rekey-After-Time and Reject-After-Time.
const SEALS_FOR: Duration = Duration::from_secs(120);
const OPENS_FOR: Duration = Duration::from_secs(180);
/// Bytes under one key: a third of what TLS 1.3 allows this cipher (RFC 8446, section 5.5).
const KEY_BYTES_MAX: u64 = 1 << 37;
/// From an offer without an answer to the next; doubled each time, for a peer that will never take one.
const OFFER_PAUSE_MIN: Duration = Duration::from_secs(1);
const OFFER_PAUSE_MAX: Duration = Duration::from_secs(32);

/// Whether this processor does AES and GHASH itself. Without that they are slower than ChaCha20-Poly1305.
pub fn has_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}

struct Sealing {
    key: LessSafeKey,
    id: u64,
    /// What the peer knows the key by, once it has accepted it.
    index: Option<u32>,
    counter: u64,
    bytes: u64,
    offered: Instant,
}

struct Opening {
    key: LessSafeKey,
    index: u32,
    window: Window,
    until: Instant,
}

/// The keys with one peer.
pub(super) struct Gcm {
    /// Keys are offered and accepted. Those that were accepted open until their time is over in any case.
    wanted: bool,
    sealing: Option<Box<Sealing>>,
    pause: Duration,
    /// The newest first; the other is for what is still on its way.
    opening: [Option<Box<Opening>>; 2],
    /// The upper 24 bits of an index say who sends, the lower 8 count keys.
    peer_index: u32,
    accepted: u8,
}

impl Gcm {
    pub fn new(peer_index: u32) -> Self {
        Self { wanted: false, sealing: None, pause: OFFER_PAUSE_MIN, opening: [None, None], peer_index, accepted: 0 }
    }

    pub fn want(&mut self, wanted: bool) {
        if self.wanted != wanted {
            self.wanted = wanted;
            self.retire();
        }
    }

    /// Seals no more until another key is accepted.
    pub fn retire(&mut self) {
        (self.sealing, self.pause) = (None, OFFER_PAUSE_MIN);
    }

    pub fn seals(&self) -> bool {
        self.sealing.as_ref().is_some_and(|sealing| sealing.index.is_some())
    }

    /// Forgets the keys whose time is over.
    pub fn expire(&mut self, now: Instant) {
        for opening in &mut self.opening {
            opening.take_if(|opening| now >= opening.until);
        }
        if self.sealing.as_ref().is_some_and(|sealing| now >= sealing.offered + SEALS_FOR) {
            self.retire();
        }
    }

    /// An offer, if one is due.
    pub fn offer(&mut self, now: Instant) -> Option<Control> {
        match &self.sealing {
            None if self.wanted => {}
            Some(last) if last.index.is_none() && now >= last.offered + self.pause => {
                self.pause = OFFER_PAUSE_MAX.min(self.pause * 2);
            }
            Some(_) | None => return None,
        }
        let key = Sensitive::new(ring::rand::generate(&ring::rand::SystemRandom::new()).ok()?.expose());
        let id = rand::random();
        self.sealing =
            Some(Box::new(Sealing { key: expand(&key)?, id, index: None, counter: 0, bytes: 0, offered: now }));
        Some(Control::Offer { id, key })
    }

    /// The answer to the peer's offer.
    pub fn offered(&mut self, id: u64, key: &Sensitive<[u8; 32]>, now: Instant) -> Option<Control> {
        let key = expand(key).filter(|_| self.wanted)?;
        self.accepted = self.accepted.wrapping_add(1);
        let index = self.peer_index << 8 | u32::from(self.accepted);
        let new = Opening { key, index, window: Window::new(), until: now + OPENS_FOR };
        self.opening[1] = self.opening[0].replace(Box::new(new));
        Some(Control::Accept { id, index })
    }

    pub fn accepted(&mut self, id: u64, index: u32) {
        if let Some(sealing) = self.sealing.as_mut().filter(|sealing| sealing.id == id) {
            sealing.index = Some(index);
        }
    }
}

impl Seal for Gcm {
    fn seal(&mut self, plain: &[u8], out: &mut [u8]) -> Option<usize> {
        let sealing = self.sealing.as_mut()?;
        let (index, counter) = (sealing.index?, sealing.counter);
        let (front, rest) = out.split_at_mut(FRONT_BYTES);
        front[..4].copy_from_slice(&kind::GCM.to_le_bytes());
        front[4..8].copy_from_slice(&index.to_le_bytes());
        front[8..].copy_from_slice(&counter.to_le_bytes());
        sealing.counter += 1;
        sealing.bytes += (plain.len() + SEAL_BYTES) as u64;
        let (text, rest) = rest.split_at_mut(plain.len());
        text.copy_from_slice(plain);
        let tag = sealing.key.seal_in_place_separate_tag(nonce(counter), Aad::empty(), text).ok()?;
        rest[..tag.as_ref().len()].copy_from_slice(tag.as_ref());
        if sealing.bytes >= KEY_BYTES_MAX {
            self.retire();
        }
        Some(plain.len() + SEAL_BYTES)
    }

    fn open<'a>(&mut self, datagram: &'a mut [u8], _: &'a mut [u8]) -> Result<&'a [u8], Refusal> {
        let (front, text) = datagram.split_first_chunk_mut::<FRONT_BYTES>().ok_or(Refusal::Undecryptable)?;
        let [_, _, _, _, a, b, c, d, counter @ ..] = *front;
        let (index, counter) = (u32::from_le_bytes([a, b, c, d]), u64::from_le_bytes(counter));
        let mut keys = self.opening.iter_mut().flatten();
        let opening = keys.find(|opening| opening.index == index).ok_or(Refusal::Undecryptable)?;
        if !opening.window.is_new(counter) {
            return Err(Refusal::Replayed);
        }
        let plain = opening.key.open_in_place(nonce(counter), Aad::empty(), text).or(Err(Refusal::Undecryptable))?;
        opening.window.mark(counter);
        Ok(plain)
    }
}

fn expand(key: &Sensitive<[u8; 32]>) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, key.expose()).ok().map(LessSafeKey::new)
}

fn nonce(counter: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&counter.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
#[path = "gcm_tests.rs"]
mod tests;
