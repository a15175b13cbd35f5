//! Request and response bodies. They are streamed, never collected.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use crate::backend::{http1, http2};
use crate::client::{Client, LINGER};
use crate::options::compress::Gzip;
use crate::record::Record;
use crate::rejection::Rejection;

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Next<E> = Poll<Option<Result<Frame<Bytes>, E>>>;

/// hyper reports a stream that was reset with NO_ERROR as complete, even in the middle of the body.
fn poll_http2(body: &mut Incoming, cx: &mut Context<'_>) -> Next<Error> {
    Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(cx)) {
        None if !body.is_end_stream() => Some(Err("the stream was reset before the end of the body".into())),
        frame => frame.map(|frame| frame.map_err(Error::from)),
    })
}

/// The state of a request body, which tells whose fault a failure or a timeout is.
pub(crate) struct Progress {
    client: Rc<Client>,
    http2: bool,
    pub last: Cell<Instant>,
    pub awaits_client: Cell<bool>,
    failed: Cell<bool>,
    /// How many more bytes the route allows; `None` once they are exceeded.
    allowance: Cell<Option<u64>>,
}

impl Progress {
    /// What is wrong with the body, if anything.
    pub fn failure(&self) -> Option<Rejection> {
        self.allowance.get().map_or(Some(Rejection::TooLarge), |_| self.failed.get().then_some(Rejection::BROKEN_BODY))
    }
}

/// A request body, without trailers: they could carry the headers that a client must not set.
#[derive(Default)]
pub(crate) struct Upload {
    /// Boxed, because hyper keeps room for 64 requests with each backend connection.
    body: Option<Box<(Incoming, Rc<Progress>)>>,
}

impl Upload {
    pub fn new(body: Incoming, http2: bool, client: &Rc<Client>) -> Self {
        if body.is_end_stream() {
            return Self::default();
        }
        let (awaits_client, failed) = Default::default();
        let (last, allowance) = (Cell::new(Instant::now()), Cell::new(Some(u64::MAX)));
        let progress = Progress { client: client.clone(), http2, last, awaits_client, failed, allowance };
        Self { body: Some(Box::new((body, Rc::new(progress)))) }
    }

    pub fn progress(&self) -> Option<Rc<Progress>> {
        self.body.as_deref().map(|(_, progress)| progress.clone())
    }

    pub fn limit(&self, bytes: u64) {
        self.progress().iter().for_each(|progress| progress.allowance.set(Some(bytes)));
    }
}

/// Dropping an HTTP/2 body resets its stream, and some clients then discard an early response. So the rest is read for
/// a while, as it is before an HTTP/1 connection is closed.
impl Drop for Upload {
    fn drop(&mut self) {
        if let Some((mut body, progress)) = self.body.take().map(|body| *body).filter(|(_, progress)| progress.http2) {
            let discard =
                async move { while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {} };
            progress.client.discarding.borrow_mut().push(Box::pin(async {
                let _ = tokio::time::timeout(LINGER, discard).await;
            }));
            progress.client.connection.wake();
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Next<Error> {
        let this = self.get_mut();
        let Some((body, progress)) = this.body.as_deref_mut() else { return Poll::Ready(None) };
        let next = if progress.http2 {
            poll_http2(body, cx)
        } else {
            Pin::new(&mut *body).poll_frame(cx).map_err(Error::from)
        };
        progress.awaits_client.set(next.is_pending());
        let frame = ready!(next).transpose().inspect_err(|_| progress.failed.set(true))?.filter(Frame::is_data);
        let length = frame.as_ref().and_then(Frame::data_ref).map_or(0, |data| data.len() as u64);
        progress.allowance.update(|left| left?.checked_sub(length));
        progress.allowance.get().ok_or("the request body is too large")?;
        progress.last.set(Instant::now());
        progress.client.progressed.set(true);
        if frame.is_none() || body.is_end_stream() {
            this.body = None;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_deref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}

pub(crate) enum Source {
    Fixed(Bytes),
    Http1(Box<http1::Exchange>),
    Http2 { body: Incoming, _stream: Rc<http2::Connection> },
}

/// A response body. The request counts as open until this is dropped.
pub(crate) struct Download {
    pub source: Source,
    /// Absent after an upgrade, where it goes with the backend connection.
    pub record: Option<Record>,
    pub gzip: Option<Box<Gzip>>,
}

impl Source {
    pub fn size_hint(&self) -> SizeHint {
        match self {
            Source::Fixed(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Source::Http1(exchange) => exchange.body.size_hint(),
            Source::Http2 { body, .. } => body.size_hint(),
        }
    }

    pub fn poll_frame(&mut self, cx: &mut Context<'_>, record: &mut Option<Record>) -> Next<Error> {
        let (frame, failure) = match self {
            Source::Fixed(bytes) => ((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes)))), None),
            Source::Http1(exchange) => match ready!(exchange.poll_body(cx)).transpose() {
                Ok(frame) => (frame.map(Ok), None),
                Err(failure) => (Some(Err(failure.to_string().into())), Some(failure)),
            },
            Source::Http2 { body, .. } => {
                let frame = ready!(poll_http2(body, cx));
                let failure = matches!(frame, Some(Err(_))).then_some(Rejection::Closed);
                (frame, failure)
            }
        };
        if let Some(record) = record.as_mut().filter(|_| failure.is_some()) {
            record.error = failure;
        }
        Poll::Ready(frame)
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Next<Error> {
        let Self { source, record, gzip } = self.get_mut();
        let frame = ready!(match gzip {
            Some(gzip) => gzip.poll(cx, |cx| source.poll_frame(cx, record)),
            None => source.poll_frame(cx, record),
        });
        if let Some(record) = record {
            record.client.progressed.set(true);
            if let Some(Ok(frame)) = &frame {
                record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            _ if self.gzip.is_some() => false,
            Source::Fixed(bytes) => bytes.is_empty(),
            Source::Http1(exchange) => exchange.body.is_end_stream(),
            Source::Http2 { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        if self.gzip.is_some() { SizeHint::default() } else { self.source.size_hint() }
    }
}
