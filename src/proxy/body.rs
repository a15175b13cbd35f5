//! Request and response bodies. They are streamed, never collected.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use crate::backend::{http1, http2};
use crate::client::Client;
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
    pub last: Cell<Instant>,
    pub awaits_client: Cell<bool>,
    pub failed: Cell<bool>,
}

/// A request body, without trailers: they could carry the headers that a client must not set.
#[derive(Default)]
pub(crate) struct Upload {
    body: Option<(Incoming, Rc<Progress>)>,
    http2: bool,
}

impl Upload {
    pub fn new(body: Incoming, http2: bool, client: &Rc<Client>) -> Self {
        if body.is_end_stream() {
            return Self::default();
        }
        let (awaits_client, failed) = Default::default();
        let progress = Progress { client: client.clone(), last: Cell::new(Instant::now()), awaits_client, failed };
        Self { body: Some((body, Rc::new(progress))), http2 }
    }

    pub fn progress(&self) -> Option<Rc<Progress>> {
        self.body.as_ref().map(|(_, progress)| progress.clone())
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Next<Error> {
        let this = self.get_mut();
        let Some((body, progress)) = &mut this.body else { return Poll::Ready(None) };
        let next =
            if this.http2 { poll_http2(body, cx) } else { Pin::new(&mut *body).poll_frame(cx).map_err(Error::from) };
        progress.awaits_client.set(next.is_pending());
        let frame = ready!(next).transpose().inspect_err(|_| progress.failed.set(true))?.filter(Frame::is_data);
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
        self.body.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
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
}

impl Body for Download {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Next<Error> {
        let this = self.get_mut();
        let (frame, failure) = match &mut this.source {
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
        if let Some(record) = &mut this.record {
            record.client.progressed.set(true);
            if let Some(Ok(frame)) = &frame {
                record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
            } else if failure.is_some() {
                record.error = failure;
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Fixed(bytes) => bytes.is_empty(),
            Source::Http1(exchange) => exchange.body.is_end_stream(),
            Source::Http2 { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Fixed(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Source::Http1(exchange) => exchange.body.size_hint(),
            Source::Http2 { body, .. } => body.size_hint(),
        }
    }
}
