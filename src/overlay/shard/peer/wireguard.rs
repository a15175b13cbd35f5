//! boringtun's session with one peer, and the guards around it (docs/internals/data-path.md, "Timers").

use super::{Refusal, Seal, kind, word};
use boringtun::noise::errors::WireGuardError;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Tunn, TunnResult};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use x25519_dalek::{PublicKey, StaticSecret};

/// Seconds after which a session says that it lives, which keeps the state of firewalls between hosts. Below 15: after
/// so long a silence boringtun takes any packet that is not answered within a tick for a lost session.
const KEEPALIVE_SECONDS: u16 = 10;
/// From an initiation without an answer to the next, doubled each time. boringtun waits 5 s, for which one lost datagram
/// would stall all connections of a restarted daemon; the longest here stays below that, so that its timer never fires.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(4);
/// Added at random, so that hosts that lost a peer together do not call it together (WireGuard paper, section 6.1).
const JITTER_MS_MAX: u64 = 333;

/// How long a session under former static keys still opens what is on its way, once there is one under the new.
const FORMER_OPENS_FOR: Duration = Duration::from_secs(5);

/// Who a shard is to its peers.
pub(in crate::shard) struct Identity {
    pub private: StaticSecret,
    pub public: PublicKey,
    pub limiter: Arc<RateLimiter>,
    /// The number of the shard. It goes into the handshake, so that no two of different numbers have a session.
    pub lane: u8,
}

impl Identity {
    /// Handshakes a second before cookies are asked for. Each is checked twice here; at 1000 nodes that all come back at
    /// once this still admits them within seconds.
    pub const HANDSHAKES_PER_SECOND: u64 = 400;

    pub fn new(private: [u8; 32], lane: u8) -> Self {
        let private = StaticSecret::from(private);
        let public = PublicKey::from(&private);
        Self { limiter: Arc::new(RateLimiter::new(&public, Self::HANDSHAKES_PER_SECOND)), private, public, lane }
    }
}

/// The session from before a static key changed: the two ends do not learn of that at the same time.
struct Former {
    tunn: Box<Tunn>,
    /// `None` while it is the one that seals.
    until: Option<Instant>,
}

/// Methods that may have something to send write it to `out` and return its length.
pub(super) struct WireGuard {
    tunn: Tunn,
    index: u32,
    former: Option<Former>,
    /// An initiation has had no answer yet: the pause that was taken after it, and when that is over.
    retry: Option<(Duration, Instant)>,
    /// Our index in the last response we gave, until data has shown that the initiation was no replay.
    unconfirmed: Option<u32>,
    /// Packets may wait inside for a session, 256 at most.
    has_backlog: bool,
}

impl WireGuard {
    /// `index`: the 24 bits that the peer's datagrams will name.
    pub fn new(own: &Identity, peer: [u8; 32], index: u32) -> Self {
        let (keepalive, limiter) = (Some(KEEPALIVE_SECONDS), Some(own.limiter.clone()));
        // A preshared key of zeroes is WireGuard's "none".
        let tunn = Tunn::new(own.private.clone(), peer.into(), Some([own.lane; 32]), keepalive, index, limiter);
        Self { tunn, index, former: None, retry: None, unconfirmed: None, has_backlog: false }
    }

    /// Goes on with other static keys. The session in use carries data until there is one under those, or it expires.
    pub fn change_keys(&mut self, own: &Identity, peer: [u8; 32]) {
        let old = std::mem::replace(self, Self::new(own, peer, self.index));
        let sealing = old.former.filter(|former| former.until.is_none());
        let former = sealing.unwrap_or_else(|| Former { tunn: Box::new(old.tunn), until: None });
        self.former = former.tunn.time_since_last_handshake().map(|_| former);
    }

    /// Since the session in use was agreed on; `None` without one.
    pub fn age(&self) -> Option<Duration> {
        self.tunn.time_since_last_handshake().or_else(|| self.former.as_ref()?.tunn.time_since_last_handshake())
    }

    /// Both ends have the newest session.
    fn confirm(&mut self) {
        self.retry = None;
        if let Some(former) = &mut self.former {
            former.until.get_or_insert_with(|| Instant::now() + FORMER_OPENS_FOR);
        }
    }

    pub fn initiate(&mut self, out: &mut [u8]) -> Option<usize> {
        let result = self.tunn.format_handshake_initiation(out, true);
        self.leaving(result)
    }

    pub fn tick(&mut self, now: Instant, out: &mut [u8]) -> Option<usize> {
        self.former.take_if(|former| {
            // So that it expires; it has nothing to say any more.
            former.tunn.update_timers(out);
            former.until.is_some_and(|until| now >= until) || former.tunn.time_since_last_handshake().is_none()
        });
        match self.tunn.update_timers(out) {
            // After 90 s without an answer it gives up for ever unless asked again.
            TunnResult::Err(WireGuardError::ConnectionExpired) => self.initiate(out),
            TunnResult::Done if self.retry.is_some_and(|(_, due)| now >= due) => self.initiate(out),
            result => self.leaving(result),
        }
    }

