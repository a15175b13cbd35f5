//! What a client still writes when its answer is already there.

use axum::body::{Body, Bytes, HttpBody};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// How long a client may go on with it.
const REST_TIME: Duration = Duration::from_secs(10);

/// The body of a request. What of it no handler reads is read and thrown away after the answer: a client that found its
/// connection closed while it writes would tell of a broken pipe, and not what the answer says.
struct HeardOut {
    body: Body,
    ended: bool,
    enough: CancellationToken,
    /// A handler may drop the body on a thread that has no runtime.
    runtime: Handle,
}

/// The same body, which is heard out until it is `enough`.
pub fn hear_out(body: Body, enough: CancellationToken) -> Body {
    match body.is_end_stream() {
        true => body,
        false => Body::new(HeardOut { body, ended: false, enough, runtime: Handle::current() }),
    }
}

impl HttpBody for HeardOut {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        self.ended |= matches!(frame, Poll::Ready(None | Some(Err(_))));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for HeardOut {
    fn drop(&mut self) {
        if self.ended || self.body.is_end_stream() {
            return;
        }
        let mut body = std::mem::take(&mut self.body);
        let rest = async move { while let Some(Ok(_)) = body.frame().await {} };
        let enough = std::mem::take(&mut self.enough);
        let limited = async move { tokio::time::timeout(REST_TIME, rest).await };
        drop(self.runtime.spawn(enough.run_until_cancelled_owned(limited)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_that_is_dropped_on_another_thread_is_read_to_its_end() {
        let (finished, is_finished) = tokio::sync::oneshot::channel();
        let last =
            futures_util::stream::once(async { finished.send(()).map(|()| Bytes::new()).map_err(|()| "unread") });
        let body = hear_out(Body::from_stream(last), CancellationToken::new());
        std::thread::spawn(move || drop(body)).join().unwrap();
        is_finished.await.unwrap();
    }
}
