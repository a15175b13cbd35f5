//! Requests to backends that speak HTTP/2 without TLS.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::ErrorKind;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use hyper::client::conn::http2::{self, Builder, SendRequest};
use hyper::header::HOST;
use hyper::http::request::Parts;
use hyper::{Request, Response, Uri, Version};
use hyper_util::rt::TokioIo;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{Failure, Stream};
use crate::body::{Source, Upload};
use crate::limits::HEAD_BYTES;
use crate::rejection::Rejection;
use crate::state::Task;
use crate::target::Originals;
use crate::worker::LocalExecutor;

type Driver = http2::Connection<TokioIo<Stream>, Upload, LocalExecutor>;

/// Concurrent requests on one connection, unless the backend allows fewer.
const STREAMS: usize = 100;
/// hyper has no event for the backend's settings.
const SETTINGS_POLL_INTERVAL: Duration = Duration::from_millis(1);
const STREAM_WINDOW: u32 = 256 * 1024;
const SEND_BUFFER_BYTES: usize = 64 * 1024;

/// The pool and each request hold a reference. Requests that arrive while it is being opened share the outcome.
pub(crate) struct Connection {
    sender: OnceCell<Result<SendRequest<Upload>, ErrorKind>>,
    driver: RefCell<Weak<RefCell<Driver>>>,
    pub(super) used: Cell<Instant>,
}

impl Connection {
    pub(super) fn new() -> Self {
        Self { sender: OnceCell::new(), driver: RefCell::default(), used: Cell::new(Instant::now()) }
    }

    /// How many requests it may carry at once.
    pub(super) fn streams(&self) -> usize {
        let driver = self.driver.borrow().upgrade();
        driver.map_or(STREAMS, |driver| driver.borrow().current_max_send_streams().clamp(1, STREAMS))
    }

    pub(super) fn is_open(&self) -> bool {
        self.sender.get().is_some_and(|sender| sender.as_ref().is_ok_and(|sender| !sender.is_closed()))
    }

    pub(super) fn has_failed(&self) -> bool {
        self.sender.initialized() && !self.is_open()
    }

    pub(super) async fn open(&self, task: &Arc<Task>, limit: Duration) -> Result<(), ErrorKind> {
        let open = || async {
            let stream = super::connect(task, limit).await?;
            // The connection's window covers all streams, so that one slow client cannot stall the others.
            let (sender, driver) = Builder::new(LocalExecutor)
                .initial_stream_window_size(STREAM_WINDOW)
                .initial_connection_window_size(STREAM_WINDOW * STREAMS as u32)
                .initial_max_send_streams(0)
                .max_send_buf_size(SEND_BUFFER_BYTES)
                .max_header_list_size(HEAD_BYTES as u32)
                .handshake(TokioIo::new(stream))
                .await
                .map_err(|_| ErrorKind::ConnectionAborted)?;
            let driver = Rc::new(RefCell::new(driver));
            let (weak, deadline) = (Rc::downgrade(&driver), Instant::now() + limit);
            tokio::task::spawn_local(poll_fn(move |cx| driver.borrow_mut().poll_unpin(cx)));
            let awaits_settings = || weak.upgrade().is_some_and(|it| it.borrow().current_max_send_streams() == 0);
            while awaits_settings() && Instant::now() < deadline {
                tokio::time::sleep(SETTINGS_POLL_INTERVAL).await;
            }
            if sender.is_closed() {
                return Err(ErrorKind::ConnectionAborted);
            }
            self.driver.replace(weak);
            Ok(sender)
        };
        self.sender.get_or_init(open).await.as_ref().map(drop).map_err(|kind| *kind)
    }

    /// Leaves `upload` in place if nothing was sent.
    pub async fn send(
        self: Rc<Self>,
        head: &Parts,
        originals: &Originals,
        upload: &mut Upload,
        reused: bool,
    ) -> Result<Response<Source>, Failure> {
        let Some(Ok(mut sender)) = self.sender.get().cloned() else { return Err(Failure::NotSent) };
        let mut headers = head.headers.clone();
        let host = headers.remove(HOST);
        let uri = Uri::builder()
            .scheme("http")
            .authority(host.as_ref().map_or(&[][..], |host| host.as_bytes()))
            .path_and_query(originals.encode(head.uri.path_and_query().map_or("/", |target| target.as_str())))
            .build()
            .map_err(|_| Failure::Final(Rejection::Malformed("the request target is invalid")))?;
        let mut request = Request::new(std::mem::take(upload));
        (*request.method_mut(), *request.uri_mut()) = (head.method.clone(), uri);
        (*request.version_mut(), *request.headers_mut()) = (Version::HTTP_2, headers);
        match sender.try_send_request(request).await {
            Ok(response) => Ok(response.map(|body| Source::Http2 { body, _stream: self })),
            Err(mut error) => Err(match error.take_message() {
                Some(request) => {
                    *upload = request.into_body();
                    Failure::NotSent
                }
                None if reused => Failure::Stale,
                None => Failure::Final(Rejection::Closed),
            }),
        }
    }
}
