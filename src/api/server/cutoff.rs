//! Ends a request when its token is removed or expires, its dashboard session ends, or the daemon stops.
//!
//! Both bodies stop at once, also those of a request that is forwarded to another node. A handler that only reads is
//! dropped. One that writes is not: it sees its body fail or its commit rejected, and cleans up as after any error.
//! [`super::socket`] then closes the connection.

use super::auth::{Access, Held};
use super::error::ApiError;
use super::request::{Call, Outcome};
use super::routes::Route;
use super::socket::CloseAfter;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The last path segments of responses that are a series of records, and so may end after any of them. Every other
/// response ends with an error, so that a truncated archive or pull never looks complete.
const FEEDS: [&str; 6] = ["audit", "events", "logs", "stats", "wait", "watch"];

/// Runs `handler` under these rules. `daemon` is cancelled when the daemon stops.
pub async fn run<F: Future<Output = Outcome>>(
    mut call: Call,
    held: Arc<Held>,
    route: Option<&Route>,
    daemon: &CancellationToken,
    handler: impl FnOnce(Call) -> F,
) -> Outcome {
    let (end, has_token) = (call.shutdown.clone(), !call.identity.credentials.is_empty());
    let is_feed = route.and_then(|route| route.pattern.rsplit('/').next()).is_some_and(|last| FEEDS.contains(&last));
    let only_reads = route.is_some_and(|route| matches!(route.access, Access::Read(_)));
    let upload = Guarded::new(call.take_body(), &end, false);
    let was_cut = upload.was_cut.clone();
    call.body = Body::new(upload).into();
    let outcome = tokio::select! {
        biased;
        outcome = handler(call) => outcome,
        () = end.cancelled(), if only_reads => Err(reason(daemon)),
    };
    let mut response = outcome.map_err(|error| if was_cut.load(Ordering::Relaxed) { reason(daemon) } else { error })?;
    // A response that is already complete is delivered: the request may have removed its own token.
    if response.body().size_hint().exact().is_none() {
        response = response.map(|body| Body::new(Guarded::new(body, &end, is_feed)));
    }
    if has_token {
        response.extensions_mut().insert(CloseAfter(end, held));
    }
    Ok(response)
}

fn reason(daemon: &CancellationToken) -> ApiError {
    if daemon.is_cancelled() {
        return ApiError::unavailable("the request was interrupted because the daemon is stopping: try again");
    }
    let message = "the request was interrupted because its access token or session is no longer valid on this node";
    ApiError::new(StatusCode::UNAUTHORIZED, message)
}

/// A body that yields no more data once `end` has resolved.
struct Guarded {
    body: Body,
    end: Pin<Box<WaitForCancellationFutureOwned>>,
    is_feed: bool,
    was_cut: Arc<AtomicBool>,
}

impl Guarded {
    fn new(body: Body, end: &CancellationToken, is_feed: bool) -> Self {
        Self { body, end: Box::pin(end.clone().cancelled_owned()), is_feed, was_cut: Arc::default() }
    }
}

impl HttpBody for Guarded {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.end.as_mut().poll(cx).is_pending() {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        // The error comes once, as from hyper's own bodies, so that a reader that skips errors does not spin.
        let fails = !self.was_cut.swap(true, Ordering::Relaxed) && !self.is_feed;
        Poll::Ready(fails.then(|| Err(axum::Error::new("the daemon is stopping, or the token was revoked"))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