    /// Takes an initiation, a response or a cookie. What it answers is of the kind `COOKIE` unless the peer has proven
    /// itself.
    pub fn handshake(&mut self, datagram: &[u8], from: IpAddr, out: &mut [u8]) -> Result<Option<usize>, Refusal> {
        match self.tunn.decapsulate(Some(from), datagram, out) {
            TunnResult::Err(error) => Err(refusal(&error)),
            TunnResult::WriteToNetwork(answer) => {
                match kind::of(answer) {
                    kind::DATA => self.confirm(),
                    // The peer's handshake gets time to end: ours may be one that it never takes, from a clock that
                    // was set back, and boringtun ends all sessions over one that stays unanswered.
                    kind::RESPONSE => {
                        self.unconfirmed = word(answer, 1);
                        self.retry = self.retry.map(|(pause, _)| (pause, Instant::now() + pause));
                    }
                    _ => {}
                }
                Ok(Some(answer.len()))
            }
            TunnResult::Done | TunnResult::WriteToTunnelV4(..) | TunnResult::WriteToTunnelV6(..) => Ok(None),
        }
    }

    pub fn has_backlog(&self) -> bool {
        self.has_backlog
    }

    /// The next packet that has waited. Call only with a session.
    pub fn backlog(&mut self, out: &mut [u8]) -> Option<usize> {
        let result = self.tunn.decapsulate(None, &[], out);
        let bytes = self.leaving(result);
        self.has_backlog = bytes.is_some();
        bytes
    }

    fn leaving(&mut self, result: TunnResult<'_>) -> Option<usize> {
        let TunnResult::WriteToNetwork(datagram) = result else { return None };
        if kind::of(datagram) == kind::INITIATION {
            let pause = self.retry.map_or(RETRY_MIN, |(last, _)| RETRY_MAX.min(last * 2));
            let jitter = Duration::from_millis(rand::random_range(0..=JITTER_MS_MAX));
            self.retry = Some((pause, Instant::now() + pause + jitter));
        }
        Some(datagram.len())
    }
}

impl Seal for WireGuard {
    /// Without a session the packet waits, and an initiation may leave in its place.
    fn seal(&mut self, plain: &[u8], out: &mut [u8]) -> Option<usize> {
        let former = self.former.as_mut().filter(|former| former.until.is_none());
        let result = former.map_or(&mut self.tunn, |former| &mut former.tunn).encapsulate(plain, out);
        let bytes = self.leaving(result);
        self.has_backlog |= bytes.is_none() || kind::of(out) != kind::DATA;
        bytes
    }

    fn open<'a>(&mut self, datagram: &'a mut [u8], out: &'a mut [u8]) -> Result<&'a [u8], Refusal> {
        let opened = open(&mut self.tunn, datagram, out);
        if opened.is_ok() && self.unconfirmed.take_if(|index| Some(*index) == word(datagram, 1)).is_some() {
            self.confirm();
        }
        let bytes = opened.or_else(|refusal| open(&mut self.former.as_mut().ok_or(refusal)?.tunn, datagram, out))?;
        Ok(&out[..bytes])
    }
}

fn open(tunn: &mut Tunn, datagram: &[u8], out: &mut [u8]) -> Result<usize, Refusal> {
    match tunn.decapsulate(None, datagram, out) {
        TunnResult::WriteToTunnelV4(plain, _) | TunnResult::WriteToTunnelV6(plain, _) => Ok(plain.len()),
        TunnResult::Done => Ok(0),
        TunnResult::Err(error) => Err(refusal(&error)),
        TunnResult::WriteToNetwork(_) => Err(Refusal::Undecryptable),
    }
}

fn refusal(error: &WireGuardError) -> Refusal {
    use WireGuardError::{DuplicateCounter, InvalidCounter, WrongTai64nTimestamp};
    match error {
        DuplicateCounter | InvalidCounter | WrongTai64nTimestamp => Refusal::Replayed,
        _ => Refusal::Undecryptable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(own: u8, other: u8) -> WireGuard {
        WireGuard::new(&Identity::new([own; 32], 0), Identity::new([other; 32], 0).public.to_bytes(), 1)
    }

    #[test]
    fn an_initiation_is_repeated_until_the_peer_has_completed_its_own() {
        for completed in [false, true] {
            let (mut a, mut b, from) = (end(1, 2), end(2, 1), IpAddr::from([192, 0, 2, 1]));
            let (mut initiation, mut response, mut keepalive) = ([0; 148], [0; 92], [0; 32]);
            a.initiate(&mut [0; 148]).and(b.initiate(&mut initiation)).expect("both call");
            a.handshake(&initiation, from, &mut response).expect("taken");
            b.handshake(&response, from, &mut keepalive).expect("taken");
            if completed {
                a.open(&mut keepalive.clone(), &mut [0; 32]).expect("opened");
            }
            assert_eq!(a.tick(Instant::now() + RETRY_MAX, &mut [0; 148]).is_none(), completed);
        }
    }
}
