//! Uploading one blob: skipped where the registry has it, taken over from another repository where it can be, and
//! continued where it stopped (OCI distribution-spec, "Pushing blobs" and "Resume an upload").

use super::client::{RegistryClient, passing};
use super::login::Access;
use super::retry::{Attempts, Fault, RetryPolicy};
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use futures_util::StreamExt as _;
use reqwest::{Body, Response, StatusCode, Url, header};
use std::io::{Seek as _, SeekFrom};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio_util::io::ReaderStream;

/// Time in which nothing is taken and nothing answered.
const STALL_TIME_MAX: Duration = Duration::from_secs(60);
/// For a registry to close an upload: it may read and hash all of a large blob, and move it to where it belongs.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Bytes given to the connection at a time.
const CHUNK_BYTES: usize = 128 << 10;
/// Time between two reports of the same upload.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// How a blob came to be in the registry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Arrived {
    WasThere,
    /// From this repository.
    Mounted(String),
    Sent,
}

/// One blob, and where it goes.
pub(super) struct Upload<'a> {
    pub client: &'a RegistryClient,
    pub repository: &'a str,
    pub digest: &'a Digest,
    pub size: u64,
    pub policy: &'a RetryPolicy,
}

/// An upload that the registry has begun.
struct Session {
    location: Url,
    /// Bytes it has.
    offset: u64,
    /// It was not interrupted since: `offset` is right.
    fresh: bool,
}

/// What is told while bytes go: how many, or the number of the attempt with the reason for another.
pub(super) enum Step {
    Sent(u64),
    Again(u32, String),
}

