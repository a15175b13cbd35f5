//! Which faults pass by themselves, and how long to wait for that.

use crate::image::error::{ImageError, Result};
use rand::RngExt;
use std::time::Duration;
use swarm_model::backoff::Backoff;

/// How often and how patiently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Attempts in a row without any progress, the first included.
    pub attempts_max: u32,
    /// Wait after the first; doubled each time, half of it random.
    pub first_wait: Duration,
    /// No wait is longer, whatever the registry asks for.
    pub wait_max: Duration,
    /// Time without a byte of an answer, after which an attempt has failed. Uploads have limits of their own.
    pub answer_max: Duration,
}

impl Default for RetryPolicy {
    /// About three seconds in all: an agent tries again anyway, with the reason on the task meanwhile.
    fn default() -> Self {
        Self {
            attempts_max: 5,
            first_wait: Duration::from_millis(200),
            wait_max: Duration::from_secs(20),
            answer_max: Duration::from_secs(30),
        }
    }
}

/// Attempts of one download in all, with or without progress.
pub(super) const ATTEMPTS_TOTAL_MAX: u32 = 50;

/// Attempts after a 429 without `Retry-After`, and the first wait between them.
const LIMITED_MAX: u32 = 3;
const LIMITED_WAIT: Duration = Duration::from_secs(1);

/// What an attempt failed with.
#[derive(Debug)]
pub(super) enum Fault {
    /// May work the next time; the registry may say when.
    Passing { error: ImageError, wait: Option<Duration> },
    /// No connection could be made. Retried only in the middle of a transfer.
    Down(ImageError),
    /// As `Down`, but the server speaks TLS: it has ended the handshake with an alert.
    Alert(ImageError),
    /// Will not.
    Final(ImageError),
}

impl From<ImageError> for Fault {
    fn from(error: ImageError) -> Self {
        Fault::Final(error)
    }
}

/// Counts the attempts of one operation.
pub(super) struct Attempts<'a> {
    policy: &'a RetryPolicy,
    without_progress: u32,
    total: u32,
    resuming: bool,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(policy: &'a RetryPolicy) -> Self {
        Self { policy, without_progress: 0, total: 0, resuming: false }
    }

    /// For a registry that has just responded, and may be restarting if it refuses a connection.
    pub(super) fn resuming(policy: &'a RetryPolicy) -> Self {
        Self { resuming: true, ..Self::new(policy) }
    }

    /// The last attempt brought something.
    pub(super) fn progressed(&mut self) {
        self.without_progress = 0;
    }

    /// Waits before the next attempt and gives its number, or gives up with the error.
    pub(super) async fn again(&mut self, fault: Fault, on_retry: impl FnOnce(u32, &ImageError)) -> Result<()> {
        let (error, asked) = match fault {
            Fault::Down(error) | Fault::Alert(error) if self.resuming => (error, None),
            Fault::Final(error) | Fault::Down(error) | Fault::Alert(error) => return Err(error),
            Fault::Passing { error, wait } => (error, wait),
        };
        self.without_progress += 1;
        self.total += 1;
        if self.without_progress >= self.policy.attempts_max || self.total >= ATTEMPTS_TOTAL_MAX {
            return Err(error);
        }
        // An earlier retry than the registry asked for would only use up more of its limit.
        let is_limited = matches!(error, ImageError::RateLimited { .. });
        if is_limited && asked.map_or(self.without_progress >= LIMITED_MAX, |wait| wait > self.policy.wait_max) {
            return Err(error);
        }
        let asked = asked.or(is_limited.then_some(LIMITED_WAIT * self.without_progress));
        on_retry(self.total, &error);
        tokio::time::sleep(self.wait(asked)).await;
        Ok(())
    }

    fn wait(&self, asked: Option<Duration>) -> Duration {
        // The limit applies after the jitter, which takes off up to half.
        let backoff = Backoff::new(self.policy.first_wait, self.policy.wait_max.saturating_mul(2));
        let doubled = backoff.delay(self.without_progress - 1);
        let random = rand::rng().random_range(0.5..=1.0);
        doubled.mul_f64(random).max(asked.unwrap_or_default()).min(self.policy.wait_max)
    }
}

/// `Retry-After`, in seconds or as a date (RFC 9110).
pub(super) fn retry_after(headers: &reqwest::header::HeaderMap) -> Option<Duration> {
    let text = headers.get(reqwest::header::RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().ok().map(Duration::from_secs).or_else(|| {
        let date = time::OffsetDateTime::parse(text, &time::format_description::well_known::Rfc2822).ok()?;
        Some((date - time::OffsetDateTime::now_utc()).try_into().unwrap_or_default())
    })
}