impl Upload<'_> {
    fn access(&self) -> Access {
        Access::push(self.repository)
    }

    /// Whether the repository has the blob.
    pub(super) async fn exists(&self) -> Result<bool> {
        let mut attempts = Attempts::new(self.policy);
        loop {
            let request =
                |base: &str| Ok(self.client.http.head(format!("{base}/v2/{}/blobs/{}", self.repository, self.digest)));
            let answer = match self.client.ask(&self.access(), request).await {
                Ok(response) if response.status() == StatusCode::NOT_FOUND => return Ok(false),
                Ok(response) => self.client.check(&self.access(), "blobs", response).await,
                Err(fault) => Err(fault),
            };
            match answer {
                Ok(_) => return Ok(true),
                Err(fault) => attempts.again(fault, |_, _| ()).await?,
            }
        }
    }

    /// Has the registry take the blob over from another of its repositories. False when it does not; then it is sent.
    pub(super) async fn mount(&self, from: &str) -> bool {
        let request = |base: &str| {
            let mut url = self.address(base, "blobs/uploads/")?;
            url.query_pairs_mut().append_pair("mount", self.digest.as_str()).append_pair("from", from);
            Ok(self.client.http.post(url).header(header::CONTENT_LENGTH, 0))
        };
        let asked = self.client.ask(&self.access().and_pull(from), request).await;
        asked.is_ok_and(|response| response.status() == StatusCode::CREATED)
    }

    fn address(&self, base: &str, what: &str) -> std::result::Result<Url, Fault> {
        let text = format!("{base}/v2/{}/{what}", self.repository);
        Url::parse(&text).map_err(|error| self.client.protocol(format!("{text}: {error}")).into())
    }

    /// Sends the file, which is the blob.
    pub(super) async fn send(&self, file: &Path, told: impl Fn(Step) + Send + Sync + Clone + 'static) -> Result<()> {
        let mut attempts = Attempts::resuming(self.policy);
        let mut session: Option<Session> = None;
        loop {
            let before = session.as_ref().map_or(0, |session| session.offset);
            let fault = match self.go_on(&mut session, file, &told).await {
                Ok(()) => return Ok(()),
                Err(fault) => fault,
            };
            if session.as_ref().is_some_and(|session| session.offset > before) {
                attempts.progressed();
            }
            attempts.again(fault, |attempt, error| told(Step::Again(attempt, error.one_line()))).await?;
        }
    }

    async fn go_on(
        &self,
        session: &mut Option<Session>,
        file: &Path,
        told: &(impl Fn(Step) + Send + Sync + Clone + 'static),
    ) -> std::result::Result<(), Fault> {
        if let Some(interrupted) = session.as_ref().filter(|session| !session.fresh) {
            *session = self.resume(interrupted).await?;
            // It may know nothing of it because it was done, and only its answer was lost.
            if session.is_none() && self.exists().await? {
                return Ok(());
            }
        }
        let session = match session {
            Some(session) => session,
            None => session.insert(self.begin().await?),
        };
        session.fresh = false;
        if session.offset < self.size {
            self.send_rest(session, file, told).await?;
        }
        self.close(session).await
    }

    /// The registry checks what it has.
    async fn close(&self, session: &Session) -> std::result::Result<(), Fault> {
        let request = |_: &str| {
            let mut url = session.location.clone();
            url.query_pairs_mut().append_pair("digest", self.digest.as_str());
            Ok(self.client.uploads.put(url).header(header::CONTENT_LENGTH, 0))
        };
        let access = self.access();
        let Ok(done) = tokio::time::timeout(CLOSE_TIME_MAX, self.client.ask(&access, request)).await else {
            let registry = self.client.endpoint.host.clone();
            let reason = format!("it did not complete the upload within {} min", CLOSE_TIME_MAX.as_secs() / 60);
            return Err(passing(ImageError::Unreachable { registry, reason }));
        };
        let done = done?;
        if done.status() == StatusCode::NOT_FOUND || done.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            return Err(passing(self.client.protocol("the upload session no longer exists".to_owned())));
        }
        self.client.check(&self.access(), "an upload", done).await.map(drop)
    }

    async fn begin(&self) -> std::result::Result<Session, Fault> {
        let request = |base: &str| {
            Ok(self.client.http.post(self.address(base, "blobs/uploads/")?).header(header::CONTENT_LENGTH, 0))
        };
        let response = self.client.ask(&self.access(), request).await?;
        let response = self.client.check(&self.access(), "an upload", response).await?;
        let location = self.location(&response)?;
        let location = location.ok_or_else(|| self.client.protocol("it returned no upload location".to_owned()))?;
        Ok(Session { location, offset: 0, fresh: true })
    }

    /// Where to go on; never in plain text when the registry is not.
    fn location(&self, response: &Response) -> std::result::Result<Option<Url>, Fault> {
        let Some(text) = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok()) else {
            return Ok(None);
        };
        let url = response
            .url()
            .join(text)
            .map_err(|e| self.client.protocol(format!("invalid upload location {text:?}: {e}")))?;
        if url.scheme() != "https" && response.url().scheme() == "https" {
            let reason = format!("it uses https but redirects the upload to {}://", url.scheme());
            return Err(self.client.protocol(reason).into());
        }
        Ok(Some(url))
    }

    /// Asks how much has come; `None` when the registry knows nothing of it any more.
    async fn resume(&self, session: &Session) -> std::result::Result<Option<Session>, Fault> {
        let request = |_: &str| Ok(self.client.http.get(session.location.clone()));
        let response = self.client.ask(&self.access(), request).await?;
        if response.status().is_server_error() {
            return Err(passing(self.client.protocol(response.status().to_string())));
        }
        // "0-99": a hundred bytes; "0-0" is none at all, or one: none is never wrong to send again, so it starts anew.
        let range = response.headers().get(header::RANGE).and_then(|value| value.to_str().ok());
        let last = range.and_then(|range| range.trim_start_matches("bytes=").split_once('-')?.1.parse::<u64>().ok());
        let offset = last.filter(|last| *last > 0 && *last < self.size).map(|last| last + 1);
        match (response.status().is_success(), offset) {
            (true, Some(offset)) => {
                let location = self.location(&response)?.unwrap_or_else(|| session.location.clone());
                Ok(Some(Session { location, offset, fresh: true }))
            }
            (true | false, _) => Ok(None),
        }
    }

    /// The bytes from where the registry is, in one request.
    async fn send_rest(
        &self,
        session: &mut Session,
        file: &Path,
        told: &(impl Fn(Step) + Send + Sync + Clone + 'static),
    ) -> std::result::Result<(), Fault> {
        let pulse = Pulse::default();
        let from = session.offset;
        let request = |_: &str| {
            let failed = |e| Fault::Final(ImageError::io("cannot read", file, e));
            let mut content = std::fs::File::open(file).map_err(failed)?;
            content.seek(SeekFrom::Start(from)).map_err(failed)?;
            pulse.sent.store(from, Ordering::Relaxed);
            let (pulse, told) = (pulse.clone(), told.clone());
            let stream = ReaderStream::with_capacity(tokio::fs::File::from_std(content), CHUNK_BYTES);
            let stream = stream.inspect(move |chunk| {
                if let Ok(chunk) = chunk
                    && let Some(sent) = pulse.beat(chunk.len() as u64)
                {
                    told(Step::Sent(sent));
                }
            });
            let mut request = self.client.uploads.patch(session.location.clone());
            request = request.header(header::CONTENT_TYPE, "application/octet-stream");
            request = request.header(header::CONTENT_LENGTH, self.size - from);
            if from > 0 {
                request = request.header(header::CONTENT_RANGE, format!("{from}-{}", self.size - 1));
            }
            Ok(request.body(Body::wrap_stream(stream)))
        };
        let access = self.access();
        let response = tokio::select! {
            response = self.client.ask(&access, request) => response?,
            () = pulse.stalled() => {
                let registry = self.client.endpoint.host.clone();
                let reason = "the upload stalled".to_owned();
                return Err(passing(ImageError::Unreachable { registry, reason }));
            }
        };
        if matches!(response.status(), StatusCode::NOT_FOUND | StatusCode::RANGE_NOT_SATISFIABLE) {
            return Err(passing(self.client.protocol("the upload session no longer exists".to_owned())));
        }
        let response = self.client.check(&access, "an upload", response).await?;
        if let Some(location) = self.location(&response)? {
            session.location = location;
        }
        session.offset = self.size;
        told(Step::Sent(self.size));
        Ok(())
    }
}

/// Whether bytes still go.
#[derive(Clone)]
struct Pulse {
    sent: Arc<AtomicU64>,
    /// When bytes went last, and when that was told.
    last: Arc<Mutex<(Instant, Option<Instant>)>>,
}

impl Default for Pulse {
    fn default() -> Self {
        Self { sent: Arc::default(), last: Arc::new(Mutex::new((Instant::now(), None))) }
    }
}

impl Pulse {
    /// The sum, when it is time to tell it.
    fn beat(&self, bytes: u64) -> Option<u64> {
        let sent = self.sent.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let now = Instant::now();
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.0 = now;
        if last.1.is_some_and(|told| now - told < REPORT_INTERVAL) {
            return None;
        }
        last.1 = Some(now);
        Some(sent)
    }

    /// Ends when nothing went for too long.
    async fn stalled(&self) {
        loop {
            let idle = self.last.lock().unwrap_or_else(PoisonError::into_inner).0.elapsed();
            let Some(left) = STALL_TIME_MAX.checked_sub(idle) else { return };
            tokio::time::sleep(left).await;
        }
    }
}
